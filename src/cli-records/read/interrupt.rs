//! Signal handling for a graceful shutdown.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_cli_base::exit::{Exit, Signals};
use klamm_cli_base::runtime::Runtime;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::Notify;

/// Set by SIGINT and, optionally, by SIGTERM and SIGHUP. A second signal exits the process immediately.
#[derive(Default)]
pub(crate) struct Interrupt {
    is_set: AtomicBool,
    /// The signal requested a graceful stop, as SIGTERM does.
    is_graceful: AtomicBool,
    set: Notify,
}

/// Does what the default action of SIGTERM would, which the first process of a container does not have.
async fn exit_on_terminate() {
    if let Ok(mut terminate) = signal(SignalKind::terminate()) {
        terminate.recv().await;
        std::process::exit(128 + SignalKind::terminate().as_raw_value());
    }
}

impl Interrupt {
    pub(crate) fn listen(runtime: &Runtime, handles_terminate: bool) -> Arc<Self> {
        let interrupt = Arc::<Self>::default();
        let listening = Arc::clone(&interrupt);
        if !handles_terminate && std::process::id() == 1 {
            runtime.spawn(exit_on_terminate());
        }
        runtime.spawn(async move {
            let signals = if handles_terminate { Signals::all() } else { Signals::interrupts() };
            let Ok(mut signals) = signals else { return };
            listening.is_graceful.store(signals.next().await == Exit::Done, Ordering::Relaxed);
            listening.raise();
            // A second signal means that the user does not want to wait for a blocked stdout or broker.
            signals.next().await;
            std::process::exit(Exit::Interrupted.code().into());
        });
        interrupt
    }

    fn raise(&self) {
        self.is_set.store(true, Ordering::Relaxed);
        self.set.notify_one();
    }

    pub(crate) fn is_set(&self) -> bool {
        self.is_set.load(Ordering::Relaxed)
    }

    /// Whether a signal has left the command unfinished. SIGTERM is the normal end of one that has no other.
    pub(crate) fn has_cut_short(&self, has_end: bool) -> bool {
        self.is_set() && (has_end || !self.is_graceful.load(Ordering::Relaxed))
    }

    /// Resolves once a signal has been received. Supports one waiter.
    pub(crate) async fn wait(&self) {
        if !self.is_set() {
            self.set.notified().await;
        }
    }
}
