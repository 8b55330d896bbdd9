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
use super::place::Place;
use super::puller::{Setting, look_up};
use crate::cluster::{Cluster, Lane};
use crate::error::ClientError;

/// So many answers in a row prove something; all but the first had [`super::ConsumerOptions::fetch_wait_max`].
const SILENCES_MIN: u32 = 3;
/// `ListOffsets`: the first offset that the broker has on its own disk, and the first version that can ask for it.
const EARLIEST_LOCAL: i64 = -4;
const EARLIEST_LOCAL_FROM: i16 = 8;

/// What an answer without records says.
pub(super) enum Silence {
    /// Nothing stands before this offset.
    Hole(i64),
    /// Nothing yet: it is asked again.
    Unproven,
    /// Enough: what is there does not come.
    Endless(ConsumeError),
}

/// One more answer without records at the place's position, though its end is shown.
pub(super) async fn judge(setting: &Setting, place: &mut Place) -> Result<Silence, ClientError> {
    let options = setting.cluster.options();
    let now = options.clock.elapsed();
    if place.silences == 0 {
        place.silent_since = now;
    }
    place.silences += 1;
    if !place.silences.is_multiple_of(SILENCES_MIN) {
        return Ok(Silence::Unproven);
    }
    if !is_remote(&setting.cluster, &place.assignment.partition, place.position).await? {
        return Ok(Silence::Hole(place.assignment.end.unwrap_or(place.position)));
    }
    let after: Duration = now.saturating_sub(place.silent_since);
    Ok(match after >= options.api_timeout {
        true => Silence::Endless(ConsumeError::Undelivered { offset: place.position, after }),
        false => Silence::Unproven,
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
    Ok(look_up(cluster, partition, EARLIEST_LOCAL).await? > offset)
}
