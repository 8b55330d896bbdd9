//! `klamm work`: uses a topic as a job queue, with any program as the worker.
//!
//! `setup` prepares the share group, `worker` is the main loop, and `job` starts the command. `end` and `tally`
//! implement `-e` and its summary. `guard` keeps failed jobs until `dead_letters` can take them, and `pauses` spaces the failures.

mod dead_letters;
mod end;
mod expiry;
mod guard;
mod job;
mod pauses;
mod setup;
mod tally;
mod worker;

use std::ffi::OsString;
use std::time::Duration;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::directory::open_directory;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, Signals, usage};
use klamm_cli_base::format::JSON;
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::selector::whole_topic;
use klamm_client::{ClientConfig, Cluster, Group};
use klamm_directory::groups::report_unread_damage_of;
use klamm_types::TopicName;
use worker::Worker;

use crate::program::Input;

/// Run a program for each record of a topic: a job queue with retries and a dead-letter queue.
///
/// The command receives a record's value on standard input. Its exit code acknowledges the record: 0 accepts it, 2
/// rejects it, and any other code releases it for redelivery. After 5 deliveries (the group's
/// share.delivery.count.limit) the broker archives the record. Rejected and archived records are never redelivered;
/// they are copied to the group's dead-letter topic, which is created as dlq.GROUP at the first failure. If that is refused,
/// they return to the queue and klamm exits with 1.
///
/// The command inherits klamm's standard output. A record is accepted once that is synced, if it is a file, or taken by its
/// reader, if it is a pipe. If it is closed, klamm exits.
///
/// A command that has never succeeded cannot empty the queue. If more than two jobs are available and none succeeds, they
/// return to the queue and klamm exits with 1, unless --dead-letters or --allow-all-failures is given.
///
/// Run the same command line on several machines to share the records among them, in no fixed order. A record stays
/// locked while its command runs. If a worker or a broker fails, the record is redelivered, so each record is processed
/// at least once. The broker assigns the topic's partitions to the workers; with one partition, any worker can receive
/// any record.
///
/// A partition delivers at most 2,000 records counted from its oldest unfinished one
/// (share.partition.max.record.locks), so a slow or failing job can block later ones. In a topic with
/// klamm.delivery.delay.enable=true, only unfinished records count toward this limit.
///
/// The command's environment contains KLAMM_GROUP, KLAMM_TOPIC, KLAMM_PARTITION, KLAMM_OFFSET, KLAMM_TIMESTAMP,
/// KLAMM_DELIVERY_COUNT (starting at 1), KLAMM_RECORDS, KLAMM_KEY, and one variable for each header: trace-id becomes
/// KLAMM_HEADER_TRACE_ID. Null values are not set. Binary values are base64-encoded, and _BASE64 is appended to the
/// variable name. Key and headers beyond 64 KiB are omitted, and if several headers map to the same variable the last
/// one is used; KLAMM_OMITTED counts the omissions, and --json passes everything. With --batch, the variables describe
/// the first record and exclude key and headers.
///
/// GROUP is a share group, which Apache Kafka supports from 4.2. A new group starts at the earliest offset, and a group
/// without other members reads only committed records, unless its share.auto.offset.reset and share.isolation.level are set.
///
/// On Ctrl-C or SIGTERM, klamm waits for running commands to exit. A second signal terminates them and releases their
/// records.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit codes: 0 finished (-e, -c) or, without -e, stopped by SIGTERM; 1 with -e a job was not done, failed jobs returned to the queue, the \
cluster failed, or the command cannot be started (or its first two runs exit with the shell's 126 or 127); 3 with -e jobs \
expired before they were done; 130 interrupted.

Examples:
  klamm work orders -g print -e -d data -- cat
  klamm work mails -g send -- ./send-mail
  klamm work urls -g fetch -j 8 --job-timeout 30s --retry-after 1m --dead-letters dlq.urls -- xargs curl -fsSO
  klamm work photos -g small -D '' -- sh -c 'convert - -resize 200x200 \"small/$KLAMM_OFFSET.jpg\"'
  klamm work rows -g load --batch 500 --json -- ./load
  klamm work jobs -g night -e -d /var/lib/klamm -- sh     # run due jobs, without a server
  klamm groups describe send                              # show locked records and their workers")]
pub struct Args {
    /// The topic that contains the jobs
    #[arg(value_name = "TOPIC")]
    topic: String,

    /// The share group that tracks completed jobs and distributes the rest among workers
    #[arg(short, long, value_name = "GROUP")]
    group: String,

    /// The program and its arguments. No shell is involved; use sh -c '…' for a shell command
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,

    /// Run up to N commands concurrently
    #[arg(short, long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u64).range(1..))]
    jobs: u64,

    /// The maximum number of records for one run of the command; its exit code applies to all of them. A record on its
    /// last delivery is always run alone
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u64).range(1..))]
    batch: u64,

    /// Terminate a run of the command that takes longer than this, and release its records as for any failure. Its
    /// process group gets SIGTERM, and SIGKILL 2 seconds later [default: no limit]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    job_timeout: Option<Duration>,

    /// How long to hold a failed record before releasing it; other records are processed in the meantime. The time doubles
    /// with each delivery. While one new job after another fails, the worker also pauses between them, for up to a minute
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_duration)]
    retry_after: Duration,

    /// Configure the group to copy rejected and archived records to this dead-letter topic, creating it if necessary.
    /// The setting persists. By default, brokers require the name to begin with "dlq." [default: the group's, or else dlq.GROUP]
    #[arg(long, value_name = "TOPIC")]
    dead_letters: Option<String>,

    /// Give up failed jobs without slowing down, even if the command has not succeeded yet or a dead-letter topic is refused
    #[arg(long)]
    allow_all_failures: bool,

    /// The delimiter after each record; may be empty
    #[arg(short = 'D', long, value_name = "DELIMITER", default_value = "\\n", conflicts_with_all = ["format", "json"])]
    delimiter: String,

    /// Pass the key too, with this delimiter between key and value
    #[arg(short = 'K', long, value_name = "DELIMITER", conflicts_with_all = ["format", "json"])]
    key_delimiter: Option<String>,

    /// Pass records using a format string, as for 'klamm consume -f'
    #[arg(short = 'f', long, value_name = "FORMAT", conflicts_with = "json")]
    format: Option<String>,

    /// Pass one JSON object per line, including key, headers and timestamp
    #[arg(long, short_alias = 'J')]
    json: bool,

    /// Stop when the existing records are finished, except for delayed records that are not yet due, and print a
    /// summary to stderr. Waits up to 75 seconds for records held by other workers, and stops after more than 10 new jobs in a row
    /// have failed in each of --jobs. Exits with 1 if a job was not done
    #[arg(short, long)]
    exit: bool,

    /// Stop after N deliveries
    #[arg(short, long, value_name = "N")]
    count: Option<u64>,

    #[command(flatten)]
    connection: Connection,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    check(args)?;
    let is_alone = args.batch == 1;
    let input = match args.format.as_deref().or(args.json.then_some(JSON)) {
        Some(format) => Input::formatted(format, "format", is_alone)?,
        None => Input::delimited(&args.delimiter, args.key_delimiter.as_deref(), is_alone)?,
    };
    let config = args.connection.client_config(&mut Output::discard())?;
    job::check_program(&args.command)?;
    if let Target::Dir(dir) = args.connection.target()? {
        klamm_cli_base::buckets::require_local(&dir)?;
        report_unread_damage_of(open_directory(&dir, output)?, &args.group, &[TopicName::new(&args.topic)?])?;
    }
    let runtime = Runtime::new(2)?;
    runtime.block_on(async {
        let (cluster, embedded) = args.connection.open(output).await?;
        if !args.exit {
            cluster.options().reach_limit.lift();
        }
        let outcome = work(args, input, &config, &cluster, output).await;
        if let Some(embedded) = embedded {
            embedded.stop_after(outcome.is_err()).await?;
        }
        outcome
    })
}

fn check(args: &Args) -> anyhow::Result<()> {
    for topic in std::iter::once(&args.topic).chain(&args.dead_letters) {
        whole_topic(topic, "a share group uses whole topics").map_err(usage)?;
    }
    if args.group.is_empty() {
        return Err(usage("'--group' is empty"));
    }
    if args.job_timeout.is_some_and(|limit| limit.is_zero()) {
        return Err(usage("'--job-timeout' is zero, so every job would fail; omit it for no limit"));
    }
    if args.dead_letters.as_ref() == Some(&args.topic) {
        return Err(usage("'--dead-letters' names the job topic: failed jobs would loop forever"));
    }
    Ok(())
}

async fn work(
    args: &Args,
    input: Input,
    config: &ClientConfig,
    cluster: &Cluster,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let group = Group::new(cluster, &args.group);
    let mut signals = Signals::all()?;
    let received = expiry::Received::default();
    let mut expiry = expiry::Expiry::new(&group, &args.topic, &received);
    let prepare = async {
        let queue = setup::prepare(args, &group, output).await?;
        expiry.check().await;
        anyhow::Ok(queue)
    };
    let queue = tokio::select! {
        queue = prepare => queue?,
        exit = signals.next() => {
            anyhow::ensure!(!args.exit || exit == Exit::Interrupted, "stopped before the first job");
            return Ok(exit);
        }
    };
    let exit = tokio::select! {
        exit = Worker::new(args, input, queue, &config.consumer, &received, output).run(signals) => exit,
        never = expiry.watch() => never,
    };
    if args.exit && exit == Exit::Done {
        expiry.check().await;
    }
    Ok(exit)
}
