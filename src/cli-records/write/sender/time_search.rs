//! Finds the first dated line in input that has not been sent yet. It reports nothing: the pass that sends the lines does.

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::format::input::Delimited;

use super::filter::{Block, Fate, Results, Rewriting};
use super::{SendOptions, TopicRules};
use crate::write::error::SendError;
use crate::write::line_time::{LineTime, Origin, time_context};
use crate::write::parser::{Place, Receiver};
use crate::write::signatures::Compressed;

/// So much input without a time is no header.
pub(crate) const SEARCHED_BYTES_MAX: usize = 1 << 20;

pub(crate) struct TimeSearch<'a> {
    options: &'a SendOptions,
    /// A time that the topic rejects does not count.
    rules: TopicRules,
    pub(crate) now_ms: i64,
    /// The time of the line before the search.
    previous_ms: Option<i64>,
    /// See [`time_context`].
    pub(crate) file_modified_ms: Option<i64>,
    pub(crate) has_records: bool,
    pub(crate) found: Option<LineTime>,
    /// Whether the query would fail for every line, and perhaps slowly.
    has_failed: bool,
}

impl<'a> TimeSearch<'a> {
    pub(crate) fn new(options: &'a SendOptions, rules: TopicRules, now_ms: i64) -> Self {
        Self {
            options,
            rules,
            now_ms,
            previous_ms: None,
            file_modified_ms: None,
            has_records: false,
            found: None,
            has_failed: false,
        }
    }

    /// The search for the lines after `time`. `None` if those without a time are rejected, or get that of `--timestamp`.
    pub(crate) fn after(
        time: LineTime,
        options: &'a SendOptions,
        rules: TopicRules,
        now_ms: i64,
    ) -> Option<Self> {
        let has_default = options.fixed.timestamp_ms.is_some() && time.last_ms.is_none();
        (options.fields.estimates_times() && !has_default)
            .then(|| Self { previous_ms: time.last_ms, ..Self::new(options, rules, now_ms) })
    }

    fn search(&mut self, record: &InputRecord<'_>, rewriting: Option<Rewriting<'_>>) {
        let context = time_context(self.now_ms, self.file_modified_ms, self.previous_ms);
        match self.options.fields.time_of(record, rewriting, context) {
            Ok(Some(time_ms)) if self.rules.check_time(time_ms, self.now_ms).is_ok() => {
                self.found = Some(LineTime::of(Origin::FirstDatedLine, time_ms));
            }
            Ok(_) => {}
            Err(_) => self.has_failed = true,
        }
    }
}

impl Receiver for TimeSearch<'_> {
    fn is_stopped(&self) -> bool {
        self.found.is_some() || self.has_failed
    }

    fn admit(&mut self, _: usize) -> Result<bool, SendError> {
        Ok(!self.is_stopped())
    }

    fn record(&mut self, record: &mut InputRecord<'_>, _: &[u8]) -> Result<(), SendError> {
        self.has_records = true;
        let Some(filter) = &self.options.filter else {
            self.search(record, None);
            return Ok(());
        };
        let results = &mut Results::default();
        match filter.decide(record, Block { file_name: "", now_ms: self.now_ms }, results).fate {
            Fate::Dropped | Fate::Kept => self.search(record, None),
            Fate::Rewritten(indexes) => {
                let (first, rewriting) = filter.record_of(record, results, indexes.start);
                self.search(&first, Some(rewriting));
            }
            // Nothing of such a line is stored, not even its time.
            Fate::Failed(failure) => self.has_failed = failure.is_of_query(),
        }
        Ok(())
    }

    fn records(&mut self, _: &Delimited, _: &[u8]) -> Result<usize, SendError> {
        Ok(0)
    }

    fn header(&mut self, _: &[u8]) -> Result<(), SendError> {
        Ok(())
    }

    fn skip(&mut self, _: u64) {}

    fn reject(&mut self, _: String, _: bool) {}

    fn reject_too_large(&mut self, _: usize) {}

    fn warn(&mut self, _: Place, _: &str) {}

    fn compressed_line(&mut self, _: Place, _: Compressed) {}
}
