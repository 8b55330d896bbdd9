//! Skips the records of a batch that cannot match. One search of a batch is faster than one of each record.

use klamm_record::{RecordReader, RecordRef};
use memchr::memmem::Finder;
use regex::bytes::Regex;

/// After a search that has skipped nothing, up to so many records are read without one.
const PAUSE_RECORDS_MAX: i32 = 64;

type ValueTest = Box<dyn Fn(&[u8]) -> bool + Send + Sync>;

/// What every matching record contains.
pub enum Required {
    Bytes(Box<Finder<'static>>),
    /// It has no anchors, and its matches are short.
    Pattern(Regex),
    /// A value that this test does not rule out. Only a whole value can be tested.
    ValueUnless(ValueTest),
}

pub struct Prefilter {
    pub required: Required,
    /// So many records are kept on each side of a possible match, and at both ends of a batch.
    pub margin: i32,
    /// Tells the records whose bytes do not show whether they match. Nothing is skipped in their batches.
    pub is_opaque: Option<fn(&RecordRef<'_>) -> bool>,
}

/// The next steps in a batch, each by the number of records that are unread when it is due.
pub(super) struct Steps {
    search_at: i32,
    skip_at: i32,
    skipped: i32,
    /// So many records after a possible match are read without a search.
    pause: i32,
}

impl Steps {
    pub(super) const FIRST: Self = Self { search_at: i32::MAX, skip_at: -1, skipped: 0, pause: 0 };

    /// Where most records can match, searches would only add to their tests.
    fn note_search(&mut self, skipped: i32) {
        self.pause = if skipped > 0 { 0 } else { (self.pause * 2 + 1).min(PAUSE_RECORDS_MAX) };
    }
}

impl Required {
    #[inline]
    pub fn find(&self, bytes: &[u8]) -> Option<usize> {
        match self {
            Self::Bytes(finder) => finder.find(bytes),
            Self::Pattern(pattern) => pattern.find(bytes).map(|found| found.start()),
            Self::ValueUnless(_) => Some(0),
        }
    }
}

impl Prefilter {
    pub(super) fn applies_to(&self, records: &RecordReader<'_>) -> bool {
        self.is_opaque.is_none_or(|is_opaque| !records.has_skippable(is_opaque))
    }

    /// Call it before each record is read.
    #[inline]
    pub(super) fn skip(&self, records: &mut RecordReader<'_>, steps: &mut Steps) {
        let unread = records.remaining();
        if unread <= steps.search_at && self.margin == 0 {
            match &self.required {
                Required::ValueUnless(rules_out) => records.skip_values(rules_out),
                required => records.skip_to(|bytes| required.find(bytes)),
            }
            steps.note_search(unread - records.remaining());
            steps.search_at = records.remaining() - 1 - steps.pause;
        } else if unread <= steps.search_at {
            let others = match &self.required {
                Required::ValueUnless(rules_out) => records.count_values(rules_out),
                required => records.count_to(|bytes| required.find(bytes)),
            };
            steps.skip_at = unread - self.margin;
            steps.skipped = others - self.margin.saturating_mul(2);
            steps.note_search(steps.skipped);
            steps.search_at = unread - others - 1 - steps.pause;
        } else if unread == steps.skip_at {
            records.skip(steps.skipped);
        }
    }
}
