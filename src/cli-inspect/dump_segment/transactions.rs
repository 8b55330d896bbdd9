//! Selects the files that determine the outcomes of a log's transactions, and scans them ahead of the dump.

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use klamm_log_reader::inspect::{Content, first_intact};
use klamm_log_reader::{PartitionFiles, SegmentSource, TransactionOutcome, TransactionOutcomes};
use klamm_record::BatchHeader;
use klamm_storage::disk::Disk;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_types::Offset;

use crate::dump_segment::lines::Target;

#[derive(Debug, Default)]
pub(super) struct Outcomes {
    /// The logs that were read.
    paths: BTreeSet<PathBuf>,
    known: TransactionOutcomes,
}

impl Outcomes {
    /// Scans `log`, the `later` segments in its directory, and those `following` files that continue it. `is_lost`
    /// judges a gap between two of them.
    pub(super) fn read(
        disk: &Arc<dyn Disk>,
        log: &Target,
        later: impl Iterator<Item = Offset>,
        following: &[Target],
        is_lost: impl FnMut(&Range<Offset>) -> bool,
    ) -> Self {
        let mut outcomes = Self::default();
        outcomes.add(disk, log);
        let mut listed = following.iter().take_while(|next| next.dir() == log.dir());
        for base in later {
            let path = log.path.with_file_name(file_name(base, Suffix::Log));
            // A segment that was found with `log` may be open already, or have the name `.swap`.
            let found =
                if log.folder.is_some() { listed.find(|next| next.segment() == Some(base)) } else { None };
            outcomes.add(disk, found.unwrap_or(&Target::new(path, Content::Log(base), None)));
        }
        for next in following.iter().filter(|next| next.content.holds_batches()) {
            if outcomes.paths.contains(&next.path) {
                continue;
            }
            if !outcomes.is_continued_by(&**disk, log, next) {
                break;
            }
            outcomes.add(disk, next);
        }
        outcomes.known.finish(is_lost);
        outcomes
    }

    /// Whether `log` was scanned.
    pub(super) fn covers(&self, log: &Target) -> bool {
        self.paths.contains(&log.path)
    }

    pub(super) fn of(&self, header: &BatchHeader) -> TransactionOutcome {
        self.known.of(header)
    }

    /// Renamed files may belong to different partitions, whose markers are unrelated.
    fn is_continued_by(&self, disk: &dyn Disk, log: &Target, next: &Target) -> bool {
        let has_base = |target: &Target| {
            target.path.file_name().and_then(|name| Content::of_renamed(name.to_str()?)).is_some()
        };
        let first = next.open(disk).and_then(|file| first_intact(&*file, u64::MAX)).ok().flatten();
        let are_siblings = log.dir() == next.dir() && has_base(log) && has_base(next);
        first == self.known.end() || (are_siblings && (first > self.known.end() || first.is_none()))
    }

    fn add(&mut self, disk: &Arc<dyn Disk>, log: &Target) {
        self.paths.insert(log.path.clone());
        let files = PartitionFiles::new(Arc::clone(disk), &log.dir().join("."));
        self.known.add(log.open(&**disk), log.segment().map(|base| (&files as &dyn SegmentSource, base)));
    }
}
