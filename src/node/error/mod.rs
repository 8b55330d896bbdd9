//! Why a node does not start, or does not stop cleanly.

mod incomplete;

use std::path::PathBuf;
use std::time::Duration;

use klamm_controller::ControllerError;
use klamm_net::listener::BindError;
use klamm_protocol::ErrorCode;
use klamm_server::connection_limits::InvalidOverride;
use klamm_server::{BrokerError, ListenerTlsError, SaslConfigError};
use klamm_storage::advice::{Loss, Place, Role, advice};
use klamm_storage::{DirectoryError, StorageError, rescue};
use klamm_types::print_duration;
use thiserror::Error;

pub(crate) use self::incomplete::Incomplete;

#[derive(Debug, Error)]
pub enum StartError {
    #[error(transparent)]
    Bind(#[from] BindError),
    #[error("klamm.metrics.listener (--metrics): {0}")]
    Metrics(BindError),
    #[error(transparent)]
    Tls(#[from] ListenerTlsError),
    #[error(transparent)]
    Login(#[from] SaslConfigError),
    #[error(transparent)]
    Directory(#[from] DirectoryError),
    /// The directories do not hold what this node had: serving them would lose records.
    #[error(transparent)]
    Incomplete(#[from] Incomplete),
    #[error(
        "the directory belongs to node {found}, but node {requested} is configured (--node, node.id); if it has never \
        been used, as after installing a package, empty it; otherwise keep it as node {found}, and give node {requested} \
        a new directory (see docs/servers/growing.md)"
    )]
    NodeId {
        /// In `meta.properties`.
        found: i32,
        /// In the configuration.
        requested: i32,
    },
    #[error("the directory belongs to cluster {found}, but {requested} is configured (--cluster-id)")]
    ClusterId {
        /// In `meta.properties`.
        found: String,
        /// In the configuration.
        requested: String,
    },
    /// A misspelled address would divide the records between two tiers.
    #[error(
        "the directory has tiered topics in {found}, but {requested} is configured (--tier, klamm.tier.url). If that has \
        all objects of the old address, or this cluster has never uploaded to the old one, delete {}", path.display()
    )]
    Tier { found: String, requested: String, path: PathBuf },
    /// A new directory is to join a cluster, and no id is available.
    #[error(
        "the directory is new, and no controller of controller.quorum.bootstrap.servers has a cluster id: give the id \
        with --cluster-id, or name the voters of a new cluster with --quorum"
    )]
    NoClusterId,
    /// A new directory is to join a cluster whose voters do not report its id.
    #[error(
        "the quorum had no leader within {} (initial.broker.registration.timeout.ms), and this new node could not \
        learn its cluster id: {why}. Start the voters, or give the id with --cluster-id ('klamm cluster id -b HOST:PORT' prints it)",
        print_duration(*waited)
    )]
    UnknownCluster { waited: Duration, why: String },
    /// The configured id of a new directory differs from that of the running cluster.
    #[error(
        "the quorum belongs to cluster {found}, but {requested} is configured (INCONSISTENT_CLUSTER_ID): correct \
        --cluster-id, or leave it out"
    )]
    OtherCluster { found: String, requested: String },
    #[error("the controller rejected this broker's registration: {} ({})", .0.message(), .0.name())]
    Registration(ErrorCode),
    #[error("the quorum had no leader within {} (initial.broker.registration.timeout.ms)", print_duration(*.0))]
    NoLeader(Duration),
    #[error(transparent)]
    Controller(#[from] ControllerError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error("{}", rescue::from_zookeeper(.0))]
    ZooKeeperMode(Vec<PathBuf>),
    /// An error that may leave the directories unusable.
    #[error("{error}. {way_out}")]
    WithWayOut { error: Box<Self>, way_out: String },
    #[error(
        "the preview needs a temporary file for the damaged bytes that recovery would save, and cannot write it in {}: \
        {why}; set TMPDIR to a directory with more space",
        std::env::temp_dir().display()
    )]
    PreviewSpace { why: String },
    #[error("no log directory is given")]
    NoDirectory,
    #[error(transparent)]
    Override(#[from] InvalidOverride),
    /// A task of the start has panicked or stopped, or a thread could not be started.
    #[error("the broker cannot start: {0}")]
    Internal(String),
}

impl StartError {
    /// Adds the command that gets the records out of the node's `dirs`, if they may be beyond repair.
    pub(crate) fn with_way_out(self, dirs: &[PathBuf]) -> Self {
        let place = Place { dirs: dirs.to_vec(), ..Place::default() };
        let way_out = match &self {
            Self::Controller(ControllerError::OtherVoters { .. } | ControllerError::OtherBrokers { .. }) => {
                rescue::after_lost_majority(dirs)
            }
            Self::Incomplete(Incomplete::PartitionsLost { .. } | Incomplete::PartitionsNotCopied { .. }) => {
                advice(Loss::Partitions, &place)
            }
            // Giving up comes last, because no copy fits a partition whose offsets are used again.
            Self::Incomplete(Incomplete::LeaderLost { .. }) => format!(
                "{}. To continue with empty partitions, whose offsets begin at 0 again, create an empty directory for each",
                advice(Loss::Partitions, &Place { role: Role::Replica { is_tiered: false }, ..place }),
            ),
            Self::Controller(ControllerError::Damaged { .. }) => advice(Loss::Unrepairable, &place),
            error if error.is_damage() => format!("Otherwise {}", advice(Loss::Unrepairable, &place)),
            _ => return self,
        };
        Self::WithWayOut { error: Box::new(self), way_out }
    }

    fn is_damage(&self) -> bool {
        match self {
            Self::Incomplete(incomplete) => !matches!(incomplete, Incomplete::MetadataElsewhere { .. }),
            Self::Directory(DirectoryError::Properties { .. })
            | Self::Controller(ControllerError::Damaged { .. } | ControllerError::OtherDirectory { .. }) => {
                true
            }
            Self::Storage(error)
            | Self::Directory(DirectoryError::Storage(error))
            | Self::Controller(ControllerError::Storage(error)) => {
                matches!(error, StorageError::Corrupt { .. })
            }
            _ => false,
        }
    }
}

impl From<BrokerError> for StartError {
    fn from(error: BrokerError) -> Self {
        match error {
            BrokerError::Storage(error) => Self::Storage(error),
            BrokerError::Internal(why) => Self::Internal(why),
        }
    }
}

/// Why a directory was not left clean. The next start recovers it.
#[derive(Debug, Error)]
pub enum StopError {
    /// A disk failed, or a log could not be closed.
    #[error("{unclean} of {all} log directories could not be marked clean")]
    Unclean { unclean: usize, all: usize },
    /// A part of the broker has panicked.
    #[error("the broker did not stop completely: {0}")]
    Internal(String),
}
