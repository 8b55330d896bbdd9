//! Client configuration (`-X key=value`), using the property names of Kafka's Java clients and of librdkafka.
//!
//! Each known property is applied, ignored with a warning, or rejected because ignoring it would change a guarantee. An
//! unknown name is an error that suggests the closest match.

mod bearer;
mod properties;
mod sasl;
mod security;

use std::time::Duration;

use klamm_config::properties::shortened;
use klamm_record::{Codec, Compression};
use klamm_types::Backoff;
use thiserror::Error;

use self::properties::{PROPERTIES, Property};
use self::sasl::{SASL_PROPERTIES, SaslOptions};
use self::security::{SECURITY_PROPERTIES, SecurityOptions};
use crate::assignor::Assignor;
use crate::options::ClientOptions;
use crate::partitioner::Partitioner;

/// Everything that `-X` can set.
#[derive(Debug, Clone, Default)]
pub struct ClientConfig {
    pub client: ClientOptions,
    pub producer: ProducerOptions,
    pub consumer: ConsumerOptions,
    pub group: GroupOptions,
    /// The raw security properties, applied by [`ClientConfig::secure`].
    pub(crate) security: SecurityOptions,
    /// The raw SASL properties.
    pub(crate) login: SaslOptions,
    /// The names of properties that were set and affect only group members.
    pub group_only_properties: Vec<String>,
}

/// `acks`: when the broker responds to a Produce request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Acks {
    /// Never; a record counts as delivered once it is sent.
    None,
    /// After the leader has appended the records.
    Leader,
    /// After all in-sync replicas have them.
    #[default]
    All,
}

/// The default `batch.size`.
pub(crate) const BATCH_BYTES: usize = 256 << 10;
pub(crate) const LINGER: Duration = Duration::from_millis(5);
/// The default `max.request.size`.
const REQUEST_BYTES: usize = 1 << 20;
/// With that default. Azure Event Hubs closes the connection at a request above 1,046,528 bytes.
pub(crate) const COMBINED_BYTES: usize = 1_000_000;

#[derive(Debug, Clone)]
pub struct ProducerOptions {
    pub acks: Acks,
    /// `enable.idempotence`; defaults to true if acks=all.
    pub idempotence: Option<bool>,
    /// `batch.size`: a batch is sent when it reaches this size. `None` for the default.
    pub batch_bytes: Option<usize>,
    /// `batch.num.messages`: the maximum number of records in a batch.
    pub batch_records_max: usize,
    /// `linger.ms`: how long an incomplete batch waits for more records. The default is 5 ms of waiting for input.
    pub linger: Option<Duration>,
    /// `max.in.flight.requests.per.connection`.
    pub in_flight_max: usize,
    /// `max.request.size`, which also limits the size of a record.
    pub request_bytes_max: usize,
    /// `buffer.memory`: the limit on unacknowledged bytes.
    pub buffer_bytes: usize,
    /// `delivery.timeout.ms`: an unacknowledged record fails after this long.
    pub delivery_timeout: Duration,
    /// Whether the user has chosen `delivery_timeout`.
    pub is_delivery_timeout_given: bool,
    /// Whether a klamm broker is asked to sync each batch before it acknowledges that.
    pub awaits_sync: bool,
    /// How long records wait for a leaderless partition, if less than `delivery_timeout`.
    pub leader_timeout: Option<Duration>,
    /// `retries`: the maximum number of attempts after the first.
    pub retries: u32,
    /// `compression.type`.
    pub codec: Codec,
    /// `compression.<codec>.level`. librdkafka's `compression.level`, for any codec, is stored under `Codec::None`.
    pub levels: Vec<(Codec, i32)>,
    /// `partitioner.class`.
    pub partitioner: Partitioner,
    /// `allow.auto.create.topics`.
    pub create_topics: bool,
    /// `transactional.id`: records are sent in transactions ([`crate::Producer::begin`]).
    pub transactional_id: Option<String>,
    /// `transaction.timeout.ms`, if set: the coordinator aborts a transaction after this long.
    pub transaction_timeout: Option<Duration>,
}

/// `isolation.level`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum IsolationLevel {
    /// Everything up to the high watermark.
    ReadUncommitted,
    /// Committed transactions, up to the last stable offset.
    #[default]
    ReadCommitted,
}

/// `auto.offset.reset`: what to do if an offset is out of range.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum OffsetReset {
    /// Continue at the log start offset, and report the reset.
    #[default]
    Earliest,
    /// Continue at the end of the log, and report the reset.
    Latest,
    /// Fail.
    None,
}

#[derive(Debug, Clone)]
pub struct ConsumerOptions {
    pub isolation: IsolationLevel,
    pub fetch_bytes_min: i32,
    /// `fetch.max.bytes`.
    pub fetch_bytes_max: i32,
    /// `max.partition.fetch.bytes`.
    pub partition_bytes_max: i32,
    /// `fetch.max.wait.ms`.
    pub fetch_wait_max: Duration,
    /// `auto.offset.reset`.
    pub offset_reset: OffsetReset,
    pub check_crcs: bool,
    /// `client.rack`, for fetching from a follower in the same rack.
    pub rack: String,
    /// Whether partitions without an end offset are retried indefinitely. A group member must do so, because no other
    /// member will read them.
    pub retries_forever: bool,
    /// Whether a partition with an end offset continues after a corrupt batch, which is then reported as damage.
    pub skips_corrupt: bool,
}

/// `group.protocol`.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum GroupProtocol {
    /// The group leader computes the assignment.
    #[default]
    Classic,
    /// The coordinator computes the assignment (KIP-848).
    Consumer,
}

#[derive(Debug, Clone)]
pub struct GroupOptions {
    /// `group.id`, used if no flag names the group.
    pub id: Option<String>,
    pub protocol: GroupProtocol,
    /// `group.remote.assignor`.
    pub remote_assignor: Option<String>,
    /// `partition.assignment.strategy`, in order of preference.
    pub assignors: Vec<Assignor>,
    /// `group.instance.id`.
    pub instance_id: Option<String>,
    /// `session.timeout.ms`.
    pub session_timeout: Duration,
    /// `heartbeat.interval.ms`.
    pub heartbeat_interval: Duration,
    /// `max.poll.interval.ms`: how long the application may process records without polling.
    pub poll_interval_max: Duration,
    /// `enable.auto.commit`.
    pub commits: bool,
    /// `auto.commit.interval.ms`.
    pub commit_interval: Duration,
    /// `exclude.internal.topics`: patterns do not match internal topics.
    pub excludes_internal: bool,
}

/// An invalid client property, which is a usage error.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum ConfigError {
    #[error("unknown client property {name:?}; {}", suggestion(*.nearest))]
    Unknown {
        /// Truncated if long.
        name: String,
        /// The closest known name.
        nearest: Option<&'static str>,
    },
    #[error("{name}={value}: {why}")]
    Value {
        name: String,
        /// Truncated if long, and hidden if secret.
        value: String,
        why: String,
    },
    /// Two properties contradict each other.
    #[error("{0}")]
    Conflict(String),
}

impl Default for ProducerOptions {
    fn default() -> Self {
        Self {
            acks: Acks::All,
            idempotence: None,
            // Large enough to amortize the cost of a request, and small enough for a CPU cache.
            batch_bytes: None,
            batch_records_max: 1_000_000,
            linger: None,
            in_flight_max: 5,
            request_bytes_max: REQUEST_BYTES,
            buffer_bytes: 32 << 20,
            delivery_timeout: Duration::from_secs(120),
            is_delivery_timeout_given: false,
            awaits_sync: false,
            leader_timeout: None,
            retries: i32::MAX as u32,
            codec: Codec::None,
            levels: Vec::new(),
            partitioner: Partitioner::default(),
            create_topics: true,
            transactional_id: None,
            transaction_timeout: None,
        }
    }
}

impl ProducerOptions {
    pub fn set_delivery_timeout(&mut self, timeout: Duration) {
        self.delivery_timeout = timeout;
        self.is_delivery_timeout_given = true;
    }

    /// How large a batch or a request gets by combining records. A single record may have up to `request_bytes_max`.
    pub(crate) fn combined_bytes_max(&self) -> usize {
        if self.request_bytes_max == REQUEST_BYTES { COMBINED_BYTES } else { self.request_bytes_max }
    }

    /// The configured transaction timeout, or Kafka's default.
    pub fn transaction_timeout(&self) -> Duration {
        self.transaction_timeout.unwrap_or(Duration::from_secs(60))
    }

    /// Idempotence is on by default whenever `acks` allows it.
    pub fn is_idempotent(&self) -> bool {
        self.idempotence.unwrap_or(self.acks == Acks::All)
    }

    /// The codec with its configured level.
    pub fn compression(&self) -> Result<Compression, ConfigError> {
        let of = |codec| self.levels.iter().rev().find(|(of, _)| *of == codec).map(|(_, level)| *level);
        match of(self.codec).or(of(Codec::None)) {
            // In librdkafka, -1 means the codec's default level.
            None | Some(-1) => Ok(Compression::new(self.codec)),
            Some(level) => Compression::with_level(self.codec, level)
                .map_err(|error| ConfigError::Conflict(error.to_string())),
        }
    }

    fn check(&self) -> Result<(), ConfigError> {
        self.compression()?;
        if self.idempotence == Some(true) && self.acks != Acks::All {
            return Err(ConfigError::Conflict("enable.idempotence=true requires acks=all".to_owned()));
        }
        if self.is_idempotent() && self.in_flight_max > 5 {
            let message = "an idempotent producer may have at most 5 requests in flight \
                           (max.in.flight.requests.per.connection), because a broker remembers 5 batches";
            return Err(ConfigError::Conflict(message.to_owned()));
        }
        Ok(())
    }
}

impl Default for ConsumerOptions {
    fn default() -> Self {
        Self {
            isolation: IsolationLevel::default(),
            fetch_bytes_min: 1,
            fetch_bytes_max: 50 << 20,
            partition_bytes_max: 1 << 20,
            fetch_wait_max: Duration::from_millis(500),
            offset_reset: OffsetReset::default(),
            check_crcs: true,
            rack: String::new(),
            retries_forever: false,
            skips_corrupt: false,
        }
    }
}

impl Default for GroupOptions {
    fn default() -> Self {
        Self {
            id: None,
            protocol: GroupProtocol::default(),
            remote_assignor: None,
            assignors: vec![Assignor::Range, Assignor::CooperativeSticky],
            instance_id: None,
            session_timeout: Duration::from_secs(45),
            heartbeat_interval: Duration::from_secs(3),
            poll_interval_max: Duration::from_secs(300),
            commits: true,
            commit_interval: Duration::from_secs(5),
            excludes_internal: true,
        }
    }
}

impl GroupOptions {
    fn check(&self) -> Result<(), ConfigError> {
        if self.heartbeat_interval >= self.session_timeout {
            let message = "heartbeat.interval.ms must be below session.timeout.ms";
            return Err(ConfigError::Conflict(message.to_owned()));
        }
        Ok(())
    }
}

impl ClientConfig {
    /// Sets `properties` in order. Returns warnings about those that have no effect.
    pub fn set_all<'a>(
        &mut self,
        properties: impl IntoIterator<Item = (&'a str, &'a str)>,
    ) -> Result<Vec<String>, ConfigError> {
        let mut notes = Vec::new();
        for (name, value) in properties {
            notes.extend(self.set(name, value)?);
        }
        self.producer.check()?;
        self.group.check()?;
        Ok(notes)
    }

    /// Sets one property. Returns a warning if it has no effect.
    fn set(&mut self, name: &str, value: &str) -> Result<Option<String>, ConfigError> {
        let wrong = |why: String| {
            let value = shortened(if is_secret(name) { "[hidden]" } else { value }).into_owned();
            ConfigError::Value { name: name.to_owned(), value, why }
        };
        let row = all_properties().find(|(names, _)| names.contains(&name)).map(|(_, property)| property);
        match row {
            Some(Property::Sets(set)) => set(self, value.trim()).map(|()| None).map_err(wrong),
            Some(Property::SetsInGroups(set)) => {
                self.group_only_properties.push(name.to_owned());
                set(self, value.trim()).map(|()| None).map_err(wrong)
            }
            Some(Property::Ignored(why)) => Ok(Some(format!("{name} has no effect: {why}"))),
            Some(Property::Unsupported(why)) => Err(wrong((*why).to_owned())),
            None => Err(ConfigError::Unknown { name: shortened(name).into_owned(), nearest: nearest(name) }),
        }
    }

    pub(crate) fn backoff_mut(&mut self) -> &mut Backoff {
        &mut self.client.backoff
    }
}

fn suggestion(nearest: Option<&str>) -> String {
    match nearest {
        Some(name) => format!("did you mean {name:?}?"),
        None => "use the property names of Kafka's Java clients or librdkafka".to_owned(),
    }
}

fn all_properties() -> impl Iterator<Item = &'static (&'static [&'static str], Property)> {
    PROPERTIES.iter().chain(SECURITY_PROPERTIES).chain(SASL_PROPERTIES).chain(bearer::BEARER_PROPERTIES)
}

/// Whether a property's value must not appear in messages.
fn is_secret(name: &str) -> bool {
    ["password", "passphrase", "secret", "jaas.config", "keystore.key", "key.pem", "token.endpoint.url"]
        .iter()
        .any(|word| name.contains(word))
}

/// The known name that only adds klamm's prefix, or else the one with the smallest edit distance, if it is close enough.
fn nearest(name: &str) -> Option<&'static str> {
    let all = || all_properties().flat_map(|(names, _)| names.iter().copied());
    if let Some(own) = all().find(|known| known.strip_prefix("klamm.") == Some(name)) {
        return Some(own);
    }
    let (best, edits) = klamm_config::nearest(name, all())?;
    (edits <= name.len() / 2).then_some(best)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(properties: &[(&str, &str)]) -> Result<(ClientConfig, Vec<String>), ConfigError> {
        let mut config = ClientConfig::default();
        let notes = config.set_all(properties.iter().copied())?;
        Ok((config, notes))
    }

    #[test]
    fn java_and_librdkafka_names_set_the_same() {
        for (java, librdkafka, value) in [
            ("acks", "request.required.acks", "1"),
            ("linger.ms", "queue.buffering.max.ms", "50"),
            ("delivery.timeout.ms", "message.timeout.ms", "1234"),
            ("max.request.size", "message.max.bytes", "5000"),
            ("compression.type", "compression.codec", "lz4"),
            ("fetch.max.wait.ms", "fetch.wait.max.ms", "7"),
        ] {
            let (one, notes) = with(&[(java, value)]).unwrap();
            let (other, _) = with(&[(librdkafka, value)]).unwrap();
            assert_eq!(format!("{one:?}"), format!("{other:?}"), "{java}");
            assert_ne!(format!("{one:?}"), format!("{:?}", ClientConfig::default()), "{java}");
            assert!(notes.is_empty());
        }
    }

    #[test]
    fn settings_without_effect_are_reported() {
        let (_, notes) = with(&[("statistics.interval.ms", "5")]).unwrap();
        assert!(notes[0].starts_with("statistics.interval.ms has no effect: "), "{notes:?}");
    }

    #[test]
    fn unknown_names_are_errors_with_the_nearest() {
        let error = with(&[("linger.sm", "5")]).unwrap_err();
        assert_eq!(error, ConfigError::Unknown { name: "linger.sm".into(), nearest: Some("linger.ms") });
        assert_eq!(nearest("connect.to"), Some("klamm.connect.to"));
        assert_eq!(nearest("zzzzzzzzzzzzzzzzzzzzzzzzz"), None);
    }

    #[test]
    fn wrong_values_and_contradictions_are_errors() {
        for (name, value) in [
            ("acks", "2"),
            ("linger.ms", "soon"),
            ("linger.ms", "-1"),
            ("compression.type", "rar"),
            ("enable.idempotence", "maybe"),
            ("security.protocol", "TLS"),
            ("enable.ssl.certificate.verification", "perhaps"),
            ("sasl.mechanism", "x"),
            ("batch.size", "99999999999"),
        ] {
            assert!(matches!(with(&[(name, value)]), Err(ConfigError::Value { .. })), "{name}={value}");
        }
        assert!(matches!(
            with(&[("acks", "1"), ("enable.idempotence", "true")]),
            Err(ConfigError::Conflict(_))
        ));
        assert!(matches!(with(&[("max.in.flight", "6")]), Err(ConfigError::Conflict(_))));
        assert!(with(&[("max.in.flight", "6"), ("acks", "1")]).is_ok());
    }

    #[test]
    fn no_name_stands_in_the_table_twice() {
        let mut names: Vec<&str> = all_properties().flat_map(|(names, _)| names.iter().copied()).collect();
        let all = names.len();
        names.sort_unstable();
        names.dedup();
        assert_eq!(names.len(), all);
    }
}
