//! Ctrl-Z: a command stops its broker before it is suspended, so that another takes the directory over. Once resumed, it
//! finds the broker as after any takeover.

use std::io;
use std::sync::{Arc, Weak};
use std::thread;
use std::time::Duration;

use klamm_storage::disk::StopRequests;
use klamm_types::{Clock as _, SystemClock};
use parking_lot::Mutex;
use tokio::runtime::Builder;
use tokio::sync::MutexGuard;

use super::Connector;
use super::broker::Broker;

/// How long a suspension waits for a broker that is recovering its logs or finishing. It then keeps the directory.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(30);

/// Locked from the release until the process is resumed.
static CONNECTORS: Mutex<Vec<Weak<Connector>>> = Mutex::new(Vec::new());

pub(super) fn register(connector: &Arc<Connector>) {
    let mut connectors = CONNECTORS.lock();
    connectors.retain(|connector| connector.strong_count() > 0);
    connectors.push(Arc::downgrade(connector));
}

/// Handles the terminal's stop signals for the rest of the process. Further calls have no effect.
pub fn release_directories_on_suspension() -> io::Result<()> {
    let mut requests = match StopRequests::catch() {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => return Ok(()),
        requests => requests?,
    };
    // The command's own threads may be blocked on its input or output.
    thread::Builder::new().name("suspension".to_owned()).spawn(move || {
        while requests.wait().is_ok() {
            if let Err(error) = suspend(&requests) {
                tracing::warn!("cannot suspend the command: {error}");
                return;
            }
        }
    })?;
    Ok(())
}

fn suspend(requests: &StopRequests) -> io::Result<()> {
    let registered = CONNECTORS.lock();
    let connectors: Vec<Arc<Connector>> = registered.iter().filter_map(Weak::upgrade).collect();
    let _pauses: Vec<_> = connectors.iter().map(|connector| connector.clock.pause()).collect();
    let mut released = Vec::new();
    let clock = SystemClock::new();
    Builder::new_current_thread().enable_time().build()?.block_on(async {
        for connector in &connectors {
            tokio::select! {
                biased;
                own = release(connector) => released.push(own),
                () = clock.wait_until(RELEASE_TIMEOUT) => {}
            }
        }
    });
    requests.stop()
}

/// No broker starts in this process while the returned guard exists.
async fn release(connector: &Connector) -> MutexGuard<'_, Option<Broker>> {
    let mut own = connector.own.lock().await;
    if let Some(broker) = &mut *own {
        // Dropping a broker waits for its end only once it has started. The next start repeats an error.
        let _ = broker.address().await;
    }
    *own = None;
    own
}
