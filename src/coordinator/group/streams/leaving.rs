//! Members that leave a streams group or are fenced by a timeout, and the group's timers.

use klamm_config::StreamsGroupSettings;
use klamm_protocol::messages::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use klamm_protocol::messages::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use klamm_protocol::messages::streams_group_metadata_value::StreamsGroupMetadataValue;
use klamm_protocol::{ApiError, Str};

use super::member::MemberState;
use super::tasks::Tasks;
use super::{StreamsGroup, records};
use crate::group::heartbeats::{LEAVE_STATIC, cancel_timers};
use crate::step::Step;
use crate::timers::Timer;

impl StreamsGroup {
    /// A heartbeat of epoch -1 or -2.
    pub(super) fn leave(
        &mut self,
        step: &mut Step<'_>,
        request: &StreamsGroupHeartbeatRequest,
    ) -> Result<StreamsGroupHeartbeatResponse, ApiError> {
        let member_id = &request.member_id;
        let progress = self.check_member(request).cloned();
        // A member that was fenced can still stop the application.
        if request.shutdown_application && !self.is_empty() {
            self.shutdown_by.get_or_insert_with(|| member_id.detached());
        }
        let mut progress = progress?;
        if request.member_epoch == LEAVE_STATIC {
            // It retains its tasks until its session times out.
            progress.epoch = LEAVE_STATIC;
            progress.pending_revocation = Tasks::default();
            progress.assigned.reset_epochs();
            self.write(step, records::progress(&self.id, member_id, Some(&progress)));
            self.time_revocation(step, member_id);
        } else {
            self.fence(step, member_id);
        }
        Ok(StreamsGroupHeartbeatResponse {
            member_id: member_id.clone(),
            member_epoch: request.member_epoch,
            status: Some(Vec::new()),
            ..Default::default()
        })
    }

    /// Removes a member and bumps the group epoch, so that its tasks are reassigned.
    fn fence(&mut self, step: &mut Step<'_>, member_id: &Str) {
        self.write_removal(step, member_id);
        let epoch = self.metadata.epoch + 1;
        let metadata = StreamsGroupMetadataValue { epoch, ..self.metadata.clone() };
        self.write(step, records::metadata(&self.id, Some(metadata)));
        if self.is_empty() {
            self.write(step, records::target_epoch(&self.id, Some((epoch, 0))));
            self.shutdown_by = None;
        }
    }

    /// Writes the tombstones of one member, in the order that Kafka requires.
    pub(super) fn write_removal(&mut self, step: &mut Step<'_>, member_id: &Str) {
        self.write(step, records::progress(&self.id, member_id, None));
        self.write(step, records::target(&self.id, member_id, None));
        self.write(step, records::member(&self.id, member_id, None));
        cancel_timers(step, &self.id, member_id);
    }

    pub(super) fn renew_session(
        &self,
        step: &mut Step<'_>,
        settings: &StreamsGroupSettings,
        member_id: &Str,
    ) {
        let ends_ms = step.now.timer_ms + i64::from(settings.times.session_timeout_ms);
        step.timers.set(&self.id, Timer::Session(member_id.detached()), ends_ms);
    }

    /// Starts the rebalance timeout of a member that has tasks to revoke, and stops that of any other.
    pub(super) fn time_revocation(&self, step: &mut Step<'_>, member_id: &Str) {
        let Some((id, member)) = self.members.get_key_value(member_id) else { return };
        let timer = Timer::Rebalance(id.clone());
        if member.progress.state == MemberState::UnrevokedTasks && member.progress.epoch != LEAVE_STATIC {
            step.timers.set(
                &self.id,
                timer,
                step.now.timer_ms + i64::from(member.metadata.rebalance_timeout_ms),
            );
        } else {
            step.timers.cancel(&self.id, timer);
        }
    }

    pub(crate) fn timer(&mut self, step: &mut Step<'_>, timer: &Timer) {
        match timer {
            Timer::Session(member_id) | Timer::Rebalance(member_id)
                if self.members.contains_key(member_id) =>
            {
                self.fence(step, member_id);
            }
            Timer::InitialDelay if !self.is_empty() => {
                self.assign_if_due(step, &self.settings(step));
            }
            _ => {}
        }
    }

    /// Starts the members' timers after loading.
    pub(crate) fn loaded(&self, step: &mut Step<'_>) {
        let settings = self.settings(step);
        for member_id in self.members.keys() {
            self.renew_session(step, &settings, member_id);
            self.time_revocation(step, member_id);
        }
    }
}
