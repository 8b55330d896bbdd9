//! What the fields of earlier lines leave for later ones: the last time, and what has been said about lines that lack a field.

use std::collections::VecDeque;

use klamm_cli_base::output::{Severity, message_time};
use klamm_types::{MessageLimit, duration_of_ms, print_duration};

use crate::write::line_time::LineTime;

pub(super) const ZONE_REMEDY: &str = "'--time-zone' names the zone of a log";
/// After this long without a time, a warning says for how long.
const LONG_WAIT_MS: i64 = 60_000;

/// Why a line has no key or no time.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Lack {
    pub(super) why: String,
    /// Advice about a flag, which is given once.
    pub(super) tip: Option<&'static str>,
    pub(super) cause: Cause,
}

/// Each has its own limit of warnings, so that a header or a stack trace hides no wrong expression and no wrong clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Cause {
    /// The line does not fit `--parse`, or does not have the field.
    Misfit,
    KeyFailure,
    TimeFailure,
    UnreadableTime,
    RejectedTime,
}

const CAUSES: usize = Cause::RejectedTime as usize + 1;

#[derive(Default)]
pub(crate) struct Lines {
    pub(crate) time: LineTime,
    /// That of the file that is being read, for times without a year.
    pub(crate) file_modified_ms: Option<i64>,
    long_wait_warned_ms: i64,
    /// The lines that fit, and those of them that have given a key.
    pub(super) fitting: u64,
    pub(super) keyed: u64,
    counts: [u64; CAUSES],
    limits: [MessageLimit; CAUSES],
    /// For lines that get the current time, which a warning about another log must not hide.
    current_time_limit: MessageLimit,
    /// Until they are taken.
    warnings: VecDeque<(Cause, String)>,
    given_tips: Vec<&'static str>,
}

impl Lines {
    /// Counts a line that is sent anyway. `effect` completes "such lines are sent anyway".
    pub(super) fn add(&mut self, lack: &Lack, effect: &str) {
        if self.admit(lack.cause, 1) {
            self.warn(lack.cause, &lack.why, effect, lack.tip);
        }
    }

    /// Counts a line that gets the estimate of `self.time`.
    pub(super) fn add_missing_time(&mut self, lack: &Lack, now_ms: i64) {
        let (effect, waited_ms) = (self.time.describe(), self.time.waited.ms());
        let mut is_due = self.admit(lack.cause, 1);
        if self.time.last_ms.is_none() {
            is_due |= self.current_time_limit.admit(message_time());
        }
        // The wall clock also runs while the machine is suspended.
        if waited_ms >= LONG_WAIT_MS && (now_ms - self.long_wait_warned_ms).abs() >= LONG_WAIT_MS {
            self.long_wait_warned_ms = now_ms;
            let waited = print_duration(duration_of_ms(waited_ms));
            self.warn(
                lack.cause,
                &format!("{}; no line has had a time for {waited}", lack.why),
                effect,
                lack.tip,
            );
        } else if is_due {
            self.warn(lack.cause, &lack.why, effect, lack.tip);
        }
    }

    pub(super) fn add_rejected_times(&mut self, count: u64, why: &str, effect: &str) {
        if self.admit(Cause::RejectedTime, count) {
            self.warn(Cause::RejectedTime, why, effect, Some(ZONE_REMEDY));
        }
    }

    /// Counts lines, and returns whether to warn of them.
    fn admit(&mut self, cause: Cause, count: u64) -> bool {
        self.counts[cause as usize] += count;
        self.limits[cause as usize].admit(message_time())
    }

    fn warn(&mut self, cause: Cause, why: &str, effect: &str, tip: Option<&'static str>) {
        let warning = self.with_tips(format!("{why}; such lines are sent anyway, {effect}"), tip);
        self.warnings.push_back((cause, warning));
    }

    /// Appends the tips that have not been given yet.
    pub(super) fn with_tips(
        &mut self,
        mut message: String,
        tips: impl IntoIterator<Item = &'static str>,
    ) -> String {
        for tip in tips {
            if !self.given_tips.contains(&tip) {
                self.given_tips.push(tip);
                message.extend(["; ", tip]);
            }
        }
        message
    }

    /// Input that `expects_misfits` may have lines without a key or time, but a time that is replaced is always a change.
    #[inline]
    pub(crate) fn take_message(&mut self, expects_misfits: bool) -> Option<(Severity, String)> {
        let (cause, message) = self.warnings.pop_front()?;
        let is_expected = expects_misfits && cause != Cause::RejectedTime;
        Some((if is_expected { Severity::Warning } else { Severity::Failure }, message))
    }

    pub(super) fn count(&self, cause: Cause) -> u64 {
        self.counts[cause as usize]
    }
}
