//! The state that a share partition writes to the share coordinator, one write at a time, and how it resumes from that
//! state.
//!
//! An offset without a stored batch is available, as in Kafka. While records are delayed this is reversed below the
//! mark's `scanned_to`: unfinished records have batches, so that finished records among millions of delayed ones need
//! none.

use klamm_config::DeliverySettings;

use super::SharePartition;
use super::acquire::ReadAhead;
use super::delays::Delays;
use super::window::{Cause, Run, State, Window};
use crate::share::{DeliveryState, Progress, StateBatch};

/// The maximum offset span for which finished records are stored as batches. On a topic with delays a slow record does
/// not block the window, so any number of finished records may follow it.
const SPAN_MAX: i64 = 10_000;

/// Changes that the share coordinator may not have yet, besides runs without `is_written`.
#[derive(Debug, Default)]
pub(super) struct Unwritten {
    pub finished: Vec<StateBatch>,
    is_due: bool,
    in_flight: Option<Write>,
    /// The coordinator may have no batches for some finished records.
    pub lacks_finished: bool,
}

#[derive(Debug)]
struct Write {
    finished: Vec<StateBatch>,
    fills_gaps: bool,
}

impl SharePartition {
    /// Resumes from the stored state, whose start offset must not be -1.
    pub fn resume(stored: &Progress, settings: &DeliverySettings) -> Self {
        let start = stored.start_offset;
        let mut end = stored.delay.map_or(start, |mark| mark.scanned_to.max(start));
        let lacks_finished = end > start;
        let mut window = Window::default();
        for batch in stored.batches.iter().filter(|batch| batch.last >= start) {
            if batch.first > end {
                window.put(Run::fresh(end, batch.first - 1));
            }
            end = end.max(batch.last.saturating_add(1));
            let StateBatch { last, delivery_count, .. } = *batch;
            let state = match batch.state {
                DeliveryState::Acknowledged | DeliveryState::Archived => continue,
                DeliveryState::Available | DeliveryState::Acquired => State::Available,
                // The cause is not stored.
                DeliveryState::Archiving if delivery_count >= settings.delivery_count_limit => {
                    State::Archiving(Cause::DeliveryLimit)
                }
                DeliveryState::Archiving => State::Archiving(Cause::Rejected),
            };
            window.put(Run { first: batch.first.max(start), last, state, delivery_count, is_written: true });
        }
        let waiting =
            usize::try_from(end - start - window.count() - i64::from(stored.complete_count)).unwrap_or(0);
        let delays = stored.delay.map(|mark| Delays::resume(&mark, waiting)).unwrap_or_default();
        let unwritten = Unwritten { lacks_finished, ..Unwritten::default() };
        Self {
            state_epoch: stored.state_epoch,
            end,
            window,
            delays,
            has_delayed: stored.delay.is_some(),
            read_ahead: ReadAhead::default(),
            unwritten,
        }
    }

    /// Makes the next [`Self::begin_write`] return a write, even if nothing has changed.
    pub fn want_write(&mut self) {
        self.unwritten.is_due = true;
    }

    /// Whether there are changes that no write includes yet.
    pub fn is_write_due(&self) -> bool {
        self.unwritten.is_due
    }

    /// Whether the share coordinator has all changes.
    pub fn is_written(&self) -> bool {
        !self.unwritten.is_due && self.unwritten.in_flight.is_none()
    }

    /// The pending changes, if there are any and no write is in flight. [`Self::end_write`] must follow.
    pub fn begin_write(&mut self) -> Option<Progress> {
        if self.unwritten.in_flight.is_some() || !std::mem::take(&mut self.unwritten.is_due) {
            return None;
        }
        let start_offset = self.start_offset();
        let is_sparse = !self.delays.is_empty() || (self.has_delayed && self.end - start_offset > SPAN_MAX);
        let finished = std::mem::take(&mut self.unwritten.finished);
        let mut batches: Vec<_> =
            finished.iter().filter(|batch| batch.last >= start_offset).copied().collect();
        let fills_gaps = self.unwritten.lacks_finished && !is_sparse;
        for run in self.window.runs_mut() {
            let batch = stored_form(run);
            if fills_gaps || (!run.is_written && (is_sparse || batch.delivery_count > 0)) {
                batches.push(batch);
                run.is_written = true;
            }
        }
        batches.sort_unstable_by_key(|batch| batch.first);
        if fills_gaps {
            batches = with_gaps_finished(&batches, self.end);
        }
        batches.dedup_by(|next, batch| join(batch, next));
        let unfinished = self.window.count() + self.delays.count() as i64;
        let complete_count = i32::try_from((self.end - start_offset - unfinished).max(0)).unwrap_or(i32::MAX);
        self.unwritten.lacks_finished = is_sparse;
        self.unwritten.in_flight = Some(Write { finished, fills_gaps });
        let delay = is_sparse.then(|| self.delays.mark(self.end));
        Some(Progress { state_epoch: self.state_epoch, start_offset, complete_count, batches, delay })
    }

    /// The changes of a failed write are included in the next one.
    pub fn end_write(&mut self, is_stored: bool) {
        let Some(write) = self.unwritten.in_flight.take() else { return };
        if !is_stored {
            self.unwritten.lacks_finished |= write.fills_gaps;
            self.unwritten.finished.extend(write.finished);
            self.window.runs_mut().for_each(|run| run.is_written = false);
            self.want_write();
        }
    }
}

/// A run as the next leader should see it: a delivery in flight is not counted.
fn stored_form(run: &Run) -> StateBatch {
    let (state, delivery_count) = match run.state {
        State::Available => (DeliveryState::Available, run.delivery_count),
        State::Acquired(_) => (DeliveryState::Available, run.delivery_count - 1),
        State::Archiving(_) => (DeliveryState::Archiving, run.delivery_count),
    };
    StateBatch { first: run.first, last: run.last, state, delivery_count }
}

fn with_gaps_finished(batches: &[StateBatch], end: i64) -> Vec<StateBatch> {
    let nexts = batches.iter().skip(1).map(|next| next.first).chain([end]);
    let with_gaps = batches.iter().zip(nexts).flat_map(|(batch, next)| {
        let state = DeliveryState::Acknowledged;
        [*batch, StateBatch { first: batch.last + 1, last: next - 1, state, delivery_count: 1 }]
    });
    with_gaps.filter(|batch| batch.first <= batch.last).collect()
}

fn join(batch: &mut StateBatch, next: &StateBatch) -> bool {
    let continues =
        (batch.last + 1, batch.state, batch.delivery_count) == (next.first, next.state, next.delivery_count);
    if continues {
        batch.last = next.last;
    }
    continues
}
