//! Copies of some records of one partition, with what a format can print of their batches.

use klamm_cli_base::format::LogOffsets;
use klamm_cli_base::render::LogRecord;
use klamm_record::{BatchHeader, RecordList, RecordRef};

#[derive(Default)]
pub(super) struct RecordBuffer {
    topic: String,
    partition: i32,
    records: RecordList,
    /// For each record, its index in `batches`.
    batch_indexes: Vec<u32>,
    batches: Vec<(BatchHeader, LogOffsets)>,
}

impl RecordBuffer {
    #[inline]
    pub(super) fn len(&self) -> usize {
        self.batch_indexes.len()
    }

    /// The memory that the records take.
    #[inline]
    pub(super) fn size(&self) -> usize {
        self.records.size() + size_of_val(&*self.batches)
    }

    #[inline]
    pub(super) fn push(&mut self, LogRecord { topic, partition, log, batch, record }: LogRecord<'_>) {
        if self.len() == 0 {
            topic.clone_into(&mut self.topic);
            self.partition = partition;
            self.batches.clear();
        }
        if self.batches.last().is_none_or(|(last, _)| last.base_offset != batch.base_offset) {
            self.batches.push((*batch, log));
        }
        self.batch_indexes.push(self.batches.len() as u32 - 1);
        self.records.push(record);
    }

    #[inline]
    pub(super) fn truncate(&mut self, count: usize) {
        self.records.truncate(count);
        self.batch_indexes.truncate(count);
    }

    #[inline]
    pub(super) fn at(&self, index: usize) -> RecordRef<'_> {
        self.records.at(index)
    }

    #[inline]
    pub(super) fn with<T>(&self, index: usize, look: impl FnOnce(LogRecord<'_>) -> T) -> T {
        let (batch, log) = &self.batches[self.batch_indexes[index] as usize];
        look(LogRecord {
            topic: &self.topic,
            partition: self.partition,
            log: *log,
            batch,
            record: &self.at(index),
        })
    }
}
