//! Merges and validates a broker's startup configuration from the properties file and the flags.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use klamm_types::Collect as _;

use super::bootstrap::{self, CertificateFiles};
use super::broker::{BrokerConfig, log_dirs};
use super::differences::missing_successors;
use super::error::{ConfigError, Warning};
use super::ineffective;
use super::key::{Effect, Scope};
use super::layers::{BrokerLayers, default_text, listener_key};
use super::listeners::{SecurityProtocol, from_flags};
use super::memory::MemoryLimit;
use super::nearest::{nearest, suggest};
use super::quorum;
use super::table;
use super::units::without_unit;

/// The bind address if none is configured.
const DEFAULT_ADDRESS: &str = "127.0.0.1:9092";

/// The startup configuration, by increasing precedence.
#[derive(Clone, Default, Debug)]
pub struct Layers {
    /// The pairs of `server.properties`, as [`super::properties::parse`] gives them.
    pub file: Vec<(String, String)>,
    /// `--set key=value`.
    pub flags: Vec<(String, String)>,
    /// `--listen`, each an address or `unix:PATH`; they replace `listeners`.
    pub listen: Vec<String>,
    /// `--advertise`.
    pub advertise: Vec<String>,
    /// `-d`; they replace `log.dirs`, and the first stores the metadata log unless `flags` set `metadata.log.dir`.
    pub dirs: Vec<PathBuf>,
    /// `--node`.
    pub node: Option<i32>,
    /// `--quorum ID@HOST:PORT,…`
    pub quorum: Option<String>,
    /// `--cluster-id`
    pub cluster_id: Option<String>,
    /// `--tls`: the listeners use TLS, with these certificates unless others are configured.
    pub tls: Option<CertificateFiles>,
    /// `--user`: the listeners require SASL authentication, and these users are super users.
    pub users: Vec<String>,
    /// The limit of the cgroup, or the memory of the machine.
    pub system_memory: MemoryLimit,
}

impl Layers {
    /// The log directories that [`BrokerConfig::load`] will choose; none if it will reject them.
    pub fn log_dirs(&self) -> Vec<PathBuf> {
        if !self.dirs.is_empty() {
            return self.dirs.clone();
        }
        log_dirs(&BrokerLayers { fixed: merge(self).fixed, ..BrokerLayers::default() }).unwrap_or_default()
    }
}

impl BrokerConfig {
    /// Reports as many errors as possible at once; after any of them the broker must not start.
    pub fn load(layers: Layers) -> Result<(Self, Vec<Warning>), ConfigError> {
        let has_file = !layers.file.is_empty();
        let Merged { mut fixed, unknown, mut rejected } = merge(&layers);
        let has_metadata_dir = fixed.get("metadata.log.dir").is_some_and(|dir| !dir.is_empty());
        let mut listen = layers.listen.clone();
        let has_tls = layers.tls.is_some();
        let has_users = !layers.users.is_empty();
        let is_dedicated = layers.quorum.is_some() && is_controller_only(&fixed);
        if (has_tls || has_users) && listen.is_empty() && !fixed.contains_key("listeners") && !is_dedicated {
            listen.push(DEFAULT_ADDRESS.to_owned());
        }
        if let Some(certificates) = &layers.tls {
            bootstrap::add_certificates(&mut fixed, certificates);
        }
        if has_users {
            bootstrap::add_users(&mut fixed, &layers.users, has_tls);
        }
        let mut warnings = of_unknown_keys(unknown, &fixed);
        check_supported(&mut fixed, &mut warnings, &mut rejected);
        let build = |mut fixed| {
            let protocol = SecurityProtocol::with(has_tls, has_users);
            add_flags(&mut fixed, layers.quorum.as_deref(), &listen, protocol, &layers.advertise)?;
            if has_tls {
                bootstrap::protect_controllers(&mut fixed)?;
            }
            Self::build(BrokerLayers {
                fixed,
                has_file,
                system_memory: layers.system_memory,
                ..BrokerLayers::default()
            })
        };
        let built = if listen.is_empty() {
            build(fixed)
        } else {
            build_for_listen(fixed, &layers, &mut warnings, build)
        };
        let mut config = match built {
            Ok(config) if rejected.is_empty() => config,
            Ok(_) => return Err(all_of(rejected)),
            Err(error) => {
                // Removing a rejected key may cause spurious conflicts; an unsupported feature is an error regardless.
                if rejected.is_empty() || matches!(error, ConfigError::Unsupported { .. }) {
                    rejected.push(error);
                }
                return Err(all_of(rejected));
            }
        };
        if !layers.dirs.is_empty() {
            if !has_metadata_dir {
                config.metadata_log_dir.clone_from(&layers.dirs[0]);
            }
            // As in a list value, duplicates are dropped.
            let mut seen = BTreeSet::new();
            config.log_dirs = layers.dirs.into_iter().filter(|dir| seen.insert(dir.clone())).collect();
        }
        config.cluster_id = layers.cluster_id;
        config.check_cordoned_log_dirs()?;
        let given: BTreeMap<String, String> = layers.file.into_iter().chain(layers.flags).collect_map();
        warnings.extend(overridden_roles(&config, given.get("process.roles")));
        ineffective::report(&config, &given, has_users, &mut warnings);
        Ok((config, warnings))
    }

    /// The per-listener TLS and SASL keys that are set, but name no listener of this node with that protocol.
    pub fn overrides_without_listener(&self) -> impl Iterator<Item = String> {
        let is_astray = |name: &&String| {
            let (Some(key), Some(rest)) = (listener_key(name), name.strip_prefix("listener.name.")) else {
                return false;
            };
            // The listener, followed by a mechanism if there is one.
            let scope = rest.trim_end_matches(key.name).trim_end_matches('.');
            match key.effect {
                Effect::AppliesToListeners(table::TLS) => {
                    !self.tls.keys().any(|own| own.to_ascii_lowercase() == scope)
                }
                Effect::AppliesToListeners(_) => {
                    let listener = scope.split('.').next().unwrap_or_default();
                    !self
                        .sasl
                        .keys()
                        .chain(self.sasl_client.keys())
                        .any(|own| own.to_ascii_lowercase() == listener)
                }
                _ => false,
            }
        };
        self.layers().fixed.keys().chain(self.layers().broker.keys()).filter(is_astray).cloned()
    }
}

/// The properties file with `--set`, `-d` and `--node` applied.
struct Merged {
    fixed: BTreeMap<String, String>,
    /// Keys of the file that only get a warning.
    unknown: Vec<(String, String)>,
    rejected: Vec<ConfigError>,
}

fn merge(layers: &Layers) -> Merged {
    let mut rejected = Vec::new();
    let mut unknown = Vec::new();
    let mut fixed = BTreeMap::new();
    for (name, value) in &layers.file {
        if is_known(name) {
            fixed.insert(name.clone(), value.clone());
        } else if is_nearly_known(name) {
            rejected.push(unknown_key(name));
        } else {
            unknown.push((name.clone(), value.clone()));
        }
    }
    if !layers.listen.is_empty() {
        // The flag replaces the listener that these keys refer to.
        fixed.remove("inter.broker.listener.name");
        fixed.remove("security.inter.broker.protocol");
    }
    if !layers.dirs.is_empty() {
        // The file's metadata directory belongs with the file's log.dirs.
        fixed.remove("metadata.log.dir");
    }
    for (name, value) in &layers.flags {
        if is_known(name) {
            drop(fixed.insert(name.clone(), without_unit(name, value)));
        } else {
            rejected.push(unknown_key(name));
        }
    }
    if !layers.dirs.is_empty() {
        let dirs: Vec<String> = layers.dirs.iter().map(|dir| dir.display().to_string()).collect();
        fixed.insert("log.dirs".to_owned(), dirs.join(","));
    }
    if let Some(node) = layers.node {
        fixed.insert("node.id".to_owned(), node.to_string());
        fixed.remove("broker.id");
    }
    Merged { fixed, unknown, rejected }
}

fn of_unknown_keys(unknown: Vec<(String, String)>, fixed: &BTreeMap<String, String>) -> Vec<Warning> {
    let mut warnings = Vec::new();
    let mut names = Vec::new();
    for (name, value) in unknown {
        let successors = missing_successors(Scope::Broker, &name, &value, |key| fixed.contains_key(key));
        if successors.is_empty() {
            names.push(name);
        } else {
            warnings.push(Warning::Renamed { name, successors });
        }
    }
    warnings.extend((!names.is_empty()).then_some(Warning::UnknownKeys(names)));
    warnings
}

fn all_of(mut rejected: Vec<ConfigError>) -> ConfigError {
    if rejected.len() == 1 { rejected.remove(0) } else { ConfigError::Several(rejected) }
}

/// `--listen` overrides the advertised addresses of the file. Those of `--set` apply if they fit its listeners.
fn build_for_listen(
    fixed: BTreeMap<String, String>,
    layers: &Layers,
    warnings: &mut Vec<Warning>,
    build: impl Fn(BTreeMap<String, String>) -> Result<BrokerConfig, ConfigError>,
) -> Result<BrokerConfig, ConfigError> {
    let mut others = fixed.clone();
    let advertised = others.remove_entry("advertised.listeners");
    let Some((name, value)) = advertised.filter(|(name, _)| layers.flags.iter().any(|(set, _)| set == name))
    else {
        return build(others);
    };
    build(fixed).or_else(|error| {
        warnings.push(Warning::NoEffect { name, value, why: format!("{error}; use --advertise") });
        build(others)
    })
}

/// Adds the keys that `--quorum`, `--listen` and `--advertise` translate to.
fn add_flags(
    fixed: &mut BTreeMap<String, String>,
    quorum: Option<&str>,
    listen: &[String],
    protocol: SecurityProtocol,
    advertise: &[String],
) -> Result<(), ConfigError> {
    if let Some(quorum) = quorum {
        let node_id = fixed.get("node.id").or_else(|| fixed.get("broker.id")).and_then(|id| id.parse().ok());
        let is_dedicated = is_controller_only(fixed) && listen.is_empty() && !fixed.contains_key("listeners");
        let listeners = fixed.get("listeners").cloned().unwrap_or_else(|| default_text("listeners"));
        fixed.extend(quorum::from_flag(quorum, node_id, &listeners, is_dedicated)?);
    }
    quorum::derive_broker_role(fixed);
    fixed.extend(from_flags(listen, protocol, advertise, fixed)?);
    // An empty value only served to override the file's.
    fixed.retain(|name, value| name != "advertised.listeners" || !value.is_empty());
    if let Some(node) = fixed.get("node.id").cloned() {
        fixed.entry("broker.id".to_owned()).or_insert(node);
    }
    Ok(())
}

fn is_controller_only(fixed: &BTreeMap<String, String>) -> bool {
    fixed.get("process.roles").is_some_and(|roles| roles.trim() == "controller")
}

fn unknown_key(name: &str) -> ConfigError {
    let names = || table::keys(Scope::Broker).map(|key| key.name);
    // The names of klamm's own keys are too long to count as misspelled without their prefix and unit.
    let own =
        || names().find(|known| name.contains('.') && known.starts_with("klamm.") && known.contains(name));
    let nearest = own().or_else(|| suggest(name, names())).map(str::to_owned);
    ConfigError::UnknownKey { name: name.to_owned(), nearest }
}

/// Whether `name` is a broker key or a per-listener override.
fn is_known(name: &str) -> bool {
    table::find(Scope::Broker, name).is_some() || listener_key(name).is_some()
}

/// A key in a file that nearly matches a known key is a typo; any other may belong to a plugin or a newer Kafka.
fn is_nearly_known(name: &str) -> bool {
    nearest(name, table::keys(Scope::Broker).map(|key| key.name)).is_some_and(|(_, edits)| edits <= 2)
}

/// Removes invalid and unsupported settings, and warns about those without effect.
fn check_supported(
    fixed: &mut BTreeMap<String, String>,
    warnings: &mut Vec<Warning>,
    rejected: &mut Vec<ConfigError>,
) {
    let mut of_no_listener: BTreeMap<&'static str, Vec<String>> = BTreeMap::new();
    fixed.retain(|name, value| match classify(name, value) {
        Ok(SettingEffect::Accepted) => {
            warnings.extend(ineffective::without_effect(Scope::Broker, name, value));
            true
        }
        Ok(SettingEffect::OfListeners(part)) => {
            of_no_listener.entry(part).or_default().push(name.clone());
            true
        }
        Err(error) => {
            rejected.push(error);
            false
        }
    });
    // Whether a listener uses the protocol is known only later.
    let idle = of_no_listener.into_iter().map(|(part, names)| Warning::NoListenerUses { part, names });
    warnings.extend(idle);
}

enum SettingEffect {
    Accepted,
    OfListeners(&'static str),
}

fn classify(name: &str, value: &str) -> Result<SettingEffect, ConfigError> {
    let (row, is_for_listener) = match (table::find(Scope::Broker, name), listener_key(name)) {
        (Some(row), _) => (row, false),
        (None, Some(row)) => (row, true),
        (None, None) => return Ok(SettingEffect::Accepted),
    };
    row.parse(value).map_err(|error| error.of_key(name))?;
    if row.is_default(value) {
        return Ok(SettingEffect::Accepted);
    }
    match row.effect {
        Effect::AppliesToListeners(part) => Ok(SettingEffect::OfListeners(part)),
        Effect::Applies if is_for_listener && !row.is_per_listener() => Err(ConfigError::Unsupported {
            name: name.to_owned(),
            value: value.to_owned(),
            part: format!("{} for a single listener", row.name),
        }),
        Effect::Applies | Effect::MultiNodeOnly | Effect::NoEffect(_) | Effect::NoEffectUntil(_) => {
            Ok(SettingEffect::Accepted)
        }
        Effect::AppliesFor(..) | Effect::RejectedUntil(_) => {
            row.check_supported(value).map_err(|error| error.of_key(name)).map(|()| SettingEffect::Accepted)
        }
    }
}

/// A warning if `--quorum` has given the node other roles than `process.roles` does.
fn overridden_roles(config: &BrokerConfig, given: Option<&String>) -> Option<Warning> {
    let given = given?;
    let effective = config.text("process.roles")?;
    let differs = |role: &&str| given.contains(*role) != effective.contains(*role);
    ["broker", "controller"].iter().any(differs).then(|| Warning::NoEffect {
        name: "process.roles".to_owned(),
        value: given.clone(),
        why: format!("--quorum and the listeners give this node the roles {effective}"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load(file: &[(&str, &str)]) -> Result<(BrokerConfig, String), String> {
        load_with(file, Layers::default())
    }

    fn load_with(file: &[(&str, &str)], layers: Layers) -> Result<(BrokerConfig, String), String> {
        let file = file.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
        let (config, warnings) =
            BrokerConfig::load(Layers { file, ..layers }).map_err(|error| error.to_string())?;
        Ok((config, warnings.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")))
    }

    #[test]
    fn listen_overrides_the_advertised_address_of_a_file_and_not_that_of_a_flag() {
        let loaded = |set: Option<&str>| {
            let flags = Vec::from_iter(set.map(|it| ("advertised.listeners".to_owned(), it.to_owned())));
            let layers = Layers { listen: vec!["127.0.0.1:9092".to_owned()], flags, ..Layers::default() };
            let (config, warnings) =
                load_with(&[("advertised.listeners", "PLAINTEXT://of-file:1")], layers).unwrap();
            (format!("{:?}", config.advertised_listeners), warnings)
        };
        assert!(!loaded(None).0.contains("of-file"));
        assert!(loaded(Some("PLAINTEXT://of-flag:1")).0.contains("of-flag"));
        assert!(loaded(Some("OTHER://of-flag:1")).1.contains("use --advertise"));
    }

    #[test]
    fn all_invalid_settings_of_a_file_are_reported_together() {
        let message = load(&[
            ("principal.builder.class", "org.example.Builder"),
            ("authorizer.class.name", "org.example.Authorizer"),
            ("listeners", "CLIENTS://:9092,OTHERS://:9093,CONTROLLER://:9094"),
            ("controller.listener.names", "CONTROLLER"),
            ("listener.security.protocol.map", "CLIENTS:SASL_SSL,OTHERS:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT"),
            ("inter.broker.listener.name", "OTHERS"),
            ("log.segment.bytes", "1GiB"),
            ("num.partition", "3"),
        ])
        .unwrap_err();
        assert!(message.starts_with("4 settings are invalid:\n"), "{message}");
        for word in [
            "replace it with ssl.principal.mapping.rules",
            "authorizer.class.name=",
            "Invalid value 1GiB for configuration log.segment.bytes",
            "did you mean \"num.partitions\"?",
        ] {
            assert!(message.contains(word), "{word}: {message}");
        }
    }

    #[test]
    fn tls_and_sasl_settings_apply_only_if_a_listener_uses_them() {
        let (_, message) = load(&[
            ("ssl.endpoint.identification.algorithm", "HTTPS"),
            ("listener.name.controlplane-9090.ssl.client.auth", "required"),
            ("sasl.enabled.mechanisms", ""),
        ])
        .unwrap();
        assert_eq!(
            message,
            "no listener uses SASL, so these settings have no effect: sasl.enabled.mechanisms\n\
             no listener uses TLS, so these settings have no effect: \
             listener.name.controlplane-9090.ssl.client.auth, ssl.endpoint.identification.algorithm"
        );
        let message = load(&[("listener.name.a.max.connections", "x")]).unwrap_err();
        assert!(
            message.contains("configuration listener.name.a.max.connections"),
            "the name in the file: {message}"
        );
    }

    #[test]
    fn a_security_setting_for_an_unknown_listener_is_reported() {
        let (_, message) = load(&[
            ("listeners", "SASL_SSL://:9092"),
            ("ssl.keystore.location", "/k.pem"),
            ("sasl.enabled.mechanisms", "PLAIN"),
            ("listener.name.sasl_ssl.plain.sasl.jaas.config", "x"),
            ("listener.name.sasl_ssl.ssl.enabled.protocols", "TLSv1.3"),
            ("listener.name.sasl.ssl.ssl.client.auth", "required"),
            ("listener.name.outside.sasl.enabled.mechanisms", "PLAIN"),
        ])
        .unwrap();
        let names =
            ": listener.name.outside.sasl.enabled.mechanisms, listener.name.sasl.ssl.ssl.client.auth;";
        assert!(message.contains(names) && message.lines().count() == 1, "{message}");
    }

    #[test]
    fn a_finer_unit_overrides_a_coarser_one_of_any_value() {
        for (settings, retention_ms) in [
            (&[("log.retention.hours", "0"), ("log.retention.minutes", "10")][..], Some(600_000)),
            (&[("log.retention.minutes", "0"), ("log.retention.ms", "600000")], Some(600_000)),
            (&[("log.retention.hours", "0"), ("log.retention.ms", "-7")], None),
            (&[("log.retention.hours", "0"), ("log.retention.minutes", "-1")], None),
        ] {
            assert_eq!(load(settings).unwrap().0.topic_defaults.retention_ms, retention_ms, "{settings:?}");
        }
        for (name, value) in [
            ("log.retention.hours", "0"),
            ("log.retention.minutes", "0"),
            ("log.roll.ms", "0"),
            ("log.roll.jitter.ms", "-1"),
        ] {
            let message = load(&[(name, value)]).unwrap_err();
            assert!(message.contains(name), "{message}");
        }
    }

    #[test]
    fn the_inter_broker_listener_must_exist() {
        let listeners = ("listeners", "INSIDE://:9092,CONTROLLER://:9093");
        let map = ("listener.security.protocol.map", "INSIDE:PLAINTEXT,CONTROLLER:PLAINTEXT");
        let controller = ("controller.listener.names", "CONTROLLER");
        let by = |name| [listeners, map, controller, ("inter.broker.listener.name", name)];
        let (config, _) = load(&by("inside")).unwrap();
        assert_eq!(config.replication.inter_broker_listener.as_deref(), Some("INSIDE"));
        for name in ["CLIENT", "CONTROLLER"] {
            let message = load(&by(name)).unwrap_err();
            assert!(
                message.contains("inter.broker.listener.name") && message.contains("only INSIDE"),
                "{message}"
            );
        }
        let listen = vec!["127.0.0.1:0".to_owned()];
        assert!(
            load_with(&by("INSIDE"), Layers { listen, ..Layers::default() }).is_ok(),
            "its place is taken"
        );
    }

    #[test]
    fn windows_paths_are_rejected() {
        for (key, dir) in [
            ("log.dirs", "/a,D:/kafka/data"),
            ("log.dir", "c:\\kafka"),
            ("metadata.log.dir", "C:kafka\newlogs"),
            ("log.dirs", "kafka\newlogs"),
        ] {
            let message = load(&[(key, dir)]).unwrap_err();
            assert!(message.contains("Windows") || message.contains("backslash"), "{key}={dir:?}: {message}");
        }
    }
}
