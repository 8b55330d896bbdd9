//! `klamm tail`: prints the last records of topics, and follows them.
//!
//! The existing records are printed by `read::backward` (`-n`) or `read::merge`
//! (`--since`), and the new ones by `read::follow`.

mod log_directory;

use std::time::Duration;

use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::durations::parse_duration;
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::render::BinaryAdvice;
use klamm_cli_base::schemas::RegistryArgs;
use klamm_cli_base::zones::ZoneFlag;

use crate::read::discovery::{Discovery, Requested};
use crate::read::flags::{FilterFlags, FormatFlags, OUTPUT_HEADING, SELECTION_HEADING, Setup};
use crate::read::held::Order;
use crate::read::range::{Range, Start};
use crate::read::reader::Reader;
use crate::read::search_flags::SearchFlags;
use crate::read::times::{TimeFlags, Times};
use crate::read::{backward, follow, merge, overtaking, reverse, topics};

const LINES_DEFAULT: usize = 10;
/// How often a cluster is polled for new topics and partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);

/// Print the last records of topics, and follow them.
///
/// Partitions and topics are merged by timestamp, and each partition stays in the order of its log. tail waits for a
/// topic that does not exist yet, reads new topics and partitions from their beginning, and keeps following when a
/// topic is recreated or a broker restarts. It exits when its standard output is closed.
///
/// On a terminal, each record is shown with its local time, PARTITION@OFFSET, key and headers, and is decoded if there
/// is a schema registry or a --schema file. A value with a level and a message, in JSON or by --parse, is shown as a line
/// of a log: LEVEL MESSAGE NAME=VALUE. --indent shows it as it is stored. Long binary values are shortened. Pipes and files
/// receive the values, as from 'klamm consume'.
#[derive(Debug, clap::Args)]
#[command(mut_args(|arg| match arg.get_id().as_str() {
    "context" => arg.short('C'),
    "schema" => arg.hide_short_help(false),
    _ => arg,
}), after_help = "\
TIME is a duration before now (15m, 1h30m, 2d), a time today (09:30), today or yesterday with an optional time, a date
(2026-01-01) with an optional time, or seconds or milliseconds since 1970. It is local time (TZ) unless an offset follows
(09:30Z, 2026-01-01T09:30+01:00).

Formats and filters are those of 'klamm consume'. As with tail(1), '-f TOPIC' and '-F TOPIC' follow a topic, and -20 means
-n 20.

Exit codes: 0 success, 1 failure or a record was skipped, 3 damage was found, 130 interrupted.

Examples:
  klamm tail orders -d data
  klamm tail logs -i --grep error -C 3 -r --color -d data | less -R
  klamm tail orders:0 returns -n 50
  klamm tail '^orders-' --since 15m
  klamm tail logs --since 'yesterday 18:00' --until today --where '.level == \"error\"'
  klamm tail api web --cut
  klamm tail logs --parse logfmt
  klamm tail orders --schema order.proto
  klamm tail logs --grep timeout -n 3      # the last three records that match
  klamm tail orders -n 0 -f '%k %s{.amount}\\n' -d /var/lib/klamm")]
pub struct Args {
    /// Topics (orders), partitions (orders:0,2-4), or patterns (orders-*, ^orders-). An offset as tail prints it,
    /// orders:0@3000 or orders 0@3000, starts at that record
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,

    /// Start with the last N selected records. +N starts at the Nth offset of each partition [default: 10, or all with
    /// --since, --reverse or an offset]
    #[arg(short = 'n', long, value_name = "N", allow_negative_numbers = true, value_parser = parse_lines,
          overrides_with = "lines", help_heading = SELECTION_HEADING)]
    lines: Option<Lines>,

    #[command(flatten)]
    times: TimeFlags,

    /// Only these partitions: 0,2-4. It applies to the topics that do not list their own
    #[arg(short, long, value_name = "LIST", help_heading = SELECTION_HEADING)]
    partitions: Option<String>,

    #[command(flatten)]
    filters: FilterFlags,

    #[command(flatten)]
    search: SearchFlags,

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

    /// Hold each new record for up to this long. When following several partitions, older records can then precede it
    #[arg(long, value_name = "DURATION", default_value = "100ms", value_parser = parse_duration, hide_short_help = true,
          help_heading = OUTPUT_HEADING)]
    window: Duration,

    #[command(flatten)]
    format: FormatFlags,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    connection: Connection,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Lines {
    Last(usize),
    /// All but this many offsets at the beginning of each partition.
    After(i64),
}

fn parse_lines(text: &str) -> Result<Lines, String> {
    let lines = match text.strip_prefix('+') {
        Some(nth) => {
            nth.parse::<i64>().ok().filter(|nth| *nth >= 0).map(|nth| Lines::After((nth - 1).max(0)))
        }
        None => text.strip_prefix('-').unwrap_or(text).parse().ok().map(Lines::Last),
    };
    lines.ok_or_else(|| "expected a number of records, or +N to start at the Nth".to_owned())
}

/// Which of the existing records are printed.
struct History {
    start: Start,
    /// Only this many from the end.
    last: Option<usize>,
    /// Whether later records are left out.
    ends: bool,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    let (requested, offset) = topics::parse_with_position(&args.topics, args.partitions.as_deref())?;
    let times = args.times.parse(output)?;
    let mut history = history(args, times, offset.as_deref())?;
    let setup = Setup {
        format: &args.format,
        filters: &args.filters,
        patterns: args.search.patterns,
        registry: &args.registry,
        connection: &args.connection,
        count: args.count,
        is_uncommitted: args.uncommitted,
        is_for_people: args.search.has_view(&args.format, output.is_terminal()),
        reads_json: false,
    };
    let mut sink = args.search.sink(&setup, output.is_terminal())?;
    sink.renderer.selection.filters.extend(times.filter());
    if let Target::Dir(dir) = args.connection.target()?
        && !history.ends
        && log_directory::is_unformatted(&dir)
    {
        if let Some(exit) = log_directory::wait_for(&dir, args.idle, output)? {
            return Ok(exit);
        }
        // Whatever it contains by now is new.
        history.last = None;
    }
    setup.run(sink, output, |mut config, sink, output| {
        if history.ends {
            args.connection.timeout.limit_reading(&mut config.client);
        }
        Reader::run(&args.connection, None, config, sink, output, |reader| {
            tail(args, requested, &history, reader)
        })
    })
}

fn history(args: &Args, times: Times, offset: Option<&str>) -> anyhow::Result<History> {
    let start = match (offset, args.lines) {
        (Some(_), Some(Lines::After(_))) => {
            return Err(usage("an offset and '-n +N' both say where to start: omit one"));
        }
        (Some(offset), _) => Start::Offset(
            offset
                .parse()
                .map_err(|_| usage(format!("{offset} is not an offset; '-c N' stops after N records")))?,
        ),
        (None, Some(Lines::After(count))) => Start::AfterBeginning(count),
        (None, _) => times.start(),
    };
    let last = match args.lines {
        Some(Lines::Last(count)) => Some(count),
        None if offset.is_none() && times.since_ms.is_none() && !args.search.reverse => Some(LINES_DEFAULT),
        _ => None,
    };
    Ok(History { start, last, ends: args.exit || args.search.reverse || times.until_ms.is_some() })
}

fn tail(args: &Args, requested: Requested, history: &History, reader: &mut Reader<'_>) -> anyhow::Result<()> {
    if !history.ends {
        reader.output.findings().note_following();
    }
    let partitions = topics::existing(&requested, history.ends, reader)?;
    let mut spans = reader.stable_spans(partitions, &Range::beginning_at(history.start))?;
    if matches!(history.start, Start::Offset(_)) {
        spans.iter_mut().try_for_each(|span| span.check_start(reader.output))?;
    }
    let shows_topic = requested.may_have_several_topics();
    if reader.sink.wants_view(shows_topic) {
        let mut view = args.search.view(shows_topic, &spans, reader.output);
        if reader.output.is_terminal() && !args.format.decoding.no_schemas {
            view.binary_advice = BinaryAdvice::Waiting;
        }
        reader.sink.renderer.set_view(view);
    }
    match history.last {
        last if args.search.reverse => reverse::print(reader, &spans, last)?,
        Some(count) => backward::print_last(reader, &spans, count, Order::Merged)?,
        None => merge::print_all(reader, &spans)?,
    }
    if history.ends || reader.sink.is_done() {
        return match history.last {
            Some(count) => backward::complete_last(reader, &spans, count),
            None => overtaking::read_on(reader, &spans, merge::print_all),
        };
    }
    reader.idle = args.idle;
    let discovery = Discovery::start(&reader.source, requested, DISCOVERY_INTERVAL);
    // Partitions may have appeared while the existing records were printed.
    discovery.refresh();
    let options = follow::Options {
        discovery: Some(discovery),
        window: args.window,
        report_interval: Duration::ZERO,
        hints_at_waiting: args.idle.is_none(),
    };
    follow::print(reader, spans.iter().map(|span| span.assignment(span.latest, None)).collect(), options)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn counts_are_read_as_tail_reads_them() {
        for (text, lines) in
            [("5", Lines::Last(5)), ("-5", Lines::Last(5)), ("+1", Lines::After(0)), ("+0", Lines::After(0))]
        {
            assert_eq!(parse_lines(text), Ok(lines), "{text}");
        }
        for bad in ["", "x", "+-1", "1.5"] {
            assert!(parse_lines(bad).is_err(), "{bad}");
        }
    }
}
