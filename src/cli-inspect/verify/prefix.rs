//! Checks what the objects of a prefix do not show one by one: that no manifest is lost, and that the backup fits the tier.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use klamm_bucket::{Location, TIER_FOLDER, TierTopic, TierView};
use klamm_directory::{Directory, Findings, TieredTopic};
use klamm_storage::PartitionDir;
use klamm_types::{Collect as _, suggest};
use klamm_verify::{Finding, Remedy, Severity};

const PUT_BACK: Remedy = Remedy::Manual("nothing is repaired in a bucket");

/// Whether `dir` is the log of a deleted topic in the tier at `location`. Brokers may remove its objects at any time.
pub(super) fn is_leaving(location: &Location, dir: &Path) -> bool {
    let Some((tier, dir)) = location.tier().filter(|_| location.shows_tier()).zip(PartitionDir::parse(dir))
    else {
        return false;
    };
    tier.topics.iter().any(|topic| topic.deleted_ms.is_some() && topic.shown_name() == dir.partition.topic)
}

pub(super) fn check(location: &Location) -> anyhow::Result<Vec<Finding>> {
    let owner = location.tier().and_then(|tier| tier.owner.as_ref().err());
    let lost = owner.into_iter().chain(location.backup_damage());
    let mut findings: Vec<_> =
        lost.map(|error| Finding::damage(location.path(), error.to_string(), PUT_BACK)).collect();
    findings.extend(location.tier().map(|tier| unknown_topics(tier)).unwrap_or_default());
    // Damage to the backup's own files has findings of its own.
    let Ok(directory) = Directory::open(location, &Findings::ignored()) else {
        return Ok(findings);
    };
    let folder = location.tier().map_or_else(|| location.path().join(TIER_FOLDER), |tier| tier.path.clone());
    for topic in directory.tiered_topics() {
        let note = |what| Finding::damage(&*folder, what, Remedy::Nothing).with_severity(Severity::Note);
        let warnings =
            [&topic.name, &topic.tier.name].into_iter().flat_map(|name| directory.tier_warnings(name));
        for finding in warnings.map(note) {
            if !findings.contains(&finding) {
                findings.push(finding);
            }
        }
        if topic.tier.deleted_ms.is_none() {
            check_logs(&directory, topic, &folder, &mut findings)?;
        }
    }
    Ok(findings)
}

/// A note for each topic that a broker has found in the tier, and not in its metadata.
fn unknown_topics(tier: &TierView) -> Vec<Finding> {
    let unknown: BTreeSet<&String> = tier.owner.iter().flat_map(|owner| &owner.unknown_folders).collect_set();
    let note = |topic: &Arc<TierTopic>| {
        let folder =
            topic.folders.keys().map(|it| topic.key(*it).to_string()).find(|it| unknown.contains(it))?;
        let what = format!(
            "the cluster's metadata does not account for this folder, so no broker deletes it. Its records \
             are read as topic {}; see {}",
            topic.shown_name(),
            suggest!("tier list {}", tier.path.display()).without_target()
        );
        Some(Finding::damage(tier.path.join(folder), what, Remedy::Nothing).with_severity(Severity::Note))
    };
    tier.topics.iter().filter_map(note).collect()
}

fn check_logs(
    directory: &Directory,
    topic: &TieredTopic,
    folder: &Path,
    findings: &mut Vec<Finding>,
) -> anyhow::Result<()> {
    for number in 0..topic.partitions {
        let found = match directory.tiered_log(topic, number) {
            // Reading that log reports it.
            Err(_) if directory.location().has_damaged_object() => continue,
            found => found?,
        };
        findings.extend(found.lost_manifest.map(|it| Finding::damage(folder, it.to_string(), PUT_BACK)));
        findings.extend(found.lacks.into_iter().map(|it| match it.severity {
            klamm_directory::Severity::Warning => {
                Finding::damage(folder, it.to_string(), Remedy::Nothing).with_severity(Severity::Note)
            }
            _ => Finding::damage(folder, it.to_string(), PUT_BACK),
        }));
    }
    Ok(())
}
