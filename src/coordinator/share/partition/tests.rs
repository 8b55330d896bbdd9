//! Tests a share partition under one leader, with the test acting as the log and the share coordinator.

use std::collections::BTreeMap;

use klamm_config::GroupSettings;

use super::*;
use crate::share::Progress;

/// Batches of ten records.
#[derive(Default)]
struct TestLog {
    start: i64,
    end: i64,
    times: BTreeMap<i64, i64>,
}

impl ShareLog for TestLog {
    fn start_offset(&self) -> i64 {
        self.start
    }

    fn batch(&mut self, offset: i64) -> Option<LogBatch> {
        let first = offset / 10 * 10;
        (offset < self.end).then_some(LogBatch { first, last: first + 9, size: 100, is_skipped: false })
    }

    fn times(&mut self, batch: LogBatch) -> Option<Vec<DelayedRecord>> {
        let times = self.times.range(batch.first..=batch.last);
        Some(times.map(|(&offset, &not_before_ms)| DelayedRecord { not_before_ms, offset }).collect())
    }

    fn send(&mut self, _: LogBatch, _: &[Acquired]) -> bool {
        true
    }
}

struct Leader {
    share: SharePartition,
    log: TestLog,
    settings: DeliverySettings,
    now: Now,
    delays: bool,
}

impl Leader {
    fn of(end: i64, times: impl IntoIterator<Item = (i64, i64)>) -> Self {
        let settings = GroupSettings::default().share.delivery(&BTreeMap::new());
        let stored =
            Progress { state_epoch: 1, start_offset: 0, complete_count: 0, batches: Vec::new(), delay: None };
        let log = TestLog { start: 0, end, times: times.into_iter().collect() };
        let share = SharePartition::resume(&stored, &settings);
        Self { share, delays: !log.times.is_empty(), log, settings, now: Now { wall_ms: 0, timer_ms: 0 } }
    }

    fn acquire(&mut self, member: &str, records_max: i64) -> Vec<(i64, i64, i16)> {
        let context = ShareContext { now: self.now, settings: &self.settings, delays: self.delays };
        self.share.expire_locks(context);
        let request =
            AcquireRequest { member: &member.into(), records_max, batch_size: records_max, is_strict: true };
        loop {
            let got = self.share.acquire(&mut self.log, request, context);
            if !got.records.is_empty() || got.again_after_ms != Some(0) {
                return got.records.iter().map(|it| (it.first, it.last, it.delivery_count)).collect();
            }
        }
    }

    fn acknowledge(
        &mut self,
        member: &str,
        first: i64,
        last: i64,
        verdict: AcknowledgeType,
    ) -> Result<(), AcknowledgeError> {
        let context = ShareContext { now: self.now, settings: &self.settings, delays: self.delays };
        self.share.acknowledge(member, &[Acknowledgement { first, last, verdict }], context)
    }

    /// Accepts all records that can be acquired now, and returns their number.
    fn drain(&mut self) -> i64 {
        let mut count = 0;
        while let acquired @ [_, ..] = &self.acquire("a", 500)[..] {
            for &(first, last, _) in acquired {
                self.acknowledge("a", first, last, AcknowledgeType::Accept).unwrap();
                count += last - first + 1;
            }
            self.write();
        }
        count
    }

    fn in_flight(&self) -> InFlight {
        self.share.in_flight(ShareContext { now: self.now, settings: &self.settings, delays: self.delays })
    }

    fn write(&mut self) -> Progress {
        self.share.want_write();
        let progress = self.share.begin_write().unwrap();
        self.share.end_write(true);
        progress
    }
}

#[test]
fn a_lock_expires_unless_renewed_and_a_late_acknowledgement_is_rejected() {
    let mut leader = Leader::of(10, []);
    assert_eq!(leader.acquire("a", 10), [(0, 9, 1)]);
    leader.now.timer_ms = 29_999;
    assert_eq!(leader.acquire("b", 10), []);
    leader.acknowledge("a", 0, 3, AcknowledgeType::Renew).unwrap();
    leader.now.timer_ms = 30_000;
    assert_eq!(leader.acquire("b", 10), [(4, 9, 2)]);
    assert_eq!(leader.acknowledge("a", 0, 9, AcknowledgeType::Accept), Err(AcknowledgeError::NotHeld(4)));
    leader.acknowledge("a", 0, 3, AcknowledgeType::Accept).unwrap();
    assert_eq!(leader.share.start_offset(), 4);
}

#[test]
fn one_unfinished_record_holds_the_window_at_the_limit_of_locks() {
    let mut leader = Leader::of(5000, []);
    assert_eq!(leader.acquire("slow", 1), [(0, 0, 1)]);
    assert_eq!((leader.drain(), leader.write().complete_count), (1999, 1999));
    leader.acknowledge("slow", 0, 0, AcknowledgeType::Reject).unwrap();
    assert_eq!(leader.drain(), 3000);
}

#[test]
fn a_poison_record_does_not_archive_its_neighbors() {
    let mut leader = Leader::of(10, []);
    leader.settings.dead_letter_topic = Some("dlq.jobs".to_owned());
    while let [(first, last, _), ..] = leader.acquire("a", 10)[..] {
        let verdict =
            if (first..=last).contains(&6) { AcknowledgeType::Release } else { AcknowledgeType::Accept };
        leader.acknowledge("a", first, last, verdict).unwrap();
    }
    assert_eq!(leader.share.dead_letters(), [], "not before the share coordinator knows");
    assert_eq!(leader.write().start_offset, 6);
    let letters = DeadLetters { offsets: 6..=6, delivery_count: 5, cause: Cause::DeliveryLimit };
    assert_eq!(leader.share.dead_letters(), [letters]);
    leader.share.archive(&(6..=6));
    assert_eq!(leader.write().start_offset, 10);
}

#[test]
fn delayed_records_hold_no_others_up_and_need_no_stored_batches() {
    let mut leader = Leader::of(10_000, (0..10_000).step_by(2).map(|offset| (offset, 10_000 - offset)));
    assert_eq!(leader.drain(), 5000);
    leader.now.wall_ms = 2000;
    assert_eq!(leader.drain(), 1000);
    let stored = leader.write();
    assert_eq!((stored.start_offset, stored.complete_count, stored.batches.len()), (0, 6000, 0));

    leader.share = SharePartition::resume(&stored, &leader.settings);
    assert_eq!(leader.in_flight().first_due_offset, 0, "any may be due");
    assert_eq!((leader.drain(), leader.in_flight().delayed), (0, 4000));
    assert_eq!(leader.in_flight().first_due_offset, 10_000);
    leader.now.wall_ms = 10_000;
    assert_eq!(leader.drain(), 4000);
    let stored = leader.write();
    assert_eq!((stored.start_offset, stored.delay), (10_000, None), "the state is Kafka's own again");
}

#[test]
fn delayed_records_follow_the_log_start_and_are_released_when_delays_are_disabled() {
    let mut leader = Leader::of(30, (0..30).map(|offset| (offset, i64::MAX)));
    assert_eq!(leader.drain(), 0);
    leader.log.start = 15;
    assert_eq!((leader.drain(), leader.write().start_offset), (0, 15));
    leader.delays = false;
    assert_eq!(leader.acquire("a", 100), [(15, 29, 1)]);
}

#[test]
fn acknowledgements_at_extreme_offsets_do_not_overflow() {
    let parse = |first, last, types: &[i8]| Acknowledgement::parse([(first, last, types)].into_iter(), false);
    assert_eq!(parse(i64::MAX - 1, i64::MAX, &[1, 2]).unwrap().len(), 2);
    assert_eq!(parse(i64::MIN, i64::MAX, &[1]), Err(AcknowledgeError::OutOfOrder(i64::MIN)));
    assert_eq!(parse(0, i64::MAX, &[]), Err(AcknowledgeError::CountOfTypes(0)));
    assert_eq!(parse(0, 0, &[4]), Err(AcknowledgeError::Type(4)));
}
