//! The command line of `klamm produce`.

use std::path::PathBuf;
use std::time::Duration;

use clap::ArgGroup;
use clap::builder::NonEmptyStringValueParser;
use klamm_cli_base::args::Connection;
use klamm_cli_base::csv::parse_separator;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::usage;
use klamm_cli_base::format::JSON;
use klamm_cli_base::lines::LineFlags;
use klamm_cli_base::render::PatternFlags;
use klamm_cli_base::schemas::RegistryArgs;
use klamm_cli_base::zones::ZoneFlag;
use klamm_client::Partitioner;
use klamm_query::LineFormat;

use crate::audit::AuditArgs;
use crate::write::sender::{CommitInterval, Rate};

const INPUT: &str = "Input";
const FILES: &str = "Log files";
const RECORDS: &str = "Records";
const DELIVERY: &str = "Delivery";

const LINE_FORMATS: [&str; 4] = ["delimiter", "key_delimiter", "format", "record_start"];

/// Send records from standard input or files to a topic.
///
/// Appends each line of the input to the topic as one record, in a cluster, or with -d in a log directory, which needs no broker.
/// A missing directory is created, and so is a missing topic if the broker allows it. Flags read keys, JSON, CSV and binary data.
///
/// The exit code is 0 only if every record was acknowledged, and with -d, synced to disk. --resume and --follow ship log files:
/// they store how far each file was sent, so that each line arrives once, through rotation and restarts.
#[derive(Debug, clap::Args)]
#[command(group(ArgGroup::new("shipping").multiple(true)), group(ArgGroup::new("transactional").multiple(true)))]
#[command(
    mut_arg("ignore_case", |arg| arg.hide_short_help(true)),
    mut_arg("invert_match", |arg| arg.hide_short_help(true)),
    mut_arg("fixed_strings", |arg| arg.hide_short_help(true))
)]
#[command(after_help = "\
By default each line, even an empty one, is the value of one record. Lines, CSV and JSON may be compressed with gzip or zstd.
Format strings (-f) are the same as for 'klamm consume -f', so the output of one is valid input for the other.
Timestamps in the input (--json, %T) are milliseconds and are sent unchanged. The record size limit is 1MiB \
(-X max.request.size); --json or -f raises it to the topic's max.message.bytes. While a pipe is open, its lines wait for a broker \
and for disk space, unless --timeout limits that. Other lines wait up to two minutes for a broker (-X delivery.timeout.ms), and \
are then reported as not sent.

Exit codes: 0 success, 1 failure or a record was not sent, 3 shipped lines were lost, 130 interrupted.

Examples:
  echo alice:5 | klamm produce orders -K : -d data
  klamm produce numbers < numbers.txt -b localhost:9092
  seq 1000 | klamm produce numbers
  klamm produce logs --follow '/var/log/app/*.log' -d /var/lib/klamm
  klamm produce orders --csv orders.csv --key-field .id
  klamm produce orders orders.txt -K '\\t' -z zstd --report
  klamm produce events events.jsonl --key-field .user --timestamp-field .ts
  klamm produce web --resume access.log --parse combined --timestamp-field .time
  klamm produce logs app.log.2.gz app.log.1 app.log --rate 1000
  klamm produce blobs -D '' picture.png -H type=image/png -k picture.png
  klamm consume a -e --json | klamm produce b --json
  klamm consume a -e -f '%K{big32}%k%V{big32}%v' | klamm produce b -f '%K{big32}%k%V{big32}%v'
  klamm produce orders orders.txt --audit audit
  klamm produce orders monday.txt --transactional-id import       # commit the whole file or nothing
  klamm produce logs --resume app.log --record-start '^[0-9]{4}-'
  klamm produce logs --follow app.log -o end --where '.level != \"debug\"' --jq 'del(.password)'
  klamm produce logs --resume app.log --dry-run                   # where is my line?
  klamm produce orders orders.jsonl --schema orders-value
  echo 42 | klamm produce reminders --delay 10m                   # for 'klamm work'
  journalctl -f | klamm produce logs -d /var/lib/klamm")]
pub struct Args {
    /// The topic, or one partition as TOPIC:N; if omitted or '-', each record names its own (--json, or %t in -f)
    pub(super) topic: Option<String>,

    /// Files to send, in order; '-' is standard input
    pub(super) files: Vec<PathBuf>,

    /// The record delimiter. If it is empty, each file is one record. Escapes: \n \t \r \0 \xNN
    #[arg(short = 'D', long, value_name = "DELIMITER", default_value = "\\n", conflicts_with = "format",
          help_heading = INPUT)]
    pub(super) delimiter: String,

    /// The delimiter between key and value
    #[arg(short = 'K', long, value_name = "DELIMITER", conflicts_with_all = ["format", "key"],
          help_heading = INPUT)]
    pub(super) key_delimiter: Option<String>,

    /// Parse records using a format string. It has %k for the key, %v the value, %K %V their lengths, %T the timestamp,
    /// %H %h{…} the headers; 'json' is the same as --json
    #[arg(short = 'f', long, value_name = "FORMAT", help_heading = INPUT)]
    pub(super) format: Option<String>,

    /// Read records as 'consume --json' prints them. That is one JSON object per line, as from 'kcat -J'. --report then
    /// prints JSON too. With --dry-run, it only makes the output JSON
    #[arg(long, help_heading = INPUT)]
    pub(super) json: bool,

    /// Send each row of CSV as a JSON object. The header names the fields. A cell becomes a number only if that keeps its
    /// text, unless --types or --schema says otherwise
    #[arg(long, conflicts_with_all = LINE_FORMATS, conflicts_with = "json_array", help_heading = INPUT)]
    pub(super) csv: bool,

    /// With --csv, the character between cells. Without it, a comma, a semicolon or a tab is recognized
    #[arg(long, value_name = "CHAR", requires = "csv", value_parser = parse_separator, hide_short_help = true,
          help_heading = INPUT)]
    pub(super) separator: Option<u8>,

    /// With --csv, read 2,5 as a number
    #[arg(long, requires = "csv", hide_short_help = true, help_heading = INPUT)]
    pub(super) decimal_comma: bool,

    /// With --csv, the columns' types: auto,zip=text. A type is auto, text, number or boolean; one without a name is
    /// for all other columns. An empty cell among numbers is null. auto reads 1,250.50 and 1.250,50, and keeps 007 as text
    #[arg(long, value_name = "LIST", requires = "csv", conflicts_with = "schema", hide_short_help = true, help_heading = INPUT)]
    pub(super) types: Vec<String>,

    /// With --csv, the names of the columns: id,name. The first row is then data; --skip-lines 1 leaves out a header
    #[arg(long, value_name = "LIST", requires = "csv", hide_short_help = true, help_heading = INPUT)]
    pub(super) names: Option<String>,

    /// With --csv, leave out the first N lines of each file
    #[arg(long, value_name = "N", requires = "csv", hide_short_help = true, help_heading = INPUT)]
    pub(super) skip_lines: Option<usize>,

    /// With --csv, read quotes as text. Many tab-separated files have no quoting
    #[arg(long, requires = "csv", hide_short_help = true, help_heading = INPUT)]
    pub(super) no_quotes: bool,

    /// Send each element of a JSON array
    #[arg(long, conflicts_with_all = LINE_FORMATS, help_heading = INPUT)]
    pub(super) json_array: bool,

    /// Begin a record only at lines that match. Other lines, such as those of a stack trace, belong to the record before
    /// them. The last record ends after five seconds without input
    #[arg(long, value_name = "REGEX", allow_hyphen_values = true, conflicts_with = "format", help_heading = INPUT)]
    pub(super) record_start: Option<String>,

    /// Decompress gzip and zstd with any -D or -f. Lines, CSV and JSON need no flag for that. Uncompressed input is read as
    /// it is
    #[arg(long, hide_short_help = true, help_heading = INPUT)]
    pub(super) decompress: bool,

    /// Split compressed input into lines as it is
    #[arg(long, conflicts_with_all = ["decompress", "csv", "json_array", "resume", "follow"], hide_short_help = true,
          help_heading = INPUT)]
    pub(super) no_decompress: bool,

    /// Treat an empty key or value as null. A record with a key and a null value is a tombstone
    #[arg(short = 'Z', long, hide_short_help = true, help_heading = INPUT)]
    pub(super) null: bool,

    /// After a signal, go on reading a pipe for so long. The program that writes into it can then log its shutdown. A second
    /// signal ends the wait, and 0 stops reading at once [default: 60s, or until no input has come for 15s]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, hide_short_help = true,
          help_heading = INPUT)]
    pub(super) drain: Option<Duration>,

    /// Only lines that match a regular expression. Its form is [!][k:|v:|hk:|hv:|h:NAME=|t:]PATTERN, as in 'klamm consume';
    /// ! selects the lines that do not match. If repeated, all patterns must match
    #[arg(long, value_name = "PATTERN", help_heading = INPUT)]
    pub(super) grep: Vec<String>,

    #[command(flatten, next_help_heading = INPUT)]
    pub(super) patterns: PatternFlags,

    /// Only lines that satisfy a jq condition. An example is .level != "debug". A line that is not JSON, or does not fit
    /// --parse, is kept. If repeated, all conditions must be true
    #[arg(long = "where", value_name = "CONDITION", help_heading = INPUT)]
    pub(super) conditions: Vec<String>,

    /// Send a jq program's results for each line. Each is one record: a string without its quotes, anything else as
    /// compact JSON. A line on which the program fails is reported by its number, and is neither sent nor shown. --key-field
    /// reads the result, and --timestamp-field reads the line, or else the result
    #[arg(long, value_name = "PROGRAM", allow_hyphen_values = true, help_heading = INPUT)]
    pub(super) jq: Option<String>,

    /// Stop after N records
    #[arg(short = 'c', long, value_name = "N", help_heading = INPUT)]
    pub(super) count: Option<u64>,

    /// Send what the files have gained since the last run. Each line arrives once, also through rotation and kills. A
    /// FILE may be a pattern in quotes
    #[arg(long, groups = ["shipping", "transactional"], conflicts_with_all = ["audit", "json_array"],
          help_heading = FILES)]
    pub(super) resume: bool,

    /// Like --resume, and keep sending. New files that match a pattern are sent too
    #[arg(long, groups = ["shipping", "transactional"], conflicts_with_all = ["audit", "json_array"],
          help_heading = FILES)]
    pub(super) follow: bool,

    /// Where the first run begins in the files that exist. Later runs continue from there, and send new files whole
    #[arg(short, long, value_name = "WHERE", requires = "shipping", hide_short_help = true, help_heading = FILES)]
    pub(super) offset: Option<FirstOffset>,

    /// Forget the positions in these files. They are then sent as in a first run
    #[arg(long, requires = "shipping", hide_short_help = true, help_heading = FILES)]
    pub(super) start_over: bool,

    /// Show what would be sent, and send nothing. It lists each file
    #[arg(long, requires = "shipping", help_heading = FILES)]
    pub(super) dry_run: bool,

    /// Keep the positions under this name, not the host's. Give it in containers, whose host names change
    #[arg(long, value_name = "NAME", requires = "shipping", value_parser = NonEmptyStringValueParser::new(),
          hide_short_help = true, help_heading = FILES)]
    pub(super) shipper: Option<String>,

    /// Also send a last line that has no line ending. That is once its file has not changed for a minute, or for IDLE;
    /// --flush=0 sends it at once
    #[arg(long, value_name = "IDLE", requires = "shipping", num_args = 0..=1, require_equals = true,
          default_missing_value = "1m", value_parser = parse_duration, hide_short_help = true, help_heading = FILES)]
    pub(super) flush: Option<Duration>,

    /// The key for records that have none
    #[arg(short, long, value_name = "KEY", help_heading = RECORDS)]
    pub(super) key: Option<String>,

    /// Take the key from this field of the JSON value. That is any jq expression, such as .user. A record without the
    /// field is an error, unless it has a key of its own or -k, --parse, --resume or --follow is given
    #[arg(long, value_name = "FIELD", conflicts_with = "key_delimiter", help_heading = RECORDS)]
    pub(super) key_field: Option<String>,

    /// The timestamp for records that have none. It is ISO 8601, epoch seconds or milliseconds, a local time such as 09:30, or -15m.
    /// All of them get the same time, also with 'now'
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, help_heading = RECORDS)]
    pub(super) timestamp: Option<String>,

    /// Take the timestamp from this field. It is ISO 8601, the time of a common server's log, or a number since 1970,
    /// local unless it or --time-zone names a zone; a shipper keeps the zone of its first run. With --parse, --resume or --follow,
    /// a line without a usable time gets that of the line before, plus the wait for it, or else that of the first dated line.
    /// Otherwise it is an error, unless it has a timestamp of its own or --timestamp is given
    #[arg(long, value_name = "FIELD", help_heading = RECORDS)]
    pub(super) timestamp_field: Option<String>,

    #[command(flatten, next_help_heading = RECORDS)]
    pub(super) lines: LineFlags,

    /// Add a header to every record. Without '=' its value is null. May be repeated
    #[arg(short = 'H', long = "header", value_name = "NAME=VALUE", help_heading = RECORDS)]
    pub(super) headers: Vec<String>,

    /// Add a header with the name of each line's file. With --resume and --follow, a rotated file has the name of its log
    #[arg(long, value_name = "HEADER", value_parser = NonEmptyStringValueParser::new(), hide_short_help = true,
          help_heading = RECORDS)]
    pub(super) file_header: Option<String>,

    /// Send every record to this partition
    #[arg(short, long, value_name = "N", value_parser = clap::value_parser!(i32).range(0..),
          help_heading = RECORDS)]
    pub(super) partition: Option<i32>,

    /// Send each record to the partition given in the input (--json, or %p in -f)
    #[arg(long, conflicts_with = "partition", hide_short_help = true, help_heading = RECORDS)]
    pub(super) keep_partition: bool,

    /// How records are partitioned: murmur2 (as in the Java client), crc32 (as in librdkafka), random, round-robin
    #[arg(long, value_name = "NAME", value_parser = Partitioner::NAMES, conflicts_with = "partition",
          hide_short_help = true, help_heading = RECORDS)]
    pub(super) partitioner: Option<String>,

    /// Encode JSON values by a schema file or a registry's subject. A file is a .proto or .avsc file, a folder of them or a
    /// descriptor set, and its records get no schema ID. Beside a registry, its path must begin with ./, ../ or /. A subject means
    /// its latest version; SUBJECT:N selects version N. short, integer, long, float or double writes Kafka's numbers
    #[arg(long, value_name = "FILE|SUBJECT", help_heading = RECORDS)]
    pub(super) schema: Option<String>,

    /// Like --schema, for keys
    #[arg(long, value_name = "FILE|SUBJECT", hide_short_help = true, help_heading = RECORDS)]
    pub(super) key_schema: Option<String>,

    /// With --schema, the name of the values' message or Avro type, if a file has several [default for a subject: its first
    /// message]
    #[arg(long, value_name = "NAME", requires = "schema", hide_short_help = true, help_heading = RECORDS)]
    pub(super) message: Option<String>,

    /// Like --message, for keys
    #[arg(long, value_name = "NAME", requires = "key_schema", hide_short_help = true, help_heading = RECORDS)]
    pub(super) key_message: Option<String>,

    /// With a schema, every Avro union names its branch, as 'klamm consume --union-branches' prints it
    #[arg(long, hide_short_help = true, help_heading = RECORDS)]
    pub(super) union_branches: bool,

    /// Delay delivery to 'klamm work' by this long. That applies to all share groups; other consumers see the records
    /// immediately. Requires klamm.delivery.delay.enable=true on the topic, which is set if this command creates the topic
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = RECORDS)]
    pub(super) delay: Option<Duration>,

    /// Like --delay, but until a given time: 09:30 or 2026-01-01T09:30, which are local, epoch milliseconds, +2h
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, conflicts_with = "delay", hide_short_help = true,
          help_heading = RECORDS)]
    pub(super) at: Option<String>,

    /// Compress with gzip, snappy, lz4 or zstd. A level may follow, as in zstd:9; the default is none
    #[arg(short = 'z', long, value_name = "CODEC", help_heading = DELIVERY)]
    pub(super) compression: Option<String>,

    /// Send an unfilled batch at most this often. Slow input then compresses better, but readers see lines up to that much
    /// later, and 'kill -9' loses those of a pipe that wait. A line after a longer pause leaves at once. With --follow, it is
    /// the time between commits [default: 1s with -z, except from a terminal or with --report or linger.ms; otherwise 0]
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, hide_short_help = true, help_heading = DELIVERY)]
    pub(super) linger: Option<Duration>,

    /// The acknowledgements to wait for: 0 (none), 1 (the leader) or all (all in-sync replicas)
    #[arg(short, long, value_name = "ACKS", allow_negative_numbers = true, hide_short_help = true,
          help_heading = DELIVERY)]
    pub(super) acks: Option<AcksArg>,

    /// Limit records or bytes of input: 100, 10/m, 1MB. Without a period, it is per second
    #[arg(long, value_name = "RATE", help_heading = DELIVERY)]
    pub(super) rate: Option<Rate>,

    /// Always wait without limit for a broker, disk space or a restore. Without it, only the lines of an open pipe or terminal do,
    /// once a broker has answered. After a signal, the delivery timeout applies again
    #[arg(long, hide_short_help = true, help_heading = DELIVERY)]
    pub(super) wait: bool,

    /// Send the whole input in one transaction. read_committed consumers see all of the records or none. With --resume
    /// and --follow, this replaces the id that is made from the topic, the shipper's name and the files
    #[arg(long, group = "transactional", value_name = "ID", conflicts_with = "audit", help_heading = DELIVERY)]
    pub(super) transactional_id: Option<String>,

    /// Commit every N records, or at an interval. A new transaction then begins. --resume and --follow commit at least
    /// every second by default
    #[arg(long, value_name = "N|DURATION", requires = "transactional", hide_short_help = true, help_heading = DELIVERY)]
    pub(super) commit_every: Option<CommitInterval>,

    /// Print the offset of every acknowledged record. Its topic and partition precede it
    #[arg(long, help_heading = DELIVERY)]
    pub(super) report: bool,

    /// Copy the input to standard output. Each record is copied as it is sent: without the lines that --grep and --where
    /// drop, and as --jq rewrites it
    #[arg(short = 'T', long, conflicts_with = "report", help_heading = DELIVERY)]
    pub(super) tee: bool,

    /// With --tee, do not escape control characters on a terminal
    #[arg(long, requires = "tee", hide_short_help = true, help_heading = DELIVERY)]
    pub(super) raw: bool,

    #[command(flatten)]
    pub(super) registry: RegistryArgs,

    #[command(flatten)]
    pub(super) audit: AuditArgs,

    #[command(flatten)]
    pub(super) zone: ZoneFlag,

    #[command(flatten)]
    pub(super) connection: Connection,
}

impl Args {
    /// Without its partition.
    pub(super) fn topic(&self) -> Option<&str> {
        self.topic.as_deref().filter(|&topic| topic != "-")?.split(':').next()
    }

    pub(super) fn ships(&self) -> bool {
        self.resume || self.follow
    }

    /// Whether a line is sent even if it lacks its key or time. A shipper's line cannot be corrected and sent again.
    pub(super) fn keeps_lines(&self) -> anyhow::Result<bool> {
        Ok(self.lines.format()?.is_some() || (self.ships() && !self.csv))
    }

    /// Whether `--where` or `--jq` is given.
    pub(super) fn has_query(&self) -> bool {
        !self.conditions.is_empty() || self.jq.is_some()
    }

    pub(super) fn has_schema(&self) -> bool {
        self.schema.is_some() || self.key_schema.is_some()
    }

    /// Whether the input is written as a whole or not at all.
    pub(super) fn is_all_or_nothing(&self) -> bool {
        self.transactional_id.is_some() && self.commit_every.is_none() && !self.ships()
    }

    pub(super) fn reads_json(&self) -> bool {
        (self.json && !self.dry_run) || self.format.as_deref() == Some(JSON)
    }

    /// The conflicts that clap cannot check. For example, `--json` is no input format in a dry run.
    pub(super) fn check_conflicts(&self) -> anyhow::Result<()> {
        if self.wait && self.transactional_id.is_some() && !self.ships() {
            return Err(usage(
                "'--wait' cannot be used with '--transactional-id', because a transaction times out",
            ));
        }
        let reads_text = !matches!(self.lines.format()?, None | Some(LineFormat::Json));
        let encodes_lines = self.schema.is_some() && self.jq.is_none();
        if reads_text && (self.csv || self.json_array || encodes_lines) {
            return Err(usage("'-R' and '--parse' read lines of text, but the values are JSON"));
        }
        let others = [
            (self.delimiter != "\\n", "--delimiter"),
            (self.key_delimiter.is_some(), "--key-delimiter"),
            (self.format.is_some(), "--format"),
            (self.record_start.is_some(), "--record-start"),
            (self.csv, "--csv"),
            (self.json_array, "--json-array"),
        ];
        match others.into_iter().find(|(is_given, _)| *is_given && self.json && !self.dry_run) {
            Some((_, flag)) => Err(usage(format!("the argument '--json' cannot be used with '{flag}'"))),
            None => Ok(()),
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum FirstOffset {
    #[value(alias = "earliest")]
    Beginning,
    #[value(alias = "latest")]
    End,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(super) enum AcksArg {
    #[value(name = "0")]
    None,
    #[value(name = "1", alias = "leader")]
    Leader,
    #[value(name = "all", alias = "-1")]
    All,
}
