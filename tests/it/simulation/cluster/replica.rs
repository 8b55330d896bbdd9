//! A replica of a partition: a log in memory with what of it is synced, and the decisions of `klamm_replication` around
//! it. Each record carries a digest of everything before it, so that two logs are compared by one number.

use std::collections::VecDeque;

use klamm_metadata::{ElectionHistory, LeaderRecoveryState, PartitionRegistration};
use klamm_protocol::log_ends::LogEnd;
use klamm_replication::divergence::{Relation, Resume, relation, resume, truncation_point};
use klamm_replication::{BrokerStatus, CommittedIsr, IsrParams, Leader, LogOffsets, ReplicaFetch};
use klamm_storage::{EpochEnd, LeaderEpochs};
use klamm_test_support::faulty_disk::Survival;
use klamm_test_support::simulation::count_if;
use klamm_types::{LeaderEpoch, Offset};

use super::files::Files;
use super::flaw::Flaw;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Record {
    pub epoch: i32,
    /// Nobody has changed it on its way.
    pub is_whole: bool,
    pub value: u64,
    /// Of this record and all before it.
    pub chain: u64,
}

pub enum Role {
    None,
    Leader(Box<Leader>),
    Follower { leader: i32, epoch: i32 },
}

/// What a follower asks.
#[derive(Clone, Copy, Debug)]
pub struct PendingFetch {
    pub partition: usize,
    /// Which topic of that name.
    pub topic: usize,
    pub fetch: ReplicaFetch,
    pub leader_epoch: i32,
    pub last_epoch: i32,
    /// How many records are taken at once.
    pub records_max: i64,
    pub life: u32,
    pub number: u64,
}

/// What a leader answers.
#[derive(Clone, Copy, Debug)]
pub enum Body {
    Records {
        from: i64,
        end: i64,
        high_watermark: i64,
        log_start: i64,
    },
    /// The records are only in the tier.
    Moved {
        local_start: i64,
    },
    Diverging(EpochEnd),
    OutOfRange {
        start: i64,
        end: i64,
    },
    Rejected,
}

pub struct Replica {
    /// Which topic of that name.
    pub topic: usize,
    /// From offset 0 on. Those before `local_start` are not on its disk, and serve only the checks.
    pub records: Vec<Record>,
    /// If it has files, they decide on its end, its epochs, and what it sends and recovers.
    pub files: Option<Box<Files>>,
    /// The last leader epoch in which it has led, or its log was a prefix of the leader's.
    pub agreed_epoch: i32,
    missed_elections: ElectionHistory,
    pub start: i64,
    pub local_start: i64,
    pub is_tiered: bool,
    /// Set while it is elected, and waits for the tier.
    pub election: Option<Box<PartitionRegistration>>,
    /// Its leader's local start offset, if it must start again from the tier.
    pub restart: Option<i64>,
    pub epochs: LeaderEpochs,
    pub flushed: usize,
    pub high_watermark: i64,
    /// The high watermark that is on disk.
    pub checkpoint: i64,
    pub leader_epoch: i32,
    pub role: Role,
    /// Where records wait that were written with acks=all, each before this offset.
    pub in_flight: VecDeque<i64>,
    /// Follower: which fetch is waited for, and whose turn it is.
    pub fetching: u64,
    pub turn: u32,
    /// Of the leader's epoch: it has looked once (the mistake that looks no more).
    has_requested: bool,
}

pub fn chain(before: u64, epoch: i32, value: u64) -> u64 {
    let mut mixed = before ^ (u64::from(epoch as u32) << 40) ^ value;
    mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    mixed ^ (mixed >> 27)
}

impl Replica {
    pub fn new(topic: usize, is_tiered: bool, files: Option<Box<Files>>) -> Self {
        Self {
            topic,
            records: Vec::new(),
            files,
            agreed_epoch: 0,
            missed_elections: ElectionHistory::default(),
            start: 0,
            local_start: 0,
            is_tiered,
            election: None,
            restart: None,
            epochs: LeaderEpochs::default(),
            flushed: 0,
            high_watermark: 0,
            checkpoint: 0,
            leader_epoch: -1,
            role: Role::None,
            in_flight: VecDeque::new(),
            fetching: 0,
            turn: 0,
            has_requested: false,
        }
    }

    pub fn end(&self) -> i64 {
        self.records.len() as i64
    }

    /// The digest of everything before `offset`.
    pub fn chain_at(&self, offset: usize) -> Option<u64> {
        match offset.checked_sub(1) {
            None => Some(0),
            Some(last) => self.records.get(last).map(|record| record.chain),
        }
    }

    pub fn offsets(&self) -> LogOffsets {
        let end = Offset(self.end());
        LogOffsets { start: Offset(self.start), end, held: end, high_watermark: Offset(self.high_watermark) }
    }

    fn assign(&mut self, epoch: i32, start: i64) {
        self.epochs.assign_if_newer(LeaderEpoch(epoch), Offset(start));
    }

    fn end_of(&self, epoch: LeaderEpoch) -> EpochEnd {
        self.epochs.end_of(epoch, Offset(self.end()))
    }

    pub fn log_end(&self) -> LogEnd {
        let epoch = self.epochs.epoch_of(Offset(self.end() - 1));
        LogEnd { epoch: epoch.map_or(-1, |epoch| epoch.0), offset: self.end(), is_whole: true }
    }

    /// Appends a producer's record.
    pub fn write(&mut self, epoch: i32, value: u64) {
        self.append(epoch, value, true);
        if let Some(files) = &mut self.files {
            files.write(self.records.last().unwrap());
        }
    }

    fn raise_high_watermark(&mut self, offset: i64) {
        self.high_watermark = offset;
        if let Some(files) = &mut self.files {
            files.log.advance_high_watermark(Offset(offset));
        }
    }

    fn append(&mut self, epoch: i32, value: u64, is_whole: bool) {
        self.assign(epoch, self.end());
        let before = self.records.last().map_or(0, |record| record.chain);
        self.records.push(Record { epoch, is_whole, value, chain: chain(before, epoch, value) });
    }

    /// Cuts the log; `Err` where that takes away what the replica knows to be committed.
    fn truncate(&mut self, end: i64) -> Result<(), String> {
        let before = self.high_watermark;
        if let Some(files) = &mut self.files {
            files.truncate(end, &self.records, self.missed_elections);
        }
        self.cut(end as usize);
        if end < before {
            return Err(format!("cuts its log at {end}, below its high watermark {before}"));
        }
        Ok(())
    }

    fn cut(&mut self, end: usize) {
        if (end as i64) < self.local_start {
            let start = end.min(self.start as usize);
            return self.restart_after(self.records[..start].to_vec(), start as i64, &[]);
        }
        self.records.truncate(end);
        let end = self.records.len() as i64;
        self.flushed = self.flushed.min(self.records.len());
        self.epochs.truncate_from_end(Offset(end));
        self.high_watermark = self.high_watermark.min(end);
        self.checkpoint = self.checkpoint.min(end);
    }

    /// Empties the log, and continues after `records`, which the tier has from `start` on.
    pub fn restart_after(&mut self, records: Vec<Record>, start: i64, epochs: &[(LeaderEpoch, Offset)]) {
        self.flushed = records.len();
        self.records = records;
        let end = self.end();
        (self.start, self.local_start, self.high_watermark, self.checkpoint) = (start, end, end, end);
        self.set_epochs(&epochs[..epochs.partition_point(|(_, offset)| offset.0 < end)]);
    }

    /// Keeps those from the log start offset on.
    fn set_epochs(&mut self, epochs: &[(LeaderEpoch, Offset)]) {
        self.epochs = LeaderEpochs::default();
        epochs.iter().for_each(|(epoch, offset)| self.assign(epoch.0, offset.0));
        self.epochs.truncate_from_start(Offset(self.start));
    }

    pub fn advance_start(&mut self, start: i64) {
        let start = start.min(self.high_watermark).min(self.flushed as i64);
        if start > self.start {
            (self.start, self.local_start) = (start, self.local_start.max(start));
            self.epochs.truncate_from_start(Offset(start));
        }
    }

    /// Takes the role that the metadata gives; `true` where it leads from here on.
    pub fn assume(
        &mut self,
        node: i32,
        partition: &PartitionRegistration,
        now_ms: i64,
        flaw: Option<Flaw>,
    ) -> Result<bool, String> {
        if partition.leader_epoch <= self.leader_epoch {
            if let Role::Leader(leader) = &mut self.role {
                leader.follow(partition, now_ms);
            }
            self.election.iter_mut().for_each(|election| **election = partition.clone());
            return Ok(false);
        }
        self.leader_epoch = partition.leader_epoch;
        self.missed_elections = partition.elections_missed_by(node);
        self.in_flight.clear();
        self.has_requested = false;
        self.turn += 1;
        self.fetching = 0;
        self.restart = None;
        let is_unclean =
            partition.leader == node && partition.leader_recovery_state == LeaderRecoveryState::Recovering;
        self.election = (is_unclean && self.is_tiered).then(|| Box::new(partition.clone()));
        if self.election.is_some() {
            self.role = Role::None;
            return Ok(false);
        }
        if partition.leader == node {
            self.lead(partition, now_ms, flaw);
            return Ok(true);
        }
        self.role = Role::Follower { leader: partition.leader, epoch: partition.leader_epoch };
        if flaw == Some(Flaw::TruncatesToHighWatermark) {
            self.truncate(self.high_watermark)?;
        }
        Ok(false)
    }

    pub fn lead(&mut self, partition: &PartitionRegistration, now_ms: i64, flaw: Option<Flaw>) {
        let start = self.end();
        if flaw != Some(Flaw::NotesNoEpochStart) {
            self.assign(partition.leader_epoch, start);
        }
        if let Some(files) = &mut self.files {
            files.log.assign_epoch_start(LeaderEpoch(partition.leader_epoch), Offset(start));
        }
        self.agreed_epoch = partition.leader_epoch;
        let leader = Leader::new(partition.leader, partition, Offset(start), now_ms);
        if leader.is_alone() {
            self.raise_high_watermark(start);
        }
        self.role = Role::Leader(Box::new(leader));
    }

    /// The epoch that a fetch says its last record is of.
    pub fn last_fetched_epoch(&self, flaw: Option<Flaw>) -> i32 {
        let is_blind = match flaw {
            Some(Flaw::TruncatesToHighWatermark) => true,
            Some(Flaw::AsksOnce) => self.has_requested,
            _ => false,
        };
        if is_blind { -1 } else { self.epochs.latest().map_or(-1, |epoch| epoch.0) }
    }

    /// Answers a follower's fetch, and counts it.
    pub fn serve(
        &mut self,
        pending: &PendingFetch,
        statuses: &dyn Fn(i32) -> Option<BrokerStatus>,
        now_ms: i64,
        flaw: Option<Flaw>,
    ) -> Body {
        let offsets = self.offsets();
        let fetch = &pending.fetch;
        let known = self.end_of(LeaderEpoch(pending.last_epoch));
        let Role::Leader(leader) = &mut self.role else { return Body::Rejected };
        let is_same_epoch = leader.epoch().0 == pending.leader_epoch;
        if pending.topic != self.topic || !(is_same_epoch || flaw == Some(Flaw::IgnoresLeaderEpochs)) {
            return Body::Rejected;
        }
        let out_of_range = Body::OutOfRange { start: self.start, end: offsets.end.0 };
        if pending.last_epoch >= 0 && flaw != Some(Flaw::IgnoresLeaderEpochs) {
            match relation((fetch.fetch_offset, LeaderEpoch(pending.last_epoch)), known, offsets.start) {
                Relation::Prefix => {}
                Relation::Diverged(end) => return Body::Diverging(end),
                Relation::OutOfRange => return out_of_range,
            }
        }
        if !(offsets.start..=offsets.end).contains(&fetch.fetch_offset) {
            return out_of_range;
        }
        if fetch.fetch_offset.0 < self.local_start {
            return Body::Moved { local_start: self.local_start };
        }
        if leader.update_follower_fetch_state(fetch, &offsets, now_ms, statuses).is_err() {
            return Body::Rejected;
        }
        let from = fetch.fetch_offset.0;
        let end = offsets.end.0.min(from + pending.records_max);
        Body::Records { from, end, high_watermark: self.high_watermark, log_start: self.start }
    }

    /// Moves the high watermark of a leader; where it was.
    pub fn advance(
        &mut self,
        terms: &IsrParams,
        statuses: &dyn Fn(i32) -> Option<BrokerStatus>,
        flaw: Option<Flaw>,
    ) -> i64 {
        let offsets = self.offsets();
        let before = self.high_watermark;
        if let Role::Leader(leader) = &self.role {
            let terms = match flaw {
                Some(Flaw::CommitsBelowMinIsr) => IsrParams { min_isr: 1, ..*terms },
                _ => *terms,
            };
            let high_watermark = match flaw {
                Some(Flaw::ShrinksAlone) => {
                    counting_the_proposal(leader, statuses).high_watermark(&offsets, &terms, statuses).0
                }
                _ => leader.high_watermark(&offsets, &terms, statuses).0,
            };
            self.raise_high_watermark(high_watermark);
        }
        before
    }

    /// Takes a response; its records are those that `leader` has now.
    pub fn take(
        &mut self,
        body: Body,
        leader: &Self,
        damaged: Option<usize>,
        flaw: Option<Flaw>,
    ) -> Result<(), String> {
        let Role::Follower { epoch, .. } = self.role else { return Ok(()) };
        match body {
            Body::Rejected => {}
            Body::Moved { local_start } => self.restart = Some(local_start),
            Body::Diverging(leaders) => {
                self.has_requested = true;
                let own = self.end_of(leaders.epoch);
                let point = truncation_point(leaders, own, Offset(self.end())).max(Offset(0));
                let point = if flaw == Some(Flaw::BeginsAnewWhenAhead) { Offset(0) } else { point };
                self.truncate(point.0)?;
            }
            Body::OutOfRange { start, end } => {
                if let Resume::TruncateTo(end) = resume(Offset(start), Offset(end), Offset(self.end())) {
                    self.truncate(end.0)?;
                }
            }
            Body::Records { from, end, high_watermark, log_start } => {
                self.has_requested = true;
                if from != self.end() {
                    return Ok(());
                }
                self.agreed_epoch = epoch;
                if let (Some(files), Some(leaders)) = (&mut self.files, &leader.files) {
                    files.fetch(leaders, end - from, epoch);
                    let fetched = from as usize..files.log.log_end_offset().0 as usize;
                    self.records.extend(leader.records.get(fetched).unwrap_or_default());
                    self.epochs = files.log.leader_epochs().clone();
                } else {
                    let range = from.min(leader.end()) as usize..end.min(leader.end()) as usize;
                    self.append_fetched(&leader.records[range], damaged, flaw);
                }
                self.raise_high_watermark(self.high_watermark.max(high_watermark.min(self.end())));
                self.advance_start(log_start);
            }
        }
        Ok(())
    }

    fn append_fetched(&mut self, sent: &[Record], damaged: Option<usize>, flaw: Option<Flaw>) {
        for (at, record) in sent.iter().enumerate() {
            let is_whole = record.is_whole && damaged != Some(at);
            count_if("corrupt fetches", !is_whole);
            let is_good = is_whole && record.epoch <= self.leader_epoch;
            if !is_good && flaw != Some(Flaw::StoresWhatComes) {
                break;
            }
            self.append(record.epoch, if is_whole { record.value } else { u64::MAX }, is_whole);
        }
    }

    /// After [`Self::stop`], continues with what recovery makes of its files.
    pub fn recover_files(&mut self, survival: Survival) -> Result<(), String> {
        let Some(files) = self.files.take() else { return Ok(()) };
        let mut files = files.reopen(survival);
        self.records = files.recovered_records(std::mem::take(&mut self.records))?;
        self.epochs = files.log.leader_epochs().clone();
        self.high_watermark = files.log.high_watermark().0;
        self.flushed = files.log.flushed_offset().0 as usize;
        self.files = Some(Box::new(files));
        Ok(())
    }

    /// The process is gone. `keep` records of the log are left, all of them where only the process ended.
    pub fn stop(&mut self, keep: usize, is_clean: bool, flaw: Option<Flaw>) {
        let is_torn = keep < self.records.len();
        if is_clean {
            self.flushed = self.records.len();
            self.checkpoint = self.high_watermark;
            if let Some(files) = &mut self.files {
                files.log.flush().unwrap();
            }
        }
        self.cut(keep);
        self.high_watermark = self.checkpoint.max(self.local_start);
        (self.role, self.election) = (Role::None, None);
        self.leader_epoch = -1;
        self.in_flight.clear();
        self.fetching = 0;
        self.turn += 1;
        if is_torn {
            // What is in the batches is known again; an epoch in which nothing was written is not.
            self.epochs = LeaderEpochs::default();
            if flaw != Some(Flaw::LosesEpochs) {
                for offset in self.start as usize..self.records.len() {
                    self.assign(self.records[offset].epoch, offset as i64);
                }
            }
        }
    }
}

/// A leader that takes its proposal for decided.
fn counting_the_proposal(leader: &Leader, statuses: &dyn Fn(i32) -> Option<BrokerStatus>) -> Leader {
    let mut decided = leader.clone();
    if let Some(proposal) = leader.proposal(statuses) {
        decided.on_isr_committed(CommittedIsr {
            leader_epoch: leader.epoch(),
            partition_epoch: leader.partition_epoch(),
            isr: proposal.isr.iter().map(|(id, _)| *id).collect(),
        });
    }
    decided
}
