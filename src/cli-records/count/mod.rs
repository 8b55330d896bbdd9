//! `klamm count`: prints the number of selected records and statistics of their fields, in all or for each group.

mod empty;
mod print;
mod rank;

use std::collections::BTreeSet;
use std::time::Duration;

use clap::builder::RangedU64ValueParser;
use jiff::tz::TimeZone;
use klamm_cli_base::args::Connection;
use klamm_cli_base::durations::parse_period;
use klamm_cli_base::exit::{Exit, StdoutClosed, usage};
use klamm_cli_base::output::{Output, Severity};
use klamm_cli_base::process::explain_lack_of_memory;
use klamm_cli_base::render::{
    Counter, Counts, Failures, Group, Measure, PatternFlags, Periods, Problems, Statistic, field_expression,
};
use klamm_cli_base::schemas::{DecodingArgs, RegistryArgs};
use klamm_cli_base::zones::{self, ZoneFlag};
use klamm_query::{LineFormat, Printed, Query, is_variable};
use klamm_types::{plural, suggest};

use self::empty::EmptyPeriods;
use self::print::{Column, Report};
use self::rank::Ranking;
use crate::read::flags::{FilterFlags, FormatFlags, OUTPUT_HEADING, SELECTION_HEADING, Setup, compile_query};
use crate::read::range::Range;
use crate::read::reader::Reader;
use crate::read::times::{TimeFlags, Times};
use crate::read::{follow, overtaking, topics};

const PERCENTILES: [f64; 4] = [50.0, 90.0, 95.0, 99.0];

/// Count records, in all or by a field and by time.
///
/// count reads and checks every batch up to the current end, so it is exact with transactions, trims and compaction. It selects
/// records as 'klamm consume' and 'klamm tail' do.
///
/// With --by or --per, a terminal gets a bar chart, and with statistics a table. A pipe gets one row for each group,
/// without a header: the period, the values, the count, and then the sums, minima, maxima, means, percentiles and numbers of
/// different values, separated by tabs. It gets periods without records only with --empty-periods.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
TIME is as for 'klamm tail'.

Exit codes: 0 success, 1 failure or a record was skipped, 3 damage was found and no count is printed, 130 interrupted.

Examples:
  klamm count orders -d data
  klamm count logs --by level --since 1h
  klamm count '^logs-' --where '.level == \"error\"' --per 1m
  klamm count web --parse combined --by .method --by .path --top 10 --sum .bytes
  klamm count orders:3 --by '$key' --sum '$size' --sort sum --top 10
  klamm count logs --per 1h --mean .ms --percentiles 50,99.9=.ms
  klamm count logs --by '$partition' --json -d /var/lib/klamm")]
pub struct Args {
    /// Topics (orders), partitions (orders:0,2-4), or patterns (orders-*, ^orders-)
    #[arg(required = true, value_name = "TOPIC")]
    topics: Vec<String>,

    /// Count by a field or a jq expression: level, .user.id, $key. If repeated, by each combination. The most frequent value comes
    /// first. A record counts once for each result, and as null if the expression fails on it
    #[arg(long, value_name = "FIELD", help_heading = OUTPUT_HEADING)]
    by: Vec<String>,

    /// Count by periods of the local time: 1m, 1h, 1d. Weeks begin on Mondays
    #[arg(long, value_name = "DURATION", value_parser = parse_per, help_heading = OUTPUT_HEADING)]
    per: Option<Duration>,

    /// With --per, also print periods without records. A terminal shows them anyway. They reach from --since, or else from the
    /// first record, to --until; without that, to now if --since is given, and otherwise to the last record
    #[arg(long, alias = "empty", requires = "per", help_heading = OUTPUT_HEADING)]
    empty_periods: bool,

    /// Only the first N values of each period: the most frequent, or as --sort ranks them. Without --by, the first N periods
    #[arg(long, value_name = "N", value_parser = RangedU64ValueParser::<usize>::new().range(1..), help_heading = OUTPUT_HEADING)]
    top: Option<usize>,

    /// Rank by this column: count, sum, p99, sum(.a), a field of --by. Counts and statistics begin with the greatest, and
    /// fields with the least, unless :asc or :desc follows; null comes last. Without --by, the periods are ranked, also by time
    #[arg(long, value_name = "COLUMN", help_heading = OUTPUT_HEADING)]
    sort: Option<String>,

    /// Also print the exact sum of a field. Like the next five flags, it may be repeated, and leaves out null
    #[arg(long, value_name = "FIELD", help_heading = OUTPUT_HEADING)]
    sum: Vec<String>,

    /// Also print the least number of a field
    #[arg(long, value_name = "FIELD", help_heading = OUTPUT_HEADING)]
    min: Vec<String>,

    /// Also print the greatest number of a field
    #[arg(long, value_name = "FIELD", help_heading = OUTPUT_HEADING)]
    max: Vec<String>,

    /// Also print the mean of a field
    #[arg(long, value_name = "FIELD", help_heading = OUTPUT_HEADING)]
    mean: Vec<String>,

    /// Also print percentiles of a field. They are 50,90,95,99 unless a list precedes it: 50,99.9=.ms. Each is one of the
    /// numbers, and within 0.1 percent of the exact one
    #[arg(long, alias = "percentile", value_name = "[LIST=]FIELD", help_heading = OUTPUT_HEADING)]
    percentiles: Vec<String>,

    /// Also print how many different values a field has. The number is exact, so all of them are kept in memory
    #[arg(long, value_name = "FIELD", help_heading = OUTPUT_HEADING)]
    distinct: Vec<String>,

    /// Print one JSON object per line. It has time, value (values for several --by), count, and sum, min, max, mean, distinct, p50
    /// and so on; one that is given for several fields is named like sum(.a)
    #[arg(long, help_heading = OUTPUT_HEADING)]
    json: bool,

    /// Only these partitions: 0,2-4. It applies to the topics that do not list their own
    #[arg(short, long, value_name = "LIST", help_heading = SELECTION_HEADING)]
    partitions: Option<String>,

    #[command(flatten)]
    times: TimeFlags,

    #[command(flatten)]
    filters: FilterFlags,

    #[command(flatten, next_help_heading = SELECTION_HEADING)]
    patterns: PatternFlags,

    /// Include open and aborted transactions. This is isolation.level=read_uncommitted
    #[arg(long, help_heading = SELECTION_HEADING)]
    uncommitted: bool,

    #[command(flatten)]
    registry: RegistryArgs,

    #[command(flatten)]
    decoding: DecodingArgs,

    #[command(flatten)]
    zone: ZoneFlag,

    #[command(flatten)]
    connection: Connection,
}

fn parse_per(text: &str) -> Result<Duration, String> {
    let period = parse_period(text).map_err(|error| error.to_string())?;
    if period.has_months() {
        return Err("months and years differ in length; use days or weeks, as in 30d".to_owned());
    }
    if period.length < Duration::from_millis(1) {
        return Err("expected at least 1ms".to_owned());
    }
    Ok(period.length)
}

/// Compiles a jq expression, or a bare word as the name of a field. Lines of text have none, so there `length` is jq's function.
fn compile_field(flag: &str, text: &str, lines: Option<&LineFormat>) -> anyhow::Result<Query> {
    match field_expression(text) {
        Some(field) if !matches!(lines, Some(LineFormat::Raw)) => {
            Query::compile_for(&field, lines).map_err(|why| usage(format!("'{flag} {text}': {why}")))
        }
        _ => compile_query(flag, text, lines),
    }
}

/// The fields whose numbers are gathered, and what is printed of them.
fn measures(args: &Args, lines: Option<&LineFormat>) -> anyhow::Result<(Vec<Measure>, Vec<Column>)> {
    let mut wanted: Vec<(&str, &str, Statistic)> = Vec::new();
    for (flag, fields, statistic) in [
        ("--sum", &args.sum, Statistic::Sum),
        ("--min", &args.min, Statistic::Min),
        ("--max", &args.max, Statistic::Max),
        ("--mean", &args.mean, Statistic::Mean),
    ] {
        wanted.extend(fields.iter().map(|field| (flag, field.as_str(), statistic)));
    }
    for text in &args.percentiles {
        let (percents, field) =
            parse_percentiles(text).map_err(|why| usage(format!("'--percentiles {text}': {why}")))?;
        wanted.extend(
            percents.into_iter().map(|percent| ("--percentiles", field, Statistic::Percentile(percent))),
        );
    }
    wanted.extend(args.distinct.iter().map(|field| ("--distinct", field.as_str(), Statistic::Distinct)));
    let (mut measures, mut columns) = (Vec::<Measure>::new(), Vec::<Column>::new());
    for (flag, field, statistic) in wanted {
        let known = columns
            .iter()
            .find(|column| column.field == field && statistic != Statistic::Distinct)
            .map(|column| column.measure);
        let measure = known.unwrap_or(measures.len());
        if known.is_none() {
            measures.push(Measure { query: compile_field(flag, field, lines)?, statistics: Vec::new() });
        }
        measures[measure].statistics.push(statistic);
        columns.push(Column { field: field.to_owned(), measure, statistic });
    }
    Ok((measures, columns))
}

fn parse_percentiles(text: &str) -> Result<(Vec<f64>, &str), &'static str> {
    const EXPECTED: &str = "expected a field, or numbers from 0 to 100 and a field, as in 50,99.9=.ms";
    if !text.starts_with(|first: char| first.is_ascii_digit()) {
        return Ok((PERCENTILES.to_vec(), text));
    }
    let (list, field) = text.split_once('=').ok_or(EXPECTED)?;
    let percent = |text: &str| text.trim().parse().ok().filter(|percent| (0.0..=100.0).contains(percent));
    Ok((list.split(',').map(percent).collect::<Option<_>>().ok_or(EXPECTED)?, field))
}

pub fn run(args: &Args, output: &mut Output) -> anyhow::Result<Exit> {
    args.zone.apply();
    let requested = topics::parse(&args.topics, args.partitions.as_deref())?;
    let times = args.times.parse(output)?;
    let lines = args.filters.lines.format()?;
    let mut by = Vec::new();
    for text in &args.by {
        let query = compile_field("--by", text, lines.as_ref())?;
        by.push(query.checked_as_condition().map_err(|why| usage(format!("'--by {text}': {why}")))?);
    }
    let (measures, columns) = measures(args, lines.as_ref())?;
    let has_fields = !(by.is_empty() && measures.is_empty());
    let setup = Setup {
        format: &FormatFlags::of_decoding(&args.decoding),
        filters: &args.filters,
        patterns: args.patterns,
        registry: &args.registry,
        connection: &args.connection,
        count: None,
        is_uncommitted: args.uncommitted,
        is_for_people: false,
        reads_json: has_fields || !args.filters.grep.is_empty(),
    };
    let report = report(args, columns, times, output.is_terminal())?;
    let ranking = Ranking::new(args.sort.as_deref(), args.top, &report)?;
    let is_grouped = has_fields || args.per.is_some();
    let mut sink = setup.sink(false)?;
    sink.renderer.selection.filters.extend(times.filter());
    let periods = args.per.map(|per| Periods::new(per, report.zone.clone()));
    sink.renderer.set_counter(is_grouped.then(|| Counter::new(by, measures, periods)));
    explain_lack_of_memory(
        "error: not enough memory for the groups; count by fewer or coarser values, or in parts with '--since', '--until' or \
         '--where'\n",
    );
    setup.run(sink, output, |mut config, sink, output| {
        args.connection.timeout.limit_reading(&mut config.client);
        let mut is_corrupt = false;
        let exit = Reader::run(&args.connection, None, config, sink, output, |reader| {
            let mut partitions = topics::required(&requested, true, reader)?;
            let offline = reader.take_offline(&mut partitions);
            reader.skip(offline);
            let spans = reader.spans(partitions, &Range::beginning_at(times.start()))?;
            let read = follow::print_to_end(reader, &spans)
                .and_then(|()| overtaking::read_on(reader, &spans, follow::print_to_end));
            is_corrupt = reader.notices.has_corruption;
            read
        });
        if is_corrupt {
            output.damage(format_args!(
                "the count is incomplete: {} could be read",
                plural(sink.printed, "selected record")
            ));
            return Ok(Exit::Damage);
        }
        let exit = exit?;
        StdoutClosed::ignore(match exit {
            Exit::Interrupted => Ok(()),
            _ if is_grouped => print_groups(&ranking, &report, &sink.renderer.take_counts(), output),
            _ if args.json => output.json(&serde_json::json!({ "count": sink.printed })),
            _ => output.line(sink.printed),
        })?;
        Ok(exit)
    })
}

fn report(args: &Args, columns: Vec<Column>, times: Times, is_terminal: bool) -> anyhow::Result<Report<'_>> {
    let flag = if args.sort.is_some() { "--sort" } else { "--top" };
    let is_ranking = (args.sort.is_some() || args.top.is_some()) && args.by.is_empty();
    if is_ranking && args.per.is_none() {
        return Err(usage(format!("'{flag}' ranks groups: give '--by FIELD' or '--per DURATION'")));
    }
    if is_ranking && args.empty_periods {
        return Err(usage(format!(
            "'{flag}' ranks the periods that have records, so omit it or '--empty-periods'"
        )));
    }
    let zone = args.per.map_or(TimeZone::UTC, |_| zones::local().clone());
    let has_empty = args.empty_periods || (is_terminal && !args.json && !is_ranking);
    let empty =
        args.per.filter(|_| has_empty).map(|per| EmptyPeriods::new(Periods::new(per, zone.clone()), times));
    Ok(Report { by: &args.by, per: args.per, columns, zone, is_json: args.json, empty })
}

fn print_groups(
    ranking: &Ranking,
    report: &Report<'_>,
    counts: &Counts,
    output: &mut Output,
) -> std::io::Result<()> {
    report.print(&ranking.apply(counts), output)?;
    for (severity, message) in messages(report, counts) {
        output.report(severity, message);
    }
    Ok(())
}

fn messages(report: &Report<'_>, counts: &Counts) -> Vec<(Severity, String)> {
    let has_groups = counts.groups().next().is_some();
    let mut messages = Vec::new();
    for (index, field) in report.by.iter().enumerate() {
        let flag = if report.by.len() > 1 { format!("'--by {field}'") } else { "'--by'".to_owned() };
        let failed = |records: &str| format!("{flag} counted {records} as null on which it failed");
        let mut own = of_problems(counts.problems.get(index), &flag, failed);
        let is_null = |group: Group<'_>| group.values().nth(index) == Some(Printed::NULL);
        if own.is_empty() && has_groups && counts.groups().all(is_null) {
            let remedy = match field.as_str() {
                "$producer" => "only idempotent and transactional producers have an ID".to_owned(),
                "$type" => "only a value that is decoded with a schema has a type".to_owned(),
                word if is_variable(word) => format!("the record's own is '${field}'"),
                _ => format!("{} shows their fields", suggest!("consume TOPIC -c 1")),
            };
            own.push((Severity::Warning, format!("'--by {field}' is null for every record; {remedy}")));
        }
        messages.append(&mut own);
    }
    let mut seen = BTreeSet::new();
    for Column { field, measure, .. } in report.columns.iter().filter(|column| seen.insert(column.measure)) {
        let failed = |records: &str| format!("the statistics of {field} leave out {records}");
        let mut own = of_problems(counts.problems.get(report.by.len() + measure), field, failed);
        if own.is_empty() && has_groups && counts.groups().all(|it| it.numbers()[*measure].is_empty()) {
            own.push((Severity::Warning, format!("{field} is null for every record")));
        }
        messages.append(&mut own);
    }
    messages
}

/// The messages about the expression `name`. `failed` words what became of some records on which it has failed.
fn of_problems(
    problems: Option<&Problems>,
    name: &str,
    failed: impl Fn(&str) -> String,
) -> Vec<(Severity, String)> {
    let Some(problems) = problems else { return Vec::new() };
    let mut messages = Vec::new();
    let mut add = |severity, records: &Failures, words: &dyn Fn(&str) -> String| {
        if let Some(first) = &records.first {
            messages
                .push((severity, format!("{}, first at {first}", words(&plural(records.count, "record")))));
        }
    };
    add(Severity::Failure, &problems.failed, &failed);
    add(Severity::Failure, &problems.misordered, &|records| format!("{name} may be wrong for {records}"));
    add(Severity::Warning, &problems.misfits, &failed);
    messages
}
