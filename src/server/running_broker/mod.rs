//! Starts and stops a broker. The caller owns the rest of the node: its directories, its controller, and the broker's
//! registration and heartbeats.

mod absent_directory;
mod assemble;
mod internal_topics;
mod maintenance;
mod metadata_publisher;
mod promises;

use std::ops::Range;
use std::sync::Arc;
use std::thread::available_parallelism;
use std::time::Duration;

use klamm_config::BrokerConfig;
use klamm_controller::Controller;
use klamm_net::Peer;
use klamm_net::listener::{Attacher, Listener, SocketServer};
use klamm_net::quotas::{ConnectionLimits, ConnectionQuotas};
use klamm_net::socket::Socket;
use klamm_replication::Opening;
use klamm_security::quotas::AddressRates;
use klamm_storage::disk::concurrent_syncs_max;
use klamm_storage::last_command::LastCommand;
use klamm_storage::{LogCheckpoint, LogDirectories, StorageError};
use klamm_types::{Clock, task};
use thiserror::Error;
use tokio::task::{JoinError, JoinHandle, spawn_blocking};

pub use self::absent_directory::AbsentDirectory;
pub use self::maintenance::Work;
use crate::access::audit_log::AuditLog;
use crate::access::authentication::Authenticator;
use crate::access::certificates::{Certificates, OutgoingOptions};
use crate::access::{audit_topic, connection_limits};
use crate::broker::Broker;
use crate::coordinators;
use crate::core::Core;
use crate::metrics::MetricsSource;
use crate::schema_check::SchemaValidator;
use crate::tasks::flusher::Flusher;
use crate::tasks::replica_directories::{self, PendingAssignments};
use crate::tasks::{cleaner, full_disks, housekeeping, isr, log_ends, mover, tier};
use crate::transactions::lost_markers;
use crate::transactions::verifier::VerifyTransactions;

/// Logs closed concurrently: closing waits for the disk, not for the CPU.
const CLOSING_THREADS_MAX: usize = 64;
/// The recovery of small logs mostly waits for syncs, so few processors must not limit it.
const OPENING_THREADS_MIN: usize = 16;

/// What a broker is started with.
pub struct BrokerOptions {
    pub node_id: i32,
    pub cluster_id: String,
    /// The static configuration; dynamic settings come from the metadata.
    pub config: Arc<BrokerConfig>,
    pub clock: Arc<dyn Clock>,
    /// Its metadata image must already contain this broker's registration.
    pub controller: Controller,
    pub directories: Arc<LogDirectories>,
    pub certificates: Arc<Certificates>,
    pub calls: OutgoingOptions,
    pub authenticator: Arc<Authenticator>,
    pub connection_limits: ConnectionLimits,
    /// Whether the caller will call [`RunningBroker::set_schema_validator`].
    pub awaits_schemas: bool,
    /// The tier that it reads. It writes only to that of its configuration.
    pub tier_url: Option<String>,
    /// What the last command has left of its block, if this broker continues that one's registration.
    pub producer_ids: Range<i64>,
    pub opening: Opening,
    /// The client listeners: bound, but not yet accepting.
    pub listeners: Vec<Listener>,
}

/// Why a broker did not start, or did not stop cleanly.
#[derive(Debug, Error)]
pub enum BrokerError {
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// A task panicked, or a thread could not be started.
    #[error("{0}")]
    Internal(String),
}

impl From<JoinError> for BrokerError {
    fn from(error: JoinError) -> Self {
        Self::Internal(error.to_string())
    }
}

/// What a stopped broker has to store in its directories.
#[derive(Default)]
pub struct Stopped {
    pub points: Vec<LogCheckpoint>,
    /// `None` unless it was the broker of a command.
    pub last_command: Option<LastCommand>,
}

/// A broker that serves clients. Dropping it without [`RunningBroker::stop`] is an unclean shutdown.
pub struct RunningBroker {
    broker: Arc<Broker>,
    gate: SocketServer<Broker>,
    flusher: Flusher,
    /// Aborted at shutdown.
    tasks: Vec<JoinHandle<()>>,
    /// Awaited at shutdown: they watch [`Core::stopping`].
    workers: Vec<JoinHandle<()>>,
}

impl RunningBroker {
    /// Opens the logs, starts the background tasks and accepts connections.
    pub async fn start(options: BrokerOptions) -> Result<Self, BrokerError> {
        let open = move || {
            // A short command would spend more on starting threads.
            let threads = if options.config.is_command() {
                processors()
            } else {
                processors().max(OPENING_THREADS_MIN)
            };
            // Recovery may log a line for each of thousands of partitions.
            let core = klamm_observe::with_all_distinct_lines(|| assemble::open_core(&options, threads));
            core.map(|core| (core, options))
        };
        let (core, options) = spawn_blocking(open).await??;
        let flusher = assemble::start_flusher(&core)?;
        let broker = assemble::assemble(Arc::clone(&core), &options);
        broker.transactions.services.producer_ids.continue_with(options.producer_ids, &core);
        let config = core.config();
        log_unless_syncing(&config);
        let rates = AddressRates::of(core.image().client_quotas());
        let quotas = ConnectionQuotas::new(Arc::clone(&core.clock), options.connection_limits, rates);
        connection_limits::follow(&quotas, &options.config, &config);
        let limits = connection_limits::of_each(&config);
        let pools = Arc::clone(&broker.pools);
        let gate =
            SocketServer::new(Arc::clone(&broker), limits, quotas.clone(), pools, Arc::clone(&core.clock));
        let mut running = Self { broker, gate, flusher, tasks: Vec::new(), workers: Vec::new() };
        let is_standalone = !core.controller.is_member();
        let mut assignments = PendingAssignments::default();
        if is_standalone {
            // The local controller responds immediately.
            assignments.report(&core).await;
            let core = Arc::clone(&core);
            spawn_blocking(move || klamm_observe::with_all_distinct_lines(|| lost_markers::restore(&core)))
                .await?;
        }
        running.spawn_background_tasks(quotas, assignments);
        if is_standalone {
            // A partition that was found in another directory gets its leader with the image that records this.
            core.metadata_applied().await;
        }
        options.listeners.into_iter().for_each(|listener| running.gate.open(listener));
        Ok(running)
    }

    fn spawn_background_tasks(&mut self, quotas: ConnectionQuotas, assignments: PendingAssignments) {
        let broker = Arc::clone(&self.broker);
        let core = || Arc::clone(&broker.core);
        self.spawn(coordinators::run(Arc::clone(&broker.groups)));
        self.spawn(coordinators::run(Arc::clone(&broker.transactions)));
        self.spawn(coordinators::run(Arc::clone(&broker.share_states)));
        self.spawn(Arc::clone(&broker.certificates).watch(Arc::clone(&broker.core.clock)));
        self.spawn(broker.core.controller.clone().remove_expired_tokens());
        self.spawn(Arc::clone(&broker.authenticator).refresh_keys());
        broker.groups.follow();
        broker.transactions.follow();
        broker.share_states.follow();
        self.spawn_worker(metadata_publisher::follow(Arc::clone(&broker), quotas));
        self.spawn_worker(housekeeping::run(core()));
        for journal in self.flusher.journals.clone() {
            self.spawn_worker(journal.retire_files(core()));
        }
        self.spawn_worker(cleaner::run(core()));
        self.spawn_worker(mover::run(core(), Arc::clone(&broker.mover)));
        self.spawn_worker(full_disks::run(core()));
        self.spawn_worker(isr::run(core(), Arc::clone(&broker.isr)));
        self.spawn_worker(replica_directories::run(core(), assignments));
        self.spawn(log_ends::run(core()));
        if !broker.core.config().is_command() {
            self.spawn_worker(crate::stored_state::run(Arc::clone(&broker)));
        }
        if broker.core.config().tier.url.is_some() {
            self.spawn_worker(tier::run(core()));
        }
    }

    /// Runs a task that is aborted at shutdown.
    pub fn spawn(&mut self, task: impl Future<Output = ()> + Send + 'static) {
        self.tasks.push(task::spawn(task));
    }

    /// Runs a task that shutdown waits for. It must end after [`Core::stopping`] resolves.
    pub fn spawn_worker(&mut self, worker: impl Future<Output = ()> + Send + 'static) {
        self.workers.push(task::spawn(worker));
    }

    pub fn core(&self) -> &Arc<Core> {
        &self.broker.core
    }

    pub fn certificates(&self) -> &Arc<Certificates> {
        &self.broker.certificates
    }

    pub fn metrics_subject(&self) -> MetricsSource {
        MetricsSource::of_broker(&self.broker)
    }

    /// Serves a connection that did not come through a listener.
    pub fn attach(&self, socket: Socket, peer: Peer) {
        self.gate.attach(socket, peer);
    }

    /// [`RunningBroker::attach`] as a function that other tasks can hold.
    pub fn attacher(&self) -> Attacher {
        self.gate.attacher()
    }

    /// Sets the validator for topics with schema validation. Only the first call takes effect.
    pub fn set_schema_validator(&self, known: Arc<dyn SchemaValidator>) {
        let _ = self.broker.schemas.known.set(known);
    }

    /// Replaces the local transaction coordinator in transaction verification, so that tests can script its responses.
    pub fn verify_transactions_by(&self, own: Arc<dyn VerifyTransactions>) {
        self.broker.verifier.set_own(own);
    }

    /// Starts writing the audit log if its target is a topic. For a file, see [`AuditLog::into_file`].
    pub fn write_audit(&mut self, log: &AuditLog) {
        if let Some((topic, lines)) = log.for_topic() {
            self.spawn_worker(audit_topic::run(Arc::clone(self.core()), topic, lines));
        }
    }

    /// Resolves when the broker can no longer serve because its log directories have failed, or a log needs a full start.
    pub async fn failed(&self) {
        let core = &self.broker.core;
        tokio::select! {
            () = core.failures.fatal() => {}
            () = core.partitions.full_start_needed() => {}
        }
    }

    /// Gives clients up to `drain` to receive outstanding responses, ends the tasks, and begins to close the logs. That needs no
    /// controller.
    pub async fn stop(self, drain: Duration) -> Result<JoinHandle<Stopped>, BrokerError> {
        let Self { broker, gate, flusher, tasks, workers } = self;
        broker.core.stopping.send_replace(true);
        gate.close(drain).await;
        for task in tasks {
            task.abort();
            // The expected outcome is cancellation.
            let _ = task.await;
        }
        for worker in workers {
            worker.await?;
        }
        let close = move || {
            flusher.close();
            let last_command = maintenance::last_command(&broker);
            Stopped {
                points: broker.core.partitions.close(concurrent_syncs_max(CLOSING_THREADS_MAX)),
                last_command,
            }
        };
        Ok(spawn_blocking(close))
    }
}

fn log_unless_syncing(config: &BrokerConfig) {
    let messages = config.topic_defaults.flush_messages;
    if messages > 1 && !config.is_command() {
        tracing::info!(
            "log.flush.interval.messages is {messages}: records are acknowledged before they are on the disk, and a power \
            failure can take them"
        );
    }
}

fn processors() -> usize {
    available_parallelism().map_or(2, usize::from)
}
