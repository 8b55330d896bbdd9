//! `--fail-above`: a limit for a lag, in records or in time.

use std::time::Duration;

use crate::durations::parse_duration;

#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Limit {
    Records(i64),
    Time(Duration),
}

/// A plain number is a record count; a time needs a unit.
pub fn parse_limit(text: &str) -> Result<Limit, String> {
    let has_unit = text.ends_with(char::is_alphabetic);
    let records = text.parse().ok().map(Limit::Records);
    let time = || parse_duration(text).ok().filter(|_| has_unit).map(Limit::Time);
    records
        .or_else(time)
        .ok_or_else(|| "a number of records, or a time with its unit (30s, 5m), is expected".to_owned())
}
