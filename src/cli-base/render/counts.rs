//! `klamm count`: the number of records for each value of a query and each period of time.

use std::collections::HashMap;
use std::ops::Range;
use std::time::Duration;

use jiff::civil::{self, Date};
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp};
use klamm_query::{Input, Printed, Query, QueryError};

const DAY_MS: i64 = 86_400_000;
/// Periods of several days begin here, so that weeks begin on Mondays.
const FIRST_MONDAY: Date = civil::date(1970, 1, 5);
const TIME_BYTES: usize = size_of::<i64>();

/// Sorts records into groups.
#[derive(Clone)]
pub struct Counter {
    by: Option<Query>,
    periods: Option<Periods>,
    pub(super) counts: Counts,
    group: Vec<u8>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counts {
    /// By the start of the period, a byte that tells whether the value is a string, and the value. Such a key can be
    /// looked up without an allocation.
    groups: HashMap<Vec<u8>, u64>,
    /// The number of records that are counted as null because the query has failed on them.
    pub failed: u64,
    /// The place and the error of the first.
    pub first_failure: Option<String>,
}

/// The records of one period that have one value.
#[derive(Debug, Clone, Copy)]
pub struct Group<'a> {
    /// 0 if there are no periods.
    pub start_ms: i64,
    /// Null if there is no query.
    pub value: Printed<'a>,
    pub count: u64,
}

impl Counter {
    /// The periods follow the clock of `zone`.
    pub fn new(by: Option<Query>, per: Option<Duration>, zone: TimeZone) -> Self {
        let length_ms = per.map(|per| i64::try_from(per.as_millis()).unwrap_or(i64::MAX).max(1));
        let periods = length_ms.map(|length_ms| Periods { length_ms, zone, last: 0..0 });
        Self { by, periods, counts: Counts::default(), group: Vec::new() }
    }

    pub(super) fn count(&mut self, input: &Input<'_>) -> Result<(), QueryError> {
        let start_ms = self.periods.as_mut().map_or(0, |periods| periods.start_of(input.timestamp_ms));
        let Self { by, counts, group, .. } = self;
        let mut add = |value: Printed<'_>| {
            group.clear();
            group.extend_from_slice(&start_ms.to_le_bytes());
            group.push(matches!(value, Printed::String(_)).into());
            group.extend_from_slice(value.bytes());
            match counts.groups.get_mut(group) {
                Some(count) => *count += 1,
                None => drop(counts.groups.insert(group.clone(), 1)),
            }
        };
        let why = match by.as_ref().map(|query| query.each(input, &mut add)) {
            Some(Ok(Ok(()))) => return Ok(()),
            None => None,
            Some(Ok(Err(why))) => Some(why),
            Some(Err(error)) if error.is_of_record() => Some(error.to_string()),
            Some(Err(error)) => return Err(error),
        };
        add(Printed::NULL);
        if let Some(why) = why {
            let Input { topic, partition, offset, .. } = input;
            counts.failed += 1;
            counts
                .first_failure
                .get_or_insert_with(|| format!("offset {offset} of {topic}-{partition}: {why}"));
        }
        Ok(())
    }
}

impl Counts {
    pub(super) fn add(&mut self, later: Self) {
        for (group, count) in later.groups {
            *self.groups.entry(group).or_default() += count;
        }
        self.failed += later.failed;
        self.first_failure = self.first_failure.take().or(later.first_failure);
    }

    /// In order of time, and within a period the most frequent value first.
    pub fn sorted(&self) -> Vec<Group<'_>> {
        let mut groups = Vec::with_capacity(self.groups.len());
        for (group, &count) in &self.groups {
            let Some((time, [is_string, value @ ..])) = group.split_first_chunk::<TIME_BYTES>() else {
                continue;
            };
            let value = if *is_string == 1 { Printed::String(value) } else { Printed::Json(value) };
            groups.push(Group { start_ms: i64::from_le_bytes(*time), value, count });
        }
        groups.sort_unstable_by_key(|group| {
            let is_string = matches!(group.value, Printed::String(_));
            (group.start_ms, std::cmp::Reverse(group.count), group.value.bytes(), is_string)
        });
        groups
    }
}

#[derive(Clone)]
struct Periods {
    length_ms: i64,
    zone: TimeZone,
    /// The period of the last record, which is mostly that of the next.
    last: Range<i64>,
}

impl Periods {
    fn start_of(&mut self, time_ms: i64) -> i64 {
        if !self.last.contains(&time_ms) {
            // A time beyond the calendar is a period by itself.
            self.last = self.around(time_ms).unwrap_or(time_ms..time_ms);
        }
        self.last.start
    }

    fn around(&self, time_ms: i64) -> Option<Range<i64>> {
        let time = Timestamp::from_millisecond(time_ms).ok()?;
        if self.length_ms % DAY_MS != 0 {
            return self.on_the_clock(time);
        }
        // Days are not all of the same length.
        let length = self.length_ms / DAY_MS;
        let day = i64::from(self.zone.to_datetime(time).date().since(FIRST_MONDAY).ok()?.get_days());
        let midnight = |day: i64| {
            let date = FIRST_MONDAY.checked_add(Span::new().try_days(day).ok()?).ok()?;
            Some(date.to_zoned(self.zone.clone()).ok()?.timestamp().as_millisecond())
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
