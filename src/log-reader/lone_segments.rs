//! Segment files that the user has named, as the source of a log.

use std::collections::BTreeMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_storage::StorageError;
use klamm_storage::disk::{Access, Disk, ReadFile};
use klamm_storage::log_files::{Suffix, file_name, parse_file_name};
use klamm_storage::source::{PartitionFiles, SegmentFile, SegmentSource};
use klamm_types::Offset;

/// A segment file that is read without the other files of its directory.
#[derive(Debug, Clone)]
pub struct LoneSegment {
    pub path: PathBuf,
    pub bytes: u64,
    /// For a pipe, a temporary copy of its data.
    pub copy: Option<Arc<dyn ReadFile>>,
}

impl LoneSegment {
    pub fn open(&self, disk: &dyn Disk) -> io::Result<Arc<dyn ReadFile>> {
        match &self.copy {
            Some(copy) => Ok(Arc::clone(copy)),
            None => Ok(disk.open(&self.path, Access::Read)?),
        }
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

    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn ReadFile>>, StorageError> {
        let Some(segment) = self.segments.get(&base).filter(|_| suffix == Suffix::Log) else {
            return Ok(None);
        };
        segment.open(&**self.directory.disk()).map(Some).map_err(StorageError::io("open", &segment.path))
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        self.directory.read(name)
    }

    fn origin_of(&self, base: Offset) -> Option<&dyn SegmentSource> {
        has_original_name(&self.path(base, Suffix::Log)).then_some(&self.directory)
    }
}

/// The files next to a renamed segment may be those of another log.
pub fn has_original_name(segment: &Path) -> bool {
    let parsed = segment.file_name().and_then(|name| parse_file_name(name.to_str()?));
    parsed.is_some_and(|(_, suffix)| suffix == Suffix::Log)
}
