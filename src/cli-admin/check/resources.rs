//! Checks topics and groups: their leaders, their coordinator, and the client's permissions.

use std::collections::BTreeSet;

use klamm_cli_base::partitions::Partitions;
use klamm_cli_base::selector::{TopicSelector, resolve};
use klamm_client::admin::{AuthorizedOperations, describe_topic_at, group_operations_at};
use klamm_client::denial::grant;
use klamm_client::{ClientError, ClientOptions, Connection, Retry, TopicMetadata, group_coordinator_at};
use klamm_directory::suggestions::partition_hint;
use klamm_protocol::ErrorCode;
use klamm_security::authorization::Operation;
use klamm_types::{BrokerId, Collect as _, plural, suggest};

use super::connect::ReachableBrokers;
use super::report::{Finding, Report};

/// What one `--topic` selects. It is a failed step if that is nothing.
pub(super) fn selected(
    text: &str,
    existing: &[String],
    report: &mut Report<'_>,
) -> anyhow::Result<Vec<Partitions>> {
    let selector = text.parse::<TopicSelector>().map_err(anyhow::Error::msg);
    selector.and_then(|selector| resolve(&[selector], existing)).or_else(|error| {
        report.add(&Finding::failed(format!("topic {text}"), error.to_string(), None))?;
        Ok(Vec::new())
    })
}

/// Checks a topic for the user `who`. If the client `consumes` it needs read permission; otherwise write permission is
/// enough.
pub(super) async fn topic(
    home: &Connection,
    selected: &Partitions,
    consumes: bool,
    who: Option<&str>,
    reached: &ReachableBrokers,
    report: &mut Report<'_>,
) -> anyhow::Result<()> {
    let name = selected.topic.as_str();
    let step = format!("topic {name}");
    let mut topic = match describe_topic_at(home, name).await {
        Ok(Some(topic)) => topic,
        Ok(None) => return report.add(&Finding::failed(step, "missing from the broker's response", None)),
        Err(error) => return report.add(&Finding::failed(step, error.to_string(), None)),
    };
    let numbers = Vec::from_iter(topic.metadata.partitions.iter().map(|it| it.partition));
    if topic.metadata.error == ErrorCode::None
        && let Some(missing) = selected.missing_among(&numbers)
    {
        return report.add(&Finding::failed(step, missing, None));
    }
    topic.metadata.partitions.retain(|it| selected.names(name, it.partition));
    report.add(&evaluate_leaders(name, who, &topic.metadata, &reached.keys().copied().collect_set()))?;
    if topic.metadata.error == ErrorCode::None && topic.operations.is_known() {
        report.add(&evaluate_permissions(name, who, topic.operations, consumes))?;
    }
    Ok(())
}

fn evaluate_leaders(
    name: &str,
    who: Option<&str>,
    topic: &TopicMetadata,
    reached: &BTreeSet<BrokerId>,
) -> Finding {
    let step = format!("topic {name}");
    match topic.error {
        ErrorCode::None => {}
        ErrorCode::UnknownTopicOrPartition => {
            let remedy = format!("{} creates it", suggest!("topics create {}", name));
            return Finding::failed(step, format!("it does not exist{}", partition_hint(name)), Some(remedy));
        }
        ErrorCode::TopicAuthorizationFailed => {
            let why = "not authorized to describe it; it may or may not exist";
            return Finding::failed(step, why, Some(grant(who, "describe", &format!("topic:{name}"))));
        }
        code => return Finding::failed(step, format!("{} ({})", code.message(), code.name()), None),
    }
    let partitions = |is_selected: &dyn Fn(Option<BrokerId>) -> bool| {
        let found = topic.partitions.iter().filter(|it| is_selected(it.leader));
        found.map(|it| it.partition.to_string()).collect::<Vec<_>>().join(", ")
    };
    let leaderless = partitions(&|leader| leader.is_none());
    if !leaderless.is_empty() {
        let remedy = format!(
            "start the brokers that host their replicas: {} lists them",
            suggest!("topics describe {}", name)
        );
        return Finding::failed(step, format!("partitions without a leader: {leaderless}"), Some(remedy));
    }
    let unreachable = partitions(&|leader| leader.is_some_and(|leader| !reached.contains(&leader)));
    if !unreachable.is_empty() {
        return Finding::failed(
            step,
            format!("partitions whose leader cannot be reached: {unreachable}"),
            None,
        );
    }
    Finding::ok(step, format!("{}, each with a leader", plural(topic.partitions.len(), "partition")))
}

fn evaluate_permissions(
    name: &str,
    who: Option<&str>,
    operations: AuthorizedOperations,
    consumes: bool,
) -> Finding {
    let reads = operations.allows(Operation::Read);
    let writes = operations.allows(Operation::Write);
    let found = match (reads, writes) {
        (true, true) => "you may read and write",
        (true, false) => "you may read, but not write",
        (false, true) => "you may write, but not read",
        (false, false) => "you may neither read nor write",
    };
    if reads || (writes && !consumes) {
        Finding::ok("rights", format!("{name}: {found}"))
    } else {
        Finding::failed(
            "rights",
            format!("{name}: {found}"),
            Some(grant(who, "read", &format!("topic:{name}"))),
        )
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
    let mut retry = Retry::within(options, options.bootstrap_timeout);
    let outcome = loop {
        match describe_group(home, name, reached, options).await {
            // A broken connection is not opened again.
            Err(error) if error.code().is_some() && retry.allows(&error) => retry.pause(&error).await,
            outcome => break outcome,
        }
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
    let coordinator = group_coordinator_at(home, name, options.bootstrap_timeout).await?;
    let Some(connection) = reached.get(&coordinator) else {
        return Ok(GroupStatus { coordinator, is_reached: false, may_read: false });
    };
    let may_read =
        !group_operations_at(connection, name, options.bootstrap_timeout).await?.denies(Operation::Read);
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

#[cfg(test)]
mod tests {
    use klamm_client::{BrokerError, PartitionMetadata};
    use klamm_types::{LeaderEpoch, Uuid};

    use super::*;

    #[test]
    fn a_topic_needs_leaders_that_can_be_reached() {
        let topic = |leaders: &[i32]| {
            let partition = |(index, leader): (usize, &i32)| PartitionMetadata {
                partition: index as i32,
                error: ErrorCode::None,
                leader: (*leader >= 0).then_some(BrokerId(*leader)),
                leader_epoch: LeaderEpoch(0),
                replicas: Vec::new(),
                in_sync: Vec::new(),
                offline: Vec::new(),
            };
            let partitions = leaders.iter().enumerate().map(partition).collect();
            TopicMetadata {
                name: "t".to_owned(),
                id: Uuid::ZERO,
                error: ErrorCode::None,
                is_internal: false,
                partitions,
            }
        };
        let judged =
            |leaders: &[i32]| evaluate_leaders("t", None, &topic(leaders), &BTreeSet::from([BrokerId(1)]));
        assert!(judged(&[1, 1]).is_ok);
        assert!(judged(&[1, -1]).found.ends_with("without a leader: 1"));
        assert!(judged(&[2, 1, 2]).found.ends_with("cannot be reached: 0, 2"));
        let failed = |code: ErrorCode| {
            evaluate_leaders("t", None, &TopicMetadata { error: code, ..topic(&[]) }, &BTreeSet::new())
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
        let reads = bits(&[Operation::Read]);
        let writes = bits(&[Operation::Write, Operation::Describe]);
        let is_ok = |operations, consumes| {
            evaluate_permissions("t", None, AuthorizedOperations(operations), consumes).is_ok
        };
        assert_eq!([is_ok(reads, true), is_ok(writes, true), is_ok(0, true)], [true, false, false]);
        assert_eq!([is_ok(reads, false), is_ok(writes, false), is_ok(0, false)], [true, true, false]);
    }
}
