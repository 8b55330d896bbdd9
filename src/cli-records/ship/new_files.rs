//! Decides about a file that has no position: it is new, unless it is shown to be a copy of lines that are sent from another.
//!
//! Whatever is in doubt is said, with the file's name.

use std::path::Path;

use super::content::{FileError, Found};
use super::position::{Position, is_current};
use crate::write::decompress::Unsupported;
use crate::write::rotation;

/// A copy that has changed more recently may still be being written.
pub(super) const COPYING_MS: i64 = 5_000;

/// What is known of the family of a file that has no position.
pub(super) struct Surroundings<'a> {
    pub(super) root: &'a Path,
    /// The file that has the name of the FILE, and its stored position.
    pub(super) current: Option<(&'a Found, Option<&'a Position>)>,
    /// The files that have positions, with those as they were stored.
    pub(super) known: Vec<(&'a Found, &'a Position)>,
    /// The positions that have no file.
    pub(super) unused: &'a [&'a Position],
    /// See [`super::records::Value::expired_ns`].
    pub(super) expired_ns: Option<i64>,
    /// Whether any rotated file has no position.
    pub(super) has_new_rotation: bool,
    pub(super) is_first_run: bool,
    pub(super) follows: bool,
    pub(super) now_ms: i64,
}

pub(super) enum Decision {
    Send,
    /// It is sent, although it has the content of the file with this name.
    SendEqual(String),
    /// The first run does not send old rotated files.
    LeaveOut,
    /// Its lines have been sent from another file. With a warning if that is not certain.
    Duplicate(Option<String>),
    /// The same for a compressed file beside its original. It is judged again if it grows.
    Copy(Option<String>),
    /// It gets its position once its original is truncated or deleted.
    Wait(Option<String>),
}

impl Surroundings<'_> {
    /// `as_compression` is what [`super::compressing`] has found about `file`.
    pub(super) fn decide(
        &self,
        file: &Found,
        as_compression: Option<Decision>,
    ) -> Result<Decision, FileError> {
        match as_compression {
            None => self.by_family(file),
            // That is only a reason for a warning.
            Some(equal @ Decision::SendEqual(_)) => match self.by_family(file)? {
                Decision::Send => Ok(equal),
                decision => Ok(decision),
            },
            Some(decision) => Ok(decision),
        }
    }

    fn by_family(&self, file: &Found) -> Result<Decision, FileError> {
        if !file.is_rotated {
            return Ok(Decision::Send);
        }
        // logrotate shreds a file before it deletes that.
        if self.unused.iter().any(|it| it.stamp.is_same_file(file.stamp)) && file.is_random() {
            return Ok(Decision::Wait(None));
        }
        if let Some((current, position)) = self.current
            && self.is_copy(file, current)?
        {
            // A follower sees every `copytruncate` between its two steps, and a run from cron warns only once.
            let is_due = if self.follows {
                file.stamp.idle_ms(self.now_ms) >= COPYING_MS
            } else {
                position.is_none_or(|position| position.stamp.modified_ns <= file.stamp.modified_ns)
            };
            return Ok(Decision::Wait(is_due.then(|| taken_for_copy(file, current))));
        }
        if self.is_first_run && !file.is_named {
            return Ok(Decision::LeaveOut);
        }
        if self.is_sent_before(file)? {
            return Ok(Decision::Duplicate(None));
        }
        if let Some(decision) = self.beside_deleted(file)? {
            return Ok(decision);
        }
        self.duplicate(file)
    }

    /// Decides about a compression that cannot be read, if a follower reads its deleted original to the end.
    fn beside_deleted(&self, file: &Found) -> Result<Option<Decision>, FileError> {
        let deleted: Vec<&Found> =
            self.known.iter().map(|(known, _)| *known).filter(|it| it.is_deleted()).collect();
        if deleted.is_empty() || !file.head()?.is_empty() {
            return Ok(None);
        }
        let Err(FileError::Undecodable(error)) = file.open(1) else { return Ok(None) };
        let Some(unsupported) = Unsupported::of(&error) else { return Ok(None) };
        if deleted
            .iter()
            .any(|it| file.stamp.has_time_of(it.stamp) || rotation::is_set_aside_for(it.name(), file.name()))
        {
            return Ok(Some(Decision::Copy(None)));
        }
        // Otherwise it may be a log that came and went between two looks, which is a loss.
        let is_likely = deleted.iter().any(|it| it.was_deleted_after(file));
        Ok(is_likely.then(|| Decision::Copy(Some(cannot_be_compared(file, unsupported)))))
    }

    /// Whether `copytruncate` may be between its two steps: `file` was copied from `current`, which still has those lines.
    fn is_copy(&self, file: &Found, current: &Found) -> Result<bool, FileError> {
        let head = file.head()?;
        if head.is_empty()
            || !current.head()?.starts_with(head)
            || file.stamp.created_ns < current.stamp.created_ns
        {
            return Ok(false);
        }
        let end = file.end()?;
        let is_as_long = end.sent_bytes == current.stamp.size;
        let has_changed = current.stamp.modified_ns > file.stamp.modified_ns;
        // A finished copy of a file that has not changed since is as long as that, and one that has changed has grown.
        let is_plausible = if is_as_long {
            !has_changed
        } else {
            current.stamp.modified_ns >= file.stamp.modified_ns
                || file.stamp.idle_ms(self.now_ms) < COPYING_MS
        };
        Ok(is_plausible && current.has(&end)?)
    }

    /// Whether all of `file` was sent from a file that is gone: a copy that was made before the last lines were added to
    /// that, or the same file in a compression that cannot be read.
    fn is_sent_before(&self, file: &Found) -> Result<bool, FileError> {
        let head = file.head()?;
        for position in self.unused.iter().filter(|position| !position.is_empty()) {
            let Position { stamp, fingerprint, sent_bytes, .. } = position;
            let is_sent = if head.is_empty() {
                let is_its =
                    file.stamp.has_time_of(*stamp) || rotation::is_set_aside_for(&position.name, file.name());
                is_its && position.unsent_bytes() == 0
            } else {
                // A later file that only begins alike was written after the last line of that one.
                is_current(position, self.root)
                    && fingerprint.begins_like(head)
                    && file.stamp.is_no_later_than(*stamp)
                    && file.tail_at(*sent_bytes)?.is_some_and(|tail| tail.end < *sent_bytes)
            };
            if is_sent {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Whether another file of its family has all of it: after `gunzip --keep`, or as a copy that was made before the last
    /// lines were added.
    fn duplicate(&self, file: &Found) -> Result<Decision, FileError> {
        let mut end = None;
        for (sibling, position) in &self.known {
            let has_its_name = rotation::uncompressed(file.name()) == rotation::uncompressed(sibling.name());
            let is_twin = has_its_name || file.stamp.modified_ns == position.stamp.modified_ns;
            // After `copytruncate`, it may be a file of its own that only began alike.
            let was_there = rotation::is_compressed(sibling.name())
                && file.stamp.created_ns.is_some()
                && file.stamp.is_no_later_than(position.stamp);
            let is_earlier_copy = is_current(position, self.root)
                && (was_there || sibling.stamp.is_same_file(position.stamp))
                && file.stamp.created_ns >= position.stamp.created_ns
                && file.stamp.is_no_later_than(sibling.stamp);
            if !(is_twin || is_earlier_copy) || !position.fingerprint.begins_like(file.head()?) {
                continue;
            }
            let end = match &end {
                Some(end) => end,
                None => end.insert(file.end()?),
            };
            if end.sent_bytes == 0 || !sibling.has(end)? {
                continue;
            }
            if is_twin && end.sent_bytes == position.known_bytes {
                // Two programs can write the same few lines at the same moment.
                let is_certain = has_its_name || !position.is_short() || rotation::is_compressed(file.name());
                let equal = || Decision::SendEqual(sibling.name().to_owned());
                return Ok(if is_certain { Decision::Duplicate(None) } else { equal() });
            }
            if is_earlier_copy && end.sent_bytes < sibling.last_tail()?.end {
                return Ok(Decision::Duplicate(Some(taken_for_copy(file, sibling))));
            }
        }
        Ok(Decision::Send)
    }
}

pub(super) fn taken_for_copy(file: &Found, original: &Found) -> String {
    format!(
        "{} is taken for a copy of {}, which begins with the same lines, and is not sent; if it is no copy, send it with \
         'klamm produce' without '--resume'",
        file.path.display(),
        original.name()
    )
}

/// Names no pipeline that reads the file, because that would double the lines that were sent of its original.
pub(super) fn cannot_be_compared(file: &Found, unsupported: &Unsupported) -> String {
    format!(
        "{}: {}; it cannot be compared with what was sent, and any lines that only it has are not sent; compress with \
         gzip, or only after the next rotation, as logrotate does with 'delaycompress'",
        file.path.display(),
        unsupported.why
    )
}
