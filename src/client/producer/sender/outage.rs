//! Decides how long records wait for a broker or for disk space, and reports when a wait begins and ends.

use std::time::Duration;

use klamm_protocol::ErrorCode;

use super::super::delivery::{DeliveryCause, ProducerNotice, WaitCause};
use super::super::error_codes::is_being_restored;
use super::Sender;
use crate::denial::not_authorized_message;
use crate::error::{BrokerError, ClientError};
use crate::options::waits::REPORT_SILENCE_AFTER;

/// How long records wait before that is reported: on a full disk, after a failed attempt, and otherwise.
/// A normal election or a slow response takes less.
const REPORT_FULL_DISK_AFTER: Duration = Duration::from_secs(1);
const REPORT_FAILURE_AFTER: Duration = Duration::from_secs(3);
const REPORT_AFTER: Duration = Duration::from_secs(5);

/// What the records of a producer that halts on fatal errors wait for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum WaitPolicy {
    /// For a broker, until the delivery timeout. A full disk is fatal at once.
    #[default]
    Broker,
    /// Also for disk space, as long as `buffer.memory` has room.
    SpaceWhileBuffered,
    /// For both, and also for a permission, for a read-only topic and for the correction of a clock, until the delivery timeout.
    BrokerAndSpace,
    /// The same without a limit.
    Unlimited,
}

#[derive(Default)]
pub(super) struct Outage {
    policy: WaitPolicy,
    /// Whether a refusal is taken for a passing one: the broker has accepted a batch, or the caller has said so.
    pub(super) expects_permission: bool,
    /// The start of the wait that has been reported, until it ends.
    reported_since: Option<Duration>,
    /// The last error since a batch was acknowledged.
    pub(super) last_failure: Option<String>,
}

impl Sender {
    /// After an unlimited wait, the delivery timeout begins anew.
    pub(super) fn set_wait_policy(&mut self, policy: WaitPolicy) {
        if std::mem::replace(&mut self.outage.policy, policy) == WaitPolicy::Unlimited {
            let now = self.now();
            self.routes.iter_mut().for_each(|route| route.queue.time_from(now));
        }
    }

    pub(super) fn delivery_timeout(&self) -> Option<Duration> {
        (self.outage.policy != WaitPolicy::Unlimited).then_some(self.options.delivery_timeout)
    }

    pub(super) fn waits_for_space(&self) -> bool {
        match self.outage.policy {
            WaitPolicy::Broker => false,
            WaitPolicy::SpaceWhileBuffered => self.budget.has_capacity(0),
            WaitPolicy::BrokerAndSpace | WaitPolicy::Unlimited => true,
        }
    }

    /// Whether a batch is sent again after a rejection that somebody can end, as by setting a clock.
    pub(super) fn outlasts_rejections(&self) -> bool {
        matches!(self.outage.policy, WaitPolicy::BrokerAndSpace | WaitPolicy::Unlimited)
    }

    /// Whether records wait after `code`, until a permission is granted or a read-only topic becomes writable. See
    /// [`Self::first_refusal`] for the exception.
    pub(super) fn outlasts_refusal(&self, code: Option<ErrorCode>) -> bool {
        use ErrorCode::{ClusterAuthorizationFailed, PolicyViolation, TopicAuthorizationFailed};
        // A transaction would time out, so its owner has to wait.
        if self.rules.is_transactional || !self.outlasts_rejections() {
            return false;
        }
        matches!(code, Some(TopicAuthorizationFailed | ClusterAuthorizationFailed | PolicyViolation))
    }

    /// The fatal error for a refusal before any batch was accepted. That is usually the wrong user or address, and a wait
    /// would hang a cron job whose input is larger than the buffer.
    pub(super) fn first_refusal(&self, code: ErrorCode, why: &str) -> Option<DeliveryCause> {
        if self.outage.expects_permission || is_being_restored(code, why) {
            return None;
        }
        let error = BrokerError { code, about: String::new(), message: Some(why.to_owned()) };
        Some(DeliveryCause::Unavailable(error.into()))
    }

    pub(super) fn denial_of(&self, topic: usize) -> String {
        not_authorized_message(self.cluster.options(), "write", &format!("topic:{}", self.topics[topic].name))
    }

    /// Fails the batches whose delivery timeout has passed.
    pub(super) fn expire(&mut self) {
        let Some(timeout) = self.delivery_timeout() else { return };
        let now = self.now();
        let active: Vec<usize> = self.active.iter().copied().collect();
        for queue in active {
            while let Some(batch) = self.routes[queue].queue.expire(now, timeout) {
                let timed_out = DeliveryCause::TimedOut { after: timeout, last: None };
                let cause = self.routes[queue].disk_full.clone().map_or(timed_out, DeliveryCause::DiskFull);
                let deletion = self.deletion_of(self.routes[queue].topic);
                let cause = deletion.or_else(|| self.lack_of_leader(queue, timeout)).unwrap_or(cause);
                self.report_delivery(queue, batch, Err(cause));
            }
        }
    }

    /// When a wait is to be reported next, and the queue that waits.
    pub(super) fn next_wait_report(&self) -> Option<(Duration, usize)> {
        if self.outage.reported_since.is_some() {
            return None;
        }
        self.active.iter().map(|&queue| (self.stalled_at(queue), queue)).min()
    }

    /// The time from which a queue without progress counts as waiting.
    fn stalled_at(&self, queue: usize) -> Duration {
        let route = &self.routes[queue];
        let delay = match route.leaderless.as_ref().map(|wait| &wait.why) {
            _ if self.notices.is_none() => REPORT_SILENCE_AFTER,
            Some(ClientError::Offline { .. }) => Duration::ZERO,
            None if route.disk_full.is_some() => REPORT_FULL_DISK_AFTER,
            None if self.outage.last_failure.is_some() => REPORT_FAILURE_AFTER,
            _ => REPORT_AFTER,
        };
        route.progress_at.max(self.throttled_until(queue)) + delay
    }

    pub(super) fn report_wait(&mut self) {
        let Some((_, queue)) = self.next_wait_report().filter(|(at, _)| *at <= self.now()) else { return };
        let route = &self.routes[queue];
        let cause = match (&route.leaderless, &route.disk_full) {
            (Some(wait), _) => WaitCause::Leader(wait.why.clone()),
            (None, Some(message)) => WaitCause::Space(message.clone()),
            (None, None) => WaitCause::Broker(self.outage.last_failure.clone()),
        };
        self.outage.reported_since = Some(route.progress_at);
        if self.notices.is_none() {
            let why = self.outage.last_failure.as_deref().unwrap_or("the broker has not responded");
            let topic = &self.topics[route.topic].name;
            self.cluster
                .options()
                .report_wait(format_args!("records for {topic}-{} are waiting: {why}", route.partition));
        }
        self.notify(ProducerNotice::Waiting(cause));
    }

    /// Notes that the broker has accepted a batch of `queue`, or has judged its records.
    pub(super) fn note_progress(&mut self, queue: usize) {
        let now = self.now();
        self.routes[queue].progress_at = now;
        self.outage.expects_permission = true;
        if let Some(since) = self.outage.reported_since {
            if self.active.iter().any(|&other| other != queue && self.stalled_at(other) <= now) {
                return;
            }
            self.outage.reported_since = None;
            self.notify(ProducerNotice::Resumed { after: now.saturating_sub(since) });
        }
        self.outage.last_failure = None;
    }

    pub(super) fn notify(&self, notice: ProducerNotice) {
        // The caller may have dropped the receiver.
        let _ = self.notices.as_ref().map(|notices| notices.send(notice));
    }
}
