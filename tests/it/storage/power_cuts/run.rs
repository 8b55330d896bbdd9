//! A node's storage on the hostile disk, without the broker: what a workload is written in.

use std::cell::Cell;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use klamm_config::TopicConfig;
use klamm_metadata::PartitionRegistration;
use klamm_record::{BatchBuilder, BatchHeader, Compression, ProducerState, assign_offsets};
use klamm_replication::{FetchPosition, FetchedData, FollowerAppend, LogOffsets, Partition, ReplicaContext};
use klamm_storage::journal::{Journal, Retirement};
use klamm_storage::{
    AppendOrigin, Checkpoint, Disk, EpochEnd, FlushKind, FlushTicket, Log, LogCheckpoint, LogDirectories,
    LogOptions, StorageError,
};
use klamm_test_support::faulty_disk::FaultyDisk;
use klamm_types::{
    BrokerId, LeaderEpoch, ManualClock, Offset, ProducerEpoch, ProducerId, TopicPartition, Uuid,
};

use super::story::{self, Story, Written};

pub const NOW: i64 = 1_800_000_000_000;

/// This broker, and the one that leads where it follows.
const OWN: i32 = 1;
const OTHER: i32 = 2;

thread_local! {
    /// The recoveries that began at a recovery snapshot.
    pub static RESUMED: Cell<u64> = const { Cell::new(0) };
    /// The entries of batches that were committed.
    pub static JOURNALED: Cell<u64> = const { Cell::new(0) };
}

/// What a node is set up with.
#[derive(Debug, Clone, Copy)]
pub struct Setup {
    pub directories: usize,
    pub options: LogOptions,
}

impl Setup {
    pub fn paths(&self) -> Vec<PathBuf> {
        (0..self.directories).map(|index| PathBuf::from(format!("/data/d{index}"))).collect()
    }
}

pub fn partition(name: &str) -> TopicPartition {
    TopicPartition::from_dir_name(name).unwrap()
}

pub struct Run {
    pub disk: Arc<FaultyDisk>,
    pub setup: Setup,
    pub directories: Option<LogDirectories>,
    partitions: BTreeMap<String, Arc<Partition>>,
    surroundings: Arc<ReplicaContext>,
    pub story: Story,
    pub now_ms: i64,
    epochs: BTreeMap<String, i32>,
    sequences: BTreeMap<(String, i64), i32>,
    serial: u64,
    topic_ids: u8,
}

impl Run {
    pub fn new(setup: Setup) -> Self {
        let disk = FaultyDisk::new();
        disk.create_dir("/data".as_ref()).unwrap();
        disk.sync_dir("/".as_ref()).unwrap();
        let mut run = Self {
            disk,
            setup,
            directories: None,
            partitions: BTreeMap::new(),
            surroundings: Arc::new(ReplicaContext::new(BrokerId(OWN), ManualClock::new(NOW))),
            story: Story::default(),
            now_ms: NOW,
            epochs: BTreeMap::new(),
            sequences: BTreeMap::new(),
            serial: 0,
            topic_ids: 0,
        };
        // Nobody waits there: the workload is the flushing thread.
        run.surroundings.flushes(FlushKind::Background).close();
        run.start();
        run.checkpoint(Checkpoint::RecoveryPoint);
        run
    }

    /// Opens the directories and every log in them.
    pub fn start(&mut self) {
        let (directories, logs) = open(&self.disk, self.setup, |name| {
            self.story.partitions.get(name).and_then(|partition| partition.topic_id)
        })
        .unwrap();
        self.directories = Some(directories);
        logs.into_iter().for_each(|(name, log)| self.hold(&name, log));
    }

    /// Holds a log as the broker does, which leads its partition.
    fn hold(&mut self, name: &str, log: Log) {
        let topic_id = log.topic_id().unwrap();
        let around = Arc::clone(&self.surroundings);
        let held = Partition::new(partition(name), topic_id, around, Arc::new(TopicConfig::default()), log);
        self.partitions.insert(name.to_owned(), held);
        self.assume(name, OWN);
    }

    /// `leader` has been elected in the partition's epoch as it is now.
    fn assume(&self, name: &str, leader: i32) {
        let is_alone = leader == OWN && !self.setup.options.assignment.is_replicated();
        let registration = PartitionRegistration {
            replicas: if is_alone { vec![OWN] } else { vec![OWN, OTHER] },
            isr: vec![leader],
            leader,
            leader_epoch: self.epochs[name],
            ..PartitionRegistration::default()
        };
        assert!(self.partitions[name].become_leader_or_follower(&registration));
    }

    pub fn directories(&self) -> &LogDirectories {
        self.directories.as_ref().unwrap()
    }

    /// Stops in order.
    pub fn stop(&mut self) {
        self.partitions.values().for_each(|it| it.with_log_exclusive(|log| log.close_clean().unwrap()));
        for name in self.partitions.keys().cloned().collect::<Vec<_>>() {
            self.acknowledge(&name);
        }
        assert_eq!(self.directories().finish_clean(&self.points(), 5, None), self.setup.directories);
        self.kill();
    }

    /// Stops as a killed process does.
    pub fn kill(&mut self) {
        self.partitions.clear();
        self.directories = None;
    }

    fn points(&self) -> Vec<LogCheckpoint> {
        self.partitions
            .values()
            .map(|partition| partition.with_log_unchecked(|log| log.checkpoint()))
            .collect()
    }

    fn with_log<T>(&self, name: &str, act: impl FnOnce(&mut Log) -> T) -> T {
        self.partitions[name].with_log_unchecked(act)
    }

    pub fn create(&mut self, name: &str) {
        self.topic_ids += 1;
        let topic_id = Uuid([self.topic_ids; 16]);
        let born = self.disk.changes();
        let options = self.setup.options;
        let now_ms = self.now_ms;
        let log = self.directories().create_log(partition(name), Some(topic_id), options, now_ms).unwrap();
        self.epochs.insert(name.to_owned(), 0);
        self.hold(name, log);
        let story = story::Partition { topic_id: Some(topic_id), born, ..story::Partition::default() };
        self.sequences.retain(|(of, _), _| of != name);
        if let Some(former) = self.story.partitions.insert(name.to_owned(), story) {
            self.story.former.push((name.to_owned(), former));
        }
    }

    pub fn delete(&mut self, name: &str) {
        let gone = self.disk.changes();
        let partition = self.partitions.remove(name).unwrap();
        self.topic_ids += 1;
        let unique = Uuid([self.topic_ids; 16]);
        let delete = |log: &mut Log| self.directories().delete_log(log, unique, self.now_ms);
        partition.with_log_exclusive(delete).unwrap();
        self.directories().sync_entries();
        self.story.partitions.get_mut(name).unwrap().gone = Some(gone);
    }

    fn value(&mut self, name: &str) -> String {
        self.serial += 1;
        // Of different lengths, and never twice the same.
        format!("{name}#{}#{}", self.serial, "x".repeat((self.serial * 37 % 61) as usize))
    }

    pub fn append(&mut self, name: &str, records: usize) {
        self.append_by(name, records, ProducerState::NONE);
    }

    /// The next batch of an idempotent producer.
    pub fn append_of(&mut self, name: &str, records: usize, id: i64, is_transactional: bool) {
        let sequence = self.sequences.entry((name.to_owned(), id)).or_default();
        let state = ProducerState {
            id: ProducerId(id),
            epoch: ProducerEpoch(0),
            base_sequence: *sequence,
            is_transactional,
        };
        *sequence += records as i32;
        self.append_by(name, records, state);
    }

    fn append_by(&mut self, name: &str, records: usize, producer: ProducerState) {
        let mut builder = BatchBuilder::new(Compression::NONE).by(producer);
        for _ in 0..records {
            let value = self.value(name);
            // Mostly growing.
            let timestamp_ms = self.now_ms + (self.serial * 7 % 30) as i64;
            builder.append(timestamp_ms, None, Some(value.as_bytes()), []);
        }
        let bytes = builder.build().unwrap();
        self.append_bytes(name, bytes, AppendOrigin::Client);
    }

    /// Ends a producer's transaction.
    pub fn end(&mut self, name: &str, id: i64, commit: bool) {
        let bytes =
            BatchBuilder::end_marker(ProducerId(id), ProducerEpoch(0), self.now_ms, commit, 1).unwrap();
        self.append_bytes(name, bytes, AppendOrigin::TransactionMarker { transaction_version: 0 });
    }

    fn append_bytes(&mut self, name: &str, bytes: Bytes, origin: AppendOrigin) {
        let from = self.disk.changes();
        let epoch = self.epochs[name];
        let base = match self.partitions[name].position() {
            Some(requested) => self.append_fetched(name, &requested, &bytes),
            None => self.append_as_leader(name, &bytes, origin),
        };
        self.now_ms += 10;
        self.story.partitions.get_mut(name).unwrap().written.push(Written {
            base: base.0,
            last: BatchHeader { base_offset: base, ..BatchHeader::parse(&bytes).unwrap() }.last_offset().0,
            epoch,
            bytes,
            from,
            acknowledged: None,
            cut: None,
            removed: None,
        });
    }

    fn append_as_leader(&self, name: &str, bytes: &[u8], origin: AppendOrigin) -> Offset {
        self.with_log(name, |log| {
            let epoch = LeaderEpoch(self.epochs[name]);
            let appended = log.append_as_leader(bytes, epoch, origin, self.now_ms).unwrap();
            assert!(!appended.duplicate);
            log.advance_high_watermark(log.log_end_offset());
            appended.base_offset
        })
    }

    /// The leader has appended the batch, and sends it.
    fn append_fetched(&self, name: &str, position: &FetchPosition, bytes: &[u8]) -> Offset {
        let mut sent = BytesMut::from(bytes);
        assign_offsets(&mut sent, position.fetch_offset, position.leader_epoch);
        let sent =
            FetchedData { bytes: &sent, high_watermark: Offset(i64::MAX), log_start_offset: Offset(0) };
        let taken = self.partitions[name].append_fetched(position, &sent, self.now_ms).unwrap();
        assert!(matches!(taken, FollowerAppend::Done { bytes: 1.., .. }));
        position.fetch_offset
    }

    /// This broker is elected.
    pub fn elect(&mut self, name: &str) {
        *self.epochs.get_mut(name).unwrap() += 1;
        self.assume(name, OWN);
    }

    /// The other one is elected. What is appended from now on comes from it.
    pub fn follow(&mut self, name: &str) -> FetchPosition {
        *self.epochs.get_mut(name).unwrap() += 1;
        self.assume(name, OTHER);
        self.partitions[name].position().unwrap()
    }

    pub fn flush(&mut self, name: &str) {
        self.partitions[name].flush().unwrap();
        self.acknowledge(name);
    }

    /// Syncs only what an acknowledgement waits for.
    pub fn sync_records(&mut self, name: &str) {
        self.partitions[name].flush_as(FlushKind::Records).unwrap();
        self.acknowledge(name);
    }

    fn journal_of(&self, name: &str) -> Arc<Journal> {
        Arc::clone(self.directories().at(&self.partitions[name].directory()).unwrap().journal())
    }

    /// Has the records acknowledged as a busy broker does: through the journal, where they fit. `meanwhile` runs before its commit.
    pub fn journal_while(&mut self, names: &[&str], meanwhile: impl FnOnce(&mut Self)) {
        let mut staged = Vec::new();
        for name in names {
            let journal = self.journal_of(name);
            match self.with_log(name, |log| log.stage_in_journal(&journal, self.now_ms).unwrap()) {
                Some(ticket) => staged.push((name, journal, ticket)),
                None => self.sync_records(name),
            }
        }
        meanwhile(self);
        for (name, journal, ticket) in staged {
            JOURNALED.set(JOURNALED.get() + 1);
            journal.commit().unwrap();
            self.with_log(name, |log| log.mark_journaled(&ticket));
            self.acknowledge(name);
        }
    }

    pub fn journal(&mut self, names: &[&str]) {
        self.journal_while(names, |_| ());
    }

    /// Retires a file of the journal that `name` uses. `meanwhile` runs before the flushes of its logs.
    pub fn retire_while(&mut self, name: &str, retirement: Retirement, meanwhile: impl FnOnce(&mut Self)) {
        let journal = self.journal_of(name);
        let unsynced = journal.close_file(retirement).unwrap();
        assert!(unsynced.is_empty() || !journal.retire(retirement).unwrap(), "{unsynced:?} are not synced");
        meanwhile(self);
        for partition in unsynced {
            self.flush(&partition.to_string());
        }
        assert!(journal.retire(retirement).unwrap());
    }

    /// Flushes what has asked for it, as the broker's threads do.
    pub fn flush_requested(&mut self) {
        while let Some((partition, kind)) = self.surroundings.flushes(FlushKind::Background).next() {
            partition.flush_as(kind).unwrap();
            self.acknowledge(&partition.id().to_string());
        }
    }

    pub fn begin_flush(&mut self, name: &str) -> Option<FlushTicket> {
        self.with_log(name, |log| log.flush_ticket().unwrap())
    }

    pub fn finish_flush(&mut self, name: &str, ticket: &FlushTicket) {
        ticket.sync().unwrap();
        self.with_log(name, |log| log.mark_flushed(ticket));
        self.acknowledge(name);
    }

    /// Everything that the log calls durable must be there from now on.
    fn acknowledge(&mut self, name: &str) {
        let flushed = self.with_log(name, |log| log.durable_offset().0);
        let now = self.disk.changes();
        for one in &mut self.story.partitions.get_mut(name).unwrap().written {
            if one.last < flushed && one.cut.is_none() {
                one.acknowledged.get_or_insert(now);
            }
        }
    }

    pub fn checkpoint(&mut self, kind: Checkpoint) {
        self.directories().write_checkpoint(kind, &self.points());
    }

    pub fn roll(&mut self, name: &str) {
        self.with_log(name, |log| log.roll(self.now_ms).unwrap());
    }

    /// Retention, as housekeeping does it.
    pub fn retain(&mut self, name: &str) {
        let from = self.disk.changes();
        if self.with_log(name, |log| log.expire_segments(self.now_ms).unwrap()) {
            self.checkpoint(Checkpoint::LogStartOffset);
        }
        self.with_log(name, |log| log.delete_expired_segments(self.now_ms).unwrap());
        self.note_start(name, from);
    }

    pub fn delete_records(&mut self, name: &str, offset: i64) {
        let from = self.disk.changes();
        self.with_log(name, |log| log.delete_records_before(Offset(offset)).unwrap());
        self.note_start(name, from);
    }

    fn note_start(&mut self, name: &str, from: u64) {
        let start = self.start_of(name);
        self.story.partitions.get_mut(name).unwrap().starts.push((from, start));
    }

    /// Another leader is elected, which has nothing from `offset` on: the log's end is cut off there.
    pub fn truncate(&mut self, name: &str, offset: i64) {
        let from = self.disk.changes();
        let position = self.follow(name);
        let leaders = EpochEnd { epoch: position.last_fetched_epoch, end_offset: Offset(offset) };
        self.partitions[name].truncate_diverging(&position, leaders, self.now_ms).unwrap().unwrap();
        self.note_cut(name, offset, from);
    }

    /// Another leader is elected, whose log begins at `offset`, behind the end of this one.
    pub fn truncate_fully(&mut self, name: &str, offset: i64) {
        let from = self.disk.changes();
        let position = self.follow(name);
        let start = Offset(offset);
        let offsets = LogOffsets { start, end: start, held: start, high_watermark: start };
        self.partitions[name].resume_within(&position, &offsets, self.now_ms).unwrap().unwrap();
        self.note_cut(name, 0, from);
        self.note_start(name, from);
    }

    fn note_cut(&mut self, name: &str, offset: i64, from: u64) {
        for one in &mut self.story.partitions.get_mut(name).unwrap().written {
            if one.last >= offset {
                one.cut.get_or_insert(from);
                one.removed.get_or_insert(self.disk.changes());
            }
        }
        // A producer whose batches are cut begins anew.
        let end = self.end_of(name);
        let written = &self.story.partitions[name].written;
        for ((_, id), sequence) in self.sequences.iter_mut().filter(|((of, _), _)| of == name) {
            let last =
                written.iter().filter(|one| one.cut.is_none() && one.last < end).rev().find_map(|one| {
                    let header = BatchHeader::parse(&one.bytes).unwrap();
                    (header.producer_id.0 == *id && !header.is_control()).then(|| header.last_sequence())
                });
            *sequence = last.unwrap_or(-1) + 1;
        }
    }

    /// Time passes; what waits for its removal goes.
    pub fn pass(&mut self, ms: i64) {
        self.now_ms += ms;
        self.disk.set_now_ms(self.now_ms);
        self.directories().tick(self.now_ms);
    }

    pub fn end_of(&self, name: &str) -> i64 {
        self.with_log(name, |log| log.log_end_offset().0)
    }

    pub fn start_of(&self, name: &str) -> i64 {
        self.with_log(name, |log| log.log_start_offset().0)
    }
}

/// Opens everything, as the broker does: a directory of another topic is put away.
pub fn open(
    disk: &Arc<FaultyDisk>,
    setup: Setup,
    topic_id: impl Fn(&str) -> Option<Uuid>,
) -> Result<(LogDirectories, BTreeMap<String, Log>), String> {
    let dyn_disk: Arc<dyn Disk> = Arc::<FaultyDisk>::clone(disk);
    let directories = LogDirectories::open(&dyn_disk, &setup.paths()).map_err(|error| error.to_string())?;
    let mut ids = 100;
    let new_id = || {
        ids += 1;
        Uuid([ids; 16])
    };
    directories.claim("cluster", 1, new_id).map_err(|error| error.to_string())?;
    let failed = |error: StorageError| error.to_string();
    let mut logs = BTreeMap::new();
    for planned in directories.plan(NOW).map_err(failed)? {
        let name = planned.partition().to_string();
        let expected = topic_id(&name);
        let found = planned.topic_id().map_err(failed)?;
        let is_ours = expected.is_some()
            && (found == expected || found.is_none() && planned.is_untouched().map_err(failed)?);
        if !is_ours {
            planned.rename_as_stray(Uuid(rand())).map_err(failed)?;
            continue;
        }
        let (mut log, recovered) = planned.open(setup.options, NOW).map_err(failed)?;
        RESUMED.set(RESUMED.get() + u64::from(recovered.is_from_snapshot));
        log.assign_topic_id(expected.unwrap()).map_err(failed)?;
        log.advance_high_watermark(log.log_end_offset());
        logs.insert(name, log);
    }
    Ok((directories, logs))
}

fn rand() -> [u8; 16] {
    let mut bytes = [0; 16];
    getrandom::fill(&mut bytes).unwrap();
    bytes
}
