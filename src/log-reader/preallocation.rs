//! Tells the unused space of a preallocated segment from records that were overwritten with zeros.
//!
//! With `preallocate=true`, Kafka creates each segment at its full size, and trims it when it rolls or shuts down.

use std::path::Path;
use std::sync::Arc;

use klamm_storage::PartitionDir;
use klamm_storage::disk::{Access, Disk, ReadFile};
use klamm_storage::listing::Listing;
use klamm_storage::log_files::{Suffix, parse_file_name};
use klamm_storage::scan::{SCAN_WINDOW, Scanner};
use klamm_types::Offset;

use crate::inspect::OffsetIndexFile;
use crate::{DirectoryReader, State};

/// How far to look beyond the last batch of a segment. A batch farther away would have an index entry, and a
/// preallocated segment ends with a gigabyte of zeros.
pub(crate) const TAIL_SEARCH_BYTES: u64 = 16 << 20;

/// Kafka's minimum for `segment.bytes`.
const SEGMENT_BYTES_MIN: u64 = 1 << 20;

/// Whether the segment `file` at `path` has only zeros from `position` on, and nothing around it shows that the log
/// had reached an offset beyond `next`, where its batches end.
pub fn is_preallocated(
    disk: &Arc<dyn Disk>,
    path: &Path,
    file: &dyn ReadFile,
    position: u64,
    next: Offset,
) -> bool {
    let Ok(length) = file.len() else { return false };
    let mut scanner = Scanner::reading(file, position, length.min(position + TAIL_SEARCH_BYTES), SCAN_WINDOW);
    // The address of a bucket looks like a relative path.
    let absolute = std::path::absolute(path).ok().filter(|it| matches!(disk.stat(it), Ok(Some(_))));
    let path = absolute.unwrap_or_else(|| path.to_owned());
    scanner.has_only_zeros_from(position).unwrap_or(false)
        && is_continued(&**disk, &path, next) != Some(true)
        // Outside a log directory, only the size suggests preallocation.
        && was_active(disk, &path, next).unwrap_or(length >= SEGMENT_BYTES_MIN)
}

/// Whether the files next to a segment show offsets from `next` on; `None` if it does not have its original name.
fn is_continued(disk: &dyn Disk, path: &Path, next: Offset) -> Option<bool> {
    let (base, _) = parse_file_name(path.file_name()?.to_str()?)?;
    let listing = Listing::read(disk, path.parent()?).ok()?;
    let is_followed = listing.files().any(|(other, suffix)| match suffix {
        Suffix::Snapshot => other > next,
        Suffix::TimeRanges => false,
        _ => other > base,
    });
    let index = disk.open(&path.with_extension("index"), Access::Read);
    let index = index.and_then(|file| OffsetIndexFile::read(&*file, base)).ok();
    let indexed = index.and_then(|index| index.entries.last().copied()).filter(|entry| entry.position > 0);
    Some(is_followed || indexed.is_some_and(|entry| entry.offset >= next))
}

/// Whether a broker may have been writing to the segment at `next`; `None` if it is not in a log directory.
fn was_active(disk: &Arc<dyn Disk>, path: &Path, next: Offset) -> Option<bool> {
    let dir = path.parent()?;
    let partition = PartitionDir::parse(dir)?.partition;
    let directory = DirectoryReader::at(Arc::clone(disk), dir.parent()?);
    match directory.state().ok()? {
        State::Copy => None,
        State::Clean => Some(false),
        State::Unclean | State::Running => Some(directory.recovery_point(&partition) <= Some(next)),
    }
}
