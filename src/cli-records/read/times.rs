//! `--since` and `--until`, which `consume`, `tail`, `count` and `erase` share.

use klamm_cli_base::output::Output;
use klamm_cli_base::render::Filter;
use klamm_cli_base::times::{is_relative, parse_time, parse_window};
use klamm_types::{Clock as _, SystemClock};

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

    pub(crate) fn is_relative(&self, now_ms: i64) -> bool {
        let mut given = [&self.since, &self.until].into_iter().flatten();
        given.any(|text| is_relative(now_ms, |now_ms| parse_time(text, now_ms)))
    }

    pub(crate) fn parse(&self, output: &mut Output) -> anyhow::Result<Times> {
        let now_ms = SystemClock::new().now_ms();
        let (since_ms, until_ms) =
            parse_window(self.since.as_deref(), self.until.as_deref(), now_ms, output)?;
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
