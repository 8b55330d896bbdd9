//! Requests that a broker passes on: the active controller decides by the rights of the client that is named in the
//! envelope, and takes envelopes from brokers alone.

use bytes::Bytes;
use klamm_config::STANDARD_AUTHORIZER;
use klamm_net::outgoing::{Address, Connection, ConnectionOptions};
use klamm_protocol::frame::{ResponseHeader, SIZE_PREFIX, encode_request, join};
use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use klamm_protocol::messages::create_delegation_token_request::CreateDelegationTokenRequest;
use klamm_protocol::messages::default_principal::DefaultPrincipal;
use klamm_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::envelope_request::EnvelopeRequest;
use klamm_protocol::messages::renew_delegation_token_request::RenewDelegationTokenRequest;
use klamm_protocol::{Decoder, ErrorCode, Message as _, Request, encode_to_bytes};

use crate::support::eventually;
use crate::support::in_process::name_of;
use crate::support::nodes::{Nodes, connect};

fn arguments(super_users: &str) -> Vec<String> {
    let settings =
        [format!("authorizer.class.name={STANDARD_AUTHORIZER}"), format!("super.users={super_users}")];
    settings.into_iter().flat_map(|setting| ["--set".to_owned(), setting]).collect()
}

/// What the active controller answers to a request of `user`, who is at 10.0.0.1.
async fn pass_on<R: Request>(
    controller: &Connection,
    user: &str,
    version: i16,
    request: &R,
) -> Result<R::Response, ErrorCode> {
    pass_on_for(controller, user, false, version, request).await
}

/// The same; a user may have come in by a delegation token.
async fn pass_on_for<R: Request>(
    controller: &Connection,
    user: &str,
    token_authenticated: bool,
    version: i16,
    request: &R,
) -> Result<R::Response, ErrorCode> {
    let frame = join(&encode_request(3, Some(&"test".into()), version, request).unwrap()).unwrap();
    let principal = DefaultPrincipal {
        type_: "User".into(),
        name: user.into(),
        token_authenticated,
        ..Default::default()
    };
    let principal = encode_to_bytes(&principal, 0).unwrap();
    let envelope = EnvelopeRequest {
        request_data: frame.slice(SIZE_PREFIX..),
        request_principal: Some([&[0, 0][..], &principal].concat().into()),
        client_host_address: Bytes::from_static(&[10, 0, 0, 1]),
        ..Default::default()
    };
    let response = controller.call(&envelope).await.unwrap();
    match ErrorCode::from_wire(response.error_code) {
        ErrorCode::None => {}
        code => return Err(code),
    }
    let mut decoder = Decoder::new(response.response_data.unwrap());
    assert_eq!(ResponseHeader::decode(&mut decoder, R::KEY, version).unwrap().correlation_id, 3);
    Ok(R::Response::decode(&mut decoder, version).unwrap())
}

#[tokio::test]
async fn the_active_controller_decides_by_the_permissions_of_the_client_that_a_broker_names() {
    let arguments = arguments("User:ANONYMOUS");
    let nodes = Nodes::start_with(&arguments.iter().map(String::as_str).collect::<Vec<_>>());
    assert_eq!(nodes.create(0, "t", 1, 1).await, 0, "whoever is asked, and whoever decides");
    let entry = AclCreation {
        resource_type: 2,
        resource_name: "t".into(),
        resource_pattern_type: 3,
        principal: "User:anna".into(),
        host: "10.0.0.0/24".into(),
        operation: 6,
        permission_type: 3,
        ..Default::default()
    };
    let request = CreateAclsRequest { creations: vec![entry], ..Default::default() };
    for index in 0..3 {
        let response = nodes.client(index).await.call(&request).await.unwrap();
        assert_eq!(response.results[0].error_code, 0, "{:?}", response.results[0].error_message);
    }
    let leader = nodes.index_of(nodes.describe(0).await.leader_id);
    let controller = connect(nodes.controllers[leader]).await;
    let topics = vec![DeleteTopicState { name: Some("t".into()), ..Default::default() }];
    let delete = DeleteTopicsRequest { topics, ..Default::default() };
    for (user, expected) in [("bob", "TOPIC_AUTHORIZATION_FAILED"), ("anna", "NONE")] {
        let response = pass_on(&controller, user, 6, &delete).await.unwrap();
        assert_eq!(name_of(response.responses[0].error_code), expected, "{user}");
    }
    let rejected = pass_on(&controller, "anna", 2, &DescribeClusterRequest::default()).await;
    assert_eq!(rejected.unwrap_err(), ErrorCode::InvalidRequest, "brokers answer this by themselves");
}

#[tokio::test]
async fn whoever_came_in_by_a_token_is_known_as_such_to_the_active_controller() {
    let nodes = Nodes::start_with(&["--set", "delegation.token.secret.key=sesame"]);
    let leader = nodes.index_of(nodes.describe(0).await.leader_id);
    let controller = connect(nodes.controllers[leader]).await;
    let create = CreateDelegationTokenRequest::default();
    let made = pass_on_for(&controller, "anna", false, 3, &create).await.unwrap();
    assert_eq!((made.error_code, &*made.principal_name), (0, "anna"));
    let rejected = pass_on_for(&controller, "anna", true, 3, &create).await.unwrap();
    assert_eq!(name_of(rejected.error_code), "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED");
    let renewal = RenewDelegationTokenRequest { hmac: made.hmac, ..Default::default() };
    for (user, by_token, expected) in [
        ("bob", false, "DELEGATION_TOKEN_OWNER_MISMATCH"),
        ("anna", true, "DELEGATION_TOKEN_REQUEST_NOT_ALLOWED"),
        ("anna", false, "NONE"),
    ] {
        let response = pass_on_for(&controller, user, by_token, 2, &renewal).await.unwrap();
        assert_eq!(name_of(response.error_code), expected, "{user}");
    }
}

#[tokio::test]
async fn a_node_that_is_no_super_user_takes_no_part() {
    let arguments = arguments("User:broker");
    let mut nodes = Nodes::none();
    for id in 1..=3 {
        nodes.add(id, &arguments.iter().map(String::as_str).collect::<Vec<_>>());
    }
    nodes.launch();
    let address = Address::Tcp { host: "127.0.0.1".to_owned(), port: nodes.controllers[0] };
    let connected = || async { Connection::connect(&address, &ConnectionOptions::default()).await.ok() };
    let controller = eventually("the controller listens", connected).await;
    let rejected = pass_on(&controller, "broker", 6, &DeleteTopicsRequest::default()).await;
    assert_eq!(rejected.unwrap_err(), ErrorCode::ClusterAuthorizationFailed);
}
