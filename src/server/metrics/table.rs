//! The table of metrics: one row each, with its name, type, labels, help text and source.
//!
//! The names are those that existing dashboards query: kafka_exporter's, and those that Strimzi's rules derive from
//! Kafka's JMX metrics. Metrics without a Kafka name start with `klamm_`. Summing over all brokers is correct: a
//! partition is reported by its leader, a group by its coordinator, and the cluster by one broker.

use std::sync::atomic::{AtomicU64, Ordering};

use klamm_controller::quorum::RoleName;
use klamm_coordinator::GroupType;
use klamm_coordinator::share::ShareKey;
use klamm_observe::exporter;
use klamm_observe::exposition::{Exposition, Kind, Metric, Samples};
use klamm_protocol::tier::TierStatus;
use klamm_replication::TrafficMetric;

use super::reading::{BrokerReading, Led, NodeReading, Replica};
use crate::request::request_times::BOUNDS_MICROS;

enum Source {
    Node(fn(&NodeReading, &mut Samples<'_>)),
    Broker(fn(&BrokerReading, &mut Samples<'_>)),
}

struct Row {
    metric: Metric,
    source: Source,
}

/// Renders all metrics in Prometheus text format.
pub fn write(page: &mut Exposition, node: &NodeReading, broker: Option<&BrokerReading>) {
    for Row { metric, source } in ROWS {
        if page.is_cancelled() {
            return;
        }
        match (source, broker) {
            (Source::Node(write), _) => write(node, &mut page.metric(metric)),
            (Source::Broker(write), Some(broker)) => write(broker, &mut page.metric(metric)),
            (Source::Broker(_), None) => {}
        }
    }
}

/// Every metric that a node can report, in the order of the page.
pub fn metric_definitions() -> impl Iterator<Item = &'static Metric> {
    ROWS.iter().map(|row| &row.metric)
}

const fn metric(
    name: &'static str,
    kind: Kind,
    labels: &'static [&'static str],
    help: &'static str,
) -> Metric {
    Metric { name, kind, labels, help }
}

const fn broker(metric: Metric, write: fn(&BrokerReading, &mut Samples<'_>)) -> Row {
    Row { metric, source: Source::Broker(write) }
}

const fn node(metric: Metric, write: fn(&NodeReading, &mut Samples<'_>)) -> Row {
    Row { metric, source: Source::Node(write) }
}

const fn gauge(name: &'static str, help: &'static str) -> Metric {
    metric(name, Kind::Gauge, &[], help)
}

const fn counter(name: &'static str, help: &'static str) -> Metric {
    metric(name, Kind::Counter, &[], help)
}

const fn of_partition(name: &'static str, help: &'static str) -> Metric {
    metric(name, Kind::Gauge, &["topic", "partition"], help)
}

/// The series without a topic is the total, as in Kafka. Exclude it when summing over topics.
const fn of_topic(name: &'static str, help: &'static str) -> Metric {
    metric(name, Kind::Counter, &["topic"], help)
}

fn passed(it: &BrokerReading, out: &mut Samples<'_>, what: TrafficMetric) {
    out.add([], it.all_topics.of(what));
    for (topic, counts) in &it.topics {
        out.add([topic], counts.of(what));
    }
}

/// A value that only the partition's leader reports.
fn led(it: &BrokerReading, out: &mut Samples<'_>, value: impl Fn(&Replica, Led) -> i64) {
    for (replica, led) in it.led() {
        out.add([&replica.topic, &replica.partition], value(replica, led));
    }
}

fn tiered(it: &BrokerReading, out: &mut Samples<'_>, value: impl Fn(&TierStatus) -> Option<i64>) {
    for (replica, value) in
        it.replicas.iter().filter_map(|replica| Some((replica, value(replica.tier.as_ref()?)?)))
    {
        out.add([&replica.topic, &replica.partition], value);
    }
}

/// A count that only a broker with a tier reports.
fn of_tier(it: &BrokerReading, out: &mut Samples<'_>, count: &AtomicU64) {
    if it.remote.tier().is_ok() {
        out.add([], count.load(Ordering::Relaxed));
    }
}

fn count_led(it: &BrokerReading, out: &mut Samples<'_>, is_meant: impl Fn(Led) -> bool) {
    out.add([], it.led().filter(|(_, led)| is_meant(*led)).count());
}

fn number(count: usize) -> i64 {
    i64::try_from(count).unwrap_or(i64::MAX)
}

/// Calls `report` per group and topic with (partition, committed offset, lag if known). For a share group the offset is
/// the start offset.
fn lags<'a>(it: &'a BrokerReading, mut report: impl FnMut(&'a str, &'a str, &[(i32, i64, Option<i64>)])) {
    for group in &it.groups {
        for (topic, partitions) in &group.topics {
            let lag = |index: i32, offset: i64| {
                let end = it.ends.get(&(topic.clone(), index))?;
                Some((end - offset).max(0))
            };
            let partitions: Vec<_> =
                partitions.iter().map(|(index, offset)| (*index, *offset, lag(*index, *offset))).collect();
            report(&group.id, topic, &partitions);
        }
        for (topic_id, partitions) in group.shared.iter() {
            let begun = partitions.iter().filter_map(|&partition| {
                let key = ShareKey { group: (*group.id).into(), topic_id, partition };
                let start_offset = it.share_offsets.summary(&key).ok()?.start_offset;
                (start_offset >= 0).then(|| (partition, start_offset, it.share_offsets.lag(&key)))
            });
            let begun: Vec<_> = begun.collect();
            if let Some(topic) = it.image.topic_by_id(topic_id).filter(|_| !begun.is_empty()) {
                report(&group.id, topic.name.as_str(), &begun);
            }
        }
    }
}

fn is_under_min(led: Led) -> bool {
    led.in_sync < led.in_sync_min
}

fn is_at_min(led: Led) -> bool {
    led.in_sync == led.in_sync_min
}

/// As in Kafka's own metrics, replicas that a reassignment is adding do not count as missing; in kafka_exporter's they
/// do.
fn is_under_replicated(led: Led) -> bool {
    led.in_sync + led.arriving < led.replicas
}

/// Kafka's name for the node's Raft state.
fn state_name(role: RoleName, votes: bool) -> &'static str {
    match role {
        RoleName::Unattached => "unattached",
        RoleName::Prospective => "prospective",
        RoleName::Candidate => "candidate",
        RoleName::Follower if !votes => "observer",
        RoleName::Follower => "follower",
        RoleName::Leader => "leader",
        RoleName::Resigned => "resigned",
    }
}

#[rustfmt::skip]
static ROWS: &[Row] = &[
    // kafka_exporter
    broker(exporter::BROKERS, |it, out| {
        if it.speaks_for_cluster {
            out.add([], it.image.brokers().values().filter(|broker| !broker.fenced).count());
        }
    }),
    broker(exporter::BROKER_INFO, |it, out| {
        for broker in it.image.brokers().values().filter(|broker| it.speaks_for_cluster && !broker.fenced) {
            let address = broker.endpoints.first().map(|end| format!("{}:{}", end.host, end.port)).unwrap_or_default();
            out.add([&broker.id.to_string(), &address], 1);
        }
    }),
    broker(exporter::TOPIC_PARTITIONS, |it, out| it.own_topics().for_each(|(topic, count)| out.add([topic], count))),
    broker(exporter::CURRENT_OFFSET, |it, out| led(it, out, |replica, _| replica.high_watermark)),
    broker(exporter::OLDEST_OFFSET, |it, out| led(it, out, |replica, _| replica.log_start_offset)),
    broker(exporter::IN_SYNC_REPLICAS, |it, out| led(it, out, |_, led| number(led.in_sync))),
    broker(exporter::LEADER, |it, out| led(it, out, |_, _| it.id().into())),
    broker(exporter::LEADER_IS_PREFERRED, |it, out| led(it, out, |_, led| led.is_preferred.into())),
    broker(exporter::REPLICAS, |it, out| led(it, out, |_, led| number(led.replicas))),
    broker(exporter::UNDER_REPLICATED, |it, out| led(it, out, |_, led| (led.in_sync < led.replicas).into())),
    broker(exporter::GROUP_CURRENT_OFFSET, |it, out| lags(it, |group, topic, partitions| {
        partitions.iter().for_each(|(index, offset, _)| out.add([group, topic, &index.to_string()], offset));
    })),
    broker(exporter::GROUP_CURRENT_OFFSET_SUM, |it, out| lags(it, |group, topic, partitions| {
        out.add([group, topic], partitions.iter().map(|(_, offset, _)| offset).sum::<i64>());
    })),
    broker(exporter::GROUP_LAG, |it, out| lags(it, |group, topic, partitions| {
        for (index, _, lag) in partitions {
            lag.iter().for_each(|lag| out.add([group, topic, &index.to_string()], lag));
        }
    })),
    broker(exporter::GROUP_LAG_SUM, |it, out| lags(it, |group, topic, partitions| {
        // A partial sum would be misleading.
        if let Some(sum) = partitions.iter().map(|(_, _, lag)| *lag).sum::<Option<i64>>() {
            out.add([group, topic], sum);
        }
    })),
    broker(exporter::GROUP_LAG_SECONDS, |it, out| {
        for (group, topic, index, offset) in it.committed() {
            if let Some(waited) = it.waited(topic, index, offset) {
                out.add([group, topic, &index.to_string()], waited.as_secs_f64());
            }
        }
    }),
    broker(exporter::GROUP_MEMBERS, |it, out| it.groups.iter().for_each(|group| out.add([&group.id], group.members))),
    broker(metric("kafka_server_group_coordinator_metrics_group_count", Kind::Gauge, &["protocol"],
        "Groups that this broker coordinates, by type."), |it, out| {
        for requested in [GroupType::Classic, GroupType::Consumer, GroupType::Share, GroupType::Streams] {
            out.add([requested.name()], it.groups.iter().filter(|group| group.group_type == requested).count());
        }
    }),
    broker(metric("kafka_server_group_coordinator_metrics_streams_group_count", Kind::Gauge, &["state"],
        "Streams groups that this broker coordinates, by state."), |it, out| {
        let streams = it.groups.iter().filter(|group| group.group_type == GroupType::Streams);
        for state in ["Empty", "NotReady", "Assigning", "Reconciling", "Stable"] {
            out.add([state], streams.clone().filter(|group| group.state == state).count());
        }
    }),

    // Traffic
    broker(of_topic("kafka_server_brokertopicmetrics_messagesin_total",
        "Records appended. The series without a topic label is the total over all topics."),
        |it, out| passed(it, out, TrafficMetric::MessagesIn)),
    broker(of_topic("kafka_server_brokertopicmetrics_bytesin_total", "Bytes of record batches appended."),
        |it, out| passed(it, out, TrafficMetric::BytesIn)),
    broker(of_topic("kafka_server_brokertopicmetrics_bytesout_total", "Bytes of record batches sent to consumers."),
        |it, out| passed(it, out, TrafficMetric::BytesOut)),
    broker(of_topic("kafka_server_brokertopicmetrics_totalproducerequests_total",
        "Produce requests, counted once per partition."),
        |it, out| passed(it, out, TrafficMetric::ProduceRequests)),
    broker(of_topic("kafka_server_brokertopicmetrics_failedproducerequests_total",
        "Failed produce requests, counted per partition, excluding NOT_LEADER_OR_FOLLOWER."),
        |it, out| passed(it, out, TrafficMetric::FailedProduceRequests)),
    broker(of_topic("kafka_server_brokertopicmetrics_totalfetchrequests_total",
        "Fetch requests from consumers and followers, counted per partition. A session omits idle ones."),
        |it, out| passed(it, out, TrafficMetric::FetchRequests)),
    broker(of_topic("kafka_server_brokertopicmetrics_failedfetchrequests_total",
        "Fetch requests that failed with a storage or server error, counted per partition."),
        |it, out| passed(it, out, TrafficMetric::FailedFetchRequests)),
    broker(counter("klamm_dead_letters_dropped_total",
        "Records that share groups archived without a dead letter, because the topic is not a dead-letter topic."),
        |it, out| out.add([], it.dead_letters_dropped)),
    broker(metric("klamm_transaction_completing_seconds", Kind::Gauge, &["transactional_id"],
        "Age of the oldest commit or abort that is not complete. Below ten seconds it is 0, with an empty label."),
        |it, out| out.add([&it.completing.0], it.completing.1)),
    broker(metric("klamm_coordinator_partitions", Kind::Gauge, &["coordinator", "state"],
        "Partitions of the group, transaction or share coordinator that this broker leads: active, loading or failed."),
        |it, out| for (name, counts) in &it.coordinators {
            out.add([*name, "active"], counts.active);
            out.add([*name, "loading"], counts.loading);
            out.add([*name, "failed"], counts.failed);
        }),

    // Replicas of this broker
    broker(gauge("kafka_server_replicamanager_partitioncount", "Replicas on this broker."),
        |it, out| out.add([], it.replicas.len())),
    broker(gauge("kafka_server_replicamanager_leadercount", "Partitions that this broker leads."),
        |it, out| count_led(it, out, |_| true)),
    broker(gauge("kafka_server_replicamanager_underreplicatedpartitions",
        "Under-replicated partitions that this broker leads."),
        |it, out| count_led(it, out, is_under_replicated)),
    broker(gauge("kafka_server_replicamanager_underminisrpartitioncount",
        "Partitions led by this broker whose ISR is smaller than min.insync.replicas: acks=all is rejected."),
        |it, out| count_led(it, out, is_under_min)),
    broker(gauge("kafka_server_replicamanager_atminisrpartitioncount",
        "Partitions led by this broker whose ISR has exactly min.insync.replicas members."),
        |it, out| count_led(it, out, is_at_min)),
    broker(counter("kafka_server_replicamanager_isrshrinks_total",
        "ISR shrinks of partitions that this broker leads."),
        |it, out| out.add([], it.isr_shrinks)),
    broker(counter("kafka_server_replicamanager_isrexpands_total",
        "ISR expansions of partitions that this broker leads."),
        |it, out| out.add([], it.isr_expansions)),
    broker(of_partition("kafka_cluster_partition_underminisr", "1 if the ISR is smaller than min.insync.replicas, else 0."),
        |it, out| led(it, out, |_, led| is_under_min(led).into())),
    broker(of_partition("kafka_cluster_partition_atminisr", "1 if the ISR has exactly min.insync.replicas members, else 0."),
        |it, out| led(it, out, |_, led| is_at_min(led).into())),
    broker(of_partition("kafka_cluster_partition_replicascount", "Replicas assigned to the partition."),
        |it, out| led(it, out, |_, led| number(led.replicas))),
    broker(of_partition("kafka_cluster_partition_insyncreplicascount", "In-sync replicas of the partition."),
        |it, out| led(it, out, |_, led| number(led.in_sync))),
    broker(of_partition("kafka_log_log_size", "Size of the replica on this broker, in bytes."), |it, out| {
        it.replicas.iter().for_each(|it| out.add([&it.topic, &it.partition], it.size_bytes));
    }),
    node(gauge("kafka_log_logmanager_offlinelogdirectorycount", "Log directories that have failed."),
        |it, out| out.add([], it.offline_directories)),
    node(gauge("kafka_log_logmanager_cordonedlogdirectorycount", "Log directories that take no new replicas."),
        |it, out| out.add([], it.cordons.iter().filter(|(_, is_cordoned)| *is_cordoned).count())),
    node(metric("kafka_log_logmanager_logdirectorycordoned", Kind::Gauge, &["logDirectory"], "1 if the log directory is cordoned, else 0."),
        |it, out| it.cordons.iter().for_each(|(dir, is_cordoned)| out.add([dir], u8::from(*is_cordoned)))),
    node(counter("klamm_disk_stalls_total", "Disk operations that have taken over a second, including those in progress."),
        |it, out| out.add([], it.stalls.count)),
    node(counter("klamm_disk_stall_seconds_total", "The time of those operations."),
        |it, out| out.add([], it.stalls.time.as_secs_f64())),

    // The tier
    broker(of_partition("klamm_tier_remote_bytes", "Size of the partition's segments in the tier."),
        |it, out| tiered(it, out, |tier| tier.remote_bytes)),
    broker(of_partition("klamm_tier_upload_lag_bytes", "Size of the partition's sealed segments that the tier lacks."),
        |it, out| tiered(it, out, |tier| Some(tier.upload_lag_bytes))),
    broker(of_partition("klamm_tier_upload_lag_seconds", "Age of the partition's oldest record that the tier lacks; 0 if there is none."),
        |it, out| tiered(it, out, |tier| Some(tier.upload_lag_ms? / 1000))),
    broker(gauge("klamm_tier_unknown_folders", "Folders in the tier that the cluster's metadata does not account for."),
        |it, out| of_tier(it, out, &it.remote.counts.unknown_folders)),
    broker(of_partition("klamm_tier_stopped", "1 while an error keeps the partition's leader from uploading, else 0."),
        |it, out| tiered(it, out, |tier| Some(tier.error.is_some().into()))),
    broker(counter("kafka_server_brokertopicmetrics_remotecopybytes_total", "Bytes of records that were sent to the tier."),
        |it, out| of_tier(it, out, &it.remote.counts.copied_bytes)),
    broker(counter("kafka_server_brokertopicmetrics_remotecopyerrors_total", "Failed attempts to upload, expire or delete segments."),
        |it, out| of_tier(it, out, &it.remote.counts.copy_errors)),
    broker(counter("kafka_server_brokertopicmetrics_remotefetchbytes_total", "Bytes of records that were read from the tier."),
        |it, out| of_tier(it, out, &it.remote.counts.fetched_bytes)),
    broker(counter("kafka_server_brokertopicmetrics_remotefetcherrors_total", "Failed reads and lookups in the tier."),
        |it, out| of_tier(it, out, &it.remote.counts.fetch_errors)),

    // The controller
    node(gauge("kafka_controller_kafkacontroller_activecontrollercount", "1 on the active controller, else 0."),
        |it, out| out.add([], u8::from(it.is_active_controller))),
    node(gauge("kafka_controller_kafkacontroller_offlinepartitionscount",
        "Partitions without a leader. Reported by the active controller; 0 on other nodes."),
        |it, out| out.add([], if it.is_active_controller { it.offline_partitions() } else { 0 })),
    node(counter("kafka_controller_controllerstats_uncleanleaderelections_total",
        "Unclean leader elections by this controller: the new leader may lack committed records."),
        |it, out| out.add([], it.unclean_elections)),

    // The quorum
    node(gauge("klamm_quorum_has_leader", "1 if the node has recently heard the quorum's leader or, as that leader, a majority; else 0."),
        |it, out| out.add([], u8::from(it.has_leader))),
    node(metric("kafka_server_raftmetrics_current_state", Kind::Gauge, &["current_state"], "1, with the node's role in the quorum as the label."),
        |it, out| if let Some(quorum) = &it.quorum && let Some(role) = quorum.role {
            let votes = quorum.nodes.iter().any(|voter| voter.key.id == it.id);
            out.add([state_name(role, votes)], 1);
        }),
    node(gauge("kafka_server_raftmetrics_current_leader", "Id of the active controller; -1 if unknown."),
        |it, out| it.quorum.iter().for_each(|quorum| out.add([], quorum.leader_id.unwrap_or(-1)))),
    node(gauge("kafka_server_raftmetrics_current_vote", "Id of the candidate that the node voted for in this epoch; -1 if none."),
        |it, out| it.quorum.iter().for_each(|quorum| out.add([], quorum.voted_for.unwrap_or(-1)))),
    node(gauge("kafka_server_raftmetrics_current_epoch", "Current leader epoch of the quorum."),
        |it, out| it.quorum.iter().for_each(|quorum| out.add([], quorum.epoch))),
    node(gauge("kafka_server_raftmetrics_high_watermark", "High watermark of the metadata log; -1 if unknown."),
        |it, out| it.quorum.iter().for_each(|quorum| out.add([], quorum.high_watermark.0))),
    node(gauge("kafka_server_raftmetrics_log_end_offset", "Log end offset of the node's metadata log."),
        |it, out| it.quorum.iter().for_each(|quorum| out.add([], quorum.end_offset.0))),
    node(gauge("kafka_server_raftmetrics_commit_latency_avg",
        "Average time from this node's append to the metadata log until its commit, in milliseconds."),
        |it, out| out.add([], it.rates.commit.as_secs_f64() * 1_000.0)),
    node(gauge("kafka_server_raftmetrics_append_records_rate", "Metadata records appended per second as the active controller."),
        |it, out| out.add([], it.rates.appended)),
    node(gauge("kafka_server_raftmetrics_fetch_records_rate", "Metadata records fetched per second from the active controller."),
        |it, out| out.add([], it.rates.fetched)),
    node(counter("kafka_server_raftchannelmetrics_request_total", "Requests sent to other quorum nodes."),
        |it, out| out.add([], it.channel[0].0)),
    node(counter("kafka_server_raftchannelmetrics_outgoing_byte_total", "Bytes of requests sent to other quorum nodes."),
        |it, out| out.add([], it.channel[0].1)),
    node(counter("kafka_server_raftchannelmetrics_response_total", "Responses received from other quorum nodes."),
        |it, out| out.add([], it.channel[1].0)),
    node(counter("kafka_server_raftchannelmetrics_incoming_byte_total", "Bytes of responses received from other quorum nodes."),
        |it, out| out.add([], it.channel[1].1)),

    // Threads and connections
    node(gauge("kafka_network_socketserver_networkprocessoravgidle_percent",
        "Fraction of time, 0 to 1, that the network threads are idle. The same threads handle requests."),
        |it, out| out.add([], it.rates.idle)),
    node(gauge("kafka_server_kafkarequesthandlerpool_requesthandleravgidle_percent",
        "Fraction of time, 0 to 1, that the request handler threads are idle. The same threads serve the network."),
        |it, out| out.add([], it.rates.idle)),
    broker(metric("kafka_server_socket_server_metrics_connection_count", Kind::Gauge, &["listener"], "Open connections per listener."), |it, out| {
        it.listeners.iter().for_each(|(listener, count)| out.add([listener], count));
    }),
    broker(metric("klamm_connections", Kind::Gauge, &["listener", "software", "version"],
        "Open connections by client software name and version."), |it, out| {
        it.connections.iter().for_each(|(kind, count)| out.add([&kind.listener, &kind.software, &kind.version], count));
    }),
    broker(metric("klamm_request_seconds", Kind::Histogram, &["api"],
        "Time from request to response, including requested waits such as a fetch's wait for records."), |it, out| {
        for (api, times) in &it.request_times {
            let mut sum = 0;
            for (count, bound) in times.buckets.iter().zip(BOUNDS_MICROS) {
                sum += count;
                out.part("_bucket", [api, &(bound as f64 / 1e6).to_string()], sum);
            }
            let all: u64 = times.buckets.iter().sum();
            out.part("_bucket", [api, "+Inf"], all);
            out.part("_sum", [api], times.sum.as_secs_f64());
            out.part("_count", [api], all);
        }
    }),

    // Memory
    broker(gauge("klamm_memory_limit_bytes", "The node's memory limit, in bytes."), |it, out| out.add([], it.memory.bytes())),
    broker(metric("klamm_memory_pool_capacity_bytes", Kind::Gauge, &["pool"], "Size of the pool, in bytes."),
        |it, out| it.pools.iter().for_each(|pool| out.add([pool.name], pool.capacity))),
    broker(metric("klamm_memory_pool_used_bytes", Kind::Gauge, &["pool"], "Memory that connections hold in the pool, in bytes."),
        |it, out| it.pools.iter().for_each(|pool| out.add([pool.name], pool.used))),
    broker(metric("klamm_memory_pool_waiters", Kind::Gauge, &["pool"], "Connections that wait for room in the pool."),
        |it, out| it.pools.iter().for_each(|pool| out.add([pool.name], pool.waiters))),
    broker(metric("klamm_memory_pool_closed_connections_total", Kind::Counter, &["pool"],
        "Connections that were closed because they were stuck with memory of the pool, or did not fit into it."),
        |it, out| it.pools.iter().for_each(|pool| out.add([pool.name], pool.closed))),
    broker(metric("klamm_memory_state_bytes", Kind::Gauge, &["kind"],
        "Estimated memory of stored state, with the groups and transactional IDs that failovers can bring, in bytes."),
        |it, out| it.state.kinds().iter().for_each(|kind| out.add([kind.label], kind.bytes))),
    broker(gauge("klamm_memory_state_limit_bytes", "The share of the memory limit for stored state, in bytes."),
        |it, out| out.add([], it.memory.state_bytes())),
    broker(gauge("kafka_server_fetchsessioncache_numincrementalfetchsessions", "Fetch sessions of consumers and followers."),
        |it, out| out.add([], it.fetch_sessions)),

    // The machine
    node(metric("klamm_log_dir_total_bytes", Kind::Gauge, &["dir"], "Size of the log directory's file system, in bytes."), |it, out| {
        it.directories.iter().for_each(|(dir, room)| out.add([dir], room.total_bytes));
    }),
    node(metric("klamm_log_dir_free_bytes", Kind::Gauge, &["dir"], "Usable space on the log directory's file system, in bytes."), |it, out| {
        it.directories.iter().for_each(|(dir, room)| out.add([dir], room.usable_bytes));
    }),
    node(metric("klamm_certificate_expiry_seconds", Kind::Gauge, &["listener"],
        "The earliest expiry in the listener's certificate chain, in seconds since 1970."), |it, out| {
        it.certificates.iter().for_each(|(listener, until)| out.add([listener], until));
    }),
    node(metric("klamm_node_info", Kind::Gauge, &["kafka_cluster_id", "kafka_node_id"], "1, with the IDs of the cluster and of the node."),
        |it, out| out.add([&it.cluster_id, &it.id.to_string()], 1)),
    node(metric("klamm_build_info", Kind::Gauge, &["version"], "1, with the version of klamm."),
        |_, out| out.add([env!("CARGO_PKG_VERSION")], 1)),
    node(counter("kafka_server_kafkaserver_linux_disk_read_bytes", "Bytes that the process has read from disks."),
        |it, out| it.process.disk_read_bytes.iter().for_each(|bytes| out.add([], bytes))),
    node(counter("kafka_server_kafkaserver_linux_disk_write_bytes", "Bytes that the process has written to disks."),
        |it, out| it.process.disk_written_bytes.iter().for_each(|bytes| out.add([], bytes))),
    node(counter("process_cpu_seconds_total", "CPU time of the process, in seconds."),
        |it, out| it.process.processor_time.iter().for_each(|time| out.add([], time.as_secs_f64()))),
    node(gauge("process_open_fds", "Open files and sockets."),
        |it, out| it.process.open_files.iter().for_each(|count| out.add([], count))),
    node(gauge("process_max_fds", "Limit on open files and sockets."),
        |it, out| it.process.open_files_max.iter().for_each(|count| out.add([], count))),
    node(gauge("process_resident_memory_bytes", "Resident memory, in bytes."),
        |it, out| it.process.resident_bytes.iter().for_each(|bytes| out.add([], bytes))),
    node(gauge("process_start_time_seconds", "When the node was started, in seconds since 1970."),
        |it, out| out.add([], it.started.as_secs_f64())),
];

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn each_metric_has_one_row_and_a_name_that_matches_its_kind() {
        let mut names = BTreeSet::new();
        for Row { metric, .. } in ROWS {
            assert!(names.insert(metric.name), "{} has two rows", metric.name);
            assert!(metric.help.ends_with('.') && metric.help.len() < 140, "{}", metric.name);
            let is_total = metric.name.ends_with("_total") || metric.name.contains("linux_disk");
            assert_eq!(is_total, metric.kind == Kind::Counter, "{}", metric.name);
        }
        assert!(exporter::ALL.iter().all(|metric| names.contains(metric.name)));
    }
}
