//! Opens a log directory for a command.
//!
//! Each finding of its readers is printed immediately and only once, and the most severe becomes the exit code,
//! so no command that reads a directory can exit with 0 after seeing damage.

use std::path::Path;

use klamm_directory::Directory;

use crate::output::Output;

pub fn open_directory(dir: &Path, output: &Output) -> anyhow::Result<Directory> {
    let findings = output.findings();
    Directory::open(&findings.locate(dir), findings)
}
