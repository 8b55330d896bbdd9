//! Reads the batches of a file sequentially, in any message format, each one fully in memory.

use std::io;
use std::path::Path;
use std::sync::Arc;

use klamm_record::{BatchError, BatchFrame, BatchRef, FRAME_SIZE, LOG_OVERHEAD, LegacyMessage, MAGIC};
use klamm_types::Offset;
use thiserror::Error;

use super::super::disk::{Access, Disk, DiskFile};

/// The size of one read. A larger batch is read whole.
const WINDOW_SIZE: usize = 1024 * 1024;
/// The smallest valid length field: that of an empty magic 0 message.
const LENGTH_MIN: i32 = 14;

/// Why a scan ended before the file did.
#[derive(Debug, Error)]
pub enum ScanFault {
    #[error(transparent)]
    Io(#[from] io::Error),
    /// The length field is too small to locate the next batch.
    #[error("position {position}: no batch begins here: its length is {length}, below {LENGTH_MIN}")]
    Lost { position: u64, length: i32 },
}

/// One entry of a log: the bytes that its length field spans.
#[derive(Debug, Clone, Copy)]
pub struct RawBatch<'a> {
    pub position: u64,
    pub bytes: &'a [u8],
}

impl<'a> RawBatch<'a> {
    /// Parses base offset, length and magic. Fails for an unknown magic, or a length too small for it.
    pub fn frame(&self) -> Result<BatchFrame, BatchError> {
        BatchFrame::parse(self.bytes)
    }

    /// Fails unless the magic is 2.
    pub fn batch(&self) -> Result<BatchRef<'a>, BatchError> {
        BatchRef::first(self.bytes)
    }

    /// Whether its checksum matches, whatever the magic.
    #[must_use]
    pub fn is_intact(&self) -> bool {
        match self.batch() {
            Ok(batch) => batch.check_crc().is_ok(),
            Err(_) => LegacyMessage::first(self.bytes).is_ok_and(|message| message.is_valid()),
        }
    }

    /// Offset of the last record, whatever the magic.
    pub fn last_offset(&self) -> Result<Offset, BatchError> {
        let frame = self.frame()?;
        match frame.magic {
            MAGIC => Ok(self.batch()?.header.last_offset()),
            _ => Ok(frame.base_offset),
        }
    }
}

#[derive(Debug)]
pub struct BatchScan {
    file: Arc<dyn DiskFile>,
    position: u64,
    end: u64,
    window: Vec<u8>,
    window_at: u64,
    filled: usize,
}

impl BatchScan {
    /// Scans `path` from `from`, which must be a batch boundary, within the first `bytes_max` bytes. Bytes appended
    /// after this call are not seen.
    pub fn open(disk: &dyn Disk, path: &Path, from: u64, bytes_max: u64) -> io::Result<Self> {
        let file = disk.open(path, Access::Read)?;
        let end = file.len()?.min(bytes_max);
        Ok(Self::of(file, from, end))
    }

    pub(super) fn of(file: Arc<dyn DiskFile>, from: u64, end: u64) -> Self {
        Self { file, position: from.min(end), end, window: Vec::new(), window_at: 0, filled: 0 }
    }

    /// Continues from `position` to `end`, even if the scan had ended.
    pub(super) fn restart(&mut self, position: u64, end: u64) {
        (self.position, self.end) = (position.min(end), end);
    }

    /// Continues at `position`, which must be a batch boundary. Buffered bytes are reused.
    pub fn seek(&mut self, position: u64) {
        self.position = position.min(self.end);
    }

    /// The position after the last complete batch read.
    #[must_use]
    pub fn position(&self) -> u64 {
        self.position
    }

    /// The bytes after [`BatchScan::position`]. At the end of a scan, these are an incomplete batch.
    #[must_use]
    pub fn bytes_left(&self) -> u64 {
        self.end - self.position
    }

    /// The next complete entry, or `None`. Only its length is validated.
    #[allow(clippy::should_implement_trait, reason = "each batch borrows the scan")]
    pub fn next(&mut self) -> Result<Option<RawBatch<'_>>, ScanFault> {
        let position = self.position;
        let left = self.end - position;
        if left <= FRAME_SIZE as u64 {
            return Ok(None);
        }
        if !self.hold(position, FRAME_SIZE)? {
            return Ok(None);
        }
        let [.., a, b, c, d] = self.held(position, LOG_OVERHEAD) else { return Ok(None) };
        let length = i32::from_be_bytes([*a, *b, *c, *d]);
        if length < LENGTH_MIN {
            self.end = position;
            return Err(ScanFault::Lost { position, length });
        }
        let size = LOG_OVERHEAD + length as usize;
        if size as u64 > left {
            return Ok(None);
        }
        if !self.hold(position, size)? {
            // The file was truncated concurrently.
            self.end = position;
            return Ok(None);
        }
        self.position = position + size as u64;
        Ok(Some(RawBatch { position, bytes: self.held(position, size) }))
    }

    /// Loads `size` bytes at `position` into the window. Returns `false` if the file was truncated concurrently.
    fn hold(&mut self, position: u64, size: usize) -> io::Result<bool> {
        let is_held =
            position >= self.window_at && position - self.window_at + size as u64 <= self.filled as u64;
        if !is_held {
            let wanted =
                WINDOW_SIZE.max(size).min(usize::try_from(self.end - position).unwrap_or(usize::MAX));
            if self.window.len() < wanted {
                self.window.resize(wanted, 0);
            }
            self.filled = self.file.read_at(&mut self.window[..wanted], position)?;
            self.window_at = position;
        }
        Ok(position - self.window_at + size as u64 <= self.filled as u64)
    }

    /// The range must be in the window.
    fn held(&self, position: u64, size: usize) -> &[u8] {
        let at = (position - self.window_at) as usize;
        &self.window[at..at + size]
    }
}

/// Whether the segment file starts with a message of format 0 or 1.
pub fn begins_in_old_format(disk: &dyn Disk, path: &Path) -> io::Result<bool> {
    let mut frame = [0; FRAME_SIZE];
    let read = disk.open(path, Access::Read)?.read_at(&mut frame, 0)?;
    Ok(BatchFrame::parse(&frame[..read]).is_ok_and(|frame| frame.magic != MAGIC))
}

#[cfg(test)]
mod tests {
    use klamm_record::{BatchBuilder, Compression};

    use super::super::super::disk::RealDisk;
    use super::*;

    fn batch(value_size: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::NONE);
        builder.append(0, None, Some(&vec![7; value_size]), []);
        builder.build().unwrap().to_vec()
    }

    fn scan(bytes: &[u8], see: impl FnOnce(&mut BatchScan)) {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("0.log");
        RealDisk::new()
            .open(&path, Access::Create)
            .unwrap()
            .write_at(&mut [io::IoSlice::new(bytes)], 0)
            .unwrap();
        see(&mut BatchScan::open(&*RealDisk::new(), &path, 0, u64::MAX).unwrap());
    }

    fn sizes(scan: &mut BatchScan) -> Vec<usize> {
        let mut sizes = Vec::new();
        while let Some(raw) = scan.next().unwrap() {
            raw.batch().unwrap().check_crc().unwrap();
            sizes.push(raw.bytes.len());
        }
        sizes
    }

    #[test]
    fn batches_larger_than_the_window_come_whole() {
        let batches = [batch(10), batch(3 * WINDOW_SIZE), batch(WINDOW_SIZE - 100), batch(0)];
        scan(&batches.concat(), |scan| {
            assert_eq!(sizes(scan), batches.each_ref().map(Vec::len));
            assert_eq!(scan.bytes_left(), 0);
            scan.seek(batches[0].len() as u64);
            assert_eq!(sizes(scan).len(), 3);
        });
    }

    #[test]
    fn a_torn_end_is_left_and_counted() {
        let whole = batch(100);
        for cut in 1..whole.len() {
            scan(&[&whole[..], &whole[..cut]].concat(), |scan| {
                assert_eq!(sizes(scan).len(), 1);
                assert_eq!((scan.position(), scan.bytes_left()), (whole.len() as u64, cut as u64));
            });
        }
    }

    #[test]
    fn zeros_are_not_a_batch() {
        scan(&[0; 100], |scan| {
            assert!(matches!(scan.next(), Err(ScanFault::Lost { position: 0, length: 0 })));
            assert!(matches!(scan.next(), Ok(None)), "the scan is over");
        });
    }

    #[test]
    fn limits_a_length_beyond_the_file_allocates_nothing() {
        let mut lying = batch(10);
        lying[8..12].copy_from_slice(&i32::MAX.to_be_bytes());
        scan(&lying, |scan| {
            assert!(matches!(scan.next(), Ok(None)));
            assert!(scan.window.len() <= WINDOW_SIZE);
        });
    }
}
