//! The batch scanner. Fetches, recovery, the cleaner and every offline reader find the batches of a segment with it.
//!
//! It reads as little as its caller asks for: headers alone, whole batches, or the search for the next intact batch
//! after invalid bytes. It uses pread, so the file may grow or be truncated meanwhile.

mod batch;
mod resync;
mod window;

use std::ops::Range;
use std::path::Path;
use std::{fmt, io};

pub use batch::ScannedBatch;
use bytes::Bytes;
use klamm_record::{BATCH_HEADER_SIZE, BatchFrame};
use klamm_types::Offset;
pub use window::BULK_READ_BYTES;
use window::Window;

use crate::disk::ReadFile;
use crate::error::StorageError;

/// A lookup scans about one index interval, so this window is rarely filled twice.
pub const LOOKUP_WINDOW: usize = 4_096;
/// For scans of whole segments.
pub const SCAN_WINDOW: usize = 256 * 1_024;
/// A larger batch should be loaded only after [`Scanner::check_crc`], so that a corrupt length cannot cause a huge
/// allocation.
pub const TRUSTED_SIZE_MAX: u64 = 8 << 20;
/// The CRC covers a batch from its attributes on.
const CRC_FROM: u64 = 21;

#[derive(Debug)]
pub enum ScanError {
    Io(io::Error),
    /// There is no complete batch at `position`.
    Broken {
        position: u64,
        why: String,
        /// The file ends inside the batch.
        is_truncated: bool,
    },
}

impl From<io::Error> for ScanError {
    fn from(error: io::Error) -> Self {
        Self::Io(error)
    }
}

impl ScanError {
    /// The bytes at `position` are not what was written.
    pub fn invalid(position: u64, why: impl fmt::Display) -> Self {
        Self::Broken { position, why: why.to_string(), is_truncated: false }
    }

    pub(crate) fn at(self, path: &Path) -> StorageError {
        match self {
            Self::Io(error) => StorageError::io("read", path)(error),
            Self::Broken { position, why, .. } => {
                StorageError::corrupt(path, format!("position {position}: {why}"))
            }
        }
    }
}

/// Never reads at or after its end.
pub struct Scanner<'a> {
    window: Window<'a>,
    position: u64,
}

impl<'a> Scanner<'a> {
    /// Starts at the batch boundary `position`, and reads through `window`. A larger batch gets a buffer of its own.
    pub fn new(file: &'a dyn ReadFile, position: u64, end: u64, window: &'a mut [u8]) -> Self {
        let read_bytes = window.len();
        Self { window: Window::new(file, end, window, read_bytes), position }
    }

    /// Like [`Scanner::new`], but allocates its window, of at most `read_bytes`.
    pub fn reading(file: &'a dyn ReadFile, position: u64, end: u64, read_bytes: usize) -> Self {
        Self { window: Window::new(file, end, &mut [], read_bytes), position }
    }

    /// Makes the scanner fail with `WouldBlock` if a header is not in the page cache.
    pub(crate) fn cached_only(mut self) -> Self {
        self.window.waits_for_disk = false;
        self
    }

    /// The position of the next batch.
    pub fn position(&self) -> u64 {
        self.position
    }

    pub fn end(&self) -> u64 {
        self.window.end
    }

    pub fn jump(&mut self, position: u64) {
        self.position = position;
    }

    /// Returns the batch at the current position and advances past it. Only its header is read.
    #[allow(
        clippy::should_implement_trait,
        reason = "a scan may continue after an error, at another position"
    )]
    pub fn next(&mut self) -> Result<Option<ScannedBatch>, ScanError> {
        let Some(scanned) = self.peek()? else { return Ok(None) };
        self.position = scanned.check_offsets()?.end();
        Ok(Some(scanned))
    }

    /// The batch at the current position, even if its offsets are negative: no checksum covers a base offset, so such
    /// a batch may be intact.
    #[inline]
    pub fn peek(&mut self) -> Result<Option<ScannedBatch>, ScanError> {
        let position = self.position;
        if position >= self.end() {
            return Ok(None);
        }
        let left = self.end() - position;
        ScannedBatch::parse(self.window.bytes(position, BATCH_HEADER_SIZE)?, position, left).map(Some)
    }

    /// Advances past the first batch that ends at or after `offset`, and returns it.
    pub fn seek(&mut self, offset: Offset) -> Result<Option<ScannedBatch>, ScanError> {
        loop {
            match self.next()? {
                Some(scanned) if scanned.last_offset < offset => {}
                found => return Ok(found),
            }
        }
    }

    /// The base offset at the current position, if a batch frame can be parsed there.
    pub fn next_base_offset(&mut self) -> io::Result<Option<Offset>> {
        let bytes = self.window.bytes(self.position, BATCH_HEADER_SIZE)?;
        Ok(BatchFrame::parse(bytes).ok().map(|frame| frame.base_offset))
    }

    /// The bytes of a batch. Fails with `UnexpectedEof` if the file was truncated meanwhile.
    #[inline]
    pub fn bytes(&mut self, scanned: &ScannedBatch) -> io::Result<&[u8]> {
        self.bytes_at(scanned.position..scanned.end())
    }

    /// Like [`Scanner::bytes`], for any range before the end.
    #[inline]
    pub fn bytes_at(&mut self, range: Range<u64>) -> io::Result<&[u8]> {
        let size = (range.end - range.start) as usize;
        let bytes = self.window.bytes(range.start, size)?;
        if bytes.len() < size { Err(io::ErrorKind::UnexpectedEof.into()) } else { Ok(bytes) }
    }

    /// Reads as much of `range` as the file has, for [`Scanner::buffered_from`].
    pub fn buffer(&mut self, range: Range<u64>) -> io::Result<()> {
        self.window.bytes(range.start, (range.end - range.start) as usize).map(drop)
    }

    /// Checks a batch's checksum. A batch above [`TRUSTED_SIZE_MAX`] is read in chunks.
    pub fn check_crc(&mut self, scanned: &ScannedBatch) -> Result<(), ScanError> {
        let ScannedBatch { position, size, header, .. } = *scanned;
        let checked = match header {
            Some(header) if size > TRUSTED_SIZE_MAX => {
                match self.crc_of(position + CRC_FROM..scanned.end()) {
                    Ok(crc) if crc == header.crc => Ok(Ok(())),
                    Ok(_) => Ok(Err(format!("CRC-32C mismatch in a batch of {size} bytes"))),
                    Err(error) => Err(error),
                }
            }
            _ => self.bytes(scanned).map(|bytes| scanned.check_crc(bytes)),
        };
        match checked {
            Ok(checked) => checked.map_err(|why| ScanError::invalid(position, why)),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                let why = "the file was truncated while it was read".to_owned();
                Err(ScanError::Broken { position, why, is_truncated: true })
            }
            Err(error) => Err(error.into()),
        }
    }

    fn crc_of(&mut self, mut range: Range<u64>) -> io::Result<u32> {
        let mut crc = 0;
        while !range.is_empty() {
            let chunk_end = range.end.min(range.start + SCAN_WINDOW as u64);
            crc = klamm_record::crc32c_append(crc, self.bytes_at(range.start..chunk_end)?);
            range.start = chunk_end;
        }
        Ok(crc)
    }

    /// Whether there are only zeros from `position` to the end, as in preallocated space.
    pub fn has_only_zeros_from(&mut self, mut position: u64) -> io::Result<bool> {
        loop {
            let chunk = self.window.next_chunk(position)?;
            if chunk.is_empty() {
                return Ok(true);
            }
            // Without an early exit, the compiler can use vector instructions.
            if chunk.iter().fold(0, |bits, byte| bits | byte) != 0 {
                return Ok(false);
            }
            position += chunk.len() as u64;
        }
    }

    /// The bytes from `position` on that have already been read.
    #[inline]
    pub fn buffered_from(&self, position: u64) -> &[u8] {
        self.window.buffered_from(position)
    }

    /// Hands over a buffered range. With [`Scanner::reading`], nothing is copied.
    pub fn into_bytes(self, range: Range<u64>) -> Bytes {
        self.window.into_bytes(range.start, (range.end - range.start) as usize)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::Ordering;

    use klamm_record::{BatchBuilder, Compression};

    use super::*;
    use crate::disk::{Access, Disk, FileKind, RealDisk};

    fn batch(value_size: usize) -> Vec<u8> {
        let mut builder = BatchBuilder::new(Compression::NONE);
        builder.append(0, None, Some(&vec![7; value_size]), []);
        builder.build().unwrap().to_vec()
    }

    /// Returns the number of bytes that `see` has read.
    fn scan(bytes: &[u8], see: impl FnOnce(&mut Scanner<'_>)) -> u64 {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("0.log");
        std::fs::write(&path, bytes).unwrap();
        let disk = RealDisk::new();
        let file = disk.open(&path, Access::Read).unwrap();
        see(&mut Scanner::new(&*file, 0, bytes.len() as u64, &mut [0; LOOKUP_WINDOW]));
        disk.stats().of(FileKind::Log).bytes_read.load(Ordering::Relaxed)
    }

    #[test]
    fn batches_of_any_size_come_whole_and_each_byte_is_read_once() {
        let batches = [10, 3 * LOOKUP_WINDOW, LOOKUP_WINDOW - 100, 0, 9 * LOOKUP_WINDOW, 1].map(batch);
        let file = batches.concat();
        let read = scan(&file, |scanner| {
            for batch in &batches {
                let scanned = scanner.next().unwrap().unwrap();
                scanner.check_crc(&scanned).unwrap();
                assert_eq!(scanner.bytes(&scanned).unwrap(), batch);
            }
            assert!(scanner.next().unwrap().is_none());
        });
        assert_eq!(read, file.len() as u64);
    }

    #[test]
    fn a_torn_end_is_reported_as_truncated() {
        let whole = batch(100);
        for length in 1..whole.len() {
            scan(&[&whole[..], &whole[..length]].concat(), |scanner| {
                scanner.next().unwrap().unwrap();
                assert!(matches!(scanner.next(), Err(ScanError::Broken { is_truncated: true, .. })));
                assert_eq!(scanner.position(), whole.len() as u64);
            });
        }
    }

    #[test]
    fn zeros_are_not_a_batch() {
        let zeros = vec![0; 3 * LOOKUP_WINDOW];
        scan(&[&batch(1)[..], &zeros].concat(), |scanner| {
            assert!(!scanner.has_only_zeros_from(0).unwrap());
            let end = scanner.next().unwrap().unwrap().end();
            assert!(matches!(scanner.next(), Err(ScanError::Broken { is_truncated: false, .. })));
            assert!(scanner.has_only_zeros_from(end).unwrap());
        });
    }

    #[test]
    fn a_corrupt_length_is_not_allocated() {
        let mut file = batch(2 * TRUSTED_SIZE_MAX as usize);
        file[8..12].copy_from_slice(&(TRUSTED_SIZE_MAX as i32 + 1).to_be_bytes());
        scan(&file, |scanner| {
            let scanned = scanner.next().unwrap().unwrap();
            assert!(matches!(scanner.check_crc(&scanned), Err(ScanError::Broken { position: 0, .. })));
            assert!(scanner.buffered_from(scanned.end() - 1).len() <= SCAN_WINDOW);
            assert!(scanner.buffered_from(0).is_empty());
        });
    }
}
