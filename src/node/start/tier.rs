//! Notes the address of the tier in the log directory, for readers. Only the configuration lets a broker write to a tier, so that
//! a broker on a copy of the directory does not.

use klamm_config::{BrokerConfig, TIER_URL};
use klamm_metadata::Image;
use klamm_storage::disk::replace_file;
use klamm_storage::tier_file::{TIER_FILE, read_tier_url};
use klamm_storage::{LogDirectories, StorageError};
use tracing::warn;

use crate::error::StartError;

/// Returns the address of the tier that the broker reads.
pub(super) fn note(
    config: &BrokerConfig,
    directories: &LogDirectories,
    image: &Image,
) -> Result<Option<String>, StartError> {
    let directory = directories.at(&config.metadata_log_dir).ok_or(StartError::NoDirectory)?;
    let disk = &*directory.context().disk;
    let noted = read_tier_url(disk, directory.path())?;
    let topic = image.tiered_topics().next();
    match (&config.tier.url, &noted, topic) {
        (None, _, Some(topic)) if !config.is_command() => warn!(
            "topic {topic} is tiered, but the broker has no --tier ({TIER_URL}): it uploads and deletes nothing of such topics"
        ),
        (Some(url), Some(noted), Some(_)) if url != noted => {
            warn!("the tier was {noted}, and is {url} now: its objects must have been copied there");
        }
        _ => {}
    }
    if let Some(url) = config.tier.url.as_ref().filter(|url| noted.as_ref() != Some(url)) {
        let path = directory.path().join(TIER_FILE);
        replace_file(disk, &path, format!("{url}\n").as_bytes()).map_err(StorageError::io("write", &path))?;
    }
    Ok(config.tier.url.clone().or(noted.filter(|_| topic.is_some())))
}
