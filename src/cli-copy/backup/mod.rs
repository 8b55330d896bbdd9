//! `klamm backup`: copies a cluster or a log directory into a backup, which may be in a bucket.

pub(crate) mod privacy;
mod release;
mod space;
mod status;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use klamm_bucket::{BucketDirectory, Tier, is_bucket};
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::buckets;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::embedded::{Embedded, Purpose};
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::listen::parse_listen;
use klamm_cli_base::output::{Output, warn_directly};
use klamm_copier::backup_source::{BackupSource, Origin};
use klamm_copier::cluster_source::ClusterSource;
use klamm_copier::directory_target::{DirectoryTarget, Settings};
use klamm_copier::{CopyError, Options};
use klamm_directory::backup_source::FileSource;
use klamm_directory::paths::split;
use klamm_directory::require_log_directory;
use klamm_log_reader::backup::{Backup, Catalog};
use klamm_log_reader::is_log_directory;
use klamm_storage::RealDisk;
use klamm_storage::backup::Marker;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{TargetFlags, plural, suggest};

use crate::copying::{self, CopyArgs, Metrics, SelectionArgs, exit_of, print_report};

/// How long a partition may fail without '--timeout': long enough for a failover or a restart.
const PATIENCE: Duration = Duration::from_secs(60);

const INTERVAL: Duration = Duration::from_secs(10);
/// A bucket charges for the writes of each run.
const BUCKET_INTERVAL: Duration = Duration::from_secs(300);

const CLAIMS_MAX: u32 = 3;

/// Copy a cluster or a log directory into a backup, with identical offsets
///
/// Copies batches as they are, with topic settings, group offsets, ACLs, quotas and _schemas, from klamm or from Apache
/// Kafka 2.4 or later. A second run continues where the first one ended or was killed. What the source deletes stays in
/// the backup. Exit 0 means that everything is synced to disk; exit 3 that the source has a corrupt batch, or deleted or lost
/// records before they were copied.
///
/// With -d, the source is only read. It may be in use, read-only, damaged, or one of Apache Kafka.
///
/// Commands that read work on the backup with -d BACKUP. 'klamm serve' and commands that write end it, so give them a copy.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm backup safe -d data
  klamm backup -b kafka1:9092 /backups/kafka
  klamm backup -b kafka1:9092 /backups/orders orders 'payments-*'
  klamm backup -b kafka1:9092 /backups/kafka --follow --keep 90d --throttle 20MiB
  klamm backup -b kafka1:9092 s3://backups/kafka
  klamm backup --status /backups/kafka --fail-above 26h
  cp -a /backups/kafka data && klamm backup --release data && klamm serve -d data")]
pub struct Args {
    /// The backup; a new or empty directory begins one. It can be s3://BUCKET/PREFIX, gs://… or az://…
    #[arg(value_name = "BACKUP")]
    backup: PathBuf,

    #[command(flatten)]
    selection: SelectionArgs,

    /// Keep copying until SIGTERM or SIGINT
    #[arg(short, long)]
    follow: bool,

    /// When following, sync and copy groups, settings and new topics this often [default: 10s; 5m for a bucket]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, requires = "follow")]
    interval: Option<Duration>,

    /// Delete records that are older than this and that the source has deleted, and topics that it has not had for this
    /// long, as in 90d or 6mo [default: keep everything]
    #[arg(long, value_name = "DURATION", value_parser = parse_with_unit)]
    keep: Option<Duration>,

    /// Remove what was kept as a precaution. This ends the suspension of --keep after a jump of the clock. If all topics left the
    /// source at once, it removes its ACLs and quotas and, with --keep, the topics whose time has passed
    #[arg(long, conflicts_with_all = ["status", "release"])]
    prune: bool,

    /// Continue a partition whose source has lost copied records, as in an unclean election, or whose copy has lost
    /// records in a repair or has a defect. The records from there on move to a topic old.N.TOPIC
    #[arg(long)]
    cut: bool,

    /// When following, serve Prometheus metrics at this address, as in :9309
    #[arg(long, value_name = "[HOST]:PORT", value_parser = parse_listen, requires = "follow")]
    metrics: Option<String>,

    /// Copy nothing, but show the runs of BACKUP, the age of the last complete one, gaps, defects and stopped partitions
    #[arg(long, conflicts_with_all = ["topics", "exclude", "follow", "keep", "cut", "throttle", "release", "bootstrap"])]
    status: bool,

    /// With --status, exit with 4 if the last complete run is older than this, as in 26h, is dated in the future, or if there is none
    #[arg(long, value_name = "AGE", value_parser = parse_with_unit, requires = "status")]
    fail_above: Option<Duration>,

    /// Copy nothing, but let retention, compaction and the expiration of offsets apply to BACKUP when it is served
    #[arg(long, conflicts_with_all = ["topics", "exclude", "follow", "keep", "cut", "throttle", "json", "bootstrap"])]
    release: bool,

    #[command(flatten)]
    copy: CopyArgs,

    #[command(flatten)]
    connection: Connection,
}

/// Elsewhere a bare number is seconds, but here it would more likely be meant as days or hours.
fn parse_with_unit(text: &str) -> Result<Duration, String> {
    if text.trim().ends_with(char::is_alphabetic) {
        parse_duration(text).map_err(|error| error.to_string())
    } else {
        Err("it needs a unit, as in 90d or 12h".to_owned())
    }
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let timeout = args.connection.timeout;
    let patience = timeout.is_given.then_some(timeout.time).or(args.follow.then_some(Duration::MAX));
    buckets::set_patience(patience, buckets::PATIENCE);
    buckets::reject_misspelled(&args.backup)?;
    buckets::reject_download(&args.backup)?;
    if args.release {
        return release::run(&args.backup, output);
    }
    if args.status {
        return status::run(&args.backup, args.fail_above, args.copy.json, output);
    }
    if args.interval == Some(Duration::ZERO) {
        return Err(usage("'--interval' must be above 0"));
    }
    if let Target::Dir(source) = args.connection.target()? {
        check_source(&source, &args.backup)?;
    }
    if args.follow {
        output.findings().note_following();
    }
    let settings = Settings {
        selection: args.selection.selection(),
        keep: args.keep,
        prunes: args.prune,
        cuts_at_losses: args.cut,
        ..Settings::default()
    };
    if is_bucket(&args.backup) {
        return copying::block_on(into_bucket(args, &settings, output));
    }
    let target = DirectoryTarget::new(privacy::disk(), &args.backup, settings, warn_directly)
        .map_err(|error| explain_refusal(error, args))?;
    copying::block_on(back_up(args, target, None, output))
}

/// Recognizes `backup SOURCE BACKUP`, which has the order of `cp`.
fn explain_refusal(error: CopyError, args: &Args) -> anyhow::Error {
    let CopyError::NotABackup(path) = &error else { return error.into() };
    let has_source = matches!(args.connection.target(), Ok(Target::Dir(_)));
    if has_source || !is_log_directory(&*RealDisk::new(), path).unwrap_or(false) {
        return error.into();
    }
    let backup = match args.selection.topics.as_slice() {
        [only] => only.as_str(),
        _ => "BACKUP",
    };
    anyhow!(
        "{} is not a backup but a log directory, and the first argument is where the copy goes; {} backs it up",
        path.display(),
        suggest!("backup {} -d {}", backup, path.display())
    )
}

fn check_source(source: &Path, backup: &Path) -> anyhow::Result<()> {
    buckets::reject_download(source)?;
    if is_bucket(source) || is_unused_backup(source)? {
        return Err(usage(format!(
            "'-d' names the local directory that is backed up, and {} is a backup or a bucket; write 'klamm backup BACKUP -d SOURCE'",
            source.display()
        )));
    }
    require_log_directory(source)?;
    split(source).iter().try_for_each(|source| reject_nested(backup, source))
}

/// Whether `dir` is a backup that has not been served, released or written to.
pub(crate) fn is_unused_backup(dir: &Path) -> anyhow::Result<bool> {
    Ok(dir.is_dir() && Marker::read(&*RealDisk::new(), dir)?.is_some_and(|marker| marker.is_unused()))
}

/// Fails if `target`, which need not exist, is the log directory `source` or lies in it.
pub(crate) fn reject_nested(target: &Path, source: &Path) -> anyhow::Result<()> {
    let existing = std::path::absolute(target)?.ancestors().find_map(|it| it.canonicalize().ok());
    if !is_bucket(target)
        && existing.zip(source.canonicalize().ok()).is_some_and(|(it, source)| it.starts_with(source))
    {
        return Err(usage(format!(
            "{} cannot be copied into itself; name a directory outside it in place of {}",
            source.display(),
            target.display()
        )));
    }
    Ok(())
}

/// Begins again if the bucket changes while it is being opened, as when the last request of a killed backup arrives late.
async fn into_bucket(args: &Args, settings: &Settings, output: &mut Output) -> anyhow::Result<Exit> {
    // Objects of a few MiB would fragment the heap to twice its content.
    klamm_cli_base::process::return_allocations_from(1);
    let mut attempts = 0;
    loop {
        let bucket = BucketDirectory::open_for_writing(&args.backup, &output.findings().bucket_listener())?;
        let target = DirectoryTarget::in_bucket(Arc::clone(&bucket), settings.clone(), warn_directly)?;
        let outcome = back_up(args, target, Some(Tier::open(&args.backup, None)?), output).await;
        attempts += 1;
        if !bucket.has_lost_claim() || attempts == CLAIMS_MAX {
            return outcome;
        }
    }
}

async fn back_up(
    args: &Args,
    mut target: DirectoryTarget,
    tier: Option<Arc<Tier>>,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let timeout = args.connection.timeout;
    let interval = if is_bucket(&args.backup) { BUCKET_INTERVAL } else { INTERVAL };
    let options = Options {
        bytes_per_second_max: args.copy.bytes_per_second_max(),
        follow: args.follow.then_some(args.interval.unwrap_or(interval)),
        follows_start: false,
        cuts_diverged: args.cut,
        divergence_remedy: "if its only replica has lost them, stop the node, and 'klamm verify --repair DIR --from BACKUP' \
                            restores them. Otherwise run again with '--cut' to continue, which keeps those records in a topic \
                            of their own",
        source_compacts: true,
        source_flags: TargetFlags::of_process(),
        patience: if timeout.is_given { timeout.time } else { PATIENCE },
    };
    let selection = args.selection.selection();
    let backup = Backup::open(target.disk(), &args.backup)?;
    let last_run =
        backup.as_ref().filter(|_| args.metrics.is_some()).map(Backup::last_run).transpose()?.flatten();
    let success_ms = last_run.and_then(|run| run.last_success()).map_or(0, |(_, time_ms)| time_ms);
    let metrics = Metrics::serve(args.metrics.as_deref(), success_ms, output).await?;
    let catalog = backup.map(|it| it.catalog).unwrap_or_default();
    let (origin, embedded) = open_origin(args, &catalog, output).await?;
    if !is_bucket(&args.backup) {
        privacy::protect(&args.backup);
    }
    let source =
        Arc::new(BackupSource::new(origin, &selection, &catalog, tier).reading_losses(args.keep.is_some()));
    let mut wait = space::Wait::default();
    let copied = loop {
        let copied =
            copying::copy(source.clone(), &mut target, &options, args.copy.json, metrics.clone(), output)
                .await;
        // What a bucket has staged is lost with a failed write.
        let may_wait = args.follow && !is_bucket(&args.backup);
        match copied {
            Err(error) if may_wait && wait.for_space(&error, output).await? => target.forget_failure(),
            copied => break copied,
        }
    };
    let closed = target.close();
    let mut report = copied?;
    for gap in closed? {
        output.damage(&gap);
        report.gaps.push(gap);
    }
    print_report(&report, args.copy.json, output)?;
    if args.keep.is_some() {
        let records = plural(report.expired_records.unwrap_or(0), "record");
        output.info(format_args!("expired {records}{}", if args.follow { " in all" } else { "" }));
    }
    if let Some(embedded) = embedded {
        embedded.stop().await?;
    }
    Ok(exit_of(&report, args.follow))
}

/// A directory's files are read without a broker, whose start would recover its logs and remove what awaits deletion.
async fn open_origin(
    args: &Args,
    catalog: &Catalog,
    output: &mut Output,
) -> anyhow::Result<(Arc<dyn Origin>, Option<Embedded>)> {
    let selection = args.selection.selection();
    if let Target::Dir(dir) = args.connection.target()? {
        let files = FileSource::open(&dir, selection.clone(), catalog.clone(), output.findings())?;
        if !files.needs_broker()? {
            return Ok((Arc::new(files), None));
        }
    }
    let (cluster, embedded) = args.connection.open_for(Purpose::Reading, output, |_| ()).await?;
    if args.follow {
        cluster.options().reach_limit.lift();
    }
    let has_positions = catalog.topics.contains_key(POSITIONS_TOPIC);
    Ok((Arc::new(ClusterSource::new(cluster, selection).keeping_positions(has_positions)), embedded))
}
