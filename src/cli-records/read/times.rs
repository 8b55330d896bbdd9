//! `--since` and `--until`, which `consume`, `tail`, `count` and `erase` share.

use jiff::{SignedDuration, Zoned};
use klamm_cli_base::exit::usage;
use klamm_cli_base::output::Output;
use klamm_cli_base::render::Filter;
use klamm_cli_base::times::parse_local;

use super::flags::SELECTION_HEADING;
use super::range::Start;

#[derive(Debug, clap::Args)]
pub(crate) struct TimeFlags {
    /// Only records from this local time on. Examples: 15m, 09:30, yesterday, 2026-01-01
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, help_heading = SELECTION_HEADING)]
    since: Option<String>,

    /// Only records before this local time. Reading stops at the current end of the topics
    #[arg(long, value_name = "TIME", allow_hyphen_values = true, help_heading = SELECTION_HEADING)]
    until: Option<String>,
}

/// The timestamps that are selected.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Times {
    pub(crate) since_ms: Option<i64>,
    /// Exclusive.
    pub(crate) until_ms: Option<i64>,
}

impl TimeFlags {
    pub(crate) fn is_given(&self) -> bool {
        self.since.is_some() || self.until.is_some()
    }

    /// Whether a time is another one `later_ms` from now.
    pub(crate) fn is_relative(&self, later_ms: i64) -> bool {
        [&self.since, &self.until].into_iter().flatten().any(|text| {
            let now = Zoned::now();
            parse_local(text, &now)
                != parse_local(text, &now.saturating_add(SignedDuration::from_millis(later_ms)))
        })
    }

    pub(crate) fn parse(&self, output: &mut Output) -> anyhow::Result<Times> {
        // Finding the zone takes a file or two.
        if !self.is_given() {
            return Ok(Times::default());
        }
        let now = Zoned::now();
        let parse = |flag: &str, text: &Option<String>| {
            let parsed = text.as_deref().map(|text| parse_local(text, &now)).transpose();
            parsed.map_err(|error| usage(format!("'--{flag}': {error}")))
        };
        let since_ms = parse("since", &self.since)?;
        let until_ms = parse("until", &self.until)?;
        if since_ms.zip(until_ms).is_some_and(|(since_ms, until_ms)| until_ms < since_ms) {
            return Err(usage("'--until' is before '--since', so no record would be selected"));
        }
        if since_ms.is_some_and(|since_ms| since_ms > now.timestamp().as_millisecond()) {
            output.warn(format_args!(
                "'--since' is in the future: it is {} now; 'yesterday 23:30' selects a time of the day before",
                now.strftime("%F %H:%M %Z")
            ));
        }
        Ok(Times { since_ms, until_ms })
    }
}

impl Times {
    pub(crate) fn start(self) -> Start {
        self.since_ms.map_or(Start::AfterBeginning(0), |since_ms| Start::TimeMs(since_ms.max(0)))
    }

    /// Timestamps can be out of order, so each record after the start is tested.
    pub(crate) fn filter(self) -> Option<Filter> {
        let window = self.since_ms.unwrap_or(i64::MIN)..self.until_ms.unwrap_or(i64::MAX);
        self.since_ms.or(self.until_ms).map(|_| Filter::Timestamp(window))
    }
}
