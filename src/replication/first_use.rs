//! The logs that the broker of a command opens only when a request or the housekeeping needs them.
//!
//! A start checks the folders against the metadata, and restores lost markers, before it serves anybody. A deferred log skips that on
//! the word of the last command. If it proves to have changed since, it is not served, and the broker asks for a full start.

use std::fmt;
use std::path::Path;
use std::sync::{Arc, OnceLock};

use klamm_config::TopicConfig;
use klamm_metadata::PartitionRegistration;
use klamm_storage::last_command::LogSummary;
use klamm_storage::{DeferredLog, Log, LogCheckpoint, LogOptions, PlannedLog};
use klamm_types::{TopicPartition, Uuid};
use parking_lot::Mutex;
use tokio::sync::watch;
use tracing::{debug, error};

use crate::partition::Partition;
use crate::partition::context::ReplicaContext;
use crate::recoveries::log_recovery;

/// When a broker opens the logs that the last command has closed cleanly.
#[derive(Debug, Clone, Copy)]
pub enum Opening {
    AtStart,
    /// The caller must start the node again if it fails. `is_writable` tells whether this process may change a log's folder.
    AtFirstUse {
        is_writable: fn(&Path) -> bool,
    },
}

/// What the deferred logs of a broker share.
pub(crate) struct Deferral {
    pub(crate) context: Arc<ReplicaContext>,
    pub(crate) is_writable: fn(&Path) -> bool,
    /// The lowest id that the last command has not given out.
    pub(crate) next_producer_id: i64,
    pub(crate) needs_full_start: watch::Sender<bool>,
}

pub(crate) struct DeferredPartition {
    deferral: Arc<Deferral>,
    topic_id: Uuid,
    /// The log is opened before this changes.
    pub(crate) registration: PartitionRegistration,
    pub(crate) summary: LogSummary,
    pub(crate) checkpoint: LogCheckpoint,
    /// Held while the log is opened.
    closed: Mutex<Option<Closed>>,
    outcome: OnceLock<Outcome>,
}

pub(crate) struct Closed {
    pub(crate) log: DeferredLog,
    pub(crate) settings: Arc<TopicConfig>,
    pub(crate) options: LogOptions,
}

enum Outcome {
    Online(Arc<Partition>),
    Failed,
    /// It waits for a full start. If its log was opened, that must still be closed.
    Changed(Option<Arc<Partition>>),
}

impl fmt::Debug for DeferredPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "DeferredPartition({})", self.id())
    }
}

impl DeferredPartition {
    pub(crate) fn new(
        deferral: Arc<Deferral>,
        topic_id: Uuid,
        registration: PartitionRegistration,
        summary: LogSummary,
        closed: Closed,
    ) -> Self {
        let checkpoint = closed.log.checkpoint();
        let closed = Mutex::new(Some(closed));
        Self { deferral, topic_id, registration, summary, checkpoint, closed, outcome: OnceLock::new() }
    }

    pub(crate) fn id(&self) -> &TopicPartition {
        &self.checkpoint.partition
    }

    /// Opens the log at the first call, and blocks meanwhile.
    pub(crate) fn open(&self) -> Option<&Arc<Partition>> {
        if self.is_closed() {
            let mut held = self.closed.lock();
            if let Some(closed) = held.take() {
                self.outcome.get_or_init(|| self.open_log(closed));
            }
        }
        self.online()
    }

    pub(crate) fn online(&self) -> Option<&Arc<Partition>> {
        match self.outcome.get()? {
            Outcome::Online(partition) => Some(partition),
            Outcome::Failed | Outcome::Changed(_) => None,
        }
    }

    /// The partition if its log is open, whether or not it is served.
    pub(crate) fn opened(&self) -> Option<&Arc<Partition>> {
        match self.outcome.get()? {
            Outcome::Online(partition) => Some(partition),
            Outcome::Changed(partition) => partition.as_ref(),
            Outcome::Failed => None,
        }
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.outcome.get().is_none()
    }

    pub(crate) fn has_failed(&self) -> bool {
        matches!(self.outcome.get(), Some(Outcome::Failed))
    }

    pub(crate) fn is_due(&self, now_ms: i64) -> bool {
        self.closed.lock().as_ref().is_some_and(|closed| self.summary.is_due(&closed.settings, now_ms))
    }

    pub(crate) fn set_config(&self, settings: Arc<TopicConfig>, options: LogOptions) {
        let mut held = self.closed.lock();
        if let Some(closed) = &mut *held {
            closed.settings = settings;
            closed.options = options;
        } else if let Some(partition) = self.online() {
            partition.set_config(settings, options);
        }
    }

    fn open_log(&self, Closed { log, settings, options }: Closed) -> Outcome {
        if !self.is_own_folder(log.planned()) {
            return self.ask_for_full_start(None);
        }
        let id = self.id();
        let context = &self.deferral.context;
        let directory = Arc::clone(log.planned().directory());
        let closed_at = directory.hints(id).recovery_point;
        let (log, recovered) = match log.resume().open(options, context.clock().now_ms()) {
            Ok(opened) => opened,
            Err(error) => {
                error!(partition = %id, "cannot open the log: {error}");
                // A start fails for that too.
                if error.no_space().is_some() {
                    return self.ask_for_full_start(None);
                }
                return Outcome::Failed;
            }
        };
        log_recovery(id, &recovered);
        let has_changed = log.log_end_offset() != closed_at
            || log.active_producers().any(|producer| producer.transaction_first_offset.is_some());
        if has_changed && self.has_later_producer(&log) {
            // A client may have that id by now. Its batches would be dropped as duplicates, also after a full start.
            let why = format!("{id} has changed since the last command; run this one again");
            directory.context().disk.take_offline(&why);
        }
        let partition = Partition::new(id.clone(), self.topic_id, Arc::clone(context), settings, log);
        partition.become_leader_or_follower(&self.registration);
        if has_changed { self.ask_for_full_start(Some(partition)) } else { Outcome::Online(partition) }
    }

    fn is_own_folder(&self, planned: &PlannedLog) -> bool {
        (self.deferral.is_writable)(planned.dir())
            && planned.topic_id().is_ok_and(|topic_id| topic_id == Some(self.topic_id))
    }

    fn has_later_producer(&self, log: &Log) -> bool {
        let next = self.deferral.next_producer_id;
        let ids = log.active_producers().map(|producer| producer.producer_id.0);
        ids.filter(|id| *id >= next).min().is_some_and(|id| Some(id) != self.summary.producer_id)
    }

    fn ask_for_full_start(&self, opened: Option<Arc<Partition>>) -> Outcome {
        debug!(partition = %self.id(), "the log has changed since the last command");
        self.deferral.needs_full_start.send_replace(true);
        Outcome::Changed(opened)
    }
}
