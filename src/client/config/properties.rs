//! The table of client properties: every name from Kafka's Java clients and librdkafka that a user may bring, and its
//! effect. Security and SASL properties are in [`super::security`] and [`super::sasl`].

use std::time::Duration;

use klamm_net::outgoing::ConnectTo;
use klamm_record::Codec;
use klamm_types::Period;

use super::{Acks, ClientConfig, GroupProtocol, IsolationLevel, OffsetReset};
use crate::assignor::Assignor;
use crate::partitioner::Partitioner;

pub(crate) enum Property {
    Sets(fn(&mut ClientConfig, &str) -> Result<(), String>),
    /// Applies only to members of a consumer group.
    SetsInGroups(fn(&mut ClientConfig, &str) -> Result<(), String>),
    /// Accepted with a warning that gives this reason.
    Ignored(&'static str),
    /// Rejected, because ignoring it would change a guarantee.
    Unsupported(&'static str),
}

use Property::{Ignored, Sets, SetsInGroups, Unsupported};

const BY_FLAG: &str = "it is controlled by a command-line flag";
const MANAGED_INTERNALLY: &str = "klamm manages this itself";
const NO_JVM: &str = "it configures Java classes";
const SYSTEM_SOCKETS: &str = "the system's socket settings are used";
const OTHER_CLIENT_INTERNALS: &str = "it tunes the internals of another client";
const BYTES_BOUND: &str = "klamm limits its buffers in bytes; use buffer.memory";

/// Each row has the synonymous names, Java's first, and their effect.
pub(crate) const PROPERTIES: &[(&[&str], Property)] = &[
    (&["client.id"], Sets(|c, v| set(&mut c.client.client_id, v))),
    (
        &["request.timeout.ms", "socket.timeout.ms"],
        Sets(|c, v| millis(v).map(|d| c.client.request_timeout = d)),
    ),
    (
        &["default.api.timeout.ms", "max.block.ms"],
        Sets(|c, v| millis(v).map(|d| (c.client.api_timeout, c.client.leader_timeout) = (d, Some(d)))),
    ),
    (&["socket.connection.setup.timeout.ms"], Sets(|c, v| millis(v).map(|d| c.client.connect_timeout = d))),
    (&["connections.max.idle.ms"], Sets(|c, v| idle_limit(v).map(|d| c.client.idle_max = d))),
    (&["metadata.cluster.check.enable"], Sets(|c, v| boolean(v).map(|b| c.client.checks_nodes = b))),
    (&[ConnectTo::PROPERTY], Sets(|c, v| c.client.connect_to.add(v))),
    // It is always on.
    (&["socket.keepalive.enable"], Sets(|_, _| Ok(()))),
    (&["retry.backoff.ms"], Sets(|c, v| millis(v).map(|d| c.backoff_mut().first = d))),
    (&["retry.backoff.max.ms"], Sets(|c, v| millis(v).map(|d| c.backoff_mut().max = d))),
    (
        &["metadata.max.age.ms", "topic.metadata.refresh.interval.ms"],
        Sets(|c, v| millis(v).map(|d| c.client.metadata_age_max = d)),
    ),
    (
        &["receive.message.max.bytes"],
        Sets(|c, v| number(v, 1_000, i32::MAX as u64).map(|n| c.client.receive_bytes_max = n as usize)),
    ),
    (&["acks", "request.required.acks"], Sets(|c, v| acks(v).map(|a| c.producer.acks = a))),
    (&["enable.idempotence"], Sets(|c, v| boolean(v).map(|b| c.producer.idempotence = Some(b)))),
    (
        &["batch.size"],
        Sets(|c, v| number(v, 0, i32::MAX as u64).map(|n| c.producer.batch_bytes = Some(n as usize))),
    ),
    (
        &["batch.num.messages"],
        Sets(|c, v| number(v, 1, 1_000_000).map(|n| c.producer.batch_records_max = n as usize)),
    ),
    (&["linger.ms", "queue.buffering.max.ms"], Sets(|c, v| millis(v).map(|d| c.producer.linger = Some(d)))),
    (
        &["buffer.memory"],
        Sets(|c, v| number(v, 1, i64::MAX as u64).map(|n| c.producer.buffer_bytes = n as usize)),
    ),
    (
        &["queue.buffering.max.kbytes"],
        Sets(|c, v| number(v, 1, i32::MAX as u64).map(|n| c.producer.buffer_bytes = (n as usize) << 10)),
    ),
    (
        &["max.in.flight.requests.per.connection", "max.in.flight"],
        Sets(|c, v| number(v, 1, 1_000_000).map(|n| c.producer.in_flight_max = n as usize)),
    ),
    (
        &["max.request.size", "message.max.bytes"],
        Sets(|c, v| number(v, 1_000, 1 << 30).map(|n| c.producer.request_bytes_max = n as usize)),
    ),
    (
        &["delivery.timeout.ms", "message.timeout.ms"],
        Sets(|c, v| millis(v).map(|d| c.producer.set_delivery_timeout(d))),
    ),
    (
        &["retries", "message.send.max.retries"],
        Sets(|c, v| number(v, 0, i32::MAX as u64).map(|n| c.producer.retries = n as u32)),
    ),
    (&["compression.type", "compression.codec"], Sets(|c, v| codec(v).map(|k| c.producer.codec = k))),
    (&["compression.level"], Sets(|c, v| level(v).map(|n| c.producer.levels.push((Codec::None, n))))),
    (&["compression.gzip.level"], Sets(|c, v| level(v).map(|n| c.producer.levels.push((Codec::Gzip, n))))),
    (&["compression.lz4.level"], Sets(|c, v| level(v).map(|n| c.producer.levels.push((Codec::Lz4, n))))),
    (&["compression.zstd.level"], Sets(|c, v| level(v).map(|n| c.producer.levels.push((Codec::Zstd, n))))),
    (&["partitioner.class", "partitioner"], Sets(|c, v| partitioner(v).map(|p| c.producer.partitioner = p))),
    (&["allow.auto.create.topics"], Sets(|c, v| boolean(v).map(|b| c.producer.create_topics = b))),
    (&["isolation.level"], Sets(|c, v| isolation(v).map(|i| c.consumer.isolation = i))),
    (
        &["fetch.min.bytes"],
        Sets(|c, v| number(v, 0, i32::MAX as u64).map(|n| c.consumer.fetch_bytes_min = n as i32)),
    ),
    (
        &["fetch.max.bytes"],
        Sets(|c, v| number(v, 0, i32::MAX as u64).map(|n| c.consumer.fetch_bytes_max = n as i32)),
    ),
    (
        &["max.partition.fetch.bytes", "fetch.message.max.bytes"],
        Sets(|c, v| number(v, 0, i32::MAX as u64).map(|n| c.consumer.partition_bytes_max = n as i32)),
    ),
    (
        &["fetch.max.wait.ms", "fetch.wait.max.ms"],
        Sets(|c, v| millis(v).map(|d| c.consumer.fetch_wait_max = d)),
    ),
    (&["auto.offset.reset"], Sets(|c, v| reset(v).map(|r| c.consumer.offset_reset = r))),
    (&["check.crcs"], Sets(|c, v| boolean(v).map(|b| c.consumer.check_crcs = b))),
    (&["client.rack"], Sets(|c, v| set(&mut c.consumer.rack, v))),
    (&["bootstrap.servers", "metadata.broker.list"], Unsupported("use -b to name the brokers")),
    (&["transactional.id"], Unsupported("use 'klamm produce --transactional-id ID'")),
    (&["transaction.timeout.ms"], Sets(|c, v| millis(v).map(|d| c.producer.transaction_timeout = Some(d)))),
    (&["transaction.two.phase.commit.enable"], Ignored("klamm commits its transactions itself")),
    (&["group.protocol"], SetsInGroups(|c, v| protocol(v).map(|p| c.group.protocol = p))),
    (&["group.remote.assignor"], SetsInGroups(|c, v| name(v).map(|n| c.group.remote_assignor = n))),
    (&["group.instance.id"], SetsInGroups(|c, v| name(v).map(|n| c.group.instance_id = n))),
    (&["partition.assignment.strategy"], SetsInGroups(|c, v| assignors(v).map(|a| c.group.assignors = a))),
    (&["session.timeout.ms"], SetsInGroups(|c, v| millis(v).map(|d| c.group.session_timeout = d))),
    (&["heartbeat.interval.ms"], SetsInGroups(|c, v| millis(v).map(|d| c.group.heartbeat_interval = d))),
    (&["max.poll.interval.ms"], SetsInGroups(|c, v| millis(v).map(|d| c.group.poll_interval_max = d))),
    (&["enable.auto.commit"], SetsInGroups(|c, v| boolean(v).map(|b| c.group.commits = b))),
    (&["auto.commit.interval.ms"], SetsInGroups(|c, v| millis(v).map(|d| c.group.commit_interval = d))),
    (&["exclude.internal.topics"], SetsInGroups(|c, v| boolean(v).map(|b| c.group.excludes_internal = b))),
    (&["group.id"], Sets(|c, v| name(v).map(|n| c.group.id = n))),
    (
        &[
            "group.protocol.type",
            "enable.auto.offset.store",
            "offset.store.method",
            "coordinator.query.interval.ms",
            "share.acknowledgement.mode",
            "share.acquire.mode",
        ],
        Ignored(MANAGED_INTERNALLY),
    ),
    (&["topic.blacklist"], Ignored("use a topic pattern to exclude topics")),
    (&["enable.partition.eof"], Ignored(BY_FLAG)),
    (&["max.poll.records", "consume.callback.max.messages"], Ignored(OTHER_CLIENT_INTERNALS)),
    (
        &[
            "key.serializer",
            "value.serializer",
            "key.deserializer",
            "value.deserializer",
            "interceptor.classes",
            "metric.reporters",
            "security.providers",
        ],
        Ignored(NO_JVM),
    ),
    // The commands resolve references before they set any property.
    (&["config.providers"], Sets(|_, _| Ok(()))),
    (
        &[
            "send.buffer.bytes",
            "socket.send.buffer.bytes",
            "receive.buffer.bytes",
            "socket.receive.buffer.bytes",
            "socket.nagle.disable",
            "socket.max.fails",
            "socket.connection.setup.timeout.max.ms",
            "broker.address.ttl",
            "broker.address.family",
            "client.dns.lookup",
            "reconnect.backoff.ms",
            "reconnect.backoff.max.ms",
            "reconnect.backoff.jitter.ms",
            "metadata.recovery.strategy",
            "metadata.recovery.rebootstrap.trigger.ms",
            "metadata.max.idle.ms",
        ],
        Ignored(SYSTEM_SOCKETS),
    ),
    (
        &["queue.buffering.max.messages", "queued.min.messages", "queued.max.messages.kbytes"],
        Ignored(BYTES_BOUND),
    ),
    (
        &[
            "metrics.num.samples",
            "metrics.recording.level",
            "metrics.sample.window.ms",
            "enable.metrics.push",
            "statistics.interval.ms",
            "auto.include.jmx.reporter",
        ],
        Ignored("klamm's commands do not collect client metrics"),
    ),
    (
        &[
            "partitioner.adaptive.partitioning.enable",
            "partitioner.availability.timeout.ms",
            "partitioner.ignore.keys",
            "sticky.partitioning.linger.ms",
            "queue.buffering.backpressure.threshold",
            "queuing.strategy",
            "enable.gapless.guarantee",
            "produce.offset.report",
            "msg_order_cmp",
            "delivery.report.only.error",
            "dr_cb",
            "dr_msg_cb",
        ],
        Ignored(OTHER_CLIENT_INTERNALS),
    ),
    (
        &[
            "builtin.features",
            "debug",
            "log_level",
            "log_cb",
            "log.queue",
            "log.thread.name",
            "log.connection.close",
            "enable.random.seed",
            "internal.termination.signal",
            "api.version.request",
            "api.version.request.timeout.ms",
            "api.version.fallback.ms",
            "broker.version.fallback",
            "message.copy.max.bytes",
            "metadata.request.timeout.ms",
            "topic.metadata.refresh.fast.interval.ms",
            "topic.metadata.refresh.fast.cnt",
            "topic.metadata.refresh.sparse",
            "topic.metadata.propagation.max.ms",
            "fetch.error.backoff.ms",
            "fetch.queue.backoff.ms",
            "enable.sparse.connections",
            "allow.hostname.override",
        ],
        Ignored(OTHER_CLIENT_INTERNALS),
    ),
];

fn set(text: &mut String, value: &str) -> Result<(), String> {
    value.clone_into(text);
    Ok(())
}

fn number(text: &str, min: u64, max: u64) -> Result<u64, String> {
    let number = text.parse().ok().filter(|number| (min..=max).contains(number));
    number.ok_or_else(|| format!("expected a number from {min} to {max}"))
}

fn millis(text: &str) -> Result<Duration, String> {
    // librdkafka takes fractions of a millisecond for linger.
    let length = match (text.parse::<f64>(), text.parse::<Period>()) {
        (Ok(millis), _) => Duration::try_from_secs_f64(millis / 1e3).ok(),
        (_, Ok(period)) => Some(period.length),
        _ => None,
    };
    length.ok_or_else(|| "expected a number of milliseconds, or a duration such as 30s or 5m".to_owned())
}

/// Java turns the limit off with -1, and librdkafka with 0.
fn idle_limit(text: &str) -> Result<Duration, String> {
    if ["-1", "0"].contains(&text) { Ok(Duration::MAX) } else { millis(text) }
}

/// Parses a boolean, including librdkafka's spellings.
pub(crate) fn boolean(text: &str) -> Result<bool, String> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "1" | "yes" | "on" => Ok(true),
        "false" | "0" | "no" | "off" => Ok(false),
        _ => Err("expected true or false".to_owned()),
    }
}

pub(crate) fn acks(text: &str) -> Result<Acks, String> {
    match text {
        "0" | "none" => Ok(Acks::None),
        "1" | "leader" => Ok(Acks::Leader),
        "all" | "-1" => Ok(Acks::All),
        _ => Err("expected 0, 1 or all".to_owned()),
    }
}

pub(crate) fn codec(text: &str) -> Result<Codec, String> {
    Codec::from_name(text).ok_or_else(|| "expected none, gzip, snappy, lz4 or zstd".to_owned())
}

fn level(text: &str) -> Result<i32, String> {
    text.parse().map_err(|_| "expected a number".to_owned())
}

fn partitioner(text: &str) -> Result<Partitioner, String> {
    text.parse()
}

fn isolation(text: &str) -> Result<IsolationLevel, String> {
    match text {
        "read_committed" => Ok(IsolationLevel::ReadCommitted),
        "read_uncommitted" => Ok(IsolationLevel::ReadUncommitted),
        _ => Err("expected read_committed or read_uncommitted".to_owned()),
    }
}

fn reset(text: &str) -> Result<OffsetReset, String> {
    match text {
        "earliest" | "beginning" | "smallest" => Ok(OffsetReset::Earliest),
        "latest" | "end" | "largest" => Ok(OffsetReset::Latest),
        "none" | "error" => Ok(OffsetReset::None),
        _ => Err("expected earliest, latest or none".to_owned()),
    }
}

fn protocol(text: &str) -> Result<GroupProtocol, String> {
    match text.to_ascii_lowercase().as_str() {
        "classic" => Ok(GroupProtocol::Classic),
        "consumer" => Ok(GroupProtocol::Consumer),
        _ => Err("expected classic or consumer".to_owned()),
    }
}

fn assignors(text: &str) -> Result<Vec<Assignor>, String> {
    let known: Option<Vec<Assignor>> = text.split(',').map(|name| Assignor::from_name(name.trim())).collect();
    known.ok_or_else(|| {
        "expected a list of range, roundrobin, sticky and cooperative-sticky, in order of preference"
            .to_owned()
    })
}

/// An empty value means unset.
#[allow(clippy::unnecessary_wraps, reason = "all parsers in the table have the same signature")]
fn name(text: &str) -> Result<Option<String>, String> {
    Ok((!text.is_empty()).then(|| text.to_owned()))
}
