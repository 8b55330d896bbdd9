//! Checks that the local logs of a broker's directory continue what its tier has. It reads only the manifests.

use std::path::Path;

use klamm_bucket::TierManifest;
use klamm_directory::{Directory, first_difference};
use klamm_log_reader::DirectoryReader;
use klamm_log_reader::LogReader;
use klamm_log_reader::verify::{Finding, Remedy};
use klamm_storage::RealDisk;
use klamm_storage::tier_file::TIER_FILE;
use klamm_types::Offset;

/// Fails if the tier cannot be read.
pub(super) fn check_seams(dir: &Path) -> anyhow::Result<Vec<Finding>> {
    if !dir.join(TIER_FILE).is_file() {
        return Ok(Vec::new());
    }
    // Damage to the metadata has findings of its own.
    let Ok(directory) = Directory::open(dir, &klamm_directory::Findings::ignored()) else {
        return Ok(Vec::new());
    };
    let partitions =
        directory.own_partitions(|topic| directory.image().is_some_and(|it| it.is_tiered(topic)));
    let files = DirectoryReader::open(RealDisk::new(), dir)?;
    let mut findings = Vec::new();
    for partition in partitions {
        let (Some(log), Some(key)) = (files.log(&partition)?, directory.tier_key(&partition)) else {
            continue;
        };
        let Some(tier) = directory.named_tier()? else { break };
        // A broker deletes a segment after its upload, so the manifest is read last.
        let log = log.of_topic(directory.cleanup_policy(&partition.topic), true);
        let only_remote = log.remote_offsets()?;
        let manifest =
            tier.manifest(&key).map_err(|error| anyhow::anyhow!("{}: {error}", tier.url().display()))?;
        let end =
            manifest.as_ref().map_or(only_remote.start, |it| Offset(it.end_offset).max(only_remote.start));
        let topic = directory.image().and_then(|image| image.topic(partition.topic.as_str()));
        let is_only_replica = topic.is_some_and(|it| it.partitions.values().all(|it| it.replicas.len() == 1));
        let what = match manifest.map(|it| difference(&log, &it, is_only_replica)).transpose()?.flatten() {
            _ if end < only_remote.end => {
                format!(
                    "offsets {end} to {} are neither here nor in {}",
                    only_remote.end + -1,
                    tier.url().display()
                )
            }
            Some(offset) if offset == log.log_end_offset()? => {
                format!("{} has records from offset {offset} on, where this log ends", tier.url().display())
            }
            Some(offset) => {
                format!("{} has other records at offset {offset} than this log", tier.url().display())
            }
            None => continue,
        };
        let remedy = Remedy::Manual("see 'A log that does not fit its tier' in the manual");
        findings.push(Finding::damage(log.dir(), what, remedy));
    }
    Ok(findings)
}

/// The first offset at which they are known to differ. A log may be behind the tier, unless it `is_only_replica`.
fn difference(
    log: &LogReader,
    manifest: &TierManifest,
    is_only_replica: bool,
) -> anyhow::Result<Option<Offset>> {
    let end = log.log_end_offset()?;
    Ok(first_difference(manifest, log)?.or((is_only_replica && end.0 < manifest.end_offset).then_some(end)))
}
