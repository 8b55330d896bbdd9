//! The first step of recovery: lists a partition's files, removes temporary ones, and completes interrupted cleaner
//! swaps.

mod swaps;

use std::collections::BTreeSet;
use std::io;
use std::path::Path;

use klamm_record::{BATCH_HEADER_SIZE, BatchHeader, BatchRef};
use klamm_types::Offset;

use self::swaps::{Swaps, complete_swaps};
use crate::checkpoint::{LEADER_EPOCH_FILE, PARTITION_METADATA_FILE};
use crate::copy_space::{Demand, Reserve};
use crate::disk::{Access, Rewriter};
use crate::error::StorageError;
use crate::gaps::has_time_entries;
use crate::guard::is_refusal;
use crate::kept::rename_to_kept;
use crate::log_files::{
    DELETED_SUFFIX, LogLocation, RECOVERY_SNAPSHOT_FILE, SYNCED_MARKERS_FILE, Suffix, UNFINISHED_REPAIR_FILE,
    file_name, gap_checkpoint_name, parse_file_name, parse_gap_checkpoint, parse_swap_name,
};
use crate::mirror_checkpoint::MIRROR_FILE;
use crate::scan::{LOOKUP_WINDOW, SCAN_WINDOW, Scanner};
use crate::segment::Segment;
use crate::source::PartitionFiles;
use crate::unfinished_round::UnfinishedRound;

/// The base offsets of a partition's files, by kind.
#[derive(Default)]
pub(super) struct Files {
    pub(super) logs: BTreeSet<Offset>,
    pub(super) offset_indexes: BTreeSet<Offset>,
    pub(super) time_indexes: BTreeSet<Offset>,
    pub(super) transaction_indexes: BTreeSet<Offset>,
    pub(super) time_ranges: BTreeSet<Offset>,
    pub(super) snapshots: BTreeSet<Offset>,
    /// Indexes whose `.log` is missing.
    pub(super) orphans: BTreeSet<Offset>,
    /// Segments that were being deleted.
    pub(super) deleted: BTreeSet<Offset>,
    /// A last segment that is missing or empty, although its time index has entries or is the only file left.
    pub(super) lost_last: Option<Offset>,
    pub(super) gap_checkpoint: Option<Offset>,
    pub(super) has_metadata: bool,
    pub(super) has_epochs: bool,
    pub(super) has_mirror: bool,
    pub(super) has_recovery_snapshot: bool,
    pub(super) has_synced_markers: bool,
    has_unfinished_repair: bool,
}

/// Lists the directory once, removes temporary files, and completes swaps.
pub(super) fn list_files(location: &LogLocation) -> Result<(Files, Vec<Segment>), StorageError> {
    let dir = &location.dir;
    let mut entries = location.disk.list(dir).map_err(StorageError::io("list", dir))?;
    entries.retain(|entry| !entry.is_dir);
    let round = UnfinishedRound::among(entries.iter().map(|entry| entry.name.as_str()));
    round.discard(&*location.disk, dir).map_err(StorageError::io("remove the cleaner's files in", dir))?;
    let remove = |name: &str| {
        let path = location.named(name);
        match location.disk.remove_file(&path) {
            Err(error) if is_refusal(&error) && name.ends_with(DELETED_SUFFIX) => Ok(()),
            removed => removed.map_err(StorageError::io("remove", &path)),
        }
    };
    let mut swaps = Swaps::new();
    let mut temporary = Vec::new();
    let mut deleted_indexes = BTreeSet::new();
    let mut names = Vec::with_capacity(entries.len());
    let mut files = Files::default();
    for entry in entries.into_iter().filter(|entry| !round.contains(&entry.name)) {
        let name = entry.name;
        if let Some(offset) = parse_gap_checkpoint(&name) {
            // A copy that rsync has updated without --delete also has the earlier ones.
            if let Some(other) = files.gap_checkpoint {
                remove(&gap_checkpoint_name(other.min(offset)))?;
            }
            files.gap_checkpoint = files.gap_checkpoint.max(Some(offset));
        } else if name == RECOVERY_SNAPSHOT_FILE {
            files.has_recovery_snapshot = true;
        } else if name.ends_with(DELETED_SUFFIX) || name.ends_with(".tmp") {
            match name.strip_suffix(DELETED_SUFFIX).and_then(parse_file_name) {
                Some((base, Suffix::Log)) => _ = files.deleted.insert(base),
                Some((base, Suffix::TimeIndex)) => _ = deleted_indexes.insert(base),
                _ => {}
            }
            files.has_synced_markers |= name == SYNCED_MARKERS_FILE;
            temporary.push(name);
        } else if let Some((base, suffix)) = parse_swap_name(&name) {
            swaps.entry(base).or_default().insert(suffix);
        } else {
            names.push(name);
        }
    }
    names.iter().for_each(|name| files.add(name));
    complete_swaps(location, &swaps, &mut files)?;
    // Only now, because a `.log.deleted` shows which indexes a swap has replaced.
    temporary.iter().try_for_each(|name| remove(name))?;
    // A deletion leaves no time index under both names. The cleaner does, and its `.log.deleted` is only an older version.
    files.deleted.retain(|base| !(deleted_indexes.contains(base) && files.time_indexes.contains(base)));
    correct_names(location, &mut files)?;
    // Apache Kafka leaves them behind when it deletes a segment.
    for base in files.time_ranges.difference(&files.logs) {
        remove(&file_name(*base, Suffix::TimeRanges))?;
    }
    let segments = list_segments(location, &files)?;
    files.lost_last = lost_last(location, &files, segments.last());
    for bases in [&mut files.offset_indexes, &mut files.time_indexes, &mut files.transaction_indexes] {
        files.orphans.extend(bases.difference(&files.logs));
        bases.retain(|base| files.logs.contains(base));
    }
    Ok((files, segments))
}

/// Writes the files again that only a log's first flush syncs, because that may have failed.
pub(super) fn rewrite_first_files(location: &LogLocation) -> Result<(), StorageError> {
    for name in [PARTITION_METADATA_FILE, MIRROR_FILE] {
        let path = location.named(name);
        let Some(stat) = location.disk.stat(&path).map_err(StorageError::io("stat", &path))? else {
            continue;
        };
        let file = location.disk.open(&path, Access::Write).map_err(StorageError::io("open", &path))?;
        let written = Rewriter::on(&*location.disk).write_start(&*file, stat.len);
        written.and_then(|()| file.sync()).map_err(StorageError::io("write", &path))?;
    }
    Ok(())
}

/// Removes the indexes of a segment whose `.log` is missing.
pub(crate) fn remove_indexes(location: &LogLocation, base: Offset) -> Result<(), StorageError> {
    for suffix in [Suffix::OffsetIndex, Suffix::TimeIndex, Suffix::TransactionIndex] {
        let path = location.file(base, suffix);
        location.disk.remove_file(&path).map_err(StorageError::io("remove", &path))?;
    }
    Ok(())
}

/// The first segment whose transaction index is unreadable or lost.
pub(super) fn first_without_aborts(
    location: &LogLocation,
    files: &Files,
    segments: &[Segment],
) -> Result<Option<Offset>, StorageError> {
    let unreadable = segments.iter().find(|segment| segment.transactions(location).is_err());
    let lost = first_with_lost_aborts(location, files, segments)?;
    Ok(unreadable.map(|segment| segment.base).into_iter().chain(lost).min())
}

/// The first segment that has an abort marker, and has lost its transaction index together with its offset index.
fn first_with_lost_aborts(
    location: &LogLocation,
    files: &Files,
    segments: &[Segment],
) -> Result<Option<Offset>, StorageError> {
    // The batches that a repair has added may be aborted by a marker in any later segment.
    if files.has_unfinished_repair {
        return Ok(segments.first().map(|first| first.base));
    }
    let is_indexed = |base| files.offset_indexes.contains(base) || files.transaction_indexes.contains(base);
    for segment in segments.iter().filter(|segment| segment.size > 0 && !is_indexed(&segment.base)) {
        let path = location.file(segment.base, Suffix::Log);
        let mut window = vec![0; SCAN_WINDOW];
        let mut scanner = segment.scan(location, 0, &mut window)?;
        while let Some(scanned) = segment.next_valid(location, &mut scanner, segment.base)? {
            let Some(header) = scanned.header.filter(BatchHeader::is_control) else { continue };
            let bytes = scanner.bytes(&scanned).map_err(StorageError::io("read", &path))?;
            if (BatchRef { header, bytes }).is_abort_marker() {
                return Ok(Some(segment.base));
            }
        }
    }
    Ok(None)
}

/// Rebuilds the missing indexes of sealed segments, so that [`first_with_lost_aborts`] does not read those at every start. Their
/// transaction indexes must be complete. A segment that cannot be indexed now is indexed when it is read.
pub(super) fn rebuild_missing_indexes(location: &LogLocation, files: &Files, segments: &[Segment]) {
    let Some((_, sealed)) = segments.split_last() else { return };
    for segment in sealed.iter().filter(|it| it.size > 0 && !files.offset_indexes.contains(&it.base)) {
        // Both indexes take 20 bytes for each interval.
        let index_bytes = segment.size / location.index_interval_bytes.max(BATCH_HEADER_SIZE as u64) * 20;
        if Demand::of(index_bytes, Reserve::Half).check(&*location.disk, &location.dir).is_ok()
            && let Err(error) = segment.peek(|it| it.offset_index(location).map(drop))
        {
            tracing::debug!(%error, "cannot rebuild an index");
        }
    }
}

fn lost_last(location: &LogLocation, files: &Files, active: Option<&Segment>) -> Option<Offset> {
    let base = *files.time_indexes.last().filter(|base| files.logs.last() <= Some(*base))?;
    let is_lost = match active.filter(|active| active.base == base) {
        Some(active) if active.size > 0 => false,
        None if files.logs.is_empty() => true,
        _ => has_time_entries(&PartitionFiles::at(location), base),
    };
    is_lost.then_some(base)
}

/// Undoes manual renames and copies of segments, detected as a `.log` without an index. A renamed segment gets its name
/// back, and a copy is renamed to `.kept`. Under a wrong name, reads would miss records and aborted transactions.
fn correct_names(location: &LogLocation, files: &mut Files) -> Result<(), StorageError> {
    let unindexed: Vec<Offset> = files.logs.difference(&files.offset_indexes).copied().collect();
    for base in unindexed {
        let path = location.file(base, Suffix::Log);
        let Some(first) = first_offset(location, &path).map_err(StorageError::io("read", &path))? else {
            continue;
        };
        // After compaction, a segment's first batch may be above its base offset.
        if first == base || (first > base && !files.offset_indexes.contains(&first)) {
            continue;
        }
        let renamed = if files.logs.contains(&first) {
            rename_to_kept(&*location.disk, &path).map(Option::unwrap_or_default)
        } else {
            files.logs.insert(first);
            let right = location.file(first, Suffix::Log);
            location.disk.rename(&path, &right).map(|()| right)
        };
        let renamed = renamed.map_err(StorageError::io("rename", &path))?;
        files.logs.remove(&base);
        tracing::warn!(
            "{}: its first batch has offset {first}; it is renamed to {}",
            path.display(),
            renamed.display()
        );
    }
    Ok(())
}

/// The base offset of a file's first batch, if that batch is intact.
fn first_offset(location: &LogLocation, path: &Path) -> io::Result<Option<Offset>> {
    let file = location.disk.open(path, Access::Read)?;
    let mut window = [0; LOOKUP_WINDOW];
    let mut scanner = Scanner::new(&*file, 0, file.len()?, &mut window);
    let Some(first) = scanner.next().ok().flatten().filter(|first| first.header.is_some()) else {
        return Ok(None);
    };
    // The CRC does not cover the base offset, so the next batch must confirm it.
    let is_followed = scanner.next_base_offset()?.is_none_or(|next| next == first.last_offset.next());
    let is_intact = first.check_crc(scanner.bytes(&first)?).is_ok();
    Ok((is_followed && is_intact).then_some(first.base_offset))
}

impl Files {
    pub(super) fn of(&mut self, suffix: Suffix) -> &mut BTreeSet<Offset> {
        match suffix {
            Suffix::Log => &mut self.logs,
            Suffix::OffsetIndex => &mut self.offset_indexes,
            Suffix::TimeIndex => &mut self.time_indexes,
            Suffix::TransactionIndex => &mut self.transaction_indexes,
            Suffix::TimeRanges => &mut self.time_ranges,
            Suffix::Snapshot => &mut self.snapshots,
        }
    }

    fn add(&mut self, name: &str) {
        if let Some((base, suffix)) = parse_file_name(name) {
            self.of(suffix).insert(base);
        } else {
            self.has_metadata |= name == PARTITION_METADATA_FILE;
            self.has_epochs |= name == LEADER_EPOCH_FILE;
            self.has_mirror |= name == MIRROR_FILE;
            self.has_unfinished_repair |= name == UNFINISHED_REPAIR_FILE;
        }
    }
}

fn list_segments(location: &LogLocation, files: &Files) -> Result<Vec<Segment>, StorageError> {
    let mut segments = Vec::with_capacity(files.logs.len());
    for &base in &files.logs {
        let path = location.file(base, Suffix::Log);
        let stat = location.disk.stat(&path).map_err(StorageError::io("stat", &path))?;
        let Some(stat) = stat else { continue };
        let is_last = files.logs.last() == Some(&base);
        let segment = Segment::existing(base, stat.len, !is_last, stat.modified_ms);
        let has_transactions = files.transaction_indexes.contains(&base);
        segments.push(if has_transactions { segment } else { segment.without_transactions() });
    }
    Ok(segments)
}
