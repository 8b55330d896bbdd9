//! `transactions list`, `transactions describe` and `transactions producers`.

use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, in_one_line};
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::partitions::format_partitions;
use klamm_cli_base::selector::TopicSelector;
use klamm_client::admin::TransactionFilter;
use klamm_types::{BrokerId, Clock, SystemClock, duration_of_ms, print_duration, suggest};
use regex::Regex;

use super::requests::{ActiveProducer, TransactionDescription};
use super::source::with_source;

/// Kafka's transaction states.
const STATES: [&str; 8] = [
    "Empty",
    "Ongoing",
    "PrepareCommit",
    "PrepareAbort",
    "CompleteCommit",
    "CompleteAbort",
    "PrepareEpochFence",
    "Dead",
];

/// List transactional ids and their transaction states.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
States: Ongoing (open), PrepareCommit and PrepareAbort (markers are being written), CompleteCommit and CompleteAbort \
(finished), Empty (no transaction yet).

Examples:
  klamm transactions list -d data
  klamm transactions list --state ongoing --longer-than 1m
  klamm transactions list --pattern 'etl-.*' --json")]
pub(super) struct ListArgs {
    /// Only ids in this state; may be repeated
    #[arg(long, value_name = "STATE", value_parser = parse_state)]
    state: Vec<&'static str>,

    /// Only transactions that have been open for longer than this; requires Kafka 3.8 or later
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    longer_than: Option<Duration>,

    /// Only ids that match this regular expression in full
    #[arg(long, value_name = "PATTERN", value_parser = parse_pattern)]
    pattern: Option<Regex>,

    /// Print one JSON object per line: id, state, producer_id, coordinator
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

fn parse_state(text: &str) -> Result<&'static str, String> {
    let known = STATES.into_iter().find(|state| state.eq_ignore_ascii_case(text));
    known.ok_or_else(|| format!("one of {} is expected", STATES.join(", ")))
}

fn parse_pattern(text: &str) -> Result<Regex, String> {
    Regex::new(&format!("^(?:{text})$")).map_err(|error| error.to_string())
}

pub(super) fn list(args: &ListArgs, output: &mut Output) -> anyhow::Result<Exit> {
    with_source(&args.connection, false, output, async |source, output| {
        let millis = |time: Duration| i64::try_from(time.as_millis()).unwrap_or(i64::MAX);
        let filter = TransactionFilter {
            states: args.state.iter().map(|&state| state.to_owned()).collect(),
            longer_than_ms: args.longer_than.map(millis),
            ..Default::default()
        };
        let (mut listed, errors) = source.list(&filter).await?;
        listed.retain(|one| args.pattern.as_ref().is_none_or(|pattern| pattern.is_match(&one.id)));
        errors.iter().for_each(|error| output.error(in_one_line(error)));
        if args.json {
            listed.iter().try_for_each(|one| output.json(one))?;
        } else {
            let mut table = Table::new(["ID", "STATE", ">PRODUCER-ID", ">COORDINATOR"]);
            for one in &listed {
                let producer = one.producer_id.to_string();
                let coordinator = one.coordinator.to_string();
                table.row([one.id.as_str(), &one.state, &producer, &coordinator]);
            }
            output.table(&table)?;
        }
        Ok(Exit::failed_if(!errors.is_empty()))
    })
}

/// Describe transactional ids and the partitions of their open transactions.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm transactions describe import -d data
  klamm transactions describe import --json | jq .partitions")]
pub(super) struct DescribeArgs {
    /// Transactional ids
    #[arg(required = true, value_name = "ID")]
    ids: Vec<String>,

    /// Print one JSON object per line: id, state, producer_id, producer_epoch, coordinator, timeout_ms, started, partitions
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn describe(args: &DescribeArgs, output: &mut Output) -> anyhow::Result<Exit> {
    with_source(&args.connection, false, output, async |source, output| {
        let mut described = Vec::new();
        let mut failed = false;
        for id in &args.ids {
            match source.describe(id).await? {
                Some(one) => described.push(one),
                None => {
                    failed = true;
                    output.error(no_such_id(id));
                }
            }
        }
        if args.json {
            described.iter().try_for_each(|one| output.json(one))?;
        } else {
            output.table(&described_table(&described))?;
        }
        Ok(Exit::failed_if(failed))
    })
}

pub(super) fn no_such_id(id: &str) -> String {
    format!("transactional id {id} does not exist; {} shows the existing ids", suggest!("transactions list"))
}

pub(super) fn described_table(described: &[TransactionDescription]) -> Table {
    let now_ms = SystemClock::new().now_ms();
    let headings =
        ["ID", "STATE", ">PRODUCER-ID", ">EPOCH", ">COORDINATOR", ">TIMEOUT", ">OPEN-FOR", "PARTITIONS"];
    let mut table = Table::new(headings);
    for one in described {
        table.row([
            one.id.clone(),
            one.state.clone(),
            one.producer_id.to_string(),
            one.producer_epoch.to_string(),
            one.coordinator.to_string(),
            print_millis(one.timeout_ms.into()),
            one.started.map(|started| print_millis(now_ms - started)).unwrap_or_default(),
            format_partitions(&one.partitions),
        ]);
    }
    table
}

/// For example `3.5m`.
pub(super) fn print_millis(millis: i64) -> String {
    print_duration(duration_of_ms(millis))
}

/// Show the active producers of partitions, and the start offsets of their open transactions.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm transactions producers orders:0 -d data
  klamm transactions producers orders --open
  klamm transactions producers orders:0 --broker 2     # the producer state of this replica")]
pub(super) struct ProducersArgs {
    /// Topics and partitions: orders, orders:0,2-4, web*, ^regex
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    partitions: Vec<TopicSelector>,

    /// Only producers with an open transaction
    #[arg(long)]
    open: bool,

    /// Query the replicas on this broker instead of the leaders
    #[arg(long, value_name = "ID")]
    broker: Option<i32>,

    /// Print one JSON object per line: topic, partition, producer_id, producer_epoch, coordinator_epoch, last_sequence,
    /// last_timestamp, start_offset
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    connection: Connection,
}

pub(super) fn producers(args: &ProducersArgs, output: &mut Output) -> anyhow::Result<Exit> {
    with_source(&args.connection, false, output, async |source, output| {
        let (partitions, complete) = source.expand(&args.partitions, output).await?;
        let (mut active, errors) = source.producers(&partitions, args.broker.map(BrokerId)).await?;
        active.retain(|one| !args.open || one.start_offset.is_some());
        errors.iter().for_each(|error| output.error(in_one_line(error)));
        if args.json {
            active.iter().try_for_each(|one| output.json(one))?;
        } else {
            output.table(&active_table(&active))?;
        }
        Ok(Exit::failed_if(!complete || !errors.is_empty()))
    })
}

pub(super) fn active_table(active: &[ActiveProducer]) -> Table {
    let now_ms = SystemClock::new().now_ms();
    let mut table = Table::new([
        "TOPIC",
        ">PARTITION",
        ">PRODUCER-ID",
        ">EPOCH",
        ">COORDINATOR-EPOCH",
        ">LAST-SEQUENCE",
        ">SILENT-FOR",
        ">START-OFFSET",
    ]);
    for one in active {
        let known = |number: i32| if number < 0 { String::new() } else { number.to_string() };
        table.row([
            one.topic.clone(),
            one.partition.to_string(),
            one.producer_id.to_string(),
            one.producer_epoch.to_string(),
            known(one.coordinator_epoch),
            known(one.last_sequence),
            if one.last_timestamp < 0 { String::new() } else { print_millis(now_ms - one.last_timestamp) },
            one.start_offset.map(|offset| offset.to_string()).unwrap_or_default(),
        ]);
    }
    table
}
