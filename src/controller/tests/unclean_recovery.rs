//! Elections of the most complete replica.

use klamm_metadata::{FULL_DIRECTORY, LeaderRecoveryState, ReplicaDirectory};
use klamm_protocol::log_ends::{LogEnd, ReplicaLog};
use klamm_protocol::messages::describe_log_ends_request::DescribeLogEndsRequest;
use klamm_protocol::messages::elect_leaders_request::ElectLeadersRequest;
use klamm_protocol::messages::partition_change_record::PartitionChangeRecord;

use super::*;
use crate::elect_leaders::{UNCLEAN, describe_log_ends, elect_leaders};
use crate::log_dirs;
use crate::partition_change::PartitionChange;
use crate::unclean_recovery::{log_ends_request, report_log_ends};

const MIN_TWO: &[(&str, &str)] = &[("min.insync.replicas", "2")];

pub(super) fn end(epoch: i32, offset: i64) -> ReplicaLog {
    ReplicaLog::Online(LogEnd { epoch, offset, is_whole: true })
}

impl Cluster {
    /// `t` is on brokers 1 to 3. Node 4 is the only voter.
    fn of_klamm(settings: &[(&str, &str)]) -> Self {
        let mut cluster = Self::new();
        cluster.runs_klamm = true;
        cluster.quorum.voters = vec![4];
        (1..=4).for_each(|broker| cluster.start(broker));
        cluster.create("t", &[&[1, 2, 3]], settings);
        cluster
    }

    /// All replicas are down. Broker 3 led last, and with two required replicas, 2 is eligible too.
    fn after_power_failure(settings: &[(&str, &str)]) -> Self {
        let mut cluster = Self::of_klamm(settings);
        (1..=3).for_each(|broker| cluster.kill(broker));
        cluster
    }

    pub(super) fn report(&mut self, broker: i32, log: ReplicaLog) {
        let request = log_ends_request(&self.image, broker, self.epoch_of(broker), |_, _| log);
        self.decide(|context| report_log_ends(context, &request));
    }

    /// Starts a broker after a crash, and lets it report.
    fn restart(&mut self, broker: i32, log: ReplicaLog) {
        let mut request = self.registration(broker, -1);
        if log == ReplicaLog::Replaced {
            request.log_dirs = vec![directory_of(broker + 10)];
        }
        self.start_with(&request);
        self.report(broker, log);
    }

    fn assign(&mut self, broker: i32, directory: Uuid) {
        let topic_id = self.image.topic("t").unwrap().id;
        let replica = ReplicaDirectory { topic_id, partition: 0, directory };
        let request = log_dirs::request(broker, self.epoch_of(broker), &[replica]);
        self.decide(|context| log_dirs::assign(context, &request));
    }

    /// Lets time pass, in which `alive` send heartbeats that unfence nobody. Timers run only if they are scheduled.
    fn wait(&mut self, seconds: usize, alive: &[i32]) {
        for _ in 0..seconds {
            self.elapsed_ms += 1_000;
            for &broker_id in alive {
                let broker_epoch = self.epoch_of(broker_id);
                self.beat_with(&BrokerHeartbeatRequest { broker_id, broker_epoch, ..Default::default() });
            }
            if self.sessions.next_deadline_ms(&self.image).is_some_and(|due| due <= self.elapsed_ms) {
                self.pass(0);
            }
        }
    }

    fn fail_over(&mut self) {
        self.sessions = BrokerSessions::new(&self.image, SESSION_MS, None, self.elapsed_ms);
    }

    /// Requests an unclean election, which must agree with its preview.
    fn elect_uncleanly(&mut self) -> i32 {
        let preview = self.decide(|context| describe_log_ends(context, &DescribeLogEndsRequest::default()));
        let request =
            ElectLeadersRequest { election_type: UNCLEAN, topic_partitions: None, ..Default::default() };
        self.decide(|context| elect_leaders(context, &request));
        assert_eq!(preview.partitions[0].candidate, self.leader());
        self.leader()
    }

    fn leader(&self) -> i32 {
        self.partition("t", 0).leader
    }
}

#[test]
fn the_highest_epoch_leads_and_then_the_longest_log() {
    let damaged = ReplicaLog::Online(LogEnd { epoch: 1, offset: 9, is_whole: false });
    let cases = [
        ([end(1, 9), end(1, 8), end(-1, 0)], 1),
        ([end(0, 99), end(1, 8), end(1, 7)], 2),
        ([end(1, 9), end(1, 9), end(1, 9)], 3),
        ([end(1, 8), end(1, 9), damaged], 2),
        ([end(0, 5), end(-1, 9), end(-1, 9)], 3),
        ([end(-1, 99), end(1, 9), end(1, 8)], 2),
        ([end(1, 5), end(1, 9), ReplicaLog::Failed], 2),
    ];
    for (logs, expected) in cases {
        let mut cluster = Cluster::after_power_failure(MIN_TWO);
        for broker in [3, 2, 1] {
            assert_eq!(cluster.leader(), -1);
            cluster.restart(broker, logs[broker as usize - 1]);
        }
        assert_eq!(cluster.leader_isr_elr("t"), (expected, vec![expected], vec![]), "{logs:?}");
        let partition = cluster.partition("t", 0);
        assert_eq!(partition.leader_recovery_state, LeaderRecoveryState::Recovering);
        assert!(partition.last_known_elr.is_empty());
    }
}

#[test]
fn an_unclean_election_does_not_complete_a_reassignment_that_removes_its_leader() {
    let mut cluster = Cluster::at_level(30, false);
    (1..=2).for_each(|broker| cluster.start(broker));
    cluster.create("t", &[&[2, 1]], &[]);
    cluster.kill(2);
    // Another controller has left the move open. Without ELR, its dead target stays in the ISR.
    let stored = PartitionRegistration {
        leader: -1,
        isr: vec![2],
        removing_replicas: vec![1],
        ..cluster.partition("t", 0).clone()
    };
    let record = cluster.decide(|context| {
        let mut change =
            PartitionChange::new(context.cluster(), context.image().topic("t").unwrap(), 0, &stored);
        change.unclean_leader = Some(1);
        Decision { records: Vec::new(), response: change.build() }
    });
    let expected = PartitionChangeRecord {
        topic_id: cluster.image.topic("t").unwrap().id,
        partition_id: 0,
        leader: 1,
        isr: Some(vec![1]),
        leader_recovery_state: 1,
        ..Default::default()
    };
    assert_eq!(record, Some(expected.into()));
}

#[test]
fn one_lost_disk_needs_no_operator_in_any_order_of_events() {
    // The first mention of a broker fences it, and the second starts it.
    let orders =
        [[1, 2, 3, 1, 2, 3], [1, 2, 3, 3, 2, 1], [1, 1, 2, 2, 3, 3], [3, 3, 1, 2, 2, 1], [2, 1, 1, 2, 3, 3]];
    for order in orders {
        for wiped in 1..=3 {
            let log =
                |broker: i32| if broker == wiped { ReplicaLog::Replaced } else { end(0, broker.into()) };
            let mut cluster = Cluster::of_klamm(MIN_TWO);
            for (at, &broker) in order.iter().enumerate() {
                if order[..at].contains(&broker) {
                    cluster.restart(broker, log(broker));
                } else {
                    cluster.kill(broker);
                }
                cluster.fail_over();
            }
            (1..=3).for_each(|broker| cluster.report(broker, log(broker)));
            assert_eq!(cluster.leader(), if wiped == 3 { 2 } else { 3 }, "{order:?}, {wiped}");
        }
    }
}

#[test]
fn an_operator_decides_unless_every_replica_answers_and_a_complete_one_has_its_disk() {
    let cases = [
        (&[][..], [end(0, 5), end(0, 6)], 2),
        (MIN_TWO, [end(0, 5), ReplicaLog::Replaced], 1),
        (MIN_TWO, [ReplicaLog::Down, end(0, 6)], 2),
        (MIN_TWO, [ReplicaLog::Failed, end(0, 6)], 2),
        (MIN_TWO, [ReplicaLog::Replaced, ReplicaLog::Replaced], -1),
    ];
    for (settings, logs, expected) in cases {
        let mut cluster = Cluster::after_power_failure(settings);
        cluster.restart(3, ReplicaLog::Replaced);
        let mut alive = vec![3];
        for (broker, log) in (1..).zip(logs).filter(|(_, log)| *log != ReplicaLog::Down) {
            cluster.restart(broker, log);
            alive.push(broker);
        }
        cluster.wait(100, &alive);
        assert_eq!(cluster.leader(), -1, "{logs:?}");
        assert_eq!(cluster.elect_uncleanly(), expected, "{logs:?}");
    }
}

#[test]
fn an_empty_log_on_a_new_disk_is_not_taken_for_the_original() {
    let mut cluster = Cluster::of_klamm(MIN_TWO);
    cluster.kill(1);
    cluster.kill(2);
    cluster.restart(2, ReplicaLog::Replaced);
    cluster.assign(2, directory_of(12));
    cluster.kill(3);
    cluster.restart(3, ReplicaLog::Replaced);
    cluster.restart(1, end(0, 5));
    cluster.report(2, end(-1, 0));
    cluster.wait(100, &[1, 2, 3]);
    assert_eq!(cluster.leader(), -1);
}

#[test]
fn the_wait_for_a_broker_is_bounded() {
    let started = |third: fn(&mut Cluster)| {
        let mut cluster = Cluster::after_power_failure(MIN_TWO);
        third(&mut cluster);
        cluster.restart(2, end(0, 9));
        cluster.restart(3, end(0, 5));
        cluster
    };
    let mut down = started(|_| {});
    down.wait(3, &[2, 3]);
    assert_eq!(down.leader(), 2);

    let recovering = started(|cluster| {
        let request = cluster.registration(1, -1);
        cluster.register(&request);
    });
    let silent = started(|cluster| cluster.start_uncleanly(1));
    for (mut cluster, expected) in [(recovering, 2), (silent, 3)] {
        cluster.wait(59, &[1, 2, 3]);
        assert_eq!(cluster.leader(), -1);
        cluster.wait(1, &[1, 2, 3]);
        assert_eq!(cluster.leader(), expected);
    }
}

#[test]
fn a_new_controller_elects_even_if_no_report_reaches_it() {
    let mut cluster = Cluster::after_power_failure(MIN_TWO);
    (1..=3).for_each(|broker| cluster.start_uncleanly(broker));
    cluster.fail_over();
    cluster.wait(61, &[1, 2, 3]);
    assert_eq!(cluster.leader(), 3);
}

#[test]
fn a_report_counts_only_for_its_broker_epoch() {
    let mut cluster = Cluster::after_power_failure(MIN_TWO);
    cluster.restart(1, end(0, 99));
    cluster.kill(1);
    cluster.start_uncleanly(1);
    cluster.restart(2, end(0, 9));
    cluster.restart(3, end(0, 5));
    assert_eq!(cluster.leader(), -1);
    cluster.report(1, end(0, 1));
    assert_eq!(cluster.leader(), 2);
}

#[test]
fn a_replica_or_a_voter_of_another_program_brings_back_kafkas_rule() {
    for other in [1, 4] {
        let mut cluster = Cluster::after_power_failure(MIN_TWO);
        cluster.restart(2, end(0, 9));
        assert_eq!(cluster.partition("t", 0).last_known_elr, [3, 2]);
        cluster.runs_klamm = false;
        cluster.kill(other);
        cluster.start_uncleanly(other);
        assert_eq!(cluster.partition("t", 0).last_known_elr, [3]);
        cluster.runs_klamm = true;
        cluster.start_uncleanly(3);
        assert_eq!(cluster.leader(), 3);
    }
}

#[test]
fn a_topic_that_allows_unclean_elections_takes_the_most_complete_follower_without_waiting() {
    let mut cluster = Cluster::of_klamm(&[("unclean.leader.election.enable", "true")]);
    cluster.set_isr("t", &[1]);
    cluster.kill(1);
    cluster.report(2, end(0, 5));
    cluster.report(3, end(0, 6));
    assert_eq!(cluster.leader(), 3);
}

#[test]
fn a_full_disk_does_not_cost_the_most_complete_replica_its_records() {
    let mut cluster = Cluster::of_klamm(MIN_TWO);
    cluster.assign(1, FULL_DIRECTORY);
    (1..=3).for_each(|broker| cluster.kill(broker));
    (1..=3).for_each(|broker| cluster.restart(broker, end(0, (10 - broker).into())));
    assert_eq!(cluster.leader(), 1);
    cluster.set_isr("t", &[1, 2]);
    assert_eq!(cluster.leader(), 2);
}
