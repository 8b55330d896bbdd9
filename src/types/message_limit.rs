//! Limits the rate of one kind of message. A limit on their total would silence a command that runs for months.

use std::time::Duration;

/// Admits a number of messages in each period, and counts the others. The caller passes the time.
#[derive(Debug, Clone)]
pub struct MessageLimit {
    count_max: u64,
    period: Duration,
    /// A period begins with its first message.
    period_end: Duration,
    admitted: u64,
    suppressed: u64,
}

impl Default for MessageLimit {
    /// One message a minute.
    fn default() -> Self {
        Self::new(1, Duration::from_secs(60))
    }
}

impl MessageLimit {
    pub fn new(count_max: u64, period: Duration) -> Self {
        Self { count_max, period, period_end: Duration::ZERO, admitted: 0, suppressed: 0 }
    }

    /// Whether to print the next message. If not, it counts as suppressed.
    pub fn admit(&mut self, now: Duration) -> bool {
        if now >= self.period_end {
            self.period_end = now + self.period;
            self.admitted = 0;
        }
        let is_admitted = self.admitted < self.count_max;
        self.admitted += u64::from(is_admitted);
        self.suppressed += u64::from(!is_admitted);
        is_admitted
    }

    /// When the number of suppressed messages is to be printed, if there are any.
    pub fn due_at(&self) -> Option<Duration> {
        (self.suppressed > 0).then_some(self.period_end)
    }

    /// The number of suppressed messages, once their period is over. A command that ends passes `Duration::MAX`.
    pub fn take_suppressed(&mut self, now: Duration) -> Option<u64> {
        (self.due_at()? <= now).then(|| std::mem::take(&mut self.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_period_admits_messages_and_counts_the_rest() {
        let mut limit = MessageLimit::new(2, Duration::from_secs(10));
        for start in [0, 10, 86_400] {
            let at = |seconds: u64| Duration::from_secs(start + seconds);
            assert_eq!([0, 1, 2, 9].map(|second| limit.admit(at(second))), [true, true, false, false]);
            assert_eq!([9, 10, 10].map(|second| limit.take_suppressed(at(second))), [None, Some(2), None]);
        }
    }
}
