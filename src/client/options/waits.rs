//! Tells the user about a long wait for a broker, so that no command seems to hang.
//!
//! A call that fails just before [`REPORT_FAILURES_AFTER`], and then gets no response, is still reported within 30 seconds.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use klamm_types::{BrokerId, duration_of_ms};
use parking_lot::Mutex;

use super::ClientOptions;

/// An election, or a rebalance of live members, takes less.
pub(crate) const REPORT_FAILURES_AFTER: Duration = Duration::from_secs(10);
pub(crate) const REPORT_SILENCE_AFTER: Duration = Duration::from_secs(15);
/// Calls that wait at the same time usually have the same cause.
const REPORT_INTERVAL_MIN: Duration = Duration::from_secs(15);
/// The total throttle time that is worth a report.
const NOTICEABLE: Duration = Duration::from_secs(1);
/// A quota is assumed to be lifted after this long without throttling.
const LIFTED_AFTER: Duration = Duration::from_secs(600);

/// What has been reported. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct WaitReports(Arc<Mutex<Reported>>);

#[derive(Debug, Default)]
struct Reported {
    wait_at: Option<Duration>,
    /// The throttle time of fetches since the quota was last assumed to be lifted, and when it last ended.
    throttled_for: Duration,
    throttled_until: Duration,
}

impl ClientOptions {
    pub(crate) fn report_wait(&self, message: fmt::Arguments<'_>) {
        let now = self.clock.elapsed();
        let mut reported = self.wait_reports.0.lock();
        if reported.wait_at.is_some_and(|at| now < at + REPORT_INTERVAL_MIN) {
            return;
        }
        reported.wait_at = Some(now);
        drop(reported);
        (self.warn)(&message.to_string());
    }

    /// Takes the throttle time of a Fetch response. Warns once in each stretch of throttling that takes a noticeable time.
    pub(crate) fn report_throttling(&self, broker: BrokerId, throttle_time_ms: i32) {
        let time = duration_of_ms(throttle_time_ms);
        if time.is_zero() {
            return;
        }
        let now = self.clock.elapsed();
        let mut reported = self.wait_reports.0.lock();
        if now >= reported.throttled_until + LIFTED_AFTER {
            reported.throttled_for = Duration::ZERO;
        }
        let was_reported = reported.throttled_for >= NOTICEABLE;
        reported.throttled_for += time;
        reported.throttled_until = now + time;
        let is_due = !was_reported && reported.throttled_for >= NOTICEABLE;
        drop(reported);
        if is_due {
            (self.warn)(&format!(
                "broker {broker} is throttling this client because of a quota; reading more slowly"
            ));
        }
    }
}
