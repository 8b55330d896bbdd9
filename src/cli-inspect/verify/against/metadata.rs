//! `--all`: compares what a copy has besides its records, which is the topics' settings, the groups, ACLs and quotas.

use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::output::Output;
use klamm_client::admin::QuotaEntity;
use klamm_copier::cluster_source::ClusterSource;
use klamm_copier::cluster_target::access::{acl_text, acls_of_topic};
use klamm_copier::directory_source::merged_groups;
use klamm_copier::{Description, Group, KAFKA_DEFAULTS, Selection, SkippedKind, Source as _};
use klamm_types::TopicName;

use crate::verify::against::produced::contents_of;
use crate::verify::against::report::Report;
use crate::verify::against::side::{Side, Store};

pub(super) struct Compared<'a> {
    /// By their names on each side.
    pub(super) topics: &'a [[TopicName; 2]],
    /// The groups of a directory's topics whose offsets are others in the cluster.
    pub(super) translated: BTreeMap<TopicName, Vec<Group>>,
    /// Whether no topics were named. Otherwise only their groups and ACLs count.
    pub(super) is_whole: bool,
    /// The side that is a backup of the other, and so keeps the groups that the other has deleted.
    pub(super) backup: Option<usize>,
}

/// Values by the name of their owner, and by what they are.
type Values = BTreeMap<(String, String), String>;

pub(super) async fn compare(
    sides: &[Side; 2],
    compared: &Compared<'_>,
    report: &mut Report,
    output: &mut Output,
) -> anyhow::Result<()> {
    if compared.topics.is_empty() {
        return Ok(());
    }
    let both = [describe(&sides[0], 0, compared).await?, describe(&sides[1], 1, compared).await?];
    for (side, description) in both.iter().enumerate() {
        use SkippedKind::{Acl, Group, GroupSettings, Quota, TopicSettings};
        for item in description
            .skipped
            .iter()
            .filter(|it| matches!(it.kind, Acl | Group | GroupSettings | Quota | TopicSettings))
        {
            report.other_not_compared(side, &item.to_string().replace(" not copied", " not read"), output)?;
        }
    }
    for names in compared.topics {
        let [Some(one), Some(other)] = [0, 1].map(|side| settings(&both[side], &names[side])) else {
            continue;
        };
        for ((_, key), values) in differences(&[one, other]) {
            let what = format!("{key} differs {}", report.values_text(values));
            report.setting_difference(&names[0], &what, output)?;
        }
    }
    for ((group, key), values) in differences(&[0, 1].map(|side| groups(&both, side, compared))) {
        if compared.backup.is_none_or(|backup| values[1 - backup].is_some()) {
            report.other_difference(
                "group",
                &group,
                &format!("{key} differs {}", report.values_text(values)),
                output,
            )?;
        }
    }
    if let [Some(one), Some(other)] = [0, 1].map(|side| acls(&both[side], side, compared)) {
        for ((acl, _), values) in differences(&[one, other]) {
            report.other_difference(
                "acl",
                &acl,
                &format!("one side has it {}", report.values_text(values)),
                output,
            )?;
        }
    }
    if let [Some(one), Some(other)] = both.each_ref().map(|it| quotas(it).filter(|_| compared.is_whole)) {
        for ((entity, key), values) in differences(&[one, other]) {
            report.other_difference(
                "quota",
                &entity,
                &format!("{key} differs {}", report.values_text(values)),
                output,
            )?;
        }
    }
    Ok(())
}

async fn describe(of: &Side, side: usize, compared: &Compared<'_>) -> anyhow::Result<Description> {
    let names = compared.topics.iter().map(|names| &names[side]);
    let contents = match &of.store {
        Store::Cluster(cluster) => {
            return Ok(ClusterSource::new(cluster.clone(), Selection::exactly(names)).describe().await?);
        }
        Store::Directory(directory) => contents_of(directory, names)?,
    };
    let groups = contents
        .topics
        .iter()
        .flat_map(|stored| compared.translated.get(stored.name()).unwrap_or(&stored.groups));
    Ok(Description {
        groups: merged_groups(groups.cloned().chain(contents.idle_groups)),
        topics: contents.topics.into_iter().map(|stored| stored.topic).collect(),
        acls: Some(contents.acls),
        quotas: Some(contents.quotas),
        ..Description::default()
    })
}

/// A key of [`Values`], and what each side has for it.
type Difference = ((String, String), [Option<String>; 2]);

fn differences(both: &[Values; 2]) -> Vec<Difference> {
    let keys: BTreeSet<_> = both.iter().flat_map(BTreeMap::keys).collect();
    let values =
        keys.into_iter().map(|key| (key.clone(), both.each_ref().map(|values| values.get(key).cloned())));
    values.filter(|(_, [one, other])| one != other).collect()
}

/// `None` if they could not be read.
fn settings(description: &Description, name: &TopicName) -> Option<Values> {
    let topic = description.topic(name.as_str()).filter(|topic| topic.settings.is_some())?;
    let defaults = KAFKA_DEFAULTS.map(|(key, value)| (key.to_owned(), value.to_owned()));
    Some(
        defaults
            .into_iter()
            .chain(topic.portable_settings())
            .map(|(key, value)| ((String::new(), key), value))
            .collect(),
    )
}

/// Offsets have the first side's names of the topics.
fn groups(both: &[Description; 2], side: usize, compared: &Compared<'_>) -> Values {
    let names: BTreeMap<&TopicName, &[TopicName; 2]> =
        compared.topics.iter().map(|names| (&names[side], names)).collect();
    let mut values = Values::new();
    for group in &both[side].groups {
        for committed in &group.offsets {
            let Some(names) = names.get(&committed.topic) else { continue };
            // A consumer whose offset has been deleted continues at the start of the log.
            let start = |side: usize| {
                let partitions = &both[side].topic(names[side].as_str())?.partitions;
                Some((*partitions.get(usize::try_from(committed.partition).ok()?)?)?.start)
            };
            let is_translated = names.iter().any(|name| compared.translated.contains_key(name));
            let first = if is_translated { None } else { start(0).max(start(1)) };
            let key = (group.name.clone(), format!("the offset in {}-{}", names[0], committed.partition));
            values.insert(key, committed.offset.max(first.unwrap_or(0)).to_string());
        }
        if compared.is_whole || !group.offsets.is_empty() {
            values.extend(
                group.settings.iter().map(|(key, value)| ((group.name.clone(), key.clone()), value.clone())),
            );
        }
    }
    values
}

fn acls(description: &Description, side: usize, compared: &Compared<'_>) -> Option<Values> {
    let all = description.acls.as_ref()?;
    let of_topics =
        compared.topics.iter().flat_map(|names| acls_of_topic(all, names[side].as_str(), names[0].as_str()));
    let acls = if compared.is_whole { all.clone() } else { of_topics.collect() };
    Some(acls.iter().map(|acl| ((acl_text(acl), String::new()), "has it".to_owned())).collect())
}

fn quotas(description: &Description) -> Option<Values> {
    let mut values = Values::new();
    for quota in description.quotas.as_ref()? {
        let entity = QuotaEntity::new(quota.entity.clone()).to_string();
        values.extend(
            quota.values.iter().map(|(key, value)| ((entity.clone(), key.clone()), value.to_string())),
        );
    }
    Some(values)
}
