//! The zone of `TZ` or of the system, and jq's functions that use it. jaq's own take UTC for a zone that jiff does not know.

use std::sync::OnceLock;

use jaq_core::Native;
use jaq_core::native::{self, Fun};
use jaq_json::{Error, Val, ValR};
use jaq_std::ValT as _;
use jiff::civil::DateTime;
use jiff::fmt::strtime;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};

use crate::Limited;

/// These need no database of zones.
const UTC_NAMES: [&str; 7] = ["", "/etc/localtime", "UTC", "Etc/UTC", "GMT", "Etc/GMT", "Z"];
/// When the clocks change for the C library, if `TZ` names a summer time without a rule.
const DEFAULT_RULE: &str = ",M3.2.0,M11.1.0";

/// The zone of `TZ` or of the system, or why it is unknown. Without `TZ`, a system that has no zone is in UTC.
pub fn system_zone() -> Result<&'static TimeZone, &'static str> {
    static ZONE: OnceLock<Result<TimeZone, String>> = OnceLock::new();
    let of_variable = |_| {
        let name = std::env::var_os("TZ").unwrap_or_default().to_string_lossy().into_owned();
        other_spelling(&name).ok_or_else(|| format!("TZ={name} is not a known time zone"))
    };
    ZONE.get_or_init(|| TimeZone::try_system().or_else(of_variable)).as_ref().map_err(String::as_str)
}

/// The values of `TZ` that the C library takes, and jiff does not.
fn other_spelling(name: &str) -> Option<TimeZone> {
    let name = name.trim_start_matches(':');
    if UTC_NAMES.contains(&name) {
        return Some(TimeZone::UTC);
    }
    match name.split_once('/') {
        // Copies of the database. Timestamps count no leap seconds.
        Some(("posix" | "right", name)) => TimeZone::get(name).ok(),
        _ => TimeZone::posix(&format!("{name}{DEFAULT_RULE}")).ok(),
    }
}

pub(crate) fn functions() -> Vec<Fun<Limited>> {
    vec![
        ("localtime", native::v(0), Native::<Limited>::new(|(_, time)| native::bome(broken_down(&time)))),
        (
            "strflocaltime",
            native::v(1),
            Native::<Limited>::new(|(mut context, time)| native::bome(formatted(&time, &context.pop_var()))),
        ),
    ]
}

/// `time` is seconds since 1970, or a broken-down local time.
fn local(time: &Val) -> Result<ZonedDateTime, Error> {
    let zone = system_zone().map_err(Error::str)?.clone();
    let local = match time {
        Val::Arr(parts) => of_parts(parts).and_then(|civil| civil.to_zoned_datetime(zone).ok()),
        _ => of_seconds(time).map(|instant| instant.to_zoned_datetime(zone)),
    };
    local.ok_or_else(|| Error::str(format_args!("cannot convert {time} to time")))
}

fn of_seconds(seconds: &Val) -> Option<Timestamp> {
    match seconds.as_isize() {
        Some(whole) => Timestamp::from_second(whole as i64).ok(),
        None => Timestamp::from_microsecond((seconds.as_f64()? * 1e6) as i64).ok(),
    }
}

/// The month counts from 0.
fn of_parts(parts: &[Val]) -> Option<DateTime> {
    let [year, month, day, hour, minute, second, ..] = parts else { return None };
    let small = |part: &Val| i8::try_from(part.as_isize()?).ok();
    let (year, month) = (i16::try_from(year.as_isize()?).ok()?, small(month)?.checked_add(1)?);
    let second = second.as_f64()?;
    let nanosecond = (second.fract() * 1e9) as i32;
    DateTime::new(year, month, small(day)?, small(hour)?, small(minute)?, second as i8, nanosecond).ok()
}

fn broken_down(seconds: &Val) -> ValR {
    if !matches!(seconds, Val::Num(_)) {
        return Err(Error::typ(seconds.clone(), "number"));
    }
    let time = local(seconds)?.datetime();
    let whole = |part: i16| Val::from(isize::from(part));
    let second = match time.subsec_nanosecond() {
        0 => whole(time.second().into()),
        nanosecond => Val::from(f64::from(time.second()) + f64::from(nanosecond) / 1e9),
    };
    let before =
        [time.year(), (time.month() - 1).into(), time.day().into(), time.hour().into(), time.minute().into()];
    let after = [time.weekday().to_sunday_zero_offset().into(), time.day_of_year() - 1];
    Ok(before.map(whole).into_iter().chain([second]).chain(after.map(whole)).collect())
}

fn formatted(time: &Val, format: &Val) -> ValR {
    let Val::TStr(text) = format else { return Err(Error::typ(format.clone(), "string")) };
    strtime::format(&text[..], &local(time)?).map(Val::from).map_err(Error::str)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summer_time_needs_no_rule() {
        let zone = other_spelling("CET-1CEST").unwrap();
        let offset = |seconds| zone.to_offset(Timestamp::from_second(seconds).unwrap()).seconds();
        assert_eq!([offset(1_704_067_200), offset(1_720_000_000)], [3_600, 7_200]);
        assert!(other_spelling("Nowhere/Land").is_none() && other_spelling("posix/Nowhere").is_none());
    }
}
