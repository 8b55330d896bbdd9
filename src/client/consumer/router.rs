//! Routes partitions to one fetcher task for each broker. Fetchers return a partition when its leader changes.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, task};
use tokio::sync::mpsc;

use super::fetcher::{self, FetchContext, keeps_trying};
use super::partition_state::{PartitionState, TopicMatch};
use super::{Assignment, ConsumeError, ConsumerEvent};
use crate::address::Bootstrap;
use crate::cluster::{Channel, Cluster};
use crate::config::ConsumerOptions;
use crate::error::{BrokerError, ClientError};
use crate::options::waits::REPORT_FAILURES_AFTER;

/// How long a topic may be missing before it is considered deleted, since it may be about to be recreated.
const MISSING_MAX: Duration = Duration::from_secs(5);

enum Located {
    At(BrokerId),
    Later,
    Failed(ConsumeError),
}

/// The topics whose metadata lookup failed in this round, with the error.
type Unknown = HashMap<Arc<str>, ClientError>;

/// Runs until the consumer is dropped.
pub(super) async fn run(
    cluster: Cluster,
    options: ConsumerOptions,
    assignments: Vec<Assignment>,
    events: mpsc::Sender<ConsumerEvent>,
) {
    // A partition's failures have one deadline, across all of its requests.
    let cluster = cluster.once();
    let (returned, mut unrouted) = mpsc::unbounded_channel();
    let context =
        FetchContext { cluster: cluster.clone(), options: options.clone(), events: events.clone(), returned };
    let states = assignments.into_iter().map(|one| PartitionState::new(one, options.partition_bytes_max));
    let mut states: Vec<PartitionState> = states.collect();
    let mut fetchers: HashMap<BrokerId, mpsc::UnboundedSender<Vec<PartitionState>>> = HashMap::new();
    loop {
        let mut by_leader: BTreeMap<BrokerId, Vec<PartitionState>> = BTreeMap::new();
        let mut later = Vec::new();
        let mut unknown = Unknown::new();
        for mut state in states.drain(..) {
            let last = if state.is_read() {
                ConsumerEvent::Ended(state.assignment.partition)
            } else {
                match locate(&context, &mut state, &mut unknown).await {
                    Located::At(broker) => {
                        by_leader.entry(broker).or_default().push(state);
                        continue;
                    }
                    Located::Later => {
                        later.push(state);
                        continue;
                    }
                    Located::Failed(error) => ConsumerEvent::Failed(state.assignment.partition, error),
                }
            };
            if events.send(last).await.is_err() {
                return;
            }
        }
        for (leader, states) in by_leader {
            dispatch(&context, &mut fetchers, leader, states);
        }
        let failures = later.iter().map(|state| state.failures).max();
        states = later;
        // Collect returned partitions briefly, since leaders tend to move together.
        let returned = tokio::select! {
            state = unrouted.recv() => state,
            () = events.closed() => return,
            () = cluster.pause(failures.unwrap_or(0)), if failures.is_some() => None,
        };
        if let Some(state) = returned {
            if state.failures > 0 {
                cluster.pause(state.failures).await;
            }
            states.push(state);
        }
        while let Ok(state) = unrouted.try_recv() {
            states.push(state);
        }
        for state in states.iter().filter(|state| state.failures > 0) {
            cluster.forget_topic(&state.topic);
        }
    }
}

/// Finds the broker to fetch a partition from. A recreated topic is read from the beginning, unless the assignment has
/// an end offset.
async fn locate(context: &FetchContext, state: &mut PartitionState, unknown: &mut Unknown) -> Located {
    let cluster = &context.cluster;
    if let Some(failed) = check_failures(context, state).await {
        return failed;
    }
    let began = cluster.clock().elapsed();
    let known = match unknown.get(&state.topic) {
        Some(error) => Err(error.clone()),
        None => cluster.topic(&state.topic, false).await,
    };
    let topic = match known {
        Ok(topic) => topic,
        Err(error) => {
            unknown.insert(Arc::clone(&state.topic), error.clone());
            return match error.code() {
                Some(ErrorCode::UnknownTopicOrPartition) => handle_missing(context, state, error).await,
                _ => {
                    state.failing_since.get_or_insert(began);
                    let is_enough = !error.is_transient();
                    wait(context, state, error, is_enough).await
                }
            };
        }
    };
    let Some(partition) = topic.partition(state.assignment.partition.partition) else {
        let error = broker_error(state, ErrorCode::UnknownTopicOrPartition);
        return handle_missing(context, state, error).await;
    };
    match state.match_topic(topic.id, partition.leader_epoch.0) {
        TopicMatch::Same => {}
        TopicMatch::Previous => {
            let error = broker_error(state, ErrorCode::UnknownTopicId);
            return wait(context, state, error, false).await;
        }
        TopicMatch::Recreated if state.assignment.end.is_some() => {
            return Located::Failed(ConsumeError::TopicRecreated);
        }
        TopicMatch::Recreated => {
            state.restart_for_new_topic();
            let partition = state.assignment.partition.clone();
            // If the consumer is gone, the main loop notices.
            let _ =
                context.events.send(ConsumerEvent::TopicRecreated { partition, topic_id: topic.id }).await;
        }
    }
    state.found(topic.id, partition.leader_epoch.0);
    let Some(leader) = partition.leader else {
        let error = cluster.leaderless_error(&topic.name, partition);
        // No election can fix an offline partition, so report it immediately.
        let keeps_trying = keeps_trying(context, state);
        let is_enough =
            matches!(error, ClientError::Offline { is_permanent, .. } if is_permanent || keeps_trying);
        return wait(context, state, error, is_enough).await;
    };
    let brokers = &cluster.latest().brokers;
    let now = cluster.options().clock.elapsed();
    state
        .preferred_replica
        .take_if(|(preferred_replica, until)| *until <= now || !brokers.contains_key(preferred_replica));
    Located::At(state.preferred_replica.map_or(leader, |(preferred_replica, _)| preferred_replica))
}

/// Fails a partition whose failures have lasted too long, and reports those that last.
async fn check_failures(context: &FetchContext, state: &mut PartitionState) -> Option<Located> {
    let (since, error) = state.failing_since.zip(state.last_failure.clone())?;
    let options = context.cluster.options();
    let now = options.clock.elapsed();
    // A partition whose tier fails is unavailable, like one without a leader.
    let is_tier_overdue = state.tier_failed_at.is_some_and(|at| now >= at + options.leaderless_timeout());
    let is_given_up = match error {
        ClientError::NoBroker { .. } => !context.cluster.outlasts_outages(),
        ClientError::Unreachable { .. } => true,
        _ => false,
    };
    let is_reported_at_once = matches!(error, ClientError::NoBroker { .. }) && keeps_trying(context, state);
    let lasted = now.saturating_sub(since);
    if is_tier_overdue || is_given_up || is_reported_at_once || lasted >= options.read_timeout() {
        return fail_or_delay(context, state, error).await;
    }
    if lasted >= REPORT_FAILURES_AFTER {
        delay(context, state, error).await;
    }
    None
}

fn broker_error(state: &PartitionState, code: ErrorCode) -> ClientError {
    BrokerError { code, about: state.assignment.partition.to_string(), message: None }.into()
}

/// Handles a partition that is missing from metadata. It is waited for only if it existed before.
async fn handle_missing(context: &FetchContext, state: &mut PartitionState, error: ClientError) -> Located {
    let now = context.cluster.options().clock.elapsed();
    let since = *state.missing_since.get_or_insert(now);
    // The only broker of a directory has no outdated metadata.
    let is_final =
        state.assignment.end.is_some() && matches!(context.cluster.bootstrap(), Bootstrap::Dial(_));
    let is_confirmed = is_final || !state.was_found || now.saturating_sub(since) >= MISSING_MAX;
    wait(context, state, error, is_confirmed).await
}

/// Records a failure and retries later. With `is_enough`, the retry limit is considered reached.
async fn wait(
    context: &FetchContext,
    state: &mut PartitionState,
    error: ClientError,
    is_enough: bool,
) -> Located {
    state.note_failure(&error, context.cluster.clock().elapsed());
    let failed = if is_enough { fail_or_delay(context, state, error).await } else { None };
    failed.unwrap_or(Located::Later)
}

/// Fails a partition. If the consumer retries indefinitely and the error is transient, reports the delay once instead.
async fn fail_or_delay(
    context: &FetchContext,
    state: &mut PartitionState,
    error: ClientError,
) -> Option<Located> {
    if !keeps_trying(context, state) || !error.is_transient() {
        return Some(Located::Failed(error.into()));
    }
    delay(context, state, error).await;
    None
}

/// Reports the first error of each series of failures.
async fn delay(context: &FetchContext, state: &mut PartitionState, error: ClientError) {
    if std::mem::replace(&mut state.is_delayed, true) {
        return;
    }
    let partition = state.assignment.partition.clone();
    if keeps_trying(context, state) {
        // If the consumer is gone, the main loop notices.
        let _ = context.events.send(ConsumerEvent::Delayed(partition, error)).await;
    } else {
        context.cluster.options().report_wait(format_args!("{}; retrying", error.naming(&partition)));
    }
}

fn dispatch(
    context: &FetchContext,
    fetchers: &mut HashMap<BrokerId, mpsc::UnboundedSender<Vec<PartitionState>>>,
    leader: BrokerId,
    states: Vec<PartitionState>,
) {
    let states = match fetchers.get(&leader) {
        Some(fetcher) => match fetcher.send(states) {
            Ok(()) => return,
            Err(mpsc::error::SendError(states)) => states,
        },
        None => states,
    };
    let (fetcher, inbox) = mpsc::unbounded_channel();
    // This cannot fail, because the receiver is still in scope.
    let _ = fetcher.send(states);
    fetchers.insert(leader, fetcher);
    let context = context.clone();
    task::spawn(async move {
        match context.cluster.connection(leader, Channel::Fetch).await {
            Ok(connection) => fetcher::run(context, leader, connection, inbox).await,
            Err(error) => fetcher::return_all(&context, inbox, &error).await,
        }
    });
}
