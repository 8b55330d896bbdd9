//! Warns of a file that is sent from its beginning although this shipper may have sent its lines before.
//!
//! It may be a copy that nothing proves to be one, an edited file, or a file that returns after its position has expired. The
//! evidence here only causes a warning, so it can be weaker than that of [`super::matching`].

use std::collections::{BTreeMap, HashMap, HashSet};

use klamm_types::plural;

use super::content::{FileError, Found};
use super::matching::is_current;
use super::new_files::Surroundings;
use super::position::Position;
use super::store::Stored;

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
        let cause = if let Some(earlier) = self.original_of(file, start, surroundings.unused)? {
            begins_with(earlier.sent_bytes, &format!("an earlier {}", earlier.name))
        } else if let Some(earlier) = replaced_by(file, start, surroundings) {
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

    /// A position whose content `file` has. `unused` are those of its family that have no file.
    fn original_of(
        &self,
        file: &Found,
        start: &Position,
        unused: &[&'a Position],
    ) -> Result<Option<&'a Position>, FileError> {
        let head = start.fingerprint.head_hash();
        let length = if file.is_compressed()? { u64::MAX } else { start.known_bytes };
        let alike =
            self.by_content.range((head, 0)..=(head, length)).rev().flat_map(|(_, positions)| positions);
        // A few equal lines are common in the files of jobs.
        let alike = alike.take(COMPARED_MAX).filter(|it| !it.is_short() || file.stamp.has_time_of(it.stamp));
        let named = self.by_name.get(file.name()).into_iter().flatten().take(COMPARED_MAX);
        for earlier in unused.iter().rev().take(COMPARED_MAX).chain(alike).chain(named) {
            if earlier.has_sent() && file.has(earlier)? {
                return Ok(Some(earlier));
            }
        }
        Ok(None)
    }
}

/// The position of a file that has gone since the last look, and of which `file` may be an edited version.
fn replaced_by<'a>(file: &Found, start: &Position, surroundings: &Surroundings<'a>) -> Option<&'a Position> {
    let Surroundings { root, current, known, unused, .. } = surroundings;
    let deleted = known.iter().filter(|(file, _)| file.is_deleted()).map(|(_, position)| *position);
    let gone = unused.iter().copied().filter(|it| it.missing_since_ms.is_none()).chain(deleted);
    let is_unrotated = match *current {
        Some((current, Some(position))) => !position.is_empty() || position.stamp == current.stamp,
        _ => !surroundings.has_new_rotation,
    };
    gone.filter(|it| it.has_sent()).find(|earlier| {
        let has_its_name = earlier.name == start.name;
        let begins_alike = earlier.fingerprint.has_first_line_of(&start.fingerprint);
        (has_its_name && is_unrotated)
            || (begins_alike && (has_its_name || is_current(earlier, root)))
            || (file.is_rotated && earlier.fingerprint.head_hash() == start.fingerprint.head_hash())
    })
}

pub(super) fn begins_with(sent_bytes: u64, original: &str) -> String {
    format!("it begins with the {} that were sent of {original}", plural(sent_bytes, "byte"))
}

pub(super) fn warning(file: &Found, cause: &str) -> String {
    format!("{} is sent as a new file, although {cause}; its lines may arrive twice", file.path.display())
}
