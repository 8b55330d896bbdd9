//! Where the segments of a log come from: a partition directory, or files that the user has named.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fmt, io};

use klamm_storage::StorageError;
use klamm_storage::disk::{Access, Disk, DiskFile, read_small};
use klamm_storage::log_files::{SWAP_SUFFIX, Suffix, file_name, parse_file_name};
use klamm_types::Offset;

use crate::preallocation::is_preallocated;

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
    /// The names that the log's files have in a partition directory, unordered.
    fn file_names(&self) -> Result<Vec<String>, StorageError>;
    /// The segments, oldest first.
    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError>;
    /// `None` if the log has no such file.
    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn DiskFile>>, StorageError>;
    /// Reads a small file by its name in a partition directory; `None` if there is none.
    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError>;
    /// Whether a segment has only unused, preallocated space from `position` on. Its batches end before `next`.
    fn is_preallocated(&self, _base: Offset, _position: u64, _next: Offset) -> bool {
        false
    }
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

    /// A file's regular path, and its `.swap` path during compaction.
    fn paths(&self, base: Offset, suffix: Suffix) -> [PathBuf; 2] {
        let name = file_name(base, suffix);
        [self.dir.join(&name), self.dir.join(format!("{name}{SWAP_SUFFIX}"))]
    }
}

impl SegmentSource for PartitionFiles {
    fn location(&self) -> &Path {
        &self.dir
    }

    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        self.dir.join(file_name(base, suffix))
    }

    fn file_names(&self) -> Result<Vec<String>, StorageError> {
        let entries = self.disk.list(&self.dir).map_err(StorageError::io("read", &self.dir))?;
        Ok(entries.into_iter().map(|entry| entry.name).collect())
    }

    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        let mut bases = BTreeSet::new();
        for name in self.file_names()? {
            let name = name.strip_suffix(SWAP_SUFFIX).unwrap_or(&name);
            bases.extend(parse_file_name(name).filter(|(_, suffix)| *suffix == Suffix::Log));
        }
        let mut segments = Vec::with_capacity(bases.len());
        for (base, suffix) in bases {
            // Skip a segment that was deleted after the listing.
            for path in self.paths(base, suffix) {
                if let Some(stat) = self.disk.stat(&path).map_err(StorageError::io("read", &self.dir))? {
                    segments.push(SegmentFile { base, bytes: stat.len });
                    break;
                }
            }
        }
        Ok(segments)
    }

    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn DiskFile>>, StorageError> {
        for path in self.paths(base, suffix) {
            match self.disk.open(&path, Access::Read) {
                Ok(file) => return Ok(Some(file)),
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                Err(error) => return Err(StorageError::io("open", &path)(error)),
            }
        }
        Ok(None)
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        let path = self.dir.join(name);
        read_small(&*self.disk, &path).map_err(StorageError::io("read", &path))
    }

    fn is_preallocated(&self, base: Offset, position: u64, next: Offset) -> bool {
        let path = self.path(base, Suffix::Log);
        let file = self.open(base, Suffix::Log).ok().flatten();
        file.is_some_and(|file| is_preallocated(&self.disk, &path, &*file, position, next))
    }
}

/// A segment file that is read without the other files of its directory.
#[derive(Debug, Clone)]
pub struct LoneSegment {
    pub path: PathBuf,
    pub bytes: u64,
    /// For a pipe, a temporary copy of its data.
    pub copy: Option<Arc<dyn DiskFile>>,
}

impl LoneSegment {
    pub fn open(&self, disk: &dyn Disk) -> io::Result<Arc<dyn DiskFile>> {
        self.copy.clone().map_or_else(|| disk.open(&self.path, Access::Read), Ok)
    }
}

/// Segment files of one directory that the user has named. The indexes next to them may be those of another log, so
/// this log has none.
#[derive(Debug, Clone)]
pub struct LoneSegments {
    directory: PartitionFiles,
    segments: BTreeMap<Offset, LoneSegment>,
}

impl LoneSegments {
    pub fn new(directory: PartitionFiles, segments: BTreeMap<Offset, LoneSegment>) -> Self {
        Self { directory, segments }
    }
}

impl SegmentSource for LoneSegments {
    fn location(&self) -> &Path {
        self.directory.location()
    }

    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        match self.segments.get(&base).filter(|_| suffix == Suffix::Log) {
            Some(segment) => segment.path.clone(),
            None => self.directory.path(base, suffix),
        }
    }

    fn file_names(&self) -> Result<Vec<String>, StorageError> {
        Ok(self.segments.keys().map(|base| file_name(*base, Suffix::Log)).collect())
    }

    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        Ok(self
            .segments
            .iter()
            .map(|(base, segment)| SegmentFile { base: *base, bytes: segment.bytes })
            .collect())
    }

    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn DiskFile>>, StorageError> {
        let Some(segment) = self.segments.get(&base).filter(|_| suffix == Suffix::Log) else {
            return Ok(None);
        };
        segment.open(&*self.directory.disk).map(Some).map_err(StorageError::io("open", &segment.path))
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        self.directory.read(name)
    }

    fn is_preallocated(&self, base: Offset, position: u64, next: Offset) -> bool {
        let path = self.path(base, Suffix::Log);
        let file = self.open(base, Suffix::Log).ok().flatten();
        file.is_some_and(|file| is_preallocated(&self.directory.disk, &path, &*file, position, next))
    }
}

/// The offsets in those of `names` that have this suffix.
pub(crate) fn bases_in(names: &[String], suffix: Suffix) -> BTreeSet<Offset> {
    let files = names.iter().filter_map(|name| parse_file_name(name));
    files.filter_map(|(base, found)| (found == suffix).then_some(base)).collect()
}

/// The files next to a renamed segment may be those of another log.
pub fn has_original_name(segment: &Path) -> bool {
    let parsed = segment.file_name().and_then(|name| parse_file_name(name.to_str()?));
    parsed.is_some_and(|(_, suffix)| suffix == Suffix::Log)
}
