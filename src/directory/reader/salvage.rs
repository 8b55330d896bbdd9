//! A [`Directory`] that consists of chosen logs, read as they are now: the partitions of a damaged log directory, a
//! partition directory by itself, or segment files.
//!
//! Such a log is read to its last batch, whatever the high watermark is, and every gap that compaction does not explain
//! is damage.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

use anyhow::{Context as _, bail};
use klamm_bucket::{Location, ReadDisk};
use klamm_log_reader::inspect::{Content, first_intact};
use klamm_log_reader::{
    DirectoryReader, LogReader, LoneSegment, PartitionFiles, TransactionOutcome, TransactionOutcomes,
};
use klamm_record::{BatchFrame, BatchHeader, FRAME_SIZE, MAGIC};
use klamm_storage::checkpoint::META_PROPERTIES_FILE;
use klamm_storage::disk::Access;
use klamm_storage::{Damage, DirKind, Disk, PartitionDir, StorageError};
use klamm_types::{Offset, TopicName, TopicPartition};

use super::checks::has_segments;
use super::chosen::{ChosenSegments, log_of_segments, situation_without_metadata};
use super::{Directory, Finding, Severity, check_log_directory, copy_of_stream};
use crate::findings::{Findings, in_one_line};
use crate::suggestions::no_such_topic;

/// The topic of files whose directory is not named after a partition.
const UNKNOWN_TOPIC: &str = "unknown";

/// The paths that were named cannot be read as they are meant.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct BadPaths(pub String);

fn bad_paths(message: String) -> anyhow::Error {
    BadPaths(message).into()
}

#[derive(Debug, Default)]
pub(super) struct Salvage {
    /// Each log, with the outcomes of its transactions once they are needed.
    logs: BTreeMap<TopicPartition, (LogReader, OnceLock<TransactionOutcomes>)>,
    /// The logs that consist of named files.
    chosen: BTreeMap<TopicPartition, ChosenSegments>,
    /// Topics that exist, even if all their partitions are lost.
    topics: Vec<TopicName>,
    /// Whether reading continues after a corrupt batch.
    skips_damage: bool,
}

impl Salvage {
    pub(super) fn log(&self, partition: &TopicPartition) -> Option<&LogReader> {
        self.logs.get(partition).map(|(log, _)| log)
    }

    pub(super) fn partitions_of(&self, topic: &str) -> Option<Vec<i32>> {
        let own = self.logs.keys().filter(|partition| partition.topic.as_str() == topic);
        let numbers: Vec<i32> = own.map(|partition| partition.partition).collect();
        (!numbers.is_empty() || self.topics.iter().any(|it| it.as_str() == topic)).then_some(numbers)
    }

    pub(super) fn outcome(
        &self,
        partition: &TopicPartition,
        header: &BatchHeader,
    ) -> Result<TransactionOutcome, StorageError> {
        let Some((log, known)) = self.logs.get(partition) else { return Ok(TransactionOutcome::Unknown) };
        if let Some(outcomes) = known.get() {
            return Ok(outcomes.of(header));
        }
        let whole = self.chosen.get(partition).map(|chosen| &chosen.whole);
        let outcomes = whole.unwrap_or(log).transaction_outcomes()?;
        Ok(known.get_or_init(|| outcomes).of(header))
    }

    fn add(&mut self, partition: TopicPartition, log: LogReader) -> anyhow::Result<()> {
        let log = log.for_salvage()?;
        match self.logs.entry(partition) {
            Entry::Vacant(entry) => _ = entry.insert((log, OnceLock::new())),
            Entry::Occupied(other) => {
                let first = other.get().0.dir().display();
                let second = log.dir().display();
                return Err(bad_paths(format!(
                    "{first} and {second} both stand for {}: read one at a time",
                    other.key()
                )));
            }
        }
        Ok(())
    }
}

impl Directory {
    /// Opens the partitions of `topics` in the log directory `dir` that `is_requested` selects, to read every
    /// intact batch. Damage to the directory's other files is reported, and does not prevent that.
    pub fn for_salvage(
        dir: &Location,
        topics: &[TopicName],
        is_requested: impl Fn(&TopicPartition) -> bool,
        findings: &Findings,
    ) -> anyhow::Result<Self> {
        let mut directory = Self::blank(dir, findings)?;
        let partition_dirs = directory.list_partition_dirs()?;
        if partition_dirs.is_empty() {
            check_log_directory(dir)?;
        }
        let whole = Self::load_if_possible(dir, Severity::Damage, findings);
        let mut salvage = Salvage { skips_damage: true, topics: topics.to_vec(), ..Salvage::default() };
        for topic in topics {
            if let Some((whole, tiered)) = whole.as_ref().and_then(|it| Some((it, it.tiered_topic(topic)?))) {
                let partitions =
                    (0..tiered.partitions).map(|number| TopicPartition::new(topic.clone(), number));
                for partition in partitions.filter(&is_requested) {
                    let added = whole
                        .log(&partition)
                        .and_then(|log| log.map_or(Ok(()), |log| salvage.add(partition, log)));
                    if let Err(error) = added {
                        findings.add(Finding::new(Severity::Damage, in_one_line(&error)));
                    }
                }
                continue;
            }
            let is_own = |partition_dir: &&PartitionDir| {
                partition_dir.kind == DirKind::Current && partition_dir.partition.topic == *topic
            };
            let here: Vec<&PartitionDir> = partition_dirs.iter().filter(is_own).collect();
            let known = whole.as_ref().and_then(|whole| whole.image.as_ref()?.topic(topic.as_str()));
            let numbers: Vec<i32> = known.iter().flat_map(|known| known.partitions.keys().copied()).collect();
            anyhow::ensure!(!here.is_empty() || !numbers.is_empty(), no_such_topic(topic.as_str()));
            if let Some(whole) = &whole {
                let listed = numbers.into_iter().map(|number| TopicPartition::new(topic.clone(), number));
                whole.report_absent(topic, listed.filter(&is_requested), &here);
            }
            for partition_dir in
                here.into_iter().filter(|partition_dir| is_requested(&partition_dir.partition))
            {
                if known
                    .is_some_and(|known| !known.partitions.contains_key(&partition_dir.partition.partition))
                {
                    let text = format!(
                        "{}: the metadata log has no such partition; it may be a copy",
                        partition_dir.path.display()
                    );
                    findings.add(Finding::new(Severity::Warning, text));
                }
                let log = log_of_partition_dir(
                    whole.as_ref(),
                    &dir.at(&partition_dir.path),
                    &partition_dir.partition,
                    findings,
                );
                if let Err(error) = salvage.add(partition_dir.partition.clone(), log) {
                    findings.add(Finding::new(Severity::Damage, in_one_line(&error)));
                }
            }
        }
        directory.salvage = Some(salvage);
        Ok(directory)
    }

    /// Reports the `listed` partitions of a topic that are not `here`, or that no metadata lists them.
    fn report_absent(
        &self,
        topic: &TopicName,
        listed: impl Iterator<Item = TopicPartition>,
        here: &[&PartitionDir],
    ) {
        let numbers = Vec::from_iter(here.iter().map(|dir| dir.partition.partition));
        if self.image.is_none() && !self.is_metadata_damaged {
            self.report_partitions_unknown(topic.as_str(), &numbers);
        }
        for partition in listed.filter(|it| numbers.binary_search(&it.partition).is_err()) {
            self.report(Finding::new(Severity::Damage, self.absence(&partition).to_string()));
        }
    }

    /// Opens partition directories and segment files, of any name. `-` is standard input. The files of one directory form
    /// one log. `topic` is used where the name of the directory does not give one. Also returns the topics.
    pub fn of_paths(
        disk: &Arc<ReadDisk>,
        paths: &[PathBuf],
        topic: Option<&TopicName>,
        skips_damage: bool,
        findings: &Findings,
    ) -> anyhow::Result<(Self, Vec<TopicName>)> {
        let unnamed =
            TopicPartition::new(topic.cloned().map_or_else(|| TopicName::new(UNKNOWN_TOPIC), Ok)?, 0);
        let named = |partition_dir: &Path| PartitionDir::parse(&disk.at(partition_dir).canonical().ok()?);
        let mut salvage = Salvage { skips_damage, ..Salvage::default() };
        let mut parents: BTreeMap<PathBuf, Option<Self>> = BTreeMap::new();
        let (partition_dirs, files): (Vec<&PathBuf>, Vec<&PathBuf>) =
            paths.iter().partition(|path| disk.at(path).is_dir());
        for path in &partition_dirs {
            require_segments(&disk.at(path))?;
            let partition_dir = named(path);
            let parent = partition_dir
                .as_ref()
                .filter(|it| it.kind == DirKind::Current)
                .and_then(|it| it.path.parent());
            let whole = parent.filter(|parent| disk.at(parent).join(META_PROPERTIES_FILE).exists()).and_then(
                |parent| {
                    let load = || Self::load_if_possible(&disk.at(parent), Severity::Warning, findings);
                    parents.entry(parent.to_owned()).or_insert_with(load).as_ref()
                },
            );
            let partition =
                partition_dir.map_or_else(|| unnamed.clone(), |partition_dir| partition_dir.partition);
            salvage
                .add(partition.clone(), log_of_partition_dir(whole, &disk.at(path), &partition, findings))?;
        }
        let by_dir = lone_segments(&**disk, &files, findings)?;
        let first =
            partition_dirs.first().copied().or(by_dir.keys().next()).context("no segment was named")?;
        let mut directory = Self::blank(&disk.at(first), findings)?;
        for (partition_dir, segments) in by_dir {
            let is_piped = segments.values().all(|segment| segment.copy.is_some());
            let partition = named(&partition_dir)
                .filter(|_| !is_piped)
                .map_or_else(|| unnamed.clone(), |it| it.partition);
            salvage.chosen.insert(
                partition.clone(),
                ChosenSegments::new(&disk.at(&partition_dir), &partition, &segments)?,
            );
            salvage
                .add(partition.clone(), log_of_segments(&disk.at(&partition_dir), &partition, segments))?;
        }
        let mut topics: Vec<TopicName> =
            salvage.logs.keys().map(|partition| partition.topic.clone()).collect();
        topics.dedup();
        directory.salvage = Some(salvage);
        Ok((directory, topics))
    }

    /// Reports, with `severity`, what is wrong with the directory's own files.
    fn load_if_possible(dir: &Location, severity: Severity, findings: &Findings) -> Option<Self> {
        let loaded = Self::load(dir, findings);
        let why = match &loaded {
            Ok((_, damage)) => damage.as_ref().map(Damage::description),
            Err(error) => Some(in_one_line(error)),
        };
        if let Some(why) = why {
            findings.add(Finding::new(severity, why).about("only the partition directories are used"));
        }
        loaded.ok().map(|(directory, _)| directory)
    }

    pub(super) fn skips_damage(&self) -> bool {
        self.salvage.as_ref().is_some_and(|salvage| salvage.skips_damage)
    }

    /// Whether the offsets of `damage` are absent only because the user named other files.
    pub(super) fn is_left_out(&self, partition: &TopicPartition, damage: &Damage) -> bool {
        let chosen = self.salvage.as_ref().and_then(|salvage| salvage.chosen.get(partition));
        chosen.is_some_and(|chosen| chosen.explains(damage))
    }

    /// A salvage omits the advice to repair, which needs a whole, writable log directory.
    pub(super) fn finding_of(&self, damage: &Damage) -> Finding {
        let finding = Finding::of(damage);
        if self.salvage.is_some() { Finding::without_remedy(finding.severity, damage) } else { finding }
    }
}

/// The log in `partition_dir`, with what its log directory `whole` knows about it if that can be read.
fn log_of_partition_dir(
    whole: Option<&Directory>,
    partition_dir: &Location,
    partition: &TopicPartition,
    findings: &Findings,
) -> LogReader {
    let found = whole.map(|whole| {
        let log = whole.open_log(partition, false, DirectoryReader::log)?;
        let committed = log
            .as_ref()
            .filter(|_| whole.ends_at_high_watermark(partition))
            .map(|log| anyhow::Ok((whole.end_offset(partition, log)?, log.log_end_offset()?)));
        if let Some(Ok((high_watermark, end))) = committed
            && high_watermark < end
        {
            let text =
                format!("{partition}: the offsets from {high_watermark} on are not known to be replicated");
            findings.add(Finding::new(Severity::Warning, text));
        }
        anyhow::Ok(log)
    });
    let log = found.transpose().unwrap_or_else(|error| {
        findings.add(
            Finding::new(Severity::Warning, in_one_line(&error)).about("deleted records may be printed"),
        );
        None
    });
    log.flatten().unwrap_or_else(|| {
        let source = Arc::new(PartitionFiles::new(partition_dir.disk(), partition_dir.path()));
        LogReader::detached(
            partition_dir.disk(),
            source,
            partition.clone(),
            situation_without_metadata(partition_dir, partition),
        )
    })
}

fn require_segments(partition_dir: &Location) -> anyhow::Result<()> {
    let shown = partition_dir.path().display();
    if LogReader::in_dir(partition_dir.disk(), partition_dir.path()).segments()?.is_empty() {
        if check_log_directory(partition_dir).is_ok() {
            return Err(bad_paths(format!("{shown} is a log directory: name a topic, and add '-d {shown}'")));
        }
        bail!("{shown} has no segments: name a partition directory, or segment files");
    }
    Ok(())
}

/// Whether `location` is a directory with segments in it, or a file that has the name or the first bytes of a segment.
pub fn is_log_path(location: &Location) -> bool {
    let path = location.path();
    if !path.is_file() && (!location.is_bucket() || location.is_dir() || !location.exists()) {
        return has_segments(location) && !location.join(META_PROPERTIES_FILE).exists();
    }
    let starts_with_batch = || {
        let mut head = [0; FRAME_SIZE];
        location.disk().open(path, Access::Read).and_then(|file| file.read_at(&mut head, 0)).ok()?;
        BatchFrame::parse(&head).ok().filter(|frame| frame.magic == MAGIC)
    };
    content_of(path).is_some_and(Content::holds_batches) || starts_with_batch().is_some()
}

fn content_of(path: &Path) -> Option<Content> {
    Content::of_renamed(path.file_name()?.to_str()?)
}

/// Groups `files` by their directory. Indexes and checkpoints among them, as from `orders-0/*`, are ignored.
fn lone_segments(
    disk: &dyn Disk,
    files: &[&PathBuf],
    findings: &Findings,
) -> anyhow::Result<BTreeMap<PathBuf, BTreeMap<Offset, LoneSegment>>> {
    let is_segment = |path: &PathBuf| content_of(path).is_none_or(Content::holds_batches);
    let has_any = files.iter().any(|path| is_segment(path));
    let mut partition_dirs: BTreeMap<PathBuf, BTreeMap<Offset, LoneSegment>> = BTreeMap::new();
    for path in files.iter().filter(|path| !has_any || is_segment(path)) {
        let shown = if path.as_os_str() == "-" { Path::new("standard input") } else { path };
        let (base, segment) =
            lone_segment(disk, path, shown, findings).with_context(|| shown.display().to_string())?;
        let partition_dir = path
            .parent()
            .filter(|partition_dir| !partition_dir.as_os_str().is_empty())
            .unwrap_or(Path::new("."));
        let other = partition_dirs.entry(partition_dir.to_owned()).or_default().insert(base, segment);
        if let Some(other) = other.filter(|other| other.path != **path) {
            let first = other.path.display();
            let second = shown.display();
            return Err(bad_paths(format!(
                "{first} and {second} both begin at offset {base}: read one at a time"
            )));
        }
    }
    Ok(partition_dirs)
}

/// Opens a file or pipe, and finds its base offset in its name or else in its first batch.
fn lone_segment(
    disk: &dyn Disk,
    path: &Path,
    shown: &Path,
    findings: &Findings,
) -> anyhow::Result<(Offset, LoneSegment)> {
    let is_stream = path.as_os_str() == "-" || disk.is_special(path)?;
    let file = if is_stream { copy_of_stream(disk, path)? } else { disk.open(path, Access::Read)? };
    let copy = is_stream.then(|| file.clone());
    let segment = LoneSegment { path: shown.to_owned(), bytes: file.len()?, copy };
    if let Some(Content::Log(base)) = Content::of(&path.file_name().unwrap_or_default().to_string_lossy()) {
        return Ok((base, segment));
    }
    let mut head = [0; FRAME_SIZE];
    file.read_at(&mut head, 0)?;
    let frame = BatchFrame::parse(&head).ok().filter(|frame| frame.base_offset >= Offset::ZERO);
    let written = frame.filter(|frame| frame.magic == MAGIC).map(|frame| frame.base_offset);
    let base = match (first_intact(&*file, u64::MAX)?, content_of(path), written) {
        (None, _, None) => {
            bail!("it has no record batches; if it is compressed, pipe it into 'klamm consume -'")
        }
        (_, Some(Content::Log(base)), _) | (None, _, Some(base)) => base,
        (Some(intact), _, Some(base)) if base <= intact => base,
        // A compressed message set from before Kafka 0.11 has the offset of its last message.
        (Some(_), ..) if first_intact(&*file, 1)?.is_some() => Offset::ZERO,
        (Some(intact), ..) => {
            let text =
                format!("{}: position 0: the records before offset {intact} are unreadable", shown.display());
            findings.add(Finding::new(Severity::Damage, text));
            intact
        }
    };
    Ok((base, segment))
}
