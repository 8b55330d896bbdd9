//! The runtime of a copy, and the signals that stop it.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

use klamm_cli_base::exit::{Exit, Signals};
use klamm_cli_base::output::warn_directly;
use klamm_cli_base::process::return_large_allocations;
use klamm_cli_base::runtime::Runtime;
use klamm_types::task;
use tokio::sync::mpsc;

/// They read and check batches while the main thread writes.
const WORKERS: usize = 2;

/// Runs a command that calls [`super::copy`], which handles signals itself. A process calls this only once,
/// because the task that watches the signals ends with the runtime.
pub fn block_on(work: impl Future<Output = anyhow::Result<Exit>>) -> anyhow::Result<Exit> {
    return_large_allocations();
    let runtime = Runtime::new(WORKERS)?;
    let outcome = runtime.block_on(work);
    runtime.shutdown_timeout(std::time::Duration::ZERO);
    outcome
}

/// Reaches the latest copy. It is set once the signals are being watched.
static LISTENER: parking_lot::Mutex<Option<mpsc::Sender<Exit>>> = parking_lot::Mutex::new(None);

static HAS_SIGNAL: AtomicBool = AtomicBool::new(false);

/// Whether the first signal has been delivered.
pub fn has_signal() -> bool {
    HAS_SIGNAL.load(Ordering::Relaxed)
}

/// Delivers the first signal. A second one, or one that arrives after the receiver is dropped, ends the process: the
/// target may be unresponsive, and a copy can be killed at any moment.
pub fn first_signal() -> io::Result<mpsc::Receiver<Exit>> {
    let (sender, receiver) = mpsc::channel(1);
    if LISTENER.lock().replace(sender).is_some() {
        return Ok(receiver);
    }
    let mut signals = Signals::all()?;
    task::spawn(async move {
        let first = signals.next().await;
        HAS_SIGNAL.store(true, Ordering::Relaxed);
        if LISTENER.lock().as_ref().is_some_and(|listener| listener.try_send(first).is_ok()) {
            signals.next().await;
            warn_directly("stopped without waiting for the target; the next run continues the copy");
        }
        std::process::exit(Exit::Interrupted.code().into());
    });
    Ok(receiver)
}
