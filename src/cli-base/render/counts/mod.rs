//! `klamm count`: the records of each period of time and each combination of the values of some queries.

mod tallies;

use std::ops::Range;
use std::time::Duration;

use jiff::civil::{self, Date};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};
use klamm_query::{Input, Printed, Query, QueryError, SharedScan};

use self::tallies::Tallies;
use super::conditions::{NOT_JSON_REMEDY, UNDECODED, place};
use super::statistics::{Numbers, Statistic};
use crate::schemas::{Queries, Side};

const DAY_MS: i64 = 86_400_000;
/// Periods of several days begin here, so that weeks begin on Mondays.
const FIRST_MONDAY: Date = civil::date(1970, 1, 5);
const TIME_BYTES: usize = size_of::<i64>();

/// Sorts records into groups.
pub struct Counter {
    by: Vec<Query>,
    measures: Vec<Measure>,
    periods: Option<Periods>,
    scan: SharedScan,
    pub(super) counts: Counts,
    /// The results of each of `by` and `measures` for the current record.
    results: Vec<Values>,
    key: Vec<u8>,
}

/// A field whose numbers are gathered.
#[derive(Clone)]
pub struct Measure {
    pub query: Query,
    pub statistics: Vec<Statistic>,
}

/// Each is a byte that tells whether it is a string, its length, and its text.
#[derive(Clone, Default)]
struct Values(Vec<u8>);

/// It is not `Clone`, because it can be very large, and threads get new copies of a renderer at every change.
#[derive(Debug, Default)]
pub struct Counts {
    /// By the start of the period and the [`Values`].
    groups: Tallies,
    /// For each query of the groups, and then for each measure.
    pub problems: Vec<Problems>,
}

/// The records for which one query has no sound result.
#[derive(Debug, Clone, Default)]
pub struct Problems {
    /// It has failed, or has given a measure something else than numbers and null.
    pub failed: Failures,
    /// The line has no fields, because it does not fit `--parse`, or is grouped and not JSON.
    pub misfits: Failures,
    /// It has ordered another type against a number.
    pub misordered: Failures,
}

#[derive(Debug, Clone, Default)]
pub struct Failures {
    pub count: u64,
    /// Its place and its error.
    pub first: Option<String>,
}

/// The records of one period that have the same values.
#[derive(Debug, Clone, Copy)]
pub struct Group<'a> {
    tallies: &'a Tallies,
    index: usize,
}

impl Values {
    #[inline]
    fn push(&mut self, value: Printed<'_>) {
        self.0.push(matches!(value, Printed::String(_)).into());
        self.0.extend_from_slice(&(value.bytes().len() as u32).to_le_bytes());
        self.0.extend_from_slice(value.bytes());
    }

    /// Each value, also in its encoded form.
    #[inline]
    fn split(mut bytes: &[u8]) -> impl Iterator<Item = (Printed<'_>, &[u8])> {
        std::iter::from_fn(move || {
            let ([is_string, length @ ..], _) = bytes.split_first_chunk::<5>()?;
            let encoded;
            (encoded, bytes) = bytes.split_at(5 + u32::from_le_bytes(*length) as usize);
            let text = &encoded[5..];
            Some((if *is_string == 1 { Printed::String(text) } else { Printed::Json(text) }, encoded))
        })
    }
}

impl<'a> Group<'a> {
    /// 0 if there are no periods.
    pub fn start_ms(self) -> i64 {
        self.tallies.key(self.index).first_chunk().map_or(0, |time| i64::from_le_bytes(*time))
    }

    pub fn values(self) -> impl Iterator<Item = Printed<'a>> {
        Values::split(&self.tallies.key(self.index)[TIME_BYTES..]).map(|(value, _)| value)
    }

    pub fn count(self) -> u64 {
        self.tallies.count_of(self.index)
    }

    /// For each measure.
    pub fn numbers(self) -> &'a [Numbers] {
        self.tallies.numbers(self.index)
    }
}

impl Failures {
    fn merge(&mut self, later: Self) {
        self.count += later.count;
        self.first = self.first.take().or(later.first);
    }

    #[cold]
    fn add(&mut self, input: &Input<'_>, why: impl FnOnce() -> String) {
        self.count += 1;
        self.first.get_or_insert_with(|| {
            format!("{}: {}", place(input.topic, input.partition, input.offset), why())
        });
    }
}

impl Counter {
    pub fn new(by: Vec<Query>, measures: Vec<Measure>, periods: Option<Periods>) -> Self {
        let by: Vec<_> = by.into_iter().map(Query::keeping_bytes).collect();
        let measures: Vec<_> =
            measures.into_iter().map(|it| Measure { query: it.query.keeping_bytes(), ..it }).collect();
        let results = vec![Values::default(); by.len() + measures.len()];
        let scan = SharedScan::of(by.iter().chain(measures.iter().map(|measure| &measure.query)));
        Self { by, measures, periods, scan, counts: Counts::default(), results, key: Vec::new() }
    }

    pub(super) fn without_counts(&self) -> Self {
        Self::new(self.by.clone(), self.measures.clone(), self.periods.clone())
    }

    pub(super) fn add_queries(&self, queries: &mut Queries) {
        for query in self.by.iter().chain(self.measures.iter().map(|measure| &measure.query)) {
            queries.add_output(query, Side::Value);
        }
    }

    #[inline(never)]
    pub(super) fn count(&mut self, input: &Input<'_>) -> Result<(), QueryError> {
        if self.counts.problems.is_empty() {
            self.counts.problems.resize_with(self.results.len(), Problems::default);
        }
        let queries = self.by.iter().chain(self.measures.iter().map(|measure| &measure.query));
        let scanned = self.scan.scan(input);
        let queries = queries.zip(&mut self.results).zip(&mut self.counts.problems);
        for (index, ((query, results), problems)) in queries.enumerate() {
            results.0.clear();
            match query.each_after_scan(scanned.as_ref(), input, |value| results.push(value)) {
                Ok(Ok(None)) => continue,
                Ok(Ok(Some(misorder))) => {
                    problems.misordered.add(input, || misorder.to_string());
                    continue;
                }
                Ok(Err(why)) => problems.failed.add(input, || why),
                Err(QueryError::NotJson) if probably_has_id(input) => {
                    problems.failed.add(input, || UNDECODED.to_owned());
                }
                Err(error @ QueryError::NotJson) => {
                    // A group counts the record as one without the field, but a statistic leaves it out.
                    let kind =
                        if index < self.by.len() { &mut problems.misfits } else { &mut problems.failed };
                    kind.add(input, || format!("{error}; {NOT_JSON_REMEDY}"));
                }
                Err(QueryError::Misfit) if input.origin.lines.is_some() => {
                    problems.misfits.add(input, || "it does not fit the topic's format".to_owned());
                }
                Err(error @ QueryError::Misfit) => problems.misfits.add(input, || error.to_string()),
                Err(error) if error.is_of_record() => problems.failed.add(input, || error.to_string()),
                Err(error) => return Err(error),
            }
            results.push(Printed::NULL);
        }
        let start_ms = self.periods.as_mut().map_or(0, |periods| periods.start_of(input.timestamp_ms));
        self.key.clear();
        self.key.extend_from_slice(&start_ms.to_le_bytes());
        let (by, numbers) = self.results.split_at(self.by.len());
        let Counts { groups, problems } = &mut self.counts;
        let mut is_first = true;
        each_combination(by, &mut self.key, &mut |key| {
            let of_group = groups.count(key, self.measures.len());
            for (index, measure) in self.measures.iter().enumerate() {
                let other = add_numbers(&numbers[index], measure, &mut of_group[index]);
                if let Some(other) = other.filter(|_| is_first) {
                    problems[by.len() + index].failed.add(input, || not_a_number(other));
                }
            }
            is_first = false;
        });
        Ok(())
    }
}

#[cold]
fn probably_has_id(input: &Input<'_>) -> bool {
    let headers = input.headers.iter().map(|header| header.key);
    Side::Value.probably_has_id(input.value.unwrap_or_default(), headers)
}

/// Returns a result that is neither a number nor null.
fn add_numbers<'a>(results: &'a Values, measure: &Measure, numbers: &mut Numbers) -> Option<Printed<'a>> {
    let mut other = None;
    for (result, encoded) in Values::split(&results.0).filter(|(result, _)| *result != Printed::NULL) {
        if measure.statistics.contains(&Statistic::Distinct) {
            numbers.add_distinct(encoded);
        } else if !matches!(result, Printed::Json(json) if numbers.add(json, &measure.statistics)) {
            other = Some(result);
        }
    }
    other
}

fn not_a_number(result: Printed<'_>) -> String {
    let text = crate::output::cut(&String::from_utf8_lossy(result.bytes()), 40);
    match result {
        Printed::String(_) => format!("\"{text}\" is a string; '.FIELD | tonumber' converts digits"),
        Printed::Json(_) => {
            format!("{text} is not a number that can be added; '.FIELD | numbers' leaves out others")
        }
    }
}

/// Calls `each` with `key` and one value of each of `results` after it.
#[inline]
fn each_combination(results: &[Values], key: &mut Vec<u8>, each: &mut impl FnMut(&[u8])) {
    let Some((first, others)) = results.split_first() else { return each(key) };
    let length = key.len();
    for (_, encoded) in Values::split(&first.0) {
        key.truncate(length);
        key.extend_from_slice(encoded);
        each_combination(others, key, each);
    }
}

impl Counts {
    pub(super) fn add(&mut self, later: Self) {
        self.groups.add(later.groups);
        self.problems.resize_with(self.problems.len().max(later.problems.len()), Problems::default);
        for (known, later) in self.problems.iter_mut().zip(later.problems) {
            known.failed.merge(later.failed);
            known.misfits.merge(later.misfits);
            known.misordered.merge(later.misordered);
        }
    }

    /// In no particular order.
    pub fn groups(&self) -> impl Iterator<Item = Group<'_>> {
        (0..self.groups.len()).map(|index| Group { tallies: &self.groups, index })
    }
}

/// Periods that follow the clock of a zone.
#[derive(Clone)]
pub struct Periods {
    length_ms: i64,
    zone: TimeZone,
    /// The period of the last record, which is mostly that of the next.
    last: Range<i64>,
}

impl Periods {
    pub fn new(length: Duration, zone: TimeZone) -> Self {
        Self { length_ms: i64::try_from(length.as_millis()).unwrap_or(i64::MAX).max(1), zone, last: 0..0 }
    }

    fn start_of(&mut self, time_ms: i64) -> i64 {
        if !self.last.contains(&time_ms) {
            // A time beyond the calendar is a period by itself.
            self.last = self.around(time_ms).unwrap_or(time_ms..time_ms);
        }
        self.last.start
    }

    /// The period of a time; `None` beyond the calendar.
    pub fn around(&self, time_ms: i64) -> Option<Range<i64>> {
        let time = Timestamp::from_millisecond(time_ms).ok()?;
        if self.length_ms % DAY_MS != 0 {
            return self.on_the_clock(time);
        }
        // Days are not all of the same length.
        let length = self.length_ms / DAY_MS;
        let day = i64::from(self.zone.to_datetime(time).date().since(FIRST_MONDAY).ok()?.get_days());
        let midnight = |day: i64| {
            let date = FIRST_MONDAY.checked_add(Span::new().try_days(day).ok()?).ok()?;
            Some(date.to_zoned_datetime(self.zone.clone()).ok()?.timestamp().as_millisecond())
        };
        let first = day - day.rem_euclid(length);
        Some(midnight(first)?..midnight(first + length)?)
    }

    /// A change of the zone's offset ends a period, so that periods never overlap.
    fn on_the_clock(&self, time: Timestamp) -> Option<Range<i64>> {
        let time_ms = time.as_millisecond();
        let offset_ms = i64::from(self.zone.to_offset(time).seconds()) * 1_000;
        let start = time_ms - (time_ms + offset_ms).rem_euclid(self.length_ms);
        let end = start.checked_add(self.length_ms)?;
        let before = self.zone.preceding(Timestamp::from_millisecond(time_ms + 1).ok()?).next();
        let after = self.zone.following(time).next();
        Some(
            before.map_or(start, |change| start.max(change.timestamp().as_millisecond()))
                ..after.map_or(end, |change| end.min(change.timestamp().as_millisecond())),
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn periods_follow_the_local_clock_through_its_changes() {
        let ms = |utc: &str| format!("2026-{utc}Z").parse::<Timestamp>().unwrap().as_millisecond();
        for (hours, time, start) in [
            (1, "03-29T01:30", "03-29T01:00"),
            (6, "03-29T00:30", "03-28T23:00"),
            (6, "03-29T01:30", "03-29T01:00"),
            (24, "03-29T21:59", "03-28T23:00"),
            (24, "03-29T22:00", "03-29T22:00"),
            (168, "03-29T12:00", "03-22T23:00"),
        ] {
            let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
            let mut periods = Periods { length_ms: hours * 3_600_000, zone, last: 0..0 };
            assert_eq!(periods.start_of(ms(time)), ms(start), "{hours} h, {time}");
        }
    }
}
