//! The task of a share partition: it loads the state, persists changes, expires acquisition locks, and starts writing
//! dead letters.
//!
//! One write is in flight at a time, and the next one carries everything that was acknowledged meanwhile. A failed
//! write is retried for as long as this broker is the leader.

use std::sync::Arc;
use std::time::Duration;

use klamm_config::ShareOffsetReset;
use klamm_coordinator::share::SharePartition;
use klamm_protocol::{ApiError, ErrorCode};
use klamm_types::task;
use tracing::warn;

use super::{SharePartitionManager, dead_letters};
use crate::share::slot::ShareSlot;

/// The backoff while the share coordinator is unavailable.
const RETRY: Duration = Duration::from_millis(200);

/// Runs until leadership is lost, the share partition is unused, or the broker stops.
pub(super) async fn run(shares: Arc<SharePartitionManager>, slot: Arc<ShareSlot>) {
    let keeper = SharePartitionTask { shares, slot };
    let SharePartitionTask { shares, slot } = &keeper;
    let end = tokio::select! {
        biased;
        kept = keeper.keep() => kept.err(),
        () = shares.core.stopping() => None,
    };
    shares.forget(slot);
    let mut held = slot.lock();
    held.share = None;
    held.end = Some(end.unwrap_or_else(|| ErrorCode::NotLeaderOrFollower.into()));
    held.receipts.clear();
    drop(held);
    slot.waiters.notify_all();
}

struct SharePartitionTask {
    shares: Arc<SharePartitionManager>,
    slot: Arc<ShareSlot>,
}

impl SharePartitionTask {
    async fn keep(&self) -> Result<(), ApiError> {
        let Self { shares, slot } = self;
        while slot.is_leader_in_epoch() && !self.is_retired() {
            self.expire_locks();
            self.begin_dead_letters();
            let is_write_due = slot.lock().share.as_ref().map(SharePartition::is_write_due);
            let outcome = match is_write_due {
                None => self.load().await,
                Some(true) => self.write().await,
                Some(false) => {
                    self.rest().await;
                    continue;
                }
            };
            slot.waiters.notify_all();
            match outcome {
                Err(failure) if failure.code == ErrorCode::CoordinatorNotAvailable => {
                    shares.core.clock.wait(RETRY).await;
                }
                outcome => outcome?,
            }
        }
        Ok(())
    }

    fn is_retired(&self) -> bool {
        let may_be_unused = self.slot.lock().may_be_unused;
        may_be_unused && self.shares.retire(&self.slot)
    }

    async fn load(&self) -> Result<(), ApiError> {
        let Self { shares, slot } = self;
        let mut stored = shares.persister.read(&slot.key, slot.epoch.0).await.map_err(error_for_consumer)?;
        let settings = shares.delivery_settings(&slot.key.group);
        let is_new = stored.start_offset < 0;
        if is_new {
            stored.start_offset = self.first_offset(settings.offset_reset).await?;
        }
        let log_end = slot.with_log(|log| Ok(log.log_end_offset().0))?;
        if stored.start_offset > log_end {
            warn!(
                group = &*slot.key.group,
                partition = %slot.partition.id(),
                "the share group's start offset {} is beyond the log end offset {log_end}, so it skips the records in between; \
                 'klamm groups reset' moves it",
                stored.start_offset
            );
        }
        let mut share = SharePartition::resume(&stored, &settings);
        if is_new {
            // "Latest" must mean the same offset to the next leader.
            share.want_write();
        }
        let mut held = slot.lock();
        held.share = Some(share);
        held.is_confirmed = !is_new;
        Ok(())
    }

    async fn first_offset(&self, reset: ShareOffsetReset) -> Result<i64, ApiError> {
        let core = &self.shares.core;
        let (start, end) = self.slot.with_log(|log| Ok((log.log_start_offset(), log.high_watermark())))?;
        let first = match reset {
            ShareOffsetReset::Earliest => start,
            ShareOffsetReset::Latest => end,
            ShareOffsetReset::ByDuration(age_ms) => {
                let since_ms = core.clock.now_ms().saturating_sub(age_ms).max(0);
                let found = core.remote.find_by_time(&self.slot.partition, Some(since_ms)).await?;
                found.map_or(end, |found| found.offset.min(end))
            }
        };
        Ok(first.0)
    }

    async fn write(&self) -> Result<(), ApiError> {
        let Self { shares, slot } = self;
        let (progress, receipts) = {
            let mut held = slot.lock();
            let Some(progress) = held.share.as_mut().and_then(SharePartition::begin_write) else {
                return Ok(());
            };
            (progress, std::mem::take(&mut held.receipts))
        };
        let outcome = shares.persister.write(&slot.key, slot.epoch.0, progress).await;
        let mut held = slot.lock();
        held.is_confirmed = outcome.is_ok();
        if let Some(share) = &mut held.share {
            share.end_write(outcome.is_ok());
        }
        let is_reset = outcome == Err(ErrorCode::FencedStateEpoch);
        if is_reset {
            held.share = None;
            held.receipts.clear();
        }
        drop(held);
        for receipt in receipts {
            // The member may have disconnected.
            let _ = receipt.send(outcome.map_err(error_for_consumer));
        }
        if is_reset { Ok(()) } else { outcome.map_err(error_for_consumer) }
    }

    fn expire_locks(&self) {
        let Self { shares, slot } = self;
        let held = &mut *slot.lock();
        let Some(share) = &mut held.share else { return };
        let now_ms = shares.core.clock.elapsed_ms();
        if share.next_expiry_ms().is_some_and(|due_ms| due_ms <= now_ms) {
            share.expire_locks(slot.terms(&shares.delivery_settings(&slot.key.group)));
        }
        // Keep an earlier deadline, so that not every acquisition has to wake this task.
        held.expiry_ms =
            held.expiry_ms.filter(|due_ms| *due_ms > now_ms).into_iter().chain(share.next_expiry_ms()).min();
    }

    /// Uses a separate task, so that acknowledgements do not wait for another topic.
    fn begin_dead_letters(&self) {
        let mut held = self.slot.lock();
        let letters = held.share.as_ref().map(SharePartition::dead_letters).unwrap_or_default();
        if letters.is_empty() || std::mem::replace(&mut held.is_writing_dead_letters, true) {
            return;
        }
        let shares = Arc::clone(&self.shares);
        let slot = Arc::clone(&self.slot);
        task::spawn(async move {
            let is_done = dead_letters::write(&shares, &slot, &letters).await;
            let mut held = slot.lock();
            held.is_writing_dead_letters = false;
            if let Some(share) = held.share.as_mut().filter(|_| is_done) {
                letters.iter().for_each(|letters| share.archive(&letters.offsets));
            }
            slot.work.notify_one();
        });
    }

    async fn rest(&self) {
        let expiry_ms = self.slot.lock().expiry_ms;
        let Some(expiry_ms) = expiry_ms else { return self.slot.work.notified().await };
        tokio::select! {
            biased;
            () = self.slot.work.notified() => {}
            () = self.shares.core.clock.wait_until(Duration::from_millis(expiry_ms.unsigned_abs())) => {}
        }
    }
}

/// Translates a share coordinator's error into a code that share consumers handle.
fn error_for_consumer(code: ErrorCode) -> ApiError {
    let known = match code {
        ErrorCode::FencedLeaderEpoch | ErrorCode::FencedStateEpoch => ErrorCode::NotLeaderOrFollower,
        ErrorCode::GroupIdNotFound | ErrorCode::UnknownTopicOrPartition => code,
        ErrorCode::InvalidRequest => {
            let message = "the share partition is not initialized; fetch only partitions that ShareGroupHeartbeat assigned";
            return ApiError::new(ErrorCode::UnknownServerError, message);
        }
        code if code.is_retriable() => ErrorCode::CoordinatorNotAvailable,
        _ => ErrorCode::UnknownServerError,
    };
    ApiError::new(known, format!("the share coordinator returned {}", code.name()))
}
