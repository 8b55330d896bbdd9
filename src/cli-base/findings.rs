//! Prints what the readers of log directories find.
//!
//! Each finding is printed immediately and only once, and [`with_findings`] turns the most severe into the exit code, so no
//! command that reads a directory can exit with 0 after seeing damage.

use std::sync::LazyLock;

use klamm_directory::{Finding, Findings, Severity};

use crate::exit::Exit;
use crate::output::Output;

static PRINTED: LazyLock<Findings> = LazyLock::new(|| Findings::new(print));

fn print(finding: &Finding) {
    match finding.severity {
        Severity::Warning => Output::new().warn(&finding.text),
        Severity::Damage | Severity::Failure => Output::new().error(&finding.text),
    }
}

/// Those that go to stderr.
pub fn findings() -> &'static Findings {
    &PRINTED
}

/// Adjusts `exit` for the most severe finding.
pub fn with_findings(exit: Exit) -> Exit {
    match (exit, findings().worst()) {
        (Exit::Done | Exit::Damage, Some(Severity::Failure)) => Exit::Failed,
        (Exit::Done, Some(Severity::Damage)) => Exit::Damage,
        (exit, _) => exit,
    }
}
