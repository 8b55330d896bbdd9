//! Online migration between the protocols. A classic group is upgraded when the first consumer protocol member joins,
//! and a consumer group is downgraded when the last one leaves; classic members continue unchanged.
//! `group.consumer.migration.policy` controls both; empty groups can always be converted.

use std::collections::BTreeSet;

use bytes::Bytes;
use klamm_metadata::Image;
use klamm_protocol::messages::group_metadata_key::GroupMetadataKey;
use klamm_protocol::messages::group_metadata_value::GroupMetadataValue;
use klamm_protocol::messages::join_group_response::JoinGroupResponse;
use klamm_protocol::messages::sync_group_response::SyncGroupResponse;
use klamm_protocol::{ApiError, ErrorCode, Str};

use super::member::{ClassicMetadata, Member};
use super::owned::AssignedPartitions;
use super::{ConsumerGroup, consumer_protocol, metadata_hash, records};
use crate::api::{Response, Token};
use crate::assignor::Partitions;
use crate::group::heartbeats::{cancel_timers, sorted};
use crate::group::{ClassicGroup, ClassicMember, Group, State};
use crate::records::GroupRecord;
use crate::step::Step;
use crate::timers::Timer;

impl State {
    /// Upgrades a classic group that a consumer protocol member joins. The caller has run `check_upgrade`.
    pub(super) fn upgrade_to_consumer_group(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Str,
        joins: bool,
    ) -> Result<(), ApiError> {
        let Some(Group::Classic(group)) = self.groups.get(group_id) else { return Ok(()) };
        if !joins {
            return Ok(());
        }
        let members = group.upgraded_members(step.image)?;
        let responses: Vec<_> =
            group.members.values().flat_map(|member| rebalance_responses(member)).collect();
        for (token, response) in responses {
            step.effects.respond(token, response);
        }
        for timer in [Timer::Join, Timer::Sync] {
            step.timers.cancel(&group.id, timer);
        }
        for pending in &group.pending_members {
            step.timers.cancel(&group.id, Timer::Session(pending.clone()));
        }
        let group_id = group.id.clone();
        let generation = group.generation;
        let key = GroupMetadataKey { group: group_id.clone() };
        self.write(step, GroupRecord::GroupMetadata(key, None));
        if !members.is_empty() {
            self.write_upgrade(step, &group_id, generation, &members);
        }
        Ok(())
    }

    fn write_upgrade(&mut self, step: &mut Step<'_>, group_id: &Str, generation: i32, members: &[Member]) {
        for member in members {
            self.write(step, records::member(group_id, member));
        }
        // The classic assignment may not match the current subscriptions, e.g. if a static member returned with other
        // topics and no rebalance followed. The empty hash makes this heartbeat compute a new target assignment.
        self.write(step, records::epoch(group_id, generation, metadata_hash::EMPTY));
        for member in members {
            self.write(step, records::target(group_id, &member.id, &member.assigned.partitions()));
        }
        self.write(step, records::target_epoch(group_id, generation, 0));
        for member in members {
            self.write(step, records::current_assignment(group_id, member));
            let timeout_ms = member.classic.as_ref().map_or(0, |classic| classic.session_timeout_ms);
            let session_ends_ms = step.now.timer_ms + i64::from(timeout_ms);
            step.timers.set(group_id, Timer::Session(member.id.clone()), session_ends_ms);
        }
    }

    /// Downgrades to a classic group of the remaining members, which all use the classic protocol. They own their
    /// target assignment until they rejoin. A rebalance is required, because members may have left and no leader would
    /// notice a topic growing; the record has no leader, so a coordinator that loads it rebalances too. Returns the
    /// first generation.
    pub(super) fn downgrade_to_classic_group(
        &mut self,
        step: &mut Step<'_>,
        group_id: &Str,
        leaving: &[Str],
    ) -> i32 {
        let Some(group) = self.consumer_group(group_id) else { return 0 };
        let group_id = group.id.clone();
        let mut classic = ClassicGroup::new(group_id.clone());
        let members = group.members.values().filter(|member| !leaving.contains(&member.id));
        let members: Vec<ClassicMember> = members.map(|member| classic_member(member)).collect();
        classic.adopt(step, group.group_epoch, members);
        let protocol = classic.protocol_name.clone();
        for (id, member) in &mut classic.members {
            let target = group.target(id).cloned().unwrap_or_default();
            member.assignment =
                consumer_protocol::assignment_bytes(&target, &member.metadata(protocol.as_ref()), step.image);
        }
        let all: Vec<Str> = group.members.keys().cloned().collect();
        for tombstone in group.tombstones() {
            self.write(step, tombstone);
        }
        for member_id in &all {
            cancel_timers(step, &group_id, member_id);
        }
        step.timers.cancel(&group_id, Timer::RegexRefresh);
        let value = GroupMetadataValue { leader: None, ..classic.to_value() };
        classic.write(step, value);
        let ids: Vec<Str> = classic.members.keys().cloned().collect();
        for member_id in &ids {
            classic.renew_session(step, member_id);
        }
        classic.prepare_rebalance(step, "the group was downgraded to the classic protocol");
        let generation = classic.generation;
        self.groups.insert(group_id, Group::Classic(Box::new(classic)));
        generation
    }
}

impl ConsumerGroup {
    /// Whether the group is downgraded once these members leave.
    pub(super) fn may_downgrade_without(&self, step: &Step<'_>, leaving: &[Str]) -> bool {
        let leaving = leaving.iter().filter_map(|member_id| self.members.get(member_id));
        let (all, classic) = leaving.fold((0, 0), |(all, classic), member| {
            (all + 1, classic + usize::from(member.classic.is_some()))
        });
        let staying = self.members.len() - all;
        staying > 0 && self.classic_members - classic == staying && may_be_classic(step, staying)
    }

    /// Whether the group is downgraded if this static member returns with the classic protocol.
    pub(super) fn may_downgrade_replacing(&self, step: &Step<'_>, member: &Member) -> bool {
        let all = self.members.len();
        member.classic.is_none() && self.classic_members + 1 == all && may_be_classic(step, all)
    }
}

fn may_be_classic(step: &Step<'_>, size: usize) -> bool {
    step.settings.consumer_migration.downgrade && size <= step.settings.max_size
}

impl ClassicGroup {
    /// Whether this non-empty group may be upgraded.
    pub(super) fn check_upgrade(&self, step: &Step<'_>) -> Result<(), ApiError> {
        let reject = |why: &str| {
            let message = format!("cannot upgrade classic group {} to the consumer protocol: {why}", self.id);
            Err(ApiError::new(ErrorCode::GroupIdNotFound, message))
        };
        if !step.settings.consumer_migration.upgrade {
            return reject("group.consumer.migration.policy does not allow upgrades");
        }
        if self.protocol_type.as_deref() != Some(consumer_protocol::PROTOCOL_TYPE) {
            return reject("its members are not consumers");
        }
        if self.members.len() > step.settings.consumer_max_size {
            return reject("it has more members than group.consumer.max.size");
        }
        Ok(())
    }

    /// Converts the members, which retain the leader's assignment. A partition assigned to several goes to the first;
    /// the others must rejoin without it.
    fn upgraded_members(&self, image: &Image) -> Result<Vec<Member>, ApiError> {
        let reject = |why: &str| {
            let message = format!("cannot upgrade classic group {} to the consumer protocol: {why}", self.id);
            ApiError::new(ErrorCode::GroupIdNotFound, message)
        };
        let malformed = || reject("the subscription of a member is malformed");
        let mut given = BTreeSet::new();
        self.members
            .values()
            .map(|member| {
                let assignment = consumer_protocol::assignment(&member.assignment).ok_or_else(malformed)?;
                if assignment.user_data.as_ref().is_some_and(|data| !data.is_empty()) {
                    return Err(reject(
                        "its assignor stores custom user data, which the consumer protocol does not support; change \
                        to range, roundrobin or cooperative-sticky first",
                    ));
                }
                let assigned = consumer_protocol::assigned(&assignment, image);
                let assigned = assigned.flat().filter(|partition| given.insert(*partition)).collect();
                self.upgraded(member, &assigned).ok_or_else(malformed)
            })
            .collect()
    }

    fn upgraded(&self, classic: &ClassicMember, assigned: &Partitions) -> Option<Member> {
        let voted = |name: &Str| classic.protocols.iter().find(|protocol| protocol.name == *name);
        let protocol = self.protocol_name.as_ref().and_then(voted).or_else(|| classic.protocols.first())?;
        let subscription = consumer_protocol::subscription(&protocol.metadata)?;
        let mut member = Member::new(classic.id.clone());
        member.epoch = self.generation;
        member.previous_epoch = self.generation;
        member.instance_id.clone_from(&classic.instance_id);
        member.rack_id = subscription.rack_id.filter(|rack| !rack.is_empty());
        member.rebalance_timeout_ms = classic.rebalance_timeout_ms;
        member.client_id = classic.client_id.clone();
        member.client_host = classic.client_host.clone();
        member.topics = sorted(subscription.topics);
        member.assigned = AssignedPartitions::since(assigned, self.generation);
        member.classic = Some(Box::new(ClassicMetadata {
            session_timeout_ms: classic.session_timeout_ms,
            protocols: classic.protocols.clone(),
        }));
        Some(member)
    }
}

/// Fails a member's pending JoinGroup and SyncGroup with REBALANCE_IN_PROGRESS.
fn rebalance_responses(member: &ClassicMember) -> Vec<(Token, Response)> {
    let error_code = ErrorCode::RebalanceInProgress.code();
    let join = member.waiting_join.map(|token| {
        let member_id = member.id.clone();
        (
            token,
            Response::JoinGroup(JoinGroupResponse { error_code, member_id, ..JoinGroupResponse::default() }),
        )
    });
    let sync = member.waiting_sync.map(|token| {
        (token, Response::SyncGroup(SyncGroupResponse { error_code, ..SyncGroupResponse::default() }))
    });
    join.into_iter().chain(sync).collect()
}

fn classic_member(member: &Member) -> ClassicMember {
    ClassicMember {
        id: member.id.clone(),
        instance_id: member.instance_id.clone(),
        client_id: member.client_id.clone(),
        client_host: member.client_host.clone(),
        rebalance_timeout_ms: member.rebalance_timeout_ms,
        session_timeout_ms: member.classic.as_ref().map_or(0, |classic| classic.session_timeout_ms),
        protocols: member.classic_protocols().to_vec(),
        assignment: Bytes::new(),
        waiting_join: None,
        waiting_sync: None,
        is_new: false,
    }
}
