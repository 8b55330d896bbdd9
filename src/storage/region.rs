//! A range of a log on its way to a reader. [`Region::read`], a system call, is in `disk`.

use std::sync::Arc;

use bytes::Bytes;

use crate::disk::SharedFile;

/// Bytes of a log that a reader may send or copy, without any lock, for as long as it keeps this.
#[derive(Debug, Clone)]
pub enum Region {
    /// A range of a file, for `sendfile`.
    File {
        /// The open file.
        file: SharedFile,
        /// Where the range begins.
        position: u64,
        /// Its length.
        len: usize,
    },
    /// The bytes themselves.
    Bytes(Bytes),
}

impl Region {
    /// No bytes.
    #[must_use]
    pub const fn empty() -> Self {
        Self::Bytes(Bytes::new())
    }

    /// How many bytes.
    #[must_use]
    pub fn len(&self) -> usize {
        match self {
            Self::File { len, .. } => *len,
            Self::Bytes(bytes) => bytes.len(),
        }
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Up to `len` of its bytes from `from` on.
    #[must_use]
    pub fn part(&self, from: usize, len: usize) -> Self {
        let from = from.min(self.len());
        let len = len.min(self.len() - from);
        match self {
            Self::File { file, position, .. } => {
                Self::File { file: Arc::clone(file), position: position + from as u64, len }
            }
            Self::Bytes(bytes) => Self::Bytes(bytes.slice(from..from + len)),
        }
    }

    /// Takes `next` in where it follows in the same file; `false` where it does not.
    pub fn extend(&mut self, next: &Self) -> bool {
        if let (Self::File { file, position, len }, Self::File { file: same, position: behind, .. }) =
            (self, next)
            && Arc::ptr_eq(file, same)
            && *position + *len as u64 == *behind
        {
            *len += next.len();
            return true;
        }
        false
    }
}
