//! Finds out whether a broker has loaded its coordinators.

use std::collections::BTreeSet;

use klamm_client::admin::TransactionFilter;
use klamm_client::{BrokerError, ClientError, Cluster, ClusterMetadata};
use klamm_coordinator::group_partition;
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, Collect as _, SHARE_STATE_TOPIC};

/// How many group names are tried for each partition.
const NAMES_PER_PARTITION: i32 = 100;

/// The errors of those that are loading, have failed to load, or may not be asked.
pub(crate) async fn errors(
    cluster: &Cluster,
    broker: BrokerId,
    metadata: &ClusterMetadata,
) -> Vec<ClientError> {
    // The filters keep the responses short.
    let groups = cluster.list_groups(broker, &["Dead"]).await;
    let filter = TransactionFilter { producer_ids: vec![i64::MAX], ..TransactionFilter::default() };
    let transactions = cluster.list_transactions(broker, &filter).await;
    let errors = [
        groups.err().map(|error| error.about("its group coordinator")),
        transactions.err().map(|error| error.about("its transaction coordinator")),
        check_share_coordinator(cluster, broker, metadata).await.err(),
    ];
    errors.into_iter().flatten().collect()
}

/// No request covers all its partitions, so each is asked for the state of a group that does not exist. That needs the permission
/// `ClusterAction`.
async fn check_share_coordinator(
    cluster: &Cluster,
    broker: BrokerId,
    metadata: &ClusterMetadata,
) -> Result<(), ClientError> {
    let Some(topic) = metadata.topics.get(SHARE_STATE_TOPIC) else { return Ok(()) };
    let count = i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX);
    let led = topic.partitions.iter().filter(|partition| partition.leader == Some(broker));
    let mut remaining: BTreeSet<i32> = led.map(|partition| partition.partition).collect_set();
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
            Ok(code @ (ErrorCode::CoordinatorLoadInProgress | ErrorCode::UnknownServerError)) => {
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
