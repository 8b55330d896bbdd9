//! Why a connection has ended.

use std::io;
use std::time::Duration;

use thiserror::Error;

use crate::frames::FrameError;
use crate::tls::HandshakeError;

#[derive(Debug, Error)]
pub enum Closed {
    #[error("the client closed the connection")]
    ByPeer,
    #[error("the client closed the connection in the middle of a request")]
    InsideFrame,
    #[error("{0}")]
    Frame(#[from] FrameError),
    #[error("{0}")]
    Handshake(#[from] HandshakeError),
    #[error("the client did not finish the TLS handshake within {0:?} of connecting")]
    SlowHandshake(Duration),
    /// The service rejected a request.
    #[error("{0}")]
    Rejected(String),
    /// The socket failed, or reading a file for a response did.
    #[error("{0}")]
    Io(#[from] io::Error),
    #[error("the connection was idle for {0:?} (connections.max.idle.ms)")]
    Idle(Duration),
    #[error("the client sent no complete request within {0:?} of connecting")]
    NoRequest(Duration),
    #[error("the client did not complete SASL authentication within {0:?} of connecting")]
    NoLogin(Duration),
    #[error("the client sent only part of a request within {0:?}")]
    SlowFrame(Duration),
    #[error("the client moved no data for {0:?}, and others need the memory that it held in the pool {1}")]
    Stuck(Duration, &'static str),
    #[error("the memory pool {0} is full, so the client must try again (klamm.memory.limit.bytes)")]
    NoMemory(&'static str),
    #[error(
        "a request of {size} bytes needs {cost} bytes of memory, and the node has {max} for one request: send smaller \
         requests, or give the node more memory (klamm.memory.limit.bytes)"
    )]
    ExceedsMemory { size: usize, cost: usize, max: usize },
    #[error("the broker has too many connections, and this one was used least recently (max.connections)")]
    Evicted,
    #[error("the broker is shutting down")]
    Stopping,
}

impl Closed {
    /// Whether the cause deserves a warning in the log.
    pub fn is_misbehavior(&self) -> bool {
        match self {
            Self::Handshake(error) => error.is_misbehavior(),
            Self::Frame(_)
            | Self::SlowHandshake(_)
            | Self::Rejected(_)
            | Self::SlowFrame(_)
            | Self::NoRequest(_)
            | Self::NoLogin(_)
            | Self::Stuck(..)
            | Self::NoMemory(_)
            | Self::ExceedsMemory { .. }
            | Self::Evicted
            | Self::InsideFrame => true,
            Self::Io(error) => !matches!(
                error.kind(),
                io::ErrorKind::ConnectionReset | io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionAborted
            ),
            Self::ByPeer | Self::Idle(_) | Self::Stopping => false,
        }
    }
}
