//! Iterates over a possibly corrupt file of batches. After invalid bytes it searches for the next intact batch, as
//! `verify` does.

use std::fmt;
use std::io;

use klamm_record::{BatchError, BatchFrame, BatchRef, FRAME_SIZE, LOG_OVERHEAD, MAGIC};
use klamm_storage::disk::ReadFile;
use klamm_storage::scan::{SCAN_WINDOW, ScanError, Scanner};
use klamm_types::Offset;

/// The smallest valid length field: that of an empty magic 0 message.
const LENGTH_MIN: i32 = 14;

/// One entry of a log: the bytes that its length field spans.
#[derive(Debug, Clone, Copy)]
pub struct RawBatch<'a> {
    pub position: u64,
    pub bytes: &'a [u8],
    /// The base offset of the entry after it in the file, if there is one.
    pub next_base_offset: Option<Offset>,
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
pub enum Step<'a> {
    /// A batch, or the bytes that a corrupt batch's length field spans.
    Entry {
        raw: RawBatch<'a>,
        /// Its checksum matches.
        is_intact: bool,
    },
    Unreadable(Unreadable),
}

impl Step<'_> {
    /// Its positions in the file.
    pub fn bytes(&self) -> std::ops::Range<u64> {
        match self {
            Self::Entry { raw, .. } => raw.position..raw.position + raw.bytes.len() as u64,
            Self::Unreadable(bytes) => bytes.position..bytes.position + bytes.count,
        }
    }
}

/// Bytes that are not a batch.
#[derive(Debug, Clone, Copy)]
pub struct Unreadable {
    pub position: u64,
    pub count: u64,
    /// They extend to the end of the file; otherwise an intact batch follows.
    pub is_tail: bool,
    /// The offset after the last intact batch before them, or the base offset that the walk was given.
    pub next_offset: Option<Offset>,
    /// The length field, if it is too small for a batch.
    bad_length: Option<i32>,
}

impl Unreadable {
    /// Whether the file ends inside a batch.
    pub fn is_torn(&self) -> bool {
        self.is_tail && self.bad_length.is_none()
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { position, count, is_tail, bad_length, .. } = *self;
        match bad_length {
            Some(length) => write!(
                f,
                "position {position}: no batch begins here: its length is {length}, below {LENGTH_MIN}; {count} bytes \
                 are skipped"
            )?,
            None => write!(f, "position {position}: {count} bytes are not a complete batch")?,
        }
        if is_tail {
            Ok(())
        } else {
            write!(f, "; the next intact batch is at position {}", position + count)
        }
    }
}

pub struct LogWalk<'a> {
    scanner: Scanner<'a>,
    /// The file continues after `end`, so a batch that crosses `end` is not damage.
    is_limited: bool,
    /// The offset range for a batch after damage. Without it, a batch embedded in a record's value would be accepted.
    expected: Option<Offset>,
    limit: Option<Offset>,
    /// The position that the last search found, or `end`.
    intact_at: u64,
}

impl<'a> LogWalk<'a> {
    /// Iterates over the first `bytes_max` bytes of `file`, starting at the batch boundary `from`. Bytes appended after
    /// this call are not seen.
    pub fn new(file: &'a dyn ReadFile, from: u64, bytes_max: u64) -> io::Result<Self> {
        let length = file.len()?;
        let end = length.min(bytes_max);
        let scanner = Scanner::reading(file, from, end, SCAN_WINDOW);
        Ok(Self { scanner, is_limited: end < length, expected: None, limit: None, intact_at: 0 })
    }

    /// Restricts the search after damage to offsets from `base` and below `limit`.
    #[must_use]
    pub fn within(self, base: Offset, limit: Option<Offset>) -> Self {
        Self { expected: Some(base), limit, ..self }
    }

    #[allow(clippy::should_implement_trait, reason = "each batch borrows the walk")]
    pub fn next(&mut self) -> io::Result<Option<Step<'_>>> {
        let position = self.scanner.position();
        let checked = self.scanner.peek().and_then(|scanned| match scanned {
            Some(batch) => self.scanner.check_crc(&batch).map(|()| Some(batch)),
            None => Ok(None),
        });
        match checked {
            Ok(None) => Ok(None),
            Ok(Some(batch)) => {
                self.expected = Some(batch.last_offset.next());
                self.entry(position, batch.end(), true)
            }
            Err(ScanError::Broken { .. }) => self.damaged(position),
            Err(ScanError::Io(error)) => Err(error),
        }
    }

    fn entry(&mut self, position: u64, end: u64, is_intact: bool) -> io::Result<Option<Step<'_>>> {
        self.scanner.jump(end);
        match self.scanner.bytes_at(position..self.scanner.end().min(end + FRAME_SIZE as u64)) {
            Ok(bytes) => {
                let (bytes, after) = bytes.split_at((end - position) as usize);
                let next_base_offset = BatchFrame::parse(after).ok().map(|frame| frame.base_offset);
                Ok(Some(Step::Entry { raw: RawBatch { position, bytes, next_base_offset }, is_intact }))
            }
            // The file was truncated concurrently.
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Invalid bytes are an entry if their length field ends them before the next intact batch.
    fn damaged(&mut self, position: u64) -> io::Result<Option<Step<'_>>> {
        let end = self.scanner.end();
        let length = self.length_at(position);
        let bad_length = length.filter(|length| *length < LENGTH_MIN);
        let size = length.filter(|_| bad_length.is_none()).map(|length| LOG_OVERHEAD + length as usize);
        let entry_end = size.map(|size| position + size as u64).filter(|entry_end| *entry_end <= end);
        if self.is_limited && entry_end.is_none() && bad_length.is_none() {
            return Ok(None);
        }
        let bound = if entry_end == Some(end) { end } else { self.search(position)? };
        if let Some(entry_end) = entry_end.filter(|entry_end| *entry_end <= bound) {
            return self.entry(position, entry_end, false);
        }
        self.scanner.jump(bound);
        let count = bound - position;
        Ok(Some(Step::Unreadable(Unreadable {
            position,
            count,
            is_tail: bound == end,
            next_offset: self.expected,
            bad_length,
        })))
    }

    /// `None` if the file ends before a batch's frame does.
    fn length_at(&mut self, position: u64) -> Option<i32> {
        let frame = self.scanner.bytes_at(position..position + FRAME_SIZE as u64 + 1).ok()?;
        frame[..LOG_OVERHEAD].last_chunk().copied().map(i32::from_be_bytes)
    }

    /// The position of the first intact batch after `bad`. One search serves all corrupt batches before that position.
    fn search(&mut self, bad: u64) -> io::Result<u64> {
        if self.intact_at <= bad {
            let found = self.scanner.find_intact(bad, self.expected, self.limit)?;
            self.intact_at = found.map_or(self.scanner.end(), |batch| batch.position);
        }
        Ok(self.intact_at)
    }
}

/// The base offset of the first intact batch within `steps_max` entries.
pub fn first_intact(file: &dyn ReadFile, steps_max: u64) -> io::Result<Option<Offset>> {
    let mut walk = LogWalk::new(file, 0, u64::MAX)?;
    for _ in 0..steps_max {
        match walk.next()? {
            Some(Step::Entry { raw, is_intact: true }) => {
                return Ok(raw.frame().ok().map(|it| it.base_offset));
            }
            Some(_) => {}
            None => break,
        }
    }
    Ok(None)
}
