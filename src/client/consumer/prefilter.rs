//! Skips the records of a batch that cannot match. One search of a batch is faster than one of each record.

use klamm_record::{RecordReader, RecordRef};
use memchr::memmem::Finder;
use regex::bytes::Regex;

/// What every matching record contains.
pub enum Required {
    Bytes(Box<Finder<'static>>),
    /// It has no anchors, and its matches are short.
    Pattern(Regex),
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
}

impl Steps {
    pub(super) const FIRST: Self = Self { search_at: i32::MAX, skip_at: -1, skipped: 0 };
}

impl Required {
    #[inline]
    pub fn find(&self, bytes: &[u8]) -> Option<usize> {
        match self {
            Self::Bytes(finder) => finder.find(bytes),
            Self::Pattern(pattern) => pattern.find(bytes).map(|found| found.start()),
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
        if self.margin == 0 {
            return records.skip_to(|bytes| self.required.find(bytes));
        }
        let unread = records.remaining();
        if unread <= steps.search_at {
            let others = records.count_to(|bytes| self.required.find(bytes));
            *steps = Steps {
                search_at: unread - others - 1,
                skip_at: unread - self.margin,
                skipped: others - self.margin.saturating_mul(2),
            };
        } else if unread == steps.skip_at {
            records.skip(steps.skipped);
        }
    }
}
