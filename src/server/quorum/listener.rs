//! The controller listener and its connections. They run on a separate single-threaded runtime, so that client load
//! delays neither elections nor heartbeats.

use std::io;
use std::time::Duration;

use klamm_net::listener::SocketServer;
use tokio::runtime::{Builder, EnterGuard, Runtime};

use super::ControllerService;

/// Shuts down when dropped, without waiting for its tasks.
pub struct ControllerRuntime(Option<Runtime>);

impl ControllerRuntime {
    pub fn new() -> io::Result<Self> {
        let runtime = Builder::new_multi_thread()
            .worker_threads(1)
            .thread_name("controller-net")
            .enable_all()
            .build()?;
        Ok(Self(Some(runtime)))
    }

    /// Sockets and tasks created while the guard lives belong to this runtime.
    pub fn enter(&self) -> Option<EnterGuard<'_>> {
        self.0.as_ref().map(Runtime::enter)
    }
}

impl Drop for ControllerRuntime {
    fn drop(&mut self) {
        if let Some(runtime) = self.0.take() {
            // It may be dropped inside another runtime, which must not block.
            runtime.shutdown_background();
        }
    }
}

pub struct ControllerListener {
    pub gate: SocketServer<ControllerService>,
    pub runtime: ControllerRuntime,
}

impl ControllerListener {
    /// Responds to the requests already read, waiting up to `timeout`, then closes.
    pub async fn close(self, timeout: Duration) {
        self.gate.close(timeout).await;
        drop(self.runtime);
    }
}
