//! Loads share group progress from a directory's `__share_group_state`. Acquisition locks are not persisted.

use std::collections::BTreeMap;

use anyhow::Context as _;
use klamm_client::ShareOffset;
use klamm_client::admin::LATEST;
use klamm_coordinator::share::state::{Shard, replay};
use klamm_coordinator::share::{Progress, ShareKey};
use klamm_protocol::in_flight::{InFlight, Unfinished};
use klamm_types::{SHARE_STATE_TOPIC, TopicPartition};

use super::StoredGroups;
use super::replay::{ReplayPosition, Replayed};
use crate::reader::Directory;

/// The records of `__share_group_state` that have been applied.
#[derive(Debug, Default)]
pub(super) struct ShareReplay {
    shard: Shard,
    positions: BTreeMap<TopicPartition, ReplayPosition>,
}

/// Adds the state in this directory to the share groups of `stored`.
pub(super) fn add(stored: &mut StoredGroups, earlier: &mut ShareReplay) -> anyhow::Result<()> {
    let StoredGroups { directory, groups, .. } = stored;
    if groups.values().any(|group| !group.shared.is_empty()) {
        earlier.advance(directory)?;
    }
    let shard = &earlier.shard;
    for (name, group) in groups {
        for &(topic_id, number) in &group.shared {
            let state = shard.state(&ShareKey { group: name.as_str().into(), topic_id, partition: number });
            let topic = directory.image().and_then(|image| image.topic_by_id(topic_id));
            let (Some(state), Some(topic)) = (state, topic) else { continue };
            let partition = TopicPartition::new(topic.name.clone(), number);
            let progress = &state.progress;
            let start = (progress.start_offset >= 0).then_some(progress.start_offset);
            let end = directory.offset_at(&partition, LATEST).ok().and_then(|found| found.offset);
            let finished = i64::from(progress.complete_count.max(0));
            let lag = start.zip(end).map(|(start, end)| (end.0 - start - finished).max(0));
            group.in_flight.push(in_flight(&partition, progress));
            group.share_offsets.insert(partition, Ok(ShareOffset { start, lag }));
        }
    }
    Ok(())
}

impl ShareReplay {
    fn advance(&mut self, directory: &Directory) -> anyhow::Result<()> {
        let partitions = directory.coordinator_partitions(SHARE_STATE_TOPIC)?;
        if !self.positions.keys().eq(&partitions) {
            *self = Self::default();
        }
        for partition in partitions {
            if self.read(directory, &partition).with_context(|| partition.to_string())? == Replayed::Outdated
            {
                *self = Self::default();
                return self.advance(directory);
            }
        }
        Ok(())
    }

    fn read(&mut self, directory: &Directory, partition: &TopicPartition) -> anyhow::Result<Replayed> {
        let Some(log) = directory.log(partition)? else { return Ok(Replayed::ToEnd) };
        let start = log.log_start_offset()?;
        let end = directory.end_offset(partition, &log)?;
        let position = self.positions.entry(partition.clone()).or_default();
        position.advance(directory, &log, start..end, |bytes| {
            replay(&mut self.shard, &bytes, start)?;
            Ok(())
        })
    }
}

fn in_flight(partition: &TopicPartition, progress: &Progress) -> InFlight {
    let records =
        progress.batches.iter().filter(|batch| !batch.state.is_finished()).map(|batch| Unfinished {
            first: batch.first,
            last: batch.last,
            state: batch.state as i8,
            delivery_count: batch.delivery_count,
            ..Default::default()
        });
    InFlight {
        topic: partition.topic.as_str().into(),
        partition: partition.partition,
        delayed: 0,
        next_due_ms: -1,
        first_due_offset: progress.start_offset,
        records: records.collect(),
    }
}
