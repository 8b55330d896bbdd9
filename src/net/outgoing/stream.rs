//! Sockets of any kind as two halves, which share a lock under TLS alone.

use std::fmt;
use std::io;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;

use klamm_types::Boxed;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, UnixStream};

use super::address::Address;
use crate::tls::TlsClient;

/// Makes connections to the broker of a log directory, which has no address.
pub trait Dial: Send + Sync {
    /// A fresh connection. It takes as long as the broker needs to start.
    ///
    /// # Errors
    /// Why there will be none: another attempt ends the same way.
    fn dial(&self) -> Boxed<'_, io::Result<Dialed>>;

    /// Whether a connection that ends means no more than that another process takes the broker's place.
    fn has_successors(&self) -> bool {
        false
    }

    /// Looks whether the broker can store records now.
    ///
    /// # Errors
    /// Why it cannot, which no other broker makes up for.
    fn check_room(&self) -> io::Result<()> {
        Ok(())
    }
}

/// What [`Dial`] makes.
pub struct Dialed {
    pub stream: UnixStream,
    /// Resolves when the other end, though it keeps the connection open, is not to be waited for any longer.
    pub unresponsive: Boxed<'static, ()>,
}

impl From<UnixStream> for Dialed {
    fn from(stream: UnixStream) -> Self {
        Self { stream, unresponsive: Box::pin(std::future::pending()) }
    }
}

/// What is read from a broker.
pub(super) type ReadHalf = Box<dyn AsyncRead + Send + Unpin>;
/// What is written to a broker.
pub(super) type WriteHalf = Box<dyn AsyncWrite + Send + Unpin>;

/// What is connected to.
pub enum Target<'a> {
    /// A broker with an address.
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

/// One way to an address: a name may have several.
pub(super) enum Way {
    Unix(PathBuf),
    Tcp(SocketAddr),
    /// The same, to a host whose certificate must have this name.
    Tls(SocketAddr, String, Arc<TlsClient>),
}

/// Every way to `address`, in the order in which they are to be tried.
pub(super) async fn ways(address: &Address, tls: Option<&Arc<TlsClient>>) -> io::Result<Vec<Way>> {
    Ok(match address {
        Address::Unix(path) => vec![Way::Unix(path.clone())],
        Address::Tcp { host, port } => {
            let way = |address| match tls {
                None => Way::Tcp(address),
                Some(tls) => Way::Tls(address, host.clone(), Arc::clone(tls)),
            };
            tokio::net::lookup_host((host.as_str(), *port)).await?.map(way).collect()
        }
    })
}

impl Way {
    pub(super) async fn connect(self) -> io::Result<(ReadHalf, WriteHalf)> {
        match self {
            Self::Unix(path) => Ok(split_unix(UnixStream::connect(path).await?)),
            Self::Tcp(address) => {
                let (read, write) = connect_tcp(address).await?.into_split();
                Ok((Box::new(read), Box::new(write)))
            }
            Self::Tls(address, host, tls) => {
                let stream = tls.connect(&host, connect_tcp(address).await?).await?;
                let (read, write) = tokio::io::split(stream);
                Ok((Box::new(read), Box::new(write)))
            }
        }
    }
}

async fn connect_tcp(address: SocketAddr) -> io::Result<TcpStream> {
    let stream = TcpStream::connect(address).await?;
    // Requests are written whole: waiting for more would only delay them.
    stream.set_nodelay(true)?;
    Ok(stream)
}

/// Connects to `address` and hangs up without a word: whether somebody listens there.
///
/// # Errors
/// The last that the system says, where none of the name's addresses takes the connection.
pub async fn knock(address: &Address) -> io::Result<()> {
    let mut outcome = Err(io::ErrorKind::NotFound.into());
    for way in ways(address, None).await? {
        outcome = way.connect().await.map(drop);
        if outcome.is_ok() {
            break;
        }
    }
    outcome
}

/// The two halves of a Unix socket.
pub(super) fn split_unix(stream: UnixStream) -> (ReadHalf, WriteHalf) {
    let (read, write) = stream.into_split();
    (Box::new(read), Box::new(write))
}
