//! Damage and omissions that a command finds while it continues to read a log directory.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_storage::{Damage, DamageKind};
use parking_lot::Mutex;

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
}

/// What the readers of one command have found. Clones share it.
#[derive(Debug, Clone)]
pub struct Findings {
    known: Arc<Mutex<BTreeMap<String, Severity>>>,
    /// Gets each finding once, as soon as it is known: a reader that follows a log never ends.
    listener: fn(&Finding),
}

impl Findings {
    pub fn new(listener: fn(&Finding)) -> Self {
        Self { known: Arc::default(), listener }
    }

    /// For a caller that reports damage by other means.
    pub fn ignored() -> Self {
        Self::new(|_| ())
    }

    pub fn add(&self, finding: Finding) {
        let mut known = self.known.lock();
        if !known.contains_key(&finding.text) {
            (self.listener)(&finding);
        }
        known.insert(finding.text, finding.severity);
    }

    /// Whether `finding` is new. If so, the caller delivers it, and is responsible for the exit code too.
    pub(crate) fn claim(&self, finding: &Finding) -> bool {
        let mut known = self.known.lock();
        !known.contains_key(&finding.text) && known.insert(finding.text.clone(), Severity::Warning).is_none()
    }

    pub fn worst(&self) -> Option<Severity> {
        self.known.lock().values().max().copied()
    }
}

/// Formats an error with its causes, omitting those that the text already contains.
pub fn in_one_line(error: &anyhow::Error) -> String {
    error.chain().map(ToString::to_string).fold(String::new(), |line, cause| {
        if line.is_empty() {
            cause
        } else if line.contains(&cause) {
            line
        } else {
            format!("{line}: {cause}")
        }
    })
}

/// A time in UTC, in a form that `--until` takes.
pub fn time_text(time_ms: i64) -> String {
    jiff::Timestamp::from_millisecond(time_ms).unwrap_or_default().to_string()
}
