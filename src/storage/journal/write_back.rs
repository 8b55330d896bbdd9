//! Writes the journal that a crash has left into the segments, and removes it. Whoever locks a log directory to change it does
//! this first, so recovery, the repair and an erasure need know nothing of the journal.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_types::ByteSize;
use parking_lot::Mutex;

use super::contents::{Contents, JournalDamage, Source, open_sources};
use super::entry::SegmentName;
use super::redo::{Plan, Redo};
use crate::disk::{Access, Disk, Rewriter, try_for_each_overlapped};
use crate::error::{StorageError, is_out_of_space};
use crate::kept::{create_for, save_range};
use crate::log_files::{Suffix, file_name};

/// The caller holds the directory's lock. Returns the damage, whose bytes are saved in `.kept` files.
pub fn write_back(disk: &Arc<dyn Disk>, directory: &Path) -> Result<Vec<JournalDamage>, StorageError> {
    let failed = || StorageError::io("write back the journal of", directory);
    let sources = open_sources(&**disk, directory).map_err(failed())?;
    if sources.is_empty() {
        return Ok(Vec::new());
    }
    let contents = Contents::read(sources).map_err(failed())?;
    let redo = Redo::new(disk, directory, contents).map_err(failed())?;
    let mut damage = write_segments(&**disk, directory, &redo)?;
    // The newer file has the voids of the older one's entries, so it goes last.
    for source in &redo.contents.sources {
        damage.extend(save_damage(&**disk, source).map_err(StorageError::io("copy", &source.path))?);
        disk.remove_file(&source.path).map_err(StorageError::io("remove", &source.path))?;
        disk.sync_dir(directory).map_err(StorageError::io("sync", directory))?;
    }
    Ok(damage)
}

fn write_segments(
    disk: &dyn Disk,
    directory: &Path,
    redo: &Redo,
) -> Result<Vec<JournalDamage>, StorageError> {
    let segments: Vec<&SegmentName> = redo.contents.segments.keys().collect();
    let damage = Mutex::new(Vec::new());
    let superseded = Mutex::new(Vec::new());
    let outcome = try_for_each_overlapped(disk, segments, |segment| {
        let path = segment.path_in(directory);
        let written = redo.plan(segment).and_then(|plan| {
            let Some(plan) = plan else { return Ok(()) };
            if plan.is_superseded {
                superseded.lock().push(&segment.partition);
            }
            write_segment(disk, &path, &plan, &redo.contents)?;
            if let Some(kept) = save_unplaced(disk, directory, segment, &plan, &redo.contents)? {
                damage.lock().extend(plan.damage(&path).map(|damage| saved_in(damage, &kept)));
            }
            Ok(())
        });
        written
            .map_err(|error| with_needed_space(error, &redo.contents))
            .map_err(StorageError::io("write the journal back to", &path))
    });
    let superseded = superseded.into_inner();
    if let Some(first) = superseded.iter().min() {
        tracing::warn!(
            "another program has used {} since klamm crashed, so the journal is ignored for {}, such as {first}. If that was a \
             power failure, they lack the last records that klamm had acknowledged. Look for .kept files, which may have them",
            directory.display(),
            klamm_types::plural(superseded.len() as u64, "log"),
        );
    }
    outcome.map(|()| damage.into_inner())
}

fn with_needed_space(error: io::Error, contents: &Contents) -> io::Error {
    if !is_out_of_space(&error) {
        return error;
    }
    let bytes = contents.segments.values().flatten().map(|piece| u64::from(piece.len)).sum();
    io::Error::new(error.kind(), format!("{error}; the logs need up to {} in all", ByteSize(bytes)))
}

/// After a kill or a failed sync, the bytes that are present may be only in the page cache.
fn write_segment(disk: &dyn Disk, path: &Path, plan: &Plan, contents: &Contents) -> io::Result<()> {
    if plan.present.is_empty() && plan.missing.is_empty() {
        return Ok(());
    }
    let file = disk.open(path, Access::Write)?;
    let mut rewriter = Rewriter::on(disk);
    for piece in &plan.present {
        rewriter.write(&*file, &contents.bytes_of(piece)?, piece.placement.position)?;
    }
    for piece in &plan.missing {
        file.write_at(&mut [IoSlice::new(&contents.bytes_of(piece)?)], piece.placement.position)?;
    }
    file.sync()
}

/// Returns the `.kept` file, which is beside the segment or, if its folder is gone, in the log directory.
fn save_unplaced(
    disk: &dyn Disk,
    directory: &Path,
    segment: &SegmentName,
    plan: &Plan,
    contents: &Contents,
) -> io::Result<Option<PathBuf>> {
    let Some(first) = plan.unplaced.first() else { return Ok(None) };
    let mut path = segment.path_in(directory);
    if disk.stat(&directory.join(segment.partition.to_string()))?.is_none() {
        path = directory.join(format!("{}.{}", segment.partition, file_name(segment.base, Suffix::Log)));
    }
    let bytes = plan.unplaced.iter().map(|piece| u64::from(piece.len)).sum();
    let (kept, mut copy) = create_for(disk, &path, first.placement.position, bytes)?;
    for piece in &plan.unplaced {
        copy.append(&contents.bytes_of(piece)?)?;
    }
    copy.finish()?;
    restrict_like(disk, &kept, &contents.sources[usize::from(first.source)])?;
    disk.sync_dir(kept.parent().unwrap_or(directory))?;
    Ok(Some(kept))
}

fn restrict_like(disk: &dyn Disk, kept: &Path, source: &Source) -> io::Result<()> {
    let Some(permissions) = source.file.permissions()? else { return Ok(()) };
    disk.open(kept, Access::Write)?.take_permissions(&permissions)
}

fn save_damage(disk: &dyn Disk, source: &Source) -> io::Result<Vec<JournalDamage>> {
    let len = source.file.len()?;
    let mut all = Vec::new();
    for range in &source.damage {
        let kept = save_range(disk, &*source.file, &source.path, range.start.min(len)..range.end.min(len))?;
        restrict_like(disk, &kept, source)?;
        all.push(saved_in(JournalDamage::of_bytes(&source.path, range), &kept));
    }
    Ok(all)
}

fn saved_in(damage: JournalDamage, kept: &Path) -> JournalDamage {
    JournalDamage { why: format!("{}. The bytes are saved in {}", damage.why, kept.display()), ..damage }
}
