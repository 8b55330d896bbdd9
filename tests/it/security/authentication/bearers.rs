//! OAUTHBEARER: tokens by keys in a file or at an address, and tokens that nobody signs.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use klamm_net::outgoing::Login;
use klamm_security::Secret;
use klamm_security::client::ClientCredentials;
use klamm_types::Clock as _;
use ring::rand::SystemRandom;
use ring::signature::{ECDSA_P256_SHA256_FIXED_SIGNING as ES256, EcdsaKeyPair, KeyPair as _};
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpListener;

use super::sasl_broker::SaslBroker;
use super::{by, token};
use crate::support::in_process::name_of;

/// Somebody who signs tokens.
pub struct Issuer(EcdsaKeyPair);

impl Issuer {
    /// With a new key, whose public half stands in `file` from now on.
    pub fn new(file: &Path, id: &str) -> Self {
        let random = SystemRandom::new();
        let pkcs8 = EcdsaKeyPair::generate_pkcs8(&ES256, &random).unwrap();
        let key = EcdsaKeyPair::from_pkcs8(&ES256, pkcs8.as_ref(), &random).unwrap();
        let point = key.public_key().as_ref();
        let [x, y] = [&point[1..33], &point[33..]].map(|half| URL_SAFE_NO_PAD.encode(half));
        let key_of = json!({ "kty": "EC", "crv": "P-256", "kid": id, "x": x, "y": y });
        fs::write(file, json!({ "keys": [key_of] }).to_string()).unwrap();
        Self(key)
    }

    fn token(&self, id: &str, claims: &Value) -> Login {
        Login::By(ClientCredentials::Bearer {
            token: Secret::new(self.sign(id, claims)),
            extensions: Vec::new(),
        })
    }

    pub fn sign(&self, id: &str, claims: &Value) -> String {
        let header = json!({ "alg": "ES256", "kid": id });
        let message = [&header, claims].map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        let signature = self.0.sign(&SystemRandom::new(), message.as_bytes()).unwrap();
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(signature))
    }
}

#[tokio::test]
async fn a_token_counts_that_the_issuer_signed_for_this_cluster_and_new_keys_are_found() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json");
    let issuer = Issuer::new(&file, "one");
    let broker = SaslBroker::start(&[
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &format!("file://{}", file.display())),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.expected.issuer", "https://id"),
        ("connection.failed.authentication.delay.ms", "0"),
    ])
    .await;
    let now = broker.clock.now_ms() / 1_000;
    let claims = json!({ "sub": "anna", "aud": "kafka", "iss": "https://id", "iat": now, "exp": now + 60 });
    broker.log_in(issuer.token("one", &claims)).await.unwrap();
    let other = json!({ "sub": "anna", "aud": "other", "iss": "https://id", "iat": now, "exp": now + 60 });
    let rejected = broker.log_in(issuer.token("one", &other)).await.err().unwrap().to_string();
    assert!(rejected.contains("invalid_token"), "{rejected}");

    let next = Issuer::new(&file, "two");
    broker.log_in(next.token("two", &claims)).await.unwrap();
    assert!(broker.log_in(issuer.token("one", &claims)).await.is_err(), "its key is gone");
    // The login ends with the token.
    broker.clock.advance(Duration::from_secs(120));
    assert!(broker.log_in(next.token("two", &claims)).await.is_err());
}

/// Serves what stands in a file at the time, to one after the other; where there is none, 503.
async fn provider(file: PathBuf) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/keys?of=test", listener.local_addr().unwrap());
    tokio::spawn(async move {
        loop {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut requested = Vec::new();
            while !requested.ends_with(b"\r\n\r\n") {
                requested.push(stream.read_u8().await.unwrap());
            }
            assert!(requested.starts_with(b"GET /keys?of=test HTTP/1.1\r\nHost: 127.0.0.1:"));
            let response = match fs::read_to_string(&file) {
                Ok(keys) => format!("HTTP/1.1 200 OK\r\nContent-Length: {}\r\n\r\n{keys}", keys.len()),
                Err(_) => "HTTP/1.1 503 Service Unavailable\r\nContent-Length: 0\r\n\r\n".to_owned(),
            };
            stream.write_all(response.as_bytes()).await.unwrap();
        }
    });
    url
}

#[tokio::test]
async fn keys_come_from_an_address_and_stay_while_it_does_not_respond() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json");
    let url = provider(file.clone()).await;
    let broker = SaslBroker::start(&[
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &url),
        ("sasl.oauthbearer.jwks.endpoint.refresh.ms", "60000"),
        ("sasl.oauthbearer.jwks.endpoint.retry.backoff.ms", "500"),
        ("sasl.oauthbearer.expected.audience", "kafka"),
        ("sasl.oauthbearer.allow.unverified.issuer", "true"),
        ("connection.failed.authentication.delay.ms", "0"),
    ])
    .await;
    let now = broker.clock.now_ms() / 1_000;
    let claims = json!({ "sub": "anna", "aud": "kafka", "iat": now, "exp": now + 86_400 });
    // Logs in once the keys are there that somebody fetches when it is time.
    let soon = async |login: Login, step: Duration| {
        for _ in 0..1_000 {
            if broker.log_in(login.clone()).await.is_ok() {
                return;
            }
            broker.clock.advance(step);
        }
        panic!("the keys have not come");
    };
    let one = Issuer::new(&file, "one");
    soon(one.token("one", &claims), Duration::from_millis(500)).await;
    // A key that is not known is asked for before the next refresh.
    let two = Issuer::new(&file, "two");
    soon(two.token("two", &claims), Duration::from_millis(100)).await;
    assert!(broker.log_in(one.token("one", &claims)).await.is_err(), "its key is gone");
    fs::remove_file(&file).unwrap();
    for _ in 0..10 {
        broker.clock.advance(Duration::from_secs(60));
        broker.log_in(two.token("two", &claims)).await.unwrap();
    }
}

#[tokio::test]
async fn tokens_that_nobody_signs_count_where_only_the_login_module_is_named() {
    let module = "org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
        unsecuredValidatorRequiredScope=write;";
    let broker = SaslBroker::start(&[
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.jaas.config", module),
        ("connection.failed.authentication.delay.ms", "0"),
    ])
    .await;
    let unsecured = |scope: &str| {
        let claims =
            [("sub", "anna"), ("scope", scope)].map(|(name, value)| (name.to_owned(), value.to_owned()));
        Login::Unsecured { claims: claims.into(), lifetime: Duration::from_secs(60), extensions: Vec::new() }
    };
    broker.log_in(unsecured("read write")).await.unwrap();
    assert!(broker.log_in(unsecured("read")).await.is_err());

    // Why a token is refused is told first; the client confirms, and then the login has failed.
    let mut client = broker.raw().await;
    client.call(1, &by("OAUTHBEARER")).await;
    let reported = client.call(2, &token(b"n,,\x01auth=Bearer a.b.c\x01\x01")).await;
    assert_eq!((reported.error_code, &reported.auth_bytes[..]), (0, &br#"{"status":"invalid_token"}"#[..]));
    assert_eq!(name_of(client.call(2, &token(b"\x01")).await.error_code), "SASL_AUTHENTICATION_FAILED");
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn the_claims_and_the_clock_skew_are_those_of_the_settings() {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("keys.json");
    let issuer = Issuer::new(&file, "one");
    let broker = SaslBroker::start(&[
        ("sasl.enabled.mechanisms", "OAUTHBEARER"),
        ("sasl.oauthbearer.jwks.endpoint.url", &format!("file://{}", file.display())),
        ("sasl.oauthbearer.allow.unverified.audience", "true"),
        ("sasl.oauthbearer.expected.issuer", "https://id"),
        ("sasl.oauthbearer.sub.claim.name", "email"),
        ("sasl.oauthbearer.clock.skew.seconds", "600"),
        ("connection.failed.authentication.delay.ms", "0"),
    ])
    .await;
    let now = broker.clock.now_ms() / 1_000;
    for (claim, early, is_accepted) in [("email", 590, true), ("email", 610, false), ("sub", 0, false)] {
        let claims =
            json!({ claim: "anna", "iss": "https://id", "iat": now, "nbf": now + early, "exp": now + 900 });
        assert_eq!(broker.log_in(issuer.token("one", &claims)).await.is_ok(), is_accepted, "{claims}");
    }
}
