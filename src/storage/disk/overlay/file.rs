//! A file of an overlay: a prefix of the host's file, below the ranges that have been written. Nothing is copied from the
//! host's file, so truncating or extending a large segment costs no more than a small one.

use std::collections::BTreeMap;
use std::io::{self, IoSlice, Read as _, Seek as _, SeekFrom, Write as _};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use klamm_types::{Clock as _, SystemClock};
use parking_lot::Mutex;
use tempfile::SpooledTempFile;

use crate::disk::{DiskFile, FileStat, ReadFile};

/// Further bytes go to a temporary file without a name. A recovery may save most of a segment that it cuts.
const MEMORY_BYTES_MAX: usize = 32 << 20;

/// All bytes that were written to any file of an overlay, in the order of the writes.
#[derive(Debug)]
pub(super) struct Written {
    file: Mutex<SpooledTempFile>,
    pub(super) failure: OnceLock<String>,
}

impl Default for Written {
    fn default() -> Self {
        Self { file: Mutex::new(SpooledTempFile::new(MEMORY_BYTES_MAX)), failure: OnceLock::new() }
    }
}

impl Written {
    fn append(&self, pieces: &[IoSlice<'_>]) -> io::Result<Range<u64>> {
        let mut file = self.file.lock();
        let start = file.seek(SeekFrom::End(0))?;
        if let Err(error) = pieces.iter().try_for_each(|piece| file.write_all(piece)) {
            return Err(io::Error::other(self.failure.get_or_init(|| error.to_string()).clone()));
        }
        Ok(start..file.stream_position()?)
    }

    fn read(&self, buffer: &mut [u8], position: u64) -> io::Result<()> {
        let mut file = self.file.lock();
        file.seek(SeekFrom::Start(position))?;
        file.read_exact(buffer)
    }
}

/// What all handles of a file share.
#[derive(Debug)]
pub(super) struct Content {
    pub(super) stat: FileStat,
    pub(super) original: Option<PathBuf>,
    /// How much of the original no truncation has taken.
    original_len: u64,
    /// The ranges of [`Written`] by their position in this file, where they do not overlap.
    extents: BTreeMap<u64, Range<u64>>,
}

impl Content {
    pub(super) fn empty() -> Self {
        let stat = FileStat { len: 0, modified_ms: SystemClock::new().now_ms() };
        Self { stat, original: None, original_len: 0, extents: BTreeMap::new() }
    }

    pub(super) fn of_host(original: PathBuf, stat: FileStat) -> Self {
        Self { stat, original: Some(original), original_len: stat.len, extents: BTreeMap::new() }
    }

    /// The rest of the extent that contains `position`.
    fn extent_from(&self, position: u64) -> Option<Range<u64>> {
        let (start, extent) = self.extents.range(..=position).next_back()?;
        let skipped = position - start;
        (skipped < extent.end - extent.start).then(|| extent.start + skipped..extent.end)
    }

    /// Forgets what was written to `range`.
    fn discard(&mut self, range: Range<u64>) {
        if let Some(after) = self.extent_from(range.end) {
            self.extents.insert(range.end, after);
        }
        if let Some((start, before)) = self.extents.range_mut(..range.start).next_back() {
            before.end = before.end.min(before.start + (range.start - start));
        }
        while let Some((&inside, _)) = self.extents.range(range.clone()).next() {
            self.extents.remove(&inside);
        }
    }
}

#[derive(Debug)]
pub(super) struct OverlayFile {
    pub(super) original: Option<Arc<dyn ReadFile>>,
    pub(super) content: Arc<Mutex<Content>>,
    pub(super) written: Arc<Written>,
}

fn at_most(buffer: &mut [u8], len: u64) -> &mut [u8] {
    let len = len.min(buffer.len() as u64) as usize;
    &mut buffer[..len]
}

impl ReadFile for OverlayFile {
    fn len(&self) -> io::Result<u64> {
        Ok(self.content.lock().stat.len)
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let content = self.content.lock();
        if let Some(extent) = content.extent_from(position) {
            let buffer = at_most(buffer, extent.end - extent.start);
            self.written.read(buffer, extent.start)?;
            return Ok(buffer.len());
        }
        let end = content.extents.range(position..).next().map_or(content.stat.len, |(start, _)| *start);
        let buffer = at_most(buffer, end.saturating_sub(position));
        if let Some(original) = &self.original
            && position < content.original_len
        {
            return original.read_some_at(at_most(buffer, content.original_len - position), position);
        }
        buffer.fill(0);
        Ok(buffer.len())
    }
}

/// Its maps must be copies, because without the directory's lock the original may be truncated at any time.
impl DiskFile for OverlayFile {
    fn write_at(&self, pieces: &mut [IoSlice<'_>], position: u64) -> io::Result<()> {
        let extent = self.written.append(pieces)?;
        if extent.is_empty() {
            return Ok(());
        }
        let end = position + (extent.end - extent.start);
        let mut content = self.content.lock();
        content.discard(position..end);
        content.extents.insert(position, extent);
        content.stat.len = content.stat.len.max(end);
        Ok(())
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let mut content = self.content.lock();
        content.discard(len..u64::MAX);
        content.original_len = content.original_len.min(len);
        content.stat.len = len;
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        Ok(())
    }
}
