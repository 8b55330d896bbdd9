//! The topics of a tier in the prefix that is restored.

use anyhow::bail;
use klamm_copier::directory_source::{StoredLog, StoredTopic};
use klamm_types::{Offset, Order as _, TopicName, Uuid};

use super::{Choice, Contents, Incomplete};
use crate::description::described;
use crate::findings::{Finding, Severity};
use crate::reader::{Directory, TieredTopic};

/// The joined logs of `topic`, each up to `end_of` its partition.
pub(super) fn logs_of(
    directory: &Directory,
    topic: &TieredTopic,
    id: Uuid,
    choice: Choice<'_>,
    end_of: impl Fn(i32) -> Option<Offset>,
) -> anyhow::Result<Vec<StoredLog>> {
    let name = &topic.name;
    directory
        .tier_warnings(name)
        .into_iter()
        .for_each(|it| directory.report(Finding::new(Severity::Warning, it)));
    let mut is_damaged = false;
    let mut logs = Vec::new();
    for number in 0..topic.partitions {
        let found = directory.tiered_log(topic, number)?;
        is_damaged |= found.findings().any(|finding| finding.severity != Severity::Warning);
        found.findings().for_each(|finding| directory.report(finding.clone()));
        let Some(reader) = found.log else { break };
        let (start, end) =
            (reader.log_start_offset()?, found.end.map_or_else(|| reader.log_end_offset(), Ok)?);
        let limit = end_of(number).unwrap_or(end);
        if limit > end {
            is_damaged = true;
            let text = format!("{name}-{number} ends at offset {end}, but had {limit} in that run");
            directory.report(Finding::new(Severity::Damage, text));
        }
        logs.push(StoredLog::whole(id, reader, start.min(limit)..end.min(limit)));
    }
    if is_damaged && !choice.is_partial {
        bail!(Incomplete(format!(
            "topic {name} has lost records; add '--partial' to restore what there is, or '--exclude {name}'"
        )));
    }
    Ok(logs)
}

/// `topic` as the tier describes it, cut at the chosen time.
pub(super) fn topic_of(
    directory: &Directory,
    topic: &TieredTopic,
    choice: Choice<'_>,
) -> anyhow::Result<StoredTopic> {
    let Some(view) = directory.image().and_then(|image| image.topic(topic.name.as_str())) else {
        bail!("{} has no topic {}", directory.path().display(), topic.name)
    };
    let logs = logs_of(directory, topic, view.id, choice, |_| None)?;
    let mut stored = described(directory, &topic.name, Some(view.id), logs);
    stored.topic.leader_epochs = view.partitions.values().map(|it| it.leader_epoch).collect();
    if let Some(manifest) = &topic.tier.manifest {
        stored.topic.replication_factor = i16::try_from(manifest.topic.replication_factor)?;
    }
    stored.cut(choice.until_ms_of(&topic.name))?;
    Ok(stored)
}

/// What is restored for `topic`, if anything. At an earlier time, that may be a former topic with its name.
pub(super) fn choose(
    directory: &Directory,
    topic: &TieredTopic,
    choice: Choice<'_>,
    contents: &mut Contents,
) -> anyhow::Result<Option<StoredTopic>> {
    let name = &topic.name;
    let was_deleted =
        topic.tier.deleted_ms.zip(choice.until_ms).is_some_and(|(deleted, until)| deleted <= until);
    if !choice.selection.includes(name) || ((topic.is_former() || was_deleted) && !choice.is_named(name)) {
        if topic.is_former() && choice.selection.includes(&topic.tier.name) {
            let warnings = directory.tier_warnings(&topic.tier.name).into_iter();
            warnings.for_each(|it| directory.report(Finding::new(Severity::Warning, it)));
        }
        return Ok(None);
    }
    let mut stored = topic_of(directory, topic, choice)?;
    let mut earlier: Vec<_> =
        directory.tiered_topics().filter(|it| it.is_former() && it.tier.name == *name).collect();
    earlier.order_by_key(|it| it.tier.written_ms);
    while choice.until_ms.is_some()
        && is_empty(&stored)
        && let Some(former) = earlier.pop()
    {
        let candidate = topic_of(directory, former, choice)?;
        if !is_empty(&candidate) {
            contents
                .warnings
                .push(format!("topic {name} was recreated after that time, so {} is restored", former.name));
            stored = renamed(candidate, name);
        }
    }
    contents.notes.push(note(directory, topic));
    contents.warnings.extend(expired_since(&stored, choice));
    Ok(Some(stored))
}

/// A warning for a restore of an earlier state: unlike a backup, a tier does not keep what the source deletes.
pub(super) fn expired_since(stored: &StoredTopic, choice: Choice<'_>) -> Option<String> {
    let is_earlier = choice.run.is_some() || choice.until_ms.is_some();
    (is_earlier && stored.logs.iter().any(|log| log.offsets.start > Offset::ZERO)).then(|| {
        format!(
            "a tier follows its source, so topic {} lacks any records that have expired there since, or were trimmed",
            stored.name()
        )
    })
}

pub(super) fn renamed(mut stored: StoredTopic, name: &TopicName) -> StoredTopic {
    stored.rename(name);
    stored.source_name = name.clone();
    stored
}

pub(super) fn is_empty(stored: &StoredTopic) -> bool {
    stored.logs.iter().all(|log| log.offsets.is_empty())
}

pub(super) fn note(directory: &Directory, topic: &TieredTopic) -> String {
    let source = match topic.copy {
        Some(_) if !topic.is_tail() => &format!("the tier and a whole copy ({})", directory.backup_alone()),
        Some(_) => {
            "the tier and the backup, which lack the records that were neither uploaded nor copied yet"
        }
        None => "the tier, which lacks the records that were not uploaded yet",
    };
    format!("topic {} comes from {source}; '--config remote.storage.enable=true' tiers it again", topic.name)
}
