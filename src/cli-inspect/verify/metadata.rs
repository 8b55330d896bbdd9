//! Reads the topics, brokers and quorum from the metadata log of a log directory.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_cli_base::exit::in_one_line;
use klamm_directory::read_image;
use klamm_log_reader::LogReader;
use klamm_metadata::snapshot::SnapshotName;
use klamm_metadata::{Image, PartitionRegistration, Replay};
use klamm_protocol::messages::leader_change_message::LeaderChangeMessage;
use klamm_protocol::messages::voters_record::VotersRecord;
use klamm_protocol::{Decoder, Message};
use klamm_record::{Batch, ControlKey, ControlType, DecompressionLimits};
use klamm_storage::Disk;
use klamm_storage::disk::read_small;
use klamm_storage::tier_file::read_tier_url;
use klamm_types::{Collect as _, METADATA_TOPIC, Offset, Order as _, Uuid};
use klamm_verify::{Finding, KnownBroker, KnownMetadata, KnownPartition, KnownQuorum, KnownTopic, Remedy};

const READ_BYTES: usize = 1 << 20;

/// The directory of the metadata log.
pub(super) fn metadata_dir(directory: &Path) -> PathBuf {
    directory.join(format!("{METADATA_TOPIC}-0"))
}

/// Loads the metadata log; `None` if there is none. An unreadable log also yields a finding.
pub(crate) fn read(disk: &Arc<dyn Disk>, directory: &Path) -> Option<(KnownMetadata, Option<Finding>)> {
    const ADVICE: &str = "the other findings in this folder show whether it can be repaired";
    let dir = metadata_dir(directory);
    if !matches!(disk.stat(&dir), Ok(Some(_))) {
        return None;
    }
    let log = LogReader::in_dir(Arc::clone(disk), &dir);
    let (mut known, finding) = match read_image(&**disk, &log) {
        Ok(image) => (known(&**disk, &image, directory), None),
        Err(error) => {
            let what = format!("the cluster's metadata cannot be read: {}", in_one_line(&error));
            let known = KnownMetadata { is_unreadable: true, ..KnownMetadata::default() };
            (known, Some(Finding::damage(dir.clone(), what, Remedy::Manual(ADVICE))))
        }
    };
    known.tier_url = read_tier_url(&**disk, directory).unwrap_or_default();
    known.quorum = quorum_of(&log);
    if let Some(voters) = voters_of_snapshots(&**disk, &dir) {
        known.quorum.ever.extend(&voters);
        known.quorum.voters.get_or_insert(voters);
    }
    Some((known, finding))
}

/// Reads the quorum from the log's control records, up to the first damage. Each leader starts its epoch with a record
/// that names itself and the voters.
fn quorum_of(log: &LogReader) -> KnownQuorum {
    let mut quorum = KnownQuorum::default();
    let Ok(start) = log.log_start_offset() else { return quorum };
    let mut cursor = log.cursor(start);
    while let Ok(Some(mut bytes)) = cursor.read(READ_BYTES, Offset(i64::MAX)) {
        while let Ok(batch) = Batch::first(&bytes) {
            bytes = bytes.slice(batch.bytes.len()..);
            if batch.header.is_control() && batch.as_ref().check_crc().is_ok() {
                let _ = take_batch(&mut quorum, &batch);
            }
        }
    }
    quorum
}

/// Applies a control batch; `None` if one of its records is unreadable.
fn take_batch(quorum: &mut KnownQuorum, batch: &Batch) -> Option<()> {
    for record in batch.records(&DecompressionLimits::default()).ok()? {
        let record = record.ok()?;
        let kind = record.key.as_deref().and_then(ControlKey::parse).map(|key| key.kind);
        let mut value = Decoder::new(record.value?);
        let voters: Vec<i32> = match kind {
            Some(ControlType::LeaderChange) => {
                let message = LeaderChangeMessage::decode(&mut value, 0).ok()?;
                quorum.leader = Some((batch.header.leader_epoch, message.leader_id));
                message.voters.iter().map(|voter| voter.voter_id).collect()
            }
            Some(ControlType::KRaftVoters) => ids_of(&VotersRecord::decode(&mut value, 0).ok()?),
            _ => continue,
        };
        quorum.ever.extend(&voters);
        quorum.voters = Some(voters);
    }
    Some(())
}

/// The voters in the newest readable snapshot that has any.
fn voters_of_snapshots(disk: &dyn Disk, dir: &Path) -> Option<Vec<i32>> {
    let names = disk.list(dir).ok()?;
    let mut whole: Vec<_> = names
        .iter()
        .filter_map(|entry| match SnapshotName::parse(&entry.name)? {
            SnapshotName::Whole(id) => Some(id),
            SnapshotName::Part(_) | SnapshotName::Deleted(_) => None,
        })
        .collect();
    whole.order();
    whole.into_iter().rev().find_map(|id| {
        let bytes = read_small(disk, &dir.join(id.file_name())).ok()??;
        let mut replay = Replay::default();
        replay.load_snapshot(id, bytes.into()).ok()?;
        replay.voters().map(ids_of)
    })
}

fn ids_of(record: &VotersRecord) -> Vec<i32> {
    record.voters.iter().map(|voter| voter.voter_id).collect()
}

fn known_partition(partition: &PartitionRegistration) -> KnownPartition {
    let directories = partition.directories.iter().copied().chain(std::iter::repeat(Uuid::ZERO));
    KnownPartition {
        assignment: partition.assignment(),
        assigned: partition.replicas.iter().copied().zip(directories).collect(),
        adding: partition.adding_replicas.clone(),
        has_changed: partition.partition_epoch > 0 || partition.leader_epoch > 0,
        leader_epoch: partition.epoch(),
    }
}

fn known(disk: &dyn Disk, image: &Image, directory: &Path) -> KnownMetadata {
    let broker = klamm_directory::topic_defaults::broker_config(disk, directory, image, None);
    let compacts_by_default = broker.topic_defaults.cleanup_policy.compact;
    let topics = image.topics().iter().map(|topic| {
        let known = KnownTopic {
            id: topic.id,
            is_compacted: klamm_directory::topic_defaults::is_compacted(image, topic.name.as_str(), || {
                compacts_by_default
            }),
            is_tiered: image.is_tiered(topic.name.as_str()),
            created_at: topic.created_at(),
            partitions: topic
                .partitions
                .iter()
                .map(|(number, one)| (*number, known_partition(one)))
                .collect_map(),
        };
        (topic.name.to_string(), known)
    });
    let brokers = image
        .brokers()
        .iter()
        .map(|(id, broker)| (*id, KnownBroker { epoch: broker.epoch, directories: broker.log_dirs.clone() }));
    KnownMetadata { topics: topics.collect_map(), brokers: brokers.collect_map(), ..KnownMetadata::default() }
}
