//! Moves a closed log to another log directory, also across file systems.
//!
//! A crash at any point leaves the complete log in at least one of the two directories. A copy in progress is named
//! like a deleted log, so that the next startup removes it.

use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use klamm_types::Uuid;

use super::{LogDirectory, PlannedLog};
use crate::copy_file::CopyFile;
use crate::copy_space::Reserve;
use crate::disk::{Access, Disk};
use crate::error::StorageError;
use crate::log::dir_name_for_delete;

const COPY_BYTES: usize = 64 << 10;

impl PlannedLog {
    /// Moves the log and its checkpoint entries to `target`. `disk` is not guarded: a rename across file systems fails,
    /// and that must not take a directory offline.
    pub(crate) fn move_to(
        self,
        target: &Arc<LogDirectory>,
        disk: &dyn Disk,
        unique: Uuid,
    ) -> Result<Self, StorageError> {
        let source = &self.directory;
        // Checkpoints come first, so that trimmed records do not reappear after a crash.
        target.context.checkpoints.copy_entries(
            &*target.context.disk,
            &source.context.checkpoints,
            &self.partition,
        )?;
        let dir = target.path.join(self.partition.to_string());
        let temporary = dir_name_for_delete(&self.partition, unique);
        move_dir(disk, &source.path, &self.dir, &target.path, &dir, &temporary).map_err(|error| {
            StorageError::Rejected(format!(
                "cannot move {} to {}: {error}. Partitions belong in log.dirs, not in metadata.log.dir; free disk space \
                there and restart",
                self.dir.display(),
                dir.display()
            ))
        })?;
        for count in [&source.unopened, &source.partitions] {
            count.fetch_sub(1, Ordering::Relaxed);
        }
        for count in [&target.unopened, &target.partitions] {
            count.fetch_add(1, Ordering::Relaxed);
        }
        Ok(Self { directory: Arc::clone(target), dir, was_moved: true, ..self })
    }

    pub(crate) fn size_bytes(&self) -> Result<u64, StorageError> {
        let disk = &*self.directory.context.disk;
        let mut bytes = 0;
        for entry in disk.list(&self.dir).map_err(StorageError::io("list", &self.dir))? {
            let path = self.dir.join(entry.name);
            bytes += disk.stat(&path).map_err(StorageError::io("stat", &path))?.map_or(0, |stat| stat.len);
        }
        Ok(bytes)
    }
}

fn move_dir(
    disk: &dyn Disk,
    source: &Path,
    from: &Path,
    target: &Path,
    to: &Path,
    temporary: &str,
) -> io::Result<()> {
    match disk.rename(from, to) {
        Ok(()) => return disk.sync_dir(target).and_then(|()| disk.sync_dir(source)),
        Err(error) if error.kind() == ErrorKind::CrossesDevices => {}
        Err(error) => return Err(error),
    }
    let copy = target.join(temporary);
    let original = source.join(temporary);
    copy_dir(disk, from, &copy).inspect_err(|_| {
        // If this fails, the next startup removes it.
        let _ = disk.remove_dir(&copy);
    })?;
    disk.rename(&copy, to)?;
    disk.sync_dir(target)?;
    disk.rename(from, &original)?;
    disk.sync_dir(source)?;
    disk.remove_dir(&original)
}

/// The copy is durable when this returns.
fn copy_dir(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    disk.create_dir(to)?;
    for entry in disk.list(from)? {
        let copy = if entry.is_dir { copy_dir } else { copy_file };
        copy(disk, &from.join(&entry.name), &to.join(&entry.name))?;
    }
    disk.sync_dir(to)
}

fn copy_file(disk: &dyn Disk, from: &Path, to: &Path) -> io::Result<()> {
    let original = disk.open(from, Access::Read)?;
    let mut copy = CopyFile::create(disk, to, original.len()?, Reserve::Most)?;
    let mut buffer = vec![0; COPY_BYTES];
    while let count @ 1.. = original.read_at(&mut buffer, copy.size_bytes())? {
        // Keep preallocated files sparse.
        if buffer[..count].iter().all(|byte| *byte == 0) {
            copy.append_hole(count as u64)?;
        } else {
            copy.append(&buffer[..count])?;
        }
    }
    if let Some(stat) = disk.stat(from)? {
        // Retention uses the modification time if batches have no timestamps.
        copy.file().set_modified_ms(stat.modified_ms)?;
    }
    copy.finish()
}
