//! The topics that hold the state of coordinators, the schema registry and shippers: the settings that they are created with,
//! and those that endanger their state.

use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{
    OFFSETS_TOPIC, SCHEMAS_TOPIC, SHARE_STATE_TOPIC, TRANSACTION_STATE_TOPIC, TargetFlags, plural, suggest,
};

use super::defaults::{Defaults, MIN_INSYNC_REPLICAS, REPLICAS};
use super::{BrokerConfig, CLEANUP_POLICY, CleanupPolicy};

/// The default `min.insync.replicas`, if the topic has enough replicas.
const MIN_IN_SYNC: i32 = 2;
/// Above the limit of a schema, because its stored text may be longer than the one that was sent.
pub const SCHEMA_RECORD_BYTES_MAX: usize = 8 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum InternalTopic {
    Offsets,
    Transactions,
    ShareState,
    Schemas,
    Positions,
}

/// How an internal topic is set up at present.
#[derive(Debug, Clone, Copy)]
pub struct InternalTopicState {
    /// `None` if it is unknown.
    pub policy: Option<CleanupPolicy>,
    /// Whether `retention.ms` or `retention.bytes` is a limit.
    pub has_retention: bool,
    /// Of the partition that has the fewest.
    pub replicas: usize,
    /// The value of [`InternalTopic::replication_key`].
    pub configured_replicas: Option<i16>,
    /// The registered ones.
    pub brokers: usize,
}

impl InternalTopic {
    pub const ALL: [Self; 5] =
        [Self::Offsets, Self::Transactions, Self::ShareState, Self::Schemas, Self::Positions];

    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|topic| topic.name() == name)
    }

    pub fn name(self) -> &'static str {
        match self {
            Self::Offsets => OFFSETS_TOPIC,
            Self::Transactions => TRANSACTION_STATE_TOPIC,
            Self::ShareState => SHARE_STATE_TOPIC,
            Self::Schemas => SCHEMAS_TOPIC,
            Self::Positions => POSITIONS_TOPIC,
        }
    }

    fn contents(self) -> &'static str {
        match self {
            Self::Offsets => "committed offsets",
            Self::Transactions => "the state of transactions",
            Self::ShareState => "the state of share groups",
            Self::Schemas => "schemas",
            Self::Positions => "the positions in shipped files",
        }
    }

    pub fn partitions(self, config: &BrokerConfig) -> i32 {
        match self {
            Self::Offsets => config.groups.offsets_topic_partitions,
            Self::Transactions => config.transactions.topic_partitions,
            Self::ShareState => config.groups.share.coordinator.topic_partitions,
            Self::Schemas | Self::Positions => 1,
        }
    }

    /// The broker key with the topic's replication factor.
    pub fn replication_key(self) -> Option<&'static str> {
        match self {
            Self::Offsets | Self::Positions => Some("offsets.topic.replication.factor"),
            Self::Transactions => Some("transaction.state.log.replication.factor"),
            Self::ShareState => Some("share.coordinator.state.topic.replication.factor"),
            Self::Schemas => None,
        }
    }

    pub fn configured_replicas(self, config: &BrokerConfig) -> Option<i16> {
        match self {
            Self::Offsets | Self::Positions => config.offsets_topic_replication_factor,
            Self::Transactions => config.transactions.topic_replication_factor,
            Self::ShareState => config.groups.share.coordinator.topic_replication_factor,
            Self::Schemas => None,
        }
    }

    /// The replicas that it should have. Fenced `brokers` count too, because the topic outlives their downtime.
    pub fn replicas(self, configured: Option<i16>, brokers: usize) -> i16 {
        let brokers = i16::try_from(brokers.max(1)).unwrap_or(i16::MAX);
        match configured {
            // As in Kafka, a coordinator's topic waits for enough brokers.
            Some(configured) if self != Self::Positions => configured,
            _ => configured.unwrap_or(REPLICAS as i16).min(brokers),
        }
    }

    /// The settings without which its state is not safe.
    pub fn required_settings(self) -> Vec<(String, String)> {
        match self {
            // Updates share one key and none supersedes another: only the coordinator knows what can be deleted.
            Self::ShareState => vec![
                setting(CLEANUP_POLICY, &"delete"),
                setting("retention.ms", &-1),
                setting("retention.bytes", &-1),
            ],
            _ => vec![setting(CLEANUP_POLICY, &"compact")],
        }
    }

    /// The settings of a new topic that do not depend on a broker's configuration.
    pub fn fixed_settings(self) -> Vec<(String, String)> {
        let further = match self {
            Self::Offsets | Self::ShareState => vec![setting("compression.type", &"producer")],
            Self::Transactions => vec![
                setting("compression.type", &"uncompressed"),
                setting("unclean.leader.election.enable", &false),
            ],
            Self::Schemas => vec![setting("max.message.bytes", &SCHEMA_RECORD_BYTES_MAX)],
            // Small segments keep the topic short, and so the start of a shipper.
            Self::Positions => vec![
                setting("segment.bytes", &1_048_576),
                setting("flush.messages", &1),
                setting("min.compaction.lag.ms", &0),
                setting("delete.retention.ms", &86_400_000),
            ],
        };
        [self.required_settings(), further].concat()
    }

    /// All settings of a new topic.
    pub fn settings(self, config: &BrokerConfig, replicas: i16) -> Vec<(String, String)> {
        let transactions = &config.transactions;
        let share = &config.groups.share.coordinator;
        let configured = match self {
            Self::Offsets => vec![Some(setting("segment.bytes", &config.groups.offsets_topic_segment_bytes))],
            Self::Transactions => vec![
                min_isr(transactions.topic_min_isr, config.defaults(), replicas),
                Some(setting("segment.bytes", &transactions.topic_segment_bytes)),
            ],
            Self::ShareState => vec![
                min_isr(share.topic_min_isr, config.defaults(), replicas),
                Some(setting("segment.bytes", &share.topic_segment_bytes)),
            ],
            Self::Schemas | Self::Positions => Vec::new(),
        };
        self.fixed_settings().into_iter().chain(configured.into_iter().flatten()).collect()
    }

    /// What endangers its state, each with the command that mends it. The partition count is not among that: a change
    /// would assign every key to another partition.
    pub fn warnings(self, state: &InternalTopicState, target: &TargetFlags) -> Vec<String> {
        self.cleanup_warning(state, target).into_iter().chain(self.replica_warning(state, target)).collect()
    }

    fn cleanup_warning(self, state: &InternalTopicState, target: &TargetFlags) -> Option<String> {
        let policy = state.policy?;
        let danger = if self == Self::ShareState && policy.compact {
            format!("can lose {} to compaction", self.contents())
        } else if policy.delete && state.has_retention {
            format!("can lose {} to retention", self.contents())
        } else if self != Self::ShareState && !policy.compact {
            "is not compacted, and grows without limit".to_owned()
        } else {
            return None;
        };
        let settings = self.required_settings().into_iter().map(|(key, value)| format!("{key}={value}"));
        let command =
            suggest!("configs set --execute topic:{}", self.name()).with_arguments(settings).at(target);
        Some(format!("topic {} {danger}; run {command}", self.name()))
    }

    fn replica_warning(self, state: &InternalTopicState, target: &TargetFlags) -> Option<String> {
        let wanted = usize::try_from(self.replicas(state.configured_replicas, state.brokers)).ok()?;
        if state.replicas >= wanted {
            return None;
        }
        let name = self.name();
        let plan = suggest!("reassign plan {} --replication-factor {}", name, wanted).at(target);
        let command = plan.piped_into(suggest!("reassign run -").at(target));
        let first = if state.brokers < wanted { "add brokers, and " } else { "" };
        let replicas = plural(state.replicas, "replica");
        Some(format!(
            "topic {name} keeps {} on {replicas}, but should have {wanted}; {first}run {command}",
            self.contents()
        ))
    }
}

/// A topic to which the controller will add replicas must not keep the minimum of its first ones.
fn min_isr(configured: Option<i32>, defaults: Defaults, replicas: i16) -> Option<(String, String)> {
    let will_grow = defaults == Defaults::Klamm && replicas < REPLICAS as i16;
    if configured.is_none() && will_grow {
        return None;
    }
    Some(setting(MIN_INSYNC_REPLICAS, &configured.unwrap_or(MIN_IN_SYNC.min(replicas.into()))))
}

fn setting(key: &str, value: &dyn ToString) -> (String, String) {
    (key.to_owned(), value.to_string())
}
