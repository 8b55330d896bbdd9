//! What `--until` cannot know, because a backup has the state of groups and of compacted topics only as of its runs.

use std::collections::BTreeMap;

use klamm_copier::GroupOffset;
use klamm_copier::directory_source::StoredTopic;
use klamm_log_reader::backup::{Backup, Run};
use klamm_types::{Offset, TopicPartition};

use super::name_in;
use crate::contents::{Contents, GroupChoice, cut_and_compacted};

/// The last kept run that began at or before `until_ms`. A wrong clock leaves the times of runs out of order.
pub(super) fn run_before(backup: &Backup, until_ms: i64) -> anyhow::Result<Option<Run>> {
    let is_before =
        |run: &Run| run.clock_jump.map_or(run.time_ms, |jump| jump.latest_ms(run.time_ms)) <= until_ms;
    for number in backup.run_numbers()?.into_iter().rev() {
        if let Some(run) = backup.run(number)?.filter(is_before) {
            return Ok(Some(run));
        }
    }
    Ok(None)
}

/// For each compacted partition that is cut, its end in the last run up to `last_number` that copied all of it and nothing beyond the
/// cut. A run that began before the chosen time may have read on, after the cleaner had overtaken it.
pub(super) fn ends_before_cuts(
    backup: &Backup,
    last_number: u64,
    topics: &[StoredTopic],
) -> anyhow::Result<BTreeMap<TopicPartition, Offset>> {
    let mut sought = Vec::new();
    for stored in topics {
        let Some(id) = stored.topic.id else { continue };
        sought.extend(cut_and_compacted(stored).map(|(partition, log)| (id, partition, log.offsets.end)));
    }
    let mut ends = BTreeMap::new();
    for number in backup.run_numbers()?.into_iter().rev().filter(|number| *number <= last_number) {
        if ends.len() == sought.len() {
            break;
        }
        let Some(run) = backup.run(number)? else { continue };
        for (id, partition, cut) in &sought {
            let copied = name_in(&run, *id).and_then(|name| run.offsets_of(name, partition.partition));
            let Some(copied) = copied else { continue };
            if copied.complete_ms >= Some(run.time_ms) && Offset(copied.end) <= *cut {
                ends.entry(partition.clone()).or_insert(Offset(copied.end));
            }
        }
    }
    Ok(ends)
}

/// Forgets the gaps whose records came after `until_ms`, as the run after `before` shows: it had copied their partition completely.
pub(super) fn forget_later_gaps(
    backup: &Backup,
    before: Option<&Run>,
    until_ms: i64,
    topics: &mut [StoredTopic],
) -> anyhow::Result<()> {
    if topics.iter().all(|stored| stored.gaps.is_empty()) {
        return Ok(());
    }
    let last_number = before.map_or(0, |run| run.number);
    let Some(number) = backup.run_numbers()?.into_iter().find(|number| *number > last_number) else {
        return Ok(());
    };
    let Some(after) = backup.run(number)? else { return Ok(()) };
    for stored in topics {
        let Some(name) = stored.topic.id.and_then(|id| name_in(&after, id)) else { continue };
        stored.gaps.retain(|gap| {
            let copied = after.offsets_of(name, gap.partition).unwrap_or_default();
            copied.complete_ms < Some(until_ms) || gap.from < copied.end
        });
    }
    Ok(())
}

/// Whether compaction was turned on after `run`, which may be the mistake that the restore is to undo.
pub(super) fn is_compacted_since(run: &Run, stored: &StoredTopic) -> bool {
    let then = run.catalog.topics.values().find(|listed| Some(listed.id) == stored.topic.id);
    stored.topic.is_compacted() && then.is_some_and(|listed| !listed.is_compacted())
}

/// Notes each offset of a group that differs from the one in `before`, and goes back to that if `takes_earlier`.
pub(super) fn compare_groups(
    stored: &mut StoredTopic,
    before: Option<&Run>,
    takes_earlier: bool,
    contents: &mut Contents,
) {
    let topic_then = stored.topic.id.and_then(|id| name_in(before?, id));
    for group in &mut stored.groups {
        let then = before
            .and_then(|run| run.groups.get(&group.name))
            .map(|then| then.offsets.as_slice())
            .unwrap_or_default();
        group.offsets.retain_mut(|later: &mut GroupOffset| {
            let Some(log) = usize::try_from(later.partition).ok().and_then(|at| stored.logs.get(at)) else {
                return true;
            };
            let within = |offset: i64| offset.min(log.offsets.end.0).max(log.offsets.start.0);
            let earlier = then
                .iter()
                .find(|it| Some(it.topic.as_str()) == topic_then && it.partition == later.partition);
            let earlier = earlier.map(|it| within(it.offset));
            if earlier.unwrap_or(log.offsets.start.0) == within(later.offset) {
                return true;
            }
            contents.group_choices.push(GroupChoice {
                group: group.name.clone(),
                topic: later.topic.to_string(),
                partition: later.partition,
                earlier_run: before.map(|run| run.number),
                earlier_offset: earlier,
                later_offset: within(later.offset),
                first_offset: log.offsets.start.0,
            });
            if let Some(earlier) = earlier.filter(|_| takes_earlier) {
                later.offset = earlier;
                later.leader_epoch = None;
            }
            earlier.is_some() || !takes_earlier
        });
    }
}
