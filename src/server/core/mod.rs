//! What every feature of a broker needs: its identity, clock, configuration, metadata image, controller, partitions and
//! log directories. [`Core`] names no feature, so a feature can hold it without reaching the others.

pub(crate) mod acknowledgement;
mod failures;
mod new_topics;
pub(crate) mod remote;
pub(crate) mod suggestions;
pub(crate) mod validation;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use arc_swap::ArcSwap;
use klamm_config::BrokerConfig;
use klamm_controller::Controller;
use klamm_metadata::authorization::{AuthorizationError, AuthorizedTopic};
use klamm_metadata::{Authorization, Image};
use klamm_net::outgoing::ConnectionOptions;
use klamm_protocol::ErrorCode;
use klamm_replication::{Partition, PartitionError, Partitions, Topic};
use klamm_security::authorization::Operation;
use klamm_storage::{AppendError, Checkpoint, Log, LogDirectories, NoSpace, ReadError};
use klamm_types::{BrokerId, Clock, Offset, TargetFlags, Uuid};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::error;

pub use self::failures::Failures;

/// The state of a broker that all of its features share.
pub struct Core {
    pub id: BrokerId,
    pub cluster_id: String,
    pub clock: Arc<dyn Clock>,
    pub controller: Controller,
    pub partitions: Arc<Partitions>,
    pub directories: Arc<LogDirectories>,
    pub failures: Failures,
    /// The partitions that have had no space for records since the last check of the disks, by topic id and partition.
    pub(crate) out_of_space: Mutex<BTreeSet<(Uuid, i32)>>,
    /// The partitions whose compaction waits for space, by topic id and partition.
    pub(crate) waiting_cleanings: Mutex<BTreeMap<(Uuid, i32), SpaceWait>>,
    /// When each partition whose retention is blocked gets its next warning, by topic id and partition.
    pub(crate) retention_warnings: Mutex<BTreeMap<(Uuid, i32), Duration>>,
    pub(crate) remote: Arc<remote::RemoteLogs>,
    /// TLS and SASL for connections to other brokers.
    pub inter_broker_options: ConnectionOptions,
    /// `None` unless this is the broker of a command.
    pub(crate) command_start: Option<CommandStart>,
    /// Whether a command that only reads has started this broker, and no other has written through it.
    pub(crate) has_only_readers: AtomicBool,
    pub(crate) config: ArcSwap<BrokerConfig>,
    /// Notified after `config` has changed.
    pub(crate) reconfigured: watch::Sender<()>,
    pub(crate) stopping: watch::Sender<bool>,
}

/// Compaction is tried again as soon as one of the two has come.
#[derive(Clone, Copy)]
pub(crate) struct SpaceWait {
    /// `None` after a refused write, because the free space does not show a quota.
    pub free_bytes: Option<u64>,
    pub until: Duration,
    /// How long before `until` the wait began.
    pub pause: Duration,
}

/// The settings that the broker of a command has started with.
pub(crate) struct CommandStart {
    pub image: Arc<Image>,
    pub config: Arc<BrokerConfig>,
}

/// Why a requested partition is not available on this broker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Absence {
    /// It is assigned to this broker, and its log is still being created.
    Expected,
    /// Its log directory has failed.
    Offline,
    /// Its log is created once that fits on the disk.
    NoSpace(NoSpace),
    /// It is assigned to other brokers only.
    Elsewhere,
    /// It does not exist.
    Unknown,
}

impl Absence {
    pub fn code(self) -> ErrorCode {
        match self {
            Self::Expected | Self::Elsewhere => ErrorCode::NotLeaderOrFollower,
            Self::Offline | Self::NoSpace(_) => ErrorCode::KafkaStorageError,
            Self::Unknown => ErrorCode::UnknownTopicOrPartition,
        }
    }
}

impl Core {
    /// Whether nothing expires and nothing is compacted: in a backup that is served, and for a command that only reads.
    pub(crate) fn holds_records(&self) -> bool {
        self.has_only_readers.load(Ordering::Relaxed) || self.directories.holds_records()
    }

    /// A writer relies on retention, whichever command runs its broker.
    #[inline]
    pub(crate) fn note_writer(&self) {
        if self.has_only_readers.load(Ordering::Relaxed) {
            self.has_only_readers.store(false, Ordering::Relaxed);
        }
    }

    /// The partitions in which retention or compaction may have work. Blocks while it opens those that are due.
    pub(crate) fn partitions_to_maintain(&self) -> Vec<Arc<Partition>> {
        if !self.holds_records() {
            self.partitions.open_due();
        }
        self.partitions.all()
    }

    /// Whether the broker of a command has appended to the log, and so has to sync it anyway.
    pub(crate) fn has_appended_to(&self, partition: &Partition) -> bool {
        let before =
            if self.command_start.is_some() { partition.end_offset_at_opening() } else { Offset::ZERO };
        partition.peek_log(Log::log_end_offset) > before
    }

    /// Where the commands that this broker's log suggests are sent.
    pub(crate) fn target_flags(&self) -> TargetFlags {
        if self.config().is_command() {
            TargetFlags::of_process()
        } else {
            suggestions::bootstrap_flag(&self.image(), self.id.0)
        }
    }

    /// The latest committed metadata.
    pub fn image(&self) -> Arc<Image> {
        self.controller.image()
    }

    /// The effective configuration, including dynamic settings.
    pub fn config(&self) -> Arc<BrokerConfig> {
        self.config.load_full()
    }

    /// The local replica of a partition, or the error code for the client.
    pub fn partition(&self, topic: AuthorizedTopic<'_>, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        self.partition_as_broker(topic.name(), index)
    }

    /// [`Core::partition`] for the broker's own work. Handlers must not use it.
    pub(crate) fn partition_as_broker(&self, topic: &str, index: i32) -> Result<Arc<Partition>, ErrorCode> {
        let found = self.partitions.topic(topic);
        if let Some(partition) = found.as_ref().and_then(|topic| topic.partition(index)) {
            return Ok(Arc::clone(partition));
        }
        Err(self.absence(found.as_deref(), topic, index).code())
    }

    /// Why [`Topic::partition`] finds nothing.
    pub fn absence(&self, found: Option<&Topic>, name: &str, index: i32) -> Absence {
        if found.is_some_and(|topic| topic.is_offline(index)) {
            return Absence::Offline;
        }
        if let Some(lack) = found.and_then(|topic| topic.lack_of_space(index)) {
            return Absence::NoSpace(lack);
        }
        match self.image().partition(name, index) {
            Some(registration) if registration.replicas.contains(&self.id.0) => Absence::Expected,
            Some(_) => Absence::Elsewhere,
            None => Absence::Unknown,
        }
    }

    /// Resolves when the current image has been applied to the local partitions, or when the broker begins to stop.
    pub async fn metadata_applied(&self) {
        let target_offset = self.image().end_offset();
        let mut applied = self.partitions.applied();
        tokio::select! {
            _ = applied.wait_for(|applied| *applied >= target_offset) => {}
            () = self.stopping() => {}
        }
    }

    /// Resolves when the broker begins to stop.
    pub async fn stopping(&self) {
        let mut stopping = self.stopping.subscribe();
        // The sender lives in `self`.
        let _ = stopping.wait_for(|stopping| *stopping).await;
    }

    /// Waits for a time that was derived from `config`, unless the configuration changes or the broker begins to stop.
    pub(crate) async fn pause(&self, time: Duration, config: &Arc<BrokerConfig>) {
        let mut reconfigured = self.reconfigured.subscribe();
        tokio::select! {
            () = self.clock.wait(time) => {}
            _ = reconfigured.wait_for(|()| !Arc::ptr_eq(config, &self.config.load())) => {}
            () = self.stopping() => {}
        }
    }

    pub(crate) fn is_stopping(&self) -> bool {
        *self.stopping.borrow()
    }

    /// After a storage error on a partition, logs it and checks for failed directories.
    pub fn note_failure(&self, partition: &Partition, error: &PartitionError) {
        if matches!(error, PartitionError::Append(AppendError::DiskFull)) {
            self.out_of_space.lock().insert((partition.topic_id(), partition.id().partition));
        }
        let is_storage = matches!(
            error,
            PartitionError::Storage(_)
                | PartitionError::Append(AppendError::Storage(_))
                | PartitionError::Read(ReadError::Storage(_))
        );
        if is_storage {
            error!(partition = %partition.id(), "{error}");
            self.failures.check();
        }
    }

    /// Checkpoints the log start offsets of all partitions. One write covers all preceding deletions; nothing is
    /// written if there were none.
    pub fn store_log_starts(&self) {
        self.partitions.with_checkpoints(None, |points| {
            self.directories.write_checkpoint(Checkpoint::LogStartOffset, &points);
        });
        self.failures.check_if_changed();
    }

    /// `None` unless the topic has replicas on this broker.
    pub fn topic_by_id(&self, id: Uuid) -> Option<UncheckedTopic> {
        self.partitions.topic_by_id(id).map(UncheckedTopic)
    }

    /// `None` unless the topic has replicas on this broker.
    pub fn unchecked_topic(&self, name: &str) -> Option<UncheckedTopic> {
        self.partitions.topic(name).map(UncheckedTopic)
    }

    /// `None` unless the topic has replicas on this broker.
    pub fn topic_by_name(&self, name: AuthorizedTopic<'_>) -> Option<Arc<Topic>> {
        self.partitions.topic(name.name())
    }
}

/// A topic that was looked up before the client was authorized, as is necessary if a request names it by id.
pub struct UncheckedTopic(Arc<Topic>);

impl UncheckedTopic {
    /// Whether the partition is on this broker, and the topic is not internal.
    pub fn has_ordinary_partition(&self, index: i32) -> bool {
        !self.0.name.is_internal() && self.0.partition(index).is_some()
    }

    /// Authorizes `operation` on the topic. `partitions` is how many the request names, for the audit log.
    pub fn for_client(
        self,
        authorization: &Authorization,
        operation: Operation,
        partitions: usize,
    ) -> Result<Arc<Topic>, AuthorizationError> {
        authorization.topic_with(operation, &self.0.text, partitions)?;
        Ok(self.0)
    }
}
