//! What `--until` cannot know, because a backup has the state of groups and of compacted topics only as of its runs.

use klamm_copier::GroupOffset;
use klamm_copier::directory_source::StoredTopic;
use klamm_log_reader::backup::{Backup, Run};
use klamm_types::Offset;

use super::name_in;
use crate::contents::{Contents, GroupChoice};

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

/// By partition, the offsets up to which `run` had copied the topic.
pub(super) fn ends_in(run: &Run, stored: &StoredTopic) -> Vec<Offset> {
    let offsets = stored.topic.id.and_then(|id| run.offsets.get(name_in(run, id)?));
    offsets.into_iter().flatten().map(|it| Offset(it.end)).collect()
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
