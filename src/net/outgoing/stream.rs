//! Opens sockets of any kind as a read half and a write half. The halves share a lock only under TLS.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_protocol::{ApiKey, DecodeError};
use klamm_types::Boxed;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::mpsc::Sender;

use super::address::Address;
use crate::in_process::ClientEnd;
use crate::tls::TlsClient;

/// Load balancers and NAT gateways forget a connection without packets, and tell neither end.
const KEEPALIVE: Duration = Duration::from_secs(30);

/// Opens connections to a broker that has no address, such as that of a log directory.
pub trait Dial: Send + Sync {
    /// Takes as long as the broker needs to start. An error is permanent.
    fn dial(&self) -> Boxed<'_, io::Result<Dialed>>;

    /// Whether a closed connection only means that another process has taken over the directory.
    fn has_successors(&self) -> bool {
        false
    }

    /// Fails if the broker's disk is full, which no other broker can make up for.
    fn check_room(&self) -> io::Result<()> {
        Ok(())
    }
}

/// Whether the request in a frame may be sent.
pub type RequestFilter = fn(ApiKey, &Bytes) -> Result<bool, DecodeError>;

pub struct Dialed {
    pub stream: UnixStream,
    /// Takes the requests in place of `stream`, if the broker is in this process.
    pub requests: Option<Sender<Bytes>>,
    /// Resolves when the broker counts as unresponsive although the connection is open.
    pub unresponsive: Boxed<'static, ()>,
}

impl From<UnixStream> for Dialed {
    fn from(stream: UnixStream) -> Self {
        Self { stream, requests: None, unresponsive: Box::pin(std::future::pending()) }
    }
}

impl From<ClientEnd> for Dialed {
    fn from(end: ClientEnd) -> Self {
        Self { requests: Some(end.requests), ..end.responses.into() }
    }
}

pub(super) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;

pub(super) enum WriteHalf {
    Stream(Box<dyn AsyncWrite + Send + Unpin>),
    InProcess(Sender<Bytes>),
}

pub enum Target<'a> {
    Address(&'a Address),
    /// The broker of a log directory.
    Dial(&'a dyn Dial),
}

impl fmt::Display for Target<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::Dial(_) => f.write_str("the directory's broker"),
        }
    }
}

/// One resolved address; a host name may have several.
pub(super) enum Endpoint {
    Unix(PathBuf),
    Tcp(SocketAddr),
    /// With the name that the certificate must have.
    Tls(SocketAddr, String, Arc<TlsClient>),
}

/// The resolved addresses, in the order in which to try them. `tls` has the name that the certificate must have.
pub(super) async fn endpoints(
    address: &Address,
    tls: Option<(&str, &Arc<TlsClient>)>,
) -> io::Result<Vec<Endpoint>> {
    Ok(match address {
        Address::Unix(path) => vec![Endpoint::Unix(path.clone())],
        Address::Tcp { host, port } => {
            let endpoint = |address| match tls {
                None => Endpoint::Tcp(address),
                Some((name, tls)) => Endpoint::Tls(address, name.to_owned(), Arc::clone(tls)),
            };
            tokio::net::lookup_host((host.as_str(), *port)).await?.map(endpoint).collect()
        }
    })
}

impl Endpoint {
    pub(super) async fn connect(self) -> io::Result<(ReadHalf, WriteHalf)> {
        match self {
            Self::Unix(path) => Ok(split_unix(UnixStream::connect(path).await?)),
            Self::Tcp(address) => {
                let (read, write) = connect_tcp(address).await?.into_split();
                Ok((Box::new(read), WriteHalf::Stream(Box::new(write))))
            }
            Self::Tls(address, host, tls) => {
                let stream = tls.connect(&host, connect_tcp(address).await?).await?;
                let (read, write) = tokio::io::split(stream);
                Ok((Box::new(read), WriteHalf::Stream(Box::new(write))))
            }
        }
    }
}

async fn connect_tcp(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    // Requests are written whole: waiting for more would only delay them.
    stream.set_nodelay(true)?;
    let keepalive = TcpKeepalive::new().with_time(KEEPALIVE).with_interval(KEEPALIVE);
    SockRef::from(&stream).set_tcp_keepalive(&keepalive)?;
    Ok(stream)
}

/// Checks that something listens at `address`, by connecting and closing. Returns the error of the last resolved
/// address.
pub async fn probe_port(address: &Address) -> io::Result<()> {
    let mut outcome = Err(io::ErrorKind::NotFound.into());
    for endpoint in endpoints(address, None).await? {
        outcome = endpoint.connect().await.map(drop);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

pub(super) fn split_unix(stream: UnixStream) -> (ReadHalf, WriteHalf) {
    let (read, write) = stream.into_split();
    (Box::new(read), WriteHalf::Stream(Box::new(write)))
}
