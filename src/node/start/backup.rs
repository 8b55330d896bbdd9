//! Starts a node on a directory that `klamm backup` wrote.
//!
//! Its metadata already has a next producer ID and leader epochs above all that its logs hold. What remains is to end
//! the backup, so that no later run appends to logs that this node has written, and to abort the source's transactions.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_config::{BrokerConfig, SecurityProtocol};
use klamm_controller::Controller;
use klamm_log_reader::backup::{Backup, Catalog};
use klamm_metadata::{ConfigResource, ConfigResourceType, Image};
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use klamm_storage::backup::{Marker, Stage, is_complete, log_options};
use klamm_storage::checkpoint::LOCK_FILE;
use klamm_storage::{DirectoryError, Disk, LogDirectories, LogDirectory, StorageError};
use klamm_types::{plural, suggest};
use tracing::warn;

use super::enforcing;
use crate::error::StartError;

/// A backup that is ready to be served.
pub(super) struct OpenedBackup {
    path: PathBuf,
    is_released: bool,
    /// The topics whose settings lack only what was Kafka's default in the source, while they may still need it.
    topics_with_defaults: Vec<String>,
}

/// Completes the renaming of a topic that was interrupted. Until then the partitions contradict the metadata.
pub(super) fn finish_renames(disk: &dyn Disk, dir: &Path) -> Result<(), StartError> {
    // Opening the directory reports what is wrong with it.
    if !Marker::read(disk, dir).is_ok_and(|marker| marker.is_some_and(|marker| !marker.renames.is_empty())) {
        return Ok(());
    }
    let _lock = disk.lock(&dir.join(LOCK_FILE)).map_err(DirectoryError::from)?;
    Ok(Marker::read(disk, dir)?.map_or(Ok(()), |mut marker| marker.finish_renames(disk, dir))?)
}

/// `None` if no directory is a backup. Must precede the first write to the metadata log.
pub(super) fn open(
    directories: &LogDirectories,
    image: &Image,
    listens: bool,
    now_ms: i64,
) -> Result<Option<OpenedBackup>, StartError> {
    let Some(directory) = directories.all().iter().find(|it| it.is_backup()) else { return Ok(None) };
    let disk = &*directory.context().disk;
    let path = directory.path();
    let Some(mut marker) = Marker::read(disk, path)? else { return Ok(None) };
    let dir = path.display();
    let begins_to_listen = listens && marker.is_unserved();
    if begins_to_listen {
        marker.has_listened = true;
        marker.write(disk, path)?;
        warn!("{dir} is a backup and is now served: 'klamm backup' can no longer continue it");
    } else if marker.is_unopened() {
        warn!("{dir} is a backup: if this command changes it, 'klamm backup' can no longer continue it");
    }
    if (begins_to_listen || marker.is_unopened()) && !is_complete(disk, path) {
        warn!("the last run of the backup in {dir} did not finish, so it may lack records and group offsets");
    }
    if begins_to_listen || marker.is_unopened() {
        warn_of_defects(directory);
    }
    if marker.stage != Stage::Served {
        marker.stage = Stage::Opening;
        marker.write(disk, path)?;
        abort_transactions(directory, image, now_ms)?;
        marker.stage = Stage::Served;
        marker.write(disk, path)?;
    }
    let is_released = !directories.holds_records();
    let is_before_release = listens && (begins_to_listen || !is_released);
    let topics_with_defaults =
        if is_before_release { topics_with_defaults(directory, image) } else { Vec::new() };
    Ok(Some(OpenedBackup { path: path.to_owned(), is_released, topics_with_defaults }))
}

/// A broker needs no catalog, and `is_complete` reports a damaged one.
fn catalog(directory: &LogDirectory) -> Catalog {
    let backup = Backup::open(Arc::clone(&directory.context().disk), directory.path());
    backup.ok().flatten().map(|backup| backup.catalog).unwrap_or_default()
}

fn topics_with_defaults(directory: &LogDirectory, image: &Image) -> Vec<String> {
    let mut topics = catalog(directory).topics;
    topics.retain(|_, topic| topic.has_inherited_settings() && image.topic_by_id(topic.id).is_some());
    topics.into_keys().collect()
}

fn warn_of_defects(directory: &LogDirectory) {
    for (name, topic) in catalog(directory).topics.iter().filter(|(_, topic)| topic.superseded.is_none()) {
        topic.defects.iter().for_each(|defect| warn!("in the backup, {}", defect.describe(name)));
    }
}

/// Leaves every log closed and checkpointed, as the broker expects to find it.
fn abort_transactions(directory: &Arc<LogDirectory>, image: &Image, now_ms: i64) -> Result<(), StorageError> {
    let mut points = Vec::new();
    for planned in directory.plan(now_ms)? {
        let partition = planned.partition().clone();
        let Some(registered) = image.partition(partition.topic.as_str(), partition.partition) else {
            continue;
        };
        let (mut log, _) = planned.open(log_options(), now_ms)?;
        let aborted = log.abort_open_transactions(registered.epoch(), now_ms).map_err(|error| {
            StorageError::Rejected(format!("cannot abort the open transactions of {partition}: {error}"))
        })?;
        for (producer, first) in aborted {
            warn!(
                "{partition}: aborted the transaction that producer {producer} had open since offset {first}"
            );
        }
        log.advance_high_watermark(log.log_end_offset());
        log.close_clean()?;
        points.push(log.checkpoint());
    }
    directory.write_checkpoints(&points)
}

impl OpenedBackup {
    /// The source's `server.properties` and its users' passwords are not in a backup. `listens` is false for the broker
    /// inside a command.
    pub(super) fn configure(&self, config: BrokerConfig, image: &Image, listens: bool) -> BrokerConfig {
        let (config, kept_in_doubt) = config.with_unknown_file();
        let dir = self.path.display();
        if !self.is_released && listens {
            warn!(
                "{dir} is a backup: no records are deleted by retention or compaction, and no committed \
                 offsets expire. {} ends that",
                suggest!("backup --release").with_arguments([&dir]).without_target()
            );
        } else if !kept_in_doubt.is_empty() && listens {
            warn!(
                "{dir} was a backup, and its source's server.properties is unknown. Until it is given, klamm deletes no \
                records by age in topics without settings of their own, and no committed offsets. Give the file with \
                --config, or the settings with {}",
                kept_in_doubt.iter().map(|key| format!("--set {key}=…")).collect::<Vec<_>>().join(" ")
            );
        }
        let acls = image.acls().count();
        if acls > 0 && config.authorizer.is_none() && is_local_and_anonymous(&config, image) {
            warn!(
                "the backup's {} not enforced, because it has no users and only this host can connect. --user NAME \
                enforces them, and so does a listener on another address",
                plural(acls, "ACL") + if acls == 1 { " is" } else { " are" }
            );
            return config;
        }
        enforcing(config, acls)
    }

    /// Gives the copied topics the source's retention and cleanup policy where a default of this broker would delete more.
    pub(super) async fn keep_source_defaults(&self, controller: &Controller) -> Result<(), StartError> {
        let image = controller.image();
        let needed = controller.broker_config().topic_defaults.kafka_defaults_that_keep_more();
        let resource = |name: &String| {
            let own = image.configs(&ConfigResource::topic(name));
            let lacking = needed.iter().filter(|(key, _)| !own.contains_key(*key));
            let configs = lacking.map(|(key, value)| AlterableConfig {
                name: key.as_str().into(),
                value: Some(value.as_str().into()),
                ..Default::default()
            });
            AlterConfigsResource {
                resource_type: ConfigResourceType::Topic.id(),
                resource_name: name.as_str().into(),
                configs: configs.collect(),
                ..Default::default()
            }
        };
        let resources: Vec<_> =
            self.topics_with_defaults.iter().map(resource).filter(|it| !it.configs.is_empty()).collect();
        if resources.is_empty() {
            return Ok(());
        }
        let request = IncrementalAlterConfigsRequest { resources, ..Default::default() };
        let responses = controller.incremental_alter_configs(request).await.responses;
        if let Some(failed) = responses.iter().find(|it| it.error_code != 0) {
            let why = failed.error_message.as_deref().unwrap_or_default();
            return Err(StartError::Internal(format!("cannot change topic {}: {why}", failed.resource_name)));
        }
        let keys = Vec::from_iter(needed.into_keys()).join(" and ");
        warn!(
            "the topics of the backup keep their source's {keys}, because this broker's default deletes more"
        );
        Ok(())
    }
}

/// With enforced ACLs, such a node would deny every client.
fn is_local_and_anonymous(config: &BrokerConfig, image: &Image) -> bool {
    image.scram_credentials().next().is_none()
        && config
            .listeners
            .iter()
            .all(|it| it.address.is_local() && it.protocol == SecurityProtocol::Plaintext)
}
