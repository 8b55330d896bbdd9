//! Opens a log directory for a command.
//!
//! Each finding of its readers is printed immediately and only once, and [`with_findings`] turns the most severe into the exit
//! code, so no command that reads a directory can exit with 0 after seeing damage.

use std::path::Path;

use klamm_directory::{Directory, Severity};

use crate::exit::Exit;
use crate::output::Output;

pub fn open_directory(dir: &Path, output: &Output) -> anyhow::Result<Directory> {
    let findings = output.findings();
    Directory::open(&findings.locate(dir), findings)
}

/// Adjusts `exit` for the most severe finding.
pub fn with_findings(exit: Exit, output: &Output) -> Exit {
    match (exit, output.findings().worst()) {
        (Exit::Done | Exit::Damage, Some(Severity::Failure)) => Exit::Failed,
        (Exit::Done, Some(Severity::Damage)) => Exit::Damage,
        (exit, _) => exit,
    }
}
