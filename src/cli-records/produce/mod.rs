//! `klamm produce`: sends records from standard input or files to a topic.
//!
//! Nothing is dropped silently: empty lines are records, each failure is reported with its line number, and the exit
//! code is 0 only if every record was acknowledged (with `-d`, synced to disk).

mod decompress;
mod delay;
mod encoding;
mod extent;
mod feed;
mod fields;
mod interrupt;
mod lines;
mod oversize;
mod rate;
mod record;
mod report;
mod signatures;
mod source;
mod topics;
mod transaction;
mod waker;

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use delay::Due;
use feed::Feed;
use fields::Fields;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::format::escape::unescape;
use klamm_cli_base::format::input::{Delimited, InputFormat, Splitter};
use klamm_cli_base::format::{JSON, has_no_verb};
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::{Encoder, EncodingOptions, RegistryArgs};
use klamm_client::{Acks, ClientConfig, Partitioner};
use klamm_record::Codec;
use klamm_types::{Clock, SystemClock, TopicName, parse_duration, parse_time};
use rate::Rate;
use record::Fixed;
use transaction::{CommitInterval, TransactionOptions};

use crate::audit::{AuditArgs, Auditor};
use crate::audit_tally::Side;

/// The default transaction timeout, which is the brokers' default `transaction.max.timeout.ms`.
const INPUT_TIMEOUT: Duration = Duration::from_secs(15 * 60);

/// The default `batch.size` with zstd, which compresses inputs above 256 KiB both faster and better.
const ZSTD_BATCH_BYTES: usize = 512 << 10;

/// Send records from standard input or files to a topic.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
By default each line, even an empty one, is the value of one record.
Format strings (-f) are the same as for 'klamm consume -f', so the output of one is valid input for the other.
Timestamps in the input (--json, %T) are milliseconds and are sent unchanged. The record size limit is 1MiB \
(-X max.request.size); with --json or -f it is the topic's max.message.bytes. If the disk is full, the command stops \
immediately and reports the last line written.

Examples:
  klamm produce numbers < numbers.txt
  seq 1000 | klamm produce numbers
  klamm produce orders orders.txt -K '\\t' -z zstd --report
  klamm produce events events.jsonl --key-field .user --timestamp-field .ts
  klamm produce logs --decompress app.log.*.gz --rate 1000
  klamm produce blobs -D '' picture.png -H type=image/png -k picture.png
  klamm consume a -e --json | klamm produce b --json
  klamm consume a -e -f '%K{big32}%k%V{big32}%v' | klamm produce b -f '%K{big32}%k%V{big32}%v'
  klamm produce orders orders.txt --audit audit
  klamm produce orders monday.txt --transactional-id import       # commit the whole file or nothing
  tail -F app.log | klamm produce logs --transactional-id app --commit-every 5s
  klamm produce orders orders.jsonl --schema orders-value
  echo 42 | klamm produce reminders --delay 10m                   # for 'klamm work'
  journalctl -f | klamm produce logs -d /var/lib/klamm")]
pub struct Args {
    /// The topic; if omitted or '-', each record names its own (--json, or %t in -f)
    topic: Option<String>,

    /// Files to send, in order; '-' is standard input
    files: Vec<PathBuf>,

    /// The record delimiter; if empty, each file is one record. Escapes: \n \t \r \0 \xNN
    #[arg(short = 'D', long, value_name = "DELIMITER", default_value = "\\n", conflicts_with_all = ["format", "json"])]
    delimiter: String,

    /// The delimiter between key and value
    #[arg(short = 'K', long, value_name = "DELIMITER", conflicts_with_all = ["format", "json", "key"])]
    key_delimiter: Option<String>,

    /// Parse records using a format string: %k key, %v value, %K %V their lengths, %T timestamp, %H %h{…} headers;
    /// 'json' is the same as --json
    #[arg(short = 'f', long, value_name = "FORMAT", conflicts_with = "json")]
    format: Option<String>,

    /// Read one JSON object per line, as printed by 'consume --json' and 'kcat -J'. --report then prints JSON too
    #[arg(long)]
    json: bool,

    /// The key for records that have none
    #[arg(short, long, value_name = "KEY")]
    key: Option<String>,

    /// Take the key from this field of the JSON value, such as .user; any jq expression is allowed. A record without
    /// the field is an error, unless it has a key of its own or -k is given
    #[arg(long, value_name = "FIELD", conflicts_with = "key_delimiter")]
    key_field: Option<String>,

    /// Take the timestamp from this field of the JSON value, such as .ts: ISO 8601, or epoch seconds, milliseconds,
    /// microseconds or nanoseconds. A record without the field is an error, unless it has a timestamp of its own or
    /// --timestamp is given
    #[arg(long, value_name = "FIELD")]
    timestamp_field: Option<String>,

    /// Decompress input that is compressed with gzip or zstd; uncompressed input is read as it is
    #[arg(long)]
    decompress: bool,

    /// Send at most this many records per second, or this much input with a unit of bytes: 100, 10/m, 1MB, 64KiB/s
    #[arg(long, value_name = "RATE")]
    rate: Option<Rate>,

    /// Send every record to this partition
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..))]
    partition: Option<i32>,

    /// Add a header to every record; without '=' its value is null. May be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE")]
    headers: Vec<String>,

    /// The timestamp for records that have none: ISO 8601, epoch seconds or milliseconds, 09:30, -15m
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    timestamp: Option<String>,

    /// Delay delivery to share groups ('klamm work') by this long; other consumers see the records immediately.
    /// Requires klamm.delivery.delay.enable=true on the topic, which is set if this command creates the topic
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    delay: Option<Duration>,

    /// Like --delay, but until a given time: ISO 8601 (UTC by default), epoch milliseconds, +2h
    #[arg(long, value_name = "TIME", conflicts_with = "delay")]
    at: Option<String>,

    /// Treat an empty key or value as null
    #[arg(short = 'Z', long)]
    null: bool,

    /// Send each record to the partition given in the input (--json, or %p in -f)
    #[arg(long, conflicts_with = "partition")]
    keep_partition: bool,

    /// The compression codec: none, gzip, snappy, lz4 or zstd, with an optional level such as zstd:9
    #[arg(short = 'z', long, value_name = "CODEC")]
    compression: Option<String>,

    /// The acknowledgements to wait for: 0 (none), 1 (the leader) or all (all in-sync replicas)
    #[arg(short, long, value_name = "ACKS", allow_negative_numbers = true)]
    acks: Option<AcksArg>,

    /// How records are partitioned: murmur2 (as in the Java client), crc32 (as in librdkafka), random, round-robin
    #[arg(long, value_name = "NAME", value_parser = Partitioner::NAMES, conflicts_with = "partition")]
    partitioner: Option<String>,

    /// Print the topic, partition and offset of every acknowledged record
    #[arg(long)]
    report: bool,

    /// Copy each record of the input to standard output as it is sent
    #[arg(short = 'T', long, conflicts_with = "report")]
    tee: bool,

    /// With --tee, do not escape control characters on a terminal
    #[arg(long, requires = "tee")]
    raw: bool,

    /// Stop after N records
    #[arg(short = 'c', long, value_name = "N")]
    count: Option<u64>,

    /// Serialize JSON values with the latest schema of this subject; SUBJECT:N selects version N
    #[arg(long, value_name = "SUBJECT")]
    schema: Option<String>,

    /// Serialize JSON keys with the schema of this subject
    #[arg(long, value_name = "SUBJECT")]
    key_schema: Option<String>,

    /// With --schema, the Protobuf message type to use [default: the first in the file]
    #[arg(long, value_name = "NAME", requires = "schema")]
    message: Option<String>,

    /// With a schema, every Avro union names its branch, as 'klamm consume --union-branches' prints it
    #[arg(long)]
    union_branches: bool,

    /// Send the whole input in one transaction with this transactional id: read_committed consumers see all of the
    /// records or none
    #[arg(long, value_name = "ID", conflicts_with = "audit")]
    transactional_id: Option<String>,

    /// Commit after every N records, or at an interval such as 10s, and continue in a new transaction
    #[arg(long, value_name = "N|DURATION", requires = "transactional_id")]
    commit_every: Option<CommitInterval>,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    audit: AuditArgs,

    #[command(flatten)]
    connection: Connection,
}

impl Args {
    fn reads_json(&self) -> bool {
        self.json || self.format.as_deref() == Some(JSON)
    }
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
enum AcksArg {
    #[value(name = "0")]
    None,
    #[value(name = "1", alias = "leader")]
    Leader,
    #[value(name = "all", alias = "-1")]
    All,
}

/// Failed records are reported on stderr and set exit code 1; they do not make this return an error.
pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let config = config(args, output)?;
    let mut feed = feed(args)?;
    feed.commits = args.transactional_id.is_some().then(|| TransactionOptions {
        every: args.commit_every,
        timeout: config.producer.transaction_timeout(),
        delivery_timeout: config.producer.delivery_timeout,
        begin_timeout: config.producer.leader_timeout,
    });
    let auditor = Auditor::start(&args.audit, Side::Produced, None, &args.connection, &config.client)?;
    let tally = auditor.as_ref().map(Auditor::tally);
    let runtime = Runtime::new(2)?;
    if args.schema.is_some() || args.key_schema.is_some() {
        let named = runtime.block_on(args.registry.resolved_or_advertised(&args.connection, output))?;
        let registry = named.registry(&config)?;
        let encoder = |subject: &Option<String>, message, side| {
            let topic_subject = args.topic.as_ref().filter(|it| *it != "-").map(|it| format!("{it}-{side}"));
            let options = EncodingOptions { message, union_branches: args.union_branches, topic_subject };
            let encoder =
                subject.as_ref().map(|subject| runtime.block_on(Encoder::new(&registry, subject, options)));
            encoder.transpose()
        };
        feed.encoders = (
            encoder(&args.key_schema, None, "key")?,
            encoder(&args.schema, args.message.as_deref(), "value")?,
        );
    }
    let (cluster, embedded) = runtime.block_on(args.connection.connect(config.client))?;
    let exit = feed.run(&runtime, cluster, config.producer, tally, output);
    // Sync the log directory before reporting the outcome, even after a failure.
    if let Some(embedded) = embedded {
        runtime.block_on(embedded.stop()).context("the written records may not be synced to disk")?;
    }
    // Write the audit counts even if producing failed.
    let counted = auditor.map_or(Ok(()), Auditor::close);
    let exit = exit?;
    counted?;
    // Nothing is in flight, and connections close with the process.
    runtime.shutdown_timeout(Duration::ZERO);
    Ok(exit)
}

fn config(args: &Args, output: &mut Output) -> anyhow::Result<ClientConfig> {
    let mut config = args.connection.client_config(output)?;
    let producer = &mut config.producer;
    producer.leader_timeout = args.connection.timeout.is_given.then_some(args.connection.timeout.time);
    if let Some(acks) = args.acks {
        producer.acks = match acks {
            AcksArg::None => Acks::None,
            AcksArg::Leader => Acks::Leader,
            AcksArg::All => Acks::All,
        };
    }
    if producer.idempotence == Some(true) && producer.acks != Acks::All {
        return Err(usage("'--acks': enable.idempotence=true requires --acks all"));
    }
    if let Some(given) = &args.compression {
        let (name, level) = given.split_once(':').map_or((given.as_str(), None), |(n, l)| (n, Some(l)));
        producer.codec = Codec::from_name(name).ok_or_else(|| {
            usage(format!("'--compression {given}': expected none, gzip, snappy, lz4 or zstd"))
        })?;
        if let Some(level) = level {
            let level = level
                .parse()
                .map_err(|_| usage(format!("'--compression {given}': the level is not a number")))?;
            producer.levels.push((producer.codec, level));
        }
        producer.compression().map_err(|error| usage(format!("'--compression {given}': {error}")))?;
    }
    if producer.codec == Codec::Zstd {
        producer.batch_bytes.get_or_insert(ZSTD_BATCH_BYTES);
    }
    if let Some(name) = &args.partitioner {
        producer.partitioner = name.parse().map_err(usage)?;
    }
    match &args.transactional_id {
        Some(id) if id.is_empty() => return Err(usage("'--transactional-id' is empty")),
        Some(_) if !producer.is_idempotent() => {
            return Err(usage("'--transactional-id' requires --acks all and enable.idempotence=true"));
        }
        Some(id) => {
            producer.transactional_id = Some(id.clone());
            producer.transaction_timeout.get_or_insert(INPUT_TIMEOUT);
        }
        None if producer.transaction_timeout.is_some() => {
            output.warn("transaction.timeout.ms has no effect without '--transactional-id ID'");
        }
        None => {}
    }
    if matches!(args.connection.target()?, Target::Dir(_)) {
        // Another process can take over the directory at any time, and only idempotent batches can be retried safely.
        producer.acks = Acks::All;
        producer.idempotence = None;
    }
    Ok(config)
}

fn feed(args: &Args) -> anyhow::Result<Feed> {
    let topic = args.topic.as_deref().filter(|&topic| topic != "-");
    if let Some(topic) = topic {
        TopicName::new(topic).map_err(|error| usage(error.to_string()))?;
    }
    let names_topics = args.reads_json() || args.format.as_ref().is_some_and(|format| format.contains("%t"));
    if topic.is_none() && !names_topics {
        return Err(usage("no topic given: name one, or take each record's topic from --json or %t in -f"));
    }
    let names_partitions =
        args.reads_json() || args.format.as_ref().is_some_and(|format| format.contains("%p"));
    if args.keep_partition && !names_partitions {
        return Err(usage("'--keep-partition': records have a partition only with --json, or %p in -f"));
    }
    let now_ms = SystemClock::new().now_ms();
    let time = |text: &Option<String>, flag: &str| {
        let parsed = text.as_ref().map(|text| parse_time(text, now_ms)).transpose();
        parsed.map_err(|error| usage(format!("'--{flag}': {error}")))
    };
    let timestamp_ms = time(&args.timestamp, "timestamp")?;
    let due = args.delay.map(Due::After).or(time(&args.at, "at")?.map(Due::AtMs));
    if due.is_some() && topic.is_none() {
        return Err(usage("'--delay' and '--at' require a topic on the command line"));
    }
    Ok(Feed {
        splitter: splitter(args)?,
        files: args.files.clone(),
        topic: topic.map(str::to_owned),
        fixed: Fixed {
            key: args
                .key
                .as_ref()
                .filter(|key| !(args.null && key.is_empty()))
                .map(|k| k.clone().into_bytes()),
            has_key: args.key.is_some(),
            partition: args.partition,
            headers: args.headers.iter().map(|text| header(text)).collect::<anyhow::Result<_>>()?,
            timestamp_ms,
            due,
            keeps_partition: args.keep_partition,
        },
        fields: Fields::new(
            args.key_field.as_deref(),
            args.timestamp_field.as_deref(),
            args.key_schema.is_some(),
            args.null,
        )?,
        rate: args.rate,
        decompresses: args.decompress,
        is_report: args.report,
        is_json: args.reads_json(),
        is_tee: args.tee,
        is_raw: args.raw,
        target: args.connection.target_flag(),
        count_max: args.count.unwrap_or(u64::MAX),
        commits: None,
        encoders: (None, None),
    })
}

fn splitter(args: &Args) -> anyhow::Result<Splitter> {
    if args.reads_json() {
        let key = args.key_schema.is_some();
        let value = args.schema.is_some();
        return Ok(if key || value { Splitter::JsonValues { key, value } } else { Splitter::Json });
    }
    if let Some(format) = &args.format {
        if has_no_verb(format) {
            return Err(usage(format!(
                "'--format {format}': the format has no % directive to read; use '{JSON}' or a format string such as \
                 '%k: %v\\n'"
            )));
        }
        let format = InputFormat::compile(format, args.null);
        return Ok(Splitter::Format(format.map_err(|error| usage(format!("'--format': {error}")))?));
    }
    let delimiter = unescape(&args.delimiter).map_err(|error| usage(format!("'--delimiter': {error}")))?;
    let key_delimiter = match args.key_delimiter.as_deref().map(unescape) {
        Some(Ok(empty)) if empty.is_empty() => return Err(usage("'--key-delimiter' is empty")),
        Some(Ok(delimiter)) => Some(delimiter),
        Some(Err(error)) => return Err(usage(format!("'--key-delimiter': {error}"))),
        None => None,
    };
    if !delimiter.is_empty() {
        let delimited = Delimited::new(&delimiter, key_delimiter.as_deref(), args.null);
        return Ok(Splitter::Delimited(Box::new(delimited)));
    }
    Ok(Splitter::Whole { key_delimiter, empty_is_null: args.null })
}

/// `NAME=VALUE`, `NAME=` (empty) or `NAME` (null).
fn header(text: &str) -> anyhow::Result<(Vec<u8>, Option<Vec<u8>>)> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value)),
        None => (text, None),
    };
    if name.is_empty() {
        return Err(usage(format!("'--header {text}': the name is empty")));
    }
    Ok((name.as_bytes().to_vec(), value.map(|value| value.as_bytes().to_vec())))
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

    fn feed_of(line: &[&str]) -> anyhow::Result<Feed> {
        let args = std::iter::once("produce").chain(line.iter().copied());
        feed(&Command::try_parse_from(args)?.args)
    }

    #[test]
    fn a_topic_must_come_from_somewhere() {
        assert!(feed_of(&["t"]).is_ok());
        assert!(feed_of(&["--json"]).is_ok_and(|feed| feed.topic.is_none()));
        assert!(feed_of(&["-f", "json"]).is_ok_and(|feed| feed.is_json));
        assert!(feed_of(&["t", "-a", "-1"]).is_ok());
        assert!(feed_of(&["-", "--json", "file"]).is_ok_and(|feed| feed.files.len() == 1));
        assert!(feed_of(&["-f", "%t %v\\n"]).is_ok());
        for wrong in [&[][..], &["-"], &["a/b"], &["-f", "%v\\n"]] {
            assert!(feed_of(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn wrong_flags_are_wrong_usage_before_anything_is_sent() {
        for wrong in [
            &["t", "-D", "\\q"][..],
            &["t", "-K", ""],
            &["t", "-f", "%q"],
            &["t", "-f", "%v", "--json"],
            &["t", "-f", "text"],
            &["t", "-p", "-1"],
            &["t", "-H", "=x"],
            &["t", "--timestamp", "soon"],
            &["t", "-p", "1", "--keep-partition"],
            &["t", "--keep-partition"],
            &["t", "--key-field", "user"],
            &["t", "--key-field", ".user", "-K", ":"],
            &["t", "--timestamp-field", ".ts |"],
            &["t", "--rate", "0"],
            &["t", "-p", "1", "--partitioner", "random"],
        ] {
            assert!(feed_of(wrong).is_err(), "{wrong:?}");
        }
    }

    #[test]
    fn headers_may_be_null_or_empty() {
        assert_eq!(header("a=b=c").unwrap(), (b"a".to_vec(), Some(b"b=c".to_vec())));
        assert_eq!(header("a=").unwrap(), (b"a".to_vec(), Some(Vec::new())));
        assert_eq!(header("a").unwrap(), (b"a".to_vec(), None));
    }
}
