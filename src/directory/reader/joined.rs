//! Joins the two logs that a prefix may have of a partition. The tier's counts wherever it has an offset, and the backup's adds
//! what comes before and after that.

use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_bucket::{RemoteLog, TierFolder, TierManifest};
use klamm_log_reader::{LogReader, Splice, Stretch};
use klamm_record::BatchHeader;
use klamm_storage::checkpoint::{PARTITION_METADATA_FILE, render_partition_metadata};
use klamm_storage::disk::ReadFile;
use klamm_storage::gaps::{is_filler, shows_compaction};
use klamm_storage::log_files::Suffix;
use klamm_storage::source::{SegmentFile, SegmentSource};
use klamm_storage::{StorageError, epoch_at};
use klamm_types::{Offset, Uuid};
use parking_lot::Mutex;

use super::tier::first_difference;

/// The backup's log of a partition with the same topic ID.
#[derive(Debug)]
pub(super) struct CopiedLog {
    pub(super) log: LogReader,
    /// It has left its older records to the tier.
    pub(super) is_tail: bool,
    /// When a run last copied it to its end.
    pub(super) complete_ms: Option<i64>,
}

/// Offsets that a joined log does not have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Lack {
    /// The backup has records there that are not known to be of the tier's log.
    LeftOut(Range<Offset>),
    /// A repair had emptied them before their upload, and the backup has their records.
    Emptied(Range<Offset>),
    /// The tier has them of a topic that was deleted. The backup has the one that was restored afterwards.
    Replaced(Range<Offset>),
    /// Neither has them. It `is_loss` if the backup has relied on the tier for them.
    Hole { offsets: Range<Offset>, open_transactions: usize, is_loss: bool },
}

#[derive(Debug)]
pub(super) struct Join {
    source: Arc<dyn SegmentSource>,
    pub(super) offsets: Range<Offset>,
    pub(super) lacks: Vec<Lack>,
    /// The manifest's number and the backup's segments that it was made of.
    made_of: (u64, Vec<SegmentFile>),
}

/// The one place that decides which records of a backup and a tier belong together.
fn join(remote: &RemoteLog, copy: Option<&CopiedLog>) -> Result<Join, StorageError> {
    let manifest = remote.manifest();
    let offsets = Offset(manifest.start_offset)..Offset(manifest.end_offset);
    let source = Arc::new(remote.clone());
    let mut tier =
        Stretch { log: LogReader::new(source.clone()).starting_at(offsets.start), offsets: offsets.clone() };
    let mut join = Join { source, offsets, lacks: Vec::new(), made_of: (manifest.number, Vec::new()) };
    let Some(copy) = copy else { return Ok(join) };
    join.made_of.1 = copy.log.segments()?;
    let copied = copy.log.log_start_offset()?..copy.log.log_end_offset()?;
    let whole = Stretch { log: copy.log.clone(), offsets: copied.clone() };
    let is_relied_on = copy.is_tail && manifest.deleted_ms.is_none();
    let stretches: Vec<Stretch> = if manifest.segments.is_empty() {
        if is_relied_on && tier.offsets.end < copied.start {
            join.lacks.push(Lack::Hole {
                offsets: tier.offsets.end..copied.start,
                open_transactions: 0,
                is_loss: true,
            });
        }
        let is_ahead = copied.end < tier.offsets.end;
        let own = if is_ahead && copied.is_empty() { None } else { Some(whole) };
        own.into_iter().chain(is_ahead.then_some(tier)).collect()
    } else if has_replaced(copy, &whole, manifest, &tier)? {
        join.lacks.push(Lack::Replaced(tier.offsets));
        vec![whole]
    } else {
        join.lacks.extend(emptied(&whole, manifest)?);
        let head = head_of(&whole, &mut tier, &mut join.lacks)?;
        let tail = tail_of(copy, &whole, remote, &tier, &mut join.lacks)?;
        if head.is_none() && tail.is_none() {
            return Ok(join);
        }
        head.into_iter().chain([tier]).chain(tail).collect()
    };
    let splice = Splice::new(remote.location(), &stretches)?;
    join.lacks.extend(splice.holes.iter().cloned().map(|(offsets, open_transactions)| Lack::Hole {
        is_loss: is_relied_on && offsets.start == join.offsets.end,
        offsets,
        open_transactions,
    }));
    if let (Some(first), Some(last)) = (stretches.first(), stretches.last()) {
        join.offsets = first.offsets.start..last.offsets.end;
    }
    Ok(Join { source: Arc::new(splice), ..join })
}

/// Whether the copy is of a later log than the tier's: it was made after the topic's deletion, and does not continue that.
fn has_replaced(
    copy: &CopiedLog,
    whole: &Stretch,
    manifest: &TierManifest,
    tier: &Stretch,
) -> Result<bool, StorageError> {
    if copy.is_tail || manifest.deleted_ms.is_none() || copy.complete_ms <= manifest.deleted_ms {
        return Ok(false);
    }
    Ok(whole.offsets.end < tier.offsets.end || differ(whole, manifest, tier)?)
}

/// The offsets of which the tier has empty batches, and the copy has records.
fn emptied(copy: &Stretch, manifest: &TierManifest) -> Result<Vec<Lack>, StorageError> {
    let mut lacks = Vec::new();
    for &(start, end) in manifest.segments.iter().flat_map(|segment| &segment.emptied) {
        let start = Offset(start.max(manifest.start_offset)).max(copy.offsets.start);
        let offsets = start..Offset(end).min(copy.offsets.end);
        let mut next = offsets.start;
        while next < offsets.end {
            let Some(header) = copy.log.batch_at(next)?.and_then(|batch| batch.header) else { break };
            if header.base_offset < offsets.end && header.record_count > 0 && !header.is_control() {
                lacks.push(Lack::Emptied(offsets));
                break;
            }
            next = header.next_offset();
        }
    }
    Ok(lacks)
}

/// Whether the two are known to have different records at an offset.
fn differ(copy: &Stretch, manifest: &TierManifest, tier: &Stretch) -> Result<bool, StorageError> {
    let both = copy.offsets.start.max(tier.offsets.start)..copy.offsets.end.min(tier.offsets.end);
    Ok(!both.is_empty()
        && (first_difference(manifest, &copy.log)?.is_some()
            || differ_at(&copy.log, &tier.log, both.end.previous())?))
}

/// What `copy` has before the tier. That then begins with a whole batch.
fn head_of(
    copy: &Stretch,
    tier: &mut Stretch,
    lacks: &mut Vec<Lack>,
) -> Result<Option<Stretch>, StorageError> {
    let Range { start, mut end } = copy.offsets;
    if start >= tier.offsets.start.min(end) {
        return Ok(None);
    }
    let batch_start = |log: &LogReader, offset: Offset| {
        Ok::<_, StorageError>(log.batch_at(offset)?.map_or(offset, |batch| batch.base_offset.min(offset)))
    };
    let seam = batch_start(&tier.log, tier.offsets.start)?;
    let is_other = end > seam && differ_at(&copy.log, &tier.log, seam)?;
    if end > seam {
        end = batch_start(&copy.log, seam)?;
    }
    if start >= end {
        return Ok(None);
    }
    if is_other || goes_back(&copy.log, end, &tier.log, tier.offsets.start)? {
        lacks.push(Lack::LeftOut(start..end));
        return Ok(None);
    }
    tier.offsets.start = seam;
    Ok(Some(Stretch { log: copy.log.clone(), offsets: start..end }))
}

/// What the copy has after the tier.
fn tail_of(
    copy: &CopiedLog,
    whole: &Stretch,
    remote: &RemoteLog,
    tier: &Stretch,
    lacks: &mut Vec<Lack>,
) -> Result<Option<Stretch>, StorageError> {
    let (manifest, seam) = (remote.manifest(), tier.offsets.end);
    let Stretch { log, offsets } = whole;
    if differ(whole, manifest, tier)? {
        lacks.push(Lack::LeftOut(offsets.start.max(tier.offsets.start)..offsets.end));
        return Ok(None);
    }
    let tail = offsets.start.max(seam)..offsets.end;
    if tail.end <= seam || (tail.is_empty() && !copy.is_tail) {
        return Ok(None);
    }
    // A restore can set a topic back under its ID. Otherwise the tier's last segment was written before the copy's later records.
    let written_ms = manifest.segments.last().map(|segment| segment.modified_ms);
    let is_set_back = remote.key().created_at != 0
        && !copy.is_tail
        && copy.complete_ms.is_some_and(|complete_ms| written_ms > Some(complete_ms));
    let is_inside_batch = offsets.start < seam && log.batch_at(seam)?.is_some_and(|it| it.base_offset < seam);
    if !tail.is_empty() && (is_set_back || is_inside_batch || goes_back(&tier.log, seam, log, tail.start)?) {
        lacks.push(Lack::LeftOut(tail));
        return Ok(None);
    }
    Ok(Some(Stretch { log: log.clone(), offsets: tail }))
}

/// Whether both have `offset` in batches that are as they were written, and not the same.
fn differ_at(one: &LogReader, other: &LogReader, offset: Offset) -> Result<bool, StorageError> {
    let crc = |log: &LogReader| {
        let header = log.batch_at(offset)?.and_then(|batch| batch.header);
        let is_original = |it: &BatchHeader| !is_filler(it) && !shows_compaction(it) && !it.is_erased();
        Ok::<_, StorageError>(
            header.filter(|it| it.base_offset <= offset && is_original(it)).map(|it| it.crc),
        )
    };
    Ok(crc(one)?.zip(crc(other)?).is_some_and(|(one, other)| one != other))
}

/// Whether `later` has a lower leader epoch at `start` than `earlier` has before `end`, which no log can.
fn goes_back(
    earlier: &LogReader,
    end: Offset,
    later: &LogReader,
    start: Offset,
) -> Result<bool, StorageError> {
    let earlier = epoch_at(&earlier.leader_epochs()?, end.previous());
    let later = epoch_at(&later.leader_epochs()?, start);
    Ok(earlier.zip(later).is_some_and(|(earlier, later)| later < earlier))
}

/// Joins the two again whenever a follower has let one of them change.
#[derive(Debug)]
pub(super) struct JoinedLog {
    location: PathBuf,
    topic_id: Uuid,
    folder: Arc<TierFolder>,
    copy: Option<CopiedLog>,
    last: Mutex<Arc<Join>>,
}

impl JoinedLog {
    pub(super) fn new(
        folder: Arc<TierFolder>,
        copy: Option<CopiedLog>,
        topic_id: Uuid,
    ) -> Result<Self, StorageError> {
        let remote = folder.log();
        let last = Mutex::new(Arc::new(join(&remote, copy.as_ref())?));
        Ok(Self { location: remote.location().to_owned(), topic_id, folder, copy, last })
    }

    pub(super) fn current(&self) -> Result<Arc<Join>, StorageError> {
        let remote = self.folder.log();
        let copied = self.copy.as_ref().map(|copy| copy.log.segments()).transpose()?.unwrap_or_default();
        let mut last = self.last.lock();
        if last.made_of != (remote.manifest().number, copied) {
            *last = Arc::new(join(&remote, self.copy.as_ref())?);
        }
        Ok(Arc::clone(&last))
    }

    fn source(&self) -> Arc<dyn SegmentSource> {
        Arc::clone(&self.last.lock().source)
    }
}

impl SegmentSource for JoinedLog {
    fn location(&self) -> &Path {
        &self.location
    }

    fn path(&self, base: Offset, suffix: Suffix) -> PathBuf {
        self.source().path(base, suffix)
    }

    fn file_names(&self) -> Result<Vec<String>, StorageError> {
        self.source().file_names()
    }

    fn segments(&self) -> Result<Vec<SegmentFile>, StorageError> {
        self.current()?.source.segments()
    }

    fn open(&self, base: Offset, suffix: Suffix) -> Result<Option<Arc<dyn ReadFile>>, StorageError> {
        self.source().open(base, suffix)
    }

    fn read(&self, name: &str) -> Result<Option<Vec<u8>>, StorageError> {
        if name == PARTITION_METADATA_FILE {
            return Ok(Some(render_partition_metadata(self.topic_id)));
        }
        self.source().read(name)
    }

    fn origin_of(&self, base: Offset) -> Option<&dyn SegmentSource> {
        self.source().origin_of(base).map(|_| self as &dyn SegmentSource)
    }

    fn has_checksums(&self, offset: Offset) -> bool {
        self.folder.log().has_checksums(offset)
    }

    fn max_timestamp_ms(&self, base: Offset) -> Option<i64> {
        self.source().max_timestamp_ms(base)
    }
}
