//! Durations in flags. A capital `M` means minutes, with a warning, and is refused where that would delete more than months.

use std::sync::Once;
use std::time::Duration;

use klamm_types::{Period, UnitError};

use crate::output::warn_directly;

const UNITS: &str = "m is minutes, and mo is months";

pub fn parse_duration(text: &str) -> Result<Duration, UnitError> {
    parse_period(text).map(|period| period.length)
}

pub fn parse_period(text: &str) -> Result<Period, UnitError> {
    // A command line may be parsed several times.
    static WARNED: Once = Once::new();
    let period: Period = text.parse()?;
    if period.is_ambiguous {
        WARNED.call_once(|| {
            warn_directly(format_args!(
                "{} is read as minutes, not as months or millions; {UNITS}",
                text.trim()
            ));
        });
    }
    Ok(period)
}

/// For a flag that deletes what is older than `text`, which is a duration, or ends with a time such as `-6M` or `6M ago`.
pub fn refuse_ambiguous(text: &str) -> Result<(), String> {
    let last = text.trim().trim_end_matches(" ago").rsplit(['@', '-']).next().unwrap_or_default();
    if last.parse::<Period>().is_ok_and(|period| period.is_ambiguous) {
        return Err(format!("M is ambiguous; {UNITS}"));
    }
    Ok(())
}
