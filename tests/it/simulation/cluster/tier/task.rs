//! The task that keeps a broker's tiered partitions, step by step as `server/tasks/tier` does. The rules, the manifest, its writer
//! and the uploads are klamm's.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use klamm_bucket::{
    BucketError, Claimant, Mismatch, PartitionKey, PartitionWriter, RemoteSegment, Tier, TierManifest,
    TieredTopic, Unwanted,
};
use klamm_types::{LeaderEpoch, Offset};

use super::bucket::{URL, batch_of, folder_of, key_of};
use super::link::{Link, Place};
use crate::simulation::cluster::flaw::Flaw;
use crate::simulation::cluster::replica::{Replica, Role};
use crate::simulation::cluster::world::{PARTITIONS, World};
use crate::support::random::Random;

/// How many segments retention leaves in the tier.
const SEGMENTS_KEPT: usize = 4;
const DELETE_DELAY_MS: i64 = 300;

pub struct Task {
    link: Link,
    tier: Arc<Tier>,
    node: usize,
    writer: String,
    flaw: Option<Flaw>,
    random: Random,
}

/// What is kept from one round of a partition to the next.
#[derive(Default)]
struct Progress {
    claimed_in: Option<LeaderEpoch>,
    /// Dropped at any error.
    writer: Option<PartitionWriter>,
    /// The IDs of all its uploads.
    uploads: Vec<String>,
    /// Only with [`Flaw::KeepsUploadAfterError`].
    upload: Option<RemoteSegment>,
}

enum Stop {
    /// A request has failed, the leader has changed, or the process has ended.
    Failed,
    Mismatch(Mismatch),
}

impl From<BucketError> for Stop {
    fn from(_: BucketError) -> Self {
        Self::Failed
    }
}

impl From<Mismatch> for Stop {
    fn from(mismatch: Mismatch) -> Self {
        Self::Mismatch(mismatch)
    }
}

impl Task {
    pub fn new(link: Link, node: usize, flaw: Option<Flaw>, seed: u64) -> Self {
        let tier = Tier::simulated(Path::new(URL), Arc::new(link.clone())).unwrap();
        Self { link, tier, node, writer: seed.to_string(), flaw, random: Random::from_seed(seed) }
    }

    /// Until its process ends.
    pub fn run(mut self) {
        let mut progress = BTreeMap::<PartitionKey, Progress>::new();
        let node = self.node;
        loop {
            let pause = Place::Process(20 + self.random.below(80) as i64);
            let look = move |world: &mut World| {
                let of = |partition: usize| {
                    let replica = world.nodes[node].replicas[partition].as_ref()?;
                    let key = key_of(world.truths[replica.topic].0, partition);
                    Some((key, partition, LeaderEpoch(replica.leader_epoch)))
                        .filter(|(.., epoch)| epoch.0 >= 0)
                };
                (0..PARTITIONS).filter_map(of).collect::<Vec<_>>()
            };
            let Some(partitions) = self.link.call(pause, look) else { return };
            for (key, partition, epoch) in partitions {
                let progress = progress.entry(key.clone()).or_default();
                Round { task: &mut self, key, partition, epoch }.run(progress);
            }
            if self.random.one_in(8) {
                drop(self.sweep());
            }
        }
    }

    fn in_process<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut World) -> T + Send + 'static,
    ) -> Result<T, Stop> {
        self.link.call(Place::Process(0), work).ok_or(Stop::Failed)
    }

    fn now_ms(&self) -> Result<i64, Stop> {
        let node = self.node;
        self.in_process(move |world| world.local_time(node))
    }

    fn send_writes(&self) -> Result<(), Stop> {
        self.link.send_writes().ok_or(Stop::Failed)
    }

    /// Every broker may take itself for the one that sweeps.
    fn sweep(&self) -> Result<(), Stop> {
        let node = self.node;
        let image = self.in_process(move |world| Arc::clone(&world.nodes[node].applied))?;
        let metadata_offset =
            if self.flaw == Some(Flaw::SweepsByOldMetadata) { i64::MAX } else { image.end_offset().0 };
        for key in self.tier.partitions()?.iter().filter(|key| image.topic_by_id(key.topic_id).is_none()) {
            let unwanted = Unwanted { is_deleted: true, metadata_offset, incarnation: None };
            self.tier.writer(key)?.sweep(&unwanted, self.now_ms()?, DELETE_DELAY_MS)?;
            self.send_writes()?;
        }
        Ok(())
    }
}

struct Round<'a> {
    task: &'a mut Task,
    key: PartitionKey,
    partition: usize,
    epoch: LeaderEpoch,
}

impl Round<'_> {
    fn has(&self, flaw: Flaw) -> bool {
        self.task.flaw == Some(flaw)
    }

    /// Fails if the leader epoch has changed since the round began. `work` also gets the node and the partition.
    fn with_world<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut World, usize, usize) -> T + Send + 'static,
    ) -> Result<T, Stop> {
        let (node, partition, expected) = (self.task.node, self.partition, (self.key.topic_id, self.epoch.0));
        let checked = move |world: &mut World| {
            let replica = world.nodes[node].replicas[partition].as_ref()?;
            ((world.truths[replica.topic].0, replica.leader_epoch) == expected)
                .then(|| work(world, node, partition))
        };
        self.task.in_process(checked)?.ok_or(Stop::Failed)
    }

    fn with_log<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut Replica) -> T + Send + 'static,
    ) -> Result<T, Stop> {
        self.with_world(|world, node, partition| {
            work(world.nodes[node].replicas[partition].as_mut().unwrap())
        })
    }

    fn run(mut self, progress: &mut Progress) {
        if let Err(Stop::Mismatch(mismatch)) = self.steps(progress) {
            drop(self.with_world(move |world, node, partition| {
                world.check_mismatch(node, partition, &mismatch);
            }));
        }
    }

    fn steps(&mut self, progress: &mut Progress) -> Result<(), Stop> {
        let look = |log: &mut Replica| {
            (log.election.is_some(), log.restart.take(), matches!(log.role, Role::Leader(_)))
        };
        let (is_elected, restart, leads) = self.with_log(look)?;
        if is_elected {
            self.adopt_tier(progress)?;
            return self.with_world(World::assume_leadership);
        }
        if let Some(local_start) = restart {
            self.restart_follower(local_start)?;
        }
        let manifest = if leads {
            Some(self.lead(progress)?)
        } else {
            progress.writer = None;
            self.task.tier.manifest(&self.key)?
        };
        self.delete_local(manifest)
    }

    fn adopt_tier(&self, progress: &mut Progress) -> Result<(), Stop> {
        if self.has(Flaw::LeadsWithoutTier) {
            return Ok(());
        }
        let mut writer = self.read_manifest(progress)?;
        let found = writer.manifest().cloned();
        let is_replaced = self.with_log(|log| found.map_or(Ok(false), |it| it.replaces(log)))??;
        let manifest = self.claim(&mut writer, progress)?;
        if is_replaced { self.restart_at(Offset(manifest.end_offset), manifest) } else { Ok(()) }
    }

    fn claimant(&self) -> Claimant<'_> {
        Claimant { epoch: self.epoch, writer: &self.task.writer }
    }

    fn read_manifest(&self, progress: &Progress) -> Result<PartitionWriter, Stop> {
        let writer = self.task.tier.writer(&self.key)?;
        if let Some(found) = writer.manifest().filter(|_| !self.has(Flaw::ClaimsInAnyEpoch)) {
            found.check_writer(self.claimant(), progress.claimed_in == Some(self.epoch))?;
        }
        Ok(writer)
    }

    fn claim(
        &self,
        writer: &mut PartitionWriter,
        progress: &mut Progress,
    ) -> Result<Arc<TierManifest>, Stop> {
        let start = Offset(self.with_log(|log| log.start)?);
        let metadata_offset = self.with_world(|world, node, _| world.nodes[node].applied.end_offset().0)?;
        let manifest =
            writer.replace(|it| it.claim(self.claimant(), start, TieredTopic::default(), metadata_offset))?;
        progress.claimed_in = Some(self.epoch);
        Ok(manifest)
    }

    fn restart_follower(&mut self, local_start: i64) -> Result<(), Stop> {
        let manifest = self.task.tier.manifest(&self.key)?;
        let manifest = manifest.filter(|it| it.end_offset >= local_start).ok_or(Stop::Failed)?;
        let starts_at_end = self.task.random.one_in(3);
        let end = if starts_at_end {
            Offset(manifest.end_offset)
        } else {
            manifest.restart_offset(Offset(local_start))
        };
        if self.with_log(move |log| log.end() < local_start)? {
            self.restart_at(end, manifest)
        } else {
            Ok(())
        }
    }

    fn restart_at(&self, end: Offset, manifest: Arc<TierManifest>) -> Result<(), Stop> {
        self.with_world(move |world, node, partition| {
            let start =
                world.nodes[node].replicas[partition].as_ref().unwrap().start.max(manifest.start_offset);
            world.restart_replica(node, partition, start.min(end.0)..end.0, &manifest.leader_epochs());
        })
    }

    fn lead(&mut self, progress: &mut Progress) -> Result<Arc<TierManifest>, Stop> {
        let kept = progress.writer.take().filter(|_| progress.claimed_in == Some(self.epoch));
        let is_new = kept.is_none();
        let mut writer = kept.map_or_else(|| self.read_manifest(progress), Ok)?;
        if is_new {
            let found = writer.manifest().cloned();
            self.with_log(move |log| TierManifest::check_continued(found.as_deref(), log))??;
            self.claim(&mut writer, progress)?;
        }
        self.expire(&mut writer)?;
        // Other partitions may have all the room for uploads.
        if !self.task.random.one_in(4) {
            self.copy(&mut writer, progress)?;
        }
        if is_new || self.task.random.one_in(4) {
            self.collect_garbage(&mut writer, progress)?;
        }
        Ok(Arc::clone(progress.writer.insert(writer).manifest().unwrap()))
    }

    fn expire(&self, writer: &mut PartitionWriter) -> Result<(), Stop> {
        let manifest = Arc::clone(writer.manifest().unwrap());
        let expired = manifest.segments.iter().rev().nth(SEGMENTS_KEPT);
        let start = expired.map_or(manifest.start_offset, |it| it.end_offset);
        if start > manifest.start_offset {
            let now_ms = self.task.now_ms()?;
            writer.replace(|manifest| manifest.advance_start(Offset(start), now_ms))?;
        }
        self.with_log(move |log| log.advance_start(start))
    }

    fn copy(&self, writer: &mut PartitionWriter, progress: &mut Progress) -> Result<(), Stop> {
        let from = writer.manifest().unwrap().end_offset;
        let kept = progress.upload.take().filter(|it| it.base_offset == from);
        let Some(segment) = kept.map_or_else(|| self.upload(writer, from, progress), |it| Ok(Some(it)))?
        else {
            return Ok(());
        };
        let epochs = self.with_log(|log| log.epochs.entries().to_vec())?;
        progress.upload = self.has(Flaw::KeepsUploadAfterError).then(|| segment.clone());
        writer.replace(|manifest| manifest.append(segment, &epochs))?;
        Ok(())
    }

    /// Uploads the rest of the local segment that has `from`, if it is sealed, synced and committed.
    fn upload(
        &self,
        writer: &PartitionWriter,
        from: i64,
        progress: &mut Progress,
    ) -> Result<Option<RemoteSegment>, Stop> {
        let is_hasty = self.has(Flaw::UploadsUncommitted);
        let (end, bytes) = self.with_world(move |world, node, partition| {
            let log = world.nodes[node].replicas[partition].as_ref().unwrap();
            assert!(log.local_start <= from, "the tier ends at {from}, and the local log begins later");
            let end = (from / super::segment_records(node) + 1) * super::segment_records(node);
            let limit = if is_hasty { log.end() } else { log.high_watermark.min(log.flushed as i64) };
            let batches =
                (from..end).filter(|_| end <= limit).flat_map(|at| batch_of(at, &log.records[at as usize]));
            (end, batches.collect::<Vec<u8>>())
        })?;
        if bytes.is_empty() {
            return Ok(None);
        }
        let mut upload = writer.upload();
        progress.uploads.push(upload.id().to_owned());
        upload.add(Offset(from), &bytes.into(), &[])?;
        let segment = upload.finish(Offset(from)..Offset(end), 0, None)?;
        match self.task.send_writes() {
            Err(_) if self.has(Flaw::NamesUnfinishedUpload) => {}
            sent => sent?,
        }
        Ok(Some(segment))
    }

    fn collect_garbage(&self, writer: &mut PartitionWriter, progress: &Progress) -> Result<(), Stop> {
        let due_ms = self.task.now_ms()? - DELETE_DELAY_MS;
        let change = |manifest: &mut TierManifest| manifest.retired.retain(|_, it| *it > due_ms);
        if !self.has(Flaw::ListsAfterReplacing) {
            writer.collect(&progress.uploads, change)?;
            return self.task.send_writes();
        }
        let named = serde_json::to_string(&*writer.replace(change)?).unwrap();
        let prefix = format!("{}/0", folder_of(&self.key));
        let delete = move |world: &mut World| {
            let unnamed = world
                .bucket
                .keys(&prefix)
                .into_iter()
                .filter(|it| !named.contains(it.rsplit('.').nth(1).unwrap()));
            world.apply_writes(unnamed.map(super::bucket::Write::Delete).collect());
        };
        self.task.link.call(Place::Store, delete).ok_or(Stop::Failed)
    }

    fn delete_local(&self, manifest: Option<Arc<TierManifest>>) -> Result<(), Stop> {
        let flaw = self.task.flaw;
        let uploaded = self.with_log(move |log| match (manifest, flaw) {
            (_, Some(Flaw::DeletesBeforeUpload)) => Ok(Offset(log.end())),
            (Some(manifest), Some(Flaw::DeletesByOffsets)) => Ok(Offset(manifest.end_offset)),
            (Some(manifest), _) => manifest.uploaded_to(log),
            (None, _) => Ok(Offset(log.start)),
        })??;
        self.with_world(move |world, node, partition| world.delete_local(node, partition, uploaded.0))
    }
}
