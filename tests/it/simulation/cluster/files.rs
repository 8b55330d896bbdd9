//! A replica's files: klamm's own log, checkpoints, cleaner and recovery, on a disk that loses what was not synced.
//!
//! Each record is one batch, whose timestamp is the record's unique value.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;

use klamm_metadata::ElectionHistory;
use klamm_record::{BatchBuilder, BatchHeader, Compression, assign_offsets, batches};
use klamm_replication::truncation::truncate_to;
use klamm_storage::checkpoint::JOURNAL_FILES;
use klamm_storage::cleaner::{CleanError, Cleaning, CleaningLimits, CompactionRules, Progress};
use klamm_storage::disk::read_small;
use klamm_storage::journal::Retirement;
use klamm_storage::{Checkpoint, Disk, Log, LogDirectory, LogOptions};
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};
use klamm_test_support::simulation::{count, count_if};
use klamm_types::{Assignment, LeaderEpoch, Offset, TopicName, TopicPartition, Uuid};

use super::flaw::Flaw;
use super::replica::Record;
use super::scenario::Scenario;
use super::world::TOPIC;
use crate::support::random::Random;

const DIRECTORY: &str = "/logs";
/// The logs' clock stands still, so no tombstone expires.
const NOW_MS: i64 = 1_000_000;
const RULES: CompactionRules = CompactionRules {
    min_cleanable_dirty_ratio: 0.0,
    min_compaction_lag_ms: 0,
    max_compaction_lag_ms: i64::MAX,
    delete_retention_ms: 1_000,
};

pub struct Files {
    pub log: Log,
    disk: Arc<FaultyDisk>,
    directory: Arc<LogDirectory>,
    cleaning: Option<Cleaning>,
    flaw: Option<Flaw>,
    /// The replica's records before each truncation, which a power failure may undo.
    earlier: Vec<Vec<Record>>,
    /// The values that a truncation has removed without saving them.
    pub discarded: Vec<u64>,
}

/// Each key is in use only for a while, so that later records do not hide a loss.
fn key_of(record: &Record) -> u64 {
    record.value / 64 * 64 + record.value % 5
}

fn value_of(header: &BatchHeader) -> u64 {
    header.max_timestamp_ms as u64
}

impl Files {
    /// The first partition is compacted.
    pub fn create(partition: usize, scenario: &Scenario, random: &mut Random) -> Self {
        let options = LogOptions {
            segment_bytes: 500 + random.below(2_000) as u64,
            segment_index_bytes: 240,
            recovery_step_bytes: 300,
            recovery_step_ms: 0,
            burst_bytes: 0,
            compact: partition == 0,
            assignment: Assignment::Replicated,
            flush_messages: if scenario.is_durable { 1 } else { i64::MAX },
            file_delete_delay_ms: 0,
            ..LogOptions::default()
        };
        Self::open(FaultyDisk::new(), options, scenario.flaw)
    }

    fn open(disk: Arc<FaultyDisk>, options: LogOptions, flaw: Option<Flaw>) -> Self {
        let shared: Arc<dyn Disk> = Arc::<FaultyDisk>::clone(&disk);
        let has_file = |name: &&str| disk.stat(&Path::new(DIRECTORY).join(name)).unwrap().is_some();
        let directory = LogDirectory::open(&shared, Path::new(DIRECTORY)).unwrap();
        count_if("journals that were written back", JOURNAL_FILES.iter().any(has_file));
        directory.remove_clean_shutdown_file().unwrap();
        let mut log = match directory.plan(NOW_MS).unwrap().pop() {
            Some(planned) => {
                let (log, recovered) = planned.open(options, NOW_MS).unwrap();
                let has_hole = recovered.error.is_some_and(|error| error.ends_with("are missing"));
                count_if("recoveries from a snapshot", recovered.is_from_snapshot);
                count_if("holes in compacted logs", has_hole && options.compact);
                log
            }
            None => {
                let partition = TopicPartition::new(TopicName::new(TOPIC).unwrap(), 0);
                directory.create_log(partition, Some(Uuid::ONE), options, NOW_MS).unwrap()
            }
        };
        log.rely_on_flusher();
        if flaw != Some(Flaw::KeepsHoles) {
            log.start_gap_checkpoint().unwrap();
        }
        Self { log, disk, directory, cleaning: None, flaw, earlier: Vec::new(), discarded: Vec::new() }
    }

    /// Recovers the log after the end of its process. `Survival::Everything` leaves unsynced data in the page cache.
    pub fn reopen(self, survival: Survival) -> Self {
        let Self { log, mut disk, directory, cleaning, flaw, earlier, .. } = self;
        count_if("crashes during a compaction", cleaning.is_some());
        if survival != Survival::Everything {
            disk = disk.restart(survival);
        }
        let options = *log.options();
        drop((cleaning, log, directory));
        Self { earlier, ..Self::open(disk, options, flaw) }
    }

    /// The records of a recovered log: a prefix of `latest`, or of what the replica had before a truncation.
    pub fn recovered_records(&mut self, latest: Vec<Record>) -> Result<Vec<Record>, String> {
        self.earlier.push(latest);
        let end = self.log.log_end_offset().0 as usize;
        let stored = self.values_from(0);
        let mut prefixes = self.earlier.iter().rev().filter_map(|records| records.get(..end));
        let found =
            prefixes.find(|records| stored.iter().all(|(offset, value)| records[*offset].value == *value));
        found
            .map(<[Record]>::to_vec)
            .ok_or_else(|| format!("recovery has joined records of different histories, up to {end}"))
    }

    pub fn write(&mut self, record: &Record) {
        let is_tombstone = record.value.is_multiple_of(23);
        let value = record.value.to_be_bytes();
        let mut builder = BatchBuilder::new(Compression::NONE);
        builder.append(
            record.value as i64,
            Some(&key_of(record).to_be_bytes()),
            (!is_tombstone).then_some(&value),
            [],
        );
        let mut batch = builder.build().unwrap().to_vec();
        assign_offsets(&mut batch, self.log.log_end_offset(), LeaderEpoch(record.epoch));
        self.append(&batch, record.epoch);
    }

    /// Appends what a fetch of about `records` records returns.
    pub fn fetch(&mut self, leader: &Self, records: i64, leader_epoch: i32) {
        const BATCH_BYTES: usize = 84;
        let from = self.log.log_end_offset();
        let end = leader.log.log_end_offset();
        if records > 0 && from < end {
            let slice = leader.log.read(from, end, records as usize * BATCH_BYTES, true).unwrap();
            self.append(&slice.region.read().unwrap(), leader_epoch);
        }
    }

    fn append(&mut self, bytes: &[u8], leader_epoch: i32) {
        self.log.append_as_follower(bytes, LeaderEpoch(leader_epoch), NOW_MS).unwrap();
        if self.log.options().flush_messages == 1 {
            self.make_durable();
        }
    }

    fn make_durable(&mut self) {
        let journal = self.directory.journal();
        let Some(ticket) = self.log.stage_in_journal(journal, NOW_MS).unwrap() else {
            return self.log.flush().unwrap();
        };
        journal.commit().unwrap();
        self.log.mark_journaled(&ticket);
    }

    pub fn truncate(&mut self, end: i64, records: &[Record], mut elections: ElectionHistory) {
        if self.flaw == Some(Flaw::SavesByHighWatermark) {
            elections = ElectionHistory::default();
        }
        self.earlier.push(records.to_vec());
        let removed = self.values_from(end);
        truncate_to(&mut self.log, Offset(end), elections, NOW_MS).unwrap();
        let saved = self.saved_values();
        count_if("saved truncations", removed.values().any(|value| saved.contains(value)));
        self.discarded.extend(removed.values().filter(|value| !saved.contains(value)));
    }

    fn saved_values(&self) -> BTreeSet<u64> {
        let mut values = BTreeSet::new();
        for path in self.disk.files(self.log.dir()) {
            if path.extension().is_some_and(|extension| extension == "kept") {
                let bytes = read_small(&*self.disk, &path).unwrap().unwrap();
                values.extend(batches(&bytes).map_while(Result::ok).map(|batch| value_of(&batch.header)));
            }
        }
        values
    }

    /// What a reader gets, by offset.
    fn values_from(&self, from: i64) -> BTreeMap<usize, u64> {
        let mut values = BTreeMap::new();
        let mut next = Offset(from).max(self.log.log_start_offset());
        loop {
            let slice = self.log.read(next, self.log.log_end_offset(), 1 << 20, true).unwrap();
            let bytes = slice.region.read().unwrap();
            if bytes.is_empty() {
                return values;
            }
            for batch in batches(&bytes) {
                let header = batch.unwrap().header;
                if header.record_count > 0 {
                    values.insert(header.base_offset.0 as usize, value_of(&header));
                }
                next = header.next_offset();
            }
        }
    }

    /// Does some of a broker's background work. The disk is slow, so rolled segments stay unsynced for a while.
    pub fn maintain(&mut self, random: &mut Random) {
        if random.one_in(4) {
            self.log.flush().unwrap();
        }
        if self.directory.journal().is_in_use() && random.one_in(8) {
            let retirement = if random.one_in(2) { Retirement::Reuse } else { Retirement::Remove };
            // A file whose log is not flushed yet stays for the next time.
            self.directory.journal().close_file(retirement).unwrap();
            self.directory.journal().retire(retirement).unwrap();
        }
        let kind = Checkpoint::ALL[random.below(Checkpoint::ALL.len())];
        self.directory.write_checkpoint(kind, &[self.log.checkpoint()]).unwrap();
        self.log.deletions().remove_due(&**self.log.disk(), NOW_MS).unwrap();
        if self.log.options().compact && self.cleaning.is_none() && random.one_in(6) {
            let limits = CleaningLimits { buffer_bytes: 4_096, ..CleaningLimits::default() };
            self.cleaning = Cleaning::begin(&mut self.log, &RULES, &limits, [9; 16], NOW_MS).unwrap();
        }
        for _ in 0..random.below(60) {
            self.clean();
        }
    }

    /// One step of the round that is in progress.
    fn clean(&mut self) {
        let Some(mut cleaning) = self.cleaning.take() else { return };
        let outcome = cleaning.work().and_then(|progress| match progress {
            Progress::Worked(_) => Ok(None),
            Progress::NeedsLog => cleaning.work_locked(&mut self.log),
        });
        match outcome {
            Ok(None) => self.cleaning = Some(cleaning),
            Ok(Some(stats)) => count_if("compactions", stats.records_after < stats.records_before),
            Err(CleanError::Aborted) => cleaning.abandon(&mut self.log),
            Err(error) => panic!("the cleaner has failed: {error}"),
        }
    }

    /// The files must have `records`, except those that a later one, or one of `lost`, has replaced.
    pub fn compare(&self, records: &[Record], lost: &[Record]) -> Result<(), String> {
        let stored = self.values_from(0);
        let mut later_keys = BTreeSet::new();
        for (offset, record) in records.iter().enumerate().rev() {
            let is_replaced = !later_keys.insert(key_of(record));
            let replaces = |other: &Record| key_of(other) == key_of(record) && other.value > record.value;
            let is_compacted = self.log.options().compact;
            match stored.get(&offset) {
                Some(value) if *value == record.value => {}
                Some(_) => return Err(format!("its files have another record at {offset}")),
                None if is_compacted && is_replaced => {}
                // An election has lost a committed record, and no truncation brings back what that had replaced.
                None if is_compacted && lost.iter().any(replaces) => count("keys whose replacement was lost"),
                None => return Err(format!("its files lack the record at {offset}")),
            }
        }
        Ok(())
    }
}
