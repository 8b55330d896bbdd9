//! Generates, compacts, writes and reads logs, without klamm's cleaner and readers.

use std::collections::BTreeMap;
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::Bytes;
use klamm_record::{
    Batch, BatchBuilder, BatchHeader, Compression, DecompressionLimits, ProducerState, assign_offsets,
};
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId};

use super::super::segments::segments;
use crate::support::random::Random;
use crate::support::stored::files_in;
use crate::support::{klamm, run};

const TIME_MS: i64 = 1_700_000_000_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Record {
    pub offset: i64,
    pub key: Bytes,
    pub value: Option<Bytes>,
}

/// A batch. It is transactional if it has a producer.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub offsets: Range<i64>,
    pub producer: Option<i64>,
    sequence: i32,
    /// Set for a marker.
    commits: Option<bool>,
    records: Vec<Record>,
}

impl Entry {
    fn bytes(&self) -> Vec<u8> {
        let Range { start, end } = self.offsets;
        let (id, epoch) = (ProducerId(self.producer.unwrap_or(-1)), ProducerEpoch(0));
        if let Some(commits) = self.commits {
            let mut bytes =
                BatchBuilder::end_marker(id, epoch, TIME_MS + start, commits, 0).unwrap().to_vec();
            assign_offsets(&mut bytes, Offset(start), LeaderEpoch(0));
            return bytes;
        }
        let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(start), LeaderEpoch(0));
        if self.producer.is_some() {
            builder.set_producer(ProducerState {
                id,
                epoch,
                base_sequence: self.sequence,
                is_transactional: true,
            });
        }
        // A compacted batch keeps the offsets of the whole one.
        (start..end).for_each(|_| _ = builder.append(TIME_MS + start, None, None, []));
        let header = BatchHeader::parse(&builder.build().unwrap()).unwrap();
        builder.replace(&header, None);
        for Record { offset, key, value } in &self.records {
            builder.append_at((offset - start) as i32, TIME_MS + start, Some(key), value.as_deref(), []);
        }
        builder.build().unwrap().to_vec()
    }

    fn of(batch: &Batch) -> Self {
        let header = &batch.header;
        let records = batch.records(&DecompressionLimits::default()).unwrap().map(Result::unwrap);
        let records = records.map(|it| Record { offset: it.offset.0, key: it.key.unwrap(), value: it.value });
        Self {
            offsets: header.base_offset.0..header.next_offset().0,
            producer: header.is_transactional().then_some(header.producer_id.0),
            sequence: header.base_sequence,
            commits: header.is_control().then(|| !batch.as_ref().is_abort_marker()),
            records: if header.is_control() { Vec::new() } else { records.collect() },
        }
    }
}

/// All that was written to a log.
pub struct History {
    pub entries: Vec<Entry>,
    pub bases: Vec<i64>,
}

impl History {
    pub fn generate(random: &mut Random) -> Self {
        let mut history = Self { entries: Vec::new(), bases: vec![0] };
        for number in 1..=36 {
            let producer = Some(random.below(4) as i64).filter(|id| *id < 2);
            if history.is_open_at(producer, history.end()) && random.one_in(2) {
                history.add_marker(producer, random.one_in(2));
            } else {
                history.add_records(producer, random);
            }
            // Some segments end inside transactions, and some where the cleaner can stop.
            if number % 12 == 0 {
                for producer in [Some(0), Some(1)] {
                    if history.is_open_at(producer, history.end()) {
                        history.add_marker(producer, random.one_in(2));
                    }
                }
            }
            if number % 6 == 0 {
                history.bases.push(history.end());
            }
        }
        history.add_records(None, random);
        history
    }

    fn add_marker(&mut self, producer: Option<i64>, commits: bool) {
        let offsets = self.end()..self.end() + 1;
        self.entries.push(Entry {
            offsets,
            producer,
            sequence: -1,
            commits: Some(commits),
            records: Vec::new(),
        });
    }

    fn add_records(&mut self, producer: Option<i64>, random: &mut Random) {
        let offsets = self.end()..self.end() + 1 + random.below(3) as i64;
        let record = |offset| Record {
            offset,
            key: format!("k{}", random.below(20)).into(),
            value: (!random.one_in(4)).then(|| format!("v{offset}").into()),
        };
        let records = offsets.clone().map(record).collect();
        let earlier = self.entries.iter().filter(|entry| entry.producer == producer);
        let sequence = producer.map_or(-1, |_| earlier.map(|entry| entry.records.len() as i32).sum());
        self.entries.push(Entry { offsets, producer, sequence, commits: None, records });
    }

    pub fn end(&self) -> i64 {
        self.entries.last().map_or(0, |last| last.offsets.end)
    }

    fn is_open_at(&self, producer: Option<i64>, offset: i64) -> bool {
        let last =
            self.entries.iter().rfind(|entry| entry.producer == producer && entry.offsets.start < offset);
        producer.is_some() && last.is_some_and(|last| last.commits.is_none())
    }

    /// The offsets of the records whose outcome a `copy` shows: it has them, and all batches up to their marker.
    pub fn shown_by(&self, copy: &[Entry]) -> Vec<i64> {
        let mut shown = Vec::new();
        for (slot, entry) in self.entries.iter().enumerate() {
            let mut unbroken = self.entries[slot..].iter().take_while(|it| copy.contains(it));
            if unbroken
                .any(|it| entry.producer.is_none() || (it.producer == entry.producer && it.commits.is_some()))
            {
                shown.extend(entry.offsets.clone());
            }
        }
        shown
    }

    /// A base offset at which no transaction is open.
    pub fn any_base(&self, random: &mut Random) -> i64 {
        self.bases[2 * random.below(4)]
    }

    /// The log when the cleaner has reached `point`, and the tombstones and needless markers before it have expired.
    pub fn compacted(&self, point: i64) -> Vec<Entry> {
        let cleaned = committed(&self.entries).into_iter().filter(|record| record.offset < point);
        let last: BTreeMap<Bytes, i64> = cleaned.map(|record| (record.key, record.offset)).collect();
        let mut kept = Self { entries: Vec::new(), bases: Vec::new() };
        for mut entry in self.entries.clone() {
            let is_last = |it: &Record| last.get(&it.key) == Some(&it.offset) && it.value.is_some();
            entry.records.retain(|record| record.offset >= point || is_last(record));
            let is_needed_marker =
                entry.commits.is_some() && kept.is_open_at(entry.producer, entry.offsets.start);
            if is_needed_marker || !entry.records.is_empty() {
                kept.entries.push(entry);
            }
        }
        kept.entries
    }
}

/// The first offset of each batch, with its producer and its outcome.
pub fn outline(entries: &[Entry]) -> String {
    let word = |entry: &Entry| match (entry.producer, entry.commits) {
        (None, _) => format!("{} ", entry.offsets.start),
        (Some(id), None) => format!("{}:p{id} ", entry.offsets.start),
        (Some(id), Some(commits)) => {
            format!("{}:{}{id} ", entry.offsets.start, if commits { "commit" } else { "abort" })
        }
    };
    entries.iter().map(word).collect()
}

pub fn committed(entries: &[Entry]) -> Vec<Record> {
    let mut records = Vec::new();
    for (slot, entry) in entries.iter().enumerate() {
        let outcome =
            entries[slot..].iter().filter(|it| it.producer == entry.producer).find_map(|it| it.commits);
        if entry.producer.is_none() || outcome == Some(true) {
            records.extend(entry.records.clone());
        }
    }
    records
}

pub fn last_values(entries: &[Entry]) -> BTreeMap<Bytes, Bytes> {
    let last: BTreeMap<_, _> =
        committed(entries).into_iter().map(|record| (record.key, record.value)).collect();
    last.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}

/// The intact batches that are not empty, wherever they are in `bytes`.
pub fn entries_in(mut bytes: Bytes) -> Vec<Entry> {
    let mut entries = Vec::new();
    while !bytes.is_empty() {
        let batch = Batch::first(&bytes).ok().filter(|batch| batch.as_ref().check_crc().is_ok());
        bytes = bytes.slice(batch.as_ref().map_or(1, |batch| batch.bytes.len())..);
        entries.extend(batch.filter(|batch| batch.header.record_count > 0).as_ref().map(Entry::of));
    }
    entries
}

pub fn read(folder: &Path) -> Vec<Entry> {
    let files = segments(folder).into_iter().map(|it| fs::read(folder.join(it.stem + ".log")).unwrap());
    files.flat_map(|bytes| entries_in(bytes.into())).collect()
}

/// The files of a log directory with two empty topics: `t`, and the compacted `c`.
pub struct Template(Vec<(PathBuf, Vec<u8>)>);

impl Template {
    pub fn new() -> Self {
        let home = tempfile::tempdir().unwrap();
        for topic in ["t", "c --config cleanup.policy=compact"] {
            run(klamm().args(["topics", "create"]).args(topic.split(' ')).arg("-d").arg(home.path()))
                .succeeded();
        }
        let files = files_in(home.path()).into_iter();
        Self(files.map(|(path, bytes)| (path.strip_prefix(home.path()).unwrap().to_owned(), bytes)).collect())
    }

    /// Writes a log directory, and returns the folder of `topic`.
    pub fn write(
        &self,
        dir: &Path,
        topic: &str,
        entries: &[Entry],
        bases: &[i64],
        cleaner_point: i64,
    ) -> PathBuf {
        for (path, bytes) in
            self.0.iter().filter(|(path, _)| !path.ends_with("recovery-point-offset-checkpoint"))
        {
            fs::create_dir_all(dir.join(path).parent().unwrap()).unwrap();
            fs::write(dir.join(path), bytes).unwrap();
        }
        let folder = dir.join(format!("{topic}-0"));
        let mut files: BTreeMap<i64, Vec<u8>> = BTreeMap::new();
        for entry in entries {
            let base = bases.iter().rfind(|base| **base <= entry.offsets.start).unwrap();
            files.entry(*base).or_default().extend(entry.bytes());
        }
        files
            .iter()
            .for_each(|(base, bytes)| fs::write(folder.join(format!("{base:020}.log")), bytes).unwrap());
        fs::write(folder.join("leader-epoch-checkpoint"), "0\n1\n0 0\n").unwrap();
        if cleaner_point > 0 {
            fs::write(dir.join("cleaner-offset-checkpoint"), format!("0\n1\n{topic} 0 {cleaner_point}\n"))
                .unwrap();
        }
        // That writes the indexes, snapshots and checkpoints.
        super::repair(dir, &[]);
        assert_eq!(read(&folder), entries);
        folder
    }
}
