//! The local time zone, which is that of `--time-zone`, of `TZ` or of the system. Like `TZ`, it applies to the whole process.

use std::sync::{Once, OnceLock};

use jiff::fmt::temporal::DateTimeParser;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use klamm_query::times::{ParsedTime, Precision, TimeParser};

use crate::exit::usage;
use crate::output::{hint, warn_directly};

/// These need no database of zones.
const UTC_NAMES: [&str; 5] = ["UTC", "Etc/UTC", "GMT", "Etc/GMT", "Z"];
const REMEDY: &str = "expected a name such as Europe/Berlin, which needs the package tzdata";

static UTC: TimeZone = TimeZone::UTC;
static CHOICE: OnceLock<Choice> = OnceLock::new();
/// Set once UTC has stood in for an unknown zone, to the reason.
static REPLACED: OnceLock<&str> = OnceLock::new();

#[derive(Debug, Clone, Default, clap::Args)]
pub struct ZoneFlag {
    /// The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or
    /// local. Local times are then printed in it too; jq's localtime follows only TZ
    #[arg(long, value_name = "NAME|local", allow_hyphen_values = true, value_parser = parse_choice, hide_short_help = true,
          help_heading = None::<&str>)]
    time_zone: Option<Choice>,
}

#[derive(Debug, Clone)]
enum Choice {
    Local,
    Named(TimeZone),
}

impl ZoneFlag {
    /// Call it before any time is read.
    pub fn apply(&self) {
        if let Some(choice) = &self.time_zone {
            CHOICE.get_or_init(|| choice.clone());
        }
    }
}

fn parse_choice(text: &str) -> Result<Choice, String> {
    let zone = match text {
        _ if text.eq_ignore_ascii_case("local") => return Ok(Choice::Local),
        _ if UTC_NAMES.contains(&text) => Ok(TimeZone::UTC),
        _ if text.starts_with(['+', '-']) => DateTimeParser::new().parse_time_zone(text),
        // Not a POSIX rule, in which UTC+9 is nine hours behind UTC.
        _ => TimeZone::get(text),
    };
    zone.map(Choice::Named)
        .map_err(|_| format!("unknown time zone; {REMEDY}, an offset such as +01:00, or local"))
}

/// The local zone, or why it is unknown. Without `TZ`, a system that has no zone is in UTC.
fn resolve() -> Result<&'static TimeZone, &'static str> {
    static SYSTEM: OnceLock<Result<TimeZone, String>> = OnceLock::new();
    if let Some(Choice::Named(zone)) = CHOICE.get() {
        return Ok(zone);
    }
    let fallback = |_| {
        let name = std::env::var_os("TZ").unwrap_or_default().to_string_lossy().into_owned();
        match name.trim_start_matches(':') {
            "" | "/etc/localtime" => Ok(TimeZone::UTC),
            name if UTC_NAMES.contains(&name) => Ok(TimeZone::UTC),
            _ => Err(format!("TZ={name} is not a known time zone")),
        }
    };
    SYSTEM.get_or_init(|| TimeZone::try_system().or_else(fallback)).as_ref().map_err(String::as_str)
}

/// The local zone. If that is unknown, it is UTC, with one warning.
pub fn local() -> &'static TimeZone {
    resolve().unwrap_or_else(|why| {
        if REPLACED.set(why).is_ok() {
            warn_directly(format_args!("{why}, so local times are taken as UTC; {REMEDY}"));
        }
        &UTC
    })
}

/// Like [`local`] without the warning, for a result that hardly depends on the zone.
pub fn local_or_utc() -> &'static TimeZone {
    resolve().unwrap_or(&UTC)
}

/// Fails if a local time has been needed, and the zone is unknown. A command calls it before it deletes by that time.
pub fn require_known() -> anyhow::Result<()> {
    REPLACED.get().map_or(Ok(()), |why| {
        Err(usage(format!("{why}, so nothing is deleted by a local time; correct TZ, or use '--time-zone'")))
    })
}

/// A local time as `--since` reads it back. `format` has a date and ends with a time of day. In the hour that is repeated when the
/// clocks are put back, the offset follows.
pub fn show(time: &ZonedDateTime, format: &str) -> String {
    let offset = if is_repeated(time) { "%:z" } else { "" };
    format!("{}{}", time.strftime(format), time.strftime(offset))
}

/// Like [`show`], for a `format` that has only a time of day. The date is added unless it is today's.
pub fn show_recent(time: &ZonedDateTime, now_ms: i64, format: &str) -> String {
    let now = Timestamp::from_millisecond(now_ms).unwrap_or_default();
    let is_today = time.date() == time.time_zone().to_datetime(now).date();
    // At the offset of a repeated time, today may be another day.
    if is_today && !is_repeated(time) {
        return time.strftime(format).to_string();
    }
    show(time, &format!("%F {format}"))
}

fn is_repeated(time: &ZonedDateTime) -> bool {
    time.time_zone().to_ambiguous_timestamp(time.datetime()).is_ambiguous()
}

/// The parser for times that are in UTC, unless they or `--time-zone` name a zone.
pub fn utc_parser() -> TimeParser {
    TimeParser { local, is_local: CHOICE.get().is_some() }
}

/// Says once that `text` has been taken as UTC, if the local time differs. For a date alone, that is only a hint.
pub fn warn_of_utc(text: &str, time: ParsedTime) {
    static SAID: [Once; 2] = [const { Once::new() }; 2];
    let Some(precision) = time.assumed_utc else { return };
    let said = &SAID[precision as usize];
    if said.is_completed() {
        return;
    }
    let time = Timestamp::from_millisecond(time.ms).unwrap_or_default();
    let difference = match resolve() {
        Ok(zone) if zone.to_offset(time).is_zero() => return,
        Ok(zone) => format!("which is {} here", time.to_zoned_datetime(zone.clone()).strftime("%F %H:%M %Z")),
        Err(why) => format!("and {why}"),
    };
    let message = format!(
        "{text} is read as UTC, {difference}; '--time-zone local' reads times without a zone as local, and '--time-zone UTC' \
         keeps UTC"
    );
    said.call_once(|| if precision == Precision::Date { hint(message) } else { warn_directly(message) });
}
