//! Adds up the lines whose delivery timeout passes during an outage. A slow input has a batch, and so a failure, for each line.

use std::time::Duration;

use klamm_client::{Delivery, DeliveryError};
use klamm_types::plural;

use super::input_names::InputNames;

/// How long lines are added up for the first report of an outage, and for each further one.
const FIRST_DELAY: Duration = Duration::from_secs(1);
const DELAY: Duration = Duration::from_secs(10);

#[derive(Debug, Default)]
pub(super) struct Dropped {
    unreported: Option<Unreported>,
    /// The number in the current outage.
    count: u64,
}

#[derive(Debug)]
struct Unreported {
    count: u64,
    first_tag: u64,
    last_tag: u64,
    error: DeliveryError,
    due_at: Duration,
}

impl Dropped {
    pub(super) fn add(&mut self, delivery: &Delivery, error: &DeliveryError, now: Duration) {
        let due_at = now + if self.count == 0 { FIRST_DELAY } else { DELAY };
        let lines = self.unreported.get_or_insert_with(|| Unreported {
            count: 0,
            first_tag: u64::MAX,
            last_tag: 0,
            error: error.clone(),
            due_at,
        });
        lines.error.maybe_written |= error.maybe_written;
        for run in delivery.tags.runs() {
            lines.first_tag = lines.first_tag.min(run.start);
            lines.last_tag = lines.last_tag.max(run.end - 1);
            lines.count += run.end - run.start;
            self.count += run.end - run.start;
        }
    }

    pub(super) fn due_at(&self) -> Option<Duration> {
        self.unreported.as_ref().map(|lines| lines.due_at)
    }

    /// The message for the lines since the last one, if it is due.
    pub(super) fn take_message(&mut self, now: Duration, inputs: &InputNames, unit: &str) -> Option<String> {
        let Unreported { count, first_tag, last_tag, error, .. } =
            self.unreported.take_if(|lines| lines.due_at <= now)?;
        Some(format!("dropped {}, {}: {error}", plural(count, unit), inputs.range(first_tag, last_tag)))
    }

    /// Returns how many lines the outage has cost.
    pub(super) fn end_outage(&mut self) -> u64 {
        std::mem::take(&mut self.count)
    }
}
