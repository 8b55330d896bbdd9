//! The network layer: listeners, client connections, connections to other nodes ([`outgoing`]), TLS and HTTP.
//!
//! A connection reads frames of `size i32, payload`, passes each to the [`Service`] in order of arrival, and writes the
//! responses in that order while later requests are already being served. Guarantees:
//! - A declared length alone allocates nothing. A frame's buffer needs a reservation from the node's [`memory`].
//! - An invalid frame (negative, empty or oversized length, a TLS hello, HTTP) closes its connection with one log line
//!   and affects no other.
//! - At most [`Limits::in_flight_max`] requests of a connection are in flight, apart from records that wait.
//!   Requests and responses in memory stay
//!   within a limit per connection and the shared pools; beyond them the connection is not read, and TCP applies
//!   backpressure.
//! - Responses can carry file ranges ([`Piece::File`]), which go from the page cache to the socket.

mod backlog;
pub mod connection;
pub mod credential_program;
pub mod descriptors;
mod file_copy;
pub mod frames;
mod hold;
pub mod http;
pub mod in_process;
pub mod listener;
pub mod memory;
pub mod outbox;
pub mod outgoing;
pub mod quotas;
mod repeats;
pub mod socket;
pub mod tls;

use std::fmt;
use std::fs::File;
use std::future::Future;
use std::net::IpAddr;
use std::ops::RangeInclusive;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_security::Principal;

use self::memory::RequestKind;

/// Part of a response: bytes in memory, or a file range that is sent without being read here.
#[derive(Clone)]
pub enum Piece {
    Bytes(Bytes),
    /// `len` bytes of `file` from `position`. The file may be renamed or unlinked meanwhile, but not truncated.
    File {
        file: Arc<File>,
        position: u64,
        len: usize,
    },
}

impl Piece {
    pub fn len(&self) -> usize {
        match self {
            Self::Bytes(bytes) => bytes.len(),
            Self::File { len, .. } => *len,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }
}

impl fmt::Debug for Piece {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Bytes(bytes) => write!(f, "Bytes({})", bytes.len()),
            Self::File { position, len, .. } => write!(f, "File({position}+{len})"),
        }
    }
}

/// The outcome of one request.
#[derive(Debug)]
pub enum RequestOutcome {
    /// The response, including its size prefix.
    Send(Vec<Piece>),
    /// Sends the response, and then throttles the connection: nothing is read for `pause`.
    Hold {
        /// Empty if the request has no response.
        pieces: Vec<Piece>,
        /// Counted from when the response reaches the front of the queue.
        pause: Duration,
    },
    /// The request has no response (Produce with acks=0).
    Silence,
    /// Closes the connection after the earlier responses are written. `reason` is logged.
    Close { reason: String },
    /// Sends a final response, and then closes the connection.
    Last { pieces: Vec<Piece>, reason: String },
}

/// An outcome, or the future of one.
pub enum Reply {
    Now(RequestOutcome),
    /// Polled from the start, even while earlier responses are pending.
    Later(Pin<Box<dyn Future<Output = RequestOutcome> + Send>>),
}

impl Reply {
    pub async fn outcome(self) -> RequestOutcome {
        match self {
            Self::Now(response) => response,
            Self::Later(future) => future.await,
        }
    }
}

impl fmt::Debug for Reply {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Now(response) => response.fmt(f),
            Self::Later(_) => f.write_str("Later"),
        }
    }
}

/// Consecutive frames that share a reply.
#[derive(Debug)]
pub struct Served {
    /// At least one.
    pub frames: usize,
    pub reply: Reply,
}

/// The client of a connection, and the listener that accepted it.
#[derive(Debug, Clone)]
pub struct Peer {
    /// The listener's name, `PLAINTEXT` unless configured otherwise.
    pub listener: Arc<str>,
    /// The peer's address as shown in logs.
    pub address: Arc<str>,
    /// `None` on a Unix socket.
    pub ip: Option<IpAddr>,
    /// Anonymous until the client has authenticated.
    pub principal: Arc<Principal>,
}

impl Peer {
    pub fn new(listener: Arc<str>, address: Arc<str>, ip: Option<IpAddr>) -> Self {
        Self { listener, address, ip, principal: Arc::new(Principal::anonymous()) }
    }
}

/// What serves the requests: a broker or a controller.
pub trait Service: Send + Sync + 'static {
    /// The state of one connection.
    type Session: Send + 'static;

    fn open(&self, peer: &Peer) -> Self::Session;

    /// The limits that apply until the peer has authenticated; `None` afterwards, or if it need not.
    fn unauthenticated(&self, _: &Self::Session) -> Option<Unauthenticated> {
        None
    }

    /// Classifies an authenticated peer's request by `head`, which has at least its first [`frames::HEAD_BYTES`] or all of it.
    fn kind(&self, _: &Self::Session, _head: &[u8]) -> RequestKind {
        RequestKind::Other
    }

    /// Offers all complete frames before the first goes to [`Service::call`]. The service may serve some at the front
    /// together, without copying them, if their kind is [`RequestKind::Records`].
    fn call_run(self: &Arc<Self>, _: &mut Self::Session, _: frames::Frames) -> Option<Vec<Served>> {
        None
    }

    /// One frame, without its size prefix. Called in the order of arrival; everything that must happen in
    /// that order happens before it returns.
    fn call(self: &Arc<Self>, session: &mut Self::Session, frame: Bytes) -> Reply;

    /// The peer has closed its sending side. Pending responses are still sent.
    fn hang_up(&self, _: &mut Self::Session) {}

    /// For how long nothing more is read after the request that was just called, although its response may have to wait.
    fn take_pause(&self, _: &mut Self::Session) -> Option<Duration> {
        None
    }

    /// Whether [`Service::spent`] must be called.
    fn limits_time(&self, _: &Self::Session) -> bool {
        false
    }

    /// A connection took this much processor time for reading, serving and writing.
    fn spent(&self, _: &Self::Session, _time: Duration) {}
}

/// Limits for a peer that has not authenticated. It has [`Limits::first_request_max`] to do so.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unauthenticated {
    /// The allowed frame sizes.
    pub frame_bytes: RangeInclusive<usize>,
}

/// The limits of one connection. Times are measured on the broker's clock.
#[derive(Debug, Clone)]
pub struct Limits {
    /// The largest frame (`socket.request.max.bytes`).
    pub request_bytes_max: usize,
    /// The maximum number of in-flight requests, without those that the next limit counts.
    pub in_flight_max: usize,
    /// The same for requests whose records only wait, for the disk or for replicas. librdkafka sends one for each partition.
    pub delayed_records_max: usize,
    /// Reading pauses while more bytes of responses than this wait in memory.
    pub response_bytes_max: usize,
    /// A connection on which nothing moves for this long is closed (`connections.max.idle.ms`).
    pub idle_max: Duration,
    /// The deadline for the first complete request, from accepting the connection. A TLS handshake has the same time
    /// before.
    pub first_request_max: Duration,
    /// The deadline for a partly received frame. It grows by a second for each [`frames::SLOWEST_BYTES_PER_SECOND`]
    /// received.
    pub partial_frame_max: Duration,
    /// `socket.send.buffer.bytes`; `None` leaves it to the kernel.
    pub send_buffer_bytes: Option<usize>,
    /// `socket.receive.buffer.bytes`; `None` leaves it to the kernel.
    pub receive_buffer_bytes: Option<usize>,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            request_bytes_max: 100 << 20,
            in_flight_max: 64,
            delayed_records_max: 4_096,
            response_bytes_max: 16 << 20,
            idle_max: Duration::from_secs(600),
            first_request_max: Duration::from_secs(30),
            partial_frame_max: Duration::from_secs(30),
            send_buffer_bytes: None,
            receive_buffer_bytes: None,
        }
    }
}
