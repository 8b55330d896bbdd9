//! Elects the most complete replica of a partition that has no safe one left, and handles ReportLogEnds.
//!
//! Where Kafka would elect the last leader or any live replica, the election first waits a bounded time for the brokers'
//! reports. Where Kafka would leave the partition offline, it needs every report, and one from the original disk of a
//! replica that had all committed records.

use klamm_metadata::{Image, MetadataRecord, Topic};
use klamm_protocol::log_ends::{LogEnd, ReplicaLog};
use klamm_protocol::messages::report_log_ends_request::{ReportLogEndsRequest, ReportedPartition};
use klamm_protocol::messages::report_log_ends_response::ReportLogEndsResponse;
use klamm_types::{abbreviated_list, suggest};
use tracing::{error, warn};

use super::brokers::check_epoch;
use super::decision::{Context, Decision, DecisionResponse as _, decision_response};
use super::leaderless::{Leaderless, OutageKey};
use super::log_comparison::LogComparison;
use super::partition_change::{Election, PartitionChange};
use super::placement::{has_assigned_directory, is_active};

/// How long an election waits for a live broker, which may be recovering its logs.
const LIVE_BROKER_WAIT_MS: i64 = 60_000;
/// How long it waits for a broker without a session. Nodes that start together register moments apart.
const ABSENT_BROKER_WAIT_MS: i64 = 3_000;
/// How long a partition needs an operator before the log says so.
const ADVICE_DELAY_MS: i64 = 3_000;

/// A broker's report, which has no partitions while it is fenced. The broker must have applied `image` to its logs.
pub fn log_ends_request(
    image: &Image,
    broker_id: i32,
    broker_epoch: i64,
    log_of: impl Fn(&Topic, i32) -> ReplicaLog,
) -> ReportLogEndsRequest {
    let mut request = ReportLogEndsRequest { broker_id, broker_epoch, ..Default::default() };
    if !is_active(image, broker_id) {
        return request;
    }
    for Leaderless { topic, index, registration } in Leaderless::all(image) {
        if !registration.replicas.contains(&broker_id) {
            continue;
        }
        let (state, end) = log_of(topic, index).to_wire();
        request.partitions.push(ReportedPartition {
            topic_id: topic.id,
            index,
            leader_epoch: registration.leader_epoch,
            state,
            last_epoch: end.epoch,
            end_offset: end.offset,
            is_whole: end.is_whole,
            ..Default::default()
        });
    }
    request
}

pub(super) fn report_log_ends(
    context: &mut Context<'_>,
    request: &ReportLogEndsRequest,
) -> Decision<ReportLogEndsResponse> {
    let mut response = ReportLogEndsResponse::default();
    if let Err(rejection) = check_epoch(context, request.broker_id, request.broker_epoch) {
        response.reject(&rejection);
        return Decision { records: Vec::new(), response };
    }
    for reported in &request.partitions {
        let ReportedPartition { topic_id, index, leader_epoch, is_whole, .. } = *reported;
        let end = LogEnd { epoch: reported.last_epoch, offset: reported.end_offset, is_whole };
        let outage = context.sessions.leaderless.outage(OutageKey { topic_id, index, leader_epoch });
        outage
            .reports
            .insert((request.broker_id, request.broker_epoch), ReplicaLog::from_wire(reported.state, end));
    }
    Decision { records: elect_due(context), response }
}

/// Applies and returns the elections that have their reports, or have waited long enough.
pub(super) fn elect_due(context: &mut Context<'_>) -> Vec<MetadataRecord> {
    let image = context.image().clone();
    let partitions = Leaderless::all(&image);
    context.sessions.leaderless.keep_only(&partitions, context.elapsed_ms);
    let mut records = Vec::new();
    let mut blocked = Vec::new();
    for partition in partitions {
        let logs = LogComparison::of(context, partition);
        if let Some(record) = elect_if_due(context, partition, &logs) {
            records.push(record);
        } else if begins_to_need_operator(context, partition, &logs) {
            blocked.push(partition);
        }
    }
    log_way_out(&blocked);
    if let Err(error) = context.apply(&records) {
        error!("cannot elect leaders for the offline partitions: {error}");
        return Vec::new();
    }
    records
}

pub(super) fn change_of<'a>(context: &'a Context<'_>, partition: Leaderless<'a>) -> PartitionChange<'a> {
    PartitionChange::new(context.cluster(), partition.topic, partition.index, partition.registration)
}

fn elect_if_due(
    context: &mut Context<'_>,
    partition: Leaderless<'_>,
    logs: &LogComparison,
) -> Option<MetadataRecord> {
    let mut change = change_of(context, partition);
    if !change.compares_logs() {
        // A node may have gone back to another program during the outage, and needs the partition as Kafka leaves it.
        change.election = Election::Online;
        return change.build();
    }
    let fallback = change.fallback_leader();
    let wait_ms = wait_ms(logs, change.election);
    let now_ms = context.elapsed_ms;
    let outage = context.sessions.leaderless.outage(partition.key());
    let is_due = if fallback.is_some() {
        let since_ms = *outage.waiting_since_ms.get_or_insert(now_ms);
        now_ms - since_ms >= wait_ms
    } else {
        outage.waiting_since_ms = None;
        logs.is_complete() && has_formerly_eligible_replica(context.image(), partition, logs)
    };
    if !is_due {
        return None;
    }
    elect(context, partition, logs, logs.leader(fallback)?)
}

fn wait_ms(logs: &LogComparison, election: Election) -> i64 {
    if logs.expects_report() {
        return LIVE_BROKER_WAIT_MS;
    }
    // In a topic that allows unclean elections, the absent broker is usually the leader that has just failed.
    if logs.has(ReplicaLog::Down) && election != Election::Unclean {
        return ABSENT_BROKER_WAIT_MS;
    }
    0
}

/// Whether no safe replica can return, and one of the last ISR or ELR still has its disk.
fn has_formerly_eligible_replica(image: &Image, partition: Leaderless<'_>, logs: &LogComparison) -> bool {
    let registration = partition.registration;
    if !registration.isr.is_empty() || !registration.eligible_leader_replicas.is_empty() {
        return false;
    }
    logs.online().any(|(id, _)| {
        registration.last_known_elr.contains(&id) && has_assigned_directory(image, registration, id)
    })
}

/// The record that makes `leader` the partition's leader. Logs what the choice was based on.
pub(super) fn elect(
    context: &Context<'_>,
    partition: Leaderless<'_>,
    logs: &LogComparison,
    leader: i32,
) -> Option<MetadataRecord> {
    warn!(partition = %partition.name(), "no replica is known to be in sync; electing broker {leader} ({logs})");
    let mut change = change_of(context, partition);
    change.unclean_leader = Some(leader);
    change.build()
}

/// Notes whether a replica could lead, but may not. Returns `true` once for an outage, when that has lasted.
fn begins_to_need_operator(
    context: &mut Context<'_>,
    partition: Leaderless<'_>,
    logs: &LogComparison,
) -> bool {
    let has_candidate = logs.online().next().is_some() || logs.has(ReplicaLog::Unsupported);
    let now_ms = context.elapsed_ms;
    let outage = context.sessions.leaderless.outage(partition.key());
    if !has_candidate || logs.expects_report() || outage.waiting_since_ms.is_some() {
        outage.blocked_since_ms = None;
        return false;
    }
    let since_ms = *outage.blocked_since_ms.get_or_insert(now_ms);
    if outage.is_logged || now_ms - since_ms < ADVICE_DELAY_MS {
        return false;
    }
    outage.is_logged = true;
    true
}

fn log_way_out(blocked: &[Leaderless<'_>]) {
    if blocked.is_empty() {
        return;
    }
    let command = suggest!("cluster elect-leaders --unclean -b HOST:PORT").without_target();
    warn!(
        "no leader for {}: the running replicas may lack acknowledged records. Start the other replicas' brokers with their \
         disks. If they cannot return, {command} shows which replica would lead",
        abbreviated_list(blocked.iter().map(Leaderless::name))
    );
}

decision_response!(ReportLogEndsResponse, code);
