//! Lists the logs of a log directory, and checks its checkpoints against them.

use std::collections::BTreeSet;
use std::io;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use klamm_log_reader::inspect::Content;
use klamm_log_reader::{State, is_log_directory};
use klamm_storage::backup::is_backup_file;
use klamm_storage::checkpoint::{
    CLEANER_OFFSET_FILE, FORMATS_FILE, HIGH_WATERMARK_FILE, LEADER_EPOCH_FILE, LOG_START_OFFSET_FILE,
    MetaProperties, RECOVERY_POINT_FILE,
};
use klamm_storage::disk::Disk;
use klamm_storage::journal::check_journal;
use klamm_storage::kept::KEPT_SUFFIX;
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::tier_file::TIER_FILE;
use klamm_storage::{DirKind, PartitionDir};
use klamm_types::{Collect as _, LeaderEpoch, METADATA_TOPIC, Offset, Order as _, TopicPartition};

use crate::finding::{Finding, Findings, Remedy, Severity};
use crate::info::{DirectoryInfo, KnownMetadata, Offsets};
use crate::log::LogCheck;
use crate::outcome::LogOutcome;
use crate::quorum;

/// The logs to verify in one directory.
#[derive(Debug)]
pub struct Plan {
    /// The log directory's own files; `None` for a partition directory outside a log directory.
    pub info: Option<DirectoryInfo>,
    pub logs: Vec<LogCheck>,
    /// Findings about file names, and about files that belong to no log.
    pub findings: Findings,
    /// Whether `logs` covers every partition of the directory.
    pub is_whole: bool,
    /// All partitions with a directory here, including future and deleted ones.
    present: BTreeSet<TopicPartition>,
    /// At least one of them is a current log other than the metadata log.
    has_partitions: bool,
    /// The partition directories that are not planned yet.
    dirs: Vec<PartitionDir>,
}

/// Whether `serve --tls`, `serve --user` or `users --client-files` writes such a file. Those of further users have `-USER` in their names.
fn is_security_file(name: &str) -> bool {
    let Some((stem, extension)) = name.rsplit_once('.') else { return false };
    let kind = stem.split_once('-').map_or(stem, |(kind, _)| kind);
    matches!((stem, extension), ("authority" | "node" | "client", "pem") | ("cluster", "secret"))
        || matches!((kind, extension), ("ca", "pem") | ("client" | "librdkafka", "properties"))
}

impl Plan {
    /// Plans all logs of a log directory, or of any directory that contains partition directories.
    pub fn directory(disk: &Arc<dyn Disk>, path: &Path, known: Option<&KnownMetadata>) -> io::Result<Self> {
        let mut plan = Self::files(disk, path, known)?;
        let Some(info) = plan.info.take() else { return Ok(plan) };
        for damage in check_journal(disk, path)? {
            plan.findings.push(Finding::of_journal(damage, Remedy::WriteBackJournal));
        }
        for dir in std::mem::take(&mut plan.dirs) {
            plan.dir(disk, dir, &info, known)?;
        }
        plan.info = Some(info);
        Ok(plan)
    }

    /// Checks only the log directory's own files and entry names.
    pub fn files(disk: &Arc<dyn Disk>, path: &Path, known: Option<&KnownMetadata>) -> io::Result<Self> {
        let info = DirectoryInfo::read(&**disk, path, known)?;
        let mut plan = Self {
            dirs: Vec::new(),
            info: None,
            logs: Vec::new(),
            findings: Findings::default(),
            is_whole: true,
            present: BTreeSet::new(),
            has_partitions: false,
        };
        let mut entries = disk.list(path)?;
        entries.order_by(|a, b| a.name.cmp(&b.name));
        for entry in entries {
            let path = path.join(&entry.name);
            match PartitionDir::parse(&path) {
                Some(dir) if entry.is_dir => {
                    plan.has_partitions |=
                        dir.kind == DirKind::Current && dir.partition.topic.as_str() != METADATA_TOPIC;
                    plan.present.insert(dir.partition.clone());
                    plan.dirs.push(dir);
                }
                _ if Content::of(&entry.name).is_some() && disk.is_special(&path)? => {
                    plan.findings.push(Finding::no_file(path, entry.is_dir));
                }
                _ if Content::is_socket(&entry.name) && !entry.is_dir => {}
                _ if entry.is_dir => {
                    let what = "not a partition's folder";
                    plan.findings
                        .push(Finding::damage(path, what, Remedy::Nothing).with_severity(Severity::Note));
                }
                _ => plan.file(&**disk, &entry.name, &path, info.state())?,
            }
        }
        plan.info = Some(info);
        Ok(plan)
    }

    /// Plans one partition, using the checkpoints of its log directory if it is in one.
    pub fn partition(disk: &Arc<dyn Disk>, path: &Path, known: Option<&KnownMetadata>) -> io::Result<Self> {
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        let info = match parent {
            Some(parent) if is_log_directory(&**disk, parent)? => {
                Some(DirectoryInfo::read(&**disk, parent, known)?)
            }
            _ => None,
        };
        let dir = PartitionDir::parse(path);
        let kind = dir.as_ref().map_or(DirKind::Current, |dir| dir.kind);
        let partition = dir.map(|dir| dir.partition);
        let log = LogCheck::plan(Arc::clone(disk), path, partition.clone(), kind, info.as_ref(), known)?;
        Ok(Self {
            info,
            logs: vec![log],
            findings: Findings::default(),
            is_whole: false,
            present: partition.into_iter().collect_set(),
            has_partitions: true,
            dirs: Vec::new(),
        })
    }

    pub fn state(&self) -> State {
        self.info.as_ref().map_or(State::Copy, DirectoryInfo::state)
    }

    /// The number of the log directory's own files that were checked.
    pub fn own_files(&self) -> u64 {
        self.info.as_ref().filter(|_| self.is_whole).map_or(0, |info| info.files)
    }

    fn dir(
        &mut self,
        disk: &Arc<dyn Disk>,
        dir: PartitionDir,
        info: &DirectoryInfo,
        known: Option<&KnownMetadata>,
    ) -> io::Result<()> {
        let PartitionDir { partition, path, kind } = dir;
        let note = |what: &str, remedy| Finding::damage(&*path, what, remedy).with_severity(Severity::Note);
        match kind {
            DirKind::Deleted => {
                if info.state() != State::Running {
                    self.findings
                        .push(note("a deleted partition's folder, not checked", Remedy::FixedAtStartup));
                }
                return Ok(());
            }
            DirKind::Stray => {
                self.findings.push(note("a folder of an unknown topic", Remedy::Nothing));
            }
            DirKind::Future => {}
            DirKind::Current => {
                let is_unknown =
                    known.is_some_and(|known| !known.is_unreadable && known.topic(&partition).is_none());
                if is_unknown && partition.topic.as_str() != METADATA_TOPIC && info.state() != State::Running
                {
                    let what = "the metadata log has no such topic: the next start renames the folder to a stray one, \
                    or refuses to begin where a single node would lose records by that";
                    self.findings.push(note(what, Remedy::Nothing));
                }
            }
        }
        match LogCheck::plan(Arc::clone(disk), &path, Some(partition), kind, Some(info), known) {
            Ok(log) => self.logs.push(log),
            // The broker renamed it for deletion in the meantime.
            Err(error) if error.kind() == io::ErrorKind::NotFound && info.state() == State::Running => {}
            Err(error) => return Err(error),
        }
        Ok(())
    }

    fn file(&mut self, disk: &dyn Disk, name: &str, path: &Path, state: State) -> io::Result<()> {
        match Content::of(name) {
            Some(Content::Bootstrap) => quorum::check_bootstrap(disk, path, &mut self.findings),
            Some(
                Content::Offsets
                | Content::MetaProperties
                | Content::CleanShutdown
                | Content::Journal
                | Content::Lock
                | Content::QuorumState,
            ) => Ok(()),
            _ if is_backup_file(name) || Content::is_for_next_start(name) || name == TIER_FILE => Ok(()),
            _ if is_security_file(name) || name == FORMATS_FILE => Ok(()),
            _ if name.ends_with(KEPT_SUFFIX) => {
                let note = Finding::damage(path, "kept by a repair", Remedy::Kept);
                self.findings.push(note.with_severity(Severity::Note));
                Ok(())
            }
            _ => {
                let is_temporary = name.ends_with(".tmp");
                if !(is_temporary && state == State::Running) {
                    let remedy = if is_temporary { Remedy::FixedAtStartup } else { Remedy::Nothing };
                    let what = if is_temporary { "left over" } else { "not a file of Kafka's" };
                    self.findings.push(Finding::damage(path, what, remedy).with_severity(Severity::Note));
                }
                Ok(())
            }
        }
    }

    #[must_use]
    pub fn take_logs(&mut self) -> Vec<LogCheck> {
        std::mem::take(&mut self.logs)
    }

    /// Checks the checkpoints against a log that has been read.
    pub fn conclude(&self, log: &LogOutcome, known: Option<&KnownMetadata>) -> Findings {
        let mut findings = Findings::default();
        let (Some(info), Some(partition)) = (&self.info, &log.partition) else { return findings };
        if log.kind == DirKind::Current && partition.topic.as_str() != METADATA_TOPIC {
            CheckpointCheck { info, log, partition, findings: &mut findings }.run(known);
        }
        findings
    }

    /// The findings about entry names and the log directory's own files.
    pub fn directory_findings(&self, known: Option<&KnownMetadata>) -> Findings {
        let mut findings = self.findings.clone();
        if let Some(info) = self.info.as_ref().filter(|_| self.is_whole) {
            info.findings.list().iter().cloned().for_each(|finding| findings.push(finding));
            if info.state() == State::Clean {
                self.unknown_partitions(info, known, &mut findings);
                self.missing(info, &mut findings);
            }
        }
        findings
    }

    /// Reports missing checkpoints, which a clean shutdown always writes if there are partitions.
    fn missing(&self, info: &DirectoryInfo, findings: &mut Findings) {
        if !self.has_partitions {
            return;
        }
        let files =
            [(RECOVERY_POINT_FILE, &info.recovery_points), (HIGH_WATERMARK_FILE, &info.high_watermarks)];
        for (name, offsets) in files {
            let path = info.path().join(name);
            // An unreadable one is already reported.
            if offsets.is_none() && !findings.list().iter().any(|finding| finding.file == path) {
                findings.push(Finding::damage(path, "it is missing", Remedy::WriteCheckpoint));
            }
        }
    }

    /// Reports checkpoint entries without a partition directory, except for partitions already reported as missing.
    fn unknown_partitions(
        &self,
        info: &DirectoryInfo,
        known: Option<&KnownMetadata>,
        findings: &mut Findings,
    ) {
        let files: [(&str, &Offsets); 4] = [
            (RECOVERY_POINT_FILE, &info.recovery_points),
            (HIGH_WATERMARK_FILE, &info.high_watermarks),
            (LOG_START_OFFSET_FILE, &info.log_starts),
            (CLEANER_OFFSET_FILE, &info.cleaned),
        ];
        for (name, offsets) in files {
            for partition in offsets.iter().flat_map(|offsets| offsets.keys()) {
                let is_lost = known.is_some_and(|known| known.missing.contains(partition));
                if !self.present.contains(partition) && !is_lost {
                    let what = format!("it lists {partition}, which is not in this directory");
                    // Only the next cleaning is sure to rewrite that file in an older broker.
                    let is_stale = name == CLEANER_OFFSET_FILE
                        && info.meta.as_ref().is_some_and(MetaProperties::is_from_zookeeper);
                    let remedy = if info.lacks_metadata(known) {
                        Remedy::NeedsMetadata
                    } else {
                        Remedy::WriteCheckpoint
                    };
                    let finding = Finding::damage(info.path().join(name), what, remedy);
                    findings.push(if is_stale { finding.with_severity(Severity::Note) } else { finding });
                }
            }
        }
    }
}

/// Checks one log against the checkpoints.
struct CheckpointCheck<'a> {
    info: &'a DirectoryInfo,
    log: &'a LogOutcome,
    partition: &'a TopicPartition,
    findings: &'a mut Findings,
}

impl CheckpointCheck<'_> {
    fn run(mut self, known: Option<&KnownMetadata>) {
        let Self { info, log, partition, .. } = self;
        let is_clean = info.state() == State::Clean;
        let of = |offsets: &Offsets| offsets.as_ref().map(|offsets| offsets.get(partition).copied());
        match of(&info.recovery_points) {
            Some(Some(point)) if is_clean && point != log.end => {
                self.report_mismatch(
                    RECOVERY_POINT_FILE,
                    &format!("{point}, but the log ends at {}", log.end),
                );
            }
            // Flushed records are missing, and recovery cannot restore them.
            Some(Some(point)) if point > log.end => {
                let what = format!("{partition} was flushed up to {point}, but the log ends at {}", log.end);
                let path = info.path().join(RECOVERY_POINT_FILE);
                self.findings.push(Finding::damage(path, what, Remedy::WriteCheckpoint));
            }
            Some(None) if is_clean => {
                self.report_mismatch(
                    RECOVERY_POINT_FILE,
                    &format!("no offset, but the log ends at {}", log.end),
                );
            }
            _ => {}
        }
        self.last_segments(of(&info.high_watermarks).flatten());
        self.first_segments(known);
        if !is_clean {
            return;
        }
        let known = known.and_then(|known| known.partition(partition));
        match of(&info.high_watermarks) {
            Some(Some(mark))
                if mark > log.end
                    || mark < log.start
                    || (log.situation.has_no_other_replica() && mark != log.end) =>
            {
                self.report_mismatch(
                    HIGH_WATERMARK_FILE,
                    &format!("{mark}, but the log has offsets {} to {}", log.start, log.end),
                );
            }
            Some(None) => {
                self.report_mismatch(
                    HIGH_WATERMARK_FILE,
                    &format!("no offset, but the log ends at {}", log.end),
                );
            }
            _ => {}
        }
        self.log_start(of(&info.log_starts).flatten());
        self.latest_epoch(known.map(|known| known.leader_epoch));
        if let Some(cleaned) = of(&info.cleaned).flatten().filter(|cleaned| *cleaned > log.end) {
            self.report_mismatch(CLEANER_OFFSET_FILE, &format!("{cleaned}, but the log ends at {}", log.end));
        }
    }

    /// Detects a log that was truncated at a batch boundary or lost its last segments, which its own bytes do not show.
    fn last_segments(&mut self, high_watermark: Option<Offset>) {
        let log = self.log;
        let state = self.info.state();
        let reached = log.reached_offset;
        if reached <= log.end {
            return;
        }
        let (base, bytes) = log.last_segment.unwrap_or((log.end, 0));
        let is_flushed = state == State::Clean || self.info.recovery_point(self.partition) >= Some(reached);
        let what = format!(
            "offsets {} to {} were {}, and are missing at the end of the log",
            log.end,
            reached.previous(),
            if is_flushed { "flushed" } else { "written" }
        );
        // If the high watermark checkpoint agrees with the log, the recovery point is what is wrong.
        let is_contradicted = state == State::Clean && high_watermark == Some(log.end);
        let remedy =
            if is_contradicted { Remedy::Nothing } else { Remedy::of_lost(log.end..reached, log.situation) };
        let finding = Finding::damage(log.dir.join(file_name(base, Suffix::Log)), what, remedy);
        self.findings.push(finding.at(bytes).of(log.end));
    }

    /// Without the metadata log, the offsets before the first segment may be in remote storage.
    fn first_segments(&mut self, known: Option<&KnownMetadata>) {
        let log = self.log;
        let is_local = known.and_then(|known| known.topic(self.partition)).is_some() && !log.is_tiered;
        if let Some(Range { start, end: first }) = log.missing_at_start.clone().filter(|_| is_local) {
            let what =
                format!("offsets {start} to {} are missing before the first segment", first.previous());
            let remedy = Remedy::of_lost(start..first, log.situation);
            let finding = Finding::damage(log.dir.join(file_name(first, Suffix::Log)), what, remedy);
            self.findings.push(finding.of(start));
        }
    }

    /// A log start offset is checkpointed only if it is above the first base offset, and the first epoch must start
    /// there.
    fn log_start(&mut self, listed: Option<Offset>) {
        let log = self.log;
        if log.is_tiered {
            return;
        }
        let first_base = log.first_base.unwrap_or(Offset::ZERO);
        match (listed, log.first_epoch_start) {
            (Some(start), _) if start <= first_base || start > log.end => {
                self.report_mismatch(
                    LOG_START_OFFSET_FILE,
                    &format!("{start}, but the log has offsets {first_base} to {}", log.end),
                );
            }
            (Some(start), Some(epoch)) if epoch != start => {
                self.report_mismatch(
                    LOG_START_OFFSET_FILE,
                    &format!("{start}, but its first leader epoch begins at {epoch}"),
                );
            }
            _ => {}
        }
    }

    /// The last epoch must start within the log, and must not exceed the epoch in the metadata log.
    fn latest_epoch(&mut self, known: Option<LeaderEpoch>) {
        let Some((epoch, start)) = self.log.latest_epoch else { return };
        let what = match known {
            _ if start > self.log.end => {
                format!("epoch {epoch} begins at {start}, but the log ends at {}", self.log.end)
            }
            Some(known) if epoch > known => {
                format!("epoch {epoch} is listed, but the metadata log is at {known}")
            }
            _ => return,
        };
        let path = self.log.dir.join(LEADER_EPOCH_FILE);
        self.findings.push(Finding::damage(path, what, Remedy::RebuildEpochs).of(start));
    }

    fn report_mismatch(&mut self, name: &str, what: &str) {
        let what = format!("{} is at {what}", self.partition);
        self.findings.push(Finding::damage(self.info.path().join(name), what, Remedy::WriteCheckpoint));
    }
}
