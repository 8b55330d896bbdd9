//! `klamm offsets`: looks up offsets (ListOffsets) and deletes the oldest records (DeleteRecords).

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, anyhow, bail};
use clap::Subcommand;
use jiff::Timestamp;
use klamm_cli_base::args::{Connection, DryRun, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::exit::{Exit, block_on, in_one_line, usage};
use klamm_cli_base::output::{Output, Severity, Table};
use klamm_cli_base::partitions::{Partitions, expand, expand_in_cluster};
use klamm_cli_base::selector::{self, TopicSelector};
use klamm_cli_base::times::{TimeError, parse_time};
use klamm_cli_base::zones::{self, ZoneFlag};
use klamm_client::admin::{ConfigResource, EARLIEST, FoundOffset, LATEST, MAX_TIMESTAMP};
use klamm_client::mirror::Mirrors;
use klamm_client::{BrokerError, ClientError, Cluster, IsolationLevel, UncheckedOffset, optional};
use klamm_directory::Directory;
use klamm_directory::contents::is_damage;
use klamm_directory::erase::has_trimmed_records;
use klamm_protocol::ErrorCode;
use klamm_types::{
    Clock, Collect as _, FutureRecord, Offset, Order as _, SystemClock, TargetFlags, TopicPartition, suggest,
};
use serde_json::json;

/// The DeleteRecords offset that means the high watermark.
const TO_HIGH_WATERMARK: i64 = -1;

/// Look up offsets, and delete the oldest records of partitions.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm offsets get orders -d data
  klamm offsets get orders:0 --at -15m
  klamm offsets trim orders:0=1000 --execute")]
pub struct Args {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    Get(GetArgs),
    Trim(TrimArgs),
}

/// Look up the start or end offsets of partitions, or the offsets at a time.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm offsets get orders -d data
  klamm offsets get orders:0,2-4 returns --at earliest --at latest
  klamm offsets get orders --at 2026-01-01T00:00:00Z --json
  klamm offsets get orders --at -15m -d /var/lib/klamm")]
struct GetArgs {
    /// Topics and partitions: orders, orders:0,2-4, web*, ^regex
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS]")]
    partitions: Vec<TopicSelector>,

    /// earliest, latest, max-timestamp, or a local time (the first record at or after it); may be repeated
    #[arg(long, value_name = "POSITION", default_value = "latest", allow_hyphen_values = true)]
    at: Vec<String>,

    /// Print one JSON object per line
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    connection: Connection,
}

/// Delete all records before an offset or a time. This cannot be undone.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm offsets trim orders:0=1 -d data        # shows what it would delete
  klamm offsets trim orders:0=1000 --execute
  klamm offsets trim orders=end --execute      # all partitions, everything
  klamm offsets trim orders --until 30d        # what is older than 30 days")]
struct TrimArgs {
    /// Partitions and the first offset to keep; 'end' deletes all records
    #[arg(required = true, value_name = "TOPIC[:PARTITIONS][=OFFSET]", value_parser = parse_trim)]
    trims: Vec<Trim>,

    /// For partitions without =OFFSET: keep the first record from this local time on, and all after it. Examples: 30d,
    /// yesterday, 2026-01-01
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    until: Option<String>,

    /// Delete the records; without this, only show what would be deleted
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Print one JSON object per line
    #[arg(long)]
    json: bool,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    connection: Connection,
}

/// A value of `--at`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Point {
    /// As typed by the user.
    text: String,
    /// The ListOffsets timestamp.
    timestamp: i64,
}

fn parse_point(text: &str) -> Result<Point, String> {
    let timestamp = match text {
        "earliest" | "beginning" => EARLIEST,
        "latest" | "end" => LATEST,
        "max-timestamp" => MAX_TIMESTAMP,
        // Kafka's `--time` arrives here, so a short number is a time too.
        time => match parse_time(&format!("@{time}"), SystemClock::new().now_ms()) {
            // ListOffsets has other meanings for negative times.
            Ok(time_ms) => time_ms.max(0),
            Err(TimeError::Unreadable(_)) => {
                return Err(format!(
                    "{text:?} is not a time: earliest, latest, max-timestamp, ISO 8601, epoch milliseconds, or relative to now (-15m)"
                ));
            }
            Err(error) => return Err(error.to_string()),
        },
    };
    Ok(Point { text: text.to_owned(), timestamp })
}

/// One `TOPIC[:PARTITIONS]=OFFSET` argument.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Trim {
    partitions: Partitions,
    /// `None` for the offset at `--until`.
    before: Option<i64>,
}

impl Trim {
    fn before(&self, at_time: impl FnOnce() -> anyhow::Result<FoundOffset>) -> anyhow::Result<i64> {
        self.before.map_or_else(|| Ok(at_time()?.offset.map_or(TO_HIGH_WATERMARK, |offset| offset.0)), Ok)
    }
}

const TRIM_EXPECTED: &str =
    "TOPIC[:PARTITIONS]=OFFSET is expected, OFFSET a number or 'end'; or give '--until TIME' without =OFFSET";

fn parse_until(text: &str) -> Result<i64, String> {
    let now_ms = SystemClock::new().now_ms();
    let until_ms = parse_time(text, now_ms).map_err(|error| error.to_string())?;
    if until_ms > now_ms {
        return Err("it is in the future; TOPIC=end deletes all records".to_owned());
    }
    // ListOffsets has other meanings for negative times.
    Ok(until_ms.max(0))
}

fn parse_trim(text: &str) -> Result<Trim, String> {
    let Some((partitions, offset)) = text
        .rsplit_once('=')
        .or_else(|| klamm_cli_base::partitions::split_position(text).filter(|(it, _)| it.contains(':')))
    else {
        return Ok(Trim { partitions: text.parse()?, before: None });
    };
    let before = match offset {
        "end" | "latest" => TO_HIGH_WATERMARK,
        number => number.parse().ok().filter(|&offset: &i64| offset >= 0).ok_or(TRIM_EXPECTED)?,
    };
    Ok(Trim { partitions: partitions.parse()?, before: Some(before) })
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    match args.action {
        Action::Get(args) => get(&args, output),
        Action::Trim(args) => trim(&args, output),
    }
}

fn get(args: &GetArgs, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    let points: Result<Vec<Point>, _> = args.at.iter().map(|text| parse_point(text)).collect();
    let points = points.map_err(|error| usage(format!("'--at': {error}")))?;
    match args.connection.target()? {
        Target::Dir(dir) => {
            let directory = open_directory(&dir, output)?;
            directory.keep_looks();
            let named = selector::resolve_in_directory(&directory, &args.partitions)?;
            let (partitions, complete) = expand(&named, |topic| directory.partitions_of(topic), output);
            directory.warn_of_remote(&partitions)?;
            directory.report_damage_in_logs(&partitions);
            for whole in named.iter().filter(|named| named.is_whole()) {
                directory.report_partitions_elsewhere(whole.topic.as_str());
            }
            let mut printer = Printer::new(args);
            for point in &points {
                for partition in &partitions {
                    let found = directory.offset_at(partition, point.timestamp);
                    printer.add(partition, point, found, output)?;
                }
            }
            printer.finish(complete, output)
        }
        Target::Cluster(_) => block_on(0, async {
            let isolation = args.connection.client_config(output)?.consumer.isolation;
            let cluster = args.connection.cluster(output).await?;
            let named = selector::resolve_in_cluster(&cluster, &args.partitions).await?;
            let (mut partitions, complete) = expand_in_cluster(&cluster, &named, output).await?;
            let mut printer = Printer::new(args);
            for point in &points {
                let (found, unchecked) = cluster.records_at(&partitions, point.timestamp, isolation).await;
                report_unchecked(&unchecked, output);
                // Do not wait again for a partition that timed out.
                partitions.retain(|one| !matches!(found.get(one), Some(Err(error)) if error.is_retriable()));
                for (partition, found) in found {
                    let found = found.map_err(|error| anyhow!(error.naming(&partition)));
                    printer.add(&partition, point, found, output)?;
                }
            }
            printer.finish(complete, output)
        }),
    }
}

/// A marker's offset is known to be wrong. A user who may not read the topic still gets the broker's answer.
fn report_unchecked(unchecked: &[UncheckedOffset], output: &mut Output) {
    for offset in unchecked {
        if offset.is_marker {
            output.error(offset);
        } else {
            output.warn(offset);
        }
    }
}

fn report_failure(error: &anyhow::Error, output: &mut Output) {
    let severity = if is_damage(error) { Severity::Damage } else { Severity::Failure };
    output.report(severity, in_one_line(error));
}

/// Prints JSON rows immediately, and a table at the end.
struct Printer<'a> {
    args: &'a GetArgs,
    table: Table,
}

impl<'a> Printer<'a> {
    fn new(args: &'a GetArgs) -> Self {
        let table = Table::new(["TOPIC", ">PARTITION", "AT", ">OFFSET", ">TIMESTAMP", ">EPOCH"]);
        Self { args, table }
    }

    fn add(
        &mut self,
        partition: &TopicPartition,
        point: &Point,
        found: anyhow::Result<FoundOffset>,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let found = match found {
            Ok(found) => found,
            Err(error) => {
                report_failure(&error, output);
                return Ok(());
            }
        };
        let offset = found.offset.map(|offset| offset.0);
        let epoch = found.leader_epoch.map(|epoch| epoch.0);
        if self.args.json {
            output.json(&json!({
                "topic": partition.topic.as_str(),
                "partition": partition.partition,
                "at": point.text,
                "offset": offset,
                "timestamp": found.timestamp_ms,
                "leader_epoch": epoch,
            }))?;
        } else {
            let text = |number: Option<i64>| number.map(|number| number.to_string()).unwrap_or_default();
            self.table.row([
                partition.topic.to_string(),
                partition.partition.to_string(),
                point.text.clone(),
                text(offset),
                text(found.timestamp_ms),
                text(epoch.map(i64::from)),
            ]);
        }
        Ok(())
    }

    fn finish(self, complete: bool, output: &mut Output) -> anyhow::Result<Exit> {
        output.table(&self.table)?;
        Ok(Exit::failed_if(!complete))
    }
}

/// A trim of one partition, with its current start and end offsets.
struct PlannedTrim {
    partition: TopicPartition,
    before: i64,
    start: i64,
    end: i64,
}

/// `failed` is set if a topic or a partition does not exist.
#[derive(Default)]
struct Plan {
    trims: Vec<PlannedTrim>,
    failed: bool,
}

impl Plan {
    fn add(
        &mut self,
        partition: TopicPartition,
        before: anyhow::Result<i64>,
        bounds: anyhow::Result<(FoundOffset, FoundOffset)>,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        if self.trims.iter().any(|other| other.partition == partition) {
            bail!("{partition} is given twice");
        }
        match bounds.and_then(|(start, end)| Ok((start.offset, end.offset, before?))) {
            Ok((Some(start), Some(end), before)) => {
                self.trims.push(PlannedTrim { partition, before, start: start.0, end: end.0 });
                return Ok(());
            }
            Ok(_) => output.error(format_args!("{partition}: its start and end offsets are unknown")),
            Err(error) => report_failure(&error, output),
        }
        Ok(())
    }
}

fn trim(args: &TrimArgs, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    let until_ms = args.until.as_deref().map(parse_until).transpose();
    let until_ms = until_ms.map_err(|error| usage(format!("'--until': {error}")))?;
    match (args.trims.iter().find(|trim| trim.before.is_none()), until_ms) {
        (Some(trim), None) => {
            return Err(usage(format!("{}: {TRIM_EXPECTED}", trim.partitions.topic)));
        }
        (None, Some(_)) => return Err(usage("'--until' is for partitions without =OFFSET")),
        (_, Some(until_ms)) => {
            let until =
                Timestamp::from_millisecond(until_ms)?.to_zoned_datetime(zones::local_or_utc().clone());
            output.info(format_args!("keeping the records from {} on", until.strftime("%F %T %Z")));
        }
        (None, None) => {}
    }
    if args.execute {
        let mut trimmed = Vec::new();
        let exit = args.connection.for_changing(output, async |cluster, output| {
            let plan = plan(args, until_ms, &cluster, output).await?;
            trimmed = execute_trims(args, &cluster, &plan.trims, output).await?;
            Ok(Exit::failed_if(trimmed.len() < plan.trims.len() || plan.failed))
        })?;
        report_remains(&args.connection.target()?, &trimmed, output);
        return Ok(exit);
    }
    match args.connection.target()? {
        Target::Dir(dir) => {
            let plan = plan_in(args, until_ms, &open_directory(&dir, output)?, output)?;
            let exit = show_plan(args, &plan, output)?;
            args.connection.confirm_preview_with(exit, output, async |cluster, output| {
                report_refusals(args, &cluster, &plan, output).await
            })
        }
        Target::Cluster(_) => block_on(0, async {
            let cluster = args.connection.cluster(output).await?;
            let plan = plan(args, until_ms, &cluster, output).await?;
            show_plan(args, &plan, output)?;
            report_refusals(args, &cluster, &plan, output).await
        }),
    }
}

fn show_plan(args: &TrimArgs, plan: &Plan, output: &mut Output) -> anyhow::Result<Exit> {
    for trim in &plan.trims {
        show_trim(args, trim, output)?;
    }
    if !plan.trims.is_empty() {
        output.info("nothing was deleted: add --execute to delete");
    }
    Ok(Exit::failed_if(plan.failed))
}

/// Reports the trims that a broker would refuse. DeleteRecords cannot be sent only to be validated.
async fn report_refusals(
    args: &TrimArgs,
    cluster: &Cluster,
    plan: &Plan,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let topics: BTreeSet<&str> = plan.trims.iter().map(|trim| trim.partition.topic.as_str()).collect_set();
    let protected = protected_topics(cluster, &Vec::from_iter(topics)).await?;
    let mut failed = plan.failed;
    for trim in &plan.trims {
        let code = if trim.partition.topic.is_internal() {
            ErrorCode::InvalidTopicException
        } else if protected.contains(trim.partition.topic.as_str()) {
            ErrorCode::PolicyViolation
        } else if trim.before > trim.end {
            ErrorCode::OffsetOutOfRange
        } else {
            continue;
        };
        failed = true;
        let error = BrokerError { code, about: trim.partition.to_string(), message: None };
        report_trim(args, trim, Err(error.into()), output)?;
    }
    Ok(Exit::failed_if(failed))
}

/// Those of `topics` that are known to be read-only or only compacted. A user who may trim need not be allowed to ask.
async fn protected_topics(cluster: &Cluster, topics: &[&str]) -> Result<BTreeSet<String>, ClientError> {
    let resources: Vec<_> = topics.iter().map(|name| ConfigResource::topic(name)).collect();
    let configs = optional(cluster.describe_configs(None, &resources).await)?.unwrap_or_default();
    let compacted = configs.into_iter().filter(|it| it.cleanup_policy().is_some_and(|policy| !policy.delete));
    let mirrors = optional(Mirrors::new(cluster.clone()).describe(Some(topics)).await)?.unwrap_or_default();
    let read_only = mirrors.into_iter().filter(|it| it.state.is_read_only());
    Ok(compacted.map(|it| it.name).chain(read_only.map(|it| it.name)).collect_set())
}

async fn plan(
    args: &TrimArgs,
    until_ms: Option<i64>,
    cluster: &Cluster,
    output: &mut Output,
) -> anyhow::Result<Plan> {
    let mut plan = Plan::default();
    for trim in &args.trims {
        let (partitions, complete) = expand_in_cluster(cluster, [&trim.partitions], output).await?;
        plan.failed |= !complete;
        // The end comes first, so that a record that is appended in between is not taken for an old one.
        let bounds = cluster.bounds_of(&partitions).await;
        let mut at_time = match until_ms.filter(|_| trim.before.is_none()) {
            Some(until_ms) => {
                let (found, unchecked) =
                    cluster.records_at(&partitions, until_ms, IsolationLevel::ReadUncommitted).await;
                report_unchecked(&unchecked, output);
                found
            }
            None => BTreeMap::new(),
        };
        for (partition, bounds) in bounds {
            let named = |error: ClientError| anyhow!(error.naming(&partition));
            if let Some(record) =
                at_time.get(&partition).and_then(|found| future_record(found.as_ref().ok()?))
            {
                let times_ms = i64::MIN..=future_limit_ms();
                let next = cluster.first_record_in(
                    &partition,
                    record.offset.0,
                    times_ms,
                    IsolationLevel::ReadUncommitted,
                );
                // The DELETE permission does not imply READ.
                let next = next.await.map_or(Some(record.end_offset), |next| next.offset);
                warn_of_future(&partition, record, next, output);
            }
            let before =
                trim.before(|| at_time.remove(&partition).context("no offset was found")?.map_err(named));
            let bounds = bounds.map_err(named);
            plan.add(partition, before, bounds, output)?;
        }
    }
    Ok(plan)
}

fn plan_in(
    args: &TrimArgs,
    until_ms: Option<i64>,
    directory: &Directory,
    output: &mut Output,
) -> anyhow::Result<Plan> {
    let mut plan = Plan::default();
    for trim in &args.trims {
        let of_topic = |topic: &str| directory.partitions_of(topic);
        let (partitions, complete) = expand([&trim.partitions], of_topic, output);
        plan.failed |= !complete;
        directory.warn_of_remote(&partitions)?;
        directory.report_damage_in_logs(&partitions);
        for partition in partitions {
            let start = directory.offset_at(&partition, EARLIEST);
            let bounds = start.and_then(|start| Ok((start, directory.offset_at(&partition, LATEST)?)));
            let before = trim.before(|| {
                let found = directory.offset_at(&partition, until_ms.unwrap_or_default())?;
                if let Some(record) = future_record(&found)
                    && let Some(log) = directory.log(&partition)?
                {
                    let next = log.first_record_until(future_limit_ms(), record.offset);
                    let next = next.map_or(Some(record.end_offset), |next| Some(next?.offset));
                    warn_of_future(&partition, record, next, output);
                }
                Ok(found)
            });
            plan.add(partition, before, bounds, output)?;
        }
    }
    Ok(plan)
}

fn future_limit_ms() -> i64 {
    FutureRecord::limit_ms(SystemClock::new().now_ms())
}

/// The first record that `--until` keeps, if its time is in the future.
fn future_record(found: &FoundOffset) -> Option<FutureRecord> {
    let offset = found.offset?;
    let timestamp_ms = found.timestamp_ms.filter(|ms| *ms > future_limit_ms())?;
    Some(FutureRecord { offset, timestamp_ms, end_offset: offset.next() })
}

/// `next` is the first later record that is not in the future. Without one, `record` keeps no old records.
fn warn_of_future(
    partition: &TopicPartition,
    record: FutureRecord,
    next: Option<Offset>,
    output: &mut Output,
) {
    let Some(end_offset) = next else { return };
    let way_out = FutureRecord { end_offset, ..record }.way_out(partition, &TargetFlags::of_process());
    output.warn(format_args!(
        "{partition}: '--until' stops at {record}, and keeps all later records. {way_out}; then repeat this command"
    ));
}

/// A file goes only when all of its records are deleted.
fn report_remains(target: &Target, trimmed: &[TopicPartition], output: &mut Output) {
    let Target::Dir(dir) = target else {
        if !trimmed.is_empty() {
            output.info(
                "trimmed records remain in their segment's file until all of its records are deleted; 'klamm erase \
                 --help' says how to remove them",
            );
        }
        return;
    };
    let has_remains = |partition: &&TopicPartition| has_trimmed_records(dir, partition).unwrap_or(true);
    let topics = trimmed.iter().filter(has_remains).map(|partition| &partition.topic).collect_set();
    for topic in topics {
        output.info(format_args!(
            "trimmed records of topic {topic} remain in its files; {} removes them",
            suggest!("erase {} --trimmed -d {} --execute", topic, dir.display())
        ));
    }
}

/// Returns the partitions that were trimmed.
async fn execute_trims(
    args: &TrimArgs,
    cluster: &Cluster,
    trims: &[PlannedTrim],
    output: &mut Output,
) -> anyhow::Result<Vec<TopicPartition>> {
    // An explicit offset, so that a retry does not delete records appended since the lookup.
    let before = |trim: &PlannedTrim| if trim.before == TO_HIGH_WATERMARK { trim.end } else { trim.before };
    let mut results = cluster
        .delete_records(trims.iter().map(|trim| (trim.partition.clone(), before(trim))).collect_map())
        .await;
    let mut trims: Vec<&PlannedTrim> = trims.iter().collect();
    trims.order_by_key(|trim| trim.partition.topic.as_str());
    let mut trimmed = Vec::new();
    for trim in trims {
        let Some(result) = results.remove(&trim.partition) else { continue };
        trimmed.extend(result.is_ok().then(|| trim.partition.clone()));
        report_trim(args, trim, result, output)?;
    }
    Ok(trimmed)
}

fn report_trim(
    args: &TrimArgs,
    trim: &PlannedTrim,
    result: Result<i64, ClientError>,
    output: &mut Output,
) -> anyhow::Result<()> {
    let PlannedTrim { partition, before, start, end } = trim;
    match result {
        Ok(start_offset) if args.json => output.json(&json!({
            "topic": partition.topic.as_str(),
            "partition": partition.partition,
            "start_offset": start_offset,
            "deleted": true,
        }))?,
        Ok(start_offset) => output.info(format_args!("{partition} now starts at offset {start_offset}")),
        Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => output.error(format_args!(
            "{partition}: {before} is out of range, {start} to {end} ({}); '{}:{}=end' deletes all records",
            ErrorCode::OffsetOutOfRange.name(),
            partition.topic,
            partition.partition
        )),
        Err(error) if error.code() == Some(ErrorCode::PolicyViolation) => output.error(format_args!(
            "{partition}: a topic that is only compacted cannot be trimmed ({}); cleanup.policy=compact,delete \
             allows it, but also applies retention.ms",
            ErrorCode::PolicyViolation.name()
        )),
        Err(error) => output.error(error.naming(partition)),
    }
    Ok(())
}

fn show_trim(args: &TrimArgs, trim: &PlannedTrim, output: &mut Output) -> anyhow::Result<()> {
    let before = if trim.before == TO_HIGH_WATERMARK { trim.end } else { trim.before };
    let count = (Offset(before.min(trim.end)) - Offset(trim.start)).max(0);
    if args.json {
        return Ok(output.json(&json!({
            "topic": trim.partition.topic.as_str(),
            "partition": trim.partition.partition,
            "start_offset": trim.start,
            "end_offset": trim.end,
            "before": before,
            "offsets": count,
            "deleted": false,
        }))?);
    }
    let beyond = if before > trim.end { "; this is beyond its end: the broker will refuse it" } else { "" };
    Ok(output.line(format_args!(
        "would delete {count} offsets of {}: from {} up to {before} (it ends at {}){beyond}",
        trim.partition, trim.start, trim.end
    ))?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn points_are_names_or_times() {
        assert_eq!(parse_point("earliest").unwrap().timestamp, EARLIEST);
        assert_eq!(parse_point("2026-01-01T00:00Z").unwrap().timestamp, 1_767_225_600_000);
        assert!(parse_point("soon").unwrap_err().contains("max-timestamp"));
    }

    #[test]
    fn trims_name_partitions_and_the_first_offset_to_keep() {
        let trim = parse_trim("orders:0=1000").unwrap();
        assert_eq!((trim.partitions.topic.as_str(), trim.before), ("orders", Some(1000)));
        assert_eq!(parse_trim("orders=end").unwrap().before, Some(TO_HIGH_WATERMARK));
        for bad in ["orders:0=-1", "orders:0=x", "=1", "orders:x=1"] {
            assert!(parse_trim(bad).is_err(), "{bad}");
        }
    }
}
