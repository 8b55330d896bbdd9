//! Restore mode, for `--format` and for output that is input for `produce --json`. Its lines do not say whether a record
//! is valid or committed, so all other records are skipped and counted.

use std::collections::BTreeMap;
use std::sync::Arc;

use klamm_cli_base::output::Output;
use klamm_log_reader::TransactionOutcome;
use klamm_record::BatchHeader;
use klamm_storage::Disk;

use crate::dump_segment::coverage::Coverage;
use crate::dump_segment::lines::Target;
use crate::dump_segment::transactions::Outcomes;

/// Why data is skipped.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum SkipReason {
    Corrupt,
    /// Counted in bytes.
    Unreadable,
    Repeated,
    Undecided,
    Aborted,
    Open,
}

impl SkipReason {
    fn reason(self, has_format: bool) -> &'static str {
        match self {
            Self::Corrupt if has_format => "of corrupt batches; --print-data-log or --hex shows them",
            Self::Corrupt => "of corrupt batches; omit --skip-record-metadata to show them",
            Self::Unreadable => "in which no records can be read",
            Self::Repeated => "also present in an earlier segment of the same directory",
            Self::Undecided => "of transactions whose commit or abort marker may have been lost",
            Self::Aborted => "of aborted transactions",
            Self::Open => "of transactions that are still open; if the log has later segments, name them too",
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Restore {
    /// The transaction outcomes for the current log, loaded at its first transactional batch.
    outcomes: Outcomes,
    omitted: BTreeMap<SkipReason, u64>,
    has_format: bool,
}

impl Restore {
    pub(super) fn for_format() -> Self {
        Self { has_format: true, ..Self::default() }
    }

    /// Why the records of an intact batch must be skipped, if they must.
    pub(super) fn skip_reason(
        &mut self,
        disk: &Arc<dyn Disk>,
        header: &BatchHeader,
        log: &Target,
        following: &[Target],
        coverage: &Coverage,
    ) -> Option<SkipReason> {
        if !header.is_transactional() || header.is_control() {
            return None;
        }
        if !self.outcomes.covers(log) {
            let later =
                coverage.partition_dir_of(log).into_iter().flat_map(|(dir, base)| dir.logs_after(base));
            self.outcomes = Outcomes::read(disk, log, later, following, coverage.loss_test(log));
        }
        match self.outcomes.of(header) {
            TransactionOutcome::Committed => None,
            TransactionOutcome::Aborted => Some(SkipReason::Aborted),
            TransactionOutcome::Open => Some(SkipReason::Open),
            TransactionOutcome::Unknown => Some(SkipReason::Undecided),
        }
    }

    pub(super) fn count(&mut self, why: SkipReason, count: u64) {
        *self.omitted.entry(why).or_default() += count;
    }

    /// Reports what was skipped. Returns true if any of it was due to damage.
    pub(super) fn report(&self, output: &mut Output) -> bool {
        let mut is_damaged = false;
        for (&why, &count) in self.omitted.iter().filter(|(_, count)| **count > 0) {
            let unit = if why == SkipReason::Unreadable { "byte" } else { "record" };
            let plural = if count == 1 { "" } else { "s" };
            let message = format!("skipped {count} {unit}{plural} {}", why.reason(self.has_format));
            match why {
                SkipReason::Aborted => output.info(message),
                SkipReason::Open => output.warn(message),
                _ => {
                    is_damaged = true;
                    output.damage(message);
                }
            }
        }
        is_damaged
    }
}
