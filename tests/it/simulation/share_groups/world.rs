//! The world: time, the network, what goes wrong, and the course of a run.

use std::collections::BTreeMap;
use std::sync::{Arc, LazyLock};

use klamm_config::{BrokerConfig, DeliverySettings, GroupSettings, Layers};
use klamm_coordinator::Now;
use klamm_coordinator::share::{Progress, ShareKey};
use klamm_metadata::Image;
use klamm_test_support::simulation::{count, count_if};
use klamm_types::Uuid;

use super::consumers::Consumer;
use super::coordinators::Coordinators;
use super::flaw::Flaw;
use super::judge::Fate;
use super::leaders::Leader;
use super::log::{FAR_MS, Log};
use crate::simulation::transactions::image;
use crate::support::random::Random;

pub const GROUP: &str = "workers";
pub const TOPIC: &str = "jobs";
pub const PARTITIONS: usize = 2;
/// How long anybody waits for a response.
pub const PATIENCE_MS: i64 = 60;
const TROUBLE_MS: i64 = 3_000;
/// How long the group may take to finish once nothing goes wrong.
const CALM_MS_MAX: i64 = 60_000;

pub static SETTINGS: LazyLock<GroupSettings> = LazyLock::new(|| {
    let flags = [
        ("group.share.min.heartbeat.interval.ms", "100"),
        ("group.share.heartbeat.interval.ms", "100"),
        ("group.share.min.session.timeout.ms", "350"),
        ("group.share.session.timeout.ms", "350"),
        ("group.share.assignment.interval.ms", "50"),
        ("share.coordinator.snapshot.update.records.per.snapshot", "6"),
        ("share.coordinator.cold.partition.snapshot.interval.ms", "150"),
    ];
    let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
    BrokerConfig::load(Layers { flags, ..Layers::default() }).unwrap().0.groups
});

pub type Event = Box<dyn FnOnce(&mut World)>;

/// A partition of the topic.
#[derive(Default)]
pub struct Partition {
    pub log: Log,
    /// The newest of [`World::leaders`] that is this partition's.
    pub leader: usize,
    /// The offset that the group was last reset to.
    pub reset_to: i64,
    /// Since then, by offset.
    pub fates: BTreeMap<i64, Fate>,
}

pub struct World {
    pub random: Random,
    flaw: Option<Flaw>,
    pub now: Now,
    queue: BTreeMap<(i64, u64), Event>,
    drawn: u64,
    pub image: Arc<Image>,
    pub delivery: DeliverySettings,
    /// The topic has `klamm.delivery.delay.enable`.
    pub delays: bool,
    has_far_times: bool,
    shrinks_logs: bool,
    pub coordinators: Coordinators,
    pub partitions: [Partition; PARTITIONS],
    /// All that there have been. A leader's place is its epoch.
    pub leaders: Vec<Leader>,
    pub consumers: Vec<Consumer>,
    /// Nothing goes wrong, and nothing is produced.
    pub is_calm: bool,
}

pub fn key_of(partition: usize) -> ShareKey {
    ShareKey { group: GROUP.into(), topic_id: Uuid(1_u128.to_be_bytes()), partition: partition as i32 }
}

impl World {
    pub fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        let mut random = Random::from_seed(seed);
        let delivery = DeliverySettings {
            delivery_count_limit: 2 + random.below(5) as i16,
            record_locks_max: [8, 30, 20_000][random.below(3)],
            lock_duration_ms: 120,
            dead_letter_topic: random.one_in(2).then(|| "dlq.jobs".to_owned()),
            ..SETTINGS.share.delivery(&BTreeMap::new())
        };
        Self {
            flaw,
            now: Now { wall_ms: 1_700_000_000_000, timer_ms: 0 },
            queue: BTreeMap::new(),
            drawn: 0,
            image: image(2, &[(TOPIC, PARTITIONS as i32)]),
            delivery,
            delays: !random.one_in(3),
            has_far_times: random.one_in(2),
            shrinks_logs: random.one_in(3),
            coordinators: Coordinators::default(),
            partitions: Default::default(),
            leaders: Vec::new(),
            consumers: Vec::new(),
            is_calm: false,
            random,
        }
    }

    pub fn has(&self, flaw: Flaw) -> bool {
        self.flaw == Some(flaw)
    }

    /// A number that nothing has had yet.
    pub fn draw(&mut self) -> u64 {
        self.drawn += 1;
        self.drawn
    }

    /// True once in `of` times while there is trouble.
    pub fn fails(&mut self, kind: &'static str, of: usize) -> bool {
        let fails = !self.is_calm && self.random.one_in(of);
        count_if(kind, fails);
        fails
    }

    pub fn after(&mut self, ms: i64, event: impl FnOnce(&mut Self) + 'static) {
        let order = self.draw();
        self.queue.insert((self.now.timer_ms + ms, order), Box::new(event));
    }

    pub fn within(&mut self, ms: usize, event: impl FnOnce(&mut Self) + 'static) {
        let ms = 1 + self.random.below(ms) as i64;
        self.after(ms, event);
    }

    /// A message: it arrives soon, or when nobody waits for it any more, or never.
    pub fn send(&mut self, arrive: impl FnOnce(&mut Self) + 'static) {
        if !self.fails("lost messages", 50) {
            let longest_ms = if self.fails("late messages", 30) { 400 } else { 4 };
            self.within(longest_ms, arrive);
        }
    }

    /// Runs to the end; a promise that is broken on the way is a panic.
    pub fn run(mut self) {
        self.elect_group_coordinator();
        self.elect_share_coordinator();
        (0..PARTITIONS).for_each(|partition| self.elect_leader(partition));
        self.tick_coordinators();
        self.work(TROUBLE_MS);
        if self.random.one_in(3) {
            self.reset();
            let trouble_ms = if self.random.one_in(2) { TROUBLE_MS / 3 } else { 0 };
            self.work(trouble_ms);
        }
    }

    /// Consumers come, work through trouble and calm until all is finished, and go.
    fn work(&mut self, trouble_ms: i64) {
        (0..2 + self.random.below(4)).for_each(|_| self.start_consumer());
        self.is_calm = false;
        self.after(1, Self::produce);
        self.after(1, Self::fault);
        self.after(trouble_ms, |world| world.is_calm = true);
        self.until("the calm", |world| world.is_calm);
        // Records that wait hold up no others, and they are all of the lag.
        let far_ms = if self.delays { self.now.wall_ms + FAR_MS / 2 } else { i64::MAX };
        if !self.shrinks_logs {
            self.finish_all_before(far_ms);
        }
        self.now.wall_ms += FAR_MS;
        self.finish_all_before(i64::MAX);
        (0..self.consumers.len()).for_each(|consumer| self.kill_consumer(consumer));
    }

    fn finish_all_before(&mut self, time_ms: i64) {
        for index in 0..PARTITIONS {
            let Partition { log, reset_to, .. } = &self.partitions[index];
            let records = log.records.range(reset_to..).map(|(offset, time)| (*offset, *time));
            let (due, waiting): (Vec<_>, Vec<_>) = records.partition(|(_, time)| *time < Some(time_ms));
            let end = log.end;
            let lag = |stored: &Progress| end - stored.start_offset - i64::from(stored.complete_count);
            self.until("the lag", |world| {
                world.stored(index).is_some_and(|it| lag(it) <= waiting.len() as i64)
            });
            for (offset, _) in due {
                self.partitions[index].fates.entry(offset).or_default().finished(offset, &self.delivery);
            }
            assert_eq!(self.stored(index).map(lag), Some(waiting.len() as i64), "the lag");
        }
    }

    /// An administrator sets the offsets back, as soon as the group is empty.
    fn reset(&mut self) {
        count("resets");
        let offsets =
            [0, 1].map(|index| (self.partitions[index].log.end - self.random.below(60) as i64).max(0));
        self.alter_offsets(offsets);
        self.until("the reset", |world| world.coordinators.is_altered);
        for (partition, offset) in self.partitions.iter_mut().zip(offsets) {
            partition.reset_to = offset;
            partition.fates = BTreeMap::new();
        }
    }

    fn until(&mut self, what: &str, is_so: impl Fn(&Self) -> bool) {
        let deadline_ms = self.now.timer_ms + CALM_MS_MAX;
        while !is_so(self) {
            let ((at_ms, _), event) = self.queue.pop_first().unwrap();
            assert!(at_ms < deadline_ms, "{what} hangs at {:?}", [0, 1].map(|index| self.stored(index)));
            self.now = Now { wall_ms: self.now.wall_ms + at_ms - self.now.timer_ms, timer_ms: at_ms };
            event(self);
        }
    }

    fn produce(&mut self) {
        if !self.is_calm {
            let log = &mut self.partitions[self.random.below(PARTITIONS)].log;
            log.produce(&mut self.random, self.now.wall_ms, self.has_far_times);
            self.wake_fetches();
            let pause_ms = if self.random.one_in(20) { 700 } else { 60 };
            self.within(pause_ms, Self::produce);
        }
    }

    fn fault(&mut self) {
        if self.is_calm {
            return;
        }
        let partition = self.random.below(PARTITIONS);
        match self.random.below(10) {
            0..3 => self.elect_leader(partition),
            3..5 => {
                self.elect_share_coordinator();
                count("failovers of the share coordinator");
            }
            5 => {
                self.elect_group_coordinator();
                count("failovers of the group coordinator");
            }
            6 => self.replace_consumer(),
            7 if self.random.one_in(30) => {
                count_if("delays turned off", self.delays);
                self.delays = false;
            }
            8.. if self.shrinks_logs => self.partitions[partition].log.shrink(&mut self.random),
            _ => {}
        }
        self.wake_fetches();
        self.within(180, Self::fault);
    }
}
