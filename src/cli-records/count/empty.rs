//! The periods of `count --per` that have no records.

use std::ops::Range;

use klamm_cli_base::render::Periods;
use klamm_types::{Clock as _, SystemClock};

use crate::read::times::Times;

#[derive(Clone)]
pub(super) struct EmptyPeriods {
    periods: Periods,
    /// The start of the first period that is not printed yet.
    next_ms: Option<i64>,
    /// The end of the times that were asked for.
    end_ms: Option<i64>,
}

impl EmptyPeriods {
    /// Without `times`, they lie between the first and the last record. The future has none.
    pub(super) fn new(periods: Periods, times: Times) -> Self {
        let now_ms = SystemClock::new().now_ms();
        let next_ms = times.since_ms.and_then(|since_ms| periods.around(since_ms)).map(|period| period.start);
        let end_ms = times.until_ms.or(times.since_ms.and(Some(now_ms))).map(|end_ms| end_ms.min(now_ms));
        Self { periods, next_ms, end_ms }
    }

    /// The time without records before the next period that has some, or for `None`, after the last one.
    pub(super) fn gap_before(&mut self, start_ms: Option<i64>) -> Range<i64> {
        let period = start_ms.and_then(|start_ms| self.periods.around(start_ms));
        let end_ms =
            if start_ms.is_some() { period.as_ref().map(|period| period.start) } else { self.end_ms };
        let next_ms = std::mem::replace(&mut self.next_ms, period.map(|period| period.end));
        next_ms.zip(end_ms).map_or(0..0, |(next_ms, end_ms)| next_ms..end_ms)
    }

    /// The starts of the periods in a gap.
    pub(super) fn starts(&self, gap: &Range<i64>) -> impl Iterator<Item = i64> {
        let next =
            |start_ms: &i64| Some(self.periods.around(*start_ms)?.end).filter(|end_ms| end_ms > start_ms);
        std::iter::successors(Some(gap.start), next).take_while(|start_ms| *start_ms < gap.end)
    }

    /// The start of the last period in a gap.
    pub(super) fn last_start(&self, gap: &Range<i64>) -> i64 {
        self.periods.around(gap.end - 1).map_or(gap.start, |period| period.start)
    }
}
