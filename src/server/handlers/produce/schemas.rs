//! Schema validation: `confluent.key.schema.validation` and `confluent.value.schema.validation`.

use klamm_protocol::ErrorCode;
use klamm_record::{RecordRef, Scratch};
use klamm_replication::Partition;

use super::error::ProduceError;
use crate::schema_check::{NamedSchema, SchemaCheck};

/// The headers that identify a schema if the payload does not.
const HEADERS: [&[u8]; 2] = [b"__key_schema_id", b"__value_schema_id"];

/// Rejects a validated batch whose records do not reference a schema of their topic.
pub(super) fn check(
    schemas: &SchemaCheck,
    partition: &Partition,
    requested: [bool; 2],
    batch: &[u8],
    scratch: &mut Scratch,
) -> Option<ProduceError> {
    let Some(known) = schemas.known.get() else {
        if schemas.is_awaited() {
            // Producers retry after this code; after INVALID_RECORD they would drop their records.
            return Some(ProduceError::new(
                ErrorCode::LeaderNotAvailable,
                "the broker is still loading schemas",
            ));
        }
        let message = "the topic requires schema validation, but this broker has no schema registry: start it with --registry";
        return Some(ProduceError::new(ErrorCode::InvalidRecord, message));
    };
    let topic = partition.id().topic.as_str();
    let objection = |record: &RecordRef<'_>| {
        [(true, record.key), (false, record.value)].into_iter().zip(requested).find_map(
            |((is_key, bytes), is_requested)| {
                let bytes = bytes.filter(|_| is_requested)?;
                let header = record.headers.iter().find(|header| header.key == HEADERS[usize::from(!is_key)]);
                known.objection(&NamedSchema {
                    topic,
                    is_key,
                    bytes,
                    header: header.and_then(|header| header.value),
                })
            },
        )
    };
    super::objections::check(
        batch,
        scratch,
        &"schema validation failed: records do not reference a schema of their topic",
        &objection,
    )
}
