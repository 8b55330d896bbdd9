//! Dynamic settings that cannot be used, as another program may have stored them, affect no others.

use std::collections::BTreeMap;

use klamm_config::{Scope, table};
use klamm_protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};

use super::*;
use crate::configs;

const BROKER: i8 = 4;
const CLIENT_METRICS: i8 = 16;
const GROUP: i8 = 32;

/// Sets or deletes one key of the resource `100`, which as a broker is this node.
fn alter(cluster: &mut Cluster, resource_type: i8, name: &str, value: Option<&str>) -> ErrorCode {
    let config_operation = value.is_none().into();
    let config = AlterableConfig {
        name: name.into(),
        value: value.map(Into::into),
        config_operation,
        ..Default::default()
    };
    let resource = AlterConfigsResource {
        resource_type,
        resource_name: "100".into(),
        configs: vec![config],
        ..Default::default()
    };
    let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = cluster.decide(|context| {
        context.is_trial = true;
        configs::alter_incrementally(context, &request)
    });
    ErrorCode::from_wire(response.responses[0].error_code)
}

/// A node whose file has settings that dynamic ones can conflict with.
fn config() -> BrokerConfig {
    let flags = [
        ("listeners", "SSL://127.0.0.1:0"),
        ("ssl.keystore.location", "/key.pem"),
        ("ssl.truststore.location", "/ca.pem"),
        ("ssl.client.auth", "required"),
        ("max.connections.per.ip", "0"),
        ("max.connections.per.ip.overrides", "127.0.0.1:5"),
    ];
    let flags = flags.map(|(name, value)| (name.to_owned(), value.to_owned())).to_vec();
    BrokerConfig::load(Layers { flags, node: Some(100), ..Layers::default() }).unwrap().0
}

#[test]
fn no_value_of_any_broker_key_disables_another_setting() {
    let config = config();
    let good = BTreeMap::from([("producer.id.expiration.ms".to_owned(), "7".to_owned())]);
    for key in table::keys(Scope::Broker).filter(|key| key.is_dynamic() && !good.contains_key(key.name)) {
        let of_listener = key.is_per_listener().then(|| format!("listener.name.ssl.{}", key.name));
        for name in of_listener.into_iter().chain([key.name.to_owned()]) {
            for value in ["", "x", "-1", "0", "2147483647"] {
                let stored = config.with_dynamic(&good, &BTreeMap::from([(name.clone(), value.to_owned())]));
                assert_eq!(stored.producer_id_expiration_ms, 7, "{name}={value}");
                assert!(stored.ignored_settings().all(|error| error.key() == Some(&name)), "{name}={value}");
            }
        }
    }
}

#[test]
fn a_value_that_conflicts_with_the_file_is_refused() {
    let mut cluster = Cluster::new();
    cluster.config = Arc::new(config());
    for (name, value) in [
        ("max.connections.per.ip.overrides", ""),
        ("listener.name.ssl.ssl.keystore.location", ""),
        ("listener.name.ssl.ssl.keystore.key", "secret"),
        ("listener.name.ssl.ssl.truststore.location", ""),
    ] {
        assert_eq!(alter(&mut cluster, BROKER, name, Some(value)), ErrorCode::InvalidRequest, "{name}");
    }
    let key = BTreeMap::from([("listener.name.ssl.ssl.keystore.key".to_owned(), "secret".to_owned())]);
    let stored = config().with_dynamic(&BTreeMap::new(), &key);
    assert!(stored.ignored_settings().next().unwrap().to_string().contains("value [hidden]"));
}

#[test]
fn a_stored_value_that_would_be_refused_blocks_no_other_change_and_can_be_removed() {
    for (resource_type, (name, value), (other, good, bad)) in [
        (BROKER, ("listeners", "A://:1"), ("message.max.bytes", "5", "x")),
        (BROKER, ("max.connections.per.ip.overrides", "a b:1"), ("max.connections.per.ip", "5", "x")),
        (GROUP, ("consumer.session.timeout.ms", "10"), ("share.delivery.count.limit", "5", "99")),
        (GROUP, ("streams.assignor.name", "own"), ("streams.num.standby.replicas", "1", "99")),
        (CLIENT_METRICS, ("match", "client_id=(?!a).*"), ("interval.ms", "1000", "1")),
    ] {
        let mut cluster = Cluster::new();
        assert_ne!(alter(&mut cluster, resource_type, name, Some(value)), ErrorCode::None, "{name}");
        let record = ConfigRecord {
            resource_type,
            resource_name: "100".into(),
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        cluster.write(vec![record.into()]);
        assert_eq!(alter(&mut cluster, resource_type, other, Some(good)), ErrorCode::None, "{name}");
        assert_ne!(alter(&mut cluster, resource_type, other, Some(bad)), ErrorCode::None, "{name}");
        assert_eq!(alter(&mut cluster, resource_type, name, None), ErrorCode::None, "{name}");
    }
}
