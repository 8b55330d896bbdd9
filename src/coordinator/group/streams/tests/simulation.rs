//! A simulation of stream threads that join, leave, lag, crash, time out, return and lose responses, while topics and
//! the number of standbys change and the coordinator is reloaded from its log, compacted or not.
//!
//! The invariants: among the current members, a task is never active twice, nor open twice in one process; a commit is
//! rejected once another member has run the task; replay reproduces the state; and the group converges, with every
//! task active and with as many standbys as there can be.

use std::collections::{BTreeMap, BTreeSet};

use klamm_protocol::messages::offset_commit_request::OffsetCommitRequest;
use klamm_protocol::{ErrorCode, Str};
use klamm_test_support::simulation::{Simulation, count, count_if};

use super::planted_bugs::StreamsBug;
use super::threads::{CHANGELOG, REPARTITION, SOURCE, STATEFUL, Thread};
use crate::group::Group;
use crate::group::consumer::tests::consumers::Random;
use crate::group::consumer::tests::fixture::{Fixture, GROUP};
use crate::group::streams::tasks::{Role, Task};

const STEPS: usize = 200;

pub(super) struct Run {
    fixture: Fixture,
    random: Random,
    bug: Option<StreamsBug>,
    threads: Vec<Thread>,
    /// Static members that are away, to come back.
    away: Vec<Thread>,
    standbys: usize,
    /// The members that have run each task, in their order.
    runners: BTreeMap<Task, Vec<Str>>,
    /// Commits on their way, each with its task and how many members had run that when it was sent.
    commits: Vec<(OffsetCommitRequest, Task, usize)>,
    next_id: usize,
}

#[test]
fn threads_converge_and_no_task_runs_twice() {
    let faults = ["leaves", "crashes", "reloads", "compactions", "lost responses"];
    Simulation::with_seeds(60, 1_000).requiring(&faults).run(|seed| Run::new(seed, None).run());
}

impl Run {
    pub(super) fn new(seed: u64, bug: Option<StreamsBug>) -> Self {
        let mut fixture = Fixture::new();
        if let Some(StreamsBug::Shared(bug)) = bug {
            fixture.bug = Some(bug);
        }
        let mut run = Self {
            fixture,
            random: Random::new(seed),
            bug,
            threads: Vec::new(),
            away: Vec::new(),
            standbys: 0,
            runners: BTreeMap::new(),
            commits: Vec::new(),
            next_id: 0,
        };
        run.change_standbys();
        run.change_topics();
        run
    }

    pub(super) fn run(mut self) {
        for _ in 0..STEPS {
            self.step();
            self.check();
        }
        self.converge();
        self.fixture.add_partitions(SOURCE, 1);
        self.converge();
    }

    fn step(&mut self) {
        let at = self.random.below(self.threads.len().max(1));
        match self.random.below(40) {
            _ if self.threads.is_empty() => self.join(),
            0..=2 if self.threads.len() < 6 => self.join(),
            3 => self.leave(at),
            4 if self.random.one_in(2) => {
                self.threads.swap_remove(at);
                count("crashes");
            }
            5 if self.random.one_in(2) => self.change_topics(),
            6 => self.change_standbys(),
            7 => self.reload(),
            8..=11 => self.commit(at),
            12..=19 => self.threads[at].revoke(),
            _ => {
                let is_lost = self.random.one_in(6);
                self.beat(at, is_lost);
            }
        }
        let ms = [0, 100, 100, 900, 900, 5_000][self.random.below(6)];
        self.fixture.pass(ms);
    }

    fn join(&mut self) {
        self.next_id += 1;
        let mut thread = Thread::new(&format!("m{}", self.next_id), &format!("p{}", self.random.below(4)));
        match self.away.pop() {
            Some(gone) => (thread.instance, thread.process) = (gone.instance, gone.process),
            None => thread.instance = self.random.one_in(3).then(|| format!("i{}", self.next_id).into()),
        }
        self.threads.push(thread);
    }

    fn leave(&mut self, at: usize) {
        count("leaves");
        let mut thread = self.threads.swap_remove(at);
        thread.epoch = if thread.instance.is_some() && !self.random.one_in(3) { -2 } else { -1 };
        self.fixture.streams_heartbeat(thread.request());
        if thread.epoch == -2 {
            self.away.push(thread);
        }
    }

    fn beat(&mut self, at: usize, is_lost: bool) {
        let thread = &mut self.threads[at];
        if thread.epoch == 0 {
            self.commits.retain(|(commit, ..)| commit.member_id != thread.id);
        }
        let (response, missing_topics) = self.fixture.streams_heartbeat_with(self.bug, thread.request());
        count_if("lost responses", is_lost);
        if !is_lost {
            thread.hear(&response);
            for task in thread.tasks(Role::Active) {
                let runners = self.runners.entry(task).or_default();
                runners.extend((runners.last() != Some(&thread.id)).then(|| thread.id.clone()));
            }
        }
        if let Some(topic) =
            missing_topics.first().filter(|topic| self.fixture.image.topic(&topic.name).is_none())
        {
            self.fixture.create_topic(&topic.name, topic.num_partitions);
        }
    }

    /// Sends a commit for one of a thread's tasks, and delivers any one that is on its way.
    fn commit(&mut self, at: usize) {
        let thread = &self.threads[at];
        let tasks = thread.tasks(Role::Active);
        if let Some(task) = tasks.iter().nth(self.random.below(tasks.len().max(1))) {
            self.commits.push((thread.commit(task), task.clone(), self.runners[task].len()));
        }
        let Some((commit, task, runners)) = self.commits.get(self.random.below(self.commits.len().max(1)))
        else {
            return;
        };
        let code = self.fixture.commit_code(self.fixture.commit_with(self.bug, commit.clone()));
        let since = &self.runners[task][*runners..];
        assert!(
            code != ErrorCode::None || since.is_empty(),
            "a commit of {} passed after {since:?} ran {task:?}",
            commit.member_id
        );
    }

    /// Mends the topics if they do not fit the topology, and otherwise breaks them.
    fn change_topics(&mut self) {
        if self.mend_topics() {
            return;
        }
        match [SOURCE, REPARTITION, CHANGELOG][self.random.below(3)] {
            SOURCE if self.random.one_in(2) => self.fixture.add_partitions(SOURCE, 1),
            topic if self.partition_count(topic).is_some() => self.fixture.delete_topic(topic),
            _ => {}
        }
    }

    /// Whether there was something to mend.
    fn mend_topics(&mut self) -> bool {
        let before = self.fixture.image.clone();
        if self.partition_count(SOURCE).is_none() {
            self.fixture.create_topic(SOURCE, i32::try_from(1 + self.random.below(6)).unwrap());
        }
        for topic in [REPARTITION, CHANGELOG] {
            if self.partition_count(topic).is_some_and(|count| Some(count) != self.partition_count(SOURCE)) {
                self.fixture.delete_topic(topic);
            }
        }
        !std::sync::Arc::ptr_eq(&before, &self.fixture.image)
    }

    fn partition_count(&self, topic: &str) -> Option<usize> {
        self.fixture.image.topic(topic).map(|topic| topic.partitions.len())
    }

    fn change_standbys(&mut self) {
        self.standbys = self.random.below(3);
        self.fixture.set_standbys(self.standbys);
    }

    fn reload(&mut self) {
        let before = recorded(self.fixture.group());
        if self.random.one_in(2) {
            self.fixture.log = self.fixture.compacted();
            count("compactions");
        }
        self.fixture.reload();
        count("reloads");
        // A client that has lost its coordinator sends all fields again.
        self.threads.iter_mut().for_each(|thread| thread.reported = None);
        let after = recorded(self.fixture.group());
        assert!(before == after, "replayed state differs:\n{before}\n{after}");
    }

    fn check(&self) {
        let Some(group) = self.fixture.streams_group() else { return };
        let mut active = BTreeMap::new();
        let mut open = BTreeMap::new();
        for thread in self.threads.iter().filter(|thread| group.members.contains_key(&thread.id)) {
            for (role, task, _) in thread.open.iter() {
                let other = if role == Role::Active { active.insert(task, &thread.id) } else { None };
                assert!(other.is_none(), "{task:?} is active on {other:?} and {}", thread.id);
                let neighbor =
                    open.insert((task, &thread.process), &thread.id).filter(|id| **id != thread.id);
                assert!(
                    neighbor.is_none(),
                    "{task:?} is open twice in one process: {neighbor:?}, {}",
                    thread.id
                );
            }
        }
    }

    /// Runs without faults for longer than a session, then checks what the threads run.
    fn converge(&mut self) {
        self.join();
        self.mend_topics();
        for _ in 0..40 {
            for at in 0..self.threads.len() {
                self.threads[at].revoke();
                self.beat(at, false);
                self.check();
            }
            self.fixture.pass(3_000);
        }
        self.reload();
        let partitions = i32::try_from(self.partition_count(SOURCE).unwrap()).unwrap();
        let processes: BTreeSet<&Str> = self.threads.iter().map(|thread| &thread.process).collect();
        for task in
            ["0", STATEFUL].into_iter().flat_map(|id| (0..partitions).map(move |at| (Str::from(id), at)))
        {
            let count = |role| self.threads.iter().filter(|thread| thread.open.contains(role, &task)).count();
            assert!(count(Role::Active) == 1, "nobody runs {task:?}: {:#?}", self.threads);
            let standbys = if task.0 == STATEFUL { self.standbys.min(processes.len() - 1) } else { 0 };
            assert!(
                count(Role::Standby) == standbys,
                "{task:?} should have {standbys} standbys: {:#?}",
                self.threads
            );
        }
        let group = self.fixture.shard.group(&GROUP).unwrap();
        assert_eq!(group.state_name(), "Stable");
    }
}

/// All persistent state of a group, as text.
fn recorded(group: Option<&Group>) -> String {
    let Some(Group::Streams(group)) = group else { return format!("{group:?}") };
    let members: Vec<_> =
        group.members.iter().map(|(id, member)| (id, &member.metadata, &member.progress)).collect();
    let holders: BTreeSet<_> =
        group.holders.iter().flat_map(|(task, all)| all.iter().map(move |one| (task, one))).collect();
    let assignment = (group.assignment_epoch, group.assignment_timestamp_ms, &group.targets);
    format!("{:?}", (&group.metadata, &group.topology, assignment, members, &group.static_members, holders))
}
