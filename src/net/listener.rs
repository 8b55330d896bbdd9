//! Listeners: bound sockets, the task that accepts on each, and the orderly shutdown of their connections.

use std::io;
use std::net::{SocketAddr, TcpListener as StdTcpListener, ToSocketAddrs as _};
use std::os::unix::net::{UnixListener as StdUnixListener, UnixStream as StdUnixStream};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use klamm_config::ListenAddress;
use klamm_types::{Clock, task};
use socket2::{Domain, Protocol, SockRef, Type};
use thiserror::Error;
use tokio::net::{TcpListener, TcpStream, UnixListener};
use tokio::sync::{Semaphore, mpsc, watch};
use tracing::{debug, info, warn};

use super::connection::{Closed, Connection};
use super::descriptors::has_room_for;
use super::memory::Pools;
use super::memory::socket_buffers::{ListenerBuffers, buffer_bytes};
use super::quotas::{ConnectionQuotas, ConnectionSlot, Rejected};
use super::repeats::Repeats;
use super::socket::Socket;
use super::tls::TlsServer;
use super::{Limits, Peer, Service};

/// How long to wait when the process has no file descriptor left for a connection.
pub(crate) const ACCEPT_BACKOFF: Duration = Duration::from_millis(200);
/// How many throttled connections are held open before closing; further ones are closed immediately.
const THROTTLED_MAX: usize = 1_000;

const LISTEN: &str = "--listen";

#[derive(Debug, Error)]
pub enum BindError {
    #[error("{address} is already in use by another program; stop it or listen elsewhere ({flag} HOST:PORT)")]
    InUse {
        address: ListenAddress,
        /// The flag that sets this address.
        flag: &'static str,
    },
    #[error("{address}: the host name does not resolve: {error}")]
    Unresolved { address: ListenAddress, error: io::Error },
    #[error("cannot listen on {address}: {error}")]
    Io { address: ListenAddress, error: io::Error },
}

impl BindError {
    /// Names `flag` instead of `--listen` in the error message.
    #[must_use]
    pub fn advising(self, flag: &'static str) -> Self {
        match self {
            Self::InUse { address, .. } => Self::InUse { address, flag },
            error => error,
        }
    }
}

#[derive(Debug)]
pub struct Listener {
    name: Arc<str>,
    address: ListenAddress,
    inner: Inner,
    tls: Option<Arc<TlsServer>>,
}

#[derive(Debug)]
enum Inner {
    Tcp(TcpListener),
    Unix(UnixListener, #[expect(dead_code, reason = "acts when it is dropped")] UnlinkOnDrop),
}

/// Removes the socket file when the listener is dropped.
#[derive(Debug)]
struct UnlinkOnDrop(PathBuf);

impl Drop for UnlinkOnDrop {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}

impl Listener {
    /// Binds `address`. Must be called inside the runtime that will accept.
    pub fn bind(name: &str, address: &ListenAddress, backlog: i32) -> Result<Self, BindError> {
        let failed = |error: io::Error| match error.kind() {
            io::ErrorKind::AddrInUse => BindError::InUse { address: address.clone(), flag: LISTEN },
            _ => BindError::Io { address: address.clone(), error },
        };
        let (inner, bound) = match address {
            ListenAddress::Unix(path) => {
                let listener = bind_unix(path).map_err(failed)?;
                let listener = UnixListener::from_std(listener).map_err(failed)?;
                (Inner::Unix(listener, UnlinkOnDrop(path.clone())), address.clone())
            }
            ListenAddress::Tcp { host, port } => {
                let listener = bind_tcp(address, host, *port, backlog, failed)?;
                let bound_port = listener.local_addr().map_err(failed)?.port();
                let listener = TcpListener::from_std(listener).map_err(failed)?;
                (Inner::Tcp(listener), ListenAddress::Tcp { host: host.clone(), port: bound_port })
            }
        };
        Ok(Self { name: name.into(), address: bound, inner, tls: None })
    }

    #[must_use]
    pub fn with_tls(self, tls: Option<Arc<TlsServer>>) -> Self {
        Self { tls, ..self }
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    /// The address with the real port.
    pub fn address(&self) -> &ListenAddress {
        &self.address
    }

    /// `None` for a Unix socket.
    pub fn into_tcp(self) -> Option<TcpListener> {
        match self.inner {
            Inner::Tcp(listener) => Some(listener),
            Inner::Unix(..) => None,
        }
    }

    async fn accept(&self) -> io::Result<(Socket, Peer)> {
        let listener = Arc::clone(&self.name);
        match &self.inner {
            Inner::Tcp(tcp) => {
                let (stream, from) = tcp.accept().await?;
                let ip = from.ip().to_canonical();
                let address = SocketAddr::new(ip, from.port()).to_string().into();
                Ok((Socket::Tcp(stream), Peer::new(listener, address, Some(ip))))
            }
            Inner::Unix(unix, _) => {
                let (stream, _) = unix.accept().await?;
                Ok((Socket::Unix(stream), Peer::new(listener, "unix".into(), None)))
            }
        }
    }
}

fn bind_tcp(
    address: &ListenAddress,
    host: &str,
    port: u16,
    backlog: i32,
    failed: impl Fn(io::Error) -> BindError,
) -> Result<StdTcpListener, BindError> {
    if host.is_empty() {
        // All interfaces of both families, or only IPv4 if the machine has no IPv6.
        return listen_on(([0; 16], port).into(), backlog)
            .or_else(|_| listen_on(([0; 4], port).into(), backlog))
            .map_err(failed);
    }
    let unresolved = |error| BindError::Unresolved { address: address.clone(), error };
    let resolved = (host, port).to_socket_addrs().map_err(unresolved)?.next();
    let resolved = resolved.ok_or_else(|| unresolved(io::ErrorKind::NotFound.into()))?;
    listen_on(resolved, backlog).map_err(failed)
}

fn listen_on(address: SocketAddr, backlog: i32) -> io::Result<StdTcpListener> {
    let socket = socket2::Socket::new(Domain::for_address(address), Type::STREAM, Some(Protocol::TCP))?;
    if address.is_ipv6() {
        socket.set_only_v6(!address.ip().is_unspecified())?;
    }
    socket.set_reuse_address(true)?;
    socket.set_nonblocking(true)?;
    socket.bind(&address.into())?;
    socket.listen(backlog)?;
    Ok(socket.into())
}

/// Binds a socket file, replacing a stale one.
fn bind_unix(path: &Path) -> io::Result<StdUnixListener> {
    let listener = match StdUnixListener::bind(path) {
        Err(error) if error.kind() == io::ErrorKind::AddrInUse => {
            if StdUnixStream::connect(path).is_ok() {
                return Err(error);
            }
            std::fs::remove_file(path)?;
            StdUnixListener::bind(path)?
        }
        bound => bound?,
    };
    listener.set_nonblocking(true)?;
    Ok(listener)
}

/// Serves a connected stream as if it had been accepted, or closes it if the broker has stopped.
pub type Attacher = Arc<dyn Fn(Socket, Peer) + Send + Sync>;

/// Accepts and owns all connections of a node, like Kafka's `SocketServer`.
#[derive(Debug)]
pub struct SocketServer<S> {
    shared: Arc<Shared<S>>,
    /// One clone lives in each connection; closed when the last has ended.
    drained: mpsc::Receiver<()>,
}

#[derive(Debug)]
struct Shared<S> {
    service: Arc<S>,
    limits: Arc<Limits>,
    quotas: ConnectionQuotas,
    /// Permits for rejected connections that are not closed yet.
    held: Arc<Semaphore>,
    pools: Arc<Pools>,
    clock: ClockHandle,
    stop: watch::Sender<Stop>,
    alive: mpsc::Sender<()>,
    /// Handshakes that failed: nodes that do not trust each other try a hundred times a second.
    failed: Repeats,
}

impl<S> Shared<S> {
    /// For a connection that is opened now.
    fn socket_buffer_bytes(&self) -> usize {
        buffer_bytes(self.pools.limit, self.quotas.count())
    }
}

struct ClockHandle(Arc<dyn Clock>);

impl std::fmt::Debug for ClockHandle {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Clock")
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Stop {
    No,
    Accepting,
    Reading,
}

impl<S: Service> SocketServer<S> {
    pub fn new(
        service: Arc<S>,
        limits: Limits,
        quotas: ConnectionQuotas,
        pools: Arc<Pools>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        let (alive, drained) = mpsc::channel(1);
        let stop = watch::Sender::new(Stop::No);
        let clock = ClockHandle(clock);
        let limits = Arc::new(limits);
        let held = Arc::new(Semaphore::new(THROTTLED_MAX));
        let failed = Repeats::default();
        let shared = Shared { service, limits, quotas, held, pools, clock, stop, alive, failed };
        Self { shared: Arc::new(shared), drained }
    }

    /// Accepts on `listener` until shutdown.
    pub fn open(&self, listener: Listener) {
        let shared = Arc::clone(&self.shared);
        let alive = self.shared.alive.clone();
        task::spawn(async move {
            let mut stop = shared.stop.subscribe();
            tokio::select! {
                () = accept_forever(&shared, &listener) => {}
                _ = stop.wait_for(|stop| *stop >= Stop::Accepting) => {}
            }
            drop((listener, alive));
        });
    }

    /// Serves a connected stream as if it had been accepted, without counting it.
    pub fn attach(&self, socket: Socket, peer: Peer) {
        serve(&self.shared, socket, peer, None);
    }

    /// A handle for [`SocketServer::attach`] that tasks can own. It does not delay [`SocketServer::close`].
    pub fn attacher(&self) -> Attacher {
        let shared = Arc::downgrade(&self.shared);
        Arc::new(move |socket, peer| {
            if let Some(shared) = shared.upgrade() {
                serve(&shared, socket, peer, None);
            }
        })
    }

    /// Closes the listeners, responds to the requests that were read, and closes every connection. Waits at most for
    /// the given time.
    pub async fn close(mut self, patience: Duration) {
        self.shared.stop.send_replace(Stop::Reading);
        let clock = Arc::clone(&self.shared.clock.0);
        drop(self.shared);
        tokio::select! {
            _ = self.drained.recv() => {}
            () = clock.wait(patience) => warn!("closing connections with responses still unsent after {patience:?}"),
        }
    }
}

async fn accept_forever<S: Service>(shared: &Arc<Shared<S>>, listener: &Listener) {
    let mut buffers = ListenerBuffers::AUTOMATIC;
    loop {
        let changed = shared.quotas.changed();
        if let Inner::Tcp(tcp) = &listener.inner {
            buffers.resize(tcp, shared.socket_buffer_bytes(), &shared.limits);
        }
        let accepted = tokio::select! {
            accepted = listener.accept() => accepted,
            () = changed => continue,
        };
        let has_priority = || shared.quotas.is_between_nodes(&listener.name);
        match accepted {
            Ok((Socket::Tcp(stream), _)) if !has_room_for(&stream, has_priority()) => {}
            Ok((Socket::Unix(stream), _)) if !has_room_for(&stream, has_priority()) => {}
            Ok((socket, peer)) => match shared.quotas.admit(&peer.listener, peer.ip).await {
                Ok(slot) => admit(shared, listener, socket, peer, slot),
                Err(rejected) => reject(shared, socket, &peer, rejected),
            },
            Err(error) => {
                warn!(listener = listener.name(), "cannot accept a connection: {error}");
                shared.clock.0.wait(ACCEPT_BACKOFF).await;
            }
        }
    }
}

fn admit<S: Service>(
    shared: &Arc<Shared<S>>,
    listener: &Listener,
    socket: Socket,
    peer: Peer,
    slot: ConnectionSlot,
) {
    if let Socket::Tcp(stream) = &socket {
        set_options(stream, &shared.limits);
    }
    match (&listener.tls, socket) {
        (Some(tls), Socket::Tcp(stream)) => handshake_and_serve(shared, Arc::clone(tls), stream, peer, slot),
        (_, socket) => serve(shared, socket, peer, Some(slot)),
    }
}

/// Closes a connection that exceeds the limits of its address; after a delay if the limit is a rate.
fn reject<S>(shared: &Shared<S>, socket: Socket, peer: &Peer, rejected: Rejected) {
    let peer = &*peer.address;
    let pause = match rejected {
        Rejected::TooMany { max } => {
            info!(
                peer,
                "connection rejected: its address already has {max} connections (max.connections.per.ip)"
            );
            return;
        }
        Rejected::TooFast { pause } => pause,
    };
    debug!(peer, "connection rejected: its address exceeds the connection rate (connection_creation_rate)");
    let Ok(held) = Arc::clone(&shared.held).try_acquire_owned() else { return };
    let clock = Arc::clone(&shared.clock.0);
    let mut stop = shared.stop.subscribe();
    task::spawn(async move {
        tokio::select! {
            () = clock.wait(pause) => {}
            () = reading_stops(&mut stop) => {}
        }
        drop((socket, held));
    });
}

fn set_options(stream: &TcpStream, limits: &Limits) {
    let socket = SockRef::from(stream);
    let set = socket
        .set_tcp_nodelay(true)
        .and_then(|()| limits.send_buffer_bytes.map_or(Ok(()), |bytes| socket.set_send_buffer_size(bytes)))
        .and_then(|()| {
            limits.receive_buffer_bytes.map_or(Ok(()), |bytes| socket.set_recv_buffer_size(bytes))
        });
    if let Err(error) = set {
        // The peer is gone already; the connection will find out.
        debug!("cannot set socket options: {error}");
    }
}

fn serve<S: Service>(shared: &Arc<Shared<S>>, socket: Socket, peer: Peer, slot: Option<ConnectionSlot>) {
    let connection = open(shared, socket, &peer);
    let mut stop = shared.stop.subscribe();
    let alive = shared.alive.clone();
    task::spawn(async move {
        let closed = connection.run(reading_stops(&mut stop), slot.as_ref()).await;
        log_close(&closed, &peer);
        drop((slot, alive));
    });
}

/// Serves a client after the TLS handshake. Until then it has no session, and at most rustls' 64 KiB of memory.
fn handshake_and_serve<S: Service>(
    shared: &Arc<Shared<S>>,
    tls: Arc<TlsServer>,
    stream: TcpStream,
    mut peer: Peer,
    slot: ConnectionSlot,
) {
    let mut stop = shared.stop.subscribe();
    let alive = shared.alive.clone();
    let shared = Arc::clone(shared);
    task::spawn(async move {
        let patience = shared.limits.first_request_max;
        let greeted = tokio::select! {
            greeted = tls.greet(stream) => greeted.map_err(Closed::from),
            () = shared.clock.0.wait(patience) => Err(Closed::SlowHandshake(patience)),
            () = slot.evicted() => Err(Closed::Evicted),
            () = reading_stops(&mut stop) => Err(Closed::Stopping),
        };
        let closed = match greeted {
            Ok((stream, principal)) => {
                peer.principal = Arc::new(principal);
                let connection = open(&shared, Socket::Tls(Box::new(stream)), &peer);
                drop(shared);
                connection.run(reading_stops(&mut stop), Some(&slot)).await
            }
            Err(closed) if closed.is_misbehavior() => {
                let line = (peer.ip, &*peer.listener, closed.to_string());
                match shared.failed.take(line, shared.clock.0.elapsed()) {
                    None => return,
                    Some(0) => {}
                    Some(more) => warn!(
                        peer = &*peer.address,
                        listener = &*peer.listener,
                        "{more} more connections from there failed as the next one"
                    ),
                }
                closed
            }
            Err(closed) => closed,
        };
        log_close(&closed, &peer);
        drop((slot, alive));
    });
}

fn open<S: Service>(shared: &Shared<S>, socket: Socket, peer: &Peer) -> Connection<S> {
    let service = Arc::clone(&shared.service);
    let limits = Arc::clone(&shared.limits);
    Connection::new(
        socket,
        peer,
        service,
        limits,
        &shared.pools,
        shared.socket_buffer_bytes(),
        Arc::clone(&shared.clock.0),
    )
}

async fn reading_stops(stop: &mut watch::Receiver<Stop>) {
    // An error means that the sender is gone, which is a shutdown as well.
    let _ = stop.wait_for(|stop| *stop >= Stop::Reading).await;
}

fn log_close(closed: &Closed, peer: &Peer) {
    if closed.is_misbehavior() {
        warn!(peer = &*peer.address, listener = &*peer.listener, "connection closed: {closed}");
    } else {
        debug!(peer = &*peer.address, listener = &*peer.listener, "connection closed: {closed}");
    }
}
