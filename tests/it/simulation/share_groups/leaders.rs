//! The leaders of partitions, which drive their share partitions as `server/share` does.

use std::collections::BTreeSet;

use klamm_coordinator::Now;
use klamm_coordinator::share::state::{Operation, Request, Response, State, StateError};
use klamm_coordinator::share::{
    AcknowledgeType, Acknowledgement, AcquireRequest, Progress, ShareContext, SharePartition,
};
use klamm_protocol::ErrorCode;
use klamm_test_support::simulation::{self, count, count_if};

use super::consumers::name_of;
use super::flaw::Flaw;
use super::judge::{Fate, Locks};
use super::log::Reading;
use super::world::{Event, PATIENCE_MS, World, key_of};

/// One partition's leader in one epoch.
#[derive(Default)]
pub struct Leader {
    partition: usize,
    pub is_alive: bool,
    /// How far its wall clock is behind.
    behind_ms: i64,
    share: Option<SharePartition>,
    locks: Locks,
    sessions: BTreeSet<usize>,
    /// The share coordinator has taken the last write, and no member has come since.
    is_confirmed: bool,
    sequence: i64,
    /// While the read or write with that sequence is under way: the confirmations that wait for it.
    under_way: Option<Vec<Event>>,
    /// Those that wait for the next write.
    receipts: Vec<Event>,
    is_writing_dead_letters: bool,
    /// Until when a fetch that found nothing would sleep, by the wall clock.
    asleep_until_ms: i64,
}

impl World {
    pub fn elect_leader(&mut self, partition: usize) {
        let epoch = self.leaders.len();
        let behind_ms = if self.random.one_in(4) { self.random.below(200) as i64 } else { 0 };
        self.leaders.push(Leader { partition, is_alive: true, behind_ms, ..Leader::default() });
        let deposed = std::mem::replace(&mut self.partitions[partition].leader, epoch);
        if deposed != epoch && self.leaders[deposed].partition == partition {
            count("deposed leaders");
            let lingers_ms = if self.random.one_in(2) { 250 } else { 1 };
            self.within(lingers_ms, move |world| world.end_leader(deposed));
        }
    }

    fn end_leader(&mut self, epoch: usize) {
        self.leaders[epoch] = Leader { partition: self.leaders[epoch].partition, ..Leader::default() };
    }

    /// Who leads the same partition now.
    pub fn successor_of(&self, epoch: usize) -> usize {
        self.partitions[self.leaders[epoch].partition].leader
    }

    pub fn wake_fetches(&mut self) {
        self.leaders.iter_mut().for_each(|leader| leader.asleep_until_ms = 0);
    }

    fn fate(&mut self, epoch: usize, offset: i64) -> &mut Fate {
        self.partitions[self.leaders[epoch].partition].fates.entry(offset).or_default()
    }

    fn lock_end_ms(&self) -> i64 {
        self.now.timer_ms + i64::from(self.delivery.lock_duration_ms)
    }

    /// Has a leader's share partition take a step, if it has one.
    fn step<T>(
        &mut self,
        epoch: usize,
        step: impl FnOnce(&mut SharePartition, ShareContext<'_>, Reading<'_>) -> T,
    ) -> Option<T> {
        let ahead_ms = if self.has(Flaw::RoundsTimeUp) { (-self.now.wall_ms).rem_euclid(10) } else { 0 };
        let leader = &mut self.leaders[epoch];
        let now = Now { wall_ms: self.now.wall_ms - leader.behind_ms + ahead_ms, ..self.now };
        let terms = ShareContext { now, settings: &self.delivery, delays: self.delays };
        let reading =
            Reading { log: &self.partitions[leader.partition].log, room: 0, reads: 0, sent: Vec::new() };
        Some(step(leader.share.as_mut()?, terms, reading))
    }

    /// Does what the leader has to do unasked.
    fn keep(&mut self, epoch: usize) {
        let leader = &self.leaders[epoch];
        if !leader.is_alive || leader.under_way.is_some() {
            return;
        }
        let Some(has_expired) = self.step(epoch, |share, terms, _| share.expire_locks(terms)) else {
            return self.persist(epoch, Operation::Read, Progress::default());
        };
        count_if("expired locks", has_expired);
        self.write_dead_letters(epoch);
        if let Some(progress) = self.leaders[epoch].share.as_mut().and_then(SharePartition::begin_write) {
            self.persist(epoch, Operation::Write, progress);
        }
    }

    fn persist(&mut self, epoch: usize, operation: Operation, progress: Progress) {
        let leader = &mut self.leaders[epoch];
        leader.sequence += 1;
        leader.under_way = Some(std::mem::take(&mut leader.receipts));
        let key = key_of(leader.partition);
        let sequence = leader.sequence;
        let state = State { leader_epoch: epoch as i32, sequence: Some(sequence), progress };
        self.call_states(Request { operation, key, state }, move |world, response| {
            world.persisted(epoch, sequence, response);
        });
        let silence = Err(StateError::Code(ErrorCode::CoordinatorNotAvailable));
        self.after(PATIENCE_MS, move |world| world.persisted(epoch, sequence, silence));
    }

    fn persisted(&mut self, epoch: usize, sequence: i64, response: Response) {
        let is_stored = response.is_ok() || self.has(Flaw::ForgetsFailedWrites);
        let leader = &mut self.leaders[epoch];
        let Some(receipts) = leader.under_way.take_if(|_| leader.sequence == sequence) else { return };
        leader.is_confirmed = is_stored;
        leader.asleep_until_ms = 0;
        leader.share.iter_mut().for_each(|share| share.end_write(is_stored));
        match response.map_err(StateError::code) {
            Ok(state) if leader.share.is_none() => self.resume(epoch, state),
            Ok(_) => receipts.into_iter().for_each(|confirm| confirm(self)),
            Err(ErrorCode::CoordinatorNotAvailable) => {}
            Err(ErrorCode::FencedLeaderEpoch) => {
                count("fenced leaders");
                self.end_leader(epoch);
            }
            Err(_) => (leader.share, leader.locks, leader.receipts) = Default::default(),
        }
        self.keep(epoch);
    }

    fn resume(&mut self, epoch: usize, State { sequence, mut progress, .. }: State) {
        count_if("leaders that found a delay mark", progress.delay.is_some());
        if self.has(Flaw::ForgetsCounts) {
            progress.batches.iter_mut().for_each(|batch| batch.delivery_count = 0);
        }
        if self.has(Flaw::ForgetsWaiting) {
            progress.delay.iter_mut().for_each(|mark| mark.first_waiting = mark.scanned_to);
        }
        let leader = &mut self.leaders[epoch];
        leader.sequence = leader.sequence.max(sequence.unwrap_or(0));
        leader.is_confirmed = progress.start_offset >= 0;
        progress.start_offset = progress.start_offset.max(0);
        let share = leader.share.insert(SharePartition::resume(&progress, &self.delivery));
        if !leader.is_confirmed {
            share.want_write();
        }
    }

    fn write_dead_letters(&mut self, epoch: usize) {
        let leader = &mut self.leaders[epoch];
        let letters = leader.share.as_ref().map(SharePartition::dead_letters).unwrap_or_default();
        if letters.is_empty() || std::mem::replace(&mut leader.is_writing_dead_letters, true) {
            return;
        }
        self.within(30, move |world| {
            let is_written = !world.fails("failed dead letters", 5);
            let limit = world.delivery.delivery_count_limit;
            for offset in letters.iter().flat_map(|letters| letters.offsets.clone()).filter(|_| is_written) {
                world.fate(epoch, offset).dead_letter(offset, epoch as i32, limit);
                count("dead letters");
            }
            if is_written || world.has(Flaw::ArchivesWithoutLetter) {
                world.step(epoch, |share, _, _| {
                    letters.iter().for_each(|letters| share.archive(&letters.offsets));
                });
            }
            world.leaders[epoch].is_writing_dead_letters = false;
            world.keep(epoch);
        });
    }

    /// A ShareFetch has arrived. Returns the offsets that the consumer gets.
    pub fn fetch(&mut self, epoch: usize, consumer: usize) -> Vec<i64> {
        if self.leaders[epoch].sessions.insert(consumer) && !self.has(Flaw::TrustsItsState) {
            self.step(epoch, |share, _, _| share.want_write());
            self.leaders[epoch].is_confirmed = false;
        }
        let offsets = if self.leaders[epoch].is_confirmed { self.acquire(epoch, consumer) } else { None };
        self.keep(epoch);
        offsets.unwrap_or_default()
    }

    fn acquire(&mut self, epoch: usize, consumer: usize) -> Option<Vec<i64>> {
        let records_max = 1 + self.random.below(16) as i64;
        let is_strict = self.random.one_in(2);
        let expected =
            AcquireRequest { member: &name_of(consumer).into(), records_max, batch_size: 4, is_strict };
        let room = 1 + self.random.below(8);
        let is_readable = !self.fails("failing reads", 20);
        let reads = if is_readable { usize::MAX } else { self.random.below(6) };
        let (was_written, acquisition, sent) = self.step(epoch, |share, terms, reading| {
            let mut reading = Reading { room, reads, ..reading };
            (share.is_written(), share.acquire(&mut reading, expected, terms), reading.sent)
        })?;
        let leader = &mut self.leaders[epoch];
        let now_ms = self.now.wall_ms;
        if sent.is_empty() && is_readable {
            leader.asleep_until_ms = now_ms.saturating_add(acquisition.again_after_ms.unwrap_or(i64::MAX));
        }
        assert!(
            sent.is_empty() || !was_written || leader.asleep_until_ms <= now_ms,
            "nothing wakes a fetch for {sent:?}"
        );
        assert!(!is_strict || sent.len() as i64 <= records_max, "{sent:?} are more than {records_max}");
        let mut acquired = Vec::new();
        for records in acquisition.records {
            for offset in records.first..=records.last {
                self.judge_delivery(epoch, consumer, offset, records.delivery_count);
                acquired.push(offset);
            }
        }
        assert_eq!(acquired, sent, "what is acquired is not what is sent");
        Some(sent)
    }

    fn judge_delivery(&mut self, epoch: usize, consumer: usize, offset: i64, count: i16) {
        let partition = &self.partitions[self.leaders[epoch].partition];
        let record = partition.log.records.get(&offset).filter(|_| offset >= partition.reset_to);
        let time =
            record.unwrap_or_else(|| panic!("offset {offset} is not for the group")).filter(|_| self.delays);
        assert!(time <= Some(self.now.wall_ms), "offset {offset} is handed out before its time");
        let is_deposed = partition.leader != epoch;
        let limit = self.delivery.delivery_count_limit;
        let holder = (consumer, self.lock_end_ms());
        self.leaders[epoch].locks.handed_out(offset, count, holder, self.now.timer_ms);
        self.fate(epoch, offset).handed_out(offset, count, (epoch as i32, is_deposed), limit);
        count_if("delayed records", time.is_some());
        count_if("last deliveries", count == limit);
    }

    /// A ShareAcknowledge has arrived.
    pub fn acknowledge(&mut self, epoch: usize, consumer: usize, message: &[(i64, AcknowledgeType)]) {
        let ranges = message.chunk_by(|one, next| (one.0 + 1, one.1) == *next);
        let ranges = ranges.map(|same| Acknowledgement {
            first: same[0].0,
            last: same[same.len() - 1].0,
            verdict: same[0].1,
        });
        let ranges: Vec<_> = ranges
            .filter(|it| it.verdict != AcknowledgeType::Renew || !self.has(Flaw::IgnoresRenewals))
            .collect();
        let outcome = self.step(epoch, |share, terms, _| {
            (share.start_offset(), share.acknowledge(&name_of(consumer), &ranges, terms), share.is_written())
        });
        let Some((start, outcome, is_written)) = outcome else { return };
        if let Err(error) = outcome {
            let holder = |offset| self.leaders[epoch].locks.holder(offset, self.now.timer_ms);
            return assert!(
                message.iter().any(|it| holder(it.0) != Some(consumer)),
                "a holder is refused: {error}"
            );
        }
        let holder = (consumer, self.lock_end_ms());
        for &(offset, verdict) in message {
            // Below the start offset a leader says yes to anything, as in Kafka.
            let mut count = None;
            if offset >= start {
                count = self.leaders[epoch].locks.taken(offset, verdict, holder);
                assert!(
                    count.is_some(),
                    "a verdict on offset {offset} is taken from somebody who does not hold it"
                );
                self.fate(epoch, offset).taken(verdict);
            }
            let confirm = move |world: &mut Self| {
                world.fate(epoch, offset).confirmed(offset, verdict, count, epoch as i32);
                simulation::count(if verdict == AcknowledgeType::Renew {
                    "renewals"
                } else {
                    "confirmed acknowledgements"
                });
            };
            if is_written || self.has(Flaw::ConfirmsBeforeWriting) {
                confirm(self);
            } else {
                self.step(epoch, |share, _, _| share.want_write());
                self.leaders[epoch].receipts.push(Box::new(confirm));
            }
        }
        self.keep(epoch);
    }

    /// The leaders see that a consumer's connections are closed.
    pub fn end_sessions(&mut self, consumer: usize) {
        for epoch in 0..self.leaders.len() {
            if self.leaders[epoch].sessions.remove(&consumer) {
                self.step(epoch, |share, terms, _| share.release_member(&name_of(consumer), terms));
                self.leaders[epoch].locks.session_ended(consumer);
                self.keep(epoch);
            }
        }
    }
}
