//! Checks that the local logs of a broker's directory continue what its tier has. It reads only the manifests.

use std::collections::BTreeSet;
use std::path::Path;

use klamm_bucket::{Location, PartitionKey, TIER_FOLDER, Tier, TierManifest};
use klamm_directory::{Directory, Findings, first_difference};
use klamm_log_reader::{DirectoryReader, LogReader};
use klamm_metadata::TierUse;
use klamm_storage::tier_file::TIER_FILE;
use klamm_storage::{DirKind, PartitionDir, RealDisk};
use klamm_types::{Offset, suggest};
use klamm_verify::{Finding, Remedy, Severity};

use super::paths::near;

/// `metadata_dir` is the directory of the same node that has the metadata log. Fails if the tier cannot be read.
pub(super) fn check_seams(dir: &Path, metadata_dir: &Path) -> anyhow::Result<Vec<Finding>> {
    if !metadata_dir.join(TIER_FILE).is_file() {
        return Ok(Vec::new());
    }
    // Damage to the metadata has findings of its own.
    let Ok(directory) = Directory::open(&Location::local(metadata_dir), &Findings::ignored()) else {
        return Ok(Vec::new());
    };
    let files = DirectoryReader::open(RealDisk::new(), dir)?;
    let mut findings = Vec::new();
    for PartitionDir { partition, .. } in files.dirs()?.into_iter().filter(|it| it.kind == DirKind::Current) {
        let log = files.log(&partition, directory.situation(&partition))?;
        let Some((key, log)) = directory.tier_key(&partition).zip(log) else { continue };
        if !log.situation().is_tiered() {
            // The log has a finding of its own, so a tier that is out of reach is no failure.
            findings.extend(start_in_tier(&directory, &log, &key, dir).unwrap_or_default());
            continue;
        }
        let Some(tier) = directory.named_tier()? else { continue };
        // A corrupt checkpoint has a finding of its own.
        if log.leader_epochs().is_err() {
            continue;
        }
        let remedy = Remedy::Manual("see 'A log that does not fit its tier' in the manual");
        findings.extend(check_seam(&log, &tier, &key)?.map(|what| Finding::damage(log.dir(), what, remedy)));
    }
    if dir == metadata_dir {
        // They say nothing about this directory, so a tier that is out of reach is no failure.
        findings.extend(unknown_topics(&directory).unwrap_or_default());
    }
    Ok(findings)
}

fn check_seam(log: &LogReader, tier: &Tier, key: &PartitionKey) -> anyhow::Result<Option<String>> {
    let url = tier.url();
    let url = url.display();
    // A broker deletes a segment after its upload, so the manifest is read last.
    let only_remote = log.remote_offsets()?;
    let manifest = match tier.manifest(key) {
        Err(error) if error.is_damage() => return Ok(Some(error.to_string())),
        manifest => manifest.map_err(|error| anyhow::anyhow!("{url}: {error}"))?,
    };
    let end = manifest.as_ref().map_or(only_remote.start, |it| Offset(it.end_offset).max(only_remote.start));
    Ok(match manifest.map(|it| difference(log, &it)).transpose()?.flatten() {
        _ if end < only_remote.end => {
            Some(format!("offsets {end} to {} are neither here nor in {url}", only_remote.end.previous()))
        }
        Some(offset) if offset == log.log_end_offset()? => {
            Some(format!("{url} has records from offset {offset} on, where this log ends"))
        }
        Some(offset) => Some(format!("{url} has other records at offset {offset} than this log")),
        None => None,
    })
}

/// Names the tier as a copy of a log's lost start. The metadata log may have lost the record that made the topic tiered.
fn start_in_tier(
    directory: &Directory,
    log: &LogReader,
    key: &PartitionKey,
    dir: &Path,
) -> anyhow::Result<Option<Finding>> {
    let Some(lost) = log.damage_at_start()?.map(|damage| damage.offsets) else { return Ok(None) };
    let Some(tier) = directory.named_tier()? else { return Ok(None) };
    if tier.manifest(key)?.is_none_or(|it| it.is_swept()) {
        return Ok(None);
    }
    let what = format!(
        "the tier has records of this log, although the metadata log does not say so; {} takes the missing ones",
        suggest!("verify --repair {} --from {}", near(dir).display(), tier.url().display()).without_target()
    );
    Ok(Some(Finding::damage(log.dir(), what, Remedy::Fill { first: lost.start, last: lost.end.previous() })))
}

/// A note for each topic in the tier that the metadata neither has nor has deleted.
fn unknown_topics(directory: &Directory) -> anyhow::Result<Vec<Finding>> {
    let Some((tier, image)) = directory.named_tier()?.zip(directory.image()) else { return Ok(Vec::new()) };
    let mut keys = tier.partitions()?;
    keys.retain(|key| image.tier_use(key.topic_id, key.created_at) == TierUse::Unknown);
    let mut topics = BTreeSet::new();
    let mut findings = Vec::new();
    for key in keys {
        let is_new = topics.insert((key.partition.topic.clone(), key.topic_id, key.created_at));
        if is_new && !tier.manifest(&key).is_ok_and(|it| it.is_some_and(|it| it.is_swept())) {
            let what = format!(
                "the metadata log has no tiered topic {} with the ID {}; {} shows its name for readers and \
                 restores",
                key.partition.topic,
                key.topic_id,
                suggest!("topics list -d {}", tier.url().display())
            );
            let folder = tier.url().join(TIER_FOLDER).join(key.to_string());
            findings.push(Finding::damage(folder, what, Remedy::Nothing).with_severity(Severity::Note));
        }
    }
    Ok(findings)
}

/// The first offset at which they are known to differ. A log may be behind the tier, if it has other replicas.
fn difference(log: &LogReader, manifest: &TierManifest) -> anyhow::Result<Option<Offset>> {
    let end = log.log_end_offset()?;
    Ok(first_difference(manifest, log)?
        .or((log.situation().has_no_other_replica() && end.0 < manifest.end_offset).then_some(end)))
}
