//! What is true of a partition whoever believes what: the records that count as committed, the registrations that the
//! controller has made, and the newest leader that has taken office.

use klamm_metadata::{Image, PartitionRegistration};
use klamm_test_support::simulation::count_if;

use super::elections::Holders;
use super::replica::{Record, Replica, Role};
use super::world::World;

/// See the module.
#[derive(Default)]
pub struct Truth {
    /// The records that somebody knows to be committed.
    pub committed: Vec<Record>,
    /// Those that were committed, and that a leader lacked after an unsafe election.
    pub lost: Vec<Record>,
    /// The offset after the last acknowledged record.
    acknowledged: usize,
    /// The newest leader's epoch, and where its log ended when it took office.
    office: Option<(i32, i64)>,
    /// Leader's epoch and ISR, by partition epoch.
    registered: Vec<Option<(i32, Vec<i32>)>>,
    /// The registration as it is now.
    pub newest_leader_epoch: i32,
    pub holders: Holders,
    /// The leader epochs that began with an election from outside the ISR and the ELR.
    pub unsafe_epochs: Vec<i32>,
    /// The epoch of the first leader that took office after the last of those.
    history_epoch: i32,
}

impl Truth {
    pub fn register(&mut self, partition: &PartitionRegistration) {
        let at = partition.partition_epoch as usize;
        if self.registered.len() <= at {
            self.registered.resize(at + 1, None);
        }
        if self.registered[at].is_none() {
            self.registered[at] = Some((partition.leader_epoch, partition.isr.clone()));
        }
        self.newest_leader_epoch = self.newest_leader_epoch.max(partition.leader_epoch);
    }

    /// Whether a replica has yet to compare its log with that of a leader since the last unsafe election.
    pub fn is_outdated(&self, replica: &Replica) -> bool {
        replica.agreed_epoch < self.history_epoch
    }

    /// After an unsafe election, only what the leader has stays committed.
    fn continue_from(&mut self, leader: &Replica) {
        let kept = self.committed.iter().zip(&leader.records).take_while(|(one, other)| one == other).count();
        count_if("elections that lost committed records", kept < self.committed.len());
        self.lost.extend(self.committed.drain(kept..));
    }

    /// A committed record that a replica has kept is served or saved.
    pub fn check_discarded(&self, values: &[u64]) -> Result<(), String> {
        if values.iter().any(|value| self.lost.iter().any(|record| record.value == *value)) {
            return Err("it truncates committed records without saving them".to_owned());
        }
        Ok(())
    }

    /// Every ISR that a leader counts by is one that the controller decided.
    pub fn check_isr(&self, leader: &klamm_replication::Leader) -> Result<(), String> {
        let known = self.registered.get(leader.partition_epoch() as usize).and_then(Option::as_ref);
        match known {
            Some((epoch, isr)) if *epoch == leader.epoch().0 && *isr == leader.isr() => Ok(()),
            _ => Err(format!(
                "the leader of epoch {} has {:?} in sync at partition epoch {}, where the controller decided {known:?}",
                leader.epoch(),
                leader.isr(),
                leader.partition_epoch()
            )),
        }
    }

    /// Whatever was committed is in the log of a new leader, unless it was succeeded already.
    pub fn take_office(&mut self, epoch: i32, replica: &Replica, is_durable: bool) -> Result<(), String> {
        if self.unsafe_epochs.iter().any(|it| (self.history_epoch + 1..=epoch).contains(it)) {
            self.history_epoch = epoch;
            self.continue_from(replica);
        }
        if is_durable && self.committed.len() < self.acknowledged {
            return Err(format!("the leader of epoch {epoch} lacks acknowledged records of a durable topic"));
        }
        let committed = self.committed.len();
        let last = committed.checked_sub(1).map_or(0, |last| self.committed[last].chain);
        if epoch >= self.newest_leader_epoch && replica.chain_at(committed) != Some(last) {
            return Err(format!(
                "the leader of epoch {epoch} has {} records; {committed} were committed, and not these",
                replica.end()
            ));
        }
        if self.office.is_none_or(|(newest, _)| newest < epoch) {
            self.office = Some((epoch, replica.end()));
        }
        Ok(())
    }

    /// What a replica has below its high watermark is what all have there.
    pub fn commit(&mut self, replica: &Replica) -> Result<(), String> {
        let end = replica.high_watermark as usize;
        let known = end.min(self.committed.len());
        let expected = known.checked_sub(1).map_or(0, |last| self.committed[last].chain);
        if replica.chain_at(known) != Some(expected) {
            return Err(format!("it has other records before {known} than were committed"));
        }
        if end > replica.records.len() {
            return Err(format!("its high watermark {end} is behind the end of its log"));
        }
        self.committed.extend(&replica.records[known..end]);
        Ok(())
    }

    /// A leader acknowledges the record before `offset`. One that was succeeded may do so only for what its successor
    /// began with.
    pub fn acknowledge(&mut self, epoch: i32, offset: i64) -> Result<(), String> {
        self.acknowledged = self.acknowledged.max(offset as usize);
        if epoch < self.history_epoch {
            return Ok(());
        }
        if offset > self.committed.len() as i64 {
            return Err(format!("the record before {offset} is acknowledged, and not committed"));
        }
        match self.office {
            Some((newest, start)) if newest > epoch && offset > start => Err(format!(
                "the leader of epoch {epoch} acknowledges the record before {offset}; the one of epoch {newest} began at \
                 {start}"
            )),
            _ => Ok(()),
        }
    }
}

impl World {
    /// With a tier and unclean elections, only the records that the tier has had are checked.
    pub fn tracks_commits(&self) -> bool {
        !(self.scenario.is_tiered && self.scenario.elects_uncleanly)
    }

    /// A follower that joins the ISR has all committed records, unless it has ended since it registered.
    pub fn check_joined(
        &self,
        image: &Image,
        partition: usize,
        then: &PartitionRegistration,
        now: &PartitionRegistration,
    ) {
        let committed = &self.truths.last().unwrap().1[partition].committed;
        for id in now.isr.iter().filter(|id| !then.isr.contains(id) && **id != now.leader) {
            let node = *id as usize - 1;
            let state = &self.nodes[node];
            let is_registered = state.broker_epoch() == image.broker(*id).map(|broker| broker.epoch);
            let records = state.replicas[partition].as_ref().map_or(&[][..], |replica| &replica.records);
            if is_registered && !records.starts_with(committed) {
                self.must(
                    node,
                    partition,
                    Err("it joins the ISR without the records that were committed".to_owned()),
                );
            }
        }
    }

    /// Holds a replica against the truth after its high watermark may have moved.
    pub fn check_replica(&mut self, node: usize, partition: usize) {
        let replica = self.nodes[node].replicas[partition].as_ref();
        let Some(replica) = replica.filter(|_| self.tracks_commits()) else { return };
        let truth = &mut self.truths[replica.topic].1[partition];
        let mut outcome = if truth.is_outdated(replica) { Ok(()) } else { truth.commit(replica) };
        if let (Ok(()), Role::Leader(leader)) = (&outcome, &replica.role) {
            outcome = truth.check_isr(leader);
        }
        if let Err(why) = outcome {
            self.broken(&format!("node {} of partition {partition}: {why}", node + 1));
        }
    }
}
