//! Damage and omissions that a command finds while it continues to read a log directory.
//!
//! Findings are global to the process. Each is printed immediately and only once, and [`with_findings`] turns the most
//! severe into the exit code, so no command that reads a directory can exit with 0 after seeing damage.

use std::collections::BTreeMap;

use klamm_storage::{Damage, DamageKind};
use parking_lot::Mutex;

use crate::exit::Exit;
use crate::output::Output;

static REPORTED: Mutex<BTreeMap<String, Severity>> = Mutex::new(BTreeMap::new());

/// How a finding affects the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// No effect: the result may be complete.
    Warning,
    /// Exit 3: records are missing.
    Damage,
    /// Exit 1: requested data cannot be read.
    Failure,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    pub text: String,
}

impl Finding {
    pub fn new(severity: Severity, text: impl Into<String>) -> Self {
        Self { severity, text: text.into() }
    }

    pub fn of(damage: &Damage) -> Self {
        let severity = match damage.kind {
            DamageKind::Possible => Severity::Warning,
            DamageKind::Missing => Severity::Damage,
            DamageKind::Truncated | DamageKind::Corrupt => Severity::Failure,
        };
        Self::new(severity, damage.to_string())
    }

    /// Prefixes the text with what the finding means for the command.
    pub fn about(self, subject: &str) -> Self {
        Self { text: format!("{subject}: {}", self.text), ..self }
    }

    /// Marks the finding as reported. Returns `false` if it already was.
    pub(crate) fn mark_reported(&self) -> bool {
        // The caller prints it, and is responsible for the exit code too.
        let mut reported = REPORTED.lock();
        !reported.contains_key(&self.text) && reported.insert(self.text.clone(), Severity::Warning).is_none()
    }

    /// Prints the finding on stderr, unless it was already reported.
    pub fn report(&self) {
        if REPORTED.lock().insert(self.text.clone(), self.severity).is_some() {
            return;
        }
        match self.severity {
            Severity::Warning => Output::new().warn(&self.text),
            Severity::Damage | Severity::Failure => Output::new().error(&self.text),
        }
    }
}

/// Adjusts `exit` for the most severe finding.
pub fn with_findings(exit: Exit) -> Exit {
    match (exit, REPORTED.lock().values().max()) {
        (Exit::Done | Exit::Damage, Some(Severity::Failure)) => Exit::Failed,
        (Exit::Done, Some(Severity::Damage)) => Exit::Damage,
        (exit, _) => exit,
    }
}
