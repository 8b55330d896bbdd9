//! One file a family of requests: what Kafka calls an API is decoded, decided and answered here. Their table is
//! [`super::dispatch`].

pub(crate) mod acls;
pub(crate) mod api_versions;
pub(crate) mod client_quotas;
pub(crate) mod cluster;
pub(crate) mod configs;
pub(crate) mod coordinated;
pub(crate) mod decided;
pub(crate) mod delete_records;
pub(crate) mod describe_topic_partitions;
pub(crate) mod elect_leaders;
pub(crate) mod fetch;
pub(crate) mod find_coordinator;
pub(crate) mod groups;
pub(crate) mod leader_hints;
pub(crate) mod list_offsets;
pub(crate) mod log_dirs;
pub(crate) mod metadata;
pub(crate) mod nearest_replica;
pub(crate) mod offset_for_leader_epoch;
pub(crate) mod partition_state;
pub(crate) mod produce;
pub(crate) mod producers;
pub(crate) mod sasl;
pub(crate) mod share_records;
pub(crate) mod share_states;
pub(crate) mod telemetry;
pub(crate) mod tokens;
pub(crate) mod topics;
pub(crate) mod transactions;
pub(crate) mod users;
pub(crate) mod write_txn_markers;
