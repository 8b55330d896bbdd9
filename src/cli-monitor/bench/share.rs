//! `klamm bench share`: consumes through a share group whose members accept every record. A member acknowledges whole
//! ranges with its next fetch, and decodes records only to read their send times.

use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{bail, ensure};
use klamm_cli_base::groups::delete_group;
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_client::{
    AcknowledgeType, AcquireMode, Acquired, BrokerError, ConsumerOptions, Group, ShareConsumer, ShareEvent,
};
use klamm_types::{ByteSize, TopicName, TopicPartition, random, suggest};
use tokio::sync::watch;

use super::latency::stamping_senders;
use super::report::{Report, histogram};
use super::run::{Measurements, Meter, Plan, Worker, drive};
use super::setup::{EARLIEST, LATEST, PartitionLeader, RETRY_PAUSE, UNCOMMITTED, offset_at, targets};
use super::wire::pause;
use super::{CommonArgs, DURATION_DEFAULT, at_least_one};

/// How long to wait for the members' assignments.
const JOIN_TIMEOUT: Duration = Duration::from_secs(60);
/// How long members wait for outstanding records.
const ARRIVAL_TIMEOUT: Duration = Duration::from_secs(30);
/// With `--rate`, the extra time allowed for the last records to arrive.
const LAST_ARRIVAL: Duration = Duration::from_millis(200);

/// Measure a share group: records per second, or the latency from produce to delivery.
#[derive(Debug, clap::Args)]
#[command(mut_arg("connections", |arg| arg.help("Number of members, each with its own thread")))]
#[command(after_help = "\
The members join a new share group before the measurement starts, and accept the records in the topics until they reach \
the end or --duration has elapsed. The group is deleted afterwards.

Examples:
  klamm bench share events -d data
  klamm bench produce jobs --records 10000000 && klamm bench share jobs -c 16
  klamm bench share jobs --max-records 1 --record-limit -t 5s
  klamm bench share jobs -c 4 --rate 1000 --warm-up 2s --json")]
pub struct Args {
    #[command(flatten)]
    pub(super) shared: CommonArgs,

    /// Maximum records per fetch
    #[arg(long, value_name = "N", default_value_t = 500, value_parser = at_least_one)]
    max_records: usize,

    /// Never acquire more than --max-records; without this, brokers deliver whole batches
    #[arg(long)]
    record_limit: bool,

    /// Start at the end of the log, produce this many records per second, and measure their delivery latency
    #[arg(long, value_name = "N", value_parser = at_least_one)]
    rate: Option<usize>,

    /// With --rate, the size of each record's value; at least 8 bytes
    #[arg(short = 's', long, value_name = "SIZE", default_value = "100", requires = "rate")]
    record_size: ByteSize,
}

/// Creates the group and its members, runs them, and deletes the group.
pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Report> {
    let targets = targets(&args.shared.connection(), &args.shared.topics, output)?;
    let (starts, backlog) = starts(args, &targets)?;
    let name = format!("klamm-bench-{}", random::id());
    let origin = Instant::now();
    let senders = match args.rate {
        Some(rate) => stamping_senders(&args.shared, &targets, rate, args.record_size, origin)?,
        None => Vec::new(),
    };
    let left = Arc::new(watch::Sender::new(if args.rate.is_some() { u64::MAX } else { backlog }));
    let members = (0..args.shared.connections).map(|_| Member::new(args, &name, &left, origin));
    let mut members = members.collect::<anyhow::Result<Vec<_>>>()?;
    let report = join(&mut members, &starts).and_then(|()| {
        let mut workers: Vec<Box<dyn Worker + '_>> = senders;
        workers.extend(members.iter_mut().map(|member| Box::new(member) as Box<dyn Worker + '_>));
        drive(
            "share",
            &args.shared,
            args.shared.duration.or(args.rate.map(|_| DURATION_DEFAULT)),
            workers,
            output,
        )
    });
    while let Some(Member { runtime, group, consumer, .. }) = members.pop() {
        runtime.block_on(consumer.close()).iter().for_each(|why| output.warn(why));
        if members.is_empty()
            && let Err(error) = runtime.block_on(delete_group(group.cluster(), &name))
        {
            output.warn(error);
        }
    }
    let report = report?;
    let seconds = report.seconds - args.rate.map_or(0.0, |_| LAST_ARRIVAL.as_secs_f64());
    Ok(Report { connections: args.shared.connections, seconds, ..report })
}

/// The group's start offsets, and the total backlog after them.
fn starts(args: &Args, targets: &[PartitionLeader]) -> anyhow::Result<(Vec<(TopicPartition, i64)>, u64)> {
    let mut starts = Vec::new();
    let mut backlog = 0;
    for target in targets {
        let mut wire = target.connect(args.shared.timeout)?;
        let end = offset_at(&mut wire, target, LATEST, UNCOMMITTED)?;
        let start =
            if args.rate.is_some() { end } else { offset_at(&mut wire, target, EARLIEST, UNCOMMITTED)? };
        starts.push((TopicPartition::new(TopicName::new(&target.topic)?, target.partition), start));
        backlog += end.abs_diff(start);
    }
    ensure!(
        backlog > 0 || args.rate.is_some(),
        "the topics are empty: fill them with {}, or use '--rate N'",
        suggest!("bench produce TOPIC")
    );
    Ok((starts, backlog))
}

/// Creates the group, and sends heartbeats until all members have an assignment of the same epoch.
fn join(members: &mut [Member<'_>], starts: &[(TopicPartition, i64)]) -> anyhow::Result<()> {
    let Member { runtime, group, .. } = &members[0];
    for (partition, code) in runtime.block_on(group.alter_share_offsets(starts, false))? {
        BrokerError::check(code.code(), || partition.to_string(), None)?;
    }
    let begun = Instant::now();
    loop {
        let epochs = members.iter_mut().map(|member| member.runtime.block_on(member.consumer.heartbeat()));
        let epochs = epochs.collect::<Result<Vec<_>, _>>()?;
        if epochs.iter().all(|epoch| epoch.is_some() && *epoch == epochs[0]) {
            return Ok(());
        }
        ensure!(
            begun.elapsed() < JOIN_TIMEOUT,
            "timed out waiting for the coordinator to assign partitions to all members"
        );
        pause(RETRY_PAUSE);
    }
}

/// A group member with its own connections.
struct Member<'a> {
    args: &'a Args,
    runtime: Runtime,
    group: Group,
    consumer: ShareConsumer,
    /// Offsets not yet delivered to any member. Other members are woken only when it reaches 0.
    left: Arc<watch::Sender<u64>>,
    origin: Instant,
}

impl<'a> Member<'a> {
    fn new(
        args: &'a Args,
        name: &str,
        left: &Arc<watch::Sender<u64>>,
        origin: Instant,
    ) -> anyhow::Result<Self> {
        let runtime = Runtime::new(0)?;
        let mut connection = args.shared.connection();
        // A cluster's first share group must wait for two internal topics to be created.
        connection.timeout.is_given = false;
        let group = Group::new(&runtime.block_on(connection.cluster(&mut Output::discard()))?, name);
        let mode = if args.record_limit { AcquireMode::RecordLimit } else { AcquireMode::BatchOptimized };
        let consumer = ShareConsumer::new(&group, &args.shared.topics, &ConsumerOptions::default(), mode);
        Ok(Self { args, runtime, group, consumer, left: Arc::clone(left), origin })
    }

    /// The next records; `None` once the run is over.
    fn fetch(&mut self, deadline: Option<Instant>) -> anyhow::Result<Option<Vec<Acquired>>> {
        loop {
            let mut left = self.left.subscribe();
            let before = *left.borrow();
            let timeout = deadline.map_or(ARRIVAL_TIMEOUT, |at| at.saturating_duration_since(Instant::now()));
            if before == 0 || timeout.is_zero() {
                return Ok(None);
            }
            let event = self.runtime.block_on(async {
                tokio::select! {
                    event = self.consumer.next(self.args.max_records) => Some(event),
                    _ = left.changed() => None,
                    () = self.group.cluster().clock().wait(timeout) => None,
                }
            });
            match event.transpose()? {
                Some(ShareEvent::Acquired(all)) => return Ok(Some(all)),
                Some(ShareEvent::Warning(why) | ShareEvent::Unconfirmed(why)) => bail!(why),
                None => ensure!(
                    deadline.is_some() || *left.borrow() < before,
                    "{before} offsets were not delivered"
                ),
            }
        }
    }
}

impl Worker for &mut Member<'_> {
    fn run(&mut self, plan: &Plan, meter: &Meter) -> anyhow::Result<Measurements> {
        let mut latency = histogram()?;
        let mut end_to_end = histogram()?;
        let is_stamped = self.args.rate.is_some();
        let deadline = plan.deadline.map(|at| if is_stamped { at + LAST_ARRIVAL } else { at });
        let mut requested_at = Instant::now();
        while let Some(all) = self.fetch(deadline)? {
            let now = Instant::now();
            let mut records = 0;
            for acquired in all.iter().filter(|_| is_stamped && meter.is_counting()) {
                let read = self.consumer.read(acquired, &mut |_, record, _, _| {
                    if let Some(stamp) = record.value.and_then(<[u8]>::first_chunk) {
                        let arrived = (now - self.origin).as_nanos() as u64;
                        end_to_end
                            .saturating_record(arrived.saturating_sub(u64::from_be_bytes(*stamp)).max(1));
                    }
                });
                read.map_err(|(_, error)| error)?;
            }
            for (span, _) in all.iter().flat_map(|acquired| &acquired.spans) {
                self.consumer.acknowledge(*span, AcknowledgeType::Accept);
                records += span.count();
            }
            // With --rate, the senders do the counting.
            if !is_stamped
                && meter.count(records, all.iter().map(|one| one.fetched.batches.len() as u64).sum())
            {
                latency.saturating_record((now - requested_at).as_nanos() as u64);
            }
            self.left.send_if_modified(|left| {
                *left = left.saturating_sub(records);
                *left == 0
            });
            requested_at = now;
        }
        Ok(Measurements { latency, end_to_end: Some(end_to_end) })
    }
}
