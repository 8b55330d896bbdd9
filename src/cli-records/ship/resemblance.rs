//! Warns of a file that is sent although this shipper may have sent its lines before.
//!
//! It may be a copy that nothing proves to be one, an edited file, or a file that returns after its position has expired. The
//! evidence here only causes a warning, so it can be weaker than that of [`super::matching`].

use std::collections::{BTreeMap, HashMap, HashSet};

use klamm_types::plural;

use super::content::{FileError, Found};
use super::new_files::Surroundings;
use super::position::{Position, is_current};
use super::store::Stored;
use crate::write::rotation;

/// Files with one banner all begin alike, so each is compared only with so many of the nearest lengths.
const COMPARED_MAX: usize = 8;

/// The positions of which this shipper has sent lines, also with other arguments.
#[derive(Default)]
pub(super) struct SentFiles<'a> {
    /// By the start of their content and their sent bytes.
    by_content: BTreeMap<(u64, u64), Vec<&'a Position>>,
    /// Only those that have no file.
    by_name: HashMap<&'a str, Vec<&'a Position>>,
}

impl<'a> SentFiles<'a> {
    /// `matched` has the ids of the positions that have a file.
    pub(super) fn new(stored: &'a Stored, matched: &HashSet<u64>) -> Self {
        let mut sent = Self::default();
        for position in
            stored.families.values().flat_map(|it| it.positions.values()).filter(|it| it.has_sent())
        {
            let key = (position.fingerprint.head_hash(), position.sent_bytes);
            sent.by_content.entry(key).or_default().push(position);
            if !matched.contains(&position.id) {
                sent.by_name.entry(&position.name).or_default().push(position);
            }
        }
        sent
    }

    /// The warning for `file`, whose position is `start`.
    pub(super) fn warning(
        &self,
        file: &Found,
        start: &Position,
        surroundings: &Surroundings<'_>,
    ) -> Result<Option<String>, FileError> {
        if start.known_bytes == 0 {
            return Ok(None);
        }
        let cause = if let Some(earlier) = self.original_of(file, start, surroundings)? {
            begins_with(earlier.sent_bytes, &format!("an earlier {}", earlier.name))
        } else if let Some(earlier) = edited_from(file, start, surroundings)? {
            format!(
                "it may be an edited {}, of which {} were sent",
                earlier.name,
                plural(earlier.sent_bytes, "byte")
            )
        } else if surroundings.expired_ns.is_some_and(|expired_ns| file.stamp.has_existed_at(expired_ns)) {
            "it is as old as files that were sent, and whose positions expired while they were absent"
                .to_owned()
        } else {
            return Ok(None);
        };
        Ok(Some(warning(file, &cause)))
    }

    /// A position whose content `file` has.
    fn original_of(
        &self,
        file: &Found,
        start: &Position,
        surroundings: &Surroundings<'a>,
    ) -> Result<Option<&'a Position>, FileError> {
        let head = start.fingerprint.head_hash();
        let length = if file.is_compressed()? { u64::MAX } else { start.known_bytes };
        let alike =
            self.by_content.range((head, 0)..=(head, length)).rev().flat_map(|(_, positions)| positions);
        // A few equal lines are common in the files of jobs.
        let alike = alike.take(COMPARED_MAX).filter(|it| !it.is_short() || file.stamp.has_time_of(it.stamp));
        let named = self.by_name.get(file.name()).into_iter().flatten().take(COMPARED_MAX);
        // A new current file often begins with the banner that was all of a rotated one.
        let unused = surroundings.unused.iter().rev().take(COMPARED_MAX);
        let unused =
            unused.filter(|it| !it.is_short() || file.is_rotated || is_current(it, surroundings.root));
        for earlier in unused.chain(alike).chain(named) {
            if earlier.has_sent() && file.has(earlier)? && !goes_on_differently(earlier, file, surroundings)?
            {
                return Ok(Some(earlier));
            }
        }
        Ok(None)
    }
}

/// Whether the file that has the position `earlier` has later lines that `file` lacks. The two then only share a banner.
fn goes_on_differently(
    earlier: &Position,
    file: &Found,
    surroundings: &Surroundings<'_>,
) -> Result<bool, FileError> {
    match surroundings.known.iter().find(|(_, position)| position.id == earlier.id) {
        // An error of that file must not stop this one.
        Some((own, _)) if own.is_rotated && !file.is_rotated => {
            own.end().map_or(Ok(false), |end| Ok(!file.has(&end)?))
        }
        _ => Ok(false),
    }
}

/// The position of a file of which `file` may be an edited version.
fn edited_from<'a>(
    file: &Found,
    start: &Position,
    surroundings: &Surroundings<'a>,
) -> Result<Option<&'a Position>, FileError> {
    let Surroundings { root, known, unused, .. } = surroundings;
    let deleted = known.iter().filter(|(file, _)| file.is_deleted()).map(|(_, position)| *position);
    let gone = unused.iter().copied().filter(|it| it.missing_since_ms.is_none()).chain(deleted);
    let gone: Vec<&Position> = gone.filter(|it| it.has_sent()).collect();
    let moved = known.iter().find(|(file, it)| file.is_rotated && is_current(it, root) && it.has_sent());
    let backed_up = moved.filter(|(moved, position)| may_be_backup(moved, position, start));
    let by_name = || gone.iter().copied().find(|earlier| takes_place_of(earlier, file, start, surroundings));
    if let Some(earlier) = backed_up.map(|(_, position)| *position).or_else(by_name) {
        return Ok(Some(earlier));
    }
    // Each search reads the file, so only two positions are sought. No editor counts or compresses its backups.
    let moved = moved.filter(|(moved, position)| {
        !rotation::is_counted(moved.name(), &position.name) && !rotation::is_compressed(moved.name())
    });
    for earlier in gone.last().into_iter().chain(moved.map(|(_, position)| position)) {
        if !earlier.is_short()
            && earlier.stamp.modified_ns <= file.stamp.modified_ns
            && !file.has(earlier)?
            && file.has_tail_of(earlier)?
        {
            return Ok(Some(earlier));
        }
    }
    Ok(None)
}

/// Whether an editor may have given the current file the name of `moved`, and written the file that has the position `start`.
fn may_be_backup(moved: &Found, position: &Position, start: &Position) -> bool {
    let is_numbered =
        rotation::originals(moved.name()).contains(&position.name) && !moved.name().ends_with(".old");
    rotation::is_backup(moved.name(), &position.name)
        || (!is_numbered && position.fingerprint.has_first_line_of(&start.fingerprint))
}

/// Whether the name and the beginning of `file` suggest that it has replaced the file of `earlier`, which has gone.
fn takes_place_of(
    earlier: &Position,
    file: &Found,
    start: &Position,
    surroundings: &Surroundings<'_>,
) -> bool {
    let is_unrotated = match surroundings.current {
        Some((current, Some(position))) => !position.is_empty() || position.stamp == current.stamp,
        _ => !surroundings.has_new_rotation,
    };
    let has_its_name = earlier.name == start.name;
    let is_its_compression = !has_its_name && rotation::uncompressed(&start.name) == earlier.name;
    let begins_alike = earlier.fingerprint.has_first_line_of(&start.fingerprint);
    (has_its_name && is_unrotated)
        || is_its_compression
        || (begins_alike && (has_its_name || is_current(earlier, surroundings.root)))
        || (file.is_rotated && earlier.fingerprint.head_hash() == start.fingerprint.head_hash())
}

/// The warning for a `file` that continues at `taken`, but may be the file that had its name and was sent further.
pub(super) fn warning_of_continued(
    file: &Found,
    taken: &Position,
    unused: &[&Position],
) -> Result<Option<String>, FileError> {
    for earlier in unused.iter().filter(|it| it.name == file.name() && it.sent_bytes > taken.sent_bytes) {
        if file.has(earlier)? {
            return Ok(Some(format!(
                "{} continues after the sent lines of {}, although {}; its lines may arrive twice",
                file.path.display(),
                taken.name,
                begins_with(earlier.sent_bytes, &format!("an earlier {}", earlier.name))
            )));
        }
    }
    Ok(None)
}

pub(super) fn begins_with(sent_bytes: u64, original: &str) -> String {
    format!("it begins with the {} that were sent of {original}", plural(sent_bytes, "byte"))
}

pub(super) fn warning(file: &Found, cause: &str) -> String {
    format!("{} is sent as a new file, although {cause}; its lines may arrive twice", file.path.display())
}
