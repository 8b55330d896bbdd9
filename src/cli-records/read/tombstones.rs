//! The rule for a group or a cursor that continues in a compacted topic after a pause.
//!
//! The cleaner keeps a tombstone for at least `delete.retention.ms`. A reader may have missed one only if all of this holds:
//!
//! 1. It has read a part of the partition, and has then paused for longer than that.
//! 2. An offset from its position on has no record any more.
//! 3. No record before that offset is so recent that a later tombstone would still be there.
//!
//! Nothing shows whether the removed record was a tombstone or an overwritten value, so the user has to decide.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{ControlFlow, Range};

use klamm_cli_base::exit::Exit;
use klamm_cli_base::output::Output;
use klamm_client::admin::{ConfigResource, EARLIEST, LATEST};
use klamm_client::{ClientError, Committed, ConsumerOptions, Group};
use klamm_directory::topic_defaults::broker_config;
use klamm_log_reader::CleanupPolicy;
use klamm_record::{BatchRef, DecompressionLimits, Scratch, batches};
use klamm_types::{Collect as _, TopicName, TopicPartition, abbreviated_to, duration_of_ms, print_duration};

use super::source::Source;
use crate::member::reset_command;

const DELETE_RETENTION: &str = "delete.retention.ms";
const NAMES_MAX: usize = 5;

/// Where a reader has stopped in a partition, and when.
pub(crate) struct Pause {
    pub(crate) partition: TopicPartition,
    pub(crate) position: i64,
    pub(crate) since_ms: i64,
}

/// The `delete.retention.ms` of compacted topics.
type Retentions = BTreeMap<TopicName, i64>;

/// Fails with exit code 3 if the group may have missed tombstones after `committed`, its offsets in the newly assigned
/// `partitions`. Returns the partitions whose offsets have to be committed again, so that a later run can tell.
pub(crate) async fn check_group(
    group: &Group,
    partitions: &[TopicPartition],
    committed: &BTreeMap<TopicPartition, Committed>,
    options: &ConsumerOptions,
) -> anyhow::Result<BTreeSet<TopicPartition>> {
    let source = Source::Cluster { cluster: group.cluster().clone(), options: options.clone() };
    let retentions = retentions(&source, partitions.iter().map(|it| &it.topic).collect_set()).await?;
    let mut pauses = Vec::new();
    let mut untimed = BTreeSet::new();
    for (partition, committed) in committed {
        if let Some(since_ms) = committed.read_time_ms() {
            pauses.push(Pause { partition: partition.clone(), position: committed.offset, since_ms });
        } else if committed.metadata.is_empty() && retentions.contains_key(&partition.topic) {
            untimed.insert(partition.clone());
        }
    }
    let missed = find_missed(&source, pauses, &retentions, group.cluster().clock().now_ms()).await?;
    if !missed.is_empty() {
        let id = group.id();
        let again = reset_command(id, &missed, "earliest");
        let anyway = reset_command(id, &missed, "current");
        return Err(report(
            &format!("group {id}"),
            &missed,
            &retentions,
            &format!("after {again}; to continue without them, run {anyway}"),
        ));
    }
    for topic in retentions.keys() {
        group.store_read_times(topic);
    }
    Ok(untimed)
}

/// Fails with exit code 3 if the cursor in the file `name` may have missed tombstones during `pauses`.
pub(super) async fn check_cursor(
    source: &Source,
    name: &str,
    pauses: Vec<Pause>,
    now_ms: i64,
) -> anyhow::Result<()> {
    let retentions = retentions(source, pauses.iter().map(|it| &it.partition.topic).collect_set()).await?;
    let missed = find_missed(source, pauses, &retentions, now_ms).await?;
    if missed.is_empty() {
        return Ok(());
    }
    let remedy = format!("after removing {name}; to continue without them, touch that file");
    Err(report(&format!("the cursor {name}"), &missed, &retentions, &remedy))
}

fn report(reader: &str, missed: &[TopicPartition], retentions: &Retentions, remedy: &str) -> anyhow::Error {
    let retention_ms = missed.iter().filter_map(|it| retentions.get(&it.topic).copied()).min().unwrap_or(0);
    Output::new().damage(format_args!(
        "{}: {reader} has paused for longer than {DELETE_RETENTION} ({}), and compaction has removed records that it has \
         not read. If tombstones were among them, it keeps keys that are deleted. Discard what was read, and read again \
         from the beginning {remedy}",
        abbreviated_to(NAMES_MAX, missed.iter()),
        print_duration(duration_of_ms(retention_ms))
    ));
    Exit::Damage.into()
}

/// Leaves out a topic whose settings the client may not read.
async fn retentions(source: &Source, topics: BTreeSet<&TopicName>) -> Result<Retentions, ClientError> {
    let mut retentions = Retentions::new();
    match source {
        _ if topics.is_empty() => {}
        Source::Cluster { cluster, .. } => {
            let resources = Vec::from_iter(topics.iter().map(|topic| {
                ConfigResource::topic(topic.as_str()).only(&["cleanup.policy", DELETE_RETENTION])
            }));
            let described = match cluster.describe_configs(None, &resources).await {
                Err(error @ ClientError::NoBroker { .. }) => return Err(error),
                described => cluster.or_warn(DELETE_RETENTION, described).unwrap_or_default(),
            };
            for (topic, settings) in topics.into_iter().zip(described) {
                if settings.cleanup_policy().is_some_and(|policy| policy.compact)
                    && let Some(Ok(retention_ms)) = settings.value(DELETE_RETENTION).map(str::parse)
                {
                    retentions.insert(topic.clone(), retention_ms);
                }
            }
        }
        Source::Directory { directory, .. } => {
            for topic in topics {
                if directory.cleanup_policy(topic) == CleanupPolicy::Compact
                    && let Some(image) = directory.image()
                {
                    let broker = broker_config(&*directory.location().disk(), directory.path(), image, None);
                    retentions.insert(
                        topic.clone(),
                        image.topic_config(&broker, topic.as_str()).delete_retention_ms,
                    );
                }
            }
        }
    }
    Ok(retentions)
}

async fn find_missed(
    source: &Source,
    pauses: Vec<Pause>,
    retentions: &Retentions,
    now_ms: i64,
) -> anyhow::Result<Vec<TopicPartition>> {
    let mut long = BTreeMap::new();
    for pause in pauses {
        let Some(retention_ms) = retentions.get(&pause.partition.topic) else { continue };
        let recent_ms = now_ms.saturating_sub(*retention_ms)..now_ms.saturating_add(1);
        if pause.since_ms < recent_ms.start {
            long.insert(pause.partition, Search { next: pause.position, recent_ms });
        }
    }
    let mut missed = Vec::new();
    if long.is_empty() {
        return Ok(missed);
    }
    let partitions = Vec::from_iter(long.keys().cloned());
    // The pause may have been within this command.
    if let Source::Directory { directory, .. } = source {
        directory.drop_looks();
    }
    let starts = source.offsets(&partitions, EARLIEST).await?;
    let ends = source.offsets(&partitions, LATEST).await?;
    for (partition, mut search) in long {
        let (Some(&start), Some(&end)) = (starts.get(&partition), ends.get(&partition)) else { continue };
        // A reader at the start has no key that a tombstone could delete.
        if search.next <= start || search.next >= end {
            continue;
        }
        let verdict = match source.scan(&partition, search.next..end, |bytes| search.add(bytes)).await? {
            Some(ControlFlow::Break(verdict)) => verdict,
            Some(ControlFlow::Continue(())) if search.next < end => Verdict::MayHaveMissed,
            _ => Verdict::MissedNone,
        };
        if verdict == Verdict::MayHaveMissed {
            missed.push(partition);
        }
    }
    Ok(missed)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Verdict {
    MayHaveMissed,
    MissedNone,
}

/// Looks for the first offset without a record.
struct Search {
    next: i64,
    /// The times from which all tombstones are left. A timestamp in the future does not tell when its record was appended.
    recent_ms: Range<i64>,
}

impl Search {
    fn add(&mut self, bytes: &[u8]) -> ControlFlow<Verdict> {
        for batch in batches(bytes).map_while(Result::ok) {
            let header = &batch.header;
            if header.next_offset().0 <= self.next {
                continue;
            }
            if header.base_offset.0 > self.next {
                return ControlFlow::Break(Verdict::MayHaveMissed);
            }
            if self.recent_ms.contains(&header.max_timestamp_ms) {
                return ControlFlow::Break(Verdict::MissedNone);
            }
            if lacks_records(&batch, self.next) {
                return ControlFlow::Break(Verdict::MayHaveMissed);
            }
            self.next = header.next_offset().0;
        }
        ControlFlow::Continue(())
    }
}

/// Whether the cleaner has removed records of `batch` from offset `from` on.
fn lacks_records(batch: &BatchRef<'_>, from: i64) -> bool {
    let header = &batch.header;
    if header.is_full() || header.is_control() || header.is_erased() {
        return false;
    }
    let mut scratch = Scratch::new();
    // The read reports a corrupt batch.
    let Ok(mut records) = batch.records(&DecompressionLimits::default(), &mut scratch) else { return false };
    let mut left = 0;
    while let Some(Ok(record)) = records.next() {
        left += i64::from(record.offset.0 >= from);
    }
    left < header.next_offset().0 - from
}

#[cfg(test)]
mod tests {
    use klamm_record::{BatchBuilder, Compression};
    use klamm_types::{LeaderEpoch, Offset};

    use super::*;

    /// From offset 1 of a log that has a batch of two records at each of these offsets, with these timestamps.
    fn verdict(log: &[(i64, i64)]) -> Option<Verdict> {
        let mut bytes = Vec::new();
        for &(offset, timestamp_ms) in log {
            let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(offset), LeaderEpoch(0));
            builder.append(timestamp_ms, None, None, []);
            builder.append(timestamp_ms, None, None, []);
            bytes.extend(builder.build().unwrap());
        }
        Search { next: 1, recent_ms: 100..200 }.add(&bytes).break_value()
    }

    #[test]
    fn a_hole_counts_unless_a_recent_record_precedes_it() {
        assert_eq!(verdict(&[(0, 1), (2, 1)]), None);
        assert_eq!(verdict(&[(0, 1), (4, 150)]), Some(Verdict::MayHaveMissed));
        assert_eq!(verdict(&[(0, 1), (2, 150), (6, 150)]), Some(Verdict::MissedNone));
        assert_eq!(verdict(&[(0, 1), (2, 999), (6, 150)]), Some(Verdict::MayHaveMissed));
    }
}
