//! The partitions hosted by this broker (Kafka's `ReplicaManager`). Applies metadata images: creates and deletes logs,
//! and makes replicas leaders or followers.
//!
//! A single caller passes images to [`Partitions::apply`] in order, while lookups continue. A partition is added to the
//! map once its log is open or deferred, and removed before its directory is renamed.

mod deferred;
mod new_logs;
mod opening;
mod removal;

use std::collections::{BTreeSet, HashMap};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use klamm_config::{BrokerConfig, TopicConfig};
use klamm_metadata::{ConfigResource, Image, PartitionRegistration, ReplicaDirectory, Topic as TopicImage};
use klamm_protocol::Str;
use klamm_storage::{
    Headroom, HeadroomFor, Log, LogCheckpoint, LogDirectories, LogDirectory, LogOptions, PlannedLog,
    StorageError,
};
use klamm_types::{BrokerId, Clock, Offset, TopicName, TopicPartition, Uuid, random};
use klamm_workers::for_each_parallel;
use parking_lot::{Mutex, RwLock};
use tokio::sync::watch;
use tracing::{error, warn};

use self::new_logs::NewLogs;
use self::removal::{Absence, Removal, rename_as_stray};
use super::absent_logs::is_given_up;
use super::first_use::Opening;
use super::partition::Partition;
use super::partition::context::ReplicaContext;
use super::topic::{Slot, Topic};
use super::traffic::RemovedCounts;

#[derive(Debug, Default)]
struct Map {
    by_name: HashMap<Str, Arc<Topic>>,
    by_id: HashMap<Uuid, Arc<Topic>>,
}

pub struct Partitions {
    node: BrokerId,
    context: Arc<ReplicaContext>,
    directories: Arc<LogDirectories>,
    clock: Arc<dyn Clock>,
    map: RwLock<Map>,
    applied: watch::Sender<Offset>,
    last: Mutex<Option<Applied>>,
    cluster_changes: AtomicU64,
    /// Held while checkpoints are written. Taken before any partition's lock.
    checkpointing: Mutex<()>,
    /// Whether any topic has ever set `flush.ms`.
    flushes_by_time: watch::Sender<bool>,
    /// Whether any topic has ever been compacted.
    compacts: AtomicBool,
    /// Replicas in a different log directory than the image assigns.
    misplaced: Mutex<Vec<ReplicaDirectory>>,
    /// The directories that AlterReplicaLogDirs has named for replicas that do not exist yet.
    preferred: Mutex<HashMap<TopicPartition, Arc<LogDirectory>>>,
    /// The topics that have a partition whose log waits for space.
    waiting: Mutex<BTreeSet<Uuid>>,
    /// Partitions whose role has changed.
    changed: Mutex<Vec<Arc<Partition>>>,
    opening_threads: usize,
    /// Whether any log was left closed at the start.
    has_deferred: bool,
    needs_full_start: watch::Sender<bool>,
}

/// For how many logs it pays to start a thread that opens them, or closes them unchanged.
const LOGS_PER_THREAD: usize = 8;

/// The effective configuration of each topic, resolved once for all of its partitions.
type Settings = HashMap<Uuid, Arc<TopicConfig>>;

struct Applied {
    image: Arc<Image>,
    config: Arc<BrokerConfig>,
}

impl std::fmt::Debug for Partitions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Partitions of node {}", self.node)
    }
}

impl Partitions {
    /// Opens the logs on disk on `threads` threads, and creates the others that `image` assigns. A directory that
    /// belongs to no topic in the image is renamed to `…-stray`.
    ///
    /// # Errors
    /// Recovery has no space for the bytes that it must save. A log that fails otherwise is offline.
    pub fn open(
        node: BrokerId,
        directories: Arc<LogDirectories>,
        clock: Arc<dyn Clock>,
        image: Arc<Image>,
        config: Arc<BrokerConfig>,
        opening: Opening,
        threads: usize,
    ) -> Result<Self, StorageError> {
        let assigned = |id: &TopicPartition| {
            let directory =
                image.partition(id.topic.as_str(), id.partition).map(|it| it.directory_of(node.0));
            (image.topic(id.topic.as_str()).map(|topic| topic.id), directory.filter(|id| !id.is_reserved()))
        };
        let planned = directories.plan_assigned(clock.now_ms(), assigned, &mut random::id)?;
        let (moving, planned): (Vec<_>, Vec<_>) = planned.into_iter().partition(PlannedLog::is_future);
        let context = Arc::new(ReplicaContext::new(node, Arc::clone(&clock)));
        context.follow(&image, &config);
        let mut partitions = Self {
            node,
            context,
            directories,
            clock,
            map: RwLock::default(),
            applied: watch::Sender::new(Offset::UNKNOWN),
            last: Mutex::new(None),
            cluster_changes: AtomicU64::new(0),
            checkpointing: Mutex::default(),
            flushes_by_time: watch::Sender::new(false),
            compacts: AtomicBool::new(false),
            misplaced: Mutex::default(),
            preferred: Mutex::default(),
            waiting: Mutex::default(),
            changed: Mutex::default(),
            opening_threads: threads,
            has_deferred: false,
            needs_full_start: watch::Sender::new(false),
        };
        let settings: Settings = image
            .topics()
            .iter()
            .map(|topic| (topic.id, Arc::new(partitions.settings_of(&image, &config, &topic.name))))
            .collect();
        image.topics().iter().for_each(|topic| warn_of_ignored_configs(None, &image, &topic.name));
        let (mut found, planned) = partitions.defer(opening, &image, &config, &settings, planned);
        partitions.has_deferred = !found.is_empty();
        found.append(&mut partitions.open_all(&image, &config, &settings, planned)?);
        partitions.load_topics(&image, &config, &settings, &found);
        moving.into_iter().for_each(|planned| partitions.resume_move(&config, planned));
        partitions.finish(image, config);
        Ok(partitions)
    }

    /// Resumes a move between log directories that a shutdown interrupted.
    fn resume_move(&self, config: &BrokerConfig, planned: PlannedLog) {
        let id = planned.partition().clone();
        let topic = self.topic(id.topic.as_str());
        let Some(partition) = topic.as_ref().and_then(|topic| topic.partition(id.partition)) else {
            // If the current log is offline, the future log may be the only usable copy, so keep it.
            if !topic.as_ref().is_some_and(|topic| topic.is_offline(id.partition)) {
                let has_topic =
                    topic.is_some_and(|topic| planned.topic_id().is_ok_and(|it| it == Some(topic.id)));
                rename_as_stray(planned, Absence::of(has_topic));
            }
            return;
        };
        if planned.topic_id().is_ok_and(|it| it.is_some_and(|it| it != partition.topic_id())) {
            return rename_as_stray(planned, Absence::NoPartition);
        }
        let now_ms = self.clock.now_ms();
        if *planned.directory().path() == **partition.directory() {
            if let Err(error) = planned.rename_for_delete(random::id(), now_ms) {
                error!(partition = %id, "cannot delete the future log of the partition: {error}");
            }
            return;
        }
        match planned.open(options_of(partition, config), now_ms) {
            Ok((future, _)) => drop(partition.begin_move(future)),
            Err(error) => {
                error!(partition = %id, "cannot continue the move to another log directory: {error}");
            }
        }
    }

    /// Starts moving a partition's log to `directory`, and cancels any other move of it. Fails on an I/O error, or if
    /// the topic name is too long for a future log.
    pub fn begin_move(
        &self,
        partition: &Partition,
        directory: &LogDirectory,
        config: &BrokerConfig,
    ) -> Result<(), StorageError> {
        let options = options_of(partition, config);
        let id = partition.id().clone();
        let topic_id = partition.topic_id();
        let now_ms = self.clock.now_ms();
        let future = directory.create_future_log(id, topic_id, options, random::id(), now_ms)?;
        match partition.begin_move(future) {
            Some(mut other) => self.remove_log(&mut other),
            None => Ok(()),
        }
    }

    pub fn topic(&self, name: &str) -> Option<Arc<Topic>> {
        self.map.read().by_name.get(name).cloned()
    }

    pub fn topic_by_id(&self, id: Uuid) -> Option<Arc<Topic>> {
        self.map.read().by_id.get(&id).cloned()
    }

    /// Every partition whose log is open.
    pub fn all(&self) -> Vec<Arc<Partition>> {
        self.map
            .read()
            .by_name
            .values()
            .flat_map(|topic| topic.online_partitions().cloned().collect::<Vec<_>>())
            .collect()
    }

    /// All open partitions and the traffic counts of removed replicas, as one snapshot, so that no count is missed or
    /// doubled.
    pub fn all_and_removed(&self) -> (Vec<Arc<Partition>>, RemovedCounts) {
        let map = self.map.read();
        let all = map
            .by_name
            .values()
            .flat_map(|topic| topic.online_partitions().cloned().collect::<Vec<_>>())
            .collect();
        (all, self.context.removed_traffic().counts())
    }

    /// Whether any log needs `flush.ms` checks.
    pub fn flushes_by_time(&self) -> bool {
        *self.flushes_by_time.borrow()
    }

    /// Resolves once a log needs `flush.ms` checks.
    pub async fn flushed_by_time(&self) {
        // The sender lives in `self`.
        let _ = self.flushes_by_time.subscribe().wait_for(|flushes| *flushes).await;
    }

    /// Whether any log may need compaction.
    pub fn compacts(&self) -> bool {
        self.compacts.load(Ordering::Relaxed)
    }

    /// The replicas found or created outside their assigned log directory since the last call, for
    /// AssignReplicasToDirs.
    #[must_use]
    pub fn take_misplaced(&self) -> Vec<ReplicaDirectory> {
        std::mem::take(&mut *self.misplaced.lock())
    }

    /// The partitions whose role has changed since the last call, so that their fetchers can be started or stopped.
    #[must_use]
    pub fn take_changed(&self) -> Vec<Arc<Partition>> {
        std::mem::take(&mut *self.changed.lock())
    }

    pub fn context(&self) -> &Arc<ReplicaContext> {
        &self.context
    }

    fn become_leader_or_follower(&self, partition: &Arc<Partition>, registration: &PartitionRegistration) {
        if partition.become_leader_or_follower(registration) {
            self.changed.lock().push(Arc::clone(partition));
        }
    }

    /// Wraps a log in a partition with the role from the image.
    fn add_partition(
        &self,
        id: &TopicPartition,
        topic: &TopicImage,
        registration: &PartitionRegistration,
        settings: Arc<TopicConfig>,
        log: Log,
    ) -> Arc<Partition> {
        let context = Arc::clone(&self.context);
        let partition = Partition::new(id.clone(), topic.id, context, settings, log);
        self.become_leader_or_follower(&partition, registration);
        partition
    }

    /// Records a replica's log directory if it differs from the assignment.
    fn note_directory(&self, topic: &TopicImage, index: i32, registered: &PartitionRegistration, log: &Log) {
        let Some(directory) = self.directories.of(log).and_then(|directory| directory.id()) else { return };
        if registered.directory_of(self.node.0) != directory {
            let replica = ReplicaDirectory { topic_id: topic.id, partition: index, directory };
            self.misplaced.lock().push(replica);
        }
    }

    /// Has the replica created in `directory`, if it is assigned to this broker before the broker stops.
    pub fn prefer_directory(&self, id: TopicPartition, directory: &Arc<LogDirectory>) {
        self.preferred.lock().insert(id, Arc::clone(directory));
    }

    /// Watches the end offset of the last applied image.
    pub fn applied(&self) -> watch::Receiver<Offset> {
        self.applied.subscribe()
    }

    /// Applies the differences from the previous image, and creates the logs that have waited for space.
    pub fn apply(&self, image: Arc<Image>, config: Arc<BrokerConfig>) {
        self.context.follow(&image, &config);
        let Some(before) = self.last.lock().take() else { return self.finish(image, config) };
        let is_gone = |topic: &TopicImage| {
            image.topic_by_id(topic.id).is_none_or(|now| now.is_newer_than(&before.image))
        };
        let removal = Removal::between(&before.image, &image);
        for gone in before.image.topics().iter().filter(|topic| is_gone(topic)) {
            self.remove_topic(gone, removal);
        }
        let all_settings_changed = !Arc::ptr_eq(&before.config, &config);
        let shares_settings = image.shares_configs_with(&before.image);
        let waiting = std::mem::take(&mut *self.waiting.lock());
        let mut headroom =
            Headroom::new(if waiting.is_empty() { HeadroomFor::NewLogs } else { HeadroomFor::AllLogs });
        for topic in image.topics().iter() {
            let known = before.image.topic_by_id(topic.id).filter(|_| !topic.is_newer_than(&before.image));
            if known.is_none_or(|known| !Arc::ptr_eq(known, topic)) || waiting.contains(&topic.id) {
                self.follow(&image, &config, known.map(Arc::as_ref), topic, removal, &mut headroom);
            }
            let own_changed = !shares_settings && settings_differ(&before.image, &image, &topic.name);
            if known.is_none() || own_changed {
                warn_of_ignored_configs(known.map(|_| &*before.image), &image, &topic.name);
            }
            let role_changed = known.is_some_and(|known| known.mirror_state() != topic.mirror_state());
            let was_reassigned = known.is_some_and(|known| assignments_differ(known, topic));
            if known.is_some() && (all_settings_changed || own_changed || role_changed || was_reassigned) {
                self.set_config(&image, &config, topic);
            }
        }
        drop(headroom);
        if !std::ptr::eq(image.topics(), before.image.topics())
            || !std::ptr::eq(image.brokers(), before.image.brokers())
        {
            self.cluster_changes.fetch_add(1, Ordering::Release);
        }
        self.finish(image, config);
    }

    /// Counts the applied images in which a topic, a leader, an ISR or a broker had changed.
    pub fn cluster_changes(&self) -> u64 {
        self.cluster_changes.load(Ordering::Acquire)
    }

    fn finish(&self, image: Arc<Image>, config: Arc<BrokerConfig>) {
        let end = image.end_offset();
        *self.last.lock() = Some(Applied { image, config });
        self.context.touch();
        self.applied.send_replace(end);
    }

    /// Marks the partitions of failed directories offline, and returns the number of directories still online.
    pub fn drop_failed_directories(&self) -> usize {
        let failed: Vec<&Path> = self
            .directories
            .log_dirs()
            .filter(|d| d.health().failure().is_some())
            .map(|d| d.path())
            .collect();
        for partition in self.all() {
            if failed.contains(&partition.directory().as_path()) {
                partition.set_offline();
            }
            if partition.future_directory().is_some_and(|directory| failed.contains(&directory.as_path())) {
                warn!(partition = %partition.id(), "the move is canceled: the target log directory has failed");
                partition.cancel_move();
            }
        }
        self.directories.log_dirs().count() - failed.len()
    }

    /// Closes all logs for a clean shutdown on `threads` threads, and returns their checkpoint entries. A log that
    /// fails to close leaves its directory unclean.
    pub fn close(&self, threads: usize) -> Vec<LogCheckpoint> {
        let closed = self.deferred().into_iter().filter(|partition| partition.opened().is_none());
        let points = Mutex::new(Vec::from_iter(closed.map(|partition| partition.checkpoint.clone())));
        let topics = Vec::from_iter(self.map.read().by_id.values().cloned());
        let opened = Vec::from_iter(topics.iter().flat_map(|topic| topic.opened_partitions()));
        // Closing a log that has changed takes several syncs in a row. The others are seldom worth a thread.
        let modified = opened.iter().filter(|partition| partition.peek_log(Log::is_modified)).count();
        let threads = threads.min(modified.max(opened.len() / LOGS_PER_THREAD));
        for_each_parallel(opened, threads, 1, |partition| {
            let point = partition.with_log_exclusive(|log| {
                if let Err(error) = log.close_clean() {
                    error!(partition = %partition.id(), "cannot close the log: {error}");
                }
                log.checkpoint()
            });
            points.lock().push(point);
            if let Some(mut future) = partition.cancel_move() {
                if let Err(error) = future.close_clean() {
                    error!(partition = %partition.id(), "cannot close the future log in another log directory: {error}");
                }
                points.lock().push(future.checkpoint());
            }
        });
        points.into_inner()
    }

    /// The current checkpoint entries of all logs.
    pub fn points(&self) -> Vec<LogCheckpoint> {
        self.with_checkpoints(None, |points| points)
    }

    /// Calls `write` with the checkpoint entries of all logs except `but`. Calls are serialized, so that an older
    /// checkpoint cannot replace a newer one.
    pub fn with_checkpoints<T>(
        &self,
        but: Option<&Partition>,
        write: impl FnOnce(Vec<LogCheckpoint>) -> T,
    ) -> T {
        let _alone = self.checkpointing.lock();
        let mut points = Vec::new();
        let is_meant = |partition: &Arc<Partition>| {
            partition.check_online().is_ok()
                && !but.is_some_and(|but| std::ptr::eq(but, Arc::as_ptr(partition)))
        };
        let topics = Vec::from_iter(self.map.read().by_id.values().cloned());
        // One pass, because a deferred log may be opened meanwhile.
        for slot in topics.iter().flat_map(|topic| &topic.slots) {
            if let Some(partition) = slot.online() {
                if is_meant(partition) {
                    points.push(partition.peek_log(Log::checkpoint));
                    points.extend(partition.future_checkpoint());
                }
            } else if let Slot::Deferred(deferred) = slot {
                points.push(deferred.checkpoint.clone());
            }
        }
        write(points)
    }

    /// Applies a new or changed topic.
    fn follow(
        &self,
        image: &Image,
        config: &BrokerConfig,
        before: Option<&TopicImage>,
        topic: &TopicImage,
        removal: Removal,
        headroom: &mut Headroom,
    ) {
        let current = self.topic_by_id(topic.id);
        let settings = Arc::new(self.settings_of(image, config, &topic.name));
        for deferred in current.iter().flat_map(|topic| topic.deferred()) {
            if topic.partitions.get(&deferred.id().partition) != Some(&deferred.registration) {
                deferred.open();
            }
        }
        let is_here = |index| {
            current.as_ref().is_some_and(|it| it.is_deferred(index) || it.partition_if_open(index).is_some())
        };
        let new = topic.partitions.keys().filter(|index| !is_here(**index));
        let new: Vec<_> = new.map(|index| TopicPartition::new(topic.name.clone(), *index)).collect();
        self.directories.forget(&new);
        let mut new_logs = NewLogs::of(self, topic, &settings, config, headroom);
        let next = self.build(topic, |index, registration| {
            let slot = current.as_ref().and_then(|topic| topic.slot(index)).cloned();
            match slot {
                Some(Slot::Online(partition)) => {
                    self.become_leader_or_follower(&partition, registration);
                    Slot::Online(partition)
                }
                Some(Slot::Deferred(deferred)) => {
                    if let Some(partition) = deferred.online() {
                        self.become_leader_or_follower(partition, registration);
                    }
                    Slot::Deferred(deferred)
                }
                Some(Slot::Offline)
                    if !is_given_up(&self.directories, self.node, &settings, registration) =>
                {
                    Slot::Offline
                }
                Some(Slot::Offline | Slot::Missing | Slot::NoSpace(_)) | None => {
                    new_logs.create(index, registration)
                }
            }
        });
        new_logs.finish(current.as_deref(), &next);
        let gone = current.iter().flat_map(|topic| topic.slots.iter().enumerate());
        let gone: Vec<_> = gone
            .filter_map(|(index, slot)| match next.slots.get(index) {
                None | Some(Slot::Missing) => slot.opened().cloned(),
                Some(_) => None,
            })
            .collect();
        self.put_without(next, &gone);
        // These replicas were reassigned to other brokers.
        if !gone.is_empty() {
            self.discard_all(gone.iter().map(|partition| {
                let absence = Absence::of(topic.partitions.contains_key(&partition.id().partition));
                if self.may_have_only_copy(partition, before, topic) {
                    (partition, Removal::RenameAsStray, absence)
                } else {
                    (partition, removal, absence)
                }
            }));
        }
    }

    fn build(&self, topic: &TopicImage, mut slot: impl FnMut(i32, &PartitionRegistration) -> Slot) -> Topic {
        let count = topic.partitions.last_key_value().map_or(0, |(index, _)| index + 1);
        let slots = (0..count).map(|index| match topic.partitions.get(&index) {
            Some(registration) if registration.replicas.contains(&self.node.0) => slot(index, registration),
            _ => Slot::Missing,
        });
        let slots = slots.collect();
        Topic { name: topic.name.clone(), text: Str::from(topic.name.as_str()), id: topic.id, slots }
    }

    fn put(&self, topic: Topic) {
        self.put_without(topic, &[]);
    }

    /// Stores a topic that no longer has the partitions in `gone`.
    fn put_without(&self, topic: Topic, gone: &[Arc<Partition>]) {
        let topic = Arc::new(topic);
        let mut map = self.map.write();
        gone.iter().for_each(|partition| {
            self.context.removed_traffic().add(partition.topic_id(), partition.traffic());
        });
        map.by_id.insert(topic.id, Arc::clone(&topic));
        map.by_name.insert(topic.text.clone(), topic);
    }

    fn set_config(&self, image: &Image, config: &BrokerConfig, topic: &TopicImage) {
        let settings = Arc::new(self.settings_of(image, config, &topic.name));
        let Some(here) = self.topic_by_id(topic.id) else { return };
        for (index, slot) in (0..).zip(&here.slots) {
            let assignment = topic.partitions.get(&index).map(PartitionRegistration::assignment);
            let options =
                LogOptions::new(&settings, assignment.unwrap_or_default(), config.producer_id_expiration_ms);
            match slot {
                Slot::Online(partition) => partition.set_config(Arc::clone(&settings), options),
                Slot::Deferred(deferred) => deferred.set_config(Arc::clone(&settings), options),
                Slot::Missing | Slot::Offline | Slot::NoSpace(_) => {}
            }
        }
    }

    /// A topic's effective configuration.
    fn settings_of(&self, image: &Image, config: &BrokerConfig, name: &TopicName) -> TopicConfig {
        let settings = image.topic_config(config, name.as_str());
        if settings.flush_ms < i64::MAX {
            self.flushes_by_time.send_if_modified(|flushes| !std::mem::replace(flushes, true));
        }
        if settings.cleanup_policy.compact {
            self.compacts.store(true, Ordering::Relaxed);
        }
        settings
    }
}

/// The settings for another log of `partition`.
fn options_of(partition: &Partition, config: &BrokerConfig) -> LogOptions {
    let assignment = partition.peek_log(|log| log.options().assignment);
    LogOptions::new(&partition.config(), assignment, config.producer_id_expiration_ms)
}

/// Warns about a topic's invalid configs, except those that `before` already had.
fn warn_of_ignored_configs(before: Option<&Image>, image: &Image, topic: &TopicName) {
    let own = |image: &Image| image.configs(&ConfigResource::topic(topic.as_str()));
    let known = before.map(own).unwrap_or_default();
    let known: Vec<_> = TopicConfig::ignored_settings(&known).collect();
    for setting in TopicConfig::ignored_settings(&own(image)).filter(|setting| !known.contains(setting)) {
        warn!(%topic, "{setting}");
    }
}

fn assignments_differ(before: &Arc<TopicImage>, after: &Arc<TopicImage>) -> bool {
    let mut pairs = before.partitions.values().zip(after.partitions.values());
    !Arc::ptr_eq(before, after) && pairs.any(|(before, after)| before.assignment() != after.assignment())
}

fn settings_differ(before: &Image, after: &Image, topic: &TopicName) -> bool {
    let resource = ConfigResource::topic(topic.as_str());
    before.configs(&resource) != after.configs(&resource)
}
