//! A setting that klamm accepts has its effect, also after a change at run time, or klamm says that it has none.

mod groups;
mod logs;
mod requests;

use std::collections::BTreeMap;

use klamm_config::table::{self, KEYS};
use klamm_config::{BrokerConfig, ConfigKey, Effect, Kind, Layers, Scope, Valid, Value, without_effect};

use crate::support::Server;

/// A node that is broker and controller, with every part that has settings.
const COMBINED: [(&str, &str); 15] = [
    ("process.roles", "broker,controller"),
    ("node.id", "1"),
    ("controller.quorum.voters", "1@127.0.0.1:9093,2@127.0.0.1:9193"),
    ("controller.listener.names", "CONTROLLER"),
    ("inter.broker.listener.name", "PLAINTEXT"),
    (
        "listeners",
        "PLAINTEXT://127.0.0.1:9092,CONTROLLER://127.0.0.1:9093,SASL_PLAINTEXT://127.0.0.1:9094,SSL://127.0.0.1:9095",
    ),
    (
        "listener.security.protocol.map",
        "PLAINTEXT:PLAINTEXT,CONTROLLER:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,SSL:SSL",
    ),
    ("log.dirs", "data"),
    ("ssl.keystore.location", "node.p12"),
    ("ssl.truststore.location", "trusted.p12"),
    ("sasl.enabled.mechanisms", "OAUTHBEARER"),
    ("sasl.oauthbearer.jwks.endpoint.url", "http://127.0.0.1:1/keys"),
    ("sasl.oauthbearer.expected.audience", "kafka"),
    ("sasl.oauthbearer.expected.issuer", "id"),
    ("authorizer.class.name", klamm_config::STANDARD_AUTHORIZER),
];

/// These are valid, or count, only together with other keys. Each has a test of its own.
const WITH_OTHERS: [&str; 7] = [
    "broker.id",
    "compression.gzip.level",
    "compression.zstd.level",
    "node.id",
    "process.roles",
    "remote.log.storage.system.enable",
    "security.inter.broker.protocol",
];

fn load(more: &[(&str, &str)]) -> Option<BrokerConfig> {
    let file =
        COMBINED.iter().chain(more).map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    BrokerConfig::load(Layers { file, ..Layers::default() }).ok().map(|(config, _)| config)
}

/// The typed fields, which follow the text of the settings.
fn typed(config: &BrokerConfig) -> String {
    format!("{config:?}").split_once(", node_id: ").unwrap().1.to_owned()
}

/// Valid values other than the default. Keys with free text have tests of their own.
fn other_values(key: &ConfigKey) -> Vec<String> {
    let values = match (key.kind, key.valid, key.default_value()) {
        (Kind::Boolean, ..) => vec!["true".to_owned(), "false".to_owned()],
        (_, Valid::OneOf(words) | Valid::OneOfIgnoringCase(words), _) => {
            words.iter().map(|it| (*it).to_owned()).collect()
        }
        (Kind::Double, ..) => vec!["0.25".to_owned()],
        (Kind::Int | Kind::Short | Kind::Long, _, Some(Value::Integer(default))) => {
            [default.saturating_add(1), default - 1, 2].map(|it| it.to_string()).into()
        }
        (Kind::Int | Kind::Short | Kind::Long, ..) => vec!["2".to_owned(), "7654321".to_owned()],
        _ => Vec::new(),
    };
    values.into_iter().filter(|value| key.parse(value).is_ok() && !key.is_default(value)).collect()
}

fn applies(key: &ConfigKey) -> bool {
    matches!(key.effect, Effect::Applies | Effect::MultiNodeOnly | Effect::AppliesToListeners(_))
}

#[test]
fn every_number_and_choice_of_a_broker_reaches_its_configuration_at_the_start_and_at_run_time() {
    let base = load(&[]).unwrap();
    let is_changed = |config: BrokerConfig| typed(&config) != typed(&base);
    let mut unread = Vec::new();
    for key in table::keys(Scope::Broker).filter(|key| applies(key) && !WITH_OTHERS.contains(&key.name)) {
        let values = other_values(key);
        let at_start = |value: &String| load(&[(key.name, value)]).is_some_and(is_changed);
        let at_run_time = |value: &String| {
            is_changed(base.with_dynamic(&BTreeMap::new(), &[(key.name.to_owned(), value.clone())].into()))
        };
        if !values.is_empty()
            && !values.iter().any(|it| at_start(it) && (!key.is_dynamic() || at_run_time(it)))
        {
            unread.push(key.name);
        }
    }
    assert_eq!(unread, [""; 0]);
}

#[test]
fn the_inter_broker_protocol_names_the_listener() {
    let others = COMBINED.into_iter().filter(|(key, _)| *key != "inter.broker.listener.name");
    let file = others
        .chain([("security.inter.broker.protocol", "SSL")])
        .map(|(key, value)| (key.to_owned(), value.to_owned()));
    let (config, _) = BrokerConfig::load(Layers { file: file.collect(), ..Layers::default() }).unwrap();
    assert_eq!(typed(&config), typed(&load(&[("inter.broker.listener.name", "SSL")]).unwrap()));
}

#[test]
fn every_key_without_an_effect_gets_a_warning() {
    let mut count = 0;
    for key in KEYS.iter().filter(|key| matches!(key.effect, Effect::NoEffect(_) | Effect::NoEffectUntil(_)))
    {
        let value = other_values(key).pop().unwrap_or_else(|| "com.example.Other".to_owned());
        let warning = without_effect(key.scope, key.name, &value).map(|it| it.to_string());
        assert!(warning.is_some_and(|it| it.contains(key.name)), "{}", key.name);
        count += 1;
    }
    assert!(count > 50, "{count}");
}

#[test]
fn a_broker_warns_at_its_start_and_when_such_a_key_is_set() {
    let broker = Server::start(&["--set", "group.consumer.assignors=com.example.Mine,range"]);
    broker.wait_for_log("instead of com.example.Mine");
    broker.run(&["configs", "set", "broker", "num.io.threads=12"]).succeeded();
    broker.wait_for_log("num.io.threads");
}

#[test]
fn a_dedicated_controller_stays_one_with_users() {
    let layers = Layers {
        flags: vec![("process.roles".to_owned(), "controller".to_owned())],
        node: Some(1),
        quorum: Some("1@127.0.0.1:9093,2@127.0.0.1:9193".to_owned()),
        users: vec!["anna".to_owned()],
        dirs: vec!["data".into()],
        ..Layers::default()
    };
    assert!(!BrokerConfig::load(layers).unwrap().0.quorum.unwrap().is_broker);
}
