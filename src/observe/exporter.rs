//! The metrics of kafka_exporter, with the names and labels that its dashboards expect.
//!
//! A broker reports them only for the partitions that it leads and the groups that it coordinates, so sums over all
//! brokers count nothing twice.

use super::exposition::{Kind, Metric};

pub const BROKERS: Metric = gauge("kafka_brokers", &[], "Brokers in the cluster.");
pub const BROKER_INFO: Metric = gauge(
    "kafka_broker_info",
    &["id", "address"],
    "1 for each broker, with the address that clients connect to.",
);

pub const TOPIC_PARTITIONS: Metric = gauge("kafka_topic_partitions", &["topic"], "Partitions of the topic.");
pub const CURRENT_OFFSET: Metric =
    of_partition("kafka_topic_partition_current_offset", "High watermark of the partition.");
pub const OLDEST_OFFSET: Metric =
    of_partition("kafka_topic_partition_oldest_offset", "Offset of the oldest record that can be read.");
pub const IN_SYNC_REPLICAS: Metric =
    of_partition("kafka_topic_partition_in_sync_replica", "Replicas that are in sync.");
pub const LEADER: Metric = of_partition("kafka_topic_partition_leader", "Broker id of the partition leader.");
pub const LEADER_IS_PREFERRED: Metric = of_partition(
    "kafka_topic_partition_leader_is_preferred",
    "1 if the preferred replica is the leader, else 0.",
);
pub const REPLICAS: Metric =
    of_partition("kafka_topic_partition_replicas", "Replicas that the partition should have.");
pub const UNDER_REPLICATED: Metric = of_partition(
    "kafka_topic_partition_under_replicated_partition",
    "1 if not all replicas are in sync, else 0.",
);

pub const GROUP_CURRENT_OFFSET: Metric =
    of_group("kafka_consumergroup_current_offset", GROUP_PARTITION, "Offset that the group has committed.");
pub const GROUP_CURRENT_OFFSET_SUM: Metric = of_group(
    "kafka_consumergroup_current_offset_sum",
    GROUP_TOPIC,
    "Sum of the offsets that the group has committed in the topic.",
);
pub const GROUP_LAG: Metric = of_group(
    "kafka_consumergroup_lag",
    GROUP_PARTITION,
    "Offsets between the end of the partition and what the group has committed.",
);
pub const GROUP_LAG_SUM: Metric =
    of_group("kafka_consumergroup_lag_sum", GROUP_TOPIC, "Lag of the group in all partitions of the topic.");
pub const GROUP_MEMBERS: Metric =
    of_group("kafka_consumergroup_members", &["consumergroup"], "Members of the group.");

/// Not a metric of kafka_exporter.
pub const GROUP_LAG_SECONDS: Metric = of_group(
    "klamm_consumergroup_lag_seconds",
    GROUP_PARTITION,
    "How long the oldest record that the group has not read yet has been waiting.",
);

/// kafka_exporter's metrics, in page order.
pub const ALL: [Metric; 15] = [
    BROKERS,
    BROKER_INFO,
    TOPIC_PARTITIONS,
    CURRENT_OFFSET,
    OLDEST_OFFSET,
    IN_SYNC_REPLICAS,
    LEADER,
    LEADER_IS_PREFERRED,
    REPLICAS,
    UNDER_REPLICATED,
    GROUP_CURRENT_OFFSET,
    GROUP_CURRENT_OFFSET_SUM,
    GROUP_LAG,
    GROUP_LAG_SUM,
    GROUP_MEMBERS,
];

const GROUP_PARTITION: &[&str] = &["consumergroup", "topic", "partition"];
const GROUP_TOPIC: &[&str] = &["consumergroup", "topic"];

const fn gauge(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    Metric { name, kind: Kind::Gauge, labels, help }
}

const fn of_partition(name: &'static str, help: &'static str) -> Metric {
    gauge(name, &["topic", "partition"], help)
}

const fn of_group(name: &'static str, labels: &'static [&'static str], help: &'static str) -> Metric {
    gauge(name, labels, help)
}
