//! Consumer group membership, with the classic or the consumer (KIP-848) protocol.
//!
//! - [`Membership`]: joins, heartbeats, rebalances and leaves in the background, and reports assignment changes.
//! - [`Group`]: fetches and commits a group's offsets.
//! - [`CoordinatedGroups`]: describes all groups of one broker, for monitoring.
//! - [`Assignor`]: the assignment strategies of a classic group's leader.
//!
//! After [`MembershipEvent::Revoked`], the application must stop reading those partitions, commit its progress and call
//! [`Membership::released`]. They are not reassigned before that, provided it takes less than `max.poll.interval.ms`.
//! Partitions in [`MembershipEvent::Lost`] have already been reassigned, and commits for them are rejected.

mod classic;
mod driver;
pub(crate) mod group;
mod protocol;
mod read_times;
mod reconciling;
mod renewal;
mod subscription;
#[cfg(test)]
mod tests;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub use group::{Committed, CommittedOffsets, Group, LastCommit};
use klamm_protocol::{ErrorCode, Str};
use klamm_types::{TopicPartition, task};
use parking_lot::Mutex;
use regex::Regex;
pub use subscription::{read_assignment, read_subscribed_topics};
use thiserror::Error;
use tokio::sync::mpsc;
use tokio::task::JoinHandle;

use crate::config::{GroupOptions, GroupProtocol};
use crate::error::{ClientError, optional};

/// The overall timeout of [`Membership::leave`].
const LEAVE_TIMEOUT: Duration = Duration::from_secs(5);

/// Identifies the member in an offset commit. The default value commits as a non-member.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ConsumerGroupMetadata {
    pub member_id: Str,
    /// The generation of a classic group, or the member epoch; -1 if not a member.
    pub generation_or_epoch: i32,
    /// `group.instance.id`.
    pub instance_id: Option<Str>,
}

impl ConsumerGroupMetadata {
    pub fn is_member(&self) -> bool {
        !self.member_id.is_empty() && self.generation_or_epoch > 0
    }
}

impl Default for ConsumerGroupMetadata {
    fn default() -> Self {
        Self { member_id: Str::empty(), generation_or_epoch: -1, instance_id: None }
    }
}

#[derive(Debug, Clone, Default)]
pub struct Subscription {
    pub topics: BTreeSet<Arc<str>>,
    /// Topics that are created later are matched within `metadata.max.age.ms`.
    pub pattern: Option<Regex>,
    /// Whether the pattern excludes internal topics.
    pub excludes_internal: bool,
}

/// A change of the assignment.
#[derive(Debug)]
pub enum MembershipEvent {
    /// Partitions added to the assignment. An empty list means that a rebalance completed without adding any.
    Assigned(Vec<TopicPartition>),
    /// The application must commit these, then call [`Membership::released`].
    Revoked(Vec<TopicPartition>),
    /// These have already been reassigned.
    Lost(Vec<TopicPartition>),
    /// The membership has failed permanently.
    Failed(MembershipError),
}

#[derive(Debug, Clone, Error)]
pub enum MembershipError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("the group has chosen the assignor {0:?}, which klamm does not support")]
    UnknownAssignor(String),
    #[error("the group leader sent a malformed assignment")]
    UnreadableAssignment,
    /// The background task ended without an error.
    #[error("the membership ended unexpectedly")]
    Ended,
}

/// A member of a group. If it is dropped without [`Membership::leave`], its session times out.
pub struct Membership {
    events: mpsc::UnboundedReceiver<MembershipEvent>,
    commands: mpsc::UnboundedSender<driver::Command>,
    identity: Arc<Mutex<ConsumerGroupMetadata>>,
    /// When processing began, in milliseconds of the clock plus one; 0 while the application is waiting.
    busy_since: Arc<AtomicU64>,
    group: Group,
    protocol: GroupProtocol,
    task: JoinHandle<()>,
}

impl Membership {
    /// Joins in the background, on the current runtime. `member_id` is used by the consumer protocol and must be
    /// globally unique. Unless `options.commits` is off, the member renews the committed offsets of its partitions.
    pub fn join(
        group: &Group,
        subscription: Subscription,
        options: &GroupOptions,
        rack: &str,
        member_id: &str,
    ) -> Self {
        let (sender, events) = mpsc::unbounded_channel();
        let (commands, given) = mpsc::unbounded_channel();
        let busy_since = Arc::<AtomicU64>::default();
        let identity = Arc::new(Mutex::new(ConsumerGroupMetadata::default()));
        let rack = (!rack.is_empty()).then(|| rack.to_owned());
        let backoff = group.cluster().options().backoff;
        let id = group.id();
        let renewal = renewal::Renewal::new(group.clone(), options.commits);
        let group_protocol = options.protocol;
        let options = options.clone();
        let poll_interval_max = options.poll_interval_max;
        let protocol: Box<dyn protocol::Protocol> = match options.protocol {
            GroupProtocol::Classic => Box::new(classic::Classic::new(id, options, rack, backoff)),
            GroupProtocol::Consumer => {
                let regex = subscription.pattern.as_ref().map(|pattern| format!("(?:{pattern}).*"));
                Box::new(reconciling::Reconciling::new(
                    id,
                    member_id,
                    options,
                    rack.as_deref(),
                    regex.as_deref(),
                    backoff,
                ))
            }
        };
        let reader = driver::Reader { busy_since: Arc::clone(&busy_since), poll_interval_max };
        let driver = driver::Driver::new(
            group.through(group.cluster().once()),
            protocol,
            subscription,
            Arc::clone(&identity),
            reader,
            renewal,
        );
        let task = task::spawn(driver.run(sender, given));
        Self { events, commands, identity, busy_since, group: group.clone(), protocol: group_protocol, task }
    }

    pub async fn next(&mut self) -> MembershipEvent {
        self.events.recv().await.unwrap_or(MembershipEvent::Failed(MembershipError::Ended))
    }

    /// The next event, if one is queued.
    pub fn try_next(&mut self) -> Option<MembershipEvent> {
        self.events.try_recv().ok()
    }

    /// Confirms the oldest [`MembershipEvent::Revoked`]: its partitions are no longer read, and their offsets are
    /// committed.
    pub fn released(&self) {
        // The send fails only if the driver has ended.
        let _ = self.commands.send(driver::Command::Released);
    }

    /// Refreshes topic metadata now instead of at the next interval.
    pub fn refresh_topics(&self) {
        let _ = self.commands.send(driver::Command::RefreshTopics);
    }

    /// Sends a heartbeat now instead of at the next interval, to find out whether the assignment still holds.
    pub fn heartbeat_now(&self) {
        let _ = self.commands.send(driver::Command::Heartbeat);
    }

    /// Starts the `max.poll.interval.ms` timer.
    pub fn start_processing(&self) {
        let now_ms = self.group.cluster().options().clock.elapsed_ms();
        self.busy_since.store(now_ms.unsigned_abs() + 1, Ordering::Relaxed);
    }

    /// Stops the `max.poll.interval.ms` timer.
    pub fn start_waiting(&self) {
        self.busy_since.store(0, Ordering::Relaxed);
    }

    /// The current member id and generation, for committing offsets.
    pub fn identity(&self) -> ConsumerGroupMetadata {
        self.identity.lock().clone()
    }

    /// Whether a member without partitions may be about to get some. With the consumer protocol, its assignment is also empty
    /// until the coordinator has computed one, and the previous owners have released its partitions.
    pub async fn expects_partitions(&self) -> Result<bool, ClientError> {
        if self.protocol == GroupProtocol::Classic {
            return Ok(false);
        }
        let group = match optional(self.group.describe_consumer().await) {
            Ok(Some(group)) => group,
            Err(error) if error.code() != Some(ErrorCode::GroupIdNotFound) => return Err(error),
            _ => return Ok(false),
        };
        let member_id = self.identity().member_id;
        let own = group.members.iter().find(|member| member.member_id == member_id);
        Ok(group.assignment_epoch < group.group_epoch
            || own.is_some_and(|own| !own.target_assignment.topic_partitions.is_empty()))
    }

    /// Leaves the group, so that its partitions are reassigned immediately. A static member keeps them until its
    /// session times out. Returns within a few seconds even if the coordinator does not respond.
    pub async fn leave(self) {
        let _ = self.commands.send(driver::Command::Leave);
        let clock = Arc::clone(&self.group.cluster().options().clock);
        let mut task = self.task;
        tokio::select! {
            _ = &mut task => {}
            () = clock.wait(LEAVE_TIMEOUT) => task.abort(),
        }
    }
}
