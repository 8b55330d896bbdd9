//! Announces each change after which the bytes at a path are no longer those that were written there.

use std::fmt;
use std::io;
use std::path::Path;
use std::sync::Weak;

use super::DirectoryHealth;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// The file or folder is removed, or renamed for that. Nobody will miss its bytes.
    Deletion,
    /// The file gets this length.
    Truncation { len: u64 },
    /// The file or folder gets another name, or another takes its name.
    Other,
}

pub(crate) trait ChangeListener: fmt::Debug + Send + Sync {
    /// An error prevents the change.
    fn before(&self, path: &Path, change: Change) -> io::Result<()>;
}

impl DirectoryHealth {
    /// A directory has one listener.
    pub(crate) fn listen(&self, listener: Weak<dyn ChangeListener>) {
        drop(self.listener.set(listener));
    }

    pub(super) fn announce(&self, path: &Path, change: Change) -> io::Result<()> {
        self.check()?;
        let Some(listener) = self.listener.get().and_then(Weak::upgrade) else { return Ok(()) };
        listener.before(path, change)
    }
}
