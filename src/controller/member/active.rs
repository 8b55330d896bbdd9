//! The active controller: it decides requests on an image that includes uncommitted records, and responds after the
//! commit.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_protocol::messages::no_op_record::NoOpRecord;
use klamm_protocol::{ApiError, ErrorCode};
use klamm_types::LeaderEpoch;

use super::super::decision::{Context, Decision, DecisionResponse, QuorumFeatures};
use super::super::job::{Job, Pending, decide_all, due};
use super::super::quorum::{QuorumLog, RoleName};
use super::super::sessions::BrokerSessions;
use super::super::term::{Term, TermContext, opening};
use super::Member;

/// The current term, with the requests that wait for a commit.
pub(super) type ActiveTerm = Term<Vec<Box<dyn Job>>>;

/// Fails all waiting requests.
pub(super) fn reject(active: ActiveTerm, rejection: &ApiError) {
    for job in active.end().flatten() {
        job.respond(Some(rejection));
    }
}

/// The response of internal jobs.
impl DecisionResponse for () {
    fn reject(&mut self, _: &ApiError) {}
}

impl Member {
    /// Becomes the active controller once this node leads and its epoch's first record is committed.
    pub(super) fn activate(&mut self) {
        let (Some(epoch_start), Some(high_watermark)) =
            (self.quorum.epoch_start(), self.quorum.high_watermark())
        else {
            return;
        };
        if self.active.is_some() || self.has_failed() || high_watermark <= epoch_start {
            return;
        }
        let timeout_ms = self.config.cluster.session_timeout_ms;
        let image = Arc::clone(&self.image);
        let colocated = self.is_standalone().then_some(self.node_id);
        let mut sessions = BrokerSessions::new(&image, timeout_ms, colocated, self.clock.elapsed_ms());
        let is_broker = self.config.quorum.as_ref().is_some_and(|quorum| quorum.is_broker);
        if is_broker && self.shared.broker_epoch.load(Ordering::Relaxed) < 0 {
            // This process holds the node's directories, so the registered incarnation of its broker is gone.
            sessions.lose(self.node_id);
        }
        self.last_append_ms = self.clock.elapsed_ms();
        self.active = Some(ActiveTerm::with_sessions(self.quorum.epoch(), image, sessions));
        if !self.is_standalone() {
            tracing::info!(epoch = self.quorum.epoch().0, "this node is the active controller");
        }
        let features = self.bootstrap.clone();
        let begin =
            move |context: &mut Context<'_>| Decision { records: opening(context, &features), response: () };
        self.decide(vec![Box::new(Pending::detached(begin))]);
    }

    /// Deactivates the controller if its term has ended, and discards the uncommitted decisions.
    pub(super) fn deactivate(&mut self) {
        let leads = self.quorum.role() == RoleName::Leader;
        let is_over = |active: &mut ActiveTerm| !leads || active.epoch() != self.quorum.epoch();
        if let Some(active) = self.active.take_if(is_over) {
            tracing::info!(epoch = active.epoch().0, "this node is no longer the active controller");
            self.uncommitted.forget();
            reject(active, &ApiError::new(ErrorCode::NotController, "The controller has changed."));
        }
    }

    /// The monotonic time of the active controller's next timer.
    pub(super) fn active_deadline_ms(&self) -> i64 {
        self.term_deadline_ms().min(self.no_op_deadline_ms())
    }

    fn term_deadline_ms(&self) -> i64 {
        self.active.as_ref().and_then(ActiveTerm::next_deadline_ms).unwrap_or(i64::MAX)
    }

    /// When an idle log gets a NoOpRecord, by whose age Apache Kafka's nodes measure their metadata lag. Nobody follows
    /// the log of a standalone node.
    fn no_op_deadline_ms(&self) -> i64 {
        let interval_ms = self.config.metadata_log.max_idle_interval_ms;
        let is_idle = self.active.as_ref().is_some_and(|active| !active.is_waiting());
        if is_idle && interval_ms > 0 && !self.is_standalone() {
            self.last_append_ms.saturating_add(interval_ms)
        } else {
            i64::MAX
        }
    }

    /// Runs the timers that are due: broker session expiry, periodic leader elections and no-op records.
    pub(super) fn tick_active(&mut self) {
        if self.term_deadline_ms() <= self.clock.elapsed_ms() {
            self.decide(vec![due()]);
        }
        if self.no_op_deadline_ms() <= self.clock.elapsed_ms() {
            let no_op =
                |_: &mut Context<'_>| Decision { records: vec![NoOpRecord::default().into()], response: () };
            self.decide(vec![Box::new(Pending::detached(no_op))]);
        }
    }

    fn quorum_features(&self) -> QuorumFeatures {
        let membership = self.quorum.membership();
        let kraft_version = membership.kraft_version();
        let unready = || self.quorum.upgraded_voters(&self.own_voter).err();
        QuorumFeatures {
            voters: membership.voters().iter().map(|voter| voter.key.id).collect(),
            kraft_version,
            unready_voter: (kraft_version < 1).then(unready).flatten(),
        }
    }

    /// Decides on a group of requests. They are dropped if this node is not the active controller or its log has
    /// failed: the handle then retries elsewhere, or rejects them.
    pub(super) fn decide(&mut self, mut group: Vec<Box<dyn Job>>) {
        let elapsed_ms = self.clock.elapsed_ms();
        let quorum = self.quorum_features();
        let Some(active) = &mut self.active else { return };
        active.quorum = quorum;
        let now_ms = self.clock.now_ms();
        let epoch = active.epoch();
        let (mut builder, mut decision_state) = active.decision_state(TermContext {
            config: &self.config,
            static_config: &self.static_config,
            node_id: self.node_id,
            cluster_id: &self.cluster_id,
            elapsed_ms,
            next_offset: self.quorum.log().end_offset().0,
        });
        let log = &mut self.quorum.log_mut().inner;
        let tally = &self.shared.tally;
        let decided = decide_all(&mut group, &mut builder, &mut decision_state, |records, level, out| {
            tally.decided(records);
            log.encode(records, level, now_ms, out)
        });
        let appends = match decided {
            Ok(appends) => appends,
            Err(error) => {
                // Nothing was written, and the decisions are discarded.
                let rejection = ApiError::new(ErrorCode::InvalidRequest, error.to_string());
                return group.into_iter().for_each(|job| job.respond(Some(&rejection)));
            }
        };
        let upgrades = active.quorum.kraft_version > self.quorum.membership().kraft_version();
        let appended_at = self.clock.elapsed();
        if !self.append(epoch, &appends) {
            return;
        }
        if upgrades {
            // The control records come last, because the decisions have counted on their own offsets.
            let now_ms = self.now_ms();
            self.guard(|member| member.quorum.upgrade(now_ms, &member.own_voter));
        }
        let end_offset = self.quorum.log().end_offset();
        if !appends.is_empty() {
            self.uncommitted.appended(end_offset, appended_at);
            self.last_append_ms = elapsed_ms;
        }
        let Some(active) = &mut self.active else { return };
        let builder = if appends.is_empty() { None } else { Some(builder) };
        if let Some(group) = active.decided(builder, end_offset, group) {
            group.into_iter().for_each(|job| job.respond(None));
        }
    }

    /// Appends the decided batches. Returns `false` if the term has ended or the disk failed.
    fn append(&mut self, epoch: LeaderEpoch, appends: &[Vec<u8>]) -> bool {
        let now_ms = self.now_ms();
        for bytes in appends {
            match self.quorum.append(now_ms, epoch, bytes) {
                Ok(Some(_)) => {}
                Ok(None) => return false,
                Err(failure) => {
                    self.fail(&failure.0);
                    return false;
                }
            }
        }
        true
    }
}
