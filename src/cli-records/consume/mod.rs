//! `klamm consume`: prints the records of topics to standard output.
//!
//! By default it starts at the beginning, follows, and shows only committed records. It never creates a topic. With
//! `-e` it stops exactly at the end offsets it saw at startup, even if they are preceded by transaction markers or
//! compaction gaps.
//!
//! 1. [`files`] opens the arguments that are files, and not topics.
//! 2. The [flags](crate::read::flags) set up the client's configuration and a [sink](crate::read::sink), which decodes, selects
//!    and prints records.
//! 3. With `-g` or a `group.id`, a member of the [`group`] feeds the sink. Otherwise [`assigned`] finds the offsets to read, and a
//!    [reader](crate::read::reader) takes their records from a cluster or a directory.

mod assigned;
mod files;
mod group;

use std::path::PathBuf;
use std::time::Duration;

use klamm_cli_base::args::Connection;
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, Usage, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::partitions::{no_such_topic, split_position};
use klamm_cli_base::process::was_stdout_closed;
use klamm_cli_base::render::Filter;
use klamm_cli_base::schemas::RegistryArgs;
use klamm_cli_base::zones::ZoneFlag;
use klamm_client::TopicPattern;

use crate::audit::{AuditArgs, Auditor};
use crate::audit_tally::Side;
use crate::member::subscription;
use crate::read::decoding::Decoder;
use crate::read::discovery::Requested;
use crate::read::flags::{FilterFlags, FormatFlags, OUTPUT_HEADING, SELECTION_HEADING, Setup};
use crate::read::range::Range;
use crate::read::search_flags::{SearchFlags, UNRESUMABLE};
use crate::read::sink::Sink;
use crate::read::source::Span;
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
    let args = &args;
    let sink = sink(args, output.is_terminal())?;
    setup(args, output.is_terminal()).run(sink, output, |mut config, sink, output| {
        config.consumer.skips_corrupt = args.skip_damaged;
        if args.decode {
            sink.decoder = Some(Decoder::with_internal_topics(sink.decoder.take(), &topic_names(args))?);
        }
        let group_id = args.group.clone().or_else(|| config.group.id.clone());
        let group = joined_group(args, group_id.as_deref(), input.files.is_some())?;
        if group.is_some() && !args.topics.iter().any(|topic| TopicPattern::is_pattern(topic)) {
            sink.load_formats(args.topics.iter().map(String::as_str))?;
        }
        // The audit opens a directory for writing, so usage errors must come first.
        if args.audit.audit.is_some() {
            let ends = match group {
                Some(_) => subscription(&args.topics, config.group.excludes_internal).map(|_| args.exit)?,
                None => read_options(args, config.client.clock.now_ms(), &mut Output::discard())?.ends,
            };
            if ends {
                args.connection.timeout.limit_reaching(&config.client);
            }
        }
        let auditor = Auditor::start(&args.audit, Side::Consumed, group, &args.connection, &config.client)?;
        sink.tally = auditor.as_ref().map(Auditor::tally);
        if group.is_some() || args.cursor.is_some() {
            anyhow::ensure!(
                !was_stdout_closed(),
                "standard output is closed, so the position would pass records that nobody gets; \
                 to do that on purpose, redirect it to /dev/null"
            );
            sink.decoder.iter_mut().for_each(Decoder::store_positions);
        }
        let outcome = match group {
            Some(group) => {
                let shows_topic =
                    args.topics.len() > 1 || args.topics.iter().any(|topic| TopicPattern::is_pattern(topic));
                set_view(args, shows_topic, &[], sink, output);
                group::run(args, group, config, sink, output)
            }
            None => assigned::run(args, input.directory(output)?, config, sink, output),
        };
        // Write the audit counts even if consuming failed.
        let counted = auditor.map_or(Ok(()), Auditor::close);
        outcome.and_then(|exit| counted.map(|()| exit))
    })
}

/// The group to join. A `group.id` in the client's properties does not apply to flags that choose their own offsets.
fn joined_group<'a>(
    args: &Args,
    group_id: Option<&'a str>,
    reads_files: bool,
) -> anyhow::Result<Option<&'a str>> {
    let is_assigned = reads_files
        || args.skip_damaged
        || args.cursor.is_some()
        || args.times.is_given()
        || args.search.reverse
        || args.search.has_context();
    if is_assigned || group_id.is_none() {
        return Ok(None);
    }
    if let Some(topic) = args.topics.iter().find(|it| it.contains(':') && !TopicPattern::is_pattern(it)) {
        return Err(usage(format!(
            "{topic}: a group reads whole topics; '--cursor FILE' resumes single partitions"
        )));
    }
    Ok(group_id)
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

struct ReadOptions {
    requested: Requested,
    range: Range,
    /// The timestamps that are selected.
    window: Option<Filter>,
    is_since_time: bool,
    ends: bool,
    tail: Option<usize>,
}

fn read_options(args: &Args, now_ms: i64, output: &mut Output) -> anyhow::Result<ReadOptions> {
    let (requested, offset) = topics::parse_with_position(&args.topics, args.partitions.as_deref())?;
    let times = args.times.parse(output)?;
    let range = match offset.as_ref().map_or(&*args.offset, std::slice::from_ref) {
        [] => Range::beginning_at(times.start()),
        [format] if format == "json" => return Err(usage("'-o' is the offset here; '--json' prints JSON")),
        given => Range::parse_all(given, now_ms).map_err(|error| usage(format!("'--offset': {error}")))?,
    };
    if !args.offset.is_empty() && range.time().is_some_and(|start_ms| start_ms > now_ms) {
        output.warn("'--offset' starts in the future; 'yesterday 23:30' selects a time of the day before");
    }
    if args.cursor.is_some() && range.end.is_some() {
        return Err(usage(
            "with '--cursor', '--offset' can only say where to start; '-e' and '-c N' end a run",
        ));
    }
    let ends = args.exit || args.search.reverse || range.end.is_some() || times.until_ms.is_some();
    // A cursor would move past the records that a filter drops.
    let window =
        range.window().map(Filter::Timestamp).or_else(|| times.filter()).filter(|_| args.cursor.is_none());
    Ok(ReadOptions {
        requested,
        range,
        window,
        is_since_time: times.since_ms.is_some(),
        ends,
        tail: args.tail,
    })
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

fn has_view(args: &Args, is_terminal: bool) -> bool {
    args.search.has_view(&args.format, is_terminal && args.search.color.is_some())
}

fn set_view(args: &Args, shows_topic: bool, spans: &[Span], sink: &mut Sink, output: &Output) {
    let has_prefix = shows_topic && args.search.color.is_some() && sink.renderer.shows_results();
    if has_prefix || has_view(args, output.is_terminal()) {
        sink.renderer.set_view(args.search.view(shows_topic, spans, output));
    }
}

fn setup(args: &Args, is_terminal: bool) -> Setup<'_> {
    Setup {
        format: &args.format,
        filters: &args.filters,
        patterns: args.search.patterns,
        registry: &args.registry,
        connection: &args.connection,
        count: args.count,
        is_uncommitted: args.uncommitted,
        is_for_people: has_view(args, is_terminal),
        reads_json: false,
    }
}

fn sink(args: &Args, is_terminal: bool) -> anyhow::Result<Sink> {
    let mut sink = args.search.sink(&setup(args, is_terminal), is_terminal)?;
    sink.is_unbuffered = args.unbuffered;
    sink.reading.shows_control = args.control_records;
    Ok(sink)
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

    fn parse(line: &[&str]) -> anyhow::Result<(ReadOptions, Sink)> {
        let args = Command::try_parse_from(std::iter::once("consume").chain(line.iter().copied()))?.args;
        Ok((read_options(&args, 0, &mut Output::discard())?, sink(&args, false)?))
    }

    #[test]
    fn flags_set_the_read_options() {
        let (read_options, sink) = parse(&["a", "b", "-p", "0,2-4", "-o", "-5", "-e", "-c", "3"]).unwrap();
        let ranges: Vec<_> = read_options.requested.named.into_values().flatten().collect();
        assert_eq!((ranges, read_options.ends), (vec![vec![(0, 0), (2, 4)]; 2], true));
        assert_eq!(sink.remaining(), 3);
        assert!(parse(&["a", "-o", "1:5"]).unwrap().0.ends);
        assert!(!parse(&["a"]).unwrap().0.ends);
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
            assert!(parse(wrong).is_err(), "{wrong:?}");
        }
    }
}
