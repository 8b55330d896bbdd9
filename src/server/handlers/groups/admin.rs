//! DescribeGroups (15), ListGroups (16), DeleteGroups (42).

use std::collections::HashSet;

use klamm_coordinator::{Request, Response};
use klamm_net::Reply;
use klamm_protocol::messages::delete_groups_request::DeleteGroupsRequest;
use klamm_protocol::messages::delete_groups_response::{DeletableGroupResult, DeleteGroupsResponse};
use klamm_protocol::messages::describe_groups_request::DescribeGroupsRequest;
use klamm_protocol::messages::describe_groups_response::{DescribeGroupsResponse, DescribedGroup};
use klamm_protocol::messages::list_groups_request::ListGroupsRequest;
use klamm_protocol::messages::list_groups_response::ListGroupsResponse;
use klamm_protocol::{DecodeError, ErrorCode, Str};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::Order as _;

use crate::coordinators::{Outcome, PendingOutcome};
use crate::groups::GroupCoordinator;
use crate::handlers::coordinated::{client_of, failure, reply_with_all};
use crate::request::call::{Call, text};

/// DescribeGroups, versions 0 to 6.
pub fn describe_groups(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: DescribeGroupsRequest = call.decode()?;
    let shows_operations = request.include_authorized_operations;
    let pending = each(coordinator, &call, Operation::Describe, &request.groups, |group_id| {
        Request::DescribeGroups(vec![group_id])
    });
    let authorization = call.authorization.clone();
    Ok(reply_with_all(call, pending, move |outcomes| {
        let groups = outcomes.into_iter().flat_map(|(group_id, outcome)| match outcome {
            Ok(Response::DescribeGroups(described)) => described,
            outcome => {
                let error_code = failure(&outcome);
                vec![DescribedGroup { group_id, error_code, ..DescribedGroup::default() }]
            }
        });
        let mut groups: Vec<DescribedGroup> = groups.collect();
        if shows_operations {
            for group in groups.iter_mut().filter(|group| group.error_code == 0) {
                group.authorized_operations = authorization.operations(ResourceType::Group, &group.group_id);
            }
        }
        DescribeGroupsResponse { groups, ..DescribeGroupsResponse::default() }
    }))
}

/// DeleteGroups, versions 0 to 3. Duplicate group ids are removed.
pub fn delete_groups(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let mut request: DeleteGroupsRequest = call.decode()?;
    let mut seen = HashSet::new();
    request.groups_names.retain(|name| seen.insert(name.clone()));
    let pending = each(coordinator, &call, Operation::Delete, &request.groups_names, Request::DeleteGroup);
    Ok(reply_with_all(call, pending, |outcomes| {
        let results = outcomes.into_iter().map(|(group_id, outcome)| match outcome {
            Ok(Response::DeleteGroup(result)) => result,
            outcome => {
                let error_code = failure(&outcome);
                let error_message = text(ErrorCode::from_wire(error_code).message());
                DeletableGroupResult {
                    group_id,
                    error_code,
                    error_message,
                    ..DeletableGroupResult::default()
                }
            }
        });
        DeleteGroupsResponse { results: results.collect(), ..DeleteGroupsResponse::default() }
    }))
}

/// Sends one request per group to its coordinator, if the client is authorized for `operation` on it.
pub(super) fn each(
    coordinator: &GroupCoordinator,
    call: &Call,
    operation: Operation,
    group_ids: &[Str],
    request: impl Fn(Str) -> Request,
) -> Vec<(Str, PendingOutcome<Response>)> {
    let client = client_of(call);
    let submit = |group_id: &Str| {
        let allowed = call.authorization.group(operation, group_id);
        let pending = coordinator.submit(allowed, client.clone(), call.version, request(group_id.clone()));
        (group_id.detached(), pending)
    };
    group_ids.iter().map(submit).collect()
}

/// ListGroups, versions 0 to 5, over all shards on this broker.
pub fn list_groups(coordinator: &GroupCoordinator, call: Call) -> Result<Reply, DecodeError> {
    let request: ListGroupsRequest = call.decode()?;
    let pending = coordinator.submit_to_all(call.version, || Request::ListGroups {
        states: request.states_filter.clone(),
        types: request.types_filter.clone(),
    });
    let pending = pending.into_iter().map(|submitted| ((), submitted)).collect();
    let authorization = call.authorization.clone();
    Ok(reply_with_all(call, pending, move |outcomes: Vec<((), Outcome<Response>)>| {
        let mut response = ListGroupsResponse::default();
        for (_, outcome) in outcomes {
            match outcome {
                Ok(Response::ListGroups(groups)) => response.groups.extend(groups),
                // The shard has moved to another broker, which lists its groups.
                Err(ErrorCode::NotCoordinator) => {}
                outcome => response.error_code = failure(&outcome),
            }
        }
        if !authorization.allows_on_cluster(Operation::Describe) {
            let is_seen = |id: &str| authorization.allows(Operation::Describe, (ResourceType::Group, id));
            response.groups.retain(|group| is_seen(&group.group_id));
        }
        response.groups.order_by(|one, other| one.group_id.cmp(&other.group_id));
        response
    }))
}
