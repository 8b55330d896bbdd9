//! Metadata snapshot files: their names, their format and a writer. No I/O.
//!
//! ```text
//! <20 digits: end offset>-<10 digits: epoch>.checkpoint
//!
//!   control batch   SnapshotHeader, then KRaftVersion and KRaftVoters where the voters are dynamic
//!   batches         the records of the image, in Kafka's order
//!   control batch   SnapshotFooter
//! ```
//! A snapshot contains all metadata below its end offset; the epoch is that of the last batch below it. Offsets inside
//! the file start at 0. [`SnapshotId::BOOTSTRAP`] is the snapshot of a newly formatted directory: its records are not
//! committed until the first leader appends them to the log. A file is named `<snapshot>-<number>.checkpoint.part`
//! while it is written, and `<snapshot>.checkpoint.deleted` before it is removed.

use bytes::Bytes;
use klamm_protocol::messages::kraft_version_record::KRaftVersionRecord;
use klamm_protocol::messages::snapshot_footer_record::SnapshotFooterRecord;
use klamm_protocol::messages::snapshot_header_record::SnapshotHeaderRecord;
use klamm_protocol::messages::voters_record::VotersRecord;
use klamm_protocol::{Decoder, EncodeError, Message, encode_to_bytes};
use klamm_record::{
    Batch, BatchBuilder, BatchError, Compression, ControlKey, ControlType, DecompressionLimits,
};
use klamm_types::{LeaderEpoch, Offset};
use thiserror::Error;

use super::record::MetadataRecord;

/// A batch is closed once it reaches this size.
const BATCH_BYTES: usize = 1 << 20;

/// Newer snapshots compare greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct SnapshotId {
    /// The snapshot covers the log below this offset.
    pub end_offset: Offset,
    /// The epoch of the last batch below that offset.
    pub epoch: LeaderEpoch,
}

impl SnapshotId {
    /// The snapshot that a directory is formatted with: the first records of its log.
    pub const BOOTSTRAP: Self = Self { end_offset: Offset::ZERO, epoch: LeaderEpoch(0) };

    /// `<20 digits>-<10 digits>.checkpoint`
    pub fn file_name(self) -> String {
        format!("{}.checkpoint", self.stem())
    }

    /// The name while it is written; `unique` distinguishes attempts.
    pub fn part_name(self, unique: u64) -> String {
        format!("{}-{unique}.checkpoint.part", self.stem())
    }

    /// The name once it is marked for deletion.
    pub fn deleted_name(self) -> String {
        format!("{}.checkpoint.deleted", self.stem())
    }

    fn stem(self) -> String {
        format!("{:020}-{:010}", self.end_offset.0, self.epoch.0)
    }
}

/// A snapshot file name in the metadata log's directory.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum SnapshotName {
    Whole(SnapshotId),
    /// An incomplete snapshot.
    Part(SnapshotId),
    /// A snapshot that is marked for deletion.
    Deleted(SnapshotId),
}

impl SnapshotName {
    /// Reads a name; `None` for every other file, `bootstrap.checkpoint` among them.
    pub fn parse(name: &str) -> Option<Self> {
        let (offset, rest) = name.split_at_checked(20)?;
        let (epoch, suffix) = rest.strip_prefix('-')?.split_at_checked(10)?;
        let is_number = |digits: &str| digits.bytes().all(|byte| byte.is_ascii_digit());
        if !is_number(offset) || !is_number(epoch) {
            return None;
        }
        let id =
            SnapshotId { end_offset: Offset(offset.parse().ok()?), epoch: LeaderEpoch(epoch.parse().ok()?) };
        match suffix {
            ".checkpoint" => Some(Self::Whole(id)),
            _ if suffix.ends_with(".checkpoint.part") => Some(Self::Part(id)),
            _ if suffix.ends_with(".checkpoint.deleted") => Some(Self::Deleted(id)),
            _ => None,
        }
    }
}

#[derive(Debug, Error)]
pub enum SnapshotWriteError {
    #[error(transparent)]
    Record(#[from] EncodeError),
    #[error(transparent)]
    Batch(#[from] BatchError),
}

#[derive(Clone, Debug)]
pub struct SnapshotHead {
    pub id: SnapshotId,
    /// The timestamp of the last batch that it covers.
    pub last_contained_timestamp_ms: i64,
    pub now_ms: i64,
    /// Set for a dynamic quorum (kraft.version 1).
    pub voters: Option<VotersRecord>,
}

/// Encodes a snapshot batch by batch; the caller writes the bytes.
pub struct SnapshotWriter {
    batch: BatchBuilder,
    next: Offset,
    epoch: LeaderEpoch,
    now_ms: i64,
    level: i16,
    /// Completed batches that the caller has not taken yet.
    out: Vec<u8>,
}

impl SnapshotWriter {
    /// Begins with the header; records are written for a cluster at `metadata_version`.
    pub fn new(head: &SnapshotHead, metadata_version: i16) -> Result<Self, SnapshotWriteError> {
        let epoch = head.id.epoch;
        let now_ms = head.now_ms;
        let header = SnapshotHeaderRecord {
            last_contained_log_timestamp: head.last_contained_timestamp_ms,
            ..SnapshotHeaderRecord::default()
        };
        let mut control = vec![(ControlType::SnapshotHeader, encoded(&header)?)];
        if let Some(voters) = &head.voters {
            let version = KRaftVersionRecord { kraft_version: 1, ..KRaftVersionRecord::default() };
            control.push((ControlType::KRaftVersion, encoded(&version)?));
            control.push((ControlType::KRaftVoters, encoded(voters)?));
        }
        let mut writer = Self {
            batch: BatchBuilder::new(Compression::NONE),
            next: Offset::ZERO,
            epoch,
            now_ms,
            level: metadata_version,
            out: Vec::new(),
        };
        writer.write_control(&control)?;
        Ok(writer)
    }

    pub fn append(&mut self, record: &MetadataRecord) -> Result<(), SnapshotWriteError> {
        let value = record.encode(self.level)?;
        self.batch.append(self.now_ms, None, Some(&value), []);
        if self.batch.size_estimate() >= BATCH_BYTES { self.close_batch() } else { Ok(()) }
    }

    /// The bytes completed since the last call.
    pub fn take_bytes(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.out)
    }

    /// Appends the footer and returns the remaining bytes.
    pub fn finish(mut self) -> Result<Vec<u8>, SnapshotWriteError> {
        self.close_batch()?;
        let footer = encoded(&SnapshotFooterRecord::default())?;
        self.write_control(&[(ControlType::SnapshotFooter, footer)])?;
        Ok(self.out)
    }

    fn close_batch(&mut self) -> Result<(), SnapshotWriteError> {
        if self.batch.is_empty() {
            return Ok(());
        }
        let count = self.batch.record_count();
        self.batch.set_position(self.next, self.epoch);
        self.batch.build_into(&mut self.out)?;
        self.next = self.next + i64::from(count);
        Ok(())
    }

    fn write_control(&mut self, records: &[(ControlType, Bytes)]) -> Result<(), SnapshotWriteError> {
        let mut batch = BatchBuilder::new(Compression::NONE).control().at(self.next, self.epoch);
        for (kind, value) in records {
            batch.append_control(self.now_ms, *kind, value);
        }
        batch.build_into(&mut self.out)?;
        self.next = self.next + records.len() as i64;
        Ok(())
    }
}

/// Reads the last contained timestamp from a snapshot's header; `None` if these bytes have no header.
pub fn last_contained_timestamp(first_bytes: &Bytes) -> Option<i64> {
    let batch = Batch::first(first_bytes).ok()?;
    let record = batch.records(&DecompressionLimits::default()).ok()?.next()?.ok()?;
    let kind = ControlKey::parse(record.key.as_deref()?)?.kind;
    if !batch.header.is_control() || kind != ControlType::SnapshotHeader {
        return None;
    }
    let header = SnapshotHeaderRecord::decode(&mut Decoder::new(record.value?), 0).ok()?;
    Some(header.last_contained_log_timestamp)
}

fn encoded<M: Message>(message: &M) -> Result<Bytes, SnapshotWriteError> {
    Ok(encode_to_bytes(message, 0)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_kafkas() {
        let id = SnapshotId { end_offset: Offset(194), epoch: LeaderEpoch(1) };
        assert_eq!(id.file_name(), "00000000000000000194-0000000001.checkpoint");
        assert_eq!(SnapshotName::parse(&id.file_name()), Some(SnapshotName::Whole(id)));
        assert_eq!(SnapshotName::parse(&id.part_name(7)), Some(SnapshotName::Part(id)));
        assert_eq!(SnapshotName::parse(&id.deleted_name()), Some(SnapshotName::Deleted(id)));
        // As Kafka names its own: a random number, and none.
        for (suffix, name) in [
            ("-8046389147041962534.checkpoint.part", SnapshotName::Part(id)),
            (".checkpoint.deleted", SnapshotName::Deleted(id)),
        ] {
            let text = format!("00000000000000000194-0000000001{suffix}");
            assert_eq!(SnapshotName::parse(&text), Some(name), "{text}");
        }
        for other in [
            "",
            "bootstrap.checkpoint",
            "leader-epoch-checkpoint",
            "00000000000000000194.log",
            "194-1.checkpoint",
            "00000000000000000194-0000000001.checkpoint.tmp",
            "0000000000000000019x-0000000001.checkpoint",
            "99999999999999999999-0000000001.checkpoint",
            "00000000000000000194-9999999999.checkpoint",
        ] {
            assert_eq!(SnapshotName::parse(other), None, "{other}");
        }
    }

    #[test]
    fn newer_snapshots_are_greater() {
        let id = |end_offset, epoch| SnapshotId { end_offset: Offset(end_offset), epoch: LeaderEpoch(epoch) };
        assert!(id(2, 1) > id(1, 9) && id(2, 2) > id(2, 1));
    }
}
