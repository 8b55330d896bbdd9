//! Finds out whether a broker is loading its share coordinator. No request covers all its partitions, so each is asked
//! for the state of a group that does not exist.

use std::collections::BTreeSet;

use klamm_client::{BrokerError, ClientError, Cluster, ClusterMetadata};
use klamm_coordinator::group_partition;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::read_share_group_state_summary_request::{
    PartitionData, ReadShareGroupStateSummaryRequest, ReadStateSummaryData,
};
use klamm_types::BrokerId;

const STATE_TOPIC: &str = "__share_group_state";
/// How many group names are tried for each partition.
const NAMES_PER_PARTITION: i32 = 100;

/// Fails while it is loading. Without the permission `ClusterAction`, that cannot be seen.
pub(super) async fn check_loaded(
    cluster: &Cluster,
    broker: BrokerId,
    metadata: &ClusterMetadata,
) -> Result<(), ClientError> {
    let Some(topic) = metadata.topics.get(STATE_TOPIC) else { return Ok(()) };
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let led = topic.partitions.iter().filter(|partition| partition.leader == Some(broker));
    let mut unasked: BTreeSet<i32> = led.map(|partition| partition.partition).collect();
    for number in 0..count.saturating_mul(NAMES_PER_PARTITION) {
        if unasked.is_empty() {
            break;
        }
        // A key must name a partition that exists, and is hashed as a group id is.
        let group = format!("klamm-wait-{number}");
        if !unasked.remove(&group_partition(&format!("{group}:{}:0", topic.id), count)) {
            continue;
        }
        let partitions = vec![PartitionData { partition: 0, leader_epoch: -1, ..Default::default() }];
        let request = ReadShareGroupStateSummaryRequest {
            group_id: group.as_str().into(),
            topics: vec![ReadStateSummaryData { topic_id: topic.id, partitions, ..Default::default() }],
            ..Default::default()
        };
        let response = match cluster.send(broker, &request).await {
            Ok(response) => response,
            Err(error) if error.is_retriable() => return Err(error),
            // The broker lacks the API.
            Err(_) => break,
        };
        let answer = response.results.iter().flat_map(|result| &result.partitions).next();
        match answer.map(|answer| ErrorCode::from_wire(answer.error_code)) {
            Some(code @ ErrorCode::CoordinatorLoadInProgress) => {
                return Err(
                    BrokerError { code, about: "its share coordinator".to_owned(), message: None }.into()
                );
            }
            Some(ErrorCode::ClusterAuthorizationFailed) => break,
            _ => {}
        }
    }
    Ok(())
}
