//! `klamm bench latency`: measures produce latency.
//!
//! With `--rate` the load is open-loop: requests are sent when they are due, regardless of outstanding responses, and
//! latency is measured from the due time. A closed loop would hide stalls (coordinated omission).

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Context;
use klamm_cli_base::output::Output;
use klamm_record::{BATCH_HEADER_SIZE, BatchHeader, Codec};
use klamm_types::ByteSize;

use super::consume::{FetchTemplate, Limits};
use super::produce::{BatchSpec, Prepared, parse_acks};
use super::report::{Report, histogram};
use super::run::{Measurements, Meter, Plan, Worker, drive};
use super::setup::{LATEST, PartitionLeader, UNCOMMITTED, offset_at, targets};
use super::template::{next_sequence, seal, set_correlation_id};
use super::wire::Wire;
use super::{CommonArgs, at_least_one};

/// Size of the send time that `--end-to-end` writes at the start of a value.
const STAMP_BYTES: usize = 8;
/// The minimum value size for `--end-to-end`.
const STAMPED_VALUE_BYTES_MIN: u64 = STAMP_BYTES as u64;
/// How long consumers wait for acknowledged records.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);

/// Measure produce latency, one request at a time or at a fixed rate.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm bench latency events -d data
  klamm bench latency events --rate 1000 -t 30s
  klamm bench latency events --rate 200 -c 4 --end-to-end --json")]
pub struct Args {
    #[command(flatten)]
    pub(super) shared: CommonArgs,

    /// Requests per second over all connections, sent on schedule; without this, each request waits for the previous
    /// response
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    rate: Option<usize>,

    /// Also measure the latency from produce to delivery to a waiting consumer
    #[arg(long)]
    end_to_end: bool,

    /// Records per batch; each request carries one batch
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = at_least_one)]
    batch: usize,

    /// Size of each record's value
    #[arg(short = 's', long, value_name = "SIZE", default_value = "100")]
    record_size: ByteSize,

    /// Acknowledgments: 1 (the leader) or all (all in-sync replicas)
    #[arg(short, long, value_name = "1|all", default_value = "all", value_parser = parse_nonzero_acks)]
    acks: i16,

    /// Send as an idempotent producer
    #[arg(long)]
    idempotent: bool,
}

fn parse_nonzero_acks(text: &str) -> Result<i16, String> {
    match parse_acks(text) {
        Ok(0) | Err(_) => Err("1 or all is expected: with 0 there is no response to wait for".to_owned()),
        acks => acks,
    }
}

pub fn check(args: &Args) -> anyhow::Result<()> {
    if args.end_to_end && args.record_size.0 < STAMPED_VALUE_BYTES_MIN {
        return Err(klamm_cli_base::exit::usage(format!(
            "--end-to-end writes the time into each record: '--record-size' must be at least {STAMPED_VALUE_BYTES_MIN}"
        )));
    }
    Ok(())
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Report> {
    let targets = targets(&args.shared.connection(), &args.shared.topics, output)?;
    let connections = args.shared.connections;
    let origin = Instant::now();
    let mut workers: Vec<Box<dyn Worker>> = Vec::new();
    let mut acknowledged = Vec::new();
    for target in &targets {
        // Consumers start at the log end, so they are prepared before the first batch is sent.
        let count = Arc::new(Arrivals::default());
        if args.end_to_end && acknowledged.len() < connections {
            let timeout = args.shared.timeout;
            workers.push(Box::new(Tail::prepare(target, Arc::clone(&count), origin, timeout)?));
        }
        acknowledged.push(count);
    }
    for index in 0..connections {
        let at = index % targets.len();
        let pace = args.rate.map(|rate| Pace::of(index, connections, rate));
        workers.push(Box::new(Sender::prepare(
            args,
            &targets[at],
            pace,
            Arc::clone(&acknowledged[at]),
            origin,
        )?));
    }
    for (index, count) in acknowledged.iter().enumerate() {
        let writers = (0..connections).filter(|worker| worker % targets.len() == index).count();
        count.writers.store(writers as u64, Ordering::SeqCst);
    }
    let duration = args.shared.duration.or(Some(super::DURATION_DEFAULT));
    let mut report = drive("latency", &args.shared, duration, workers, output)?;
    report.connections = connections;
    Ok(report)
}

/// One sender per partition. Together they send `rate` single records per second, each starting with its send time
/// relative to `origin`.
pub(super) fn stamping_senders(
    shared: &CommonArgs,
    targets: &[PartitionLeader],
    rate: usize,
    record_size: ByteSize,
    origin: Instant,
) -> anyhow::Result<Vec<Box<dyn Worker>>> {
    let record_size = ByteSize(record_size.0.max(STAMPED_VALUE_BYTES_MIN));
    let args = Args {
        shared: shared.clone(),
        rate: Some(rate),
        end_to_end: true,
        batch: 1,
        record_size,
        acks: -1,
        idempotent: false,
    };
    let sender = |(index, target)| {
        let pace = Pace::of(index, targets.len(), rate);
        Ok(Box::new(Sender::prepare(&args, target, Some(pace), Arc::default(), origin)?) as Box<dyn Worker>)
    };
    targets.iter().enumerate().map(sender).collect()
}

/// State that a partition's producers share with its consumer.
#[derive(Debug, Default)]
struct Arrivals {
    acknowledged: AtomicU64,
    /// Producers that are still running.
    writers: AtomicU64,
    /// The batch size and the position of its send time; 0 until the first producer is prepared.
    batch_bytes: AtomicU64,
    stamp_at: AtomicU64,
}

/// A worker's send schedule.
#[derive(Debug, Clone, Copy)]
struct Pace {
    interval: Duration,
    /// Staggers the workers, so that they do not all send at the same instant.
    phase: Duration,
}

impl Pace {
    /// The schedule of worker `index` out of `workers`, which together send at `rate`.
    fn of(index: usize, workers: usize, rate: usize) -> Self {
        let interval = Duration::from_secs_f64(workers as f64 / rate as f64);
        Self { interval, phase: interval.mul_f64(index as f64 / workers as f64) }
    }
}

/// One connection that sends on a schedule, or else after each response.
struct Sender {
    prepared: Prepared,
    pace: Option<Pace>,
    arrivals: Arc<Arrivals>,
    stamp_at: Option<usize>,
    origin: Instant,
    sent: u64,
}

impl Sender {
    fn prepare(
        args: &Args,
        target: &PartitionLeader,
        pace: Option<Pace>,
        arrivals: Arc<Arrivals>,
        origin: Instant,
    ) -> anyhow::Result<Self> {
        let spec = BatchSpec {
            records: args.batch,
            key_bytes: 0,
            value_bytes: usize::try_from(args.record_size.0)?,
            codec: Codec::None,
            acks: args.acks,
            idempotent: args.idempotent,
        };
        let prepared = Prepared::new(&spec, target, args.shared.timeout)?;
        let template = &prepared.template;
        // Only the one-byte header count follows the last value.
        let stamp_at = template.batch_bytes - 1 - spec.value_bytes;
        if args.end_to_end {
            arrivals.batch_bytes.store(template.batch_bytes as u64, Ordering::SeqCst);
            arrivals.stamp_at.store(stamp_at as u64, Ordering::SeqCst);
        }
        let stamp_at = args.end_to_end.then_some(stamp_at);
        Ok(Self { prepared, pace, arrivals, stamp_at, origin, sent: 0 })
    }

    fn send(&mut self, due: Instant) -> anyhow::Result<()> {
        let template = &mut self.prepared.template;
        set_correlation_id(&mut template.frame, self.sent as i32);
        let batch = &mut template.frame[template.batch_at..][..template.batch_bytes];
        if let Some(at) = self.stamp_at {
            let stamp = due.saturating_duration_since(self.origin).as_nanos() as u64;
            batch[at..at + STAMP_BYTES].copy_from_slice(&stamp.to_be_bytes());
            seal(batch);
        }
        if let Some(patch) = &self.prepared.patch {
            let producer = &mut self.prepared.producer;
            patch.set(batch, *producer);
            producer.base_sequence = next_sequence(producer.base_sequence, template.records);
        }
        self.sent += 1;
        self.prepared.wire.send(&template.frame)
    }

    fn work(&mut self, plan: &Plan, meter: &Meter) -> anyhow::Result<Measurements> {
        let mut latency = histogram()?;
        let mut in_flight: VecDeque<Instant> = VecDeque::new();
        let mut completed = 0u64;
        let mut due = plan.start + self.pace.map_or(Duration::ZERO, |pace| pace.phase);
        loop {
            self.send_what_is_due(plan, &mut due, &mut in_flight)?;
            if in_flight.is_empty() && plan.is_over(due.max(Instant::now())) {
                return Ok(Measurements { latency, end_to_end: None });
            }
            // If no more requests are due, block in the read, up to the socket timeout.
            let more_is_due = self.pace.is_some() && !plan.is_over(due);
            let wait = due.saturating_duration_since(Instant::now());
            if more_is_due && !self.prepared.wire.wait_readable(wait)? {
                continue;
            }
            self.prepared.responses.fill(&mut self.prepared.wire)?;
            let now = Instant::now();
            while !in_flight.is_empty() && self.prepared.responses.next(completed as i32)?.is_some() {
                completed += 1;
                self.arrivals.acknowledged.fetch_add(1, Ordering::SeqCst);
                let Some(was_due) = in_flight.pop_front() else { break };
                let template = &self.prepared.template;
                if meter.count(u64::from(template.records), template.batch_bytes as u64) {
                    latency.saturating_record((now - was_due).as_nanos() as u64);
                }
            }
        }
    }

    /// With a schedule, sends every request that is due. Without one, sends the next request if none is in flight.
    fn send_what_is_due(
        &mut self,
        plan: &Plan,
        due: &mut Instant,
        in_flight: &mut VecDeque<Instant>,
    ) -> anyhow::Result<()> {
        let now = Instant::now();
        let Some(pace) = self.pace else {
            if in_flight.is_empty() && !plan.is_over(now) {
                self.send(now)?;
                in_flight.push_back(now);
            }
            return Ok(());
        };
        while *due <= now && !plan.is_over(*due) {
            self.send(*due)?;
            in_flight.push_back(*due);
            *due += pace.interval;
        }
        Ok(())
    }
}

impl Worker for Sender {
    fn run(&mut self, plan: &Plan, meter: &Meter) -> anyhow::Result<Measurements> {
        // The default timer slack may delay a wakeup by 50 µs.
        let _ = nix::sys::prctl::set_timerslack(1);
        let taken = self.work(plan, meter);
        self.arrivals.writers.fetch_sub(1, Ordering::SeqCst);
        taken
    }
}

/// One connection that waits at the log end for stamped batches.
struct Tail {
    wire: Wire,
    fetch: FetchTemplate,
    next: i64,
    arrivals: Arc<Arrivals>,
    origin: Instant,
}

impl Tail {
    fn prepare(
        target: &PartitionLeader,
        arrivals: Arc<Arrivals>,
        origin: Instant,
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let mut wire = target.connect(timeout)?;
        let next = offset_at(&mut wire, target, LATEST, UNCOMMITTED)?;
        let limits =
            Limits { max_bytes: 1 << 20, min_bytes: 1, max_wait_ms: 100, isolation_level: UNCOMMITTED };
        let fetch = FetchTemplate::new(&wire, target, &limits)?;
        Ok(Self { wire, fetch, next, arrivals, origin })
    }
}

impl Worker for Tail {
    fn run(&mut self, plan: &Plan, meter: &Meter) -> anyhow::Result<Measurements> {
        let mut end_to_end = histogram()?;
        let batch_bytes = self.arrivals.batch_bytes.load(Ordering::SeqCst) as usize;
        let stamp_at = self.arrivals.stamp_at.load(Ordering::SeqCst) as usize;
        let mut arrived = 0u64;
        loop {
            let all_sent = self.arrivals.writers.load(Ordering::SeqCst) == 0;
            if all_sent && arrived >= self.arrivals.acknowledged.load(Ordering::SeqCst) {
                return Ok(Measurements { latency: histogram()?, end_to_end: Some(end_to_end) });
            }
            let stamps = self.fetch.fetch(&mut self.wire, self.next, |records| {
                stamps(records, batch_bytes, stamp_at, &mut self.next)
            })?;
            let now = self.origin.elapsed().as_nanos() as u64;
            arrived += stamps.len() as u64;
            if meter.is_counting() {
                for stamp in stamps {
                    end_to_end.saturating_record(now.saturating_sub(stamp).max(1));
                }
            }
            let late = plan.deadline.is_some_and(|deadline| deadline.elapsed() > ARRIVAL_TIMEOUT);
            anyhow::ensure!(!late, "timed out waiting for acknowledged records to reach the consumer");
        }
    }
}

/// Extracts the send times of this benchmark's batches, which are recognized by their size, and advances `next`.
fn stamps(
    mut records: &[u8],
    batch_bytes: usize,
    stamp_at: usize,
    next: &mut i64,
) -> anyhow::Result<Vec<u64>> {
    let mut stamps = Vec::new();
    while records.len() >= BATCH_HEADER_SIZE {
        let header = BatchHeader::parse(records)?;
        let Some((batch, rest)) = records.split_at_checked(header.size()) else { break };
        if batch.len() == batch_bytes {
            let stamp = batch.get(stamp_at..).and_then(|rest| rest.first_chunk::<STAMP_BYTES>());
            stamps.push(u64::from_be_bytes(*stamp.context("a batch is too short to contain its send time")?));
        }
        *next = header.next_offset().0;
        records = rest;
    }
    Ok(stamps)
}
