//! Interprets empty Fetch responses below the end offset.
//!
//! Compaction leaves gaps for which the broker sends nothing. But it also sends nothing, with no error and the same
//! high watermark, if records in remote storage did not arrive within `remote.fetch.max.wait.ms`. A gap is therefore
//! assumed only if a later batch follows it, or if several responses in a row were empty and the offset is in the
//! broker's local log.

use std::time::Duration;

use super::ConsumeError;
use super::fetcher::FetchContext;
use super::partition_state::PartitionState;
use crate::error::ClientError;

/// The number of consecutive empty responses needed. All but the first waited for
/// [`crate::ConsumerOptions::fetch_wait_max`].
const EMPTY_FETCHES_MIN: u32 = 3;

pub(super) enum EmptyFetch {
    /// There are no records before this offset.
    Gap(i64),
    /// Fetch again.
    Inconclusive,
    /// The records exist but were not delivered in time.
    TimedOut(ConsumeError),
}

/// Handles an empty response for a partition whose end offset is visible but not yet reached.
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
    if !context.cluster.is_remote(&state.assignment.partition, state.position).await? {
        return Ok(EmptyFetch::Gap(state.assignment.end.unwrap_or(state.position)));
    }
    let after: Duration = now.saturating_sub(state.empty_since);
    Ok(if after >= options.api_timeout {
        EmptyFetch::TimedOut(ConsumeError::Undelivered { offset: state.position, after })
    } else {
        EmptyFetch::Inconclusive
    })
}
