//! Serialization of messages. [`Decoder`] and [`Encoder`] handle Kafka's primitive types, and every generated top-level
//! struct implements [`Message`].
//!
//! Both store the first error and continue harmlessly (reads return zeros and empty collections), so the generated code
//! has no branches for errors. [`Message::decode`] and [`Message::encode`] report the error at the end.

mod decoder;
mod encoder;
pub mod schema;
mod tags;

use std::ops::RangeInclusive;

use bytes::Bytes;
pub use decoder::{DecodeErrorKind, Decoder};
pub use encoder::{EncodeErrorKind, EncodedPiece, Encoder};
use schema::Schema;
pub use tags::{Tags, UnknownTags};
use thiserror::Error;

/// A malformed message.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message} version {version}, byte {position}: {kind}")]
pub struct DecodeError {
    /// Kafka's name of the message.
    pub message: &'static str,
    pub version: i16,
    /// The byte position in the decoder's input.
    pub position: usize,
    pub kind: DecodeErrorKind,
}

/// A message that cannot be written in this version, which is a bug in the caller.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
#[error("{message} version {version}: {kind}")]
pub struct EncodeError {
    /// Kafka's name of the message.
    pub message: &'static str,
    pub version: i16,
    pub kind: EncodeErrorKind,
}

/// Record batches in a message.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Records {
    Inline(Bytes),
    /// Batches stored elsewhere, such as in a file. Encoding leaves a gap of this length.
    Outside {
        len: usize,
    },
}

impl Records {
    pub fn len(&self) -> usize {
        match self {
            Self::Inline(bytes) => bytes.len(),
            Self::Outside { len } => *len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn inline(&self) -> Option<&Bytes> {
        match self {
            Self::Inline(bytes) => Some(bytes),
            Self::Outside { .. } => None,
        }
    }
}

/// A message of the tables in `messages/*.txt`.
pub trait Message: Default + Send + Sync {
    /// Kafka's name, without the `Data` suffix of its Java classes.
    const NAME: &'static str;
    /// The API key, or the type of a log record; otherwise -1.
    const TYPE: i16;
    /// The versions that can be read and written.
    const VERSIONS: RangeInclusive<i16>;
    /// The first version with compact lengths and tagged fields; `i16::MAX` if there is none.
    const FLEXIBLE_FROM: i16;
    /// The fields as a table.
    const SCHEMA: &'static Schema;

    /// Leaves errors in the decoder. Callers should use [`Message::decode`].
    fn read(decoder: &mut Decoder, version: i16) -> Self;

    /// Leaves errors in the encoder. Callers should use [`Message::encode`].
    fn write(&self, encoder: &mut Encoder, version: i16);

    /// Reads one message. Any bytes after it remain in the decoder: see [`Decoder::remaining`].
    fn decode(decoder: &mut Decoder, version: i16) -> Result<Self, DecodeError> {
        check_version(Self::SCHEMA, decoder, version);
        let message = Self::read(decoder, version);
        check_decoded(Self::SCHEMA, decoder, version).map(|()| message)
    }

    /// Writes the message. After an error, the encoder's content is unusable.
    fn encode(&self, encoder: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        <dyn AnyMessage>::encode_into(self, encoder, version)
    }

    /// Kafka's JSON form: camelCase names, bytes in base64, and record batches as an empty string. Omits tagged fields
    /// that have their default, and fields that the version does not have.
    fn to_json(&self, version: i16) -> serde_json::Value {
        let mut encoder = Encoder::lenient();
        self.write(&mut encoder, version);
        schema::json_of_encoded(Self::SCHEMA, encoder.into_bytes_with_empty_gaps(), version)
    }
}

fn check_version(schema: &Schema, decoder: &mut Decoder, version: i16) {
    if !schema.versions().contains(&version) {
        decoder.fail(DecodeErrorKind::UnsupportedVersion);
    }
}

fn check_decoded(schema: &Schema, decoder: &mut Decoder, version: i16) -> Result<(), DecodeError> {
    match decoder.take_error() {
        None => Ok(()),
        Some((position, kind)) => Err(DecodeError { message: schema.name, version, position, kind }),
    }
}

/// An object-safe [`Message`] for writing, so that a function that takes one is compiled once instead of for each of
/// two hundred messages.
pub trait AnyMessage {
    fn schema(&self) -> &'static Schema;

    fn write_fields(&self, encoder: &mut Encoder, version: i16);
}

impl<M: Message> AnyMessage for M {
    fn schema(&self) -> &'static Schema {
        M::SCHEMA
    }

    fn write_fields(&self, encoder: &mut Encoder, version: i16) {
        self.write(encoder, version);
    }
}

impl dyn AnyMessage + '_ {
    pub(crate) fn encode_into(&self, encoder: &mut Encoder, version: i16) -> Result<(), EncodeError> {
        let schema = self.schema();
        if schema.versions().contains(&version) {
            self.write_fields(encoder, version);
        } else {
            encoder.fail(EncodeErrorKind::UnsupportedVersion);
        }
        encoder.take_error().map_or(Ok(()), |kind| Err(EncodeError { message: schema.name, version, kind }))
    }
}

/// Encodes a message into contiguous bytes. Fails if it has [`Records::Outside`].
pub fn encode_to_bytes(message: &dyn AnyMessage, version: i16) -> Result<Bytes, EncodeError> {
    let mut encoder = Encoder::new();
    message.encode_into(&mut encoder, version)?;
    encoder.into_bytes().map_err(|kind| EncodeError { message: message.schema().name, version, kind })
}

/// Decodes a message that must consume all remaining bytes.
pub fn decode_whole<M: Message>(decoder: &mut Decoder, version: i16) -> Result<M, DecodeError> {
    let message = M::decode(decoder, version)?;
    match decoder.remaining() {
        0 => Ok(message),
        left => {
            let kind = DecodeErrorKind::TrailingBytes { left };
            Err(DecodeError { message: M::NAME, version, position: decoder.position(), kind })
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::Uuid;

    use super::*;
    use crate::messages::alter_partition_request::AlterPartitionRequest;
    use crate::messages::api_versions_request::ApiVersionsRequest;
    use crate::messages::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;
    use crate::messages::create_topics_response::CreateTopicsResponse;
    use crate::messages::fetch_request::FetchRequest;
    use crate::messages::list_offsets_request::ListOffsetsRequest;
    use crate::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
    use crate::messages::partition_change_record::PartitionChangeRecord;
    use crate::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};

    fn produce(records: Records) -> ProduceRequest {
        let partition = PartitionProduceData { index: 3, records: Some(records), ..Default::default() };
        let topic =
            TopicProduceData { name: "orders".into(), partition_data: vec![partition], ..Default::default() };
        ProduceRequest { acks: -1, topic_data: vec![topic], ..Default::default() }
    }

    #[test]
    fn defaults_are_kafkas() {
        let fetch = FetchRequest::default();
        assert_eq!((fetch.replica_id, fetch.max_bytes, fetch.session_epoch), (-1, i32::MAX, -1));
        assert_eq!(fetch.cluster_id, None);
        let change = PartitionChangeRecord::default();
        assert_eq!((change.leader, change.isr, change.directories), (-2, None, None));
        // Nullable without a default of null: empty, not null.
        assert_eq!(MetadataRequest::default().topics, Some(Vec::new()));
        assert_eq!(MetadataRequestTopic::default().name, Some("".into()));
    }

    #[test]
    fn a_field_missing_from_the_version_is_an_error_unless_ignorable() {
        let mut request = ListOffsetsRequest { isolation_level: 1, timeout_ms: 500, ..Default::default() };
        let kind = encode_to_bytes(&request, 1).unwrap_err().kind;
        assert_eq!(kind, EncodeErrorKind::FieldNotInVersion { field: "isolationLevel" });
        // `timeoutMs` is ignorable.
        request.isolation_level = 0;
        let bytes = encode_to_bytes(&request, 1).unwrap();
        let read: ListOffsetsRequest = decode_whole(&mut Decoder::new(bytes), 1).unwrap();
        assert_eq!(read.timeout_ms, 0);
    }

    #[test]
    fn a_tagged_field_missing_from_the_version_is_an_error() {
        let mut request = FetchRequest::default();
        request.replica_state.replica_id = 7;
        let kind = encode_to_bytes(&request, 14).unwrap_err().kind;
        assert_eq!(kind, EncodeErrorKind::FieldNotInVersion { field: "replicaState" });
        assert!(encode_to_bytes(&request, 15).is_ok());
    }

    #[test]
    fn versions_that_do_not_exist_are_not_written() {
        for version in [-1, 1, 4] {
            let error = encode_to_bytes(&AlterPartitionRequest::default(), version).unwrap_err();
            assert_eq!(error.kind, EncodeErrorKind::UnsupportedVersion);
            assert_eq!(error.message, "AlterPartitionRequest");
        }
    }

    #[test]
    fn null_where_none_is_allowed_is_not_written() {
        let request = MetadataRequest { topics: None, ..Default::default() };
        assert_eq!(encode_to_bytes(&request, 0).unwrap_err().kind, EncodeErrorKind::Null { field: "topics" });
        assert!(encode_to_bytes(&request, 1).is_ok());
    }

    #[test]
    fn text_that_could_not_be_read_back_is_not_written() {
        let request =
            ApiVersionsRequest { client_software_name: "x".repeat(32768).into(), ..Default::default() };
        let kind = encode_to_bytes(&request, 3).unwrap_err().kind;
        assert_eq!(kind, EncodeErrorKind::TooLong { length: 32768 });
    }

    #[test]
    fn large_records_are_shared_and_small_ones_copied() {
        for (len, pieces) in [(100, 1), (5000, 3)] {
            let batch = Bytes::from(vec![7; len]);
            let mut encoder = Encoder::new();
            produce(Records::Inline(batch.clone())).encode(&mut encoder, 9).unwrap();
            let encoded = encoder.finish();
            assert_eq!(encoded.len(), pieces);
            let shared = encoded
                .iter()
                .any(|piece| matches!(piece, EncodedPiece::Bytes(bytes) if bytes.as_ptr() == batch.as_ptr()));
            assert_eq!(shared, len == 5000);
        }
    }

    #[test]
    fn decoded_records_share_the_frame() {
        let bytes = encode_to_bytes(&produce(Records::Inline(Bytes::from_static(b"batch"))), 9).unwrap();
        let frame = bytes.as_ptr_range();
        let read: ProduceRequest = decode_whole(&mut Decoder::new(bytes), 9).unwrap();
        let records =
            read.topic_data[0].partition_data[0].records.as_ref().and_then(Records::inline).unwrap();
        assert!(frame.contains(&records.as_ptr()));
        assert!(frame.contains(&read.topic_data[0].name.as_bytes().as_ptr()));
    }

    #[test]
    fn external_records_cannot_be_encoded_as_contiguous_bytes() {
        let error = encode_to_bytes(&produce(Records::Outside { len: 9 }), 9).unwrap_err();
        assert_eq!(error.kind, EncodeErrorKind::RecordsOutside);
    }

    #[test]
    fn unknown_tagged_fields_round_trip() {
        // Tag 0 is known from version 15 on; in version 12 it is kept with the others.
        let mut request = FetchRequest { cluster_id: Some("c".into()), ..Default::default() };
        request.unknown_tags.push(1, Bytes::from_static(b"one"));
        request.unknown_tags.push(9, Bytes::from_static(b"nine"));
        let bytes = encode_to_bytes(&request, 12).unwrap();
        assert!(bytes.ends_with(b"\x03\x00\x02\x02c\x01\x03one\x09\x04nine"));
        assert_eq!(decode_whole::<FetchRequest>(&mut Decoder::new(bytes), 12).unwrap(), request);
    }

    #[test]
    fn a_null_struct_in_a_tagged_field_is_a_zero_as_in_kafkas_group_records() {
        let member = ConsumerGroupMemberMetadataValue { classic_member_metadata: None, ..Default::default() };
        let bytes = encode_to_bytes(&member, 0).unwrap();
        assert!(bytes.ends_with(b"\x01\x00\x01\x00"));
        let read: ConsumerGroupMemberMetadataValue = decode_whole(&mut Decoder::new(bytes), 0).unwrap();
        assert_eq!(read, member);
        assert!(read.to_json(0)["classicMemberMetadata"].is_null());
    }

    #[test]
    fn json_omits_records_and_fields_of_other_versions() {
        let mut request = produce(Records::Outside { len: 9 });
        request.topic_data[0].topic_id = Uuid::ONE;
        let json = request.to_json(12);
        assert_eq!(
            json.to_string(),
            r#"{"transactionalId":null,"acks":-1,"timeoutMs":0,"topicData":[{"name":"orders","partitionData":[{"index":3,"records":""}]}]}"#
        );
        assert_eq!(request.to_json(13)["topicData"][0]["topicId"], "AAAAAAAAAAAAAAAAAAAAAQ");
    }

    #[test]
    fn errors_name_message_version_position_and_field() {
        let bytes = Bytes::from_static(b"\0\0\0\0\0\0\0\x01\0\x09oops");
        let error = decode_whole::<CreateTopicsResponse>(&mut Decoder::new(bytes), 2).unwrap_err();
        assert_eq!(
            error.to_string(),
            "CreateTopicsResponse version 2, byte 10: name has the invalid length 9, but only 4 bytes are left"
        );
    }
}
