//! Runs prepared workers, one per thread, and measures them.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::time::{Duration, Instant};

use hdrhistogram::Histogram;
use indicatif::ProgressBar;
use klamm_cli_base::output::Output;
use klamm_types::ByteSize;

use super::CommonArgs;
use super::report::{Latencies, Report, Watch, histogram};

/// The update interval of the progress bar.
const TICK: Duration = Duration::from_millis(100);

/// Counters shared by all workers. Nothing is counted during the warm-up.
#[derive(Debug, Default)]
pub struct Meter {
    counting: AtomicBool,
    records: AtomicU64,
    bytes: AtomicU64,
    requests: AtomicU64,
}

impl Meter {
    /// Whether the warm-up is over.
    pub fn is_counting(&self) -> bool {
        self.counting.load(Ordering::Relaxed)
    }

    pub fn records(&self) -> u64 {
        self.records.load(Ordering::Relaxed)
    }

    /// Counts one completed request. Returns `false` during the warm-up.
    pub fn count(&self, records: u64, bytes: u64) -> bool {
        if !self.counting.load(Ordering::Relaxed) {
            return false;
        }
        self.records.fetch_add(records, Ordering::Relaxed);
        self.bytes.fetch_add(bytes, Ordering::Relaxed);
        self.requests.fetch_add(1, Ordering::Relaxed);
        true
    }
}

#[derive(Debug, Clone, Copy)]
pub struct Plan {
    pub start: Instant,
    /// No request is started after this.
    pub deadline: Option<Instant>,
}

impl Plan {
    pub fn is_over(&self, now: Instant) -> bool {
        self.deadline.is_some_and(|deadline| now >= deadline)
    }
}

#[derive(Debug)]
pub struct Measurements {
    /// From request to response.
    pub latency: Histogram<u64>,
    /// From producer to consumer.
    pub end_to_end: Option<Histogram<u64>>,
}

/// A prepared connection that generates load.
pub trait Worker: Send {
    /// Runs until the deadline or its own quota is reached.
    fn run(&mut self, plan: &Plan, meter: &Meter) -> anyhow::Result<Measurements>;
}

/// Runs all workers to completion.
pub fn drive(
    bench: &'static str,
    shared: &CommonArgs,
    duration: Option<Duration>,
    mut workers: Vec<Box<dyn Worker + '_>>,
    output: &mut Output,
) -> anyhow::Result<Report> {
    if let Some(size) = shared.warm_memory {
        touch(size);
    }
    let connections = workers.len();
    let meter = Meter::default();
    // Without a warm-up the first response must be counted, so start counting before the first request.
    let begun = if shared.warm_up.is_zero() { Some(MeasurementStart::now(shared, &meter)?) } else { None };
    let start = Instant::now();
    let plan = Plan { start, deadline: duration.map(|duration| start + shared.warm_up + duration) };
    let (ended, endings) = mpsc::channel();
    let measured = std::thread::scope(|scope| {
        for worker in &mut workers {
            let ended = ended.clone();
            let plan = &plan;
            let meter = &meter;
            scope.spawn(move || {
                let taken = worker.run(plan, meter);
                // The receiver outlives all workers.
                let _ = ended.send(taken);
            });
        }
        measure(shared, &plan, &meter, begun, &endings, connections, output)
    })?;
    let bytes = meter.bytes.load(Ordering::Relaxed);
    let (processes, generator) = measured.watch.stop(bytes)?;
    Ok(Report {
        flush_messages: None,
        bench,
        topics: shared.topics.clone(),
        connections,
        records: meter.records.load(Ordering::Relaxed),
        bytes,
        requests: meter.requests.load(Ordering::Relaxed),
        seconds: measured.elapsed.as_secs_f64(),
        latency_us: Latencies::of(&measured.taken.latency),
        end_to_end_us: measured.taken.end_to_end.as_ref().and_then(Latencies::of),
        processes,
        generator,
    })
}

struct MeasurementStart {
    at: Instant,
    watch: Watch,
}

impl MeasurementStart {
    fn now(shared: &CommonArgs, meter: &Meter) -> anyhow::Result<Self> {
        let watch = Watch::start(&shared.pid)?;
        meter.counting.store(true, Ordering::Relaxed);
        Ok(Self { at: Instant::now(), watch })
    }
}

struct Measured {
    watch: Watch,
    elapsed: Duration,
    taken: Measurements,
}

/// Waits for the warm-up, starts the meter, and merges the workers' measurements.
fn measure(
    shared: &CommonArgs,
    plan: &Plan,
    meter: &Meter,
    begun: Option<MeasurementStart>,
    endings: &mpsc::Receiver<anyhow::Result<Measurements>>,
    workers: usize,
    output: &mut Output,
) -> anyhow::Result<Measured> {
    let mut taken = Measurements { latency: histogram()?, end_to_end: None };
    let mut running = workers;
    let warm_at = plan.start + shared.warm_up;
    while running > 0 && Instant::now() < warm_at {
        running -= collect(endings, warm_at.saturating_duration_since(Instant::now()), &mut taken)?;
    }
    let begun = match begun {
        Some(begun) => begun,
        None => MeasurementStart::now(shared, meter)?,
    };
    let whole = plan.deadline.map(|deadline| deadline.saturating_duration_since(begun.at));
    let bar = match whole {
        Some(whole) => output.progress(whole.as_millis() as u64, "milliseconds measured"),
        None => ProgressBar::hidden(),
    };
    while running > 0 {
        running -= collect(endings, TICK, &mut taken)?;
        bar.set_position(begun.at.elapsed().as_millis() as u64);
    }
    let elapsed = begun.at.elapsed();
    bar.finish_and_clear();
    Ok(Measured { watch: begun.watch, elapsed, taken })
}

/// Waits at most `wait` for one worker to finish. Returns the number that did.
fn collect(
    endings: &mpsc::Receiver<anyhow::Result<Measurements>>,
    wait: Duration,
    into: &mut Measurements,
) -> anyhow::Result<usize> {
    let Ok(ending) = endings.recv_timeout(wait) else { return Ok(0) };
    let taken = ending?;
    into.latency.add(&taken.latency)?;
    if let Some(end_to_end) = taken.end_to_end {
        match &mut into.end_to_end {
            Some(sum) => sum.add(&end_to_end)?,
            None => into.end_to_end = Some(end_to_end),
        }
    }
    Ok(1)
}

/// Faults in `size` bytes and returns them to the kernel.
fn touch(size: ByteSize) {
    const PAGE: usize = 4_096;
    let mut memory = vec![0u8; usize::try_from(size.0).unwrap_or(usize::MAX)];
    for page in memory.chunks_mut(PAGE) {
        page[0] = 1;
    }
    std::hint::black_box(&memory);
}
