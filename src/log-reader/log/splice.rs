//! One log that is made of stretches of others, with empty batches for the offsets that none of them has.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use klamm_storage::checkpoint::{LEADER_EPOCH_FILE, render_epochs};
use klamm_storage::disk::ReadFile;
use klamm_storage::fillers::{fill_with_markers, new_marker};
use klamm_storage::log_files::{Suffix, file_name, parse_file_name};
use klamm_storage::scan::{SCAN_WINDOW, ScannedBatch};
use klamm_storage::source::{InMemory, SegmentFile, SegmentSource, Window};
use klamm_storage::{Damage, DamageKind, StorageError, epochs_to_append};
use klamm_types::{LeaderEpoch, Offset};

use super::LogReader;

/// The batches of `log` in `offsets`, which begin and end between two of them.
#[derive(Debug, Clone)]
pub struct Stretch {
    pub log: LogReader,
    pub offsets: Range<Offset>,
}

/// It shows the files of its stretches as they were when it was made.
#[derive(Debug)]
pub struct Splice {
    location: PathBuf,
    /// By base offset.
    parts: BTreeMap<Offset, Part>,
    /// The producer snapshots, each with the log that has it.
    snapshots: BTreeMap<Offset, Arc<dyn SegmentSource>>,
    epochs: Vec<(LeaderEpoch, Offset)>,
    /// The offsets between the stretches, each with the number of transactions that were open before them.
    pub holes: Vec<(Range<Offset>, usize)>,
}

#[derive(Debug)]
enum Part {
    /// Some `bytes` of the segment at `base`.
    Slice {
        source: Arc<dyn SegmentSource>,
        base: Offset,
        bytes: Range<u64>,
        suffixes: Vec<Suffix>,
    },
    Filler(Bytes),
}

impl Splice {
    /// `stretches` are in order, and do not overlap.
    pub fn new(location: &Path, stretches: &[Stretch]) -> Result<Self, StorageError> {
        let mut splice = Self {
            location: location.to_owned(),
            parts: BTreeMap::new(),
            snapshots: BTreeMap::new(),
            epochs: Vec::new(),
            holes: Vec::new(),
        };
        for (slot, stretch) in stretches.iter().enumerate() {
            splice.add(stretch, slot == 0)?;
            let next = stretches.get(slot + 1).map(|next| next.offsets.start);
            if let Some(next) = next.filter(|next| *next > stretch.offsets.end) {
                splice.fill(&stretch.log, stretch.offsets.end..next)?;
            }
        }
        Ok(splice)
    }

    /// The first segment of all stays whole: a log may start within it.
    fn add(&mut self, Stretch { log, offsets }: &Stretch, is_first: bool) -> Result<(), StorageError> {
        let names = log.source.file_names()?;
        let mut files: BTreeMap<Offset, Vec<Suffix>> = BTreeMap::new();
        for (base, suffix) in names.iter().filter_map(|name| parse_file_name(name)) {
            if suffix != Suffix::Snapshot {
                files.entry(base).or_default().push(suffix);
            } else if offsets.start < base && base <= offsets.end {
                self.snapshots.insert(base, Arc::clone(&log.source));
            }
        }
        let segments = if offsets.is_empty() { Vec::new() } else { log.segments()? };
        for (slot, segment) in segments.iter().enumerate() {
            let next = segments.get(slot + 1).map(|next| next.base);
            if segment.base >= offsets.end || next.is_some_and(|next| next <= offsets.start) {
                continue;
            }
            let position = |offset| {
                Ok::<_, StorageError>(log.header_at(segment, offset)?.map_or(segment.bytes, |it| it.position))
            };
            let is_cut = !is_first && segment.base < offsets.start;
            let (base, from) =
                if is_cut { (offsets.start, position(offsets.start)?) } else { (segment.base, 0) };
            let ends_inside = offsets.end < next.unwrap_or(Offset(i64::MAX));
            let to = if ends_inside { position(offsets.end)? } else { segment.bytes };
            let suffixes = files.remove(&segment.base).unwrap_or_default();
            let source = Arc::clone(&log.source);
            self.parts.insert(
                base,
                Part::Slice { source, base: segment.base, bytes: from..to.max(from), suffixes },
            );
        }
        let latest = self.epochs.last().map(|(epoch, _)| *epoch);
        self.epochs.extend(epochs_to_append(&log.leader_epochs()?, offsets.clone(), latest));
        Ok(())
    }

    /// The marker of a transaction that is open in `before` may be in the hole, so that a later one must not decide it.
    fn fill(&mut self, before: &LogReader, hole: Range<Offset>) -> Result<(), StorageError> {
        let mut open = BTreeMap::new();
        let mut cursor = before.cursor(before.last_stable_offset(hole.start)?);
        while let Some(bytes) = cursor.read_intact(SCAN_WINDOW, hole.start, drop)? {
            for header in ScannedBatch::all_in(&bytes).filter_map(|(batch, _)| batch.header) {
                if header.is_control() {
                    open.remove(&header.producer_id);
                } else if header.is_transactional() {
                    open.insert(header.producer_id, header.producer_epoch);
                }
            }
        }
        let markers =
            open.iter().map(|(id, epoch)| new_marker(*id, *epoch, false)).collect::<io::Result<_>>();
        let markers = markers.map_err(StorageError::io("read", &self.location))?;
        let Some(bytes) = fill_with_markers(hole.clone(), &self.epochs, markers) else {
            let why = format!("it is unknown which of {} open transactions ended there", open.len());
            return Err(Damage::new(DamageKind::Missing, &self.location, hole, why).into());
        };
        self.parts.insert(hole.start, Part::Filler(bytes.into()));
        self.holes.push((hole, open.len()));
        Ok(())
    }

    /// The source and the base offset that the segment at `base` has there.
    fn origin(&self, base: Offset) -> Option<(&dyn SegmentSource, Offset)> {
        match self.parts.get(&base)? {
            Part::Slice { source, base, .. } => Some((&**source, *base)),
            Part::Filler(_) => None,
        }
    }
}

/// An index for `bytes` of its segment, whose first offset is `offsets` after that of the segment.
fn shifted(index: &[u8], suffix: Suffix, offsets: i64, bytes: &Range<u64>) -> Vec<u8> {
    let less = |field: &[u8], amount: i64| {
        let value = u32::from_be_bytes(field.try_into().ok()?);
        Some(u32::try_from(i64::from(value) - amount).ok()?.to_be_bytes())
    };
    let position = i64::try_from(bytes.start).unwrap_or(i64::MAX);
    match suffix {
        Suffix::OffsetIndex => {
            let entry = |it: &[u8; 8]| Some([less(&it[..4], offsets)?, less(&it[4..], position)?].concat());
            // A position of 0 would look like the end of the entries.
            index.as_chunks().0.iter().filter_map(entry).filter(|it| it[4..] != [0; 4]).flatten().collect()
        }
        Suffix::TimeIndex => {
            let entry = |it: &[u8; 12]| Some([&it[..8], &less(&it[8..], offsets)?].concat());
            index.as_chunks().0.iter().filter_map(entry).flatten().collect()
        }
        _ => index.to_vec(),
    }
}

impl SegmentSource for Splice {
    fn location(&self) -> &Path {
        &self.location
    }

    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        let own = || self.location.join(file_name(base, suffix));
        self.origin(base).map_or_else(own, |(source, base)| source.path(base, suffix))
    }

    fn file_names(&self) -> Result<Vec<String>, StorageError> {
        let mut names: Vec<String> =
            self.snapshots.keys().map(|it| file_name(*it, Suffix::Snapshot)).collect();
        for (base, part) in &self.parts {
            let suffixes =
                if let Part::Slice { suffixes, .. } = part { suffixes } else { &[Suffix::Log][..] };
            names.extend(suffixes.iter().map(|suffix| file_name(*base, *suffix)));
        }
        Ok(names)
    }

    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        let size = |part: &Part| match part {
            Part::Slice { bytes, .. } => bytes.end - bytes.start,
            Part::Filler(bytes) => bytes.len() as u64,
        };
        Ok(self.parts.iter().map(|(base, part)| SegmentFile { base: *base, bytes: size(part) }).collect())
    }

    fn open(&self, at: Offset, suffix: Suffix) -> Result<Option<Arc<dyn ReadFile>>, StorageError> {
        let in_memory = |bytes: Bytes| Arc::new(InMemory(bytes)) as Arc<dyn ReadFile>;
        match (self.parts.get(&at), suffix) {
            (_, Suffix::Snapshot) => self.snapshots.get(&at).map_or(Ok(None), |it| it.open(at, suffix)),
            (Some(Part::Filler(bytes)), Suffix::Log) => Ok(Some(in_memory(bytes.clone()))),
            (Some(Part::Slice { source, base, bytes, .. }), Suffix::Log) => {
                let file = source.open(*base, suffix)?;
                Ok(file.map(|file| Arc::new(Window { file, bytes: bytes.clone() }) as _))
            }
            (Some(Part::Slice { source, base, .. }), _) if *base == at => source.open(at, suffix),
            (Some(Part::Slice { source, base, bytes, .. }), _) => {
                let index = source.read(&file_name(*base, suffix))?;
                Ok(index.map(|index| in_memory(shifted(&index, suffix, at - *base, bytes).into())))
            }
            _ => Ok(None),
        }
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        let Some((base, suffix)) = parse_file_name(name) else {
            return Ok((name == LEADER_EPOCH_FILE).then(|| render_epochs(self.epochs.iter().copied())));
        };
        let read = |file: Arc<dyn ReadFile>| {
            let mut bytes = vec![0; file.len()? as usize];
            file.read_at(&mut bytes, 0).map(|_| bytes)
        };
        self.open(base, suffix)?
            .map(read)
            .transpose()
            .map_err(StorageError::io("read", &self.path(base, suffix)))
    }

    fn origin_of(&self, base: Offset) -> Option<&dyn SegmentSource> {
        self.origin(base).filter(|(_, there)| *there == base).map(|_| self as &dyn SegmentSource)
    }

    fn max_timestamp_ms(&self, base: Offset) -> Option<i64> {
        self.origin(base).and_then(|(source, base)| source.max_timestamp_ms(base))
    }
}
