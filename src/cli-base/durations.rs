//! Durations in flags.

use std::time::Duration;

use klamm_types::{Period, UnitError};

pub fn parse_duration(text: &str) -> Result<Duration, UnitError> {
    parse_period(text).map(|period| period.length)
}

pub fn parse_period(text: &str) -> Result<Period, UnitError> {
    text.parse()
}
