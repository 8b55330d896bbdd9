//! Users in the metadata: Kafka's rules for their credentials, and what is told of them.

use klamm_protocol::messages::alter_user_scram_credentials_request::{
    ScramCredentialDeletion, ScramCredentialUpsertion,
};
use klamm_protocol::messages::describe_user_scram_credentials_request::{
    DescribeUserScramCredentialsRequest, UserName,
};
use klamm_security::scram::Hash;

use super::sasl_broker::{SaslBroker, scram, try_start_on};
use crate::cluster::kafka_metadata::remove_guards;
use crate::storage::adoption::{LOG, copy_of};
use crate::support::in_process::name_of;

fn upsertion(name: &str, mechanism: i8, iterations: i32) -> ScramCredentialUpsertion {
    ScramCredentialUpsertion {
        name: name.into(),
        mechanism,
        iterations,
        salt: b"salt"[..].into(),
        salted_password: b"salted"[..].into(),
        ..Default::default()
    }
}

fn deletion(name: &str, mechanism: i8) -> ScramCredentialDeletion {
    ScramCredentialDeletion { name: name.into(), mechanism, ..Default::default() }
}

#[tokio::test]
async fn scram_iterations_and_everything_else_of_a_credential_are_checked_as_by_kafka() {
    let broker = SaslBroker::with_passwords(&[]).await;
    let responses = broker.alter(
        vec![
            upsertion("few", 1, 4_095),
            upsertion("least", 1, 4_096),
            upsertion("most", 2, 16_384),
            upsertion("many", 2, 16_385),
            upsertion("negative", 2, -1),
            upsertion("mechanism", 3, 4_096),
            upsertion("", 1, 4_096),
            upsertion("twice", 1, 4_096),
            upsertion("twice", 2, 4_096),
            upsertion("both", 1, 4_096),
        ],
        vec![deletion("both", 1), deletion("gone", 1)],
    );
    let responses: Vec<(String, &str)> = responses.await;
    let expected = [
        ("", "UNACCEPTABLE_CREDENTIAL"),
        ("both", "RESOURCE_NOT_FOUND"),
        ("few", "UNACCEPTABLE_CREDENTIAL"),
        ("gone", "RESOURCE_NOT_FOUND"),
        ("least", "NONE"),
        ("many", "UNACCEPTABLE_CREDENTIAL"),
        ("mechanism", "UNSUPPORTED_SASL_MECHANISM"),
        ("most", "NONE"),
        ("negative", "UNACCEPTABLE_CREDENTIAL"),
        ("twice", "DUPLICATE_RESOURCE"),
    ];
    assert_eq!(responses, expected.map(|(user, code)| (user.to_owned(), code)));
}

#[tokio::test]
async fn users_are_described_without_what_proves_their_passwords() {
    let broker = SaslBroker::with_passwords(&[]).await;
    broker.add("anna", Hash::Sha256, "annas", 4_096).await;
    broker.add("anna", Hash::Sha512, "annas", 5_000).await;
    broker.add("bert", Hash::Sha512, "berts", 4_096).await;
    let friend = broker.friend().await;
    let describe = async |request: DescribeUserScramCredentialsRequest| {
        let results = friend.call(&request).await.unwrap().results.into_iter();
        let of = results.map(|result| {
            let infos =
                result.credential_infos.iter().map(|info| (info.mechanism, info.iterations)).collect();
            (result.user.to_string(), name_of(result.error_code), infos)
        });
        of.collect::<Vec<(String, &str, Vec<(i8, i32)>)>>()
    };
    let anna = ("anna".to_owned(), "NONE", vec![(1, 4_096), (2, 5_000)]);
    let bert = ("bert".to_owned(), "NONE", vec![(2, 4_096)]);
    let none = DescribeUserScramCredentialsRequest { users: None, ..Default::default() };
    assert_eq!(describe(none).await, [anna.clone(), bert.clone()]);
    let named = DescribeUserScramCredentialsRequest {
        users: Some(
            ["anna", "gone", "bert", "bert"]
                .map(|name| UserName { name: name.into(), ..Default::default() })
                .into(),
        ),
        ..Default::default()
    };
    let [first, second, third] = &describe(named).await[..] else { panic!("three") };
    assert_eq!((first, second.1, third.1), (&anna, "DUPLICATE_RESOURCE", "RESOURCE_NOT_FOUND"));
}

#[tokio::test]
async fn whoever_is_deleted_or_has_another_password_is_not_let_in_by_the_old_one() {
    let broker = SaslBroker::with_passwords(&[("connection.failed.authentication.delay.ms", "0")]).await;
    let old = || scram(Hash::Sha256, "anna", "old");
    broker.add("anna", Hash::Sha256, "old", 4_096).await;
    broker.log_in(old()).await.unwrap();
    broker.add("anna", Hash::Sha256, "new", 4_096).await;
    assert!(broker.log_in(old()).await.is_err());
    broker.log_in(scram(Hash::Sha256, "anna", "new")).await.unwrap();
    assert_eq!(broker.alter(vec![], vec![deletion("anna", 1)]).await[0].1, "NONE");
    assert!(broker.log_in(scram(Hash::Sha256, "anna", "new")).await.is_err());
}

#[tokio::test]
async fn users_of_a_kafka_directory_authenticate_from_the_first_request() {
    let copy = copy_of("clean");
    remove_guards(&copy.path().join(LOG));
    let data = copy.path().to_owned();
    let broker = try_start_on(copy, data, &[("sasl.enabled.mechanisms", "SCRAM-SHA-256")]).await.unwrap();
    broker.log_in(scram(Hash::Sha256, "alice", "alice-secret")).await.unwrap();
}
