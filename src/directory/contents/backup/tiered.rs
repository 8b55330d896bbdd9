//! The topics of a tier in the backup's prefix. The backup has their groups, and may have an earlier topic of the same name.

use klamm_copier::directory_source::StoredTopic;
use klamm_types::TopicName;

use super::Reader;
use crate::contents::{Contents, plain};
use crate::reader::Directory;

impl Reader<'_> {
    /// Adds the topics with these `names` from `prefix`, which shows the tier. Returns those for which the backup's own copy
    /// does not count.
    pub(super) fn add_tiered(
        &self,
        prefix: &Directory,
        names: &[TopicName],
        contents: &mut Contents,
    ) -> anyhow::Result<Vec<String>> {
        let mut replaced = Vec::new();
        let views = if names.is_empty() { Vec::new() } else { prefix.topics()? };
        for view in views {
            let name = TopicName::new(&view.topic)?;
            if !names.contains(&name) || !self.choice.selection.includes(&name) {
                continue;
            }
            let mut stored = plain::topic_of(prefix, &name, &view)?;
            stored.cut(self.choice.until_ms_of(&name))?;
            if self.is_copy_chosen(&stored) {
                continue;
            }
            replaced.push(view.topic);
            if self.join_run(&mut stored, contents) {
                plain::note_tier(prefix, &mut stored, contents)?;
                let stored = self.topic_at_time(stored, contents)?;
                contents.topics.push(stored);
            }
        }
        Ok(replaced)
    }

    /// Whether the chosen run has copied the topic itself, or the chosen time is that of an earlier topic.
    fn is_copy_chosen(&self, tiered: &StoredTopic) -> bool {
        let name = tiered.name().as_str();
        let Some(copy) = self.catalog.topics.get(name) else { return false };
        if self.choice.run.is_some() {
            return !self.catalog.tiered_topics.contains_key(name);
        }
        let is_empty = tiered.logs.iter().all(|log| log.offsets.is_empty());
        self.choice.until_ms.is_some() && is_empty && tiered.topic.id != Some(copy.id)
    }

    /// Gives it the groups of the run, if that knew the topic. Returns whether it is restored.
    fn join_run(&self, tiered: &mut StoredTopic, contents: &mut Contents) -> bool {
        let (name, run) = (tiered.name().clone(), self.run.number);
        let known = self.run.catalog.id_of(name.as_str());
        let is_known = known == tiered.topic.id;
        if is_known {
            tiered.groups = self.groups.get(&name).cloned().unwrap_or_default();
        }
        contents.warnings.extend(match (is_known, self.choice.run) {
            (true, Some(_)) => Some(format!("'--run' does not limit topic {name}, which is in the tier; '--until' does")),
            (false, Some(_)) => Some(format!("run {run} did not have the tier's topic {name}, so it is left out")),
            (false, None) if known.is_some() => Some(format!(
                "topic {name} was created again after run {run}, so the earlier one and its groups are left out"
            )),
            _ => None,
        });
        is_known || self.choice.run.is_none()
    }
}
