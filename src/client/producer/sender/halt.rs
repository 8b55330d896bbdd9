//! Halts the producer on an error that every later record would hit too, so that the caller can report how far it got.

use std::time::Duration;

use super::super::delivery::{DeliveryCause, DeliveryError};
use super::Sender;

/// The effect of a fatal error on other batches.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Halt {
    /// None: a long-running producer retries each batch until its timeout.
    Never,
    /// The first fatal error fails all batches.
    OnFatalError,
    /// A fatal error has occurred, and nothing more is sent.
    Halted,
    /// The caller has stopped waiting, so responses are ignored too.
    GivenUp,
}

impl Sender {
    pub(super) fn halt_if_fatal(&mut self, error: &DeliveryError) {
        if self.halt == Halt::OnFatalError && error.is_fatal() {
            self.halt = Halt::Halted;
        }
    }

    /// Whether the producer has halted. If so, fails all waiting batches.
    pub(super) fn has_halted(&mut self) -> bool {
        let has_halted = self.halt == Halt::Halted;
        if has_halted {
            self.fail_waiting(|_| true, &DeliveryCause::Halted);
        }
        has_halted
    }

    pub(super) fn give_up(&mut self) {
        for queue in self.active.clone() {
            self.routes[queue].queue.recall_in_flight();
            self.fail_queue(queue, &DeliveryCause::TimedOut { after: Duration::ZERO, last: None });
        }
        self.halt = Halt::GivenUp;
    }

    /// Fails the waiting batches of the `chosen` topics.
    pub(super) fn fail_waiting(&mut self, chosen: impl Fn(usize) -> bool, cause: &DeliveryCause) {
        let is_chosen = |&queue: &usize| chosen(self.routes[queue].topic);
        let queues: Vec<usize> = self.active.iter().copied().filter(is_chosen).collect();
        for queue in queues {
            self.fail_queue(queue, cause);
        }
    }

    /// Fails the waiting batches of one partition.
    pub(super) fn fail_queue(&mut self, queue: usize, cause: &DeliveryCause) {
        let batches: Vec<_> = self.routes[queue].queue.take_all_waiting().collect();
        for batch in batches {
            self.report_delivery(queue, batch, Err(cause.clone()));
        }
    }
}
