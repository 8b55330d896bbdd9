//! `klamm count`: prints the number of selected records, in all or for each value and period.

use std::io::{self, Write as _};
use std::time::Duration;

use jiff::Timestamp;
use jiff::tz::TimeZone;
use klamm_cli_base::args::Connection;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::format::json::write_string;
use klamm_cli_base::output::{Output, columns_of, cut};
use klamm_cli_base::render::{Counter, Counts, Group};
use klamm_cli_base::schemas::RegistryArgs;
use klamm_query::{Printed, tsv_cell};
use klamm_types::{parse_duration, plural};

use crate::read::flags::{FilterFlags, FormatFlags, OUTPUT_HEADING, SELECTION_HEADING, Setup, compile_query};
use crate::read::range::Range;
use crate::read::reader::Reader;
use crate::read::times::TimeFlags;
use crate::read::{follow, topics};

/// The last character of a bar, by eighths.
const BAR_ENDS: [&str; 8] = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"];

/// Count records, in all or by a field and by time.
///
/// count reads every record up to the current end, so it is exact with transactions, trims and compaction. It selects
/// records as 'klamm consume' and 'klamm tail' do.
///
/// With --by or --per, a terminal gets a bar chart. A pipe gets one row for each group, without a header: the period,
/// the value and the count, separated by tabs. Groups without records are left out.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
TIME is as for 'klamm tail'.

Exit codes: 0 success, 1 failure or a record was skipped, 3 damage was found, 130 interrupted.

Examples:
  klamm count orders
  klamm count logs --by .level --since 1h
  klamm count '^logs-' --where '.level == \"error\"' --per 1m
  klamm count logs --by '$partition' --json -d /var/lib/klamm")]
pub struct Args {
    /// Topics (orders), partitions (orders:0,2-4), or patterns that begin with ^ (^orders-)
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,

    /// Count by the result of this jq expression, such as .level or $key. The most frequent value comes first. A record
    /// counts once for each result, and as null if the expression fails on it
    #[arg(long, value_name = "FIELD", help_heading = OUTPUT_HEADING)]
    by: Option<String>,

    /// Count by periods of the local time: 1m, 1h, 1d. Weeks begin on Mondays
    #[arg(long, value_name = "DURATION", value_parser = parse_period, help_heading = OUTPUT_HEADING)]
    per: Option<Duration>,

    /// Print one JSON object per line: time, value, count
    #[arg(long, help_heading = OUTPUT_HEADING)]
    json: bool,

    /// Only these partitions: 0,2-4. It applies to the topics that do not list their own
    #[arg(short, long, value_name = "LIST", help_heading = SELECTION_HEADING)]
    partitions: Option<String>,

    #[command(flatten)]
    times: TimeFlags,

    #[command(flatten)]
    filters: FilterFlags,

    /// Include open and aborted transactions. This is isolation.level=read_uncommitted
    #[arg(long, help_heading = SELECTION_HEADING)]
    uncommitted: bool,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    connection: Connection,
}

fn parse_period(text: &str) -> Result<Duration, String> {
    let period = parse_duration(text).map_err(|error| error.to_string())?;
    if period < Duration::from_millis(1) { Err("expected at least 1ms".to_owned()) } else { Ok(period) }
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    let requested = topics::parse(&args.topics, args.partitions.as_deref())?;
    let times = args.times.parse(output)?;
    let by = args.by.as_deref().map(|text| compile_query("--by", text)).transpose()?;
    let setup = Setup {
        format: &FormatFlags::default(),
        filters: &args.filters,
        registry: &args.registry,
        connection: &args.connection,
        count: None,
        is_uncommitted: args.uncommitted,
        is_for_people: false,
        reads_json: by.is_some() || !args.filters.grep.is_empty(),
    };
    let zone = TimeZone::system();
    let is_grouped = by.is_some() || args.per.is_some();
    let mut sink = setup.sink(false)?;
    sink.renderer.selection.filters.extend(times.filter());
    sink.renderer.set_counter(is_grouped.then(|| Counter::new(by, args.per, zone.clone())));
    setup.run(sink, output, |mut config, sink, output| {
        args.connection.timeout.limit_reading(&mut config.client);
        let exit = Reader::run(&args.connection, None, config, sink, output, |reader| {
            let mut partitions = topics::required(&requested, true, reader)?;
            let offline = reader.take_offline(&mut partitions);
            reader.skip(offline);
            let spans = reader.spans(partitions, &Range::beginning_at(times.start()))?;
            let assignments = spans.iter().map(|span| span.assignment(span.start, Some(span.latest)));
            follow::print(reader, assignments.collect(), follow::Options::TO_END)
        })?;
        match exit {
            Exit::Interrupted => {}
            _ if is_grouped => print_groups(args, &sink.renderer.take_counts(), &zone, output)?,
            _ if args.json => output.json(&serde_json::json!({ "count": sink.printed }))?,
            _ => output.line(sink.printed)?,
        }
        Ok(exit)
    })
}

fn print_groups(args: &Args, counts: &Counts, zone: &TimeZone, output: &mut Output) -> io::Result<()> {
    let groups = counts.sorted();
    if output.is_terminal() && !args.json {
        let screen = output.line_columns();
        chart(args, &groups, zone, screen).iter().try_for_each(|line| output.line(line))?;
        if groups.is_empty() {
            output.info("no records");
        }
    } else {
        let mut row = Vec::new();
        for group in &groups {
            row.clear();
            let time =
                args.per.map(|_| time_text(group.start_ms, zone, "%FT%T%.f%:z").replace("+00:00", "Z"));
            let value = args.by.as_ref().map(|_| group.value);
            let write = if args.json { write_object } else { write_row };
            write(time.as_deref(), value, group.count, &mut row)?;
            if output.is_terminal() {
                output.line(String::from_utf8_lossy(row.trim_ascii_end()))?;
            } else {
                output.write_all(&row)?;
            }
        }
    }
    if let Some(first) = &counts.first_failure {
        let records = plural(counts.failed, "record");
        output.warn(format_args!("'--by' counted {records} as null on which it failed, first at {first}"));
    }
    Ok(())
}

fn time_text(time_ms: i64, zone: &TimeZone, format: &str) -> String {
    let time = Timestamp::from_millisecond(time_ms).map(|time| time.to_zoned(zone.clone()));
    time.map_or_else(|_| time_ms.to_string(), |time| time.strftime(format).to_string())
}

fn write_row(
    time: Option<&str>,
    value: Option<Printed<'_>>,
    count: u64,
    row: &mut Vec<u8>,
) -> io::Result<()> {
    for cell in time.map(|time| Printed::String(time.as_bytes())).into_iter().chain(value) {
        match cell {
            Printed::String(text) => tsv_cell(text, row),
            Printed::Json(json) => row.extend_from_slice(json),
        }
        row.push(b'\t');
    }
    writeln!(row, "{count}")
}

fn write_object(
    time: Option<&str>,
    value: Option<Printed<'_>>,
    count: u64,
    row: &mut Vec<u8>,
) -> io::Result<()> {
    row.push(b'{');
    if let Some(time) = time {
        write!(row, "\"time\":\"{time}\",")?;
    }
    if let Some(value) = value {
        row.extend_from_slice(b"\"value\":");
        let text = String::from_utf8_lossy(value.bytes());
        match value {
            Printed::String(_) => write_string(&text, row),
            Printed::Json(_) => row.extend_from_slice(text.as_bytes()),
        }
        row.push(b',');
    }
    writeln!(row, "\"count\":{count}}}")
}

/// The lines of a bar chart that is `screen` columns wide. A label takes up to half of that.
fn chart(args: &Args, groups: &[Group<'_>], zone: &TimeZone, screen: usize) -> Vec<String> {
    let time_format = args.per.map(|per| match per.as_millis() {
        ms if ms.is_multiple_of(86_400_000) => "%F",
        ms if ms.is_multiple_of(60_000) => "%F %R",
        ms if ms.is_multiple_of(1_000) => "%F %T",
        _ => "%F %T%.3f",
    });
    let label = |group: &Group<'_>| {
        let time = time_format.map(|format| time_text(group.start_ms, zone, format));
        let value = args.by.as_ref().map(|_| match group.value.bytes() {
            b"" => "\"\"".to_owned(),
            text => String::from_utf8_lossy(text).into_owned(),
        });
        cut(&time.into_iter().chain(value).collect::<Vec<_>>().join("  "), screen / 2)
    };
    let labels: Vec<String> = groups.iter().map(label).collect();
    let label_columns = labels.iter().map(|label| columns_of(label)).max().unwrap_or(0);
    let most = groups.iter().map(|group| group.count).max().unwrap_or(1);
    let count_columns = most.to_string().len();
    let bar_columns = screen.saturating_sub(label_columns + count_columns + 4) as u64;
    let line = |(label, group): (&String, &Group<'_>)| {
        let eighths = (group.count * bar_columns * 8 / most).max(1) as usize;
        let padding = " ".repeat(label_columns - columns_of(label));
        let bar = "█".repeat(eighths / 8) + BAR_ENDS[eighths % 8];
        format!("{label}{padding}  {:>count_columns$} {bar}", group.count)
    };
    labels.iter().zip(groups).map(line).collect()
}
