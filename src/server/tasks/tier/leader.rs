//! The leader's part of a round: it claims the manifest, applies retention to both tiers, and uploads a segment.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_bucket::{
    BucketError, Claimant, Mismatch, OBJECT_BYTES, PartitionWriter, RemoteSegment, SegmentUpload,
    TierManifest, TieredTopic,
};
use klamm_config::Tiering;
use klamm_log_reader::LogReader;
use klamm_metadata::ConfigResource;
use klamm_protocol::mirror::MirrorState;
use klamm_replication::PartitionError;
use klamm_replication::truncation::save_replaced;
use klamm_storage::{Log, StableSegment, StorageError};
use klamm_types::{FutureRecord, LeaderEpoch, Offset, duration_of_ms};
use tracing::warn;

use super::TICK;
use super::round::{Progress, Round};
use crate::core::remote::TierError;
use crate::tasks::blocked_retention;

/// A manifest that this leader has claimed.
pub(super) struct Claim {
    pub(super) writer: PartitionWriter,
    pub(super) manifest: Arc<TierManifest>,
}

impl Round<'_> {
    /// After an unclean election, the tier wins over what this replica has, unless that is newer than the tier's last writer.
    pub(super) fn assume_leadership(&self, progress: &mut Progress) -> Result<(), TierError> {
        let compared = match self.config.tier.tiering {
            Tiering::On => self.adopt_tier(progress),
            _ => Ok(()),
        };
        let may_lead = match &compared {
            Err(TierError::Mismatch(Mismatch::OtherCluster)) => false,
            // No waiting would help, and the next step reports it again.
            Ok(()) | Err(TierError::Mismatch(_) | TierError::Cluster(_)) => true,
            Err(_) => false,
        };
        if may_lead {
            self.partition.assume_leadership(self.epoch);
        }
        compared
    }

    fn adopt_tier(&self, progress: &mut Progress) -> Result<(), TierError> {
        let writer = self.read_manifest(progress)?;
        let replaces = |log: &mut Log| Ok(writer.manifest().map_or(Ok(false), |found| found.replaces(log)));
        let is_replaced = self.with_log(replaces)??;
        // An empty log has nothing to give up, so it need not wait for the tier to be unlocked.
        if let Some(found) = writer.manifest().filter(|it| is_replaced && self.is_of_other_cluster(it))
            && self.with_log(|log| Ok(log.log_end_offset() == Offset::ZERO))?
        {
            return self.restart_at(found, Offset(found.end_offset));
        }
        // From here on, no former leader can add a segment.
        let claim = self.claim(writer, progress)?;
        if is_replaced {
            warn!(partition = %self.key.partition, "the elected replica lacks records that are in the tier, and takes them over");
            self.with_log(|log| match claim.manifest.first_difference(log)? {
                Some(offset) => Ok(save_replaced(log, offset)?),
                None => Ok(()),
            })?;
            self.restart_at(&claim.manifest, Offset(claim.manifest.end_offset))?;
        }
        Ok(())
    }

    /// Fails if another leader has taken the manifest over.
    fn read_manifest(&self, progress: &mut Progress) -> Result<PartitionWriter, TierError> {
        let mut writer = self.shared.tier()?.writer(self.key)?;
        progress.read_at = self.core.clock.elapsed();
        let Some(mut found) = writer.manifest().cloned() else { return Ok(writer) };
        if found.deleted_ms.is_some() && self.is_of_other_cluster(&found) {
            found = self.clear_mark(&mut writer)?;
        }
        self.core.remote.remember(self.key, &found);
        // A manifest that has gone back may be that of this broker's last process, and is no rival's.
        let is_latest = self.core.remote.known(self.key).manifest.is_none_or(|it| it.number <= found.number);
        found.check_writer(self.claimant(), is_latest && progress.claimed_in == Some(self.epoch))?;
        Ok(writer)
    }

    fn is_of_other_cluster(&self, manifest: &TierManifest) -> bool {
        manifest.is_of_other_cluster(|id| self.core.image().knows_incarnation(id))
    }

    /// Keeps a copy of the cluster, which has deleted the topic, from deleting its objects.
    fn clear_mark(&self, writer: &mut PartitionWriter) -> Result<Arc<TierManifest>, TierError> {
        self.topic()?;
        let manifest = writer.replace(|manifest| {
            manifest.deleted_ms = None;
            manifest.incarnation = self.shared.incarnation(&self.core.image());
        })?;
        warn!(
            partition = %self.key.partition,
            "a copy of this cluster has marked the partition as deleted in the tier, and the mark is now cleared. If such a copy \
             runs with --tier, stop it"
        );
        Ok(manifest)
    }

    fn claimant(&self) -> Claimant<'_> {
        Claimant { epoch: self.epoch, writer: &self.shared.writer }
    }

    fn claim(&self, mut writer: PartitionWriter, progress: &mut Progress) -> Result<Claim, TierError> {
        let found = writer.manifest().cloned();
        if found.as_ref().is_some_and(|it| self.is_of_other_cluster(it)) {
            return Err(Mismatch::OtherCluster.into());
        }
        let start = self.with_log(|log| Ok(log.log_start_offset()))?;
        let (topic, metadata_offset) = self.topic()?;
        let image = self.core.image();
        let known_number = self.core.remote.known(self.key).manifest.map_or(0, |it| it.number);
        let claimed = writer.replace(|manifest| {
            manifest.claim(self.claimant(), start, topic, metadata_offset);
            manifest.incarnation = self.shared.incarnation(&image);
            manifest.endings = image.tier_endings(self.key.topic_id, self.key.created_at);
            manifest.number = manifest.number.max(known_number);
        });
        // The error of the claim says more than one of the deletion.
        let manifest = claimed.inspect_err(|_| drop(self.free_space(&writer)))?;
        if found.as_ref().map_or(0, |it| it.number) < known_number {
            warn!(partition = %self.key.partition, "the manifest in the tier has gone back; what it lacks is uploaded again");
        }
        self.core.remote.set_manifest(self.key, &manifest);
        progress.claimed_in = Some(self.epoch);
        // A former writer may have left an upload behind.
        progress.garbage.collected_at = found.is_none().then(|| self.core.clock.elapsed());
        Ok(Claim { writer, manifest })
    }

    /// Also returns the metadata offset at which that is so.
    fn topic(&self) -> Result<(TieredTopic, i64), TierError> {
        let image = self.core.image();
        let topic = image.topic_by_id(self.key.topic_id).filter(|it| image.is_tiered(it.name.as_str()));
        let topic = topic.ok_or(PartitionError::Deleted)?;
        // The cluster that a restore fills may have other defaults.
        let inherited = [
            ("max.message.bytes", self.config.max_message_bytes.to_string()),
            ("retention.bytes", self.config.retention_bytes.map_or(-1, u64::cast_signed).to_string()),
            ("retention.ms", self.config.retention_ms.unwrap_or(-1).to_string()),
        ];
        let own = (*image.configs(&ConfigResource::topic(topic.name.as_str()))).clone();
        let described = TieredTopic {
            partitions: topic.partitions.len(),
            replication_factor: topic.partitions.values().map(|it| it.replicas.len()).min().unwrap_or(1),
            settings: inherited.map(|(key, value)| (key.to_owned(), value)).into_iter().chain(own).collect(),
        };
        Ok((described, image.end_offset().0))
    }

    /// The claim of the last round, or a new one if the log fits the tier.
    fn current_claim(&self, progress: &mut Progress) -> Result<Claim, TierError> {
        // An idle leader must notice a mark before it is due.
        if self.core.clock.elapsed() >= progress.read_at + self.shared.collection_interval() {
            progress.writer.is_some().then(|| self.current_manifest(progress)).transpose()?;
        }
        let kept = progress.writer.take().filter(|_| progress.claimed_in == Some(self.epoch));
        if let Some((manifest, writer)) =
            kept.and_then(|writer| Some((Arc::clone(writer.manifest()?), writer)))
        {
            return Ok(Claim { writer, manifest });
        }
        let writer = self.read_manifest(progress)?;
        if writer.manifest().is_some_and(|it| it.end_offset > 0) && self.give_up_empty_log() {
            return Err(PartitionError::NotLeader.into());
        }
        self.with_log(|log| Ok(TierManifest::check_continued(writer.manifest().map(AsRef::as_ref), log)))??;
        self.claim(writer, progress)
    }

    /// A leader whose log was lost, and created again, continues after the tier as one of an unclean election does.
    fn give_up_empty_log(&self) -> bool {
        let (image, id) = (self.core.image(), &self.key.partition);
        image
            .partition(id.topic.as_str(), id.partition)
            .is_some_and(|it| self.partition.await_tier_if_empty(it))
    }

    /// See [`Round::run`] for the result.
    pub(super) fn lead(&self, progress: &mut Progress) -> Result<Option<Duration>, TierError> {
        let mut claim = self.current_claim(progress)?;
        let (topic, metadata_offset) = self.topic()?;
        if topic != claim.manifest.topic {
            self.change(&mut claim, |it| (it.topic, it.metadata_offset) = (topic, metadata_offset))?;
        }
        self.expire(&mut claim)?;
        let copied = self.copy(&mut claim, progress);
        let collected = self.collect_garbage(&mut claim, progress);
        let pause = copied?;
        collected?;
        progress.writer = Some(claim.writer);
        Ok(pause)
    }

    fn change(&self, claim: &mut Claim, change: impl FnOnce(&mut TierManifest)) -> Result<(), TierError> {
        claim.manifest = claim.writer.replace(change)?;
        self.core.remote.set_manifest(self.key, &claim.manifest);
        Ok(())
    }

    /// Brings the manifest and the log to the same start offset. The manifest goes first, so that a new leader does not undo it.
    fn expire(&self, claim: &mut Claim) -> Result<(), TierError> {
        let now_ms = self.core.clock.now_ms();
        let image = self.core.image();
        let is_restored =
            image.topic_by_id(self.key.topic_id).is_none_or(|it| it.mirror_state() == MirrorState::Restore);
        let expires = self.config.cleanup_policy.delete && !is_restored && !self.core.holds_records();
        let manifest = Arc::clone(&claim.manifest);
        let start = self.with_log(|log| {
            if expires && log.log_start_offset().0 >= manifest.end_offset {
                log.expire_local_segments(Offset(i64::MAX), now_ms)?;
            }
            let start = log.log_start_offset().max(Offset(manifest.start_offset));
            Ok(if expires { self.retained_from(&manifest, log, start, now_ms)? } else { start })
        })?;
        if start.0 > manifest.start_offset {
            self.change(claim, |manifest| manifest.advance_start(start, now_ms))?;
        }
        self.with_log(|log| Ok(log.delete_records_before(start.min(log.high_watermark()))?))?;
        if expires {
            let find = || self.record_blocking_retention(&claim.manifest, now_ms);
            blocked_retention::report(self.core, self.partition, find);
        }
        Ok(())
    }

    /// A record with a time in the future in the tier's first segment, if that would otherwise have expired. The manifest has
    /// only each segment's largest timestamp, so a trim must remove the whole segment.
    fn record_blocking_retention(&self, manifest: &Arc<TierManifest>, now_ms: i64) -> Option<FutureRecord> {
        let expired_ms = 0..now_ms.saturating_sub(self.config.retention_ms?);
        let limit_ms = FutureRecord::limit_ms(now_ms);
        let slot = manifest.slot_of(Offset(manifest.start_offset));
        let segments = &manifest.segments[slot..];
        let count = segments.iter().take_while(|it| it.max_timestamp_ms > limit_ms).count();
        let is_next_expired = segments.get(count).is_some_and(|it| expired_ms.contains(&it.max_timestamp_ms));
        let last =
            segments[..count].iter().rfind(|it| is_next_expired || expired_ms.contains(&it.modified_ms))?;
        let remote = self.shared.tier().ok()?.log(self.key, Arc::clone(manifest));
        let log = LogReader::new(Arc::new(remote.only(slot))).starting_at(Offset(segments[0].base_offset));
        let record = log.offset_for_timestamp(limit_ms + 1).ok()??;
        Some(FutureRecord {
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            end_offset: Offset(last.end_offset),
        })
    }

    /// The start offset that `retention.ms` and `retention.bytes` leave of the tier.
    fn retained_from(
        &self,
        manifest: &TierManifest,
        log: &Log,
        start: Offset,
        now_ms: i64,
    ) -> Result<Offset, StorageError> {
        let segments = &manifest.segments[manifest.slot_of(start)..];
        // Local segments that are in the tier too count once (KAFKA-20732).
        let mut bytes = segments.iter().map(|it| it.bytes()).sum::<u64>()
            + log.bytes_from(Offset(manifest.end_offset))?;
        let expired = segments.iter().take_while(|segment| {
            bytes -= segment.bytes();
            let time_ms =
                if segment.max_timestamp_ms >= 0 { segment.max_timestamp_ms } else { segment.modified_ms };
            self.config.retention_ms.is_some_and(|limit| now_ms.saturating_sub(time_ms) > limit)
                || self.config.retention_bytes.is_some_and(|limit| bytes >= limit)
        });
        Ok(expired.last().map_or(start, |segment| Offset(segment.end_offset)))
    }

    /// Uploads the rest of the local segment in which the tier ends. See [`Round::run`] for the result.
    fn copy(&self, claim: &mut Claim, progress: &mut Progress) -> Result<Option<Duration>, TierError> {
        let from = Offset(claim.manifest.end_offset);
        let now_ms = self.core.clock.now_ms();
        let look =
            |log: &mut Log| Ok((from < log.active_segment_base_offset(), log.stable_segment(from, now_ms)?));
        let (is_sealed, stable) = self.with_log(look)?;
        let lag = self.config.tier.copy_lag;
        let is_due = |it: &StableSegment| {
            lag.ms.is_some_and(|ms| it.age_ms.max(0) >= ms)
                || lag.bytes.is_some_and(|bytes| it.bytes_after >= bytes)
        };
        let unstable_since = progress.unstable_since.take();
        let segment = match stable {
            _ if !is_sealed || !self.config.tier.copies => return Ok(Some(Duration::MAX)),
            None => return self.await_stable(from, unstable_since, progress).map(|()| None),
            Some(segment) if !is_due(&segment) => return Ok(Some(Duration::MAX)),
            Some(segment) => segment,
        };
        let Ok(_room) = self.shared.uploads.try_acquire() else { return Ok(Some(TICK)) };
        let upload = claim.writer.upload().within(self.core.config().memory);
        let id = upload.id().to_owned();
        let published = match self.upload(upload, &claim.manifest, &segment) {
            Ok((uploaded, epochs)) => self.change(claim, |manifest| manifest.append(uploaded, &epochs)),
            Err(error) => {
                // What this leaves behind is collected later.
                drop(claim.writer.delete_segments(std::slice::from_ref(&id)));
                Err(error)
            }
        };
        published.inspect_err(|_| progress.garbage.note_failed_upload(id))?;
        Ok(Some(Duration::ZERO))
    }

    /// Fails once the segment at `from` has waited for longer than a transaction may take.
    fn await_stable(
        &self,
        from: Offset,
        since: Option<Duration>,
        progress: &mut Progress,
    ) -> Result<(), TierError> {
        let now = self.core.clock.elapsed();
        let since = *progress.unstable_since.insert(since.unwrap_or(now));
        let limit =
            duration_of_ms(self.core.config().transactions.max_timeout_ms) + self.shared.stall_limit();
        if now > since + limit { Err(TierError::Unstable(from, limit)) } else { Ok(()) }
    }

    /// Uploads `segment` from the end of `manifest` on. Also returns the log's leader epochs.
    fn upload(
        &self,
        mut upload: SegmentUpload,
        manifest: &TierManifest,
        segment: &StableSegment,
    ) -> Result<(RemoteSegment, Vec<(LeaderEpoch, Offset)>), TierError> {
        let from = Offset(manifest.end_offset);
        let mut next = from;
        while next < segment.end_offset
            && let Some(after) = self.upload_part(&mut upload, next..segment.end_offset)?
        {
            next = after;
        }
        let look = |log: &mut Log| {
            Ok((log.snapshot_at(segment.end_offset)?, log.leader_epochs().entries().to_vec()))
        };
        let (snapshot, epochs) = self.with_log(look)?;
        let mut uploaded = upload.finish(from..segment.end_offset, segment.modified_ms, snapshot)?;
        if next > segment.end_offset || (uploaded.base_offset < from.0 && !manifest.segments.is_empty()) {
            return Err(Mismatch::Differs(from).into());
        }
        let is_original =
            next == segment.end_offset && !self.partition.peek_log(|log| log.may_be_compacted_before(next));
        uploaded.last_crc = uploaded.last_crc.filter(|_| is_original);
        Ok((uploaded, epochs))
    }

    /// Uploads the first batches of `offsets`, and returns the offset after them. `None` if there are none.
    fn upload_part(
        &self,
        upload: &mut SegmentUpload,
        offsets: Range<Offset>,
    ) -> Result<Option<Offset>, TierError> {
        let clock = &self.core.clock;
        let began_at = clock.elapsed();
        let object_bytes = self.core.config().memory.scaled(OBJECT_BYTES).max(OBJECT_BYTES / 8);
        let (region, aborted, dir) = self.with_log(|log| {
            let slice = log.read(offsets.start, offsets.end, object_bytes, true)?;
            Ok((
                slice.region,
                log.aborted_transactions(offsets.start, slice.upper_bound)?,
                log.dir().to_owned(),
            ))
        })?;
        if region.is_empty() {
            return Ok(None);
        }
        let bytes = region.read().map_err(StorageError::io("read a segment of", &dir))?;
        let rate = self.core.config().tier.copy_bytes_per_second_max;
        let due_at =
            began_at + self.shared.throttle.lock().delay_for(bytes.len() as u64, rate as f64, began_at);
        while clock.elapsed() < due_at && !self.core.is_stopping() {
            std::thread::park_timeout(due_at.saturating_sub(clock.elapsed()).min(TICK));
            self.core.remote.note_progress(self.key);
        }
        if self.core.is_stopping() {
            return Err(BucketError::Interrupted.into());
        }
        self.core.remote.note_progress(self.key);
        self.core.remote.counts.copied_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(Some(upload.add(offsets.start, &bytes, &aborted)?))
    }
}
