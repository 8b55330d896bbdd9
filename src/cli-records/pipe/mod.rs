//! `klamm pipe`: an exactly-once consume-transform-produce loop around any program. `processor.rs` explains the
//! guarantee.

mod partitions;
mod processor;
mod repetition;
mod starts;

use std::ffi::OsString;
use std::sync::Arc;
use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::configs::required::has_topic;
use klamm_cli_base::denial;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::format::input::{Delimited, InputFormat, Splitter};
use klamm_cli_base::format::{JSON, has_no_verb};
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::topics::single_replica_warning;
use klamm_client::{ClientConfig, Cluster, Membership, Producer, ProducerOptions, TopicHandle};
use klamm_protocol::messages::txn_offset_commit_request::TxnOffsetCommitRequest;
use klamm_record::Codec;
use klamm_types::{TopicName, random};
use partitions::BatchPolicy;
use processor::{OnError, Plan, Processor, State};

use crate::member::{GroupSession, subscription};
use crate::program::{Input, delimiters};
use crate::read::interrupt::Interrupt;
use crate::read::notices::Notices;

/// Transform records from one topic to another with any program, exactly once.
///
/// Records are passed to the command's standard input one per line, in batches from a single partition. Each line that
/// the command prints becomes a record of the destination topic. If the command exits with 0, its output and the
/// group's offset are committed in one transaction. If it fails, or klamm is killed, nothing is committed and the batch
/// is processed again. A read_committed consumer, such as 'klamm consume', sees the result of each record exactly once.
///
/// The command is started once for each batch and reaches end of input, so sort, uniq, awk and jq work as they do on a
/// file. A batch consists of the records fetched since the previous batch, up to --batch. Even with a large backlog,
/// batches fill up to --batch only with --every. Side effects of the command, and state that it keeps between batches,
/// are not part of the transaction and may be repeated. If klamm is killed by SIGKILL, a running command continues
/// until it exits.
///
/// A shell pipeline has the exit code of its last program; use 'set -o pipefail' to detect failures of the others.
///
/// Order is preserved: output without a key goes to the partition with the same number as its source, and output with a
/// key is partitioned by key. Run the same command line on several machines to divide the partitions among them. If an
/// instance is killed, its partitions are reassigned when its session times out: after 45 seconds (10 with -d), or -X
/// session.timeout.ms.
///
/// By default each line is a value. -K adds keys; --json adds keys, headers and timestamps; -D '' passes raw bytes in
/// both directions. --stdin and --stdout set the format of one direction only. pipe stops before a value that
/// contains the delimiter, which the command would take for several records.
///
/// The command's environment contains KLAMM_TOPIC, KLAMM_PARTITION, KLAMM_OFFSET (of the first record) and
/// KLAMM_RECORDS (the number of records). It must finish each batch within five minutes, or -X max.poll.interval.ms. A
/// new group starts at the earliest offset. If the group's offsets may have expired after it wrote to the destination,
/// pipe refuses to start until 'klamm groups reset' says where to begin.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Exit codes: 0 finished (-e) or stopped by SIGTERM, 1 the command or the cluster failed, 3 damage was found or tombstones may have been missed, \
130 interrupted. In every case, running the same command line again resumes from the last committed batch.

Examples:
  klamm pipe orders upper -g up -e -d data -- tr a-z A-Z
  klamm pipe a b -g up -- tr a-z A-Z
  klamm pipe logs errors -g errors -- sh -c 'grep ERROR || [ $? = 1 ]'     # grep exits with 1 on no match
  klamm pipe orders large -g large --json -- jq -c 'select(.value | fromjson | .total > 1000)'
  klamm pipe orders emails -g mail --stdin '%k %s\\n' -- awk '{ print $1 }'
  klamm pipe clicks counts -g count --every 1m --batch 1000000 -- bash -o pipefail -c 'sort | uniq -c'
  klamm pipe photos small -g small --batch 1 -D '' -- convert - -resize 200x200 jpg:-
  klamm pipe orders checked -g check --on-error retry -- ./check
  klamm pipe raw clean -g clean -e -d DIR -- ./clean     # without a broker
  klamm pipe old new -g copy --json -e -- cat        # copy the existing records")]
pub struct Args {
    /// The topic to read, or a pattern, such as web* or ^web
    #[arg(value_name = "SRC")]
    source: String,

    /// The topic to write to
    #[arg(value_name = "DST")]
    destination: String,

    /// The consumer group that stores the progress and divides the partitions among instances
    #[arg(short, long, value_name = "GROUP")]
    group: String,

    /// The program and its arguments. No shell is involved; use sh -c '…' for a shell command
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,

    /// The maximum number of records for one run of the command
    #[arg(long, value_name = "N", default_value = "10000", value_parser = clap::value_parser!(u64).range(1..))]
    batch: u64,

    /// Collect records for this long before running the command; by default it runs as soon as records are available
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    every: Option<Duration>,

    /// What to do when the command fails
    #[arg(long, value_name = "WHAT", default_value = "stop")]
    on_error: OnError,

    /// The delimiter after each record, in both directions; if empty, the whole output of a run is one record
    #[arg(short = 'D', long, value_name = "DELIMITER", default_value = "\\n", conflicts_with_all = ["format", "json"])]
    delimiter: String,

    /// The delimiter between key and value, in both directions
    #[arg(short = 'K', long, value_name = "DELIMITER", conflicts_with_all = ["format", "json"])]
    key_delimiter: Option<String>,

    /// Treat an empty key or value in the command's output as null
    #[arg(short = 'Z', long)]
    null: bool,

    /// The format string for both directions, as for 'klamm consume -f' and 'klamm produce -f'
    #[arg(short = 'f', long, value_name = "FORMAT", conflicts_with = "json")]
    format: Option<String>,

    /// Use one JSON object per line in both directions, including key, headers and timestamp
    #[arg(long, short_alias = 'J')]
    json: bool,

    /// The format of the command's input only: a format string, or json
    #[arg(long, value_name = "FORMAT")]
    stdin: Option<String>,

    /// The format of the command's output only: a format string, or json
    #[arg(long, value_name = "FORMAT")]
    stdout: Option<String>,

    /// The compression codec: none, gzip, snappy, lz4 or zstd
    #[arg(short = 'z', long, value_name = "CODEC")]
    compression: Option<String>,

    /// Stop at the current end of the source topic
    #[arg(short, long)]
    exit: bool,

    #[command(flatten)]
    connection: Connection,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let mut config = config(args, output)?;
    let subscription = subscription(std::slice::from_ref(&args.source), config.group.excludes_internal)?;
    TopicName::new(&args.destination).map_err(|error| usage(error.to_string()))?;
    let reads_destination = |pattern: &regex::Regex| pattern.is_match(&args.destination);
    if args.source == args.destination || subscription.pattern.as_ref().is_some_and(reads_destination) {
        return Err(usage(format!(
            "{} is both a source and the destination: its records would loop forever",
            args.destination
        )));
    }
    let plan = plan(args)?;
    let runtime = Runtime::new(2)?;
    let interrupt = Interrupt::listen(&runtime, true);
    let outcome = runtime.block_on(async {
        let session =
            GroupSession::open(&args.connection, &mut config, &args.group, &subscription, args.exit, output)
                .await?;
        let outcome = async {
            session.check_topics(&subscription).await?;
            require_fencing(&session.cluster).await?;
            let cluster = session.cluster.clone();
            let group = session.group.clone();
            repetition::check(&group, &subscription, &args.destination, &config, output).await?;
            let (producer, destination) =
                open_destination(&cluster, &config, &args.destination, output).await?;
            let rack = &config.consumer.rack;
            let membership = Membership::join(
                &group,
                subscription.clone(),
                &config.group,
                rack,
                &random::id().to_string(),
            );
            let work = Processor {
                plan,
                notices: Notices::new(&config.client, Some(&args.group)),
                clock: Arc::clone(&cluster.options().clock),
                config,
                cluster,
                group,
                subscription,
                membership,
                producer,
                destination,
                interrupt: Arc::clone(&interrupt),
                output,
                state: State::default(),
            };
            work.run().await
        };
        let outcome = outcome.await;
        session.close(outcome.is_err()).await.and(outcome)
    });
    runtime.shutdown_timeout(Duration::ZERO);
    let exit = outcome?;
    Ok(if interrupt.has_cut_short(args.exit) { Exit::Interrupted } else { exit })
}

/// Without the member's generation in TxnOffsetCommit, two members could commit the same batch (KIP-447).
async fn require_fencing(cluster: &Cluster) -> anyhow::Result<()> {
    const FENCING_FROM: i16 = 3;
    cluster.require_transactions().await?;
    anyhow::ensure!(
        cluster.version_of::<TxnOffsetCommitRequest>().await? >= Some(FENCING_FROM),
        "the cluster cannot fence a group member's transactions: pipe requires klamm, or Apache Kafka 2.5 or later"
    );
    Ok(())
}

async fn open_destination(
    cluster: &Cluster,
    config: &ClientConfig,
    topic: &str,
    output: &mut Output,
) -> anyhow::Result<(Producer, TopicHandle)> {
    let (mut producer, _) = Producer::start(cluster.clone(), config.producer.clone())?;
    if config.producer.request_bytes_max == ProducerOptions::default().request_bytes_max {
        // The source topic accepted these records, so leave the size limit to the destination topic.
        producer.send_any_size();
    }
    let is_new = matches!(has_topic(cluster, topic).await, Ok(false));
    let opened = producer.open_topic(topic).await;
    let destination = opened
        .map_err(|error| denial::explain(error, cluster.options(), "write", &format!("topic:{topic}")))?;
    if is_new
        && producer.replication_factor(destination) == 1
        && let Some(warning) = single_replica_warning(cluster, topic)
    {
        output.warn(warning);
    }
    // Fence any earlier instance with this transactional id and abort its open transaction now, not at its timeout.
    producer.begin().await?;
    Ok((producer, destination))
}

fn config(args: &Args, output: &mut Output) -> anyhow::Result<ClientConfig> {
    let mut config = args.connection.client_config(output)?;
    if args.group.is_empty() {
        return Err(usage("'--group' is empty"));
    }
    if !config.producer.is_idempotent() {
        return Err(usage("'-X': transactions require acks=all and enable.idempotence=true"));
    }
    if let Some(name) = &args.compression {
        config.producer.codec = Codec::from_name(name).ok_or_else(|| {
            usage(format!("'--compression {name}': expected none, gzip, snappy, lz4 or zstd"))
        })?;
    }
    config.group.commits = true;
    // A restarted static member reuses its transactional id and fences its predecessor. Other members use a random id.
    let instance = match &config.group.instance_id {
        Some(instance) => instance.clone(),
        None => random::id().to_string(),
    };
    config.producer.transactional_id = Some(format!("{}.{instance}", args.group));
    Ok(config)
}

fn plan(args: &Args) -> anyhow::Result<Plan> {
    let input = match format_of(args, args.stdin.as_ref(), "stdin") {
        Some((format, flag)) => Input::formatted(format, flag, false)?,
        None => Input::delimited(&args.delimiter, args.key_delimiter.as_deref(), false)?,
    };
    let has_format = args.json || args.format.is_some() || args.stdin.is_some() || args.stdout.is_some();
    Ok(Plan {
        command: args.command.clone(),
        input,
        splitter: splitter(args)?,
        policy: BatchPolicy { records_max: args.batch, every: args.every.unwrap_or_default() },
        on_error: args.on_error,
        ends: args.exit,
        warns_of_keys: !has_format && args.key_delimiter.is_none(),
    })
}

/// The format string of one direction and the flag that set it; `None` if delimiters apply.
fn format_of<'a>(
    args: &'a Args,
    own: Option<&'a String>,
    flag: &'static str,
) -> Option<(&'a str, &'static str)> {
    let own = own.map(|format| (format.as_str(), flag));
    let both = args.format.as_deref().map(|format| (format, "format"));
    own.or(both).or(args.json.then_some((JSON, "json")))
}

/// The parser for the command's output.
fn splitter(args: &Args) -> anyhow::Result<Splitter> {
    match format_of(args, args.stdout.as_ref(), "stdout") {
        Some((JSON, _)) => Ok(Splitter::Json),
        Some((format, flag)) if has_no_verb(format) => Err(usage(format!(
            "'--{flag} {format}': the format has no % directive; use '{JSON}' or a format string such as '%k: %s\\n'"
        ))),
        Some((format, flag)) => {
            let compiled = InputFormat::compile(format, args.null);
            Ok(Splitter::Format(compiled.map_err(|error| usage(format!("'--{flag}': {error}")))?))
        }
        None => {
            let (delimiter, key_delimiter) = delimiters(&args.delimiter, args.key_delimiter.as_deref())?;
            Ok(if delimiter.is_empty() {
                Splitter::Whole { key_delimiter, empty_is_null: args.null }
            } else {
                let delimited = Delimited::new(&delimiter, key_delimiter.as_deref(), args.null);
                Splitter::Delimited(Box::new(delimited))
            })
        }
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Command {
        #[command(flatten)]
        args: Args,
    }

    fn plan_of(line: &str) -> anyhow::Result<Plan> {
        let args = std::iter::once("pipe").chain(line.split(' '));
        plan(&Command::try_parse_from(args)?.args)
    }

    #[test]
    fn both_sides_have_one_form_unless_one_has_its_own() {
        let plan = plan_of("a b -g g --json --stdout %v\\n -- jq .value").unwrap();
        assert!(plan.input.renderer.is_json() && matches!(plan.splitter, Splitter::Format(_)));
        assert_eq!(plan.command, ["jq", ".value"]);
        let plan = plan_of("a b -g g --stdin json -- cat").unwrap();
        assert!(plan.input.renderer.is_json() && matches!(plan.splitter, Splitter::Delimited(_)));
        let plan = plan_of("a b -g g --batch 1 -D  -- cat").unwrap();
        assert!(matches!(&plan.splitter, Splitter::Whole { .. }));
    }

    #[test]
    fn wrong_flags_are_wrong_usage() {
        for wrong in [
            "a b -g g",
            "a b -- cat",
            "a -g g -- cat",
            "a b -g g --batch 0 -- cat",
            "a b -g g --stdin text -- cat",
            "a b -g g --stdout %q -- cat",
            "a b -g g --json -K : -- cat",
            "a b -g g --on-error pray -- cat",
        ] {
            assert!(plan_of(wrong).is_err(), "{wrong}");
        }
    }
}
