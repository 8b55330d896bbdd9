//! Splits the segments of a log into units of work, which are read in parallel.

use std::io;

use klamm_log_reader::SegmentFile;
use klamm_storage::log_files::Suffix;
use klamm_types::Offset;

use crate::context::Context;
use crate::entries::OffsetEntries;

/// Larger segments are split into units of this size, so that several cores can read one segment.
const UNIT_BYTES: u64 = 8 << 20;

#[derive(Debug, Clone)]
pub(super) struct Unit {
    /// The index of the segment.
    pub(super) slot: usize,
    pub(super) start: u64,
    pub(super) end: u64,
    /// The segment's size when the units were planned.
    pub(super) file_end: u64,
    /// The slots of the offset index that point into this unit.
    pub(super) entries: (u64, u64),
    /// The last offset of the unit's first batch according to the index; `None` at the start of a segment.
    pub(super) first_last_offset: Option<Offset>,
    /// The expected base offset of its first batch, if known.
    pub(super) due: Option<Offset>,
    /// Ignore the index entries before `start`, because they point into a corrupt range.
    pub(super) skips_entries: bool,
}

impl Unit {
    pub(super) fn is_first(&self) -> bool {
        self.start == 0
    }

    pub(super) fn is_last(&self) -> bool {
        self.end == self.file_end
    }
}

pub(super) fn plan_all_units(context: &Context) -> io::Result<Vec<Unit>> {
    let mut units = Vec::new();
    (0..context.segments.len()).try_for_each(|slot| plan_units(context, slot, &mut units))?;
    Ok(units)
}

/// Splits a segment into units, at positions from its offset index.
fn plan_units(context: &Context, slot: usize, units: &mut Vec<Unit>) -> io::Result<()> {
    let SegmentFile { base, bytes } = context.segments[slot];
    let whole = Unit {
        slot,
        start: 0,
        end: bytes,
        file_end: bytes,
        entries: (0, u64::MAX),
        first_last_offset: None,
        due: None,
        skips_entries: false,
    };
    let index = if bytes < 2 * UNIT_BYTES {
        None
    } else {
        OffsetEntries::open(&*context.disk, &context.path(base, Suffix::OffsetIndex), base)?
    };
    let Some(mut index) = index else {
        units.push(whole);
        return Ok(());
    };
    let mut unit = whole;
    loop {
        let goal = unit.start + UNIT_BYTES;
        let cut = index.partition_point(|entry| entry.position < goal)?;
        index.seek(cut);
        let entry = index
            .peek()?
            .filter(|entry| entry.position + UNIT_BYTES / 2 < bytes && entry.position > unit.start);
        let Some(entry) = entry else {
            units.push(unit);
            return Ok(());
        };
        let next = Unit {
            start: entry.position,
            entries: (cut, u64::MAX),
            first_last_offset: Some(entry.offset),
            ..unit.clone()
        };
        units.push(Unit { end: entry.position, entries: (unit.entries.0, cut), ..unit });
        unit = next;
    }
}
