//! A sliding read buffer over a log file. In a forward scan, each byte is read once.

use std::io;

use bytes::Bytes;
use parking_lot::Mutex;

use crate::disk::ReadFile;

/// The size of the reads that go through a whole log. Clearing a new buffer for each would take a third of their time.
pub const BULK_READ_BYTES: usize = 1 << 20;
const SPARE_BUFFERS_MAX: usize = 8;

static SPARE_BUFFERS: Mutex<Vec<Vec<u8>>> = Mutex::new(Vec::new());

/// A buffer of [`BULK_READ_BYTES`] that has been handed over, and is used again afterward.
struct Reused(Vec<u8>);

impl AsRef<[u8]> for Reused {
    fn as_ref(&self) -> &[u8] {
        &self.0
    }
}

impl Drop for Reused {
    fn drop(&mut self) {
        let mut spare = SPARE_BUFFERS.lock();
        if spare.len() < SPARE_BUFFERS_MAX {
            spare.push(std::mem::take(&mut self.0));
        }
    }
}

/// Never reads at or after `end`.
pub(super) struct Window<'a> {
    file: &'a dyn ReadFile,
    /// The caller's buffer, which saves a lookup the allocation.
    lent: &'a mut [u8],
    /// Replaces `lent` once that is too small.
    owned: Vec<u8>,
    /// The size of a read, unless more bytes are requested at once.
    read_bytes: usize,
    /// The file position and length of the buffered bytes.
    start: u64,
    filled: usize,
    pub(super) end: u64,
    pub(super) waits_for_disk: bool,
}

impl<'a> Window<'a> {
    pub(super) fn new(file: &'a dyn ReadFile, end: u64, lent: &'a mut [u8], read_bytes: usize) -> Self {
        Self { file, lent, owned: Vec::new(), read_bytes, start: 0, filled: 0, end, waits_for_disk: true }
    }

    /// `size` bytes at `position`; fewer only at `end`, or if the file was truncated concurrently.
    #[inline]
    pub(super) fn bytes(&mut self, position: u64, size: usize) -> io::Result<&[u8]> {
        let size = size.min(self.left_from(position));
        if size > 0 && self.buffered_from(position).len() < size {
            self.fill(position, size)?;
        }
        let buffered = self.buffered_from(position);
        Ok(&buffered[..size.min(buffered.len())])
    }

    /// The bytes from `position` on that need no further read.
    #[inline]
    pub(super) fn buffered_from(&self, position: u64) -> &[u8] {
        let buffer = if self.owned.is_empty() { &*self.lent } else { &self.owned };
        let skipped = position.checked_sub(self.start).and_then(|skipped| usize::try_from(skipped).ok());
        skipped.and_then(|skipped| buffer.get(skipped..self.filled)).unwrap_or_default()
    }

    /// Like [`Self::buffered_from`], but reads if there are none. Empty only at the end.
    pub(super) fn next_chunk(&mut self, position: u64) -> io::Result<&[u8]> {
        self.bytes(position, 1)?;
        Ok(self.buffered_from(position))
    }

    /// Hands over `size` buffered bytes at `position`. They are copied only out of a lent buffer.
    pub(super) fn into_bytes(self, position: u64, size: usize) -> Bytes {
        if self.owned.is_empty() {
            return Bytes::copy_from_slice(&self.buffered_from(position)[..size]);
        }
        let skipped = (position - self.start) as usize;
        let is_reused = self.owned.len() == BULK_READ_BYTES;
        let bytes = if is_reused { Bytes::from_owner(Reused(self.owned)) } else { Bytes::from(self.owned) };
        bytes.slice(skipped..skipped + size)
    }

    fn left_from(&self, position: u64) -> usize {
        usize::try_from(self.end.saturating_sub(position)).unwrap_or(usize::MAX)
    }

    fn fill(&mut self, position: u64, size: usize) -> io::Result<()> {
        let length = size.max(self.read_bytes).min(self.left_from(position));
        let kept = self.buffered_from(position).len();
        let kept_from = self.filled - kept;
        if length > self.lent.len().max(self.owned.len()) {
            let is_bulk = (BULK_READ_BYTES / 2..=BULK_READ_BYTES).contains(&length);
            let spare = if is_bulk { SPARE_BUFFERS.lock().pop() } else { None };
            let mut larger = spare.unwrap_or_else(|| vec![0; if is_bulk { BULK_READ_BYTES } else { length }]);
            larger[..kept].copy_from_slice(self.buffered_from(position));
            self.owned = larger;
        } else if self.owned.is_empty() {
            self.lent.copy_within(kept_from..self.filled, 0);
        } else {
            self.owned.copy_within(kept_from..self.filled, 0);
        }
        self.start = position;
        self.filled = kept;
        let buffer = if self.owned.is_empty() { &mut *self.lent } else { &mut self.owned };
        let room = &mut buffer[kept..length];
        let from = position + kept as u64;
        if self.waits_for_disk {
            self.filled += self.file.read_at(room, from)?;
            return Ok(());
        }
        self.filled += self.file.read_cached_at(room, from)?;
        if self.filled < size { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(()) }
    }
}
