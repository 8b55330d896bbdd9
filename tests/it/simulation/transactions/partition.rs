//! A partition: klamm's own log with its producers, on a disk in memory, and what waits for it to be committed.

use std::collections::VecDeque;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use klamm_record::{BatchRef, DecompressionLimits, Scratch};
use klamm_storage::{AbortedTransaction, Log, LogDirContext, LogOptions, OpenHints};
use klamm_test_support::faulty_disk::FaultyDisk;
use klamm_types::{LeaderEpoch, Offset, ProducerId, TopicName, TopicPartition};

use super::world::Then;

const OPTIONS: fn() -> LogOptions = || LogOptions { segment_index_bytes: 1 << 10, ..LogOptions::default() };

/// A partition at its leader.
pub struct Partition {
    pub name: TopicPartition,
    pub log: Log,
    pub epoch: LeaderEpoch,
    /// What may happen once the log is committed up to an offset.
    pub waiting: VecDeque<(Offset, Then)>,
    home: LogDirContext,
    directory: PathBuf,
}

/// A record as a reader of committed records sees it.
pub struct Seen {
    pub offset: i64,
    pub key: Bytes,
    pub copy: Copied,
}

/// A number that was copied, and what tells this copy of it from all others.
#[derive(Clone, Copy, Debug)]
pub struct Copied {
    pub number: i64,
    pub id: u64,
}

impl Copied {
    pub fn to_bytes(self) -> [u8; 16] {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.number.to_be_bytes());
        bytes[8..].copy_from_slice(&self.id.to_be_bytes());
        bytes
    }

    fn from_bytes(bytes: &[u8]) -> Self {
        let (number, id) = bytes.split_at(8);
        Self {
            number: i64::from_be_bytes(number.try_into().unwrap()),
            id: u64::from_be_bytes(id.try_into().unwrap()),
        }
    }
}

impl Partition {
    pub fn new(disk: &Arc<FaultyDisk>, topic: &str, index: i32) -> Self {
        let name = TopicPartition::new(TopicName::new(topic).unwrap(), index);
        let home = LogDirContext::new(Arc::<FaultyDisk>::clone(disk));
        let directory = PathBuf::from(format!("/data/{name}"));
        let log = Log::create(&home, &directory, name.clone(), None, OPTIONS(), 0).unwrap();
        Self { name, log, epoch: LeaderEpoch(0), waiting: VecDeque::new(), home, directory }
    }

    /// Another replica leads, which has everything that is committed and some of the rest. Gives what waited.
    pub fn elect(&mut self, end: Offset, now_ms: i64) -> VecDeque<(Offset, Then)> {
        let committed = self.log.high_watermark();
        self.log.truncate_to(end.max(committed), now_ms).unwrap();
        let hints = OpenHints { high_watermark: Some(committed), ..OpenHints::default() };
        let (log, _) =
            Log::open(&self.home, &self.directory, self.name.clone(), OPTIONS(), hints, now_ms).unwrap();
        self.log = log;
        self.epoch = LeaderEpoch(self.epoch.0 + 1);
        std::mem::take(&mut self.waiting)
    }

    /// All batches from an offset on.
    pub fn bytes(&self, from: Offset) -> Bytes {
        let end = self.log.log_end_offset();
        let slice = self.log.read(from, end, usize::MAX >> 1, true).unwrap();
        if slice.region.is_empty() { Bytes::new() } else { slice.region.read().unwrap() }
    }

    /// What a reader of committed records sees from an offset on: all below the last stable offset, but what was aborted.
    pub fn committed(&self, from: Offset) -> Vec<Seen> {
        self.seen(from, self.log.last_stable_offset())
    }

    /// The records below an offset, but those of transactions that are known to be aborted.
    pub fn seen(&self, from: Offset, stable: Offset) -> Vec<Seen> {
        let bytes = self.bytes(from);
        let aborted = self.log.aborted_transactions(from, stable).unwrap();
        let is_aborted = |producer_id: ProducerId, offset: Offset| {
            let range = |it: &&AbortedTransaction| it.first_offset <= offset && offset <= it.last_offset;
            aborted.iter().filter(range).any(|it| it.producer_id == producer_id)
        };
        let mut seen = Vec::new();
        let mut rest = &bytes[..];
        while let Ok(batch) = BatchRef::first(rest) {
            rest = &rest[batch.bytes.len()..];
            let header = &batch.header;
            if header.base_offset >= stable {
                break;
            }
            if header.is_control() || is_aborted(header.producer_id, header.base_offset) {
                continue;
            }
            let mut scratch = Scratch::new();
            let mut records = batch.records(&DecompressionLimits::default(), &mut scratch).unwrap();
            while let Some(record) = records.next() {
                let record = record.unwrap();
                if record.offset >= from {
                    let key = Bytes::copy_from_slice(record.key.unwrap());
                    let copy = Copied::from_bytes(record.value.unwrap());
                    seen.push(Seen { offset: record.offset.0, key, copy });
                }
            }
        }
        seen
    }
}
