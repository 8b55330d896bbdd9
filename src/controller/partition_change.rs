//! Computes one partition's change: its leader, ISR, eligible leader replicas (ELR, KIP-966), and the completion of a
//! reassignment. This corresponds to Kafka's `PartitionChangeBuilder`.
//!
//! Invariants: the leader, if any, is in the ISR; the ISR and ELR are disjoint; the ELR is empty while the ISR has at
//! least `min.insync.replicas` members. A leader outside both is marked as recovering. `unclean_recovery` chooses it by the
//! ends of the logs, unless the cluster cannot compare them.

use std::collections::BTreeSet;

use klamm_config::{BrokerConfig, MIN_INSYNC_REPLICAS, MinInSync, is_true};
use klamm_metadata::record::{LEVEL_DIRECTORIES, LEVEL_ELIGIBLE_REPLICAS};
use klamm_metadata::{
    ConfigResource, FULL_DIRECTORY, Image, LeaderRecoveryState, METADATA_VERSION, MetadataRecord,
    PartitionRegistration, Topic,
};
use klamm_protocol::messages::partition_change_record::PartitionChangeRecord;
use klamm_types::Uuid;

use super::decision::ClusterState;
use super::placement::{default_directory, has_assigned_directory, is_active, is_online};

pub(super) const NO_LEADER: i32 = -1;
/// In a change record: the leader and the leader epoch are unchanged.
const SAME_LEADER: i32 = -2;
/// Below this level (3.6-IV0), shrinking the ISR bumps the leader epoch (KAFKA-15021).
const LEVEL_SHRINKS_KEEP_EPOCH: i16 = 12;

/// Which replicas an election may choose.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Election {
    /// The first replica, if it is in sync.
    Preferred,
    /// Any in-sync replica, preferring the current leader.
    Online,
    /// Like `Online`, but falls back to any live replica, which may lose committed records.
    Unclean,
}

/// The target state of a partition.
pub(super) struct PartitionChange<'a> {
    partition: &'a PartitionRegistration,
    topic_id: Uuid,
    partition_id: i32,
    image: &'a Image,
    is_elr_enabled: bool,
    voters_compare_logs: bool,
    stored_min_isr: Option<usize>,
    is_in_new_cluster: bool,
    pub(super) election: Election,
    /// The replica that leads if none can do so cleanly.
    pub(super) unclean_leader: Option<i32>,
    /// A broker that may lead although the image still has it fenced.
    pub(super) arriving: Option<i32>,
    /// A broker that must not lead although the image still has it active.
    pub(super) leaving: Option<i32>,
    /// A broker that shut down uncleanly, and so may have lost acknowledged records.
    pub(super) stopped_uncleanly: Option<i32>,
    pub(super) isr: Vec<i32>,
    pub(super) replicas: Vec<i32>,
    pub(super) removing: Vec<i32>,
    pub(super) adding: Vec<i32>,
    pub(super) recovery: LeaderRecoveryState,
    /// A replica and its new log directory.
    pub(super) moved: Option<(i32, Uuid)>,
    eligible: Vec<i32>,
}

pub(super) fn is_elr_enabled(image: &Image) -> bool {
    image.feature("eligible.leader.replicas.version") > 0
        && image.feature(METADATA_VERSION) >= LEVEL_ELIGIBLE_REPLICAS
}

/// Whether `unclean.leader.election.enable` is in effect for the topic.
pub(super) fn may_elect_uncleanly(image: &Image, config: &BrokerConfig, topic: &Topic) -> bool {
    const KEY: &str = "unclean.leader.election.enable";
    match image.configs(&ConfigResource::topic(topic.name.as_str())).get(KEY) {
        Some(value) => is_true(value),
        None => config.topic_defaults.unclean_leader_election_enable,
    }
}

/// The `min.insync.replicas` that the topic or the cluster sets, capped at the topic's replication factor.
fn stored_min_isr(image: &Image, topic: &Topic) -> Option<usize> {
    let stored = |resource| image.configs(&resource).get(MIN_INSYNC_REPLICAS)?.trim().parse::<usize>().ok();
    let own = stored(ConfigResource::topic(topic.name.as_str()));
    let configured = own.or_else(|| stored(ConfigResource::cluster_default()))?;
    let replicas = topic.partitions.values().next().map_or(1, |first| first.replicas.len());
    Some(configured.min(replicas))
}

impl<'a> PartitionChange<'a> {
    /// Starts from the current state, with the election type that the topic allows.
    pub(super) fn new(
        cluster: ClusterState<'a>,
        topic: &'a Topic,
        partition_id: i32,
        partition: &'a PartitionRegistration,
    ) -> Self {
        let ClusterState { image, config, voters_compare_logs } = cluster;
        let is_unclean = may_elect_uncleanly(image, config, topic);
        Self {
            partition,
            topic_id: topic.id,
            partition_id,
            image,
            is_elr_enabled: is_elr_enabled(image),
            voters_compare_logs,
            stored_min_isr: stored_min_isr(image, topic),
            is_in_new_cluster: config.is_in_new_cluster(),
            election: if is_unclean { Election::Unclean } else { Election::Online },
            unclean_leader: None,
            arriving: None,
            leaving: None,
            stopped_uncleanly: None,
            isr: partition.isr.clone(),
            replicas: partition.replicas.clone(),
            removing: partition.removing_replicas.clone(),
            adding: partition.adding_replicas.clone(),
            recovery: partition.leader_recovery_state,
            moved: None,
            eligible: partition.eligible_leader_replicas.clone(),
        }
    }

    /// The change record, or `None` if nothing changes.
    pub(super) fn build(mut self) -> Option<MetadataRecord> {
        let mut change = PartitionChangeRecord {
            partition_id: self.partition_id,
            topic_id: self.topic_id,
            ..PartitionChangeRecord::default()
        };
        // The leader of an unclean election may be a replica that the reassignment removes.
        if self.unclean_leader.is_none() && self.is_reassignment_complete(&self.isr) {
            self.end_reassignment();
        }
        self.update_elr();
        self.elect(&mut change);
        // An election can replace the ISR. If no other replica is to join that, no later change would end the reassignment.
        if self.is_reassignment_complete(change.isr.as_ref().unwrap_or(&self.isr)) {
            self.end_reassignment();
            self.update_elr();
        }
        let loses_replicas = self.partition.replicas.iter().any(|it| !self.replicas.contains(it));
        self.begin_epoch_if(loses_replicas, &mut change);
        self.set_in_sync(&mut change);
        let shrinks =
            change.isr.as_ref().is_some_and(|isr| self.partition.isr.iter().any(|it| !isr.contains(it)));
        let level = self.image.feature(METADATA_VERSION);
        self.begin_epoch_if(shrinks && level < LEVEL_SHRINKS_KEEP_EPOCH, &mut change);
        self.set_last_known_elr(&mut change);
        self.set_assignment(&mut change);
        if self.recovery != self.partition.leader_recovery_state {
            change.leader_recovery_state = i8::from(self.recovery == LeaderRecoveryState::Recovering);
        }
        let unchanged = PartitionChangeRecord {
            partition_id: self.partition_id,
            topic_id: self.topic_id,
            ..PartitionChangeRecord::default()
        };
        (change != unchanged).then(|| change.into())
    }

    /// A reassignment completes once the added replicas are in sync; if the replication factor falls, all that stay.
    fn is_reassignment_complete(&self, isr: &[i32]) -> bool {
        if self.removing.is_empty() && self.adding.is_empty() {
            return false;
        }
        let mut staying = self.replicas.iter().filter(|replica| !self.removing.contains(replica));
        if self.adding.len() < self.removing.len() {
            return staying.all(|replica| isr.contains(replica));
        }
        self.adding.iter().all(|replica| isr.contains(replica))
    }

    fn end_reassignment(&mut self) {
        let removed = std::mem::take(&mut self.removing);
        self.isr.retain(|replica| !removed.contains(replica));
        self.replicas.retain(|replica| !removed.contains(replica));
        self.adding.clear();
    }

    /// The lowest `min.insync.replicas` that a leader may apply. With a higher one, the ELR could lack committed records.
    fn min_isr(&self) -> usize {
        if let Some(stored) = self.stored_min_isr {
            return stored;
        }
        let factor = self.replicas.len().saturating_sub(self.adding.len());
        let of_broker = |id: &i32| match self.image.setting_of(*id, MIN_INSYNC_REPLICAS) {
            Some(set) => usize::from(set.unsigned_abs()).min(factor),
            None if self.is_in_new_cluster && self.image.tells_settings(*id) => {
                MinInSync::ByReplicas.of(factor)
            }
            None => 1,
        };
        self.replicas.iter().map(of_broker).min().unwrap_or(1).max(1)
    }

    /// A replica that leaves an ISR below `min.insync.replicas` still has all committed records, because the high
    /// watermark cannot advance in that state.
    fn update_elr(&mut self) {
        if !self.is_elr_enabled {
            return;
        }
        if self.isr.len() >= self.min_isr() {
            self.eligible.clear();
            return;
        }
        let before: BTreeSet<i32> = self.eligible.iter().chain(&self.partition.isr).copied().collect();
        let is_eligible = |replica: &i32| {
            !self.isr.contains(replica)
                && self.stopped_uncleanly != Some(*replica)
                && self.replicas.contains(replica)
        };
        self.eligible = before.into_iter().filter(is_eligible).collect();
    }

    fn elect(&mut self, change: &mut PartitionChangeRecord) {
        let (leader, is_unclean) = self.choose();
        if leader == self.partition.leader {
            return;
        }
        change.leader = leader;
        if is_unclean {
            change.isr = Some(vec![leader]);
            // The leader must recover before other replicas can join the ISR.
            self.recovery = LeaderRecoveryState::Recovering;
        } else if self.eligible.contains(&leader) {
            self.isr = vec![leader];
            self.eligible.retain(|replica| *replica != leader);
        }
    }

    /// The leader, and whether it may lack committed records.
    fn choose(&self) -> (i32, bool) {
        let preferred = self.replicas.first().copied().filter(|_| self.election == Election::Preferred);
        let current = Some(self.partition.leader);
        let candidates = preferred.into_iter().chain(current).chain(self.replicas.iter().copied());
        if let Some(leader) = candidates.into_iter().find(|replica| self.may_lead_cleanly(*replica)) {
            return (leader, false);
        }
        if let Some(leader) = self.isr.iter().copied().find(|replica| self.lacks_only_space(*replica)) {
            return (leader, false);
        }
        if let Some(leader) = self.unclean_leader {
            return (leader, true);
        }
        match self.fallback_leader() {
            Some(leader) if !self.compares_logs() => (leader, true),
            _ => (NO_LEADER, false),
        }
    }

    /// The unclean leader that Kafka elects, without knowing the logs. `None` if Kafka leaves the partition offline.
    pub(super) fn fallback_leader(&self) -> Option<i32> {
        if let Some(leader) = self.last_known_leader() {
            return Some(leader);
        }
        if self.election != Election::Unclean {
            return None;
        }
        self.replicas.iter().copied().find(|replica| self.is_up(*replica))
    }

    /// Whether an unclean election is left to `unclean_recovery`.
    pub(super) fn compares_logs(&self) -> bool {
        let never_answers = |replica: &i32| self.is_up(*replica) && !self.image.supports_log_ends(*replica);
        self.voters_compare_logs && self.replicas.len() > 1 && !self.replicas.iter().any(never_answers)
    }

    fn may_lead_cleanly(&self, replica: i32) -> bool {
        let from_eligible = self.isr.is_empty() && self.is_elr_enabled && self.eligible.contains(&replica);
        (self.isr.contains(&replica) || from_eligible) && self.is_up(replica)
    }

    /// Such a replica rejects records, but has all that are committed.
    fn lacks_only_space(&self, replica: i32) -> bool {
        self.partition.directory_of(replica) == FULL_DIRECTORY
            && is_active(self.image, replica)
            && ![self.leaving, self.stopped_uncleanly].contains(&Some(replica))
    }

    /// If the ISR and ELR are empty, the last known leader may lead once it returns.
    fn last_known_leader(&self) -> Option<i32> {
        let nobody = self.is_elr_enabled && self.isr.is_empty() && self.eligible.is_empty();
        match self.partition.last_known_elr[..] {
            [last, ..] if nobody && self.replicas.contains(&last) && self.is_up(last) => Some(last),
            _ => None,
        }
    }

    /// Whether the replica's broker is active and its directory is online.
    fn is_up(&self, replica: i32) -> bool {
        let gone = self.leaving == Some(replica) || self.stopped_uncleanly == Some(replica);
        let serves = self.arriving == Some(replica) || is_active(self.image, replica);
        let Some(broker) = self.image.broker(replica) else { return false };
        let directory = match self.moved {
            Some((moved, directory)) if moved == replica => directory,
            _ => self.partition.directory_of(replica),
        };
        !gone && serves && is_online(directory, &broker.log_dirs)
    }

    /// Bumps the leader epoch by naming the unchanged leader in the record.
    fn begin_epoch_if(&self, needed: bool, change: &mut PartitionChangeRecord) {
        if needed && change.leader == SAME_LEADER {
            change.leader = self.partition.leader;
        }
    }

    fn set_in_sync(&mut self, change: &mut PartitionChangeRecord) {
        let was_unclean = change.isr.is_some();
        if was_unclean || !self.is_elr_enabled {
            self.eligible.clear();
        }
        if self.eligible != self.partition.eligible_leader_replicas {
            change.eligible_leader_replicas = Some(self.eligible.clone());
        }
        // Without ELR, the last replica stays in the ISR.
        let may_change = !self.isr.is_empty() || self.is_elr_enabled;
        if !was_unclean && may_change && self.isr != self.partition.isr {
            change.isr = Some(self.isr.clone());
        }
    }

    fn set_last_known_elr(&self, change: &mut PartitionChangeRecord) {
        let leader = if change.leader == SAME_LEADER { self.partition.leader } else { change.leader };
        let is_unclean = leader != NO_LEADER && !self.isr.contains(&leader);
        let mut known = Vec::new();
        if leader == NO_LEADER {
            if !self.is_elr_enabled {
                return;
            }
            if let Some(last) = self.last_leader() {
                known.push(last);
                known.extend(self.formerly_eligible().into_iter().filter(|replica| *replica != last));
            }
        } else if self.is_elr_enabled && !is_unclean {
            known = self.formerly_eligible();
        }
        if known != self.partition.last_known_elr {
            change.last_known_elr = Some(known);
        }
    }

    /// The last leader of a partition that has none after this change. It is forgotten when it stops being a replica,
    /// because it would start empty if added again.
    fn last_leader(&self) -> Option<i32> {
        let last = match self.partition.leader {
            NO_LEADER => *self.partition.last_known_elr.first()?,
            leader => leader,
        };
        self.replicas.contains(&last).then_some(last)
    }

    /// The replicas that had all committed records until an unclean shutdown, and have not got an empty log since.
    fn formerly_eligible(&self) -> Vec<i32> {
        // Apache Kafka elects the last leader only if the list has no other entry.
        let is_understood = self.voters_compare_logs
            && self.replicas.iter().all(|replica| self.image.supports_log_ends(*replica));
        if self.isr.len() >= self.min_isr() || !is_understood {
            return Vec::new();
        }
        let mut former: BTreeSet<i32> = self.partition.last_known_elr.iter().copied().collect();
        former.extend(self.stopped_uncleanly);
        former.retain(|replica| self.replicas.contains(replica));
        former.retain(|replica| !self.isr.contains(replica) && !self.eligible.contains(replica));
        if let Some((moved, _)) = self.moved
            && !has_assigned_directory(self.image, self.partition, moved)
        {
            former.remove(&moved);
        }
        Vec::from_iter(former)
    }

    fn set_assignment(&self, change: &mut PartitionChangeRecord) {
        let changed = |now: &Vec<i32>, before: &Vec<i32>| (now != before).then(|| now.clone());
        change.replicas = changed(&self.replicas, &self.partition.replicas);
        change.removing_replicas = changed(&self.removing, &self.partition.removing_replicas);
        change.adding_replicas = changed(&self.adding, &self.partition.adding_replicas);
        if self.image.feature(METADATA_VERSION) < LEVEL_DIRECTORIES {
            return;
        }
        let directory = |replica: &i32| match self.moved {
            Some((moved, directory)) if moved == *replica => directory,
            _ if self.partition.replicas.contains(replica) => self.partition.directory_of(*replica),
            _ => default_directory(self.image, *replica),
        };
        let directories: Vec<Uuid> = self.replicas.iter().map(directory).collect();
        let known: Vec<Uuid> =
            self.partition.replicas.iter().map(|it| self.partition.directory_of(*it)).collect();
        if directories != known {
            change.directories = Some(directories);
        }
    }
}
