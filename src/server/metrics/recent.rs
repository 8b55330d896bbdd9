//! What is told as a rate or a share: sums of now against those of about half a minute before.

use std::collections::VecDeque;
use std::time::Duration;

use klamm_controller::Controller;
use parking_lot::Mutex;
use tokio::runtime::Handle;

/// How far back is looked, where somebody asks often enough.
const WINDOW: Duration = Duration::from_secs(30);
/// Sums that are not so much older than the next ones need not be kept.
const STEP: Duration = Duration::from_secs(1);

/// Sums since the start of the node.
#[derive(Debug, Clone, Copy, Default, PartialEq)]
pub struct Sums {
    /// On the clock that does not go back.
    pub at: Duration,
    /// How long the threads that serve have worked, all together, and how many they are.
    pub busy: Duration,
    pub threads: u32,
    /// Records that this node has appended to the metadata log.
    pub appended: u64,
    /// The end of the metadata that is agreed on.
    pub end_offset: i64,
    pub commits: u64,
    pub commit_time: Duration,
}

/// What follows from two of them.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Rates {
    /// Which share of their time the threads had nothing to do.
    pub idle: f64,
    /// Metadata records that this node has appended in a second.
    pub appended: f64,
    /// Metadata records that came from the active controller in a second.
    pub fetched: f64,
    /// How long an append to the metadata log took to be agreed on.
    pub commit: Duration,
}

impl Sums {
    /// Those of this node; it must be called inside its runtime.
    #[must_use]
    pub fn now(at: Duration, controller: &Controller) -> Self {
        let runtime = Handle::current().metrics();
        let threads = runtime.num_workers();
        let (commits, commit_time) = controller.tally().commits();
        Self {
            at,
            busy: (0..threads).map(|thread| runtime.worker_total_busy_duration(thread)).sum(),
            threads: u32::try_from(threads).unwrap_or(1),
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
        // Without a commit lately, those of before are all that is known.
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
    /// Nothing is older than `start`.
    #[must_use]
    pub fn from(start: Sums) -> Self {
        Self(Mutex::new(VecDeque::from([start])))
    }

    /// What holds now.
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
        let (at, busy) = (Duration::from_secs(second), Duration::from_secs(busy));
        let (commits, commit_time) = (appended, Duration::from_millis(appended * 2));
        Sums { at, busy, threads: 2, appended, end_offset, commits, commit_time }
    }

    #[test]
    fn rates_are_of_the_last_half_minute_however_often_somebody_asks() {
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
