//! Opens a copy that `verify --repair --from` names, and finds its logs.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use klamm_bucket::Location;
use klamm_cli_base::exit::usage;
use klamm_directory::paths::{keep_source, shown, split};
use klamm_directory::{CopyOptions, Directory, Findings, check_log_directory, has_segments};
use klamm_log_reader::backup::{Backup, Run};
use klamm_log_reader::{DirectoryReader, LogReader, PartitionFiles};
use klamm_storage::checkpoint::{HIGH_WATERMARK_FILE, META_PROPERTIES_FILE};
use klamm_storage::disk::OpenDirectory;
use klamm_storage::{DirKind, PartitionDir};
use klamm_types::{Offset, TopicName, TopicPartition, suggest};
use klamm_verify::{LogCopy, RepairTarget, situation_of};

pub(super) struct NamedCopy {
    pub(super) name: String,
    location: Location,
    /// Set if a partition directory is named.
    partition: Option<TopicPartition>,
    /// `None` also if the directory's own files cannot be read, which does not keep its logs from being used.
    directory: Option<Directory>,
    /// If it is a backup.
    last_run: Option<Run>,
    /// See [`LogCopy::backup_of`].
    backup_of: Option<String>,
    _kept: Vec<Arc<OpenDirectory>>,
}

impl NamedCopy {
    /// `repaired` are the paths that the command repairs.
    pub(super) fn open(path: &Path, repaired: &[PathBuf]) -> anyhow::Result<Self> {
        let name = shown(path);
        let kept = keep_source(path)?;
        // Its damage matters only where the repair needs it, and is reported there.
        let findings = Findings::ignored();
        let location = findings.locate(path);
        let canonical = path.canonicalize().ok();
        if canonical.is_some() && repaired.iter().any(|it| it.canonicalize().ok() == canonical) {
            return Err(usage(format!(
                "'--from {name}' names what is being repaired: name a backup or another replica"
            )));
        }
        let mut copy = Self {
            name,
            location,
            partition: None,
            directory: None,
            last_run: None,
            backup_of: None,
            _kept: kept,
        };
        let (name, location) = (&copy.name, &copy.location);
        if has_segments(location) && !location.join(META_PROPERTIES_FILE).exists() {
            let folder = PartitionDir::parse(&location.canonical()?).with_context(|| {
                format!("'--from {name}': give the folder the name of its partition, as in orders-0")
            })?;
            copy.partition = Some(folder.partition);
            return Ok(copy);
        }
        check_log_directory(location).with_context(|| {
            format!(
                "'--from' takes a backup, a log directory or a partition directory, and cannot use {name}"
            )
        })?;
        let directory = Directory::open_for_copy(location, &findings, CopyOptions::default());
        copy.directory = if location.is_bucket() { Some(directory?) } else { directory.ok() };
        if let Ok(Some(backup)) = Backup::open(location.disk(), path) {
            copy.last_run = backup.last_run().unwrap_or_default();
            copy.backup_of = backup.marker.is_unopened().then_some(backup.marker.source_cluster_id);
        }
        location.skip_damage();
        Ok(copy)
    }

    /// `None` if the copy lacks the partition. It is without its [`Self::high_watermark`], which costs a checkpoint read.
    pub(super) fn log(&self, target: &RepairTarget) -> anyhow::Result<Option<LogCopy>> {
        let partition = &target.partition;
        let log = match &self.directory {
            Some(directory) => directory.log(partition)?,
            None => self.detached_log(partition),
        };
        let Some(mut log) = log else { return Ok(None) };
        let listed_id = || Some(self.directory.as_ref()?.image()?.topic(partition.topic.as_str())?.id);
        let topic_id = log.topic_id().ok().flatten().or_else(listed_id);
        // A backup, a mirror and a restored cluster write the topics of the coordinators themselves.
        if partition.topic.is_internal() && topic_id != target.topic_id {
            return Ok(None);
        }
        // A salvage takes an I/O error for damage, which that of a store is not.
        if target.has_holes && !self.location.is_bucket() {
            log = log.for_salvage()?;
        }
        Ok(Some(LogCopy {
            name: self.name.clone(),
            log,
            topic_id,
            high_watermark: None,
            backup_of: self.backup_of.clone(),
        }))
    }

    /// 0 if that is unknown.
    pub(super) fn partitions_of(&self, topic: &TopicName) -> usize {
        let image = self.directory.as_ref().and_then(Directory::image);
        let listed = self.last_run.as_ref().and_then(|run| run.offsets.get(topic.as_str())).map(Vec::len);
        listed.or_else(|| Some(image?.topic(topic.as_str())?.partitions.len())).unwrap_or_default()
    }

    fn detached_log(&self, partition: &TopicPartition) -> Option<LogReader> {
        let path = self.location.path();
        let dir = match &self.partition {
            Some(own) => (own == partition).then(|| path.to_owned())?,
            None => split(path).iter().map(|dir| dir.join(partition.to_string())).find(|dir| dir.exists())?,
        };
        let files = PartitionFiles::new(self.location.disk(), &dir);
        let situation = situation_of(partition, DirKind::Current, None);
        Some(LogReader::detached(self.location.disk(), Arc::new(files), partition.clone(), situation))
    }

    /// `None` if all records of the copy are committed.
    pub(super) fn high_watermark(&self, target: &RepairTarget, log: &LogReader) -> Option<Offset> {
        let partition = &target.partition;
        let image = self.directory.as_ref().and_then(Directory::image);
        let registered =
            image.and_then(|image| image.partition(partition.topic.as_str(), partition.partition));
        if !registered.map_or(target.is_replicated, |registered| registered.assignment().is_replicated()) {
            return None;
        }
        let checkpoints =
            log.dir().parent().and_then(|dir| DirectoryReader::open(self.location.disk(), dir).ok());
        let listed = checkpoints.and_then(|it| it.checkpoint_entry(HIGH_WATERMARK_FILE, partition).ok()?);
        let node = self.directory.as_ref().and_then(Directory::node);
        // Its checkpoint lags, but a replica that is still in sync has all that the repaired one knew to be committed.
        let is_in_sync = registered
            .zip(node)
            .is_some_and(|(it, node)| it.isr.contains(&node.0) && Some(it.epoch()) >= target.leader_epoch);
        let known = if is_in_sync { listed.max(target.high_watermark) } else { listed };
        Some(known.unwrap_or_default())
    }

    /// Where the original began, when the copy last saw it. A backup keeps the records that its source deletes.
    pub(super) fn original_start(
        &self,
        partition: &TopicPartition,
        log: &LogReader,
    ) -> anyhow::Result<Offset> {
        let own = match log.damage_at_start()? {
            Some(damage) if !damage.offsets.is_empty() => damage.offsets.start,
            _ => log.log_start_offset()?,
        };
        let listed = || {
            let offsets = self.last_run.as_ref()?.offsets.get(partition.topic.as_str())?;
            offsets.get(usize::try_from(partition.partition).ok()?)?.source_start
        };
        Ok(own.max(Offset(listed().unwrap_or_default())))
    }

    /// Fails if the copy has no log that can be one of `targets`, as when a wrong directory is named.
    pub(super) fn require_any(&self, targets: &[RepairTarget]) -> anyhow::Result<()> {
        for target in targets {
            // For a log with holes, the comparison gives the better message.
            if self.log(target)?.is_some_and(|log| target.has_holes || may_be_same_topic(target, &log)) {
                return Ok(());
            }
        }
        ensure!(targets.is_empty(), "{} has none of the partitions that are being repaired", self.name);
        Ok(())
    }

    /// For the records from `offset` on that the repair does not take.
    pub(super) fn how_to_read(&self, partition: &TopicPartition, offset: Offset) -> String {
        let command = match self.partition {
            Some(_) => suggest!("consume {} -o {} -e", self.name, offset).without_target(),
            None => suggest!(
                "consume {}:{} -o {} -e -d {}",
                partition.topic,
                partition.partition,
                offset,
                self.name
            ),
        };
        format!("{command} prints the copy's records")
    }

    /// Fails if its store is away.
    pub(super) fn check(&self) -> anyhow::Result<()> {
        self.location.check().with_context(|| self.name.clone())
    }
}

pub(super) fn may_be_same_topic(target: &RepairTarget, copy: &LogCopy) -> bool {
    target.topic_id.zip(copy.topic_id).is_none_or(|(own, other)| own == other)
}
