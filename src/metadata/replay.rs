//! Replays a snapshot and the log batches after it into an image, the voter set and the matching offsets. No I/O. Every
//! reader of a metadata log goes through this module.

use bytes::Bytes;
use klamm_protocol::messages::kraft_version_record::KRaftVersionRecord;
use klamm_protocol::messages::snapshot_header_record::SnapshotHeaderRecord;
use klamm_protocol::messages::voters_record::VotersRecord;
use klamm_protocol::{DecodeError, DecodeErrorKind, Decoder, Message};
use klamm_record::{Batch, BatchError, ControlKey, ControlType, DecompressionLimits};
use klamm_types::{LeaderEpoch, Offset};
use thiserror::Error;

use super::apply::{ApplyError, ImageBuilder};
use super::image::Image;
use super::record::{MetadataRecord, RecordError};
use super::snapshot::SnapshotId;

#[derive(Debug, Error)]
pub enum ReplayError {
    #[error(transparent)]
    Batch(#[from] BatchError),
    #[error("offset {offset}: {source}")]
    Record { offset: Offset, source: RecordError },
    /// A malformed control record of the quorum.
    #[error("offset {offset}: {source}")]
    Control { offset: Offset, source: DecodeError },
    #[error("offset {offset}: {source}")]
    Apply { offset: Offset, source: ApplyError },
    /// The log has a gap.
    #[error("batches are missing: expected offset {expected}, but the next batch is at {found}")]
    Gap { expected: Offset, found: Offset },
    /// A snapshot without a valid header or footer.
    #[error("the snapshot {0}")]
    NotASnapshot(&'static str),
}

impl ReplayError {
    /// Whether the cause is a newer Kafka's format rather than corruption.
    pub fn is_newer_format(&self) -> bool {
        let is_newer = |error: &DecodeError| matches!(error.kind, DecodeErrorKind::UnsupportedVersion);
        match self {
            Self::Record { source: RecordError::UnknownType(_), .. } => true,
            Self::Record { source: RecordError::Message(error), .. }
            | Self::Control { source: error, .. } => is_newer(error),
            _ => false,
        }
    }
}

#[derive(Debug)]
pub struct Replay {
    builder: ImageBuilder,
    bootstrap_records: Vec<MetadataRecord>,
    voters: Option<VotersRecord>,
    kraft_version: i16,
    epoch: LeaderEpoch,
    end_offset: Offset,
    last_timestamp_ms: i64,
}

impl Default for Replay {
    fn default() -> Self {
        Self {
            builder: Image::default().builder(),
            bootstrap_records: Vec::new(),
            voters: None,
            kraft_version: 0,
            epoch: LeaderEpoch(0),
            end_offset: Offset::ZERO,
            last_timestamp_ms: -1,
        }
    }
}

impl Replay {
    /// Continues from the end of an image.
    pub fn of(image: &Image) -> Self {
        Self {
            builder: image.builder(),
            bootstrap_records: Vec::new(),
            voters: None,
            kraft_version: 0,
            epoch: image.epoch(),
            end_offset: image.end_offset(),
            last_timestamp_ms: -1,
        }
    }

    /// Loads a whole snapshot; the log continues at its end offset. The records of the bootstrap snapshot are set aside
    /// instead: see [`Replay::take_bootstrap_records`].
    pub fn load_snapshot(&mut self, id: SnapshotId, bytes: Bytes) -> Result<(), ReplayError> {
        let mut next = Offset::ZERO;
        let mut has_header = false;
        let mut has_footer = false;
        each_batch(bytes, |batch| {
            if has_footer {
                return Err(ReplayError::NotASnapshot("has records after its footer"));
            }
            if batch.header.base_offset != next {
                return Err(ReplayError::Gap { expected: next, found: batch.header.base_offset });
            }
            next = batch.header.next_offset();
            if id == SnapshotId::BOOTSTRAP && !batch.header.is_control() {
                return records_of(batch, &mut self.bootstrap_records);
            }
            for kind in self.apply_records(batch, Offset::ZERO)? {
                has_header |= kind == ControlType::SnapshotHeader;
                has_footer |= kind == ControlType::SnapshotFooter;
            }
            if has_header { Ok(()) } else { Err(ReplayError::NotASnapshot("does not begin with its header")) }
        })?;
        if !has_footer {
            return Err(ReplayError::NotASnapshot("has no footer"));
        }
        self.builder.note_snapshot(id.end_offset);
        self.end_offset = id.end_offset;
        self.epoch = id.epoch;
        Ok(())
    }

    /// Applies one batch of the log, whose CRC was already checked; `false` if the snapshot covers it.
    pub fn take(&mut self, batch: &Batch) -> Result<bool, ReplayError> {
        let header = &batch.header;
        self.epoch = self.epoch.max(header.leader_epoch);
        if header.next_offset() <= self.end_offset {
            return Ok(false);
        }
        if header.base_offset > self.end_offset {
            return Err(ReplayError::Gap { expected: self.end_offset, found: header.base_offset });
        }
        self.apply_records(batch, self.end_offset)?;
        self.end_offset = header.next_offset();
        self.last_timestamp_ms = self.last_timestamp_ms.max(header.max_timestamp_ms);
        Ok(true)
    }

    /// The bootstrap records that the directory was formatted with. They are in no image until a leader has appended
    /// them to the log.
    #[must_use]
    pub fn take_bootstrap_records(&mut self) -> Vec<MetadataRecord> {
        std::mem::take(&mut self.bootstrap_records)
    }

    /// The offset of the next batch.
    pub fn end_offset(&self) -> Offset {
        self.end_offset
    }

    /// The highest epoch of any batch.
    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// 0: the voters are static and stored in `quorum-state`; 1: they are stored in control records.
    pub fn kraft_version(&self) -> i16 {
        self.kraft_version
    }

    /// The voters of a dynamic quorum.
    pub fn voters(&self) -> Option<&VotersRecord> {
        self.voters.as_ref()
    }

    /// -1 if no batch was read.
    pub fn last_timestamp_ms(&self) -> i64 {
        self.last_timestamp_ms
    }

    pub fn finish(self) -> Image {
        self.builder.finish(self.end_offset, self.epoch)
    }

    /// Applies the records from `from` on, and returns the types of the control records among them.
    fn apply_records(&mut self, batch: &Batch, from: Offset) -> Result<Vec<ControlType>, ReplayError> {
        let mut kinds = Vec::new();
        for record in batch.records(&DecompressionLimits::default())? {
            let record = record?;
            let offset = record.offset;
            let value = record.value.unwrap_or_default();
            if offset < from {
                continue;
            }
            if !batch.header.is_control() {
                let decoded = MetadataRecord::decode(value);
                let decoded = decoded.map_err(|source| ReplayError::Record { offset, source })?;
                self.builder.apply(decoded).map_err(|source| ReplayError::Apply { offset, source })?;
            } else if let Some(key) = record.key.as_deref().and_then(ControlKey::parse) {
                let taken = self.apply_control(key.kind, value);
                taken.map_err(|source| ReplayError::Control { offset, source })?;
                kinds.push(key.kind);
            }
        }
        Ok(kinds)
    }

    fn apply_control(&mut self, kind: ControlType, value: Bytes) -> Result<(), DecodeError> {
        match kind {
            ControlType::SnapshotHeader => {
                let header: SnapshotHeaderRecord = decode(value)?;
                self.last_timestamp_ms = header.last_contained_log_timestamp;
            }
            ControlType::KRaftVersion => {
                self.kraft_version = decode::<KRaftVersionRecord>(value)?.kraft_version;
            }
            ControlType::KRaftVoters => self.voters = Some(decode(value)?),
            _ => {}
        }
        Ok(())
    }
}

/// The data records of a standalone file of batches: `bootstrap.checkpoint`.
pub fn records_of_file(bytes: Bytes) -> Result<Vec<MetadataRecord>, ReplayError> {
    let mut records = Vec::new();
    each_batch(
        bytes,
        |batch| {
            if batch.header.is_control() { Ok(()) } else { records_of(batch, &mut records) }
        },
    )?;
    Ok(records)
}

fn records_of(batch: &Batch, records: &mut Vec<MetadataRecord>) -> Result<(), ReplayError> {
    for record in batch.records(&DecompressionLimits::default())? {
        let record = record?;
        let decoded = MetadataRecord::decode(record.value.unwrap_or_default());
        let offset = record.offset;
        records.push(decoded.map_err(|source| ReplayError::Record { offset, source })?);
    }
    Ok(())
}

/// Visits the batches of `bytes`, checking each CRC.
fn each_batch(
    mut bytes: Bytes,
    mut visit: impl FnMut(&Batch) -> Result<(), ReplayError>,
) -> Result<(), ReplayError> {
    while !bytes.is_empty() {
        let batch = Batch::first(&bytes)?;
        batch.as_ref().check_crc()?;
        bytes = bytes.slice(batch.bytes.len()..);
        visit(&batch)?;
    }
    Ok(())
}

fn decode<M: Message>(value: Bytes) -> Result<M, DecodeError> {
    M::decode(&mut Decoder::new(value), 0)
}
