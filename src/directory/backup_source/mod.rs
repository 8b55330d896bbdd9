//! A node's log directories as the source of a backup. It takes no lock and writes nothing, so they may be damaged, read-only,
//! Apache Kafka's, or in use.

mod reading;
mod round;

use std::collections::BTreeMap;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, ensure};
use klamm_bucket::PartitionKey;
use klamm_copier::backup_source::{LocalBatch, Origin};
use klamm_copier::{
    CopyError, Cursor, Description, PartitionError, Read, ReadLimits, Selection, SkippedItem, SkippedKind,
    Source, SourceLoss, Topic, is_repartition_topic,
};
use klamm_log_reader::backup::Catalog;
use klamm_storage::checkpoint::SOCKET_FILE;
use klamm_storage::disk::OpenDirectory;
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{Boxed, Clock, Collect as _, Offset, SystemClock, TopicPartition};
use parking_lot::Mutex;
use tokio::task::spawn_blocking;

use self::round::Round;
use crate::findings::{Findings, in_one_line};
use crate::groups::{GroupReplay, StoredGroups};
use crate::paths::split;
use crate::reader::{AbsenceReason, CopyOptions, Directory};

/// A writer may delete a topic or replace a file while it is read.
const ATTEMPTS: usize = 3;

pub struct FileSource {
    state: Arc<Mutex<State>>,
    clock: Arc<dyn Clock>,
}

struct State {
    /// While they are open, root follows a user's links in them only with that user's permissions.
    opened: Vec<(PathBuf, Arc<OpenDirectory>)>,
    selection: Selection,
    copies_positions: bool,
    /// What the backup had at the start.
    catalog: Catalog,
    round: Round,
    groups: GroupReplay,
}

impl FileSource {
    pub fn open(
        path: &Path,
        selection: Selection,
        catalog: Catalog,
        findings: &Findings,
    ) -> anyhow::Result<Self> {
        let mut opened = Vec::new();
        for dir in split(path) {
            let directory = OpenDirectory::keep(&dir).with_context(|| dir.display().to_string())?;
            opened.push((dir, directory));
        }
        let options = CopyOptions { is_continued: true, ..CopyOptions::default() };
        let directory = Directory::open_for_copy(&findings.locate(path), findings, options)?;
        let copies_positions = catalog.topics.contains_key(POSITIONS_TOPIC)
            || selection.topics.is_empty()
            || selection.asks_for_positions();
        let round = Round::new(Arc::new(directory));
        let state =
            State { opened, selection, copies_positions, catalog, round, groups: GroupReplay::default() };
        Ok(Self { state: Arc::new(Mutex::new(state)), clock: SystemClock::new() })
    }

    /// Whether a running klamm broker has records that these files lack: in its other log directories, or in a tier to which
    /// only it has access.
    pub fn needs_broker(&self) -> anyhow::Result<bool> {
        let state = self.state.lock();
        let directory = &state.round.directory;
        if !directory.named_path().join(SOCKET_FILE).exists() || !directory.is_in_use()? {
            return Ok(false);
        }
        let Some(image) = directory.image() else { return Ok(true) };
        for topic in image.topics().iter() {
            let is_tiered = image.is_tiered(topic.name.as_str()) && state.selection.includes(&topic.name);
            for partition in topic.partitions.keys().map(|it| TopicPartition::new(topic.name.clone(), *it)) {
                let log = is_tiered.then(|| directory.log(&partition)).transpose()?.flatten();
                if directory.absence_reason(&partition) == AbsenceReason::OtherDirectory
                    || log.is_some_and(|log| log.remote_offsets().is_ok_and(|it| !it.is_empty()))
                {
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    /// Runs `work` where it may wait for the disk. The error is its message.
    async fn with_state<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut State) -> anyhow::Result<T> + Send + 'static,
    ) -> Result<T, String> {
        let state = Arc::clone(&self.state);
        let outcome = spawn_blocking(move || work(&mut state.lock())).await;
        outcome.map_err(|error| error.to_string())?.map_err(|error| in_one_line(&error))
    }
}

impl State {
    fn check_paths(&self) -> anyhow::Result<()> {
        for (path, directory) in &self.opened {
            let opened = directory.metadata(".")?;
            ensure!(
                path.metadata().is_ok_and(|found| (found.dev(), found.ino()) == (opened.dev(), opened.ino())),
                "{} was removed, moved or replaced during the backup",
                path.display()
            );
        }
        Ok(())
    }

    fn describe(&mut self) -> anyhow::Result<Description> {
        let mut attempt = 1;
        loop {
            self.check_paths()?;
            match self.begin_round() {
                Err(_) if attempt < ATTEMPTS => attempt += 1,
                described => return described,
            }
        }
    }

    fn begin_round(&mut self) -> anyhow::Result<Description> {
        // Groups are read first, so that none is ahead of its partition.
        let stored = StoredGroups::read_further(self.round.directory.reopen()?, &mut self.groups)?;
        let mut round = Round::new(Arc::clone(&stored.directory));
        self.copies_positions = self.copies_positions || round.is_shipped_to(&self.selection);
        let description = round.describe(&stored, &self.selection, self.copies_positions, &self.catalog)?;
        if self.round.logs.is_empty() {
            round.report_damage();
        }
        self.round = round;
        Ok(description)
    }

    /// The committed offsets are read again, because Streams may have purged more since the description.
    fn has_processed(&mut self, partition: &TopicPartition, offset: i64) -> anyhow::Result<bool> {
        if !self.round.groups.iter().any(|group| is_repartition_topic(&partition.topic, group)) {
            return Ok(false);
        }
        let groups = StoredGroups::read_further(self.round.directory.reopen()?, &mut self.groups)?.groups;
        let mut owners = groups.iter().filter(|(name, _)| is_repartition_topic(&partition.topic, name));
        Ok(owners.any(|(_, group)| group.offsets.get(partition).is_some_and(|it| it.offset >= offset)))
    }
}

impl Source for FileSource {
    fn describe(&self) -> Boxed<'_, Result<Description, CopyError>> {
        Box::pin(async {
            let time_ms = self.clock.now_ms();
            Ok(Description { time_ms, ..self.with_state(State::describe).await.map_err(CopyError::Source)? })
        })
    }

    fn is_purged<'a>(&'a self, partition: &'a TopicPartition, offset: i64) -> Boxed<'a, bool> {
        let partition = partition.clone();
        Box::pin(async move {
            self.with_state(move |it| it.has_processed(&partition, offset)).await.unwrap_or(false)
        })
    }

    fn cleanable_ends<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
    ) -> Boxed<'a, Vec<Result<i64, PartitionError>>> {
        let owned = partitions.to_vec();
        Box::pin(async move {
            let ends = self.with_state(move |state| {
                let directory = &state.round.directory;
                let end = |partition| match directory.cleanable_end(partition) {
                    Ok(end) => Ok(end.0),
                    Err(error) => Err(reading::classified(directory, partition, &error)),
                };
                Ok(owned.iter().map(end).collect())
            });
            ends.await.unwrap_or_else(|why| vec![Err(PartitionError::Permanent(why)); partitions.len()])
        })
    }

    fn read<'a>(
        &'a self,
        _: i32,
        cursors: &'a [Cursor],
        limits: ReadLimits,
    ) -> Boxed<'a, Vec<Result<Read, PartitionError>>> {
        Box::pin(async move {
            let owned = cursors.to_vec();
            let reads = self.with_state(move |state| {
                state.check_paths()?;
                Ok(state.round.read_all(&owned, limits.bytes_max))
            });
            let reads =
                reads.await.unwrap_or_else(|why| vec![Err(PartitionError::Permanent(why)); cursors.len()]);
            if reads.iter().all(|read| matches!(read, Ok(Read::Batches { bytes, .. }) if bytes.is_empty())) {
                self.clock.wait(limits.wait).await;
            }
            reads
        })
    }
}

impl Origin for FileSource {
    fn unlisted<'a>(&'a self, names: &'a [&'a str]) -> Boxed<'a, Result<Vec<SkippedItem>, CopyError>> {
        Box::pin(async move {
            if self
                .with_state(|it| Ok(it.round.directory.intact_image().is_some()))
                .await
                .map_err(CopyError::Source)?
            {
                return Ok(Vec::new());
            }
            let why = "it has no folder here, and no metadata shows that it was deleted. Its copy is kept";
            Ok(names.iter().map(|name| SkippedItem::warning(SkippedKind::Topic, name, why)).collect())
        })
    }

    fn update_bounds<'a>(&'a self, topics: &'a mut [Topic]) -> Boxed<'a, ()> {
        Box::pin(async move {
            for topic in topics {
                let partitions: Vec<_> = topic.topic_partitions().map(|(partition, _)| partition).collect();
                let bounds = self.with_state(move |state| {
                    Ok(partitions.iter().map(|it| state.round.open_log(it)).collect())
                });
                topic.partitions = bounds.await.unwrap_or_else(|_| vec![None; topic.partitions.len()]);
            }
        })
    }

    fn losses<'a>(&'a self, topics: &'a [Topic]) -> Boxed<'a, BTreeMap<TopicPartition, SourceLoss>> {
        Box::pin(async move {
            let owned = topics.to_vec();
            let losses = self.with_state(move |state| Ok(state.round.losses(&owned))).await;
            losses.unwrap_or_else(|_| {
                topics
                    .iter()
                    .flat_map(Topic::topic_partitions)
                    .map(|(it, _)| (it, SourceLoss::Unknown))
                    .collect_map()
            })
        })
    }

    fn local_batch<'a>(
        &'a self,
        key: &'a PartitionKey,
        offset: i64,
    ) -> Boxed<'a, Result<LocalBatch, PartitionError>> {
        let partition = key.partition.clone();
        let batch = self.with_state(move |state| state.round.local_batch(&partition, Offset(offset)));
        Box::pin(async move { batch.await.map_err(PartitionError::Permanent) })
    }
}
