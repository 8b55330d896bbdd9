//! The summary that `-e` prints on exit.

use std::collections::BTreeSet;
use std::fmt;

use klamm_client::{AcknowledgeType, OffsetRange};
use klamm_types::plural;

/// The outcomes of the jobs that this worker received.
#[derive(Default)]
pub(super) struct Tally {
    done: u64,
    rejected: u64,
    archived: u64,
    /// A set, so that a job counts once however often it is delivered.
    unfinished: BTreeSet<OffsetRange>,
}

impl Tally {
    pub(super) fn start(&mut self, job: OffsetRange) {
        self.unfinished.insert(job);
    }

    /// Counts an acknowledgement. A release archives the job if this is its last delivery.
    pub(super) fn add(&mut self, job: OffsetRange, verdict: AcknowledgeType, is_last: bool) {
        let count = match verdict {
            AcknowledgeType::Accept => &mut self.done,
            AcknowledgeType::Reject => &mut self.rejected,
            _ if is_last => &mut self.archived,
            _ => return,
        };
        *count += 1;
        self.unfinished.remove(&job);
    }

    /// Notes that other workers have finished the jobs that this one has released.
    pub(super) fn finish_released(&mut self) {
        self.unfinished.clear();
    }

    pub(super) fn are_all_done(&self) -> bool {
        self.rejected == 0 && self.archived == 0 && self.unfinished.is_empty()
    }
}

impl fmt::Display for Tally {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { done, rejected, archived, unfinished } = self;
        write!(f, "{} done, {rejected} rejected, {archived} archived", plural(*done, "job"))?;
        match unfinished.len() {
            0 => Ok(()),
            count => write!(f, ", {count} released"),
        }
    }
}
