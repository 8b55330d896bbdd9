//! The group's coordinator and the share coordinator, each with a log whose uncommitted end an election may cut off.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use klamm_coordinator::share::Progress;
use klamm_coordinator::share::state::{self, Operation, State, StateError, StateRecord};
use klamm_coordinator::{self as group, StateChange, StateTask, Token};
use klamm_protocol::messages::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use klamm_record::{Batch, Compression};
use klamm_test_support::simulation::count_if;
use klamm_types::{Offset, Uuid};

use super::flaw::Flaw;
use super::world::{Event, GROUP, PARTITIONS, PATIENCE_MS, SETTINGS, TOPIC, World, key_of};
use crate::support::random::Random;

const RECORD_BYTES_MAX: usize = 1 << 20;
/// The places of the two logs.
const GROUPS: usize = 0;
const STATES: usize = 1;

type Hear = Box<dyn FnOnce(&mut World, group::Response)>;

#[derive(Default)]
pub struct Coordinators {
    groups: group::Shard,
    waiting: BTreeMap<u64, Hear>,
    states: state::Shard,
    logs: [ReplicatedLog; 2],
    /// The administrator has been told that the offsets are set.
    pub is_altered: bool,
}

#[derive(Default)]
struct ReplicatedLog {
    /// Each with the offset behind it.
    batches: Vec<(Bytes, Offset)>,
    start: Offset,
    /// How many batches are committed.
    committed: usize,
    /// What happens when all are.
    held: Vec<Event>,
}

impl ReplicatedLog {
    fn end(&self) -> Offset {
        self.batches.last().map_or(Offset::ZERO, |(_, end)| *end)
    }

    /// What the next leader finds.
    fn elect(&mut self, random: &mut Random) -> Bytes {
        self.batches.truncate(self.committed + random.below(self.batches.len() - self.committed + 1));
        self.held.clear();
        let kept = self.batches.iter().filter(|(_, end)| *end > self.start);
        kept.map(|(batch, _)| &batch[..]).collect::<Vec<_>>().concat().into()
    }
}

impl World {
    /// What the share coordinator has of a partition.
    pub fn stored(&self, partition: usize) -> Option<&Progress> {
        self.coordinators.states.state(&key_of(partition)).map(|state| &state.progress)
    }

    fn append(&mut self, which: usize, batches: Vec<Bytes>) {
        let log = &mut self.coordinators.logs[which];
        for batch in batches {
            let batch = Bytes::from([&log.end().0.to_be_bytes(), &batch[8..]].concat());
            let end = Batch::first(&batch).unwrap().header.next_offset();
            log.batches.push((batch, end));
        }
    }

    fn when_committed(&mut self, which: usize, event: impl FnOnce(&mut Self) + 'static) {
        let log = &mut self.coordinators.logs[which];
        if log.committed == log.batches.len() {
            return event(self);
        }
        log.held.push(Box::new(event));
        if log.held.len() == 1 {
            let longest_ms = if self.fails("slow commits", 10) { 70 } else { 5 };
            self.within(longest_ms, move |world| {
                let log = &mut world.coordinators.logs[which];
                log.committed = log.batches.len();
                std::mem::take(&mut log.held).into_iter().for_each(|event| event(world));
            });
        }
    }

    pub fn tick_coordinators(&mut self) {
        let now_ms = self.now.timer_ms;
        while self.coordinators.groups.next_deadline_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            self.step_groups(|shard, around| shard.tick(around).unwrap());
        }
        if self.coordinators.states.next_deadline_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            self.step_states(|shard, around| (shard.tick(around), ()));
        }
        let needed = self.coordinators.states.needed_from(self.coordinators.logs[STATES].end());
        let start = Offset(needed.0 + i64::from(self.has(Flaw::PrunesTooFar)));
        self.when_committed(STATES, move |world| world.coordinators.logs[STATES].start = start);
        self.after(50, Self::tick_coordinators);
    }

    pub fn elect_share_coordinator(&mut self) {
        let Coordinators { states, logs: [_, log], .. } = &mut self.coordinators;
        *states = state::Shard::default();
        let start = log.start;
        state::replay(states, &log.elect(&mut self.random), start).unwrap();
        count_if("pruned logs loaded", start > Offset::ZERO);
        self.step_states(|shard, around| (None, shard.loaded(around)));
    }

    fn step_states<R: IntoIterator<Item = StateRecord>, T>(
        &mut self,
        step: impl FnOnce(&mut state::Shard, &state::StepContext<'_>) -> (R, T),
    ) -> T {
        let around = state::StepContext {
            now: self.now,
            image: &self.image,
            settings: &SETTINGS.share.coordinator,
            record_bytes_max: RECORD_BYTES_MAX,
            log_end: self.coordinators.logs[STATES].end(),
        };
        let (records, outcome) = step(&mut self.coordinators.states, &around);
        let batches = state::batches_of(
            &Vec::from_iter(records),
            self.now.wall_ms,
            Compression::NONE,
            RECORD_BYTES_MAX,
        );
        self.append(STATES, batches.unwrap());
        outcome
    }

    /// Asks the share coordinator. A copy of the request may arrive much later, on a connection that was given up.
    pub fn call_states(
        &mut self,
        request: state::Request,
        hear: impl FnOnce(&mut Self, state::Response) + 'static,
    ) {
        if self.fails("repeated state requests", 6) {
            let copy = request.clone();
            self.within(600, |world| drop(world.decide_state(copy)));
        }
        self.send(|world| {
            let response = world.decide_state(request);
            let respond = |world: &mut Self| world.send(|world| hear(world, response));
            if world.has(Flaw::AnswersBeforeCommit) {
                respond(world);
            } else {
                world.when_committed(STATES, respond);
            }
        });
    }

    fn decide_state(&mut self, mut request: state::Request) -> state::Response {
        match self.stored(request.key.partition as usize) {
            Some(stored)
                if self.has(Flaw::InitializesTwice) && request.operation == Operation::Initialize =>
            {
                request.state.progress.state_epoch = stored.state_epoch + 1;
            }
            _ if self.has(Flaw::FencesNoLeader) => request.state.leader_epoch = 0,
            _ if self.has(Flaw::NumbersNoWrites) => request.state.sequence = None,
            _ => {}
        }
        let response = self.step_states(|shard, around| shard.handle(around, request));
        count_if("overtaken writes", response == Err(StateError::StaleWrite));
        response
    }

    pub fn elect_group_coordinator(&mut self) {
        let Coordinators { groups, waiting, logs: [log, _], .. } = &mut self.coordinators;
        *groups = group::Shard::new();
        waiting.clear();
        group::replay(groups, &log.elect(&mut self.random), Offset::ZERO).unwrap();
        self.step_groups(group::Shard::loaded);
    }

    /// A request has arrived at the group's coordinator.
    pub fn call_groups(
        &mut self,
        version: i16,
        request: group::Request,
        hear: impl FnOnce(&mut Self, group::Response) + 'static,
    ) {
        let token = Token(self.draw());
        self.coordinators.waiting.insert(token.0, Box::new(hear));
        let client =
            group::Client { authorization: klamm_metadata::Authorization::ALL, ..Default::default() };
        let client_request = group::ClientRequest { token, client, version, request };
        self.step_groups(|shard, around| shard.handle(around, client_request));
    }

    fn step_groups(
        &mut self,
        step: impl FnOnce(&mut group::Shard, group::StepContext<'_>) -> group::Effects,
    ) {
        let around = group::StepContext {
            now: self.now,
            image: &self.image,
            settings: &SETTINGS,
            record_bytes_max: RECORD_BYTES_MAX,
            generate_id: &mut || Uuid(u128::from(self.random.next()).to_be_bytes()),
        };
        let effects = step(&mut self.coordinators.groups, around);
        self.append(GROUPS, effects.batches(self.now.wall_ms, Compression::NONE, RECORD_BYTES_MAX).unwrap());
        self.when_committed(GROUPS, move |world| {
            for (token, response) in effects.responses {
                let hear = world.coordinators.waiting.remove(&token.0).unwrap();
                world.send(|world| hear(world, response));
            }
            effects.state_tasks.iter().for_each(|task| world.run_task(task));
        });
    }

    fn run_task(&mut self, task: &StateTask) {
        let report = Rc::new(RefCell::new(task.report()));
        for (&topic_partition, change) in &task.changes {
            let StateChange::Initialize(start_offset) = *change else {
                panic!("nobody has asked for {task:?}")
            };
            let key = key_of(topic_partition.1 as usize);
            let state = State::initial(task.state_epoch, start_offset);
            let report = Rc::clone(&report);
            self.call_states(
                state::Request { operation: Operation::Initialize, key, state },
                move |_, response| {
                    if response.is_ok() {
                        report.borrow_mut().failures.remove(&topic_partition);
                    }
                },
            );
        }
        self.after(PATIENCE_MS, move |world| {
            world.step_groups(|shard, around| shard.on_state_task_report(around, &report.borrow()));
        });
    }

    /// Asks until it is done.
    pub fn alter_offsets(&mut self, offsets: [i64; PARTITIONS]) {
        let partitions = (0..).zip(offsets).map(|(partition_index, start_offset)| {
            AlterShareGroupOffsetsRequestPartition { partition_index, start_offset, ..Default::default() }
        });
        let topic = AlterShareGroupOffsetsRequestTopic {
            topic_name: TOPIC.into(),
            partitions: partitions.collect(),
            ..Default::default()
        };
        let request = AlterShareGroupOffsetsRequest {
            group_id: GROUP.into(),
            topics: vec![topic],
            ..Default::default()
        };
        self.call_groups(0, group::Request::AlterShareGroupOffsets(request), move |world, reply| {
            let group::Response::AlterShareGroupOffsets(response) = reply else { panic!("{reply:?}") };
            if response.error_code == 0
                && response.responses[0].partitions.iter().all(|it| it.error_code == 0)
            {
                world.coordinators.is_altered = true;
            } else {
                world.after(100, move |world| world.alter_offsets(offsets));
            }
        });
    }
}
