//! The empty batches that stand for lost records: those that a backup did not get, or that a repair has dropped.

use std::ops::Range;

use klamm_client::Fetched;
use klamm_client::admin::ConfigResource;
use klamm_log_reader::CleanupPolicy;
use klamm_log_reader::backup::Backup;
use klamm_record::batches;

use klamm_storage::gaps::is_filler;
use klamm_types::TopicPartition;

use super::source::Source;

/// The first run of offsets in `fetched` that such batches cover.
pub(super) fn first_in(fetched: &Fetched) -> Option<Range<i64>> {
    let headers = batches(&fetched.batches).map_while(Result::ok).map(|batch| batch.header);
    let mut headers =
        headers.skip_while(|header| !is_filler(header) || header.next_offset().0 <= fetched.from);
    let first = headers.next()?;
    let last = headers.take_while(is_filler).last().unwrap_or(first);
    Some(first.base_offset.0.max(fetched.from)..last.next_offset().0.min(fetched.end))
        .filter(|gap| !gap.is_empty())
}

/// Whether a backup says that it lacks records there. With `trusts_batches`, an empty batch is evidence too, except in a compacted
/// log: its copy has one also where compaction has removed its last records.
pub(crate) async fn is_loss(
    source: &Source,
    partition: &TopicPartition,
    gap: &Range<i64>,
    trusts_batches: bool,
) -> bool {
    match source {
        Source::Cluster { .. } if !trusts_batches => false,
        Source::Cluster { cluster, .. } => {
            let settings = cluster.configs_of(None, ConfigResource::topic(partition.topic.as_str())).await;
            !settings.is_ok_and(|settings| settings.cleanup_policy().is_some_and(|policy| policy.compact))
        }
        Source::Directory { directory, .. } => {
            let backup = Backup::open(directory.location().disk(), directory.path()).ok().flatten();
            let listed =
                backup.as_ref().and_then(|backup| backup.catalog.topics.get(partition.topic.as_str()));
            let mut noted = listed.into_iter().flat_map(|topic| topic.gaps.iter().chain(&topic.losses));
            let is_compacted = directory.cleanup_policy(&partition.topic) == CleanupPolicy::Compact
                || listed.is_some_and(|topic| topic.was_compacted);
            noted.any(|it| it.partition == partition.partition && it.start < gap.end && gap.start < it.end)
                || (trusts_batches && !is_compacted)
        }
    }
}
