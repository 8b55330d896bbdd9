//! State tasks: a share group's requests to share coordinators to initialize or delete partition state, and the
//! handling of their results.
//!
//! A group runs one task at a time, so that its state changes cannot be reordered. Each task that sets state uses a new
//! group epoch as the state epoch, which fences a delayed older task and a partition leader that still has the older
//! state.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_protocol::{ApiError, ErrorCode};
use klamm_types::{Backoff, Uuid, duration_of_ms};
use tracing::warn;

use super::ShareGroup;
use super::offsets::PendingResponse;
use crate::api::Token;
use crate::group::State;
use crate::state_task::{Changes, StateChange, StateReport, StateTask};
use crate::step::Step;
use crate::timers::Timer;

/// The start offset that defers to `share.auto.offset.reset`.
const BY_OFFSET_RESET: i64 = -1;
/// Doubles after each failure, up to `group.share.initialize.retry.interval.ms`.
const INITIAL_BACKOFF: Duration = Duration::from_millis(100);
/// How long after a task's deadline its report is still awaited.
const REPORT_GRACE_MS: i64 = 1000;

#[derive(Debug)]
pub(super) struct PendingTask {
    task: StateTask,
    since_ms: i64,
    /// The admin request that waits for the task.
    waiting: Option<(Token, PendingResponse)>,
}

/// When initialization is retried after a failure.
#[derive(Debug, Default)]
pub(super) struct Retry {
    at_ms: i64,
    failures: u32,
}

impl State {
    /// The report of a task that has already timed out is ignored.
    pub(crate) fn on_state_task_report(&mut self, step: &mut Step<'_>, report: &StateReport) {
        let Ok(group) = self.share_group(&report.group_id) else { return };
        let Some(pending_task) = group.pending_task.take_if(|it| it.task.id == report.task_id) else {
            return;
        };
        step.timers.cancel(&group.id, Timer::StateTask);
        group.used_epoch = group.used_epoch.max(report.fencing_epoch);
        let has_changed = group.record_changes(step, &pending_task, report);
        if let Some((token, pending_response)) = pending_task.waiting {
            return self.respond_with_failures(step, token, pending_response, &report.failures);
        }
        group.plan_retry(step, report);
        if has_changed && !group.members.is_empty() {
            // No member consumes these partitions yet, so they do not wait for the assignment interval.
            group.bump_epoch(step);
            group.assign(step);
        }
    }
}

impl ShareGroup {
    /// Fails while a task is in flight.
    pub(super) fn check_idle(&self) -> Result<(), ApiError> {
        if self.pending_task.is_none() {
            return Ok(());
        }
        let message = format!("the offsets of share group {} are being changed; try again", self.id);
        Err(ApiError::new(ErrorCode::CoordinatorLoadInProgress, message))
    }

    /// Fails during an administrator's change, which needs the group to stay empty until it completes.
    pub(super) fn check_open(&self) -> Result<(), ApiError> {
        match &self.pending_task {
            Some(PendingTask { waiting: Some(_), .. }) => self.check_idle(),
            _ => Ok(()),
        }
    }

    /// The subscribed partitions without state, unless a task is in flight or a retry backoff is running.
    pub(super) fn due_initializations(&self, step: &Step<'_>) -> Changes {
        let mut changes = Changes::new();
        if self.pending_task.is_some() || step.now.timer_ms < self.retry.at_ms {
            return changes;
        }
        for topic in self.topic_names().filter_map(|name| step.image.topic(name)) {
            let start_offset = match self.partition_metadata.initialized_count(topic.id) {
                0 => BY_OFFSET_RESET,
                // The group already consumes the topic, so it must not miss records already written to a new partition.
                count if count < topic.partitions.len() => 0,
                _ => continue,
            };
            let missing = topic
                .partitions
                .keys()
                .filter(|index| !self.partition_metadata.is_initialized(topic.id, **index));
            changes.extend(missing.map(|index| ((topic.id, *index), StateChange::Initialize(start_offset))));
        }
        changes
    }

    pub(super) fn initialize(&mut self, step: &mut Step<'_>, changes: Changes) {
        if !changes.is_empty() {
            self.send(step, changes, None);
        }
    }

    /// Records the intended changes, then queues the task.
    pub(super) fn send(
        &mut self,
        step: &mut Step<'_>,
        changes: Changes,
        waiting: Option<(Token, PendingResponse)>,
    ) {
        let image = step.image;
        self.update_partition_metadata(step, |partition_metadata| {
            for (&(topic_id, partition), change) in &changes {
                match (change, image.topic_by_id(topic_id)) {
                    (StateChange::Initialize(_), Some(topic)) => {
                        partition_metadata.begin_initializing(topic, partition);
                    }
                    (StateChange::Initialize(_), None) => {}
                    (StateChange::Delete, _) => partition_metadata.begin_deleting(topic_id),
                }
            }
        });
        let timeout_ms =
            step.settings.share.initialize_retry_interval_ms.max(step.settings.offsets_commit_timeout_ms);
        let task = StateTask {
            id: (step.generate_id)(),
            group_id: self.id.clone(),
            state_epoch: self.group_epoch,
            changes,
            deadline_ms: step.now.timer_ms + timeout_ms,
        };
        step.timers.set(&self.id, Timer::StateTask, task.deadline_ms + REPORT_GRACE_MS);
        step.effects.state_tasks.push(task.clone());
        self.pending_task = Some(PendingTask { task, since_ms: step.now.timer_ms, waiting });
    }

    /// The report of a task that never ran, because its records were not committed in time.
    pub(super) fn timeout_report(&self) -> Option<StateReport> {
        self.pending_task.as_ref().map(|pending_task| pending_task.task.report())
    }

    /// The time until members should check again for initialized partitions; `None` if none is pending.
    pub(super) fn until_state_ms(&self, step: &Step<'_>) -> Option<i64> {
        match &self.pending_task {
            // The longer it takes, the less often members heartbeat.
            Some(pending_task) => Some((step.now.timer_ms - pending_task.since_ms) / 2),
            None => Some(self.retry.at_ms - step.now.timer_ms).filter(|left_ms| *left_ms > 0),
        }
    }

    /// Records the changes that succeeded. Returns whether there were any.
    fn record_changes(
        &mut self,
        step: &mut Step<'_>,
        pending_task: &PendingTask,
        report: &StateReport,
    ) -> bool {
        let failed_topics: BTreeSet<Uuid> = report.failures.keys().map(|(topic_id, _)| *topic_id).collect();
        let mut has_changed = false;
        self.update_partition_metadata(step, |partition_metadata| {
            for (&(topic_id, partition), change) in &pending_task.task.changes {
                // A subscribed topic is initialized as a whole; otherwise its remaining partitions would look newly
                // added.
                let counts_alone =
                    pending_task.waiting.is_some() && !report.failures.contains_key(&(topic_id, partition));
                let is_whole = !failed_topics.contains(&topic_id);
                match change {
                    StateChange::Initialize(_) if is_whole || counts_alone => {
                        partition_metadata.end_initializing(topic_id, partition);
                    }
                    StateChange::Delete if is_whole => partition_metadata.forget(topic_id),
                    _ => continue,
                }
                has_changed = true;
            }
        });
        has_changed
    }

    fn plan_retry(&mut self, step: &Step<'_>, report: &StateReport) {
        let Some(((topic_id, partition), code)) = report.failures.first_key_value() else {
            self.retry = Retry::default();
            return;
        };
        let failures = self.retry.failures.saturating_add(1);
        let max = duration_of_ms(step.settings.share.initialize_retry_interval_ms);
        let backoff_ms = Backoff::up_to(INITIAL_BACKOFF, max).after(failures).as_millis() as i64;
        self.retry = Retry { at_ms: step.now.timer_ms + backoff_ms, failures };
        if let Some(topic) = step.image.topic_by_id(*topic_id) {
            warn!(
                group = self.id.as_str(),
                topic = topic.name.as_str(),
                partition,
                code = code.name(),
                "cannot initialize a share group's state in __share_group_state; retrying in {backoff_ms} ms"
            );
        }
    }
}
