//! Finds the compressed files that have no position, and whose lines are read from an original that still exists.
//!
//! The original may have any name, and belong to another family. Once it is gone, [`super::matching`] gives its position to the copy.

use std::collections::{HashMap, HashSet};
use std::path::{Path, PathBuf};

use klamm_types::Order as _;

use super::content::{Decoded, FileError, Found};
use super::evidence::is_sought;
use super::matching::Draft;
use super::new_files::{COPYING_MS, Decision, taken_for_copy};
use super::position::Position;
use crate::write::rotation;

#[derive(Default)]
pub(super) struct Compressions {
    /// By the path of the compressed file.
    pub(super) decisions: HashMap<PathBuf, Result<Decision, FileError>>,
    /// The ids of the positions whose file is gone, and whose copy may still be being written.
    pub(super) awaited: HashSet<u64>,
}

/// A file from which a compressed one may have been made.
struct Original<'a> {
    root: &'a Path,
    file: &'a Found,
    position: Option<&'a Position>,
    is_compressed: bool,
}

/// A compressed file that has no position.
struct NewFile<'a> {
    root: &'a Path,
    file: &'a Found,
    /// Whether it may still be being written.
    is_fresh: bool,
    /// Whether the command looks again by itself.
    follows: bool,
    decoded: Option<(Position, Decoded)>,
}

impl Compressions {
    pub(super) fn find(drafts: &[Draft<'_>], follows: bool, now_ms: i64) -> Self {
        let mut found = Self::default();
        let mut originals = None;
        for draft in drafts {
            for candidate in draft.candidates.iter().filter(|it| it.is_free()) {
                let file = &candidate.file;
                // The look reports the error of a file when it decides about that.
                if !file.is_compressed().unwrap_or(false) {
                    continue;
                }
                let is_fresh = file.stamp.idle_ms(now_ms) < COPYING_MS;
                let mut new = NewFile { root: draft.root, file, is_fresh, follows, decoded: None };
                let originals = originals.get_or_insert_with(|| originals_in(drafts));
                if let Some(decision) = new.decide(originals, drafts, &mut found.awaited).transpose() {
                    found.decisions.insert(file.path.clone(), decision);
                }
            }
        }
        found
    }
}

/// Those with temporary names come first, because such a name is the best evidence.
fn originals_in<'a>(drafts: &'a [Draft<'_>]) -> Vec<Original<'a>> {
    let mut originals = Vec::new();
    for draft in drafts {
        for candidate in &draft.candidates {
            let file = &candidate.file;
            let position = candidate.position.as_ref().map(|(position, _)| position);
            // These leave their lines to another file.
            if position.is_some_and(|it| it.is_copy || it.is_beside_copy()) {
                continue;
            }
            let is_compressed = rotation::is_compressed(file.name());
            originals.push(Original { root: draft.root, file, position, is_compressed });
        }
    }
    originals.order_by_key(|it| !rotation::is_set_aside(it.file.name()));
    originals
}

impl NewFile<'_> {
    /// `None` if it is no copy. Adds the positions that it may take later to `awaited`.
    fn decide(
        &mut self,
        originals: &[Original<'_>],
        drafts: &[Draft<'_>],
        awaited: &mut HashSet<u64>,
    ) -> Result<Option<Decision>, FileError> {
        let gone = self.gone_originals(drafts)?;
        awaited.extend(&gone);
        for original in originals {
            if self.resembles(original)?
                && let Some(decision) = self.beside(original)?
            {
                return Ok(Some(decision));
            }
        }
        Ok((!gone.is_empty()).then(|| self.wait_for_end()))
    }

    /// The position at the end of what can be decoded, and how the data ends.
    fn decoded(&mut self) -> Result<&(Position, Decoded), FileError> {
        let decoded = self.decoded.take().map_or_else(|| self.file.decoded_end(), Ok)?;
        Ok(self.decoded.insert(decoded))
    }

    /// The ids of the positions that it may have once it is complete. Their files may have moved to where no argument finds them.
    fn gone_originals(&mut self, drafts: &[Draft<'_>]) -> Result<Vec<u64>, FileError> {
        let mut ids = Vec::new();
        if !self.is_fresh {
            return Ok(ids);
        }
        let head = self.file.head()?;
        for draft in drafts {
            for position in
                draft.unused.iter().filter(|it| is_sought(it) && !rotation::is_compressed(&it.name))
            {
                if (head.is_empty() || position.fingerprint.begins_like(head))
                    && self.decoded()?.1 == Decoded::Truncated
                {
                    ids.push(position.id);
                }
            }
        }
        Ok(ids)
    }

    /// Whether the births and the first bytes allow that it was made from `original`.
    fn resembles(&self, original: &Original<'_>) -> Result<bool, FileError> {
        let (file, head) = (self.file, self.file.head()?);
        // In a copied volume, only the names show which came first.
        let is_earlier = original.file.stamp.created_ns <= file.stamp.created_ns
            || rotation::is_set_aside_for(original.file.name(), file.name());
        let begins_alike = match original.position {
            // An argument that names the copy asks for the lines that the first run has left out.
            Some(position) if position.is_skipped() && file.is_named => false,
            // A compression that has failed may have been repeated.
            Some(position) if original.is_compressed => position.fingerprint.begins_like(head),
            // Of two new files, only one may give way to the other.
            None if original.is_compressed => {
                file.stamp.size < original.file.stamp.size
                    && or_unrelated(original.file.head())?.starts_with(head)
            }
            _ => is_earlier && or_unrelated(original.file.head())?.starts_with(head),
        };
        Ok(begins_alike && file.path != original.file.path)
    }

    /// Whether the names suggest that it belongs to the log of `original`.
    fn is_related(&self, original: &Original<'_>) -> bool {
        let is_derived = |file: &Found, root: &Path| {
            let log = root.file_name().and_then(|it| it.to_str());
            log.is_some_and(|log| rotation::is_derived(file.name(), log))
        };
        // Logs of one name in two directories are those of two programs.
        if original.root.file_name() == self.root.file_name() {
            return original.root == self.root;
        }
        rotation::is_set_aside_for(original.file.name(), self.file.name())
            || is_derived(self.file, original.root)
            || is_derived(original.file, self.root)
    }

    /// Under any name, a fresh file waits for the end of a plain one whose content it has. If both stay, they are two logs.
    fn beside_unrelated(&mut self, original: &Original<'_>) -> Result<Option<Decision>, FileError> {
        if !self.is_fresh || original.file.is_compressed().unwrap_or(true) || self.file.is_flushed()? {
            return Ok(None);
        }
        let (end, decoded) = self.decoded()?.clone();
        let is_copy = match decoded {
            Decoded::Whole => {
                !end.is_short() && or_unrelated(original.file.last_tail())?.end == end.sent_bytes
            }
            Decoded::Truncated => true,
            Decoded::Failed => false,
        };
        let is_copy = is_copy && or_unrelated(original.file.has(&end))?;
        Ok(is_copy.then(|| self.wait_for_end()))
    }

    /// `None` if it is no copy of `original`, which it resembles.
    fn beside(&mut self, original: &Original<'_>) -> Result<Option<Decision>, FileError> {
        if !self.is_related(original) {
            return self.beside_unrelated(original);
        }
        let (end, decoded) = self.decoded()?.clone();
        if decoded == Decoded::Whole {
            return self.whole_beside(original, &end);
        }
        if rotation::is_set_aside_for(original.file.name(), self.file.name()) {
            let is_copy = end.sent_bytes == 0 || or_unrelated(original.file.has(&end))?;
            return Ok(is_copy.then_some(Decision::Copy(None)));
        }
        // A program that writes a compressed log may begin each file alike.
        let is_live = (!self.file.is_rotated && self.root == original.root) || self.file.is_flushed()?;
        if is_live || decoded == Decoded::Failed {
            return Ok(None);
        }
        if end.sent_bytes == 0 {
            return Ok((self.is_fresh && !original.is_compressed).then(|| self.wait_for_end()));
        }
        Ok(or_unrelated(original.file.has(&end))?.then(|| self.copy_of(original)))
    }

    /// Programs write equal files, so a complete file needs more than the content of `original`. `end` is the end of its own.
    fn whole_beside(
        &mut self,
        original: &Original<'_>,
        end: &Position,
    ) -> Result<Option<Decision>, FileError> {
        let name = original.file.name();
        let is_own = self.root == original.root;
        let is_named_for_it = rotation::is_set_aside_for(name, self.file.name());
        // Other rules know copies of the current file, and those that have the time of their original.
        let has_other_rule = (is_own && !original.file.is_rotated) || self.file.stamp.has_kept_time();
        if !is_named_for_it && rotation::is_set_aside(name) {
            return self.beside_unrelated(original);
        }
        if !is_named_for_it && (has_other_rule || original.is_compressed) {
            return Ok(None);
        }
        let is_as_long = end.sent_bytes > 0 && or_unrelated(original.file.last_tail())?.end == end.sent_bytes;
        if !is_as_long || !or_unrelated(original.file.has(end))? {
            return Ok(None);
        }
        let is_distinct = is_own || !end.is_short() || rotation::without_temporary(name).is_some();
        // A new original may as well be the next of two equal logs.
        let is_certain = is_named_for_it || (is_distinct && original.position.is_some());
        Ok(Some(if is_certain { self.copy_of(original) } else { Decision::SendEqual(name.to_owned()) }))
    }

    /// A fresh copy stays free for the position of `original`. An old one gets its own, so that not every look decodes it.
    fn copy_of(&self, original: &Original<'_>) -> Decision {
        if self.is_fresh {
            return Decision::Wait(None);
        }
        let is_in_doubt = !rotation::is_set_aside_for(original.file.name(), self.file.name());
        Decision::Copy(is_in_doubt.then(|| taken_for_copy(self.file, original.file)))
    }

    fn wait_for_end(&self) -> Decision {
        let path = self.file.path.display();
        Decision::Wait(
            (!self.follows).then(|| format!("{path} is still being compressed, and is left to the next run")),
        )
    }
}

/// An original that cannot be read shows nothing, and must not stop the new file.
fn or_unrelated<T: Default>(looked: Result<T, FileError>) -> Result<T, FileError> {
    match looked {
        Err(FileError::Changed) => Err(FileError::Changed),
        looked => Ok(looked.unwrap_or_default()),
    }
}
