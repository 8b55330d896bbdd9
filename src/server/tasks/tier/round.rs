//! One round of a tiered partition, and the steps that leaders and followers have in common.

use std::sync::Arc;
use std::time::Duration;

use klamm_bucket::{PartitionKey, PartitionWriter, TierManifest};
use klamm_config::TopicConfig;
use klamm_replication::{Partition, PartitionError};
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::source::SegmentSource as _;
use klamm_storage::{FlushKind, Log, RemotePart};
use klamm_types::{LeaderEpoch, Offset, duration_of_ms};
use tracing::{debug, info};

use super::Shared;
use crate::core::Core;
use crate::core::remote::TierError;

/// The requests of earlier uploads have long ended.
const FAILED_UPLOADS_MAX: usize = 16;

/// What a leader knows of the objects that are not in its manifest.
#[derive(Default)]
pub(super) struct Garbage {
    /// When it was last collected, unless some may have been left since.
    pub(super) collected_at: Option<Duration>,
    /// The manifest's end offset, if objects had to be kept then.
    pub(super) kept_at_end: Option<i64>,
    /// The segment IDs of the uploads that have failed, or whose manifest has.
    pub(super) failed_uploads: Vec<String>,
}

impl Garbage {
    pub(super) fn note_failed_upload(&mut self, id: String) {
        self.failed_uploads.drain(..(self.failed_uploads.len() + 1).saturating_sub(FAILED_UPLOADS_MAX));
        self.failed_uploads.push(id);
        self.collected_at = None;
    }
}

/// What is kept from one round to the next.
#[derive(Default)]
pub(super) struct Progress {
    /// The last epoch in which this process has claimed the manifest.
    pub(super) claimed_in: Option<LeaderEpoch>,
    /// Dropped at any error.
    pub(super) writer: Option<PartitionWriter>,
    /// When the manifest was last read.
    pub(super) read_at: Duration,
    pub(super) garbage: Garbage,
    /// Since when the next segment is sealed, but cannot be uploaded.
    pub(super) unstable_since: Option<Duration>,
    rolled_at: Option<Duration>,
}

pub(super) struct Round<'a> {
    pub(super) shared: &'a Shared,
    pub(super) core: &'a Core,
    pub(super) key: &'a PartitionKey,
    pub(super) partition: &'a Partition,
    pub(super) epoch: LeaderEpoch,
    pub(super) config: Arc<TopicConfig>,
}

impl<'a> Round<'a> {
    pub(super) fn new(shared: &'a Shared, key: &'a PartitionKey, partition: &'a Partition) -> Self {
        let (epoch, config) = (partition.leader_epoch(), partition.config());
        Self { shared, core: &shared.core, key, partition, epoch, config }
    }

    /// Fails if the leader epoch has changed since the round began.
    pub(super) fn with_log<T>(
        &self,
        work: impl FnOnce(&mut Log) -> Result<T, PartitionError>,
    ) -> Result<T, TierError> {
        Ok(self.partition.with_log(self.epoch.0, work)?)
    }

    /// Returns the pause until the next round, or `None` if it waits for a flush, a commit or the leader's upload.
    pub(super) fn run(&self, progress: &mut Progress) -> Result<Option<Duration>, TierError> {
        if self.partition.awaits_tier() {
            self.assume_leadership(progress)?;
        }
        self.roll(progress)?;
        let restart = self.core.remote.update(self.key, |known| known.restart.take());
        if let Some((_, local_start)) = restart.filter(|(epoch, _)| *epoch == self.epoch) {
            self.restart_follower(local_start)?;
        }
        let pause = if self.partition.is_leader() {
            self.lead(progress)?
        } else {
            progress.writer = None;
            progress.unstable_since = None;
            Some(Duration::MAX)
        };
        let has_deleted_all = self.delete_local(progress)?;
        Ok(pause.filter(|pause| has_deleted_all || pause.is_zero()))
    }

    /// At most once in an interval, or records with old timestamps would get a segment each.
    fn roll(&self, progress: &mut Progress) -> Result<(), TierError> {
        let (now, tier) = (self.core.clock.elapsed(), &self.config.tier);
        let interval = duration_of_ms(self.core.config().tier.task_interval_ms);
        if tier.copies
            && progress.rolled_at.is_none_or(|at| now >= at + interval)
            && self.with_log(|log| Ok(log.roll_if_due(tier.local_retention, self.core.clock.now_ms())?))?
        {
            progress.rolled_at = Some(now);
        }
        Ok(())
    }

    fn restart_follower(&self, local_start: Offset) -> Result<(), TierError> {
        let mut manifest = Arc::clone(self.core.remote.log(self.key, local_start)?.manifest());
        let starts_at_end = self.core.config().tier.starts_followers_at_end;
        if starts_at_end {
            manifest = self.shared.tier()?.manifest(self.key)?.unwrap_or(manifest);
        }
        let end =
            if starts_at_end { Offset(manifest.end_offset) } else { manifest.restart_offset(local_start) };
        // The fetcher may have asked again while the last restart was under way.
        if self.with_log(|log| Ok(log.log_end_offset() < local_start))? {
            self.restart_at(&manifest, end)?;
        }
        Ok(())
    }

    /// Empties the log, and continues at `end`, where a segment of `manifest` ends.
    pub(super) fn restart_at(&self, manifest: &Arc<TierManifest>, end: Offset) -> Result<(), TierError> {
        let remote = self.shared.tier()?.log(self.key, Arc::clone(manifest));
        let snapshot = remote.read(&file_name(end, Suffix::Snapshot));
        let snapshot =
            snapshot.inspect_err(|_| self.core.remote.tier().iter().for_each(|it| it.forget_failures()))?;
        let log_start_offset =
            self.with_log(|log| Ok(log.log_start_offset()))?.max(Offset(manifest.start_offset)).min(end);
        let part = RemotePart {
            log_start_offset,
            end_offset: end,
            leader_epochs: manifest.leader_epochs(),
            snapshot,
        };
        self.partition.restart_after(self.epoch, &part)?;
        self.core.store_log_starts();
        info!(partition = %self.key.partition, offset = %end, "the log continues after its records in the tier");
        Ok(())
    }

    /// The manifest that the store has now. If that is not the leader's last one, its next round claims it again.
    pub(super) fn current_manifest(
        &self,
        progress: &mut Progress,
    ) -> Result<Option<Arc<TierManifest>>, TierError> {
        let found = self.shared.tier()?.manifest(self.key)?;
        progress.read_at = self.core.clock.elapsed();
        let number_of = |manifest: Option<&Arc<TierManifest>>| manifest.map(|it| it.number);
        progress.writer.take_if(|writer| number_of(writer.manifest()) != number_of(found.as_ref()));
        found.iter().for_each(|manifest| self.core.remote.remember(self.key, manifest));
        Ok(found)
    }

    /// Deletes the segments beyond the local retention that the tier provably has. Returns whether that was all of them.
    fn delete_local(&self, progress: &mut Progress) -> Result<bool, TierError> {
        let now_ms = self.core.clock.now_ms();
        // It may have been raised during the upload.
        let retention = self.partition.config().tier.local_retention;
        let look = |log: &mut Log| {
            Ok((log.first_segment_base_offset(), log.locally_retained_from(retention, now_ms)?))
        };
        let (first, retained_from) = self.with_log(look)?;
        if retained_from <= first || self.core.holds_records() {
            return Ok(true);
        }
        let limit_by = |manifest: Option<&TierManifest>, log: &Log| {
            let uploaded = manifest.map_or(Ok(log.log_start_offset()), |it| it.uploaded_to(log))?;
            Ok::<_, TierError>(log.segment_base_offset(uploaded.min(retained_from)))
        };
        // The leader needs no request to know that it has uploaded nothing more.
        if let Some(writer) = &progress.writer
            && self.with_log(|log| Ok(limit_by(writer.manifest().map(AsRef::as_ref), log)))?? <= first
        {
            return Ok(false);
        }
        // The store may have gone back since the upload, or lost an object.
        let manifest = self.current_manifest(progress)?;
        let (start, limit) =
            self.with_log(|log| Ok((log.local_log_start_offset(), limit_by(manifest.as_deref(), log))))?;
        let limit = limit?;
        if let Some(manifest) = manifest.as_ref().filter(|_| start < limit) {
            self.shared.tier()?.check_objects(manifest, start..limit)?;
        }
        self.core.store_log_starts();
        self.delete_segments(|log| Ok(limit.min(limit_by(manifest.as_deref(), log)?)), now_ms)?;
        Ok(limit == retained_from)
    }

    /// Deletes the local segments below `limit`, which is evaluated under the lock for each of them.
    fn delete_segments(
        &self,
        limit: impl Fn(&Log) -> Result<Offset, TierError>,
        now_ms: i64,
    ) -> Result<(), TierError> {
        let mut segments = 0;
        loop {
            self.partition.flush_as(FlushKind::Directory).map_err(PartitionError::from)?;
            let is_deleted = self.partition.with_log_exclusive(|log| {
                self.partition.check_online()?;
                let limit = limit(log)?;
                Ok::<_, TierError>(
                    log.delete_first_local_segment(limit, now_ms).map_err(PartitionError::from)?,
                )
            })?;
            if !is_deleted {
                break;
            }
            segments += 1;
        }
        if segments > 0 {
            self.core.directories.tick(now_ms);
            debug!(partition = %self.key.partition, segments, "deleted by local retention");
        }
        Ok(())
    }
}
