//! The part of a batch that a terminal shows: its header, the selected records, and its damage.

use std::ops::Range;

use klamm_record::BATCH_HEADER_SIZE;

use super::fields::Section;
use crate::dump_segment::range::Range as RecordRange;

/// An excerpt has this many bytes on each side of a mark.
const MARGIN_BYTES: usize = 32;
/// In a damaged batch, a section of at most this size is printed whole.
const SHORT_BYTES: usize = 160;

/// The bytes to show of one `section` of a batch; `None` for all.
pub(super) fn of(
    section: &Section<'_>,
    batch: &[Section<'_>],
    range: RecordRange,
) -> Option<Vec<Range<usize>>> {
    let is_intact = batch.iter().flat_map(|section| &section.fields).all(|field| field.marks.is_empty());
    // A message of magic 0 or 1 is not split into records.
    let has_records = batch.iter().any(|section| !section.records.is_empty());
    let selects = has_records && range != RecordRange::default();
    let is_whole = if is_intact { !selects } else { section.bytes.len() <= SHORT_BYTES };
    if is_whole {
        return None;
    }
    let header = 0..section.position.map_or(0, |_| BATCH_HEADER_SIZE);
    let mut shown = around_damage(section, header.end);
    shown.push(header);
    if selects {
        shown.extend(selected(section, range));
    }
    Some(shown)
}

/// The records of the range, or only the first if it has no end.
fn selected(section: &Section<'_>, range: RecordRange) -> Option<Range<usize>> {
    let mut records =
        section.records.iter().filter(|record| range.has_record(record.offset, record.timestamp_ms));
    let first = records.next()?;
    let last = if range.to.is_some() { records.next_back().unwrap_or(first) } else { first };
    Some(first.bytes.start..last.bytes.end)
}

/// The place where decoding first fails, and the byte that the CRC points to.
fn around_damage(section: &Section<'_>, header_end: usize) -> Vec<Range<usize>> {
    let marked = || {
        section
            .fields
            .iter()
            .filter(|field| field.bytes.end > header_end)
            .flat_map(|field| field.marks.iter().map(move |mark| (field, mark)))
    };
    let failure = marked().find(|(_, mark)| mark.byte.is_none()).map(|(field, _)| field.bytes.start);
    let places = failure.into_iter().chain(marked().find_map(|(_, mark)| mark.byte));
    places.map(|at| at.saturating_sub(MARGIN_BYTES)..at + MARGIN_BYTES).collect()
}
