//! Notices a truncated log where Fetch does not report it, as before Kafka 2.7.
//!
//! After each change of the leader epoch, the leader is asked where the epoch of the last record ends (KIP-320). But with ZooKeeper,
//! a broker can restart in the same epoch. So after any failure, the last batches are also compared with the log.

use klamm_net::outgoing::Connection;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_record::BatchHeader;
use klamm_types::BrokerId;

use super::{
    ConsumerClosed, FetchContext, Next, fail, is_recreated, reroute, retry_elsewhere, rewind, rewind_to,
};
use crate::admin::{EpochEnd, EpochQuery};
use crate::consumer::partition_state::PartitionState;
use crate::consumer::recent::RecentBatches;
use crate::error::{ClientError, optional};
use crate::fetch::{DIVERGENCE_FROM, FetchPosition};

/// Leaves in `states` only the partitions whose position the leader's log agrees with.
pub(super) async fn check(
    context: &FetchContext,
    broker: BrokerId,
    connection: &Connection,
    states: &mut Vec<PartitionState>,
) -> Result<(), ConsumerClosed> {
    if connection.version_of::<FetchRequest>(i16::MAX).is_ok_and(|version| version >= DIVERGENCE_FROM) {
        return Ok(());
    }
    check_epochs(context, broker, states).await?;
    let rerouted: Vec<PartitionState> = states.extract_if(.., |state| state.is_rerouted).collect();
    for state in rerouted {
        if let Next::Continue(state) = check_batches(context, broker, state).await? {
            states.push(state);
        }
    }
    for state in states {
        state.recent.get_or_insert_default();
    }
    Ok(())
}

async fn check_batches(
    context: &FetchContext,
    broker: BrokerId,
    mut state: PartitionState,
) -> Result<Next, ConsumerClosed> {
    state.is_rerouted = false;
    let Some(recent) = state.recent.as_ref().filter(|recent| recent.len() > 0) else {
        return Ok(Next::Continue(state));
    };
    match first_replaced(context, broker, &state, recent).await {
        Ok(None) => Ok(Next::Continue(state)),
        Ok(Some(offset)) => {
            state.history.forget();
            rewind_to(context, state, offset).await
        }
        Err(error) if error.is_transient() => {
            retry_elsewhere(context, state, &error);
            Ok(Next::Removed)
        }
        Err(error) => fail(context, state, error.into()).await,
    }
}

/// The offset of the first of the batches that others have replaced. Unless the last one is among them, that takes one fetch.
async fn first_replaced(
    context: &FetchContext,
    broker: BrokerId,
    state: &PartitionState,
    recent: &RecentBatches,
) -> Result<Option<i64>, ClientError> {
    let is_replaced = async |index: usize| {
        let position =
            FetchPosition::new(&state.assignment.partition, state.topic_id, recent.offset_of(index), 1);
        let found = match context.cluster.fetch_partition(broker, position).await {
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => None,
            found => found?,
        };
        let header = found.and_then(|found| BatchHeader::parse(&found.bytes).ok());
        Ok::<_, ClientError>(header.is_some_and(|header| recent.is_replaced_by(index, &header)))
    };
    let mut replaced = recent.len() - 1;
    if !is_replaced(replaced).await? {
        return Ok(None);
    }
    let mut kept = 0;
    while kept < replaced {
        let middle = kept.midpoint(replaced);
        if is_replaced(middle).await? {
            replaced = middle;
        } else {
            kept = middle + 1;
        }
    }
    Ok(Some(recent.offset_of(replaced)))
}

async fn check_epochs(
    context: &FetchContext,
    broker: BrokerId,
    states: &mut Vec<PartitionState>,
) -> Result<(), ConsumerClosed> {
    // Each rewind drops an epoch or lowers a position.
    while states.iter().any(is_unchecked) {
        let unchecked: Vec<PartitionState> = states.extract_if(.., |state| is_unchecked(state)).collect();
        let queries: Vec<EpochQuery<'_>> = unchecked.iter().map(query).collect();
        let mut ends = optional(context.cluster.epoch_ends(broker, &queries).await);
        for state in unchecked {
            let end = match &mut ends {
                Ok(ends) => {
                    optional(ends.as_mut().and_then(|it| it.remove(&state.assignment.partition)).transpose())
                }
                Err(error) => Err(error.clone()),
            };
            if let Next::Continue(state) = apply(context, state, end.map(Option::flatten)).await? {
                states.push(state);
            }
        }
    }
    Ok(())
}

fn is_unchecked(state: &PartitionState) -> bool {
    (0..state.leader_epoch).contains(&state.history.last_epoch()) && state.checked_epoch != state.leader_epoch
}

fn query(state: &PartitionState) -> EpochQuery<'_> {
    EpochQuery {
        partition: &state.assignment.partition,
        epoch: state.history.last_epoch(),
        current_leader_epoch: state.leader_epoch,
    }
}

/// `end` is `None` if the broker does not tell.
async fn apply(
    context: &FetchContext,
    mut state: PartitionState,
    end: Result<Option<EpochEnd>, ClientError>,
) -> Result<Next, ConsumerClosed> {
    let end = match end {
        Ok(end) => end.filter(|end| end.end_offset >= 0),
        // A preferred replica is given up, because only the leader answers.
        Err(error) if error.is_transient() => {
            retry_elsewhere(context, state, &error);
            return Ok(Next::Removed);
        }
        Err(error) => return fail(context, state, error.into()).await,
    };
    let diverges = |end: &EpochEnd| end.epoch < state.history.last_epoch() || end.end_offset < state.position;
    let Some(end) = end.filter(diverges) else {
        state.checked_epoch = state.leader_epoch;
        return Ok(Next::Continue(state));
    };
    if is_recreated(context, &state).await {
        reroute(context, state);
        return Ok(Next::Removed);
    }
    rewind(context, state, (end.epoch, end.end_offset)).await
}
