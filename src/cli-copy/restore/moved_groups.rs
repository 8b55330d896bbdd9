//! Names the groups that a restore of some topics puts out of step with the others.
//!
//! A program such as `klamm pipe` reads one topic and writes another. If only its output goes back to the backup, it does not
//! write the lost records again. If only its input and its offsets do, it writes records twice.

use std::collections::{BTreeMap, BTreeSet};

use klamm_cli_base::groups::requests;
use klamm_client::Cluster;
use klamm_client::admin::concurrently;
use klamm_copier::cluster_target::groups::present_offsets;
use klamm_copier::{Group, GroupKind};
use klamm_types::{Collect as _, TopicPartition, abbreviated_list, suggest};

use super::plan::Plan;

impl Plan {
    /// `backed_up` has the backup's groups with their offsets in all topics.
    pub(super) async fn name_moved_groups(&mut self, backed_up: &[Group]) {
        let written =
            || self.steps.iter().filter(|step| step.action.writes_records()).map(|step| &step.stored);
        let restored = written().map(|stored| stored.name()).collect_set();
        if restored.is_empty() {
            return;
        }
        let is_same_cluster = self.is_same_cluster();
        let offsets = backed_up.iter().flat_map(|group| group.offsets.iter().map(move |it| (group, it)));
        let earlier =
            offsets.map(|(group, it)| ((group.name.clone(), it.topic_partition()), it.offset)).collect_map();
        let mut moved = BTreeSet::new();
        let mut unknown = BTreeSet::new();
        for (group, offsets) in offsets_in(&self.cluster).await {
            for (partition, offset) in offsets.into_iter().filter(|(it, _)| !restored.contains(&it.topic)) {
                let name = format!("{group} in topic {}", partition.topic);
                match earlier.get(&(group.clone(), partition)) {
                    Some(earlier) if *earlier == offset => {}
                    Some(_) => drop(moved.insert(name)),
                    None => unknown.extend(is_same_cluster.then_some(name)),
                }
            }
        }
        let rewound =
            written().flat_map(|stored| &stored.groups).map(|group| group.name.clone()).collect_set();
        for (groups, verb) in [(moved, "have moved"), (unknown, "may have moved")] {
            if !groups.is_empty() {
                self.warnings.push(format!(
                    "these groups {verb} since the backup, and stay where they are: {}. If one of them \
                     writes to a restored topic, as in 'klamm pipe', what it has written since is missing \
                     until {} moves it back",
                    abbreviated_list(groups.iter()),
                    suggest!("groups reset GROUP --to POSITION")
                ));
            }
        }
        if is_same_cluster && !rewound.is_empty() {
            self.notes.push(format!(
                "these groups get their offsets from the backup, so they repeat any work that they have done since: {}",
                abbreviated_list(rewound.iter())
            ));
        }
    }
}

/// The groups that this client may describe, with their offsets.
async fn offsets_in(cluster: &Cluster) -> Vec<(String, BTreeMap<TopicPartition, i64>)> {
    let (listed, _) = requests::list(cluster).await;
    let found = concurrently(listed, |listed| {
        let handle = klamm_client::Group::new(cluster, &listed.group);
        let kind = if listed.kind == "share" { GroupKind::Share } else { GroupKind::Consumer };
        async move {
            let offsets = present_offsets(&handle, kind).await;
            (listed.group, handle.cluster().or_warn("a group's offsets", offsets).unwrap_or_default())
        }
    });
    found.await
}
