//! `--where`: filters records by conditions, and counts the records that cannot be evaluated.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_client::Required;
use klamm_query::{
    Diagnosis, Explanation, LineFormat, Misorder, Origin, Outcome, Query, QueryError, StringSearch, Tested,
    Verdict, is_variable,
};
use klamm_record::RecordRef;
use klamm_types::{MessageLimit, plural};

use super::LogRecord;
use crate::exit::usage;
use crate::output::{Output, message_time};
use crate::schemas::{Decoded, Queries, Side};

pub const NOT_JSON_REMEDY: &str = "'--parse json' expects such lines in a JSON log, '-R' and '--parse' read lines of text, \
    and '--schema FILE' and '--schemas' decode Avro and Protobuf";
/// Unlike a line of text, such a value has fields, so a query that passes it has a wrong result.
pub(super) const UNDECODED: &str = "it seems to have a schema ID, but no schema is known; '--schemas URL' or '--schema FILE' \
    decodes such values, and '--parse json' expects values that are not JSON";

/// Conditions that must all match.
#[derive(Default, Clone)]
pub struct Conditions {
    queries: Vec<Query>,
    search: StringSearch,
    diagnoses: Arc<[Diagnosis]>,
    /// Set once a record is selected, or the reason for the lack of one is reported. Clones share it.
    is_explained: Arc<AtomicBool>,
    /// For a command that saves its position: how to get the rejected records after all.
    pub way_back: Option<&'static str>,
    /// Since the last report.
    pub skipped: Skipped,
    early_reports: MessageLimit,
    has_reported_not_json: bool,
    has_reported_failures: bool,
    has_reported_misfits: bool,
    has_reported_misorders: bool,
}

/// The records that the conditions could not decide, or have decided by their types alone.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Skipped {
    not_json: u64,
    failed: u64,
    /// Its place, its error and a remedy.
    first_failure: Option<String>,
    /// The lines that do not fit `--parse`, also if the output has found them.
    misfits: u64,
    /// What it does not fit, and its place.
    first_misfit: Option<String>,
    /// The results that rest on a [`Misorder`], also those of the output.
    misorders: u64,
    /// Its flag, its place and its reason.
    first_misorder: Option<String>,
}

impl Skipped {
    pub fn add(&mut self, later: Self) {
        self.not_json += later.not_json;
        self.failed += later.failed;
        self.first_failure = self.first_failure.take().or(later.first_failure);
        self.misfits += later.misfits;
        self.first_misfit = self.first_misfit.take().or(later.first_misfit);
        self.misorders += later.misorders;
        self.first_misorder = self.first_misorder.take().or(later.first_misorder);
    }

    /// Removes the records that would give exit code 1, and describes the first.
    #[inline]
    pub(super) fn take_error(&mut self) -> Option<String> {
        if self.failed == 0 && self.misorders == 0 {
            return None;
        }
        (self.failed, self.misorders) = (0, 0);
        let misorder = self.first_misorder.take().map(|first| format!("a result may be wrong, {first}"));
        let failure = self.first_failure.take();
        failure.map(|first| format!("'--where' failed at {first}")).or(misorder)
    }

    #[cold]
    pub(super) fn add_misorder(&mut self, flag: &str, misorder: Misorder, place: impl FnOnce() -> String) {
        self.misorders += 1;
        self.first_misorder.get_or_insert_with(|| format!("that of '{flag}' at {}: {misorder}", place()));
    }

    pub(super) fn add_misfit(&mut self, origin: &Origin<'_>, place: impl FnOnce() -> String) {
        let format = if origin.lines.is_some() { "the topic's format" } else { "'--parse'" };
        self.misfits += 1;
        self.first_misfit.get_or_insert_with(|| format!("{format}, first at {}", place()));
    }
}

/// jq takes a bare word for a filter. `why` is the reason why `text` does not compile.
fn tip_for_bare_word(text: &str, why: &str) -> Option<String> {
    let word = why.strip_prefix("there is no filter ")?.split(',').next()?;
    if text.contains(&format!("{word}(")) {
        return None;
    }
    let field = format!("a field begins with a dot: .{word}");
    let follows_operator =
        text.match_indices(word).any(|(at, _)| text[..at].trim_end().ends_with(['=', '(']));
    Some(match word {
        _ if is_variable(word) => {
            format!("; the record's own is '${word}', and {field}")
        }
        _ if follows_operator => format!("; a text needs quotes, as in \"{word}\", and {field}"),
        _ => format!("; {field}"),
    })
}

impl Conditions {
    pub fn compile(texts: &[String], lines: Option<&LineFormat>) -> anyhow::Result<Self> {
        let mut queries = Vec::new();
        for text in texts {
            let query =
                Query::compile_for(text, lines).and_then(Query::checked_as_condition).map_err(|why| {
                    let tip = tip_for_bare_word(text, &why).unwrap_or_default();
                    usage(format!("'--where {text}': {why}{tip}"))
                })?;
            queries.push(query);
        }
        let search = StringSearch::of_conditions(&queries);
        Ok(Self {
            diagnoses: queries.iter().map(Diagnosis::of).collect(),
            queries,
            search,
            ..Self::default()
        })
    }

    /// From now on, a record that has any of the needed strings is evaluated, and so is counted if it cannot be read.
    pub fn search_for_any_string(&mut self) {
        self.search = StringSearch::of_any_string(&self.queries);
    }

    #[inline]
    pub fn is_empty(&self) -> bool {
        self.queries.is_empty()
    }

    pub fn queries(&self) -> Queries {
        let mut queries = Queries::default();
        for query in &self.queries {
            queries.add_condition(query);
        }
        queries
    }

    /// Lets a read skip values that [`Self::holds`] would rule out.
    pub(super) fn required(&self) -> Option<Required> {
        if self.search.is_empty() {
            return None;
        }
        let Self { search, diagnoses, is_explained, .. } = self.clone();
        Some(Required::ValueUnless(Box::new(move |value| {
            // A value without the strings can only show that a field is missing, or has another type.
            let has_no_lesson =
                is_explained.load(Ordering::Relaxed) || diagnoses.iter().all(Diagnosis::has_seen_types);
            has_no_lesson && search.rules_out(value, None)
        })))
    }

    /// Whether all conditions match. A value that is not JSON, or on which a condition fails, does not match, and is
    /// counted, unless the search for their strings has ruled it out.
    #[inline]
    pub(super) fn holds(&mut self, in_log: LogRecord<'_>, decoded: &Decoded) -> Result<bool, QueryError> {
        if in_log.is_ruled_out(&self.search, decoded) {
            self.note_rejected(in_log.record, &in_log.origin(decoded));
            return Ok(false);
        }
        self.evaluate(in_log, decoded)
    }

    fn evaluate(&mut self, in_log: LogRecord<'_>, decoded: &Decoded) -> Result<bool, QueryError> {
        let LogRecord { topic, partition, record, .. } = in_log;
        let printed = decoded.over(record);
        let with_numbers =
            decoded.compared.as_deref().map(|value| RecordRef { value: Some(value), ..printed });
        let tested = Tested { topic, partition, record: &printed, origin: in_log.origin(decoded) };
        for query in &self.queries {
            let verdict = query.test(&tested, decoded.compared.as_deref());
            if let Ok(Verdict { misorder: Some(misorder), .. }) = verdict {
                self.skipped.add_misorder("--where", misorder, || place(topic, partition, record.offset.0));
            }
            match verdict.map(|verdict| verdict.outcome) {
                Ok(Outcome::Selected) => continue,
                Ok(Outcome::Rejected) => {}
                Ok(Outcome::Failed) => {
                    self.skipped.failed += 1;
                    let tested = Tested { record: with_numbers.as_ref().unwrap_or(&printed), ..tested };
                    self.skipped.first_failure.get_or_insert_with(|| failure(query, &tested));
                }
                Err(QueryError::NotJson) if Side::Value.probably_has_id_in(record) => {
                    self.skipped.failed += 1;
                    let describe = || format!("{}: {UNDECODED}", place(topic, partition, record.offset.0));
                    self.skipped.first_failure.get_or_insert_with(describe);
                }
                Err(QueryError::NotJson) => self.skipped.not_json += 1,
                Err(QueryError::Misfit) => {
                    self.skipped.add_misfit(&tested.origin, || place(topic, partition, record.offset.0));
                }
                Err(error) => return Err(error),
            }
            for form in with_numbers.iter().chain([&printed]) {
                self.note_rejected(form, &tested.origin);
            }
            return Ok(false);
        }
        self.note_selected();
        Ok(true)
    }

    /// Whether a condition that needs no decoding rejects the record. Any doubt is left to [`Self::holds`], which reports it.
    pub(super) fn rejects_metadata(&self, in_log: LogRecord<'_>) -> bool {
        let LogRecord { topic, partition, record, .. } = in_log;
        self.queries.iter().filter(|query| query.reads_only_metadata()).any(|query| {
            let tested = Tested { topic, partition, record, origin: in_log.origin(Decoded::NONE) };
            matches!(query.test(&tested, None), Ok(Verdict { outcome: Outcome::Rejected, misorder: None }))
        })
    }

    /// Like [`Self::holds`], for a caller that does its own reporting, and must know of every value that is not JSON. A value that a
    /// condition cannot read is an error only if no other condition rejects it.
    #[inline]
    pub fn test(&self, tested: &Tested<'_>) -> Result<Verdict, QueryError> {
        let mut misorder = None;
        let mut unreadable = None;
        for query in &self.queries {
            let verdict = match query.test(tested, None) {
                Err(error @ (QueryError::NotJson | QueryError::Misfit)) => {
                    unreadable = Some(error);
                    continue;
                }
                verdict => verdict?,
            };
            misorder = misorder.or(verdict.misorder);
            if verdict.outcome == Outcome::Rejected {
                self.note_rejected(tested.record, &tested.origin);
            }
            if verdict.outcome != Outcome::Selected {
                return Ok(Verdict { misorder, ..verdict });
            }
        }
        if let Some(error) = unreadable {
            return Err(error);
        }
        self.note_selected();
        Ok(Verdict { outcome: Outcome::Selected, misorder })
    }

    #[inline]
    fn note_rejected(&self, record: &RecordRef<'_>, origin: &Origin<'_>) {
        if !self.is_explained.load(Ordering::Relaxed) {
            self.diagnoses.iter().for_each(|diagnosis| diagnosis.observe(record, origin));
        }
    }

    #[inline]
    fn note_selected(&self) {
        if !self.is_explained.load(Ordering::Relaxed) {
            self.is_explained.store(true, Ordering::Relaxed);
        }
    }

    /// Warns once if no record has been selected, and a condition does not fit the records.
    pub fn report_mistakes(&self, output: &mut Output) {
        if self.is_explained.load(Ordering::Relaxed) {
            return;
        }
        for Explanation { causes, corrected } in
            self.diagnoses.iter().filter_map(|it| it.explain(&similar_name))
        {
            self.is_explained.store(true, Ordering::Relaxed);
            let remedy = match corrected {
                Some(condition) => format!("try --where '{}'", condition.replace('\'', "'\\''")),
                None => {
                    "'klamm count' lists the fields with --by 'keys[]', and a field's values with --by FIELD"
                        .to_owned()
                }
            };
            let mut message = format!("'--where' selected nothing: {}; {remedy}", causes.join("; "));
            if let Some(way_back) = self.way_back {
                message.extend(["; the next run continues after these records, unless you ", way_back]);
            }
            output.warn(message);
        }
    }

    /// Reports the records skipped since the last report.
    pub fn report(&mut self, output: &mut Output) {
        self.report_not_json(output);
        self.report_failures(output);
        self.report_misfits(output);
        self.report_misorders(output);
    }

    /// Reports a new reason at once, and the others once a minute, for commands that follow a topic indefinitely.
    pub fn report_early(&mut self, output: &mut Output) {
        if self.skipped != Skipped::default() && self.early_reports.admit(message_time()) {
            return self.report(output);
        }
        if !self.has_reported_not_json {
            self.report_not_json(output);
        }
        if !self.has_reported_failures {
            self.report_failures(output);
        }
        if !self.has_reported_misfits {
            self.report_misfits(output);
        }
        if !self.has_reported_misorders {
            self.report_misorders(output);
        }
    }

    fn report_misorders(&mut self, output: &mut Output) {
        let Some(first) = self.skipped.first_misorder.take() else { return };
        let kind =
            if std::mem::replace(&mut self.has_reported_misorders, true) { "more result" } else { "result" };
        let results = plural(std::mem::take(&mut self.skipped.misorders), kind);
        output.error(format_args!("{results} may be wrong, first {first}"));
    }

    fn report_misfits(&mut self, output: &mut Output) {
        let Some(first) = self.skipped.first_misfit.take() else { return };
        let kind = if std::mem::replace(&mut self.has_reported_misfits, true) { "more line" } else { "line" };
        let lines = plural(std::mem::take(&mut self.skipped.misfits), kind);
        output.warn(format_args!("skipped {lines} that did not fit {first}"));
    }

    fn report_not_json(&mut self, output: &mut Output) {
        let more = if self.has_reported_not_json { " more" } else { "" };
        let left_out = match std::mem::take(&mut self.skipped.not_json) {
            0 => return,
            1 => format!("1{more} record whose value is"),
            count => format!("{count}{more} records whose values are"),
        };
        self.has_reported_not_json = true;
        output.warn(format_args!("'--where' skipped {left_out} not JSON; {NOT_JSON_REMEDY}"));
    }

    fn report_failures(&mut self, output: &mut Output) {
        let Some(first) = self.skipped.first_failure.take() else { return };
        let more = if self.has_reported_failures { " more" } else { "" };
        let left_out = match std::mem::take(&mut self.skipped.failed) {
            1 => format!("1{more} record on which a condition failed,"),
            count => format!("{count}{more} records on which a condition failed, first"),
        };
        self.has_reported_failures = true;
        output.error(format_args!("'--where' skipped {left_out} at {first}"));
    }
}

fn similar_name(name: &str, known: &[&str]) -> Option<String> {
    // Any two names of two letters are similar.
    let near =
        || klamm_config::suggest(name, known.iter().copied()).filter(|near| name.len().max(near.len()) > 3);
    known.iter().copied().find(|it| it.eq_ignore_ascii_case(name)).or_else(near).map(str::to_owned)
}

#[cold]
fn failure(query: &Query, tested: &Tested<'_>) -> String {
    let place = place(tested.topic, tested.partition, tested.record.offset.0);
    let why = query.failure(tested).unwrap_or_default();
    format!("{place}: {why}; if such records are expected, write '(CONDITION)?'")
}

/// A file outside a partition directory has no partition.
#[cold]
pub(super) fn place(topic: &str, partition: i32, offset: i64) -> String {
    if partition < 0 { format!("offset {offset}") } else { format!("offset {offset} of {topic}-{partition}") }
}
