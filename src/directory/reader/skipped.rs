//! Collects the offsets that a reader cannot print, to list them at the end of each partition.

use std::collections::{BTreeSet, VecDeque};
use std::ops::Range;

use klamm_log_reader::TransactionOutcome;
use klamm_log_reader::inspect::Runs;
use klamm_record::BatchHeader;
use klamm_types::{Offset, ProducerId, plural};

use super::{Finding, Severity};

#[derive(Debug, Default)]
pub(super) struct SkippedOffsets {
    lost: Runs,
    /// The start of a loss whose end is unknown.
    lost_from: Option<Offset>,
    /// Intact records of transactions whose marker may be lost.
    undecided: Runs,
    /// Intact records of transactions without a marker.
    open: Runs,
    /// The producers whose undecided transactions have been reported.
    reported: BTreeSet<ProducerId>,
}

impl SkippedOffsets {
    /// An empty range is a loss of unknown size.
    pub(super) fn add_lost(&mut self, offsets: &Range<Offset>) {
        if offsets.is_empty() {
            self.lost_from = Some(offsets.start);
        } else {
            self.lost.add(offsets.clone());
        }
    }

    /// Notes a transactional batch that is skipped although it was not aborted.
    pub(super) fn add_skipped(
        &mut self,
        header: &BatchHeader,
        outcome: TransactionOutcome,
        notices: &mut VecDeque<Finding>,
    ) {
        let producer = header.producer_id;
        let offsets = header.base_offset..header.next_offset();
        match outcome {
            TransactionOutcome::Committed | TransactionOutcome::Aborted => {}
            TransactionOutcome::Open => self.open.add(offsets),
            TransactionOutcome::Unknown => {
                if self.reported.insert(producer) {
                    let text = format!(
                        "skipping the transaction of producer {producer} that starts at offset {}: its commit or abort \
                         marker may be lost; --uncommitted prints it",
                        offsets.start
                    );
                    notices.push_back(Finding::new(Severity::Damage, text));
                }
                self.undecided.add(offsets);
            }
        }
    }

    pub(super) fn summary(self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let mut add = |severity, runs: &Runs, verb: &str, reason: &str| {
            let count: i64 = runs.iter().map(|run| run.end - run.start).sum();
            if count > 0 {
                let text = format!("{verb} {}{reason}: {}", plural(count, "offset"), list(runs));
                findings.push(Finding::new(severity, text));
            }
        };
        add(Severity::Warning, &self.open, "skipped", " of open transactions, which --uncommitted prints");
        add(Severity::Damage, &self.undecided, "skipped", " of transactions whose outcome is unknown");
        add(Severity::Damage, &self.lost, "lost", "");
        let unknown = |start| format!("lost an unknown number of offsets from {start} on");
        findings.extend(self.lost_from.map(|start| Finding::new(Severity::Damage, unknown(start))));
        findings
    }
}

/// `7, 10 to 19`.
fn list(runs: &Runs) -> String {
    let shown = runs.iter().map(|run| match run.end - run.start {
        1 => run.start.to_string(),
        _ => format!("{} to {}", run.start, run.end.previous()),
    });
    shown.collect::<Vec<_>>().join(", ")
}
