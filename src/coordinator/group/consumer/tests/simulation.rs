//! A simulation of members that join, leave, lag, crash, time out, return, lose responses and change subscriptions,
//! while topics are created, grown and deleted and the coordinator is reloaded from its log, compacted or not.
//!
//! The invariants: a partition never has two owners among the current members; only an owner's commit is accepted; the
//! group converges under every migration policy, with every subscribed partition owned by a subscriber; and replay reproduces the state.

use std::collections::{BTreeMap, BTreeSet};

use klamm_config::MigrationPolicy;
use klamm_protocol::messages::offset_commit_request::{
    OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic,
};
use klamm_protocol::{ErrorCode, Str};
use klamm_test_support::simulation::{Simulation, count, count_if};

use super::classic::Classic;
use super::consumers::{Consumer, PATTERNS, Partition, Random, Subscription, reads};
use super::fixture::{Fixture, GROUP, recorded};
use super::planted_bugs::PlantedBug;
use crate::group::Group;
use crate::{Request, Response};

const STEPS: usize = 120;
const TOPICS: [&str; 4] = ["a-1", "a-2", "b-1", "c"];

pub(super) struct Run {
    fixture: Fixture,
    random: Random,
    members: Vec<Consumer>,
    /// Members of the classic protocol, in half of the runs.
    classic: Vec<Classic>,
    is_mixed: bool,
    /// Static members that are away, to come back.
    away: Vec<Consumer>,
    next_id: usize,
}

#[test]
fn members_converge_and_no_partition_has_two_owners() {
    let faults = ["leaves", "crashes", "reloads", "compactions", "lost requests", "lost responses"];
    Simulation::with_seeds(60, 1_000)
        .requiring(&faults)
        .requiring(&["only classic members in a consumer group", "refused members"])
        .run(|seed| Run::new(seed, None).run());
}

impl Run {
    pub(super) fn new(seed: u64, bug: Option<PlantedBug>) -> Self {
        let mut random = Random::new(seed);
        let mut fixture = Fixture::new();
        fixture.bug = bug;
        if random.one_in(2) {
            fixture.settings.consumer_assignors.reverse();
        }
        for topic in TOPICS {
            if random.one_in(2) {
                fixture.create_topic(topic, i32::try_from(1 + random.below(5)).unwrap());
            }
        }
        let is_mixed = random.one_in(2);
        // The seeds take the four policies in turn.
        fixture.settings.consumer_migration =
            MigrationPolicy { upgrade: seed & 1 == 0, downgrade: seed & 2 == 0 };
        Self {
            fixture,
            random,
            members: Vec::new(),
            classic: Vec::new(),
            is_mixed,
            away: Vec::new(),
            next_id: 0,
        }
    }

    pub(super) fn run(mut self) {
        for _ in 0..STEPS {
            self.step();
            self.check();
        }
        self.converge();
        self.check_converged();
        self.change_after_convergence();
        self.roll_back();
    }

    fn step(&mut self) {
        match self.random.below(24) {
            0 | 1 if self.members.len() < 6 => self.join(),
            2 => self.leave(),
            3 => self.crash(),
            4 => self.change_topics(),
            5 => self.change_subscription(),
            6 => self.reload(),
            7 | 8 => self.commit(),
            9 => self.return_static(),
            10 if self.is_mixed => self.join_classic(),
            11 if self.is_mixed && self.random.one_in(3) => self.leave_classic(),
            11..=15 if self.is_mixed => self.beat_classic(),
            _ => self.beat(true),
        }
        let ms = [0, 100, 900, 3_000, 3_000, 12_000][self.random.below(6)];
        self.fixture.pass(ms);
    }

    fn subscription(&mut self) -> Subscription {
        if self.random.one_in(4) {
            let pattern = PATTERNS[self.random.below(PATTERNS.len())].to_owned();
            let names = if self.random.one_in(3) { vec!["c".to_owned()] } else { Vec::new() };
            return Subscription { names, pattern: Some(pattern) };
        }
        let all = self.random.one_in(2);
        let names = TOPICS.iter().filter(|_| all || self.random.one_in(2)).map(ToString::to_string);
        Subscription { names: names.collect(), pattern: None }
    }

    fn fresh_id(&mut self) -> String {
        self.next_id += 1;
        format!("m{:03}", self.next_id)
    }

    fn join(&mut self) {
        let id = self.fresh_id();
        let instance = self.random.one_in(3).then(|| format!("i{}", self.random.below(4)));
        let subscription = self.subscription();
        let instance = instance.filter(|instance| !self.is_taken(instance));
        self.members.push(Consumer::new(id, instance, subscription));
    }

    fn is_taken(&self, instance: &str) -> bool {
        let consumers = self.members.iter().chain(&self.away).map(|member| &member.instance);
        let mut all = consumers.chain(self.classic.iter().map(|member| &member.instance));
        all.any(|other| other.as_deref() == Some(instance))
    }

    /// A classic consumer starts; or one that was away comes back as a classic one.
    fn join_classic(&mut self) {
        if self.random.one_in(3)
            && let Some(gone) = self.away.pop()
        {
            self.classic.push(Classic::new(gone.instance, gone.subscription.names));
        } else if self.classic.len() < 4 {
            let topics = TOPICS.iter().filter(|_| self.random.one_in(2)).map(ToString::to_string).collect();
            let instance = self.random.one_in(4).then(|| format!("i{}", self.random.below(4)));
            let instance = instance.filter(|instance| !self.is_taken(instance));
            self.classic.push(Classic::new(instance, topics));
        }
    }

    fn beat_classic(&mut self) {
        if !self.classic.is_empty() {
            let at = self.random.below(self.classic.len());
            let loses = self.random.one_in(12);
            self.classic[at].beat(&mut self.fixture, loses);
            self.classic.retain(|member| !member.is_fenced());
        }
    }

    fn leave_classic(&mut self) {
        if !self.classic.is_empty() {
            let at = self.random.below(self.classic.len());
            let mut member = self.classic.swap_remove(at);
            if self.random.one_in(2) {
                member.leave(&mut self.fixture);
            } else if member.instance.is_some() {
                // It comes back as a consumer of either protocol.
                let subscription = Subscription { names: member.topics, pattern: None };
                self.away.push(Consumer::new(String::new(), member.instance, subscription));
            }
        }
    }

    /// One member's heartbeat. The request or the response may be lost, and the member may be slow to apply its
    /// assignment.
    fn beat(&mut self, with_faults: bool) {
        if self.members.is_empty() {
            return;
        }
        let at = self.random.below(self.members.len());
        self.beat_of(at, with_faults);
    }

    fn beat_of(&mut self, at: usize, with_faults: bool) {
        let member = &mut self.members[at];
        let is_slow = with_faults && self.random.one_in(4);
        if !is_slow {
            member.apply_assignment();
        }
        let request = member.request();
        let reports_owned = request.topic_partitions.is_some();
        let request_epoch = request.member_epoch;
        if with_faults && self.random.one_in(12) {
            count("lost requests");
            member.on_timeout(reports_owned);
            return;
        }
        let response = self.fixture.heartbeat(request);
        if with_faults && self.random.one_in(10) {
            count("lost responses");
            member.on_timeout(reports_owned);
            return;
        }
        member.on_response(&response);
        member.is_refused = request_epoch == 0 && response.error_code == ErrorCode::GroupIdNotFound.code();
    }

    /// Those that the migration policy keeps out, or that another process has replaced, exit.
    fn remove_failed(&mut self) {
        count_if("refused members", self.members.iter().any(|member| member.is_refused));
        self.members.retain(|member| !member.is_refused);
        self.classic.retain(|member| !member.is_fenced());
    }

    fn leave(&mut self) {
        if self.members.is_empty() {
            return;
        }
        let at = self.random.below(self.members.len());
        let mut member = self.members.swap_remove(at);
        let for_a_while = member.instance.is_some() && self.random.one_in(2);
        if member.epoch > 0 {
            count("leaves");
            let request = member.leave(if for_a_while { -2 } else { -1 });
            self.fixture.heartbeat(request);
        }
        if for_a_while {
            self.away.push(member);
        }
    }

    fn crash(&mut self) {
        if !self.members.is_empty() && self.random.one_in(2) {
            count("crashes");
            let at = self.random.below(self.members.len());
            let member = self.members.swap_remove(at);
            if member.instance.is_some() {
                self.away.push(member);
            }
        }
    }

    /// A static member comes back as another process.
    fn return_static(&mut self) {
        if let Some(gone) = self.away.pop() {
            let id = self.fresh_id();
            self.members.push(Consumer::new(id, gone.instance, gone.subscription));
        }
    }

    fn change_topics(&mut self) {
        let topic = TOPICS[self.random.below(TOPICS.len())];
        self.change_topic(topic);
    }

    fn change_topic(&mut self, topic: &str) {
        if self.fixture.image.topic(topic).is_none() {
            self.fixture.create_topic(topic, i32::try_from(1 + self.random.below(5)).unwrap());
        } else if self.random.one_in(3) {
            self.fixture.delete_topic(topic);
        } else {
            self.fixture.add_partitions(topic, i32::try_from(1 + self.random.below(3)).unwrap());
        }
    }

    fn change_subscription(&mut self) {
        if self.members.is_empty() {
            return;
        }
        let at = self.random.below(self.members.len());
        let subscription = self.subscription();
        self.members[at].subscription = subscription;
        self.members[at].sends_full_request = true;
    }

    /// Replaying the log, whole or compacted, must reproduce the state.
    fn reload(&mut self) {
        let live = recorded(self.fixture.group());
        if self.random.one_in(2) {
            self.fixture.log = self.fixture.compacted();
            count("compactions");
        }
        let is_consumer_group = self.fixture.consumer_group().is_some();
        self.fixture.reload();
        count("reloads");
        self.classic.iter_mut().for_each(Classic::lose_coordinator);
        // A classic group's join state is in memory only.
        if is_consumer_group || self.fixture.consumer_group().is_some() {
            assert_eq!(recorded(self.fixture.group()), live, "replayed state differs");
        }
    }

    /// A member commits a partition that it believes it owns. If the commit is accepted, no other member owns it.
    fn commit(&mut self) {
        let owners = self.members.iter().enumerate();
        let owned: Vec<(usize, Partition)> =
            owners.flat_map(|(at, member)| member.owned.iter().map(move |owned| (at, *owned))).collect();
        if owned.is_empty() {
            return;
        }
        let (at, partition) = owned[self.random.below(owned.len())];
        let member = &self.members[at];
        let epoch = if self.random.one_in(3) { member.epoch - 1 } else { member.epoch };
        if !self.commit_is_accepted(&member.id.clone(), epoch, partition) {
            return;
        }
        let Some(group) = self.fixture.consumer_group() else {
            panic!("{} is of no classic group", self.members[at].id)
        };
        let member = &self.members[at];
        assert!(group.members.contains_key(member.id.as_str()), "a commit of {} was taken", member.id);
        let others = self.members.iter().filter(|other| other.id != member.id);
        for other in others.filter(|other| group.members.contains_key(other.id.as_str())) {
            assert!(!other.owned.contains(&partition), "{} and {} own {partition:?}", member.id, other.id);
        }
    }

    fn commit_is_accepted(&mut self, member: &str, epoch: i32, (topic_id, partition): Partition) -> bool {
        let partition = OffsetCommitRequestPartition {
            partition_index: partition,
            committed_offset: 1,
            ..OffsetCommitRequestPartition::default()
        };
        let topic = OffsetCommitRequestTopic {
            topic_id,
            name: "t".into(),
            partitions: vec![partition],
            ..OffsetCommitRequestTopic::default()
        };
        let request = OffsetCommitRequest {
            group_id: GROUP,
            generation_id_or_member_epoch: epoch,
            member_id: Str::from(member),
            topics: vec![topic],
            ..OffsetCommitRequest::default()
        };
        match self.fixture.send(10, Request::OffsetCommit(request)).1 {
            Some(Response::OffsetCommit(response)) => response.topics[0].partitions[0].error_code == 0,
            other => panic!("{other:?}"),
        }
    }

    /// No two current members own the same partition. A fenced member that does not know it yet is kept from committing
    /// instead.
    fn check(&self) {
        // A classic member's commits are accepted only at its current generation: a static member that missed a
        // rebalance is still a member, but fenced.
        let epoch = |id: &str| match self.fixture.group() {
            Some(Group::Consumer(group)) => group.members.get(id).map(|member| member.epoch),
            Some(Group::Classic(group)) => group.members.get(id).map(|_| group.generation),
            _ => None,
        };
        let consumers = self.members.iter().filter(|member| epoch(&member.id).is_some());
        let consumers = consumers.map(|member| (&member.id, &member.owned));
        let classic = self.classic.iter().filter(|member| epoch(&member.id) == Some(member.generation));
        let all = consumers.chain(classic.map(|member| (&member.id, &member.owned)));
        let mut owners: BTreeMap<Partition, &str> = BTreeMap::new();
        for (id, owned) in all {
            for partition in owned {
                let other = owners.insert(*partition, id);
                assert_eq!(other, None, "{partition:?} is owned by {id} as well");
            }
        }
        let Some(group) = self.fixture.consumer_group() else { return };
        for (member_id, member) in &group.members {
            for (topic, partition, _) in member.assigned.iter().chain(member.pending_revocation.iter()) {
                let epoch = group.partition_epochs.get(&(topic, partition));
                assert_eq!(
                    epoch,
                    Some(&member.epoch),
                    "{member_id} is not the only assignee of {topic}-{partition}"
                );
            }
        }
    }

    fn converge(&mut self) {
        for _ in 0..60 {
            for at in 0..self.members.len() {
                self.beat_of(at, false);
                self.check();
            }
            for at in 0..self.classic.len() {
                self.classic[at].beat(&mut self.fixture, false);
                self.check();
            }
            self.remove_failed();
            self.fixture.pass(3_000);
        }
        for member in &mut self.members {
            member.apply_assignment();
        }
    }

    /// The members of the consumer protocol leave. Without a downgrade, the classic ones stay in a consumer group.
    fn roll_back(&mut self) {
        while !self.members.is_empty() {
            self.leave();
        }
        self.converge();
        self.check_converged();
        count_if(
            "only classic members in a consumer group",
            !self.classic.is_empty() && self.fixture.consumer_group().is_some(),
        );
        self.change_after_convergence();
    }

    /// A topic change triggers a rebalance only if a member subscribes to the topic.
    fn change_after_convergence(&mut self) {
        let topic = TOPICS[self.random.below(TOPICS.len())];
        let before = self.epoch_and_whether_it_is_read(topic);
        self.change_topic(topic);
        let after = self.epoch_and_whether_it_is_read(topic);
        self.converge();
        self.check_converged();
        // Subscribed before or after: a pattern may match a new topic.
        let (Some((epoch, read)), Some((_, reads))) = (before, after) else { return };
        let now = self.epoch_and_whether_it_is_read(topic).map(|(epoch, _)| epoch);
        assert_eq!(now > Some(epoch), read || reads, "{topic} was changed at epoch {epoch}, now {now:?}");
    }

    /// The group's epoch or generation.
    fn epoch_and_whether_it_is_read(&self, topic: &str) -> Option<(i32, bool)> {
        let epoch = match self.fixture.group()? {
            Group::Consumer(group) => group.group_epoch,
            Group::Classic(group) => group.generation,
            Group::Share(_) | Group::Streams(_) => return None,
        };
        let named = self.classic.iter().any(|member| member.topics.iter().any(|name| name == topic));
        let topic_id = self.fixture.image.topic(topic).map(|topic| topic.id);
        let consumers = self.members.iter().map(|member| &member.subscription);
        let mut consumers = consumers.map(|subscription| {
            subscription.names.iter().any(|name| name == topic)
                || topic_id.is_some_and(|topic_id| reads(subscription, &self.fixture).contains(&topic_id))
        });
        Some((epoch, named || consumers.any(|reads| reads)))
    }

    fn check_converged(&self) {
        let classic = self.classic.iter().map(|member| {
            assert!(member.is_settled(), "{member:?}");
            let subscription = Subscription { names: member.topics.clone(), pattern: None };
            (member.id.as_str(), reads(&subscription, &self.fixture), &member.owned)
        });
        let consumers = self
            .members
            .iter()
            .map(|member| (member.id.as_str(), reads(&member.subscription, &self.fixture), &member.owned));
        let all: Vec<_> = consumers.chain(classic).collect();
        let ids: BTreeSet<&str> = all.iter().map(|(id, _, _)| *id).collect();
        let known: BTreeSet<&str> = match self.fixture.group() {
            Some(Group::Consumer(group)) => group.members.keys().map(|id| id.as_str()).collect(),
            Some(Group::Classic(group)) => group.members.keys().map(|id| id.as_str()).collect(),
            _ => BTreeSet::new(),
        };
        assert_eq!(ids, known, "who is a member");
        if ids.is_empty() {
            return;
        }
        assert_eq!(self.fixture.group().map(Group::state_name), Some("Stable"));
        let mut read = BTreeSet::new();
        let mut owned = BTreeSet::new();
        for (id, topics, partitions) in all {
            for (topic, partition) in partitions {
                assert!(topics.contains(topic), "{id} does not read {topic}");
                assert!(owned.insert((*topic, *partition)), "{topic}-{partition} has two owners");
            }
            read.extend(topics);
        }
        let topics = read.iter().filter_map(|topic| self.fixture.image.topic_by_id(*topic));
        let all: BTreeSet<Partition> = topics
            .flat_map(|topic| topic.partitions.keys().map(|partition| (topic.id, *partition)))
            .collect();
        assert_eq!(owned, all, "partitions without an owner");
    }
}
