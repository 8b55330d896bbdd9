//! Says what to run next after `verify` has found damage in the directories of a stopped node.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use klamm_log_reader::State;
use klamm_storage::DirKind;
use klamm_storage::advice::{Loss, Place, Role, advice, for_tiered_partitions};
use klamm_types::{Collect as _, abbreviated_list};
use klamm_verify::{KnownMetadata, LogOutcome, Remedy, Severity, situation_of};

use super::paths::near;
use super::{Checked, Pass};

/// The advice for each node with damage.
pub(super) fn messages(checked: &[Checked], pass: &Pass) -> Vec<String> {
    let mut nodes: BTreeMap<Option<&Path>, Vec<&Checked>> = BTreeMap::new();
    for one in
        checked.iter().filter(|one| one.state != State::Running && !pass.location(&one.target).is_bucket())
    {
        nodes.entry(pass.metadata_dirs.get(directory_of(one)).map(AsRef::as_ref)).or_default().push(one);
    }
    let has_empty_disk = checked.iter().any(|one| one.is_whole && one.files == 0);
    let mut messages = Vec::new();
    for node in nodes.values() {
        let mut dirs: Vec<PathBuf> = node.iter().map(|one| near(directory_of(one))).collect();
        dirs.dedup();
        let known = pass.known(directory_of(node[0]));
        let role = Role::of(known.as_deref().is_some_and(KnownMetadata::is_in_cluster), false);
        let place = Place { role, dirs, folders: Vec::new() };
        // Without an empty directory in its place, the user may simply not have named the disk.
        if has_empty_disk && node.iter().any(|one| one.absent_directories().next().is_some()) {
            messages.push(format!("if a disk is lost for good, {}", advice(Loss::Unrepairable, &place)));
        } else if node.iter().any(|one| one.damage > 0) {
            messages.extend(for_damage(node, known.as_deref(), &place, pass.is_for_repair));
        } else if !pass.is_last_replica {
            messages.extend(for_repaired_replicas(node, place.clone()));
            messages.extend(for_replaced_batches(node, &place, pass));
            messages.extend(for_recovery_cuts(node, &place));
        }
    }
    messages
}

/// Before version 0.6.0, a repair gave a replica empty batches. They are no damage if the other replicas have them too.
fn for_repaired_replicas(node: &[&Checked], place: Place) -> Option<String> {
    let logs = node.iter().flat_map(|one| &one.outcomes);
    let repaired =
        logs.filter(|log| log.counts.fillers > 0 && matches!(log.losses.role, Role::Replica { .. }));
    let folders: Vec<PathBuf> = repaired.map(folder_of).collect();
    if folders.is_empty() {
        return None;
    }
    Some(format!(
        "there are empty batches in place of lost records in {}. If another replica has those, {}",
        abbreviated_list(folders.iter().map(|folder| folder.display())),
        advice(Loss::Records, &Place { folders: folders.clone(), ..place })
    ))
}

/// Recovery replaces a corrupt last batch of an only replica unasked, and leaves no damage behind. The message ends when the
/// user removes the `.kept` file. A repair names only the logs whose records it has given up itself.
fn for_replaced_batches(node: &[&Checked], place: &Place, pass: &Pass) -> Option<String> {
    let kept = node.iter().flat_map(|one| &one.findings).filter(|finding| finding.remedy == Remedy::Kept);
    let with_kept_files: BTreeSet<&Path> = kept.filter_map(|finding| finding.file.parent()).collect_set();
    let is_given_up = |dir: &Path| {
        if pass.is_for_repair { pass.filled.contains(dir) } else { with_kept_files.contains(dir) }
    };
    let logs = node.iter().flat_map(|one| &one.outcomes);
    let folders: Vec<PathBuf> = logs
        .filter(|log| matches!(log.losses.role, Role::Standalone | Role::Tiered))
        .filter(|log| log.counts.fillers > 0 && is_given_up(&log.dir))
        .map(folder_of)
        .collect();
    if folders.is_empty() {
        return None;
    }
    Some(format!(
        "recovery or a repair has given up records in {}. {}",
        abbreviated_list(folders.iter().map(|folder| folder.display())),
        advice(Loss::Replaced, &Place { role: Role::Standalone, ..place.clone() })
    ))
}

/// Damage that a power failure explains is only a note. But after the next start, new records may have taken its offsets.
fn for_recovery_cuts(node: &[&Checked], place: &Place) -> Option<String> {
    let logs = node.iter().flat_map(|one| &one.outcomes);
    let describe = |log: &LogOutcome| {
        Some(format!("the records from {} on in {}", log.recovery_cut?, folder_of(log).display()))
    };
    let cuts: Vec<String> = logs.filter_map(describe).collect();
    if cuts.is_empty() {
        return None;
    }
    Some(format!(
        "the next start will leave out {}, because of damage that a power failure explains. Before it, {}",
        abbreviated_list(cuts.iter()),
        advice(Loss::Records, &Place { role: Role::Standalone, ..place.clone() })
    ))
}

/// `mv` cannot move the working directory by the name ".".
fn folder_of(log: &LogOutcome) -> PathBuf {
    let folder = near(&log.dir);
    if folder.file_name().is_some() { folder } else { log.dir.clone() }
}

fn directory_of(one: &Checked) -> &Path {
    match one.outcomes.first().and_then(|log| log.dir.parent()) {
        Some(directory) => directory,
        None => &one.target,
    }
}

/// A node can have both the only replica of some partitions and one of several of others, so there may be two messages.
fn for_damage(
    node: &[&Checked],
    known: Option<&KnownMetadata>,
    place: &Place,
    is_repaired: bool,
) -> Vec<String> {
    let damage = || node.iter().flat_map(|one| &one.findings).filter(|it| it.severity == Severity::Damage);
    if damage().any(|finding| finding.remedy == Remedy::LostMetadataEnd) {
        return vec![advice(Loss::Unrepairable, place)];
    }
    let mut folders: BTreeMap<Role, Vec<PathBuf>> = BTreeMap::new();
    let is_repairable = !is_repaired && damage().any(|finding| finding.remedy.is_repairable());
    let mut needs_tier = false;
    for log in node.iter().flat_map(|one| &one.outcomes) {
        let losses = &log.losses;
        if losses.role == Role::Tiered && log.first_base.is_none() {
            needs_tier |= !losses.certain.is_empty();
        } else if losses.are_left_to_replicas
            || (!is_repaired && !losses.needs_operator && !losses.certain.is_empty())
        {
            folders.entry(losses.role).or_default().push(folder_of(log));
        }
    }
    let for_records = |(role, folders)| advice(Loss::Records, &Place { role, folders, ..place.clone() });
    let mut messages: Vec<String> = folders.into_iter().map(for_records).collect();
    if !node.iter().all(|one| one.is_whole) {
        return messages;
    }
    if let Some(known) = known {
        let remedies: BTreeMap<&str, &Remedy> =
            damage().filter_map(|it| Some((it.file.file_name()?.to_str()?, &it.remedy))).collect_map();
        let mut for_folders = BTreeSet::new();
        for partition in &known.missing {
            let Some(remedy) = remedies.get(&*partition.to_string()) else { continue };
            let situation = situation_of(partition, DirKind::Current, Some(known));
            if situation.is_replicated() || **remedy == Remedy::CreateFolder {
                let role = Role::of(situation.is_replicated(), false);
                for_folders.insert(advice(Loss::Partitions, &Place { role, ..place.clone() }));
            } else if situation.is_tiered() && known.tier_url.is_some() {
                needs_tier = true;
            } else if node.len()
                < known.brokers.values().map(|it| it.directories.len()).max().unwrap_or_default()
            {
                let otherwise = advice(Loss::Unrepairable, place);
                for_folders.insert(format!(
                    "name all log directories of the node. If a disk is lost for good, {otherwise}"
                ));
            }
        }
        messages.extend(for_folders);
        if needs_tier && let Some(url) = &known.tier_url {
            messages.push(for_tiered_partitions(place, url));
        }
    }
    if damage().any(|finding| finding.remedy == Remedy::NeedsMetadata) {
        messages.push(advice(Loss::Partitions, &Place { role: Role::OneOfSeveralDisks, ..place.clone() }));
    }
    if messages.is_empty() {
        messages.push(advice(if is_repairable { Loss::Files } else { Loss::Unrepairable }, place));
    }
    messages
}
