//! Verifies one partition: checks its file names and small files, splits its segments into units, and collects the
//! result.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use klamm_log_reader::{DirectoryReader, LogReader, PartitionFiles, SegmentFile, Situation, State};
use klamm_record::{BatchFrame, FRAME_SIZE, MAGIC};
use klamm_storage::checkpoint::{LEADER_EPOCH_FILE, MetaProperties, PARTITION_METADATA_FILE};
use klamm_storage::disk::{Access, Disk};
use klamm_storage::gaps::{has_time_entries, missing_at_start};
use klamm_storage::log_end::Checkpointed;
use klamm_storage::log_files::Suffix;
use klamm_storage::{DamageKind, DirKind, producer_snapshot};
use klamm_types::{LeaderEpoch, METADATA_TOPIC, Offset, TopicPartition, Uuid};
use parking_lot::Mutex;

use crate::context::Context;
use crate::finding::{Finding, Findings, Remedy, Severity};
use crate::info::{DirectoryInfo, KnownMetadata, compaction_state, read_bounded, situation_of};
use crate::losses::Losses;
use crate::merge::Merger;
use crate::names::Names;
use crate::outcome::LogOutcome;
use crate::plan_units::{Unit, plan_all_units};
use crate::quorum::{self, MetadataSnapshots};
use crate::text::{self, ParsedFile};
use crate::time_ranges;
use crate::unit::{ScanBuffers, UnitReport, read_unit};

/// The topic id of the metadata log.
const METADATA_TOPIC_ID: Uuid = Uuid::ONE;

/// The verification of one log. Its units can be read concurrently.
#[derive(Debug)]
pub struct LogCheck {
    context: Context,
    kind: DirKind,
    remote: Remote,
    units: Vec<Unit>,
    files: u64,
    /// Findings about the small files and file names.
    findings: Findings,
    /// Only for the metadata log.
    metadata: Option<MetadataSnapshots>,
    merge: Mutex<Merger>,
}

/// Where the records before the first segment may be.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Remote {
    Nowhere,
    OwnTier,
    /// In Apache Kafka's remote storage, or in a tier that no readable metadata describes.
    Elsewhere,
}

impl LogCheck {
    /// Checks the file names and small files, and plans the units.
    pub fn plan(
        disk: Arc<dyn Disk>,
        dir: &Path,
        partition: Option<TopicPartition>,
        kind: DirKind,
        info: Option<&DirectoryInfo>,
        known: Option<&KnownMetadata>,
    ) -> io::Result<Self> {
        let mut findings = Findings::default();
        let state = state_of_log(info, kind);
        let mut names = Names::list(&*disk, dir, state, &mut findings)?;
        let first_base = names.segments.first().map_or(Offset::ZERO, |first| first.base);
        let current = info.filter(|_| kind == DirKind::Current);
        let of = |offsets: fn(&DirectoryInfo) -> &super::info::Offsets| {
            offsets(current?).as_ref()?.get(partition.as_ref()?).copied()
        };
        let listed_start = of(|info| &info.log_starts);
        let log_start = first_base.max(listed_start.unwrap_or(first_base));
        let situation = partition.as_ref().map_or(Situation::UNKNOWN, |it| situation_of(it, kind, known));
        // What the metadata log has under a stray's name is another log.
        let known = if situation.is_stray() { None } else { known };
        let compaction = compaction_state(situation, partition.as_ref(), current);
        if compaction.is_compacted()
            && state != State::Running
            && !names.has_cleaned
            && !disk.has_checksums(dir)
        {
            names.remove_leftovers(&LogReader::in_dir(Arc::clone(&disk), dir), &mut findings);
        }
        let replicas = partition.as_ref().and_then(|partition| known?.partition(partition));
        let mut context = Context {
            source: PartitionFiles::new(Arc::clone(&disk), dir),
            parent: parent_of(&disk, dir, info),
            disk,
            dir: dir.to_owned(),
            state,
            segments: names.segments.clone(),
            swapped: names.swapped.clone(),
            snapshots: names.snapshots.clone(),
            time_ranges: names.time_ranges.clone(),
            epochs: None,
            epoch_max: replicas.map(|known| known.leader_epoch).filter(|_| is_settled(state, known)),
            log_start,
            listed_start,
            recovery_point: of(|info| &info.recovery_points),
            high_watermark: of(|info| &info.high_watermarks),
            is_compacted: compaction.is_compacted() || names.has_cleaned,
            compaction,
            is_whole: true,
            may_be_old: info.and_then(|it| it.meta.as_ref()).is_none_or(MetaProperties::is_from_zookeeper),
            partition,
        };
        load_epochs(&mut context, &mut findings)?;
        check_snapshots(&context, &mut findings)?;
        check_orphans(&context, &names, &mut findings);
        check_topic_id(&context, known, &mut findings)?;
        let metadata = check_quorum_files(&context, &mut names, info, known, &mut findings)?;
        let units = plan_all_units(&context)?;
        let remote = check_remote(&context, known, &mut findings);
        Ok(Self {
            context,
            kind,
            remote,
            units,
            files: names.files,
            findings,
            metadata,
            merge: Mutex::default(),
        })
    }

    /// Keeps every finding that a repair needs, however many there are.
    pub fn prepare_repair(&mut self) {
        self.merge.get_mut().is_for_repair = true;
    }

    pub fn unit_count(&self) -> usize {
        self.units.len()
    }

    /// The bytes of all its `.log` files.
    pub fn size_bytes(&self) -> u64 {
        self.context.segments.iter().map(|segment| segment.bytes).sum()
    }

    pub fn dir(&self) -> &Path {
        &self.context.dir
    }

    /// The number of units merged so far. Reading far ahead of it accumulates reports in memory.
    pub fn joined(&self) -> usize {
        self.merge.lock().next_unit
    }

    /// Any thread may read any unit, but each only once.
    pub fn read(
        &self,
        unit: usize,
        buffers: &mut ScanBuffers,
        progress: &(dyn Fn(u64) + Sync),
    ) -> io::Result<()> {
        let read = read_unit(&self.context, &self.units[unit], buffers, progress);
        // An unreadable unit must not block the merge of later ones.
        let (report, failed) = match read {
            Ok(report) => (report, Ok(())),
            Err(error) => (UnitReport::gone(&self.units[unit]), Err(error)),
        };
        failed.and(self.merge.lock().add_report(&self.context, &self.units, unit, report, buffers))
    }

    /// Call this after all units were read.
    pub fn finish(self) -> LogOutcome {
        let Self { context, kind, remote, files, mut findings, metadata, merge, .. } = self;
        let merged = merge.into_inner().finish(&context);
        findings.append(merged.findings);
        check_foreign_segments(&context, &mut findings);
        let recovery_cut = excuse_unsynced_end(&context, &mut findings);
        let end = merged.end.unwrap_or(context.log_start);
        match metadata {
            Some(snapshots) => {
                snapshots.check_end(&context, end, &mut findings);
                snapshots.conclude(context.segments.first().map(|first| first.base), end, &mut findings);
            }
            None if is_of_old_broker(&context) => {
                let losses = findings.list_mut().iter_mut().filter(|it| it.remedy.lost_offsets().is_some());
                losses.for_each(|finding| finding.remedy = Remedy::OldFormat);
            }
            None if kind == DirKind::Current => check_last_snapshot(&context, end, &mut findings),
            None => {}
        }
        LogOutcome {
            missing_at_start: lost_first_segments(&context),
            reached_offset: reached_offset(&context),
            recovery_cut,
            start: context.log_start,
            is_tiered: remote != Remote::Nowhere,
            has_own_tier: remote == Remote::OwnTier,
            situation: context.situation(),
            first_base: context.segments.first().map(|first| first.base),
            last_segment: context.segments.last().map(|last| (last.base, last.bytes)),
            end,
            first_epoch_start: context.epochs.as_ref().and_then(|epochs| Some(epochs.first()?.1)),
            latest_epoch: context.epochs.as_ref().and_then(|epochs| epochs.last()).copied(),
            counts: merged.counts,
            losses: Losses::default(),
            segments: context.segments,
            dir: context.dir,
            partition: context.partition,
            kind,
            files,
            findings,
        }
    }
}

/// The state of the log in a folder of this `kind`, in the log directory `info`.
pub fn state_of_log(info: Option<&DirectoryInfo>, kind: DirKind) -> State {
    match info.map_or(State::Copy, DirectoryInfo::state) {
        // The startup that renamed it did not recover it first, so the clean shutdown file does not apply to it.
        State::Clean if kind == DirKind::Stray => State::Unclean,
        state => state,
    }
}

/// Returns the snapshots of the metadata log; `None` for any other log.
fn check_quorum_files(
    context: &Context,
    names: &mut Names,
    info: Option<&DirectoryInfo>,
    known: Option<&KnownMetadata>,
    findings: &mut Findings,
) -> io::Result<Option<MetadataSnapshots>> {
    if !context.is_metadata_log() {
        return Ok(None);
    }
    let node_id = info.and_then(|info| info.meta.as_ref()?.node_id);
    names.files += quorum::check_state(context, node_id, known, findings)?;
    let mut snapshots = MetadataSnapshots::new(known);
    for (offset, epoch, path) in &names.metadata_snapshots {
        snapshots.check(&*context.disk, path, *offset, *epoch)?;
    }
    Ok(Some(snapshots))
}

/// Whether the metadata log has all that the node has acted on. A standalone node syncs it first.
fn is_settled(state: State, known: Option<&KnownMetadata>) -> bool {
    state == State::Clean || (state == State::Unclean && known.is_some_and(KnownMetadata::is_standalone))
}

/// Whether the log has only messages from before Kafka 0.11, as far as the start of each segment shows. Such a broker wrote
/// neither leader epochs nor producer snapshots.
fn is_of_old_broker(context: &Context) -> bool {
    let magic = |segment: &SegmentFile| {
        let mut head = [0; FRAME_SIZE];
        let file = context.disk.open(&context.path(segment.base, Suffix::Log), Access::Read).ok()?;
        file.read_at(&mut head, 0).ok()?;
        Some(BatchFrame::parse(&head).ok()?.magic)
    };
    context.epochs.as_ref().is_none_or(Vec::is_empty)
        && context.segments.iter().filter_map(magic).max().is_some_and(|it| it < MAGIC)
}

fn parent_of(disk: &Arc<dyn Disk>, dir: &Path, info: Option<&DirectoryInfo>) -> Option<DirectoryReader> {
    let parent = dir.parent()?;
    let open = || DirectoryReader::at(Arc::clone(disk), parent);
    match info {
        Some(info) if info.path == parent => Some(info.reader.get_or_init(open).clone()),
        _ => Some(open()),
    }
}

/// The log as the commands read it.
fn reader_of(context: &Context) -> LogReader {
    let in_log_directory = || {
        context
            .parent
            .as_ref()?
            .log(context.partition.as_ref()?, context.situation())
            .ok()?
            .filter(|log| log.dir() == context.dir)
    };
    in_log_directory().unwrap_or_else(|| LogReader::new(Arc::new(context.source.clone())))
}

fn reached_offset(context: &Context) -> Offset {
    let checkpointed = Checkpointed {
        directory: context.state,
        recovery_point: context.recovery_point,
        high_watermark: context.high_watermark,
    };
    checkpointed.reached_offset(context.situation(), &context.disk, &context.dir)
}

/// A power failure explains damage where no checkpoint shows records, and the next start cuts it. A repair can still keep more.
/// Returns the offset of that cut.
fn excuse_unsynced_end(context: &Context, findings: &mut Findings) -> Option<Offset> {
    if findings.list().iter().all(|finding| finding.severity == Severity::Note) {
        return None;
    }
    let cut = reader_of(context).recovery_cut()?;
    findings.turn_into_notes(|finding| finding.offset >= Some(cut) && !finding.remedy.blocks_repair());
    Some(cut)
}

fn lost_first_segments(context: &Context) -> Option<Range<Offset>> {
    let first_epoch_start = context.epochs.as_ref().and_then(|epochs| Some(epochs.first()?.1));
    let lost = missing_at_start(context.segments.first()?.base, first_epoch_start, context.listed_start)?;
    if context.state != State::Running {
        return Some(lost);
    }
    // Retention may have been at work between the reads of these files.
    let damage = reader_of(context).damage_at_start().ok()??;
    (damage.kind == DamageKind::Missing).then_some(damage.offsets)
}

/// A repair would make the other files agree with such a segment. It is sought only where they disagree.
fn check_foreign_segments(context: &Context, findings: &mut Findings) {
    if findings.is_empty() {
        return;
    }
    let log = reader_of(context);
    for (slot, segment) in context.segments.iter().enumerate() {
        if let Ok(Some(damage)) = log.foreign_segment(&context.segments, slot)
            && damage.kind == DamageKind::Corrupt
        {
            findings.push(Finding::damage(damage.file, damage.why, Remedy::ForeignSegment).of(segment.base));
        }
    }
}

fn check_remote(context: &Context, known: Option<&KnownMetadata>, findings: &mut Findings) -> Remote {
    let first_base = context.segments.first().map_or(Offset::ZERO, |first| first.base);
    let listed_start = context.listed_start;
    let remote = match known.filter(|known| !known.is_unreadable) {
        Some(known) if context.situation().is_tiered() => {
            if known.tier_url.is_some() {
                Remote::OwnTier
            } else {
                Remote::Elsewhere
            }
        }
        None if listed_start.is_some_and(|start| suggests_tiering(start, first_base, context.state)) => {
            Remote::Elsewhere
        }
        _ => Remote::Nowhere,
    };
    if remote != Remote::Nowhere && first_base > listed_start.unwrap_or_default() {
        let what = format!("the records before offset {first_base} are in remote storage");
        findings.push(Finding::damage(&*context.dir, what, Remedy::Unread).with_severity(Severity::Note));
    }
    remote
}

/// Kafka always checkpoints the start offset of a tiered log, and that of other logs only if no segment starts there.
fn suggests_tiering(listed_start: Offset, first_base: Offset, state: State) -> bool {
    listed_start < first_base || (listed_start == first_base && state == State::Clean)
}

fn load_epochs(context: &mut Context, findings: &mut Findings) -> io::Result<()> {
    context.epochs = read_epochs(context, findings)?;
    if let Some((_, start)) = context.epochs.as_ref().and_then(|epochs| epochs.first())
        && (context.state != State::Clean || context.is_metadata_log() || context.segments.is_empty())
    {
        // Records were deleted, but the log start offset was not checkpointed before the crash. That of the metadata
        // log never is, nor one that the name of a lost segment showed.
        context.log_start = context.log_start.max(*start);
    }
    Ok(())
}

fn read_epochs(context: &Context, findings: &mut Findings) -> io::Result<Option<Vec<(LeaderEpoch, Offset)>>> {
    let path = context.dir.join(LEADER_EPOCH_FILE);
    // Kafka creates the file empty, and writes it with the first epoch.
    let Some(bytes) = read_bounded(&*context.disk, &path)?.filter(|bytes| !bytes.is_empty()) else {
        return Ok(None);
    };
    let ParsedFile { value, error } = text::epochs(&bytes);
    if let Some(error) = error {
        findings.push(
            Finding::damage(path, error, Remedy::RebuildEpochs).with_severity(context.severity_of_files()),
        );
    }
    Ok(value)
}

fn check_snapshots(context: &Context, findings: &mut Findings) -> io::Result<()> {
    for &offset in &context.snapshots {
        let path = context.path(offset, Suffix::Snapshot);
        // A running broker may have deleted it.
        let Some(bytes) = read_bounded(&*context.disk, &path)? else { continue };
        if let Err(why) = producer_snapshot::parse(&bytes) {
            let finding = Finding::damage(path, why, Remedy::DropSnapshot).of(offset);
            findings.push(finding.with_severity(context.severity_of_files()));
        }
    }
    Ok(())
}

/// A clean shutdown leaves a producer snapshot at the log end offset. Without one, Kafka's next startup forgets the
/// producers, and treats their next batches as out of order or new.
fn check_last_snapshot(context: &Context, end: Offset, findings: &mut Findings) {
    let has_batches = end > context.log_start && context.segments.iter().any(|segment| segment.bytes > 0);
    if context.state == State::Clean && has_batches && context.snapshots.last() != Some(&end) {
        let what = "the producer snapshot at the end of the log is missing";
        let path = context.path(end, Suffix::Snapshot);
        // A corrupt tail is already reported, and explains this.
        if !findings.list().iter().any(|finding| matches!(finding.remedy, Remedy::Truncate)) {
            findings.push(Finding::damage(path, what, Remedy::DropSnapshot).of(end));
        }
    }
}

fn check_orphans(context: &Context, names: &Names, findings: &mut Findings) {
    const ADVICE: &str = "its records are lost in this directory, unless --from names a copy that has them";
    if context.state == State::Running {
        return;
    }
    time_ranges::check_orphans(context, findings);
    let is_orphan = |base: &Offset| context.segments.binary_search_by_key(base, |one| one.base).is_err();
    let orphans = names.indexes.iter().filter(|(base, _)| is_orphan(base));
    let mut missing = BTreeSet::new();
    for &(base, suffix) in orphans {
        let finding = Finding::damage(
            context.path(base, suffix),
            "an index without its log",
            Remedy::RenameToKept("its log is missing"),
        );
        findings.push(finding.with_severity(context.severity_of_files()));
        missing.insert(base);
    }
    for base in missing {
        // A kill during retention may leave indexes before the first segment.
        let was_flushed =
            base >= context.log_start && context.recovery_point.is_some_and(|point| point > base);
        // No crash leaves a metadata log without any segment.
        let is_all = context.is_metadata_log() && context.segments.is_empty();
        // A segment is created before its indexes get entries.
        let was_written = base >= context.log_start
            && context.situation().has_no_other_replica()
            && !context.is_compacted
            && has_time_entries(&context.source, base);
        let severity =
            if was_flushed || is_all || was_written { Severity::Damage } else { context.severity_of_files() };
        let path = context.path(base, Suffix::Log);
        let remedy = if is_all { Remedy::LostMetadataEnd } else { Remedy::Manual(ADVICE) };
        let finding = Finding::damage(path, "it is missing, but its indexes are not", remedy);
        findings.push(finding.of(base).with_severity(severity));
    }
}

fn check_topic_id(
    context: &Context,
    metadata: Option<&KnownMetadata>,
    findings: &mut Findings,
) -> io::Result<()> {
    let path = context.dir.join(PARTITION_METADATA_FILE);
    let Some(partition) = &context.partition else { return Ok(()) };
    let is_quorum = partition.topic.as_str() == METADATA_TOPIC;
    let listed = metadata.and_then(|it| it.topic(partition)).map(|topic| topic.id);
    let due = if is_quorum { Some(METADATA_TOPIC_ID) } else { listed };
    let remedy = due.map_or(Remedy::Nothing, Remedy::WriteTopicId);
    let severity = context.severity_of_files();
    let has_batches = context.segments.iter().any(|segment| segment.bytes > 0);
    // Only the first flush syncs the file, so a power failure can leave it empty.
    let Some(bytes) = read_bounded(&*context.disk, &path)?.filter(|bytes| has_batches || !bytes.is_empty())
    else {
        if due.is_some() && has_batches {
            findings.push(Finding::damage(path, "the topic's id is missing", remedy).with_severity(severity));
        }
        return Ok(());
    };
    let ParsedFile { value, error } = text::topic_id(&bytes);
    if let Some(error) = error {
        findings.push(Finding::damage(&*path, error, remedy.clone()).with_severity(severity));
    }
    if let (Some(found), Some(due)) = (value, due)
        && found != due
    {
        // Startup would treat the directory as another topic's, and rename it as stray.
        let what = format!("the topic's id is {found}, in the metadata log it is {due}");
        findings.push(Finding::damage(path, what, remedy));
    } else if due.is_none()
        && has_batches
        && context.state == State::Clean
        && !context.situation().is_future()
        && metadata.zip(value).is_some_and(|(metadata, id)| has_lost_topic(metadata, id))
    {
        const ADVICE: &str = "if it does not belong here, move the folder out of the log directory; \
        'klamm consume FOLDER' reads it";
        let what =
            "the folder has records of a topic that the metadata log lacks: that log is truncated or older";
        findings.push(Finding::damage(&*context.dir, what, Remedy::Manual(ADVICE)));
    }
    Ok(())
}

/// A standalone node with one directory misses no deletion, so it stops with no folder of a deleted topic.
fn has_lost_topic(metadata: &KnownMetadata, id: Uuid) -> bool {
    metadata.is_standalone()
        && metadata.claimed.len() == 1
        && metadata.brokers.values().all(|broker| broker.directories.len() == 1)
        && metadata.topics.values().all(|topic| topic.id != id)
}
