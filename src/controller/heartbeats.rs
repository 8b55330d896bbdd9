//! BrokerHeartbeat and the controller's timers: fencing, unfencing, controlled shutdown and periodic leader elections.
//!
//! A broker is unfenced once it has applied the metadata up to its own registration. In a controlled shutdown it gives
//! up its leaderships, and may stop once all active brokers have seen that. A broker is fenced if it sends no heartbeat
//! for `broker.session.timeout.ms`, or if its connection is lost and its port refuses connections.

use klamm_metadata::{BrokerRegistration, MetadataRecord};
use klamm_protocol::ApiError;
use klamm_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use klamm_protocol::messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use klamm_protocol::messages::broker_registration_change_record::BrokerRegistrationChangeRecord;

use super::brokers::{check_epoch, fence, unfence};
use super::decision::{Context, Decision, DecisionResponse as _, decision_response};
use super::elections::{arrive, balance, elect_uncleanly, leave};
use super::log_dirs::fail_directories;
use super::{cordons, unclean_recovery};

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum BrokerState {
    Fenced,
    Unfenced,
    /// Its leaderships are being moved.
    ControlledShutdown,
    ShutdownNow,
}

pub(super) fn heartbeat(
    context: &mut Context<'_>,
    request: &BrokerHeartbeatRequest,
) -> Decision<BrokerHeartbeatResponse> {
    match process_heartbeat(context, request) {
        Ok((records, response)) => Decision { records, response },
        Err(rejection) => {
            let mut response = BrokerHeartbeatResponse { is_fenced: true, ..Default::default() };
            response.reject(&rejection);
            Decision { records: Vec::new(), response }
        }
    }
}

fn process_heartbeat(
    context: &mut Context<'_>,
    request: &BrokerHeartbeatRequest,
) -> Result<(Vec<MetadataRecord>, BrokerHeartbeatResponse), ApiError> {
    let id = request.broker_id;
    check_epoch(context, id, request.broker_epoch)?;
    let is_caught_up = is_caught_up(context, request);
    let (now, next) = transition(context, request, is_caught_up);
    let mut records = Vec::new();
    if now != next {
        records = match next {
            BrokerState::Fenced | BrokerState::ShutdownNow => fence_broker(context, id)?,
            BrokerState::Unfenced => unfence_broker(context, id)?,
            BrokerState::ControlledShutdown => begin_controlled_shutdown(context, id)?,
        };
    }
    context.sessions.touch(id, request.current_metadata_offset, context.elapsed_ms);
    records.append(&mut fail_directories(context, id, &request.offline_log_dirs)?);
    if let Some(cordoned) = &request.cordoned_log_dirs {
        records.append(&mut cordons::record(context, id, cordoned)?);
    }
    if next == BrokerState::ControlledShutdown {
        context.sessions.begin_shutdown(id, context.next_offset + records.len() as i64 - 1);
    }
    if next == BrokerState::ShutdownNow {
        // Elections wait for a fenced broker that has a session.
        context.sessions.lose(id);
    }
    let response = BrokerHeartbeatResponse {
        is_caught_up,
        is_fenced: matches!(next, BrokerState::Fenced | BrokerState::ShutdownNow),
        should_shut_down: next == BrokerState::ShutdownNow,
        ..BrokerHeartbeatResponse::default()
    };
    Ok((records, response))
}

/// The broker epoch is the offset of the registration record.
fn is_caught_up(context: &Context<'_>, request: &BrokerHeartbeatRequest) -> bool {
    let registered = context.image().broker(request.broker_id).map_or(i64::MAX, |broker| broker.epoch);
    request.current_metadata_offset >= registered
}

fn transition(
    context: &Context<'_>,
    request: &BrokerHeartbeatRequest,
    is_caught_up: bool,
) -> (BrokerState, BrokerState) {
    let id = request.broker_id;
    let broker = context.image().broker(id);
    let now = broker.map_or(BrokerState::Fenced, |broker| state_of(broker));
    // After starting a controlled shutdown, a broker must register again to be unfenced.
    let may_serve = is_caught_up && broker.is_some_and(|broker| !broker.in_controlled_shutdown);
    let next = match now {
        BrokerState::Fenced if request.want_shut_down => BrokerState::ShutdownNow,
        BrokerState::Fenced if !request.want_fence && may_serve => BrokerState::Unfenced,
        BrokerState::Unfenced if request.want_shut_down && (request.want_fence || !leads(context, id)) => {
            BrokerState::ShutdownNow
        }
        BrokerState::Unfenced if request.want_fence => BrokerState::Fenced,
        BrokerState::Unfenced if request.want_shut_down => BrokerState::ControlledShutdown,
        BrokerState::ControlledShutdown if !leads(context, id) && is_known_to_all(context, id) => {
            BrokerState::ShutdownNow
        }
        state => state,
    };
    (now, next)
}

fn state_of(broker: &BrokerRegistration) -> BrokerState {
    match (broker.fenced, broker.in_controlled_shutdown) {
        (true, _) => BrokerState::Fenced,
        (false, true) => BrokerState::ControlledShutdown,
        (false, false) => BrokerState::Unfenced,
    }
}

fn leads(context: &Context<'_>, broker: i32) -> bool {
    let mut partitions = context.image().topics().iter().flat_map(|topic| topic.partitions.values());
    partitions.any(|partition| partition.leader == broker)
}

/// Whether all active brokers have applied the records that moved this broker's leaderships. A controller failover
/// loses that offset, and the wait starts over.
fn is_known_to_all(context: &Context<'_>, broker: i32) -> bool {
    let offset = context.sessions.shutdown_offset(broker);
    offset.is_some_and(|offset| offset <= context.sessions.lowest_active_offset(context.image()))
}

/// Removes the broker from all ISRs and fences it.
pub(super) fn fence_broker(context: &mut Context<'_>, broker: i32) -> Result<Vec<MetadataRecord>, ApiError> {
    let Some(epoch) = context.image().broker(broker).map(|broker| broker.epoch) else {
        return Ok(Vec::new());
    };
    let mut records = leave(context.cluster(), broker);
    records.push(fence(broker, epoch));
    context.apply(&records)?;
    Ok(records)
}

fn unfence_broker(context: &mut Context<'_>, broker: i32) -> Result<Vec<MetadataRecord>, ApiError> {
    let Some(epoch) = context.image().broker(broker).map(|broker| broker.epoch) else {
        return Ok(Vec::new());
    };
    let mut records = vec![unfence(broker, epoch)];
    records.extend(arrive(context.cluster(), broker));
    context.apply(&records)?;
    context.sessions.note_unfenced(broker, context.elapsed_ms);
    Ok(records)
}

fn begin_controlled_shutdown(
    context: &mut Context<'_>,
    broker: i32,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let Some(epoch) = context.image().broker(broker).map(|broker| broker.epoch) else {
        return Ok(Vec::new());
    };
    let mut records = vec![MetadataRecord::from(BrokerRegistrationChangeRecord {
        broker_id: broker,
        broker_epoch: epoch,
        in_controlled_shutdown: 1,
        ..BrokerRegistrationChangeRecord::default()
    })];
    records.extend(leave(context.cluster(), broker));
    context.apply(&records)?;
    Ok(records)
}

/// Fences brokers with expired sessions one at a time, so that each election sees the previous ones, and then runs the
/// elections that are due.
pub(super) fn tick(context: &mut Context<'_>) -> Vec<MetadataRecord> {
    let mut records = Vec::new();
    for broker in context.sessions.expired(context.builder.image(), context.elapsed_ms) {
        records.append(&mut fence_broker(context, broker).unwrap_or_default());
    }
    records.append(&mut run_periodic_elections(context));
    records.append(&mut unclean_recovery::elect_due(context));
    records
}

fn run_periodic_elections(context: &mut Context<'_>) -> Vec<MetadataRecord> {
    let settings = &context.config.cluster;
    let unclean_ms = settings.unclean_election_interval_ms;
    let interval_ms =
        if settings.rebalance_enable { settings.rebalance_interval_ms.min(unclean_ms) } else { unclean_ms };
    let next_ms = context.elapsed_ms.saturating_add(interval_ms.max(1));
    match context.sessions.next_election_check_ms {
        Some(due_ms) if due_ms <= context.elapsed_ms => {}
        Some(_) => return Vec::new(),
        None => {
            context.sessions.next_election_check_ms = Some(next_ms);
            return Vec::new();
        }
    }
    context.sessions.next_election_check_ms = Some(next_ms);
    let mut records = elect_uncleanly(context.cluster());
    if context.apply(&records).is_err() {
        return Vec::new();
    }
    if settings.rebalance_enable {
        let is_new = |broker: i32| context.sessions.is_new(broker, context.elapsed_ms);
        let (mut balanced, has_more) = balance(context.cluster(), is_new);
        if context.apply(&balanced).is_ok() {
            records.append(&mut balanced);
        }
        if has_more {
            context.sessions.next_election_check_ms = Some(context.elapsed_ms);
        }
    }
    records
}

/// Fences a broker without waiting for its session to expire: its connection was reset and its port refuses
/// connections.
pub(super) fn connection_lost(context: &mut Context<'_>, broker: i32) -> Decision<()> {
    if context.sessions.is_colocated(broker) {
        return Decision { records: Vec::new(), response: () };
    }
    context.sessions.lose(broker);
    let is_serving = context.image().broker(broker).is_some_and(|broker| !broker.fenced);
    let records = if is_serving { fence_broker(context, broker).unwrap_or_default() } else { Vec::new() };
    Decision { records, response: () }
}

decision_response!(BrokerHeartbeatResponse, code);
