//! Notices a truncated log where Fetch does not report it, as before Kafka 2.7. After each change of the leader epoch, the leader
//! is asked where the epoch of the last record ends (KIP-320).

use klamm_net::outgoing::Connection;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_types::BrokerId;

use super::fetcher::{
    ConsumerClosed, FetchContext, Next, fail, is_recreated, reroute, retry_elsewhere, rewind,
};
use super::partition_state::PartitionState;
use crate::admin::{EpochEnd, EpochQuery};
use crate::error::{ClientError, optional};
use crate::fetch::DIVERGENCE_FROM;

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
