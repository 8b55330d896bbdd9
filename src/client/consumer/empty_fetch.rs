//! Answers without records where records may be.
//!
//! Compaction leaves holes, and nothing is ever sent of them. But a broker also sends nothing where the records are in
//! remote storage and did not come in time (`remote.fetch.max.wait.ms`), with the same high watermark and no error. So a
//! hole is taken for one where a batch stands behind it, or where the broker has said nothing several times over, with
//! time to find something, and says that what it has on its own disk reaches as far back.

use std::time::Duration;

use klamm_protocol::messages::list_offsets_request::ListOffsetsRequest;
use klamm_types::TopicPartition;

use super::ConsumeError;
use super::fetcher::{FetchContext, list_offset};
use super::partition_state::PartitionState;
use crate::cluster::{Cluster, Lane};
use crate::error::ClientError;

/// So many answers in a row prove something; all but the first had [`super::ConsumerOptions::fetch_wait_max`].
const EMPTY_FETCHES_MIN: u32 = 3;
/// `ListOffsets`: the first offset that the broker has on its own disk, and the first version that can ask for it.
const EARLIEST_LOCAL: i64 = -4;
const EARLIEST_LOCAL_FROM: i16 = 8;

/// What an answer without records says.
pub(super) enum EmptyFetch {
    /// Nothing stands before this offset.
    Gap(i64),
    /// Nothing yet: it is asked again.
    Inconclusive,
    /// Enough: what is there does not come.
    TimedOut(ConsumeError),
}

/// One more answer without records at the place's position, though its end is shown.
pub(super) async fn classify(
    context: &FetchContext,
    state: &mut PartitionState,
) -> Result<EmptyFetch, ClientError> {
    let options = context.cluster.options();
    let now = options.clock.elapsed();
    if state.empty_fetches == 0 {
        state.empty_since = now;
    }
    state.empty_fetches += 1;
    if !state.empty_fetches.is_multiple_of(EMPTY_FETCHES_MIN) {
        return Ok(EmptyFetch::Inconclusive);
    }
    if !is_remote(&context.cluster, &state.assignment.partition, state.position).await? {
        return Ok(EmptyFetch::Gap(state.assignment.end.unwrap_or(state.position)));
    }
    let after: Duration = now.saturating_sub(state.empty_since);
    Ok(match after >= options.api_timeout {
        true => EmptyFetch::TimedOut(ConsumeError::Undelivered { offset: state.position, after }),
        false => EmptyFetch::Inconclusive,
    })
}

/// Whether an offset lies before what the leader has on its own disk. Leaders that cannot say so have no remote storage
/// that Kafka knows of.
pub(crate) async fn is_remote(
    cluster: &Cluster,
    partition: &TopicPartition,
    offset: i64,
) -> Result<bool, ClientError> {
    let (leader, _) = cluster.leader(partition).await?;
    let connection = cluster.connection(leader, Lane::Requests).await?;
    if connection.version_of::<ListOffsetsRequest>(i16::MAX)? < EARLIEST_LOCAL_FROM {
        return Ok(false);
    }
    Ok(list_offset(cluster, partition, EARLIEST_LOCAL).await? > offset)
}
