//! The server side of the directory socket, in the process that holds the directory's lock. The socket exists from the
//! broker's first write until it releases the lock; requests that arrive during recovery or shutdown wait.

use std::future::pending;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use klamm_config::BrokerConfig;
use klamm_net::descriptors::has_room_for;
use klamm_net::socket::Socket;
use klamm_server::Work;
use klamm_storage::disk::{LockError, OnClaim, Reservation};
use klamm_storage::{DirectoryError, DirectoryHealth, RealDisk, StorageError};
use klamm_types::{Clock, SystemClock, task};
use parking_lot::Mutex;
use tokio::net::{UnixListener, UnixStream};
use tokio::runtime::Handle;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::task::{JoinHandle, spawn_blocking};
use tracing::{debug, warn};

use super::error::EmbeddedError;
use super::holder_client::LockHolderClient;
use super::socket::{Request, Role, SocketDirectory, write_line};
use crate::error::StartError;
use crate::running::RunningNode;
use crate::start::NodeOptions;

/// How long a connection may take to send its request.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// The backoff when the process has no file descriptor left for a connection.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(200);
/// How often a command may get the lock first, having found it free just before it was reserved.
const TAKEOVER_RETRIES: u32 = 50;

/// Receives the requests of other commands. Those still pending when it is dropped are retried with the next lock
/// holder.
pub struct LockHolder {
    role: Role,
    requests: UnboundedReceiver<Incoming>,
    /// The connections of processes that wait for the lock.
    releases: Vec<UnixStream>,
    has_served_others: bool,
}

/// A request from a process with write access to the directory.
pub struct Incoming {
    request: Request,
    stream: UnixStream,
    uid: u32,
}

impl LockHolder {
    /// Starts the broker of a command; `None` if another process got the lock first.
    pub(super) async fn try_start(options: NodeOptions) -> Result<Option<(RunningNode, Self)>, StartError> {
        match Self::start(options, Role::Command).await {
            Err(error) if is_lock_held(&error) => Ok(None),
            started => started.map(Some),
        }
    }

    /// For the broker of a preview, which gets no requests from other commands.
    pub(super) fn without_socket() -> Self {
        let (_, requests) = unbounded_channel();
        Self { role: Role::Command, requests, releases: Vec::new(), has_served_others: false }
    }

    /// Starts a long-running broker, taking over from commands that hold its directories. Fails if another such broker
    /// runs there, or a lock holder does not respond for `timeout`.
    pub async fn take_over(
        options: impl Fn() -> NodeOptions,
        timeout: Duration,
    ) -> Result<(RunningNode, Self), EmbeddedError> {
        let mut retries = TAKEOVER_RETRIES;
        loop {
            let options = options();
            let BrokerConfig { log_dirs, metadata_log_dir, .. } = &options.config;
            let mut reservations = Vec::new();
            for dir in log_dirs.iter().chain([metadata_log_dir]) {
                reservations.push(Reservation::make(dir));
                LockHolderClient::new(dir, timeout).request(Request::Release).await?;
            }
            let role = role_of(&options.config);
            match Self::start(options, role).await {
                Err(error) if is_lock_held(&error) && retries > 0 => retries -= 1,
                started => return Ok(started?),
            }
        }
    }

    async fn start(options: NodeOptions, role: Role) -> Result<(RunningNode, Self), StartError> {
        let (incoming, requests) = unbounded_channel();
        let acceptor =
            Acceptor { role: Arc::new(Mutex::new(role.clone())), incoming, runtime: Handle::current() };
        let shared_role = Arc::clone(&acceptor.role);
        let as_member = role_in_cluster(&options.config);
        let on_claim: Arc<OnClaim> = Arc::new(move |dir| match acceptor.listen(dir) {
            Ok(listening) => Some(Box::new(listening)),
            Err(error) => {
                debug!(
                    "no other command can use {} meanwhile: cannot create its socket: {error}",
                    dir.display()
                );
                None
            }
        });
        // A command syncs everything before it exits, so the disk might as well work meanwhile.
        let disk = RealDisk::observed_by(on_claim, role == Role::Command);
        let dirs = options.config.all_dirs();
        let node = RunningNode::start(NodeOptions { disk, ..options })
            .await
            .map_err(|error| error.with_way_out(&dirs))?;
        if let Some(broker) = node.broker() {
            // A node that is configured as the only voter may find other nodes in its metadata, or be joined later.
            let membership = broker.core().controller.membership();
            task::spawn(async move {
                if membership.await {
                    *shared_role.lock() = as_member;
                }
            });
        }
        Ok((node, Self { role, requests, releases: Vec::new(), has_served_others: false }))
    }

    pub async fn next(&mut self) -> Incoming {
        match self.requests.recv().await {
            Some(incoming) => incoming,
            None => pending().await,
        }
    }

    /// Passes the request to `node`, without waiting for its result.
    pub fn handle(&mut self, incoming: Incoming, node: &mut RunningNode) {
        let Incoming { request, mut stream, uid } = incoming;
        match request {
            // The socket buffer has space for these lines, unless the command has exited.
            Request::Connect if stream.try_write(b"ok\n").is_ok() => {
                self.has_served_others = true;
                node.attach_command(Socket::Unix(stream), uid);
            }
            Request::Release if self.role == Role::Command => self.releases.push(stream),
            Request::Release => drop(stream.try_write(b"failed\n")),
            Request::Sync | Request::Flush => {
                // A long-running broker applies retention on its configured schedule.
                let synced = node.sync(request == Request::Sync && self.role == Role::Command);
                let directories =
                    node.broker().into_iter().flat_map(|broker| broker.core().directories.all());
                let synced = checked(synced, directories.map(|it| Arc::clone(it.health())).collect());
                task::spawn(async move {
                    let Some(synced) = synced.await else { return };
                    let line = synced.map_or_else(|error| format!("failed {error}"), |()| "ok".to_owned());
                    // A write fails only if the command has exited.
                    let _ = write_line(&mut stream, &line).await;
                });
            }
            Request::Connect | Request::Ping => {}
        }
    }

    /// Whether another command has connected to the broker.
    pub(super) fn has_served_others(&self) -> bool {
        self.has_served_others
    }

    /// Whether `serve` waits for the lock.
    pub(super) fn is_release_requested(&self) -> bool {
        !self.releases.is_empty()
    }
}

/// Adds the check that what was synced earlier has not been removed since.
async fn checked(
    synced: Work<Result<(), StorageError>>,
    directories: Vec<Arc<DirectoryHealth>>,
) -> Option<Result<(), StorageError>> {
    let synced = synced.await?;
    let check = move || Ok(directories.iter().try_for_each(|health| health.check_segments())?);
    spawn_blocking(move || synced.and_then(|()| check())).await.ok()
}

fn is_lock_held(error: &StartError) -> bool {
    matches!(error, StartError::Directory(DirectoryError::Lock(LockError::Held { .. })))
}

fn role_of(config: &BrokerConfig) -> Role {
    if config.quorum.is_none() { Role::Serve } else { role_in_cluster(config) }
}

fn role_in_cluster(config: &BrokerConfig) -> Role {
    let for_clients = config.advertised_listeners.iter().find(|listener| !listener.controller);
    Role::Cluster(for_clients.map(|listener| listener.address.to_string()).unwrap_or_default())
}

/// Accepts connections on the sockets of a broker's directories, and sends the first response.
#[derive(Clone)]
struct Acceptor {
    role: Arc<Mutex<Role>>,
    incoming: UnboundedSender<Incoming>,
    runtime: Handle,
}

/// Accepts connections until it is dropped.
struct Listening {
    directory: Arc<SocketDirectory>,
    task: JoinHandle<()>,
}

impl Drop for Listening {
    fn drop(&mut self) {
        self.directory.remove_socket();
        self.task.abort();
    }
}

impl Acceptor {
    fn listen(&self, dir: &Path) -> io::Result<Listening> {
        let _inside = self.runtime.enter();
        let directory = Arc::new(SocketDirectory::open(dir)?);
        let listener = UnixListener::from_std(directory.bind()?)?;
        Ok(Listening { task: task::spawn(self.clone().accept(listener, Arc::clone(&directory))), directory })
    }

    async fn accept(self, listener: UnixListener, directory: Arc<SocketDirectory>) {
        let clock = SystemClock::new();
        loop {
            let accepted = listener.accept().await.ok();
            let Some((stream, _)) = accepted.filter(|(stream, _)| has_room_for(stream, true)) else {
                clock.wait(ACCEPT_BACKOFF).await;
                continue;
            };
            let acceptor = self.clone();
            let directory = Arc::clone(&directory);
            let clock = Arc::clone(&clock);
            task::spawn(async move {
                // A command retries if its connection is closed.
                tokio::select! {
                    biased;
                    _ = acceptor.handshake(stream, &directory) => {}
                    () = clock.wait(REQUEST_TIMEOUT) => {}
                }
            });
        }
    }

    async fn handshake(&self, mut stream: UnixStream, directory: &SocketDirectory) -> io::Result<()> {
        let uid = stream.peer_cred()?.uid();
        let request = match directory.receive(&stream).await? {
            Ok(request) => request,
            Err(why) => {
                warn!(uid, "rejected a connection to the directory's socket: {why}");
                return write_line(&mut stream, &format!("refused {why}")).await;
            }
        };
        let role = self.role.lock().clone();
        write_line(&mut stream, &role.to_string()).await?;
        if request != Request::Ping && !matches!(role, Role::Cluster(_)) {
            // If the receiver is gone, this closes the connection.
            let _ = self.incoming.send(Incoming { request, stream, uid });
        }
        Ok(())
    }
}
