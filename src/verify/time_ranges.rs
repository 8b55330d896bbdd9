//! Checks time range indexes. Readers do not depend on them, so every finding is a note.

use std::path::PathBuf;

use klamm_log_reader::State;
use klamm_storage::log_files::Suffix;
use klamm_storage::time_ranges::{LogId, TimeRange, TimeRangeIndex};
use klamm_types::Offset;

use crate::context::Context;
use crate::finding::{Finding, Findings, Remedy, Severity};
use crate::plan_units::Unit;

fn note(path: PathBuf, what: &str) -> Finding {
    Finding::damage(path, what, Remedy::RebuildTimeRanges).with_severity(Severity::Note)
}

/// Compares the batches of one unit with the index.
pub(super) struct TimeRangeCheck {
    path: PathBuf,
    index: TimeRangeIndex,
}

impl TimeRangeCheck {
    pub(super) fn open(context: &Context, unit: &Unit, findings: &mut Findings) -> Option<Self> {
        let base = context.segments[unit.slot].base;
        context.time_ranges.get(&base)?;
        let index = TimeRangeIndex::load(&context.source, base, LogId::of(&context.source)?)?;
        let path = context.path(base, Suffix::TimeRanges);
        if index.has_unused_bytes && unit.is_first() && context.state != State::Running {
            findings
                .push(note(path.clone(), "the time range index is stale or damaged, so searches read more"));
        }
        Some(Self { path, index })
    }

    pub(super) fn batch(&mut self, batch: &TimeRange, findings: &mut Findings) {
        if self.index.hides(batch) {
            let what =
                "the time range index lacks timestamps of this batch, so searches can miss its records";
            findings.push(note(self.path.clone(), what).of(batch.offsets.start));
            self.index.entries.clear();
        }
    }
}

pub(super) fn check_orphans(context: &Context, findings: &mut Findings) {
    let is_orphan = |base: &&Offset| context.segments.binary_search_by_key(*base, |it| it.base).is_err();
    for base in context.time_ranges.iter().filter(is_orphan) {
        let finding = note(context.path(*base, Suffix::TimeRanges), "left over from a deletion");
        findings.push(Finding { remedy: Remedy::FixedAtStartup, ..finding });
    }
}
