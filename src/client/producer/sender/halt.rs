//! Stopping at an error that every further record would meet too, so that the caller can say how far it got.

use super::super::delivery::{DeliveryCause, DeliveryError};
use super::Sender;

/// What a fatal error does to the other batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Halt {
    /// Nothing: a producer that lives long tries each batch for as long as it may.
    Never,
    /// The first one ends them all.
    OnFatalError,
    /// That has happened; nothing is sent any more.
    Halted,
}

impl Sender {
    pub(super) fn halt_if_fatal(&mut self, error: &DeliveryError) {
        if self.halt == Halt::OnFatalError && error.is_fatal() {
            self.halt = Halt::Halted;
        }
    }

    /// Whether nothing is sent any more. Then everything that waits is given up.
    pub(super) fn has_halted(&mut self) -> bool {
        let has_halted = self.halt == Halt::Halted;
        if has_halted {
            self.fail_waiting(|_| true, &DeliveryCause::Halted);
        }
        has_halted
    }

    /// Fails the batches that wait for the `chosen` topics.
    pub(super) fn fail_waiting(&mut self, chosen: impl Fn(usize) -> bool, cause: &DeliveryCause) {
        let is_chosen = |&queue: &usize| chosen(self.routes[queue].topic);
        let queues: Vec<usize> = self.active.iter().copied().filter(is_chosen).collect();
        for queue in queues {
            self.fail_queue(queue, cause);
        }
    }

    /// Fails the batches that wait for one partition.
    pub(super) fn fail_queue(&mut self, queue: usize, cause: &DeliveryCause) {
        let batches: Vec<_> = self.routes[queue].queue.take_all_waiting().collect();
        for batch in batches {
            self.report_delivery(queue, batch, Err(cause.clone()));
        }
    }
}
