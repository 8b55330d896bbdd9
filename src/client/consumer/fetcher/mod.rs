//! The task that fetches from one broker, one request ahead of the caller.

mod truncation;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_net::outgoing::{Connection, Pending};
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use klamm_protocol::{ApiKey, ErrorCode, gap};
use klamm_record::BatchError;
use klamm_types::{BrokerId, duration_of_ms};
use tokio::sync::mpsc;

use super::fetched::Fetched;
use super::partition_state::{PartitionState, TopicMatch};
use super::{ConsumeError, ConsumerEvent, legacy, validation};
use crate::admin::{EARLIEST, LATEST};
use crate::cluster::Cluster;
use crate::config::{ConsumerOptions, IsolationLevel, OffsetReset};
use crate::empty_fetch::EmptyFetch;
use crate::error::ClientError;
use crate::fetch::{self, FetchOptions, FetchPosition};

/// A batch is considered corrupt after this many partial responses, each with twice the previous fetch size.
const PARTIAL_RESPONSES_MAX: u32 = 32;

/// A topic's id or name, whichever the response has, and a partition.
type Key<'a> = (&'a [u8], i32);

/// State shared by all fetchers of a consumer.
#[derive(Clone)]
pub(super) struct FetchContext {
    pub(super) cluster: Cluster,
    pub(super) options: ConsumerOptions,
    pub(super) events: mpsc::Sender<ConsumerEvent>,
    /// Returns partitions to the router.
    pub(super) returned: mpsc::UnboundedSender<PartitionState>,
}

/// What happens to a partition after a response.
#[allow(clippy::large_enum_variant, reason = "a short-lived return value, one per response")]
pub(super) enum Next {
    Continue(PartitionState),
    /// It has ended, failed or been returned to the router.
    Removed,
}

/// The consumer was dropped.
pub(super) struct ConsumerClosed;

/// Fetches until the connection fails or the consumer is dropped.
pub(super) async fn run(
    context: FetchContext,
    broker: BrokerId,
    connection: Connection,
    mut inbox: mpsc::UnboundedReceiver<Vec<PartitionState>>,
) {
    let mut states: Vec<PartitionState> = Vec::new();
    loop {
        while let Ok(more) = inbox.try_recv() {
            states.extend(more);
        }
        if states.is_empty() {
            match inbox.recv().await {
                Some(more) => states.extend(more),
                None => return,
            }
        }
        let outcome = tokio::select! {
            outcome = fetch_once(&context, broker, &connection, &mut states) => outcome,
            () = context.events.closed() => return,
        };
        if outcome.is_err() {
            return;
        }
        if let Some(error) = connection.broken() {
            states.into_iter().for_each(|state| reroute(&context, state));
            return return_all(&context, inbox, &error.into()).await;
        }
    }
}

async fn fetch_once(
    context: &FetchContext,
    broker: BrokerId,
    connection: &Connection,
    states: &mut Vec<PartitionState>,
) -> Result<(), ConsumerClosed> {
    truncation::check(context, broker, connection, states).await?;
    if states.is_empty() {
        return Ok(());
    }
    let cluster = &context.cluster;
    let sent_at = cluster.clock().elapsed();
    let fetched = async {
        let pending = start_fetch(context, connection, states)?;
        let response =
            cluster.watch(connection, ApiKey::Fetch, context.options.fetch_wait_max, pending.response());
        let response = cluster.await_response(broker, connection, response).await?;
        match ErrorCode::from_wire(response.error_code) {
            ErrorCode::None => Ok(response),
            code => Err(ClientError::of_read(code, "fetch".to_owned())),
        }
    };
    let response = match fetched.await {
        Ok(response) => response,
        Err(error) => {
            // A suspension of this process is not the broker's fault.
            let began =
                sent_at.max(cluster.clock().elapsed().saturating_sub(cluster.options().request_timeout));
            for mut state in states.drain(..) {
                state.note_failure(&error, began);
                reroute(context, state);
            }
            return Ok(());
        }
    };
    cluster.options().report_throttling(broker, response.throttle_time_ms);
    let resumes_at = cluster.clock().elapsed() + duration_of_ms(response.throttle_time_ms);
    let is_throttled = response.throttle_time_ms > 0;
    handle_response(context, states, response).await?;
    // The broker reads no request before then (KIP-219).
    if is_throttled {
        cluster.clock().wait_until(resumes_at).await;
    }
    Ok(())
}

/// Returns all queued partitions to the router, because the broker is unreachable.
pub(super) async fn return_all(
    context: &FetchContext,
    mut inbox: mpsc::UnboundedReceiver<Vec<PartitionState>>,
    error: &ClientError,
) {
    inbox.close();
    while let Some(states) = inbox.recv().await {
        states.into_iter().for_each(|state| retry_elsewhere(context, state, error));
    }
}

pub(super) fn retry_elsewhere(context: &FetchContext, mut state: PartitionState, error: &ClientError) {
    state.note_failure(error, context.cluster.clock().elapsed());
    reroute(context, state);
}

pub(super) fn reroute(context: &FetchContext, state: PartitionState) {
    // The send fails only if the consumer is gone.
    let _ = context.returned.send(PartitionState { preferred_replica: None, is_rerouted: true, ..state });
}

fn start_fetch<'a>(
    context: &FetchContext,
    connection: &Connection,
    states: &'a [PartitionState],
) -> Result<Pending<FetchRequest>, ClientError> {
    let options = &context.options;
    let position = |state: &'a PartitionState| FetchPosition {
        partition: &state.assignment.partition,
        topic_id: state.topic_id,
        offset: state.position,
        leader_epoch: state.leader_epoch,
        last_fetched_epoch: state.history.last_epoch(),
        bytes_max: state.bytes_max,
    };
    let positions: Vec<FetchPosition<'_>> = states.iter().map(position).collect();
    // With end offsets, the data already exists and no wait is needed, except after an empty response.
    let is_available = states
        .iter()
        .all(|state| state.assignment.end.is_some() && !state.empty_fetches.are_at(state.position));
    let wait = if is_available { Duration::ZERO } else { options.fetch_wait_max };
    let options = FetchOptions {
        wait,
        bytes_min: options.fetch_bytes_min,
        bytes_max: options.fetch_bytes_max,
        isolation: options.isolation,
        rack: &options.rack,
        is_copier: false,
    };
    Ok(fetch::start(connection, &positions, options, context.cluster.options().request_timeout)?)
}

/// Processes a response. Partitions that returned records move to the end of the next request, so that none starves
/// when responses are full.
async fn handle_response(
    context: &FetchContext,
    states: &mut Vec<PartitionState>,
    response: FetchResponse,
) -> Result<(), ConsumerClosed> {
    let has_names = response.responses.first().is_some_and(|topic| !topic.topic.is_empty());
    let mut by_partition: HashMap<Key<'_>, &PartitionData> = HashMap::new();
    let mut is_empty = true;
    for topic in &response.responses {
        let key = if has_names { &topic.topic.as_bytes()[..] } else { &topic.topic_id.0[..] };
        for partition in &topic.partitions {
            is_empty &= !has_records(partition);
            by_partition.insert((key, partition.partition_index), partition);
        }
    }
    let mut waiting = Vec::with_capacity(states.len());
    let mut served = Vec::new();
    let mut is_stalled = is_empty;
    for state in states.drain(..) {
        let key = if has_names { state.topic.as_bytes() } else { &state.topic_id.0[..] };
        let data = by_partition.get(&(key, state.assignment.partition.partition)).copied().cloned();
        let is_served = data.as_ref().is_some_and(has_records);
        let before = state.position;
        match handle_partition(context, state, data, is_empty).await? {
            Next::Continue(state) => {
                is_stalled &= state.position == before;
                if is_served { served.push(state) } else { waiting.push(state) }
            }
            Next::Removed => is_stalled = false,
        }
    }
    waiting.append(&mut served);
    *states = waiting;
    if is_stalled && states.iter().all(|state| state.assignment.end.is_some()) {
        // Back off: a new leader's high watermark can lag below the end offset.
        context.cluster.pause(1).await;
    }
    Ok(())
}

fn has_records(data: &PartitionData) -> bool {
    data.records.as_ref().is_some_and(|records| !records.is_empty())
}

async fn handle_partition(
    context: &FetchContext,
    mut state: PartitionState,
    data: Option<PartitionData>,
    is_response_empty: bool,
) -> Result<Next, ConsumerClosed> {
    let Some(data) = data else { return handle_omission(context, state).await };
    match ErrorCode::from_wire(data.error_code) {
        ErrorCode::None => {}
        code => return handle_error(context, state, code).await,
    }
    state.note_response(has_records(&data));
    let now = context.cluster.options().clock.elapsed();
    if data.preferred_read_replica >= 0 {
        // The response has no records, only a redirect to a replica in the same rack.
        let until = now + context.cluster.options().metadata_age_max;
        state.preferred_replica = Some((BrokerId(data.preferred_read_replica), until));
        let _ = context.returned.send(state);
        return Ok(Next::Removed);
    }
    let is_preference_expired = state.preferred_replica.is_some_and(|(_, until)| until <= now);
    if data.diverging_epoch.end_offset >= 0 {
        if is_recreated(context, &state).await {
            reroute(context, state);
            return Ok(Next::Removed);
        }
        let agreed = (data.diverging_epoch.epoch, data.diverging_epoch.end_offset);
        return rewind(context, state, agreed).await;
    }
    let shown = match context.options.isolation {
        IsolationLevel::ReadCommitted if data.last_stable_offset >= 0 => data.last_stable_offset,
        _ => data.high_watermark,
    };
    if (shown..data.high_watermark).contains(&state.position)
        && state.transaction_wait.is_due(shown, context.cluster.clock().now_ms(), || false)
    {
        emit(context, ConsumerEvent::Blocked(state.assignment.partition.clone(), shown)).await?;
    }
    let is_gap = gap::is_in(&data.unknown_tags);
    state.has_seen_end |= state.assignment.end.is_some_and(|end| end <= shown);
    let (fetched, damage) = take_batches(context, &mut state, data);
    let is_empty_fetch = fetched.is_none() && is_response_empty;
    if let Some(fetched) = fetched {
        state.resets_to_earliest = false;
        emit(context, ConsumerEvent::Data(fetched)).await?;
    }
    if let Some(damage) = damage {
        return fail(context, state, damage).await;
    }
    if is_empty_fetch && let Err(error) = handle_empty_fetch(context, &mut state, shown, is_gap).await {
        return fail(context, state, error).await;
    }
    if state.is_at_end() {
        emit(context, ConsumerEvent::Ended(state.assignment.partition)).await?;
        return Ok(Next::Removed);
    }
    if is_preference_expired {
        reroute(context, state);
        return Ok(Next::Removed);
    }
    Ok(Next::Continue(state))
}

/// Passes offsets without records below `shown` where the assignment has an end, and otherwise warns of them.
async fn handle_empty_fetch(
    context: &FetchContext,
    state: &mut PartitionState,
    shown: i64,
    is_gap: bool,
) -> Result<(), ConsumeError> {
    let PartitionState { empty_fetches, assignment, position, has_seen_end, .. } = state;
    if let Some(end) = assignment.end.filter(|end| *has_seen_end && shown.max(*position) < *end)
        && context.cluster.is_end_lost(empty_fetches, &assignment.partition, *position..end)
    {
        return Err(ConsumeError::EndLost { before: end, now: shown });
    }
    if assignment.end.is_none() && *position < shown && !is_gap {
        context.cluster.watch_empty_fetch(empty_fetches, &assignment.partition, *position..shown).await;
    }
    let Some(end) = assignment.end.filter(|end| (*position + 1..=shown).contains(end)) else { return Ok(()) };
    // An empty response ends the partition's failures, so those of the lookups need their own deadline.
    let cluster = context.cluster.retrying_for(context.cluster.options().read_timeout());
    match cluster.judge_empty_fetch(empty_fetches, &assignment.partition, *position..end, is_gap).await? {
        EmptyFetch::Gap(end) => *position = end,
        EmptyFetch::Inconclusive | EmptyFetch::Remote => {}
    }
    Ok(())
}

/// Handles a partition that a response leaves out, as Kafka does while the records would exceed a quota. A batch may be larger
/// than the quota ever allows.
async fn handle_omission(context: &FetchContext, mut state: PartitionState) -> Result<Next, ConsumerClosed> {
    let options = context.cluster.options();
    let now = options.clock.elapsed();
    let after = now.saturating_sub(*state.throttled_since.get_or_insert(now));
    if keeps_trying(context, &state) || after < options.read_timeout() {
        return Ok(Next::Continue(state));
    }
    let partition = state.assignment.partition.to_string();
    let error = ClientError::Undelivered { partition, offset: state.position, after, is_remote: false };
    fail(context, state, error.into()).await
}

/// Handles the error code that a Fetch response has for one partition.
async fn handle_error(
    context: &FetchContext,
    mut state: PartitionState,
    code: ErrorCode,
) -> Result<Next, ConsumerClosed> {
    match code {
        // A follower may be lagging, and a recreated topic has other offsets: the router resolves both.
        ErrorCode::OffsetOutOfRange
            if state.preferred_replica.is_some() || is_recreated(context, &state).await =>
        {
            reroute(context, state);
            Ok(Next::Removed)
        }
        ErrorCode::OffsetOutOfRange if !is_surely_out_of_range(context, &state).await => {
            let partition = state.assignment.partition.to_string();
            retry_elsewhere(context, state, &ClientError::of_read(ErrorCode::NotLeaderOrFollower, partition));
            Ok(Next::Removed)
        }
        ErrorCode::OffsetOutOfRange => reset_offset(context, state).await,
        ErrorCode::CorruptMessage if state.preferred_replica.is_none() => {
            let error = corrupt(&state, "the broker cannot read it (CORRUPT_MESSAGE)");
            fail(context, state, error).await
        }
        code if code.is_retriable() || code == ErrorCode::UnknownServerError => {
            let (cluster, partition) = (&context.cluster, &state.assignment.partition);
            let error = ClientError::of_read(code, partition.to_string());
            if code == ErrorCode::KafkaStorageError
                && cluster.is_remote(partition, state.position).await.unwrap_or(false)
            {
                state.tier_failed_at.get_or_insert(cluster.clock().elapsed());
                if !std::mem::replace(&mut state.is_delayed, true) {
                    emit(context, ConsumerEvent::Delayed(partition.clone(), error.clone())).await?;
                }
            }
            retry_elsewhere(context, state, &error);
            Ok(Next::Removed)
        }
        code => fail(context, state, ConsumeError::Rejected(code)).await,
    }
}

fn corrupt(state: &PartitionState, why: impl std::fmt::Display) -> ConsumeError {
    ConsumeError::Corrupt { offset: state.position, next: None, why: why.to_string() }
}

/// Returns the valid batches of a response and any corruption after them, and advances the position.
fn take_batches(
    context: &FetchContext,
    state: &mut PartitionState,
    data: PartitionData,
) -> (Option<Fetched>, Option<ConsumeError>) {
    let came = data.records.as_ref().and_then(|records| records.inline()).cloned().unwrap_or_default();
    let from = state.position;
    let bytes = match legacy::up_convert(&came) {
        Ok(bytes) => bytes,
        Err(BatchError::Truncated { .. }) => Bytes::new(),
        Err(error) => return (None, Some(corrupt(state, error))),
    };
    let mut valid = validation::valid_prefix(state, &bytes, data.high_watermark, context.options.check_crcs);
    if valid.bytes == 0 {
        if !came.is_empty() {
            state.bytes_max = state.bytes_max.saturating_mul(2);
            state.partial_responses += 1;
        }
        if state.partial_responses >= PARTIAL_RESPONSES_MAX {
            valid.damage = Some(corrupt(state, "its length exceeds the data that the broker has"));
        }
        return (None, valid.damage);
    }
    state.partial_responses = 0;
    let mut aborted: Vec<(i64, i64)> = data
        .aborted_transactions
        .unwrap_or_default()
        .iter()
        .map(|aborted| (aborted.producer_id, aborted.first_offset))
        .collect();
    aborted.sort_unstable_by_key(|&(_, first_offset)| first_offset);
    let fetched = Fetched {
        topic: Arc::clone(&state.topic),
        partition: state.assignment.partition.partition,
        from,
        end: state.assignment.end.unwrap_or(i64::MAX),
        batches: bytes.slice(..valid.bytes),
        log_start: data.log_start_offset,
        last_stable: data.last_stable_offset,
        high_watermark: data.high_watermark,
        aborted,
        follows_failure: std::mem::take(&mut state.has_failed),
    };
    (Some(fetched), valid.damage)
}

/// A broker that is cut off from its cluster says so of the records that its successor has accepted.
async fn is_surely_out_of_range(context: &FetchContext, state: &PartitionState) -> bool {
    let (cluster, partition) = (&context.cluster, &state.assignment.partition);
    if cluster.confirms_leader(partition, state.leader_epoch).await {
        return true;
    }
    cluster.offset_at(partition, EARLIEST).await.is_ok_and(|start| state.position < start)
}

/// Resets an out-of-range position according to `auto.offset.reset`.
async fn reset_offset(context: &FetchContext, mut state: PartitionState) -> Result<Next, ConsumerClosed> {
    let offset = state.position;
    let timestamp = match context.options.offset_reset {
        _ if state.resets_to_earliest => EARLIEST,
        OffsetReset::Earliest => EARLIEST,
        OffsetReset::Latest => LATEST,
        OffsetReset::None => return fail(context, state, ConsumeError::OutOfRange { offset }).await,
    };
    match context.cluster.offset_at(&state.assignment.partition, timestamp).await {
        Ok(to) => {
            state.position = to;
            state.history.forget();
            state.recent = None;
            let partition = state.assignment.partition.clone();
            emit(context, ConsumerEvent::PositionReset { partition, from: offset, to }).await?;
            if state.is_at_end() {
                emit(context, ConsumerEvent::Ended(state.assignment.partition)).await?;
                return Ok(Next::Removed);
            }
            Ok(Next::Continue(state))
        }
        Err(error) if error.is_retriable() => {
            retry_elsewhere(context, state, &error);
            Ok(Next::Removed)
        }
        Err(error) => fail(context, state, error.into()).await,
    }
}

/// Rewinds after log truncation. `agreed` is the diverging epoch and its end offset in the leader's log.
pub(super) async fn rewind(
    context: &FetchContext,
    mut state: PartitionState,
    agreed: (i32, i64),
) -> Result<Next, ConsumerClosed> {
    let to = state.history.rewind(state.position, agreed);
    rewind_to(context, state, to).await
}

pub(super) async fn rewind_to(
    context: &FetchContext,
    mut state: PartitionState,
    to: i64,
) -> Result<Next, ConsumerClosed> {
    let from = state.position;
    state.recent.iter_mut().for_each(|recent| recent.forget_from(to));
    if to < from && context.options.offset_reset == OffsetReset::None {
        return fail(context, state, ConsumeError::LogTruncated { offset: from, agreed: to }).await;
    }
    state.position = to;
    if to < from {
        let partition = state.assignment.partition.clone();
        emit(context, ConsumerEvent::PositionReset { partition, from, to }).await?;
    }
    Ok(Next::Continue(state))
}

/// Whether the topic was recreated, which a fetch by name does not reveal. If that is unknown, returns true so that the
/// router checks.
pub(super) async fn is_recreated(context: &FetchContext, state: &PartitionState) -> bool {
    context.cluster.forget_topic(&state.topic);
    let Ok(topic) = context.cluster.topic(&state.topic, false).await else { return true };
    let partition = topic.partition(state.assignment.partition.partition);
    partition.is_none_or(|one| state.match_topic(topic.id, one.leader_epoch.0) != TopicMatch::Same)
}

pub(super) async fn fail(
    context: &FetchContext,
    state: PartitionState,
    error: ConsumeError,
) -> Result<Next, ConsumerClosed> {
    emit(context, ConsumerEvent::Failed(state.assignment.partition, error)).await?;
    Ok(Next::Removed)
}

async fn emit(context: &FetchContext, pulled: ConsumerEvent) -> Result<(), ConsumerClosed> {
    context.events.send(pulled).await.map_err(|_| ConsumerClosed)
}

pub(super) fn keeps_trying(context: &FetchContext, state: &PartitionState) -> bool {
    context.options.retries_forever && state.assignment.end.is_none()
}
