//! `klamm bench transactions`: each connection runs single-batch transactions one after another.
//!
//! ```text
//! transaction.version 2   Produce, which adds its partition ─ EndTxn, which returns the next epoch
//! earlier                 AddPartitionsToTxn ─ Produce ─ EndTxn
//! ```

use std::time::{Duration, Instant};

use anyhow::Context;
use klamm_cli_base::output::Output;
use klamm_client::transaction_versions::{ADD_PARTITIONS_MAX, END_EXPLICIT_MAX, FEATURE, IMPLICIT_FROM};
use klamm_client::{Address, BrokerError};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic,
};
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_record::Codec;
use klamm_types::{ByteSize, ProducerEpoch, ProducerId};

use super::produce::{BatchSpec, Prepared, producer_state};
use super::report::{Report, histogram};
use super::run::{Measurements, Meter, Plan, Worker, drive};
use super::setup::{PartitionLeader, RETRY_PAUSE, targets};
use super::template::{next_sequence, set_correlation_id};
use super::wire::{Wire, pause};
use super::{CommonArgs, at_least_one};

/// The last FindCoordinator version with a single key.
const FIND_ONE_MAX: i16 = 3;
const TRANSACTION_KEY_TYPE: i8 = 1;
/// The backoff after CONCURRENT_TRANSACTIONS.
const RETRY_BACKOFF: Duration = Duration::from_millis(1);

/// Measure transactions: each connection runs them one after another.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Each transaction is one batch, acknowledged by all in-sync replicas, and its commit. Each connection has its own \
partition and its own transactional id, which begins with 'klamm-bench-'. Records and bytes of aborted transactions are \
counted too.

Examples:
  klamm bench transactions events -d data
  klamm bench transactions events -c 16 --pid \"$(pgrep -n klamm)\"
  klamm bench transactions events --batch 1000 --abort-every 3 -n 3000")]
pub struct Args {
    #[command(flatten)]
    pub(super) shared: CommonArgs,

    /// Stop after this many transactions on each connection
    #[arg(short = 'n', long, value_name = "N", conflicts_with_all = ["duration", "warm_up"])]
    transactions: Option<u64>,

    /// Records per transaction
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = at_least_one)]
    batch: usize,

    /// Size of each record's value
    #[arg(short = 's', long, value_name = "SIZE", default_value = "100")]
    record_size: ByteSize,

    /// Abort every Nth transaction instead of committing it
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    abort_every: Option<usize>,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Report> {
    let targets = targets(&args.shared.connection(), &args.shared.topics, output)?;
    let workers = (0..args.shared.connections)
        .map(|index| {
            let target = &targets[index % targets.len()];
            let id = format!("klamm-bench-{}-{index}", target.topic);
            Ok(Box::new(Transactor::prepare(args, target, id)?) as Box<dyn Worker>)
        })
        .collect::<anyhow::Result<Vec<_>>>()?;
    let duration = match (args.shared.duration, args.transactions) {
        (None, None) => Some(super::DURATION_DEFAULT),
        (duration, _) => duration,
    };
    drive("transactions", &args.shared, duration, workers, output)
}

struct Transactor {
    id: String,
    target: PartitionLeader,
    prepared: Prepared,
    /// The connection to the transaction coordinator, if that is not the partition leader.
    coordinator: Option<Wire>,
    /// Whether Produce adds partitions to the transaction implicitly.
    is_implicit: bool,
    quota: Option<u64>,
    abort_every: Option<u64>,
}

impl Transactor {
    fn prepare(args: &Args, target: &PartitionLeader, id: String) -> anyhow::Result<Self> {
        let timeout = args.shared.timeout;
        let mut leader = target.connect(timeout)?;
        let address = coordinator_of(&id, &mut leader, timeout)?;
        let mut coordinator = if address == target.address {
            None
        } else {
            Some(Wire::connect(&address, &target.options, timeout)?)
        };
        let producer = producer_state(coordinator.as_mut().unwrap_or(&mut leader), Some(&id), timeout)?;
        let spec = BatchSpec {
            records: args.batch,
            key_bytes: 0,
            value_bytes: usize::try_from(args.record_size.0)?,
            codec: Codec::None,
            acks: -1,
            idempotent: true,
        };
        let is_implicit = adds_implicitly(&mut leader)?;
        let prepared = Prepared::by(producer, Some(&id), &spec, target, leader)?;
        let abort_every = args.abort_every.map(|every| every as u64);
        let target = target.clone();
        Ok(Self { id, target, prepared, coordinator, is_implicit, quota: args.transactions, abort_every })
    }

    fn add_partition(&mut self) -> anyhow::Result<()> {
        let producer = self.prepared.producer;
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: self.id.as_str().into(),
            v3_and_below_producer_id: producer.id.0,
            v3_and_below_producer_epoch: producer.epoch.0,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: self.target.topic.as_str().into(),
                partitions: vec![self.target.partition],
                ..Default::default()
            }],
            ..Default::default()
        };
        let wire = self.coordinator.as_mut().unwrap_or(&mut self.prepared.wire);
        let version = wire.version::<AddPartitionsToTxnRequest>(ADD_PARTITIONS_MAX)?;
        retry_concurrent_transactions(|| {
            let response = wire.call_version(&request, version)?;
            let topic = response.results_by_topic_v3_and_below.first();
            let partition = topic.and_then(|topic| topic.results_by_partition.first());
            let partition = partition.context("empty AddPartitionsToTxn response")?;
            Ok(BrokerError::check(partition.partition_error_code, || self.id.clone(), None)?)
        })
    }

    fn produce(&mut self, correlation_id: &mut i32) -> anyhow::Result<()> {
        let Prepared { wire, template, producer, patch, responses } = &mut self.prepared;
        if let Some(patch) = patch {
            patch.set(&mut template.frame[template.batch_at..][..template.batch_bytes], *producer);
        }
        producer.base_sequence = next_sequence(producer.base_sequence, template.records);
        retry_concurrent_transactions(|| {
            *correlation_id = correlation_id.wrapping_add(1);
            set_correlation_id(&mut template.frame, *correlation_id);
            wire.send(&template.frame)?;
            responses.wait(wire, *correlation_id)
        })
    }

    /// Commits or aborts. A new producer epoch restarts the sequence at 0.
    fn end(&mut self, committed: bool) -> anyhow::Result<()> {
        let producer = &mut self.prepared.producer;
        let request = EndTxnRequest {
            transactional_id: self.id.as_str().into(),
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            committed,
            ..Default::default()
        };
        let wire = self.coordinator.as_mut().unwrap_or(&mut self.prepared.wire);
        let version =
            wire.version::<EndTxnRequest>(if self.is_implicit { i16::MAX } else { END_EXPLICIT_MAX })?;
        let response = wire.call_version(&request, version)?;
        BrokerError::check(response.error_code, || self.id.clone(), None)?;
        if response.producer_id >= 0 {
            producer.id = ProducerId(response.producer_id);
            producer.epoch = ProducerEpoch(response.producer_epoch);
            producer.base_sequence = 0;
        }
        Ok(())
    }
}

impl Worker for Transactor {
    fn run(&mut self, plan: &Plan, meter: &Meter) -> anyhow::Result<Measurements> {
        let mut latency = histogram()?;
        let mut correlation_id = 0;
        let mut ended = 0;
        loop {
            let begun_at = Instant::now();
            if plan.is_over(begun_at) || self.quota.is_some_and(|quota| ended >= quota) {
                return Ok(Measurements { latency, end_to_end: None });
            }
            if !self.is_implicit {
                self.add_partition()?;
            }
            self.produce(&mut correlation_id)?;
            ended += 1;
            self.end(self.abort_every.is_none_or(|every| ended % every != 0))?;
            let template = &self.prepared.template;
            if meter.count(u64::from(template.records), template.batch_bytes as u64) {
                latency.saturating_record(begun_at.elapsed().as_nanos() as u64);
            }
        }
    }
}

/// Retries while the coordinator is still completing the previous transaction.
fn retry_concurrent_transactions(mut send: impl FnMut() -> anyhow::Result<()>) -> anyhow::Result<()> {
    loop {
        let result = send();
        let rejection = result.as_ref().err().and_then(|error| error.downcast_ref::<BrokerError>());
        if rejection.is_none_or(|rejection| rejection.code != ErrorCode::ConcurrentTransactions) {
            return result;
        }
        pause(RETRY_BACKOFF);
    }
}

/// Finds the transaction coordinator. Retries, because a cluster's first lookup must wait for `__transaction_state` to
/// be created.
fn coordinator_of(id: &str, wire: &mut Wire, timeout: Duration) -> anyhow::Result<Address> {
    let begun = Instant::now();
    let request =
        FindCoordinatorRequest { key: id.into(), key_type: TRANSACTION_KEY_TYPE, ..Default::default() };
    let version = wire.version::<FindCoordinatorRequest>(FIND_ONE_MAX)?;
    loop {
        let response = wire.call_version(&request, version)?;
        if ErrorCode::from_wire(response.error_code).is_retriable() && begun.elapsed() < timeout {
            pause(RETRY_PAUSE);
            continue;
        }
        BrokerError::check(response.error_code, || id.to_owned(), response.error_message.as_deref())?;
        return Address::from_metadata(&response.host, response.port)
            .context("the coordinator has no address");
    }
}

fn adds_implicitly(wire: &mut Wire) -> anyhow::Result<bool> {
    let response = wire.call(&ApiVersionsRequest {
        client_software_name: "klamm".into(),
        client_software_version: env!("CARGO_PKG_VERSION").into(),
        ..Default::default()
    })?;
    let mut features = response.finalized_features.iter();
    Ok(features.any(|feature| &*feature.name == FEATURE && feature.max_version_level >= IMPLICIT_FROM))
}
