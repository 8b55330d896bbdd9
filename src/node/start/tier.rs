//! Notes the address of the tier in each log directory, for readers. Only the configuration lets a broker write to a tier, so that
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
    let path = directory.path().join(TIER_FILE);
    let topic = image.tiered_topics().next();
    match (&config.tier.url, &noted, topic) {
        (None, _, Some(topic)) if !config.is_command() => warn!(
            "topic {topic} is tiered, but the broker has no --tier ({TIER_URL}): it uploads and deletes nothing of such topics"
        ),
        (Some(url), Some(noted), Some(_)) if url.trim_end_matches('/') != noted.trim_end_matches('/') => {
            return Err(StartError::Tier { found: noted.clone(), requested: url.clone(), path });
        }
        _ => {}
    }
    for (url, directory) in
        config.tier.url.iter().flat_map(|url| directories.all().iter().map(move |it| (url, it)))
    {
        let (disk, path) = (&*directory.context().disk, directory.path().join(TIER_FILE));
        if read_tier_url(disk, directory.path())?.as_ref() != Some(url) {
            replace_file(disk, &path, format!("{url}\n").as_bytes())
                .map_err(StorageError::io("write", &path))?;
        }
    }
    Ok(config.tier.url.clone().or(noted.filter(|_| topic.is_some())))
}
