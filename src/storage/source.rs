//! Where a reader gets the files of a log from. The transaction resolver and everything in `log-reader` go through
//! [`SegmentSource`].

use std::collections::BTreeSet;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use klamm_types::Offset;

use crate::disk::{Access, Disk, ReadFile, read_small};
use crate::error::StorageError;
use crate::listing::{Listing, Role};
use crate::log_files::{LogLocation, Suffix, file_name, parse_file_name, swap_name};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct SegmentFile {
    /// The base offset in the file name.
    pub base: Offset,
    /// The size of its `.log`.
    pub bytes: u64,
}

/// The files of one log. Each call sees their current state, and a file stays readable once it is open.
pub trait SegmentSource: fmt::Debug + Send + Sync {
    /// Names the log in messages.
    fn location(&self) -> &Path;
    /// Names a file in messages.
    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf;
    /// The names that the log's files have in a partition directory, unordered. A `.swap` file that belongs to the
    /// log appears under its regular name too.
    fn file_names(&self) -> Result<Vec<String>, StorageError>;
    /// The segments, oldest first.
    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError>;
    /// At most `count` segments, from the one that should have `offset` on.
    fn segments_from(&self, offset: Offset, count: usize) -> Result<Vec<SegmentFile>, StorageError> {
        Ok(select_from(self.segments()?, offset, count))
    }

    /// `None` if the log has no such file.
    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn ReadFile>>, StorageError>;
    /// Reads a small file by its name in a partition directory; `None` if there is none.
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError>;
    /// The log whose transaction indexes and producer snapshots describe a segment; `None` if that is unknown.
    fn origin_of(&self, base: Offset) -> Option<&dyn SegmentSource>;
    /// See [`Disk::has_checksums`]; for the segment that contains `offset`, and those before it.
    fn has_checksums(&self, _offset: Offset) -> bool {
        false
    }
    /// See [`Disk::is_near_open_files_limit`].
    fn is_near_open_files_limit(&self) -> bool {
        false
    }
    /// The largest timestamp of a segment, if it is known without reading.
    fn max_timestamp_ms(&self, _base: Offset) -> Option<i64> {
        None
    }
}

fn select_from(segments: Vec<SegmentFile>, offset: Offset, count: usize) -> Vec<SegmentFile> {
    let first = segments.partition_point(|segment| segment.base <= offset).saturating_sub(1);
    segments.into_iter().skip(first).take(count).collect()
}

/// A partition directory, of any name.
#[derive(Debug, Clone)]
pub struct PartitionFiles {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
}

impl PartitionFiles {
    pub fn new(disk: Arc<dyn Disk>, dir: &Path) -> Self {
        Self { disk, dir: dir.to_owned() }
    }

    pub(crate) fn at(location: &LogLocation) -> Self {
        Self::new(Arc::clone(&location.disk), &location.dir)
    }

    pub fn disk(&self) -> &Arc<dyn Disk> {
        &self.disk
    }

    fn listing(&self) -> Result<Listing, StorageError> {
        Listing::read(&*self.disk, &self.dir).map_err(StorageError::io("read", &self.dir))
    }

    fn list_once(&self) -> Result<Listing, StorageError> {
        Listing::read_once(&*self.disk, &self.dir).map_err(StorageError::io("read", &self.dir))
    }

    fn segment(&self, base: Offset) -> Result<Option<SegmentFile>, StorageError> {
        for path in self.paths(base, Suffix::Log) {
            if let Some(stat) = self.disk.stat(&path).map_err(StorageError::io("read", &self.dir))? {
                return Ok(Some(SegmentFile { base, bytes: stat.len }));
            }
        }
        Ok(None)
    }

    /// The paths to try for a file, by the rules of [`Listing`]. The regular one is last, because a swap may end between two tries.
    fn paths(&self, base: Offset, suffix: Suffix) -> Vec<PathBuf> {
        let regular = self.path(base, suffix);
        let swap = self.dir.join(swap_name(base, suffix));
        match suffix {
            Suffix::Log => vec![regular.clone(), swap, regular],
            Suffix::TimeRanges | Suffix::Snapshot => vec![regular],
            _ if self.exists(&swap) && !self.has_old_and_new_log(base) => vec![swap, regular],
            _ => vec![regular],
        }
    }

    fn has_old_and_new_log(&self, base: Offset) -> bool {
        self.exists(&self.path(base, Suffix::Log))
            && self.exists(&self.dir.join(swap_name(base, Suffix::Log)))
    }

    fn exists(&self, path: &Path) -> bool {
        matches!(self.disk.stat(path), Ok(Some(_)))
    }
}

impl SegmentSource for PartitionFiles {
    fn is_near_open_files_limit(&self) -> bool {
        self.disk.is_near_open_files_limit()
    }

    fn location(&self) -> &Path {
        &self.dir
    }

    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        self.dir.join(file_name(base, suffix))
    }

    fn file_names(&self) -> Result<Vec<String>, StorageError> {
        let mut names = Vec::new();
        for entry in self.list_once()?.entries {
            names.extend(entry.swapped().map(|(base, suffix)| file_name(base, suffix)));
            if entry.role != Role::Replaced {
                names.push(entry.name);
            }
        }
        Ok(names)
    }

    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        // A segment may be deleted after the listing.
        self.listing()?
            .bases(Suffix::Log)
            .into_iter()
            .filter_map(|base| self.segment(base).transpose())
            .collect()
    }

    /// Asks only for the sizes of those segments.
    fn segments_from(&self, offset: Offset, count: usize) -> Result<Vec<SegmentFile>, StorageError> {
        let mut bases = self.list_once()?.bases(Suffix::Log);
        // A gap counts only if a second listing shows it. The cleaner never renames the last segment.
        let is_in_last = bases.last().is_some_and(|last| *last <= offset);
        let is_found = count == 1 && bases.contains(&offset);
        if !is_in_last && !is_found {
            bases.extend(self.list_once()?.bases(Suffix::Log));
        }
        let first = bases.range(..=offset).next_back().copied().unwrap_or(offset);
        let found = bases.range(first..).take(count).map(|base| self.segment(*base));
        match found.collect::<Result<_, _>>()? {
            Some(segments) => Ok(segments),
            None => Ok(select_from(self.segments()?, offset, count)),
        }
    }

    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn ReadFile>>, StorageError> {
        for path in self.paths(base, suffix) {
            match self.disk.open(&path, Access::Read) {
                Ok(file) => return Ok(Some(file)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // These indexes only shorten a scan.
                Err(error)
                    if error.kind() == io::ErrorKind::PermissionDenied
                        && matches!(suffix, Suffix::OffsetIndex | Suffix::TimeIndex) => {}
                Err(error) => return Err(StorageError::io("open", &path)(error)),
            }
        }
        Ok(None)
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        let paths = match parse_file_name(name) {
            Some((base, suffix)) => self.paths(base, suffix),
            None => vec![self.dir.join(name)],
        };
        for path in paths {
            if let Some(bytes) = read_small(&*self.disk, &path).map_err(StorageError::io("read", &path))? {
                return Ok(Some(bytes));
            }
        }
        Ok(None)
    }

    fn origin_of(&self, _: Offset) -> Option<&dyn SegmentSource> {
        Some(self)
    }

    fn has_checksums(&self, _: Offset) -> bool {
        self.disk.has_checksums(&self.dir)
    }
}

/// Some `bytes` of a file.
#[derive(Debug)]
pub struct Window {
    pub file: Arc<dyn ReadFile>,
    pub bytes: Range<u64>,
}

impl ReadFile for Window {
    fn len(&self) -> io::Result<u64> {
        Ok(self.bytes.end - self.bytes.start)
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let rest = usize::try_from(self.len()?.saturating_sub(position)).unwrap_or(usize::MAX);
        match rest.min(buffer.len()) {
            0 => Ok(0),
            count => self.file.read_some_at(&mut buffer[..count], self.bytes.start + position),
        }
    }
}

/// A file that a source has made up.
#[derive(Debug)]
pub struct InMemory(pub bytes::Bytes);

impl ReadFile for InMemory {
    fn len(&self) -> io::Result<u64> {
        Ok(self.0.len() as u64)
    }

    fn read_some_at(&self, buffer: &mut [u8], position: u64) -> io::Result<usize> {
        let mut rest = usize::try_from(position).ok().and_then(|at| self.0.get(at..)).unwrap_or_default();
        io::Read::read(&mut rest, buffer)
    }
}

/// The offsets in those of `names` that have this suffix.
pub fn bases_in(names: &[String], suffix: Suffix) -> BTreeSet<Offset> {
    let files = names.iter().filter_map(|name| parse_file_name(name));
    files.filter_map(|(base, found)| (found == suffix).then_some(base)).collect()
}
