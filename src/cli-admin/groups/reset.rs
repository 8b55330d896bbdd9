//! `groups reset`: changes a group's committed offsets, or shows what would change.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::bail;
use klamm_cli_base::args::{Connection, DryRun};
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, bad_file, block_on, usage};
use klamm_cli_base::groups::view::GroupView;
use klamm_cli_base::output::{Output, Table};
use klamm_cli_base::partitions::{Partitions, expand};
use klamm_cli_base::text_file;
use klamm_cli_base::times::parse_kafka_time;
use klamm_cli_base::zones::ZoneFlag;
use klamm_client::{Committed, ConsumerGroupMetadata, Group};
use klamm_protocol::ErrorCode;
use klamm_types::{Clock, SystemClock, TopicName, TopicPartition};

use super::csv::Row;
use super::offsets_file::{FileOffsets, parse_file};
use super::plan::{Change, Target};
use super::source::Source;
use super::undo::Before;

/// A time that was taken on another machine may be this far ahead.
const CLOCK_SKEW_MS: i64 = 60_000;

/// Reset a group's committed offsets.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Stop all members of the group first, or they would overwrite the offsets. An offset that is out of range is replaced by \
the nearest offset in the log. A file with the offsets of one group can be applied to another group; if a file has \
several groups, only the lines of the named group are used. Leader epochs in a file are ignored.

A share group restarts at the new offsets: the state and delivery counts of later records are discarded.

Examples:
  klamm groups reset billing orders --to earliest -d data    # only shows it
  klamm groups reset billing orders:0,2-4 --to 1000 --execute
  klamm groups reset billing --all-topics --to @2026-01-01T00:00:00Z --execute
  klamm groups reset billing orders --shift-by -100 --execute
  klamm groups export billing > saved.json; klamm groups reset billing --from-file saved.json --execute")]
pub(super) struct ResetArgs {
    /// Group id; the group is created if it does not exist
    #[arg(value_name = "GROUP")]
    group: String,

    /// Topics and partitions: orders, orders:0, orders:0,2-4
    #[arg(value_name = "TOPIC[:PARTITIONS]", conflicts_with = "from_file")]
    partitions: Vec<Partitions>,

    /// All partitions for which the group has committed offsets
    #[arg(long, conflicts_with_all = ["partitions", "from_file"])]
    all_topics: bool,

    /// If the group does not exist, create it as a share group, for 'klamm work'
    #[arg(long)]
    share: bool,

    #[command(flatten)]
    to: ResetOptions,

    /// Commit the offsets; without this, only show what would change
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    /// Print one JSON object per line
    #[arg(long)]
    json: bool,

    /// Print Kafka's CSV format: topic,partition,offset
    #[arg(long, conflicts_with = "json")]
    csv: bool,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    connection: Connection,
}

/// The new position. The hidden flags are those of kafka-consumer-groups.
#[derive(Debug, clap::Args)]
#[group(multiple = false)]
struct ResetOptions {
    /// New position: earliest, latest, current, an offset, or a local time such as @2026-01-01T09:30 or 15m
    #[arg(long, value_name = "POSITION", allow_hyphen_values = true)]
    to: Option<String>,

    /// Shift the offsets by this many records; negative values move back
    #[arg(long, value_name = "N", allow_hyphen_values = true)]
    shift_by: Option<i64>,

    /// Read the offsets from the output of 'klamm groups export' or from Kafka's CSV; - is standard input
    #[arg(long, value_name = "FILE")]
    from_file: Option<PathBuf>,

    #[arg(long, hide = true)]
    to_earliest: bool,

    #[arg(long, hide = true)]
    to_latest: bool,

    #[arg(long, hide = true)]
    to_current: bool,

    #[arg(long, hide = true, value_name = "N", allow_hyphen_values = true)]
    to_offset: Option<i64>,

    #[arg(long, hide = true, value_name = "TIME")]
    to_datetime: Option<String>,

    #[arg(long, hide = true, value_name = "DURATION")]
    by_duration: Option<String>,
}

enum ResetSpec {
    Target(Target),
    File(FileOffsets),
}

impl ResetOptions {
    fn spec(&self, group: &str, now_ms: i64) -> anyhow::Result<ResetSpec> {
        let wrong = |flag: &str, error: &dyn std::fmt::Display| usage(format!("'--{flag}': {error}"));
        let target = if let Some(text) = &self.to {
            let target = Target::parse(text, now_ms).map_err(|error| wrong("to", &error))?;
            if matches!(target, Target::TimeMs(time_ms) if time_ms > now_ms + CLOCK_SKEW_MS) {
                return Err(usage(format!(
                    "'--to {text}' is in the future, so the group would skip all unread records; 'yesterday 23:30' \
                     selects a time of the day before, and 'latest' the end"
                )));
            }
            target
        } else if let Some(by) = self.shift_by {
            Target::Shift(by)
        } else if let Some(offset) = self.to_offset {
            Target::parse(&offset.to_string(), now_ms).map_err(|error| wrong("to-offset", &error))?
        } else if let Some(time) = &self.to_datetime {
            Target::TimeMs(parse_kafka_time(time, now_ms).map_err(|error| wrong("to-datetime", &error))?)
        } else if let Some(text) = &self.by_duration {
            Target::TimeMs(now_ms - duration_ms(text).map_err(|error| wrong("by-duration", &error))?)
        } else if let Some(file) = &self.from_file {
            let text = text_file::read(file)?;
            let name = if file.as_os_str() == "-" { "standard input".into() } else { file.to_string_lossy() };
            let found = parse_file(&text, group).map_err(|error| bad_file(format!("{name}: {error}")))?;
            return Ok(ResetSpec::File(found));
        } else if self.to_earliest {
            Target::Earliest
        } else if self.to_latest {
            Target::Latest
        } else if self.to_current {
            Target::CurrentOrLatest
        } else {
            return Err(usage(
                "specify the new offsets: '--to POSITION', '--shift-by N' or '--from-file FILE'",
            ));
        };
        Ok(ResetSpec::Target(target))
    }
}

fn duration_ms(text: &str) -> Result<i64, String> {
    let duration = parse_duration(text).map_err(|error| error.to_string())?;
    i64::try_from(duration.as_millis()).map_err(|error| error.to_string())
}

pub(super) fn run(args: &ResetArgs, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    let spec = args.to.spec(&args.group, SystemClock::new().now_ms())?;
    if matches!(spec, ResetSpec::Target(_)) && args.partitions.is_empty() && !args.all_topics {
        return Err(usage("specify the topics: 'TOPIC[:PARTITIONS]…' or '--all-topics'"));
    }
    if let ResetSpec::File(FileOffsets { of: Some(of), .. }) = &spec {
        output.info(format_args!(
            "the file has the offsets of group {of}; they are used for group {}",
            args.group
        ));
    }
    if let ResetSpec::File(FileOffsets { similar: Some(similar), .. }) = &spec {
        output.warn(format_args!(
            "ignoring the lines of group '{similar}': its name differs from '{}' by quotes or whitespace",
            args.group
        ));
    }
    if !args.execute {
        let exit = block_on(0, async {
            let source = Source::open(&args.connection, output).await?;
            let view = idle_group(args, &source, output).await?;
            let (changes, failed) = plan(args, &spec, view.as_ref(), &source, output).await?;
            show(args, &changes, output)?;
            if !changes.is_empty() {
                output.info("nothing was changed: add --execute to commit these offsets");
            }
            Ok(Exit::failed_if(failed))
        })?;
        return args.connection.confirm_preview(exit, output);
    }
    args.connection.for_changing(output, async |cluster, output| {
        let group = Group::new(&cluster, &args.group);
        let source = Source::Cluster(cluster);
        let view = idle_group(args, &source, output).await?;
        let (changes, failed) = plan(args, &spec, view.as_ref(), &source, output).await?;
        let is_share = view.map_or(args.share, |view| view.is_share());
        let (done, rejected) = commit(&group, is_share, changes, output).await?;
        show(args, &done, output)?;
        let moved = done.iter().filter(|change| change.current != Some(change.offset));
        let offsets = moved.map(|change| (change.topic.as_str(), change.partition, change.current)).collect();
        Before { group: &args.group, is_share, offsets }.print_undo(output);
        Ok(Exit::failed_if(failed || rejected))
    })
}

/// Describes the group if it exists. Fails if it cannot be reset.
async fn idle_group(
    args: &ResetArgs,
    source: &Source,
    output: &mut Output,
) -> anyhow::Result<Option<GroupView>> {
    let view = source.describe(&args.group).await?;
    match &view {
        Some(view) if view.is_active() => bail!(in_use_message(view)),
        Some(view) if args.share && !view.is_share() => bail!("group {} is not a share group", view.group),
        Some(_) => {}
        None => output.info(format_args!("group {} does not exist yet", args.group)),
    }
    Ok(view)
}

/// Computes the changes. Reports partitions that cannot be reset; the flag is true if there were any.
async fn plan(
    args: &ResetArgs,
    spec: &ResetSpec,
    view: Option<&GroupView>,
    source: &Source,
    output: &mut Output,
) -> anyhow::Result<(Vec<Change>, bool)> {
    let (committed, mut failed) = match view {
        Some(view) => source.committed(view, output).await?,
        None => Default::default(),
    };
    let (partitions, complete) = scope(args, spec, &committed, source, output).await?;
    failed |= !complete;
    let (bounds, some_failed) = source.bounds(&partitions, output).await?;
    failed |= some_failed;
    let times = match spec {
        // ListOffsets has other meanings for negative times.
        ResetSpec::Target(Target::TimeMs(time)) => source.offsets(&partitions, (*time).max(0)).await,
        _ => BTreeMap::new(),
    };
    let mut changes = Vec::new();
    for partition in &partitions {
        let Some(&bounds) = bounds.get(partition) else {
            if !some_failed && !args.all_topics {
                failed = true;
                output.error(format_args!("{partition} no longer exists"));
            }
            continue;
        };
        let current = committed.get(partition).map(|committed| committed.offset);
        match target_offset(spec, partition, current, bounds, &times) {
            Ok(target_offset) => {
                let mut change = Change::new(&args.group, partition, current, target_offset.offset, bounds);
                change.metadata = target_offset.metadata;
                if change.is_clamped {
                    let (start, end) = bounds;
                    let target_offset = target_offset.offset;
                    let nearest = change.offset;
                    output.warn(format_args!(
                        "{partition}: offset {target_offset} is out of range ({start} to {end}); the nearest is {nearest}"
                    ));
                }
                changes.push(change);
            }
            Err(why) => {
                failed = true;
                output.error(format_args!("{partition}: {why}"));
            }
        }
    }
    Ok((changes, failed))
}

fn in_use_message(view: &GroupView) -> String {
    let who = if view.members.is_empty() { String::new() } else { format!(" by {}", view.member_summary()) };
    format!(
        "group {} is in use{who} ({}): stop its members first, or wait until their sessions expire",
        view.group, view.state
    )
}

async fn scope(
    args: &ResetArgs,
    spec: &ResetSpec,
    committed: &BTreeMap<TopicPartition, Committed>,
    source: &Source,
    output: &mut Output,
) -> anyhow::Result<(Vec<TopicPartition>, bool)> {
    let target_offset: Vec<Partitions> = match spec {
        ResetSpec::Target(_) if args.all_topics => {
            if committed.is_empty() {
                bail!("group {} has no committed offsets: specify the topics", args.group);
            }
            return Ok((committed.keys().cloned().collect(), true));
        }
        ResetSpec::Target(_) => args.partitions.clone(),
        ResetSpec::File(FileOffsets { offsets, .. }) => {
            if offsets.is_empty() {
                bail!("the file has no offsets for group {}", args.group);
            }
            let text = |partition: &TopicPartition| format!("{}:{}", partition.topic, partition.partition);
            let parsed = offsets.keys().map(|partition| text(partition).parse().map_err(anyhow::Error::msg));
            parsed.collect::<anyhow::Result<_>>()?
        }
    };
    let names: Vec<&str> = target_offset.iter().map(|target_offset| target_offset.topic.as_str()).collect();
    let existing = source.partitions_of(&names).await?;
    Ok(expand(&target_offset, |topic| existing.get(topic).cloned(), output))
}

fn target_offset(
    spec: &ResetSpec,
    partition: &TopicPartition,
    current: Option<i64>,
    (start, end): (i64, i64),
    times: &BTreeMap<TopicPartition, Result<i64, String>>,
) -> Result<Committed, String> {
    let target = match spec {
        ResetSpec::File(FileOffsets { offsets, .. }) => {
            return Ok(offsets.get(partition).cloned().unwrap_or_default());
        }
        ResetSpec::Target(target) => *target,
    };
    let offset = match target {
        Target::Earliest => start,
        Target::Latest => end,
        Target::Current => current.ok_or("no committed offset to keep")?,
        Target::CurrentOrLatest => current.unwrap_or(end),
        Target::Offset(offset) => offset,
        Target::Shift(by) => match current {
            Some(current) => current.saturating_add(by),
            None => return Err("no committed offset to shift".to_owned()),
        },
        Target::TimeMs(_) => match times.get(partition) {
            Some(Ok(found)) if *found >= 0 => *found,
            Some(Err(why)) => return Err(why.clone()),
            _ => end,
        },
    };
    Ok(Committed { offset, ..Default::default() })
}

/// Commits the offsets and reports rejected ones. Returns the applied changes, and whether any was rejected.
async fn commit(
    group: &Group,
    is_share: bool,
    changes: Vec<Change>,
    output: &mut Output,
) -> anyhow::Result<(Vec<Change>, bool)> {
    let mut offsets = BTreeMap::new();
    for change in &changes {
        let partition = TopicPartition::new(TopicName::new(&change.topic)?, change.partition);
        let metadata = change.metadata.clone();
        // No leader epoch: one from another cluster or from a recreated topic would make a consumer detect a false
        // truncation, or wait forever for a newer leader.
        offsets.insert(
            partition,
            Committed { offset: change.offset, leader_epoch: -1, metadata, ..Committed::default() },
        );
    }
    let outcomes = if is_share {
        let starts: Vec<_> =
            offsets.into_iter().map(|(partition, start)| (partition, start.offset)).collect();
        group.alter_share_offsets(&starts, false).await?
    } else {
        group.commit(&ConsumerGroupMetadata::default(), &offsets, &BTreeMap::new()).await?
    };
    let mut rejected = false;
    let mut done = Vec::new();
    for change in changes {
        let partition = TopicPartition::new(TopicName::new(&change.topic)?, change.partition);
        match outcomes.get(&partition).copied().unwrap_or(ErrorCode::UnknownServerError) {
            ErrorCode::None => done.push(change),
            ErrorCode::UnknownMemberId | ErrorCode::IllegalGeneration | ErrorCode::RebalanceInProgress => {
                rejected = true;
                output.error(format_args!(
                    "{partition}: a member has joined the group in the meantime: stop it first"
                ));
            }
            code => {
                rejected = true;
                output.error(format_args!("{partition}: {} ({})", code.message(), code.name()));
            }
        }
    }
    Ok((done, rejected))
}

fn show(args: &ResetArgs, changes: &[Change], output: &mut Output) -> anyhow::Result<()> {
    let mut table = Table::new(["GROUP", "TOPIC", ">PARTITION", ">CURRENT", ">NEW", ">LAG"]);
    for change in changes {
        let Change { group, topic, partition, current, offset, end, .. } = change;
        if args.json {
            let mut object = serde_json::to_value(change)?;
            object["executed"] = args.execute.into();
            output.json(&object)?;
        } else if args.csv {
            Row { group: None, topic: topic.clone(), partition: *partition, offset: *offset }
                .print(output)?;
        } else {
            let current = current.map(|current| current.to_string()).unwrap_or_default();
            let lag = (end - offset).max(0).to_string();
            table.row([
                group.clone(),
                topic.clone(),
                partition.to_string(),
                current,
                offset.to_string(),
                lag,
            ]);
        }
    }
    Ok(output.table(&table)?)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_iso_8601_or_have_a_unit() {
        assert_eq!(duration_ms("PT15M"), Ok(900_000));
        assert_eq!(duration_ms("P1DT1H"), Ok(90_000_000));
        assert_eq!(duration_ms("15m"), Ok(900_000));
        assert!(duration_ms("P").is_err() && duration_ms("soon").is_err());
    }

    #[test]
    fn every_target_resolves_to_an_offset() {
        let partition = TopicPartition::new(TopicName::new("t").unwrap(), 0);
        let times = BTreeMap::from([(partition.clone(), Ok(6))]);
        let offset = |target, current| {
            target_offset(&ResetSpec::Target(target), &partition, current, (5, 10), &times)
                .map(|target_offset| target_offset.offset)
        };
        assert_eq!(offset(Target::Earliest, None), Ok(5));
        assert_eq!(offset(Target::Latest, None), Ok(10));
        assert_eq!(offset(Target::Current, Some(7)), Ok(7));
        assert!(offset(Target::Current, None).is_err());
        assert_eq!(offset(Target::CurrentOrLatest, None), Ok(10));
        assert_eq!(offset(Target::Shift(-2), Some(7)), Ok(5));
        assert!(offset(Target::Shift(-2), None).is_err());
        assert_eq!(offset(Target::TimeMs(0), None), Ok(6));
        let none = BTreeMap::from([(partition.clone(), Ok(-1))]);
        let young = target_offset(&ResetSpec::Target(Target::TimeMs(0)), &partition, None, (5, 10), &none);
        assert_eq!(young.map(|target_offset| target_offset.offset), Ok(10));
    }
}
