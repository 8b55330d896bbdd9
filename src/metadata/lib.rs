//! Cluster metadata: the records of the `__cluster_metadata` log, and the immutable [`Image`] that results from
//! applying them. No I/O.
//!
//! The image stores every record type of Kafka 4.4, including those that klamm does not act on, so that a snapshot
//! ([`Image::to_records`], [`snapshot`]) loses nothing. All reading goes through [`Replay`].

mod acls;
mod apply;
pub mod audit;
pub mod authorization;
mod client_metrics;
mod cluster;
mod election_history;
mod image;
mod image_records;
mod mirror;
mod programs;
mod promises;
pub mod record;
mod replay;
pub mod snapshot;
mod tier_history;
pub mod tokens;
mod topics;

pub use acls::Acls;
pub use apply::{ApplyError, ImageBuilder};
pub use authorization::{Authorization, Origin};
pub use client_metrics::{MetricsSubscription, RequestedMetrics};
pub use cluster::{BrokerEndpoint, BrokerRegistration, VersionRange};
pub use election_history::{ElectionHistory, ElectionSafety};
pub use image::{ConfigResource, ConfigResourceType, Image, QuotaEntity};
pub use mirror::Mirror;
pub use programs::{KLAMM_FEATURE, TIER_FEATURE, configured_features, tier_feature};
pub use promises::{Promises, is_promise};
pub use record::{MetadataRecord, RecordError};
pub use replay::{Replay, ReplayError, records_of_file};
pub use tier_history::TierUse;
pub use topics::{
    FULL_DIRECTORY, LeaderRecoveryState, PartitionRegistration, ReplicaDirectory, Topic, Topics,
};

/// The finalized feature that determines which metadata records may be written.
pub const METADATA_VERSION: &str = "metadata.version";
