//! The world: one clock, one network, partitions with their coordinators, and programs that copy.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_config::GroupSettings;
use klamm_coordinator::Now;
use klamm_coordinator::transactions::{
    Marker, MarkerResponse, Partition as PartitionName, TransactionSettings,
};
use klamm_metadata::{Image, MetadataRecord};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
use klamm_protocol::messages::partition_record::PartitionRecord;
use klamm_protocol::messages::topic_record::TopicRecord;
use klamm_storage::VerificationGuard;
use klamm_test_support::faulty_disk::FaultyDisk;
use klamm_test_support::simulation::{count, count_if};
use klamm_types::{LeaderEpoch, Offset, ProducerId, Uuid};

use super::client::{Call, Process, Reply};
use super::coordinators::{Groups, Transactions};
use super::flaw::Flaw;
use super::partition::Partition;
use crate::simulation::history::Op;
use crate::support::random::Random;

pub const PROGRAMS: usize = 3;
pub const DATA_PARTITIONS: i32 = 3;
/// Partitions of `__consumer_offsets`, and of `__transaction_state`.
pub const COORDINATORS: i32 = 2;
pub const DATA: &str = "copies";
pub const OFFSETS: &str = "__consumer_offsets";
pub const STATE: &str = "__transaction_state";

/// Something that happens.
pub enum Event {
    /// A process begins.
    Start { process: usize },
    /// A process has waited long enough for a response, or for another try.
    Impatient { process: usize, attempt: u64 },
    /// A request arrives at whoever serves it.
    Request(Call),
    /// Its answer arrives.
    Response { process: usize, step: u64, reply: Reply },
    /// A partition's leader asks a transaction's coordinator.
    Verify(Verification),
    /// And is answered.
    Verified(Verification, ErrorCode),
    /// A marker arrives at a partition's leader.
    Marker { marker: Marker, partition: PartitionName, from: (usize, u64) },
    /// What became of it arrives at the coordinator, in the same life of it.
    MarkerResponse { marked: MarkerResponse, to: (usize, u64) },
    /// The offsets of a transaction come to count (a mistake: late).
    Offsets { coordinator: usize, producer_id: ProducerId, commits: bool },
    /// Followers have fetched.
    Replicated { partition: usize },
    /// Timers are looked at.
    Tick,
    /// Something goes wrong.
    Fault,
}

/// A batch that waits for its transaction to be verified.
#[derive(Clone)]
pub struct Verification {
    pub call: Call,
    pub partition: usize,
    /// The leader's.
    pub epoch: LeaderEpoch,
    pub guard: VerificationGuard,
}

/// What may happen once something is committed.
pub enum Then {
    Respond { process: usize, step: u64, reply: Reply },
    Verified(Verification, ErrorCode),
    Mark(Marker),
    MarkerResponse { marker: Marker, partition: PartitionName, to: (usize, u64) },
}

pub struct World {
    pub random: Random,
    pub flaw: Option<Flaw>,
    pub now: i64,
    queue: BTreeMap<(i64, u64), Event>,
    order: u64,
    pub image: Arc<Image>,
    pub transaction_version: i16,
    /// Some transactions take too long.
    pub has_time_limits: bool,
    pub settings: TransactionSettings,
    pub group_settings: GroupSettings,
    /// Data, then `__consumer_offsets`, then `__transaction_state`.
    pub partitions: Vec<Partition>,
    pub groups: Vec<Groups>,
    pub transactions: Vec<Transactions>,
    pub next_producer_id: i64,
    pub next_token: u64,
    pub processes: Vec<Process>,
    /// Which process of each program asked for its place last.
    pub takers: [Option<usize>; PROGRAMS],
    /// Up to where each program was told that its copies are committed.
    pub acknowledged: [i64; PROGRAMS],
    /// What the processes have done and seen.
    pub history: Vec<Op>,
    /// Of the copy that is written next.
    pub next_copy: u64,
    /// Nothing goes wrong any more, and nobody begins anything.
    pub is_calm: bool,
    pub calm_since: i64,
}

impl World {
    pub fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        let mut random = Random::from_seed(seed);
        // An epoch for each transaction mends these mistakes.
        let is_mended = matches!(flaw, Some(Flaw::KeepsGuards | Flaw::AsksNobody));
        let is_first_protocol = random.one_in(4) || is_mended;
        let transaction_version = if is_first_protocol { 1 } else { 2 };
        let disk = FaultyDisk::new();
        let topics = [(DATA, DATA_PARTITIONS), (OFFSETS, COORDINATORS), (STATE, COORDINATORS)];
        let partitions = topics.iter().flat_map(|(topic, count)| {
            let disk = &disk;
            (0..*count).map(move |index| Partition::new(disk, topic, index))
        });
        let mut world = Self {
            flaw,
            now: 1_000,
            queue: BTreeMap::new(),
            order: 0,
            image: image(transaction_version, &topics),
            transaction_version,
            has_time_limits: random.one_in(5),
            settings: TransactionSettings { abort_interval_ms: 500, ..TransactionSettings::default() },
            group_settings: GroupSettings::default(),
            partitions: partitions.collect(),
            groups: (0..COORDINATORS).map(|_| Groups::default()).collect(),
            transactions: (0..COORDINATORS).map(|_| Transactions::default()).collect(),
            next_producer_id: 100,
            next_token: 0,
            processes: Vec::new(),
            takers: [None; PROGRAMS],
            acknowledged: [0; PROGRAMS],
            history: Vec::new(),
            next_copy: 0,
            is_calm: false,
            calm_since: 0,
            random,
        };
        (0..PROGRAMS).for_each(|program| world.start(program));
        world.push(50, Event::Tick);
        world.push(100, Event::Fault);
        world
    }

    pub fn broken(&self, what: &str) -> ! {
        panic!("{what}; transaction.version={}", self.transaction_version);
    }

    pub fn now(&self) -> Now {
        Now { wall_ms: 1_700_000_000_000 + self.now, timer_ms: self.now }
    }

    pub fn push(&mut self, after: i64, event: Event) {
        self.order += 1;
        self.queue.insert((self.now + after, self.order), event);
    }

    /// How long a message takes.
    pub fn delay(&mut self) -> i64 {
        let longest = if self.random.one_in(10) { 80 } else { 8 };
        1 + self.random.below(longest) as i64
    }

    /// Whether a message is lost.
    pub fn loses(&mut self) -> bool {
        self.fails("lost messages", 40)
    }

    /// True once in `of` times while there are faults.
    pub fn fails(&mut self, kind: &'static str, of: usize) -> bool {
        let fails = !self.is_calm && self.random.one_in(of);
        count_if(kind, fails);
        fails
    }

    pub fn respond(&mut self, call: &Call, reply: Reply) {
        if !self.loses() {
            let after = self.delay();
            self.push(after, Event::Response { process: call.process, step: call.step, reply });
        }
    }

    /// Lets `events` happen, then all come to rest, and looks at what is there.
    pub fn run(&mut self, events: u64) {
        for _ in 0..events {
            self.step();
        }
        self.is_calm = true;
        self.calm_since = self.now;
        self.sweep();
        let deadline = self.now + 120_000;
        while !self.is_at_rest() {
            if self.now > deadline {
                self.broken(&format!("something hangs: {}", self.summary()));
            }
            self.step();
        }
        self.judge();
    }

    fn step(&mut self) {
        let Some(((at, _), event)) = self.queue.pop_first() else { self.broken("nothing happens any more") };
        self.now = at;
        match event {
            Event::Start { process } => self.proceed(process),
            Event::Impatient { process, attempt } => self.lose_patience(process, attempt),
            Event::Request(call) => self.serve(call),
            Event::Response { process, step, reply } => self.receive(process, step, reply),
            Event::Verify(verification) => self.verify(verification),
            Event::Verified(verification, code) => self.verified(verification, code),
            Event::Marker { marker, partition, from } => self.write_marker(&marker, partition, from),
            Event::MarkerResponse { marked, to } => self.marked(marked, to),
            Event::Offsets { coordinator, producer_id, commits } => {
                self.groups[coordinator].shard.end_transaction(producer_id, commits);
            }
            Event::Replicated { partition } => self.replicated(partition),
            Event::Tick => self.tick(),
            Event::Fault => self.fault(),
        }
    }

    fn fault(&mut self) {
        if self.is_calm {
            return;
        }
        match self.random.below(10) {
            0..6 => {
                let partition = self.random.below(self.partitions.len());
                self.elect(partition);
            }
            6..8 => {
                let process = self.random.below(self.processes.len());
                if self.processes[process].phase != super::client::Phase::Dead {
                    self.kill(process);
                    count("kills");
                }
            }
            // The old one goes on, and does not know of it.
            _ => {
                let program = self.random.below(PROGRAMS);
                self.start(program);
                count("second instances");
            }
        }
        let after = 50 + self.random.below(600) as i64;
        self.push(after, Event::Fault);
    }

    /// Something was appended: followers fetch it soon.
    pub fn replicate(&mut self, partition: usize) {
        let after = self.delay();
        self.push(after, Event::Replicated { partition });
    }

    fn replicated(&mut self, partition: usize) {
        let committed = &mut self.partitions[partition];
        committed.log.advance_high_watermark(committed.log.log_end_offset());
        let high_watermark = committed.log.high_watermark();
        while let Some((end, _)) = self.partitions[partition].waiting.front()
            && *end <= high_watermark
        {
            let Some((_, then)) = self.partitions[partition].waiting.pop_front() else { return };
            self.happen(partition, then);
        }
    }

    /// Lets something happen once all that is in a partition now is committed.
    pub fn once_committed(&mut self, partition: usize, then: Then) {
        let end = self.partitions[partition].log.log_end_offset();
        if end <= self.partitions[partition].log.high_watermark() {
            return self.happen(partition, then);
        }
        self.partitions[partition].waiting.push_back((end, then));
    }

    fn elect(&mut self, partition: usize) {
        count("elections");
        let log = &self.partitions[partition].log;
        let committed = log.high_watermark();
        let end = log.log_end_offset();
        let lost = self.random.below((end - committed) as usize + 1) as i64;
        let waiting = self.partitions[partition].elect(Offset(end.0 - lost), self.now);
        count_if("elections that lose records", self.partitions[partition].log.log_end_offset() < end);
        for (_, then) in waiting {
            self.abandon(then);
        }
        self.take_office(partition);
        self.replicate(partition);
    }
}

/// A cluster with these topics, whose ids count from 1.
pub fn image(transaction_version: i16, topics: &[(&str, i32)]) -> Arc<Image> {
    let mut builder = Image::default().builder();
    let mut records: Vec<MetadataRecord> = vec![
        FeatureLevelRecord {
            name: "transaction.version".into(),
            feature_level: transaction_version,
            ..FeatureLevelRecord::default()
        }
        .into(),
    ];
    for (number, (name, partitions)) in topics.iter().enumerate() {
        let topic_id = Uuid((number as u128 + 1).to_be_bytes());
        records.push(TopicRecord { name: (*name).into(), topic_id, ..TopicRecord::default() }.into());
        records.extend((0..*partitions).map(|partition_id| {
            PartitionRecord {
                topic_id,
                partition_id,
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                ..PartitionRecord::default()
            }
            .into()
        }));
    }
    records.into_iter().for_each(|record| builder.apply(record).unwrap());
    Arc::new(builder.finish(Offset(1), LeaderEpoch(1)))
}
