//! Keeps removed records from returning: the entries of a segment are void on the disk before its name leads to other bytes.
//!
//! The guarded disk announces every truncation, rename, removal and replacement, so no caller can forget this. An entry never
//! creates a file. So for a segment that is only deleted, the void can wait for the next commit, until the name is used again, or
//! until the renamed folder goes, which has shown that the segment is not lost.

use std::io;
use std::path::Path;

use klamm_types::{Offset, TopicPartition};
use klamm_workers::SyncException;

use super::entry::{Entry, SegmentName};
use super::writer::Journal;
use crate::disk::Access;
use crate::guard::{Change, ChangeListener};
use crate::log_files::{Suffix, parse_file_name};
use crate::{DirKind, PartitionDir};

impl ChangeListener for Journal {
    fn before(&self, path: &Path, change: Change) -> io::Result<()> {
        if change == Change::Deletion && is_deleted_folder(path) && self.has_staged_void() {
            let _exception = SyncException::Journal.allow();
            return self.commit().map_err(io::Error::other);
        }
        let affected = self.segments_at(path, change);
        if affected.is_empty() {
            return Ok(());
        }
        let _exception = SyncException::Journal.allow();
        let mut last_commit = 0;
        for segment in affected {
            if change != Change::Deletion && self.is_unsynced(&segment) {
                // Some of its batches may stay, and no entry will bring those back.
                self.disk.open(&segment.path_in(&self.directory), Access::Read)?.sync()?;
            }
            last_commit = last_commit.max(self.stage_void(segment));
        }
        if change != Change::Deletion && self.state.lock().next_durable <= last_commit {
            self.commit().map_err(io::Error::other)?;
        }
        Ok(())
    }
}

fn is_deleted_folder(path: &Path) -> bool {
    PartitionDir::parse(path).is_some_and(|folder| folder.kind == DirKind::Deleted)
}

impl Journal {
    /// The segments with entries that a change of this file or folder concerns.
    fn segments_at(&self, path: &Path, change: Change) -> Vec<SegmentName> {
        let Some((partition, base)) = self.parse(path) else { return Vec::new() };
        let mut state = self.state.lock();
        let mut affected = Vec::new();
        for (segment, journaled) in state.segments_of(&partition) {
            let keeps_entries = matches!(change, Change::Truncation { len } if len >= journaled.end_position);
            if base.is_none_or(|base| base == segment.base) && !keeps_entries {
                affected.push(segment.clone());
            }
        }
        affected
    }

    /// The partition of a folder, and the base offset too for one of its segments.
    fn parse(&self, path: &Path) -> Option<(TopicPartition, Option<Offset>)> {
        let mut names = path.strip_prefix(&self.directory).ok()?.iter();
        let partition = TopicPartition::from_dir_name(names.next()?.to_str()?)?;
        let Some(name) = names.next() else { return Some((partition, None)) };
        match parse_file_name(name.to_str()?)? {
            (base, Suffix::Log) => Some((partition, Some(base))),
            _ => None,
        }
    }

    fn has_staged_void(&self) -> bool {
        let state = self.state.lock();
        state.segments.values().any(|journaled| journaled.voided_in >= Some(state.next_durable))
    }

    fn is_unsynced(&self, segment: &SegmentName) -> bool {
        self.state.lock().segments.get(segment).is_some_and(|it| it.is_unsynced_below(it.end()))
    }

    /// Returns the number of the commit that has the void.
    fn stage_void(&self, segment: SegmentName) -> u64 {
        let state = &mut *self.state.lock();
        // Otherwise its file has been retired meanwhile.
        let Some(journaled) = state.segments.get_mut(&segment) else { return 0 };
        *journaled.voided_in.get_or_insert_with(|| {
            Entry::Void { segment }.put(&mut state.staged);
            state.next_commit
        })
    }
}
