//! A file that was found, and its content.
//!
//! The content is what the file had when it was listed: decompressed, and without the zeros at the end of preallocated text.

use std::cell::OnceCell;
use std::collections::HashSet;
use std::fs::File;
use std::io::{self, Seek as _, SeekFrom};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::PathBuf;
use std::sync::Arc;

use indicatif::ProgressBar;
use klamm_cli_base::exit::in_one_line;
use klamm_client::shipping::Evidence;
use klamm_types::random;
use thiserror::Error;

use super::position::{self, Fingerprint, Position, Stamp, Tail, WINDOW_BYTES, evidence_of_no_records};
use crate::write::decompress::check_zeros;
use crate::write::signatures::Compressed;
use crate::write::source::Source;

const SCAN_BYTES_MAX: usize = 1 << 20;
/// A KiB of random bytes has about 251 different values, and text in any encoding far fewer.
const RANDOM_VALUES_MIN: usize = 224;
/// The empty block with which zlib ends what it has flushed.
const GZIP_FLUSH: &[u8] = b"\0\0\xff\xff";

/// Why one file cannot be read on. Only [`Self::Malformed`] names the file.
#[derive(Debug, Error)]
pub(super) enum FileError {
    /// It was renamed, removed or truncated while it was looked at. The next look will be right.
    #[error("the file keeps changing while it is read")]
    Changed,
    /// The rest of a compressed file cannot be decoded.
    #[error("{0}")]
    Undecodable(io::Error),
    /// The rest is not what the flags say.
    #[error("{0}")]
    Malformed(String),
    #[error(transparent)]
    Unreadable(#[from] io::Error),
}

#[derive(Debug, Clone)]
pub(super) struct Found {
    pub(super) path: PathBuf,
    pub(super) stamp: Stamp,
    /// Whether it has another name than its FILE.
    pub(super) is_rotated: bool,
    /// Whether an argument names or matches it.
    pub(super) is_named: bool,
    /// For a file that has been deleted or moved out of its directory.
    pub(super) held: Option<Arc<File>>,
    is_text: bool,
    start: OnceCell<Start>,
}

/// What the first look into a file has found.
#[derive(Debug, Clone)]
struct Start {
    /// Empty if it cannot be decoded.
    head: Vec<u8>,
    /// That of the content; `None` if the file is compressed.
    length: Option<u64>,
}

/// How the data of a compressed file ends.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Decoded {
    Whole,
    Truncated,
    /// It is damaged, or has a format that cannot be read.
    Failed,
}

/// The content of a file, from some offset on.
pub(super) struct Content {
    pub(super) source: Source,
    pub(super) file: File,
    pub(super) tail: Tail,
    /// Set at the end of compressed data that has no proper end.
    pub(super) truncation: Option<io::Error>,
}

impl Found {
    pub(super) fn new(path: PathBuf, stamp: Stamp, is_rotated: bool, is_text: bool) -> Self {
        Self { path, stamp, is_rotated, is_named: false, held: None, is_text, start: OnceCell::new() }
    }

    pub(super) fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    pub(super) fn is_deleted(&self) -> bool {
        self.held.as_ref().is_some_and(|held| held.metadata().is_ok_and(|it| it.nlink() == 0))
    }

    /// Whether it was deleted, and `other` was written between its last line and its deletion.
    pub(super) fn was_deleted_after(&self, other: &Self) -> bool {
        let Some(metadata) = self.held.as_ref().and_then(|held| held.metadata().ok()) else { return false };
        let deleted_ns = i128::from(metadata.ctime()) * 1_000_000_000 + i128::from(metadata.ctime_nsec());
        let is_later =
            other.stamp.created_ns.is_some_and(|it| i128::from(it) >= self.stamp.modified_ns.into());
        metadata.nlink() == 0
            && is_later
            && !other.stamp.has_kept_time()
            && deleted_ns >= other.stamp.modified_ns.into()
    }

    pub(super) fn open_file(&self) -> Result<File, FileError> {
        let file = match self.held.as_ref().map_or_else(|| File::open(&self.path), |held| held.try_clone()) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(FileError::Changed),
            opened => opened?,
        };
        if Stamp::of(&file.metadata()?).is_same_file(self.stamp) { Ok(file) } else { Err(FileError::Changed) }
    }

    /// The content from `offset` on, or from its end if it is shorter.
    pub(super) fn open(&self, offset: u64) -> Result<Content, FileError> {
        self.open_with(self.first_look()?.length, offset)
    }

    fn open_with(&self, length: Option<u64>, offset: u64) -> Result<Content, FileError> {
        let mut file = self.open_file()?;
        // A position can be behind zeros that were content when it was stored.
        let length = length.map(|length| length.max(offset.min(self.stamp.size)));
        let start = length.map_or(0, |length| offset.min(length).saturating_sub(WINDOW_BYTES as u64));
        file.seek(SeekFrom::Start(start))?;
        let source = Source::of_file(self.path.display().to_string(), file.try_clone()?);
        let mut source = source.map_err(unreadable)?;
        match length {
            Some(length) => source.limit(length - start),
            None => {
                check_zeros(self.name(), &source.peek()?).map_err(FileError::Undecodable)?;
                source.decompress(ProgressBar::hidden())?;
            }
        }
        let tail = Tail { window: Vec::new(), end: start };
        let mut content = Content { source, file, tail, truncation: None };
        while content.tail.end < offset && !content.source.is_exhausted() {
            content.fill(0)?;
            let wanted = usize::try_from(offset - content.tail.end).unwrap_or(usize::MAX);
            content.consume(content.source.bytes().0.len().min(wanted));
        }
        Ok(content)
    }

    fn first_look(&self) -> Result<&Start, FileError> {
        if let Some(start) = self.start.get() {
            return Ok(start);
        }
        let file = self.open_file()?;
        let mut head = read_window(&file, 0)?;
        let has_lost_header = self.is_text && check_zeros(self.name(), &head).is_err();
        let start = if has_lost_header || Compressed::of(&head).is_some() {
            let tail = decodable(self.open_with(None, WINDOW_BYTES as u64))?;
            Start { head: tail.unwrap_or_default().window, length: None }
        } else {
            let length = if self.is_text { end_of_text(&file, self.stamp.size)? } else { self.stamp.size };
            head.truncate(usize::try_from(length).unwrap_or(usize::MAX));
            Start { head, length: Some(length) }
        };
        Ok(self.start.get_or_init(|| start))
    }

    /// The first bytes of the content, as they were at the first call. Empty if they cannot be decoded.
    pub(super) fn head(&self) -> Result<&[u8], FileError> {
        Ok(&self.first_look()?.head)
    }

    pub(super) fn is_compressed(&self) -> Result<bool, FileError> {
        Ok(self.first_look()?.length.is_none())
    }

    /// Whether it begins with what `shred` writes, where text is expected.
    pub(super) fn is_random(&self) -> bool {
        let values = |head: &[u8]| head.iter().collect::<HashSet<_>>().len();
        self.is_text && self.head().is_ok_and(|head| values(head) >= RANDOM_VALUES_MIN)
    }

    /// Whether it is gzip data whose writer has flushed it, and has not closed it.
    pub(super) fn is_flushed(&self) -> Result<bool, FileError> {
        let offset = self.stamp.size.saturating_sub(GZIP_FLUSH.len() as u64);
        Ok(read_window(&self.open_file()?, offset)?.starts_with(GZIP_FLUSH))
    }

    /// What precedes `offset`, or the end if that comes first. `None` if it cannot be decoded.
    pub(super) fn tail_at(&self, offset: u64) -> Result<Option<Tail>, FileError> {
        decodable(self.open(offset))
    }

    /// The end of the content. A compressed file has to be decoded for that.
    pub(super) fn last_tail(&self) -> Result<Tail, FileError> {
        Ok(self.tail_at(self.first_look()?.length.unwrap_or(u64::MAX))?.unwrap_or_default())
    }

    /// Whether the content is the one that `position` is in.
    pub(super) fn has(&self, position: &Position) -> Result<bool, FileError> {
        let head = self.head()?;
        // Damage also hides the lines shortly before it, which may be the first. It does not make the file another one.
        let is_appended = self.stamp.is_same_file(position.stamp)
            && self.stamp.created_ns.is_some()
            && self.stamp.size >= position.stamp.size;
        if !position.has_head(head) {
            return Ok(is_appended && self.tail_at(WINDOW_BYTES as u64)?.is_none());
        }
        Ok(self.tail_at(position.sent_bytes)?.map_or(is_appended, |tail| position.follows(&tail)))
    }

    /// Whether one of its lines ends with what precedes `position`, as after an edit of earlier lines.
    pub(super) fn has_tail_of(&self, position: &Position) -> Result<bool, FileError> {
        let search = || {
            let mut content = self.open(0)?;
            // An edit rarely doubles a file.
            while content.tail.end < position.sent_bytes.saturating_mul(2) && !content.source.is_exhausted() {
                content.fill(0)?;
                while let bytes @ [_, ..] = content.source.bytes().0 {
                    let line_end = memchr::memchr(b'\n', bytes);
                    content.consume(line_end.map_or(bytes.len(), |at| at + 1));
                    if line_end.is_some() && position.fingerprint.has_tail(&content.tail) {
                        return Ok(true);
                    }
                }
            }
            Ok(false)
        };
        match search() {
            Err(FileError::Undecodable(_)) => Ok(false),
            found => found,
        }
    }

    /// Like [`Self::has`], with the content as it is now.
    pub(super) fn still_has(&self, position: &Position) -> Result<bool, FileError> {
        Self { start: OnceCell::new(), ..self.clone() }.has(position)
    }

    /// Whether the file need not be opened to know that it is unchanged. Writes through a memory map change no stamp.
    pub(super) fn is_unchanged(&self, position: &Position) -> bool {
        let is_written = !self.is_rotated || position.is_live || self.name() != position.name;
        self.stamp == position.stamp && !(self.is_text && is_written && position.sent_bytes < self.stamp.size)
    }

    /// The position at the start of the content.
    pub(super) fn start(&self) -> Result<Position, FileError> {
        let Start { head, length } = self.first_look()?;
        Ok(Position {
            id: random::seed(),
            name: self.name().to_owned(),
            stamp: self.stamp,
            sent_bytes: 0,
            sent_lines: 0,
            known_bytes: length.unwrap_or(head.len() as u64),
            is_read: *length == Some(0),
            fingerprint: Fingerprint::of(head, &[]),
            skipped_bytes: None,
            start: None,
            missing_since_ms: None,
            is_archived: false,
            waiting_since_ms: None,
            was_current: !self.is_rotated,
            is_live: false,
            is_copy: false,
            is_only_header: false,
            csv: None,
            line_time_ms: None,
            waited_ms: None,
            is_appended: false,
            zone: None,
            evidence: Evidence::default(),
        })
    }

    /// The position at the end of the content, for a file that is not to be sent.
    pub(super) fn end(&self) -> Result<Position, FileError> {
        self.position_after(self.last_tail()?)
    }

    /// The position after the last record that is complete, as if all had been sent. The content is read, so that messages can
    /// number the later lines.
    pub(super) fn after_last(&self, terminator: &[u8]) -> Result<Position, FileError> {
        let (tail, lines, length) = match self.open(0).and_then(|content| content.pass_records(terminator)) {
            Err(FileError::Undecodable(_)) => return self.end(),
            passed => passed?,
        };
        if tail.end == 0 {
            return self.start();
        }
        Ok(Position {
            sent_lines: lines,
            known_bytes: length,
            is_read: tail.end == length,
            start: Some(position::Start { bytes: tail.end, lines }),
            evidence: evidence_of_no_records(),
            ..self.position_after(tail)?
        })
    }

    /// Like [`Self::end`], for a compressed file, with how its data ends.
    pub(super) fn decoded_end(&self) -> Result<(Position, Decoded), FileError> {
        let (tail, decoded) = match self.open(u64::MAX) {
            Ok(Content { tail, truncation: None, .. }) => (tail, Decoded::Whole),
            Ok(Content { tail, .. }) => (tail, Decoded::Truncated),
            Err(FileError::Undecodable(_)) => (Tail::default(), Decoded::Failed),
            Err(error) => return Err(error),
        };
        Ok((self.position_after(tail)?, decoded))
    }

    fn position_after(&self, Tail { window, end }: Tail) -> Result<Position, FileError> {
        let fingerprint = Fingerprint::of(self.head()?, &window);
        Ok(Position { sent_bytes: end, known_bytes: end, is_read: true, fingerprint, ..self.start()? })
    }

    /// `position`, which this file has, with what is new about the file.
    pub(super) fn adopt(&self, position: &Position) -> Result<Position, FileError> {
        let is_in_place = self.stamp.is_same_file(position.stamp) && self.name() == position.name;
        let mut adopted = Position {
            name: self.name().to_owned(),
            stamp: self.stamp,
            missing_since_ms: None,
            is_archived: position.is_archived && self.held.is_some(),
            was_current: position.was_current || !self.is_rotated,
            is_live: position.is_live && self.name() == position.name,
            ..position.clone()
        };
        if self.is_unchanged(position) {
            return Ok(adopted);
        }
        let length = self.first_look()?.length;
        // What the file is too short to have is lost, but not zeros at its end.
        if let Some(length) = length.filter(|_| self.stamp.size >= position.known_bytes) {
            adopted.known_bytes = length.max(position.sent_bytes);
        }
        let has_grown = adopted.known_bytes > position.known_bytes || self.stamp.size > position.stamp.size;
        adopted.is_live |= is_in_place && has_grown && (length.is_none() || !adopted.was_current);
        adopted.is_copy &= self.stamp.size == position.stamp.size;
        adopted.is_read &= adopted.is_copy || (self.stamp == position.stamp && !has_grown);
        adopted.is_appended |= position.is_read && !adopted.is_read;
        adopted.is_only_header &= !has_grown;
        Ok(adopted)
    }
}

impl Content {
    /// Reads more. Returns false if the buffer is full at `limit`.
    pub(super) fn fill(&mut self, limit: usize) -> Result<bool, FileError> {
        match self.source.fill(limit) {
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => {
                self.truncation = Some(error);
                self.fill(limit)
            }
            Err(error) if self.source.is_decompressed() && error.raw_os_error().is_none() => {
                Err(FileError::Undecodable(error))
            }
            filled => Ok(filled?),
        }
    }

    pub(super) fn consume(&mut self, count: usize) {
        self.tail.pass(&self.source.bytes().0[..count]);
        self.source.consume(count);
    }

    /// Reads to the end. Returns what precedes the end of the last `terminator`, the number of lines up to there, and the length.
    fn pass_records(mut self, terminator: &[u8]) -> Result<(Tail, u64, u64), FileError> {
        let mut passed = (Tail::default(), 0);
        let mut lines = 0;
        loop {
            let has_room = self.fill(0)?;
            let (bytes, is_at_end) = self.source.bytes();
            let length = self.tail.end + bytes.len() as u64;
            let whole = memchr::memmem::rfind(bytes, terminator).map(|at| at + terminator.len());
            // A record that fills the buffer is passed in pieces, between which no terminator is split.
            let piece = if has_room { 0 } else { bytes.len().saturating_sub(terminator.len()) };
            let count = whole.unwrap_or(piece);
            lines += line_count(&bytes[..count]);
            self.consume(count);
            if whole.is_some() {
                passed = (self.tail.clone(), lines);
            }
            if is_at_end {
                return Ok((passed.0, passed.1, length));
            }
        }
    }

    /// Fails if the file was truncated since its start was read, so that the buffer may have bytes of a newer one.
    pub(super) fn check_unchanged(&self, head: &[u8]) -> Result<(), FileError> {
        let Tail { window, end } = &self.tail;
        let is_same = self.source.is_decompressed()
            || (read_window(&self.file, 0)?.starts_with(head)
                && read_window(&self.file, end - window.len() as u64)?.starts_with(window));
        if is_same { Ok(()) } else { Err(FileError::Changed) }
    }
}

pub(super) fn line_count(bytes: &[u8]) -> u64 {
    memchr::memchr_iter(b'\n', bytes).count() as u64
}

fn decodable(content: Result<Content, FileError>) -> Result<Option<Tail>, FileError> {
    match content {
        Ok(content) => Ok(Some(content.tail)),
        Err(FileError::Undecodable(_)) => Ok(None),
        Err(error) => Err(error),
    }
}

#[expect(clippy::needless_pass_by_value, reason = "it is given to map_err")]
fn unreadable(error: anyhow::Error) -> FileError {
    io::Error::other(in_one_line(&error)).into()
}

fn read_window(file: &File, offset: u64) -> io::Result<Vec<u8>> {
    let mut window = vec![0; WINDOW_BYTES];
    let count = file.read_at(&mut window, offset)?;
    window.truncate(count);
    Ok(window)
}

/// The offset after the last byte below `size` that is not zero.
fn end_of_text(file: &File, size: u64) -> Result<u64, FileError> {
    let mut block = vec![0; WINDOW_BYTES];
    let mut end = size;
    while end > 0 {
        let start = end.saturating_sub(block.len() as u64);
        let wanted = &mut block[..usize::try_from(end - start).unwrap_or_default()];
        if file.read_at(wanted, start)? < wanted.len() {
            return Err(FileError::Changed);
        }
        if let Some(last) = wanted.iter().rposition(|byte| *byte != 0) {
            return Ok(start + last as u64 + 1);
        }
        end = if end == size { end_of_data(file).unwrap_or(start).min(start) } else { start };
        block.resize((block.len() * 4).min(SCAN_BYTES_MAX), 0);
    }
    Ok(0)
}

/// Where the hole at the end of a sparse file begins, so that it need not be read.
fn end_of_data(file: &File) -> io::Result<u64> {
    let mut end = 0;
    loop {
        match rustix::fs::seek(file, rustix::fs::SeekFrom::Data(end)) {
            Err(rustix::io::Errno::NXIO) => return Ok(end),
            data => end = rustix::fs::seek(file, rustix::fs::SeekFrom::Hole(data?))?,
        }
    }
}
