//! The file that tells the readers of a directory where its tier is.

use std::path::Path;

use crate::disk::{Disk, read_small};
use crate::error::StorageError;

/// One line with the address of the tier, in each log directory of a node.
pub const TIER_FILE: &str = "tier-url";

/// The content of [`TIER_FILE`] in `dir`.
pub fn read_tier_url(disk: &dyn Disk, dir: &Path) -> Result<Option<String>, StorageError> {
    let path = dir.join(TIER_FILE);
    let bytes = read_small(disk, &path).map_err(StorageError::io("read", &path))?;
    Ok(bytes.map(|bytes| String::from_utf8_lossy(&bytes).trim().to_owned()))
}
