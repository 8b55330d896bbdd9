//! Why a node does not start, or does not stop cleanly.

mod incomplete;

use std::time::Duration;

use klamm_controller::ControllerError;
use klamm_net::listener::BindError;
use klamm_protocol::ErrorCode;
use klamm_server::connection_limits::InvalidOverride;
use klamm_server::{BrokerError, ListenerTlsError, LoginError};
use klamm_storage::{DirectoryError, StorageError};
use klamm_types::print_duration;
use thiserror::Error;

pub(crate) use self::incomplete::Incomplete;

/// Why a broker does not start.
#[derive(Debug, Error)]
pub enum StartError {
    /// A listener cannot be bound.
    #[error(transparent)]
    Bind(#[from] BindError),
    /// Metrics cannot be served where the configuration says.
    #[error("klamm.metrics.listener (--metrics): {0}")]
    Metrics(BindError),
    /// A listener cannot speak TLS.
    #[error(transparent)]
    Tls(#[from] ListenerTlsError),
    /// Nobody could log in at a listener.
    #[error(transparent)]
    Login(#[from] LoginError),
    /// A log directory cannot be used.
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The directories do not hold what this node had: serving them would lose records.
    #[error(transparent)]
    Incomplete(#[from] Incomplete),
    /// The directory belongs to another node.
    #[error("the directory belongs to node {found}, but node {asked} was asked for (--node, node.id)")]
    NodeId {
        /// In `meta.properties`.
        found: i32,
        /// In the configuration.
        asked: i32,
    },
    /// The directory belongs to another cluster.
    #[error("the directory belongs to cluster {found}, but {asked} was asked for (--cluster-id)")]
    ClusterId {
        /// In `meta.properties`.
        found: String,
        /// In the configuration.
        asked: String,
    },
    /// A new directory is to join a cluster, and nothing says which.
    #[error(
        "the directory is new, and no controller of controller.quorum.bootstrap.servers has a cluster id: give the id \
        with --cluster-id, or name the voters of a new cluster with --quorum"
    )]
    NoClusterId,
    /// A new directory is to join a cluster whose voters do not say which it is.
    #[error(
        "the quorum had no leader within {} (initial.broker.registration.timeout.ms), and this new node could not \
        learn its cluster id: {why}. Start the voters, or give the id with --cluster-id ('klamm cluster id' prints it)",
        print_duration(*waited)
    )]
    UnknownCluster { waited: Duration, why: String },
    /// A new directory was to get another id than the running cluster has.
    #[error(
        "the quorum belongs to cluster {found}, but {asked} was asked for (INCONSISTENT_CLUSTER_ID): correct \
        --cluster-id, or leave it out"
    )]
    OtherCluster { found: String, asked: String },
    /// The cluster does not take this broker.
    #[error("the controller refuses to register this broker: {} ({})", .0.message(), .0.name())]
    Registration(ErrorCode),
    /// Nobody was there to register with.
    #[error("the quorum had no leader within {} (initial.broker.registration.timeout.ms)", print_duration(*.0))]
    NoLeader(Duration),
    /// The metadata log cannot be opened, or holds what this version does not understand.
    #[error(transparent)]
    Controller(#[from] ControllerError),
    /// The logs cannot be opened.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// There is no log directory.
    #[error("no log directory is given")]
    NoDirectory,
    /// An address of `max.connections.per.ip.overrides` is none.
    #[error(transparent)]
    Override(#[from] InvalidOverride),
    /// A thread of the start has panicked, or there is no randomness.
    #[error("the broker cannot start: {0}")]
    Broken(String),
}

impl From<BrokerError> for StartError {
    fn from(error: BrokerError) -> Self {
        match error {
            BrokerError::Storage(error) => Self::Storage(error),
            BrokerError::Internal(why) => Self::Broken(why),
        }
    }
}

/// Why a directory was not left clean. The next start recovers it.
#[derive(Debug, Error)]
pub enum StopError {
    /// A disk failed, or a log could not be closed.
    #[error("{unclean} of {all} log directories could not be marked clean")]
    Unclean {
        /// How many.
        unclean: usize,
        /// Of how many.
        all: usize,
    },
    /// A part of the broker has panicked.
    #[error("the broker did not stop completely: {0}")]
    Broken(String),
}
