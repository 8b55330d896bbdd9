//! A request that lists the partitions of one topic does not copy that topic for each of them.

use klamm_metadata::ReplicaDirectory;
use klamm_protocol::messages::alter_mirror_topic_request::{AlterMirrorPartition, AlterMirrorTopicRequest};
use klamm_protocol::messages::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use klamm_protocol::messages::create_partitions_request::{
    CreatePartitionsAssignment, CreatePartitionsRequest, CreatePartitionsTopic,
};
use klamm_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use klamm_protocol::messages::list_partition_reassignments_request::{
    ListPartitionReassignmentsRequest, ListPartitionReassignmentsTopics,
};
use klamm_protocol::mirror::{MirrorAction, MirrorState};

use super::unclean_recovery::end;
use super::*;
use crate::alter_partition::alter_partition;
use crate::elect_leaders::{UNCLEAN, elect_leaders};
use crate::unclean_recovery::{log_ends_request, report_log_ends};
use crate::{log_dirs, mirror, reassignments, topic_changes};

const COUNT: usize = 50;

fn all() -> impl Iterator<Item = i32> {
    (0..).take(COUNT)
}

/// Each partition of `t` is on brokers 1 and 2. Node 3 is the only voter.
fn with_large_topic() -> Cluster {
    let mut cluster = Cluster::new();
    cluster.runs_klamm = true;
    cluster.quorum.voters = vec![3];
    (1..=3).for_each(|broker| cluster.start(broker));
    cluster.create("t", &[&[1, 2][..]; COUNT], &[]);
    cluster
}

/// Runs a handler that must write one record for each partition. It may copy the topic once, because the last image keeps it.
#[track_caller]
fn check<A>(cluster: &mut Cluster, handler: impl FnOnce(&mut Context<'_>) -> Decision<A>) {
    let mut work = (0, 0);
    cluster.decide(|context| {
        let decision = handler(context);
        work = (decision.records.len(), context.builder.topic_copies());
        decision
    });
    assert_eq!(work, (COUNT, 1), "records, and copies of the topic");
}

/// Lists every partition twice: the second entry must see the first one's change.
fn reassignment(replicas: Option<&[i32]>) -> AlterPartitionReassignmentsRequest {
    let partition = |partition_index| ReassignablePartition {
        partition_index,
        replicas: replicas.map(<[i32]>::to_vec),
        ..Default::default()
    };
    let partitions = all().chain(all()).map(partition).collect();
    let topics = vec![ReassignableTopic { name: "t".into(), partitions, ..Default::default() }];
    AlterPartitionReassignmentsRequest { topics, ..Default::default() }
}

/// Lists every partition twice, or none, which means all.
fn election(election_type: i8, lists: bool) -> ElectLeadersRequest {
    let topic =
        TopicPartitions { topic: "t".into(), partitions: all().chain(all()).collect(), ..Default::default() };
    ElectLeadersRequest { election_type, topic_partitions: lists.then(|| vec![topic]), ..Default::default() }
}

#[test]
fn a_reassignment_and_its_cancellation_copy_the_topic_once() {
    let mut cluster = with_large_topic();
    for replicas in [Some(&[1, 3][..]), None] {
        check(&mut cluster, |context| reassignments::alter(context, &reassignment(replicas)));
    }
}

#[test]
fn a_list_of_reassignments_has_each_requested_partition_once() {
    let mut cluster = with_large_topic();
    cluster.decide(|context| reassignments::alter(context, &reassignment(Some(&[1, 3]))));
    let topics =
        [("t", vec![7, 3, 7]), ("u", vec![4]), ("t", vec![5, 999])].map(|(name, partition_indexes)| {
            ListPartitionReassignmentsTopics { name: name.into(), partition_indexes, ..Default::default() }
        });
    let request = ListPartitionReassignmentsRequest { topics: Some(topics.into()), ..Default::default() };
    let listed = cluster.decide(|context| reassignments::list(context, &request));
    let partitions = listed.topics.iter().flat_map(|topic| &topic.partitions);
    assert_eq!(partitions.map(|it| it.partition_index).collect::<Vec<_>>(), [3, 5, 7]);
}

#[test]
fn an_election_copies_the_topic_once() {
    for lists in [true, false] {
        let mut cluster = with_large_topic();
        cluster.decide(|context| reassignments::alter(context, &reassignment(Some(&[2, 1]))));
        check(&mut cluster, |context| elect_leaders(context, &election(0, lists)));
        cluster.kill(1);
        cluster.kill(2);
        cluster.start(1);
        cluster.report(1, end(0, 0));
        check(&mut cluster, |context| elect_leaders(context, &election(UNCLEAN, lists)));
    }
}

#[test]
fn a_report_of_log_ends_copies_the_topic_once() {
    let mut cluster = with_large_topic();
    (1..=2).for_each(|broker| cluster.kill(broker));
    (1..=2).for_each(|broker| cluster.start_uncleanly(broker));
    cluster.report(1, end(0, 0));
    let request = log_ends_request(&cluster.image, 2, cluster.epoch_of(2), |_, _| end(0, 1));
    check(&mut cluster, |context| report_log_ends(context, &request));
}

#[test]
fn the_assignment_of_a_new_disk_copies_the_topic_once() {
    let mut cluster = with_large_topic();
    cluster.kill(2);
    let directory = directory_of(12);
    let registration = BrokerRegistrationRequest { log_dirs: vec![directory], ..cluster.registration(2, -1) };
    cluster.start_with(&registration);
    let topic_id = cluster.image.topic("t").unwrap().id;
    let replicas = all().chain(all()).map(|partition| ReplicaDirectory { topic_id, partition, directory });
    let request = log_dirs::request(2, cluster.epoch_of(2), &replicas.collect::<Vec<_>>());
    check(&mut cluster, |context| log_dirs::assign(context, &request));
}

#[test]
fn changes_of_the_isr_copy_the_topic_once_even_if_each_names_it_again() {
    let mut cluster = with_large_topic();
    let mut request = cluster.isr_request("t", &[1]);
    request.topics = vec![request.topics[0].clone(); COUNT];
    for (index, topic) in all().zip(&mut request.topics) {
        topic.partitions[0].partition_index = index;
    }
    check(&mut cluster, |context| alter_partition(context, &request));
}

#[test]
fn new_partitions_copy_the_topic_once() {
    let assignment = CreatePartitionsAssignment { broker_ids: vec![1, 2], ..Default::default() };
    let topic = CreatePartitionsTopic {
        name: "t".into(),
        count: 2 * i32::try_from(COUNT).unwrap(),
        assignments: Some(vec![assignment; COUNT]),
        ..Default::default()
    };
    let request = CreatePartitionsRequest { topics: vec![topic], ..Default::default() };
    check(&mut with_large_topic(), |context| topic_changes::create_partitions(context, &request));
}

#[test]
fn each_change_of_a_mirror_copies_the_topic_once() {
    use MirrorAction::{Cut, Demote, Promote, Raise, Stop};
    let mut cluster = with_large_topic();
    for action in [Demote, Raise, Cut, Stop, Promote] {
        let current_leader_epoch = cluster.partition("t", 0).leader_epoch;
        let partition = |index| AlterMirrorPartition {
            index,
            current_leader_epoch,
            mirrored_epoch: current_leader_epoch + 1,
            offset: 0,
            ..Default::default()
        };
        let request = AlterMirrorTopicRequest {
            action: action as i8,
            name: "t".into(),
            topic_id: cluster.image.topic("t").unwrap().id,
            state: MirrorState::Mirror as i8,
            partitions: all().map(partition).collect(),
            ..Default::default()
        };
        check(&mut cluster, |context| mirror::alter(context, &request, &[3]));
    }
}
