//! The signals that end a reader in order.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_cli_base::exit::{Exit, Signals};
use klamm_cli_base::runtime::Runtime;
use tokio::sync::Notify;

/// Set by SIGINT, and by SIGTERM and SIGHUP where they are to be heard. A second one ends the process at once.
#[derive(Default)]
pub(crate) struct Interrupt {
    is_set: AtomicBool,
    /// It was not SIGINT: whoever stops us in order shall hear that we did.
    is_graceful: AtomicBool,
    set: Notify,
}

impl Interrupt {
    pub(crate) fn listen(runtime: &Runtime, handles_terminate: bool) -> Arc<Self> {
        let interrupt = Arc::<Self>::default();
        let listening = Arc::clone(&interrupt);
        runtime.spawn(async move {
            let signals = if handles_terminate { Signals::all() } else { Signals::interrupts() };
            let Ok(mut signals) = signals else { return };
            listening.is_graceful.store(signals.next().await == Exit::Done, Ordering::Relaxed);
            listening.raise();
            // Whoever asks again does not want to wait for a reader, or a broker, that does nothing.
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

    /// What a command that was interrupted ends with.
    pub(crate) fn exit(&self) -> Exit {
        if self.is_graceful.load(Ordering::Relaxed) { Exit::Done } else { Exit::Interrupted }
    }

    /// Resolves once it is set, for one who waits.
    pub(crate) async fn wait(&self) {
        if !self.is_set() {
            self.set.notified().await;
        }
    }
}
