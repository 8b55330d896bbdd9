//! `klamm get`: prints the newest value of a key, its history, or the newest value of every key.

mod newest;
mod table;

use std::ffi::{OsStr, OsString};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use clap::ColorChoice;
use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::format::escape::unescape;
use klamm_cli_base::lines::LineFlags;
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::parse_ranges;
use klamm_cli_base::render::PatternFlags;
use klamm_cli_base::render::View;
use klamm_cli_base::schemas::{Number, RegistryArgs};
use klamm_cli_base::selector::TopicSelector;
use klamm_cli_base::zones::ZoneFlag;
use klamm_client::Partitioner;
use klamm_types::{TopicName, TopicPartition};

use crate::read::flags::{FilterFlags, FormatFlags, OUTPUT_HEADING, Setup};
use crate::read::range::Range;
use crate::read::reader::Reader;
use crate::read::source::Source;
use crate::read::{merge, overtaking};

/// Print the newest value of a key, or of all keys.
///
/// get reads all partitions backward from their ends, so it finds a key whichever client has written it. Of a key in
/// several partitions, the record with the highest timestamp is the newest; of equal ones, that in the highest partition.
/// Records of open and aborted transactions do not count, and neither do those after the start of an open transaction.
/// If the newest record is a tombstone, the key has no value.
///
/// A recent key is found quickly. An absent one costs a read of the whole topic, unless --partitioner or -p narrows that.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Formats are those of 'klamm consume'. With --schemas, a key that has a schema also matches the JSON that it decodes to.
With --key-schema, KEY is JSON.

Exit codes: 0 success, 1 failure, 3 damage was found, 4 the key has no value (with --all, no record), 130 interrupted.

Examples:
  klamm get orders alice -d data
  klamm get users alice --all -f '%T{rfc3339} %s\\n'
  klamm get users --table -K '\\t'
  klamm get users alice --partitioner murmur2 --json
  klamm get orders '{\"id\":7}' --schema order.proto --key-schema order_key.proto
  klamm get counters 42 --key-encoding long --schema long -d /var/lib/kafka")]
pub struct Args {
    /// The topic, or the partitions to search: users:0,2-4. With a pattern (users*, ^users), each topic is searched by itself
    #[arg(value_name = "TOPIC")]
    topic: String,

    /// The key to look for
    #[arg(value_name = "KEY", allow_negative_numbers = true, required_unless_present = "table")]
    key: Option<OsString>,

    /// Print the newest value of every key that has one. The topic is read twice, and only its keys are kept in memory
    #[arg(long, conflicts_with_all = ["key", "all", "partitioner", "key_encoding"])]
    table: bool,

    /// Print every record of the key, oldest first, including tombstones
    #[arg(short, long)]
    all: bool,

    /// Search all partitions, which is the default
    #[arg(short = 'A', long, hide = true, conflicts_with_all = ["partitions", "partitioner"])]
    all_partitions: bool,

    /// Search these partitions: 0,2-4
    #[arg(short, long, value_name = "LIST", conflicts_with = "partitioner")]
    partitions: Option<String>,

    /// Search only the partition that this partitioner chooses now. That is murmur2 in the Java client and
    /// 'klamm produce', and crc32 in librdkafka
    #[arg(long, value_name = "NAME", value_parser = Partitioner::NAMES)]
    partitioner: Option<String>,

    /// How KEY is written. With the name of one of Kafka's numbers, it is a number that is stored as that
    #[arg(long, value_name = "ENCODING", default_value = "text")]
    key_encoding: KeyEncoding,

    #[command(flatten)]
    format: FormatFlags,

    #[command(flatten, next_help_heading = OUTPUT_HEADING)]
    lines: LineFlags,

    /// Also consider records of open and aborted transactions (isolation.level=read_uncommitted)
    #[arg(long)]
    uncommitted: bool,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Clone, Copy, clap::ValueEnum)]
pub(crate) enum KeyEncoding {
    Text,
    Hex,
    Base64,
    Short,
    Integer,
    Long,
    Float,
    Double,
}

/// Where to look.
struct Search {
    topics: TopicSelector,
    /// Inclusive ranges; none means all.
    ranges: Vec<(i32, i32)>,
    /// Narrows the search to the key's partition.
    partitioner: Option<Partitioner>,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    let search = search(args)?;
    let setup = Setup {
        format: &args.format,
        filters: &FilterFlags::of_lines(args.lines.clone()),
        patterns: PatternFlags::default(),
        registry: &args.registry,
        connection: &args.connection,
        count: None,
        is_uncommitted: args.uncommitted,
        is_for_people: args.format.is_default() && output.is_terminal(),
        reads_json: false,
    };
    let mut sink = setup.sink(output.is_terminal())?;
    if !args.table {
        let key = key_of(args.key.as_deref().unwrap_or_default(), args.key_encoding)?;
        setup.select_key(&mut sink, key, matches!(args.key_encoding, KeyEncoding::Text))?;
    }
    let mut absences = Vec::new();
    let exit = setup.run(sink, output, |mut config, sink, output| {
        args.connection.timeout.limit_reading(&mut config.client);
        Reader::run(&args.connection, None, config, sink, output, |reader| {
            let topics = reader.runtime.block_on(reader.source.topics_of(&search.topics))?;
            reader.sink.load_formats(topics.iter().map(TopicName::as_str))?;
            for topic in topics {
                if reader.is_done() {
                    break;
                }
                match get(args, &search, &topic, reader)? {
                    Some(absence) => absences.push(absence),
                    None => absences.clear(),
                }
            }
            Ok(())
        })
    })?;
    // If records could not be read, the key may be among them.
    match output.verdict(exit) {
        Exit::Done if !absences.is_empty() => {
            absences.iter().for_each(|absence| output.info(absence));
            Ok(Exit::Condition)
        }
        exit => Ok(exit),
    }
}

/// Prints the key's records in `topic`. If no topic has had any so far, returns the explanation.
fn get(
    args: &Args,
    search: &Search,
    topic: &TopicName,
    reader: &mut Reader<'_>,
) -> anyhow::Result<Option<String>> {
    let sought = reader.sink.seek_key_in(topic.as_str());
    // Some of a pattern's topics may have keys of another type.
    if search.topics.named().is_some() {
        sought?;
    }
    let (partitions, hint) = partitions(search, topic, reader)?;
    let spans = reader.stable_spans(partitions, &Range::default())?;
    let shows_topic = search.topics.named().is_none();
    if (args.all || args.table) && reader.sink.wants_view(shows_topic) {
        let ends = spans.iter().map(|span| (&span.partition, span.latest));
        reader.sink.renderer.set_view(View::new(ends, shows_topic, ColorChoice::Auto));
    }
    let Some(key) = args.key.as_ref().map(|key| key.display()) else {
        return table::print(&spans, reader).map(|()| None);
    };
    reader.sink.start_prefilter();
    let tombstone = if args.all {
        merge::print_all(reader, &spans)?;
        overtaking::read_on(reader, &spans, merge::print_all)?;
        None
    } else {
        newest::print(&spans, reader)?
    };
    Ok((reader.sink.printed == 0).then(|| match tombstone {
        Some(location) => format!("key {key} was deleted: its newest record, {location}, is a tombstone"),
        None => format!("key {key} is not in {hint}"),
    }))
}

fn search(args: &Args) -> anyhow::Result<Search> {
    let topics: TopicSelector = args.topic.parse().map_err(usage)?;
    let own = topics.named().filter(|named| !named.is_whole()).map(|named| named.ranges.clone());
    if own.is_some() && (args.partitions.is_some() || args.all_partitions || args.partitioner.is_some()) {
        return Err(usage(format!(
            "{} already selects the partitions to search: use {topics} alone",
            args.topic
        )));
    }
    let ranges = own.or(args.partitions.as_deref().map(parse_ranges).transpose().map_err(usage)?);
    let partitioner = args.partitioner.as_deref().map(str::parse).transpose().map_err(usage)?;
    Ok(Search { topics, ranges: ranges.unwrap_or_default(), partitioner })
}

pub(crate) fn key_of(text: &OsStr, encoding: KeyEncoding) -> anyhow::Result<Vec<u8>> {
    decode_key(text.as_encoded_bytes(), encoding)
        .ok_or_else(|| usage(format!("the key {} is not what '--key-encoding' says", text.display())))
}

fn decode_key(text: &[u8], encoding: KeyEncoding) -> Option<Vec<u8>> {
    match encoding {
        KeyEncoding::Text => Some(text.to_vec()),
        KeyEncoding::Base64 => STANDARD.decode(text).ok(),
        KeyEncoding::Hex if text.len().is_multiple_of(2) && text.iter().all(u8::is_ascii_hexdigit) => {
            let escapes = text.chunks(2).map(|pair| format!("\\x{}", String::from_utf8_lossy(pair)));
            unescape(&escapes.collect::<String>()).ok()
        }
        KeyEncoding::Hex => None,
        KeyEncoding::Short => Number::Short.encode(text).ok(),
        KeyEncoding::Integer => Number::Integer.encode(text).ok(),
        KeyEncoding::Long => Number::Long.encode(text).ok(),
        KeyEncoding::Float => Number::Float.encode(text).ok(),
        KeyEncoding::Double => Number::Double.encode(text).ok(),
    }
}

/// The partitions to search, and how to describe them if the key is not there.
fn partitions(
    search: &Search,
    topic: &TopicName,
    reader: &Reader<'_>,
) -> anyhow::Result<(Vec<TopicPartition>, String)> {
    let Search { ranges, partitioner, .. } = search;
    let key = reader.sink.renderer.selection.key.as_deref().unwrap_or_default();
    let mut found = reader.partitions(std::slice::from_ref(topic), ranges)?;
    // Without the metadata log, the number of partitions is unknown.
    let is_count_known =
        !matches!(&reader.source, Source::Directory { directory, .. } if directory.image().is_none());
    let partitioner = partitioner.filter(|_| found.len() > 1 && is_count_known);
    let mut described =
        format!("{}topic {topic}", if ranges.is_empty() { "" } else { "these partitions of " });
    if let Some(index) = partitioner.and_then(|partitioner| partitioner.partition_of(key, found.len())) {
        found = vec![found.swap_remove(index)];
        described = format!("{}, which '--partitioner' has chosen", found[0]);
    }
    Ok((found, described))
}
