//! Iterates over a possibly corrupt file of batches. After invalid bytes it searches for the next intact batch, as
//! `verify` does.

use std::fmt;
use std::io;
use std::sync::Arc;

use klamm_types::Offset;

use super::scan::{BatchScan, RawBatch, ScanFault};
use crate::disk::DiskFile;
use crate::verify::next_intact;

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
    #[must_use]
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
    /// The length field, if it is too small for a batch.
    bad_length: Option<i32>,
}

impl Unreadable {
    /// Whether the file ends inside a batch.
    #[must_use]
    pub fn is_torn(&self) -> bool {
        self.is_tail && self.bad_length.is_none()
    }
}

impl fmt::Display for Unreadable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { position, count, is_tail, bad_length } = *self;
        match bad_length {
            Some(length) => write!(f, "{}; {count} bytes are skipped", ScanFault::Lost { position, length })?,
            None => write!(f, "position {position}: {count} bytes are not a complete batch")?,
        }
        if is_tail {
            Ok(())
        } else {
            write!(f, "; the next intact batch is at position {}", position + count)
        }
    }
}

#[derive(Debug)]
pub struct LogWalk {
    file: Arc<dyn DiskFile>,
    scan: BatchScan,
    position: u64,
    end: u64,
    /// The file continues after `end`, so a batch that crosses `end` is not damage.
    is_limited: bool,
    /// The offset range for a batch after damage. Without it, a batch embedded in a record's value would be accepted.
    expected: Option<Offset>,
    limit: Option<Offset>,
    /// The position that the last search found, or `end`.
    intact_at: u64,
}

impl LogWalk {
    /// Iterates over the first `bytes_max` bytes of `file`, starting at the batch boundary `from`.
    pub fn new(file: Arc<dyn DiskFile>, from: u64, bytes_max: u64) -> io::Result<Self> {
        let len = file.len()?;
        let end = len.min(bytes_max);
        let scan = BatchScan::of(Arc::clone(&file), from, end);
        let (position, is_limited) = (from.min(end), end < len);
        Ok(Self { file, scan, position, end, is_limited, expected: None, limit: None, intact_at: 0 })
    }

    /// Restricts the search after damage to offsets from `base` and below `limit`.
    #[must_use]
    pub fn within(self, base: Offset, limit: Option<Offset>) -> Self {
        Self { expected: Some(base), limit, ..self }
    }

    #[allow(clippy::should_implement_trait, reason = "each batch borrows the walk")]
    pub fn next(&mut self) -> io::Result<Option<Step<'_>>> {
        let position = self.position;
        if position >= self.end {
            return Ok(None);
        }
        self.scan.restart(position, self.end);
        let (entry_end, is_intact, bad_length) = match self.scan.next() {
            Ok(Some(raw)) => {
                let is_intact = raw.is_intact();
                if is_intact {
                    self.expected = raw.last_offset().ok().map(Offset::next);
                }
                (Some(position + raw.bytes.len() as u64), is_intact, None)
            }
            Ok(None) if self.is_limited => return Ok(None),
            Ok(None) => (None, false, None),
            Err(ScanFault::Lost { length, .. }) => (None, false, Some(length)),
            Err(ScanFault::Io(error)) => return Err(error),
        };
        let bound = if is_intact || entry_end == Some(self.end) { self.end } else { self.search(position)? };
        let Some(entry_end) = entry_end.filter(|entry_end| *entry_end <= bound) else {
            self.position = bound;
            let (count, is_tail) = (bound - position, bound == self.end);
            return Ok(Some(Step::Unreadable(Unreadable { position, count, is_tail, bad_length })));
        };
        self.position = entry_end;
        self.scan.seek(position);
        let raw = self.scan.next().map_err(io::Error::other)?;
        Ok(raw.map(|raw| Step::Entry { raw, is_intact }))
    }

    /// The position of the first intact batch after `bad`. One search serves all corrupt batches before that position.
    fn search(&mut self, bad: u64) -> io::Result<u64> {
        if self.intact_at <= bad {
            let found = next_intact(&self.file, bad..self.end, self.expected, self.limit)?;
            self.intact_at = found.unwrap_or(self.end);
        }
        Ok(self.intact_at)
    }
}

/// The base offset of the first intact batch within `steps_max` entries.
pub fn first_intact(file: &Arc<dyn DiskFile>, steps_max: u64) -> io::Result<Option<Offset>> {
    let mut walk = LogWalk::new(Arc::clone(file), 0, u64::MAX)?;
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
