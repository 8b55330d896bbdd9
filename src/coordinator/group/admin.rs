//! DescribeGroups, ListGroups, DeleteGroups.

use klamm_protocol::messages::delete_groups_response::DeletableGroupResult;
use klamm_protocol::messages::describe_groups_response::DescribedGroup;
use klamm_protocol::messages::group_metadata_key::GroupMetadataKey;
use klamm_protocol::messages::list_groups_response::ListedGroup;
use klamm_protocol::{ApiError, ErrorCode, Str};

use super::{ClassicState, Group, State};
use crate::api::{Response, Token};
use crate::records::GroupRecord;
use crate::step::Step;
use crate::timers::Timer;

/// From this version on, a missing group is GROUP_ID_NOT_FOUND.
const NOT_FOUND_FROM: i16 = 6;

impl State {
    pub(crate) fn describe_group(&self, version: i16, group_id: &Str) -> DescribedGroup {
        let why = match self.groups.get(group_id) {
            Some(Group::Classic(group)) => return group.describe(),
            // Clients recognize a group of another type by `klamm_protocol::phrases::OTHER_GROUP_TYPE`.
            Some(_) => format!("group {group_id} is not a classic group"),
            None => format!("group {group_id} does not exist"),
        };
        let is_error = version >= NOT_FOUND_FROM;
        DescribedGroup {
            error_code: if is_error { ErrorCode::GroupIdNotFound.code() } else { 0 },
            error_message: is_error.then(|| Str::from(why)),
            group_id: group_id.clone(),
            group_state: Str::from_static(ClassicState::Dead.name()),
            ..DescribedGroup::default()
        }
    }

    pub(crate) fn list_groups(&self, states: &[Str], types: &[Str]) -> Vec<ListedGroup> {
        // Kafka's filter spells the state NotReady as `not_ready`.
        let is = |requested: &Str, name: &str| {
            requested.eq_ignore_ascii_case(name)
                || (name == "NotReady" && requested.eq_ignore_ascii_case("not_ready"))
        };
        let allows = |filter: &[Str], name: &str| {
            filter.is_empty() || filter.iter().any(|requested| is(requested, name))
        };
        let listed = self.groups.iter().filter(|(_, group)| {
            allows(states, group.state_name()) && allows(types, group.group_type().name())
        });
        listed
            .map(|(group_id, group)| ListedGroup {
                group_id: group_id.clone(),
                protocol_type: group.protocol_type(),
                group_state: Str::from_static(group.state_name()),
                group_type: Str::from_static(group.group_type().name()),
                ..ListedGroup::default()
            })
            .collect()
    }

    pub(crate) fn delete_group(&mut self, step: &mut Step<'_>, token: Token, group_id: &Str) {
        let error = match self.groups.get(group_id) {
            None => {
                Some(ApiError::new(ErrorCode::GroupIdNotFound, format!("group {group_id} does not exist")))
            }
            Some(Group::Classic(group)) if group.state == ClassicState::Empty => None,
            Some(Group::Consumer(group)) if group.is_empty() => None,
            Some(Group::Streams(group)) if group.is_empty() => None,
            Some(Group::Classic(_) | Group::Consumer(_) | Group::Streams(_)) => Some(has_members(group_id)),
            Some(Group::Share(_)) => return self.delete_share_group(step, token, group_id),
        };
        if error.is_none() {
            for tombstone in self.offsets.tombstones_of_group(group_id) {
                self.write(step, tombstone);
            }
            self.write_group_tombstones(step, group_id);
        }
        step.effects.respond(token, deletion(group_id, error));
    }

    /// The group must have no members. Pending member ids are dropped.
    pub(crate) fn write_group_tombstones(&mut self, step: &mut Step<'_>, group_id: &Str) {
        let tombstones = match self.groups.get_mut(group_id) {
            Some(Group::Classic(group)) => {
                for member_id in group.pending_members.clone() {
                    group.remove(step, &member_id);
                }
                vec![GroupRecord::GroupMetadata(GroupMetadataKey { group: group_id.detached() }, None)]
            }
            Some(Group::Consumer(group)) => group.tombstones(),
            Some(Group::Share(group)) => group.tombstones(),
            Some(Group::Streams(group)) => {
                step.timers.cancel(group_id, Timer::InitialDelay);
                group.tombstones()
            }
            None => Vec::new(),
        };
        for tombstone in tombstones {
            self.write(step, tombstone);
        }
    }
}

/// The DeleteGroups result for one group.
pub(crate) fn deletion(group_id: &Str, error: Option<ApiError>) -> Response {
    let (error_code, error_message) = error.map(|error| error.fields()).unwrap_or_default();
    let group_id = group_id.clone();
    Response::DeleteGroup(DeletableGroupResult { group_id, error_code, error_message, ..Default::default() })
}

pub(crate) fn has_members(group_id: &str) -> ApiError {
    ApiError::new(ErrorCode::NonEmptyGroup, format!("group {group_id} still has members; stop them first"))
}
