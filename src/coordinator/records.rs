//! The records of `__consumer_offsets`, byte-compatible with Kafka's. A key starts with a two-byte record type and a
//! value with a two-byte version; a `None` value is a tombstone.

use bytes::{BufMut, Bytes, BytesMut};
use klamm_protocol::messages::consumer_group_current_member_assignment_key::ConsumerGroupCurrentMemberAssignmentKey;
use klamm_protocol::messages::consumer_group_current_member_assignment_value::ConsumerGroupCurrentMemberAssignmentValue;
use klamm_protocol::messages::consumer_group_member_metadata_key::ConsumerGroupMemberMetadataKey;
use klamm_protocol::messages::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;
use klamm_protocol::messages::consumer_group_metadata_key::ConsumerGroupMetadataKey;
use klamm_protocol::messages::consumer_group_metadata_value::ConsumerGroupMetadataValue;
use klamm_protocol::messages::consumer_group_partition_metadata_key::ConsumerGroupPartitionMetadataKey;
use klamm_protocol::messages::consumer_group_partition_metadata_value::ConsumerGroupPartitionMetadataValue;
use klamm_protocol::messages::consumer_group_regular_expression_key::ConsumerGroupRegularExpressionKey;
use klamm_protocol::messages::consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue;
use klamm_protocol::messages::consumer_group_target_assignment_member_key::ConsumerGroupTargetAssignmentMemberKey;
use klamm_protocol::messages::consumer_group_target_assignment_member_value::ConsumerGroupTargetAssignmentMemberValue;
use klamm_protocol::messages::consumer_group_target_assignment_metadata_key::ConsumerGroupTargetAssignmentMetadataKey;
use klamm_protocol::messages::consumer_group_target_assignment_metadata_value::ConsumerGroupTargetAssignmentMetadataValue;
use klamm_protocol::messages::group_metadata_key::GroupMetadataKey;
use klamm_protocol::messages::group_metadata_value::GroupMetadataValue;
use klamm_protocol::messages::offset_commit_key::OffsetCommitKey;
use klamm_protocol::messages::offset_commit_value::OffsetCommitValue;
use klamm_protocol::messages::share_group_current_member_assignment_key::ShareGroupCurrentMemberAssignmentKey;
use klamm_protocol::messages::share_group_current_member_assignment_value::ShareGroupCurrentMemberAssignmentValue;
use klamm_protocol::messages::share_group_member_metadata_key::ShareGroupMemberMetadataKey;
use klamm_protocol::messages::share_group_member_metadata_value::ShareGroupMemberMetadataValue;
use klamm_protocol::messages::share_group_metadata_key::ShareGroupMetadataKey;
use klamm_protocol::messages::share_group_metadata_value::ShareGroupMetadataValue;
use klamm_protocol::messages::share_group_state_partition_metadata_key::ShareGroupStatePartitionMetadataKey;
use klamm_protocol::messages::share_group_state_partition_metadata_value::ShareGroupStatePartitionMetadataValue;
use klamm_protocol::messages::share_group_target_assignment_member_key::ShareGroupTargetAssignmentMemberKey;
use klamm_protocol::messages::share_group_target_assignment_member_value::ShareGroupTargetAssignmentMemberValue;
use klamm_protocol::messages::share_group_target_assignment_metadata_key::ShareGroupTargetAssignmentMetadataKey;
use klamm_protocol::messages::share_group_target_assignment_metadata_value::ShareGroupTargetAssignmentMetadataValue;
use klamm_protocol::messages::streams_group_current_member_assignment_key::StreamsGroupCurrentMemberAssignmentKey;
use klamm_protocol::messages::streams_group_current_member_assignment_value::StreamsGroupCurrentMemberAssignmentValue;
use klamm_protocol::messages::streams_group_member_metadata_key::StreamsGroupMemberMetadataKey;
use klamm_protocol::messages::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;
use klamm_protocol::messages::streams_group_metadata_key::StreamsGroupMetadataKey;
use klamm_protocol::messages::streams_group_metadata_value::StreamsGroupMetadataValue;
use klamm_protocol::messages::streams_group_target_assignment_member_key::StreamsGroupTargetAssignmentMemberKey;
use klamm_protocol::messages::streams_group_target_assignment_member_value::StreamsGroupTargetAssignmentMemberValue;
use klamm_protocol::messages::streams_group_target_assignment_metadata_key::StreamsGroupTargetAssignmentMetadataKey;
use klamm_protocol::messages::streams_group_target_assignment_metadata_value::StreamsGroupTargetAssignmentMetadataValue;
use klamm_protocol::messages::streams_group_topology_key::StreamsGroupTopologyKey;
use klamm_protocol::messages::streams_group_topology_value::StreamsGroupTopologyValue;
use klamm_protocol::{DecodeError, Decoder, EncodeError, Encoder, Message, Str};
use thiserror::Error;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum RecordError {
    #[error("the key of a record of __consumer_offsets is truncated")]
    NoKey,
    #[error("the value of a record of __consumer_offsets is truncated")]
    NoVersion,
    #[error(transparent)]
    Malformed(#[from] DecodeError),
}

macro_rules! records {
    ($($variant:ident($key:ident, $value:ident) version $version:expr;)*) => {
        /// One record of `__consumer_offsets`.
        #[derive(Debug, Clone, PartialEq)]
        #[allow(missing_docs, reason = "the names are Kafka's")]
        pub enum GroupRecord {
            $($variant($key, Option<$value>),)*
            /// A record of a type from a newer Kafka.
            Unread {
                record_type: i16,
            },
        }

        $(
            impl From<($key, Option<$value>)> for GroupRecord {
                fn from((key, value): ($key, Option<$value>)) -> Self {
                    Self::$variant(key, value)
                }
            }
        )*

        impl GroupRecord {
            pub fn decode(key: Option<&Bytes>, value: Option<&Bytes>) -> Result<Self, RecordError> {
                let key = key.ok_or(RecordError::NoKey)?;
                let record_type = prefix(key).ok_or(RecordError::NoKey)?;
                match record_type {
                    LEGACY_OFFSET_COMMIT => {
                        let key = read(key, 0)?;
                        Ok(Self::OffsetCommit(key, read_value(value)?))
                    }
                    $(<$key as Message>::TYPE => Ok(Self::$variant(read(key, 0)?, read_value(value)?)),)*
                    record_type => Ok(Self::Unread { record_type }),
                }
            }

            pub fn encode(&self) -> Result<(Bytes, Option<Bytes>), EncodeError> {
                match self {
                    $(Self::$variant(key, value) => {
                        let version: fn(&$value) -> i16 = $version;
                        let value = value.as_ref().map(|value| write(version(value), value, version(value)));
                        Ok((write(<$key as Message>::TYPE, key, 0)?, value.transpose()?))
                    })*
                    // Never written by klamm.
                    Self::Unread { .. } => Ok((Bytes::new(), None)),
                }
            }
        }
    };
}

/// Kafka's version 0 offset commit key, which has the same fields as version 1.
const LEGACY_OFFSET_COMMIT: i16 = 0;
/// The value version with an expiration time, which only old clients set.
const OFFSET_WITH_EXPIRY: i16 = 1;
/// The version that has the topic's id.
const OFFSET_WITH_TOPIC_ID: i16 = 4;
/// The version of a classic group's value that Kafka 4.3 writes.
const GROUP_METADATA: i16 = 3;

records! {
    OffsetCommit(OffsetCommitKey, OffsetCommitValue) version |value| {
        if value.expire_timestamp == -1 { OFFSET_WITH_TOPIC_ID } else { OFFSET_WITH_EXPIRY }
    };
    GroupMetadata(GroupMetadataKey, GroupMetadataValue) version |_| GROUP_METADATA;
    ConsumerGroupMetadata(ConsumerGroupMetadataKey, ConsumerGroupMetadataValue) version |_| 0;
    ConsumerGroupPartitionMetadata(ConsumerGroupPartitionMetadataKey, ConsumerGroupPartitionMetadataValue) version |_| 0;
    ConsumerGroupMemberMetadata(ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataValue) version |_| 0;
    ConsumerGroupTargetAssignmentMetadata(
        ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataValue
    ) version |_| 0;
    ConsumerGroupTargetAssignmentMember(
        ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberValue
    ) version |_| 0;
    ConsumerGroupCurrentMemberAssignment(
        ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentValue
    ) version |_| 0;
    ConsumerGroupRegularExpression(ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionValue) version |_| 0;
    ShareGroupMemberMetadata(ShareGroupMemberMetadataKey, ShareGroupMemberMetadataValue) version |_| 0;
    ShareGroupMetadata(ShareGroupMetadataKey, ShareGroupMetadataValue) version |_| 0;
    ShareGroupTargetAssignmentMetadata(
        ShareGroupTargetAssignmentMetadataKey, ShareGroupTargetAssignmentMetadataValue
    ) version |_| 0;
    ShareGroupTargetAssignmentMember(
        ShareGroupTargetAssignmentMemberKey, ShareGroupTargetAssignmentMemberValue
    ) version |_| 0;
    ShareGroupCurrentMemberAssignment(
        ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentValue
    ) version |_| 0;
    ShareGroupStatePartitionMetadata(
        ShareGroupStatePartitionMetadataKey, ShareGroupStatePartitionMetadataValue
    ) version |_| 0;
    StreamsGroupMetadata(StreamsGroupMetadataKey, StreamsGroupMetadataValue) version |_| 0;
    StreamsGroupMemberMetadata(StreamsGroupMemberMetadataKey, StreamsGroupMemberMetadataValue) version |_| 0;
    StreamsGroupTargetAssignmentMetadata(
        StreamsGroupTargetAssignmentMetadataKey, StreamsGroupTargetAssignmentMetadataValue
    ) version |_| 0;
    StreamsGroupTargetAssignmentMember(
        StreamsGroupTargetAssignmentMemberKey, StreamsGroupTargetAssignmentMemberValue
    ) version |_| 0;
    StreamsGroupCurrentMemberAssignment(
        StreamsGroupCurrentMemberAssignmentKey, StreamsGroupCurrentMemberAssignmentValue
    ) version |_| 0;
    StreamsGroupTopology(StreamsGroupTopologyKey, StreamsGroupTopologyValue) version |_| 0;
}

impl GroupRecord {
    /// For a streams group record: the group id, and whether it is a tombstone.
    pub(crate) fn of_streams_group(&self) -> Option<(&Str, bool)> {
        match self {
            Self::StreamsGroupMetadata(key, value) => Some((&key.group_id, value.is_none())),
            Self::StreamsGroupMemberMetadata(key, value) => Some((&key.group_id, value.is_none())),
            Self::StreamsGroupTargetAssignmentMetadata(key, value) => Some((&key.group_id, value.is_none())),
            Self::StreamsGroupTargetAssignmentMember(key, value) => Some((&key.group_id, value.is_none())),
            Self::StreamsGroupCurrentMemberAssignment(key, value) => Some((&key.group_id, value.is_none())),
            Self::StreamsGroupTopology(key, value) => Some((&key.group_id, value.is_none())),
            _ => None,
        }
    }

    /// For a share group record: the group id, and whether it is a tombstone.
    pub(crate) fn of_share_group(&self) -> Option<(&Str, bool)> {
        match self {
            Self::ShareGroupMemberMetadata(key, value) => Some((&key.group_id, value.is_none())),
            Self::ShareGroupMetadata(key, value) => Some((&key.group_id, value.is_none())),
            Self::ShareGroupTargetAssignmentMetadata(key, value) => Some((&key.group_id, value.is_none())),
            Self::ShareGroupTargetAssignmentMember(key, value) => Some((&key.group_id, value.is_none())),
            Self::ShareGroupCurrentMemberAssignment(key, value) => Some((&key.group_id, value.is_none())),
            Self::ShareGroupStatePartitionMetadata(key, value) => Some((&key.group_id, value.is_none())),
            _ => None,
        }
    }
}

/// The record type or version that a key or value starts with.
pub(crate) fn prefix(bytes: &[u8]) -> Option<i16> {
    bytes.first_chunk::<2>().map(|prefix| i16::from_be_bytes(*prefix))
}

pub(crate) fn read<M: Message>(bytes: &Bytes, version: i16) -> Result<M, DecodeError> {
    M::decode(&mut Decoder::new(bytes.slice(2..)), version)
}

fn read_value<M: Message>(value: Option<&Bytes>) -> Result<Option<M>, RecordError> {
    let Some(value) = value else { return Ok(None) };
    let version = prefix(value).ok_or(RecordError::NoVersion)?;
    Ok(Some(read(value, version)?))
}

pub(crate) fn write<M: Message>(prefix: i16, message: &M, version: i16) -> Result<Bytes, EncodeError> {
    let mut encoder = Encoder::new();
    message.encode(&mut encoder, version)?;
    let body = encoder.into_bytes();
    let body = body.map_err(|kind| EncodeError { message: M::NAME, version, kind })?;
    let mut bytes = BytesMut::with_capacity(2 + body.len());
    bytes.put_i16(prefix);
    bytes.extend_from_slice(&body);
    Ok(bytes.freeze())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn records_round_trip_in_kafkas_versions() {
        let key = OffsetCommitKey { group: "g".into(), topic: "t".into(), partition: 3 };
        let value = OffsetCommitValue { offset: 7, metadata: "m".into(), ..Default::default() };
        let record = GroupRecord::OffsetCommit(key.clone(), Some(value.clone()));
        let (written_key, written_value) = record.encode().unwrap();
        assert_eq!(prefix(&written_key), Some(1));
        assert_eq!(prefix(written_value.as_ref().unwrap()), Some(4));
        assert_eq!(GroupRecord::decode(Some(&written_key), written_value.as_ref()).unwrap(), record);
        let expiring = OffsetCommitValue { expire_timestamp: 5, ..value };
        let (_, written) = GroupRecord::OffsetCommit(key.clone(), Some(expiring)).encode().unwrap();
        assert_eq!(prefix(written.as_ref().unwrap()), Some(1));
        let tombstone = GroupRecord::OffsetCommit(key, None);
        let (written_key, none) = tombstone.encode().unwrap();
        assert_eq!(none, None);
        assert_eq!(GroupRecord::decode(Some(&written_key), None).unwrap(), tombstone);
    }

    #[test]
    fn malformed_records_are_rejected_and_newer_types_skipped() {
        assert_eq!(GroupRecord::decode(None, None), Err(RecordError::NoKey));
        assert_eq!(GroupRecord::decode(Some(&Bytes::from_static(b"\0")), None), Err(RecordError::NoKey));
        let later = Bytes::from_static(b"\x7f\x00rest");
        assert_eq!(GroupRecord::decode(Some(&later), None), Ok(GroupRecord::Unread { record_type: 0x7f00 }));
        let cut = Bytes::from_static(b"\0\x02\0\x09grou");
        assert!(matches!(GroupRecord::decode(Some(&cut), None), Err(RecordError::Malformed(_))));
    }
}
