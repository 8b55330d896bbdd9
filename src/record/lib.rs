//! Record batches of format v2 (magic 2), which Kafka uses on disk and on the wire: header, record reader, validation
//! of produced batches, builder, compression and control records.
//!
//! This crate has no files, sockets or clock. It never panics on untrusted bytes, and never allocates a size that they
//! merely declare.
//!
//! The batch, all integers big-endian:
//! ```text
//!  at  field
//!   0  base offset           i64   \ outside the CRC: a leader assigns them
//!   8  length                i32    | of everything after this field
//!  12  partition leader epoch i32  /
//!  16  magic                 i8    = 2
//!  17  CRC-32C               u32   of everything from 21 on
//!  21  attributes            i16   codec in bits 0-2, 3 log append time, 4 transactional, 5 control,
//!                                  6 delete horizon set
//!  23  last offset delta     i32
//!  27  base timestamp        i64   (the delete horizon if bit 6 is set)
//!  35  max timestamp         i64
//!  43  producer id           i64
//!  51  producer epoch        i16
//!  53  base sequence         i32
//!  57  record count          i32
//!  61  records, compressed as one block
//! ```
//! A record: length varint; attributes i8 = 0; timestamp delta varlong; offset delta varint; key (length
//! varint, -1 for null, bytes); value likewise; header count varint; each header a key (length varint,
//! bytes) and a value (length varint, -1 for null, bytes). Varints are zigzag-encoded.
//!
//! Formats v0 and v1 are recognized and rejected wherever a batch is expected. [`LegacyMessage`] reads and
//! converts them, and [`first_replicated`] reads them for a follower.
//!
//! Start with [`BatchHeader::parse`], [`batches`], [`BatchRef::records`], [`validate()`] and [`BatchBuilder`].

mod batch;
mod builder;
mod codec;
mod compression;
mod control;
mod erase;
mod error;
mod excerpt;
mod fast_path;
mod header;
mod legacy;
mod list;
mod not_before;
mod reader;
mod rewrite;
mod skipping;
mod stored;
mod validate;
mod varint;

pub use batch::{Batch, BatchRef, Batches, batches};
pub use builder::{BatchBuilder, ProducerState};
pub use codec::Codec;
pub use compression::{
    Compression, Compressor, DecompressionLimits, InvalidLevel, Scratch, compress, decompress_to_vec,
};
pub use control::{CONTROL_KEY_VERSION, ControlKey, ControlType, EndMarker};
pub use crc32c::{crc32c, crc32c_append};
pub use erase::BatchEraser;
pub use error::{BatchError, RecordErrorKind};
pub use excerpt::{Excerpt, RecordPositions};
pub use header::{
    BATCH_HEADER_SIZE, BatchFrame, BatchHeader, FRAME_SIZE, LOG_OVERHEAD, MAGIC, NO_SEQUENCE, NO_TIMESTAMP,
    TimestampType, advance_sequence, assign_offsets, claimed_offsets,
};
pub use legacy::{LegacyMessage, first_as_batch, first_replicated};
pub use list::RecordList;
pub use not_before::{InvalidNotBefore, NOT_BEFORE_HEADER};
pub use reader::{Header, HeaderRef, Headers, HeadersIter, OwnedRecords, Record, RecordReader, RecordRef};
pub use rewrite::{assign_producer, empty_batch, recompress, rewrite, stamp};
pub use stored::{StoredBatchError, check_records, check_stored};
pub use validate::{
    RECORD_ERRORS_MAX, RecordError, Rewrite, ValidatedBatch, ValidationError, ValidationErrorKind,
    ValidationRules, validate,
};
pub use varint::take_varlong;
