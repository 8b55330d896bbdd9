//! The broker configuration of a log directory, for commands that only read it.

use std::path::Path;

use klamm_bucket::Location;
use klamm_config::{BrokerConfig, CLEANUP_POLICY, CleanupPolicy, RecordedDefaults, TOPIC_DEFAULTS_FILE};
use klamm_metadata::{ConfigResource, Image};
use klamm_storage::backup::Marker;
use klamm_storage::checkpoint::{META_PROPERTIES_FILE, MetaProperties};
use klamm_storage::disk::{Disk, read_small};

/// Kafka's defaults, with the topic defaults that `dir` has recorded and the dynamic settings of `broker`, or else of
/// the directory's node.
pub fn broker_config(disk: &dyn Disk, dir: &Path, image: &Image, broker: Option<i32>) -> BrokerConfig {
    let (broker, recorded) = recorded(disk, dir, image, broker);
    let config = BrokerConfig::default();
    match recorded {
        Some(recorded) => image.broker_config(&config.with_recorded(&recorded), broker),
        None => image.broker_config(&config, broker),
    }
}

/// Like [`broker_config`], but a retention that is not known deletes nothing. The topics in a bucket and in a backup have
/// their source's retention as their own.
pub(crate) fn broker_config_for_copy(location: &Location, image: &Image) -> BrokerConfig {
    let (disk, dir) = (&*location.disk(), location.path());
    let (node, recorded) = recorded(disk, dir, image, None);
    if location.is_bucket() || (recorded.is_none() && Marker::exists(disk, dir)) {
        return broker_config(disk, dir, image, None);
    }
    let mut recorded = recorded.unwrap_or_default();
    recorded.has_builtin_retention &= recorded.is_complete;
    image.broker_config(&BrokerConfig::default().with_recorded(&recorded), node)
}

/// Whether the policy of `topic` compacts it. One that has none of its own is compacted `by_default`.
pub fn is_compacted(image: &Image, topic: &str, by_default: impl FnOnce() -> bool) -> bool {
    let configs = image.configs(&ConfigResource::topic(topic));
    configs.get(CLEANUP_POLICY).map_or_else(by_default, |policy| CleanupPolicy::parse(policy).compact)
}

/// Whether `dir` has recorded all defaults with which it is served.
pub fn are_known(disk: &dyn Disk, dir: &Path, image: &Image) -> bool {
    recorded(disk, dir, image, None).1.is_some_and(|recorded| recorded.is_complete)
}

/// `broker` or else the directory's node, and the defaults if they are its.
fn recorded(
    disk: &dyn Disk,
    dir: &Path,
    image: &Image,
    broker: Option<i32>,
) -> (Option<i32>, Option<RecordedDefaults>) {
    // Whoever needs these files to write, or checks them, reports their damage.
    let read = |name: &str| read_small(disk, &dir.join(name)).ok().flatten();
    let node = read(META_PROPERTIES_FILE).and_then(|bytes| MetaProperties::parse(&bytes).ok()?.node_id);
    let broker = broker.or(node);
    // Another program leaves the file as it was, whatever its own settings are.
    let is_current = broker == node && node.and_then(|node| image.runs_klamm(node)) != Some(false);
    (broker, read(TOPIC_DEFAULTS_FILE).filter(|_| is_current).and_then(|it| RecordedDefaults::parse(&it)))
}
