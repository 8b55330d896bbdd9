//! Reports damage in a journal once, although both the disk that applies it and the check of its log directory find it.

use klamm_bucket::{Failure, FailureListener};
use klamm_directory::Findings;
use klamm_storage::journal::{JournalDamage, JournalListener, JournalProblem};
use parking_lot::Mutex;

use crate::verify::pass::Checked;

/// Holds back what the disk finds in journals, and passes all else on.
#[derive(Debug)]
pub(super) struct DeferredDamage {
    findings: Findings,
    damage: Mutex<Vec<JournalDamage>>,
}

impl DeferredDamage {
    pub(super) fn new(findings: &Findings) -> Self {
        Self { findings: findings.clone(), damage: Mutex::default() }
    }

    /// Reports the damage that is not among the findings of `checked`, as when only a partition was named.
    pub(super) fn report_rest(&self, checked: &[Checked]) {
        let listed = || checked.iter().flat_map(|one| &one.findings);
        for damage in self.damage.lock().drain(..) {
            if !listed().any(|it| it.position == Some(damage.position) && it.what == damage.why) {
                self.findings.on_journal_problem(JournalProblem::Damaged(&damage));
            }
        }
    }
}

impl JournalListener for DeferredDamage {
    fn on_journal_problem(&self, problem: JournalProblem<'_>) {
        match problem {
            JournalProblem::Damaged(damage) => self.damage.lock().push(damage.clone()),
            JournalProblem::Unreadable(_) => self.findings.on_journal_problem(problem),
        }
    }
}

impl FailureListener for DeferredDamage {
    fn on_failure(&self, failure: Failure<'_>) {
        self.findings.on_failure(failure);
    }
}
