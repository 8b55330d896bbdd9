//! The signals that end the input of `produce`, and its wait for acknowledgements.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use klamm_cli_base::exit::{Exit, Signals, is_signalled};
use klamm_cli_base::output::Output;
use klamm_cli_base::runtime::Runtime;
use klamm_types::Clock;
use tokio::sync::Notify;

use super::waker::Waker;

/// How long the wait for acknowledgements after a signal goes unexplained.
const SILENT_WAIT: Duration = Duration::from_secs(1);

/// The signals after which what has been read is committed, and not aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CommittingSignals {
    None,
    /// SIGTERM and SIGHUP.
    Termination,
    All,
}

/// Counts signals: the first ends the input, the second ends the wait for acknowledgements.
#[derive(Default)]
pub(super) struct Interrupt {
    count: AtomicUsize,
    /// Stop reading, but commit what has been read.
    ends_input: AtomicBool,
    /// Whether the last signal was SIGTERM or SIGHUP.
    is_termination: AtomicBool,
    notify: Notify,
}

impl Interrupt {
    /// Handles SIGINT, SIGTERM and SIGHUP.
    pub(super) fn listen(
        runtime: &Runtime,
        waker: &Arc<Waker>,
        clock: &Arc<dyn Clock>,
        committing: CommittingSignals,
    ) -> io::Result<Arc<Self>> {
        // Installed before anything is read.
        let mut signals = Signals::all()?;
        let interrupt = Arc::<Self>::default();
        let listening = Arc::clone(&interrupt);
        let waker = Arc::clone(waker);
        let clock = Arc::clone(clock);
        runtime.spawn(async move {
            let mut first_at = None;
            loop {
                let is_termination = signals.next().await == Exit::Done;
                let now = clock.elapsed();
                if is_termination && first_at.is_some_and(|first_at| now < first_at + SILENT_WAIT) {
                    // `timeout`, systemd and a closing terminal each send two signals for one request to stop.
                    continue;
                }
                first_at.get_or_insert(now);
                listening.is_termination.store(is_termination, Ordering::Relaxed);
                let commits = committing == CommittingSignals::All
                    || (is_termination && committing == CommittingSignals::Termination);
                if !commits || listening.ends_input.swap(true, Ordering::Relaxed) {
                    listening.count.fetch_add(1, Ordering::Relaxed);
                }
                listening.notify.notify_one();
                waker.wake();
            }
        });
        Ok(interrupt)
    }

    pub(super) fn is_set(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    /// Whether to stop reading.
    pub(super) fn ends_input(&self) -> bool {
        self.is_set() || self.ends_input.load(Ordering::Relaxed)
    }

    pub(super) fn is_termination(&self) -> bool {
        self.is_termination.load(Ordering::Relaxed)
    }

    /// Resolves once reading is to stop.
    pub(super) async fn ended(&self) {
        while !self.ends_input() {
            self.notify.notified().await;
        }
    }

    /// Resolves once a signal that has already arrived is counted.
    pub(super) async fn catch_up(&self) {
        while is_signalled() && !self.ends_input() {
            self.notify.notified().await;
        }
    }

    /// Resolves once `count` signals have been received.
    pub(super) async fn reached(&self, count: usize) {
        while self.count.load(Ordering::Relaxed) < count {
            self.notify.notified().await;
        }
    }

    /// Resolves at the second signal, and says how to send it if the first has no visible effect.
    pub(super) async fn repeated(&self, clock: &dyn Clock, output: &mut Output) {
        self.reached(1).await;
        tokio::select! {
            () = self.reached(2) => return,
            () = clock.wait(SILENT_WAIT) => {}
        }
        output.info("sending the records that were already read; press Ctrl-C again to stop now");
        self.reached(2).await;
    }
}
