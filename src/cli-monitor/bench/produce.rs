//! `klamm bench produce`: sends the same batch repeatedly, with `--depth` requests in flight on each connection.

use std::time::{Duration, Instant};

use anyhow::{Context, bail};
use bytes::Bytes;
use klamm_cli_base::output::Output;
use klamm_client::BrokerError;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use klamm_protocol::{EncodedPiece, ErrorCode, Records};
use klamm_record::{BatchBuilder, Codec, Compression, ProducerState};
use klamm_types::{ByteSize, Clock, ProducerEpoch, ProducerId, SystemClock};

use super::report::{Report, histogram};
use super::run::{Measurements, Meter, Plan, Worker, drive};
use super::setup::{PartitionLeader, RETRY_PAUSE, targets};
use super::template::{ProducerPatch, Template, next_sequence, set_correlation_id};
use super::wire::{Wire, decode, encode, frame_size, pause};
use super::{CommonArgs, at_least_one};

/// The last Produce version that uses topic names instead of topic ids.
const PRODUCE_VERSION_MAX: i16 = 12;
/// Limits how long a transaction stays open after an interrupted benchmark.
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
/// The first flexible version of Produce.
const PRODUCE_FLEXIBLE_FROM: i16 = 9;

/// Measure produce throughput.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm bench produce events --records 100000 -d data
  klamm bench produce events --batch 128 --record-size 100 --depth 8
  klamm bench produce events --batch 900 --record-size 1kB -c 4 --pid \"$(pgrep -n klamm)\"
  klamm bench produce events --batch 1 --depth 8 --idempotent -n 1000000 --json")]
pub struct Args {
    #[command(flatten)]
    pub(super) shared: CommonArgs,

    /// Stop after this many records over all connections, rounded up to whole batches
    #[arg(short = 'n', long, value_name = "N", conflicts_with_all = ["duration", "warm_up"])]
    records: Option<u64>,

    /// Records per batch; each request carries one batch
    #[arg(long, value_name = "N", default_value_t = 128, value_parser = at_least_one)]
    batch: usize,

    /// Size of each record's value
    #[arg(short = 's', long, value_name = "SIZE", default_value = "100")]
    record_size: ByteSize,

    /// Size of each record's key; 0 means no key
    #[arg(long, value_name = "SIZE", default_value = "0")]
    key_size: ByteSize,

    /// Requests in flight on each connection
    #[arg(long, value_name = "N", default_value_t = 8, value_parser = at_least_one)]
    depth: usize,

    /// Compression: none, gzip, snappy, lz4 or zstd; the batch is compressed once, before the run
    #[arg(short = 'z', long, value_name = "CODEC", default_value = "none", value_parser = parse_codec)]
    compression: Codec,

    /// Acknowledgments: 0 (none), 1 (the leader) or all (all in-sync replicas)
    #[arg(short, long, value_name = "0|1|all", default_value = "all", value_parser = parse_acks)]
    acks: i16,

    /// Send as an idempotent producer, so that the broker checks each batch's sequence number
    #[arg(long)]
    idempotent: bool,
}

pub(super) fn parse_acks(text: &str) -> Result<i16, String> {
    match text {
        "0" => Ok(0),
        "1" => Ok(1),
        "all" | "-1" => Ok(-1),
        _ => Err("0, 1 or all is expected".to_owned()),
    }
}

fn parse_codec(text: &str) -> Result<Codec, String> {
    Codec::from_name(text).ok_or_else(|| "none, gzip, snappy, lz4 or zstd is expected".to_owned())
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Report> {
    let targets = targets(&args.shared.connection(), &args.shared.topics, output)?;
    let connections = args.shared.connections;
    let mut workers: Vec<Box<dyn Worker>> = Vec::new();
    for index in 0..connections {
        let target = &targets[index % targets.len()];
        let quota = args.records.map(|records| {
            // The first workers take the remainder.
            let requests = records.div_ceil(args.batch as u64);
            requests / connections as u64 + u64::from((index as u64) < requests % connections as u64)
        });
        workers.push(Box::new(Writer::prepare(args, target, quota)?));
    }
    let duration = match (args.shared.duration, args.records) {
        (None, None) => Some(super::DURATION_DEFAULT),
        (duration, _) => duration,
    };
    drive("produce", &args.shared, duration, workers, output)
}

#[derive(Debug, Clone, Copy)]
pub struct BatchSpec {
    pub records: usize,
    /// 0 means no key.
    pub key_bytes: usize,
    pub value_bytes: usize,
    pub codec: Codec,
    /// 0, 1 or -1.
    pub acks: i16,
    pub idempotent: bool,
}

/// A connection and its pre-encoded Produce request for one partition.
#[derive(Debug)]
pub struct Prepared {
    pub wire: Wire,
    pub template: Template,
    /// The producer id, epoch and sequence of the next batch.
    pub producer: ProducerState,
    /// Present for an idempotent producer.
    pub patch: Option<ProducerPatch>,
    pub responses: ResponseReader,
}

impl Prepared {
    /// Connects to the partition leader and encodes the batch.
    pub fn new(spec: &BatchSpec, target: &PartitionLeader, timeout: Duration) -> anyhow::Result<Self> {
        let mut wire = target.connect(timeout)?;
        let producer =
            if spec.idempotent { producer_state(&mut wire, None, timeout)? } else { ProducerState::NONE };
        Self::by(producer, None, spec, target, wire)
    }

    /// Encodes the batch for an initialized producer, which may be transactional.
    pub fn by(
        producer: ProducerState,
        transactional_id: Option<&str>,
        spec: &BatchSpec,
        target: &PartitionLeader,
        wire: Wire,
    ) -> anyhow::Result<Self> {
        let version = wire.version::<ProduceRequest>(PRODUCE_VERSION_MAX)?;
        let batch = batch(spec, producer)?;
        let mut request = request(spec, target, batch.len());
        request.transactional_id = transactional_id.map(Into::into);
        let template = around(&encode(&request, version, 0)?, &batch, spec.records)?;
        let patch = spec.idempotent.then(|| template.producer_patch());
        Ok(Self { wire, template, producer, patch, responses: ResponseReader::new(version, target) })
    }
}

/// Sends InitProducerId. Retries, because a broker that has just started may not be ready.
pub fn producer_state(
    wire: &mut Wire,
    transactional_id: Option<&str>,
    timeout: Duration,
) -> anyhow::Result<ProducerState> {
    let begun = Instant::now();
    let transaction_timeout_ms = transactional_id.map_or(i32::MAX, |_| TRANSACTION_TIMEOUT_MS);
    loop {
        let response = wire.call(&InitProducerIdRequest {
            transactional_id: transactional_id.map(Into::into),
            transaction_timeout_ms,
            ..Default::default()
        })?;
        if ErrorCode::from_wire(response.error_code).is_retriable() && begun.elapsed() < timeout {
            pause(RETRY_PAUSE);
            continue;
        }
        BrokerError::check(response.error_code, || "InitProducerId".to_owned(), None)?;
        return Ok(ProducerState {
            id: ProducerId(response.producer_id),
            epoch: ProducerEpoch(response.producer_epoch),
            base_sequence: 0,
            is_transactional: transactional_id.is_some(),
        });
    }
}

/// A batch of random letters, which compresses roughly like text.
fn batch(spec: &BatchSpec, producer: ProducerState) -> anyhow::Result<Bytes> {
    let mut random = fastrand::Rng::with_seed(0);
    let mut text = |length: usize| -> Vec<u8> { (0..length).map(|_| random.u8(b'a'..=b'z')).collect() };
    let now_ms = SystemClock::new().now_ms();
    let mut builder = BatchBuilder::new(Compression::new(spec.codec)).by(producer);
    for _ in 0..spec.records {
        let key = (spec.key_bytes > 0).then(|| text(spec.key_bytes));
        let value = text(spec.value_bytes);
        builder.append(now_ms, key.as_deref(), Some(&value), []);
    }
    Ok(builder.build()?)
}

fn request(spec: &BatchSpec, target: &PartitionLeader, batch_bytes: usize) -> ProduceRequest {
    ProduceRequest {
        acks: spec.acks,
        timeout_ms: 30_000,
        topic_data: vec![TopicProduceData {
            name: target.topic.as_str().into(),
            partition_data: vec![PartitionProduceData {
                index: target.partition,
                records: Some(Records::Outside { len: batch_bytes }),
                ..Default::default()
            }],
            ..Default::default()
        }],
        ..Default::default()
    }
}

/// Builds the template by inserting `batch` into the single gap of the encoded request.
fn around(pieces: &[EncodedPiece], batch: &[u8], records: usize) -> anyhow::Result<Template> {
    let mut before = Vec::new();
    let mut after = Vec::new();
    let mut gap = false;
    for piece in pieces {
        match piece {
            EncodedPiece::Gap { len } if *len == batch.len() && !gap => gap = true,
            EncodedPiece::Gap { .. } => bail!("the encoded request has a gap that does not match its batch"),
            EncodedPiece::Bytes(bytes) if gap => after.push(bytes.clone()),
            EncodedPiece::Bytes(bytes) => before.push(bytes.clone()),
        }
    }
    Ok(Template::new(&before, batch, &after, u32::try_from(records).context("too many records in a batch")?))
}

/// Reads single-partition Produce responses. A successful one is recognized from fixed positions, without decoding it.
#[derive(Debug)]
pub struct ResponseReader {
    version: i16,
    about: String,
    error_at: usize,
    buffer: Vec<u8>,
    filled: usize,
    taken: usize,
}

impl ResponseReader {
    fn new(version: i16, target: &PartitionLeader) -> Self {
        let name = target.topic.len();
        // correlation id, [tags], topics, name, partitions, index, error code
        let error_at = if version >= PRODUCE_FLEXIBLE_FROM {
            4 + 1 + 1 + (if name + 1 < 128 { 1 } else { 2 }) + name + 1 + 4
        } else {
            4 + 4 + 2 + name + 4 + 4
        };
        let about = format!("{}-{}", target.topic, target.partition);
        Self { version, about, error_at, buffer: vec![0; 64 << 10], filled: 0, taken: 0 }
    }

    /// Reads the available bytes, blocking for at least one.
    pub fn fill(&mut self, wire: &mut Wire) -> anyhow::Result<()> {
        self.buffer.copy_within(self.taken..self.filled, 0);
        self.filled -= self.taken;
        self.taken = 0;
        if self.filled == self.buffer.len() {
            self.buffer.resize(self.buffer.len() * 2, 0);
        }
        self.filled += wire.read_some(&mut self.buffer[self.filled..])?;
        Ok(())
    }

    /// Consumes the next response if it is complete. It must be a successful response to `correlation_id`.
    pub fn next(&mut self, correlation_id: i32) -> anyhow::Result<Option<()>> {
        let rest = &self.buffer[self.taken..self.filled];
        let Some((size, rest)) = rest.split_first_chunk::<4>() else { return Ok(None) };
        let Some(response) = rest.get(..frame_size(*size)?) else { return Ok(None) };
        self.taken += 4 + response.len();
        let id = response.first_chunk::<4>();
        let error = response.get(self.error_at..self.error_at + 2);
        if id == Some(&correlation_id.to_be_bytes()) && error == Some(&[0, 0]) {
            return Ok(Some(()));
        }
        self.decode_error(Bytes::copy_from_slice(response), correlation_id).map(|()| None)
    }

    /// Waits for a successful response to `correlation_id`, the only request in flight.
    pub fn wait(&mut self, wire: &mut Wire, correlation_id: i32) -> anyhow::Result<()> {
        while self.next(correlation_id)?.is_none() {
            self.fill(wire)?;
        }
        Ok(())
    }

    /// Decodes a response that failed the fast check, and returns its error.
    fn decode_error(&self, response: Bytes, correlation_id: i32) -> anyhow::Result<()> {
        let response = decode::<ProduceRequest>(response, self.version, correlation_id)?;
        let partition = response.responses.first().and_then(|topic| topic.partition_responses.first());
        let partition = partition.context("empty Produce response")?;
        let message = partition.error_message.as_deref();
        BrokerError::check(partition.error_code, || self.about.clone(), message)?;
        bail!("{}: unexpected Produce response layout with error code {}", self.about, ErrorCode::None.name())
    }
}

/// One connection that keeps `depth` requests in flight.
struct Writer {
    prepared: Prepared,
    acks: i16,
    depth: usize,
    quota: Option<u64>,
}

impl Writer {
    fn prepare(args: &Args, target: &PartitionLeader, quota: Option<u64>) -> anyhow::Result<Self> {
        let spec = BatchSpec {
            records: args.batch,
            key_bytes: usize::try_from(args.key_size.0)?,
            value_bytes: usize::try_from(args.record_size.0)?,
            codec: args.compression,
            acks: args.acks,
            idempotent: args.idempotent,
        };
        let prepared = Prepared::new(&spec, target, args.shared.timeout)?;
        Ok(Self { prepared, acks: args.acks, depth: args.depth, quota })
    }
}

/// `depth` contiguous copies of the frame, so that several requests can be sent in one write.
struct Ring {
    frames: Vec<u8>,
    sent_at: Vec<Instant>,
    /// Running totals. Their difference is the number of requests in flight.
    sent: u64,
    acknowledged: u64,
}

impl Worker for Writer {
    fn run(&mut self, plan: &Plan, meter: &Meter) -> anyhow::Result<Measurements> {
        let mut latency = histogram()?;
        let template = &self.prepared.template;
        let records = u64::from(template.records);
        let bytes = template.batch_bytes as u64;
        let mut ring = Ring {
            frames: template.frame.repeat(self.depth),
            sent_at: vec![plan.start; self.depth],
            sent: 0,
            acknowledged: 0,
        };
        loop {
            let now = Instant::now();
            if !plan.is_over(now) {
                self.fill(&mut ring, now)?;
            }
            if ring.sent == ring.acknowledged {
                return Ok(Measurements { latency, end_to_end: None });
            }
            if self.acks == 0 {
                while ring.acknowledged < ring.sent {
                    meter.count(records, bytes);
                    ring.acknowledged += 1;
                }
                continue;
            }
            self.prepared.responses.fill(&mut self.prepared.wire)?;
            let now = Instant::now();
            while ring.acknowledged < ring.sent
                && self.prepared.responses.next(ring.acknowledged as i32)?.is_some()
            {
                let slot = (ring.acknowledged % self.depth as u64) as usize;
                ring.acknowledged += 1;
                if meter.count(records, bytes) {
                    latency.saturating_record((now - ring.sent_at[slot]).as_nanos() as u64);
                }
            }
        }
    }
}

impl Writer {
    /// Sends until `depth` requests are in flight or the quota is reached, in as few writes as the ring allows.
    fn fill(&mut self, ring: &mut Ring, now: Instant) -> anyhow::Result<()> {
        let depth = self.depth as u64;
        let size = self.prepared.template.frame.len();
        loop {
            let in_flight = ring.sent - ring.acknowledged;
            let slot = ring.sent % depth;
            let left = self.quota.map_or(u64::MAX, |quota| quota - ring.sent);
            let run = (depth - in_flight).min(depth - slot).min(left);
            if run == 0 {
                return Ok(());
            }
            for index in slot..slot + run {
                let frame = &mut ring.frames[index as usize * size..][..size];
                set_correlation_id(frame, ring.sent as i32);
                let Prepared { template, producer, patch, .. } = &mut self.prepared;
                if let Some(patch) = patch {
                    patch.set(&mut frame[template.batch_at..][..template.batch_bytes], *producer);
                    producer.base_sequence = next_sequence(producer.base_sequence, template.records);
                }
                ring.sent_at[index as usize] = now;
                ring.sent += 1;
            }
            let bytes = slot as usize * size..(slot + run) as usize * size;
            self.prepared.wire.send(&ring.frames[bytes])?;
        }
    }
}
