//! Consumers: they fetch what their heartbeats assign, take their time, say anything of their records, and die.

use klamm_coordinator::share::AcknowledgeType;
use klamm_coordinator::{Request, Response};
use klamm_protocol::messages::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use klamm_test_support::simulation::count;

use super::world::{GROUP, PARTITIONS, TOPIC, World};

/// Every record at a multiple of this offset fails, whoever tries it.
const POISON: i64 = 23;

#[derive(Default)]
pub struct Consumer {
    is_dead: bool,
    member_epoch: i32,
    /// How many it has sent: only the response to the last is waited for.
    heartbeats: u64,
    assigned: Vec<i32>,
    /// Whom it takes for the leader of each partition.
    leaders: [usize; PARTITIONS],
}

pub fn name_of(consumer: usize) -> String {
    format!("member-{consumer}")
}

impl World {
    pub fn start_consumer(&mut self) {
        let consumer = self.consumers.len();
        let leaders = self.partitions.each_ref().map(|partition| partition.leader);
        self.consumers.push(Consumer { leaders, ..Consumer::default() });
        self.heartbeat(consumer);
        self.poll(consumer);
    }

    /// Its process ends, or its machine falls silent.
    pub fn kill_consumer(&mut self, consumer: usize) {
        self.consumers[consumer].is_dead = true;
        if !self.fails("sessions left open", 2) {
            self.end_sessions(consumer);
        }
    }

    pub fn replace_consumer(&mut self) {
        let consumer = self.random.below(self.consumers.len());
        if !self.consumers[consumer].is_dead {
            count("deaths");
            self.kill_consumer(consumer);
            self.start_consumer();
        }
    }

    /// A message on one of a consumer's connections, which end with it.
    fn send_for(&mut self, consumer: usize, arrive: impl FnOnce(&mut Self) + 'static) {
        self.send(move |world| {
            if !world.consumers[consumer].is_dead {
                arrive(world);
            }
        });
    }

    fn heartbeat(&mut self, consumer: usize) {
        self.consumers[consumer].heartbeats += 1;
        let Consumer { is_dead: false, member_epoch, heartbeats, .. } = self.consumers[consumer] else {
            return;
        };
        let request = Request::ShareGroupHeartbeat(ShareGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: name_of(consumer).into(),
            member_epoch,
            subscribed_topic_names: (member_epoch == 0).then(|| vec![TOPIC.into()]),
            ..Default::default()
        });
        let hear = move |world: &mut Self, reply| {
            let Response::ShareGroupHeartbeat(response) = reply else { panic!("{reply:?}") };
            let member = &mut world.consumers[consumer];
            if member.heartbeats != heartbeats {
                return;
            }
            member.member_epoch = response.member_epoch;
            if response.error_code != 0 {
                member.member_epoch = 0;
                member.assigned = Vec::new();
            } else if let Some(assignment) = response.assignment {
                member.assigned =
                    assignment.topic_partitions.into_iter().flat_map(|topic| topic.partitions).collect();
            }
        };
        self.send_for(consumer, move |world| world.call_groups(1, request, hear));
        self.after(100, move |world| world.heartbeat(consumer));
    }

    fn poll(&mut self, consumer: usize) {
        if self.consumers[consumer].is_dead {
            return;
        }
        for partition in self.consumers[consumer].assigned.clone() {
            let known = &mut self.consumers[consumer].leaders[partition as usize];
            if !self.leaders[*known].is_alive || self.random.one_in(4) {
                *known = self.partitions[partition as usize].leader;
            }
            let epoch = *known;
            self.send_for(consumer, move |world| {
                let offsets = world.fetch(epoch, consumer);
                world.send_for(consumer, move |world| world.process(consumer, epoch, offsets));
            });
        }
        self.within(60, move |world| world.poll(consumer));
    }

    fn process(&mut self, consumer: usize, epoch: usize, offsets: Vec<i64>) {
        if offsets.is_empty() {
            return;
        }
        let longest_ms = if self.fails("slow consumers", 5) { 200 } else { 30 };
        self.within(longest_ms, move |world| {
            let usual = world.verdict();
            let verdict = |offset| match offset % POISON {
                0 => (offset, AcknowledgeType::Release),
                _ if world.random.one_in(3) => (offset, world.verdict()),
                _ => (offset, usual),
            };
            let message: Vec<_> = offsets.into_iter().map(verdict).collect();
            let kept = message.iter().filter(|it| it.1 == AcknowledgeType::Renew).map(|it| it.0).collect();
            world.process(consumer, epoch, kept);
            // Some clients take their acknowledgements to the next leader.
            let to = if world.fails("acknowledgements to the newest leader", 3) {
                world.successor_of(epoch)
            } else {
                epoch
            };
            world.send_for(consumer, move |world| world.acknowledge(to, consumer, &message));
        });
    }

    fn verdict(&mut self) -> AcknowledgeType {
        match self.random.below(10) {
            0 => AcknowledgeType::Reject,
            1..3 => AcknowledgeType::Release,
            3..5 => AcknowledgeType::Renew,
            _ => AcknowledgeType::Accept,
        }
    }
}
