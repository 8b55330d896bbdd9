//! Tells every command that uses a directory of a failed write or sync, by a line that is appended to its `.lock`.
//!
//! After a failed sync the kernel marks the pages clean, so a command that takes over and syncs again would succeed
//! without its records being on disk. A message would miss a command that last spoke to an earlier holder. The signal
//! is that the file has grown, which needs no working disk; the text is only for the error.
//!
//! The next recovery must [replace those pages](super::rewrite). After that, a space takes the place of the file's last byte.

use std::fs;
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};

use rustix::fs::OFlags;

use super::location::Location;
use super::owner::NewEntry;
use crate::checkpoint::LOCK_FILE;

const PREFIX: &str = "failed: ";
const RECOVERED: u8 = b' ';
const TEXT_BYTES_MAX: u64 = 4_096;

/// `held` is the open lock file that was at `path`.
pub(super) fn record(held: &fs::File, path: &Path, why: &str) -> io::Result<()> {
    let line = format!("{PREFIX}{}\n", why.replace('\n', " "));
    let append = |file: &fs::File| {
        let len = file.metadata()?.len();
        file.write_all_at(line.as_bytes(), len).or_else(|_| file.set_len(len + 1))
    };
    append(held)?;
    if held.metadata()?.nlink() == 0 {
        // Somebody has removed it as stale.
        append(&Location::to_write(path)?.create(OFlags::WRONLY, NewEntry::File)?)?;
    }
    Ok(())
}

/// The length of the lock file, if no recovery has followed its last failure.
pub(super) fn unrecovered_len(held: &fs::File) -> Option<u64> {
    let len = held.metadata().ok()?.len();
    let mut last = [0];
    // A byte that cannot be read counts as a failure.
    let _ = held.read_exact_at(&mut last, len.checked_sub(1)?);
    (last != [RECOVERED]).then_some(len)
}

/// Notes the recovery from the failures in the first `len` bytes. The file keeps its length, so no command takes it for a failure.
pub(super) fn note_recovery(held: &fs::File, len: u64) -> io::Result<()> {
    held.write_all_at(&[RECOVERED], len - 1)
}

/// Whether the contents of a lock file are recorded failures.
pub fn is_failure_list(bytes: &[u8]) -> bool {
    let start = bytes.iter().position(|byte| ![0, RECOVERED].contains(byte));
    start.is_none_or(|start| bytes[start..].starts_with(PREFIX.as_bytes()))
}

/// Notices the failures that are recorded after its creation.
#[derive(Debug)]
pub struct FailureWatch {
    path: PathBuf,
    /// The lock file at the start, if there was one, and its length.
    first: Option<(fs::File, u64)>,
}

impl FailureWatch {
    pub fn begin(directory: &Path) -> Self {
        let path = directory.join(LOCK_FILE);
        let first = open(&path).and_then(|file| file.metadata().ok().map(|found| (file, found.len())));
        Self { path, first }
    }

    /// What failed first.
    pub fn failure(&self) -> Option<String> {
        let Some((first, len)) = &self.first else { return text_after(&open(&self.path)?, 0) };
        text_after(first, *len).or_else(|| {
            first.metadata().ok().filter(|found| found.nlink() == 0)?;
            text_after(&open(&self.path)?, 0)
        })
    }
}

fn open(path: &Path) -> Option<fs::File> {
    Location::to_read(path).open(OFlags::RDONLY | OFlags::NONBLOCK).ok()
}

fn text_after(file: &fs::File, position: u64) -> Option<String> {
    let added = file.metadata().ok()?.len().checked_sub(position).filter(|added| *added > 0)?;
    let mut bytes = vec![0; added.min(TEXT_BYTES_MAX) as usize];
    // Zeros stand for a text that cannot be read.
    let _ = file.read_exact_at(&mut bytes, position);
    let text = String::from_utf8_lossy(&bytes);
    let why = text.lines().next().and_then(|line| line.strip_prefix(PREFIX));
    Some(why.unwrap_or("a write or sync has failed").to_owned())
}
