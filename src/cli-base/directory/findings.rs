//! What a command finds missing in a directory, while it goes on to read the rest.
//!
//! Findings belong to the process: they are said at once, each of them once, and [`with_findings`] makes the worst the exit
//! code. So no command that reads a directory can end with 0 over damage.

use std::collections::BTreeMap;

use klamm_storage::{Damage, DamageKind};
use parking_lot::Mutex;

use crate::exit::Exit;
use crate::output::Output;

static REPORTED: Mutex<BTreeMap<String, Severity>> = Mutex::new(BTreeMap::new());

/// What a finding makes of the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// Nothing: the result may be complete.
    Warning,
    /// 3: records are missing.
    Damage,
    /// 1: something that was asked for cannot be read.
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

    /// The same, with what it means for the command in front.
    pub fn about(self, subject: &str) -> Self {
        Self { text: format!("{subject}: {}", self.text), ..self }
    }

    /// Counts it as said; `false` where it was before.
    pub(crate) fn mark_reported(&self) -> bool {
        // Whoever says it by other means sees to the exit code too.
        let mut reported = REPORTED.lock();
        !reported.contains_key(&self.text) && reported.insert(self.text.clone(), Severity::Warning).is_none()
    }

    /// Says it on stderr.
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

/// What a command ends with that would have ended with `exit`.
pub fn with_findings(exit: Exit) -> Exit {
    match (exit, REPORTED.lock().values().max()) {
        (Exit::Done | Exit::Damage, Some(Severity::Failure)) => Exit::Failed,
        (Exit::Done, Some(Severity::Damage)) => Exit::Damage,
        (exit, _) => exit,
    }
}
