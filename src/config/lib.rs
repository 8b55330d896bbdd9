//! Configuration with Kafka's names, defaults, units and precedence. Text in, typed values and errors out; no file is
//! opened here.
//!
//! [`table::KEYS`] has a row for every key; [`BrokerConfig`] and [`TopicConfig`] are the typed views that the rest of
//! the program reads. To add a key, add a row, and a field if it has an effect.

mod adopted;
mod authorizer;
mod bootstrap;
mod bounded;
mod broker;
mod classes;
mod cleaner;
mod cluster;
mod cluster_defaults;
mod connections;
mod cordons;
mod defaults;
mod describe;
mod differences;
mod error;
mod groups;
mod ineffective;
mod internal_topics;
mod java_text;
mod key;
mod layers;
mod listeners;
mod load;
mod log_tasks;
mod memory;
mod metadata_log;
mod metrics;
mod nearest;
mod offset_reset;
mod password;
pub mod properties;
mod quorum;
mod quotas;
mod recorded;
mod replication;
mod sasl;
mod share;
mod streams;
pub mod table;
mod throttled;
mod tier;
mod tls;
mod tokens;
mod topic;
mod topic_overrides;
mod transactions;
mod units;
mod verification;

pub use adopted::Hold;
pub use authorizer::AuthorizerConfig;
pub use bootstrap::{CertificateFiles, NODE_PASSWORD_HINT, NODE_USER};
pub use bounded::MemberTimeouts;
pub use broker::BrokerConfig;
pub use classes::STANDARD_AUTHORIZER;
pub use cleaner::CleanerConfig;
pub use cluster::ClusterConfig;
pub use connections::{ConnectionLimit, ConnectionLimits, PER_IP_OVERRIDES, check_per_ip_overrides};
pub use cordons::CORDONED_LOG_DIRS;
pub use defaults::{ClusterFacts, Defaults, MIN_INSYNC_REPLICAS, MinInSync, REPLICAS, REPLICATION_FACTOR};
pub use describe::{DescribedConfig, REGISTRY_URL, Synonym, describe_client_metrics};
pub use differences::{is_ignored_plugin, is_klamm_only, missing_successors};
pub use error::{ConfigError, Warning};
pub use groups::{GroupSettings, MigrationPolicy};
pub use ineffective::{overridden_min_isr, without_effect};
pub use internal_topics::{InternalTopic, InternalTopicState, SCHEMA_RECORD_BYTES_MAX};
pub use key::{ConfigKey, Effect, Fallback, Importance, Kind, Scope, Update, Valid, Value};
pub use layers::{ConfigSource, broker_key};
pub use listeners::{AdvertisedListener, ListenAddress, Listener, SecurityProtocol};
pub use load::Layers;
pub use log_tasks::LogTaskIntervals;
pub use memory::{MEMORY_LIMIT, MemoryLimit, MemorySource};
pub use metadata_log::MetadataLogConfig;
pub use metrics::METRICS_LISTENER;
pub use nearest::{nearest, suggest};
pub use offset_reset::ShareOffsetReset;
pub use password::Password;
pub use quorum::{ControllerAddress, QuorumConfig};
pub use quotas::QuotaWindows;
pub use recorded::{RecordedDefaults, TOPIC_DEFAULTS_FILE};
pub use replication::ReplicationConfig;
pub use sasl::{
    CONTROLLER_MECHANISM, INTER_BROKER_MECHANISM, JwksRefresh, ListenerSasl, OAuthBearerConfig, SaslMechanism,
};
pub use share::{
    DEAD_LETTER_TOPIC, DEAD_LETTERS_ENABLE, DELAY_ENABLE, DeliverySettings, ShareCoordinatorSettings,
    ShareSettings,
};
pub use streams::{STREAMS_ASSIGNOR, StreamsGroupSettings, StreamsSettings};
pub use throttled::ThrottledReplicas;
pub use tier::{
    AgeOrSize, COPY_DISABLE, REMOTE_STORAGE_ENABLE, TIER_URL, TierConfig, Tiering, TopicTier,
    check_end_of_tiering, is_true,
};
pub use tls::{
    ClientAuth, InvalidTlsSetting, KeyStore, ListenerTls, ServerVerification, Source, TlsSettings,
    TlsVersion, TrustStore,
};
pub use tokens::TokenConfig;
pub use topic::{
    CLEANUP_POLICY, CleanupPolicy, CompressionSetting, FLUSH_MESSAGES, IgnoredSetting, MessageTimestampType,
    RETENTION_KEYS, TopicConfig, consequence_for_topics, deletes_more,
};
pub use transactions::TransactionSettings;
pub use units::{valid_units, without_unit};
pub use verification::VerificationConfig;
