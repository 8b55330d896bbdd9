//! A file that was found, and its content.

use std::cell::OnceCell;
use std::fs::File;
use std::io::{self, Seek as _, SeekFrom};
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context as _;
use indicatif::ProgressBar;
use thiserror::Error;

use super::position::{Fingerprint, Position, Stamp, Tail, WINDOW_BYTES};
use crate::produce::signatures::Compressed;
use crate::produce::source::Source;

/// A file was renamed, removed or truncated while it was looked at. The next look will be right.
#[derive(Debug, Error)]
#[error("the file keeps changing while it is read")]
pub(super) struct Changed;

/// The rest of a compressed file cannot be decoded.
#[derive(Debug, Error)]
#[error("{0}")]
pub(super) struct Undecodable(pub(super) io::Error);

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
    head: OnceCell<Vec<u8>>,
}

/// The content of a file, from some offset on.
pub(super) struct Content {
    pub(super) source: Source,
    pub(super) file: File,
    pub(super) tail: Tail,
}

impl Found {
    pub(super) fn new(path: PathBuf, stamp: Stamp, is_rotated: bool) -> Self {
        Self { path, stamp, is_rotated, is_named: false, held: None, head: OnceCell::new() }
    }

    pub(super) fn name(&self) -> &str {
        self.path.file_name().and_then(|name| name.to_str()).unwrap_or_default()
    }

    pub(super) fn open_file(&self) -> anyhow::Result<File> {
        let opened = self.held.as_ref().map_or_else(|| File::open(&self.path), |held| held.try_clone());
        let file = match opened {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Err(Changed.into()),
            opened => opened.with_context(|| self.path.display().to_string())?,
        };
        anyhow::ensure!(Stamp::of(&file.metadata()?).is_same_file(self.stamp), Changed);
        Ok(file)
    }

    /// The content from `offset` on, or from its end if it is shorter.
    pub(super) fn open(&self, offset: u64) -> anyhow::Result<Content> {
        let mut file = self.open_file()?;
        let is_compressed = Compressed::of(&read_window(&file, 0)?).is_some();
        let start = if is_compressed {
            0
        } else {
            offset.min(file.metadata()?.len()).saturating_sub(WINDOW_BYTES as u64)
        };
        file.seek(SeekFrom::Start(start))?;
        let mut source = Source::of_file(self.path.display().to_string(), file.try_clone()?)?;
        if is_compressed {
            source.decompress(ProgressBar::hidden())?;
        }
        let mut content = Content { source, file, tail: Tail { window: Vec::new(), end: start } };
        while content.tail.end < offset && !content.source.is_exhausted() {
            content.fill(0)?;
            let wanted = usize::try_from(offset - content.tail.end).unwrap_or(usize::MAX);
            content.consume(content.source.bytes().0.len().min(wanted));
        }
        Ok(content)
    }

    /// The first bytes of the content, as they were at the first call. Empty if they cannot be decoded.
    pub(super) fn head(&self) -> anyhow::Result<&[u8]> {
        if self.head.get().is_none() {
            let head = self.read_head()?;
            self.head.get_or_init(|| head);
        }
        Ok(self.head.get().map_or(&[], Vec::as_slice))
    }

    fn read_head(&self) -> anyhow::Result<Vec<u8>> {
        let raw = read_window(&self.open_file()?, 0)?;
        if Compressed::of(&raw).is_none() {
            return Ok(raw);
        }
        Ok(self.tail_at(WINDOW_BYTES as u64)?.unwrap_or_default().window)
    }

    /// What precedes `offset`, or the end if that comes first. `None` if it cannot be decoded.
    pub(super) fn tail_at(&self, offset: u64) -> anyhow::Result<Option<Tail>> {
        match self.open(offset) {
            Ok(content) => Ok(Some(content.tail)),
            Err(error) if error.is::<Undecodable>() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Whether the content is the one that `position` is in.
    pub(super) fn has(&self, position: &Position) -> anyhow::Result<bool> {
        Ok(position.fingerprint.has_head(self.head()?)
            && self.tail_at(position.sent_bytes)?.is_some_and(|tail| position.follows(&tail)))
    }

    /// Like [`Self::has`], with the content as it is now.
    pub(super) fn still_has(&self, position: &Position) -> anyhow::Result<bool> {
        Self { head: OnceCell::new(), ..self.clone() }.has(position)
    }

    /// The position at the start of the content.
    pub(super) fn start(&self) -> anyhow::Result<Position> {
        let head = self.head()?;
        let position = Position {
            name: self.name().to_owned(),
            stamp: self.stamp,
            sent_bytes: 0,
            sent_lines: 0,
            known_bytes: head.len() as u64,
            is_read: false,
            fingerprint: Fingerprint::of(head, &[]),
            skipped_bytes: None,
            missing_since_ms: None,
        };
        self.with_size(position)
    }

    /// The position at the end of the content, for a file that is not to be sent.
    pub(super) fn end(&self) -> anyhow::Result<Position> {
        let Tail { window, end } = self.tail_at(u64::MAX)?.unwrap_or_default();
        let fingerprint = Fingerprint::of(self.head()?, &window);
        Ok(Position { sent_bytes: end, known_bytes: end, is_read: true, fingerprint, ..self.start()? })
    }

    /// `position`, which this file has, with what is new about the file.
    pub(super) fn adopt(&self, position: &Position) -> anyhow::Result<Position> {
        let adopted = Position { name: self.name().to_owned(), missing_since_ms: None, ..position.clone() };
        if position.stamp == self.stamp {
            return Ok(adopted);
        }
        self.with_size(Position { stamp: self.stamp, is_read: false, ..adopted })
    }

    fn with_size(&self, position: Position) -> anyhow::Result<Position> {
        let is_compressed = Compressed::of(&read_window(&self.open_file()?, 0)?).is_some();
        let size = if is_compressed { 0 } else { self.stamp.size };
        Ok(Position { known_bytes: position.known_bytes.max(size), ..position })
    }
}

impl Content {
    /// Reads more. Returns false if the buffer is full at `limit`.
    pub(super) fn fill(&mut self, limit: usize) -> anyhow::Result<bool> {
        match self.source.fill(limit) {
            Err(error) if self.source.is_decompressed && error.raw_os_error().is_none() => {
                Err(Undecodable(error).into())
            }
            filled => filled.with_context(|| self.source.name.clone()),
        }
    }

    pub(super) fn consume(&mut self, count: usize) {
        self.tail.pass(&self.source.bytes().0[..count]);
        self.source.consume(count);
    }

    /// Fails if the file was truncated since its start was read, so that the buffer may have bytes of a newer one.
    pub(super) fn check_unchanged(&self, head: &[u8]) -> anyhow::Result<()> {
        let Tail { window, end } = &self.tail;
        let is_same = self.source.is_decompressed
            || (read_window(&self.file, 0)?.starts_with(head)
                && read_window(&self.file, end - window.len() as u64)?.starts_with(window));
        anyhow::ensure!(is_same, Changed);
        Ok(())
    }
}

fn read_window(file: &File, offset: u64) -> io::Result<Vec<u8>> {
    let mut window = vec![0; WINDOW_BYTES];
    let count = file.read_at(&mut window, offset)?;
    window.truncate(count);
    Ok(window)
}
