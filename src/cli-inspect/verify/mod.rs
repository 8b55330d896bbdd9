//! `klamm verify`: checks every byte of a log directory or, with `-b`, compares the replicas in a cluster
//! (`replicas/`). With `--against` it compares a copy with its original (`against/`).
//!
//! Without `--repair` it never writes, and the directory may be in use. Findings that a running broker could have
//! caused are checked again before they are reported as damage.
//!
//! `check_files` takes these steps, and the checks themselves are in the crate `verify`:
//!
//! 1. [`paths`] resolves the arguments, and a [`pass`] plans their logs.
//! 2. The [`workers`] read the logs, and the pass compares them with the [`metadata`] and the [`tier`].
//! 3. [`report`] prints the findings, and [`next_step`] the advice.
//!
//! [`repair`](mod@repair) locks the directories and runs such passes around its changes. [`copy_repair`] and [`tier_repair`]
//! supply lost batches.

mod against;
mod compacted;
mod comparison;
mod copy_repair;
mod future_record;
mod journal;
pub(crate) mod metadata;
mod named_copy;
mod next_step;
mod pass;
pub(crate) mod paths;
mod prefix;
mod repair;
mod repair_session;
mod replicas;
mod report;
mod tier;
mod tier_repair;
mod workers;

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use klamm_bucket::FailureListener;
use klamm_cli_base::args::{ClientProperties, Connection, SecondCluster};
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::selector::TopicSelector;
use klamm_storage::{Disk, RealDisk, rescue};
use klamm_types::shell_word;

pub use crate::verify::pass::{Checked, Pass};

/// Check every byte of log directories, compare the replicas in a cluster, or compare a copy with its original.
///
/// Accepts any log directory of klamm or Apache Kafka, whether it was shut down cleanly, was left by a crash, or is in
/// use. Checks all batches (checksum, offsets, counts, records), leader epochs, producer sequence numbers, index
/// entries, aborted transactions, snapshots, checkpoints and file names. A partition directory or a single file may
/// also be given.
///
/// Give all log directories of a node together: they are checked against each other and against the metadata log in one
/// of them. Missing partitions cannot be detected without the metadata log.
///
/// Prints one finding per line: file, position, offset, the problem, and how recovery or --repair handles it. Damage is
/// a problem that the next startup does not fix, or fixes by deleting records; after a clean shutdown, every problem is
/// damage. A note is a problem that the next startup fixes, such as bytes after the last complete batch or an index
/// that was not truncated. In a compacted log, a changed base offset cannot be detected if the batches are still in
/// order.
///
/// --repair does what log recovery does, but never deletes an intact batch: it replaces only the corrupt batch with an
/// empty one, and likewise fills offsets that the only replica of a partition has lost. Everything it removes is saved
/// in .kept files. A lost transaction marker is written again if the log proves its outcome. Otherwise the transaction
/// is aborted, its offsets are printed, and the exit code is 3. A partition that has other replicas is left as
/// it is if it has lost records, unless a copy has them or --last-replica is given.
///
/// With --from, the repair first takes lost records from a copy: corrupt batches, lost segments and partition directories,
/// and the offsets that an earlier repair has left empty. Newer records stay. The copy must be the same log, by its topic
/// ID and by the batches that both have; otherwise nothing is changed. The exit code is 3 if records stay lost. Records that
/// were erased here, but not in the copy, return with a lost batch.
///
/// With -b, klamm fetches each replica from its own broker and compares them from the first common offset to the high
/// watermark. All replicas must have the same batches, byte for byte, with valid checksums. This also works with Apache
/// Kafka brokers, and while clients read and write.
///
/// Replicas of a compacted topic are cleaned independently. For these, records at the same offset must be identical,
/// and every replica must have the last record of each key. A replica may lack a tombstone only if it lacks the deleted
/// value too; that is checked once some replica has compacted the value away. Records in remote storage are not
/// compared. A topic that used to be compacted may show differences that are not damage.
///
/// With --against, klamm compares the topics of -b or -d with those of another cluster or log directory, such as a
/// backup, a restored cluster or a mirror, and prints the first difference of each partition. Either may be the copy.
/// Batches must be identical, or in a compacted topic the records. A topic, a partition or records that only one side
/// has are a difference; a running mirror gets until --timeout to catch up. But a backup, a mirror or a restored topic
/// may have older records than its source, a target cluster may have other topics, and the abort markers of a promotion
/// do not count. Settings, groups, ACLs and quotas are compared only with --all.
///
/// With --records, and for a topic that was restored by producing, only the committed records and their order must be the
/// same: their keys, values, headers and timestamps. klamm names the first field that differs, and the record's offset on
/// each side. In a compacted topic, both sides must have the same last record of each key.
///
/// Exit codes: 3 if damage was found or remains after a repair, or if replicas or copies differ. It is 1, also then, if
/// something could not be checked, such as a replica whose broker is down.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  klamm verify -d data
  klamm verify /var/lib/klamm
  klamm verify /data/1 /data/2 --json | jq 'select(.severity == \"damage\")'
  klamm verify /var/lib/klamm/orders-0
  klamm verify -d /var/lib/klamm orders
  klamm verify /backup/orders-0/00000000000000000000.log && echo intact
  klamm verify /var/lib/klamm --repair
  klamm verify /var/lib/klamm --repair --from /backup/kafka
  klamm verify -b kafka1:9092
  klamm verify -b kafka1:9092 orders payments --json
  klamm verify -b kafka1:9092 --against /backup/kafka --all
  klamm verify -b @standby --against @production --overlap
  klamm verify -b old:9092 --against new:9092 --records orders
  klamm verify -d /backup/kafka --against kafka1:9092 orders=orders-restored")]
pub struct Args {
    /// Log directories, partition directories, or files in them; with -b or -d, topics: orders, orders:0,2-4, web*, ^regex [default: all]
    #[arg(value_name = "PATH|TOPIC")]
    paths: Vec<PathBuf>,

    /// A log directory to check; repeat for several disks [env: KLAMM_DIR]
    #[arg(short, long, value_name = "DIR", conflicts_with = "bootstrap")]
    dir: Vec<PathBuf>,

    /// Compare the replicas in this cluster: bootstrap servers, or @NAME
    #[arg(short, long, value_name = "HOST:PORT[,…]", conflicts_with = "repair")]
    bootstrap: Option<String>,

    /// Compare the topics with those of this cluster or log directory; TOPIC=NAME if it has a topic under another name
    #[arg(long, value_name = "CLUSTER|DIR", conflicts_with = "repair")]
    against: Option<PathBuf>,

    /// Client properties for the cluster of --against, to which -F and -X do not apply
    #[arg(long, value_name = "FILE", requires = "against")]
    against_config: Option<PathBuf>,

    /// Compare only the topics, partitions and offsets that both sides have, as when the original has grown since
    #[arg(long, requires = "against")]
    overlap: bool,

    /// Compare the committed records, whatever their offsets and batches, as in a copy that a client has made [default: if a
    /// backup's topic has another ID in the cluster]
    #[arg(long, requires = "against")]
    records: bool,

    /// Also compare the topics' settings, the groups' offsets and settings, ACLs and quotas
    #[arg(long, requires = "against")]
    all: bool,

    /// Print one JSON object per line: a finding, or the summary of a directory
    #[arg(long)]
    json: bool,

    /// Repair what can be repaired, saving removed data in .kept files. The directories must not be in use
    #[arg(long)]
    repair: bool,

    /// Take lost records from this backup, bucket, log directory or partition directory; repeat for several copies
    #[arg(long, value_name = "COPY", requires = "repair")]
    from: Vec<PathBuf>,

    /// Also repair a replica whose lost records no other replica has. If one has them, this replica hides them while it leads
    #[arg(long, requires = "repair", hide_short_help = true)]
    last_replica: bool,

    /// Do not show notes; with -b, do not show partitions without differences
    #[arg(short, long)]
    quiet: bool,

    /// The number of threads [default: the number of cores]; with -b, the number of partitions compared concurrently
    /// [default: 8]
    #[arg(short = 'j', long, value_name = "N")]
    threads: Option<usize>,

    /// With -b, fail if a broker does not respond for this long, retries included
    #[arg(long, value_name = "DURATION", default_value = "5s", value_parser = parse_duration)]
    timeout: Duration,

    #[command(flatten)]
    properties: ClientProperties,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    if args.threads == Some(0) {
        return Err(usage("'--threads': at least one thread is required"));
    }
    if let Some(other) = &args.against {
        return compare_against(args, other, output);
    }
    if let Some(bootstrap) = &args.bootstrap {
        return compare_replicas(args, bootstrap, output);
    }
    if let Some(bootstrap) = implied_cluster(args) {
        output.info(format_args!("no such files: comparing topics of {bootstrap} (KLAMM_BOOTSTRAP)"));
        return compare_replicas(args, &bootstrap, output);
    }
    check_files(args, output)
}

fn check_files(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let journals = Arc::new(journal::DeferredDamage::new(output.findings()));
    let listener: Arc<dyn FailureListener> = journals.clone();
    let (disk, paths) = paths::resolve(&args.dir, &args.paths, args.repair, &listener)?;
    if paths.is_empty() {
        return Err(usage(
            "nothing to check: give paths, a log directory with '-d DIR', or a cluster with '-b HOST:PORT'",
        ));
    }
    if args.dir.is_empty() && args.paths.is_empty() && bootstrap_of_environment().is_some() {
        return Err(usage(
            "KLAMM_BOOTSTRAP and KLAMM_DIR are both set: choose with '-b HOST:PORT' or '-d DIR', or unset one",
        ));
    }
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let threads = args.threads.unwrap_or(cores);
    let shown = report::ReportOptions { json: args.json, quiet: args.quiet };
    if args.repair {
        paths.iter().try_for_each(|path| klamm_cli_base::buckets::require_local(path))?;
        let real: Arc<dyn Disk> = RealDisk::new();
        let options = repair_session::Options {
            copies: &args.from,
            is_last_replica: args.last_replica,
            threads,
            shown,
        };
        return repair::run(&real, &paths, &options, output);
    }
    let mut pass = Pass::opened(disk, threads);
    for path in &paths {
        pass.add(path);
    }
    let checked = pass.run(output);
    journals.report_rest(&checked);
    let exit = report::conclude(&checked, &pass, shown, output)?;
    next_step::messages(&checked, &pass).iter().for_each(|message| output.info(message));
    Ok(exit)
}

/// Repairs a log directory or partition directory on `disk`, and checks it again. The `directory` fuzz target calls
/// this.
pub fn repair(disk: &Arc<dyn Disk>, path: &Path, output: &mut Output) -> anyhow::Result<Exit> {
    repair_from(disk, path, &[], output)
}

/// Like [`repair`], with the `copies` of `--from`, which are on the real disk.
pub fn repair_from(
    disk: &Arc<dyn Disk>,
    path: &Path,
    copies: &[PathBuf],
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let shown = report::ReportOptions { json: false, quiet: true };
    let options = repair_session::Options { copies, is_last_replica: false, threads: 1, shown };
    repair::run(disk, &[path.to_owned()], &options, output)
}

/// The cluster in `KLAMM_BOOTSTRAP`, if all arguments can select topics and none is an existing path.
fn implied_cluster(args: &Args) -> Option<String> {
    let is_topic = |path: &PathBuf| {
        !path.exists() && path.to_str().is_some_and(|name| name.parse::<TopicSelector>().is_ok())
    };
    let are_topics = !args.paths.is_empty() && args.paths.iter().all(is_topic);
    bootstrap_of_environment().filter(|_| !args.repair && args.dir.is_empty() && are_topics)
}

fn bootstrap_of_environment() -> Option<String> {
    std::env::var("KLAMM_BOOTSTRAP").ok().filter(|list| !list.is_empty())
}

/// Compares the topics of `-b` or `-d` with those of `other`.
fn compare_against(args: &Args, other: &Path, output: &mut Output) -> anyhow::Result<Exit> {
    let to_cluster = |servers: &str, properties| Connection::to_cluster(servers, args.timeout, properties);
    let one = Connection {
        bootstrap: args.bootstrap.clone(),
        dir: (!args.dir.is_empty()).then(|| rescue::joined(&args.dir)),
        ..to_cluster("", &args.properties)
    };
    if !one.has_named_target()? {
        let dir = args.paths.iter().find(|path| path.is_dir()).map_or(Path::new("DIR"), PathBuf::as_path);
        return Err(usage(format!(
            "'--against' needs two sides, and its arguments are topics: name the first side with '-d {}' or '-b HOST:PORT'",
            shell_word(dir)
        )));
    }
    let flags = SecondCluster { servers_flag: "--against", file_flag: "--against-config" };
    let properties = ClientProperties::of_second_cluster(flags, args.against_config.as_deref())?;
    let names_cluster =
        |text: &&str| text.starts_with('@') || (text.contains(':') && !klamm_bucket::is_bucket(other));
    let other = match other.to_str().filter(names_cluster).filter(|_| !other.is_dir()) {
        Some(servers) => to_cluster(servers, &properties),
        None => Connection { bootstrap: None, dir: Some(other.to_owned()), ..to_cluster("", &properties) },
    };
    let options = against::Options {
        sides: [one, other],
        topics: &args
            .paths
            .iter()
            .map(|topic| against::Requested::parse(&topic.to_string_lossy()))
            .collect::<Result<Vec<_>, _>>()?,
        overlap: args.overlap,
        by_records: args.records,
        all: args.all,
        timeout: args.timeout,
        concurrency: args.threads,
        json: args.json,
        quiet: args.quiet,
    };
    against::run(&options, output)
}

/// Compares the replicas in a cluster.
fn compare_replicas(args: &Args, bootstrap: &str, output: &mut Output) -> anyhow::Result<Exit> {
    let parse = |topic: &PathBuf| {
        let topic = topic.to_string_lossy();
        topic.parse().map_err(|error| usage(format!("{topic:?}: '-b' takes topics: {error}")))
    };
    let topics = args.paths.iter().map(parse).collect::<anyhow::Result<Vec<TopicSelector>>>()?;
    let options = replicas::CompareOptions {
        bootstrap,
        topics: &topics,
        properties: &args.properties,
        timeout: args.timeout,
        concurrency: args.threads,
        json: args.json,
        quiet: args.quiet,
    };
    replicas::run(options, output)
}
