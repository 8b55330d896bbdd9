//! Logins over real sockets: who is let in, what is refused and how, and what may be said before.

pub mod bearers;
mod commands;
mod nodes;
mod own_users;
mod refusals;
pub mod sasl_broker;
mod secrets;
mod sessions;
mod token_sources;
mod tokens;
mod users;
mod warnings;

use std::io::ErrorKind;
use std::time::Duration;

use bytes::{BufMut as _, BytesMut};
use klamm_net::outgoing::ConnectionError;
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::sasl_authenticate_request::SaslAuthenticateRequest;
use klamm_protocol::messages::sasl_handshake_request::SaslHandshakeRequest;
use klamm_security::scram::Hash;
use sasl_broker::{SaslBroker, plain, scram, try_start};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use crate::support::in_process::{Client, name_of};

fn hello() -> ApiVersionsRequest {
    ApiVersionsRequest {
        client_software_name: "test".into(),
        client_software_version: "1".into(),
        ..ApiVersionsRequest::default()
    }
}

fn by(mechanism: &str) -> SaslHandshakeRequest {
    SaslHandshakeRequest { mechanism: mechanism.into() }
}

fn token(bytes: &'static [u8]) -> SaslAuthenticateRequest {
    SaslAuthenticateRequest { auth_bytes: bytes.into(), ..Default::default() }
}

#[tokio::test]
async fn whoever_proves_a_password_is_let_in_by_each_mechanism() {
    let broker = SaslBroker::with_passwords(&[]).await;
    assert_eq!(broker.add("bert", Hash::Sha256, "berts", 4_096).await, "NONE");
    assert_eq!(broker.add("bert", Hash::Sha512, "berts", 8_192).await, "NONE");
    broker.log_in(plain("anna", "annas")).await.unwrap();
    broker.log_in(scram(Hash::Sha256, "bert", "berts")).await.unwrap();
    broker.log_in(scram(Hash::Sha512, "bert", "berts")).await.unwrap();
}

#[tokio::test]
async fn a_wrong_password_and_a_user_who_is_not_there_sound_alike_and_are_final() {
    let broker = SaslBroker::with_passwords(&[("connection.failed.authentication.delay.ms", "0")]).await;
    assert_eq!(broker.add("bert", Hash::Sha256, "berts", 4_096).await, "NONE");
    let mut message = Vec::new();
    for login in [
        plain("anna", "anna"),
        plain("anne", "annas"),
        scram(Hash::Sha256, "bert", "bert"),
        scram(Hash::Sha256, "gert", "berts"),
        // There is a password for the other mechanism alone.
        scram(Hash::Sha512, "bert", "berts"),
    ] {
        let Err(error @ ConnectionError::Login { .. }) = broker.log_in(login).await else { panic!("let in") };
        assert!(!error.is_retriable());
        let ConnectionError::Login { why, .. } = error else { unreachable!() };
        assert!(why.contains("SASL_AUTHENTICATION_FAILED"), "{why}");
        message.push(why);
    }
    assert_eq!((&message[0], &message[2]), (&message[1], &message[3]));
}

#[tokio::test]
async fn an_unknown_mechanism_gets_the_list_of_enabled_ones() {
    let broker = SaslBroker::with_passwords(&[("connection.failed.authentication.delay.ms", "0")]).await;
    let mut client = broker.raw().await;
    let response = client.call(1, &by("GSSAPI")).await;
    assert_eq!(name_of(response.error_code), "UNSUPPORTED_SASL_MECHANISM");
    assert_eq!(response.mechanisms, ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512"]);
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn the_failed_authentication_delay_holds_the_rejection_back() {
    let broker = SaslBroker::with_passwords(&[("connection.failed.authentication.delay.ms", "700")]).await;
    let mut client = broker.raw().await;
    client.call(1, &by("PLAIN")).await;
    client.send(2, &token(b"\0anna\0wrong")).await;
    // Whatever else it sends changes nothing.
    client.stream.write_all(&[0, 0, 0, 8, 0, 3, 0, 0, 0, 0, 0, 0]).await.unwrap();
    // Whoever is served now comes after it.
    broker.friend().await.call(&MetadataRequest::default()).await.unwrap();
    broker.clock.advance(Duration::from_millis(699));
    broker.friend().await.call(&MetadataRequest::default()).await.unwrap();
    let early = client.stream.try_read(&mut [0]).unwrap_err();
    assert_eq!(early.kind(), ErrorKind::WouldBlock, "nothing is said before the delay is over");
    broker.clock.advance(Duration::from_millis(1));
    let rejected = client.receive::<SaslAuthenticateRequest>().await;
    assert_eq!(name_of(rejected.error_code), "SASL_AUTHENTICATION_FAILED");
    assert!(!rejected.error_message.unwrap().contains("anna"));
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn before_authentication_only_api_versions_and_sasl_are_served() {
    let broker = SaslBroker::with_passwords(&[("connection.failed.authentication.delay.ms", "0")]).await;
    let mut client = broker.raw().await;
    let versions = client.call(3, &hello()).await;
    assert!(versions.api_keys.iter().any(|api| api.api_key == 36));
    client.send(9, &MetadataRequest::default()).await;
    assert!(client.is_closed().await);

    // Not between handshake and token either, and no token before the handshake.
    let mut client = broker.raw().await;
    client.call(1, &by("PLAIN")).await;
    assert_eq!(name_of(client.call(3, &hello()).await.error_code), "ILLEGAL_SASL_STATE");
    assert!(client.is_closed().await);
    let mut client = broker.raw().await;
    client.send(2, &token(b"\0anna\0annas")).await;
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn a_frame_beyond_the_sasl_receive_size_ends_the_connection_at_four_bytes() {
    let broker = SaslBroker::with_passwords(&[]).await;
    let mut client = broker.raw().await;
    client.stream.write_all(&(512_i32 * 1024 + 1).to_be_bytes()).await.unwrap();
    assert!(client.is_closed().await);
    // Whoever is in may send what everybody may.
    let mut client = broker.raw().await;
    client.call(1, &by("PLAIN")).await;
    assert_eq!(client.call(2, &token(b"\0anna\0annas")).await.error_code, 0);
    let mut frame = BytesMut::new();
    frame.put_i32(600 * 1024);
    // ApiVersions 0, and a tail that is ignored.
    frame.put_slice(&[0, 18, 0, 0, 0, 0, 0, 9, 0xff, 0xff]);
    frame.put_bytes(0, 600 * 1024 - 10);
    client.stream.write_all(&frame).await.unwrap();
    assert_eq!(client.receive_frame().await[..6], [0, 0, 0, 9, 0, 0]);
}

#[tokio::test]
async fn the_sasl_receive_size_can_be_lowered() {
    let broker = SaslBroker::with_passwords(&[("sasl.server.max.receive.size", "1000")]).await;
    let mut client = broker.raw().await;
    client.stream.write_all(&1_001_i32.to_be_bytes()).await.unwrap();
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn a_connection_that_does_not_authenticate_is_closed_after_a_while() {
    let broker = SaslBroker::with_passwords(&[]).await;
    let mut client = broker.raw().await;
    client.call(3, &hello()).await;
    broker.clock.advance(Duration::from_secs(31));
    assert!(client.is_closed().await);
}

/// As clients before Kafka 1.0 log in: sizes and tokens, without requests around them.
#[tokio::test]
async fn bare_tokens_follow_a_handshake_of_version_0() {
    async fn bare(client: &mut Client, token: &[u8]) -> Vec<u8> {
        client.stream.write_all(&u32::try_from(token.len()).unwrap().to_be_bytes()).await.unwrap();
        client.stream.write_all(token).await.unwrap();
        client.receive_frame().await.to_vec()
    }
    let broker = SaslBroker::with_passwords(&[("connection.failed.authentication.delay.ms", "0")]).await;
    let mut client = broker.raw().await;
    assert_eq!(client.call(0, &by("PLAIN")).await.error_code, 0);
    // Shorter than any request.
    assert_eq!(bare(&mut client, b"\0x\0y").await, b"");
    assert!(!client.call(9, &MetadataRequest::default()).await.brokers.is_empty());

    let mut client = broker.raw().await;
    client.call(0, &by("PLAIN")).await;
    client.stream.write_all(b"\0\0\0\x04\0x\0z").await.unwrap();
    assert_eq!(client.stream.read(&mut [0]).await.unwrap(), 0, "the end says it");
}

#[tokio::test]
async fn a_listener_that_nobody_could_log_in_at_does_not_open() {
    let oauth = ("sasl.enabled.mechanisms", "OAUTHBEARER");
    let keys = ("sasl.oauthbearer.jwks.endpoint.url", "file:///nowhere");
    let audience = ("sasl.oauthbearer.expected.audience", "kafka");
    let krb = "com.sun.security.auth.module.Krb5LoginModule required;";
    let foreign = ("sasl.server.callback.handler.class", "org.example.Ldap");
    for (settings, words) in [
        (&[][..], &["listener GUARDED", "GSSAPI", "klamm users add"][..]),
        (&[("sasl.jaas.config", krb)], &["GSSAPI"]),
        (&[("sasl.enabled.mechanisms", "MAGIC")], &["MAGIC", "SCRAM-SHA-512"]),
        (
            &[("sasl.enabled.mechanisms", "PLAIN")],
            &["listener.name.guarded.plain.sasl.jaas.config", "user_NAME"],
        ),
        (
            &[("sasl.enabled.mechanisms", "PLAIN"), ("sasl.jaas.config", "x required a=secret")],
            &["semicolon"],
        ),
        (&[("sasl.enabled.mechanisms", "SCRAM-SHA-512"), foreign], &["org.example.Ldap", "Java class"]),
        (&[oauth], &["sasl.oauthbearer.jwks.endpoint.url"]),
        (&[oauth, keys], &["sasl.oauthbearer.expected.audience", "identity provider"]),
        (&[oauth, keys, audience], &["sasl.oauthbearer.expected.issuer"]),
        (&[oauth, keys, audience, ("sasl.oauthbearer.expected.issuer", "i")], &["cannot read /nowhere"]),
    ] {
        let message = try_start(settings).await.err().unwrap().to_string();
        assert!(words.iter().all(|word| message.contains(word)), "{settings:?}: {message}");
        assert!(!message.contains("secret"), "{message}");
    }
}
