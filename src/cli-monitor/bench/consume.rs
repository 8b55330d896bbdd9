//! `klamm bench consume`: fetches as fast as possible, and reads only the batch headers to find the next offset.

use std::time::{Duration, Instant};

use anyhow::Context;
use bytes::{Bytes, BytesMut};
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::output::Output;
use klamm_client::{Address, BrokerError};
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::{Records, frame};
use klamm_record::{BATCH_HEADER_SIZE, BatchHeader, BatchRef};
use klamm_types::ByteSize;

use super::CommonArgs;
use super::report::{Report, histogram};
use super::run::{Measurements, Meter, Plan, Worker, drive};
use super::setup::{COMMITTED, EARLIEST, LATEST, PartitionLeader, UNCOMMITTED, offset_at, targets};
use super::template::set_correlation_id;
use super::wire::{Wire, decode, encode};

/// The last Fetch version that uses topic names instead of topic ids.
const FETCH_VERSION_MAX: i16 = 12;
/// A placeholder fetch offset, used to locate the field in the encoded request.
const OFFSET_MARK: i64 = 0x0123_4567_89ab_cdef;

/// Measure fetch throughput.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm bench consume events -d data
  klamm bench consume events --repeat --duration 10s --warm-up 5s --pid \"$(pgrep -n klamm)\"
  klamm bench consume events -c 4 --max-bytes 4MiB --verify --json
  klamm bench consume events --committed --repeat")]
pub struct Args {
    #[command(flatten)]
    pub(super) shared: CommonArgs,

    /// Stop after at least this many records over all connections; whole responses are counted
    #[arg(short = 'n', long, value_name = "N", conflicts_with_all = ["duration", "warm_up"])]
    records: Option<u64>,

    /// At the end of the log, start over until the duration has elapsed
    #[arg(long)]
    repeat: bool,

    /// Maximum bytes to fetch from a partition per request
    #[arg(long, value_name = "SIZE", default_value = "1MiB")]
    max_bytes: ByteSize,

    /// Minimum bytes that the broker accumulates before it responds
    #[arg(long, value_name = "SIZE", default_value = "1")]
    min_bytes: ByteSize,

    /// Maximum time that the broker waits for --min-bytes
    #[arg(long, value_name = "DURATION", default_value = "500ms", value_parser = parse_duration)]
    max_wait: Duration,

    /// Check the CRC of every batch
    #[arg(long)]
    verify: bool,

    /// Fetch with isolation level read_committed: up to the last stable offset, with the list of aborted transactions.
    /// Aborted records are transferred and counted too, because it is the consumer that filters them out
    #[arg(long)]
    committed: bool,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Report> {
    let targets = targets(&args.shared.connection(), &args.shared.topics, output)?;
    let connections = args.shared.connections;
    let limits = Limits {
        max_bytes: i32::try_from(args.max_bytes.0).context("--max-bytes is at most 2147483647")?,
        min_bytes: i32::try_from(args.min_bytes.0).context("--min-bytes is at most 2147483647")?,
        max_wait_ms: i32::try_from(args.max_wait.as_millis()).unwrap_or(i32::MAX),
        isolation_level: if args.committed { COMMITTED } else { UNCOMMITTED },
    };
    let mut workers: Vec<Box<dyn Worker>> = Vec::new();
    for index in 0..connections {
        // With more connections than partitions, several connections read the same partition.
        let own: Vec<&PartitionLeader> = if targets.len() > connections {
            targets.iter().skip(index).step_by(connections).collect()
        } else {
            vec![&targets[index % targets.len()]]
        };
        let mut reader = Reader {
            wires: Vec::new(),
            sources: Vec::new(),
            verify: args.verify,
            repeat: args.repeat,
            records_max: args.records.unwrap_or(u64::MAX),
        };
        for target in own {
            reader.add(target, &limits, args.shared.timeout)?;
        }
        workers.push(Box::new(reader));
    }
    let duration = match (args.shared.duration, args.repeat) {
        (None, true) if args.records.is_none() => Some(super::DURATION_DEFAULT),
        (duration, _) => duration,
    };
    drive("consume", &args.shared, duration, workers, output)
}

#[derive(Debug, Clone, Copy)]
pub struct Limits {
    pub max_bytes: i32,
    pub min_bytes: i32,
    pub max_wait_ms: i32,
    /// [`UNCOMMITTED`] or [`COMMITTED`].
    pub isolation_level: i8,
}

/// A pre-encoded Fetch request for one partition.
#[derive(Debug)]
pub struct FetchTemplate {
    frame: Vec<u8>,
    offset_at: usize,
    version: i16,
    about: String,
    next_correlation_id: i32,
    /// Reused for every response, because allocating would cost more than reading.
    buffer: BytesMut,
}

impl FetchTemplate {
    /// Encodes the request in the highest version that both sides support.
    pub fn new(wire: &Wire, target: &PartitionLeader, limits: &Limits) -> anyhow::Result<Self> {
        let version = wire.version::<FetchRequest>(FETCH_VERSION_MAX)?;
        let request = FetchRequest {
            max_wait_ms: limits.max_wait_ms,
            min_bytes: limits.min_bytes,
            max_bytes: limits.max_bytes,
            isolation_level: limits.isolation_level,
            topics: vec![FetchTopic {
                topic: target.topic.as_str().into(),
                partitions: vec![FetchPartition {
                    partition: target.partition,
                    fetch_offset: OFFSET_MARK,
                    partition_max_bytes: limits.max_bytes,
                    ..Default::default()
                }],
                ..Default::default()
            }],
            ..Default::default()
        };
        let frame = frame::join(&encode(&request, version, 0)?)
            .context("the fetch request cannot be encoded as one buffer")?;
        let frame = frame.to_vec();
        let mark = OFFSET_MARK.to_be_bytes();
        let offset_at =
            frame.windows(8).position(|window| window == mark).context("no offset in the request")?;
        let about = format!("{}-{}", target.topic, target.partition);
        Ok(Self { frame, offset_at, version, about, next_correlation_id: 0, buffer: BytesMut::new() })
    }

    /// Fetches from `offset` and passes the records to `inspect`.
    pub fn fetch<T>(
        &mut self,
        wire: &mut Wire,
        offset: i64,
        inspect: impl FnOnce(&[u8]) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let id = self.next_correlation_id;
        self.next_correlation_id = id.wrapping_add(1);
        set_correlation_id(&mut self.frame, id);
        self.frame[self.offset_at..self.offset_at + 8].copy_from_slice(&offset.to_be_bytes());
        wire.send(&self.frame)?;
        let size = wire.read_frame(&mut self.buffer)?;
        let whole = std::mem::take(&mut self.buffer).freeze();
        let found = self.read_response(whole.slice(..size), id, inspect);
        // No other reference remains, so the buffer can be reclaimed.
        self.buffer = whole.try_into_mut().unwrap_or_default();
        found
    }

    fn read_response<T>(
        &self,
        response: Bytes,
        id: i32,
        inspect: impl FnOnce(&[u8]) -> anyhow::Result<T>,
    ) -> anyhow::Result<T> {
        let response = decode::<FetchRequest>(response, self.version, id)?;
        BrokerError::check(response.error_code, || self.about.clone(), None)?;
        let partition = response.responses.first().and_then(|topic| topic.partitions.first());
        let partition = partition.context("empty Fetch response")?;
        BrokerError::check(partition.error_code, || self.about.clone(), None)?;
        match &partition.records {
            Some(Records::Inline(records)) => inspect(records),
            _ => inspect(&[]),
        }
    }
}

/// One partition that a worker reads.
struct Source {
    wire: usize,
    fetch: FetchTemplate,
    begin: i64,
    end: i64,
    next: i64,
}

/// Reads its partitions in turn, over one connection per leader.
struct Reader {
    wires: Vec<(Address, Wire)>,
    sources: Vec<Source>,
    verify: bool,
    repeat: bool,
    /// The limit for all workers together.
    records_max: u64,
}

impl Reader {
    fn add(&mut self, target: &PartitionLeader, limits: &Limits, timeout: Duration) -> anyhow::Result<()> {
        let index = match self.wires.iter().position(|(address, _)| *address == target.address) {
            Some(index) => index,
            None => {
                self.wires.push((target.address.clone(), target.connect(timeout)?));
                self.wires.len() - 1
            }
        };
        let wire = &mut self.wires[index].1;
        let begin = offset_at(wire, target, EARLIEST, limits.isolation_level)?;
        let end = offset_at(wire, target, LATEST, limits.isolation_level)?;
        let fetch = FetchTemplate::new(wire, target, limits)?;
        if begin < end {
            self.sources.push(Source { wire: index, fetch, begin, end, next: begin });
        }
        Ok(())
    }
}

impl Worker for Reader {
    fn run(&mut self, plan: &Plan, meter: &Meter) -> anyhow::Result<Measurements> {
        let mut latency = histogram()?;
        let mut turn = 0;
        while !self.sources.is_empty() {
            let sent_at = Instant::now();
            if plan.is_over(sent_at) || meter.records() >= self.records_max {
                break;
            }
            turn = (turn + 1) % self.sources.len();
            let source = &mut self.sources[turn];
            let wire = &mut self.wires[source.wire].1;
            let verify = self.verify;
            let totals = source.fetch.fetch(wire, source.next, |records| scan_batches(records, verify))?;
            if meter.count(totals.records, totals.bytes) {
                latency.saturating_record(sent_at.elapsed().as_nanos() as u64);
            }
            source.next = totals.next_offset.unwrap_or(source.next);
            if source.next >= source.end {
                if self.repeat {
                    source.next = source.begin;
                } else {
                    self.sources.swap_remove(turn);
                }
            }
        }
        Ok(Measurements { latency, end_to_end: None })
    }
}

#[derive(Debug, Default, PartialEq, Eq)]
struct FetchTotals {
    records: u64,
    bytes: u64,
    next_offset: Option<i64>,
}

/// Counts the complete batches of a response. The broker may truncate the last one.
fn scan_batches(mut records: &[u8], verify: bool) -> anyhow::Result<FetchTotals> {
    let mut totals = FetchTotals::default();
    while records.len() >= BATCH_HEADER_SIZE {
        let header = BatchHeader::parse(records)?;
        let Some((batch, rest)) = records.split_at_checked(header.size()) else { break };
        if verify {
            BatchRef { header, bytes: batch }.check_crc()?;
        }
        totals.records += u64::try_from(header.record_count).unwrap_or(0);
        totals.bytes += batch.len() as u64;
        totals.next_offset = Some(header.next_offset().0);
        records = rest;
    }
    Ok(totals)
}
