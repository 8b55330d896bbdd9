//! `--all`: compares what a copy has besides its records, which is the topics' settings, the groups, ACLs and quotas.

use std::collections::BTreeMap;

use klamm_cli_base::output::Output;
use klamm_client::admin::QuotaEntity;
use klamm_copier::cluster_source::ClusterSource;
use klamm_copier::cluster_target::access::{acl_text, acls_of_topic};
use klamm_copier::directory_source::merged_groups;
use klamm_copier::{Description, KAFKA_DEFAULTS, Selection, SkippedKind, Source as _};
use klamm_directory::contents::{self, Choice};
use klamm_types::{Collect as _, TopicName, TopicPartition};

use crate::verify::against::partition::{Method, Pair};
use crate::verify::against::records::Positions;
use crate::verify::against::report::Report;
use crate::verify::against::side::{Side, Store};

pub(super) struct Compared<'a> {
    /// By their names on each side.
    pub(super) topics: &'a [[TopicName; 2]],
    /// Whether no topics were named. Otherwise only their groups and ACLs count.
    pub(super) is_whole: bool,
    /// The side that is a backup of the other, and so keeps the groups that the other has deleted.
    pub(super) backup: Option<usize>,
}

/// Values by the name of their owner, and by what they are.
type Values = BTreeMap<(String, String), String>;

/// What both sides have besides their records.
pub(super) struct Metadata<'a> {
    compared: Compared<'a>,
    both: [Description; 2],
}

/// By their names on each side: the partitions that are compared by their records.
type AllPositions = BTreeMap<[TopicPartition; 2], Positions>;

impl<'a> Metadata<'a> {
    pub(super) async fn read(sides: &[Side; 2], compared: Compared<'a>) -> anyhow::Result<Self> {
        let both = [describe(&sides[0], 0, &compared).await?, describe(&sides[1], 1, &compared).await?];
        Ok(Self { compared, both })
    }

    /// The groups' offsets that mean nothing without the records.
    pub(super) fn positions(&self, pairs: &[Pair]) -> AllPositions {
        let by_records = pairs.iter().filter(|pair| pair.method == Method::Records);
        let mut all: AllPositions = by_records.map(|pair| (pair.names(), Positions::default())).collect_map();
        for side in 0..2 {
            for (_, partitions, offset) in self.committed(side) {
                if let Some(positions) = all.get_mut(&partitions) {
                    positions.watch(side, offset);
                }
            }
        }
        all
    }

    /// Each offset of a compared topic, with its group and its partition on both sides.
    fn committed(&self, side: usize) -> Vec<(&str, [TopicPartition; 2], i64)> {
        let names: BTreeMap<&TopicName, &[TopicName; 2]> =
            self.compared.topics.iter().map(|names| (&names[side], names)).collect_map();
        let mut all = Vec::new();
        for group in &self.both[side].groups {
            for committed in &group.offsets {
                let Some(names) = names.get(&committed.topic) else { continue };
                let partitions =
                    names.each_ref().map(|name| TopicPartition::new(name.clone(), committed.partition));
                all.push((group.name.as_str(), partitions, committed.offset));
            }
        }
        all
    }

    /// The groups' offsets that are not at the same record. They have the first side's names of the topics.
    fn other_offsets(&self, positions: &AllPositions) -> Vec<Difference> {
        let mut all: BTreeMap<_, [Option<i64>; 2]> = BTreeMap::new();
        for side in 0..2 {
            for (group, partitions, offset) in self.committed(side) {
                all.entry((group, partitions)).or_default()[side] = Some(offset);
            }
        }
        let mut found = Vec::new();
        for ((group, partitions), mut offsets) in all {
            let by_records = positions.get(&partitions);
            if by_records.is_none() {
                // A consumer whose offset has been deleted continues at the start of the log.
                let start = self.start(0, &partitions[0]).max(self.start(1, &partitions[1])).unwrap_or(0);
                offsets = offsets.map(|offset| offset.map(|offset| offset.max(start)));
            }
            let is_same = match (offsets, by_records) {
                ([Some(one), Some(other)], Some(positions)) => positions.are_same([one, other]),
                _ => offsets[0] == offsets[1],
            };
            if !is_same {
                // The same number may stand before different records.
                let what = if offsets[0] == offsets[1] { "the record at the offset" } else { "the offset" };
                let key = (group.to_owned(), format!("{what} in {}", partitions[0]));
                found.push((key, offsets.map(|offset| offset.map(|offset| offset.to_string()))));
            }
        }
        found
    }

    fn start(&self, side: usize, partition: &TopicPartition) -> Option<i64> {
        let partitions = &self.both[side].topic(partition.topic.as_str())?.partitions;
        Some((*partitions.get(usize::try_from(partition.partition).ok()?)?)?.start)
    }

    pub(super) fn compare(
        &self,
        positions: &AllPositions,
        report: &mut Report,
        output: &mut Output,
    ) -> anyhow::Result<()> {
        let Self { compared, both } = self;
        for (side, description) in both.iter().enumerate() {
            use SkippedKind::{Acl, Group, GroupSettings, Quota, TopicSettings};
            for item in description
                .skipped
                .iter()
                .filter(|it| matches!(it.kind, Acl | Group | GroupSettings | Quota | TopicSettings))
            {
                report.other_not_compared(
                    side,
                    &item.to_string().replace(" not copied", " not read"),
                    output,
                )?;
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
        let other_settings = differences(&both.each_ref().map(|it| group_settings(it, compared)));
        for ((group, key), values) in self.other_offsets(positions).into_iter().chain(other_settings) {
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
}

async fn describe(of: &Side, side: usize, compared: &Compared<'_>) -> anyhow::Result<Description> {
    let names = compared.topics.iter().map(|names| &names[side]);
    let contents = match &of.store {
        Store::Cluster(cluster) => {
            return Ok(ClusterSource::new(cluster.clone(), Selection::exactly(names)).describe().await?);
        }
        Store::Directory(directory) => {
            contents::read(directory.reopen()?, Choice::whole(&Selection::exactly(names)))?
        }
    };
    let groups = contents.topics.iter().flat_map(|stored| &stored.groups);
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
    let keys = both.iter().flat_map(BTreeMap::keys).collect_set();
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
            .collect_map(),
    )
}

fn group_settings(description: &Description, compared: &Compared<'_>) -> Values {
    let mut values = Values::new();
    for group in &description.groups {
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
    Some(acls.iter().map(|acl| ((acl_text(acl), String::new()), "has it".to_owned())).collect_map())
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
