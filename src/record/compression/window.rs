//! A sliding window over a decompression stream. It keeps its initial size while records are skipped, and grows only
//! with actual output when a whole record is needed.

use super::super::error::{BatchError, RecordErrorKind};
use super::super::varint::{VARLONG_SIZE_MAX, take_varint, take_varlong};
use super::Decompressor;

/// Two of Java's LZ4 blocks, so that a whole block fits next to the unconsumed bytes.
const WINDOW_SIZE: usize = 128 * 1024;
/// A window that grew beyond this shrinks back between batches.
const KEPT_SIZE_MAX: usize = 1024 * 1024;

pub(crate) struct Window<'s> {
    decompressor: Decompressor<'s>,
    buffer: &'s mut Vec<u8>,
    start: usize,
    end: usize,
    /// The stream position of `buffer[0]`.
    passed: u64,
    ended: bool,
}

impl<'s> Window<'s> {
    pub(super) fn new(decompressor: Decompressor<'s>, buffer: &'s mut Vec<u8>) -> Self {
        if buffer.len() > KEPT_SIZE_MAX {
            buffer.truncate(WINDOW_SIZE);
            buffer.shrink_to_fit();
        }
        if buffer.len() < WINDOW_SIZE {
            buffer.resize(WINDOW_SIZE, 0);
        }
        Self { decompressor, buffer, start: 0, end: 0, passed: 0, ended: false }
    }

    /// The decompressed bytes that are not yet consumed.
    #[inline]
    pub(crate) fn available(&self) -> &[u8] {
        &self.buffer[self.start..self.end]
    }

    #[inline]
    pub(crate) fn consume(&mut self, count: usize) {
        debug_assert!(count <= self.end - self.start);
        self.start += count;
    }

    /// The stream position of the first available byte.
    #[inline]
    pub(crate) fn position(&self) -> u64 {
        self.passed + self.start as u64
    }

    /// Decompresses more without growing; `false` at the end of the stream. The window must not be full: use
    /// [`Window::hold`] to get more contiguous bytes.
    pub(crate) fn refill(&mut self) -> Result<bool, BatchError> {
        if self.ended {
            return Ok(false);
        }
        self.slide();
        let end = self.end;
        let count = self.decompressor.fill(&mut self.buffer[end..])?;
        self.end += count;
        self.ended = count == 0;
        Ok(!self.ended)
    }

    /// Makes at least `count` contiguous bytes available, growing as needed; `false` if the stream ends first.
    pub(crate) fn hold(&mut self, count: usize) -> Result<bool, BatchError> {
        while self.end - self.start < count {
            if self.end - self.start == self.buffer.len() {
                let grown = self.buffer.len() * 2;
                self.buffer.resize(grown, 0);
            }
            if !self.refill()? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Reads on if necessary, which also detects trailing bytes after the compressed data.
    pub(crate) fn is_at_end(&mut self) -> Result<bool, BatchError> {
        Ok(self.available().is_empty() && !self.refill()?)
    }

    /// Skips `count` bytes of the stream; `false` if it ends first.
    pub(crate) fn skip(&mut self, mut count: u64) -> Result<bool, BatchError> {
        loop {
            let here = (self.end - self.start) as u64;
            if count <= here {
                self.start += count as usize;
                return Ok(true);
            }
            count -= here;
            self.start = self.end;
            if !self.refill()? {
                return Ok(false);
            }
        }
    }

    #[inline]
    pub(crate) fn varint(&mut self) -> Result<Result<i32, RecordErrorKind>, BatchError> {
        self.take(take_varint)
    }

    #[inline]
    pub(crate) fn varlong(&mut self) -> Result<Result<i64, RecordErrorKind>, BatchError> {
        self.take(take_varlong)
    }

    #[inline]
    fn take<T>(
        &mut self,
        parse: impl Fn(&mut &[u8]) -> Result<T, RecordErrorKind>,
    ) -> Result<Result<T, RecordErrorKind>, BatchError> {
        if self.end - self.start < VARLONG_SIZE_MAX {
            self.hold(VARLONG_SIZE_MAX)?;
        }
        let mut rest = &self.buffer[self.start..self.end];
        let taken = parse(&mut rest);
        self.start = self.end - rest.len();
        Ok(taken)
    }

    /// Moves the unconsumed bytes to the start of the buffer.
    fn slide(&mut self) {
        if self.start == 0 {
            return;
        }
        self.buffer.copy_within(self.start..self.end, 0);
        self.passed += self.start as u64;
        self.end -= self.start;
        self.start = 0;
    }
}
