//! Finds out whether a broker is loading its share coordinator. No request covers all its partitions, so each is asked
//! for the state of a group that does not exist.

use std::collections::BTreeSet;

use klamm_client::{BrokerError, ClientError, Cluster, ClusterMetadata};
use klamm_coordinator::group_partition;
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, SHARE_STATE_TOPIC};

/// How many group names are tried for each partition.
const NAMES_PER_PARTITION: i32 = 100;

/// Fails while it is loading. Without the permission `ClusterAction`, that cannot be seen.
pub(super) async fn check_loaded(
    cluster: &Cluster,
    broker: BrokerId,
    metadata: &ClusterMetadata,
) -> Result<(), ClientError> {
    let Some(topic) = metadata.topics.get(SHARE_STATE_TOPIC) else { return Ok(()) };
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let led = topic.partitions.iter().filter(|partition| partition.leader == Some(broker));
    let mut remaining: BTreeSet<i32> = led.map(|partition| partition.partition).collect();
    for number in 0..count.saturating_mul(NAMES_PER_PARTITION) {
        if remaining.is_empty() {
            break;
        }
        // A key must name a partition that exists, and is hashed as a group id is.
        let group = format!("klamm-wait-{number}");
        if !remaining.remove(&group_partition(&format!("{group}:{}:0", topic.id), count)) {
            continue;
        }
        match cluster.read_share_state(broker, &group, topic.id).await {
            Ok(code @ ErrorCode::CoordinatorLoadInProgress) => {
                return Err(
                    BrokerError { code, about: "its share coordinator".to_owned(), message: None }.into()
                );
            }
            Err(error) if error.is_retriable() => return Err(error),
            // The client lacks the permission, or the broker the API.
            Ok(ErrorCode::ClusterAuthorizationFailed) | Err(_) => break,
            Ok(_) => {}
        }
    }
    Ok(())
}
