//! Finds the log in the tier from which `verify --repair` takes what a partition has lost.

use std::path::Path;
use std::sync::Arc;

use klamm_bucket::{PartitionKey, Tier};
use klamm_directory::first_difference;
use klamm_log_reader::verify::{Finding, KnownMetadata, LogOutcome};
use klamm_log_reader::{CleanupPolicy, DirectoryReader, LogReader};
use klamm_storage::Disk;

/// `None` if the tier has nothing of this log, or other records. Fails if it cannot be read.
pub(super) fn tier_of(
    disk: &Arc<dyn Disk>,
    log: &LogOutcome,
    findings: &[&Finding],
    known: Option<&KnownMetadata>,
) -> anyhow::Result<Option<LogReader>> {
    let (Some(known), Some(partition), Some(directory)) = (known, &log.partition, log.dir.parent()) else {
        return Ok(None);
    };
    let Some((url, topic)) = known.tier_url.as_ref().zip(known.topic(partition)).filter(|_| log.has_own_tier)
    else {
        return Ok(None);
    };
    let key = PartitionKey::new(partition, topic.id, topic.created_at);
    let tier = Tier::open(Path::new(url), None)?;
    let Some(manifest) = tier.manifest(&key)? else { return Ok(None) };
    // What the damage keeps from being compared is no difference.
    let local = DirectoryReader::open(Arc::clone(disk), directory)?.log(partition).ok().flatten();
    let local = local.map(|it| it.of_topic(CleanupPolicy::Delete, true));
    let difference = local.and_then(|local| first_difference(&manifest, &local).ok()?);
    let mut lost = findings.iter().filter_map(|finding| finding.remedy.lost_offsets());
    let fits = difference.is_none_or(|offset| lost.any(|lost| lost.contains(&offset)));
    Ok(fits.then(|| LogReader::new(Arc::new(tier.log(&key, manifest)))))
}
