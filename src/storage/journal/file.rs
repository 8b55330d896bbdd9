//! A journal file that is being written.
//!
//! Each commit fills whole blocks, so none is read first, and a torn write takes no acknowledged byte. A sync is about twice as
//! fast if it changes no length, so small commits overwrite zeros, and a busy directory reuses its files.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use super::entry::{BLOCK_BYTES, Entry, VERSION, seal};
use super::readers::Readers;
use crate::checkpoint::JOURNAL_FILES;
use crate::disk::{Access, Disk, DiskFile};

/// What a small commit adds for those that follow. A larger one gains less than the zeros cost.
const ZEROS_BYTES: usize = 256 << 10;
const SMALL_COMMIT_BYTES_MAX: usize = ZEROS_BYTES / 8;

static ZEROS: [u8; BLOCK_BYTES as usize] = [0; BLOCK_BYTES as usize];

#[derive(Debug)]
pub(super) struct JournalFile {
    pub(super) path: PathBuf,
    file: Arc<dyn DiskFile>,
    pub(super) readers: Readers,
    salt: u64,
    /// Of the last commit's last block.
    pub(super) end: u64,
    pub(super) len: u64,
}

impl JournalFile {
    /// It is durable when this returns.
    pub(super) fn create(disk: &dyn Disk, directory: &Path, salt: u64, readers: Readers) -> io::Result<Self> {
        let path = directory.join(JOURNAL_FILES[(salt % 2) as usize]);
        // Whoever has the old file open may not read the new entries.
        disk.remove_file(&path)?;
        let file = disk.open(&path, Access::Replace)?;
        readers.apply_to(&*file)?;
        file.hold();
        let mut created = Self { path, file, readers, salt, end: 0, len: 0 };
        created.restart(salt)?;
        disk.sync_dir(directory)?;
        Ok(created)
    }

    /// Durably empties it, since its entries have another salt.
    pub(super) fn restart(&mut self, salt: u64) -> io::Result<()> {
        self.salt = salt;
        self.end = 0;
        let mut entries = Vec::new();
        Entry::Start { version: VERSION }.put(&mut entries);
        self.commit(entries)
    }

    /// Writes and syncs.
    pub(super) fn commit(&mut self, mut entries: Vec<u8>) -> io::Result<()> {
        seal(&mut entries, self.salt, self.end);
        let end = self.end + entries.len() as u64;
        let mut pieces = vec![IoSlice::new(&entries)];
        if end > self.len {
            self.len = end;
            if entries.len() <= SMALL_COMMIT_BYTES_MAX {
                pieces.extend([IoSlice::new(&ZEROS); ZEROS_BYTES / BLOCK_BYTES as usize]);
                self.len += ZEROS_BYTES as u64;
            }
        }
        self.file.write_at(&mut pieces, self.end)?;
        self.file.sync()?;
        self.end = end;
        Ok(())
    }
}
