//! `klamm dump-segment`: prints the files of a log directory in the format of `kafka-dump-log`.
//!
//! It never writes to them. Damage is reported on stderr with file and position, the dump continues, and the exit code
//! is 3.
//!
//! 1. [`run`] turns the flags into a [`request`]. `--summary` and `--hex` go on in [`summary`] and [`hex`].
//! 2. [`targets`] finds the files, and [`files`] passes each to [`batches`], [`indexes`] or [`small_files`].
//! 3. Those print through [`lines`], which has an implementation for each view, such as [`text`] and [`json`].
//! 4. [`coverage`] reports the offsets that are missing between the segments.

mod batches;
mod coverage;
mod decode;
mod dump;
mod files;
mod folder;
mod format;
mod hex;
mod indexes;
mod java_json;
mod java_text;
mod journal;
mod json;
mod lines;
mod next_intact;
mod offsets;
mod range;
mod request;
mod restore;
mod schemas;
mod small_files;
mod summary;
mod table;
mod targets;
mod text;
mod transactions;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_cli_base::args::ClientProperties;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::format::RecordFormat;
use klamm_cli_base::internal_topics::{GROUP_RECORDS, SHARE_STATE_RECORDS, TRANSACTION_RECORDS};
use klamm_cli_base::lines::LineFlags;
use klamm_cli_base::output::Output;
use klamm_cli_base::render::Conditions;
use klamm_cli_base::schemas::{DecodingArgs, RegistryArgs, Side};
use klamm_cli_base::times::parse_window;
use klamm_cli_base::zones::ZoneFlag;
use klamm_record::DecompressionLimits;
use klamm_storage::Disk;
use klamm_types::{
    Clock, METADATA_TOPIC, OFFSETS_TOPIC, SHARE_STATE_TOPIC, SystemClock, TRANSACTION_STATE_TOPIC,
};

use self::dump::Dump;
use crate::dump_segment::decode::{DecoderClass, RecordDecoder};
use crate::dump_segment::format::FormatLines;
use crate::dump_segment::json::JsonLines;
use crate::dump_segment::lines::{Lines, RecordOptions};
use crate::dump_segment::next_intact::NextIntact;
use crate::dump_segment::offsets::OffsetFlag;
use crate::dump_segment::range::{Bound, Range};
use crate::dump_segment::request::{IndexCheck, Request, View};
use crate::dump_segment::schemas::{SchemaFlags, Schemas};
use crate::dump_segment::table::BatchTable;
use crate::dump_segment::text::KafkaLines;
use crate::verify::paths;

/// The flags that concern records, which the views of whole batches do not show.
const RECORD_FLAGS: [&str; 8] = [
    "deep_iteration",
    "print_data_log",
    "conditions",
    "decoder",
    "key_decoder_class",
    "value_decoder_class",
    "schema",
    "key_schema",
];
/// Generous, because a batch that a broker accepted can be very large when decompressed. Memory is allocated for one
/// record at a time.
const LIMITS: DecompressionLimits = DecompressionLimits { floor_bytes: 4 << 30, ratio: 1_000 };

/// Print the contents of segments and other files of a log directory.
///
/// Reads files written by klamm or Apache Kafka: .log, .index, .timeindex, .txnindex, .timerange, .snapshot, metadata
/// snapshots, checkpoints, partition.metadata, meta.properties and quorum-state. A directory is expanded to all files in it. The
/// default output matches kafka-dump-log, whose options are accepted. Nothing is locked or written, so the directory
/// may be in use.
///
/// With a range (-o, --since, --until, --from, --to), a directory is expanded to its logs only, and a log that has nothing in the
/// range prints nothing.
///
/// Files with other names, pipes, and standard input (-) are recognized by their content. A pipe is first copied to a
/// temporary file.
///
/// Damage is reported on stderr and sets exit code 3: a checksum mismatch, a malformed or incomplete batch, an index
/// entry that points to the wrong position, or missing offsets that compaction cannot explain. The dump continues at
/// the next intact batch.
///
/// With --print-data-log --skip-record-metadata --json, the output is valid input for 'klamm produce --json'. Records
/// of corrupt batches and of aborted or open transactions are then skipped and counted on stderr. Use 'set -o pipefail'
/// to see the exit code.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("view").conflicts_with_all(["summary", "verify_index_only", "index_sanity_check"]))]
#[command(mut_args(|arg| match arg.get_id().as_str() {
    "schema" | "key_schema" => arg.conflicts_with_all(["summary", "verify_index_only", "index_sanity_check", "decoder"]),
    "command_config" | "x" => arg.hide_short_help(true),
    _ => arg,
}))]
#[command(after_help = "\
Examples:
  klamm dump-segment orders --summary -d data
  klamm dump-segment /var/lib/klamm/orders-0/00000000000000000000.log --print-data-log
  klamm dump-segment /var/lib/klamm/orders-0 --summary
  klamm dump-segment -d /var/lib/klamm orders --summary
  klamm dump-segment /var/lib/klamm/orders-0 --batches
  klamm dump-segment /var/lib/klamm/orders-0 -f '%o %k: %s\\n'
  klamm dump-segment /var/lib/klamm/orders-0 --next-intact
  klamm dump-segment /var/lib/klamm/orders-0 --hex -o 1000 | less
  zcat segment.log.gz | klamm dump-segment - --print-data-log
  klamm dump-segment /var/lib/klamm/orders-0 --deep-iteration -o 1000:1010
  klamm dump-segment /var/lib/klamm/orders-0 --print-data-log --json --since 15m | jq .value
  klamm dump-segment /var/lib/klamm/orders-0 --print-data-log --schemas http://localhost:8081 --where '.id == 7'
  klamm dump-segment /var/lib/klamm/orders-0 --print-data-log --schema order.proto
  klamm dump-segment /backup/orders-0/*.log --print-data-log --skip-record-metadata --no-schemas --json |
    klamm produce --json orders
  klamm dump-segment --cluster-metadata-decoder --files /var/lib/klamm/__cluster_metadata-0/00000000000000000000.log")]
pub struct Args {
    /// Files, directories, or - for standard input; with -d, also paths inside that directory, and topics: orders,
    /// orders:0,2-4, web*, ^regex [default: the whole directory]
    #[arg(value_name = "PATH|TOPIC")]
    paths: Vec<PathBuf>,

    /// Files or directories, separated by commas
    #[arg(long, value_name = "FILE,…", value_delimiter = ',')]
    files: Vec<PathBuf>,

    /// The log directory to read [env: KLAMM_DIR]
    #[arg(short, long, value_name = "DIR")]
    dir: Option<PathBuf>,

    /// Print JSON objects, whose field "kind" tells them apart. There is one per batch and per entry of another file. With
    /// --deep-iteration or --print-data-log there is one per record, and a directory is expanded to its logs only
    #[arg(long)]
    json: bool,

    /// Do not escape control characters on a terminal; they are never escaped in pipes and files
    #[arg(long)]
    raw: bool,

    /// Print a table of segments instead of their contents
    #[arg(long, conflicts_with_all = ["deep_iteration", "print_data_log"])]
    summary: bool,

    /// Print a table of batches that fits 80 columns
    #[arg(long, group = "view", conflicts_with_all = RECORD_FLAGS)]
    batches: bool,

    /// Print the committed records of intact batches using a format string; see 'klamm consume'
    #[arg(short = 'f', long, value_name = "FORMAT", group = "view", conflicts_with = "json")]
    format: Option<String>,

    /// Print the bytes of one batch, with the name and value of each field, and mark its damage. -o, --since or --position
    /// selects the batch; with the first two, a terminal shows its header and that record [default: the first damaged one, or else the first]
    #[arg(long, group = "view", conflicts_with_all = RECORD_FLAGS, conflicts_with_all = ["to", "max_bytes"])]
    hex: bool,

    /// With --hex, print all of the batch on a terminal too, and not only its header, the selected record and the damage
    #[arg(long, requires = "hex", hide_short_help = true)]
    whole: bool,

    /// Print each damaged range of bytes with the next intact batch. 'klamm verify --repair' would continue there
    #[arg(long, group = "view", conflicts_with_all = RECORD_FLAGS, conflicts_with_all = ["from", "to"])]
    next_intact: bool,

    /// Start at the batch, or the damaged range, that contains this byte of the file
    #[arg(long, value_name = "BYTE", conflicts_with_all = ["summary", "from"])]
    position: Option<u64>,

    /// Show only records from this offset or time on
    #[arg(long, value_name = "OFFSET|@TIME", allow_hyphen_values = true)]
    from: Option<String>,

    /// Show only records before this offset or time
    #[arg(long, value_name = "OFFSET|@TIME", allow_hyphen_values = true)]
    to: Option<String>,

    /// Show only this range. It is written as in 'klamm consume': N, -N, N:M, @TIME, @TIME:@TIME
    #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true,
          conflicts_with_all = ["from", "to", "since", "until", "position", "next_intact", "summary"])]
    offset: Vec<String>,

    /// Show only records from this local time on. Examples: 15m, 09:30, yesterday, 2026-01-01
    #[arg(long, value_name = "TIME", allow_hyphen_values = true,
          conflicts_with_all = ["from", "position", "next_intact", "summary"])]
    since: Option<String>,

    /// Show only records before this local time
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, conflicts_with_all = ["to", "hex", "next_intact", "summary"])]
    until: Option<String>,

    /// Show only records that satisfy this jq condition; see 'klamm consume'. It implies --print-data-log, unless --deep-iteration
    /// or -f is given
    #[arg(long = "where", value_name = "CONDITION", conflicts_with = "summary")]
    conditions: Vec<String>,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    lines: LineFlags,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    properties: ClientProperties,

    #[command(flatten)]
    decoding: DecodingArgs,

    #[command(flatten)]
    kafka: KafkaOptions,
}

impl Args {
    fn request(&self, records: RecordOptions, output: &mut Output) -> anyhow::Result<Request> {
        let now_ms = SystemClock::new().now_ms();
        let shows_records = self.kafka.deep_iteration || records.contents || self.format.is_some();
        let view = if self.format.is_some() {
            View::Format
        } else if self.next_intact {
            View::NextIntact
        } else if self.batches {
            View::Batches
        } else if self.json && shows_records && records.skip_metadata {
            View::ProduceInput
        } else if self.json {
            View::Json
        } else {
            View::Text
        };
        Ok(Request {
            view,
            shows_records,
            index_check: self.kafka.index_check(),
            range: self.range(now_ms, output)?,
            offset_flag: self.offset_flag(now_ms)?,
            position: self.position,
            max_bytes: self.kafka.max_bytes,
        })
    }

    fn schemas(&self, conditions: &Conditions, output: &mut Output) -> anyhow::Result<Option<Schemas>> {
        let mut queries = conditions.queries();
        match &self.format {
            Some(format) => RecordFormat::compile(format, "format", false)?.add_queries(&mut queries),
            None => queries.add_printed_record(),
        }
        let mut open_sides = self.decoding.open_sides(&self.lines);
        open_sides.retain(|side| match side {
            Side::Key => self.kafka.key_decoder_class.is_none(),
            Side::Value => self.kafka.value_decoder_class.is_none(),
        });
        let flags = SchemaFlags {
            registry: &self.registry,
            decoding: &self.decoding,
            properties: &self.properties,
            dir: self.dir.as_deref(),
            has_conditions: !conditions.is_empty(),
            open_sides,
        };
        Schemas::new(flags, &queries, output)
    }

    fn offset_flag(&self, now_ms: i64) -> anyhow::Result<Option<OffsetFlag>> {
        let parsed = (!self.offset.is_empty()).then(|| OffsetFlag::parse(&self.offset, now_ms));
        parsed.transpose().map_err(|error| usage(format!("'--offset': {error}")))
    }

    fn range(&self, now_ms: i64, output: &mut Output) -> anyhow::Result<Range> {
        let bound = |text: &Option<String>| {
            text.as_deref().map(|text| Bound::parse(text, now_ms)).transpose().map_err(usage)
        };
        let (since_ms, until_ms) =
            parse_window(self.since.as_deref(), self.until.as_deref(), now_ms, output)?;
        Ok(Range {
            from: bound(&self.from)?.or(since_ms.map(Bound::TimeMs)),
            to: bound(&self.to)?.or(until_ms.map(Bound::TimeMs)),
        })
    }
}

/// The options of kafka-dump-log.
#[derive(Debug, Default, clap::Args)]
#[command(next_help_heading = "Options of kafka-dump-log")]
struct KafkaOptions {
    /// Show the records in each batch
    #[arg(long)]
    deep_iteration: bool,

    /// Show records with their keys and values
    #[arg(long)]
    print_data_log: bool,

    /// Show only the keys and values of records, and omit control records
    #[arg(long)]
    skip_record_metadata: bool,

    /// Read at most this many bytes of each log
    #[arg(long, value_name = "BYTES")]
    max_bytes: Option<u64>,

    /// Check indexes against their logs without printing their entries
    #[arg(long)]
    verify_index_only: bool,

    /// Only run the index sanity check that a broker runs at startup
    #[arg(long)]
    index_sanity_check: bool,

    /// No effect: klamm reads batches of any size
    #[arg(long, value_name = "BYTES", hide_short_help = true)]
    max_message_size: Option<u64>,

    /// The decoder for keys: StringDecoder, IntegerDecoder, LongDecoder, short, float, double or hex
    #[arg(long, value_name = "CLASS", num_args = 0..=1, default_missing_value = "string", hide_short_help = true)]
    key_decoder_class: Option<DecoderClass>,

    /// The decoder for values: StringDecoder, IntegerDecoder, LongDecoder, short, float, double or hex
    #[arg(long, value_name = "CLASS", num_args = 0..=1, default_missing_value = "string", hide_short_help = true)]
    value_decoder_class: Option<DecoderClass>,

    /// Decode the log as __consumer_offsets
    #[arg(long, group = "decoder")]
    offsets_decoder: bool,

    /// Decode the log as __transaction_state
    #[arg(long, group = "decoder")]
    transaction_log_decoder: bool,

    /// Decode the log or snapshot as __cluster_metadata
    #[arg(long, group = "decoder")]
    cluster_metadata_decoder: bool,

    /// Decode the log as __share_group_state
    #[arg(long, group = "decoder")]
    share_group_state_decoder: bool,

    /// Decode the log as __remote_log_metadata
    #[arg(long, group = "decoder", hide_short_help = true)]
    remote_log_metadata_decoder: bool,
}

impl KafkaOptions {
    fn index_check(&self) -> Option<IndexCheck> {
        if self.index_sanity_check {
            Some(IndexCheck::Sanity)
        } else if self.verify_index_only {
            Some(IndexCheck::AgainstLog)
        } else {
            None
        }
    }

    fn decoder(&self) -> RecordDecoder {
        if self.offsets_decoder {
            RecordDecoder::Coordinator { family: GROUP_RECORDS }
        } else if self.transaction_log_decoder {
            RecordDecoder::Coordinator { family: TRANSACTION_RECORDS }
        } else if self.share_group_state_decoder {
            RecordDecoder::Coordinator { family: SHARE_STATE_RECORDS }
        } else if self.cluster_metadata_decoder {
            RecordDecoder::ClusterMetadata
        } else if self.remote_log_metadata_decoder {
            RecordDecoder::RemoteLogMetadata
        } else {
            RecordDecoder::Plain {
                key: self.key_decoder_class.unwrap_or_default(),
                value: self.value_decoder_class.unwrap_or_default(),
            }
        }
    }

    fn records(&self, escapes: bool) -> RecordOptions {
        let decoder = self.decoder();
        let any_class = self.key_decoder_class.is_some() || self.value_decoder_class.is_some();
        let is_plain = matches!(decoder, RecordDecoder::Plain { .. });
        RecordOptions {
            contents: self.print_data_log || any_class || !is_plain,
            skip_metadata: self.skip_record_metadata,
            decoder,
            escapes,
        }
    }
}

/// Dumps every file that the arguments name. A problem with a file is reported and affects the exit code, but is not
/// returned as an error.
pub fn run(mut args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    // Like Kafka's decoders, a schema file implies that keys and values are shown.
    args.kafka.print_data_log |= args.decoding.name_any_type();
    let has_conditions = !args.conditions.is_empty();
    args.kafka.print_data_log |= has_conditions && !args.kafka.deep_iteration && args.format.is_none();
    let records = args.kafka.records(output.is_terminal() && !args.raw);
    let request = args.request(records, output)?;
    let names = [&args.paths[..], &args.files].concat();
    let (disk, paths) =
        paths::resolve(args.dir.as_slice(), &names, false, &output.findings().bucket_listener())?;
    if paths.is_empty() {
        return Err(usage("nothing to dump: give files or directories, or a log directory with '-d DIR'"));
    }
    if has_conditions && (request.index_check.is_some() || paths.iter().all(|path| is_index(path))) {
        output.warn("'--where' selects the records of logs, and does not apply to indexes");
    }
    if request.index_check.is_some() && request.is_narrowed() {
        output.warn("a range narrows only logs, so each index is checked from its beginning to its end");
    }
    if args.summary {
        return summary::run(disk, &paths, args.json, output);
    }
    if args.hex {
        let batch = hex::Requested { position: request.position, from: request.range.from };
        return hex::run(disk, &paths, batch, request.offset_flag.as_ref(), args.json, args.whole, output);
    }
    let conditions = Conditions::compile(&args.conditions, args.lines.format()?.as_ref())?;
    let schemas = args.schemas(&conditions, output)?;
    let lines: Box<dyn Lines> = match request.view {
        View::Text => Box::new(KafkaLines::new(records)),
        View::Json | View::ProduceInput => Box::new(JsonLines::new(records, request.shows_records)),
        View::Format => Box::new(FormatLines::new(args.format.as_deref().unwrap_or_default(), records)?),
        View::Batches if args.json => Box::new(JsonLines::new(records, false)),
        View::Batches => Box::new(BatchTable::default()),
        View::NextIntact => Box::new(NextIntact::new(args.json)),
    };
    let mut dump = Dump::new(request, lines, disk, output);
    dump.selection.conditions = conditions;
    dump.schemas = schemas;
    files::run(dump, &paths)
}

fn is_index(path: &Path) -> bool {
    path.extension().is_some_and(|it| {
        ["index", "timeindex", "txnindex", "timerange", "snapshot"].iter().any(|known| it == *known)
    })
}

/// Dumps a file or directory on `disk` with all record contents, choosing the decoder by the topic in the path.
///
/// This exists only for the `directory` fuzz target, which runs on an in-memory disk. The command uses [`run`].
pub fn dump_all(disk: Arc<dyn Disk>, path: &Path, json: bool, output: &mut Output) -> anyhow::Result<Exit> {
    let is_of = |topic: &str| path.to_string_lossy().contains(topic);
    let options = KafkaOptions {
        print_data_log: true,
        offsets_decoder: is_of(OFFSETS_TOPIC),
        transaction_log_decoder: is_of(TRANSACTION_STATE_TOPIC),
        share_group_state_decoder: is_of(SHARE_STATE_TOPIC),
        cluster_metadata_decoder: is_of(METADATA_TOPIC),
        ..KafkaOptions::default()
    };
    let records = options.records(false);
    let (view, lines): (_, Box<dyn Lines>) = if json {
        (View::Json, Box::new(JsonLines::new(records, true)))
    } else {
        (View::Text, Box::new(KafkaLines::new(records)))
    };
    let request = Request { view, shows_records: true, ..Request::default() };
    files::run(Dump::new(request, lines, disk, output), &[path.to_owned()])
}
