//! Request latency histograms by API, measured from the complete request to its response.
//!
//! Each thread counts in its own stripe, so that no two processors write to the same memory. A scrape adds the stripes
//! up.

use std::cell::Cell;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::thread::available_parallelism;
use std::time::Duration;

use bytes::Bytes;
use klamm_net::{Reply, Served};
use klamm_protocol::ApiKey;
use klamm_types::Clock;

/// The buckets' upper bounds, in microseconds. One more bucket takes everything above.
pub const BOUNDS_MICROS: [u64; 16] = [
    50, 100, 250, 500, 1_000, 2_500, 5_000, 10_000, 25_000, 50_000, 100_000, 250_000, 500_000, 1_000_000,
    2_500_000, 10_000_000,
];

/// Above every existing API key.
const APIS_MAX: usize = 128;

/// One API's counters in one stripe.
#[derive(Debug, Default)]
struct Times {
    buckets: [AtomicU64; BOUNDS_MICROS.len() + 1],
    sum_nanos: AtomicU64,
}

/// One API's counters, summed over all stripes.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Histogram {
    /// Per bucket, not cumulative.
    pub buckets: [u64; BOUNDS_MICROS.len() + 1],
    pub sum: Duration,
}

pub struct RequestTimes {
    clock: Arc<dyn Clock>,
    parts: Vec<Box<[Times]>>,
}

thread_local! {
    static PART: Cell<Option<usize>> = const { Cell::new(None) };
}

/// The index of this thread's stripe.
fn part(parts: usize) -> usize {
    static NEXT: AtomicUsize = AtomicUsize::new(0);
    let own = PART.get().unwrap_or_else(|| NEXT.fetch_add(1, Ordering::Relaxed));
    PART.set(Some(own));
    own % parts
}

impl RequestTimes {
    pub fn new(clock: Arc<dyn Clock>) -> Arc<Self> {
        // The runtime has one worker per processor. With additional threads, two may share a stripe.
        let parts = available_parallelism().map_or(2, usize::from);
        let part = |_| (0..APIS_MAX).map(|_| Times::default()).collect();
        Arc::new(Self { clock, parts: (0..parts).map(part).collect() })
    }

    /// Times `serve` until its response is ready.
    pub fn measure(self: &Arc<Self>, frame: Bytes, serve: impl FnOnce(Bytes) -> Reply) -> Reply {
        let api = frame.first_chunk().map_or(usize::MAX, |key| usize::from(u16::from_be_bytes(*key)));
        let begun = self.clock.elapsed();
        self.until_completed(api, 1, begun, serve(frame))
    }

    /// Times several requests of one API that are handled together.
    pub fn measure_run(
        self: &Arc<Self>,
        api: ApiKey,
        serve: impl FnOnce() -> Option<Vec<Served>>,
    ) -> Option<Vec<Served>> {
        let begun = self.clock.elapsed();
        let timed = |Served { frames, reply }| Served {
            frames,
            reply: self.until_completed(api as usize, frames as u64, begun, reply),
        };
        Some(serve()?.into_iter().map(timed).collect())
    }

    fn until_completed(self: &Arc<Self>, api: usize, count: u64, begun: Duration, reply: Reply) -> Reply {
        match reply {
            Reply::Now(response) => {
                self.note(api, count, self.clock.elapsed().saturating_sub(begun));
                Reply::Now(response)
            }
            Reply::Later(future) => {
                let times = Arc::clone(self);
                Reply::Later(Box::pin(async move {
                    let response = future.await;
                    times.note(api, count, times.clock.elapsed().saturating_sub(begun));
                    response
                }))
            }
        }
    }

    fn note(&self, api: usize, count: u64, took: Duration) {
        let Some(times) = self.parts[part(self.parts.len())].get(api) else { return };
        let nanos = u64::try_from(took.as_nanos()).unwrap_or(u64::MAX);
        let bucket = BOUNDS_MICROS.partition_point(|bound| bound * 1_000 < nanos);
        times.buckets[bucket].fetch_add(count, Ordering::Relaxed);
        times.sum_nanos.fetch_add(nanos.saturating_mul(count), Ordering::Relaxed);
    }

    /// The APIs that have had requests.
    pub fn by_api(&self) -> Vec<(&'static str, Histogram)> {
        let sum = |api: usize| {
            let mut sum = Histogram::default();
            for times in self.parts.iter().map(|part| &part[api]) {
                for (sum, count) in sum.buckets.iter_mut().zip(&times.buckets) {
                    *sum += count.load(Ordering::Relaxed);
                }
                sum.sum += Duration::from_nanos(times.sum_nanos.load(Ordering::Relaxed));
            }
            sum
        };
        let named = (0..APIS_MAX).filter_map(|api| {
            let key = ApiKey::from_key(i16::try_from(api).ok()?)?;
            Some((key.api().name, sum(api))).filter(|(_, sum)| sum.buckets.iter().any(|count| *count > 0))
        });
        named.collect()
    }
}

#[cfg(test)]
mod tests {
    use klamm_net::RequestOutcome;
    use klamm_types::SystemClock;

    use super::*;

    #[tokio::test]
    async fn requests_are_timed_by_api_whether_they_complete_at_once_or_later() {
        let times = RequestTimes::new(SystemClock::new());
        let frame = |api: i16| Bytes::copy_from_slice(&[&api.to_be_bytes()[..], b"rest"].concat());
        for _ in 0..3 {
            times.measure(frame(0), |_| Reply::Now(RequestOutcome::Silence));
        }
        let later = times.measure(frame(1), |_| Reply::Later(Box::pin(async { RequestOutcome::Silence })));
        assert_eq!(times.by_api().len(), 1, "nothing counts before its answer");
        let Reply::Later(later) = later else { panic!("{later:?}") };
        later.await;
        times.measure(frame(-1), |_| Reply::Now(RequestOutcome::Silence));
        times.measure(Bytes::new(), |_| Reply::Now(RequestOutcome::Silence));
        let counts = times.by_api();
        let counts: Vec<(&str, u64)> =
            counts.iter().map(|(api, sum)| (*api, sum.buckets.iter().sum())).collect();
        assert_eq!(counts, [("Produce", 3), ("Fetch", 1)]);
    }

    #[test]
    fn a_bucket_includes_its_upper_end() {
        let times = RequestTimes::new(SystemClock::new());
        for micros in [50, 51, 10_000_000, 10_000_001] {
            times.note(0, 1, Duration::from_micros(micros));
        }
        let (_, histogram) = times.by_api().remove(0);
        let filled: Vec<usize> = (0..17).filter(|at| histogram.buckets[*at] > 0).collect();
        assert_eq!(filled, [0, 1, 15, 16]);
        assert_eq!(histogram.sum, Duration::from_micros(20_000_102));
    }
}
