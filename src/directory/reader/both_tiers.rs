//! The log of a tiered partition in a broker's directory: its segments in the tier, and then the local ones.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_bucket::{PartitionKey, RemoteLog, Tier};
use klamm_log_reader::LogReader;
use klamm_storage::StorageError;
use klamm_storage::disk::ReadFile;
use klamm_storage::log_files::{Suffix, parse_file_name};
use klamm_storage::source::{PartitionFiles, SegmentFile, SegmentSource, Window};
use klamm_types::Offset;
use parking_lot::Mutex;

#[derive(Debug)]
pub(super) struct BothTiers {
    local: PartitionFiles,
    tier: Arc<Tier>,
    key: PartitionKey,
    /// The log start offset when it was opened.
    start: Offset,
    /// For the first local segment as last seen. A broker may delete that at any time.
    remote: Mutex<Option<Arc<RemotePart>>>,
}

/// The segments that precede a local one.
#[derive(Debug)]
struct RemotePart {
    log: RemoteLog,
    end: Offset,
    /// Replicas roll at different offsets, so the last one may be cut short.
    segments: Vec<SegmentFile>,
}

impl BothTiers {
    pub(super) fn new(local: PartitionFiles, tier: Arc<Tier>, key: PartitionKey, start: Offset) -> Self {
        Self { local, tier, key, start, remote: Mutex::default() }
    }

    /// The log start offset according to the tier, which is read for this if the log has records there.
    pub(super) fn remote_start(&self) -> Result<Offset, StorageError> {
        self.segments()?;
        Ok(self.known().map_or(self.start, |part| Offset(part.log.manifest().start_offset)))
    }

    fn known(&self) -> Option<Arc<RemotePart>> {
        self.remote.lock().clone()
    }

    /// The remote part, if the segment with this base offset is in it.
    fn part_with(&self, base: Offset) -> Option<Arc<RemotePart>> {
        self.known().filter(|part| base < part.end)
    }

    fn part_before(&self, end: Offset) -> Result<Arc<RemotePart>, StorageError> {
        let known = self.known();
        if let Some(part) = known.as_ref().filter(|part| part.end == end) {
            return Ok(Arc::clone(part));
        }
        let url = self.tier.url();
        let manifest =
            match known.map(|part| Arc::clone(part.log.manifest())).filter(|it| it.end_offset >= end.0) {
                Some(manifest) => Some(manifest),
                None => self
                    .tier
                    .manifest(&self.key)
                    .map_err(|error| StorageError::io("read", &url)(error.into()))?,
            };
        let lacking =
            || StorageError::Rejected(format!("{} lacks records before offset {end}", url.display()));
        let log = self.tier.log(&self.key, manifest.filter(|it| it.end_offset >= end.0).ok_or_else(lacking)?);
        let mut segments = log.segments()?;
        segments.retain(|segment| segment.base < end);
        let slot = segments.len().saturating_sub(1);
        if let Some(last) = segments.last_mut().filter(|_| log.manifest().segments[slot].end_offset > end.0) {
            let first_local = LogReader::new(Arc::new(log.only(slot))).header_at(last, end)?;
            last.bytes = first_local.map_or(last.bytes, |batch| batch.position);
        }
        Ok(Arc::clone(self.remote.lock().insert(Arc::new(RemotePart { log, end, segments }))))
    }
}

impl SegmentSource for BothTiers {
    fn location(&self) -> &Path {
        self.local.location()
    }

    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        self.part_with(base).map_or_else(|| self.local.path(base, suffix), |part| part.log.path(base, suffix))
    }

    fn file_names(&self) -> Result<Vec<String>, StorageError> {
        let mut names = self.local.file_names()?;
        if let Some(part) = self.known() {
            let is_remote = |name: &String| parse_file_name(name).is_some_and(|(base, _)| base < part.end);
            names.extend(part.log.file_names()?.into_iter().filter(is_remote));
        }
        Ok(names)
    }

    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        let local = self.local.segments()?;
        let Some(first) = local.first().filter(|first| first.base > self.start) else { return Ok(local) };
        Ok([self.part_before(first.base)?.segments.as_slice(), &local].concat())
    }

    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn ReadFile>>, StorageError> {
        let Some(part) = self.part_with(base) else { return self.local.open(base, suffix) };
        let file = part.log.open(base, suffix)?;
        Ok(match part.segments.last().filter(|last| last.base == base && suffix == Suffix::Log) {
            Some(last) => {
                file.map(|file| Arc::new(Window { file, bytes: 0..last.bytes }) as Arc<dyn ReadFile>)
            }
            None => file,
        })
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        match parse_file_name(name).and_then(|(base, _)| self.part_with(base)) {
            Some(part) => part.log.read(name),
            None => self.local.read(name),
        }
    }

    fn origin_of(&self, _: Offset) -> Option<&dyn SegmentSource> {
        Some(self)
    }

    fn has_checksums(&self, base: Offset) -> bool {
        self.part_with(base).is_some()
    }

    fn max_timestamp_ms(&self, base: Offset) -> Option<i64> {
        self.part_with(base)?.log.max_timestamp_ms(base)
    }
}
