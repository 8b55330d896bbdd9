//! The topics and partitions of a metadata image.

use std::collections::BTreeMap;
use std::collections::HashMap;
use std::sync::Arc;

use klamm_protocol::messages::partition_change_record::PartitionChangeRecord;
use klamm_protocol::messages::partition_record::PartitionRecord;
use klamm_protocol::mirror::MirrorState;
use klamm_types::{Assignment, BrokerId, LeaderEpoch, TopicName, Uuid};

use super::election_history::{ElectionHistory, ElectionSafety};
use super::mirror::Mirror;

/// The directory of a replica that should not lead because its disk is full. No broker has it. Kafka's `LOST` would allow
/// an empty log in place of one whose disk is not mounted.
pub const FULL_DIRECTORY: Uuid = Uuid(*b"klamm: disk full");

/// Whether the leader came from an unclean election and may have lost records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum LeaderRecoveryState {
    #[default]
    Recovered,
    /// Elected uncleanly and not yet reported as recovered.
    Recovering,
}

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct PartitionRegistration {
    /// The brokers that hold it, the preferred leader first.
    pub replicas: Vec<i32>,
    /// The log directory of each replica, in the same order; all zeros if unknown.
    pub directories: Vec<Uuid>,
    pub isr: Vec<i32>,
    /// Replicas that a reassignment is removing.
    pub removing_replicas: Vec<i32>,
    /// Replicas that a reassignment is adding.
    pub adding_replicas: Vec<i32>,
    /// The ELR: replicas outside the ISR that are known to have every committed record.
    pub eligible_leader_replicas: Vec<i32>,
    /// While there is no leader, the last one comes first. The others would be in the ELR, but have shut down uncleanly.
    pub last_known_elr: Vec<i32>,
    /// The leader, or -1.
    pub leader: i32,
    pub leader_recovery_state: LeaderRecoveryState,
    pub leader_epoch: i32,
    /// Incremented by every change of this registration.
    pub partition_epoch: i32,
    /// Set if the partition is or was a copy.
    pub mirror: Option<Mirror>,
    pub elections: ElectionHistory,
}

/// The log directory of a replica, as its broker reports it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaDirectory {
    pub topic_id: Uuid,
    pub partition: i32,
    pub directory: Uuid,
}

/// In a PartitionChangeRecord: the leader and its epoch are unchanged.
const NO_LEADER_CHANGE: i32 = -2;

impl PartitionRegistration {
    /// [`BrokerId::NONE`] if there is no leader.
    pub fn leader_id(&self) -> BrokerId {
        BrokerId(self.leader)
    }

    pub fn epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.leader_epoch)
    }

    /// The number of replicas, without those that a reassignment is adding.
    pub fn replication_factor(&self) -> usize {
        self.replicas.len().saturating_sub(self.adding_replicas.len())
    }

    /// The replicas whose presence allows an election: the ISR, or else the ELR, or else the last leader.
    pub fn leader_candidates(&self) -> &[i32] {
        if !self.isr.is_empty() {
            &self.isr
        } else if !self.eligible_leader_replicas.is_empty() {
            &self.eligible_leader_replicas
        } else {
            self.last_known_elr.get(..1).unwrap_or_default()
        }
    }

    /// All zeros if unknown.
    pub fn directory_of(&self, broker: i32) -> Uuid {
        let at = self.replicas.iter().position(|replica| *replica == broker);
        at.and_then(|at| self.directories.get(at)).copied().unwrap_or_default()
    }

    /// The elections whose leaders may lack committed records of this replica. A member of the ISR has missed none.
    pub fn elections_missed_by(&self, broker: i32) -> ElectionHistory {
        if self.isr.contains(&broker) { ElectionHistory::default() } else { self.elections }
    }

    /// Notes the election of the current leader. Without the ELR, the last member of the ISR returns as a clean leader even after
    /// a power failure, so only an election that `follows_leader` is known to be safe.
    fn note_election(&mut self, follows_leader: bool) {
        let safety = match self.leader_recovery_state {
            LeaderRecoveryState::Recovering => ElectionSafety::Unclean,
            LeaderRecoveryState::Recovered if follows_leader => ElectionSafety::Clean,
            LeaderRecoveryState::Recovered => ElectionSafety::Unknown,
        };
        self.elections.note(self.leader_epoch, safety);
    }

    pub(super) fn from_record(record: &PartitionRecord) -> Self {
        let mut registration = Self {
            replicas: record.replicas.clone(),
            directories: record.directories.clone(),
            isr: record.isr.clone(),
            removing_replicas: record.removing_replicas.clone(),
            adding_replicas: record.adding_replicas.clone(),
            eligible_leader_replicas: record.eligible_leader_replicas.clone().unwrap_or_default(),
            last_known_elr: record.last_known_elr.clone().unwrap_or_default(),
            leader: record.leader,
            leader_recovery_state: recovery_state(record.leader_recovery_state),
            leader_epoch: record.leader_epoch,
            partition_epoch: record.partition_epoch,
            mirror: Mirror::read(&record.unknown_tags),
            elections: ElectionHistory::default(),
        };
        // A snapshot does not tell how its leaders were elected.
        registration.note_election(false);
        registration
    }

    pub fn to_record(&self, topic_id: Uuid, partition_id: i32) -> PartitionRecord {
        let some = |ids: &Vec<i32>| Some(ids.clone()).filter(|ids| !ids.is_empty());
        PartitionRecord {
            partition_id,
            topic_id,
            replicas: self.replicas.clone(),
            isr: self.isr.clone(),
            removing_replicas: self.removing_replicas.clone(),
            adding_replicas: self.adding_replicas.clone(),
            leader: self.leader,
            leader_recovery_state: i8::from(self.leader_recovery_state == LeaderRecoveryState::Recovering),
            leader_epoch: self.leader_epoch,
            partition_epoch: self.partition_epoch,
            directories: self.directories.clone(),
            eligible_leader_replicas: some(&self.eligible_leader_replicas),
            last_known_elr: some(&self.last_known_elr),
            unknown_tags: self.mirror.as_ref().map(Mirror::to_tags).unwrap_or_default(),
        }
    }

    /// A change record has only the changed fields. Naming a leader, even the same one, bumps the leader epoch.
    pub(super) fn change(&mut self, change: &PartitionChangeRecord) {
        let set = |field: &mut Vec<i32>, value: &Option<Vec<i32>>| {
            if let Some(value) = value {
                field.clone_from(value);
            }
        };
        set(&mut self.isr, &change.isr);
        set(&mut self.replicas, &change.replicas);
        set(&mut self.removing_replicas, &change.removing_replicas);
        set(&mut self.adding_replicas, &change.adding_replicas);
        set(&mut self.eligible_leader_replicas, &change.eligible_leader_replicas);
        set(&mut self.last_known_elr, &change.last_known_elr);
        if let Some(directories) = &change.directories {
            self.directories.clone_from(directories);
        }
        if change.leader_recovery_state >= 0 {
            self.leader_recovery_state = recovery_state(change.leader_recovery_state);
        }
        if change.leader != NO_LEADER_CHANGE {
            let follows_leader = self.leader >= 0;
            self.leader = change.leader;
            self.leader_epoch = self.leader_epoch.saturating_add(1);
            self.note_election(follows_leader);
        }
        self.partition_epoch = self.partition_epoch.saturating_add(1);
    }

    pub fn mirror_state(&self) -> MirrorState {
        self.mirror.as_ref().map_or(MirrorState::Ordinary, Mirror::state)
    }

    /// The replicas that a reassignment is adding or removing count too.
    pub fn assignment(&self) -> Assignment {
        match (self.replicas.len(), self.mirror_state()) {
            (0, _) => Assignment::Unknown,
            (1, MirrorState::Ordinary | MirrorState::Promoted) => Assignment::OnlyReplica,
            (1, MirrorState::Mirror | MirrorState::Restore | MirrorState::Stopping) => Assignment::Mirror,
            _ => Assignment::Replicated,
        }
    }
}

fn recovery_state(code: i8) -> LeaderRecoveryState {
    if code == 1 { LeaderRecoveryState::Recovering } else { LeaderRecoveryState::Recovered }
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Topic {
    pub name: TopicName,
    /// After the topic is deleted, only a copy of it can have this ID again.
    pub id: Uuid,
    pub partitions: BTreeMap<i32, PartitionRegistration>,
}

impl Topic {
    /// That of the partition with the fewest replicas.
    pub fn replication_factor(&self) -> usize {
        self.partitions.values().map(PartitionRegistration::replication_factor).min().unwrap_or(1)
    }

    /// All partitions change state together, but one that is added after a promotion has none.
    pub fn mirror(&self) -> Option<&Mirror> {
        self.partitions.get(&0)?.mirror.as_ref()
    }

    pub fn mirror_state(&self) -> MirrorState {
        self.mirror().map_or(MirrorState::Ordinary, Mirror::state)
    }
}

/// All topics. A clone shares every topic that is not changed afterwards.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Topics {
    by_name: BTreeMap<TopicName, Arc<Topic>>,
    names: HashMap<Uuid, TopicName>,
    partitions: usize,
}

impl Topics {
    pub fn get(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_name.get(name)
    }

    pub fn by_id(&self, id: Uuid) -> Option<&Arc<Topic>> {
        self.by_name.get(self.names.get(&id)?)
    }

    /// In name order.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.by_name.values()
    }

    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_name.is_empty()
    }

    pub fn partition_count(&self) -> usize {
        self.partitions
    }

    pub(super) fn insert(&mut self, name: TopicName, id: Uuid) -> bool {
        if self.by_name.contains_key(&name) || self.names.contains_key(&id) {
            return false;
        }
        self.names.insert(id, name.clone());
        self.by_name.insert(name.clone(), Arc::new(Topic { name, id, partitions: BTreeMap::new() }));
        true
    }

    pub(super) fn remove(&mut self, id: Uuid) -> Option<Arc<Topic>> {
        let topic = self.by_name.remove(&self.names.remove(&id)?)?;
        self.partitions -= topic.partitions.len();
        Some(topic)
    }

    pub(super) fn insert_partition(
        &mut self,
        id: Uuid,
        number: i32,
        partition: PartitionRegistration,
    ) -> bool {
        let Some(topic) = self.topic_mut(id) else { return false };
        let is_new = topic.partitions.insert(number, partition).is_none();
        self.partitions += usize::from(is_new);
        true
    }

    pub(super) fn partition_mut(&mut self, id: Uuid, number: i32) -> Option<&mut PartitionRegistration> {
        self.topic_mut(id)?.partitions.get_mut(&number)
    }

    fn topic_mut(&mut self, id: Uuid) -> Option<&mut Topic> {
        let name = self.names.get(&id)?;
        self.by_name.get_mut(name).map(Arc::make_mut)
    }

    /// Clears the ELR of one topic, or of all topics.
    pub(super) fn clear_elr(&mut self, name: Option<&str>) -> bool {
        let clear = |topic: &mut Arc<Topic>| {
            for partition in Arc::make_mut(topic).partitions.values_mut() {
                partition.eligible_leader_replicas.clear();
                partition.last_known_elr.clear();
            }
        };
        match name {
            Some(name) => self.by_name.get_mut(name).map(clear).is_some(),
            None => {
                self.by_name.values_mut().for_each(clear);
                true
            }
        }
    }
}
