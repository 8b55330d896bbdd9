//! Checks topics and groups: their leaders, their coordinator, and the client's permissions.

use std::collections::BTreeSet;

use klamm_cli_base::denial::grant;
use klamm_client::{BrokerError, ClientError, ClientOptions, Connection};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::metadata_request::{MetadataRequest, MetadataRequestTopic};
use klamm_protocol::messages::metadata_response::MetadataResponseTopic;
use klamm_security::authorization::Operation;
use klamm_types::BrokerId;

use super::connect::ReachableBrokers;
use super::report::{Finding, Report};

/// The last DescribeGroups version that returns authorized operations for a group that does not exist.
const DESCRIBE_MISSING_GROUP_MAX: i16 = 5;
/// The first FindCoordinator version with batched keys.
const BATCHED_FIND_COORDINATOR_FROM: i16 = 4;
/// The value of `authorized_operations` if the broker omits them.
const OPERATIONS_OMITTED: i32 = i32::MIN;

/// Checks a topic for the user `who`. If the client `consumes` it needs read permission; otherwise write permission is
/// enough.
pub(super) async fn topic(
    home: &Connection,
    name: &str,
    consumes: bool,
    (who, reached): (Option<&str>, &ReachableBrokers),
    report: &mut Report<'_>,
) -> anyhow::Result<()> {
    let topics = vec![MetadataRequestTopic { name: Some(name.into()), ..Default::default() }];
    let request = MetadataRequest {
        topics: Some(topics),
        allow_auto_topic_creation: false,
        include_topic_authorized_operations: true,
        ..Default::default()
    };
    let step = format!("topic {name}");
    let response = match home.call(&request).await {
        Ok(response) => response,
        Err(error) => return report.add(&Finding::failed(step, error.to_string(), None)),
    };
    let Some(topic) = response.topics.first() else {
        return report.add(&Finding::failed(step, "missing from the broker's response", None));
    };
    let ids = reached.keys().copied().collect();
    let leaders = evaluate_leaders(name, who, topic, &ids);
    let exists = topic.error_code == 0;
    report.add(&leaders)?;
    if exists && topic.topic_authorized_operations != OPERATIONS_OMITTED {
        report.add(&evaluate_permissions(name, who, topic.topic_authorized_operations, consumes))?;
    }
    Ok(())
}

fn evaluate_leaders(
    name: &str,
    who: Option<&str>,
    topic: &MetadataResponseTopic,
    reached: &BTreeSet<BrokerId>,
) -> Finding {
    let step = format!("topic {name}");
    match ErrorCode::from_wire(topic.error_code) {
        ErrorCode::None => {}
        ErrorCode::UnknownTopicOrPartition => {
            let remedy = format!("'klamm topics create {name}' creates it");
            return Finding::failed(step, "it does not exist", Some(remedy));
        }
        ErrorCode::TopicAuthorizationFailed => {
            let why = "not authorized to describe it; it may or may not exist";
            return Finding::failed(step, why, Some(grant(who, "describe", &format!("topic:{name}"))));
        }
        code => return Finding::failed(step, format!("{} ({})", code.message(), code.name()), None),
    }
    let partitions = |wanted: &dyn Fn(BrokerId) -> bool| {
        let found = topic.partitions.iter().filter(|it| wanted(BrokerId(it.leader_id)));
        found.map(|it| it.partition_index.to_string()).collect::<Vec<_>>().join(", ")
    };
    let leaderless = partitions(&|leader| leader.0 < 0);
    if !leaderless.is_empty() {
        let remedy =
            format!("start the brokers that host their replicas: 'klamm topics describe {name}' lists them");
        return Finding::failed(step, format!("partition(s) without a leader: {leaderless}"), Some(remedy));
    }
    let unreachable = partitions(&|leader| !reached.contains(&leader));
    if !unreachable.is_empty() {
        return Finding::failed(
            step,
            format!("partition(s) whose leader cannot be reached: {unreachable}"),
            None,
        );
    }
    Finding::ok(step, format!("{} partition(s), each with a leader", topic.partitions.len()))
}

/// `operations` is the broker's bit set of authorized operations.
fn evaluate_permissions(name: &str, who: Option<&str>, operations: i32, consumes: bool) -> Finding {
    let (reads, writes) = (has(operations, Operation::Read), has(operations, Operation::Write));
    let found = match (reads, writes) {
        (true, true) => "you may read and write",
        (true, false) => "you may read, but not write",
        (false, true) => "you may write, but not read",
        (false, false) => "you may neither read nor write",
    };
    match reads || (writes && !consumes) {
        true => Finding::ok("rights", format!("{name}: {found}")),
        false => Finding::failed(
            "rights",
            format!("{name}: {found}"),
            Some(grant(who, "read", &format!("topic:{name}"))),
        ),
    }
}

/// Checks a group's coordinator and the permission to read. Retries, because a cluster's first group must wait for its
/// coordinator.
pub(super) async fn group(
    home: &Connection,
    name: &str,
    reached: &ReachableBrokers,
    options: &ClientOptions,
    report: &mut Report<'_>,
) -> anyhow::Result<()> {
    let deadline = options.clock.elapsed() + options.bootstrap_timeout;
    let mut failures = 0;
    let outcome = loop {
        let outcome = describe_group(home, name, reached, options).await;
        let is_retriable =
            outcome.as_ref().is_err_and(|error| error.code().is_some_and(ErrorCode::is_retriable));
        failures += 1;
        let pause = options.backoff.after(failures);
        if !is_retriable || options.clock.elapsed() + pause >= deadline {
            break outcome;
        }
        options.clock.wait(pause).await;
    };
    let who = options.login.as_ref().and_then(|login| login.user());
    report.add(&evaluate_group(name, who, outcome))
}

#[derive(Debug, Clone, Copy)]
struct GroupStatus {
    coordinator: BrokerId,
    is_reached: bool,
    may_read: bool,
}

async fn describe_group(
    home: &Connection,
    name: &str,
    reached: &ReachableBrokers,
    options: &ClientOptions,
) -> Result<GroupStatus, ClientError> {
    let about = || format!("group {name}");
    let request = match home.version_of::<FindCoordinatorRequest>(i16::MAX)? >= BATCHED_FIND_COORDINATOR_FROM
    {
        true => FindCoordinatorRequest { coordinator_keys: vec![name.into()], ..Default::default() },
        false => FindCoordinatorRequest { key: name.into(), ..Default::default() },
    };
    let response = home.call(&request).await?;
    let (code, node) = match response.coordinators.first() {
        Some(found) => (found.error_code, found.node_id),
        None => (response.error_code, response.node_id),
    };
    BrokerError::check(code, about, None)?;
    let coordinator = BrokerId(node);
    let Some(connection) = reached.get(&coordinator) else {
        return Ok(GroupStatus { coordinator, is_reached: false, may_read: false });
    };
    let groups = vec![name.into()];
    let request = DescribeGroupsRequest { groups, include_authorized_operations: true, ..Default::default() };
    let version = connection.version_of::<DescribeGroupsRequest>(DESCRIBE_MISSING_GROUP_MAX)?;
    let response = connection.start(&request, version, options.bootstrap_timeout)?.answer().await?;
    let (code, operations) = response
        .groups
        .first()
        .map_or((0, OPERATIONS_OMITTED), |group| (group.error_code, group.authorized_operations));
    BrokerError::check(code, about, None)?;
    let may_read = operations == OPERATIONS_OMITTED || has(operations, Operation::Read);
    Ok(GroupStatus { coordinator, is_reached: true, may_read })
}

fn evaluate_group(name: &str, who: Option<&str>, outcome: Result<GroupStatus, ClientError>) -> Finding {
    let step = format!("group {name}");
    let forbidden = || {
        let remedy = grant(who, "read", &format!("group:{name}"));
        Finding::failed(step.clone(), "not authorized to read with this group", Some(remedy))
    };
    match outcome {
        Ok(GroupStatus { coordinator, is_reached: false, .. }) => {
            Finding::failed(step, format!("its coordinator, broker {coordinator}, cannot be reached"), None)
        }
        Ok(GroupStatus { may_read: false, .. }) => forbidden(),
        Ok(GroupStatus { coordinator, .. }) => {
            Finding::ok(step, format!("you may read with it; broker {coordinator} coordinates"))
        }
        Err(error) if error.code() == Some(ErrorCode::GroupAuthorizationFailed) => forbidden(),
        Err(error) => Finding::failed(step, error.to_string(), None),
    }
}

/// Tests a bit of `authorized_operations`.
fn has(operations: i32, operation: Operation) -> bool {
    operations >> operation.id() & 1 == 1
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::metadata_response::MetadataResponsePartition;

    use super::*;

    #[test]
    fn a_topic_needs_leaders_that_can_be_reached() {
        let topic = |leaders: &[i32]| {
            let partition = |(index, leader): (usize, &i32)| MetadataResponsePartition {
                partition_index: index as i32,
                leader_id: *leader,
                ..Default::default()
            };
            let partitions = leaders.iter().enumerate().map(partition).collect();
            MetadataResponseTopic { partitions, ..Default::default() }
        };
        let judged =
            |leaders: &[i32]| evaluate_leaders("t", None, &topic(leaders), &BTreeSet::from([BrokerId(1)]));
        assert!(judged(&[1, 1]).is_ok);
        assert!(judged(&[1, -1]).found.ends_with("without a leader: 1"));
        assert!(judged(&[2, 1, 2]).found.ends_with("cannot be reached: 0, 2"));
        let failed = |code: ErrorCode| {
            evaluate_leaders(
                "t",
                None,
                &MetadataResponseTopic { error_code: code.code(), ..topic(&[]) },
                &BTreeSet::new(),
            )
        };
        let missing = failed(ErrorCode::UnknownTopicOrPartition);
        assert!(missing.remedy.unwrap().contains("klamm topics create t"));
        let hidden = failed(ErrorCode::TopicAuthorizationFailed);
        assert!(hidden.remedy.unwrap().contains("klamm acls allow PRINCIPAL describe topic:t"));
    }

    #[test]
    fn a_group_needs_a_reachable_coordinator_and_read_permission() {
        let status = GroupStatus { coordinator: BrokerId(2), is_reached: true, may_read: true };
        assert!(evaluate_group("g", None, Ok(status)).is_ok);
        let unreachable = evaluate_group("g", None, Ok(GroupStatus { is_reached: false, ..status }));
        assert!(!unreachable.is_ok && unreachable.found.contains("broker 2"), "{unreachable:?}");
        let rejection =
            BrokerError { code: ErrorCode::GroupAuthorizationFailed, about: "g".to_owned(), message: None };
        for outcome in [Ok(GroupStatus { may_read: false, ..status }), Err(rejection.into())] {
            assert!(
                evaluate_group("g", None, outcome)
                    .remedy
                    .unwrap()
                    .contains("klamm acls allow PRINCIPAL read group:g")
            );
        }
    }

    #[test]
    fn a_consumer_needs_read_permission() {
        let bits = |operations: &[Operation]| operations.iter().map(|it| 1 << it.id()).sum();
        let (reads, writes) = (bits(&[Operation::Read]), bits(&[Operation::Write, Operation::Describe]));
        let is_ok = |operations, consumes| evaluate_permissions("t", None, operations, consumes).is_ok;
        assert_eq!([is_ok(reads, true), is_ok(writes, true), is_ok(0, true)], [true, false, false]);
        assert_eq!([is_ok(reads, false), is_ok(writes, false), is_ok(0, false)], [true, true, false]);
    }
}
