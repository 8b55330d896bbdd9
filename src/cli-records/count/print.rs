//! Prints the groups of `count`: as a bar chart or a table on a terminal, and otherwise as rows or JSON.

use std::io::{self, Write as _};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use klamm_cli_base::format::terminal::escape_text;
use klamm_cli_base::output::{Output, Table, columns_of, cut};
use klamm_cli_base::render::{Group, Numbers, Statistic};
use klamm_cli_base::zones;
use klamm_json::write_string;
use klamm_query::{Printed, tsv_cell};

use super::empty::EmptyPeriods;

/// The last character of a bar, by eighths.
const BAR_ENDS: [&str; 8] = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"];
/// A terminal gets a mean with so many significant digits, or with all before the point.
const MEAN_DIGITS: i32 = 6;
/// More empty periods in a row take one line of a terminal.
const LISTED_EMPTY_MAX: usize = 5;

pub(super) struct Report<'a> {
    pub(super) by: &'a [String],
    pub(super) per: Option<Duration>,
    pub(super) columns: Vec<Column>,
    pub(super) zone: TimeZone,
    pub(super) is_json: bool,
    /// `None` if they are left out.
    pub(super) empty: Option<EmptyPeriods>,
}

pub(super) struct Column {
    pub(super) field: String,
    /// The index of the field among those that are measured.
    pub(super) measure: usize,
    pub(super) statistic: Statistic,
}

impl Column {
    fn kind(&self) -> String {
        match self.statistic {
            Statistic::Sum => "sum".to_owned(),
            Statistic::Min => "min".to_owned(),
            Statistic::Max => "max".to_owned(),
            Statistic::Mean => "mean".to_owned(),
            Statistic::Distinct => "distinct".to_owned(),
            Statistic::Percentile(percent) => format!("p{percent}"),
        }
    }

    pub(super) fn full_name(&self) -> String {
        format!("{}({})", self.kind(), self.field)
    }
}

/// What is printed of a group.
struct Row<'a> {
    start_ms: i64,
    values: Vec<Printed<'a>>,
    count: u64,
    /// As JSON.
    results: Vec<String>,
    /// If the row stands for several empty periods: the start of the last one.
    last_ms: Option<i64>,
}

impl Report<'_> {
    pub(super) fn print(&self, groups: &[Group<'_>], output: &mut Output) -> io::Result<()> {
        if output.is_terminal() && !self.is_json {
            let mut rows = Vec::new();
            self.each_row(groups, true, |row| {
                rows.push(row);
                Ok(())
            })?;
            return self.show(&rows, output);
        }
        let names = self.names();
        let mut line = Vec::new();
        self.each_row(groups, false, |row| {
            line.clear();
            let time = self.per.map(|_| self.time(row.start_ms, with_offset));
            if self.is_json {
                write_object(time.as_deref(), &row, &names, &mut line)?;
            } else {
                write_row(time.as_deref(), &row, &mut line)?;
            }
            if output.is_terminal() {
                output.line(String::from_utf8_lossy(line.trim_ascii_end()))
            } else {
                output.write_all(&line)
            }
        })
    }

    /// The rows of the groups, and those of the empty periods around them.
    fn each_row<'g>(
        &self,
        groups: &[Group<'g>],
        folds: bool,
        mut each: impl FnMut(Row<'g>) -> io::Result<()>,
    ) -> io::Result<()> {
        if groups.is_empty() && self.by.is_empty() && self.per.is_none() {
            return each(self.empty_row(0));
        }
        let mut empty = self.empty.clone();
        for group in groups.iter().copied().map(Some).chain([None]) {
            if let Some(empty) = &mut empty {
                let gap = empty.gap_before(group.map(Group::start_ms));
                if folds && empty.starts(&gap).nth(LISTED_EMPTY_MAX).is_some() {
                    each(Row { last_ms: Some(empty.last_start(&gap)), ..self.empty_row(gap.start) })?;
                } else {
                    empty.starts(&gap).try_for_each(|start_ms| each(self.empty_row(start_ms)))?;
                }
            }
            group.map_or(Ok(()), |group| each(self.row(group)))?;
        }
        Ok(())
    }

    fn empty_row(&self, start_ms: i64) -> Row<'static> {
        let results = self.columns.iter().map(|column| Numbers::default().result(column.statistic)).collect();
        Row { start_ms, values: vec![Printed::NULL; self.by.len()], count: 0, results, last_ms: None }
    }

    fn row<'g>(&self, group: Group<'g>) -> Row<'g> {
        let results =
            self.columns.iter().map(|column| group.numbers()[column.measure].result(column.statistic));
        Row {
            start_ms: group.start_ms(),
            values: group.values().collect(),
            count: group.count(),
            results: results.collect(),
            last_ms: None,
        }
    }

    /// A name has its field only where it is needed.
    pub(super) fn names(&self) -> Vec<String> {
        let name = |column: &Column| {
            let is_only = self.columns.iter().filter(|it| it.statistic == column.statistic).count() == 1;
            if is_only { column.kind() } else { column.full_name() }
        };
        self.columns.iter().map(name).collect()
    }

    fn time(&self, time_ms: i64, show: impl Fn(&ZonedDateTime) -> String) -> String {
        let time = Timestamp::from_millisecond(time_ms).map(|time| time.to_zoned_datetime(self.zone.clone()));
        time.map_or_else(|_| time_ms.to_string(), |time| show(&time))
    }

    /// A period, for a person.
    fn period(&self, start_ms: i64) -> Option<String> {
        let length_ms = self.per?.as_millis();
        Some(self.time(start_ms, |start| match length_ms {
            ms if ms.is_multiple_of(86_400_000) => start.date().to_string(),
            ms if ms.is_multiple_of(60_000) => zones::show(start, "%F %R"),
            ms if ms.is_multiple_of(1_000) => zones::show(start, "%F %T"),
            _ => zones::show(start, "%F %T%.3f"),
        }))
    }

    /// The period and the values, for a person.
    fn labels(&self, row: &Row<'_>) -> Vec<String> {
        let values = row.values.iter().map(|value| match value.bytes() {
            _ if row.count == 0 => "-".to_owned(),
            b"" => "\"\"".to_owned(),
            text => match str::from_utf8(text) {
                Ok(text) => text.to_owned(),
                Err(_) => String::from_utf8_lossy(&escape_text(text)).into_owned(),
            },
        });
        self.period(row.start_ms).into_iter().chain(values).collect()
    }

    fn show(&self, rows: &[Row<'_>], output: &mut Output) -> io::Result<()> {
        if rows.is_empty() {
            output.info("no records");
            return Ok(());
        }
        if self.columns.is_empty() {
            return self.chart(rows, output.line_columns()).iter().try_for_each(|line| output.line(line));
        }
        let fields = self.by.iter().map(|field| cut(field, output.line_columns() / 4));
        let names = self.names().into_iter().map(|name| {
            let (kind, field) = name.split_at(name.find('(').unwrap_or(name.len()));
            format!(">{}{}", kind.to_uppercase(), cut(field, output.line_columns() / 4))
        });
        let headings =
            self.per.map(|_| "TIME".to_owned()).into_iter().chain(fields).chain([">COUNT".to_owned()]);
        let headings: Vec<String> = headings.chain(names).collect();
        let mut table = Table::new(headings.iter().map(String::as_str));
        for row in rows {
            let results =
                row.results.iter().zip(&self.columns).map(|(result, column)| match result.parse() {
                    Ok(mean) if column.statistic == Statistic::Mean => rounded(mean),
                    _ => result.clone(),
                });
            let mut labels = self.labels(row);
            if row.last_ms.is_some() {
                labels[0] += " …";
            }
            table.row(labels.into_iter().chain([row.count.to_string()]).chain(results));
        }
        output.table(&table)
    }

    /// The lines of a bar chart that is `screen` columns wide. A label takes up to half of that.
    fn chart(&self, rows: &[Row<'_>], screen: usize) -> Vec<String> {
        let labels: Vec<String> =
            rows.iter().map(|row| cut(&self.labels(row).join("  "), screen / 2)).collect();
        let label_columns = labels.iter().map(|label| columns_of(label)).max().unwrap_or(0);
        let most = rows.iter().map(|row| row.count).fold(1, u64::max);
        let count_columns = most.to_string().len();
        let bar_columns = screen.saturating_sub(label_columns + count_columns + 4) as u64;
        let line = |(label, row): (&String, &Row<'_>)| {
            let eighths = (row.count * bar_columns * 8 / most).max(1) as usize;
            let padding = " ".repeat(label_columns - columns_of(label));
            let bar = match row.last_ms.and_then(|last_ms| self.period(last_ms)) {
                Some(last) => format!(" … no records through {last}"),
                None if row.count == 0 => String::new(),
                None => format!(" {}{}", "█".repeat(eighths / 8), BAR_ENDS[eighths % 8]),
            };
            format!("{label}{padding}  {:>count_columns$}{bar}", row.count)
        };
        labels.iter().zip(rows).map(line).collect()
    }
}

fn with_offset(time: &ZonedDateTime) -> String {
    time.strftime("%FT%T%.f%:z").to_string().replace("+00:00", "Z")
}

fn rounded(mean: f64) -> String {
    let magnitude = if mean == 0.0 { 0 } else { mean.abs().log10().floor() as i32 };
    let text = format!("{mean:.*}", usize::try_from(MEAN_DIGITS - 1 - magnitude).unwrap_or(0));
    if text.contains('.') { text.trim_end_matches('0').trim_end_matches('.').to_owned() } else { text }
}

fn write_row(time: Option<&str>, row: &Row<'_>, line: &mut Vec<u8>) -> io::Result<()> {
    for cell in time.map(|time| Printed::String(time.as_bytes())).iter().chain(&row.values) {
        match cell {
            Printed::String(text) => tsv_cell(text, line),
            Printed::Json(json) => line.extend_from_slice(json),
        }
        line.push(b'\t');
    }
    write!(line, "{}", row.count)?;
    row.results.iter().try_for_each(|result| write!(line, "\t{result}"))?;
    writeln!(line)
}

fn write_object(time: Option<&str>, row: &Row<'_>, names: &[String], line: &mut Vec<u8>) -> io::Result<()> {
    line.push(b'{');
    if let Some(time) = time {
        write!(line, "\"time\":\"{time}\",")?;
    }
    let (start, end) = match row.values.len() {
        0 => ("", ""),
        1 => ("\"value\":", ","),
        _ => ("\"values\":[", "],"),
    };
    line.extend_from_slice(start.as_bytes());
    for (index, value) in row.values.iter().enumerate() {
        line.extend((index > 0).then_some(b','));
        let text = String::from_utf8_lossy(value.bytes());
        match value {
            Printed::String(_) => write_string(&text, line),
            Printed::Json(_) => line.extend_from_slice(text.as_bytes()),
        }
    }
    line.extend_from_slice(end.as_bytes());
    write_base64(&row.values, line)?;
    write!(line, "\"count\":{}", row.count)?;
    for (name, result) in names.iter().zip(&row.results) {
        line.push(b',');
        write_string(name, line);
        write!(line, ":{result}")?;
    }
    writeln!(line, "}}")
}

/// Adds the exact bytes of the values that JSON cannot represent, if there are any.
fn write_base64(values: &[Printed<'_>], line: &mut Vec<u8>) -> io::Result<()> {
    let is_text = |value: &Printed<'_>| str::from_utf8(value.bytes()).is_ok();
    let encoded = |value: &Printed<'_>| {
        if is_text(value) { "null".to_owned() } else { format!("\"{}\"", STANDARD.encode(value.bytes())) }
    };
    match values {
        _ if values.iter().all(is_text) => Ok(()),
        [only] => write!(line, "\"value_base64\":{},", encoded(only)),
        _ => write!(line, "\"values_base64\":[{}],", Vec::from_iter(values.iter().map(encoded)).join(",")),
    }
}
