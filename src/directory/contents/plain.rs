//! The topics and groups of a broker's log directories, and what a restore from them lacks.

use std::collections::BTreeSet;

use anyhow::Context as _;
use klamm_copier::directory_source::{StoredLog, StoredTopic};
use klamm_copier::old_format_remedy;
use klamm_log_reader::backup::Backup;
use klamm_storage::checkpoint::{
    CLEANER_OFFSET_FILE, HIGH_WATERMARK_FILE, LOG_START_OFFSET_FILE, RECOVERY_POINT_FILE,
};
use klamm_storage::tier_file::read_tier_url;
use klamm_storage::{Damage, DamageKind};
use klamm_types::{Collect as _, TargetFlags, TopicName, TopicPartition, Uuid, abbreviated_list, suggest};

use super::{Choice, Contents, groups_by_topic, tiered};
use crate::description::{access_of, described, groups_of, has_unknown_retention};
use crate::findings::{Finding, Severity, in_one_line};
use crate::groups::StoredGroups;
use crate::reader::{AbsenceReason, CopiedTopic, Directory};

/// `backup` is given if the directory was one before a broker served it.
pub(super) fn read(
    directory: Directory,
    backup: Option<&Backup>,
    choice: Choice<'_>,
) -> anyhow::Result<Contents> {
    // Groups are read first, so that none is ahead of its partition if a broker is running.
    let stored = StoredGroups::read(directory)?;
    let directory = &*stored.directory;
    let (all_groups, idle_groups) =
        groups_of(&stored).into_iter().partition::<Vec<_>, _>(|group| !group.offsets.is_empty());
    let mut groups = groups_by_topic(all_groups.clone());
    let tier_owner = directory.location().tier().and_then(|tier| Some(tier.owner.clone().ok()?.cluster_id));
    let (acls, quotas) = directory.intact_image().map(access_of).unwrap_or_default();
    let mut contents = Contents {
        cluster_id: directory.cluster_id().or(tier_owner),
        is_of_broker: backup.is_none() && !directory.location().is_bucket(),
        acls,
        quotas,
        idle_groups,
        all_groups,
        ..Contents::default()
    };
    note_origin(directory, backup, &mut contents);
    for (name, found) in directory.copied_topics()? {
        if let Some(topic) = directory.tiered_topic(&name) {
            let stored = tiered::choose(directory, topic, choice, &mut contents)?;
            contents.topics.extend(stored);
            continue;
        }
        let listed = backup.and_then(|backup| backup.catalog.topics.get(name.as_str()));
        let is_superseded = listed.is_some_and(|listed| listed.superseded.is_some());
        if !choice.selection.includes(&name) || (is_superseded && !choice.is_named(&name)) {
            continue;
        }
        let Some(mut topic) = topic_of(directory, &name, found, choice, &mut contents)? else {
            contents.left_out.push(name);
            continue;
        };
        topic.groups = groups.remove(&name).unwrap_or_default();
        topic.topic.replication_factor =
            listed.map_or(topic.topic.replication_factor, |it| it.replication_factor);
        topic.cut(choice.until_ms_of(&name))?;
        note_remote(directory, &topic, choice, &mut contents);
        let defects = listed.into_iter().flat_map(|listed| &listed.defects);
        contents
            .defects
            .extend(defects.map(|defect| format!("in the backup, {}", defect.describe(name.as_str()))));
        contents.topics.push(topic);
    }
    if contents.topics.is_empty() && contents.left_out.is_empty() {
        contents.warnings.push(format!("{} has no topic to restore", directory.named_path().display()));
    }
    note_only_in_tier(directory, choice, &mut contents);
    note_unknown_settings(directory, &mut contents);
    note_replicas(directory, choice, &mut contents);
    Ok(contents)
}

/// Says what a directory of this kind cannot have.
fn note_origin(directory: &Directory, backup: Option<&Backup>, contents: &mut Contents) {
    let location = directory.location();
    if directory.intact_image().is_none() {
        contents.warnings.extend([
            format!("the topics' settings, ACLs, quotas and users {}, and are not restored", directory.where_metadata_was()),
            "the partition counts come from the folders; other brokers and log directories may have more partitions, topics \
             and groups"
                .to_owned(),
        ]);
    }
    if location.tier().is_some() && location.backup_damage().is_none() {
        let warning =
            "the prefix has a tier but no backup, so it has no other topics, groups, schemas or ACLs";
        contents.warnings.push(warning.to_owned());
    }
    if backup.is_some() && !klamm_storage::backup::is_complete(&*location.disk(), directory.path()) {
        let defect =
            "the directory was a backup whose last run did not finish, so it may lack records and groups";
        contents.defects.push(defect.to_owned());
    }
    if directory.intact_image().is_some_and(|image| image.scram_credentials().next().is_some()) {
        contents
            .notes
            .push("users are not restored; 'klamm users add' creates them in the target".to_owned());
    }
}

fn note_unknown_settings(directory: &Directory, contents: &mut Contents) {
    let unknown = contents.topics.iter().filter(|it| has_unknown_retention(directory, &it.topic));
    let names: Vec<&TopicName> = unknown.map(StoredTopic::name).collect();
    if !names.is_empty() {
        contents.warnings.push(format!(
            "the retention of {} is unknown, and is unlimited in the target unless '--config retention.ms=…' sets one",
            abbreviated_list(names.iter())
        ));
    }
    for stored in contents.topics.iter().filter(|it| it.topic.settings.is_none()) {
        let cleaner_point =
            |it: TopicPartition| directory.reader_of(&it).checkpoint_entry(CLEANER_OFFSET_FILE, &it).ok()?;
        if stored.partitions().any(|(partition, _)| cleaner_point(partition).is_some()) {
            let name = stored.name();
            contents.warnings.push(format!(
                "topic {name} has been compacted; {} continues that",
                suggest!("configs set topic:{} cleanup.policy=compact --execute", name)
            ));
        }
    }
}

/// Says where one of several replicas may lack acknowledged records, or have others.
fn note_replicas(directory: &Directory, choice: Choice<'_>, contents: &mut Contents) {
    if directory.image().is_none_or(|image| image.brokers().iter().count() < 2) {
        return;
    }
    let ends = if choice.reads_to_log_end {
        "each replica is restored to its end, so the last records may not have been acknowledged"
    } else {
        "records up to its last checkpoint of the high watermarks. If the other brokers are lost, add '--to-log-end'"
    };
    contents.warnings.push(format!("the directory is one of several brokers': it has only the groups whose offsets it replicates, and {ends}"));
    for (partition, _) in contents.topics.iter().flat_map(StoredTopic::partitions) {
        let Ok(Some(log)) = directory.log(&partition) else { continue };
        if directory.is_out_of_sync(&partition) {
            contents
                .warnings
                .push(format!("{partition} may be behind: this node was not among its in-sync replicas"));
        }
        if let Some(beyond) = directory.uncommitted(&partition, &log) {
            contents.defects.push(format!(
                "{partition}: offsets {} to {} are beyond the checkpointed high watermark, and only '--to-log-end' restores them",
                beyond.start,
                beyond.end.previous()
            ));
        }
    }
}

/// Says what a topic lacks whose tier cannot be read.
fn note_remote(directory: &Directory, stored: &StoredTopic, choice: Choice<'_>, contents: &mut Contents) {
    let unreachable = |partition: TopicPartition| {
        let remote = directory.log(&partition).ok()??.remote_offsets().ok()?;
        Some(directory.unreachable(&remote)?.about(&partition.to_string()))
    };
    let causes: Vec<Finding> =
        stored.partitions().filter_map(|(partition, _)| unreachable(partition)).collect();
    let Some(first) = causes.first() else { return };
    let text = format!("the records of topic {} that are only in remote storage are left out", stored.name());
    // Unlike Apache Kafka's tier, klamm's own may be within reach next time.
    if matches!(directory.named_tier(), Ok(None)) {
        contents.defects.push(text);
    } else if choice.is_partial {
        causes.into_iter().for_each(|cause| directory.report(cause));
        contents.defects.push(format!(
            "{text}, and no later restore adds them to this target. Keep the bucket and {}, and restore again into a new \
             target once the tier can be read",
            directory.named_path().display()
        ));
    } else {
        contents.defects.push(format!("{text} ({first})"));
    }
}

/// Names the partitions that have lost their folders, but still have records in the tier.
fn note_only_in_tier(directory: &Directory, choice: Choice<'_>, contents: &mut Contents) {
    let mut partitions = contents.topics.iter().flat_map(StoredTopic::partitions);
    if directory.intact_image().is_some() && partitions.all(|(it, _)| directory.has_partition_dir(&it)) {
        return;
    }
    let Ok(Some(url)) = read_tier_url(&*directory.location().disk(), directory.path()) else { return };
    let absent = match directory.partitions_only_in_tier() {
        Ok(absent) => absent,
        Err(error) => {
            let why = in_one_line(&error);
            return contents
                .warnings
                .push(format!("the tier may have further partitions, but cannot be read: {why}"));
        }
    };
    let topics: BTreeSet<&TopicName> = absent.iter().map(|it| &it.topic).collect_set();
    for name in topics.into_iter().filter(|name| choice.selection.includes(name)) {
        contents.defects.push(format!(
            "the tier has partitions of topic {name} that have no folder here, and they are left out; {} restores the \
             tier's records beside it",
            suggest!("restore {} {} --as {}-tier --execute", url, name, name)
        ));
    }
}

/// `None` if the topic is left out.
fn topic_of(
    directory: &Directory,
    name: &TopicName,
    found: CopiedTopic,
    choice: Choice<'_>,
    contents: &mut Contents,
) -> anyhow::Result<Option<StoredTopic>> {
    if found.is_unlisted {
        let is_wanted = choice.is_partial || choice.is_named(name);
        let outcome = if is_wanted { "Its folders are restored" } else { "'--partial' restores its folders" };
        contents.warnings.push(format!(
            "the metadata log has no topic {name}: it was deleted, or that log is incomplete. {outcome}"
        ));
        if !is_wanted {
            return Ok(None);
        }
    }
    let id = found.id.unwrap_or_default();
    let skips_damage = choice.is_partial && !directory.location().is_bucket();
    let mut logs = Vec::new();
    for partition in (0..found.partitions).map(|number| TopicPartition::new(name.clone(), number)) {
        // A log that cannot be read is reported below.
        let cleanable_end = directory.log(&partition).ok().flatten().and_then(|log| log.cleanable_end().ok());
        let log = log_of(directory, &partition, id, skips_damage).with_context(|| partition.to_string())?;
        let log = log.map(|log| log.before_cleaning(cleanable_end.unwrap_or_default()));
        if log.as_ref().is_some_and(StoredLog::begins_in_old_format) {
            let source = TargetFlags::default().with("-d", directory.named_path());
            let remedy = old_format_remedy(name, &source, &TargetFlags::of_process());
            contents.defects.push(format!(
                "topic {name} has records from before Kafka 0.11, and cannot be restored: {remedy}"
            ));
            return Ok(None);
        }
        logs.push(log.unwrap_or_else(|| {
            contents.defects.push(absence(directory, &partition, choice));
            lost_log(directory, &partition, id, choice)
        }));
    }
    Ok(Some(described(directory, name, found.id, logs)))
}

/// Stands for a partition without a folder. The offsets of its records are not used again, and a repair can fill them.
fn lost_log(directory: &Directory, partition: &TopicPartition, id: Uuid, choice: Choice<'_>) -> StoredLog {
    let listed = |name| directory.reader_of(partition).checkpoint_entry(name, partition).ok().flatten();
    let end = listed(RECOVERY_POINT_FILE).max(listed(HIGH_WATERMARK_FILE)).unwrap_or_default();
    let lost = listed(LOG_START_OFFSET_FILE).unwrap_or_default()..end;
    if choice.is_partial && !lost.is_empty() {
        let text =
            format!("{partition}: offsets {} to {} are lost with its folder", lost.start, end.previous());
        directory.report(Finding::new(Severity::Damage, text));
    }
    StoredLog::lost(id, &lost)
}

fn absence(directory: &Directory, partition: &TopicPartition, choice: Choice<'_>) -> String {
    let place = match directory.absence_reason(partition) {
        AbsenceReason::OtherBrokers => "is on other brokers",
        AbsenceReason::OtherDirectory => {
            "is in another log directory of this node (name all, as in FIRST,SECOND), or was on a lost disk"
        }
        AbsenceReason::Lost => "has lost its folder",
        AbsenceReason::NotCreated => {
            "may be on another broker, or in another log directory (name all, as in FIRST,SECOND)"
        }
    };
    let outcome = if choice.is_partial {
        "it is created empty".to_owned()
    } else {
        format!("'--exclude {}' leaves its topic out", partition.topic)
    };
    format!("{} does not have {partition}, which {place}; {outcome}", directory.named_path().display())
}

/// With `skips_damage`, reads the whole log, and reports what is left out.
fn log_of(
    directory: &Directory,
    partition: &TopicPartition,
    id: Uuid,
    skips_damage: bool,
) -> anyhow::Result<Option<StoredLog>> {
    let Some(reader) = directory.log(partition)? else { return Ok(None) };
    if !skips_damage {
        let offsets = directory.copied_offsets(partition, &reader)?;
        return Ok(Some(StoredLog::whole(id, reader, offsets)));
    }
    let at_start = reader.damage_at_start()?;
    let at_ends = Vec::from_iter(at_start.clone().into_iter().chain(reader.damage_at_end()?));
    let reader = reader.for_salvage()?;
    let mut offsets = directory.copied_offsets(partition, &reader)?;
    if !directory.ends_at_high_watermark(partition) {
        let lost = at_ends.iter().filter(|it| it.kind == DamageKind::Missing);
        offsets.end = lost.fold(offsets.end, |end, it| end.max(it.offsets.end));
    }
    let report = |damage: &Damage| {
        let severity = if damage.kind == DamageKind::Possible { Severity::Warning } else { Severity::Damage };
        directory.report(Finding::without_remedy(severity, damage));
    };
    at_ends.iter().for_each(report);
    // The other damage at the start is a wrong checkpoint.
    let lost_segments = at_start.filter(|damage| damage.file.starts_with(reader.dir()));
    let mut log = StoredLog::salvaged(id, reader, offsets, report)?;
    if let Some(damage) = lost_segments {
        log.begin_with_loss(&damage.offsets);
    }
    Ok(Some(log))
}
