//! Adapts to client quotas (KIP-219). A broker responds at once with a throttle time, and does not read the connection
//! until that has passed. The time counts toward neither `request.timeout.ms` nor `delivery.timeout.ms`.

use std::sync::Arc;
use std::time::Duration;

use klamm_types::{Boxed, BrokerId, Clock};
use tokio::sync::watch;

use super::Sender;

/// The total throttle time that is worth a report.
const NOTICEABLE: Duration = Duration::from_secs(1);
/// A quota is assumed to be lifted after this long without throttling. Brokers allow a burst after every pause.
const LIFTED_AFTER: Duration = Duration::from_secs(30);

/// The throttling of the producer by all brokers.
#[derive(Default)]
pub(super) struct Throttling {
    /// Since the quota was last assumed to be lifted.
    total: Duration,
    /// The end of the latest throttle time, unless the quota is assumed to be lifted.
    until: Option<Duration>,
    pub(super) report: Option<fn(BrokerId)>,
}

/// When the broker resumes reading after a request. `None` until the request has its response.
pub(super) type ResumesAt = watch::Receiver<Option<Duration>>;

/// Resolves when the broker can read the request that follows the one of `previous`.
pub(super) fn resumed(mut previous: ResumesAt, clock: Arc<dyn Clock>) -> Boxed<'static, ()> {
    Box::pin(async move {
        let resumes_at = previous.wait_for(Option::is_some).await.ok().and_then(|at| *at);
        clock.wait_until(resumes_at.unwrap_or_default()).await;
    })
}

impl Sender {
    /// Handles the throttle time of a response, which may be zero.
    pub(super) fn throttle(&mut self, broker: BrokerId, time: Duration) {
        let now = self.now();
        let until = now + time;
        // Under a quota or on a slow link, batches wait long for their turn although the broker responds.
        for &queue in &self.active {
            if self.routes[queue].leader == Some(broker) {
                self.routes[queue].queue.restart_timeout(until);
            }
        }
        let throttling = &mut self.throttling;
        if time.is_zero() {
            if throttling.until.take_if(|until| *until + LIFTED_AFTER <= now).is_some() {
                throttling.total = Duration::ZERO;
                self.budget.set_throttled(false);
            }
            return;
        }
        let state = self.brokers.entry(broker).or_default();
        state.throttled_until = state.throttled_until.max(until);
        throttling.until = throttling.until.max(Some(until));
        let was_reported = throttling.total >= NOTICEABLE;
        throttling.total += time;
        self.budget.set_throttled(true);
        if let Some(report) = throttling.report
            && !was_reported
            && throttling.total >= NOTICEABLE
        {
            report(broker);
        }
    }

    /// The time before which nothing is sent to the leader of a queue.
    pub(super) fn throttled_until(&self, queue: usize) -> Duration {
        let leader = self.routes[queue].leader.and_then(|leader| self.brokers.get(&leader));
        leader.map_or(Duration::ZERO, |state| state.throttled_until)
    }
}
