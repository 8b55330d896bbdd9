//! The world around the brokers: what is on its way, what the controller decided, what clients were told; and what
//! must hold after every event.

use std::rc::Rc;

use klamm_protocol::ErrorCode;
use klamm_replication::{
    AlterPartitionOutcome, BrokerStatus, CommittedIsr, IsrParams, IsrProposal, ReplicaFetch,
};
use klamm_test_support::simulation::{count, count_if, trace};
use klamm_types::Offset;

use super::broker::{Body, Broker, LAG_MAX_MS, Record, Role};
use super::controller::{Controller, View};
use crate::support::random::Random;

/// A mistake that is put back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flaw {
    TruncatesToHighWatermark,
    AsksOnce,
    NotesNoEpochStart,
    IgnoresBrokerEpochs,
    MixesReplicaStates,
    TrustsUncleanRestarts,
    CommitsBelowMinIsr,
    ReadsToTheEnd,
    BeginsAnewWhenAhead,
    StoresWhatComes,
    ShrinksAlone,
}

#[derive(Clone, Debug)]
enum Message {
    Fetch { to: i32, fetch: ReplicaFetch, number: u64, leader_epoch: i32, last_epoch: i32 },
    RequestOutcome { from: i32, to: i32, number: u64, body: Body },
    Alter { from: i32, epoch: i64, proposal: IsrProposal },
    Altered { to: i32, epoch: i64, partition_epoch: i32, response: Result<CommittedIsr, ErrorCode> },
}

pub struct World {
    random: Random,
    flaw: Option<Flaw>,
    controller: Controller,
    brokers: Vec<Broker>,
    messages: Vec<Message>,
    now_ms: i64,
    min_isr: usize,
    next_value: u64,
    next_fetch: u64,
    /// What somebody knows to be committed, by offset.
    committed: Vec<u64>,
    /// Followers whose fetch has been counted, and who may come in.
    to_judge: Vec<(i32, ReplicaFetch)>,
    is_calm: bool,
}

impl World {
    pub fn new(seed: u64, flaw: Option<Flaw>) -> Self {
        let mut random = Random::from_seed(seed);
        let brokers = 3 + random.below(3) as i32;
        let min_isr = 1 + random.below(2);
        let mut controller = Controller::new(brokers, min_isr);
        controller.trusts_unclean_restarts = flaw == Some(Flaw::TrustsUncleanRestarts);
        controller.ignores_broker_epochs = flaw == Some(Flaw::IgnoresBrokerEpochs);
        let mut world = Self {
            random,
            flaw,
            controller,
            brokers: (1..=brokers).map(Broker::new).collect(),
            messages: Vec::new(),
            now_ms: 1_000,
            min_isr,
            next_value: 0,
            next_fetch: 0,
            committed: Vec::new(),
            to_judge: Vec::new(),
            is_calm: false,
        };
        for id in 1..=brokers {
            world.follow(id, 0);
        }
        world
    }

    pub fn run_and_recover(&mut self, steps: u64) {
        for _ in 0..steps {
            self.step();
        }
        self.recover();
    }

    fn broken(&self, why: &str) -> ! {
        panic!("at {} ms: {why}", self.now_ms);
    }

    fn must(&self, outcome: Result<(), String>) {
        if let Err(why) = outcome {
            self.broken(&why);
        }
    }

    fn at(&mut self, id: i32) -> &mut Broker {
        &mut self.brokers[id as usize - 1]
    }

    fn any(&mut self) -> i32 {
        1 + self.random.below(self.brokers.len()) as i32
    }

    fn view_of(&self, id: i32) -> Rc<View> {
        Rc::clone(&self.controller.views[self.brokers[id as usize - 1].view])
    }

    fn terms(&self) -> IsrParams {
        IsrParams { now_ms: self.now_ms, lag_max_ms: LAG_MAX_MS, min_isr: self.min_isr }
    }

    fn step(&mut self) {
        self.now_ms += self.random.below(8) as i64;
        match self.random.below(100) {
            0..=34 => self.deliver(),
            35..=54 => self.fetch(),
            55..=69 => self.produce(),
            70..=79 => self.learn(),
            80..=84 => self.judge(),
            85..=86 => self.shrink(),
            87..=89 => {
                let id = self.any();
                let broker = self.at(id);
                broker.flushed = broker.log.len();
            }
            90..=91 => self.fence_or_not(),
            92..=93 => {
                let id = self.any();
                self.stop(id);
            }
            94..=95 => {
                let id = self.any();
                self.start(id);
            }
            96 => {
                let id = self.any();
                self.controller.prefer(id);
                trace(|| format!("{id} is preferred"));
            }
            97 => self.read(),
            _ => self.propose(),
        }
    }

    /// A broker learns what the controller has decided, one decision after the other or several at once.
    fn learn(&mut self) {
        let id = self.any();
        let last = self.controller.views.len() - 1;
        let view = self.at(id).view;
        if self.at(id).is_up && view < last {
            let next = if self.random.one_in(3) { last } else { view + 1 };
            self.follow(id, next);
        }
    }

    fn follow(&mut self, id: i32, next: usize) {
        let view = Rc::clone(&self.controller.views[next]);
        let now_ms = self.now_ms;
        let flaw = self.flaw;
        let partition = view.partition.clone();
        trace(|| {
            format!(
                "{id} learns: leader {} of epoch {}, isr {:?}",
                partition.leader, partition.leader_epoch, partition.isr
            )
        });
        let broker = self.at(id);
        broker.view = next;
        let before = matches!(broker.role, Role::Leader(_));
        let outcome = broker.follow(&view, now_ms, flaw);
        let leads = matches!(broker.role, Role::Leader(_));
        self.must(outcome);
        if leads && !before {
            self.check_leader(id);
        }
        self.advance(id);
    }

    /// Whatever was committed is in the log of a new leader.
    fn check_leader(&mut self, id: i32) {
        let view = self.view_of(id);
        if view.partition.leader_epoch != self.controller.partition().leader_epoch {
            // It has been succeeded already: what was committed since is not its business.
            return;
        }
        self.check_complete(id);
    }

    /// A broker that is down may have lost records, and leaves the ISR when it registers again.
    fn check_isr(&self) {
        for id in &self.controller.partition().isr {
            if self.brokers[*id as usize - 1].is_up {
                self.check_complete(*id);
            }
        }
    }

    fn check_complete(&self, id: i32) {
        let broker = &self.brokers[id as usize - 1];
        for (offset, value) in self.committed.iter().enumerate() {
            if broker.log.get(offset).map(|record| record.value) != Some(*value) {
                let found = broker.log.get(offset);
                self.broken(&format!("{id} has {found:?} at {offset}, where {value} was committed"));
            }
        }
    }

    /// Moves a leader's high watermark; notes what became committed, and answers who waited for it.
    fn advance(&mut self, id: i32) {
        let terms = self.terms();
        let flaw = self.flaw;
        let view = self.view_of(id);
        let status_of = |id: i32| view.brokers.get(&id).copied();
        let broker = self.at(id);
        let before = broker.advance(&terms, &status_of, flaw);
        self.committed_by(id, before);
        let broker = self.at(id);
        let Role::Leader(leader) = &broker.role else { return };
        let may_acknowledge = leader.may_acknowledge(&terms);
        let high_watermark = broker.high_watermark;
        let all = broker.pending.len();
        broker.pending.retain(|(offset, _)| *offset >= high_watermark);
        count_if("acknowledgements", may_acknowledge && broker.pending.len() < all);
    }

    /// What a replica holds below its high watermark, from `before` on, is what all hold there.
    fn committed_by(&mut self, id: i32, before: i64) {
        let broker = &self.brokers[id as usize - 1];
        let log = &broker.log;
        let end = broker.high_watermark;
        let mut news = Vec::new();
        for offset in before..end {
            let value = log[offset as usize].value;
            match self.committed.get(offset as usize) {
                Some(known) if *known != value => {
                    self.broken(&format!("{id} has {value} committed at {offset}, where {known} was"));
                }
                Some(_) => {}
                None => news.push(value),
            }
        }
        self.committed.extend(news);
    }

    fn produce(&mut self) {
        if self.is_calm && !self.committed.is_empty() {
            return;
        }
        let id = self.any();
        let terms = self.terms();
        let value = self.next_value;
        self.next_value += 1;
        let broker = self.at(id);
        let Role::Leader(leader) = &broker.role else { return };
        if leader.is_under_min_isr(&terms) {
            return;
        }
        let epoch = leader.epoch().0;
        broker.pending.push((broker.end(), value));
        broker.append(Record { epoch, value, is_whole: true });
        trace(|| format!("{id} appends {value} in epoch {epoch}"));
        self.advance(id);
    }

    /// A consumer reads from whoever leads: what it has seen must stay.
    fn read(&mut self) {
        let id = self.any();
        let is_flawed = self.flaw == Some(Flaw::ReadsToTheEnd);
        let broker = self.at(id);
        if is_flawed && matches!(broker.role, Role::Leader(_)) {
            let before = std::mem::replace(&mut broker.high_watermark, broker.log.len() as i64);
            self.committed_by(id, before);
            self.at(id).high_watermark = before;
        }
    }

    fn fetch(&mut self) {
        let id = self.any();
        let number = self.next_fetch;
        let flaw = self.flaw;
        self.next_fetch += 1;
        let broker = self.at(id);
        let Role::Follower { leader, epoch } = broker.role else { return };
        if leader < 1 {
            return;
        }
        broker.fetching = Some(number);
        let fetch = ReplicaFetch {
            replica: id,
            broker_epoch: if flaw == Some(Flaw::IgnoresBrokerEpochs) { -1 } else { broker.epoch },
            fetch_offset: Offset(broker.end()),
            log_start_offset: Offset(0),
        };
        let last_epoch = broker.last_fetched_epoch(flaw);
        self.messages.push(Message::Fetch { to: leader, fetch, number, leader_epoch: epoch, last_epoch });
    }

    /// Something arrives: anything that is on its way, perhaps not for the last time, perhaps never.
    fn deliver(&mut self) {
        if self.messages.is_empty() {
            return;
        }
        let at = if self.is_calm { 0 } else { self.random.below(self.messages.len()) };
        let message = match self.random.below(20) {
            // What is asked of the controller is not asked twice at a time: see `propose`.
            0 if !self.is_calm && !matches!(self.messages[at], Message::Alter { .. }) => {
                count("repeated messages");
                self.messages[at].clone()
            }
            1 if !self.is_calm => {
                count("lost messages");
                self.messages.remove(at);
                return;
            }
            _ => self.messages.remove(at),
        };
        trace(|| format!("arrives: {message:?}"));
        match message {
            Message::Fetch { to, fetch, number, leader_epoch, last_epoch } => {
                self.serve(to, &fetch, number, (leader_epoch, last_epoch));
            }
            Message::RequestOutcome { from, to, number, body } => self.take(from, to, number, body),
            Message::Alter { from, epoch, proposal } => {
                let response = self.controller.alter(from, &proposal);
                self.check_isr();
                let partition_epoch = proposal.partition_epoch;
                self.messages.push(Message::Altered { to: from, epoch, partition_epoch, response });
            }
            Message::Altered { to, epoch, partition_epoch, response } => {
                let broker = self.at(to);
                if broker.epoch == epoch
                    && let Role::Leader(leader) = &mut broker.role
                {
                    let after = match response {
                        Ok(granted) => leader.on_isr_committed(granted),
                        Err(code) => leader.on_isr_rejected(partition_epoch, code),
                    };
                    if after == AlterPartitionOutcome::Retry {
                        broker.sent_proposal = None;
                    }
                    self.advance(to);
                }
            }
        }
    }

    fn serve(&mut self, to: i32, fetch: &ReplicaFetch, number: u64, epochs: (i32, i32)) {
        let view = self.view_of(to);
        let status_of = |id: i32| view.brokers.get(&id).copied();
        let now_ms = self.now_ms;
        let broker = self.at(to);
        if !broker.is_up {
            return;
        }
        let body = broker.serve(fetch, epochs, &status_of, now_ms);
        self.advance(to);
        if matches!(body, Body::Records { .. }) {
            self.to_judge.push((to, *fetch));
        }
        self.messages.push(Message::RequestOutcome { from: to, to: fetch.replica, number, body });
    }

    /// The bytes leave the leader's page cache when they are sent, not when they were promised.
    fn take(&mut self, from: i32, to: i32, number: u64, body: Body) {
        let mut records = Vec::new();
        if let Body::Records { from: start, end, .. } = body {
            let log = &self.brokers[from as usize - 1].log;
            let range = (start as usize).min(log.len())..(end as usize).min(log.len());
            records.extend_from_slice(&log[range]);
            if !self.is_calm && !records.is_empty() && self.random.one_in(20) {
                let at = self.random.below(records.len());
                records[at] = Record { is_whole: false, value: u64::MAX, ..records[at] };
            }
        }
        let flaw = self.flaw;
        let broker = self.at(to);
        if !broker.is_up || broker.fetching != Some(number) {
            return;
        }
        broker.fetching = None;
        count_if("corrupt fetches", records.iter().any(|record| !record.is_whole));
        let before = broker.high_watermark;
        let outcome = broker.take(body, &records, flaw);
        self.must(outcome);
        self.committed_by(to, before);
    }

    /// A leader looks whether a follower that fetched should come in.
    fn judge(&mut self) {
        if self.to_judge.is_empty() {
            return;
        }
        let at = self.random.below(self.to_judge.len());
        let (id, fetch) = self.to_judge.swap_remove(at);
        let view = self.view_of(id);
        let status_of = |id: i32| view.brokers.get(&id).copied();
        let is_mixed = self.flaw == Some(Flaw::MixesReplicaStates);
        let now_ms = self.now_ms;
        let broker = self.at(id);
        let offsets = broker.offsets();
        let Role::Leader(leader) = &mut broker.role else { return };
        if is_mixed {
            // The incarnation is read from the metadata of now, the offset from the fetch of then.
            let broker_epoch = view.brokers[&fetch.replica].epoch;
            let forged = ReplicaFetch { broker_epoch, ..fetch };
            let _ = leader.update_follower_fetch_state(&forged, &offsets, now_ms, &status_of);
        }
        leader.maybe_expand_isr(fetch.replica, &offsets, &status_of);
        self.advance(id);
    }

    fn shrink(&mut self) {
        let id = self.any();
        let terms = self.terms();
        let broker = self.at(id);
        let offsets = broker.offsets();
        if let Role::Leader(leader) = &mut broker.role {
            leader.maybe_shrink_isr(&offsets, &terms);
        }
        self.advance(id);
    }

    /// What a leader wants goes to the controller, again where it was lost; a broker has one such request on its way at
    /// most, as Kafka's have.
    fn propose(&mut self) {
        let id = self.any();
        let is_waited_for = |it: &Message| match it {
            Message::Alter { from: leader, .. } | Message::Altered { to: leader, .. } => *leader == id,
            _ => false,
        };
        if self.messages.iter().any(is_waited_for) {
            return;
        }
        let view = self.view_of(id);
        let status_of = |id: i32| -> Option<BrokerStatus> { view.brokers.get(&id).copied() };
        let broker = self.at(id);
        let epoch = broker.epoch;
        let Role::Leader(leader) = &broker.role else { return };
        let Some(proposal) = leader.proposal(&status_of) else { return };
        let joining = proposal.isr.iter().map(|(id, _)| *id).find(|id| !leader.isr().contains(id));
        self.messages.push(Message::Alter { from: id, epoch, proposal });
        if let Some(joining) = joining
            && self.random.one_in(4)
        {
            self.bounce(joining);
        }
    }

    /// A broker restarts before the requests of its last life have arrived.
    fn bounce(&mut self, id: i32) {
        self.stop(id);
        if !self.at(id).is_up {
            count("restarts of a joining replica");
            self.start(id);
            self.controller.unfence(id);
        }
    }

    fn fence_or_not(&mut self) {
        let id = self.any();
        let is_up = self.at(id).is_up;
        let is_active = self.controller.is_active(id);
        if is_up && !is_active {
            self.controller.unfence(id);
            trace(|| format!("{id} is unfenced"));
        } else if is_active && (!is_up || (!self.is_calm && self.random.one_in(6) && self.may_go(id, true))) {
            self.controller.fence(id);
            count_if("fenced live brokers", is_up);
            trace(|| format!("{id} is fenced"));
        }
    }

    fn stop(&mut self, id: i32) {
        if self.is_calm || !self.at(id).is_up {
            return;
        }
        let is_clean = self.random.one_in(3);
        if !self.may_go(id, is_clean) {
            return;
        }
        // What it had asked for came before its end, or never.
        self.messages.retain(|it| !matches!(it, Message::Alter { from, .. } if *from == id));
        let flushed = self.at(id).flushed;
        let len = self.at(id).log.len();
        let keep = match self.random.below(4) {
            _ if is_clean => len,
            0 => 0,
            1 => len,
            _ => flushed + self.random.below(len - flushed + 1),
        };
        count_if("clean stops", is_clean);
        count_if("crashes that lose records", (flushed..len).contains(&keep));
        count_if("wiped logs", keep < flushed);
        trace(|| format!("{id} stops (clean: {is_clean}), keeps {keep} of {len}"));
        let broker = self.at(id);
        broker.stop(keep);
        broker.was_clean = is_clean;
    }

    /// Nothing is promised where the last replica that has what was committed forgets it, or leaves those who did
    /// as the only ones in sync.
    fn may_go(&self, id: i32, keeps_all: bool) -> bool {
        let partition = self.controller.partition();
        let holders = || partition.isr.iter().chain(&partition.eligible_leader_replicas);
        let mut others = holders().filter(|it| **it != id).peekable();
        let is_last = others.peek().is_none();
        let is_holder = holders().any(|it| *it == id);
        !is_holder || (keeps_all && is_last) || others.any(|it| self.brokers[*it as usize - 1].is_up)
    }

    fn start(&mut self, id: i32) {
        if self.at(id).is_up {
            return;
        }
        let was_clean = self.at(id).was_clean;
        let epoch = self.controller.register(id, was_clean);
        trace(|| format!("{id} starts with epoch {epoch}"));
        let last = self.controller.views.len() - 1;
        let broker = self.at(id);
        broker.epoch = epoch;
        broker.is_up = true;
        self.follow(id, last);
    }

    /// Everybody is well again: all replicas come to hold the same, and all of it is committed.
    fn recover(&mut self) {
        self.is_calm = true;
        for _ in 0..40_000 {
            self.step();
            // What is on its way arrives in time.
            self.deliver();
            self.judge();
            let isr = self.controller.partition().isr.len();
            let first = &self.brokers[0];
            let is_done = isr == self.brokers.len()
                && !self.committed.is_empty()
                && self.brokers.iter().all(|it| it.log == first.log && it.high_watermark == it.end());
            if is_done {
                return;
            }
            if let Some(down) = self.brokers.iter().find(|it| !it.is_up) {
                self.start(down.id);
            }
        }
        let states: Vec<_> = self.brokers.iter().map(|it| (it.id, it.end(), it.high_watermark)).collect();
        self.broken(&format!(
            "the replicas do not come together: {states:?}, {:?}",
            self.controller.partition()
        ));
    }
}
