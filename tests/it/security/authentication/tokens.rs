//! Delegation tokens from their making to their end, and logins by them.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use klamm_config::STANDARD_AUTHORIZER;
use klamm_net::outgoing::{Connection, Login};
use klamm_protocol::messages::create_delegation_token_request::{
    CreatableRenewers, CreateDelegationTokenRequest,
};
use klamm_protocol::messages::create_delegation_token_response::CreateDelegationTokenResponse;
use klamm_protocol::messages::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use klamm_protocol::messages::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use klamm_protocol::messages::describe_delegation_token_request::{
    DescribeDelegationTokenOwner, DescribeDelegationTokenRequest,
};
use klamm_protocol::messages::expire_delegation_token_request::ExpireDelegationTokenRequest;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use klamm_security::Secret;
use klamm_security::client::ClientCredentials;
use klamm_security::scram::Hash;
use klamm_types::Clock as _;

use super::sasl_broker::{SaslBroker, plain};
use super::{by, token};
use crate::support::eventually;
use crate::support::in_process::name_of;

const KEY: (&str, &str) = ("delegation.token.secret.key", "open-sesame");
const AT_ONCE: (&str, &str) = ("connection.failed.authentication.delay.ms", "0");
const HOUR: Duration = Duration::from_secs(3_600);

fn with(hash: Hash, id: &str, hmac: &[u8]) -> Login {
    let password = Secret::new(STANDARD.encode(hmac));
    Login::By(ClientCredentials::Scram { hash, user: id.to_owned(), password, by_token: true })
}

fn of(token: &CreateDelegationTokenResponse) -> Login {
    with(Hash::Sha512, &token.token_id, &token.hmac)
}

/// A token of whoever is on the other end, which x may renew.
async fn make(connection: &Connection) -> CreateDelegationTokenResponse {
    let x =
        CreatableRenewers { principal_type: "User".into(), principal_name: "x".into(), ..Default::default() };
    let request = CreateDelegationTokenRequest { renewers: vec![x], ..Default::default() };
    connection.call(&request).await.unwrap()
}

/// The ids of the tokens that somebody sees.
async fn seen(connection: &Connection, owners: Option<&[&str]>) -> Vec<String> {
    let owner = |name: &&str| DescribeDelegationTokenOwner {
        principal_type: "User".into(),
        principal_name: (*name).into(),
        ..Default::default()
    };
    let owners = owners.map(|owners| owners.iter().map(owner).collect());
    let request = DescribeDelegationTokenRequest { owners, ..Default::default() };
    let response = connection.call(&request).await.unwrap();
    assert_eq!(name_of(response.error_code), "NONE");
    response.tokens.iter().map(|token| token.token_id.to_string()).collect()
}

#[tokio::test]
async fn whoever_has_a_token_is_its_owner_and_makes_no_other() {
    let guard = [("authorizer.class.name", STANDARD_AUTHORIZER), ("super.users", "User:anna")];
    let broker = SaslBroker::with_passwords(&[&guard[..], &[KEY, AT_ONCE]].concat()).await;
    let anna = broker.log_in(plain("anna", "annas")).await.unwrap();
    let made = make(&anna).await;
    assert_eq!((made.error_code, &*made.principal_name, made.hmac.len()), (0, "anna", 64));
    for hash in Hash::ALL {
        let by_token = broker.log_in(with(hash, &made.token_id, &made.hmac)).await.unwrap();
        let topic = CreatableTopic {
            name: format!("by-{hash:?}").into(),
            num_partitions: 1,
            replication_factor: 1,
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        assert_eq!(by_token.call(&request).await.unwrap().topics[0].error_code, 0, "as anna may");
        let rejected = make(&by_token).await;
        assert_eq!(name_of(rejected.error_code), "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED");
        let rejected = by_token.call(&DescribeDelegationTokenRequest::default()).await.unwrap();
        assert_eq!(name_of(rejected.error_code), "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED");
    }
    assert!(broker.log_in(with(Hash::Sha256, &made.token_id, b"another")).await.is_err());
    assert!(broker.log_in(with(Hash::Sha256, "another", &made.hmac)).await.is_err());
    let rejected = make(&broker.friend().await).await;
    assert_eq!(name_of(rejected.error_code), "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED", "who has not logged in");
}

#[tokio::test]
async fn a_session_ends_with_its_token_and_an_expired_one_is_removed() {
    let times = [
        ("delegation.token.expiry.time.ms", "5400000"),
        ("delegation.token.expiry.check.interval.ms", "86400000"),
        // The first check comes after this delay, and not only after a whole interval.
        ("log.initial.task.delay.ms", "7200000"),
        ("connections.max.idle.ms", "-1"),
    ];
    let broker = SaslBroker::with_passwords(&[&times[..], &[KEY, AT_ONCE]].concat()).await;
    let anna = broker.log_in(plain("anna", "annas")).await.unwrap();
    let made = make(&anna).await;
    assert_eq!(made.expiry_timestamp_ms, broker.clock.now_ms() + 5_400_000);
    let by_token = broker.log_in(of(&made)).await.unwrap();
    broker.clock.advance(HOUR);
    by_token.call(&MetadataRequest::default()).await.unwrap();
    assert_eq!(seen(&anna, None).await.len(), 1);
    broker.clock.advance(HOUR / 2 + Duration::from_millis(1));
    assert!(by_token.call(&MetadataRequest::default()).await.is_err());
    assert!(broker.log_in(of(&made)).await.is_err());
    let anna = broker.log_in(plain("anna", "annas")).await.unwrap();
    let renewal = RenewDelegationTokenRequest { hmac: made.hmac.clone(), ..Default::default() };
    let rejected = anna.call(&renewal).await.unwrap();
    assert_eq!(name_of(rejected.error_code), "DELEGATION_TOKEN_EXPIRED");
    broker.clock.advance(HOUR / 2);
    eventually("the tokens are gone", async || seen(&anna, None).await.is_empty()).await;
    assert_eq!(name_of(anna.call(&renewal).await.unwrap().error_code), "DELEGATION_TOKEN_NOT_FOUND");
}

#[tokio::test]
async fn tokens_are_shown_to_their_owners_and_renewers_alone() {
    let guard = [("authorizer.class.name", STANDARD_AUTHORIZER), ("super.users", "User:ANONYMOUS")];
    let broker = SaslBroker::with_passwords(&[&guard[..], &[KEY]].concat()).await;
    broker.add("bert", Hash::Sha256, "berts", 4_096).await;
    let [anna, x] = [plain("anna", "annas"), plain("x", "y")].map(|login| broker.log_in(login));
    let anna = anna.await.unwrap();
    let x = x.await.unwrap();
    let bert = broker.log_in(super::scram(Hash::Sha256, "bert", "berts")).await.unwrap();
    let id = make(&anna).await.token_id.to_string();
    for (connection, owners, expected) in [
        (&anna, None, true),
        (&x, None, true),
        (&bert, None, false),
        (&anna, Some(&["anna"][..]), true),
        (&anna, Some(&["bert", "x"]), true),
        (&anna, Some(&["bert"]), false),
        (&anna, Some(&[]), false),
    ] {
        let expected = if expected { vec![id.clone()] } else { Vec::new() };
        assert_eq!(seen(connection, owners).await, expected, "{owners:?}");
    }
}

#[tokio::test]
async fn every_version_of_the_four_requests_is_served() {
    let broker = SaslBroker::with_passwords(&[KEY]).await;
    let mut client = broker.raw().await;
    client.call(1, &by("PLAIN")).await;
    assert_eq!(client.call(2, &token(b"\0anna\0annas")).await.error_code, 0);
    for version in 1..=3 {
        let made = client.call(version, &CreateDelegationTokenRequest::default()).await;
        assert_eq!((made.error_code, &*made.principal_type, &*made.principal_name), (0, "User", "anna"));
        let all = DescribeDelegationTokenRequest { owners: None, ..Default::default() };
        let described = client.call(version, &all).await;
        assert_eq!((described.error_code, described.tokens.len()), (0, 1));
        assert_eq!((&described.tokens[0].token_id, &described.tokens[0].hmac), (&made.token_id, &made.hmac));
        let version = version.min(2);
        let hmac = || made.hmac.clone();
        let renewal = RenewDelegationTokenRequest { hmac: hmac(), ..Default::default() };
        assert_eq!(client.call(version, &renewal).await.error_code, 0);
        let end =
            ExpireDelegationTokenRequest { hmac: hmac(), expiry_time_period_ms: -1, ..Default::default() };
        assert_eq!(client.call(version, &end).await.error_code, 0);
    }
}

#[tokio::test]
async fn without_a_key_there_are_no_tokens_and_with_one_nobody_is_shown_it() {
    let sasl_broker = SaslBroker::with_passwords(&[AT_ONCE]).await;
    let anna = sasl_broker.log_in(plain("anna", "annas")).await.unwrap();
    assert_eq!(name_of(make(&anna).await.error_code), "DELEGATION_TOKEN_AUTH_DISABLED");
    let described = anna.call(&DescribeDelegationTokenRequest::default()).await.unwrap();
    assert_eq!(name_of(described.error_code), "DELEGATION_TOKEN_AUTH_DISABLED");
    assert!(sasl_broker.log_in(with(Hash::Sha256, "id", b"hmac")).await.is_err());

    let sasl_broker = SaslBroker::with_passwords(&[KEY]).await;
    let broker =
        DescribeConfigsResource { resource_type: 4, resource_name: "1".into(), ..Default::default() };
    let request = DescribeConfigsRequest { resources: vec![broker], ..Default::default() };
    let response = sasl_broker.friend().await.call(&request).await.unwrap();
    let shown = response.results[0].configs.iter().find(|config| &*config.name == KEY.0).unwrap();
    assert!(shown.is_sensitive && shown.value.is_none());
    assert!(!format!("{response:?}").contains(KEY.1));
}

#[tokio::test]
async fn a_token_lives_no_longer_than_the_broker_allows() {
    let broker = SaslBroker::with_passwords(&[KEY, ("delegation.token.max.lifetime.ms", "60000")]).await;
    let made = make(&broker.log_in(plain("anna", "annas")).await.unwrap()).await;
    assert_eq!(made.max_timestamp_ms - made.issue_timestamp_ms, 60_000);
}
