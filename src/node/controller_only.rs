//! A node with `process.roles=controller`: it votes, replicates the metadata log, may become the active controller, and
//! serves the controller listener. It has no partitions and no clients.

use std::sync::Arc;
use std::time::Duration;

use klamm_controller::Controller;
use klamm_server::{Certificates, ControllerListener, MetricsListener, Stopped, crash_detector};
use klamm_storage::LogDirectories;
use klamm_types::{Boxed, Clock, task};
use parking_lot::Mutex;
use tokio::sync::Notify;
use tokio::task::JoinHandle;
use tracing::error;

use crate::error::{StartError, StopError};
use crate::lifecycle::{self, Registration};
use crate::shutdown::{DRAIN_TIMEOUT, mark_clean};

/// How often the metadata log is checked for retention, time-based snapshots and a failed disk.
const METADATA_CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// The broker epoch that a node without a broker writes to `.kafka_cleanshutdown`.
const NO_BROKER: i64 = -1;

pub(crate) struct ControllerOnlyNode {
    directories: Arc<LogDirectories>,
    clock: Arc<dyn Clock>,
    pub(crate) certificates: Arc<Certificates>,
    /// Empty while a new node waits for the id of its cluster.
    running: Arc<Mutex<Option<RunningController>>>,
    /// The rest of such a node's start.
    starting: Option<JoinHandle<()>>,
    start_failed: Arc<Notify>,
}

/// What runs once the cluster is known.
pub(crate) struct RunningController {
    controller: Controller,
    listener: ControllerListener,
    tasks: Vec<JoinHandle<()>>,
    _metrics_listener: Option<MetricsListener>,
}

impl RunningController {
    /// Registers in the background, because the quorum may need this node's vote before it has a leader. `background`
    /// runs until the shutdown.
    pub(crate) fn start(
        registration: Registration,
        controller: Controller,
        background: impl Future<Output = ()> + Send + 'static,
        listener: ControllerListener,
        clock: &Arc<dyn Clock>,
        metrics_listener: Option<MetricsListener>,
    ) -> Self {
        let node_id = registration.node_id;
        let tasks = vec![
            task::spawn(lifecycle::register_controller(controller.clone(), registration, Arc::clone(clock))),
            task::spawn(maintain(controller.clone(), Arc::clone(clock))),
            task::spawn(controller.clone().remove_expired_tokens()),
            task::spawn(crash_detector::watch(controller.clone(), node_id)),
            task::spawn(background),
        ];
        Self { controller, listener, tasks, _metrics_listener: metrics_listener }
    }
}

impl ControllerOnlyNode {
    pub(crate) fn new(
        directories: Arc<LogDirectories>,
        clock: Arc<dyn Clock>,
        certificates: Arc<Certificates>,
    ) -> Self {
        Self {
            directories,
            clock,
            certificates,
            running: Arc::default(),
            starting: None,
            start_failed: Arc::default(),
        }
    }

    pub(crate) fn run(&self, running: RunningController) {
        *self.running.lock() = Some(running);
    }

    /// Finishes the start in the background.
    pub(crate) fn run_later(&mut self, start: Boxed<'static, Result<RunningController, StartError>>) {
        let slot = Arc::clone(&self.running);
        let failed = Arc::clone(&self.start_failed);
        self.starting = Some(task::spawn(async move {
            match start.await {
                Ok(running) => *slot.lock() = Some(running),
                Err(error) => {
                    error!("the controller cannot start: {error}");
                    failed.notify_one();
                }
            }
        }));
    }

    /// Resolves when its directory has failed, or the background start has.
    pub(crate) async fn failed(&self) {
        while self.directories.all().iter().any(|directory| directory.health().failure().is_none()) {
            tokio::select! {
                () = self.clock.wait(METADATA_CHECK_INTERVAL) => {}
                () = self.start_failed.notified() => return,
            }
        }
    }

    /// Resigns, closes the log and marks the directory clean.
    pub(crate) async fn shutdown(self) -> Result<(), StopError> {
        abort(self.starting).await;
        let Some(running) = self.running.lock().take() else { return Ok(()) };
        abort(running.tasks).await;
        running.controller.shutdown().await.map_err(|error| StopError::Internal(error.to_string()))?;
        running.listener.close(DRAIN_TIMEOUT).await;
        mark_clean(&self.directories, Stopped::default(), NO_BROKER)
    }
}

async fn abort(tasks: impl IntoIterator<Item = JoinHandle<()>>) {
    for task in tasks {
        task.abort();
        // The expected outcome is cancellation.
        let _ = task.await;
    }
}

async fn maintain(controller: Controller, clock: Arc<dyn Clock>) {
    loop {
        clock.wait(METADATA_CHECK_INTERVAL).await;
        controller.maintain();
    }
}
