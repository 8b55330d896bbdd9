//! Damage and omissions that a command finds while it continues to read a log directory.

use std::collections::{HashMap, HashSet};
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use klamm_bucket::{BucketError, Failure, FailureListener, Location, ReadDisk};
use klamm_storage::journal::{JournalListener, JournalProblem};
use klamm_storage::{Damage, DamageKind};
use klamm_types::TopicPartition;
use parking_lot::Mutex;

use crate::paths::shown;

/// How a finding affects the exit code.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Severity {
    /// No effect: the result may be complete.
    Warning,
    /// Exit 3: records are damaged or lost.
    Damage,
    /// Exit 1: something has failed, or is left out for another reason.
    Failure,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub severity: Severity,
    cause: Cause,
    /// What the cause means for the command.
    subject: Option<String>,
    has_remedy: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Hash)]
enum Cause {
    Damage(Box<Damage>),
    Other(String),
}

impl Finding {
    pub fn new(severity: Severity, text: impl Into<String>) -> Self {
        Self { severity, cause: Cause::Other(text.into()), subject: None, has_remedy: false }
    }

    pub fn of(damage: &Damage) -> Self {
        let severity = match damage.kind {
            DamageKind::Possible => Severity::Warning,
            DamageKind::Missing | DamageKind::Truncated | DamageKind::Corrupt => Severity::Damage,
        };
        Self { has_remedy: true, ..Self::without_remedy(severity, damage) }
    }

    pub(crate) fn without_remedy(severity: Severity, damage: &Damage) -> Self {
        Self { severity, cause: Cause::Damage(Box::new(damage.clone())), subject: None, has_remedy: false }
    }

    /// Prefixes the message with what the finding means for the command.
    pub fn about(self, subject: &str) -> Self {
        let subject = self.subject.map_or_else(|| subject.to_owned(), |inner| format!("{subject}: {inner}"));
        Self { subject: Some(subject), ..self }
    }

    pub(crate) fn damage(&self) -> Option<&Damage> {
        match &self.cause {
            Cause::Damage(damage) => Some(damage),
            Cause::Other(_) => None,
        }
    }

    fn key(&self) -> Key {
        (self.cause.clone(), self.subject.clone())
    }
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(subject) = &self.subject {
            write!(f, "{subject}: ")?;
        }
        match &self.cause {
            Cause::Damage(damage) if self.has_remedy => damage.fmt(f),
            Cause::Damage(damage) => f.write_str(&damage.description()),
            Cause::Other(text) => f.write_str(text),
        }
    }
}

/// Findings with the same cause and subject are reported once.
type Key = (Cause, Option<String>);

/// An error of a bucket. Its reader may have taken it for a file that it can do without.
#[derive(Debug, Clone)]
pub struct BucketFailure {
    pub error: BucketError,
    /// `None` if the error has been reported as a finding.
    pub message: Option<String>,
}

/// What the readers of one command have found. Clones share it.
#[derive(Debug, Clone)]
pub struct Findings {
    known: Arc<Mutex<Known>>,
    /// Gets each finding once, as soon as it is known: a reader that follows a log never ends.
    listener: fn(&Finding),
}

#[derive(Debug, Default)]
struct Known {
    added: HashSet<Key>,
    /// The partitions whose readers have delivered each finding. A message need not name its partition.
    claimed: HashMap<Key, HashSet<TopicPartition>>,
    worst: Option<Severity>,
    bucket_failure: Option<BucketFailure>,
    is_following: bool,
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
        known.worst = known.worst.max(Some(finding.severity));
        let key = finding.key();
        if !known.claimed.contains_key(&key) && !known.added.contains(&key) {
            (self.listener)(&finding);
            known.added.insert((finding.cause, finding.subject));
        }
    }

    /// Whether `finding` is new in `partition`. If so, the caller delivers it, and is responsible for the exit code too.
    pub(crate) fn claim(&self, partition: &TopicPartition, finding: &Finding) -> bool {
        let mut known = self.known.lock();
        known.worst = known.worst.max(Some(Severity::Warning));
        let key = finding.key();
        !known.added.contains(&key) && known.claimed.entry(key).or_default().insert(partition.clone())
    }

    /// Notes that the command follows its logs, so that the records after their present ends are not missing from its result.
    pub fn note_following(&self) {
        self.known.lock().is_following = true;
    }

    pub(crate) fn is_following(&self) -> bool {
        self.known.lock().is_following
    }

    pub fn worst(&self) -> Option<Severity> {
        self.known.lock().worst
    }

    /// The first error of a bucket. A salvage continues after damage, so any other error takes the place of that.
    pub fn bucket_failure(&self) -> Option<BucketFailure> {
        self.known.lock().bucket_failure.clone()
    }

    pub fn bucket_listener(&self) -> Arc<dyn FailureListener> {
        Arc::new(self.clone())
    }

    /// Opens `path`. The errors of its bucket or its journal are recorded here.
    pub fn locate(&self, path: &Path) -> Location {
        ReadDisk::open([path], &self.bucket_listener()).at(path)
    }
}

impl JournalListener for Findings {
    fn on_journal_problem(&self, problem: JournalProblem<'_>) {
        self.add(match problem {
            JournalProblem::Damaged(damage) => Finding::new(
                Severity::Damage,
                format!("{damage}. The next start or repair saves the bytes in a .kept file, and keeps all other records"),
            ),
            JournalProblem::Unreadable(error) => Finding::new(
                Severity::Failure,
                format!("{error}. It may have acknowledged records: read as its owner, or start the node once"),
            ),
        });
    }
}

impl FailureListener for Findings {
    fn on_failure(&self, Failure { path, error, is_skipped }: Failure<'_>) {
        let has_place = error.is_damage() || matches!(error, BucketError::ReadOnly(_));
        let text = if has_place { error.to_string() } else { format!("{}: {error}", shown(path)) };
        if is_skipped {
            self.add(Finding::new(Severity::Damage, text.clone()));
        }
        let first = &mut self.known.lock().bucket_failure;
        if first.as_ref().is_none_or(|first| first.error.is_damage() && !error.is_damage()) {
            *first = Some(BucketFailure { error: error.clone(), message: (!is_skipped).then_some(text) });
        }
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
