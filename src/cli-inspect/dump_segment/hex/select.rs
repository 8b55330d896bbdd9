//! Finds the batch that `--hex` shows, and what its neighbors tell about it.

use std::io;
use std::ops::Range;
use std::sync::Arc;

use anyhow::Context as _;
use klamm_log_reader::inspect::{LogWalk, Step};
use klamm_storage::Disk;
use klamm_types::Offset;

use crate::dump_segment::lines::Target;
use crate::dump_segment::range::Bound;

/// A damaged range can be as long as its file. More of it is not shown.
const DAMAGED_BYTES_MAX: u64 = 16 << 20;

/// With neither, the first damaged batch or else the first.
#[derive(Debug, Clone, Copy)]
pub(in crate::dump_segment) struct Requested {
    pub(in crate::dump_segment) position: Option<u64>,
    pub(in crate::dump_segment) from: Option<Bound>,
}

/// A batch, or bytes that are none.
#[derive(Debug, Clone)]
pub(super) struct Chosen {
    pub(super) bytes: Range<u64>,
    /// The position of the next intact batch, or the end of the file.
    pub(super) bound: u64,
    /// The base offset that the preceding batch calls for, if this one is out of order.
    pub(super) expected_offset: Option<Offset>,
    /// The offsets and the maximum timestamp of an intact batch.
    intact: Option<(Range<Offset>, i64)>,
}

impl Chosen {
    /// The bytes up to the next intact batch, because a damaged length field may end before them.
    pub(super) fn read(&self, disk: &dyn Disk, target: &Target) -> io::Result<Vec<u8>> {
        let size = self.bound - self.bytes.start;
        let mut bytes =
            vec![0; if self.intact.is_some() { size } else { size.min(DAMAGED_BYTES_MAX) } as usize];
        let filled = target.open(disk)?.read_at(&mut bytes, self.bytes.start)?;
        bytes.truncate(filled);
        Ok(bytes)
    }

    /// `next` is the base offset of the next intact batch.
    fn is(&self, requested: Requested, next: Option<Offset>) -> bool {
        match (requested.position, requested.from, &self.intact) {
            (Some(position), ..) => position < self.bytes.end,
            (None, None, intact) => intact.is_none() || self.expected_offset.is_some(),
            (None, Some(Bound::Offset(offset)), Some((offsets, _))) if self.expected_offset.is_none() => {
                offset < offsets.end
            }
            (None, Some(Bound::Offset(offset)), _) => next.is_none_or(|next| offset < next),
            (None, Some(Bound::TimeMs(time)), intact) => intact.as_ref().is_some_and(|(_, max)| time <= *max),
        }
    }
}

pub(super) fn find<'t>(
    disk: &Arc<dyn Disk>,
    targets: &'t [Target],
    requested: Requested,
) -> anyhow::Result<Option<(&'t Target, Chosen)>> {
    for (index, target) in targets.iter().enumerate() {
        let following = targets.get(index + 1).filter(|next| next.dir() == target.dir());
        let chosen = find_in(disk, target, requested, following.and_then(Target::segment));
        if let Some(chosen) = chosen.with_context(|| target.to_string())? {
            return Ok(Some((target, chosen)));
        }
    }
    match requested {
        Requested { position: None, from: None } => {
            find(disk, targets, Requested { position: Some(0), from: None })
        }
        _ => Ok(None),
    }
}

/// `limit` is the base offset of the next segment.
fn find_in(
    disk: &Arc<dyn Disk>,
    target: &Target,
    requested: Requested,
    limit: Option<Offset>,
) -> io::Result<Option<Chosen>> {
    let file = target.open(&**disk)?;
    let mut walk = LogWalk::new(&*file, 0, u64::MAX)?;
    if let Some(base) = target.segment() {
        walk = walk.within(base, limit);
    }
    // An intact batch and the damage after it wait here until the next intact batch is known.
    let mut waiting = Vec::<Chosen>::new();
    let mut expected = target.segment();
    loop {
        let is_unused = |step: &Step<'_>| matches!(step, Step::Unreadable(bytes) if target.is_preallocated(disk, &*file, bytes));
        let step = walk.next()?.filter(|step| !is_unused(step)).map(|step| describe(&step));
        let next = step.as_ref().and_then(|step| Some(step.intact.as_ref()?.0.start));
        if step.is_none() || next.is_some() {
            let end = waiting.last().map_or(0, |last| last.bytes.end);
            for mut chosen in waiting.drain(..) {
                match &chosen.intact {
                    Some((offsets, _)) => chosen.expected_offset = misplacement(offsets, &mut expected, next),
                    None => chosen.bound = end,
                }
                if chosen.is(requested, next.or(limit)) {
                    return Ok(Some(chosen));
                }
            }
        }
        let Some(step) = step else { return Ok(None) };
        waiting.push(step);
    }
}

fn describe(step: &Step<'_>) -> Chosen {
    let intact = match step {
        Step::Entry { raw, is_intact: true } => {
            raw.frame().ok().zip(raw.last_offset().ok()).map(|(frame, last)| {
                (
                    frame.base_offset..last.next(),
                    raw.batch().map_or(-1, |batch| batch.header.max_timestamp_ms),
                )
            })
        }
        _ => None,
    };
    Chosen { bytes: step.bytes(), bound: step.bytes().end, expected_offset: None, intact }
}

/// Returns `expected` if a batch with `offsets` overlaps one of its neighbors, and otherwise advances it.
fn misplacement(
    offsets: &Range<Offset>,
    expected: &mut Option<Offset>,
    next: Option<Offset>,
) -> Option<Offset> {
    let overlaps_next = |expected| next.is_some_and(|next| expected < next && next < offsets.end);
    let misplaced = expected.filter(|expected| {
        offsets.start < *expected || (offsets.start > *expected && overlaps_next(*expected))
    });
    *expected = Some(misplaced.map_or(offsets.end, |start| start + (offsets.end - offsets.start)));
    misplaced
}
