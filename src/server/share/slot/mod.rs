//! A running share partition: its lock, and the requests that wait for records or for a write. Its task is in `sessions/keeper`.

pub(super) mod reader;

use std::sync::Arc;

use klamm_config::DeliverySettings;
use klamm_coordinator::share::{
    Acknowledgement, AcquireRequest, Acquisition, ShareContext, ShareKey, SharePartition,
};
use klamm_protocol::{ApiError, ErrorCode};
use klamm_replication::waiters::Waiters;
use klamm_replication::{Partition, PartitionError, Waiter};
use klamm_storage::{Log, Region};
use klamm_types::LeaderEpoch;
use klamm_workers::DiskMutex;
use parking_lot::MutexGuard;
use tokio::sync::{Notify, oneshot, watch};

use self::reader::{Reader, ResponseSpace};
use super::excerpts::Excerpts;
use crate::coordinators::now_of;
use crate::core::Core;

/// One request of a session.
pub struct SessionRequest {
    pub group: Arc<str>,
    pub member: Arc<str>,
    pub settings: DeliverySettings,
    /// The number of earlier fetches in the session.
    pub fetches: usize,
    /// If the request closes the session, released records keep their delivery count.
    pub is_uncounted: bool,
    pub(super) turns: watch::Receiver<()>,
}

impl SessionRequest {
    /// Whether the session has ended, or has a newer request.
    pub fn is_over(&self) -> bool {
        self.turns.has_changed().unwrap_or(true)
    }

    /// Resolves when [`SessionRequest::is_over`] becomes true.
    pub async fn over(&self) {
        // An error means that the session has ended.
        let _ = self.turns.clone().changed().await;
    }
}

/// One group's share partition, for one leader epoch.
pub struct ShareSlot {
    pub(super) core: Arc<Core>,
    pub(super) excerpts: Arc<Excerpts>,
    pub(super) key: ShareKey,
    pub(super) partition: Arc<Partition>,
    pub(super) epoch: LeaderEpoch,
    held: DiskMutex<SlotState>,
    /// Wakes the share partition's task.
    pub(super) work: Notify,
    /// Woken after every change except an acquisition.
    pub(super) waiters: Waiters,
}

#[derive(Default)]
pub(super) struct SlotState {
    /// `None` while loading and after the share partition has stopped.
    pub share: Option<SharePartition>,
    /// Why the share partition has stopped.
    pub end: Option<ApiError>,
    /// The share coordinator accepted the last write, and no member has joined since. Records are acquired only while
    /// this is true.
    pub is_confirmed: bool,
    /// Acknowledgements that wait for the next write.
    pub receipts: Vec<oneshot::Sender<Result<(), ApiError>>>,
    /// When the task next checks for expired locks, on the monotonic clock.
    pub expiry_ms: Option<i64>,
    pub is_writing_dead_letters: bool,
    /// The group's last session on this broker may have ended.
    pub may_be_unused: bool,
}

impl SlotState {
    /// Whether all changes and dead letters are written.
    pub fn is_settled(&self) -> bool {
        self.share.as_ref().is_none_or(|share| share.is_written() && share.dead_letters().is_empty())
    }
}

/// Resolves when acknowledgements are persisted.
#[derive(Default)]
pub struct Receipt(Option<oneshot::Receiver<Result<(), ApiError>>>);

impl Receipt {
    pub async fn outcome(self) -> Result<(), ApiError> {
        match self.0 {
            None => Ok(()),
            Some(write) => write.await.unwrap_or_else(|_| Err(ErrorCode::NotLeaderOrFollower.into())),
        }
    }
}

impl ShareSlot {
    pub(super) fn new(
        core: Arc<Core>,
        excerpts: Arc<Excerpts>,
        key: ShareKey,
        partition: Arc<Partition>,
        epoch: LeaderEpoch,
    ) -> Self {
        Self {
            core,
            excerpts,
            key,
            partition,
            epoch,
            held: DiskMutex::default(),
            work: Notify::new(),
            waiters: Waiters::default(),
        }
    }

    /// Acquires records for the member, and returns their batches.
    pub fn acquire(
        &self,
        turn: &SessionRequest,
        requested: AcquireRequest<'_>,
        room: ResponseSpace,
    ) -> Result<(Acquisition, Region), ApiError> {
        let mut guard = self.lock();
        let held = &mut *guard;
        held.end.clone().map_or(Ok(()), Err)?;
        // Checked under the lock, so that a closed session that has released its records acquires no new ones.
        let Some(share) = held.share.as_mut().filter(|_| held.is_confirmed && !turn.is_over()) else {
            return Ok((Acquisition::default(), Region::empty()));
        };
        let mut reader = Reader::new(self, turn.settings.reads_committed, room)?;
        let terms = self.terms(&turn.settings);
        let acquisition = share.acquire(&mut reader, requested, terms);
        let is_first_lock = !acquisition.records.is_empty()
            && held.expiry_ms.is_none_or(|due_ms| terms.lock_end_ms() < due_ms);
        if is_first_lock || share.is_write_due() {
            self.work.notify_one();
        }
        drop(guard);
        let records = reader.finish()?;
        if !records.is_empty() {
            self.partition.traffic().fetched(records.len());
        }
        Ok((acquisition, records))
    }

    /// The lock is held for long only while a backlog is read from disk.
    pub(super) fn lock(&self) -> MutexGuard<'_, SlotState> {
        self.held.lock()
    }

    /// An estimate of the bytes available to acquire.
    pub fn bytes_ahead(&self, turn: &SessionRequest, bytes_max: usize) -> usize {
        let Some(next) = self.lock().share.as_ref().map(SharePartition::next_offset) else { return 0 };
        let reader = Reader::new(self, turn.settings.reads_committed, ResponseSpace::NONE);
        reader.and_then(|reader| reader.bytes_from(next, bytes_max)).unwrap_or(usize::MAX)
    }

    /// Applies a member's acknowledgements.
    pub fn acknowledge(
        &self,
        turn: &SessionRequest,
        acknowledgements: &[Acknowledgement],
    ) -> Result<Receipt, ApiError> {
        let mut held = self.lock();
        held.end.clone().map_or(Ok(()), Err)?;
        let lost = || {
            ApiError::new(ErrorCode::InvalidRecordState, "the acquisition locks were lost in a leader change")
        };
        let share = held.share.as_mut().ok_or_else(lost)?;
        let outcome = share.acknowledge(&turn.member, acknowledgements, self.terms(&turn.settings));
        outcome.map_err(|error| ApiError::new(error.code(), error.to_string()))?;
        if share.is_written() {
            return Ok(Receipt::default());
        }
        share.want_write();
        let (sender, receipt) = oneshot::channel();
        held.receipts.push(sender);
        self.work.notify_one();
        Ok(Receipt(Some(receipt)))
    }

    /// Stops acquisitions until the share coordinator has confirmed the state. Called for a new member, because the
    /// group's offsets may have been altered while it was empty.
    pub(super) fn require_confirmation(&self) {
        let held = &mut *self.lock();
        if let Some(share) = &mut held.share {
            share.want_write();
            held.is_confirmed = false;
            self.work.notify_one();
        }
    }

    /// Releases the records that a member has acquired, if `has_left` is true under the lock.
    pub(super) fn release(
        &self,
        member: &str,
        settings: &DeliverySettings,
        is_uncounted: bool,
        has_left: impl FnOnce() -> bool,
    ) {
        let mut held = self.lock();
        if !has_left() {
            return;
        }
        match &mut held.share {
            Some(share) if is_uncounted => share.release_member_uncounted(member),
            Some(share) => share.release_member(member, self.terms(settings)),
            None => {}
        }
        held.may_be_unused = true;
        self.work.notify_one();
    }

    /// Wakes `waiter` when there may be more records to acquire.
    pub fn wait_for_records(&self, waiter: &Waiter) {
        self.partition.wait_for_bytes(waiter);
        self.waiters.wait_for_bytes(waiter);
    }

    /// Resolves when all changes and dead letters are written.
    pub(super) async fn settled(&self) {
        loop {
            let waiter = Waiter::new(1);
            self.waiters.wait_for_bytes(&waiter);
            if self.lock().is_settled() {
                return;
            }
            waiter.await;
        }
    }

    /// Whether this broker still leads the partition in the slot's epoch.
    pub(super) fn is_leader_in_epoch(&self) -> bool {
        self.partition.leader_epoch() == self.epoch && self.partition.check_online().is_ok()
    }

    pub(super) fn terms<'a>(&self, settings: &'a DeliverySettings) -> ShareContext<'a> {
        ShareContext { now: now_of(&self.core), settings, delays: self.partition.config().delays_delivery }
    }

    pub(super) fn with_log<T>(
        &self,
        query: impl FnOnce(&Log) -> Result<T, PartitionError>,
    ) -> Result<T, ApiError> {
        let outcome = self.partition.with_log(self.epoch.0, |log| query(log));
        outcome.map_err(|error| match error {
            // Share consumers do not track leader epochs.
            PartitionError::FencedLeaderEpoch { .. } => ErrorCode::NotLeaderOrFollower.into(),
            error => {
                self.core.note_failure(&self.partition, &error);
                error.into()
            }
        })
    }
}
