//! The topics of a tier in the backup's prefix. The backup has their groups, and may have some of their records, or another
//! topic of the same name.

use klamm_copier::directory_source::{StoredLog, StoredTopic};
use klamm_log_reader::backup as lists;
use klamm_types::{Offset, TopicName};

use super::Reader;
use crate::contents::{Contents, tiered};
use crate::reader::{TieredTopic, has_skipped};

impl Reader<'_> {
    /// The tier's topic that `listed` is restored together with. A run that has copied the whole topic needs none.
    pub(super) fn tier_of(&self, listed: &lists::Topic) -> Option<&TieredTopic> {
        let of_run = listed.tier_created_at.filter(|_| self.choice.run.is_some());
        let is_meant =
            |it: &TieredTopic| of_run.map_or(it.has_own_id(), |number| it.tier.created_at == number);
        let topic = self.prefix.tiered_topics().find(|it| it.tier.id == listed.id && is_meant(it))?;
        (self.choice.run.is_none() || listed.is_tail || self.was_left_to_tier(topic)).then_some(topic)
    }

    /// Whether the run knew `topic`, and has copied nothing of it.
    fn was_left_to_tier(&self, topic: &TieredTopic) -> bool {
        let name = &topic.tier.name;
        self.run.catalog.id_of(name.as_str()) == Some(topic.tier.id) && has_skipped(self.run, name)
    }

    pub(super) fn joined_logs(
        &self,
        topic: &TieredTopic,
        name: &TopicName,
        listed: &lists::Topic,
    ) -> anyhow::Result<Vec<StoredLog>> {
        let is_limited = self.choice.run.is_some() && !self.was_left_to_tier(topic);
        if !is_limited {
            return tiered::logs_of(self.prefix, topic, listed.id, self.choice, |_| None);
        }
        let moved = (0..listed.partitions).map(|number| self.moved_since_run(topic, name, listed, number));
        let moved = moved.collect::<anyhow::Result<Vec<_>>>()?;
        let end_of = |number: i32| match usize::try_from(number).ok().and_then(|at| moved.get(at)?.as_ref()) {
            Some(moved) => Some(moved.offsets.start),
            None => self.run.offsets_of(name.as_str(), number).map(|it| Offset(it.end)),
        };
        let logs = tiered::logs_of(self.prefix, topic, listed.id, self.choice, end_of)?;
        let continued = |(log, moved): (StoredLog, &Option<StoredLog>)| {
            moved.as_ref().map(|it| log.continued_by(it)).unwrap_or(log)
        };
        Ok(logs.into_iter().zip(&moved).map(continued).collect())
    }

    /// What the chosen run had copied of a partition, if a later one has cut that or `topic` is not joined with it. Other
    /// records may have its offsets now.
    fn moved_since_run(
        &self,
        topic: &TieredTopic,
        name: &TopicName,
        listed: &lists::Topic,
        number: i32,
    ) -> anyhow::Result<Option<StoredLog>> {
        let mut cuts = self.backup.catalog.cuts_of(listed.id);
        let is_needed = if topic.has_own_id() {
            cuts.any(|(_, log, cut)| cut.partition == number && log.last_run >= self.run.number)
        } else {
            let end = self.run.offsets_of(name.as_str(), number).map(|it| Offset(it.end));
            self.prefix.tiered_log(topic, number)?.end < end
        };
        if !is_needed {
            return Ok(None);
        }
        Ok(Some(self.log_of_run(name, listed.id, number)?).filter(|log| !log.offsets.is_empty()))
    }

    /// Takes what the tier knows better than the backup.
    pub(super) fn describe_joined(&self, topic: &TieredTopic, stored: &mut StoredTopic) {
        for (number, epoch) in (0..).zip(&mut stored.topic.leader_epochs) {
            *epoch = topic.tier.leader_epoch(number).unwrap_or(0).max(*epoch);
        }
        if let Some(manifest) = topic.tier.manifest.as_ref().filter(|_| topic.is_described_by_tier) {
            stored.topic.settings = Some(manifest.topic.settings.clone());
        }
        // The tier's records stand in for the backup's empty batches.
        let is_in_tier = |gap: &klamm_copier::Gap| {
            let folder = topic.tier.folders.get(&gap.partition).and_then(|it| it.as_ref().ok());
            folder.map(|it| it.log()).is_some_and(|it| {
                it.manifest().start_offset <= gap.from && gap.to <= it.manifest().end_offset
            })
        };
        stored.gaps.retain(|gap| !is_in_tier(gap));
    }

    /// Says where a listed topic comes from, if that is a tier too. Returns whether it does.
    pub(super) fn note_tier(&self, stored: &StoredTopic, contents: &mut Contents) -> bool {
        let Some(listed) = self.catalog.topics.values().find(|it| Some(it.id) == stored.topic.id) else {
            return false;
        };
        let Some(topic) = self.tier_of(listed) else {
            if listed.is_tail && stored.logs.iter().any(|log| log.offsets.start > Offset::ZERO) {
                let list = if listed.is_current() { &mut contents.defects } else { &mut contents.warnings };
                list.push(format!(
                    "the older records of topic {} were left to a tier, which is not here",
                    stored.name()
                ));
            }
            return false;
        };
        contents.notes.push(tiered::note(self.prefix, topic));
        contents.warnings.extend(self.unlimited(topic));
        contents.warnings.extend(tiered::expired_since(stored, self.choice));
        true
    }

    fn unlimited(&self, topic: &TieredTopic) -> Option<String> {
        (self.choice.run.is_some() && self.was_left_to_tier(topic)).then(|| {
            format!("'--run' does not limit topic {}, which is in the tier; '--until' does", topic.tier.name)
        })
    }

    /// Adds the topics that the backup does not list. Returns the names for which its own topic does not count.
    pub(super) fn add_unlisted(&self, contents: &mut Contents) -> anyhow::Result<Vec<String>> {
        let mut replaced = Vec::new();
        for topic in self.prefix.tiered_topics() {
            let stored = match self.choice.run {
                Some(_) if !(topic.is_former() && self.choice.is_named(&topic.name)) => {
                    self.unlisted_in_run(topic, contents)?
                }
                _ if topic.is_listed() => None,
                _ => tiered::choose(self.prefix, topic, self.choice, contents)?,
            };
            let Some(mut stored) = stored else { continue };
            let (name, own) = (stored.name().clone(), &topic.tier.name);
            // The chosen time is that of an earlier topic.
            if self.choice.until_ms.is_some()
                && tiered::is_empty(&stored)
                && self.catalog.topics.contains_key(name.as_str())
            {
                continue;
            }
            let known = self.run.catalog.id_of(own.as_str());
            if known == stored.topic.id {
                stored.groups = self.groups.get(own).cloned().unwrap_or_default();
                stored.rename(&name);
            } else if known.is_some() && !topic.is_former() && self.choice.until_ms.is_none() {
                contents.warnings.push(format!(
                    "topic {name} was created again after run {}, so the earlier one and its groups are left out",
                    self.run.number
                ));
            }
            let stored = self.topic_at_time(stored, contents)?;
            contents.topics.push(stored);
            replaced.push(name.to_string());
        }
        Ok(replaced)
    }

    /// `topic` under the name that it had, if the chosen run knew it and has no copy.
    fn unlisted_in_run(
        &self,
        topic: &TieredTopic,
        contents: &mut Contents,
    ) -> anyhow::Result<Option<StoredTopic>> {
        let name = &topic.tier.name;
        if !self.choice.selection.includes(name)
            || self.catalog.topics.values().any(|it| it.id == topic.tier.id)
        {
            return Ok(None);
        }
        if self.catalog.id_of(name.as_str()) != Some(topic.tier.id) || !topic.has_own_id() {
            let absent =
                || format!("run {} did not have the tier's topic {name}, so it is left out", self.run.number);
            contents.warnings.extend((!topic.is_former()).then(absent));
            return Ok(None);
        }
        contents.notes.push(tiered::note(self.prefix, topic));
        contents.warnings.extend(self.unlimited(topic));
        Ok(Some(tiered::renamed(tiered::topic_of(self.prefix, topic, self.choice)?, name)))
    }
}
