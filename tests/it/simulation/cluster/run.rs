//! One event after the other.

use klamm_controller::ControllerOperation;
use klamm_test_support::simulation::count;

use super::queue::Event;
use super::replica::{Replica, Role};
use super::world::{PARTITIONS, TOPIC, World};

/// Within so many events after all faults everything must be well.
const RECOVERY_STEPS: u64 = 60_000;
/// A tier may also have to upload all that was written during the faults, and uploads are not much faster than the producers.
const TIERED_RECOVERY_STEPS: u64 = 200_000;

impl World {
    /// Lets the scenario's events happen, and then waits until all is well.
    pub fn run_and_recover(&mut self) {
        while self.steps < self.scenario.steps {
            self.step();
        }
        self.calm_down();
        let allowed = if self.scenario.is_tiered { TIERED_RECOVERY_STEPS } else { RECOVERY_STEPS };
        let last = self.steps + allowed;
        while !(self.is_draining && self.are_ends_equal()) {
            if self.steps > last {
                self.broken(&format!("the replicas do not come together: {}", self.summary()));
            }
            for _ in 0..64 {
                self.step();
            }
            self.is_draining = self.are_all_back() && self.is_healthy() && self.is_tier_healthy();
        }
        for partition in 0..PARTITIONS {
            self.compare_replicas(partition);
        }
    }

    /// The replicas of a healthy partition, with their nodes.
    fn replicas_of(&self, partition: usize) -> Vec<(usize, &Replica)> {
        let image = self.agreed.newest();
        let nodes =
            image.partition(TOPIC, partition as i32).unwrap().replicas.iter().map(|id| *id as usize - 1);
        nodes.map(|node| (node, self.nodes[node].replicas[partition].as_ref().unwrap())).collect()
    }

    fn are_ends_equal(&self) -> bool {
        (0..PARTITIONS).all(|partition| {
            let replicas = self.replicas_of(partition);
            let end = replicas[0].1.end();
            replicas.iter().all(|(_, replica)| replica.end() == end && replica.high_watermark == end)
        })
    }

    fn compare_replicas(&self, partition: usize) {
        let replicas = self.replicas_of(partition);
        let truth = &self.truths.last().unwrap().1[partition];
        let expected = if self.tracks_commits() { &truth.committed } else { &replicas[0].1.records };
        for (node, replica) in replicas {
            if replica.records != *expected {
                self.broken(&format!(
                    "node {} of partition {partition} ends with other records than were committed",
                    node + 1
                ));
            }
            if let Some(files) = &replica.files {
                self.must(node, partition, files.compare(expected, &truth.lost));
            }
        }
    }

    /// All replicas hold the same, in sync, and committed but for what is being written.
    fn is_healthy(&self) -> bool {
        let image = self.agreed.newest();
        let Some(topic) = image.topic(TOPIC) else { return false };
        topic.partitions.iter().all(|(index, partition)| {
            let is_whole = partition.isr.len() == partition.replicas.len()
                && partition.adding_replicas.is_empty()
                && partition.leader != -1;
            let truth =
                self.truths.iter().find(|(id, _)| *id == topic.id).map(|(_, all)| &all[*index as usize]);
            let committed = truth.map_or(0, |truth| truth.committed.len());
            is_whole
                && partition.replicas.iter().all(|id| {
                    let replica = self.nodes[*id as usize - 1].replicas[*index as usize].as_ref();
                    replica.is_some_and(|it| {
                        self.truths[it.topic].0 == topic.id
                            && it.records.len() >= committed
                            && it.high_watermark as usize + 40 >= committed
                    })
                })
        })
    }

    fn summary(&self) -> String {
        let image = self.agreed.newest();
        let partitions = image.topic(TOPIC).map(|topic| topic.partitions.clone());
        let replica = |replica: &Option<Replica>| {
            replica.as_ref().map(|it| {
                let role = match &it.role {
                    Role::None => "none".to_owned(),
                    Role::Leader(leader) => format!("leads {}", leader.epoch()),
                    Role::Follower { leader, epoch } => format!("follows {leader} in {epoch}"),
                };
                (it.local_start..it.end(), it.high_watermark, role)
            })
        };
        let nodes: Vec<_> = self
            .nodes
            .iter()
            .map(|node| {
                let roles: Vec<_> = node.replicas.iter().map(replica).collect();
                (
                    node.life,
                    node.quorum.as_ref().map(|it| (it.role(), it.epoch())),
                    node.term.is_some(),
                    roles,
                )
            })
            .collect();
        format!("{partitions:?}, {nodes:?}")
    }

    fn step(&mut self) {
        let Some((at, event)) = self.queue.pop() else { self.broken("nothing will ever happen") };
        self.now = self.now.max(at);
        let (node, is_there) = match event.location() {
            Location::World => (None, true),
            Location::Node(node) => (Some(node), true),
            Location::Process(node, life) => (Some(node), self.nodes[node].life_number == life),
            Location::Quorum(node, life) => (Some(node), self.nodes[node].quorum_life == life),
        };
        let Some(node) = node else { return self.happen(event) };
        if !is_there || !self.nodes[node].is_up() {
            return;
        }
        if self.nodes[node].paused_until > self.now {
            count("events delayed by a pause");
            // What arrives meanwhile waits in its buffers.
            let until = self.nodes[node].paused_until;
            if let Event::Tick { .. } = event {
                self.nodes[node].next_tick = until;
            }
            return self.queue.push(until, event);
        }
        self.happen(event);
    }

    fn happen(&mut self, event: Event) {
        self.steps += 1;
        match event {
            Event::Tick { node, .. } => {
                if self.nodes[node].next_tick > self.now {
                    self.steps -= 1;
                    return;
                }
                self.act(node, klamm_controller::quorum::Quorum::tick);
            }
            Event::Ask { from, from_life, to, call, request, .. } => {
                if !matches!(*request, klamm_controller::quorum::Request::Fetch(_)) {
                    self.note(|| format!("{} -> {}: {request:?}", from + 1, to + 1));
                }
                self.on_request(from, from_life, to, call, *request);
            }
            Event::Respond { to, call, response, .. } => self.on_response(to, call, *response),
            Event::ControllerOperation { from, from_life, to, number, mut question } => {
                self.note_report(to, &mut question);
                self.consider(from, from_life, to, number, &question);
            }
            Event::Reply { to, number, reply, .. } => self.replied(to, number, *reply),
            Event::Beat { node, .. } => self.beat(node),
            Event::Apply { node, .. } => self.apply(node),
            Event::Look { node, .. } => self.look(node),
            Event::Propose { node, number, .. } => self.propose(node, number),
            Event::Turn { node, partition, turn, .. } => {
                if self.nodes[node].replicas[partition].as_ref().is_some_and(|it| it.turn == turn) {
                    self.turn(node, partition);
                } else {
                    self.steps -= 1;
                }
            }
            Event::Fetch { from, to, pending } => self.serve(from, to, pending),
            Event::Fetched { from, from_life, to, partition, number, body, .. } => {
                self.fetched(from, from_life, to, partition, number, body);
            }
            Event::Produce { partition } => self.produce(partition),
            Event::Judge { node, pending, .. } => self.judge(node, &pending),
            Event::Lost { node } => {
                if let Some(active) = self.in_office().filter(|active| self.cut[*active] == 0) {
                    self.decide(active, &ControllerOperation::ConnectionLost(node as i32 + 1), None);
                    self.settle(active);
                }
            }
            Event::Restart { node } => {
                if !self.nodes[node].is_up() {
                    self.start(node);
                    self.fail_start_soon(node);
                }
            }
            Event::FailStart { node, life } => self.fail_start(node, life),
            Event::Pursue { node } => self.pursue(node),
            Event::Swap { partition, between, left } => self.swap(partition, between, left),
            Event::Flush { node, life } => self.flush(node, life),
            Event::TierCall { node, work, answer, .. } => self.run_call(node, work, answer),
            Event::Request { work, caller } => self.apply_request(work, caller),
            Event::TierAnswer { node, answer, value, .. } => self.answer_call(node, answer, value),
            Event::CancelMove { index } => self.reassign(index, None),
            Event::Admin => self.admin(),
            Event::Fault => self.fault(),
        }
    }

    /// A request arrives at the node that was taken for the active controller.
    fn consider(
        &mut self,
        from: usize,
        from_life: u32,
        to: usize,
        number: u64,
        question: &ControllerOperation,
    ) {
        let has_ended = from_life <= self.nodes[from].ended_life;
        if has_ended && matches!(question, ControllerOperation::AlterPartition(_)) {
            return;
        }
        let who = Some((from, from_life, number));
        if self.nodes[to].term.is_some() {
            self.decide(to, question, who);
            self.settle(to);
        } else if !self.is_lost(to, from) {
            let delay = self.delay(to, from);
            self.push(delay, Event::Reply { to: from, life: from_life, number, reply: Box::new(None) });
        }
    }

    /// Some of what was written is on disk now, and some of what is known to be committed.
    fn flush(&mut self, node: usize, life: u32) {
        let after = 50 + self.random.below(300) as i64;
        self.push(after, Event::Flush { node, life });
        let draw = self.random.next();
        for (at, replica) in self.nodes[node].replicas.iter_mut().flatten().enumerate() {
            if let Some(files) = &mut replica.files {
                files.maintain(&mut self.random);
                continue;
            }
            if draw & (1 << at) != 0 {
                replica.flushed = replica.records.len();
            }
            if draw & (16 << at) != 0 {
                replica.checkpoint = replica.high_watermark;
            }
        }
    }
}

/// Where an event happens.
enum Location {
    World,
    Node(usize),
    /// One life of a process.
    Process(usize, u32),
    /// One life of its part in the quorum.
    Quorum(usize, u32),
}

impl Event {
    fn location(&self) -> Location {
        match self {
            Self::Tick { node, life } => Location::Quorum(*node, *life),
            Self::Ask { to, to_life, .. } => Location::Quorum(*to, *to_life),
            Self::Respond { to, life, .. } => Location::Quorum(*to, *life),
            Self::Beat { node, life }
            | Self::Apply { node, life }
            | Self::Look { node, life }
            | Self::Propose { node, life, .. }
            | Self::Turn { node, life, .. }
            | Self::Judge { node, life, .. }
            | Self::TierCall { node, life, .. }
            | Self::TierAnswer { node, life, .. }
            | Self::Flush { node, life } => Location::Process(*node, *life),
            Self::Reply { to, life, .. } | Self::Fetched { to, life, .. } => Location::Process(*to, *life),
            Self::Fetch { to, .. } | Self::ControllerOperation { to, .. } => Location::Node(*to),
            Self::Restart { .. }
            | Self::FailStart { .. }
            | Self::Pursue { .. }
            | Self::Swap { .. }
            | Self::Lost { .. }
            | Self::Produce { .. }
            | Self::Request { .. }
            | Self::CancelMove { .. }
            | Self::Admin
            | Self::Fault => Location::World,
        }
    }
}
