//! A tier for the simulated cluster: a task in each process, and a store that fails, loses its responses, and applies requests
//! long after their senders have given up.
//!
//! The rules, manifests, writer and uploads are klamm's, and each rule has a planted bug. The order of a round's steps is the
//! simulation's own, as are the logs. It has no transactions or producer snapshots.

mod bucket;
mod link;
mod task;

use std::ops::Range;

use klamm_bucket::{Mismatch, ReplicaLog};
use klamm_storage::StorageError;
use klamm_test_support::simulation::count;
use klamm_types::{LeaderEpoch, Offset};

pub use self::bucket::{Bucket, URL};
use self::bucket::{batch_of, folder_of, key_of};
pub use self::link::{Answer, Call, Value, Work};
use self::link::{Link, Place};
use self::task::Task;
use super::queue::Event;
use super::replica::{Record, Replica, Role};
use super::world::{TOPIC, World};

/// Each node rolls at other offsets.
fn segment_records(node: usize) -> i64 {
    17 + 6 * node as i64
}

impl ReplicaLog for Replica {
    fn offsets(&self) -> Range<Offset> {
        Offset(self.start)..Offset(self.end())
    }

    fn local_start(&self) -> Offset {
        Offset(self.local_start)
    }

    fn epochs(&self) -> &[(LeaderEpoch, Offset)] {
        self.epochs.entries()
    }

    fn has_other_batch(&self, end: Offset, crc: u32) -> Result<bool, StorageError> {
        const CRC_POSITION: usize = 17;
        let batch = batch_of(end.0 - 1, &self.records[end.0 as usize - 1]);
        Ok(!batch[CRC_POSITION..].starts_with(&crc.to_be_bytes()))
    }
}

impl World {
    pub fn start_tier_task(&mut self, node: usize) {
        if !self.scenario.is_tiered {
            return;
        }
        let (link, calls) = Link::new();
        let task = Task::new(link, node, self.flaw, self.random.next());
        self.nodes[node].tier_calls = Some(calls);
        std::thread::spawn(|| task.run());
        self.take_call(node);
    }

    /// Lets a task go on. Without a `value`, its call has failed.
    pub fn answer_call(&mut self, node: usize, answer: Answer, value: Option<Value>) {
        match value {
            Some(value) => drop(answer.send(value)),
            None => drop(answer),
        }
        self.take_call(node);
    }

    pub fn run_call(&mut self, node: usize, work: Work, answer: Answer) {
        let value = work(self);
        self.answer_call(node, answer, Some(value));
    }

    /// Waits until the task has made its next call.
    fn take_call(&mut self, node: usize) {
        let call = self.nodes[node].tier_calls.as_ref().unwrap().recv();
        let Call { place, work, answer } =
            call.unwrap_or_else(|_| self.broken("the tier's task has panicked"));
        let life = self.nodes[node].life_number;
        match place {
            Place::Process(0) => self.run_call(node, work, answer),
            Place::Process(after) => self.push(after, Event::TierCall { node, life, work, answer }),
            Place::Store => self.send_request(node, life, work, answer),
        }
    }

    fn send_request(&mut self, node: usize, life: u32, work: Work, answer: Answer) {
        if !self.is_calm && self.random.one_in(400) {
            self.bucket.away_until = self.now + self.random.below(1_500) as i64;
        }
        let delay = self.store_delay();
        let (kind, applied_after) = match self.random.below(32) {
            _ if self.is_calm => {
                return self.push(delay, Event::Request { work, caller: Some((node, life, answer)) });
            }
            _ if self.now < self.bucket.away_until => ("requests to an absent store", None),
            0 => ("lost requests to the store", None),
            1 => ("lost responses of the store", Some(delay - 1)),
            2 => ("late requests to the store", Some(delay + self.random.below(300) as i64)),
            3 => ("late requests to the store", Some(delay + self.random.below(3_000) as i64)),
            _ => return self.push(delay, Event::Request { work, caller: Some((node, life, answer)) }),
        };
        count(kind);
        if let Some(after) = applied_after {
            self.push(after, Event::Request { work, caller: None });
        }
        self.push(delay, Event::TierAnswer { node, life, answer, value: None });
    }

    fn store_delay(&mut self) -> i64 {
        let longest = if !self.is_calm && self.random.one_in(64) { 1_500 } else { 8 };
        1 + self.random.below(longest) as i64
    }

    /// A request arrives at the store.
    pub fn apply_request(&mut self, work: Work, caller: Option<(usize, u32, Answer)>) {
        let value = Some(work(self));
        if let Some((node, life, answer)) = caller {
            let delay = self.store_delay();
            self.push(delay, Event::TierAnswer { node, life, answer, value });
        }
    }

    fn folder_of_replica(&self, node: usize, partition: usize) -> String {
        let topic = self.nodes[node].replicas[partition].as_ref().unwrap().topic;
        folder_of(&key_of(self.truths[topic].0, partition))
    }

    /// All records that the tier of a replica has ever had; `None` once its topic is deleted.
    fn tiered_records(&self, node: usize, partition: usize) -> Option<&[Record]> {
        let folder = self.folder_of_replica(node, partition);
        self.partition_in(&folder)?;
        Some(self.bucket.partitions.get(&folder).map_or(&[], |stored| &stored.records))
    }

    /// Empties a follower's log, and continues it after the `remote` offsets.
    pub fn restart_replica(
        &mut self,
        node: usize,
        partition: usize,
        remote: Range<i64>,
        epochs: &[(LeaderEpoch, Offset)],
    ) {
        let Some(records) = self.tiered_records(node, partition) else { return };
        let records = records[..remote.end as usize].to_vec();
        self.note(|| format!("node {} restarts {TOPIC}-{partition} after {remote:?}", node + 1));
        let replica = self.nodes[node].replicas[partition].as_mut().unwrap();
        if !matches!(replica.role, Role::Leader(_)) {
            replica.restart_after(records, remote.start, epochs);
            count("restarts after the tier");
            self.check_replica(node, partition);
        }
    }

    /// Deletes the segments that end at or before `uploaded`, and are committed and synced.
    fn delete_local(&mut self, node: usize, partition: usize, uploaded: i64) {
        let replica = self.nodes[node].replicas[partition].as_ref().unwrap();
        let limit = uploaded.min(replica.high_watermark).min(replica.flushed as i64);
        let start = limit - limit % segment_records(node);
        if start <= replica.local_start {
            return;
        }
        let last = start as usize - 1;
        if self.tiered_records(node, partition).is_some_and(|it| it.get(last) != Some(&replica.records[last]))
        {
            self.broken(&format!(
                "node {} deletes records before {start} that the tier does not have",
                node + 1
            ));
        }
        self.nodes[node].replicas[partition].as_mut().unwrap().local_start = start;
        count("local deletions");
    }

    /// A former leader or a follower may disagree with the tier. The current leader does only after a fault that no node has here:
    /// a start from an older copy of its disk.
    fn check_mismatch(&self, node: usize, partition: usize, mismatch: &Mismatch) {
        let replica = self.nodes[node].replicas[partition].as_ref().unwrap();
        let is_current = replica.leader_epoch >= self.truths[replica.topic].1[partition].newest_leader_epoch;
        let leads = replica.election.is_some() || matches!(replica.role, Role::Leader(_));
        if is_current && leads && self.tiered_records(node, partition).is_some() {
            self.broken(&format!("the leader of partition {partition} does not fit its tier: {mismatch}"));
        }
    }

    /// The tier has caught up, every replica agrees with it and has deleted what it has, and the bucket has nothing else.
    pub fn is_tier_healthy(&self) -> bool {
        let image = self.agreed.newest();
        let Some(topic) = image.topic(TOPIC).filter(|_| self.scenario.is_tiered) else {
            return true;
        };
        let is_kept_up = |partition: usize, id: &i32| {
            let node = *id as usize - 1;
            let Some(replica) = &self.nodes[node].replicas[partition] else { return false };
            let tiered = self.tiered_records(node, partition).unwrap_or_default();
            replica.end() - replica.local_start < 4 * segment_records(node)
                && replica.chain_at(tiered.len()) == Some(tiered.last().map_or(0, |last| last.chain))
                && !self.bucket.has_garbage(&self.folder_of_replica(node, partition))
        };
        let mut led = topic.partitions.iter().filter(|(_, partition)| partition.leader != -1);
        led.all(|(index, partition)| partition.replicas.iter().all(|id| is_kept_up(*index as usize, id)))
            && self.bucket.folders().iter().all(|folder| self.partition_in(folder).is_some())
    }
}
