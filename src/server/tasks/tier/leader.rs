//! The leader's part of a round: it claims the manifest, applies retention to both tiers, uploads a segment, and collects garbage.

use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_bucket::{
    BucketError, Claimant, Mismatch, OBJECT_BYTES, PartitionWriter, SegmentUpload, TierManifest, TieredTopic,
};
use klamm_config::Tiering;
use klamm_metadata::ConfigResource;
use klamm_protocol::mirror::MirrorState;
use klamm_replication::PartitionError;
use klamm_storage::{Log, StableSegment, StorageError};
use klamm_types::Offset;
use tracing::warn;

use super::TICK;
use super::round::{Progress, Round};
use crate::core::remote::TierError;

/// Garbage is looked for this often even if nothing has expired: a request of a former writer may arrive at any time.
const COLLECTION_INTERVAL_MAX: Duration = Duration::from_secs(6 * 3600);

/// A manifest that this leader has claimed.
struct Claim {
    writer: PartitionWriter,
    manifest: Arc<TierManifest>,
}

impl Round<'_> {
    /// After an unclean election, the tier wins over what this replica has, unless that is newer than the tier's last writer.
    pub(super) fn assume_leadership(&self, progress: &mut Progress) -> Result<(), TierError> {
        let compared = match self.config.tier.tiering {
            Tiering::On => self.adopt_tier(progress),
            _ => Ok(()),
        };
        // No waiting would help, and the next step reports it again.
        if matches!(compared, Ok(()) | Err(TierError::Mismatch(_) | TierError::Cluster(_))) {
            self.partition.assume_leadership(self.epoch);
        }
        compared
    }

    fn adopt_tier(&self, progress: &mut Progress) -> Result<(), TierError> {
        let writer = self.read_manifest(progress)?;
        let replaces = |log: &mut Log| Ok(writer.manifest().map_or(Ok(false), |found| found.replaces(log)));
        let is_replaced = self.with_log(replaces)??;
        // From here on, no former leader can add a segment.
        let claim = self.claim(writer, progress)?;
        if is_replaced {
            warn!(partition = %self.key.partition, "the elected replica lacks records that are in the tier, and takes them over");
            self.restart_at(&claim.manifest, Offset(claim.manifest.end_offset))?;
        }
        Ok(())
    }

    /// Fails if another leader has taken the manifest over.
    fn read_manifest(&self, progress: &Progress) -> Result<PartitionWriter, TierError> {
        let writer = self.shared.tier()?.writer(self.key)?;
        let Some(found) = writer.manifest() else { return Ok(writer) };
        self.core.remote.remember(self.key, found);
        found.check_writer(self.claimant(), progress.claimed_in == Some(self.epoch))?;
        Ok(writer)
    }

    fn claimant(&self) -> Claimant<'_> {
        Claimant { epoch: self.epoch, writer: &self.shared.writer }
    }

    fn claim(&self, mut writer: PartitionWriter, progress: &mut Progress) -> Result<Claim, TierError> {
        let is_new = writer.manifest().is_none();
        let start = self.with_log(|log| Ok(log.log_start_offset()))?;
        let (topic, metadata_offset) = self.topic()?;
        let manifest = writer.replace(|it| it.claim(self.claimant(), start, topic, metadata_offset))?;
        self.core.remote.remember(self.key, &manifest);
        progress.claimed_in = Some(self.epoch);
        // A former writer may have left an upload behind.
        progress.collected_at = is_new.then(|| self.core.clock.elapsed());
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
        let kept = progress.writer.take().filter(|_| progress.claimed_in == Some(self.epoch));
        if let Some((manifest, writer)) =
            kept.and_then(|writer| Some((Arc::clone(writer.manifest()?), writer)))
        {
            return Ok(Claim { writer, manifest });
        }
        let writer = self.read_manifest(progress)?;
        self.with_log(|log| Ok(TierManifest::check_continued(writer.manifest().map(AsRef::as_ref), log)))??;
        self.claim(writer, progress)
    }

    /// See [`Round::run`] for the result.
    pub(super) fn lead(&self, progress: &mut Progress) -> Result<Option<Duration>, TierError> {
        let mut claim = self.current_claim(progress)?;
        let (topic, metadata_offset) = self.topic()?;
        if topic != claim.manifest.topic {
            self.change(&mut claim, |it| (it.topic, it.metadata_offset) = (topic, metadata_offset))?;
        }
        self.expire(&mut claim)?;
        let pause = self.copy(&mut claim)?;
        self.collect_garbage(&mut claim, progress)?;
        progress.writer = Some(claim.writer);
        Ok(pause)
    }

    fn change(&self, claim: &mut Claim, change: impl FnOnce(&mut TierManifest)) -> Result<(), TierError> {
        claim.manifest = claim.writer.replace(change)?;
        self.core.remote.remember(self.key, &claim.manifest);
        Ok(())
    }

    /// Brings the manifest and the log to the same start offset. The manifest goes first, so that a new leader does not undo it.
    fn expire(&self, claim: &mut Claim) -> Result<(), TierError> {
        let now_ms = self.core.clock.now_ms();
        let image = self.core.image();
        let is_restored =
            image.topic_by_id(self.key.topic_id).is_none_or(|it| it.mirror_state() == MirrorState::Restore);
        let expires =
            self.config.cleanup_policy.delete && !is_restored && !self.core.directories.holds_records();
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
        self.with_log(|log| Ok(log.delete_records_before(start.min(log.high_watermark()))?)).map(drop)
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
    fn copy(&self, claim: &mut Claim) -> Result<Option<Duration>, TierError> {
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
        let segment = match stable {
            _ if !is_sealed || !self.config.tier.copies => return Ok(Some(Duration::MAX)),
            None => return Ok(None),
            Some(segment) if !is_due(&segment) => return Ok(Some(Duration::MAX)),
            Some(segment) => segment,
        };
        let Ok(_room) = self.shared.uploads.try_acquire() else { return Ok(Some(TICK)) };
        let mut upload = claim.writer.upload();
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
        if next > segment.end_offset || (uploaded.base_offset < from.0 && !claim.manifest.segments.is_empty())
        {
            return Err(Mismatch::Differs(from).into());
        }
        let is_original =
            next == segment.end_offset && !self.partition.peek_log(|log| log.may_be_compacted_before(next));
        uploaded.last_crc = uploaded.last_crc.filter(|_| is_original);
        self.change(claim, |manifest| manifest.append(uploaded, &epochs))?;
        Ok(Some(Duration::ZERO))
    }

    /// Uploads the first batches of `offsets`, and returns the offset after them. `None` if there are none.
    fn upload_part(
        &self,
        upload: &mut SegmentUpload,
        offsets: Range<Offset>,
    ) -> Result<Option<Offset>, TierError> {
        let clock = &self.core.clock;
        let began_at = clock.elapsed();
        let (region, aborted, dir) = self.with_log(|log| {
            let slice = log.read(offsets.start, offsets.end, OBJECT_BYTES, true)?;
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
        }
        if self.core.is_stopping() {
            return Err(BucketError::Interrupted.into());
        }
        self.core.remote.counts.copied_bytes.fetch_add(bytes.len() as u64, Ordering::Relaxed);
        Ok(Some(upload.add(offsets.start, &bytes, &aborted)?))
    }

    fn collect_garbage(&self, claim: &mut Claim, progress: &mut Progress) -> Result<(), TierError> {
        let now = self.core.clock.elapsed();
        let due_ms = self.core.clock.now_ms().saturating_sub(self.core.config().tier.delete_delay_ms);
        let has_due = claim.manifest.retired.values().any(|retired_ms| *retired_ms <= due_ms);
        let since = progress.collected_at.map_or(Duration::MAX, |at| now.saturating_sub(at));
        let interval = if has_due { self.shared.collection_interval() } else { COLLECTION_INTERVAL_MAX };
        if since >= interval {
            claim.manifest =
                claim.writer.collect(|manifest| manifest.retired.retain(|_, it| *it > due_ms))?;
            self.core.remote.remember(self.key, &claim.manifest);
            progress.collected_at = Some(now);
        }
        Ok(())
    }
}
