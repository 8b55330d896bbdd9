//! Logins that end: whoever is in proves again who it is, or is out (KIP-368).

use std::time::Duration;

use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_security::scram::Hash;

use super::sasl_broker::{SaslBroker, plain, scram};
use super::{by, token};
use crate::support::in_process::name_of;

const A_MINUTE: (&str, &str) = ("connections.max.reauth.ms", "60000");

#[tokio::test]
async fn whoever_does_not_prove_again_who_it_is_is_closed() {
    let broker = SaslBroker::with_passwords(&[A_MINUTE]).await;
    let mut client = broker.raw().await;
    client.call(1, &by("PLAIN")).await;
    assert_eq!(client.call(2, &token(b"\0anna\0annas")).await.session_lifetime_ms, 60_000);
    broker.clock.advance(Duration::from_secs(60));
    client.call(9, &MetadataRequest::default()).await;
    broker.clock.advance(Duration::from_millis(1));
    client.send(9, &MetadataRequest::default()).await;
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn nobody_becomes_somebody_else_or_changes_the_mechanism_on_a_connection() {
    let broker =
        SaslBroker::with_passwords(&[A_MINUTE, ("connection.failed.authentication.delay.ms", "0")]).await;
    let mut client = broker.raw().await;
    client.call(1, &by("PLAIN")).await;
    client.call(2, &token(b"\0anna\0annas")).await;
    // The same once more is fine, but not all the time.
    assert_eq!(client.call(1, &by("PLAIN")).await.error_code, 0);
    assert_eq!(client.call(2, &token(b"\0anna\0annas")).await.error_code, 0);
    assert_eq!(name_of(client.call(1, &by("PLAIN")).await.error_code), "ILLEGAL_SASL_STATE");
    assert_eq!(name_of(client.call(2, &token(b"\0anna\0annas")).await.error_code), "ILLEGAL_SASL_STATE");
    broker.clock.advance(Duration::from_secs(1));
    client.call(1, &by("PLAIN")).await;
    let rejected = client.call(2, &token(b"\0x\0y")).await;
    assert_eq!(name_of(rejected.error_code), "SASL_AUTHENTICATION_FAILED");
    assert!(rejected.error_message.unwrap().contains("re-authentication"));
    assert!(client.is_closed().await);

    let mut client = broker.raw().await;
    client.call(1, &by("PLAIN")).await;
    client.call(2, &token(b"\0anna\0annas")).await;
    let rejected = client.call(1, &by("SCRAM-SHA-256")).await;
    assert_eq!(name_of(rejected.error_code), "UNSUPPORTED_SASL_MECHANISM");
    assert!(client.is_closed().await);
}

#[tokio::test]
async fn klamms_own_connections_log_in_again_in_time_and_lose_no_request() {
    let broker = SaslBroker::with_passwords(&[A_MINUTE]).await;
    broker.add("bert", Hash::Sha256, "berts", 4_096).await;
    for login in [plain("anna", "annas"), scram(Hash::Sha256, "bert", "berts")] {
        let connection = broker.log_in(login).await.unwrap();
        // Over three minutes, in steps that no request takes too long for.
        for _ in 0..50 {
            broker.clock.advance(Duration::from_secs(4));
            let request = MetadataRequest::default();
            let requests = (0..10).map(|_| connection.call(&request));
            for response in join_all(requests).await {
                response.unwrap();
            }
        }
    }
}

/// All of them at once.
async fn join_all<T>(futures: impl Iterator<Item = impl Future<Output = T>>) -> Vec<T> {
    let mut waiting: Vec<_> = futures.map(Box::pin).collect();
    let mut done = Vec::new();
    std::future::poll_fn(|context| {
        waiting.retain_mut(|future| match future.as_mut().poll(context) {
            std::task::Poll::Ready(value) => {
                done.push(value);
                false
            }
            std::task::Poll::Pending => true,
        });
        if waiting.is_empty() { std::task::Poll::Ready(()) } else { std::task::Poll::Pending }
    })
    .await;
    done
}
