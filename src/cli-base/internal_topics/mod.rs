//! Decodes the records of Kafka's internal topics, for `consume --decode` and `dump-segment`.

mod records;

use std::collections::BTreeSet;

use klamm_record::{ControlKey, RecordRef};
use klamm_types::{METADATA_TOPIC, OFFSETS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_STATE_TOPIC};
use parking_lot::Mutex;
pub use records::{
    Control, CoordinatorRecordError, GROUP_RECORDS, SHARE_STATE_RECORDS, TRANSACTION_RECORDS, control,
    control_json, coordinator_record, metadata_record, remote_log_record,
};
use serde_json::{Value, json};

use crate::output::error_directly;

/// The sizes of the key and the value of a transaction marker. No coordinator record has both.
const MARKER_SIZES: (usize, usize) = (4, 6);

/// The topics that have had their warning about records that cannot be decoded.
static REPORTED: Mutex<BTreeSet<String>> = Mutex::new(BTreeSet::new());

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InternalTopic {
    /// A coordinator's topic, by its message family.
    Coordinator(&'static str),
    ClusterMetadata,
    RemoteLogMetadata,
}

impl InternalTopic {
    pub const ALL: [(&str, Self); 5] = [
        (OFFSETS_TOPIC, Self::Coordinator(GROUP_RECORDS)),
        (TRANSACTION_STATE_TOPIC, Self::Coordinator(TRANSACTION_RECORDS)),
        (SHARE_STATE_TOPIC, Self::Coordinator(SHARE_STATE_RECORDS)),
        (METADATA_TOPIC, Self::ClusterMetadata),
        ("__remote_log_metadata", Self::RemoteLogMetadata),
    ];

    pub fn named(topic: &str) -> Option<Self> {
        Self::ALL.into_iter().find_map(|(name, internal)| (name == topic).then_some(internal))
    }

    /// The key and the value as JSON; `None` for a part that stays as it is. A record that cannot be decoded, such as
    /// one of a later Kafka version, becomes `{"error":…}` with its bytes, and is reported.
    pub fn decode(self, topic: &str, record: &RecordRef<'_>) -> (Option<Value>, Option<Value>) {
        self.try_decode(record).unwrap_or_else(|why| {
            if REPORTED.lock().insert(topic.to_owned()) {
                error_directly(format_args!(
                    "{topic} has records that cannot be decoded; their values have an \"error\" field"
                ));
            }
            let value = json!({"error": why, "base64": record.value.map(base64)});
            (record.key.map(|key| json!({"base64": base64(key)})), Some(value))
        })
    }

    fn try_decode(self, record: &RecordRef<'_>) -> Result<(Option<Value>, Option<Value>), String> {
        let key = record.key.unwrap_or_default();
        let value = record.value.unwrap_or_default();
        // In the metadata log, only control records have keys.
        let is_control = self == Self::ClusterMetadata || (key.len(), value.len()) == MARKER_SIZES;
        if is_control && ControlKey::parse(key).is_some() {
            return Ok((Some(Value::Null), Some(control_json(record))));
        }
        match self {
            Self::Coordinator(family) => match coordinator_record(family, record.key, record.value) {
                Ok((key, value)) => Ok((Some(key), value)),
                Err(CoordinatorRecordError::UnknownType(id)) => Err(format!("unknown record type {id}")),
                Err(CoordinatorRecordError::Broken(why)) => Err(why),
            },
            Self::ClusterMetadata => Ok((None, Some(metadata_record(value)?))),
            Self::RemoteLogMetadata => Ok((None, record.value.map(remote_log_record).transpose()?)),
        }
    }
}

fn base64(bytes: &[u8]) -> String {
    base64::Engine::encode(&base64::engine::general_purpose::STANDARD, bytes)
}
