//! What the input thread of `produce` waits on: the runtime, the cluster, and signals.

use std::io;
use std::sync::Arc;

use klamm_cli_base::runtime::Runtime;
use klamm_client::Cluster;
use klamm_types::Clock;

use super::interrupt::{CommittingSignals, Interrupt};
use super::waker::Waker;

pub(super) struct Session<'a> {
    pub(super) runtime: &'a Runtime,
    pub(super) cluster: Cluster,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) interrupt: Arc<Interrupt>,
    pub(super) waker: Arc<Waker>,
}

impl<'a> Session<'a> {
    /// From here on, signals no longer end the process.
    pub(super) fn start(
        runtime: &'a Runtime,
        cluster: Cluster,
        signals: CommittingSignals,
    ) -> io::Result<Self> {
        let clock = Arc::clone(&cluster.options().clock);
        let waker = Arc::new(Waker::new()?);
        let interrupt = Interrupt::listen(runtime, &waker, &clock, signals)?;
        Ok(Self { runtime, cluster, clock, interrupt, waker })
    }
}
