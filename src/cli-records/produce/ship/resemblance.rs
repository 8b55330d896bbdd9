//! Warns of a new file that begins like one that has been sent, since it may be a copy that nothing proves to be one.

use std::collections::BTreeMap;

use klamm_types::plural;

use super::content::{FileError, Found};
use super::position::Position;

/// Files with one banner all begin alike, so each is compared only with so many of the nearest lengths.
const COMPARED_MAX: usize = 8;

/// The positions of files that have gone since the last look, by the start of their content and their sent bytes.
pub(super) struct Vanished<'a>(BTreeMap<(u64, u64), Vec<&'a Position>>);

impl<'a> Vanished<'a> {
    pub(super) fn new(unused: impl Iterator<Item = &'a Position>) -> Self {
        let mut positions = BTreeMap::<_, Vec<_>>::new();
        for position in unused.filter(|it| it.missing_since_ms.is_none()) {
            positions
                .entry((position.fingerprint.head_hash(), position.sent_bytes))
                .or_default()
                .push(position);
        }
        Self(positions)
    }

    /// The warning for `file`, whose position is `start`. It is also compared with the `related` positions of its family.
    pub(super) fn warning(
        &self,
        file: &Found,
        start: &Position,
        related: &[&Position],
    ) -> Result<Option<String>, FileError> {
        let head = start.fingerprint.head_hash();
        let length = if file.is_compressed()? { u64::MAX } else { start.known_bytes };
        let alike = self.0.range((head, 0)..=(head, length)).rev().flat_map(|(_, positions)| positions);
        // A few equal lines are common in the files of jobs.
        let alike = alike.take(COMPARED_MAX).filter(|it| !it.is_short() || file.stamp.has_time_of(it.stamp));
        for earlier in related.iter().rev().take(COMPARED_MAX).chain(alike).filter(|it| it.has_sent()) {
            if file.has(earlier)? {
                return Ok(Some(warning(file, earlier.sent_bytes, &format!("an earlier {}", earlier.name))));
            }
        }
        Ok(None)
    }
}

pub(super) fn warning(file: &Found, sent_bytes: u64, original: &str) -> String {
    format!(
        "{} is sent as a new file, although it begins with the {} that were sent of {original}; if it is a copy, they \
         arrive twice",
        file.path.display(),
        plural(sent_bytes, "byte")
    )
}
