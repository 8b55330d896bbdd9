//! `klamm tail`: prints the last records of topics, and follows them.
//!
//! `topics` resolves the arguments. The existing records are printed by `read::backward` (`-n`) or `read::merge`
//! (`--since`), and the new ones by `read::follow`.

mod log_directory;
mod since;
mod topics;

use std::time::Duration;

use clap::ColorChoice;
use jiff::Zoned;
use klamm_cli_base::args::{Connection, Target};
use klamm_cli_base::exit::{Exit, usage};
use klamm_cli_base::output::Output;
use klamm_cli_base::render::{Filter, View};
use klamm_cli_base::schemas::RegistryArgs;
use klamm_types::parse_duration;

use crate::read::discovery::{Discovery, Requested};
use crate::read::flags::{FilterFlags, FormatFlags, Setup};
use crate::read::held::Order;
use crate::read::range::{Range, Start};
use crate::read::reader::Reader;
use crate::read::{backward, follow, merge};

const LINES_DEFAULT: usize = 10;
/// How often a cluster is polled for new topics and partitions.
const DISCOVERY_INTERVAL: Duration = Duration::from_secs(1);

/// Print the last records of topics, and follow them.
///
/// Partitions and topics are merged by timestamp, and each partition stays in the order of its log. tail waits for a
/// topic that does not exist yet, reads new topics and partitions from their beginning, and keeps following when a
/// topic is recreated or a broker restarts. It exits when its standard output is closed.
///
/// On a terminal, each record is shown with its local time, PARTITION@OFFSET and key, and is decoded if there is a
/// schema registry. Pipes and files receive the values, as from 'klamm consume'.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
TIME is a duration before now (15m, 1h30m, 2d), a time today (09:30), today or yesterday with an optional time, a date
(2026-01-01) with an optional time, or seconds or milliseconds since 1970. It is local time (TZ) unless an offset follows
(09:30Z, 2026-01-01T09:30+01:00).

Formats and filters are those of 'klamm consume'. As with tail(1), '-f TOPIC' and '-F TOPIC' follow a topic, and -20 means
-n 20.

Exit codes: 0 success, 1 failure or a record was skipped, 3 damage was found, 130 interrupted.

Examples:
  klamm tail orders
  klamm tail orders:0 returns -n 50
  klamm tail '^orders-' --since 15m
  klamm tail logs --since 'yesterday 18:00' --where '.level == \"error\"' -e
  klamm tail logs --grep timeout -n 3      # the last three records that match
  klamm tail orders -n 0 -f '%k %s{.amount}\\n' -d /var/lib/klamm")]
pub struct Args {
    /// Topics (orders), partitions (orders:0,2-4), or patterns that begin with ^ (^orders-)
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,

    /// Start with the last N records that pass the filters; +N starts at the Nth offset of each partition [default: 10,
    /// or all with --since]
    #[arg(short = 'n', long, value_name = "N", allow_negative_numbers = true, value_parser = parse_lines,
          overrides_with = "lines")]
    lines: Option<Lines>,

    /// Print only records with a timestamp at or after TIME: 15m, 09:30, yesterday, 2026-01-01
    #[arg(long, value_name = "TIME", allow_hyphen_values = true)]
    since: Option<String>,

    /// Read only these partitions of the topics that do not list their own: 0,2-4
    #[arg(short, long, value_name = "LIST")]
    partitions: Option<String>,

    /// Stop at the current end of the topics instead of following them
    #[arg(short, long)]
    exit: bool,

    /// Stop after N records
    #[arg(short = 'c', long, value_name = "N")]
    count: Option<u64>,

    /// Stop if no record arrives for this long
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    idle: Option<Duration>,

    /// When following several partitions, hold each record for up to this long, so that older ones can precede it
    #[arg(long, value_name = "DURATION", default_value = "100ms", value_parser = parse_duration)]
    window: Duration,

    /// When to use colors; auto respects NO_COLOR, and always also gives a pipe the format for terminals
    #[arg(long, alias = "colour", value_name = "WHEN", default_value = "auto")]
    color: ColorChoice,

    #[command(flatten)]
    format: FormatFlags,

    #[command(flatten)]
    filters: FilterFlags,

    /// Also print records of open and aborted transactions (isolation.level=read_uncommitted)
    #[arg(long)]
    uncommitted: bool,

    #[command(flatten)]
    registry: RegistryArgs,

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
    since_ms: Option<i64>,
    /// Only this many from the end.
    last: Option<usize>,
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let requested = topics::parse(&args.topics, args.partitions.as_deref())?;
    let mut history = history(args, output)?;
    let setup = Setup {
        format: &args.format,
        filters: &args.filters,
        registry: &args.registry,
        connection: &args.connection,
        count: args.count,
        is_uncommitted: args.uncommitted,
        is_for_people: args.format.is_default()
            && (output.is_terminal() || args.color == ColorChoice::Always),
    };
    let mut sink = setup.sink(output.is_terminal())?;
    sink.renderer
        .selection
        .filters
        .extend(history.since_ms.map(|since_ms| Filter::Timestamp(since_ms..i64::MAX)));
    if let Target::Dir(dir) = args.connection.target()?
        && !args.exit
        && log_directory::is_unformatted(&dir)
    {
        if let Some(exit) = log_directory::wait_for(&dir, args.idle, output)? {
            return Ok(exit);
        }
        // Whatever it contains by now is new.
        history.last = None;
    }
    setup.run(sink, output, |mut config, sink, output| {
        if args.exit {
            args.connection.timeout.limit_reading(&mut config.client);
        }
        Reader::run(&args.connection, None, config, sink, output, |reader| {
            tail(args, requested, &history, setup.is_for_people, reader)
        })
    })
}

fn history(args: &Args, output: &mut Output) -> anyhow::Result<History> {
    let now = Zoned::now();
    let since = args.since.as_deref().map(|text| since::parse(text, &now)).transpose();
    let since_ms = since.map_err(|error| usage(format!("'--since': {error}")))?;
    if since_ms.is_some_and(|since_ms| since_ms > now.timestamp().as_millisecond()) {
        output.warn(format_args!(
            "'--since' is in the future: it is {} now; 'yesterday 23:30' selects a time of the day before",
            now.strftime("%F %H:%M %Z")
        ));
    }
    let start = since_ms.map_or(Start::AfterBeginning(0), |since_ms| Start::TimeMs(since_ms.max(0)));
    Ok(match args.lines {
        Some(Lines::After(count)) => History { start: Start::AfterBeginning(count), since_ms, last: None },
        Some(Lines::Last(count)) => History { start, since_ms, last: Some(count) },
        None => History { start, since_ms, last: since_ms.is_none().then_some(LINES_DEFAULT) },
    })
}

fn tail(
    args: &Args,
    requested: Requested,
    history: &History,
    is_for_people: bool,
    reader: &mut Reader<'_>,
) -> anyhow::Result<()> {
    let partitions = topics::existing(&requested, &args.topics, args.exit, reader)?;
    let spans = reader.stable_spans(partitions, &Range::beginning_at(history.start))?;
    if is_for_people {
        let has_several_topics = requested.pattern.is_some() || requested.named.len() > 1;
        reader.sink.renderer.set_view(View::new(
            spans.iter().map(|span| (&span.partition, span.latest)),
            has_several_topics,
            args.color,
        ));
    }
    match history.last {
        Some(count) => backward::print_last(reader, &spans, count, Order::Merged)?,
        None => merge::print_all(reader, &spans)?,
    }
    if args.exit || reader.sink.is_done() {
        return Ok(());
    }
    reader.idle = args.idle;
    let discovery = Discovery::start(&reader.source, requested, DISCOVERY_INTERVAL);
    // Partitions may have appeared while the existing records were printed.
    discovery.refresh();
    let options =
        follow::Options { discovery: Some(discovery), window: args.window, report_interval: Duration::ZERO };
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
