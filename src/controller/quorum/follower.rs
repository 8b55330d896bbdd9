//! The follower: it fetches from the leader, truncates a diverging log, and fetches a snapshot if its log ends before
//! the leader's starts.

use bytes::Bytes;
use klamm_protocol::ErrorCode;
use klamm_types::Offset;

use super::Quorum;
use super::log::{AppendRejected, LogFailure, QuorumLog};
use super::message::{AddVoter, Content, EpochEnd, FetchSnapshot, Fetched, Leadership, Request, UpdateVoter};
use super::role::Role;

/// The interval between UpdateRaftVoter or AddRaftVoter requests.
const UPDATE_EVERY_MS: i64 = 3_000;
/// The size of a fetch after a slow one. It takes half a second at 1 Mbit/s.
const SLOW_LINK_BYTES: usize = 64 << 10;

/// A snapshot chunk from a FetchSnapshot response.
#[derive(Debug)]
pub(super) struct Part {
    pub error: ErrorCode,
    pub size: u64,
    pub position: u64,
    pub bytes: Bytes,
}

impl<L: QuorumLog> Quorum<L> {
    /// Notes that the response to `call` is arriving slowly. That is no timeout, but later fetches are smaller, because a
    /// leader resigns if too few voters fetch in time.
    pub fn response_progress(&mut self, now_ms: i64, call: u64) {
        self.link_bytes_max = SLOW_LINK_BYTES;
        if let Role::Follower(following) = &mut self.role
            && self.calls.prolong(following.leader_id, call, now_ms + self.settings.request_timeout_ms)
        {
            following.fetch_deadline_ms = now_ms + self.settings.fetch_timeout_ms;
            self.heard_quorum_ms = now_ms;
        }
    }

    pub(super) fn tick_follower(&mut self, now_ms: i64) -> Result<(), LogFailure> {
        let Role::Follower(following) = &mut self.role else { return Ok(()) };
        let leader_id = following.leader_id;
        let endpoint = following.endpoint.clone();
        if following.fetch_deadline_ms <= now_ms {
            self.lose_leader(now_ms, endpoint)?;
            // Run the new role's timers immediately.
            return if matches!(self.role, Role::Follower(_)) { Ok(()) } else { self.tick(now_ms) };
        }
        let download = following.download;
        if let Some(request) = self.voter_request_due(now_ms) {
            self.send(now_ms, leader_id, endpoint, request);
            return Ok(());
        }
        let request = match download {
            Some((snapshot, position)) => Request::FetchSnapshot(FetchSnapshot {
                replica: self.local,
                epoch: self.state.epoch,
                snapshot,
                position,
                bytes_max: self.settings.fetch_snapshot_bytes_max.min(self.link_bytes_max),
            }),
            None => Request::Fetch(self.next_fetch(self.settings.fetch_wait_ms_max)),
        };
        self.send(now_ms, leader_id, endpoint, request);
        Ok(())
    }

    /// The voter request to send between two fetches, if any. UpdateRaftVoter reports changed endpoints, or reclaims
    /// the node's place after it lost its directory and caught up again. AddRaftVoter joins the quorum if
    /// `controller.quorum.auto.join.enable` is set. A static voter describes itself once to each leader, which needs
    /// that to upgrade `kraft.version`.
    fn voter_request_due(&mut self, now_ms: i64) -> Option<Request> {
        if self.endpoints.is_empty() {
            return None;
        }
        let voter = self.own_voter();
        let is_static = self.membership.kraft_version() < 1;
        let joins = self.settings.joins && self.may_vote;
        let is_due = match self.membership.voters().get(self.local.id) {
            known if is_static => {
                known.is_some() && matches!(&self.role, Role::Follower(it) if !it.has_updated_leader)
            }
            Some(known) if known.key == self.local => {
                self.reclaims_voter_id = false;
                *known != voter
            }
            Some(known) if known.key.matches(&self.local) => false,
            Some(_) => {
                let is_expected = joins || self.membership.is_configured(self.local.id);
                self.reclaims_voter_id = self.may_vote && is_expected;
                self.reclaims_voter_id
            }
            None => joins || self.reclaims_voter_id,
        };
        if !is_due {
            return None;
        }
        let is_unknown_voter =
            self.membership.voters().get(self.local.id).is_none() && !self.reclaims_voter_id;
        let Role::Follower(following) = &mut self.role else { return None };
        let leader_id = following.leader_id;
        if !following.has_fetched
            || following.update_due_ms > now_ms
            || !self.calls.is_ready(leader_id, now_ms)
        {
            return None;
        }
        following.update_due_ms = now_ms + UPDATE_EVERY_MS;
        Some(if is_unknown_voter {
            Request::AddVoter(AddVoter { voter, timeout_ms: self.settings.request_timeout_ms })
        } else {
            Request::UpdateVoter(UpdateVoter { epoch: self.state.epoch, voter })
        })
    }

    pub(super) fn handle_update_voter_response(&mut self, error: ErrorCode) {
        if let Role::Follower(following) = &mut self.role {
            following.has_updated_leader |= matches!(error, ErrorCode::None | ErrorCode::UnsupportedVersion);
        }
    }

    /// Handles a Fetch response.
    pub(super) fn fetched(&mut self, now_ms: i64, target: i32, fetched: Fetched) -> Result<(), LogFailure> {
        self.learn(now_ms, &fetched.leadership)?;
        if fetched.error != ErrorCode::None || fetched.leadership.epoch != self.state.epoch {
            self.calls.back_off(target, now_ms + self.settings.retry_backoff_ms);
            return Ok(());
        }
        let Role::Follower(following) = &mut self.role else { return Ok(()) };
        if following.leader_id != target && target >= 0 {
            return Ok(());
        }
        following.fetch_deadline_ms = now_ms + self.settings.fetch_timeout_ms;
        self.heard_quorum_ms = now_ms;
        following.has_fetched = true;
        match fetched.content {
            Content::Diverging(end) => self.truncate_to_divergence(end)?,
            Content::Snapshot(snapshot) => {
                if self.high_watermark.is_none_or(|known| known <= snapshot.end_offset) {
                    following.download = Some((snapshot, 0));
                    self.is_caught_up = false;
                }
            }
            Content::Records(records) => {
                if !self.append_fetched(now_ms, target, &records)? {
                    return Ok(());
                }
                self.raise_to(fetched.high_watermark)?;
            }
        }
        Ok(())
    }

    /// Appends fetched records. Returns `false` if they are corrupt.
    fn append_fetched(&mut self, now_ms: i64, target: i32, records: &Bytes) -> Result<bool, LogFailure> {
        if records.is_empty() {
            return Ok(true);
        }
        let from = self.log.end_offset();
        match self.log.append_as_follower(records) {
            Ok(()) => {
                self.log.flush()?;
                self.membership.read_control_records(from, records);
                Ok(true)
            }
            Err(AppendRejected::Damaged(_)) => {
                // Fetch again. If the leader's own copy is corrupt this repeats, and the leader sees that the fetch
                // offset does not advance.
                self.calls.back_off(target, now_ms + self.settings.retry_backoff_ms);
                Ok(false)
            }
            Err(AppendRejected::Failed(failure)) => Err(failure),
        }
    }

    fn raise_to(&mut self, leaders: Offset) -> Result<(), LogFailure> {
        if leaders < Offset::ZERO {
            return Ok(());
        }
        self.raise_high_watermark(leaders);
        self.is_caught_up = self.log.end_offset() >= leaders;
        if !self.may_vote && self.is_caught_up {
            self.log.allow_vote()?;
            self.may_vote = true;
        }
        Ok(())
    }

    /// Truncates the log to the end of the last epoch that it shares with the leader.
    fn truncate_to_divergence(&mut self, leaders: EpochEnd) -> Result<(), LogFailure> {
        let own = self.log.epoch_end(leaders.epoch);
        let shared =
            if own.epoch == leaders.epoch { own.end_offset.min(leaders.end_offset) } else { own.end_offset };
        let end_offset = shared.max(self.log.start_offset()).min(self.log.end_offset());
        if self.high_watermark.is_some_and(|known| end_offset < known) {
            return Err(LogFailure(format!(
                "the leader of epoch {} has no records of epoch {} beyond offset {end_offset}, but all before {} are \
                committed: one of the two logs has lost records",
                self.state.epoch,
                leaders.epoch,
                self.high_watermark.unwrap_or_default()
            )));
        }
        self.log.truncate(end_offset)?;
        self.membership.truncate(end_offset);
        self.log.flush()
    }

    pub(super) fn handle_fetch_snapshot_response(
        &mut self,
        now_ms: i64,
        target: i32,
        request: &FetchSnapshot,
        leadership: &Leadership,
        part: &Part,
    ) -> Result<(), LogFailure> {
        self.learn(now_ms, leadership)?;
        let Role::Follower(following) = &mut self.role else { return Ok(()) };
        if following.leader_id != target || following.download != Some((request.snapshot, request.position)) {
            return Ok(());
        }
        if part.error != ErrorCode::None
            || part.position != request.position
            || request.epoch != self.state.epoch
        {
            // The snapshot may have been superseded; the next fetch finds out.
            following.download = None;
            self.calls.back_off(target, now_ms + self.settings.retry_backoff_ms);
            return Ok(());
        }
        following.fetch_deadline_ms = now_ms + self.settings.fetch_timeout_ms;
        self.heard_quorum_ms = now_ms;
        if !self.log.has_space_for_snapshot(part.size.saturating_sub(part.position))? {
            following.download = None;
            // A longer pause would look like the loss of the leader.
            self.calls.back_off(target, now_ms + self.settings.fetch_timeout_ms / 2);
            return Ok(());
        }
        let next = part.position + part.bytes.len() as u64;
        following.download =
            (!part.bytes.is_empty() || next >= part.size).then_some((request.snapshot, next));
        self.log.write_snapshot(request.snapshot, part.position, &part.bytes)?;
        if next < part.size {
            return Ok(());
        }
        if let Role::Follower(following) = &mut self.role {
            following.download = None;
        }
        match self.log.install_snapshot(request.snapshot, &mut self.membership) {
            Ok(()) => {
                self.raise_high_watermark(request.snapshot.end_offset);
                Ok(())
            }
            Err(AppendRejected::Damaged(_)) => {
                self.calls.back_off(target, now_ms + self.settings.retry_backoff_ms);
                Ok(())
            }
            Err(AppendRejected::Failed(failure)) => Err(failure),
        }
    }
}
