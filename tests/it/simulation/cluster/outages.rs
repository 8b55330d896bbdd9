//! Faults that can leave a partition without a safe replica, and the part that brokers and an operator have in the election after them.

use klamm_controller::{ControllerOperation, log_ends_request};
use klamm_metadata::{PartitionRegistration, Topic};
use klamm_protocol::log_ends::ReplicaLog;
use klamm_protocol::messages::assign_replicas_to_dirs_request::{
    AssignReplicasToDirsRequest, DirectoryData, PartitionData, TopicData,
};
use klamm_protocol::messages::elect_leaders_request::{ElectLeadersRequest, TopicPartitions};
use klamm_test_support::simulation::{count, count_if};

use super::node::Node;
use super::world::{TOPIC, World};

impl World {
    pub fn cut_site_power(&mut self) {
        // Otherwise the nodes would seldom have anything to lose.
        if !self.has_leaders() && !self.random.one_in(8) {
            return;
        }
        count_if("power failures of all nodes", self.nodes.iter().all(Node::is_up));
        for node in 0..self.nodes.len() {
            self.lose_power(node);
        }
    }

    fn has_leaders(&self) -> bool {
        let image = self.agreed.newest();
        let Some(topic) = image.topic(TOPIC) else { return false };
        topic.partitions.values().all(|it| {
            it.leader != -1 && it.isr.len() >= self.min_isr && self.is_known(it.leader as usize - 1)
        })
    }

    /// All nodes lose power, and one returns with a new log directory. Only one disk is missing at a time.
    pub fn replace_disk(&mut self, node: usize) {
        let image = self.agreed.newest();
        let Some(topic) = image.topic(TOPIC) else { return };
        let has_disks = |it: &PartitionRegistration| it.replicas.iter().all(|id| self.has_disk(it, *id));
        if !self.has_leaders() || !topic.partitions.values().all(has_disks) {
            return;
        }
        self.cut_site_power();
        self.note(|| format!("node {} gets a new disk", node + 1));
        count_if("replaced disks", self.nodes[node].replicas.iter().any(Option::is_some));
        self.nodes[node].data_id = self.draw_id();
        self.nodes[node].clean_mark = None;
        self.nodes[node].replicas.fill_with(|| None);
    }

    /// Whether the broker has the directory that the metadata names for its replica.
    pub fn has_disk(&self, partition: &PartitionRegistration, id: i32) -> bool {
        partition.directory_of(id) == self.nodes[id as usize - 1].data_id
    }

    /// Tells the controller of replicas that have started again on a new disk.
    pub fn assign_directories(&mut self, node: usize, broker_epoch: i64) {
        let state = &self.nodes[node];
        let broker_id = node as i32 + 1;
        let Some(topic) = state.applied.topic(TOPIC) else { return };
        let mut partitions = Vec::new();
        for (index, partition) in &topic.partitions {
            if state.replicas[*index as usize].is_some() && !self.has_disk(partition, broker_id) {
                partitions.push(PartitionData { partition_index: *index, ..Default::default() });
            }
        }
        if partitions.is_empty() {
            return;
        }
        let topics = vec![TopicData { topic_id: topic.id, partitions, ..Default::default() }];
        let directories = vec![DirectoryData { id: state.data_id, topics, ..Default::default() }];
        let request =
            AssignReplicasToDirsRequest { broker_id, broker_epoch, directories, ..Default::default() };
        let number = self.number();
        self.question(node, number, ControllerOperation::AssignReplicasToDirs(request));
    }

    /// As `server/tasks/log_ends` does.
    pub fn report_log_ends(&mut self, node: usize, broker_epoch: i64) {
        let state = &self.nodes[node];
        let log_of = |_: &Topic, index: i32| match &state.replicas[index as usize] {
            Some(replica) => ReplicaLog::Online(replica.log_end()),
            None => ReplicaLog::Replaced,
        };
        let request = log_ends_request(&state.applied, node as i32 + 1, broker_epoch, log_of);
        if request.partitions.is_empty() || state.runs_kafka {
            return;
        }
        if state.is_mute {
            return count("withheld reports");
        }
        if self.fails("lost reports", 8) {
            return;
        }
        let late_ms = if self.fails("late reports", 8) { self.random.below(8_000) as i64 } else { 0 };
        let number = self.number();
        self.question_after(late_ms, node, number, ControllerOperation::ReportLogEnds(request));
    }

    /// Kills the active controller if an election is waiting for further reports.
    pub fn interrupt_election(&mut self) {
        let Some(node) = self.in_office() else { return };
        let image = self.agreed.newest();
        let is_waiting = self.nodes[node].reports.keys().any(|key| {
            image.partition(TOPIC, key.index).is_some_and(|it| it.leader_epoch == key.leader_epoch)
        });
        if is_waiting {
            count("failovers during an election");
            self.kill(node);
        }
    }

    pub fn elect_uncleanly(&mut self, effect: &'static str, index: i32) {
        let topic = TopicPartitions { topic: TOPIC.into(), partitions: vec![index], ..Default::default() };
        let request = ElectLeadersRequest {
            election_type: 1,
            topic_partitions: Some(vec![topic]),
            timeout_ms: 0,
            ..Default::default()
        };
        self.administrate(effect, &ControllerOperation::ElectLeaders(request));
    }

    /// Once all nodes are back, an operator elects the leaders that the cluster does not promise to elect.
    pub fn help_partitions(&mut self) {
        let image = self.agreed.newest();
        let Some(topic) = image.topic(TOPIC) else { return };
        if !self.are_all_back() {
            return;
        }
        for (index, partition) in &topic.partitions {
            if partition.leader == -1 && !self.is_election_promised(*index as usize, partition) {
                if self.scenario.is_durable {
                    self.broken(&format!("a durable partition needs an operator: {partition:?}"));
                }
                self.elect_uncleanly("elections that needed an operator", *index);
            }
        }
    }

    pub fn are_all_back(&self) -> bool {
        (0..self.nodes.len()).all(|node| self.is_known(node) && !self.nodes[node].wants_stop)
    }
}
