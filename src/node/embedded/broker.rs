//! The broker that `serve` runs, inside a command's process. It has threads of its own, so that it keeps serving other
//! commands while this one is blocked, and so that nothing of it is left after it has released the directory.

use std::future::pending;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::Duration;

use klamm_config::{BrokerConfig, Layers, STANDARD_AUTHORIZER};
use klamm_net::in_process::{self, BrokerEnd};
use klamm_net::outgoing::Dialed;
use klamm_net::socket::Socket;
use klamm_server::{Expiry, Opening, Work};
use nix::unistd::geteuid;
use tokio::runtime::Builder;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::sync::watch;

use super::error::EmbeddedError;
use super::holder::LockHolder;
use super::preflight::{is_writable, unwritable_at_start, unwritable_partition};
use super::{Outcome, Purpose, preview};
use crate::error::StartError;
use crate::running::RunningNode;
use crate::start::NodeOptions;

/// A broker in this process. Dropping it shuts it down cleanly.
pub(super) struct Broker {
    controls: UnboundedSender<Control>,
    state: watch::Receiver<State>,
    thread: Option<JoinHandle<()>>,
}

enum Control {
    Attach(BrokerEnd),
    /// Do the housekeeping, then stop.
    Finish(Outcome),
    Stop,
}

#[derive(Clone)]
enum State {
    Starting,
    /// With its address, if it listens.
    Serving(String),
    /// It does not hold the lock any longer.
    Ended(Result<StopReason, Arc<EmbeddedError>>),
}

/// Why a broker has stopped without an error.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum StopReason {
    /// The housekeeping is done, and everything is on disk.
    Finished,
    /// Another process has the directory, or is about to.
    Replaced,
}

type Started = Result<Option<(RunningNode, LockHolder)>, EmbeddedError>;

impl Broker {
    /// Starts a broker without a listener in the background, unless another process gets the lock first.
    pub(super) fn start(dir: &Path, purpose: Purpose) -> Result<Self, EmbeddedError> {
        Self::without_listener(dir, purpose, Expiry::OfEarlierRecords, Opening::AtFirstUse { is_writable })
    }

    /// Like [`Self::start`], for a command that may already have written through another broker.
    pub(super) fn succeed(dir: &Path, purpose: Purpose) -> Result<Self, EmbeddedError> {
        // The broker of a preview cannot leave word that a log needs a full start.
        let opening =
            if purpose == Purpose::Preview { Opening::AtStart } else { Opening::AtFirstUse { is_writable } };
        Self::without_listener(dir, purpose, Expiry::BySizeOnly, opening)
    }

    fn without_listener(
        dir: &Path,
        purpose: Purpose,
        expiry: Expiry,
        opening: Opening,
    ) -> Result<Self, EmbeddedError> {
        let unwritable = match opening {
            Opening::AtStart => unwritable_partition(dir),
            Opening::AtFirstUse { .. } => unwritable_at_start(dir),
        };
        if let Some(unwritable) = unwritable {
            return Err(unwritable.into());
        }
        let config = config(dir, Layers::default())?;
        let config = if purpose == Purpose::Writing { config } else { config.for_reader() };
        let dir = dir.to_owned();
        Self::spawn(expiry, async move || {
            let options = NodeOptions { listens: false, opening, ..NodeOptions::new(config) };
            let started = if purpose == Purpose::Preview {
                preview::start(&dir, options).await.map(|node| Some((node?, LockHolder::without_socket())))
            } else {
                LockHolder::try_start(options).await
            };
            started.or_else(|error| start_failed(&dir, error))
        })
    }

    /// Starts a broker with a TCP listener in the background, taking over from a command that holds the directory.
    pub(super) fn listening(dir: &Path, timeout: Duration) -> Result<Self, EmbeddedError> {
        let config = config(dir, Layers { listen: vec!["127.0.0.1:0".to_owned()], ..Layers::default() })?;
        Self::spawn(Expiry::OfEarlierRecords, async move || {
            LockHolder::take_over(|| NodeOptions::new(config.clone()), timeout).await.map(Some)
        })
    }

    fn spawn(
        expiry: Expiry,
        start: impl AsyncFnOnce() -> Started + Send + 'static,
    ) -> Result<Self, EmbeddedError> {
        let (controls, received) = unbounded_channel();
        let (states, state) = watch::channel(State::Starting);
        let thread = thread::Builder::new().name("broker".to_owned()).spawn(move || {
            // At the limit on processes, the shutdown could not replace a blocking thread that has ended.
            let runtime = Builder::new_multi_thread()
                .worker_threads(2)
                .thread_keep_alive(Duration::from_hours(24 * 365))
                .enable_all()
                .build();
            let reason = runtime.map_err(EmbeddedError::from).and_then(|runtime| {
                runtime.block_on(async {
                    let Some((node, holder)) = start().await? else { return Ok(StopReason::Replaced) };
                    let address = node.ready().listeners.first().map(ToString::to_string);
                    states.send_replace(State::Serving(address.unwrap_or_default()));
                    serve(node, holder, received, expiry).await
                })
            });
            states.send_replace(State::Ended(reason.map_err(Arc::new)));
        })?;
        Ok(Self { controls, state, thread: Some(thread) })
    }

    /// Waits until it listens.
    pub(super) async fn address(&mut self) -> Result<String, EmbeddedError> {
        match self.wait_for(|state| !matches!(state, State::Starting)).await? {
            State::Serving(address) => Ok(address),
            _ => Err(EmbeddedError::Stopped),
        }
    }

    /// Opens a connection; `None` if another process has taken over.
    pub(super) async fn connect(&mut self) -> Result<Option<Dialed>, EmbeddedError> {
        self.wait_for(|state| !matches!(state, State::Starting)).await?;
        let (ours, theirs) = in_process::connect()?;
        match self.controls.send(Control::Attach(theirs)) {
            Ok(()) => Ok(Some(ours.into())),
            Err(_) => self.ended().await.map(|_| None),
        }
    }

    /// Runs the housekeeping and stops the broker. Fails if it did not start, or did not leave the directory clean.
    pub(super) async fn finish(&mut self, outcome: Outcome) -> Result<StopReason, EmbeddedError> {
        // A broker that receives no more messages is already stopping.
        let _ = self.controls.send(Control::Finish(outcome));
        self.ended().await
    }

    async fn ended(&mut self) -> Result<StopReason, EmbeddedError> {
        let State::Ended(Ok(reason)) = self.wait_for(|state| matches!(state, State::Ended(_))).await? else {
            unreachable!("a failure is an error, and no other state is waited for")
        };
        Ok(reason)
    }

    async fn wait_for(&mut self, requested: impl FnMut(&State) -> bool) -> Result<State, EmbeddedError> {
        match self.state.wait_for(requested).await.map(|state| state.clone()) {
            Ok(State::Ended(Err(failure))) => Err(EmbeddedError::Shared(failure)),
            Ok(state) => Ok(state),
            Err(_) => Err(EmbeddedError::Panicked),
        }
    }
}

impl Drop for Broker {
    fn drop(&mut self) {
        let _ = self.controls.send(Control::Stop);
        // Recovery may take long, and loses nothing if the process exits in the middle of it.
        let is_starting = matches!(*self.state.borrow(), State::Starting);
        if let Some(thread) = self.thread.take().filter(|_| !is_starting) {
            // A panic has been reported where it happened.
            let _ = thread.join();
        }
    }
}

/// Serves this command and the others until there is a reason to stop, and stops.
async fn serve(
    mut node: RunningNode,
    mut holder: LockHolder,
    mut controls: UnboundedReceiver<Control>,
    expiry: Expiry,
) -> Result<StopReason, EmbeddedError> {
    let mut housekeeping: Work<()> = Box::pin(pending());
    let reason = loop {
        tokio::select! {
            control = controls.recv() => match control {
                Some(Control::Attach(end)) => node.attach_command(Socket::in_process(end)?, geteuid().as_raw()),
                Some(Control::Finish(outcome)) => housekeeping = maintain(&mut node, outcome, expiry),
                Some(Control::Stop) | None => break StopReason::Replaced,
            },
            request = holder.next() => holder.handle(request, &mut node),
            _ = &mut housekeeping => break StopReason::Finished,
            // The shutdown reports a failure. If a log only needs a full start, the next connection causes one.
            () = node.failed() => break StopReason::Replaced,
        }
        if holder.is_release_requested() {
            break StopReason::Replaced;
        }
    };
    drop(controls);
    // Otherwise each run would add a producer to the snapshots that every later command reads, for a day.
    let was_alone = node.ready().listeners.is_empty() && !holder.has_served_others();
    if let Some(broker) = node.broker().filter(|_| was_alone && reason == StopReason::Finished) {
        broker.expire_own_producers();
        broker.expire_share_members();
    }
    node.shutdown().await?;
    Ok(reason)
}

fn maintain(node: &mut RunningNode, outcome: Outcome, expiry: Expiry) -> Work<()> {
    match (node.broker(), outcome) {
        (Some(broker), Outcome::Accepted) => broker.allow_expiry(),
        (Some(broker), Outcome::Rejected) => broker.hold_unless_written(),
        (None, _) => {}
    }
    node.maintain(expiry)
}

/// Classifies a failed start.
fn start_failed(dir: &Path, error: StartError) -> Started {
    // What was read before locking may have been another command's work in progress.
    if preview::has_holder(dir) {
        return Ok(None);
    }
    match error {
        // They name the directory themselves.
        StartError::Directory(_)
        | StartError::Incomplete(_)
        | StartError::ZooKeeperMode(_)
        | StartError::WithWayOut { .. } => Err(error.into()),
        source => Err(EmbeddedError::StartIn { dir: dir.to_owned(), source }),
    }
}

/// Write access to the directory grants every permission, whatever the ACLs say. A group has no other members to wait
/// for. The start adds the directory's topic defaults.
fn config(dir: &Path, layers: Layers) -> Result<BrokerConfig, EmbeddedError> {
    let flags = [
        ("authorizer.class.name", STANDARD_AUTHORIZER),
        ("super.users", "User:ANONYMOUS"),
        ("group.initial.rebalance.delay.ms", "0"),
    ];
    let flags = flags.map(|(key, value)| (key.to_owned(), value.to_owned())).to_vec();
    let (config, _) = BrokerConfig::load(Layers { dirs: vec![PathBuf::from(dir)], flags, ..layers })?;
    Ok(config.for_command())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_is_deleted_by_a_default_beside_whoever_serves_the_directory() {
        let config = config(Path::new("/d"), Layers::default()).unwrap();
        assert_eq!(config.topic_defaults.retention_ms, None);
        assert!(config.groups.offsets_retention_ms > 4_000 * 365 * 86_400_000);
        assert_eq!(config.log_dirs, [Path::new("/d")]);
    }
}
