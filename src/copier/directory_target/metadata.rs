//! Renders the catalog as the cluster metadata of a standalone node: one snapshot, and no log.
//!
//! The first broker that opens the directory starts the metadata log, which shows that the backup has been written to.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use klamm_config::{BrokerConfig, TopicConfig};
use klamm_log_reader::backup::{Acl, Catalog, Quota, Topic};
use klamm_metadata::snapshot::{SnapshotHead, SnapshotId, SnapshotWriter};
use klamm_metadata::{ConfigResourceType, METADATA_VERSION, MetadataRecord};
use klamm_protocol::messages::access_control_entry_record::AccessControlEntryRecord;
use klamm_protocol::messages::client_quota_record::{ClientQuotaRecord, EntityData};
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
use klamm_protocol::messages::partition_record::PartitionRecord;
use klamm_protocol::messages::producer_ids_record::ProducerIdsRecord;
use klamm_protocol::messages::topic_record::TopicRecord;
use klamm_protocol::messages::voters_record::{Endpoint, KRaftVersionFeature, Voter, VotersRecord};
use klamm_storage::Disk;
use klamm_storage::log_files::parse_file_name;
use klamm_types::{LeaderEpoch, METADATA_TOPIC, Offset, Uuid};

use crate::{Context as _, CopyError};

pub(super) const NODE_ID: i32 = 1;
/// A snapshot at offset 0 would count as bootstrap records, which no reader applies.
const SNAPSHOT: SnapshotId = SnapshotId { end_offset: Offset(1), epoch: LeaderEpoch(1) };
/// The levels of Kafka 4.4. They are fixed, so that a newer klamm that continues a backup does not lock out older ones.
const LEVEL: i16 = 33;
const FEATURES: [(&str, i16); 6] = [
    (METADATA_VERSION, LEVEL),
    ("eligible.leader.replicas.version", 1),
    ("group.version", 1),
    ("share.version", 2),
    ("streams.version", 1),
    ("transaction.version", 2),
];

/// Relative to the log directory.
pub(super) fn partition_dir() -> PathBuf {
    format!("{METADATA_TOPIC}-0").into()
}

pub(super) fn snapshot_path() -> PathBuf {
    partition_dir().join(SNAPSHOT.file_name())
}

/// Whether a broker has run on the directory. Apache Kafka does not know the marker, and leaves it unchanged.
pub(super) fn has_log(disk: &dyn Disk, dir: &Path) -> Result<bool, CopyError> {
    let dir = dir.join(partition_dir());
    match disk.list(&dir) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(false),
        entries => {
            let entries = entries.cannot("read", &dir)?;
            Ok(entries.iter().any(|entry| parse_file_name(&entry.name).is_some()))
        }
    }
}

/// The same catalog gives the same bytes.
pub(super) fn render(catalog: &Catalog, directory_id: Uuid) -> Result<Vec<u8>, CopyError> {
    let voters = Some(voters(directory_id));
    let head = SnapshotHead { id: SNAPSHOT, last_contained_timestamp_ms: 0, now_ms: 0, voters };
    let mut records: Vec<MetadataRecord> = Vec::new();
    for (name, feature_level) in FEATURES {
        records.push(FeatureLevelRecord { name: name.into(), feature_level, ..Default::default() }.into());
    }
    // Eligible leader replicas require it.
    records.push(setting(ConfigResourceType::Broker, "", "min.insync.replicas", "1"));
    let broker = BrokerConfig::default();
    for (name, topic) in catalog.topics.iter().chain(&catalog.coordinator_topics) {
        records.extend(topic_records(name, topic, catalog.leader_epoch, directory_id));
        // An older or a foreign source has settings that Kafka 4.4 would not start with. They stay in the catalog.
        let valid = topic.settings.iter().filter(|(key, value)| {
            TopicConfig::check(&broker, &BTreeMap::from([((*key).clone(), (*value).clone())])).is_ok()
        });
        records.extend(valid.map(|(key, value)| setting(ConfigResourceType::Topic, name, key, value)));
    }
    for (name, settings) in &catalog.group_settings {
        records
            .extend(settings.iter().map(|(key, value)| setting(ConfigResourceType::Group, name, key, value)));
    }
    records.extend(catalog.quotas.iter().flat_map(quota_records));
    let next_producer_id = catalog.next_producer_id;
    records.push(
        ProducerIdsRecord { broker_id: -1, broker_epoch: -1, next_producer_id, ..Default::default() }.into(),
    );
    records.extend((0..).zip(&catalog.acls).map(|(number, acl)| acl_record(number, acl)));
    let mut snapshot = SnapshotWriter::new(&head, LEVEL)?;
    records.iter().try_for_each(|record| snapshot.append(record))?;
    Ok(snapshot.finish()?)
}

/// The endpoint is that of Kafka's sample `server.properties`, as in every directory that klamm formats.
fn voters(directory_id: Uuid) -> VotersRecord {
    let endpoint =
        Endpoint { name: "CONTROLLER".into(), host: "localhost".into(), port: 9093, ..Default::default() };
    let voter = Voter {
        voter_id: NODE_ID,
        voter_directory_id: directory_id,
        endpoints: vec![endpoint],
        kraft_version_feature: KRaftVersionFeature { max_supported_version: 1, ..Default::default() },
        ..Default::default()
    };
    VotersRecord { voters: vec![voter], ..Default::default() }
}

fn topic_records(name: &str, topic: &Topic, leader_epoch: i32, directory_id: Uuid) -> Vec<MetadataRecord> {
    let partitions = (0..topic.partitions).map(|partition_id| PartitionRecord {
        partition_id,
        topic_id: topic.id,
        replicas: vec![NODE_ID],
        isr: vec![NODE_ID],
        leader: NODE_ID,
        leader_epoch,
        partition_epoch: 0,
        directories: vec![directory_id],
        ..Default::default()
    });
    let topic = TopicRecord { name: name.into(), topic_id: topic.id, ..Default::default() };
    [topic.into()].into_iter().chain(partitions.map(MetadataRecord::from)).collect()
}

fn setting(kind: ConfigResourceType, resource: &str, key: &str, value: &str) -> MetadataRecord {
    MetadataRecord::from(ConfigRecord {
        resource_type: kind.id(),
        resource_name: resource.into(),
        name: key.into(),
        value: Some(value.into()),
        ..Default::default()
    })
}

fn quota_records(quota: &Quota) -> impl Iterator<Item = MetadataRecord> {
    let part = |(entity_type, name): (&String, &Option<String>)| EntityData {
        entity_type: entity_type.as_str().into(),
        entity_name: name.as_deref().map(Into::into),
        ..Default::default()
    };
    quota.values.iter().map(move |(key, value)| {
        let entity = quota.entity.iter().map(part).collect();
        ClientQuotaRecord { entity, key: key.as_str().into(), value: *value, ..Default::default() }.into()
    })
}

fn acl_record(number: u64, acl: &Acl) -> MetadataRecord {
    // The high bits keep clear of the IDs that Kafka reserves.
    let id = Uuid((1 << 64 | u128::from(number)).to_be_bytes());
    MetadataRecord::from(AccessControlEntryRecord {
        id,
        resource_type: acl.resource_type,
        resource_name: acl.resource_name.as_str().into(),
        pattern_type: acl.pattern_type,
        principal: acl.principal.as_str().into(),
        host: acl.host.as_str().into(),
        operation: acl.operation,
        permission_type: acl.permission_type,
        ..Default::default()
    })
}
