//! Decides whether a pipe may start at the beginning of partitions for which its group has no offsets.
//!
//! A group that has expired cannot be told from a new one, so the evidence is in the destination. Each batch of a pipe has
//! left a commit marker there, with the broker's time and a producer ID. While the coordinator remembers that ID, it tells
//! whose marker it is.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use anyhow::bail;
use klamm_cli_base::output::Output;
use klamm_client::admin::{EARLIEST, LATEST, TransactionFilter};
use klamm_client::{
    ClientConfig, ClientError, Cluster, Group, IsolationLevel, OffsetReset, Subscription, optional,
};
use klamm_record::batches;
use klamm_types::{TopicPartition, Uuid};

use crate::member::{expiry, offsets, partitions_of, reset_command};
use crate::read::source::Source;

/// So much of the destination is searched for markers.
const SEARCH_BYTES_MAX: usize = 64 << 20;

/// What the destination shows of earlier runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Evidence {
    /// A transaction of this group.
    OwnOutput,
    /// Records that a pipe may have written so long ago that its offsets can have expired.
    OldOutput,
    /// Records were deleted, and the pipe's markers may have been among them.
    DeletedOutput,
    None,
}

/// Refuses to start if the group has written to `destination` before, or may have before its offsets expired. Otherwise, it
/// warns of records there.
pub(super) async fn check(
    group: &Group,
    subscription: &Subscription,
    destination: &str,
    config: &ClientConfig,
    output: &mut Output,
) -> anyhow::Result<()> {
    if config.consumer.offset_reset != OffsetReset::Earliest {
        return Ok(());
    }
    let cluster = group.cluster();
    let sources = partitions_of(cluster, subscription).await?;
    let missing = without_offsets(group, &sources).await?;
    if missing.is_empty() {
        return Ok(());
    }
    let named = Subscription { topics: [destination.into()].into(), ..Default::default() };
    let outputs = partitions_of(cluster, &named).await?;
    let first_times = expiry::first_times(cluster, &missing).await;
    let written = bounds(cluster, &outputs).await?;
    let has_input = bounds(cluster, &missing).await?.iter().any(|offsets| !offsets.is_empty());
    if !has_input || written.iter().all(|offsets| offsets.end == 0) {
        return Ok(());
    }
    let first_ms = first_times.values().min().copied().unwrap_or(0);
    let mut place = String::new();
    if missing.len() < sources.len() {
        // A new partition has no offset either, but its records are later than all output.
        let later = cluster.offsets_at(&outputs, first_ms, IsolationLevel::ReadUncommitted).await;
        if later.into_values().flatten().all(|found| found.offset.is_none()) {
            return Ok(());
        }
        place = format!(" in {}", expiry::names(first_times.keys()));
    }
    let mut evidence = find_evidence(group, &outputs, first_ms, config).await?;
    let has_lost_output = written.iter().any(|offsets| offsets.start > 0);
    if evidence == Evidence::None && has_lost_output && first_ms <= expiry::expired_until_ms(group).await {
        evidence = Evidence::DeletedOutput;
    }
    // Another instance may have started meanwhile, and have written what was found.
    let missing = without_offsets(group, &missing).await?;
    if missing.is_empty() {
        return Ok(());
    }
    let id = group.id();
    let why = match evidence {
        Evidence::OwnOutput => "records that it has written, so its offsets have expired or were deleted",
        Evidence::OldOutput => "records that it may have written before its offsets expired",
        Evidence::DeletedOutput => "had records that it may have written before its offsets expired",
        Evidence::None if written.iter().all(Range::is_empty) => return Ok(()),
        Evidence::None => {
            output.warn(format_args!(
                "group {id} has no offsets{place} and starts at the beginning, but topic {destination} has records; \
                 if this pipe wrote them and its offsets were deleted, they are written again. {} says where to continue",
                reset_command(id, &missing, "@TIME")
            ));
            return Ok(());
        }
    };
    bail!(
        "group {id} has no offsets{place}, but topic {destination} has {why} (offsets.retention.minutes). Nothing is \
         processed until you say where to begin: {} processes all records, as a new pipe does, and {} those from the time \
         of the last run on",
        reset_command(id, &missing, "earliest"),
        reset_command(id, &missing, "@TIME")
    )
}

/// Empty if the client may not read the group, which joining it reports.
async fn without_offsets(
    group: &Group,
    partitions: &[TopicPartition],
) -> Result<Vec<TopicPartition>, ClientError> {
    let mut missing = Vec::new();
    if !partitions.is_empty()
        && let Some(committed) = optional(group.committed(Some(partitions), false).await)?
    {
        missing.extend(partitions.iter().filter(|it| !committed.contains_key(it)).cloned());
    }
    Ok(missing)
}

/// The offsets of those partitions that the client may describe.
async fn bounds(cluster: &Cluster, partitions: &[TopicPartition]) -> Result<Vec<Range<i64>>, ClientError> {
    let mut found = Vec::new();
    let mut failure = None;
    for bounds in cluster.bounds_of(partitions).await.into_values() {
        match optional(bounds) {
            Ok(Some((start, end))) => {
                found.push(start.offset.unwrap_or_default().0..end.offset.unwrap_or_default().0);
            }
            Ok(None) => {}
            Err(error) => failure = Some(error),
        }
    }
    match failure {
        Some(error) if found.iter().all(Range::is_empty) => Err(error),
        _ => Ok(found),
    }
}

/// `first_ms` is the time of the oldest record that would be processed.
async fn find_evidence(
    group: &Group,
    outputs: &[TopicPartition],
    first_ms: i64,
    config: &ClientConfig,
) -> anyhow::Result<Evidence> {
    let cluster = group.cluster();
    let expired_until_ms = expiry::expired_until_ms(group).await;
    let output_times = expiry::first_times(cluster, outputs).await;
    let can_have_expired =
        first_ms <= expired_until_ms && output_times.values().any(|time_ms| *time_ms <= expired_until_ms);
    let mut search = Search {
        writers: writers(group, config).await,
        expired_until_ms: if can_have_expired { expired_until_ms } else { i64::MIN },
        // Where no offset expires, the usual cause of their loss is a recreated source, whose records are all new.
        own_since_ms: if expired_until_ms < 0 { first_ms } else { i64::MIN },
        bytes_left: SEARCH_BYTES_MAX,
    };
    if !can_have_expired && !search.writers.values().any(|writer| *writer == Writer::Own) {
        return Ok(Evidence::None);
    }
    let source = Source::Cluster { cluster: cluster.clone(), options: config.consumer.clone() };
    let starts = offsets::at(cluster, outputs, EARLIEST, IsolationLevel::ReadUncommitted).await?;
    let mut is_complete = true;
    for (partition, end) in offsets::at(cluster, outputs, LATEST, IsolationLevel::ReadUncommitted).await? {
        let start = starts.get(&partition).copied().unwrap_or(0);
        match source.scan(&partition, start..end, |bytes| search.add(bytes)).await? {
            Some(ControlFlow::Continue(())) => {}
            // An offset in any topic shows that the group was not lost, and has only got a further source.
            Some(ControlFlow::Break(Some(Evidence::OwnOutput)))
                if !can_have_expired && !group.committed(None, false).await?.is_empty() =>
            {
                return Ok(Evidence::None);
            }
            Some(ControlFlow::Break(Some(evidence))) => return Ok(evidence),
            Some(ControlFlow::Break(None)) | None => is_complete = false,
        }
    }
    Ok(if can_have_expired && !is_complete { Evidence::OldOutput } else { Evidence::None })
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Writer {
    /// An instance of this pipe.
    Own,
    Other,
}

/// The producer IDs whose transactional IDs the cluster remembers, and shows to this client.
async fn writers(group: &Group, config: &ClientConfig) -> BTreeMap<i64, Writer> {
    let cluster = group.cluster();
    let prefix = format!("{}.", group.id());
    let brokers = BTreeSet::from_iter(cluster.latest().brokers.keys().copied());
    let mut writers = BTreeMap::new();
    for broker in brokers {
        let listed = cluster.briefly().list_transactions(broker, &TransactionFilter::default()).await;
        for transaction in cluster.or_warn("the transactional IDs", listed).unwrap_or_default() {
            let writer = match transaction.transactional_id.strip_prefix(&prefix) {
                None => Writer::Other,
                Some(instance) if Some(instance) == config.group.instance_id.as_deref() => Writer::Own,
                Some(instance) if instance.parse::<Uuid>().is_ok() => Writer::Own,
                // Another static member, or a group whose name begins with this one's.
                Some(_) => continue,
            };
            writers.insert(transaction.producer_id, writer);
        }
    }
    writers
}

/// Looks for the first commit marker that is evidence.
struct Search {
    writers: BTreeMap<i64, Writer>,
    expired_until_ms: i64,
    /// An earlier commit of this pipe is no evidence.
    own_since_ms: i64,
    bytes_left: usize,
}

impl Search {
    /// Breaks with `None` at the limit of bytes.
    fn add(&mut self, bytes: &[u8]) -> ControlFlow<Option<Evidence>> {
        for batch in batches(bytes).map_while(Result::ok) {
            if !batch.header.is_control() || batch.is_abort_marker() {
                continue;
            }
            match self.writers.get(&batch.header.producer_id.0) {
                Some(Writer::Own) if batch.header.max_timestamp_ms >= self.own_since_ms => {
                    return ControlFlow::Break(Some(Evidence::OwnOutput));
                }
                None if batch.header.max_timestamp_ms <= self.expired_until_ms => {
                    return ControlFlow::Break(Some(Evidence::OldOutput));
                }
                Some(Writer::Own | Writer::Other) | None => {}
            }
        }
        self.bytes_left = self.bytes_left.saturating_sub(bytes.len());
        if self.bytes_left == 0 { ControlFlow::Break(None) } else { ControlFlow::Continue(()) }
    }
}
