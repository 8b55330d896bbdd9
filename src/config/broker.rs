//! A broker's effective configuration: the layers merged and validated, with the settings that klamm uses as typed
//! fields.

use std::collections::BTreeMap;
use std::path::PathBuf;

use klamm_types::Collect as _;

use super::authorizer::AuthorizerConfig;
use super::cleaner::CleanerConfig;
use super::cluster::ClusterConfig;
use super::connections::{ConnectionLimits, per_ip_limits};
use super::error::ConfigError;
use super::groups::GroupSettings;
use super::key::Value;
use super::layers::{BrokerLayers, ConfigSource, key};
use super::listeners::{
    AdvertisedListener, ListenAddress, Listener, ListenerSettings, Resolved, SecurityProtocol,
};
use super::log_tasks::LogTaskIntervals;
use super::memory::MemoryLimit;
use super::metadata_log::MetadataLogConfig;
use super::metrics;
use super::quorum::QuorumConfig;
use super::quotas::QuotaWindows;
use super::replication::ReplicationConfig;
use super::sasl::{self, ListenerSasl, SaslMechanism};
use super::tier::TierConfig;
use super::tls::ListenerTls;
use super::tokens::TokenConfig;
use super::topic::{TopicConfig, broker_keys};
use super::transactions::TransactionSettings;
use super::verification::VerificationConfig;

/// Every setting of a broker that something here reads. Times are milliseconds.
#[derive(Clone, PartialEq, Debug)]
pub struct BrokerConfig {
    layers: BrokerLayers,
    /// `node.id` or `broker.id`, if set.
    pub node_id: Option<i32>,
    /// `broker.rack`
    pub rack: Option<String>,
    /// `listeners`, the controller's included.
    pub listeners: Vec<Listener>,
    /// `advertised.listeners`, or derived from `listeners`.
    pub advertised_listeners: Vec<AdvertisedListener>,
    /// TLS settings by listener name, for this node's listeners and for those it connects to.
    pub tls: BTreeMap<String, ListenerTls>,
    /// The first of `controller.listener.names`, used to connect to controllers.
    pub controller_listener: Option<String>,
    /// The listeners that require SASL authentication, by name.
    pub sasl: BTreeMap<String, ListenerSasl>,
    /// How this node authenticates to other nodes, by listener name.
    pub sasl_client: BTreeMap<String, SaslMechanism>,
    /// `sasl.server.max.receive.size`
    pub sasl_receive_bytes_max: usize,
    /// `connection.failed.authentication.delay.ms`
    pub failed_authentication_delay_ms: u64,
    /// `log.dirs` or `log.dir`; the first stores the metadata log unless `metadata.log.dir` is set.
    pub log_dirs: Vec<PathBuf>,
    /// `metadata.log.dir`
    pub metadata_log_dir: PathBuf,
    /// `auto.create.topics.enable`
    pub auto_create_topics_enable: bool,
    /// `delete.topic.enable`
    pub delete_topic_enable: bool,
    /// `num.partitions`
    pub num_partitions: i32,
    /// `default.replication.factor`
    pub default_replication_factor: i16,
    /// `offsets.topic.replication.factor`, if set.
    pub offsets_topic_replication_factor: Option<i16>,
    /// `fetch.max.bytes`
    pub fetch_max_bytes: u32,
    /// `max.incremental.fetch.session.cache.slots`
    pub fetch_session_slots_max: usize,
    /// `max.request.partition.size.limit`
    pub max_request_partition_size_limit: usize,
    /// `socket.request.max.bytes`
    pub socket_request_max_bytes: u32,
    /// `socket.send.buffer.bytes`; `None` uses the system default.
    pub socket_send_buffer_bytes: Option<u32>,
    /// `socket.receive.buffer.bytes`; `None` uses the system default.
    pub socket_receive_buffer_bytes: Option<u32>,
    /// `socket.listen.backlog.size`
    pub socket_listen_backlog_size: u32,
    /// `queued.max.request.bytes`; `None` is no limit.
    pub queued_max_request_bytes: Option<u64>,
    /// `max.connections` and `max.connection.creation.rate`
    pub connections: ConnectionLimits,
    /// `max.connections.per.ip`
    pub max_connections_per_ip: usize,
    /// `max.connections.per.ip.overrides`
    pub max_connections_per_ip_overrides: BTreeMap<String, usize>,
    /// `connections.max.idle.ms`; negative means no limit.
    pub connections_max_idle_ms: i64,
    /// `request.timeout.ms`
    pub request_timeout_ms: i64,
    /// `producer.id.expiration.ms`
    pub producer_id_expiration_ms: i64,
    /// `replica.alter.log.dirs.io.max.bytes.per.second`
    pub alter_log_dirs_max_bytes_per_second: i64,
    pub memory: MemoryLimit,
    pub log_tasks: LogTaskIntervals,
    pub metadata_log: MetadataLogConfig,
    pub groups: GroupSettings,
    pub transactions: TransactionSettings,
    pub cleaner: CleanerConfig,
    pub cluster: ClusterConfig,
    /// `None` for a standalone node.
    pub quorum: Option<QuorumConfig>,
    /// The id that a new cluster gets (`--cluster-id`).
    pub cluster_id: Option<String>,
    pub quota_windows: QuotaWindows,
    pub replication: ReplicationConfig,
    pub tier: TierConfig,
    pub verification: VerificationConfig,
    /// `None` if every request is authorized.
    pub authorizer: Option<AuthorizerConfig>,
    pub tokens: TokenConfig,
    /// `klamm.metrics.listener`
    pub metrics_listener: Option<ListenAddress>,
    /// `telemetry.max.bytes`
    pub telemetry_max_bytes: i32,
    /// The configuration of a topic without overrides.
    pub topic_defaults: TopicConfig,
}

impl BrokerConfig {
    /// This configuration with its dynamic settings replaced by the cluster default and this broker's own. Read-only
    /// keys have no effect. An invalid or conflicting value is ignored without affecting the others: see
    /// [`Self::ignored_settings`].
    #[must_use]
    pub fn with_dynamic(
        &self,
        cluster: &BTreeMap<String, String>,
        broker: &BTreeMap<String, String>,
    ) -> Self {
        self.with_dynamic_over(self.layers.clone(), cluster, broker)
    }

    pub(super) fn with_dynamic_over(
        &self,
        layers: BrokerLayers,
        cluster: &BTreeMap<String, String>,
        broker: &BTreeMap<String, String>,
    ) -> Self {
        let known = |settings: &BTreeMap<String, String>| -> BTreeMap<String, String> {
            settings
                .iter()
                .filter(|(name, _)| key(name).is_ok())
                .map(|(name, value)| (name.clone(), value.clone()))
                .collect_map()
        };
        let mut layers = BrokerLayers {
            cluster: known(cluster),
            broker: known(broker),
            ignored_settings: Vec::new(),
            ..layers
        };
        loop {
            let error = match Self::build(layers.clone()) {
                Ok(built) => {
                    return Self {
                        log_dirs: self.log_dirs.clone(),
                        metadata_log_dir: self.metadata_log_dir.clone(),
                        cluster_id: self.cluster_id.clone(),
                        ..built
                    };
                }
                Err(error) => error,
            };
            // Without one, the static configuration is invalid, which the start has ruled out.
            let Some(culprit) = culprit(&layers, error) else { return self.clone() };
            layers.ignored_settings.push(culprit);
        }
    }

    /// The dynamic settings that are ignored, with the reasons.
    pub fn ignored_settings(&self) -> impl Iterator<Item = &ConfigError> {
        self.layers.ignored_settings.iter().map(|(_, error)| error)
    }

    /// Sets the node id once the log directory or a default has determined it.
    #[must_use]
    pub fn with_node_id(mut self, node_id: i32) -> Self {
        for key in ["node.id", "broker.id"] {
            self.layers.fixed.insert(key.to_owned(), node_id.to_string());
        }
        Self { node_id: Some(node_id), ..self }
    }

    /// Records the bound address, which clients discover through DescribeConfigs.
    #[must_use]
    pub fn with_metrics_listener(mut self, bound: ListenAddress) -> Self {
        self.layers_mut().fixed.insert(metrics::METRICS_LISTENER.to_owned(), bound.to_string());
        self.metrics_listener = Some(bound);
        self
    }

    /// The configuration with which a standalone node opens its controller listener, so that other nodes can join it.
    /// Fails if it lacks a setting that it needs to connect to them.
    pub fn accepting_nodes(&self) -> Result<Self, ConfigError> {
        self.try_rebuilt(BrokerLayers { accepts_nodes: true, ..self.layers().clone() })
    }

    /// Whether the configuration names no other node, so that only the metadata can show if there are any.
    pub fn may_run_alone(&self) -> bool {
        self.layers().is_standalone
    }

    /// The partitions and the replication factor of a topic that this broker creates. Each is -1, for the controller's
    /// value, unless it is set on this node.
    pub fn new_topic_size(&self) -> (i32, i16) {
        let is_set = |name| self.layers.set(name).is_some();
        let partitions = if is_set("num.partitions") { self.num_partitions } else { -1 };
        let factor = if is_set("default.replication.factor") { self.default_replication_factor } else { -1 };
        (partitions, factor)
    }

    pub(super) fn layers(&self) -> &BrokerLayers {
        &self.layers
    }

    pub(super) fn layers_mut(&mut self) -> &mut BrokerLayers {
        &mut self.layers
    }

    /// The effective value of any key as text; `None` if it is unset or unknown.
    pub fn text(&self, name: &str) -> Option<String> {
        self.layers.text(name).ok().flatten()
    }

    pub(super) fn build(mut layers: BrokerLayers) -> Result<Self, ConfigError> {
        layers.check_values()?;
        let resolved = resolve_listeners(&layers)?;
        let inter_broker_listener = inter_broker_listener(&layers, &resolved.advertised)?;
        let tls = listener_tls(&layers, &resolved)?;
        let sasl = listener_sasl(&layers, &resolved)?;
        let log_dirs = log_dirs(&layers)?;
        let (max_connections_per_ip, max_connections_per_ip_overrides) = per_ip_limits(&layers)?;
        let node_id = node_id(&layers)?;
        let quorum = QuorumConfig::resolve(&layers, node_id, &resolved.listeners)?;
        layers.is_standalone = quorum.is_none() || layers.accepts_nodes;
        // A node without a quorum connects to no other node.
        let mechanisms = || sasl::client_mechanisms(&layers, &resolved, inter_broker_listener.as_deref());
        let sasl_client = if quorum.is_some() { mechanisms()? } else { BTreeMap::new() };
        Ok(Self {
            node_id,
            rack: layers.text("broker.rack")?,
            connections: ConnectionLimits::resolve(&layers, &resolved.listeners)?,
            listeners: resolved.listeners,
            advertised_listeners: resolved.advertised,
            tls,
            controller_listener: resolved.controller.map(|(name, _)| name),
            sasl,
            sasl_client,
            sasl_receive_bytes_max: layers.size("sasl.server.max.receive.size")?,
            failed_authentication_delay_ms: layers.size("connection.failed.authentication.delay.ms")?,
            metadata_log_dir: metadata_log_dir(&layers, &log_dirs)?,
            log_dirs,
            auto_create_topics_enable: layers.boolean("auto.create.topics.enable")?,
            delete_topic_enable: layers.boolean("delete.topic.enable")?,
            num_partitions: i32::try_from(layers.integer("num.partitions")?).unwrap_or(1),
            default_replication_factor: layers.optional("default.replication.factor")?.unwrap_or(i16::MAX),
            offsets_topic_replication_factor: layers.optional("offsets.topic.replication.factor")?,
            fetch_max_bytes: layers.size("fetch.max.bytes")?,
            fetch_session_slots_max: layers.size("max.incremental.fetch.session.cache.slots")?,
            max_request_partition_size_limit: layers.size("max.request.partition.size.limit")?,
            socket_request_max_bytes: layers.size("socket.request.max.bytes")?,
            socket_send_buffer_bytes: layers.positive("socket.send.buffer.bytes")?,
            socket_receive_buffer_bytes: layers.positive("socket.receive.buffer.bytes")?,
            socket_listen_backlog_size: layers.size("socket.listen.backlog.size")?,
            queued_max_request_bytes: layers.positive("queued.max.request.bytes")?,
            max_connections_per_ip,
            max_connections_per_ip_overrides,
            connections_max_idle_ms: layers.integer("connections.max.idle.ms")?,
            request_timeout_ms: layers.integer("request.timeout.ms")?,
            producer_id_expiration_ms: layers.integer("producer.id.expiration.ms")?,
            alter_log_dirs_max_bytes_per_second: layers
                .integer("replica.alter.log.dirs.io.max.bytes.per.second")?,
            memory: layers.memory_limit()?,
            log_tasks: LogTaskIntervals::resolve(&layers)?,
            metadata_log: MetadataLogConfig::resolve(&layers)?,
            groups: GroupSettings::build(&layers)?,
            transactions: TransactionSettings::build(&layers)?,
            cleaner: CleanerConfig::resolve(&layers)?,
            cluster: ClusterConfig::resolve(&layers)?,
            quorum,
            cluster_id: None,
            quota_windows: QuotaWindows::resolve(&layers)?,
            replication: ReplicationConfig::resolve(&layers, inter_broker_listener)?,
            tier: TierConfig::resolve(&layers)?,
            verification: VerificationConfig::resolve(&layers)?,
            authorizer: AuthorizerConfig::resolve(&layers)?,
            tokens: TokenConfig::resolve(&layers)?,
            metrics_listener: metrics::metrics_listener(&layers)?,
            telemetry_max_bytes: layers.int("telemetry.max.bytes")?,
            topic_defaults: topic_defaults(&layers)?,
            layers,
        })
    }

    pub fn client_listeners(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().filter(|listener| !listener.controller)
    }

    pub fn controller_listeners(&self) -> impl Iterator<Item = &Listener> {
        self.listeners.iter().filter(|listener| listener.controller)
    }
}

impl Default for BrokerConfig {
    fn default() -> Self {
        let built = Self::build(BrokerLayers::default());
        // A test ensures that every default in the table parses.
        assert!(built.is_ok(), "the defaults in the table are valid");
        built.unwrap_or_else(|_| unreachable!("checked above"))
    }
}

/// The dynamic setting that causes `error`, with its layer and an error that names it.
fn culprit(layers: &BrokerLayers, error: ConfigError) -> Option<(ConfigSource, ConfigError)> {
    let source = error.key().and_then(|key| layers.set(key)).map(|(_, source)| source);
    if let Some(source) = source.filter(|source| *source != ConfigSource::StaticBrokerConfig) {
        return Some((source, error));
    }
    // The error is about a static setting or about none, so the dynamic ones are added until it appears.
    let mut some = BrokerLayers { cluster: BTreeMap::new(), broker: BTreeMap::new(), ..layers.clone() };
    let cluster = layers.cluster.iter().map(|setting| (ConfigSource::DynamicDefaultBrokerConfig, setting));
    let own = layers.broker.iter().map(|setting| (ConfigSource::DynamicBrokerConfig, setting));
    let mut in_force = cluster.chain(own).filter(|(source, (name, _))| !layers.is_ignored(name, *source));
    let (source, (name, value)) = in_force.find(|(source, (name, value))| {
        let is_own = *source == ConfigSource::DynamicBrokerConfig;
        if is_own { &mut some.broker } else { &mut some.cluster }.insert((*name).clone(), (*value).clone());
        BrokerConfig::build(some.clone()).err().as_ref() == Some(&error)
    })?;
    let value = if key(name).ok()?.is_sensitive() { "[hidden]" } else { value }.to_owned();
    Some((source, ConfigError::InvalidValue { name: name.clone(), value, why: error.to_string() }))
}

fn resolve_listeners(layers: &BrokerLayers) -> Result<Resolved, ConfigError> {
    let text = |name: &str| Ok(layers.text(name)?.unwrap_or_default());
    let roles = layers.list("process.roles")?;
    let has_role = |requested: &str| roles.iter().any(|role| role == requested);
    ListenerSettings {
        listeners: &text("listeners")?,
        advertised: layers.text("advertised.listeners")?.as_deref(),
        protocol_map: &text("listener.security.protocol.map")?,
        protocol_map_is_set: layers.set("listener.security.protocol.map").is_some(),
        controller_names: &layers.list("controller.listener.names")?,
        is_controller: has_role("controller"),
        is_broker: has_role("broker"),
    }
    .resolve()
}

/// Includes the controller listener, which a broker-only node connects to without listening on it.
fn listener_tls(
    layers: &BrokerLayers,
    resolved: &Resolved,
) -> Result<BTreeMap<String, ListenerTls>, ConfigError> {
    let mut tls = BTreeMap::new();
    for listener in resolved.listeners.iter().filter(|listener| listener.protocol.has_tls()) {
        tls.insert(listener.name.clone(), ListenerTls::of(layers, listener)?);
    }
    if let Some((name, protocol)) = resolved.controller.as_ref().filter(|(_, protocol)| protocol.has_tls())
        && !tls.contains_key(name)
    {
        tls.insert(name.clone(), ListenerTls::resolve(layers, name, *protocol)?);
    }
    Ok(tls)
}

fn listener_sasl(
    layers: &BrokerLayers,
    resolved: &Resolved,
) -> Result<BTreeMap<String, ListenerSasl>, ConfigError> {
    let with_sasl = resolved.listeners.iter().filter(|listener| listener.protocol.has_sasl());
    with_sasl
        .map(|listener| Ok((listener.name.clone(), ListenerSasl::resolve(layers, &listener.name)?)))
        .collect()
}

/// The inter-broker listener, which must be advertised; `None` means any PLAINTEXT listener.
fn inter_broker_listener(
    layers: &BrokerLayers,
    advertised: &[AdvertisedListener],
) -> Result<Option<String>, ConfigError> {
    const NAME: &str = "inter.broker.listener.name";
    const PROTOCOL: &str = "security.inter.broker.protocol";
    let clients: Vec<_> = advertised.iter().filter(|listener| !listener.controller).collect();
    let protocol = layers.set(PROTOCOL).and_then(|(text, _)| SecurityProtocol::from_name(text.trim()));
    // Other machines cannot connect to a Unix socket.
    let (far, near): (Vec<&AdvertisedListener>, Vec<_>) =
        clients.iter().copied().partition(|listener| !matches!(listener.address, ListenAddress::Unix(_)));
    let reached = if far.is_empty() { near } else { far };
    let with_protocol = |protocol| reached.iter().copied().find(|listener| listener.protocol == protocol);
    let (key, requested, found) = match (layers.text(NAME)?, protocol) {
        (Some(_), Some(_)) => {
            return Err(ConfigError::Conflict(format!("{NAME} and {PROTOCOL} are both set; set only one")));
        }
        // A controller-only node has no inter-broker listener.
        _ if clients.is_empty() => return Ok(None),
        (Some(name), None) => {
            let found = clients.iter().copied().find(|listener| listener.name.eq_ignore_ascii_case(&name));
            (NAME, name, found)
        }
        (None, protocol) => match with_protocol(protocol.unwrap_or(SecurityProtocol::Plaintext)) {
            Some(listener) if listener.protocol == SecurityProtocol::Plaintext => return Ok(None),
            None if protocol.is_none() => return Ok(reached.first().map(|listener| listener.name.clone())),
            found => (PROTOCOL, protocol.map_or("", SecurityProtocol::name).to_owned(), found),
        },
    };
    let names = || clients.iter().map(|listener| listener.name.as_str()).collect::<Vec<_>>().join(", ");
    let why = || format!("advertised.listeners has no such listener, only {}", names());
    match found {
        Some(listener) => Ok(Some(listener.name.clone())),
        None => Err(ConfigError::InvalidValue { name: key.to_owned(), value: requested, why: why() }),
    }
}

pub(super) fn log_dirs(layers: &BrokerLayers) -> Result<Vec<PathBuf>, ConfigError> {
    let dirs = match layers.list("log.dirs")? {
        dirs if dirs.is_empty() => layers.list("log.dir")?,
        dirs => dirs,
    };
    dirs.into_iter().map(|dir| directory("log.dirs", dir)).collect()
}

fn metadata_log_dir(layers: &BrokerLayers, log_dirs: &[PathBuf]) -> Result<PathBuf, ConfigError> {
    match layers.text("metadata.log.dir")? {
        Some(dir) => directory("metadata.log.dir", dir),
        None => Ok(log_dirs.first().cloned().unwrap_or_default()),
    }
}

/// Rejects Windows paths, and paths mangled by unescaped backslashes.
fn directory(key: &str, dir: String) -> Result<PathBuf, ConfigError> {
    let why = if matches!(dir.as_bytes(), [drive, b':', ..] if drive.is_ascii_alphabetic()) {
        "this is a Windows path; specify a directory on this machine"
    } else if dir.contains(char::is_control) {
        "it contains a control character; in a properties file, escape each backslash by doubling it"
    } else {
        return Ok(dir.into());
    };
    Err(ConfigError::InvalidValue {
        name: key.to_owned(),
        value: dir.escape_debug().to_string(),
        why: why.to_owned(),
    })
}

fn node_id(layers: &BrokerLayers) -> Result<Option<i32>, ConfigError> {
    let set = |name: &str| -> Result<Option<i32>, ConfigError> {
        let number = match layers.optional_integer(name)? {
            // Kafka's default of `broker.id`, meaning unset.
            Some(-1) => None,
            Some(number @ ..0) => {
                return Err(ConfigError::InvalidValue {
                    name: name.to_owned(),
                    value: number.to_string(),
                    why: "a node id must not be negative".to_owned(),
                });
            }
            number => number,
        };
        Ok(number.and_then(|number| i32::try_from(number).ok()))
    };
    match (set("node.id")?, set("broker.id")?) {
        (Some(node), Some(broker)) if node != broker => {
            Err(ConfigError::Conflict(format!("node.id={node} and broker.id={broker} differ; set only one")))
        }
        (node, broker) => Ok(node.or(broker)),
    }
}

/// Validates the broker keys that supply topic defaults, as topic values would be. Among synonyms in different units
/// the finest applies, and the overridden ones are not checked.
fn topic_defaults(layers: &BrokerLayers) -> Result<TopicConfig, ConfigError> {
    for (topic_key, least) in [("retention.ms", 1), ("segment.ms", 1), ("segment.jitter.ms", 0)] {
        let mut set = broker_keys(topic_key).into_iter();
        let set = set.find_map(|(name, _)| Some((name, layers.value(name).ok()??)));
        let Some((name, Value::Integer(number))) = set else { continue };
        let is_unlimited = topic_key == "retention.ms" && number < 0;
        if number < least && !is_unlimited {
            return Err(ConfigError::InvalidValue {
                name: name.to_owned(),
                value: number.to_string(),
                why: match topic_key {
                    "retention.ms" => "it must be -1 or at least 1".to_owned(),
                    _ => format!("Value must be at least {least}"),
                },
            });
        }
    }
    Ok(TopicConfig::resolve_layers(layers, &BTreeMap::new()))
}

impl Default for GroupSettings {
    fn default() -> Self {
        BrokerConfig::default().groups
    }
}

impl Default for TransactionSettings {
    fn default() -> Self {
        BrokerConfig::default().transactions
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::Layers;
    use super::super::properties;
    use super::*;

    fn pairs(settings: &[(&str, &str)]) -> Vec<(String, String)> {
        settings.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect()
    }

    fn file(settings: &[(&str, &str)]) -> Result<(BrokerConfig, Vec<String>), String> {
        load(Layers { file: pairs(settings), ..Layers::default() })
    }

    fn load(layers: Layers) -> Result<(BrokerConfig, Vec<String>), String> {
        let (config, warnings) = BrokerConfig::load(layers).map_err(|error| error.to_string())?;
        Ok((config, warnings.iter().map(ToString::to_string).collect()))
    }

    /// What Kafka 4.4.0 ships as `config/server.properties`, comments off.
    const SHIPPED: &str = "\
process.roles=broker,controller
node.id=1
controller.quorum.bootstrap.servers=localhost:9093
listeners=PLAINTEXT://:9092,CONTROLLER://:9093
inter.broker.listener.name=PLAINTEXT
advertised.listeners=PLAINTEXT://localhost:9092,CONTROLLER://localhost:9093
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL,SASL_PLAINTEXT:SASL_PLAINTEXT,SASL_SSL:SASL_SSL
num.network.threads=3
num.io.threads=8
socket.send.buffer.bytes=102400
socket.receive.buffer.bytes=102400
socket.request.max.bytes=104857600
log.dirs=/tmp/kraft-combined-logs
num.partitions=1
num.recovery.threads.per.data.dir=1
offsets.topic.replication.factor=1
share.coordinator.state.topic.replication.factor=1
share.coordinator.state.topic.min.isr=1
transaction.state.log.replication.factor=1
transaction.state.log.min.isr=1
log.retention.hours=168
log.segment.bytes=1073741824
log.retention.check.interval.ms=300000
";

    #[test]
    fn the_server_properties_that_kafka_ships_are_accepted_unchanged() {
        let layers = Layers { file: properties::parse(SHIPPED).unwrap(), ..Layers::default() };
        let (config, warnings) = load(layers).unwrap();
        assert_eq!(config.node_id, Some(1));
        assert_eq!(config.log_dirs, [PathBuf::from("/tmp/kraft-combined-logs")]);
        assert_eq!(config.client_listeners().count(), 1);
        assert_eq!(config.controller_listeners().count(), 1);
        assert_eq!(config.offsets_topic_replication_factor, Some(1));
        assert_eq!(
            warnings,
            ["num.recovery.threads.per.data.dir=1 has no effect: klamm sizes its thread pools automatically"]
        );
    }

    #[test]
    fn the_default_listener_is_loopback() {
        let (config, warnings) = load(Layers::default()).unwrap();
        assert_eq!(config, BrokerConfig::default());
        assert_eq!(config.listeners[0].address.to_string(), "127.0.0.1:9092");
        assert_eq!((config.node_id, config.connections.all.max), (None, 10_000));
        assert_eq!(config.queued_max_request_bytes, Some(64 << 20));
        assert!(warnings.is_empty());
    }

    #[test]
    fn flags_beat_the_file_and_dynamic_values_beat_both() {
        let layers = Layers {
            file: pairs(&[("num.partitions", "2"), ("message.max.bytes", "10"), ("log.dirs", "/a,/b")]),
            flags: pairs(&[("num.partitions", "3")]),
            dirs: vec!["/c".into()],
            node: Some(7),
            ..Layers::default()
        };
        let (config, _) = load(layers).unwrap();
        assert_eq!((config.num_partitions, config.node_id), (3, Some(7)));
        assert_eq!(config.log_dirs, [PathBuf::from("/c")]);
        assert_eq!(config.topic_defaults.max_message_bytes, 10);
        let map = |name: &str, value: &str| BTreeMap::from([(name.to_owned(), value.to_owned())]);
        let cluster = config.with_dynamic(&map("message.max.bytes", "20"), &BTreeMap::new());
        assert_eq!(cluster.topic_defaults.max_message_bytes, 20);
        let own = cluster.with_dynamic(&map("message.max.bytes", "20"), &map("message.max.bytes", "30"));
        assert_eq!(own.topic_defaults.max_message_bytes, 30);
        assert_eq!(own.log_dirs, [PathBuf::from("/c")]);
        let read_only = own.with_dynamic(&map("num.partitions", "9"), &BTreeMap::new());
        assert_eq!(read_only.num_partitions, 3);
    }

    #[test]
    fn an_invalid_dynamic_value_does_not_affect_other_settings() {
        let config = BrokerConfig::default();
        let settings = |settings: &[(&str, &str)]| pairs(settings).into_iter().collect();
        let cluster = settings(&[
            ("message.max.bytes", "20"),
            ("log.retention.ms", "-1"),
            ("log.cleaner.min.cleanable.ratio", "half"),
            ("log.cleaner.threads", "200"),
        ]);
        let broker = settings(&[("message.max.bytes", "x"), ("log.cleaner.dedupe.buffer.size", "2097152")]);
        let config = config.with_dynamic(&cluster, &broker);
        assert_eq!(config.topic_defaults.max_message_bytes, 20, "what stands below it counts");
        assert_eq!(config.topic_defaults.retention_ms, None);
        assert_eq!((config.cleaner.threads, config.cleaner.dedupe_buffer_bytes), (1, 128 << 20));
        let mut names: Vec<_> = config.ignored_settings().map(|error| error.key().unwrap()).collect();
        names.sort_unstable();
        assert_eq!(
            names,
            [
                "log.cleaner.dedupe.buffer.size",
                "log.cleaner.min.cleanable.ratio",
                "log.cleaner.threads",
                "message.max.bytes"
            ]
        );
        let repaired = config.with_dynamic(&settings(&[("message.max.bytes", "5")]), &BTreeMap::new());
        assert_eq!((repaired.ignored_settings().count(), repaired.topic_defaults.max_message_bytes), (0, 5));
    }

    #[test]
    fn unknown_keys_warn_in_a_file_and_are_rejected_as_flags() {
        let (_, warnings) = file(&[("zookeeper.connect", "x"), ("my.plugin", "y")]).unwrap();
        assert_eq!(warnings, ["unknown configurations are ignored: zookeeper.connect, my.plugin"]);
        let error = file(&[("log.retention.huors", "1")]).unwrap_err();
        assert!(error.contains("did you mean \"log.retention.hours\"?"), "{error}");
        let flags = pairs(&[("log.retenton.ms", "1")]);
        let error = load(Layers { flags, ..Layers::default() }).unwrap_err();
        assert!(error.contains("did you mean \"log.retention.ms\"?"), "{error}");
    }

    #[test]
    fn unsupported_settings_that_change_guarantees_are_rejected() {
        for (name, value) in [
            ("authorizer.class.name", "org.example.Authorizer"),
            ("listener.name.external.num.partitions", "5"),
            ("create.topic.policy.class.name", "x.Y"),
        ] {
            let error = file(&[(name, value)]).unwrap_err();
            assert!(error.contains("does not support"), "{name}: {error}");
        }
        assert!(file(&[("remote.log.storage.system.enable", "true")]).unwrap_err().contains("--tier"));
        assert!(file(&[("ssl.client.auth", "none"), ("sasl.enabled.mechanisms", "GSSAPI")]).is_ok());
        assert!(file(&[("controller.quorum.voters", "1@localhost:9093"), ("node.id", "1")]).is_ok());
    }

    #[test]
    fn conflicting_settings_are_rejected() {
        for settings in [
            &[("node.id", "1"), ("broker.id", "2")][..],
            &[("log.retention.ms", "0")],
            &[("log.roll.ms", "0")],
            &[("log.dirs", "/a,,/b")],
            &[("max.connections.per.ip", "0")],
            &[("max.connections.per.ip.overrides", "host")],
            &[("num.partitions", "0")],
            &[("broker.id", "-5")],
            &[("log.cleaner.dedupe.buffer.size", "1048576"), ("log.cleaner.threads", "2")],
        ] {
            assert!(file(settings).is_err(), "{settings:?}");
        }
    }
}
