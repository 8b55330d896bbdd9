//! Builds record batches, byte for byte as Kafka does. A builder is reusable, and keeps its buffers and codec state.

use bytes::Bytes;
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::codec::Codec;
use super::compression::{Compression, Compressor};
use super::control::{ControlKey, ControlType, EndMarker};
use super::error::BatchError;
use super::header::{
    BATCH_HEADER_SIZE, BatchHeader, CONTROL_BIT, DELETE_HORIZON_BIT, LOG_APPEND_TIME_BIT, LOG_OVERHEAD,
    NO_SEQUENCE, NO_TIMESTAMP, TRANSACTIONAL_BIT, TimestampType, seal,
};
use super::reader::{HeaderRef, Headers};
use super::varint::{put_varlong, varlong_size};

/// The producer fields of a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ProducerState {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
    /// The sequence number of the first record.
    pub base_sequence: i32,
    pub is_transactional: bool,
}

impl ProducerState {
    /// Neither idempotent nor transactional.
    pub const NONE: Self = Self {
        id: ProducerId::NONE,
        epoch: ProducerEpoch::NONE,
        base_sequence: NO_SEQUENCE,
        is_transactional: false,
    };
}

#[derive(Debug)]
pub struct BatchBuilder {
    compressor: Compressor,
    base_offset: Offset,
    leader_epoch: LeaderEpoch,
    producer: ProducerState,
    log_append_time_ms: Option<i64>,
    is_control: bool,
    delete_horizon_ms: Option<i64>,
    /// The last offset delta of the batch being replaced, regardless of which records remain.
    last_offset_delta_kept: Option<i32>,
    base_timestamp_ms: i64,
    max_timestamp_ms: i64,
    last_offset_delta: i32,
    record_count: i32,
    /// Space for the header, followed by the uncompressed records.
    plain: Vec<u8>,
}

impl BatchBuilder {
    /// Starts with base offset 0, leader epoch -1 and no producer, as a client sends it.
    pub fn new(compression: Compression) -> Self {
        Self {
            compressor: Compressor::new(compression),
            base_offset: Offset::ZERO,
            leader_epoch: LeaderEpoch::UNKNOWN,
            producer: ProducerState::NONE,
            log_append_time_ms: None,
            is_control: false,
            delete_horizon_ms: None,
            last_offset_delta_kept: None,
            base_timestamp_ms: NO_TIMESTAMP,
            max_timestamp_ms: NO_TIMESTAMP,
            last_offset_delta: -1,
            record_count: 0,
            plain: vec![0; BATCH_HEADER_SIZE],
        }
    }

    /// Sets the base offset and leader epoch.
    #[must_use]
    pub fn at(mut self, base_offset: Offset, leader_epoch: LeaderEpoch) -> Self {
        self.base_offset = base_offset;
        self.leader_epoch = leader_epoch;
        self
    }

    /// Sets the producer.
    #[must_use]
    pub fn by(mut self, producer: ProducerState) -> Self {
        self.producer = producer;
        self
    }

    /// Uses LogAppendTime, with `now_ms` as the timestamp of all records.
    #[must_use]
    pub fn log_append_time(mut self, now_ms: i64) -> Self {
        self.log_append_time_ms = Some(now_ms);
        self
    }

    /// Makes it a control batch; [`BatchBuilder::append_control`] fills it.
    #[must_use]
    pub fn control(mut self) -> Self {
        self.is_control = true;
        self
    }

    /// Sets the producer of the next batch.
    pub fn set_producer(&mut self, producer: ProducerState) {
        self.producer = producer;
    }

    /// Sets the base offset and leader epoch of the next batch.
    pub fn set_position(&mut self, base_offset: Offset, leader_epoch: LeaderEpoch) {
        self.base_offset = base_offset;
        self.leader_epoch = leader_epoch;
    }

    /// Makes the next batch a replacement for the one with `header`: it keeps the offsets, producer, epoch and flags,
    /// whichever records are appended. Also sets the delete horizon, if one is given.
    pub fn replace(&mut self, header: &BatchHeader, delete_horizon_ms: Option<i64>) {
        self.clear();
        self.base_offset = header.base_offset;
        self.leader_epoch = header.leader_epoch;
        self.producer = ProducerState {
            id: header.producer_id,
            epoch: header.producer_epoch,
            base_sequence: header.base_sequence,
            is_transactional: header.is_transactional(),
        };
        let is_stamped = header.timestamp_type() == TimestampType::LogAppendTime;
        self.log_append_time_ms = is_stamped.then_some(header.max_timestamp_ms);
        self.is_control = header.is_control();
        self.delete_horizon_ms = delete_horizon_ms;
        self.last_offset_delta_kept = Some(header.last_offset_delta);
    }

    /// Appends a record at the next offset and returns its offset delta.
    pub fn append<'h>(
        &mut self,
        timestamp_ms: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl IntoIterator<Item = HeaderRef<'h>, IntoIter: Clone>,
    ) -> i32 {
        let offset_delta = self.last_offset_delta + 1;
        self.append_at(offset_delta, timestamp_ms, key, value, headers);
        offset_delta
    }

    /// Appends a record at `offset_delta`, which must exceed the previous one. This leaves gaps, as compaction does.
    // A call for each record costs a bulk import 3 % of its instructions.
    #[inline(always)]
    pub fn append_at<'h>(
        &mut self,
        offset_delta: i32,
        timestamp_ms: i64,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: impl IntoIterator<Item = HeaderRef<'h>, IntoIter: Clone>,
    ) {
        assert!(offset_delta > self.last_offset_delta, "offsets must increase within a batch");
        if self.record_count == 0 {
            self.base_timestamp_ms = self.delete_horizon_ms.unwrap_or(timestamp_ms);
        }
        let timestamp_delta = timestamp_ms.wrapping_sub(self.base_timestamp_ms);
        let headers = headers.into_iter();
        let header_count = headers.clone().count();
        let size = 1
            + varlong_size(timestamp_delta)
            + varlong_size(i64::from(offset_delta))
            + nullable_size(key)
            + nullable_size(value)
            + varlong_size(header_count as i64)
            + headers.clone().map(|h| nullable_size(Some(h.key)) + nullable_size(h.value)).sum::<usize>();
        let out = &mut self.plain;
        out.reserve(size + 5);
        put_varlong(out, size as i64);
        out.push(0);
        put_varlong(out, timestamp_delta);
        put_varlong(out, i64::from(offset_delta));
        put_nullable(out, key);
        put_nullable(out, value);
        put_varlong(out, header_count as i64);
        for header in headers {
            put_header(out, header);
        }
        self.max_timestamp_ms = self.max_timestamp_ms.max(timestamp_ms);
        self.last_offset_delta = offset_delta;
        self.record_count += 1;
    }

    /// Appends a control record whose value is an encoded message.
    pub fn append_control(&mut self, timestamp_ms: i64, kind: ControlType, value: &[u8]) -> i32 {
        assert!(self.is_control, "control records belong in control batches");
        self.append(timestamp_ms, Some(&ControlKey::new(kind).to_bytes()), Some(value), [])
    }

    /// Builds a batch with a commit or abort marker.
    pub fn end_marker(
        id: ProducerId,
        epoch: ProducerEpoch,
        timestamp_ms: i64,
        commit: bool,
        coordinator_epoch: i32,
    ) -> Result<Bytes, BatchError> {
        let producer = ProducerState { id, epoch, base_sequence: NO_SEQUENCE, is_transactional: true };
        let mut builder = Self::new(Compression::NONE).by(producer).control();
        let kind = if commit { ControlType::Commit } else { ControlType::Abort };
        builder.append_control(timestamp_ms, kind, &EndMarker { coordinator_epoch }.to_bytes());
        builder.build()
    }

    pub fn record_count(&self) -> i32 {
        self.record_count
    }

    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// The uncompressed size of the batch so far. Compression can exceed it only by the codec's framing.
    pub fn size_estimate(&self) -> usize {
        self.plain.len()
    }

    /// An upper bound for the size of a record, excluding its headers.
    #[inline]
    pub fn record_size_max(key: Option<&[u8]>, value: Option<&[u8]>) -> usize {
        const OVERHEAD_MAX: usize = 5 + 1 + 10 + 5 + 5;
        OVERHEAD_MAX + nullable_size(key) + nullable_size(value)
    }

    /// Finishes the batch, and empties the builder but keeps its settings. Fails only if the codec does.
    pub fn build(&mut self) -> Result<Bytes, BatchError> {
        let mut out = Vec::new();
        self.build_into(&mut out)?;
        Ok(out.into())
    }

    /// Like [`BatchBuilder::build`], but avoids the copy for an uncompressed batch: the builder returns its own buffer
    /// and continues with `spare`.
    pub fn build_with(&mut self, mut spare: Vec<u8>) -> Result<Vec<u8>, BatchError> {
        spare.clear();
        if self.compressor.compression().codec() != Codec::None {
            self.build_into(&mut spare)?;
            return Ok(spare);
        }
        let header = self.header(self.plain.len()).to_bytes();
        self.plain[..BATCH_HEADER_SIZE].copy_from_slice(&header);
        seal(&mut self.plain);
        spare.resize(BATCH_HEADER_SIZE, 0);
        let batch = std::mem::replace(&mut self.plain, spare);
        self.clear();
        Ok(batch)
    }

    /// [`BatchBuilder::build`], appended to `out`.
    pub fn build_into(&mut self, out: &mut Vec<u8>) -> Result<(), BatchError> {
        let at = out.len();
        if self.compressor.compression().codec() == Codec::None || self.record_count == 0 {
            out.extend_from_slice(&self.plain);
        } else {
            out.resize(at + BATCH_HEADER_SIZE, 0);
            self.compressor.compress_into(&self.plain[BATCH_HEADER_SIZE..], out)?;
        }
        let batch = &mut out[at..];
        let header = self.header(batch.len()).to_bytes();
        batch[..BATCH_HEADER_SIZE].copy_from_slice(&header);
        seal(batch);
        self.clear();
        Ok(())
    }

    /// [`BatchBuilder::build_into`] with `compressor` in place of the builder's own, so that many builders can share
    /// the state of one.
    pub fn build_compressed(
        &mut self,
        compressor: &mut Compressor,
        out: &mut Vec<u8>,
    ) -> Result<(), BatchError> {
        std::mem::swap(&mut self.compressor, compressor);
        let built = self.build_into(out);
        std::mem::swap(&mut self.compressor, compressor);
        built
    }

    /// Drops the records, and keeps settings and buffers.
    pub fn clear(&mut self) {
        self.plain.truncate(BATCH_HEADER_SIZE);
        self.base_timestamp_ms = NO_TIMESTAMP;
        self.max_timestamp_ms = NO_TIMESTAMP;
        self.last_offset_delta = -1;
        self.record_count = 0;
    }

    fn header(&self, size: usize) -> BatchHeader {
        let mut attributes = i16::from(self.compressor.compression().codec().id());
        let bits = [
            (self.log_append_time_ms.is_some(), LOG_APPEND_TIME_BIT),
            (self.producer.is_transactional, TRANSACTIONAL_BIT),
            (self.is_control, CONTROL_BIT),
            (self.delete_horizon_ms.is_some(), DELETE_HORIZON_BIT),
        ];
        for (_, bit) in bits.into_iter().filter(|(is_set, _)| *is_set) {
            attributes |= bit;
        }
        BatchHeader {
            base_offset: self.base_offset,
            length: (size - LOG_OVERHEAD) as i32,
            leader_epoch: self.leader_epoch,
            crc: 0,
            attributes,
            last_offset_delta: self.last_offset_delta_kept.unwrap_or(self.last_offset_delta),
            base_timestamp_ms: self.base_timestamp_ms,
            max_timestamp_ms: self.log_append_time_ms.unwrap_or(self.max_timestamp_ms),
            producer_id: self.producer.id,
            producer_epoch: self.producer.epoch,
            base_sequence: self.producer.base_sequence,
            record_count: self.record_count,
        }
    }
}

#[inline]
fn nullable_size(bytes: Option<&[u8]>) -> usize {
    bytes.map_or(1, |bytes| varlong_size(bytes.len() as i64) + bytes.len())
}

impl<'a> Headers<'a> {
    /// The headers of a record that is in no batch yet. They replace the content of `buffer`.
    #[inline]
    pub fn encode(headers: &[HeaderRef<'_>], buffer: &'a mut Vec<u8>) -> Self {
        buffer.clear();
        for header in headers {
            put_header(buffer, *header);
        }
        Self { count: headers.len(), bytes: buffer }
    }
}

#[inline]
fn put_header(out: &mut Vec<u8>, header: HeaderRef<'_>) {
    put_nullable(out, Some(header.key));
    put_nullable(out, header.value);
}

#[inline]
fn put_nullable(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        Some(bytes) => {
            put_varlong(out, bytes.len() as i64);
            out.extend_from_slice(bytes);
        }
        None => put_varlong(out, -1),
    }
}
