//! Writes the bytes that recovery keeps again, so that the next sync puts them on the disk.
//!
//! After a failed sync, Linux keeps the pages in its cache and marks them clean. Overwriting them makes them dirty again. On ext4
//! in some kernels, such as 6.12, their blocks then still count as unwritten, and read as zeros once the cache is gone. There the
//! pages must leave the cache first. That costs a sync, so it is done only after a [recorded](super::failures) failure.

use std::io::{self, IoSlice};

use super::{Disk, DiskFile};

/// The kernel drops only whole pages, and this is the size of the largest.
const BLOCK_BYTES: u64 = 2 << 20;

/// For one file, from lower to higher positions.
#[derive(Debug)]
pub(crate) struct Rewriter {
    /// No sync follows on an overlay, which would have to keep the bytes.
    is_needed: bool,
    drops_pages: bool,
    dropped_to: u64,
}

impl Rewriter {
    pub(crate) fn on(disk: &dyn Disk) -> Self {
        Self { is_needed: !disk.is_overlay(), drops_pages: disk.has_recorded_failure(), dropped_to: 0 }
    }

    /// `bytes` have been read from `position`, and validated.
    pub(crate) fn write(&mut self, file: &dyn DiskFile, bytes: &[u8], position: u64) -> io::Result<()> {
        if !self.is_needed || bytes.is_empty() {
            return Ok(());
        }
        let end = position + bytes.len() as u64;
        if self.drops_pages && end > self.dropped_to {
            self.replace_pages(file, position, end)?;
        }
        file.write_at(&mut [IoSlice::new(bytes)], position)
    }

    /// Like [`Self::write`], for the first `len` bytes of a small file.
    pub(crate) fn write_start(&mut self, file: &dyn DiskFile, len: u64) -> io::Result<()> {
        let mut bytes = vec![0; len as usize];
        if file.read_at(&mut bytes, 0)? < bytes.len() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        self.write(file, &bytes, 0)
    }

    fn replace_pages(&mut self, file: &dyn DiskFile, position: u64, end: u64) -> io::Result<()> {
        if self.dropped_to == 0 {
            // A page that was written to after the failure is dirty, and would stay.
            file.sync()?;
        }
        let start = self.dropped_to.max(position - position % BLOCK_BYTES);
        self.dropped_to = end.next_multiple_of(BLOCK_BYTES);
        let mut held = vec![0; file.len()?.min(self.dropped_to).saturating_sub(start) as usize];
        let filled = file.read_at(&mut held, start)?;
        file.drop_pages(start..self.dropped_to)?;
        file.write_at(&mut [IoSlice::new(&held[..filled])], start)
    }
}
