//! The order of `count`'s groups, and which of them are printed: `--sort` and `--top`.

use std::cmp::Ordering;

use klamm_cli_base::exit::usage;
use klamm_cli_base::render::{Counts, Group, Statistic};
use klamm_json::Decimal;
use klamm_query::Printed;

use super::print::{Column, Report};

/// Different numbers of at most so many characters are different doubles.
const EXACT_CHARACTERS_MAX: usize = 15;

pub(super) struct Ranking {
    column: SortColumn,
    direction: Direction,
    top: Option<usize>,
    /// Whether each period has a ranking of its own. Otherwise the periods are ranked.
    is_per_period: bool,
}

#[derive(Clone, Copy)]
enum SortColumn {
    Time,
    /// By the index of its `--by`.
    Value(usize),
    Count,
    Statistic {
        measure: usize,
        statistic: Statistic,
    },
}

#[derive(Clone, Copy)]
enum Direction {
    Ascending,
    Descending,
}

/// A group with what most comparisons need, so that they follow no pointer.
struct Ranked<'a> {
    start_ms: i64,
    cell: Cell<'a>,
    /// It decides between equal statistics.
    count: u64,
    /// The start of the first value, padded with zeros.
    prefix: [u8; 16],
    group: Group<'a>,
}

/// What a group has in the column.
enum Cell<'a> {
    /// The nearest double, and all digits if that may have lost some.
    Number(f64, Option<Box<Decimal>>),
    Text(&'a [u8]),
    Null,
}

impl Ranking {
    pub(super) fn new(sort: Option<&str>, top: Option<usize>, report: &Report<'_>) -> anyhow::Result<Self> {
        let is_per_period = !report.by.is_empty();
        let default = if is_per_period || top.is_some() { "count" } else { "time" };
        let text = sort.unwrap_or(default);
        let (name, direction) = match text.rsplit_once(':') {
            Some((name, "asc")) => (name, Some(Direction::Ascending)),
            Some((name, "desc")) => (name, Some(Direction::Descending)),
            _ => (text, None),
        };
        let Some(column) = SortColumn::named(name, report) else {
            return Err(usage(format!(
                "'--sort {text}': there is no such column; expected one of {}. '--sum FIELD' and the other statistics add columns",
                SortColumn::names(report).join(", ")
            )));
        };
        let usual = match column {
            SortColumn::Time | SortColumn::Value(_) => Direction::Ascending,
            SortColumn::Count | SortColumn::Statistic { .. } => Direction::Descending,
        };
        Ok(Self { column, direction: direction.unwrap_or(usual), top, is_per_period })
    }

    /// The groups to print, in order.
    pub(super) fn apply<'a>(&self, counts: &'a Counts) -> Vec<Group<'a>> {
        let mut all: Vec<Ranked<'a>> = counts.groups().map(|group| self.ranked(group)).collect();
        if self.is_per_period {
            all.sort_unstable_by_key(|ranked| ranked.start_ms);
        }
        let compare = |one: &Ranked<'_>, other: &Ranked<'_>| self.compare(one, other);
        let mut groups = Vec::new();
        for mut rivals in all.chunk_by_mut(|one, other| !self.is_per_period || one.start_ms == other.start_ms)
        {
            if let Some(top) = self.top
                && top < rivals.len()
            {
                (rivals, _, _) = rivals.select_nth_unstable_by(top, compare);
            }
            rivals.sort_unstable_by(compare);
            groups.extend(rivals.iter().map(|ranked| ranked.group));
        }
        groups
    }

    fn ranked<'a>(&self, group: Group<'a>) -> Ranked<'a> {
        let cell = match self.column {
            SortColumn::Time => Cell::Number(group.start_ms() as f64, None),
            SortColumn::Count => Cell::Number(group.count() as f64, None),
            SortColumn::Value(index) => group.values().nth(index).map_or(Cell::Null, Cell::of_value),
            SortColumn::Statistic { measure, statistic } => {
                Cell::of_number(&group.numbers()[measure].result(statistic)).unwrap_or(Cell::Null)
            }
        };
        let mut prefix = [0; 16];
        let first = group.values().next().map(Printed::bytes).unwrap_or_default();
        let length = first.len().min(prefix.len());
        prefix[..length].copy_from_slice(&first[..length]);
        Ranked { start_ms: group.start_ms(), cell, count: group.count(), prefix, group }
    }

    fn compare(&self, one: &Ranked<'_>, other: &Ranked<'_>) -> Ordering {
        let by_count = match self.column {
            SortColumn::Statistic { .. } => other.count.cmp(&one.count),
            _ => Ordering::Equal,
        };
        one.cell
            .compare(&other.cell, self.direction)
            .then(by_count)
            .then(one.start_ms.cmp(&other.start_ms))
            .then_with(|| u128::from_be_bytes(one.prefix).cmp(&u128::from_be_bytes(other.prefix)))
            .then_with(|| texts(one.group).cmp(texts(other.group)))
    }
}

/// Each value, and whether it is a string.
fn texts(group: Group<'_>) -> impl Iterator<Item = (&[u8], bool)> {
    group.values().map(|value| (value.bytes(), matches!(value, Printed::String(_))))
}

impl SortColumn {
    /// Takes the names of `--json` and a table's headings. A field that is called like another column needs its dot.
    fn named(name: &str, report: &Report<'_>) -> Option<Self> {
        let (kind, field) = name.split_at(name.find('(').unwrap_or(name.len()));
        let lowered = format!("{}{field}", kind.to_lowercase());
        for (column, short_name) in report.columns.iter().zip(report.names()) {
            if lowered == short_name || lowered == column.full_name() {
                let Column { measure, statistic, .. } = *column;
                return Some(Self::Statistic { measure, statistic });
            }
        }
        if lowered == "count" {
            return Some(Self::Count);
        }
        if report.by.is_empty() {
            return (lowered == "time").then_some(Self::Time);
        }
        let is_named = |field: &String| field.trim_start_matches('.') == name.trim_start_matches('.');
        match report.by.iter().position(is_named) {
            Some(index) => Some(Self::Value(index)),
            None if matches!(lowered.as_str(), "value" | "values") => Some(Self::Value(0)),
            None => None,
        }
    }

    fn names(report: &Report<'_>) -> Vec<String> {
        let mut names = report.by.to_vec();
        if names.is_empty() {
            names.push("time".to_owned());
        }
        names.push("count".to_owned());
        names.extend(report.names());
        names
    }
}

impl<'a> Cell<'a> {
    fn of_value(value: Printed<'a>) -> Self {
        if value == Printed::NULL {
            return Self::Null;
        }
        if let Printed::Json(json) = value
            && let Some(number) = str::from_utf8(json).ok().and_then(Self::of_number)
        {
            return number;
        }
        Self::Text(value.bytes())
    }

    fn of_number(json: &str) -> Option<Self> {
        let nearest: f64 = json.parse().ok()?;
        let is_exact = json.len() <= EXACT_CHARACTERS_MAX && !json.contains(['e', 'E']);
        let digits = if is_exact { None } else { Some(Box::new(Decimal::parse(json)?)) };
        // The sum turns a negative zero into zero.
        Some(Self::Number(nearest + 0.0, digits))
    }

    /// Numbers are less than texts. Null comes last in either direction.
    fn compare(&self, other: &Self, direction: Direction) -> Ordering {
        let ascending = match (self, other) {
            (Self::Null, Self::Null) => return Ordering::Equal,
            (Self::Null, _) => return Ordering::Greater,
            (_, Self::Null) => return Ordering::Less,
            (Self::Number(one, None), Self::Number(other, None)) => one.total_cmp(other),
            (Self::Number(one, _), Self::Number(another, _)) => {
                one.total_cmp(another).then_with(|| self.digits().cmp(&other.digits()))
            }
            (Self::Number(..), Self::Text(_)) => Ordering::Less,
            (Self::Text(_), Self::Number(..)) => Ordering::Greater,
            (Self::Text(one), Self::Text(other)) => one.cmp(other),
        };
        match direction {
            Direction::Ascending => ascending,
            Direction::Descending => ascending.reverse(),
        }
    }

    fn digits(&self) -> Option<Decimal> {
        match self {
            Self::Number(_, Some(digits)) => Some(Decimal::clone(digits)),
            Self::Number(exact, None) => Decimal::parse(&exact.to_string()),
            Self::Text(_) | Self::Null => None,
        }
    }
}
