//! Creating and deleting ACLs, and authorization of topic requests.

use klamm_config::STANDARD_AUTHORIZER;
use klamm_protocol::messages::create_acls_request::{AclCreation, CreateAclsRequest};
use klamm_protocol::messages::delete_acls_request::{DeleteAclsFilter, DeleteAclsRequest};
use klamm_protocol::messages::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use klamm_security::authorization::{Operation, ResourceType};

use super::*;
use crate::acls::{create as create_acls, delete as delete_acls};

/// A cluster with one broker and an authorizer; User:root is a super user.
fn guarded(level: i16) -> Cluster {
    let mut cluster = Cluster::at_level(level, true);
    let flags = [("authorizer.class.name", STANDARD_AUTHORIZER), ("super.users", "User:root")];
    let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
    let (config, _) = BrokerConfig::load(Layers { node: Some(100), flags, ..Layers::default() }).unwrap();
    cluster.config = Arc::new(config);
    cluster.start(1);
    cluster
}

fn acl(name: &str, principal: &str, operation: Operation) -> AclCreation {
    AclCreation {
        resource_type: ResourceType::Topic.id(),
        resource_name: name.into(),
        resource_pattern_type: 3,
        principal: principal.into(),
        host: "*".into(),
        operation: operation.id(),
        permission_type: 3,
        ..Default::default()
    }
}

fn add(cluster: &mut Cluster, creations: Vec<AclCreation>) -> Vec<ErrorCode> {
    let request = CreateAclsRequest { creations, ..Default::default() };
    let response = cluster.decide(|context| create_acls(context, &request));
    response.results.iter().map(|result| ErrorCode::from_wire(result.error_code)).collect()
}

/// Returns each filter's error code and number of matches.
fn remove(cluster: &mut Cluster, filters: Vec<DeleteAclsFilter>) -> Vec<(ErrorCode, usize)> {
    let request = DeleteAclsRequest { filters, ..Default::default() };
    let response = cluster.decide(|context| delete_acls(context, &request));
    let result = response.filter_results.iter();
    result.map(|it| (ErrorCode::from_wire(it.error_code), it.matching_acls.len())).collect()
}

fn filter(name: Option<&str>, principal: Option<&str>) -> DeleteAclsFilter {
    DeleteAclsFilter {
        resource_type_filter: 1,
        resource_name_filter: name.map(Into::into),
        pattern_type_filter: 1,
        principal_filter: principal.map(Into::into),
        host_filter: None,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    }
}

#[test]
fn cve_2024_27309_removing_one_of_several_acls_leaves_the_others() {
    let mut cluster = guarded(33);
    let entries = || vec![acl("a", "User:anna", Operation::Read), acl("a", "User:bob", Operation::Read)];
    assert_eq!(add(&mut cluster, entries()), [ErrorCode::None; 2]);
    assert_eq!(add(&mut cluster, entries()), [ErrorCode::None; 2], "they are there already");
    assert_eq!(cluster.image.acls().count(), 2);
    let filters = vec![filter(Some("a"), Some("User:bob")), filter(None, Some("User:bob"))];
    assert_eq!(remove(&mut cluster, filters), [(ErrorCode::None, 1); 2], "each says what it finds");
    let left: Vec<_> = cluster.image.acls().iter().map(|(_, acl)| acl.principal.to_owned()).collect();
    assert_eq!(left, ["User:anna"]);
    assert_eq!(remove(&mut cluster, vec![filter(None, None)]), [(ErrorCode::None, 1)]);
    assert_eq!(cluster.image.acls().count(), 0);
}

#[test]
fn an_entry_that_kafka_would_not_take_is_rejected_by_itself() {
    let mut cluster = guarded(31);
    let good = || acl("a", "User:anna", Operation::Read);
    let range = |host: &str| AclCreation { host: host.into(), ..good() };
    let creations = vec![
        good(),
        AclCreation { resource_type: 1, ..good() },
        AclCreation { resource_pattern_type: 2, ..good() },
        AclCreation { operation: 1, ..good() },
        AclCreation { permission_type: 1, ..good() },
        AclCreation { resource_name: "".into(), ..good() },
        AclCreation { resource_type: ResourceType::Cluster.id(), ..good() },
        AclCreation { principal: "anna".into(), ..good() },
        range(""),
        range("10.0.0.0/99"),
    ];
    let mut expected = vec![ErrorCode::InvalidRequest; creations.len()];
    expected[0] = ErrorCode::None;
    assert_eq!(add(&mut cluster, creations), expected);
    assert_eq!(add(&mut cluster, vec![range("10.0.0.0/8")]), [ErrorCode::UnsupportedVersion]);
    assert_eq!(add(&mut guarded(32), vec![range("10.0.0.0/8")]), [ErrorCode::None]);
    let unknown = DeleteAclsFilter { operation: 99, ..filter(None, None) };
    let found = remove(&mut cluster, vec![unknown, filter(None, None)]);
    assert_eq!(found, [(ErrorCode::InvalidRequest, 0), (ErrorCode::None, 1)]);
}

#[test]
fn acl_changes_require_an_authorizer_and_permission() {
    let mut cluster = Cluster::with_brokers(1);
    let creation = || vec![acl("a", "User:anna", Operation::Read)];
    assert_eq!(add(&mut cluster, creation()), [ErrorCode::SecurityDisabled]);
    let mut cluster = guarded(33);
    let request = CreateAclsRequest { creations: creation(), ..Default::default() };
    let rejected = ErrorCode::ClusterAuthorizationFailed.code();
    assert_eq!(cluster.decide_as("anna", 0, create_acls, &request).results[0].error_code, rejected);
    assert_eq!(cluster.image.acls().count(), 0);
    assert_eq!(cluster.decide_as("root", 0, create_acls, &request).results[0].error_code, 0);
    let request = DeleteAclsRequest { filters: vec![filter(None, None)], ..Default::default() };
    let response = cluster.decide_as("anna", 0, delete_acls, &request);
    assert_eq!((response.filter_results[0].error_code, cluster.image.acls().count()), (rejected, 1));
    assert!(response.filter_results[0].matching_acls.is_empty(), "nobody learns what there is");
}

#[test]
fn topic_creation_and_deletion_are_authorized_per_topic() {
    let mut cluster = guarded(33);
    cluster.create("known", &[&[1]], &[]);
    cluster.create("secret", &[&[1]], &[]);
    let entries = vec![
        acl("new", "User:anna", Operation::Create),
        acl("known", "User:anna", Operation::Describe),
        acl("own", "User:anna", Operation::Delete),
    ];
    add(&mut cluster, entries);
    let topic = |name: &str| CreatableTopic {
        name: name.into(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic("new"), topic("secret")], ..Default::default() };
    let response = cluster.decide_as("anna", 0, create, &request);
    let denied = ErrorCode::TopicAuthorizationFailed.code();
    assert_eq!([response.topics[0].error_code, response.topics[1].error_code], [0, denied]);
    assert_eq!(response.topics[0].num_partitions, -1, "who may not describe configurations hears none");
    assert_eq!(response.topics[0].topic_config_error_code, denied);

    let id = |name: &str| cluster.image.topic(name).unwrap().id;
    let by_id = |topic_id| DeleteTopicState { topic_id, ..Default::default() };
    let by_name = |name: &str| DeleteTopicState { name: Some(name.into()), ..Default::default() };
    let topics = vec![
        by_id(id("known")),
        by_id(id("secret")),
        by_id(Uuid([9; 16])),
        by_name("secret"),
        by_name("nowhere"),
        by_name("own"),
    ];
    let request = DeleteTopicsRequest { topics, ..Default::default() };
    let response = cluster.decide_as("anna", 0, crate::topic_changes::delete, &request);
    let message: Vec<_> = response.responses.iter().map(|it| (it.name.as_deref(), it.error_code)).collect();
    let unknown = ErrorCode::UnknownTopicOrPartition.code();
    assert_eq!(
        message,
        [
            (Some("known"), denied),
            (None, denied),
            (None, ErrorCode::UnknownTopicId.code()),
            (Some("secret"), denied),
            (Some("nowhere"), denied),
            (Some("own"), unknown),
        ]
    );
}
