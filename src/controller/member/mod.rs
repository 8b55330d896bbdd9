//! The controller thread, which owns the metadata log and its [`Quorum`]. It feeds the quorum requests from the
//! listener, responses from [`peers`] and the time, and publishes committed records as images.
//!
//! The active controller ([`active`]) decides requests on an image that includes uncommitted records, appends the
//! result, and responds once a majority has it on disk. That image is discarded on losing leadership; only committed
//! metadata is ever published. Followers and observers publish up to the high watermark. After a disk failure the node
//! stops taking part in the quorum.
//!
//! A standalone node is a quorum of one. It elects itself while it starts, and registers its own broker
//! ([`standalone`]). If it has a controller listener, it becomes a member of a cluster when another node joins. That of a
//! command may put off all of this until the first decision ([`continued`]).

mod active;
mod continued;
mod describe;
mod log;
mod peers;
mod standalone;
mod start;

use std::collections::HashMap;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{Receiver, RecvTimeoutError};
use std::sync::{Arc, Weak};
use std::thread::JoinHandle;
use std::time::Duration;

use active::ActiveTerm;
use klamm_config::BrokerConfig;
use klamm_metadata::snapshot::SnapshotId;
use klamm_metadata::{Image, MetadataRecord, Replay};
use klamm_record::{Batch, BatchError};
use klamm_types::{Clock, Offset, duration_of_ms};
use log::ReplicaLog;
pub use peers::describe_cluster;
use peers::{Outgoing, Peers};
pub use start::MemberOptions;
use tokio::sync::oneshot;

use super::CommandSlot;
use super::brokers::NodeIdentity;
use super::error::ControllerError;
use super::job::{Job, level_of};
use super::metrics::Uncommitted;
use super::quorum::{LogFailure, Output, Quorum, QuorumLog, Response, Voter};
use super::snapshots::SnapshotInfo;
use super::thread::{Command, Leader, MemberCommand, Shared, write_snapshot};

/// The most requests that are decided before the log is written.
const GROUP_MAX: usize = 1_000;
/// The longest the thread sleeps while a deadline is pending.
const WAIT_MS_MAX: i64 = 1_000;

/// The state of the controller thread.
pub(super) struct Member {
    quorum: Quorum<ReplicaLog>,
    shared: Arc<Shared>,
    /// The committed metadata known to this node.
    image: Arc<Image>,
    active: Option<ActiveTerm>,
    uncommitted: Uncommitted,
    /// The initial records for a log without features.
    bootstrap: Vec<MetadataRecord>,
    static_config: Arc<BrokerConfig>,
    config: Arc<BrokerConfig>,
    node_id: i32,
    cluster_id: Arc<str>,
    clock: Arc<dyn Clock>,
    /// The wall-clock time at monotonic time zero. Elections must not be affected by wall-clock jumps.
    epoch_ms: i64,
    /// This node as the log describes it once its voters are dynamic.
    own_voter: Voter,
    /// The monotonic time of the active controller's last append.
    last_append_ms: i64,
    /// `None` on a standalone node without a controller listener.
    peers: Option<(Peers, JoinHandle<()>)>,
    /// The waiting requests by token, each with its listener.
    replies: HashMap<u64, (oneshot::Sender<Response>, Arc<str>)>,
    next_token: u64,
    /// This thread's command channel, for the snapshot thread.
    commands: Weak<CommandSlot>,
    last_snapshot_ms: i64,
    writing: Option<JoinHandle<()>>,
    /// Set if the broker runs under the registration of an earlier command.
    continued: Option<NodeIdentity>,
}

impl Member {
    /// Runs until shutdown or until all handles are dropped. `waiting` has been received already.
    pub(super) fn run(mut self, mut waiting: Option<Command>, commands: &Receiver<Command>) {
        self.process_events();
        self.maintain();
        loop {
            let received = match (waiting.take(), self.until_due()) {
                (Some(command), _) => Ok(command),
                (None, Some(timeout)) => commands.recv_timeout(timeout),
                (None, None) => commands.recv().map_err(RecvTimeoutError::from),
            };
            let first = match received {
                Ok(command) => Some(command),
                Err(RecvTimeoutError::Timeout) => None,
                Err(RecvTimeoutError::Disconnected) => return,
            };
            if let Some(reply) = self.take(first, commands) {
                let _ = reply.send(self.close());
                return;
            }
            let now_ms = self.now_ms();
            self.guard(|member| member.quorum.tick(now_ms));
            self.process_events();
        }
    }

    /// Handles the queued commands. Returns the reply channel of a shutdown command, if there was one.
    fn take(
        &mut self,
        first: Option<Command>,
        commands: &Receiver<Command>,
    ) -> Option<oneshot::Sender<Result<(), ControllerError>>> {
        let mut group: Vec<Box<dyn Job>> = Vec::new();
        let mut shutdown = None;
        let mut next = first;
        while let Some(command) = next {
            match command {
                Command::Decide(job) => group.push(job),
                Command::Maintain => self.maintain(),
                Command::SnapshotWritten(id, written) => self.take_snapshot(id, written),
                Command::Member(command) => self.take_member(command),
                Command::Shutdown(reply) => shutdown = Some(reply),
            }
            let more = shutdown.is_none() && group.len() < GROUP_MAX;
            next = if more { commands.try_recv().ok() } else { None };
        }
        if !group.is_empty() {
            // The commands above may have changed the leadership.
            self.process_events();
            self.decide(group);
        }
        shutdown
    }

    fn take_member(&mut self, command: MemberCommand) {
        let now_ms = self.now_ms();
        match command {
            MemberCommand::Request { request, listener, reply } => {
                let token = self.token(reply, listener);
                self.guard(|member| member.quorum.request(now_ms, token, request));
            }
            MemberCommand::Response { call, result } => {
                self.guard(|member| member.quorum.response(now_ms, call, result));
            }
            MemberCommand::Progress { call } => self.quorum.response_progress(now_ms, call),
            MemberCommand::ChangeVoters { request, reply } => {
                let token = self.token(reply, Arc::default());
                self.guard(|member| member.quorum.change_voters(now_ms, token, request));
            }
            MemberCommand::Describe(reply) => {
                // There are no fetch times to compare with, so the wall clock may be followed across its jumps.
                let now_ms = if self.is_standalone() { self.clock.now_ms() } else { now_ms };
                let _ = reply.send(describe::describe(&self.quorum, now_ms));
            }
        }
        self.send_outputs();
    }

    fn token(&mut self, reply: oneshot::Sender<Response>, listener: Arc<str>) -> u64 {
        self.next_token += 1;
        self.replies.insert(self.next_token, (reply, listener));
        self.next_token
    }

    /// Monotonic milliseconds that approximate the wall clock.
    fn now_ms(&self) -> i64 {
        self.epoch_ms.saturating_add(self.clock.elapsed_ms())
    }

    /// `None` if nothing is scheduled, as on an idle standalone node.
    fn until_due(&self) -> Option<Duration> {
        let now_ms = self.now_ms();
        let quorum_ms = self.quorum.deadline_ms(now_ms);
        let active_ms = self.active_deadline_ms();
        // The only voter of a cluster must keep showing that it runs.
        if self.has_failed() || (self.is_standalone() && quorum_ms.min(active_ms) == i64::MAX) {
            return None;
        }
        let wait_ms = quorum_ms.saturating_sub(now_ms).min(active_ms.saturating_sub(self.clock.elapsed_ms()));
        Some(duration_of_ms(wait_ms.clamp(1, WAIT_MS_MAX)))
    }

    fn is_standalone(&self) -> bool {
        !*self.shared.is_member.borrow()
    }

    fn has_failed(&self) -> bool {
        self.shared.failure.get().is_some()
    }

    /// Runs a quorum operation. A log failure takes this node out of the quorum.
    fn guard(&mut self, act: impl FnOnce(&mut Self) -> Result<(), LogFailure>) {
        if !self.has_failed()
            && let Err(failure) = act(self)
        {
            self.fail(&failure.0);
        }
    }

    fn fail(&mut self, why: &str) {
        let rejection = self.shared.fail(why);
        if let Some(active) = self.active.take() {
            active::reject(active, rejection);
        }
        self.replies.clear();
        self.publish_leader();
    }

    /// Acts on the quorum's state: sends messages, publishes images, responds, and activates or deactivates the
    /// controller.
    fn process_events(&mut self) {
        if self.has_failed() {
            return;
        }
        self.send_outputs();
        self.deactivate();
        if let Err(error) = self.advance() {
            return self.fail(&error.to_string());
        }
        self.activate();
        self.tick_active();
        // The only voter has committed what it has just appended.
        if let Err(error) = self.advance() {
            return self.fail(&error.to_string());
        }
        self.note_other_nodes();
        self.send_outputs();
        self.publish_leader();
        let state = self.quorum.voter_state();
        self.shared.voter_state.send_if_modified(|known| std::mem::replace(known, state) != state);
        let hears = self.quorum.hears_leader();
        self.shared.hears_leader.send_if_modified(|known| std::mem::replace(known, hears) != hears);
        self.shared.heard_quorum_ms.store(self.quorum.heard_quorum_ms() - self.epoch_ms, Ordering::Relaxed);
    }

    fn send_outputs(&mut self) {
        for output in self.quorum.take_outputs() {
            match output {
                Output::Send { call, target, endpoint, request } => {
                    if let Some((peers, _)) = &self.peers {
                        // The receiver outlives this thread.
                        let _ = peers.send(Outgoing { call, target, endpoint, request });
                    }
                }
                Output::Respond { token, mut response } => {
                    if let Some((reply, listener)) = self.replies.remove(&token) {
                        self.quorum.address_for(&listener, &mut response);
                        let _ = reply.send(response);
                    }
                }
            }
        }
    }

    fn publish_leader(&self) {
        let leadership = self.quorum.leadership();
        let leader = Leader {
            id: leadership.leader_id,
            epoch: leadership.epoch.0,
            endpoint: leadership.endpoint,
            is_active: self.active.is_some(),
        };
        self.shared.leader.send_if_modified(|known| {
            let is_news = *known != leader;
            if is_news {
                if !self.is_standalone() && (known.id != leader.id || known.epoch != leader.epoch) {
                    let epoch = leader.epoch;
                    match leader.id {
                        Some(leader) => tracing::info!(leader, epoch, "the quorum has a leader"),
                        None => tracing::info!(epoch, "the quorum has no leader"),
                    }
                }
                *known = leader;
            }
            is_news
        });
    }

    /// Publishes the metadata up to the high watermark and responds to the requests that waited for it.
    fn advance(&mut self) -> Result<(), ControllerError> {
        let Some(high_watermark) = self.quorum.high_watermark() else { return Ok(()) };
        self.uncommitted.agreed(high_watermark, self.clock.elapsed(), &self.shared.tally);
        let published = self.image.end_offset();
        while let Some((image, jobs)) =
            self.active.as_mut().and_then(|active| active.take_agreed(high_watermark))
        {
            self.publish(image);
            jobs.into_iter().for_each(|job| job.respond(None));
        }
        let is_waiting = self.active.as_ref().is_some_and(ActiveTerm::is_waiting);
        if !is_waiting && self.image.end_offset() < high_watermark {
            let image = self.read_up_to(high_watermark)?;
            self.publish(Arc::new(image));
            if let Some(active) = &mut self.active {
                active.go_on_from(Arc::clone(&self.image));
            }
        }
        if self.image.end_offset() > published {
            self.maintain();
        }
        Ok(())
    }

    /// Replays the log up to `end_offset`, exclusive.
    fn read_up_to(&self, end_offset: Offset) -> Result<Image, ControllerError> {
        let log = self.quorum.log();
        let mut replay = match log.newest() {
            Some(id) if self.image.end_offset() < log.start_offset() => log.load_snapshot(id)?,
            _ => Replay::of(&self.image),
        };
        log.each_batch(replay.end_offset(), end_offset, |_, bytes| {
            let mut rest = bytes.clone();
            loop {
                let batch = match Batch::first(&rest) {
                    Ok(batch) if batch.header.next_offset() <= end_offset => batch,
                    Ok(_) | Err(BatchError::Truncated { .. }) => return Ok(()),
                    Err(error) => return Err(ControllerError::Record(error.to_string())),
                };
                replay.take(&batch).map_err(|error| ControllerError::Record(error.to_string()))?;
                rest = rest.slice(batch.bytes.len()..);
            }
        })?;
        Ok(replay.finish())
    }

    fn publish(&mut self, image: Arc<Image>) {
        let kraft_version = self.quorum.membership().kraft_version_before(image.end_offset());
        self.shared.kraft_version.store(kraft_version, Ordering::Relaxed);
        let voter_ids = self.quorum.membership().voter_ids();
        if std::mem::replace(&mut *self.shared.voter_ids.lock(), voter_ids.clone()) != voter_ids {
            tracing::info!(voters = ?voter_ids, "the voters of the quorum have changed");
        }
        self.shared.publish(&image);
        let before = std::mem::replace(&mut self.image, image);
        if self.image.changes_broker_config(&before, self.node_id) {
            self.config = self.image.broker_config(&self.static_config, self.node_id).into();
        }
    }

    /// Applies retention and starts a snapshot if one is due.
    fn maintain(&mut self) {
        if self.has_failed() || self.quorum.log().defers_flush {
            return;
        }
        let now_ms = self.clock.now_ms();
        if let Err(error) = self.quorum.log_mut().inner.apply_retention(now_ms) {
            return self.fail(&error.to_string());
        }
        let age_ms = now_ms.saturating_sub(self.last_snapshot_ms);
        let newest = self.quorum.log().newest().map_or(Offset::ZERO, |id| id.end_offset);
        let is_new = newest < self.image.end_offset();
        if self.writing.is_none()
            && is_new
            && !self.image.in_transaction()
            && self.quorum.log().inner.is_snapshot_due(age_ms)
        {
            self.begin_snapshot(now_ms);
        }
    }

    fn begin_snapshot(&mut self, now_ms: i64) {
        let Some(commands) = self.commands.upgrade().and_then(|commands| commands.lock().clone()) else {
            return;
        };
        let voters = log::voters_record(self.quorum.membership(), self.image.end_offset());
        let image = Arc::clone(&self.image);
        let level = level_of(&self.image);
        let job = self.quorum.log_mut().inner.begin_snapshot(image, voters, level, now_ms);
        self.last_snapshot_ms = now_ms;
        self.writing = write_snapshot(job, commands);
    }

    fn take_snapshot(&mut self, id: SnapshotId, written: Result<SnapshotInfo, ControllerError>) {
        self.writing = None;
        match written {
            // A snapshot fetched from the leader in the meantime may be newer.
            Ok(facts) if self.quorum.log().newest().is_none_or(|newest| newest < id) => {
                tracing::info!(end_offset = %id.end_offset, bytes = facts.bytes, "metadata snapshot written");
                self.quorum.log_mut().inner.snapshots().add(id, facts);
                self.maintain();
                self.shared.snapshot.send_replace(Some(id));
            }
            Ok(_) => {}
            Err(error) => match error.no_space() {
                Some(lack) => self.quorum.log_mut().inner.snapshots().note_no_space(lack),
                None => self.fail(&format!("cannot write the metadata snapshot: {error}")),
            },
        }
    }

    /// Resigns if another voter can take over, and closes the log.
    fn close(&mut self) -> Result<(), ControllerError> {
        self.process_events();
        if let Some(writing) = self.writing.take() {
            // If the thread panicked, it left only a partial file, which is never read.
            let _ = writing.join();
        }
        if self.is_standalone() {
            self.fence_own_broker()?;
        }
        let now_ms = self.now_ms();
        // The only voter would immediately elect itself again.
        if !self.quorum.is_only_voter() {
            self.guard(|member| member.quorum.resign(now_ms));
            self.send_outputs();
        }
        self.deactivate();
        self.replies.clear();
        if let Some((peers, thread)) = self.peers.take() {
            // The last requests complete or time out.
            drop(peers);
            let _ = thread.join();
        }
        self.quorum.log_mut().inner.close()
    }
}
