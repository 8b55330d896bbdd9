//! A new file that takes a copy of stored data.

use std::io::{self, IoSlice};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::copy_space::{Demand, NoSpace, Reserve};
use crate::disk::{Access, Disk, DiskFile, SyncSet};

const PIECE_BYTES: u64 = 1 << 20;

/// Checks the space before each write, and reports a refused write or sync as [`NoSpace`] too. It is removed unless it is finished,
/// so that a full disk gets its space back. In a log directory that is served, the guarded disk must know its name as that of a copy.
#[derive(Debug)]
pub struct CopyFile<'a> {
    disk: &'a dyn Disk,
    path: PathBuf,
    file: Arc<dyn DiskFile>,
    /// Its `written_bytes` are the length of the file.
    demand: Demand,
    is_finished: bool,
}

impl<'a> CopyFile<'a> {
    /// Replaces any file at `path`. If the space runs out, the error names `bytes_max`.
    pub fn create(disk: &'a dyn Disk, path: &Path, bytes_max: u64, reserve: Reserve) -> io::Result<Self> {
        let demand = Demand { reserve, written_bytes: 0, next_bytes: 0, total_bytes_max: bytes_max };
        demand.check(disk, folder_of(path))?;
        let file = disk.open(path, Access::Replace).map_err(|error| {
            NoSpace::of_creation(&error, disk, folder_of(path))
                .map_or(error, |lack| lack.of_copy(bytes_max).into())
        })?;
        Ok(Self { disk, path: path.to_owned(), file, demand, is_finished: false })
    }

    /// For setting its owner and its time.
    pub fn file(&self) -> &dyn DiskFile {
        &*self.file
    }

    pub fn size_bytes(&self) -> u64 {
        self.demand.written_bytes
    }

    fn check(&self, next_bytes: u64) -> io::Result<()> {
        Ok(Demand { next_bytes, ..self.demand }.check_growing(
            self.disk,
            folder_of(&self.path),
            &*self.file,
        )?)
    }

    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        if bytes.is_empty() {
            return Ok(());
        }
        self.check(bytes.len() as u64)?;
        let written = self.file.write_at(&mut [IoSlice::new(bytes)], self.size_bytes());
        written.map_err(|error| Demand { next_bytes: bytes.len() as u64, ..self.demand }.explain(error))?;
        self.demand.written_bytes += bytes.len() as u64;
        Ok(())
    }

    pub fn append_range(&mut self, from: &dyn DiskFile, range: Range<u64>) -> io::Result<()> {
        self.check(range.end.saturating_sub(range.start))?;
        let mut position = range.start;
        let mut piece = Vec::new();
        while position < range.end {
            piece.resize((range.end - position).min(PIECE_BYTES) as usize, 0);
            let filled = from.read_at(&mut piece, position)?;
            if filled == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            self.append(&piece[..filled])?;
            position += filled as u64;
        }
        Ok(())
    }

    /// Appends zeros that take no space.
    pub(crate) fn append_hole(&mut self, bytes: u64) -> io::Result<()> {
        self.demand.written_bytes += bytes;
        self.file.set_len(self.size_bytes()).map_err(|error| self.demand.explain(error))
    }

    /// Syncs the file, and keeps it.
    pub fn finish(&mut self) -> io::Result<()> {
        Self::finish_all(std::slice::from_mut(self))
    }

    /// Syncs copies on one disk in one round, and keeps all of them or none.
    pub fn finish_all(copies: &mut [Self]) -> io::Result<()> {
        let Some(last) = copies.last() else { return Ok(()) };
        let set = SyncSet::on(last.disk).with_files(copies.iter().map(|copy| Arc::clone(&copy.file)));
        set.sync().map_err(|error| last.demand.explain(error))?;
        for copy in copies {
            copy.is_finished = true;
        }
        Ok(())
    }
}

impl Drop for CopyFile<'_> {
    fn drop(&mut self) {
        if !self.is_finished {
            // The error that has ended the copy is the one to report.
            let _ = self.disk.remove_file(&self.path);
        }
    }
}

fn folder_of(path: &Path) -> &Path {
    path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."))
}
