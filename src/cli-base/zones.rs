//! The local time zone, which is that of `--time-zone`, of `TZ` or of the system. Like `TZ`, it applies to the whole process.
//! While a shipper reads a log, it is the zone that is stored with that log's positions.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use jiff::fmt::temporal::{DateTimeParser, DateTimePrinter};
use jiff::tz::TimeZone;
use jiff::{Timestamp, ZonedDateTime};
use klamm_query::times::TimeParser;
use parking_lot::{Mutex, RwLock};
use serde::{Deserialize, Serialize};

use crate::exit::usage;
use crate::output::error_directly;

/// These need no database of zones.
const UTC_NAMES: [&str; 5] = ["UTC", "Etc/UTC", "GMT", "Etc/GMT", "Z"];
const REMEDY: &str = "expected a name such as Europe/Berlin, which needs the package tzdata";

static UTC: TimeZone = TimeZone::UTC;
static CHOICE: OnceLock<Choice> = OnceLock::new();
/// Set once UTC has stood in for an unknown zone, to the reason.
static REPLACED: OnceLock<&str> = OnceLock::new();
/// The zone of the log that is being shipped, and [`LogZone::is_dated_in_utc`].
static OF_LOG: RwLock<Option<(Resolved, bool)>> = RwLock::new(None);

/// A zone, or why it is unknown.
type Resolved = Result<&'static TimeZone, &'static str>;

#[derive(Debug, Clone, Default, clap::Args)]
pub struct ZoneFlag {
    /// The zone of times that have none, in lines and in flags. It is a name such as Europe/Berlin, an offset such as +01:00, or
    /// local. Without it, that is the zone of TZ or of the system. Local times are printed in it too; jq's localtime follows only TZ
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

fn resolve() -> Resolved {
    OF_LOG.read().map_or_else(of_process, |(zone, _)| zone)
}

fn of_process() -> Resolved {
    match CHOICE.get() {
        Some(Choice::Named(zone)) => Ok(zone),
        _ => klamm_query::system_zone(),
    }
}

/// The local zone. If that is unknown, it is UTC, and the command fails in the end.
pub fn local() -> &'static TimeZone {
    resolve().unwrap_or_else(|why| {
        if REPLACED.set(why).is_ok() {
            error_directly(format_args!("{why}, so local times are taken as UTC; {REMEDY}"));
        }
        &UTC
    })
}

/// Like [`local`] without the error, for a result that names its zone.
pub fn local_or_utc() -> &'static TimeZone {
    resolve().unwrap_or(&UTC)
}

/// The zone of `--time-zone`, or else UTC.
pub(crate) fn chosen_or_utc() -> &'static TimeZone {
    if CHOICE.get().is_some() { local_or_utc() } else { &UTC }
}

/// What to tell the user, if the local zone is unknown.
pub(crate) fn unknown() -> Option<String> {
    resolve().err().map(|why| format!("{why}; correct TZ, or use '--time-zone'; {REMEDY}"))
}

/// Fails if [`local`] has been needed, and the zone is unknown. A command calls it before it changes anything by a line's time.
pub fn require_known() -> anyhow::Result<()> {
    REPLACED.get().map_or(Ok(()), |why| {
        Err(usage(format!("{why}, so nothing is changed by a local time; '--time-zone' names a zone")))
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

/// The parser for the times in lines.
pub fn line_parser() -> TimeParser {
    TimeParser { local, is_local: !OF_LOG.read().is_some_and(|(_, is_dated_in_utc)| is_dated_in_utc) }
}

/// The zone of a shipped log's times, as its positions store it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogZone {
    /// A name, an offset or a POSIX rule. `None` until a run has known its zone.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    name: Option<String>,
    /// Whether `name` is only for abbreviations and for times without a year, and other times are UTC.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    is_dated_in_utc: bool,
}

impl LogZone {
    /// How the releases up to 0.7.0, which store no zone, read lines without `--time-zone`.
    pub const UNSTORED: Self = Self { name: None, is_dated_in_utc: true };

    /// The zone for this run: that of `--time-zone`, or else the `stored` one, or else the local one.
    pub fn continued(stored: Option<&Self>) -> Self {
        let kept = stored.filter(|_| CHOICE.get().is_none()).cloned().unwrap_or_default();
        Self { name: kept.name.or_else(|| name_of_process().map(str::to_owned)), ..kept }
    }

    /// Makes it the local zone, until the next call.
    pub fn enter(&self) {
        let zone = match self.name.as_deref() {
            Some(name) if Some(name) != name_of_process() => named(name),
            _ => of_process(),
        };
        *OF_LOG.write() = Some((zone, self.is_dated_in_utc));
    }
}

/// The zone of a [`LogZone::name`].
fn named(name: &str) -> Resolved {
    static KNOWN: Mutex<BTreeMap<String, Resolved>> = Mutex::new(BTreeMap::new());
    let look_up = || match DateTimeParser::new().parse_time_zone(name) {
        _ if UTC_NAMES.contains(&name) => Ok(&UTC),
        Ok(zone) => Ok(&*Box::leak(Box::new(zone))),
        Err(_) => {
            Err(&*format!("{name}, which is stored with the positions, is not a known time zone").leak())
        }
    };
    *KNOWN.lock().entry(name.to_owned()).or_insert_with(look_up)
}

/// A text from which another process gets the zone of this one.
fn name_of_process() -> Option<&'static str> {
    static NAME: OnceLock<Option<String>> = OnceLock::new();
    let name = || {
        let zone = of_process().ok()?;
        if *zone == UTC {
            return Some("UTC".to_owned());
        }
        let is_found = |name: &String| DateTimeParser::new().parse_time_zone(name).is_ok();
        DateTimePrinter::new().time_zone_to_string(zone).ok().filter(is_found).or_else(rule_of_system)
    };
    NAME.get_or_init(name).as_deref()
}

/// The rule in the last line of the system's zone file. A copy of such a file, as in a container, has no name.
fn rule_of_system() -> Option<String> {
    let variable = std::env::var("TZ").unwrap_or_default();
    let path = match variable.trim_start_matches(':') {
        "" => "/etc/localtime",
        path => path,
    };
    let bytes = std::fs::read(path).ok()?;
    let rule = str::from_utf8(bytes.strip_suffix(b"\n")?.rsplit(|byte| *byte == b'\n').next()?).ok()?;
    TimeZone::posix(rule).is_ok().then(|| rule.to_owned())
}
