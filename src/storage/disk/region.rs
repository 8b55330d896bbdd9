//! A byte range of a log, for a fetch response.

use std::io;
use std::os::unix::fs::FileExt as _;
use std::sync::Arc;

use bytes::Bytes;

use super::{ReadFile, SharedFile, read_page_cache};

/// Stays readable without any lock until it is dropped.
#[derive(Debug, Clone)]
pub enum Region {
    /// A range of a file, for `sendfile`.
    File {
        file: SharedFile,
        position: u64,
        len: usize,
    },
    Bytes(Bytes),
}

/// Fails at the end of the file.
pub fn read_range(file: &(impl ReadFile + ?Sized), position: u64, len: usize) -> io::Result<Vec<u8>> {
    let mut bytes = vec![0; len];
    if file.read_at(&mut bytes, position)? < len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes)
}

impl Region {
    pub const fn empty() -> Self {
        Self::Bytes(Bytes::new())
    }

    pub fn len(&self) -> usize {
        match self {
            Self::File { len, .. } => *len,
            Self::Bytes(bytes) => bytes.len(),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Up to `len` bytes starting at `from`.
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

    /// Extends this region by `next` if they are adjacent in the same file; otherwise returns `false`.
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

    /// Copies the bytes into memory. Fails with `UnexpectedEof` if the file was truncated in the meantime.
    pub fn read(&self) -> io::Result<Bytes> {
        match self {
            Self::File { file, position, len } => {
                let mut bytes = vec![0; *len];
                file.read_exact_at(&mut bytes, *position)?;
                Ok(bytes.into())
            }
            Self::Bytes(bytes) => Ok(bytes.clone()),
        }
    }

    /// Like [`Region::read`], but returns `None` if the read would block on the disk.
    pub fn read_cached(&self) -> Option<io::Result<Bytes>> {
        let Self::File { file, position, len } = self else { return Some(self.read()) };
        let mut bytes = vec![0; *len];
        let Some(count) = read_page_cache(file, &mut bytes, *position) else { return Some(self.read()) };
        (count == *len).then(|| Ok(bytes.into()))
    }
}
