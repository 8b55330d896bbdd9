//! `klamm work`: a topic as a queue of jobs, and any program as the worker.
//!
//! `setup` prepares the share group, `worker` is the loop, `job` one run of the command, `end` what `-e` waits for and `tally`
//! what it prints; `guard` keeps a mistyped command from emptying the queue.

mod end;
mod guard;
mod job;
mod setup;
mod tally;
mod worker;

use std::ffi::OsString;
use std::time::Duration;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::exit::{Exit, Signals, usage};
use klamm_cli_base::format::JSON;
use klamm_cli_base::groups::report_unread_damage_of;
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_client::{ClientConfig, Cluster, Group};
use klamm_types::{TopicName, parse_duration};
use worker::Worker;

use crate::consume::Look;
use crate::pipe::look_of;

/// Run a program for each record of a topic: a job queue with retries and dead letters.
///
/// The command gets a record's value on its standard input, and its exit code decides: 0 confirms the record, 2 rejects it,
/// and anything else gives it back for another try. After 5 deliveries (the group's share.delivery.count.limit) the broker
/// gives a record up. Rejected and given-up records go to the group's dead letters, if it has any. The command's output is
/// klamm's; when nobody reads that any more, klamm ends.
///
/// A command that has never succeeded cannot empty the queue. Until one job succeeds, those that would be rejected or given up
/// stay locked. If none of the jobs within reach succeeds, they go back, and klamm ends with 1. A queue of one or two jobs, a group
/// with dead letters and --allow-all-failures are exempt.
///
/// Start the same line on several machines, and they share the records, in no fixed order. A record stays locked for as long
/// as its command runs. If a worker or a broker dies, the record is delivered again: each is worked on at least once. The
/// broker divides a topic's partitions among the workers: with one partition, every worker can take every record.
///
/// A partition hands out 2,000 records from its oldest unfinished one on (share.partition.max.record.locks), so that a slow or
/// failing job can hold later ones up. In a topic with klamm.delivery.delay.enable=true only unfinished records count.
///
/// The command finds in its environment KLAMM_GROUP, KLAMM_TOPIC, KLAMM_PARTITION, KLAMM_OFFSET, KLAMM_TIMESTAMP,
/// KLAMM_DELIVERY_COUNT (from 1), KLAMM_RECORDS, KLAMM_KEY, and each header: trace-id as KLAMM_HEADER_TRACE_ID. What is null is
/// not set. What is no text stands in base64, with _BASE64 behind its name. Key and headers beyond 64 KiB are left out, and of
/// headers that come to the same variable all but the last; KLAMM_OMITTED counts them, and --json gives them all. With --batch the
/// variables are the first record's, without key and headers.
///
/// GROUP is a share group (Apache Kafka has them from 4.2 on). One that is new begins with the first record there is and reads
/// committed records only, unless its share.auto.offset.reset and share.isolation.level are set.
///
/// Ctrl-C or SIGTERM lets the commands that run come to their end; a second one ends them, and gives their records back.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit codes: 0 done (-e, -c) or told to end, also where some jobs failed; 1 the cluster failed, the command cannot be \
started (also: its first two runs end with a shell's 126 or 127), or it has not succeeded for any job; 130 interrupted.

Examples:
  klamm work mails -g send -- ./send-mail
  klamm work urls -g fetch -j 8 --retry-after 1m --dead-letters dlq.urls -- xargs curl -fsSO
  klamm work photos -g small -D '' -- sh -c 'convert - -resize 200x200 \"small/$KLAMM_OFFSET.jpg\"'
  klamm work rows -g load --batch 500 --json -- ./load
  klamm work jobs -g night -e -d /var/lib/klamm -- sh     # what is due, without a server
  klamm groups describe send                              # what is locked, and by whom")]
pub struct Args {
    /// The topic that holds the jobs
    #[arg(value_name = "TOPIC")]
    topic: String,

    /// The share group that remembers what is done, and by which several share the work
    #[arg(short, long, value_name = "GROUP")]
    group: String,

    /// The program and its arguments; it is no shell line: for that, sh -c '…'
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,

    /// Run so many commands at a time
    #[arg(short, long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u64).range(1..))]
    jobs: u64,

    /// At most so many records for one run of the command; its exit code counts for all of them. A record's last
    /// delivery runs alone
    #[arg(long, value_name = "N", default_value = "1", value_parser = clap::value_parser!(u64).range(1..))]
    batch: u64,

    /// Keep a record whose command has failed for so long before it goes back; other records go on meanwhile
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse_duration)]
    retry_after: Duration,

    /// Let the group copy rejected and given-up records to this topic from now on, and create it. Brokers want its name to
    /// begin with dlq.
    #[arg(long, value_name = "TOPIC")]
    dead_letters: Option<String>,

    /// Reject jobs and give them up although the command has not succeeded yet
    #[arg(long)]
    allow_all_failures: bool,

    /// What stands behind each record; empty: nothing
    #[arg(short = 'D', long, value_name = "DELIMITER", default_value = "\\n", conflicts_with_all = ["format", "json"])]
    delimiter: String,

    /// Give the command the key too, with this between key and value
    #[arg(short = 'K', long, value_name = "DELIMITER", conflicts_with_all = ["format", "json"])]
    key_delimiter: Option<String>,

    /// Give the command records by a format string of 'klamm consume -f'
    #[arg(short = 'f', long, value_name = "FORMAT", conflicts_with = "json")]
    format: Option<String>,

    /// Give the command one JSON object a line: with key, headers, timestamp
    #[arg(long, short_alias = 'J')]
    json: bool,

    /// Stop when the records that are there now are finished, but for those that are not due, and count them on stderr.
    /// What other workers have is waited for, up to 75 seconds
    #[arg(short, long)]
    exit: bool,

    /// Stop after so many deliveries
    #[arg(short, long, value_name = "N")]
    count: Option<u64>,

    #[command(flatten)]
    connection: Connection,
}

/// Runs the command.
///
/// # Errors
/// Wrong usage, no broker, a cluster without share groups, a command that cannot be started.
pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    check(args)?;
    let format = args.format.as_deref().or(args.json.then_some(JSON)).map(|format| (format, "format"));
    let look = look_of(format, &args.delimiter, args.key_delimiter.as_deref())?;
    let config = args.connection.client_config(&mut Output::nowhere())?;
    job::check_program(&args.command)?;
    if let Target::Dir(dir) = args.connection.target()? {
        report_unread_damage_of(&dir, &args.group, &[TopicName::new(&args.topic)?])?;
    }
    let runtime = Runtime::new(2)?;
    runtime.block_on(async {
        let (cluster, embedded) = args.connection.open(output).await?;
        let outcome = work(args, look, &config, &cluster, output).await;
        if let Some(embedded) = embedded {
            embedded.stop().await?;
        }
        outcome
    })
}

fn check(args: &Args) -> anyhow::Result<()> {
    for topic in std::iter::once(&args.topic).chain(&args.dead_letters) {
        TopicName::new(topic).map_err(|error| usage(error.to_string()))?;
    }
    if args.group.is_empty() {
        return Err(usage("'--group' is empty"));
    }
    if args.dead_letters.as_ref() == Some(&args.topic) {
        return Err(usage("'--dead-letters' is the topic of the jobs: they would come again without end"));
    }
    Ok(())
}

async fn work(
    args: &Args,
    look: Look,
    config: &ClientConfig,
    cluster: &Cluster,
    output: &mut Output,
) -> anyhow::Result<Exit> {
    let (group, mut signals) = (Group::new(cluster, &args.group), Signals::all()?);
    let queue = tokio::select! {
        queue = setup::prepare(args, &group, output) => queue?,
        exit = signals.next() => return Ok(exit),
    };
    Ok(Worker::new(args, look, queue, &config.consumer, output).run(signals).await)
}
