//! Quotas of users, clients and addresses.

use klamm_protocol::messages::alter_client_quotas_request::{
    AlterClientQuotasRequest, EntityData, EntryData, OpData,
};

use super::*;
use crate::client_quotas::alter;

type Parts<'a> = &'a [(&'a str, Option<&'a str>)];

const ANNA: Parts<'static> = &[("user", Some("anna"))];
const ADDRESS: Parts<'static> = &[("ip", Some("10.0.0.1"))];

fn entry(parts: Parts<'_>, ops: &[(&str, Option<f64>)]) -> EntryData {
    let part = |&(kind, name): &(&str, Option<&str>)| EntityData {
        entity_type: kind.into(),
        entity_name: name.map(Into::into),
        ..Default::default()
    };
    let op = |&(key, value): &(&str, Option<f64>)| OpData {
        key: key.into(),
        value: value.unwrap_or_default(),
        remove: value.is_none(),
        ..Default::default()
    };
    EntryData {
        entity: parts.iter().map(part).collect(),
        ops: ops.iter().map(op).collect(),
        ..Default::default()
    }
}

fn send(cluster: &mut Cluster, entries: Vec<EntryData>, validate_only: bool) -> Vec<ErrorCode> {
    let request = AlterClientQuotasRequest { entries, validate_only, ..Default::default() };
    let response = cluster.decide(|context| alter(context, &request));
    assert_eq!(response.entries.len(), request.entries.len());
    response.entries.iter().map(|entry| ErrorCode::from_wire(entry.error_code)).collect()
}

fn set(cluster: &mut Cluster, parts: Parts<'_>, ops: &[(&str, Option<f64>)]) -> ErrorCode {
    send(cluster, vec![entry(parts, ops)], false)[0]
}

fn quotas(cluster: &Cluster, parts: Parts<'_>) -> Vec<(String, f64)> {
    let entity: Vec<_> =
        parts.iter().map(|(kind, name)| ((*kind).to_owned(), name.map(Into::into))).collect();
    let quotas = cluster.image.client_quotas().get(&entity).cloned().unwrap_or_default();
    quotas.into_iter().collect()
}

#[test]
fn quotas_are_set_changed_and_removed() {
    let mut cluster = Cluster::new();
    let both = [("producer_byte_rate", Some(1024.0)), ("request_percentage", Some(12.5))];
    assert_eq!(set(&mut cluster, ANNA, &both), ErrorCode::None);
    assert_eq!(
        quotas(&cluster, ANNA),
        [("producer_byte_rate".to_owned(), 1024.0), ("request_percentage".to_owned(), 12.5)]
    );
    let end = cluster.image.end_offset();
    assert_eq!(set(&mut cluster, ANNA, &both), ErrorCode::None);
    assert_eq!(set(&mut cluster, ANNA, &[("consumer_byte_rate", None)]), ErrorCode::None);
    assert_eq!(cluster.image.end_offset(), end, "what changes nothing is not written");
    assert_eq!(set(&mut cluster, ANNA, &[("producer_byte_rate", None)]), ErrorCode::None);
    assert_eq!(quotas(&cluster, ANNA), [("request_percentage".to_owned(), 12.5)]);
    assert_eq!(set(&mut cluster, ANNA, &[("request_percentage", None)]), ErrorCode::None);
    assert!(cluster.image.client_quotas().is_empty());
}

#[test]
fn every_kind_of_entity_has_its_own_quotas() {
    let mut cluster = Cluster::new();
    let of_clients: [Parts<'_>; 8] = [
        &[("client-id", Some("app"))],
        &[("client-id", None)],
        &[("user", None)],
        ANNA,
        &[("client-id", Some("app")), ("user", Some("anna"))],
        &[("client-id", None), ("user", Some("anna"))],
        &[("client-id", Some("app")), ("user", None)],
        &[("client-id", None), ("user", None)],
    ];
    for parts in of_clients {
        assert_eq!(set(&mut cluster, parts, &[("controller_mutation_rate", Some(0.5))]), ErrorCode::None);
        let address_rate = [("connection_creation_rate", Some(5.0))];
        assert_eq!(set(&mut cluster, parts, &address_rate), ErrorCode::InvalidRequest);
    }
    for parts in [ADDRESS, &[("ip", None)], &[("ip", Some("::1"))]] {
        assert_eq!(set(&mut cluster, parts, &[("connection_creation_rate", Some(5.0))]), ErrorCode::None);
        assert_eq!(set(&mut cluster, parts, &[("producer_byte_rate", Some(5.0))]), ErrorCode::InvalidRequest);
    }
    assert_eq!(cluster.image.client_quotas().len(), 11);
}

#[test]
fn invalid_entities_and_values_are_rejected() {
    let mut cluster = Cluster::new();
    let long = "x".repeat(40_000);
    let entities: [Parts<'_>; 8] = [
        &[],
        &[("user", Some(""))],
        &[("group", Some("g"))],
        &[("ip", Some("nowhere"))],
        &[("ip", Some("10.0.0.1")), ("user", Some("anna"))],
        &[("user", Some("anna")), ("user", Some("bert"))],
        &[("client-id", None), ("ip", None)],
        &[("user", Some(&long))],
    ];
    for parts in entities {
        let response = set(&mut cluster, parts, &[("producer_byte_rate", Some(1.0))]);
        assert_eq!(response, ErrorCode::InvalidRequest, "{parts:?}");
    }
    let wrong = [
        ("producer_byte_rate", 0.0),
        ("producer_byte_rate", -1.0),
        ("producer_byte_rate", 1.5),
        ("producer_byte_rate", 1e19),
        ("request_percentage", f64::NAN),
        ("request_percentage", f64::INFINITY),
        ("consumer_rate", 1.0),
    ];
    for (key, value) in wrong {
        // The valid change is rejected together with the invalid one.
        let ops = [("consumer_byte_rate", Some(1.0)), (key, Some(value))];
        assert_eq!(set(&mut cluster, ANNA, &ops), ErrorCode::InvalidRequest, "{key}={value}");
    }
    let twice = [("producer_byte_rate", Some(1.0)), ("producer_byte_rate", Some(2.0))];
    assert_eq!(set(&mut cluster, ANNA, &twice), ErrorCode::InvalidRequest);
    assert!(cluster.image.client_quotas().is_empty());
}

#[test]
fn entities_are_independent_and_duplicates_are_rejected() {
    let mut cluster = Cluster::new();
    let rate = [("producer_byte_rate", Some(7.0))];
    let request = || {
        let pair = entry(&[("user", Some("anna")), ("client-id", None)], &rate);
        let same_pair = entry(&[("client-id", None), ("user", Some("anna"))], &rate);
        vec![entry(ANNA, &rate), pair, same_pair, entry(ADDRESS, &rate)]
    };
    let invalid = ErrorCode::InvalidRequest;
    assert_eq!(send(&mut cluster, request(), true), [ErrorCode::None, invalid, invalid, invalid]);
    assert!(cluster.image.client_quotas().is_empty(), "it was only asked");
    assert_eq!(send(&mut cluster, request(), false), [ErrorCode::None, invalid, invalid, invalid]);
    assert_eq!(cluster.image.client_quotas().len(), 1);
}

#[test]
fn the_size_of_the_resulting_records_is_limited() {
    let mut cluster = Cluster::new();
    let name = "x".repeat(30_000);
    let ops: Vec<_> = (0..200).map(|key| (format!("key-{key}"), None)).collect();
    let ops: Vec<_> = ops.iter().map(|(key, value)| (key.as_str(), *value)).collect();
    let response = set(&mut cluster, &[("user", Some(&name))], &ops);
    assert_eq!(response, ErrorCode::PolicyViolation);
}
