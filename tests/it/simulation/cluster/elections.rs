//! The rules for electing a leader from outside the ISR and the ELR. They use the simulation's own account of who has reported
//! what, and of who had all committed records.

use std::collections::{BTreeMap, BTreeSet};

use klamm_controller::ControllerOperation;
use klamm_metadata::{Image, LeaderRecoveryState, MetadataRecord, PartitionRegistration};
use klamm_protocol::log_ends::{LogEnd, ReplicaLog};
use klamm_test_support::simulation::{count, count_if};
use klamm_types::Uuid;

use super::flaw::Flaw;
use super::world::{TOPIC, World};

/// A report counts only for one outage, and for one life of its broker.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct ReportKey {
    topic_id: Uuid,
    pub index: i32,
    pub leader_epoch: i32,
    broker_epoch: i64,
}

/// The last epoch and the end offset; `None` for a replaced disk.
pub type Reports = BTreeMap<ReportKey, Option<(i32, i64)>>;

/// A batch, and what the controller knew when it decided on it.
#[derive(Default)]
pub struct Basis {
    pub records: Vec<MetadataRecord>,
    pub reports: Reports,
    pub is_requested: bool,
}

/// The replicas of a partition that have had all committed records.
#[derive(Default)]
pub struct Holders {
    /// With the directory that each had at the time.
    directories: BTreeMap<i32, Uuid>,
    /// Those without an unclean restart since.
    safe: BTreeSet<i32>,
    last_leader: Option<i32>,
}

impl Holders {
    /// Records can be committed only while the ISR has `min_isr` members.
    fn follow(&mut self, partition: &PartitionRegistration, min_isr: usize) {
        if partition.isr.len() >= min_isr {
            // An ISR has no leader if the controller does not know its members' new disks yet.
            *self = Self { last_leader: self.last_leader, ..Self::default() };
        }
        self.directories.extend(partition.isr.iter().map(|id| (*id, partition.directory_of(*id))));
        self.safe.extend(&partition.isr);
        if partition.leader != -1 {
            self.last_leader = Some(partition.leader);
        }
        self.directories.retain(|id, _| partition.replicas.contains(id));
        self.safe.retain(|id| partition.replicas.contains(id));
        self.last_leader.take_if(|id| !partition.replicas.contains(id));
    }

    fn has_original_disk(&self, image: &Image) -> bool {
        self.directories.iter().any(|(id, directory)| image.broker(*id).unwrap().log_dirs.contains(directory))
    }
}

/// Whether the new leader may lack committed records.
fn is_unsafe_election(then: &PartitionRegistration, now: &PartitionRegistration) -> bool {
    if now.leader == -1
        || then.isr.contains(&now.leader)
        || then.eligible_leader_replicas.contains(&now.leader)
    {
        return false;
    }
    // The change that completes a move may take the old leader away and the last new replica in.
    let completes_move = then.replicas != now.replicas && now.adding_replicas.is_empty();
    !completes_move || now.leader_recovery_state == LeaderRecoveryState::Recovering
}

impl World {
    fn holders(&self, partition: usize) -> &Holders {
        &self.truths.last().unwrap().1[partition].holders
    }

    /// Notes a report that has reached the active controller, and then lets a planted bug change it.
    pub fn note_report(&mut self, node: usize, question: &mut ControllerOperation) {
        let ControllerOperation::ReportLogEnds(request) = question else { return };
        for reported in &mut request.partitions {
            let key = ReportKey {
                topic_id: reported.topic_id,
                index: reported.index,
                leader_epoch: reported.leader_epoch,
                broker_epoch: request.broker_epoch,
            };
            let end = LogEnd { epoch: reported.last_epoch, offset: reported.end_offset, is_whole: true };
            let end = ReplicaLog::from_wire(reported.state, end).end();
            self.nodes[node].reports.insert(key, end.map(|end| (end.epoch, end.offset)));
            match self.flaw {
                Some(Flaw::ElectsLastLeader) => (reported.last_epoch, reported.end_offset) = (0, 0),
                Some(Flaw::ElectsLongestLog) => reported.last_epoch = 0,
                _ => {}
            }
        }
    }

    /// Whoever is registered as another process than before, and did not end cleanly, may have lost what it had.
    fn note_unclean_starts(&mut self, before: &Image, after: &Image) {
        let Some((_, truths)) = self.truths.last_mut() else { return };
        for (id, broker) in after.brokers() {
            let Some(known) = before.broker(*id) else { continue };
            let is_same_process = known.incarnation_id == broker.incarnation_id;
            if !is_same_process && self.clean_marks[&broker.incarnation_id] != Some(known.epoch) {
                for truth in truths.iter_mut() {
                    truth.holders.safe.remove(id);
                }
            }
        }
    }

    /// Goes through a batch record by record, because it may change a partition several times.
    pub fn check_elections(&mut self, before: &Image, after: &Image, basis: &Basis) {
        self.note_unclean_starts(before, after);
        let mut builder = before.builder();
        for record in &basis.records {
            let earlier = builder.image().topic(TOPIC).cloned();
            builder.apply(record.clone()).unwrap();
            let Some(topic) = builder.image().topic(TOPIC) else { continue };
            for (index, now) in &topic.partitions {
                let then = earlier.as_ref().and_then(|topic| topic.partitions.get(index));
                if let Some(then) = then
                    && is_unsafe_election(then, now)
                {
                    if let Err(why) = self.check_election(after, *index, then, now, basis) {
                        self.broken(&format!("{TOPIC}-{index}: {why}: {then:?} -> {now:?}"));
                    }
                    let truth = &mut self.truths.last_mut().unwrap().1[*index as usize];
                    truth.unsafe_epochs.push(now.leader_epoch);
                    truth.holders = Holders::default();
                }
                if then != Some(now) {
                    self.truths.last_mut().unwrap().1[*index as usize].holders.follow(now, self.min_isr);
                }
            }
        }
    }

    fn check_election(
        &self,
        image: &Image,
        index: i32,
        then: &PartitionRegistration,
        now: &PartitionRegistration,
        basis: &Basis,
    ) -> Result<(), &'static str> {
        if now.leader_recovery_state != LeaderRecoveryState::Recovering {
            return Err("an unclean election passes for a clean one");
        }
        let topic_id = image.topic(TOPIC).unwrap().id;
        let holders = self.holders(index as usize);
        let broker = |id: i32| image.broker(id).unwrap();
        let is_live = |id: i32| !broker(id).fenced && !broker(id).in_controlled_shutdown;
        let may_lead = |id: &i32| is_live(*id) && broker(*id).log_dirs.contains(&now.directory_of(*id));
        let live: Vec<i32> = now.replicas.iter().copied().filter(|id| is_live(*id)).collect();
        let mut answers = BTreeMap::new();
        for id in &live {
            let key = ReportKey {
                topic_id,
                index,
                leader_epoch: then.leader_epoch,
                broker_epoch: broker(*id).epoch,
            };
            // A log in a directory that the controller does not know yet cannot lead.
            if let Some(end) = basis.reports.get(&key)
                && (end.is_none() || may_lead(id))
            {
                answers.insert(*id, *end);
            }
        }
        let is_unclean = basis.is_requested || self.scenario.elects_uncleanly;
        // The election may itself complete the move that removes a safe replica.
        let has_safe_replica =
            holders.safe.iter().any(|id| now.replicas.contains(id) || then.removing_replicas.contains(id));
        if has_safe_replica && !is_unclean {
            return Err("an unclean election, although a safe replica may return");
        }
        let kafkas_choice = match holders.last_leader {
            Some(last) if !has_safe_replica && now.replicas.contains(&last) && may_lead(&last) => Some(last),
            _ if is_unclean => now.replicas.iter().copied().find(may_lead),
            _ => None,
        };
        if kafkas_choice.is_none() {
            count("elections that Kafka leaves to an operator");
            if answers.len() < now.replicas.len() {
                return Err("an automatic election without every replica's answer");
            }
            if !holders.has_original_disk(image) {
                return Err("an automatic election without the disk of any complete replica");
            }
        }
        let is_kafkas_choice = kafkas_choice == Some(now.leader);
        if answers.len() < live.len() && is_kafkas_choice {
            count("elections without an answer");
            return Ok(());
        }
        if live.iter().any(|id| may_lead(id) && !answers.contains_key(id)) {
            return Err("a live broker has not answered, and the leader is not the one that Kafka elects");
        }
        if answers.get(&now.leader) != answers.values().max() {
            return Err("the leader is not the most complete replica");
        }
        count_if("elections of a more complete replica", !is_kafkas_choice);
        Ok(())
    }

    /// Whether a partition must get a leader without an operator, now that all nodes are back.
    pub fn is_election_promised(&self, index: usize, partition: &PartitionRegistration) -> bool {
        let holders = self.holders(index);
        if self.scenario.elects_uncleanly || !holders.safe.is_empty() {
            return true;
        }
        // A move has taken the last leader's replica away, and with it the controller's record of the others.
        let Some(last_leader) = holders.last_leader else { return false };
        if self.has_disk(partition, last_leader) {
            return true;
        }
        let all_answer = self.nodes.iter().all(|node| !node.is_mute && !node.runs_kafka);
        all_answer && holders.has_original_disk(&self.agreed.newest())
    }
}
