//! Detects missing data. A missing, emptied or truncated segment has no corrupt bytes: it shows only in the offsets of
//! neighboring segments, in leftover indexes and in checkpoints.

use std::cell::{OnceCell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::rc::Rc;
use std::sync::Arc;

use klamm_cli_base::output::Output;
use klamm_log_reader::inspect::{Content, OffsetIndexFile, Runs, first_intact};
use klamm_log_reader::{
    CleanupPolicy, CompactionState, DirectoryReader, GapCause, GapDetector, GapVerdict, LogReader,
    PartitionFiles, SegmentFile, Situation, State, state_of,
};
use klamm_record::BatchHeader;
use klamm_storage::advice::{self, Loss, Place, advice};
use klamm_storage::disk::{Access, Disk};
use klamm_storage::listing::{Listing, Role};
use klamm_storage::log_files::{SWAP_SUFFIX, Suffix, file_name};
use klamm_storage::{Damage, DamageKind, DirKind, PartitionDir, StorageError};
use klamm_types::{Assignment, METADATA_TOPIC, Offset, TopicPartition};
use klamm_verify::{Severity, compaction_state, situation_of, state_of_log};

use crate::dump_segment::folder::{LogDirectories, LogDirectory};
use crate::dump_segment::lines::Target;

#[derive(Debug, Default)]
pub(super) struct LogSummary {
    offsets: Runs,
    /// Compaction never leaves such a record.
    pub(super) has_record_without_key: bool,
    pub(super) is_damaged: bool,
}

impl LogSummary {
    pub(super) fn batch(&mut self, header: &BatchHeader) {
        self.offsets.add(header.base_offset..header.next_offset());
    }

    /// Records an intact legacy message, of which only the last offset is known.
    pub(super) fn legacy(&mut self, base: Offset, last: Offset) {
        self.offsets.add(self.offsets.end().unwrap_or(base)..last.next());
    }
}

pub(super) struct Coverage {
    disk: Arc<dyn Disk>,
    dirs: BTreeMap<PathBuf, SegmentDirectory>,
    /// Shared by the partitions of each log directory, so that its checkpoints are parsed once.
    readers: RefCell<BTreeMap<PathBuf, Option<DirectoryReader>>>,
    log_directories: LogDirectories,
    /// Those of `dirs` that are metadata logs.
    metadata_logs: Vec<PathBuf>,
}

/// What is known about a folder besides its own files.
struct Surroundings {
    situation: Situation,
    state: State,
    /// Set if it is the current log of a partition.
    current: Option<PartitionDir>,
    /// The log directory whose checkpoints describe it.
    directory: Option<Rc<LogDirectory>>,
}

impl Surroundings {
    fn partition(&self) -> Option<&TopicPartition> {
        self.current.as_ref().map(|it| &it.partition)
    }

    fn compaction(&self) -> CompactionState {
        compaction_state(self.situation, self.partition(), self.directory.as_ref().map(|it| &it.facts))
    }
}

#[derive(Debug, Default)]
pub(super) struct SegmentDirectory {
    /// The base offsets of all its logs, including those not dumped.
    logs: BTreeSet<Offset>,
    /// The base offsets of its indexes.
    indexes: BTreeSet<Offset>,
    /// Files with unrecognized names that were not dumped.
    others: BTreeSet<PathBuf>,
    dumped: BTreeMap<Offset, LogSummary>,
    offsets: Runs,
    log: OnceCell<(LogReader, Vec<SegmentFile>)>,
}

impl SegmentDirectory {
    fn new(path: &Path, listing: &Listing) -> Self {
        let mut dir = Self::default();
        for entry in listing.entries.iter().filter(|entry| !entry.is_dir) {
            let name = &entry.name;
            match entry.role {
                Role::Current(base, Suffix::Log) => _ = dir.logs.insert(base),
                Role::Current(base, Suffix::OffsetIndex | Suffix::TimeIndex) => _ = dir.indexes.insert(base),
                Role::Other if Content::is_set_aside(name) || name.ends_with(SWAP_SUFFIX) => {}
                Role::Other if Content::of(name).is_none() => _ = dir.others.insert(path.join(name)),
                _ => {}
            }
        }
        dir
    }

    /// The base offsets of the logs after `base`.
    pub(super) fn logs_after(&self, base: Offset) -> impl Iterator<Item = Offset> {
        self.logs.range(base..).copied().filter(move |next| *next > base)
    }

    /// Whether a log other than `base` already contained all offsets of this batch.
    pub(super) fn has_had(&self, base: Offset, header: &BatchHeader) -> bool {
        self.offsets.contains(&(header.base_offset..header.next_offset())) && !self.dumped.contains_key(&base)
    }

    fn is_whole(&self) -> bool {
        self.logs.iter().all(|base| self.dumped.contains_key(base))
    }
}

impl Coverage {
    /// `listed` are the directories that were expanded to find `targets`.
    pub(super) fn new(disk: Arc<dyn Disk>, listed: &[PathBuf], targets: &[Target]) -> Self {
        let of_segments = targets.iter().filter(|target| target.segment().is_some()).map(Target::dir);
        let mut dirs = BTreeMap::new();
        for target in targets {
            if let Some(folder) = &target.folder {
                let path = target.dir();
                dirs.entry(path.to_owned()).or_insert_with(|| SegmentDirectory::new(path, &folder.listing));
            }
        }
        for path in listed.iter().map(PathBuf::as_path).chain(of_segments) {
            let list = || Listing::read(&*disk, &path.join(".")).unwrap_or_default();
            dirs.entry(path.to_owned()).or_insert_with(|| SegmentDirectory::new(path, &list()));
        }
        for target in targets {
            dirs.get_mut(target.dir()).map(|dir| dir.others.remove(&target.path));
        }
        let name = format!("{METADATA_TOPIC}-0");
        let metadata_logs = dirs.keys().filter(|dir| dir.ends_with(&name)).cloned().collect();
        Self {
            disk,
            dirs,
            readers: RefCell::default(),
            log_directories: LogDirectories::default(),
            metadata_logs,
        }
    }

    /// The directory and base offset of a segment that has its original name.
    pub(super) fn partition_dir_of(&self, target: &Target) -> Option<(&SegmentDirectory, Offset)> {
        self.dirs.get(target.dir()).zip(target.segment())
    }

    /// Whether this is the active segment of a partition in a log directory that is in use.
    pub(super) fn is_active(&self, target: &Target) -> bool {
        let is_last = self.partition_dir_of(target).is_some_and(|(dir, base)| dir.logs.last() == Some(&base));
        is_last && state_of(&*self.disk, &target.dir().join("..")).is_ok_and(|state| state == State::Running)
    }

    /// Reports a segment that is from another log, or may be.
    pub(super) fn foreign_segment(&self, target: &Target) -> Option<Damage> {
        let (log, segments, slot) = self.log_of(target)?;
        log.foreign_segment(segments, slot).ok()?
    }

    /// Whether this is the last segment of a log that was dumped whole, and has lost the records after it.
    pub(super) fn precedes_lost_end(&self, target: &Target) -> bool {
        let Some((log, segments, slot)) = self.log_of(target) else { return false };
        let is_loss = |damage: Damage| damage.kind == DamageKind::Missing && !damage.offsets.is_empty();
        slot + 1 == segments.len()
            && self.partition_dir_of(target).is_some_and(|(dir, _)| dir.is_whole())
            && log.damage_at_end().ok().flatten().is_some_and(is_loss)
    }

    /// The offset at which a segment should end: the next one's base offset, or the end of a log that was shut down.
    pub(super) fn expected_end(&self, target: &Target) -> Option<Offset> {
        let (log, segments, slot) = self.log_of(target)?;
        segments.get(slot + 1).map(|next| next.base).or_else(|| log.clean_end())
    }

    /// What its name, its log directory and the metadata log say about the folder at `path`.
    fn surroundings(&self, path: &Path) -> Surroundings {
        let named = klamm_bucket::absolute(&path.join(".")).ok().and_then(|path| PartitionDir::parse(&path));
        let Some(named) = named else {
            return Surroundings {
                situation: Situation::UNKNOWN,
                state: State::Copy,
                current: None,
                directory: None,
            };
        };
        let directory = self.log_directories.around(&self.disk, &named.path);
        let home = directory.as_ref().and_then(|directory| self.with_metadata_of(directory));
        let situation = situation_of(&named.partition, named.kind, home.as_ref().and_then(|it| it.known()));
        let state = state_of_log(directory.as_ref().map(|it| &it.facts), named.kind);
        if named.kind != DirKind::Current {
            return Surroundings { situation, state, current: None, directory: None };
        }
        Surroundings { situation, state, current: Some(named), directory }
    }

    /// The log directory with its node's metadata log: `directory`, or another disk that is dumped with it.
    fn with_metadata_of(&self, directory: &Rc<LogDirectory>) -> Option<Rc<LogDirectory>> {
        if directory.known().is_some() {
            return Some(Rc::clone(directory));
        }
        let mut others =
            self.metadata_logs.iter().filter_map(|dir| self.log_directories.around(&self.disk, dir));
        others.find(|other| other.facts.is_of_same_node(&directory.facts))
    }

    /// The log in `path`, with the checkpoints of its log directory if it is in one.
    fn log_in(&self, path: &Path, surroundings: &Surroundings) -> LogReader {
        let in_log_directory = || {
            let named = surroundings.current.as_ref()?;
            let parent = named.path.parent()?;
            let open = || DirectoryReader::open(Arc::clone(&self.disk), parent).ok();
            let mut readers = self.readers.borrow_mut();
            let reader = readers.entry(parent.to_owned()).or_insert_with(open).as_ref()?;
            reader.log(&named.partition, surroundings.situation).ok()?
        };
        in_log_directory().unwrap_or_else(|| LogReader::in_dir(Arc::clone(&self.disk), &path.join(".")))
    }

    /// The log of a segment that has its original name, the log's segments, and its slot among them.
    fn log_of(&self, target: &Target) -> Option<(&LogReader, &[SegmentFile], usize)> {
        let (dir, base) = self.partition_dir_of(target)?;
        let (log, segments) = dir.log.get_or_init(|| {
            let log = self.log_in(target.dir(), &self.surroundings(target.dir()));
            let segments = log.segments().unwrap_or_default();
            (log, segments)
        });
        Some((log, segments, segments.binary_search_by_key(&base, |segment| segment.base).ok()?))
    }

    /// Tells whether a gap after the segment is a loss. Of a renamed file, only the topic's policy is known.
    pub(super) fn loss_test(&self, target: &Target) -> impl FnMut(&Range<Offset>) -> bool {
        let mut state = None;
        move |gap| {
            let state = *state.get_or_insert_with(|| self.surroundings(target.dir()).compaction());
            if target.segment().is_none() {
                return !state.is_compacted();
            }
            let source = PartitionFiles::new(Arc::clone(&self.disk), &target.dir().join("."));
            let verdict = GapDetector::new(&source, state).and_then(|mut detector| detector.judge(gap));
            !matches!(verdict, Ok(GapVerdict::Explained { .. }))
        }
    }

    /// Adds the summary of a log that was read to its end.
    pub(super) fn add(&mut self, target: &Target, mut seen: LogSummary) {
        let Some((dir, base)) = self.dirs.get_mut(target.dir()).zip(target.segment()) else {
            return;
        };
        dir.offsets.add_all(std::mem::take(&mut seen.offsets));
        dir.dumped.insert(base, seen);
    }

    /// Reports missing offsets among those `requested` of each directory. Returns true if that is damage.
    pub(super) fn report(&self, requested: impl Fn(&Path) -> Range<Offset>, output: &mut Output) -> bool {
        let mut findings = Vec::new();
        for (path, dir) in &self.dirs {
            if let Some(directory) = LogDirectory::read(&self.disk, path) {
                findings.extend(missing_partitions(&*self.disk, &directory));
            }
            let surroundings = &self.surroundings(path);
            let log = self.log_in(path, surroundings);
            findings.extend(
                Check { disk: &self.disk, path, log, dir, surroundings, requested: &requested(path) }.run(),
            );
        }
        for (severity, what) in &findings {
            match severity {
                Severity::Damage => output.damage(what),
                Severity::Note => output.warn(what),
            }
        }
        findings.iter().any(|(severity, _)| *severity == Severity::Damage)
    }
}

type Finding = (Severity, String);

fn missing_partitions(disk: &dyn Disk, directory: &LogDirectory) -> Vec<Finding> {
    let finding = |partition: &TopicPartition| {
        let path = directory.facts.path().join(partition.to_string());
        let is_gone = matches!(disk.stat(&path), Ok(None));
        let is_due = || match directory.facts.state() {
            State::Clean => true,
            State::Running => false,
            _ => directory.known().is_some_and(|known| directory.facts.is_home_of(partition, known)),
        };
        let advice = advice(Loss::Partitions, &Place::of_partition(&path, advice::Role::default()));
        let what =
            format!("{}: the partition directory and its records are missing: {advice}", path.display());
        (is_gone && is_due()).then_some((Severity::Damage, what))
    };
    directory.facts.partitions().filter_map(finding).collect()
}

/// Checks one directory of segments for missing offsets.
struct Check<'a> {
    disk: &'a Arc<dyn Disk>,
    path: &'a Path,
    log: LogReader,
    dir: &'a SegmentDirectory,
    surroundings: &'a Surroundings,
    requested: &'a Range<Offset>,
}

impl Check<'_> {
    fn run(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut reported = Runs::default();
        let mut missing = self.gaps().unwrap_or_else(|error| {
            findings.push((Severity::Damage, format!("the gaps in the offsets cannot be checked: {error}")));
            Vec::new()
        });
        // If the log directory is in use, files change while they are read.
        let is_settled = self.dir.is_whole() && self.state() != State::Running;
        if self.dir.is_whole() {
            missing.extend(self.ends(&self.log, &mut findings));
        }
        for (severity, location, offsets) in missing {
            let first = offsets.start;
            let last = offsets.end.previous();
            findings.push((
                severity,
                format!("{location}: offsets {first} to {last} are missing: {}", self.advice()),
            ));
            reported.add(offsets);
        }
        if is_settled {
            findings.extend(self.leftovers(self.start(&self.log), &reported));
            findings.extend(self.indexed_end().filter(|_| findings.is_empty()));
        }
        findings
    }

    fn state(&self) -> State {
        self.surroundings.state
    }

    /// The severity of indexes without the segment at `base`, which a crash during its deletion can also leave.
    fn severity_of_orphans(&self, base: Offset) -> Severity {
        let is_lost = |damage: Damage| damage.kind == DamageKind::Missing && damage.offsets.start <= base;
        if self.state() == State::Unclean && !self.log.damage_at_end().ok().flatten().is_some_and(is_lost) {
            return Severity::Note;
        }
        Severity::Damage
    }

    fn advice(&self) -> String {
        advice(Loss::of_batches_in(self.path), &Place::of_partition(self.path, advice::Role::default()))
    }

    fn file(&self, base: Offset, suffix: Suffix) -> PathBuf {
        self.path.join(file_name(base, suffix))
    }

    fn clipped(&self, offsets: Range<Offset>) -> Range<Offset> {
        offsets.start.max(self.requested.start)..offsets.end.min(self.requested.end)
    }

    /// The offsets missing between each dumped segment's base offset and the next segment.
    fn gaps(&self) -> Result<Vec<(Severity, String, Range<Offset>)>, StorageError> {
        let Self { dir, .. } = self;
        let mut gaps = Vec::new();
        for &base in dir.dumped.keys() {
            let next = dir.logs_after(base).next();
            let span = self.clipped(base..next.or(dir.offsets.end()).unwrap_or(base));
            for gap in dir.offsets.gaps(span) {
                let is_at_end =
                    |next: &Offset| dir.offsets.first_from(gap.start).is_none_or(|it| it >= *next);
                gaps.push((base, next.filter(is_at_end), gap));
            }
        }
        if gaps.is_empty() {
            return Ok(Vec::new());
        }
        let state = self.surroundings.compaction();
        // Files that were picked from an unknown log need not be consecutive.
        if state.situation.policy() == CleanupPolicy::Unknown
            && !dir.dumped.values().any(|seen| seen.has_record_without_key)
        {
            gaps.retain(|(base, next, _)| match next {
                Some(next) => dir.dumped.contains_key(next),
                None => dir.dumped[base].is_damaged,
            });
        }
        let source = PartitionFiles::new(Arc::clone(self.disk), &self.path.join("."));
        let mut detector = GapDetector::new(&source, state)?;
        let mut lost = Vec::new();
        for (base, next, gap) in gaps {
            let GapVerdict::Lost { kind, cause, .. } = detector.judge(&gap)? else { continue };
            let log = self.file(base, Suffix::Log).display().to_string();
            let location = match next {
                _ if cause == GapCause::EmptySegment => format!("{log} is empty, but its index is not"),
                Some(next) => format!("{log} is followed by {}", file_name(next, Suffix::Log)),
                None => log,
            };
            lost.push((
                if kind == DamageKind::Possible { Severity::Note } else { Severity::Damage },
                location,
                gap,
            ));
        }
        Ok(lost)
    }

    /// The expected log start offset. Retention advances the start of the first leader epoch along with it.
    fn start(&self, log: &LogReader) -> Offset {
        let listed = self
            .surroundings
            .directory
            .as_ref()
            .and_then(|it| it.facts.log_start(self.surroundings.partition()?));
        listed.max(log.leader_epochs().ok().and_then(|epochs| Some(epochs.first()?.1))).unwrap_or_default()
    }

    /// The offsets missing before the first segment and after the last. Adds a finding for those in remote storage.
    fn ends(&self, log: &LogReader, findings: &mut Vec<Finding>) -> Vec<(Severity, String, Range<Offset>)> {
        let Surroundings { situation, directory, .. } = self.surroundings;
        if directory.is_none() {
            return Vec::new();
        }
        if let Ok(remote) = log.remote_offsets()
            && !self.clipped(remote.clone()).is_empty()
        {
            let path = self.path.display();
            let first = remote.end;
            let what =
                format!("{path}: records before offset {first} are in remote storage, and are not dumped");
            findings.push((Severity::Note, what));
        }
        // Without the metadata log, the first records may be in remote storage.
        let at_start = match situation.assignment() {
            Assignment::Unknown => None,
            _ => log.damage_at_start().ok().flatten(),
        };
        let found = at_start.into_iter().chain(log.damage_at_end().ok().flatten());
        let mut missing = Vec::new();
        for damage in found.filter(|damage| damage.kind == DamageKind::Missing) {
            let location = format!("{}: {}", self.path.display(), damage.why);
            let gaps = self.dir.offsets.gaps(self.clipped(damage.offsets));
            missing.extend(gaps.into_iter().map(|gap| (Severity::Damage, location.clone(), gap)));
        }
        missing
    }

    /// Detects an index entry beyond the end of the last segment. A power failure can persist one without the other.
    fn indexed_end(&self) -> Option<Finding> {
        let (&base, _) = self.dir.dumped.last_key_value().filter(|(_, seen)| !seen.is_damaged)?;
        let index = self.disk.open(&self.file(base, Suffix::OffsetIndex), Access::Read).ok()?;
        let index = OffsetIndexFile::read(&*index, base).ok()?;
        let last = index.entries.last().filter(|last| last.position > 0)?.offset;
        let end = self.dir.offsets.end().unwrap_or(base).max(base);
        let log = self.file(base, Suffix::Log);
        let what = format!(
            "{} ends before offset {end}, but its index has offset {last}: it was truncated by a crash or an \
             incomplete copy",
            log.display()
        );
        (last >= end && self.requested.end > end).then_some((Severity::Note, what))
    }

    /// Indexes without a log, and renamed logs, whose offsets are in no dumped segment.
    fn leftovers(&self, start: Offset, reported: &Runs) -> Vec<Finding> {
        let is_missed = |offset: Offset| {
            offset >= start
                && self.requested.contains(&offset)
                && !self.dir.offsets.contains(&(offset..offset.next()))
        };
        let orphans = self.dir.indexes.difference(&self.dir.logs).copied();
        let orphans = orphans
            .filter(|base| is_missed(*base) && !reported.contains(&(*base..base.next())))
            .map(|base| {
                let log = self.file(base, Suffix::Log);
                let what = format!(
                    "{} is missing, but its indexes exist: this replica has lost its records; {}",
                    log.display(),
                    self.advice()
                );
                (self.severity_of_orphans(base), what)
            });
        let others = self.dir.others.iter().filter(|_| !self.dir.logs.is_empty());
        let renamed = others.filter_map(|path| {
            let file = self.disk.open(path, Access::Read).ok()?;
            let base = first_intact(&*file, 1).ok()??;
            let what = format!(
                "{} has batches, starting at offset {base}, that are in no segment of its directory: name the file \
                 to dump it",
                path.display()
            );
            is_missed(base).then_some((Severity::Damage, what))
        });
        orphans.chain(renamed).collect()
    }
}
