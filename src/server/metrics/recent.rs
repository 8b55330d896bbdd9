//! Rates and ratios, computed from the current totals and those of about 30 seconds ago.

use std::collections::VecDeque;
use std::thread::available_parallelism;
use std::time::Duration;

use klamm_controller::Controller;
use parking_lot::Mutex;
use tokio::runtime::Handle;

/// The measurement window, if scrapes are frequent enough.
const WINDOW: Duration = Duration::from_secs(30);
/// The minimum interval between retained samples.
const STEP: Duration = Duration::from_secs(1);

/// Totals since the node started.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Sums {
    /// On the monotonic clock.
    pub at: Duration,
    /// The total busy time of the runtime's worker threads, and how many of them can run at once.
    pub busy: Duration,
    pub threads: u32,
    /// Records that this node has appended to the metadata log.
    pub appended: u64,
    /// The end offset of the committed metadata.
    pub end_offset: i64,
    pub commits: u64,
    pub commit_time: Duration,
}

#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Rates {
    /// The fraction of time that the threads were idle.
    pub idle: f64,
    /// Metadata records appended per second.
    pub appended: f64,
    /// Metadata records fetched from the active controller per second.
    pub fetched: f64,
    /// The average commit latency of the metadata log.
    pub commit: Duration,
}

impl Sums {
    /// Must be called inside the node's runtime.
    pub fn now(at: Duration, controller: &Controller) -> Self {
        let runtime = Handle::current().metrics();
        let threads = runtime.num_workers();
        let processors = available_parallelism().map_or(threads, usize::from);
        let (commits, commit_time) = controller.tally().commits();
        Self {
            at,
            busy: (0..threads).map(|thread| runtime.worker_total_busy_duration(thread)).sum(),
            threads: u32::try_from(threads.min(processors)).unwrap_or(1),
            appended: controller.tally().appended(),
            end_offset: controller.image().end_offset().0,
            commits,
            commit_time,
        }
    }

    fn since(&self, before: &Self) -> Rates {
        let seconds = (self.at - before.at).as_secs_f64().max(0.001);
        let busy = (self.busy.saturating_sub(before.busy)).as_secs_f64();
        let appended = (self.appended - before.appended) as f64;
        let grown = (self.end_offset - before.end_offset) as f64;
        // Without recent commits, use the average since the start.
        let (commits, commit_time) = match self.commits - before.commits {
            0 => (self.commits, self.commit_time),
            commits => (commits, self.commit_time - before.commit_time),
        };
        Rates {
            idle: (1.0 - busy / seconds / f64::from(self.threads.max(1))).clamp(0.0, 1.0),
            appended: appended / seconds,
            fetched: (grown - appended).max(0.0) / seconds,
            commit: commit_time / u32::try_from(commits.max(1)).unwrap_or(u32::MAX),
        }
    }
}

#[derive(Debug)]
pub struct Recent(Mutex<VecDeque<Sums>>);

impl Recent {
    pub fn from(start: Sums) -> Self {
        Self(Mutex::new(VecDeque::from([start])))
    }

    /// Records `now`, and returns the rates over the window that ends with it.
    pub fn rates(&self, now: Sums) -> Rates {
        let mut kept = self.0.lock();
        while kept.get(1).is_some_and(|next| now.at.saturating_sub(next.at) >= WINDOW) {
            kept.pop_front();
        }
        let rates = kept.front().map_or_else(|| now.since(&now), |before| now.since(before));
        if kept.back().is_none_or(|last| now.at.saturating_sub(last.at) >= STEP) {
            kept.push_back(now);
        }
        rates
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sums(second: u64, busy: u64, appended: u64, end_offset: i64) -> Sums {
        let at = Duration::from_secs(second);
        let busy = Duration::from_secs(busy);
        let commits = appended;
        let commit_time = Duration::from_millis(appended * 2);
        Sums { at, busy, threads: 2, appended, end_offset, commits, commit_time }
    }

    #[test]
    fn rates_cover_the_last_half_minute_however_often_they_are_read() {
        let recent = Recent::from(sums(0, 0, 0, 0));
        let rates = recent.rates(sums(10, 15, 5, 25));
        assert_eq!((rates.idle, rates.appended, rates.fetched), (0.25, 0.5, 2.0));
        assert_eq!(rates.commit, Duration::from_millis(2));
        for second in 11..200 {
            recent.rates(sums(second, 15, 5, 25));
        }
        assert!(recent.0.lock().len() < 40);
        let rates = recent.rates(sums(200, 15, 5, 25));
        assert_eq!((rates.idle, rates.appended, rates.fetched), (1.0, 0.0, 0.0));
        assert_eq!(rates.commit, Duration::from_millis(2), "the last that is known");
    }
}
