//! `klamm consume`: prints the records of topics to standard output.
//!
//! By default it starts at the beginning, follows, and shows only committed records. It never creates a topic. With
//! `-e` it stops exactly at the end offsets it saw at startup, even if they are preceded by transaction markers or
//! compaction gaps.
//!
//! 1. [`files`] opens the arguments that are files, and not topics.
//! 2. The other flags become a checked [`request`].
//! 3. A [sink](crate::read::sink) is set up, which decodes, selects and prints records.
//! 4. With `-g` or a `group.id`, a member of the [`group`] feeds the sink. Otherwise [`assigned`] finds the offsets to read, and a
//!    [reader](crate::read::reader) takes their records from a cluster or a directory.

mod assigned;
mod files;
mod group;
mod request;

use std::path::PathBuf;
use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, Usage, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::{no_such_topic, split_position};
use klamm_cli_base::schemas::RegistryArgs;
use klamm_cli_base::zones::ZoneFlag;
use klamm_client::{ClientConfig, TopicPattern};
use request::{Reading, Request};

use crate::audit::{AuditArgs, Auditor};
use crate::audit_tally::Side;
use crate::read::cursor_file::CursorFile;
use crate::read::decoding::Decoder;
use crate::read::flags::{FilterFlags, FormatFlags, OUTPUT_HEADING, SELECTION_HEADING, Setup};
use crate::read::search_flags::{SearchFlags, UNRESUMABLE};
use crate::read::sink::Sink;
use crate::read::times::TimeFlags;
use crate::read::topics;

const POSITION_HEADING: &str = "Position";

/// Consume records from topics and print them.
///
/// Prints the value of each committed record on a line, from the beginning of each topic, and then waits for more unless -e is
/// given. It reads from a cluster, from a log directory or a backup with -d, or from segment files. Each partition is printed in
/// the order of its log. With --json or --since, and without a group or a cursor, the partitions are merged by time.
///
/// Flags select records by offset, time, text or a jq condition, and print them as JSON, as CSV or in a format of your own.
/// Reading removes nothing. With a group (-g) or a cursor file (--cursor), the next run continues after the last printed record.
#[derive(Debug, clap::Args)]
#[command(
    override_usage = "klamm consume [OPTIONS] <TOPICS>...",
    mut_args(|arg| match arg.get_id().as_str() {
        id if UNRESUMABLE.contains(&id) => arg.conflicts_with_all(["group", "cursor", "audit"]),
        "color" => arg.help("Show times, positions and colors, as tail does. Without WHEN, also in a pipe"),
        "cut" | "indent" | "ansi" => arg.hide_short_help(true),
        _ => arg,
    }),
    after_help = "\
Formats (-f): %s or %v value, %k key, %h headers (%h{…} formats each one with %k and %v), %t topic, %p partition,
%o offset, %T timestamp, %S %K %H value length, key length and header count, %e %x %y leader epoch, producer id and
producer epoch, %i record number, %L headers in the form of Kafka's console consumer. %N{TEXT} makes null print as TEXT.
JSON fields and encodings go in braces: %s{.price} %k{hex} %s{base64} %v{json}
%T{rfc3339} %T{strftime[%F]} %K{big32} %o{hex16}

TIME is a date (2026-01-01), a time today (09:30), both, a duration before now (15m), or seconds or milliseconds since 1970.
It is local, unless an offset follows (09:30+01:00) or --time-zone names a zone.

Without -e, consume follows its topics. If the broker is unavailable or a topic is deleted, it prints a warning and
waits; with --timeout and without a group, it fails instead. A recreated topic is read from the beginning. consume exits
when its standard output is closed.

--where and JSON fields accept values nested up to 5000 levels deep. A deeper record is reported and skipped.

Exit codes: 0 success, 1 failure or a record was skipped, 3 damage was found or tombstones may have been missed, \
130 interrupted.

Examples:
  klamm consume orders -e -d data
  klamm consume logs -e -i --grep error --context 3 -d data
  klamm consume orders -o -10 -e -f '%T{rfc3339} %k: %s\\n'
  klamm consume orders -o @-15m --grep 'k:^user-7$' --json
  klamm consume orders -o '@2026-01-01T00:00:00Z:@2026-01-02T00:00:00Z'
  klamm consume orders -o @09:30:@10:00
  klamm consume orders:0 '^returns-' --since yesterday --until today
  klamm consume orders --tail 20
  klamm consume orders -e --jq '{id, amount}'
  klamm consume orders -e --columns id,amount > orders.csv
  klamm consume orders -e --cursor orders.cursor -d /mnt/backup
  klamm consume orders -e --json-values | jq .value.amount
  klamm consume orders -e --schemas http://localhost:8081 --where '.amount > 100' -f '%k %s{.amount}\\n'
  klamm consume orders -e --schema protos/ --message shop.Order
  klamm consume orders -g billing --json | ./bill
  klamm consume '^orders-' -g audit -e -X group.protocol=consumer
  klamm consume orders -g billing --audit audit | ./bill
  klamm consume picture -c 1 -D '' > picture.png
  klamm consume orders -e -d /var/lib/kafka
  klamm consume orders -d /mnt/backup --skip-damaged --json > rescued.jsonl
  klamm consume /mnt/backup/orders-0/00000000000000000000.log
  klamm consume __consumer_offsets --decode -e -K ' '
  klamm consume orders -g nightly -e -d DIR      # resumes where the last run stopped"
)]
pub struct Args {
    /// Topics (orders), partitions (orders:0,2-4), or patterns (orders-*, ^orders-). Instead of topics:
    /// partition directories, segment files, or - for a segment on standard input, which are read to their end
    #[arg(required_unless_present = "dir")]
    topics: Vec<String>,

    /// Only these partitions: 0,2-4. It applies to the topics that do not list their own
    #[arg(short, long, value_name = "LIST", help_heading = SELECTION_HEADING)]
    partitions: Option<String>,

    /// Where to start and stop: N, -N, N:M, @TIME. All forms: beginning, end, N, -N, N:M, @TIME, @TIME:@TIME, and PARTITION@N as tail prints it [default: beginning]
    #[arg(short, long, value_name = "RANGE", allow_hyphen_values = true, conflicts_with_all = ["since", "until"],
          help_heading = SELECTION_HEADING)]
    offset: Vec<String>,

    #[command(flatten)]
    times: TimeFlags,

    /// Start with the last N records. They are those of all partitions together, in timestamp order
    #[arg(long, value_name = "N", conflicts_with = "offset", allow_negative_numbers = true, value_parser = last,
          help_heading = SELECTION_HEADING)]
    tail: Option<usize>,

    #[command(flatten)]
    filters: FilterFlags,

    #[command(flatten)]
    search: SearchFlags,

    /// kcat's flag for consuming, which has no effect
    #[arg(short = 'C', hide = true, overrides_with = "kcat_consumer")]
    kcat_consumer: bool,

    /// Stop at the current end of the topics
    #[arg(short, long, help_heading = SELECTION_HEADING)]
    exit: bool,

    /// Stop after N records
    #[arg(short = 'c', long, value_name = "N", help_heading = SELECTION_HEADING)]
    count: Option<u64>,

    /// Stop if no record arrives for this long
    #[arg(long, value_name = "DURATION", value_parser = parse_duration, help_heading = SELECTION_HEADING)]
    idle: Option<Duration>,

    /// Include open and aborted transactions. This is isolation.level=read_uncommitted
    #[arg(long, help_heading = SELECTION_HEADING)]
    uncommitted: bool,

    /// Include control records (transaction markers)
    #[arg(long, hide_short_help = true, help_heading = SELECTION_HEADING)]
    control_records: bool,

    /// Print every intact batch of a damaged log. It reads up to the current end, lists the offsets that are lost, and
    /// exits with 3 if there are any. With -b, only the corrupt batches that the broker sends or reports are detected
    #[arg(long, conflicts_with = "group", help_heading = SELECTION_HEADING)]
    skip_damaged: bool,

    /// Join this consumer group. Reading starts at its committed offsets, and the offsets of printed records are
    /// committed
    #[arg(short, long, value_name = "GROUP", conflicts_with_all = ["partitions", "offset", "tail", "since", "until"],
          help_heading = POSITION_HEADING)]
    group: Option<String>,

    /// With -g, when to commit. That is after records are printed (at least once), before (at most once), or never
    #[arg(long, value_name = "WHEN", requires = "group", hide_short_help = true, help_heading = POSITION_HEADING)]
    commit: Option<CommitWhen>,

    /// Keep the position in this file, without a group. Reading continues where the last run with this file ended, and
    /// nothing else is written. -o or --since says where the first run starts
    #[arg(long, value_name = "FILE", conflicts_with_all = ["group", "tail", "until", "audit"],
          help_heading = POSITION_HEADING)]
    cursor: Option<PathBuf>,

    #[command(flatten)]
    format: FormatFlags,

    /// Flush the output after each record
    #[arg(short, long, hide_short_help = true, help_heading = OUTPUT_HEADING)]
    unbuffered: bool,

    /// Print the records of internal topics as JSON. These are __consumer_offsets, __transaction_state,
    /// __share_group_state, __remote_log_metadata and, with -d, __cluster_metadata
    #[arg(long, hide_short_help = true, help_heading = OUTPUT_HEADING)]
    decode: bool,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    audit: AuditArgs,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    connection: Connection,
}

pub fn run(args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    // `-C 3` works if 3 is a topic, so only the error can tell that grep's flag was meant.
    let number = args.topics.iter().find(|topic| args.kcat_consumer && topic.parse::<u32>().is_ok()).cloned();
    consume(args, output).map_err(|error| {
        let is_cause =
            |number: &String| error.is::<Usage>() || error.to_string().contains(&no_such_topic(number));
        let Some(number) = number.filter(is_cause) else { return error };
        usage(format!(
            "'-C' is kcat's flag here, so {number} is taken for a topic; write '--context {number}' for \
             the records around each match"
        ))
    })
}

fn consume(mut args: Args, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    take_position(&mut args)?;
    let input = files::open(&mut args, output)?;
    let config = client_config(&args, output)?;
    let request = Request::check(&args, &input, &config, output)?;
    let mut sink = sink(&args, &request, &config, output)?;
    // The audit opens a directory for writing, so it comes after all usage errors.
    let auditor = start_audit(&args, &request, &config)?;
    sink.tally = auditor.as_ref().map(Auditor::tally);
    let outcome = match &request.reading {
        Reading::Group(joined) => group::run(&request, joined, config, &mut sink, output),
        Reading::Assigned(offsets) => assigned::run(&request, offsets, input, config, &mut sink, output),
    };
    // Write the audit counts even if consuming failed.
    let counted = auditor.map_or(Ok(()), Auditor::close);
    sink.finish(outcome.and_then(|exit| counted.map(|()| exit)), output)
}

/// Moves the position of `-o 0@3000` to the topics, and refuses a position beside another start.
fn take_position(args: &mut Args) -> anyhow::Result<()> {
    if let [offset] = args.offset.as_slice()
        && let Some((place, _)) = split_position(offset)
    {
        if place.contains(':') && args.topics.len() == 1 && topics::position_in(&args.topics).is_none() {
            args.topics.clear();
        }
        args.topics.append(&mut args.offset);
    }
    let has_other_start =
        !args.offset.is_empty() || args.times.is_given() || args.tail.is_some() || args.group.is_some();
    match topics::position_in(&args.topics) {
        Some(position) if has_other_start => Err(topics::other_start(position)),
        _ => Ok(()),
    }
}

fn client_config(args: &Args, output: &mut Output) -> anyhow::Result<ClientConfig> {
    let mut config = setup(args, output).client_config(output)?;
    config.consumer.skips_corrupt = args.skip_damaged;
    Ok(config)
}

/// Compiles the format and the filters, finds the schemas, and opens the cursor.
fn sink(
    args: &Args,
    request: &Request<'_>,
    config: &ClientConfig,
    output: &mut Output,
) -> anyhow::Result<Sink> {
    let setup = setup(args, output);
    let mut sink = args.search.sink(&setup, output.is_terminal())?;
    sink.is_unbuffered = args.unbuffered;
    sink.reading.shows_control = args.control_records;
    setup.add_decoder(&mut sink, config, output)?;
    if args.decode {
        sink.decoder = Some(Decoder::with_internal_topics(sink.decoder.take(), &topic_names(args))?);
    }
    if request.stores_position()
        && let Some(decoder) = &mut sink.decoder
    {
        decoder.store_positions();
    }
    sink.renderer.selection.conditions.way_back = request.way_back();
    if let Reading::Group(joined) = &request.reading
        && joined.commit == CommitWhen::After
    {
        sink.set_group(&joined.id);
    }
    match &request.reading {
        Reading::Group(_) if args.topics.iter().any(|topic| TopicPattern::is_pattern(topic)) => {}
        Reading::Group(_) => sink.load_formats(args.topics.iter().map(String::as_str))?,
        Reading::Assigned(offsets) => {
            sink.renderer.selection.filters.extend(offsets.window.clone());
            if let Some(path) = offsets.cursor {
                sink.set_cursor(CursorFile::open(path)?);
            }
        }
    }
    Ok(sink)
}

fn start_audit(args: &Args, request: &Request<'_>, config: &ClientConfig) -> anyhow::Result<Option<Auditor>> {
    if args.audit.audit.is_some() && request.ends {
        args.connection.timeout.limit_reaching(&config.client);
    }
    let group = match &request.reading {
        Reading::Group(joined) => Some(joined.id.as_str()),
        Reading::Assigned(_) => None,
    };
    Auditor::start(&args.audit, Side::Consumed, group, &args.connection, &config.client)
}

/// The arguments without their partitions.
fn topic_names(args: &Args) -> Vec<String> {
    args.topics.iter().map(|topic| topic.split(':').next().unwrap_or_default().to_owned()).collect()
}

/// Parses the N of `--tail`, accepting -N as `tail` does.
fn last(text: &str) -> Result<usize, String> {
    let count = text.strip_prefix('-').unwrap_or(text);
    count.parse().map_err(|_| "expected a number of records".to_owned())
}

fn setup<'a>(args: &'a Args, output: &Output) -> Setup<'a> {
    let shows_positions = output.is_terminal() && args.search.color.is_some();
    Setup {
        format: &args.format,
        filters: &args.filters,
        patterns: args.search.patterns,
        registry: &args.registry,
        connection: &args.connection,
        count: args.count,
        is_uncommitted: args.uncommitted,
        is_for_people: args.search.has_view(&args.format, shows_positions),
        reads_json: false,
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
enum CommitWhen {
    After,
    Before,
    Never,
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

    fn parse(line: &[&str]) -> anyhow::Result<Args> {
        let words = ["consume", "-b", "unix:unused", "--no-schemas"].iter().chain(line);
        Ok(Command::try_parse_from(words)?.args)
    }

    fn check(args: &Args) -> anyhow::Result<(Request<'_>, Sink)> {
        let output = &mut Output::discard();
        let config = client_config(args, output)?;
        let request = Request::check(args, &files::Input::default(), &config, output)?;
        let sink = sink(args, &request, &config, output)?;
        Ok((request, sink))
    }

    #[test]
    fn flags_set_the_request() {
        let args = parse(&["a", "b", "-p", "0,2-4", "-o", "-5", "-e", "-c", "3"]).unwrap();
        let (request, sink) = check(&args).unwrap();
        let Reading::Assigned(offsets) = request.reading else { panic!("it joins a group") };
        let ranges: Vec<_> = offsets.requested.named.into_values().flatten().collect();
        assert_eq!((ranges, request.ends), (vec![vec![(0, 0), (2, 4)]; 2], true));
        assert_eq!(sink.remaining(), 3);
        assert!(check(&parse(&["a", "-o", "1:5"]).unwrap()).unwrap().0.ends);
        assert!(!check(&parse(&["a"]).unwrap()).unwrap().0.ends);
    }

    #[test]
    fn wrong_flags_are_wrong_usage_before_anything_is_read() {
        for wrong in [
            &[][..],
            &["a/b"],
            &["a", "-o", "soon"],
            &["a", "-p", "x"],
            &["a", "-f", "%q"],
            &["a", "-f", "%s", "--json"],
            &["a", "-D", "\\q"],
            &["a", "--grep", "("],
            &["a", "--tail", "5", "-o", "1"],
            &["a", "--idle", "soon"],
        ] {
            assert!(parse(wrong).and_then(|args| check(&args).map(drop)).is_err(), "{wrong:?}");
        }
    }
}
