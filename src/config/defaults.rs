//! Kafka's and klamm's defaults for retention and replicas. `cluster_defaults` decides which ones a node has.

pub const MIN_INSYNC_REPLICAS: &str = "min.insync.replicas";
pub const REPLICATION_FACTOR: &str = "default.replication.factor";
/// The default replication factor, if the cluster has enough brokers.
pub const REPLICAS: usize = 3;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Defaults {
    /// Records and committed offsets expire after seven days, and a topic has one replica.
    Kafka,
    /// Nothing expires, a topic has up to three replicas, and `acks=all` needs two of three.
    Klamm,
}

/// What the metadata contributes to a node's defaults.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct ClusterFacts {
    /// It was created with klamm's defaults.
    pub is_new: bool,
    /// One of its nodes has disabled Kafka's seven days for all.
    pub keeps_records: bool,
    /// The registered brokers, counted up to [`REPLICAS`].
    pub brokers: usize,
}

/// The value of `min.insync.replicas`.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum MinInSync {
    Fixed(usize),
    /// klamm's default, with which a partition takes writes while any one of its replicas is down.
    ByReplicas,
}

impl MinInSync {
    /// `replicas` leaves out those that a reassignment is adding.
    pub fn of(self, replicas: usize) -> usize {
        match self {
            Self::Fixed(count) => count,
            Self::ByReplicas if replicas >= REPLICAS => 2,
            Self::ByReplicas => 1,
        }
    }
}
