//! Opens a log directory for a command.

use std::path::Path;

use klamm_directory::Directory;

use crate::buckets::locate;
pub use crate::findings::{findings, with_findings};

/// What its readers find is printed.
pub fn open_directory(dir: &Path) -> anyhow::Result<Directory> {
    Directory::open(&locate(dir), findings())
}
