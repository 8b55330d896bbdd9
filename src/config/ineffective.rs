//! Warnings about settings that are valid, but have no effect in klamm, or none with the rest of the configuration.

use std::collections::{BTreeMap, BTreeSet};

use klamm_types::{Collect as _, suggest};

use super::authorizer::{ALLOW_EVERYONE, CLASS, SUPER_USERS};
use super::broker::BrokerConfig;
use super::classes::STANDARD_AUTHORIZER;
use super::defaults::MIN_INSYNC_REPLICAS;
use super::error::Warning;
use super::groups::{CONSUMER_ASSIGNORS, assignor_name};
use super::key::{Effect, Scope};
use super::layers::ConfigSource;
use super::layers::{broker_key, listener_key, of_listener};
use super::listeners::{Listener, SecurityProtocol};
use super::table;

/// The settings of the file and of `--set`, without those that `--tls` and `--user` imply.
type Given = BTreeMap<String, String>;

/// The limits of client connections. Kafka applies them to controller listeners too.
const CONNECTION_LIMITS: [&str; 4] = [
    "max.connection.creation.rate",
    "max.connections",
    "max.connections.per.ip",
    "max.connections.per.ip.overrides",
];

/// The warning for a setting that never has an effect, unless it has the default value.
pub fn without_effect(scope: Scope, name: &str, value: &str) -> Option<Warning> {
    let key = if scope == Scope::Broker { broker_key(name) } else { table::find(scope, name) }?;
    let why = match key.effect {
        Effect::NoEffect(why) => why.to_owned(),
        Effect::NoEffectUntil(part) => format!("klamm does not support {part} yet"),
        _ if name == CONSUMER_ASSIGNORS => {
            let mut names = value.split(',').map(str::trim);
            let unknown = names.find(|name| !name.is_empty() && assignor_name(name).is_none())?;
            format!("klamm runs no Java classes, so it assigns with uniform or range instead of {unknown}")
        }
        _ => return None,
    };
    let shown = if key.is_sensitive() { "[hidden]" } else { value };
    (!key.is_default(value)).then(|| Warning::NoEffect {
        name: name.to_owned(),
        value: shown.to_owned(),
        why,
    })
}

/// The warning for a `min.insync.replicas` above the cluster's. A controller stores that when it enables eligible leader
/// replicas, so it overrides the files although no user has set it.
pub fn overridden_min_isr(config: &BrokerConfig) -> Option<Warning> {
    const KEY: &str = MIN_INSYNC_REPLICAS;
    if config.layers().repeats_kafkas_default(KEY, ConfigSource::DynamicDefaultBrokerConfig) {
        return None;
    }
    let value_in = |layer: &Given| layer.get(KEY)?.trim().parse::<i32>().ok();
    let own = value_in(&config.layers().fixed)?;
    let of_cluster = value_in(&config.layers().cluster)?;
    (own > of_cluster).then(|| Warning::NoEffect {
        name: KEY.to_owned(),
        value: own.to_string(),
        why: format!(
            "the cluster's value is {of_cluster}; change it with {}",
            suggest!("configs set broker {}={}", KEY, own)
        ),
    })
}

/// Completes `warnings`, which so far list every TLS and SASL key as unused.
pub(super) fn report(config: &BrokerConfig, given: &Given, has_users: bool, warnings: &mut Vec<Warning>) {
    warnings.retain_mut(|warning| {
        let Warning::NoListenerUses { part, names } = warning else { return true };
        names.retain(|name| given.contains_key(name));
        let is_unused = if *part == table::TLS { config.tls.is_empty() } else { config.sasl.is_empty() };
        is_unused && !names.is_empty()
    });
    let astray: Vec<String> = config
        .overrides_without_listener()
        .filter(|name| given.contains_key(name) && !is_reported(warnings, name))
        .collect();
    warnings.extend((!astray.is_empty()).then_some(Warning::NoSuchListener(astray)));
    let of_mechanisms = without_mechanism(config, given, warnings);
    warnings.extend(of_mechanisms);
    warnings.extend(client_auth_with_sasl(config, given));
    warnings.extend(limits_of_controller(config, given));
    if config.authorizer.is_none() {
        warnings.extend(has_users.then_some(Warning::AuthorizerIsOff));
        warnings.extend(without_authorizer(given));
    }
}

fn is_reported(warnings: &[Warning], key: &String) -> bool {
    warnings.iter().any(|warning| match warning {
        Warning::NoListenerUses { names, .. } | Warning::NoSuchListener(names) => names.contains(key),
        Warning::NoEffect { name, .. } => name == key,
        _ => false,
    })
}

/// The per-listener SASL keys whose prefix names nothing that this node uses.
fn without_mechanism(config: &BrokerConfig, given: &Given, reported: &[Warning]) -> Vec<Warning> {
    let served = config.sasl.iter().flat_map(|(name, sasl)| sasl.mechanisms.iter().map(move |it| (name, it)));
    let prefixes: BTreeSet<String> = served
        .chain(&config.sasl_client)
        .flat_map(|(listener, mechanism)| {
            let own = format!("{}.", mechanism.name.to_ascii_lowercase());
            [of_listener(listener, ""), of_listener(listener, &own)]
        })
        .collect_set();
    let warning = |(name, value): (&String, &String)| {
        let key = listener_key(name)?;
        let is_of_sasl = key.name.starts_with("sasl.") || key.name == "connections.max.reauth.ms";
        let is_unused = is_of_sasl && !prefixes.contains(name.strip_suffix(key.name)?);
        (is_unused && !is_reported(reported, name)).then(|| Warning::NoEffect {
            name: name.clone(),
            value: if key.is_sensitive() { "[hidden]".to_owned() } else { value.clone() },
            why: "it names no SASL listener, or no mechanism of its sasl.enabled.mechanisms in lower case"
                .to_owned(),
        })
    };
    given.iter().filter_map(warning).collect()
}

fn client_auth_with_sasl(config: &BrokerConfig, given: &Given) -> Vec<Warning> {
    const KEY: &str = "ssl.client.auth";
    let Some(value) = given.get(KEY).filter(|value| !value.trim().eq_ignore_ascii_case("none")) else {
        return Vec::new();
    };
    let with_sasl = config.listeners.iter().filter(|it| it.protocol == SecurityProtocol::SaslSsl);
    with_sasl
        .map(|listener| (listener.name.clone(), of_listener(&listener.name, KEY)))
        .filter(|(_, key)| !config.layers().fixed.contains_key(key))
        .map(|(listener, key)| Warning::ClientAuthWithSasl { listener, key, value: value.clone() })
        .collect()
}

fn limits_of_controller(config: &BrokerConfig, given: &Given) -> Vec<Warning> {
    let is_broker = config.quorum.as_ref().is_none_or(|quorum| quorum.is_broker);
    let is_unused = |name: &str| {
        let is_of_controller = |it: &Listener| name.starts_with(&of_listener(&it.name, ""));
        broker_key(name).is_some_and(|key| CONNECTION_LIMITS.contains(&key.name))
            && (!is_broker || config.controller_listeners().any(is_of_controller))
    };
    let warning = |(name, value): (&String, &String)| Warning::NoEffect {
        name: name.clone(),
        value: value.clone(),
        why: "a controller listener accepts every connection, so that no limit can break the quorum"
            .to_owned(),
    };
    given.iter().filter(|(name, _)| is_unused(name)).map(warning).collect()
}

/// The settings that suggest that ACLs are enforced.
fn without_authorizer(given: &Given) -> Vec<Warning> {
    let restricts = |(name, value): &(&String, &String)| match name.as_str() {
        SUPER_USERS => !value.trim().is_empty(),
        ALLOW_EVERYONE => value.trim().eq_ignore_ascii_case("false"),
        _ => false,
    };
    let warning = |(name, value): (&String, &String)| Warning::NoEffect {
        name: name.clone(),
        value: value.clone(),
        why: format!(
            "without an authorizer, every client may do everything; set {CLASS}={STANDARD_AUTHORIZER}"
        ),
    };
    given.iter().filter(restricts).map(warning).collect()
}
