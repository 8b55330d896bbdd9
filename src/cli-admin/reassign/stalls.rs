//! Decides from successive snapshots which moves have stalled, and whether a throttle is too low for them to end.
//!
//! Partitions take turns in a broker's fetches, and a throttle passes them in bursts. So a copy is judged by the progress
//! of its brokers, not by its own.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fmt;
use std::mem::{Discriminant, discriminant};
use std::time::Duration;

use klamm_types::{ByteSize, TopicPartition};

use super::blockers::{Blocker, awaited, blockers};
use super::snapshot::Snapshot;
use super::throttle::{FOLLOWER, LEADER, Throttles};

/// A move without progress for this long has stalled.
pub(super) const STALL_THRESHOLD: Duration = Duration::from_secs(5);
/// The same under a throttle, which by default can pause a broker for 11 seconds. Rates are measured over this time.
const WINDOW: Duration = Duration::from_secs(30);

/// A broker and a side of its throttle. The throttled partitions share its rate.
type Lane = (i32, usize);

/// The size of a replica over time.
#[derive(Default)]
struct Growth {
    last: Option<(Duration, u64)>,
    /// The increases within the window.
    steps: VecDeque<(Duration, u64)>,
}

impl Growth {
    /// Returns whether the size has changed.
    fn observe(&mut self, now: Duration, bytes: Option<u64>) -> bool {
        self.steps.retain(|(at, _)| now.saturating_sub(*at) < WINDOW);
        let Some(bytes) = bytes else { return false };
        let Some((then, before)) = self.last.replace((now, bytes)) else { return bytes > 0 };
        // What has grown during an outage would inflate the rate.
        if bytes > before && now.saturating_sub(then) < WINDOW / 2 {
            self.steps.push_back((now, bytes - before));
        }
        bytes != before
    }

    fn bytes_per_second(&self) -> u64 {
        self.steps.iter().map(|(_, bytes)| bytes).sum::<u64>() / WINDOW.as_secs()
    }
}

#[derive(Default)]
struct Move {
    first_seen: Duration,
    progressed: Duration,
    leader: Option<i32>,
    inflow: Growth,
    /// The awaited replicas that are not in sync, by broker.
    copies: BTreeMap<i32, Growth>,
    /// The kinds of blockers that were reported since its last progress.
    reported: Vec<Discriminant<Blocker>>,
}

impl Move {
    /// Returns the brokers whose copies have grown, or have joined the ISR.
    fn observe(&mut self, now: Duration, snapshot: &Snapshot, partition: &TopicPartition) -> Vec<i32> {
        let leader = snapshot.leader(partition);
        if leader != self.leader {
            (self.leader, self.inflow) = (leader, Growth::default());
        }
        self.inflow.observe(now, leader.and_then(|leader| snapshot.sizes.of(partition, leader)));
        let in_sync = snapshot.in_sync(partition);
        let mut behind = Vec::new();
        if let Some(ongoing) = snapshot.ongoing.get(partition) {
            behind.extend(awaited(&ongoing.before(), &ongoing.target()).filter(|id| !in_sync.contains(id)));
        }
        let mut advanced = Vec::from_iter(self.copies.keys().copied().filter(|id| !behind.contains(id)));
        self.copies.retain(|id, _| behind.contains(id));
        for broker in behind {
            if self.copies.entry(broker).or_default().observe(now, snapshot.sizes.of(partition, broker)) {
                advanced.push(broker);
            }
        }
        if !advanced.is_empty() {
            self.progressed = now;
            self.reported.clear();
        }
        advanced
    }

    fn lanes(&self, target: i32) -> impl Iterator<Item = Lane> + use<> {
        [(target, FOLLOWER)].into_iter().chain(self.leader.map(|leader| (leader, LEADER)))
    }
}

/// The throttled traffic of one lane, in bytes per second.
#[derive(Default)]
struct Traffic {
    rate: u64,
    /// How fast the leaders of its copies grow.
    written: u64,
    copied: u64,
    /// What the throttle must pass for new records alone. A leader also counts what it sends to its in-sync followers.
    needed: u64,
    is_measured: bool,
}

impl Traffic {
    /// The remainder can also grow for other reasons, so the writes must use about all of the rate.
    fn exceeds_throttle(&self) -> bool {
        self.is_measured && self.written > self.copied && self.needed >= self.rate - self.rate / 10
    }
}

/// A throttle that leaves no room to catch up.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct LowThrottle {
    broker: i32,
    rate: u64,
    needed: u64,
}

impl fmt::Display for LowThrottle {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the throttle of {}/s is too low for the move to end: new records alone need {}/s of it on broker {}, and the \
             bytes left to copy have grown for {} seconds. Run the same command again with a higher --throttle",
            ByteSize(self.rate),
            ByteSize(self.needed),
            self.broker,
            WINDOW.as_secs()
        )
    }
}

/// What has not been reported before.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Findings {
    pub(super) stalled: Vec<(TopicPartition, Vec<Blocker>)>,
    pub(super) low_throttle: Option<LowThrottle>,
}

#[derive(Default)]
pub(super) struct Stalls {
    moves: BTreeMap<TopicPartition, Move>,
    /// When a copy last made progress through each lane.
    progressed: BTreeMap<Lane, Duration>,
    /// The rates that were reported as too low.
    low_rates: BTreeSet<u64>,
}

impl Stalls {
    /// Takes the next snapshot of the `watched` moves.
    pub(super) fn observe<'a>(
        &mut self,
        now: Duration,
        snapshot: &Snapshot,
        watched: impl IntoIterator<Item = &'a TopicPartition>,
        throttles: &Throttles,
    ) -> Findings {
        for partition in watched {
            let new = || Move { first_seen: now, progressed: now, ..Move::default() };
            self.moves.entry(partition.clone()).or_insert_with(new);
        }
        for (partition, one) in &mut self.moves {
            // The leader of a completed move may already be its new replica.
            let earlier_leader = one.leader;
            for target in one.observe(now, snapshot, partition) {
                let source = earlier_leader.map(|leader| (leader, LEADER));
                self.progressed
                    .extend([(target, FOLLOWER)].into_iter().chain(source).map(|lane| (lane, now)));
            }
        }
        self.moves.retain(|partition, _| snapshot.ongoing.contains_key(partition));
        let blocked =
            Vec::from_iter(self.moves.keys().map(|it| (it.clone(), blockers(snapshot, it, throttles))));
        let mut overloaded = self.traffic(now, snapshot, &blocked, throttles);
        overloaded.retain(|_, traffic| traffic.exceeds_throttle());
        let mut findings = Findings::default();
        let unreported = overloaded.iter().filter(|(_, traffic)| !self.low_rates.contains(&traffic.rate));
        if let Some((&(broker, _), traffic)) = unreported.max_by_key(|(_, traffic)| traffic.needed) {
            self.low_rates.insert(traffic.rate);
            findings.low_throttle = Some(LowThrottle { broker, rate: traffic.rate, needed: traffic.needed });
        }
        for (partition, mut blockers) in blocked {
            let Some(one) = self.moves.get_mut(&partition) else { continue };
            blockers.retain(|blocker| has_stalled(now, one, blocker, &self.progressed, &overloaded));
            if blockers.iter().any(|blocker| !one.reported.contains(&discriminant(blocker))) {
                one.reported.extend(blockers.iter().map(discriminant));
                findings.stalled.push((partition, blockers));
            }
        }
        findings
    }

    /// For a move that another one has replaced. A completed move is forgotten by itself.
    pub(super) fn forget(&mut self, partition: &TopicPartition) {
        self.moves.remove(partition);
    }

    fn traffic(
        &self,
        now: Duration,
        snapshot: &Snapshot,
        blocked: &[(TopicPartition, Vec<Blocker>)],
        throttles: &Throttles,
    ) -> BTreeMap<Lane, Traffic> {
        let mut lanes = BTreeMap::<Lane, Traffic>::new();
        for (partition, blockers) in blocked {
            let Some(one) = self.moves.get(partition) else { continue };
            let written = one.inflow.bytes_per_second();
            let mut uncounted_followers = snapshot.in_sync(partition).len().saturating_sub(1) as u64;
            for (target, _) in blockers.iter().filter_map(Blocker::catching_up) {
                for lane @ (broker, side) in one.lanes(target) {
                    let Some(rate) = throttles.rate_of(partition, side, broker) else { continue };
                    let traffic = lanes.entry(lane).or_default();
                    traffic.rate = rate;
                    traffic.written += written;
                    traffic.copied += one.copies.get(&target).map_or(0, Growth::bytes_per_second);
                    traffic.needed += written;
                    if side == LEADER {
                        traffic.needed += written * std::mem::take(&mut uncounted_followers);
                    }
                    traffic.is_measured |= now.saturating_sub(one.first_seen) >= WINDOW;
                }
            }
        }
        lanes
    }
}

/// Whether `blocker` has held up the move for longer than its turn or its throttle explains.
fn has_stalled(
    now: Duration,
    one: &Move,
    blocker: &Blocker,
    progressed: &BTreeMap<Lane, Duration>,
    overloaded: &BTreeMap<Lane, Traffic>,
) -> bool {
    let idle = now.saturating_sub(one.progressed);
    let idle_with = |lane: Lane| progressed.get(&lane).map_or(idle, |at| idle.min(now.saturating_sub(*at)));
    match blocker.catching_up() {
        None => idle >= STALL_THRESHOLD,
        Some((target, None)) => idle_with((target, FOLLOWER)) >= STALL_THRESHOLD,
        Some((target, Some(_))) => {
            one.lanes(target).all(|lane| idle_with(lane) >= WINDOW && !overloaded.contains_key(&lane))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::blockers::{advice, summarize};
    use super::super::snapshot::Sizes;
    use super::*;
    use crate::disks::Disk;
    use crate::disks::tests::{MIB, disk};

    const KIB: u64 = 1 << 10;

    /// Polls every second for five minutes, after `step` has changed the cluster. The leaders begin with 100 MiB. Returns the
    /// messages with their seconds.
    fn messages(
        moves: &[(&[i32], i32)],
        rate: Option<u64>,
        step: impl Fn(u64, &mut Snapshot),
    ) -> Vec<(u64, String)> {
        let mut snapshot = Snapshot::of_moves(moves);
        (0..).zip(moves).for_each(|(index, (sources, _))| snapshot.grow(index, sources[0], 100 * MIB));
        let throttles = rate.map(Throttles::everywhere).unwrap_or_default();
        let (mut stalls, mut said) = (Stalls::default(), Vec::new());
        for second in 0..300 {
            step(second, &mut snapshot);
            let now = Duration::from_secs(1_000 + second);
            let findings = stalls.observe(now, &snapshot, snapshot.ongoing.keys(), &throttles);
            let mut words = Vec::from_iter(findings.low_throttle.map(|it| it.to_string()));
            words.extend(
                findings.stalled.iter().map(|(it, blockers)| format!("{it}: {}", summarize(blockers))),
            );
            words.extend(advice(&snapshot, &findings.stalled));
            if !words.is_empty() {
                said.push((second, words.join("\n")));
            }
        }
        said
    }

    /// Checks that one poll has said something, and that only a corrupt leader is called so.
    #[track_caller]
    fn assert_said_once(said: &[(u64, String)], second: u64, words: &[&str]) {
        let [(at, text)] = said else { panic!("{said:?}") };
        assert!(*at == second && words.iter().all(|it| text.contains(it)), "{said:?}");
        assert_eq!(text.contains("corrupt"), words.contains(&"corrupt"), "{text}");
    }

    /// A throttle passes one fetch every 11 seconds.
    fn burst(second: u64) -> u64 {
        if second.is_multiple_of(11) { MIB } else { 0 }
    }

    #[test]
    fn partitions_that_take_turns_have_not_stalled() {
        let moves = [(&[1][..], 2); 3];
        assert_eq!(messages(&moves, Some(100 * KIB), |second, it| it.grow(0, 2, burst(second))), []);
        assert_eq!(messages(&moves, None, |_, it| it.grow(0, 2, KIB)), []);
    }

    #[test]
    fn a_broker_that_waits_for_its_leaders_throttle_has_not_stalled() {
        let moves = [(&[1][..], 2), (&[1], 3)];
        assert_eq!(messages(&moves, Some(100 * KIB), |second, it| it.grow(0, 2, burst(second))), []);
    }

    #[test]
    fn a_move_that_completes_between_two_polls_is_progress_for_its_brokers() {
        let said = messages(&[(&[1][..], 2); 20], Some(MIB), |second, it| {
            it.ongoing.retain(|partition, _| u64::try_from(partition.partition).unwrap() >= second / 20);
        });
        assert_eq!(said, []);
    }

    #[test]
    fn writes_below_the_throttle_get_no_warning_although_bursts_let_the_remainder_grow() {
        let said = messages(&[(&[1], 2)], Some(95 * KIB), |second, it| {
            it.grow(0, 1, 80 * KIB);
            it.grow(0, 2, burst(second));
        });
        assert_eq!(said, []);
    }

    #[test]
    fn a_throttle_below_the_inflow_is_named_once() {
        let said = messages(&[(&[1], 2)], Some(100 * KIB), |second, it| {
            it.grow(0, 1, 400 * KIB);
            it.grow(0, 2, burst(second));
        });
        assert_said_once(&said, 30, &["100KiB/s is too low", "need 400KiB/s", "--throttle"]);
    }

    #[test]
    fn a_throttle_that_the_in_sync_followers_use_up_is_too_low() {
        let said = messages(&[(&[1, 2, 3], 4)], Some(100 * KIB), |_, it| it.grow(0, 1, 60 * KIB));
        assert_said_once(&said, 30, &["need 180KiB/s of it on broker 1"]);
    }

    #[test]
    fn a_stall_without_another_cause_suggests_corruption_and_later_under_a_throttle() {
        for (rate, second) in [(None, 5), (Some(MIB), 30)] {
            let said = messages(&[(&[1], 2)], rate, |_, it| it.grow(0, 1, 10 * KIB));
            assert_said_once(&said, second, &["broker 2 lacks", "corrupt", "klamm verify t:0"]);
        }
    }

    #[test]
    fn a_stalled_move_is_reported_while_other_brokers_copy() {
        let said = messages(&[(&[1], 2), (&[3], 4)], Some(MIB), |_, it| it.grow(1, 4, KIB));
        assert_said_once(&said, 30, &["t-0: broker 2 lacks", "corrupt"]);
    }

    #[test]
    fn a_full_disk_is_named_instead_of_the_throttle_or_the_leader() {
        for rate in [None, Some(100 * KIB)] {
            let said = messages(&[(&[1], 2)], rate, |_, it| {
                it.grow(0, 1, 400 * KIB);
                it.sizes.disks.insert(2, vec![disk(0), disk(1_000)]);
            });
            assert_said_once(
                &said,
                5,
                &["its disk is full", "broker 2 has no room", "klamm reassign cancel"],
            );
        }
        assert!(Blocker::FullDisk { broker: 2, left_bytes: 1 }.needs_intervention());
    }

    #[test]
    fn a_failed_directory_holds_up_only_the_replicas_without_a_size() {
        let fail = |it: &mut Snapshot| {
            it.sizes.errors.insert(2, "log directory /e: offline".to_owned());
            it.sizes.disks.insert(2, vec![disk(1_000), Disk::new("/e".to_owned(), true, false, None)]);
        };
        let said = messages(&[(&[1], 2)], Some(100 * KIB), |second, it| {
            fail(it);
            it.grow(0, 2, burst(second));
        });
        assert_eq!(said, []);
        let said = messages(&[(&[1], 2)], None, |_, it| {
            it.sizes = Sizes::default();
            fail(it);
        });
        assert_said_once(&said, 5, &["a disk of broker 2 is full or has failed"]);
    }
}
