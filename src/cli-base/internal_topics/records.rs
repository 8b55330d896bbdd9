//! The records of the coordinators, the metadata log and the remote log manager, and control records, as JSON in the
//! shape that `kafka-dump-log` prints.

use bytes::Bytes;
use klamm_coordinator::transactions::Status;
use klamm_protocol::messages;
use klamm_protocol::messages::consumer_protocol_assignment::ConsumerProtocolAssignment;
use klamm_protocol::messages::consumer_protocol_subscription::ConsumerProtocolSubscription;
use klamm_protocol::messages::kraft_version_record::KRaftVersionRecord;
use klamm_protocol::messages::leader_change_message::LeaderChangeMessage;
use klamm_protocol::messages::snapshot_footer_record::SnapshotFooterRecord;
use klamm_protocol::messages::snapshot_header_record::SnapshotHeaderRecord;
use klamm_protocol::messages::voters_record::VotersRecord;
use klamm_protocol::schema::{Kind, Schema};
use klamm_protocol::{DecodeError, Decoder, Message};
use klamm_record::{ControlKey, ControlType, EndMarker, RecordRef};
use serde_json::{Map, Value, json};

/// The message families of the coordinators.
pub const GROUP_RECORDS: &str = "group_records";
pub const TRANSACTION_RECORDS: &str = "transaction_records";
pub const SHARE_STATE_RECORDS: &str = "share_state_records";

/// The frame version that precedes a metadata record.
const METADATA_FRAME_VERSION: u32 = 1;
/// The record type of a classic group in `__consumer_offsets`.
const GROUP_METADATA_TYPE: i16 = 2;

pub enum CoordinatorRecordError {
    UnknownType(i16),
    Broken(String),
}

fn broken(error: impl std::fmt::Display) -> CoordinatorRecordError {
    CoordinatorRecordError::Broken(error.to_string())
}

/// A key is a record type and a message; a value is a version and a message. A null value is a tombstone.
pub fn coordinator_record(
    family: &'static str,
    key: Option<&[u8]>,
    value: Option<&[u8]>,
) -> Result<(Value, Option<Value>), CoordinatorRecordError> {
    let (kind, mut rest) =
        leading_i16(key.ok_or_else(|| broken("the record has no key"))?).map_err(broken)?;
    let find = |of| messages::find(of, kind, Some(family)).ok_or(CoordinatorRecordError::UnknownType(kind));
    let data = find(Kind::CoordinatorKey)?.json(&mut rest, 0).map_err(broken)?;
    let key = json!({"type": kind.to_string(), "data": data});
    let Some(value) = value else { return Ok((key, None)) };
    let (version, mut rest) = leading_i16(value).map_err(broken)?;
    let mut data = find(Kind::CoordinatorValue)?.json(&mut rest, version).map_err(broken)?;
    if family == GROUP_RECORDS && kind == GROUP_METADATA_TYPE {
        open_members(&mut data);
    }
    if let Some(status) = data.get_mut("transactionStatus") {
        name_status(status);
    }
    let value = json!({"version": version.to_string(), "data": data});
    Ok((key, Some(value)))
}

/// Kafka's tool prints the name of a transaction state instead of its number.
fn name_status(status: &mut Value) {
    let number = status.as_i64().and_then(|number| i8::try_from(number).ok());
    if let Some(known) = number.and_then(Status::from_id) {
        *status = known.name().into();
    }
}

/// Splits off the leading int16 of a key or value.
fn leading_i16(bytes: &[u8]) -> Result<(i16, Decoder), String> {
    let (number, rest) = bytes.split_first_chunk::<2>().ok_or("it is shorter than two bytes")?;
    Ok((i16::from_be_bytes(*number), Decoder::new(Bytes::copy_from_slice(rest))))
}

/// Decodes the subscription and assignment bytes of consumer group members, if they are valid.
fn open_members(group: &mut Value) {
    if group.get("protocolType").and_then(Value::as_str) != Some("consumer") {
        return;
    }
    let members = group.get_mut("members").and_then(Value::as_array_mut).into_iter().flatten();
    for member in members.filter_map(Value::as_object_mut) {
        open_field(member, "subscription", ConsumerProtocolSubscription::SCHEMA);
        open_field(member, "assignment", ConsumerProtocolAssignment::SCHEMA);
    }
}

fn open_field(member: &mut Map<String, Value>, name: &str, schema: &Schema) {
    use base64::Engine as _;
    let Some(field) = member.get_mut(name) else { return };
    let bytes = field.as_str().and_then(|text| base64::engine::general_purpose::STANDARD.decode(text).ok());
    let Some(Ok((version, mut rest))) = bytes.as_deref().map(leading_i16) else { return };
    // Later versions only append fields, so decode them as the highest known version.
    if let Ok(opened) = schema.json(&mut rest, version.min(schema.highest)) {
        *field = opened;
    }
}

/// A metadata record: frame version, record type and version as unsigned varints, then the message.
pub fn metadata_record(value: &[u8]) -> Result<Value, String> {
    let mut decoder = Decoder::new(Bytes::copy_from_slice(value));
    let frame = decoder.unsigned_varint();
    let kind = decoder.unsigned_varint();
    let version = decoder.unsigned_varint();
    if let Some((_, problem)) = decoder.take_error() {
        return Err(problem.to_string());
    }
    if frame != METADATA_FRAME_VERSION {
        return Err(format!("Could not deserialize metadata record due to unknown frame version {frame}"));
    }
    let number = |raw: u32| i16::try_from(raw).map_err(|_| format!("{raw} is out of range"));
    let kind = number(kind)?;
    let version = number(version)?;
    let schema =
        messages::find(Kind::Metadata, kind, None).ok_or_else(|| format!("Unknown metadata id {kind}"))?;
    let data = schema.json(&mut decoder, version).map_err(|error| error.to_string())?;
    if decoder.remaining() > 0 {
        return Err(format!("Found {} byte(s) of garbage after {}", decoder.remaining(), schema.name));
    }
    Ok(json!({"type": constant_name(schema.name), "version": version, "data": data}))
}

/// A record of the remote log manager: API key and version as unsigned varints, then the message.
pub fn remote_log_record(value: &[u8]) -> Result<Value, String> {
    let mut decoder = Decoder::new(Bytes::copy_from_slice(value));
    let kind = decoder.unsigned_varint() as i16;
    let version = decoder.unsigned_varint() as i16;
    let schema =
        messages::find(Kind::RemoteLog, kind, None).ok_or_else(|| format!("unknown record type {kind}"))?;
    let data = schema.json(&mut decoder, version).map_err(|error| error.to_string())?;
    Ok(json!({"type": constant_name(schema.name), "version": version, "data": data}))
}

/// `TopicRecord` as `TOPIC_RECORD`.
fn constant_name(name: &str) -> String {
    let mut out = String::with_capacity(name.len() + 4);
    for (index, character) in name.char_indices() {
        if index > 0 && character.is_ascii_uppercase() {
            out.push('_');
        }
        out.push(character.to_ascii_uppercase());
    }
    out
}

pub enum Control {
    /// A transaction marker.
    End { marker: &'static str, coordinator_epoch: i32 },
    /// A KRaft control message, with its label in Kafka's output.
    Message { label: &'static str, json: Value },
    /// A type from a later Kafka version.
    Unknown { id: i16 },
}

/// Reads the value of a control record.
pub fn control(kind: ControlType, value: Option<&[u8]>) -> Result<Control, String> {
    let value = value.ok_or("a control record without a value")?;
    let message = |label, json: Result<Value, DecodeError>| {
        json.map(|json| Control::Message { label, json }).map_err(|error| error.to_string())
    };
    match kind {
        ControlType::Abort | ControlType::Commit => {
            let marker = if kind == ControlType::Commit { "COMMIT" } else { "ABORT" };
            let end = EndMarker::parse(value).ok_or("an end marker that is too short")?;
            Ok(Control::End { marker, coordinator_epoch: end.coordinator_epoch })
        }
        ControlType::LeaderChange => message("LeaderChange:", versioned::<LeaderChangeMessage>(value)),
        ControlType::SnapshotHeader => message("SnapshotHeader", versioned::<SnapshotHeaderRecord>(value)),
        ControlType::SnapshotFooter => message("SnapshotFooter", versioned::<SnapshotFooterRecord>(value)),
        ControlType::KRaftVersion => message("KRaftVersion", versioned::<KRaftVersionRecord>(value)),
        ControlType::KRaftVoters => message("KRaftVoters", versioned::<VotersRecord>(value)),
        ControlType::Unknown(id) => Ok(Control::Unknown { id }),
    }
}

/// A message whose first field is its own version.
fn versioned<M: Message>(value: &[u8]) -> Result<Value, DecodeError> {
    let version = value.first_chunk::<2>().map_or(0, |bytes| i16::from_be_bytes(*bytes));
    let version = version.clamp(*M::VERSIONS.start(), *M::VERSIONS.end());
    M::SCHEMA.json(&mut Decoder::new(Bytes::copy_from_slice(value)), version)
}

pub fn control_json(record: &RecordRef<'_>) -> Value {
    let kind = record.key.and_then(ControlKey::parse).map_or(ControlType::Unknown(-1), |key| key.kind);
    match control(kind, record.value) {
        Ok(Control::End { marker, coordinator_epoch }) => {
            json!({"type": marker, "coordinator_epoch": coordinator_epoch})
        }
        Ok(Control::Message { label, json }) => json!({"type": label.trim_end_matches(':'), "data": json}),
        Ok(Control::Unknown { id }) => json!({"type": id}),
        Err(why) => json!({"type": kind.id(), "error": why}),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_become_constants() {
        assert_eq!(constant_name("NoOpRecord"), "NO_OP_RECORD");
        assert_eq!(constant_name("TopicRecord"), "TOPIC_RECORD");
    }
}
