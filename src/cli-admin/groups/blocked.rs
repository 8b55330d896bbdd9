//! Finds groups that are blocked at the last stable offset by an open transaction.

use std::collections::BTreeMap;

use klamm_cli_base::groups::view::Progress;
use klamm_cli_base::queries::{LATEST, offsets_at};
use klamm_client::Cluster;
use klamm_types::{TopicName, TopicPartition, print_duration};

use crate::transactions::requests::{
    ActiveProducer, TransactionDescription, TransactionFilter, describe, list, producers,
};

/// Shorter transactions are normal and are not reported.
const MIN_OPEN_MS: i64 = 1_000;

/// Sets the blocking transaction in `progress`, and returns a message for each. Failed lookups, and clusters before
/// Kafka 3.0, yield nothing.
pub(super) async fn name_transactions(
    cluster: &Cluster,
    progress: &mut [Progress],
    now_ms: i64,
) -> Vec<String> {
    let lagging = progress.iter().filter(|one| one.lag.is_some_and(|lag| lag > 0));
    let mut lagging: Vec<TopicPartition> = lagging.filter_map(partition_of).collect();
    lagging.sort();
    lagging.dedup();
    let mut stable = BTreeMap::new();
    for (partition, found) in offsets_at(cluster, &lagging, LATEST, 1).await {
        if let Some(offset) = found.ok().and_then(|found| found.offset) {
            stable.insert(partition, offset.0);
        }
    }
    let mut messages = Vec::new();
    for one in progress.iter_mut().filter(|one| one.lag.is_some_and(|lag| lag > 0)) {
        let Some(partition) = partition_of(one) else { continue };
        let Some(&stable) = stable.get(&partition) else { continue };
        let from = one.current.or(one.start).unwrap_or(0);
        if one.end.is_none_or(|end| stable >= end) || from < stable {
            continue;
        }
        let Some((first, known)) = first_open(cluster, &partition).await else { continue };
        let open_ms = now_ms - known.as_ref().and_then(|known| known.started).unwrap_or(first.last_timestamp);
        if open_ms < MIN_OPEN_MS {
            continue;
        }
        let open_for = print_duration(std::time::Duration::from_millis(open_ms.unsigned_abs()));
        let at = format!(
            "group {} is blocked at offset {stable} of {partition} by an open transaction",
            one.group
        );
        messages.push(match &known {
            Some(known) => format!(
                "{at} of {}, open for {open_for}; 'klamm transactions terminate {} --execute' aborts it",
                known.id, known.id
            ),
            None => format!(
                "{at} of producer {}, idle for {open_for} and unknown to all coordinators; see 'klamm transactions \
                 find-hanging'",
                first.producer_id
            ),
        });
        one.transaction = Some(known.map_or_else(|| first.producer_id.to_string(), |known| known.id));
    }
    messages
}

fn partition_of(one: &Progress) -> Option<TopicPartition> {
    Some(TopicPartition::new(TopicName::new(&one.topic).ok()?, one.partition))
}

/// The oldest open transaction in a partition, and its coordinator's description if there is one.
async fn first_open(
    cluster: &Cluster,
    partition: &TopicPartition,
) -> Option<(ActiveProducer, Option<TransactionDescription>)> {
    let (active, _) = producers(cluster, std::slice::from_ref(partition), None).await.ok()?;
    let open = active.into_iter().filter(|one| one.start_offset.is_some());
    let first = open.min_by_key(|one| one.start_offset)?;
    let filter = TransactionFilter { producer_ids: vec![first.producer_id], ..Default::default() };
    let (listed, _) = list(cluster, &filter).await;
    let known = match listed.first() {
        Some(listed) => describe(cluster, &listed.id).await.ok()?,
        None => None,
    };
    Some((first, known))
}
