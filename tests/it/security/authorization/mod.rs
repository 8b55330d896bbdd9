//! Who may do what, as clients notice it: every API by everybody, what is left out of answers, and requests that one node
//! passes on to another.

mod audit_log;
mod envelopes;
mod matrix;
mod seen;
mod share_records;
mod streams_groups;

use bytes::Bytes;
use klamm_config::STANDARD_AUTHORIZER;
use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_record::{BatchBuilder, Compression, ProducerState};
use klamm_security::Principal;
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::{ProducerEpoch, ProducerId};

use crate::support::in_process::{Client, TestBroker, now_ms};

/// A right to something.
type Right = (ResourceType, &'static str, Operation);

/// A broker whose super user is root.
async fn guarded(settings: &[(&str, &str)]) -> TestBroker {
    let authorizer = [("authorizer.class.name", STANDARD_AUTHORIZER), ("super.users", "User:root")];
    TestBroker::with(1, &[&authorizer, settings].concat()).await
}

fn connect(broker: &TestBroker, user: &str) -> Client {
    broker.connect_as(Principal::user(user))
}

/// Gives each of these users rights to literal names.
async fn allow(broker: &TestBroker, rights: impl IntoIterator<Item = (String, Right)>) {
    let creation = |(user, (resource_type, name, operation)): (String, Right)| AclCreation {
        resource_type: resource_type.id(),
        resource_name: name.into(),
        resource_pattern_type: 3,
        principal: format!("User:{user}").into(),
        host: "*".into(),
        operation: operation.id(),
        permission_type: 3,
        ..AclCreation::default()
    };
    let creations = rights.into_iter().map(creation).collect();
    let request = CreateAclsRequest { creations, ..CreateAclsRequest::default() };
    let response = connect(broker, "root").call(3, &request).await;
    assert!(response.results.iter().all(|result| result.error_code == 0), "{:?}", response.results);
}

/// Waits until the coordinators of this type of key are loaded.
async fn find(client: &mut Client, key_type: i8, key: &str) {
    let request =
        FindCoordinatorRequest { key_type, coordinator_keys: vec![key.into()], ..Default::default() };
    assert_eq!(client.call(4, &request).await.coordinators[0].error_code, 0);
}

/// A record as a transaction has it.
fn transactional() -> Bytes {
    let state = ProducerState {
        id: ProducerId(7),
        epoch: ProducerEpoch(0),
        base_sequence: 0,
        is_transactional: true,
    };
    let mut builder = BatchBuilder::new(Compression::NONE).by(state);
    builder.append(now_ms(), None, Some(b"x"), []);
    builder.build().unwrap()
}

/// The compiler cannot tell a handler from the broker's own work, which is in the same crate.
#[test]
fn no_handler_grants_itself_permissions() {
    let mut paths = vec![std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("src/server/handlers")];
    while let Some(path) = paths.pop() {
        if path.is_dir() {
            paths.extend(path.read_dir().unwrap().map(|entry| entry.unwrap().path()));
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        for bypass in ["Authorization::ALL", "partition_as_broker(", "ask_as_broker(", "partitions.topic("] {
            assert!(!text.contains(bypass), "{} uses {bypass}: use Call::authorization", path.display());
        }
    }
}
