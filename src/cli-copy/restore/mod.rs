//! `klamm restore`: writes the topics of a backup into a cluster or a log directory.

mod download;
mod execution;
mod local_settings;
mod moved_groups;
mod plan;
mod readiness;
mod retention;
mod summary;
mod target_state;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use execution::Outcome;
use klamm_cli_base::args::{Connection, DryRun, Target, parse_property};
use klamm_cli_base::buckets::require_local;
use klamm_cli_base::embedded::Purpose;
use klamm_cli_base::exit::{Exit, block_on, in_one_line, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::times::{is_relative, parse_time};
use klamm_cli_base::zones::ZoneFlag;
use klamm_client::TopicPattern;
use klamm_copier::cluster_target::settings::Settings;
use klamm_copier::directory_source::StoredTopic;
use klamm_copier::producing_target::Inspection;
use klamm_directory::contents::{self, Choice};
use klamm_directory::paths::{keep_source, split};
use klamm_directory::{CopyOptions, Directory};
use klamm_log_reader::DirectoryReader;
use klamm_storage::{RealDisk, rescue};
use klamm_types::{Clock as _, Offset, SystemClock, TopicName, Uuid};
use plan::Plan;
use serde::Serialize;
use target_state::Present;

use crate::backup::{is_unused_backup, privacy, reject_nested};
use crate::copying::{AccessArgs, CopyArgs, SelectionArgs, parse_pattern, time_text};

const WORKER_THREADS: usize = 2;

/// Restore topics, group offsets, ACLs and quotas from a backup into a cluster or a log directory.
///
/// Into klamm, every record keeps its offset. Into other Kafka clusters, the committed records are produced again and
/// the offsets of groups are translated. A restore that was interrupted continues when it is run again, and a later one
/// tops up topics that nobody has written to. Without --execute, only the plan is shown.
///
/// With -d, other commands can use the directory meanwhile. A whole backup in a bucket is downloaded file by file if the directory is new.
#[derive(Debug, Clone, clap::Args)]
#[command(mut_arg("topics", |topics| topics.value_parser(parse_topic_or_directory)))]
#[command(after_help = "\
Exit codes: 0 restored, or the plan can be executed; 1 refused or incomplete; 3 the source is damaged, has a gap, or is incomplete with --partial.

Examples:
  klamm restore safe -d data-restored
  klamm restore /backup/prod -b new1:9092
  klamm restore /backup/prod -b new1:9092 --execute
  klamm restore /backup/prod -b prod1:9092 orders --until 2026-03-01T09:30Z --as orders-before --execute
  klamm restore /disk1/kafka,/disk2/kafka -d data --partial --execute
  klamm restore s3://backups/prod -d data --execute")]
pub struct Args {
    /// A backup, or any other log directory, also in a bucket; it is only read. Name all directories of a node, as in FIRST,SECOND
    #[arg(value_name = "BACKUP")]
    directory: PathBuf,

    #[command(flatten)]
    selection: SelectionArgs,

    /// End each partition before its first batch with a later timestamp, as in 2026-03-01T09:30, which is local, or 2h
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    until: Option<String>,

    /// With --until, give groups their offsets from the last run before that time, so that they skip no record
    #[arg(long, requires = "until", conflicts_with = "no_groups")]
    earlier_offsets: bool,

    /// Restore what this run of the backup had [default: all that the backup has]
    #[arg(long, value_name = "NUMBER")]
    run: Option<u64>,

    /// Restore one TOPIC under this name, with a new topic ID
    #[arg(long = "as", value_name = "NAME", value_parser = parse_name)]
    name: Option<TopicName>,

    /// Replicas of new topics [default: the source's or the target's default, whichever is more]
    #[arg(short, long, value_name = "COUNT", value_parser = clap::value_parser!(i16).range(1..))]
    replication_factor: Option<i16>,

    /// Give the restored topics this setting instead of the backup's
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = parse_property)]
    config: Vec<(String, String)>,

    /// Produce the records even into klamm, which does not keep offsets and needs no CLUSTER_ACTION
    #[arg(long)]
    produce: bool,

    /// Restore what there is of a damaged or incomplete source. A backup may be unfinished, have a defect, or have lost records
    /// in a repair or objects in its bucket. In a broker's directory, damaged batches are left out, and missing partitions are created empty
    #[arg(long)]
    partial: bool,
    /// Restore each replica in a broker's directory to its end, beyond the checkpointed high watermark. The last records may
    /// not have been acknowledged
    #[arg(long)]
    to_log_end: bool,

    /// Do not set the offsets of groups
    #[arg(long)]
    no_groups: bool,

    #[command(flatten)]
    access: AccessArgs,

    /// Restore; without this, only show the plan
    #[arg(long)]
    execute: bool,

    #[command(flatten)]
    _dry_run: DryRun,

    #[command(flatten)]
    copy: CopyArgs,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Clone, Copy)]
struct Until {
    time_ms: i64,
    /// The same argument means a later time in the next run.
    is_relative: bool,
}

fn parse_until(text: &str) -> anyhow::Result<Until> {
    let now_ms = SystemClock::new().now_ms();
    let time_ms = parse_time(text, now_ms).map_err(|error| usage(format!("'--until': {error}")))?;
    Ok(Until { time_ms, is_relative: is_relative(now_ms, |now_ms| parse_time(text, now_ms)) })
}

fn how_to_continue(until: Option<Until>) -> String {
    match until.filter(|until| until.is_relative) {
        Some(until) => {
            format!("the same command with '--until {}' continues the restore", time_text(until.time_ms))
        }
        None => "the same command continues the restore".to_owned(),
    }
}

fn parse_topic_or_directory(text: &str) -> Result<String, String> {
    if text.contains('/') { Ok(text.to_owned()) } else { parse_pattern(text) }
}

fn parse_name(text: &str) -> Result<TopicName, String> {
    match TopicName::new(text).map_err(|error| error.to_string())? {
        name if name.is_internal() => Err("that is the name of a coordinator's topic".to_owned()),
        name => Ok(name),
    }
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let args = &with_all_directories(args.clone());
    args.zone.apply();
    let until = args.until.as_deref().map(parse_until).transpose()?;
    klamm_cli_base::buckets::reject_misspelled(&args.directory)?;
    let is_one_topic = matches!(args.selection.topics.as_slice(), [only] if !TopicPattern::is_pattern(only));
    if args.name.is_some() && !is_one_topic {
        return Err(usage("'--as' renames one topic: give exactly one TOPIC, and no pattern"));
    }
    let is_bucket = klamm_bucket::is_bucket(&args.directory);
    if is_bucket {
        // Cached blocks would fragment the heap.
        klamm_cli_base::process::return_allocations_from(1);
    }
    let mut download = None;
    if let Target::Dir(dir) = args.connection.target()? {
        check_target(&args.directory, &dir)?;
        if is_bucket {
            download = Some((output.findings().locate(&args.directory), dir));
        }
    }
    let outcome = match download.filter(|(source, dir)| download::applies(args, source, dir)) {
        Some((source, dir)) => download::run(args, &source, &dir, output),
        None => block_on(WORKER_THREADS, restore(args, until, output)),
    };
    let exit = match outcome {
        Err(error) if contents::is_damage(&error) => {
            output.damage(in_one_line(&error));
            Exit::Damage
        }
        outcome => outcome?,
    };
    if exit == Exit::Interrupted && args.execute {
        output.info(format_args!("interrupted: {}", how_to_continue(until)));
    } else if exit == Exit::Damage && !args.partial && !is_bucket && !is_unused_backup(&args.directory)? {
        output.info("with '--partial', the same command leaves out what is damaged, and restores the rest");
    }
    Ok(exit)
}

/// Takes the arguments after BACKUP for further directories, as `verify` does, if they are of the same node.
fn with_all_directories(mut args: Args) -> Args {
    let meta = |dir: &Path| DirectoryReader::open(RealDisk::new(), dir).ok()?.meta_properties().ok()?;
    let node = |dir: &Path| meta(dir).map(|it| (it.cluster_id, it.node_id));
    let first = node(&args.directory);
    let is_further = |name: &mut String| {
        let path = Path::new(name);
        let is_topic = path == args.directory || args.directory.join(format!("{name}-0")).exists();
        name.contains('/') || (first.is_some() && node(path) == first && !is_topic)
    };
    let mut dirs = vec![args.directory.clone()];
    dirs.extend(args.selection.topics.extract_if(.., is_further).map(PathBuf::from));
    Args { directory: rescue::joined(&dirs), ..args }
}

fn check_target(source: &Path, target: &Path) -> anyhow::Result<()> {
    require_local(target)?;
    if !klamm_bucket::is_bucket(source) && is_unused_backup(target)? {
        return Err(usage(format!(
            "{} is a backup, which a restore into it would end; write 'klamm restore BACKUP -d TARGET', or end it \
             with 'klamm backup --release'",
            target.display()
        )));
    }
    split(source).iter().try_for_each(|source| reject_nested(target, source))
}

async fn restore(args: &Args, until: Option<Until>, output: &mut Output) -> anyhow::Result<Exit> {
    let choice = Choice {
        selection: &args.selection.selection(),
        run: args.run,
        until_ms: until.map(|until| until.time_ms),
        is_partial: args.partial,
        reads_to_log_end: args.to_log_end,
        takes_earlier_offsets: args.earlier_offsets,
    };
    let options =
        CopyOptions { reads_to_log_end: args.to_log_end, is_partial: args.partial, is_continued: false };
    let findings = output.findings().clone();
    let _kept = keep_source(&args.directory)?;
    let read_contents = || {
        contents::read(
            Directory::open_for_copy(&findings.locate(&args.directory), &findings, options)?,
            choice,
        )
    };
    let contents = read_contents()?;
    if args.execute
        && let Target::Dir(dir) = args.connection.target()?
    {
        // Wrong properties must be reported before the directory is created.
        args.connection.client_config(&mut Output::discard())?;
        privacy::create_like(&dir, &args.directory)?;
    }
    // Unlike a short command, a restore waits for an election, and for a broker that restarts while it writes.
    let is_limited = args.connection.timeout.is_given;
    let connected = args.connection.open_for(Purpose::Changing, output, |options| {
        options.leader_timeout = options.leader_timeout.filter(|_| is_limited);
        options.unresponsive_timeout = options.unresponsive_timeout.filter(|_| is_limited || !args.execute);
    });
    let (cluster, embedded) = connected.await?;
    let mut plan = Plan::new(args, until, contents, cluster.clone()).await?;
    summary::announce(&plan, output);
    let mut outcome: Option<Outcome> = None;
    while args.execute && !plan.is_rejected() {
        let run = execution::execute(args, &plan, output).await?.after(outcome.as_ref());
        if !outcome.insert(run).must_read_on {
            break;
        }
        plan = Plan::new(args, until, read_contents()?, cluster.clone()).await?;
    }
    // The records must be on disk before they are reported as restored.
    if let Some(embedded) = embedded {
        embedded.stop_after(plan.is_rejected()).await?;
    }
    summary::print(&plan, outcome.as_ref(), args.copy.json, output)?;
    let Some(outcome) = outcome else {
        output.info(if plan.is_rejected() {
            "nothing was restored"
        } else {
            "nothing was restored: add --execute to restore"
        });
        return Ok(Exit::failed_if(plan.is_rejected()));
    };
    Ok(outcome.exit())
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
enum Action {
    Create,
    /// The topic exists and is empty.
    Fill,
    Resume,
    /// An earlier restore has finished with fewer records, and nobody has written to the topic since.
    TopUp,
    /// All records are there, and the promotion was interrupted.
    Promote,
    /// An earlier restore has finished.
    None,
    /// The target has schemas of its own, and none were requested.
    Skip,
    Reject,
}

impl Action {
    fn writes_records(self) -> bool {
        matches!(self, Self::Create | Self::Fill | Self::Resume | Self::TopUp)
    }
}

#[derive(Debug, Clone)]
struct Step {
    stored: Arc<StoredTopic>,
    action: Action,
    /// Why the topic is refused or skipped.
    reason: Option<String>,
    /// `None` if the topic does not exist.
    present: Option<Present>,
    is_writable: bool,
    inspection: Inspection,
    replication_factor: i16,
    /// All that the topic has in the end.
    settings: Settings,
    bytes: u64,
}

impl Step {
    fn present_id(&self) -> Uuid {
        self.present.as_ref().map_or(Uuid::ZERO, |present| present.id)
    }

    /// For a top-up, an offset of the source below which finished restores have copied a partition. Otherwise `None`.
    fn restored_end(&self, partition: usize) -> Option<Offset> {
        let end = self.present.as_ref()?.offsets.get(partition)?.end;
        if self.action == Action::TopUp {
            return Some(Offset(end));
        }
        if self.action != Action::Resume || self.inspection.interrupted().is_some() {
            return None;
        }
        // Each record that was produced again had at least one offset in the source.
        let produced = end - self.inspection.base_of(partition)?;
        Some(Offset(self.stored.logs.get(partition)?.offsets.start.0 + produced))
    }
}
