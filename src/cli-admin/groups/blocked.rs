//! Finds groups that are blocked at the last stable offset by an open transaction.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_cli_base::groups::view::Progress;
use klamm_client::IsolationLevel;
use klamm_client::admin::{LATEST, TransactionFilter};
use klamm_types::{Collect as _, Offset, TopicName, TopicPartition, duration_of_ms, print_duration, suggest};

use super::source::Source as Groups;
use crate::transactions::hanging::is_tracked;
use crate::transactions::requests::{ActiveProducer, TransactionDescription};
use crate::transactions::source::Source;

/// In a cluster, shorter transactions are normal and are not reported. In a directory, their writer may be gone.
const MIN_OPEN_MS: i64 = 1_000;

/// Sets the blocking transaction in `progress`, and returns a message for each. Failed lookups, and clusters before
/// Kafka 3.0, yield nothing.
pub(super) async fn name_transactions(
    groups: &Groups,
    progress: &mut [Progress],
    now_ms: i64,
) -> Vec<String> {
    let source = match groups {
        Groups::Cluster(cluster) => Source::Cluster(cluster.clone()),
        Groups::Directory(stored) => Source::of_directory(Arc::clone(&stored.directory)),
    };
    let lagging = progress.iter().filter(|one| one.lag.is_some_and(|lag| lag > 0));
    let ends = lagging.filter_map(|one| partition_of(one).zip(one.end)).collect_map();
    let stable = last_stable_offsets(&source, ends).await;
    let mut messages = Vec::new();
    for one in progress.iter_mut().filter(|one| one.lag.is_some_and(|lag| lag > 0)) {
        let Some(partition) = partition_of(one) else { continue };
        let Some(&stable) = stable.get(&partition) else { continue };
        let from = one.current.or(one.start).unwrap_or(0);
        if one.end.is_none_or(|end| stable >= end) || from < stable {
            continue;
        }
        let Some((first, known)) = first_open(&source, &partition).await else { continue };
        let open_ms = now_ms - known.as_ref().and_then(|known| known.started).unwrap_or(first.last_timestamp);
        if open_ms < MIN_OPEN_MS && matches!(source, Source::Cluster(_)) {
            continue;
        }
        let open_for = print_duration(duration_of_ms(open_ms));
        let at = format!(
            "group {} is blocked at offset {stable} of {partition} by an open transaction",
            one.group
        );
        messages.push(match &known {
            Some(known) if is_tracked(&first, Some(known)) => format!(
                "{at} of {}, open for {open_for}; {} aborts it",
                known.id,
                suggest!("transactions terminate {} --execute", known.id)
            ),
            Some(known) => format!(
                "{at} of {}, which its coordinator no longer tracks; {} ends it",
                known.id,
                suggest!(
                    "transactions abort {}:{}={} --execute",
                    first.topic,
                    first.partition,
                    first.start_offset.unwrap_or(stable)
                )
            ),
            None => format!(
                "{at} of producer {}, idle for {open_for} and unknown to all coordinators; see {}",
                first.producer_id,
                suggest!("transactions find-hanging --longer-than 1ms")
            ),
        });
        one.transaction = Some(known.map_or_else(|| first.producer_id.to_string(), |known| known.id));
    }
    messages
}

fn partition_of(one: &Progress) -> Option<TopicPartition> {
    Some(TopicPartition::new(TopicName::new(&one.topic).ok()?, one.partition))
}

/// The last stable offsets of the partitions with these end offsets.
async fn last_stable_offsets(
    source: &Source,
    ends: BTreeMap<TopicPartition, i64>,
) -> BTreeMap<TopicPartition, i64> {
    match source {
        Source::Cluster(cluster) => {
            let found = cluster
                .offsets_at(&Vec::from_iter(ends.into_keys()), LATEST, IsolationLevel::ReadCommitted)
                .await
                .into_iter();
            found.filter_map(|(partition, found)| Some((partition, found.ok()?.offset?.0))).collect_map()
        }
        Source::Directory(files) => {
            let stable = ends.into_iter().filter_map(|(partition, end)| {
                let stable = files.directory.last_stable_offset(&partition, Offset(end)).ok()?;
                Some((partition, stable.0))
            });
            stable.collect_map()
        }
    }
}

/// The oldest open transaction in a partition, and its coordinator's description if there is one.
async fn first_open(
    source: &Source,
    partition: &TopicPartition,
) -> Option<(ActiveProducer, Option<TransactionDescription>)> {
    let (active, _) = source.producers(std::slice::from_ref(partition), None).await.ok()?;
    let open = active.into_iter().filter(|one| one.start_offset.is_some());
    let first = open.min_by_key(|one| one.start_offset)?;
    let filter = TransactionFilter { producer_ids: vec![first.producer_id], ..Default::default() };
    let (listed, _) = source.list(&filter).await.ok()?;
    let known = match listed.first() {
        Some(listed) => source.describe(&listed.id).await.ok()?,
        None => None,
    };
    Some((first, known))
}
