//! The controller's listener and its connections. They have a runtime of their own with one thread, so that many
//! clients delay neither elections nor heartbeats.

use std::io;
use std::time::Duration;

use klamm_net::listener::Gate;
use tokio::runtime::{Builder, EnterGuard, Runtime};

use super::ControllerService;

/// The runtime. It ends with its owner, without waiting for anybody.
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

    /// What is bound and spawned while the guard lives belongs to this runtime.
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

/// The open door.
pub struct ControllerListener {
    pub gate: Gate<ControllerService>,
    pub runtime: ControllerRuntime,
}

impl ControllerListener {
    /// Answers what was read, and ends.
    pub async fn close(self, patience: Duration) {
        self.gate.close(patience).await;
        drop(self.runtime);
    }
}
