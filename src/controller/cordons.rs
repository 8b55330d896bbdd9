//! Cordoned log directories (KIP-1066), which take no new replicas.
//!
//! A broker translates its `cordoned.log.dirs` into directory ids and reports them in its heartbeats. A broker whose
//! directories are all cordoned is left out of placement, and assignments that name it are rejected.

use std::collections::{BTreeMap, BTreeSet};

use klamm_config::CORDONED_LOG_DIRS;
use klamm_metadata::record::LEVEL_CORDONED_DIRECTORIES;
use klamm_metadata::{BrokerRegistration, ConfigResource, Image, METADATA_VERSION, MetadataRecord};
use klamm_protocol::messages::broker_registration_change_record::BrokerRegistrationChangeRecord;
use klamm_protocol::{ApiError, ErrorCode};
use klamm_types::Uuid;

use super::decision::Context;

/// Whether all of the broker's online directories are cordoned.
pub(super) fn is_cordoned(broker: &BrokerRegistration) -> bool {
    let cordoned = broker.cordoned_log_dirs.as_deref().unwrap_or_default();
    !broker.log_dirs.is_empty() && broker.log_dirs.iter().all(|directory| cordoned.contains(directory))
}

/// The broker's registration, if it should be changed to have exactly these cordoned directories.
pub(super) fn outdated<'a>(
    image: &'a Image,
    broker: i32,
    cordoned: &[Uuid],
) -> Option<&'a BrokerRegistration> {
    let broker = image.broker(broker)?;
    let known: BTreeSet<&Uuid> = broker.cordoned_log_dirs.iter().flatten().collect();
    let is_supported = image.feature(METADATA_VERSION) >= LEVEL_CORDONED_DIRECTORIES;
    (is_supported && known != BTreeSet::from_iter(cordoned)).then_some(&**broker)
}

/// Records a broker's cordoned directories if they have changed.
pub(super) fn record(
    context: &mut Context<'_>,
    broker: i32,
    cordoned: &[Uuid],
) -> Result<Vec<MetadataRecord>, ApiError> {
    let Some(broker) = outdated(context.image(), broker, cordoned) else { return Ok(Vec::new()) };
    let records = vec![MetadataRecord::from(BrokerRegistrationChangeRecord {
        broker_id: broker.id,
        broker_epoch: broker.epoch,
        cordoned_log_dirs: Some(cordoned.to_vec()),
        ..BrokerRegistrationChangeRecord::default()
    })];
    context.apply(&records)?;
    Ok(records)
}

/// Checks a change of a broker's `cordoned.log.dirs`, after which the broker has the configs `after`.
///
/// Only the broker knows the paths of its directories. A request that bypasses it may therefore only lift cordons, which
/// also works while the broker is down.
pub(super) fn check_config(
    context: &Context<'_>,
    resource: &ConfigResource,
    after: &BTreeMap<String, String>,
) -> Result<(), ApiError> {
    let before = context.image().configs(resource);
    let before = before.get(CORDONED_LOG_DIRS);
    let after = after.get(CORDONED_LOG_DIRS);
    if before == after {
        return Ok(());
    }
    let reject = |message: String| Err(ApiError::new(ErrorCode::InvalidConfig, message));
    if context.image().feature(METADATA_VERSION) < LEVEL_CORDONED_DIRECTORIES {
        return reject(format!(
            "{CORDONED_LOG_DIRS} requires {METADATA_VERSION} {LEVEL_CORDONED_DIRECTORIES} (4.3-IV0) or higher."
        ));
    }
    if context.is_direct && !entries(after).is_subset(&entries(before)) {
        return reject(format!(
            "A controller can only remove entries from {CORDONED_LOG_DIRS}. To add one, send the request to broker {}.",
            resource.name
        ));
    }
    Ok(())
}

fn entries(list: Option<&String>) -> BTreeSet<&str> {
    list.into_iter()
        .flat_map(|list| list.split(','))
        .map(str::trim)
        .filter(|entry| !entry.is_empty())
        .collect()
}
