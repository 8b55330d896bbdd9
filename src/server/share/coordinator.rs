//! The share coordinator's [`Shard`]: one partition of `__share_group_state`, which stores the state of share
//! partitions.

use std::sync::Arc;

use bytes::Bytes;
use klamm_config::BrokerConfig;
use klamm_coordinator::LogError;
use klamm_coordinator::share::state::{self, Request, Response, StepContext, batches_of, replay};
use klamm_metadata::authorization::named;
use klamm_replication::PartitionError;
use klamm_storage::Log;
use klamm_types::{Offset, SHARE_STATE_TOPIC};
use tokio::task::{JoinHandle, spawn_blocking};

use crate::coordinators::{
    Coordinators, Effects, PendingOutcome, Shard, ShardContext, ShardRequest, Slot, Step, codec_of,
};

pub type ShareCoordinator = Coordinators<state::Shard>;

/// The log below this offset may be deleted.
pub struct Prune(Offset);

/// Asks for a new snapshot of every share partition, which makes the log before them redundant.
pub struct SnapshotAll;

/// A command leaves a log of at most this many redundant records for the next one to replay.
const COMMAND_RECORDS_MAX: i64 = 1_000;
/// A log with few records still gets a segment every `segment.ms`.
const COMMAND_SEGMENTS_MAX: usize = 2;

impl ShareCoordinator {
    /// Prunes the long logs. The broker of a command seldom runs until that is due.
    pub async fn prune_now(&self) {
        for slot in self.all() {
            let end = || slot.partition.peek_log(Log::log_end_offset);
            let records = end() - slot.partition.peek_log(Log::log_start_offset);
            let has_old_segments = slot.partition.peek_log(Log::segment_count) > COMMAND_SEGMENTS_MAX
                && self.core.has_appended_to(&slot.partition);
            if records <= COMMAND_RECORDS_MAX && !has_old_segments {
                continue;
            }
            slot.until_loaded().await;
            if has_old_segments
                || slot.look(|shard| records > COMMAND_RECORDS_MAX + 2 * shard.count() as i64) == Some(true)
            {
                slot.hear(SnapshotAll);
                let end = end();
                if let Some(offset) = slot.look(|shard| shard.needed_from(end)) {
                    let _ = start_pruning(&slot, offset).await;
                }
            }
        }
    }

    /// Handles a request from this broker or another one. `id` is the share key as text.
    pub fn submit_operation(&self, id: &str, request: Request) -> PendingOutcome<Response> {
        self.submit_as_broker(id, 0, request)
    }
}

impl Shard for state::Shard {
    const TOPIC: &'static str = SHARE_STATE_TOPIC;
    const WHAT: &'static str = "share partitions";
    type Named = named::Group;
    type Request = Request;
    type Response = Response;
    type Event = SnapshotAll;
    type SideEffect = Prune;
    type Services = ();

    fn replay(&mut self, bytes: &Bytes, from: Offset) -> Result<Offset, LogError> {
        replay(self, bytes, from)
    }

    fn step(
        &mut self,
        around: &ShardContext<'_>,
        (): &(),
        step: Step<'_, Self>,
    ) -> Result<Effects<Self>, LogError> {
        let ShardContext { now, image, record_bytes_max, log_end, .. } = *around;
        let settings = &around.config.groups.share.coordinator;
        let initial_delay_ms = around.config.log_tasks.initial_delay_ms;
        let around = StepContext { now, image, settings, record_bytes_max, log_end };
        let mut records = Vec::new();
        let mut responses = Vec::new();
        let mut side_effects = Vec::new();
        match step {
            Step::Loaded => {
                self.loaded(&around);
                // A broker may never run for a whole interval.
                self.tick_by(now.timer_ms.saturating_add(initial_delay_ms));
            }
            Step::Handle(ShardRequest { token, request, .. }) => {
                let (record, response) = self.handle(&around, request);
                records.extend(record);
                responses.push((token, response));
            }
            Step::Hear(SnapshotAll) => {
                records = self.forget_deleted(&around);
                let around = StepContext { log_end: log_end + records.len() as i64, ..around };
                self.loaded(&around);
                records.extend(self.tick(&around));
            }
            Step::Tick => records = self.tick(&around),
            Step::Follow(changes) if changes.gone.is_empty() => {}
            Step::Follow(_) => records = self.forget_deleted(&around),
            Step::Expire => {
                // A topic may have been deleted while this partition had no coordinator.
                records = self.forget_deleted(&around);
                side_effects.push(Prune(self.needed_from(log_end)));
            }
        }
        let batches = batches_of(&records, now.wall_ms, codec_of(settings.topic_codec), record_bytes_max)?;
        Ok(Effects { batches, must_flush: false, responses, side_effects })
    }

    fn next_deadline_ms(&self) -> Option<i64> {
        self.next_deadline_ms()
    }

    fn count(&self) -> usize {
        self.count()
    }

    fn memory_bytes(&self) -> usize {
        const SHARE_PARTITION_BYTES: usize = 1_000;
        self.count() * SHARE_PARTITION_BYTES
    }

    /// Its requests come from brokers, for groups that exist already.
    fn would_add(&self, _: &Self::Request) -> bool {
        false
    }

    fn expiry_interval_ms(config: &BrokerConfig) -> i64 {
        config.groups.share.coordinator.prune_interval_ms
    }

    fn commit_timeout_ms(config: &BrokerConfig) -> i64 {
        config.groups.share.coordinator.write_timeout_ms
    }

    fn run(slot: &Arc<Slot<Self>>, side_effects: Vec<Prune>) {
        let Ok(start) = slot.partition.with_log(slot.epoch.0, |log| Ok(log.log_start_offset())) else {
            return;
        };
        for Prune(offset) in side_effects.into_iter().filter(|prune| prune.0 > start) {
            start_pruning(slot, offset);
        }
    }
}

fn start_pruning(slot: &Arc<Slot<state::Shard>>, offset: Offset) -> JoinHandle<()> {
    let slot = Arc::clone(slot);
    spawn_blocking(move || {
        // The next round retries, here or on the next leader.
        if let Err(error) = prune(&slot, offset) {
            slot.core.note_failure(&slot.partition, &error);
        }
    })
}

fn prune(slot: &Slot<state::Shard>, offset: Offset) -> Result<Offset, PartitionError> {
    // The new snapshots must be on disk before the old ones are deleted.
    slot.partition.flush()?;
    slot.partition.delete_records_before(Some(offset))
}
