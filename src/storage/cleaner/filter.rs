//! Filters one batch during compaction: decides which records to retain, and rebuilds the batch without the others.
//!
//! Offsets never change. A batch keeps its base offset, last offset delta, sequence, epoch and codec. An empty batch is
//! retained as a bare header if it is its producer's last batch, the last batch of the round, or a replica's first batch of a
//! leader epoch. A tombstone or an unneeded transaction marker first gets a delete horizon (KIP-534), which replaces the
//! batch's base timestamp, and is removed by a round after that time.

use std::collections::{BTreeMap, BTreeSet};

use klamm_record::{
    BatchBuilder, BatchError, BatchHeader, BatchRef, Codec, Compression, ControlKey, ControlType,
    DecompressionLimits, RecordRef, Scratch, empty_batch,
};
use klamm_types::{LeaderEpoch, Offset, ProducerId};

use super::offset_map::OffsetMap;
use super::transactions::{CleanedTransactionMetadata, MarkerKind};
use crate::log::LastRecord;
use crate::transaction_index::AbortedTransaction;

#[derive(Debug)]
pub(super) struct Filter {
    pub(super) now_ms: i64,
    pub(super) delete_retention_ms: i64,
    /// The end offset of the round. The batch just before it is retained, so that the log's offsets show no gap there.
    pub(super) upper: Offset,
    pub(super) last_records: BTreeMap<ProducerId, LastRecord>,
    /// Whether tombstones are removed without a delete horizon.
    pub(super) drops_tombstones: bool,
    /// The offsets of the only records that replace earlier ones; `None` if all do.
    pub(super) replacing: Option<BTreeSet<Offset>>,
    /// Whether the first batch of each leader epoch is retained. A follower learns from it where the epoch starts, and as a
    /// leader tells others where to truncate.
    pub(super) keeps_epoch_starts: bool,
    /// Whether earlier values stay in this round, so that a tombstone is neither removed nor given a delete horizon.
    pub(super) has_skipped_values: bool,
    /// The latest one among the filtered batches.
    pub(super) leader_epoch: LeaderEpoch,
    scratch: Scratch,
    builders: [Option<BatchBuilder>; Codec::ALL.len()],
}

/// The result of filtering one batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub(super) struct Filtered {
    pub(super) records_read: u64,
    pub(super) records_retained: u64,
    /// Records without a key, from before the topic was compacted. They are dropped.
    pub(super) records_keyless: u64,
    /// An entry to retain in the transaction index.
    pub(super) aborted: Option<AbortedTransaction>,
}

#[derive(Default)]
struct Counts {
    read: u64,
    retained: u64,
    keyless: u64,
    has_tombstone: bool,
}

impl Filter {
    pub(super) fn new(
        now_ms: i64,
        delete_retention_ms: i64,
        upper: Offset,
        last_records: BTreeMap<ProducerId, LastRecord>,
    ) -> Self {
        let scratch = Scratch::new();
        let builders = std::array::from_fn(|_| None);
        Self {
            now_ms,
            delete_retention_ms,
            upper,
            last_records,
            drops_tombstones: false,
            replacing: None,
            keeps_epoch_starts: false,
            has_skipped_values: false,
            leader_epoch: LeaderEpoch::UNKNOWN,
            scratch,
            builders,
        }
    }

    /// Adds the keys of a dirty batch to the offset map. Returns `false` if the map filled up before the last key.
    pub(super) fn build_offset_map(
        &mut self,
        batch: &BatchRef<'_>,
        from: Offset,
        txn_metadata: &mut CleanedTransactionMetadata,
        map: &mut OffsetMap,
    ) -> Result<bool, BatchError> {
        batch.check_crc()?;
        if batch.header.is_control() {
            let kind = self.marker_kind(batch)?;
            txn_metadata.on_control_batch_read(&batch.header, kind);
        } else if !txn_metadata.on_batch_read(&batch.header) {
            let mut records = batch.records(&DecompressionLimits::default(), &mut self.scratch)?;
            while let Some(record) = records.next() {
                let record = record?;
                if let Some(key) = record.key.filter(|_| record.offset >= from)
                    && self.replacing.as_ref().is_none_or(|offsets| offsets.contains(&record.offset))
                    && !map.put(key, record.offset)
                {
                    return Ok(false);
                }
            }
        }
        map.advance(batch.header.last_offset());
        Ok(true)
    }

    /// Appends the retained part of a batch to `out`. A round passes all batches in order, from the first segment on.
    pub(super) fn filter(
        &mut self,
        batch: &BatchRef<'_>,
        txn_metadata: &mut CleanedTransactionMetadata,
        map: &OffsetMap,
        out: &mut Vec<u8>,
    ) -> Result<Filtered, BatchError> {
        batch.check_crc()?;
        let header = &batch.header;
        let horizon_ms = header.delete_horizon_ms();
        let mut filtered = Filtered::default();
        let (drops_records, is_idle_marker) = if header.is_control() {
            let kind = self.marker_kind(batch)?;
            let disposition = txn_metadata.on_control_batch_read(header, kind);
            filtered.aborted = disposition.aborted;
            (
                disposition.can_discard && horizon_ms.is_some_and(|horizon_ms| horizon_ms <= self.now_ms),
                disposition.can_discard,
            )
        } else {
            (txn_metadata.on_batch_read(header), false)
        };
        let starts_epoch = header.leader_epoch > self.leader_epoch;
        self.leader_epoch = self.leader_epoch.max(header.leader_epoch);
        let retain_empty = self.is_last_of_producer(header)
            || header.next_offset() == self.upper
            || (starts_epoch && self.keeps_epoch_starts);
        let mut counts = Counts { read: header.record_count.max(0) as u64, ..Counts::default() };
        if !drops_records {
            counts = self.count(batch, map)?;
        }
        filtered.records_read = counts.read;
        filtered.records_retained = counts.retained;
        filtered.records_keyless = counts.keyless;
        if counts.retained == 0 {
            if retain_empty {
                out.extend_from_slice(&empty_batch(header));
            }
            return Ok(filtered);
        }
        let has_idle_tombstone = counts.has_tombstone && !self.has_skipped_values;
        let needs_horizon = horizon_ms.is_none() && (has_idle_tombstone || is_idle_marker);
        if counts.retained == counts.read && !needs_horizon {
            out.extend_from_slice(batch.bytes);
        } else {
            let fresh_ms = self.now_ms.saturating_add(self.delete_retention_ms);
            let horizon_ms = if needs_horizon { Some(fresh_ms) } else { horizon_ms };
            self.rebuild(batch, map, horizon_ms, out)?;
        }
        Ok(filtered)
    }

    fn count(&mut self, batch: &BatchRef<'_>, map: &OffsetMap) -> Result<Counts, BatchError> {
        let mut counts = Counts::default();
        let keeps_tombstones = self.keeps_tombstones(&batch.header);
        let mut records = batch.records(&DecompressionLimits::default(), &mut self.scratch)?;
        while let Some(record) = records.next() {
            let record = record?;
            counts.read += 1;
            counts.keyless += u64::from(record.key.is_none() && record.offset <= map.latest());
            if should_retain_record(&batch.header, &record, map, self.replacing.as_ref(), keeps_tombstones) {
                counts.retained += 1;
                counts.has_tombstone |= record.value.is_none();
            }
        }
        Ok(counts)
    }

    fn rebuild(
        &mut self,
        batch: &BatchRef<'_>,
        map: &OffsetMap,
        horizon_ms: Option<i64>,
        out: &mut Vec<u8>,
    ) -> Result<(), BatchError> {
        let keeps_tombstones = self.keeps_tombstones(&batch.header);
        let codec = batch.header.codec()?;
        let fresh = || BatchBuilder::new(Compression::new(codec));
        let builder = self.builders[usize::from(codec.id())].get_or_insert_with(fresh);
        builder.replace(&batch.header, horizon_ms);
        let mut records = batch.records(&DecompressionLimits::default(), &mut self.scratch)?;
        while let Some(record) = records.next() {
            let record = record?;
            if should_retain_record(&batch.header, &record, map, self.replacing.as_ref(), keeps_tombstones) {
                let offset_delta = (record.offset - batch.header.base_offset) as i32;
                builder.append_at(
                    offset_delta,
                    record.timestamp_ms,
                    record.key,
                    record.value,
                    record.headers.iter(),
                );
            }
        }
        builder.build_into(out)
    }

    fn keeps_tombstones(&self, header: &BatchHeader) -> bool {
        let has_expired = header.delete_horizon_ms().is_some_and(|ms| ms <= self.now_ms);
        self.has_skipped_values || !(self.drops_tombstones || has_expired)
    }

    /// Whether recovery needs this batch to rebuild an active producer's state: the batch with its last sequence number
    /// or, if no data batch is known, the marker with its epoch.
    fn is_last_of_producer(&self, header: &BatchHeader) -> bool {
        if !header.has_producer() {
            return false;
        }
        self.last_records.get(&header.producer_id).is_some_and(|last| match last.data_offset {
            Some(offset) => header.last_offset() == offset,
            None => header.is_control() && header.producer_epoch == last.epoch,
        })
    }

    fn marker_kind(&mut self, batch: &BatchRef<'_>) -> Result<MarkerKind, BatchError> {
        let mut records = batch.records(&DecompressionLimits::default(), &mut self.scratch)?;
        let Some(record) = records.next() else { return Ok(MarkerKind::Removed) };
        Ok(match record?.key.and_then(ControlKey::parse).map(|key| key.kind) {
            Some(ControlType::Abort) => MarkerKind::Abort,
            Some(ControlType::Commit) => MarkerKind::Commit,
            _ => MarkerKind::Other,
        })
    }
}

/// Retains records beyond the offset map, and the latest record of each key unless it is a tombstone past its delete
/// horizon. Control records are never in the map and never compared with it (KAFKA-14055).
fn should_retain_record(
    header: &BatchHeader,
    record: &RecordRef<'_>,
    map: &OffsetMap,
    replacing: Option<&BTreeSet<Offset>>,
    keeps_tombstones: bool,
) -> bool {
    if header.is_control() || record.offset > map.latest() {
        return true;
    }
    let Some(key) = record.key else { return false };
    let is_newest = map.get(key).is_none_or(|newest| record.offset >= newest);
    let hides_values = replacing.is_some_and(|offsets| !offsets.contains(&record.offset));
    is_newest && (record.value.is_some() || keeps_tombstones || hides_values)
}

#[cfg(test)]
mod tests {
    use klamm_record::{EndMarker, ProducerState, TimestampType};
    use klamm_types::ProducerEpoch;

    use super::*;

    const RETENTION_MS: i64 = 100;

    fn producer(id: i64, base_sequence: i32, is_transactional: bool) -> ProducerState {
        ProducerState { id: ProducerId(id), epoch: ProducerEpoch(2), base_sequence, is_transactional }
    }

    fn batch(codec: Codec, base: i64, by: ProducerState, records: &[(&str, Option<&str>)]) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::new(codec)).by(by).at(Offset(base), LeaderEpoch(5));
        for (index, (key, value)) in records.iter().enumerate() {
            let headers = [klamm_record::HeaderRef { key: b"h", value: Some(b"x") }];
            let key = Some(key.as_bytes()).filter(|key| !key.is_empty());
            builder.append(1_000 + index as i64, key, value.map(str::as_bytes), headers);
        }
        builder.build().unwrap().to_vec()
    }

    fn marker(base: i64, id: i64) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::NONE)
            .by(producer(id, -1, true))
            .at(Offset(base), LeaderEpoch(5))
            .control();
        let value = EndMarker { coordinator_epoch: 3 }.to_bytes();
        builder.append_control(2_000, ControlType::Commit, &value);
        builder.build().unwrap().to_vec()
    }

    struct Bench {
        filter: Filter,
        txn_metadata: CleanedTransactionMetadata,
        map: OffsetMap,
    }

    impl Bench {
        fn new(now_ms: i64, newest: &[(&str, i64)]) -> Self {
            let mut map = OffsetMap::new(1 << 16, 0.9, 1_000, [3; 16]);
            for (key, offset) in newest {
                assert!(map.put(key.as_bytes(), Offset(*offset)));
            }
            map.advance(Offset(999));
            let filter = Filter::new(now_ms, RETENTION_MS, Offset(1_000), BTreeMap::new());
            Self { filter, txn_metadata: CleanedTransactionMetadata::default(), map }
        }

        fn run(&mut self, batch: &[u8]) -> Vec<u8> {
            let mut out = Vec::new();
            let batch = BatchRef::first(batch).unwrap();
            self.filter.filter(&batch, &mut self.txn_metadata, &self.map, &mut out).unwrap();
            if !out.is_empty() {
                BatchRef::first(&out).unwrap().check_crc().unwrap();
            }
            out
        }
    }

    fn records(batch: &[u8]) -> Vec<(i64, i64, Option<Vec<u8>>)> {
        let batch = BatchRef::first(batch).unwrap();
        let mut scratch = Scratch::new();
        let mut records = batch.records(&DecompressionLimits::default(), &mut scratch).unwrap();
        let mut found = Vec::new();
        while let Some(record) = records.next() {
            let record = record.unwrap();
            assert_eq!(record.headers.len(), usize::from(!batch.header.is_control()));
            found.push((record.offset.0, record.timestamp_ms, record.value.map(<[u8]>::to_vec)));
        }
        found
    }

    #[test]
    fn the_latest_record_of_each_key_keeps_its_offset() {
        for codec in Codec::ALL {
            let source = batch(
                codec,
                10,
                producer(7, 40, false),
                &[("a", Some("1")), ("b", Some("2")), ("c", Some("3")), ("d", Some("4"))],
            );
            let mut bench = Bench::new(0, &[("a", 10), ("b", 500), ("c", 12), ("d", 900)]);
            let out = bench.run(&source);
            let (before, after) =
                (BatchRef::first(&source).unwrap().header, BatchRef::first(&out).unwrap().header);
            assert_eq!(
                records(&out),
                [(10, 1_000, Some(b"1".to_vec())), (12, 1_002, Some(b"3".to_vec()))],
                "{codec}"
            );
            assert_eq!(
                (after.base_offset, after.last_offset(), after.base_sequence, after.producer_epoch),
                (before.base_offset, before.last_offset(), before.base_sequence, before.producer_epoch)
            );
            assert_eq!((after.codec(), after.max_timestamp_ms, after.record_count), (Ok(codec), 1_002, 2));
            assert_eq!(after.leader_epoch, before.leader_epoch);
            let mut bench = Bench::new(0, &[("a", 10)]);
            assert_eq!(bench.run(&source), source, "untouched where all stays");
        }
    }

    #[test]
    fn tombstones_get_a_horizon_and_go_after_it() {
        let source = batch(Codec::None, 10, ProducerState::NONE, &[("a", None), ("b", Some("2"))]);
        let marked = Bench::new(5_000, &[]).run(&source);
        let header = BatchRef::first(&marked).unwrap().header;
        assert_eq!(header.delete_horizon_ms(), Some(5_100));
        assert_eq!(records(&marked), [(10, 1_000, None), (11, 1_001, Some(b"2".to_vec()))]);
        assert_eq!(Bench::new(5_099, &[]).run(&marked), marked, "the horizon is set once");
        let after = Bench::new(5_100, &[]).run(&marked);
        assert_eq!(records(&after), [(11, 1_001, Some(b"2".to_vec()))]);
        assert_eq!(BatchRef::first(&after).unwrap().header.delete_horizon_ms(), Some(5_100));
        let newer = Bench::new(5_000, &[("a", 700)]).run(&source);
        assert_eq!(BatchRef::first(&newer).unwrap().header.delete_horizon_ms(), None);
    }

    #[test]
    fn a_producers_last_batch_is_retained_empty() {
        let source = batch(Codec::Gzip, 10, producer(7, 40, false), &[("a", Some("1")), ("a", Some("2"))]);
        let newest = [("a", 500)];
        assert_eq!(Bench::new(0, &newest).run(&source), b"");
        let mut bench = Bench::new(0, &newest);
        let last = LastRecord { data_offset: Some(Offset(11)), epoch: ProducerEpoch(2) };
        bench.filter.last_records.insert(ProducerId(7), last);
        let out = bench.run(&source);
        let header = BatchRef::first(&out).unwrap().header;
        assert_eq!((out.len(), header.record_count, header.last_sequence()), (61, 0, 41));
        assert_eq!((header.last_offset(), header.max_timestamp_ms), (Offset(11), 1_001));
        assert_eq!((header.base_timestamp_ms, header.timestamp_type()), (-1, TimestampType::CreateTime));
        assert_eq!(bench.run(&out), out, "and again");
        let mut at_the_end = Bench::new(0, &newest);
        at_the_end.filter.upper = Offset(12);
        assert_eq!(at_the_end.run(&source), out);
    }

    #[test]
    fn kafka_8335_coordinator_batches_are_not_pinned_by_their_missing_sequence() {
        let mut bench = Bench::new(0, &[("a", 500)]);
        let last = LastRecord { data_offset: Some(Offset(300)), epoch: ProducerEpoch(2) };
        bench.filter.last_records.insert(ProducerId(7), last);
        let source = batch(Codec::None, 10, producer(7, -1, true), &[("a", Some("1"))]);
        assert_eq!(bench.run(&source), b"");
    }

    #[test]
    fn kafka_14055_markers_are_not_compared_with_keys_and_go_after_their_horizon() {
        let marker_key = "\0\0\0\u{1}";
        let newest = [(marker_key, 900)];
        let data = batch(Codec::None, 10, producer(7, 0, true), &[("a", Some("1"))]);
        let mut bench = Bench::new(5_000, &newest);
        bench.run(&data);
        assert_eq!(bench.run(&marker(11, 7)), marker(11, 7), "its data was there");
        let idle = Bench::new(5_000, &newest).run(&marker(11, 7));
        assert_eq!(BatchRef::first(&idle).unwrap().header.delete_horizon_ms(), Some(5_100));
        assert_eq!(records(&idle).len(), 1);
        assert_eq!(Bench::new(5_099, &newest).run(&idle), idle);
        assert_eq!(Bench::new(5_100, &newest).run(&idle), b"");
        let mut fencing = Bench::new(5_100, &newest);
        let last = LastRecord { data_offset: None, epoch: ProducerEpoch(2) };
        fencing.filter.last_records.insert(ProducerId(7), last);
        let bare = fencing.run(&idle);
        assert_eq!(bare.len(), 61);
        assert!(BatchRef::first(&bare).unwrap().header.is_control());
        assert_eq!(Bench::new(5_100, &newest).run(&bare), b"");
    }

    #[test]
    fn records_without_a_key_and_damage_are_noticed() {
        let source = batch(Codec::None, 10, ProducerState::NONE, &[("", Some("1")), ("b", Some("2"))]);
        let mut bench = Bench::new(0, &[]);
        assert_eq!(records(&bench.run(&source)).len(), 1);
        let mut broken = source;
        broken[70] ^= 1;
        let batch = BatchRef::first(&broken).unwrap();
        assert!(bench.filter.filter(&batch, &mut bench.txn_metadata, &bench.map, &mut Vec::new()).is_err());
    }
}
