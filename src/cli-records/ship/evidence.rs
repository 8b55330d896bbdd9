//! What the names and times of one file say about one position. [`super::matching`] weighs it.

use std::path::Path;

use super::content::{FileError, Found};
use super::position::{Position, is_current};
use crate::write::rotation;

/// Why a file has its position.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Basis {
    Inode,
    InodeOfOtherShipper,
    Time,
    Rotation,
    Name,
    New,
}

/// Without birth times, a reused inode is told apart only by the way in which files of one family get their names.
pub(super) fn is_same_file(file: &Found, position: &Position, is_of_family: bool) -> bool {
    let is_plausible = file.stamp.modified_ns == position.stamp.modified_ns
        || (is_of_family && (file.is_rotated || file.name() == position.name));
    file.stamp.is_same_file(position.stamp) && (file.stamp.created_ns.is_some() || is_plausible)
}

/// Whether `file` had no lines of its own at `position`, and has to be judged again: it may be the growing file of a compression.
pub(super) fn may_have_become_copy(file: &Found, position: &Position) -> bool {
    let is_renamed = position.is_empty() && position.name != file.name();
    let has_no_lines =
        position.is_copy || (position.known_bytes == 0 && rotation::is_compressed(file.name()));
    is_renamed || (has_no_lines && file.stamp.size != position.stamp.size)
}

/// Whether the names and the times allow that `file` was compressed from the plain file of `position` since the last look.
pub(super) fn may_be_compression(file: &Found, position: &Position) -> bool {
    if !rotation::is_compressed(file.name()) || rotation::is_compressed(&position.name) {
        return false;
    }
    if rotation::is_set_aside(&position.name) {
        return rotation::is_set_aside_for(&position.name, file.name());
    }
    // A copy that has kept the time of its original is found by that.
    !file.stamp.has_kept_time() && file.stamp.created_ns >= position.stamp.created_ns
}

/// Whether `file`, if it has `position`, is the compressed form of the one that this was in, whatever their names are.
pub(super) fn is_compression(file: &Found, position: &Position) -> bool {
    // A few lines may well occur twice.
    if position.is_short() || rotation::is_compressed(&position.name) {
        return false;
    }
    let is_later = file.stamp.created_ns >= position.stamp.created_ns
        && file.stamp.modified_ns >= position.stamp.kept_times()[1];
    is_later
        && file.is_compressed().unwrap_or(false)
        && file.head().is_ok_and(|head| position.has_head(head))
        && !is_equal_log(file, position).unwrap_or(true)
}

/// Whether `file` was made of a log that is as long as that of `position`, but was written at another time.
fn is_equal_log(file: &Found, position: &Position) -> Result<bool, FileError> {
    let has_other_time = file.stamp.has_kept_time() && !file.stamp.has_time_of(position.stamp);
    Ok(has_other_time && file.last_tail()?.end == position.known_bytes)
}

/// Whether `file` existed at the look that first missed the file of `position`. An argument may have named it only later.
pub(super) fn was_there_at_loss(file: &Found, position: &Position) -> bool {
    let Some(since_ms) = position.missing_since_ms else { return is_sought(position) };
    position.known_bytes > 0 && file.stamp.has_existed_at((since_ms + 1).saturating_mul(1_000_000))
}

/// Whether the file was there at the last look, and had content.
pub(super) fn is_sought(position: &Position) -> bool {
    position.missing_since_ms.is_none() && position.known_bytes > 0 && !position.is_beside_copy()
}

/// Whether an editor has kept `file` as it was, and has written `current` in its place.
pub(super) fn is_backup_of(file: &Found, current: &Found, position: &Position) -> bool {
    rotation::is_backup(file.name(), current.name())
        && position.name == current.name()
        && (!position.is_short() || current.stamp.size > position.sent_bytes)
        && file.end().and_then(|end| current.has(&end)).unwrap_or(false)
}

/// Whether `file` was made of `deleted`, which was empty at the last look.
pub(super) fn is_unseen_copy(file: &Found, deleted: &Found) -> Result<bool, FileError> {
    let is_later = file.stamp.created_ns >= deleted.stamp.created_ns;
    let is_distinct = |end: Position| end.sent_bytes > 0 && (file.is_rotated || !end.is_short());
    Ok(is_later && common_end(deleted, file)?.is_some_and(is_distinct))
}

/// The end of the shorter of two files, if the other begins with all of it.
pub(super) fn common_end(one: &Found, other: &Found) -> Result<Option<Position>, FileError> {
    for (shorter, longer) in [(one, other), (other, one)] {
        let end = shorter.end()?;
        if longer.has(&end)? {
            return Ok(Some(end));
        }
    }
    Ok(None)
}

/// Why a file that no argument covers may be a copy of the one that `position` was in.
pub(super) fn copy_basis(file: &Found, position: &Position, root: &Path) -> Option<Basis> {
    let name = file.name();
    if name == position.name && !file.stamp.has_time_of(position.stamp) {
        return None;
    }
    // Another program's file may have a name and a few lines like these.
    let is_distinct = rotation::is_compressed(name) || !position.is_short();
    let is_rotation = rotation::uncompressed(name) == position.name
        || (is_current(position, root)
            && (rotation::has_suffix_after(name, &position.name)
                || (is_distinct && rotation::is_rotation_of(name, &position.name))));
    let is_new = file.stamp.modified_ns >= position.stamp.kept_times()[1];
    // Two programs can write at the same moment, but only a copy is older than its inode and ends where the original did.
    let is_copy = || {
        (file.stamp.has_kept_time() || file.stamp.created_ns.is_none())
            && file.last_tail().is_ok_and(|tail| tail.end <= position.known_bytes)
    };
    let has_its_time =
        file.stamp.has_time_of(position.stamp) && (is_rotation || name == position.name || is_copy());
    let by_time = has_its_time.then_some(Basis::Time);
    // No argument asks for it, and it may be older than the last look.
    let is_archive = || !rotation::is_of_other_log(name, &position.name) && is_compression(file, position);
    let is_made_of_it = || (is_rotation && is_new) || is_archive();
    by_time.or_else(|| is_made_of_it().then_some(Basis::Rotation))
}
