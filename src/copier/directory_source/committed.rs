//! The committed records of a stored log, numbered from 0, and the numbers that offsets correspond to.

use std::collections::{BTreeMap, BTreeSet};

use klamm_log_reader::{OpenTransactions, ReadAhead, TransactionOutcome};
use klamm_record::{Batch, BatchHeader, Codec, DecompressionLimits, OwnedRecords, Record};
use klamm_types::{Offset, ProducerId};

use super::READ_BYTES;
use super::log::{Batches, StoredLog};
use crate::ReadError;

#[derive(Debug)]
pub struct CommittedRecords {
    batches: Batches,
    ahead: ReadAhead,
    /// What `ahead` reads from.
    batches_ahead: Batches,
    open: OpenTransactions,
    /// The rest of the current batch, and its base offset.
    records: Option<(OwnedRecords, Offset)>,
    codec: Codec,
    peeked: Option<Record>,
    /// The number of the next record.
    count: i64,
    read_bytes: u64,
    requested: BTreeSet<Offset>,
    numbers: BTreeMap<Offset, i64>,
}

/// What is known after the last record.
#[derive(Debug, Default)]
pub struct Totals {
    /// For each requested offset, the number of committed records before it.
    pub numbers: BTreeMap<Offset, i64>,
    /// The producers and first offsets of the transactions that are open at the end, whose records were skipped.
    pub open: Vec<(ProducerId, Offset)>,
}

impl CommittedRecords {
    pub fn new(log: &StoredLog, requested: BTreeSet<Offset>) -> Self {
        Self {
            batches: log.read_from(log.offsets.start),
            ahead: ReadAhead::default(),
            batches_ahead: log.read_from(log.offsets.start),
            open: OpenTransactions::default(),
            records: None,
            codec: Codec::None,
            peeked: None,
            count: 0,
            read_bytes: 0,
            requested,
            numbers: BTreeMap::new(),
        }
    }

    /// The number of the next record.
    pub fn count(&self) -> i64 {
        self.count
    }

    /// The codec of the batch that was read last.
    pub fn codec(&self) -> Codec {
        self.codec
    }

    /// The size of the batches that were read since the last call.
    pub fn take_read_bytes(&mut self) -> u64 {
        std::mem::take(&mut self.read_bytes)
    }

    pub fn peek(&mut self) -> Result<Option<&Record>, ReadError> {
        while !self.peek_in_batch()? {
            let Some(batch) = self.next_committed_batch()? else { break };
            self.enter(&batch)?;
        }
        Ok(self.peeked.as_ref())
    }

    /// Consumes the record that [`Self::peek`] has returned.
    pub fn advance(&mut self) {
        if let Some(record) = self.peeked.take() {
            self.number_requested(record.offset);
            self.count += 1;
        }
    }

    /// Advances to the record with `number`, or to the end. Whole batches are skipped without decompressing them.
    pub fn skip_to(&mut self, number: i64) -> Result<(), ReadError> {
        while self.count < number {
            if self.peek_in_batch()? {
                self.advance();
                continue;
            }
            let Some(batch) = self.next_committed_batch()? else { break };
            let header = batch.header;
            let records = i64::from(batch.header.record_count);
            let is_whole = header.base_offset >= self.batches.log().offsets.start
                && self.count + records <= number
                && self.requested.first().is_none_or(|requested| *requested > header.last_offset());
            if is_whole {
                self.count += records;
            } else {
                self.enter(&batch)?;
            }
        }
        Ok(())
    }

    /// Call when [`Self::peek`] has returned `None`.
    pub fn totals(mut self) -> Totals {
        self.number_requested(Offset(i64::MAX));
        Totals { open: self.open.into_sorted(), numbers: self.numbers }
    }

    fn number_requested(&mut self, up_to: Offset) {
        while let Some(requested) = self.requested.first().copied().filter(|requested| *requested <= up_to) {
            self.requested.remove(&requested);
            self.numbers.insert(requested, self.count);
        }
    }

    /// Whether the current batch has another record.
    fn peek_in_batch(&mut self) -> Result<bool, ReadError> {
        let log = self.batches.log();
        while self.peeked.is_none() {
            let Some((records, base_offset)) = &mut self.records else { break };
            match records.next().transpose().map_err(|why| log.batch_error(*base_offset, why))? {
                Some(record) => self.peeked = Some(record).filter(|it| it.offset >= log.offsets.start),
                None => self.records = None,
            }
        }
        Ok(self.peeked.is_some())
    }

    fn enter(&mut self, batch: &Batch) -> Result<(), ReadError> {
        let log = self.batches.log();
        let offset = batch.header.base_offset;
        let error = |why| log.batch_error(offset, why);
        self.codec = batch.header.codec().map_err(error)?;
        self.records = Some((batch.records(&DecompressionLimits::default()).map_err(error)?, offset));
        Ok(())
    }

    fn next_committed_batch(&mut self) -> Result<Option<Batch>, ReadError> {
        while let Some(batch) = self.batches.next_batch()? {
            self.read_bytes += batch.bytes.len() as u64;
            let header = &batch.header;
            self.open.add(header);
            if !header.is_control() && (!header.is_transactional() || self.is_committed(header)?) {
                return Ok(Some(batch));
            }
        }
        Ok(None)
    }

    /// Whether a transactional batch is committed within the log.
    fn is_committed(&mut self, header: &BatchHeader) -> Result<bool, ReadError> {
        let batches = &mut self.batches_ahead;
        let outcome = self.ahead.outcome(header.producer_id, header.base_offset, |from| {
            if batches.next_offset() < from {
                *batches = batches.log().read_from(from);
            }
            batches.next_chunk(READ_BYTES)
        })?;
        Ok(outcome == TransactionOutcome::Committed)
    }
}

#[cfg(test)]
mod tests {
    use klamm_log_reader::LogReader;
    use klamm_record::{BatchBuilder, Compression, ProducerState, assign_offsets};
    use klamm_storage::RealDisk;
    use klamm_types::{LeaderEpoch, ProducerEpoch, Uuid};

    use super::*;

    /// Each word is a batch: `-` has two plain records, `1` two of that producer's transaction, `1c` commits it and `1a`
    /// aborts it.
    fn log_of(dir: &std::path::Path, words: &str, start: i64) -> StoredLog {
        let mut file = Vec::new();
        let mut end = Offset::ZERO;
        for word in words.split(' ') {
            let id = word[..1].parse().map(ProducerId);
            let epoch = ProducerEpoch(0);
            let producer = id.map(|id| ProducerState { id, epoch, base_sequence: 0, is_transactional: true });
            let producer = producer.unwrap_or(ProducerState::NONE);
            let mut builder = BatchBuilder::new(Compression::NONE).by(producer);
            builder.append(1, None, None, []);
            builder.append(1, None, None, []);
            let (batch, count) = match &word[1..] {
                "" => (builder.build(), 2),
                outcome => (BatchBuilder::end_marker(producer.id, epoch, 1, outcome == "c", 0), 1),
            };
            let mut batch = batch.unwrap().to_vec();
            assign_offsets(&mut batch, end, LeaderEpoch(0));
            file.extend(batch);
            end = Offset(end.0 + count);
        }
        std::fs::write(dir.join("00000000000000000000.log"), file).unwrap();
        StoredLog::whole(Uuid::ZERO, LogReader::in_dir(RealDisk::new(), dir), Offset(start)..end)
    }

    #[test]
    fn only_committed_records_are_numbered_wherever_reading_resumes() {
        let dir = tempfile::tempdir().unwrap();
        let log = log_of(dir.path(), "- 1 2 3 1a 1 2a 1c 2 - 2c 1 1a", 1);
        let committed = [1, 9, 10, 13, 14, 15, 16];
        for skipped in 0..=committed.len() {
            let mut records = CommittedRecords::new(&log, [1, 5, 10, 16, 21].map(Offset).into());
            records.skip_to(skipped as i64).unwrap();
            let mut offsets = Vec::new();
            while let Some(record) = records.peek().unwrap() {
                offsets.push(record.offset.0);
                records.advance();
            }
            assert_eq!(offsets, committed[skipped..]);
            let totals = records.totals();
            assert_eq!(totals.numbers.into_values().collect::<Vec<_>>(), [0, 1, 2, 6, 7]);
            assert_eq!(totals.open, [(ProducerId(3), Offset(6))]);
        }
    }
}
