//! Compares a file with the node as it runs, to find a wrong file or a forgotten override. Only a broker can be asked
//! for its settings and directories.

use std::collections::BTreeMap;
use std::path::Path;

use klamm_client::admin::{ConfigEntry, ConfigResource, LogDir};
use klamm_client::{ClientError, Cluster};
use klamm_config::{
    BrokerConfig, ConfigKey, ConfigSource, Fallback, ListenAddress, Listener, METRICS_LISTENER,
    SecurityProtocol, broker_key,
};
use klamm_types::{BrokerId, Collect as _, Order as _, plural};

use super::{NodeReview, Successor};
use crate::check::report::Finding;
use crate::cluster::snapshot::Snapshot;

const STEP: &str = "running";
const REMEDY: &str = "correct the file, or give the node's overrides as --set KEY=VALUE; if the change is intended, \
    first restart the node with it";
const LISTENERS: &str = "listeners";
const PROTOCOL_MAP: &str = "listener.security.protocol.map";
/// Other steps compare these by their meaning.
const COMPARED_ELSEWHERE: &[&str] = &["broker.id", "log.dir", "log.dirs", "node.id"];
/// The prefixes of the keys that decide who gets in, and with which rights.
const SECURITY: &[&str] = &[
    "allow.everyone.if.no.acl.found",
    "authorizer.class.name",
    "connections.max.reauth.ms",
    "controller.listener.names",
    "delegation.token.secret.key",
    "inter.broker.listener.name",
    "principal.builder.class",
    "sasl.",
    "security.inter.broker.protocol",
    "ssl.",
    "super.users",
];
/// The exceptions: the node's own key, which is loaded and tried, and Kerberos, which is unused without its mechanism.
const NOT_SECURITY: &[&str] = &["sasl.kerberos.", "ssl.key"];
/// With another value, the node would delete records or offsets, or vote without its metadata log.
const DATA: &[&str] = &[
    "log.cleanup.policy",
    "log.retention.bytes",
    "log.retention.hours",
    "log.retention.minutes",
    "log.retention.ms",
    "metadata.log.dir",
    "offsets.retention.minutes",
];
/// The defaults by which klamm deletes nothing.
const KEEPING: [(&str, Option<&str>); 2] =
    [("log.retention.ms", Some("-1")), ("offsets.retention.minutes", Some("2147483647"))];

pub(super) type Settings = BTreeMap<String, ConfigEntry>;

/// The cluster's defaults and, over them, the settings of the node if it is a running broker.
pub(super) async fn settings(cluster: &Cluster, broker: Option<BrokerId>) -> Result<Settings, ClientError> {
    let resources: Vec<_> =
        [ConfigResource::all_brokers()].into_iter().chain(broker.map(ConfigResource::broker)).collect();
    let mut described = cluster.describe_configs(broker, &resources).await?;
    described.order_by_key(|configs| configs.name.len());
    let mut settings = BTreeMap::new();
    for configs in described {
        configs.check("the brokers' configuration")?;
        settings.extend(configs.entries.into_iter().map(|entry| (entry.name.to_string(), entry)));
    }
    Ok(settings)
}

/// The directories of `running` that the file lacks.
pub(super) fn log_dirs(config: &BrokerConfig, running: &[LogDir]) -> Vec<Finding> {
    let resolved = |path: &Path| path.canonicalize().unwrap_or_else(|_| path.to_owned());
    let is_listed = |path: &Path| {
        let mut listed = config.log_dirs.iter();
        listed.any(|dir| resolved(dir) == resolved(path) || (path.is_relative() && dir.ends_with(path)))
    };
    let finding = |LogDir { path, error, replicas, .. }: &LogDir| match error {
        Some(_) => Finding::warning(STEP, format!("log.dirs lacks {path}, which is offline"), None),
        None => {
            let found =
                format!("log.dirs lacks {path}, where the node has {}", plural(replicas.len(), "replica"));
            Finding::failed(STEP, found, Some(REMEDY.to_owned()))
        }
    };
    running.iter().filter(|dir| !is_listed(Path::new(&dir.path))).map(finding).collect()
}

/// The static settings that the file lacks, changes or adds.
pub(super) fn differences(
    review: &NodeReview,
    config: &BrokerConfig,
    settings: &Settings,
    successor: Successor,
) -> Vec<Finding> {
    let mut findings = Vec::new();
    for setting in settings.values().filter(|it| !COMPARED_ELSEWHERE.contains(&it.name.as_str())) {
        let name = setting.name.as_str();
        let running = setting.value.as_deref();
        let is_default = setting.config_source == ConfigSource::DefaultConfig.id();
        let keeps_by_default = is_default && KEEPING.contains(&(name, running));
        if keeps_by_default && review.kept_by_cluster.contains(&name) {
            if successor == Successor::Kafka {
                findings.push(kept_only_by_klamm(name, running.unwrap_or_default()));
            }
            continue;
        }
        let found = if keeps_by_default || setting.config_source == ConfigSource::StaticBrokerConfig.id() {
            change(review, config, name, running)
        } else if is_default {
            addition(review, config, name, running)
        } else {
            None
        };
        let Some(found) = found.filter(|_| !has_same_effect(config, settings, name)) else { continue };
        let is_blocker = DATA.contains(&name) || affects_security(config, name, running.unwrap_or_default());
        findings.push(if is_blocker {
            Finding::failed(STEP, found, Some(REMEDY.to_owned()))
        } else {
            Finding::warning(STEP, found, Some(REMEDY.to_owned()))
        });
    }
    // A broker lists the keys of authorizers and of single listeners only if it has them.
    if settings.values().any(|it| it.config_source == ConfigSource::StaticBrokerConfig.id()) {
        let is_added = |name: &&String| !settings.contains_key(*name) && affects_security(config, name, "");
        let added =
            review.settings.keys().filter(is_added).filter_map(|name| addition(review, config, name, None));
        findings.extend(added.map(|found| Finding::failed(STEP, found, Some(REMEDY.to_owned()))));
    }
    findings
}

fn kept_only_by_klamm(name: &str, value: &str) -> Finding {
    let found = format!(
        "the file does not set {name}, so Apache Kafka would delete after 7 days what this cluster keeps"
    );
    Finding::failed(STEP, found, Some(format!("add {name}={value} to the file")))
}

/// For the keys whose default comes from another key.
fn has_same_effect(config: &BrokerConfig, settings: &Settings, name: &str) -> bool {
    let running = |names: &[&str]| names.iter().find_map(|name| settings.get(*name)?.value.as_deref());
    match name {
        "metadata.log.dir" => running(&[name, "log.dirs", "log.dir"])
            .and_then(|dirs| dirs.split(',').next())
            .is_some_and(|first| Path::new(first.trim()) == config.metadata_log_dir),
        "inter.broker.listener.name" => running(&[name, "security.inter.broker.protocol"])
            .zip(config.text(name))
            .is_some_and(|(running, own)| running.eq_ignore_ascii_case(own.trim())),
        // The URL is compared in its place.
        "remote.log.storage.system.enable" => running(&[klamm_config::TIER_URL]).is_some(),
        _ => false,
    }
}

fn change(review: &NodeReview, config: &BrokerConfig, name: &str, running: Option<&str>) -> Option<String> {
    let has = running.map_or_else(|| name.to_owned(), |value| format!("{name}={value}"));
    (!is_kept(review, config, name, running)).then(|| match review.settings.get(name) {
        Some(own) => format!("the node runs with {has}, and the file has {}", own.trim()),
        None => format!("the node runs with {has}, and the file lacks it"),
    })
}

/// The value is not shown, because it may be a password.
fn addition(review: &NodeReview, config: &BrokerConfig, name: &str, default: Option<&str>) -> Option<String> {
    let key = broker_key(name)?;
    let written = review.settings.get(name)?;
    let default = default.or(if let Fallback::Value(value) = key.default { Some(value) } else { None });
    let effective = config.text(name).unwrap_or_else(|| written.clone());
    let is_default = [written, &effective].iter().any(|it| is_same(key, default.unwrap_or_default(), it));
    (!is_default).then(|| format!("the file sets {name}, and the node runs without that"))
}

fn is_kept(review: &NodeReview, config: &BrokerConfig, name: &str, running: Option<&str>) -> bool {
    let written = review.settings.get(name);
    let Some(key) = broker_key(name) else { return written.is_some() };
    // Passwords are hidden, and Kafka also hides the keys of plugins, such as super.users. The metrics listener is
    // reported as it was bound.
    let Some(running) = running.filter(|_| !key.is_sensitive() && name != METRICS_LISTENER) else {
        return written.is_some() || (key.is_sensitive() && config.text(name).is_some());
    };
    // Without its override, a listener gets the broker's value.
    let effective = config.text(if written.is_some() { name } else { key.name });
    is_same(key, running, &effective.unwrap_or_default())
        || written.is_some_and(|it| is_same(key, running, it))
}

fn is_same(key: &ConfigKey, one: &str, other: &str) -> bool {
    one.trim() == other.trim()
        || key.parse(one).is_ok_and(|one| key.parse(other).is_ok_and(|other| one == other))
}

/// Whether it matters for security that the file does not have the value `running`.
fn affects_security(config: &BrokerConfig, name: &str, running: &str) -> bool {
    match broker_key(name).map_or(name, |key| key.name) {
        LISTENERS => config.listeners.iter().any(|listener| {
            let before = address_in(running, listener);
            let is_no_wider = before.is_some_and(|before| {
                listener.address.is_local() || before.is_wildcard() || before == listener.address
            });
            listener.protocol == SecurityProtocol::Plaintext && !is_no_wider
        }),
        PROTOCOL_MAP => {
            running.split(',').filter_map(|entry| entry.split_once(':')).any(|(name, protocol)| {
                let mut named =
                    config.listeners.iter().filter(|it| it.name.eq_ignore_ascii_case(name.trim()));
                named.any(|it| !it.protocol.name().eq_ignore_ascii_case(protocol.trim()))
            })
        }
        key => {
            let is_among = |prefixes: &[&str]| prefixes.iter().any(|prefix| key.starts_with(prefix));
            is_among(SECURITY) && !is_among(NOT_SECURITY)
        }
    }
}

/// The address that a value of `listeners` gives to the listener of this name.
fn address_in(listeners: &str, listener: &Listener) -> Option<ListenAddress> {
    let mut entries = listeners.split(',').filter_map(|entry| entry.trim().split_once("://"));
    let (_, address) = entries.find(|(name, _)| name.eq_ignore_ascii_case(&listener.name))?;
    ListenAddress::parse(address).ok()
}

pub(super) fn port_of(address: &ListenAddress) -> Option<u16> {
    match address {
        ListenAddress::Tcp { port, .. } => Some(*port).filter(|port| *port != 0),
        ListenAddress::Unix(_) => None,
    }
}

/// The ports of controllers that are not those of the quorum. A value that the node runs with is right in any case,
/// because ports may be forwarded.
pub(super) fn controller_ports(
    config: &BrokerConfig,
    settings: &Settings,
    snapshot: &Snapshot,
    id: i32,
) -> Vec<Finding> {
    let voters = snapshot.quorum.iter().flat_map(|quorum| quorum.voters());
    let ports: BTreeMap<i32, u16> = voters
        .filter_map(|voter| Some((voter.id, voter.address.as_deref()?.rsplit(':').next()?.parse().ok()?)))
        .collect_map();
    let running = |name: &str| settings.get(name)?.value.as_deref();
    let is_unchanged = |name: &str| match (broker_key(name), running(name)) {
        (Some(key), Some(value)) => is_same(key, value, &config.text(name).unwrap_or_default()),
        _ => false,
    };
    let mut found = Vec::new();
    if let Some(quorum) = config.quorum.as_ref().filter(|_| !ports.is_empty()) {
        for (voter, address) in quorum.voters.iter().filter(|_| !is_unchanged("controller.quorum.voters")) {
            if let Some(port) = ports.get(voter).filter(|port| **port != address.port) {
                let own = address.port;
                found.push(format!(
                    "controller.quorum.voters has port {own} for voter {voter}, which is at port {port}"
                ));
            }
        }
        let has_voter = quorum.bootstrap.iter().any(|server| ports.values().any(|port| *port == server.port));
        if quorum.voters.is_empty() && !has_voter && !is_unchanged("controller.quorum.bootstrap.servers") {
            found.push("controller.quorum.bootstrap.servers has the port of no voter".to_owned());
        }
    }
    for listener in config.controller_listeners() {
        let Some(own) = port_of(&listener.address) else { continue };
        let expected = match running(LISTENERS) {
            Some(listeners) => address_in(listeners, listener).as_ref().and_then(port_of),
            // The quorum knows only the advertised port, of any one of the controller listeners.
            None => ports.get(&id).copied().filter(|port| {
                !config
                    .advertised_listeners
                    .iter()
                    .any(|it| it.controller && port_of(&it.address) == Some(*port))
            }),
        };
        if let Some(port) = expected.filter(|port| *port != own) {
            found.push(format!(
                "listener {} has port {own} in the file, but the node is at port {port}",
                listener.name
            ));
        }
    }
    found.into_iter().map(|found| Finding::failed(STEP, found, Some(REMEDY.to_owned()))).collect()
}
