//! The accept loop of every HTTP server. It bounds the number of connections, and the time for the TLS handshake, the request
//! head and the request body. Clients beyond the connection limit wait to be accepted.

use std::convert::Infallible;
use std::future::pending;
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request, Response};
use hyper_util::rt::{TokioIo, TokioTimer};
use klamm_security::Principal;
use klamm_types::{Boxed, Clock};
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tracing::{debug, warn};

pub use super::body::{BodyError, BodyReader};
pub use super::response_body::{BodyPiece, ResponseBody};
use crate::descriptors::has_room_for;
use crate::listener::ACCEPT_BACKOFF;
use crate::tls::TlsServer;

/// How long unread input is discarded before closing. Closing with unread input resets the connection, which can discard the
/// response.
const LINGER: Duration = Duration::from_secs(5);
/// What the kernel holds for a client that does not read.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// A connection with or without TLS, so that hyper is instantiated once.
pub(super) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

#[derive(Debug, Clone, Copy)]
pub struct HttpLimits {
    pub connections_max: usize,
    /// At least 8 KiB.
    pub head_bytes_max: usize,
    /// For the TLS handshake and for each request head, including the idle time before it.
    pub head_timeout: Duration,
    /// If set, a connection serves one request and is closed after this time at the latest.
    pub single_request_timeout: Option<Duration>,
}

#[derive(Debug, Clone)]
pub struct HttpPeer {
    pub ip: IpAddr,
    /// From the client certificate; otherwise anonymous.
    pub principal: Principal,
}

pub trait Handler: Send + Sync + 'static {
    fn handle(
        self: Arc<Self>,
        request: Request<Incoming>,
        peer: HttpPeer,
    ) -> Boxed<'static, Response<ResponseBody>>;
}

pub struct HttpServer {
    /// What is served, for log lines.
    pub name: &'static str,
    pub handler: Arc<dyn Handler>,
    pub tls: Option<Arc<TlsServer>>,
    pub limits: HttpLimits,
    pub clock: Arc<dyn Clock>,
}

impl HttpServer {
    /// Never resolves. Dropping the future closes all connections.
    pub async fn serve(self, listener: TcpListener) {
        let server = Arc::new(self);
        let mut connections = JoinSet::new();
        loop {
            while connections.try_join_next().is_some() {}
            if connections.len() >= server.limits.connections_max {
                connections.join_next().await;
                continue;
            }
            match listener.accept().await {
                Ok((tcp, _)) if !has_room_for(&tcp, true) => {}
                Ok((tcp, from)) => drop(connections.spawn(Arc::clone(&server).connection(tcp, from.ip()))),
                Err(error) => {
                    warn!("cannot accept a connection for {}: {error}", server.name);
                    server.clock.wait(ACCEPT_BACKOFF).await;
                }
            }
        }
    }

    async fn connection(self: Arc<Self>, tcp: TcpStream, ip: IpAddr) {
        let (mut stream, principal) = match self.handshake(tcp).await {
            Ok(opened) => opened,
            Err(why) => return debug!("TLS handshake for {} failed: {why}", self.name),
        };
        let peer = HttpPeer { ip: ip.to_canonical(), principal };
        let expired = async {
            match self.limits.single_request_timeout {
                Some(timeout) => self.clock.wait(timeout).await,
                None => pending().await,
            }
        };
        let served = tokio::select! {
            served = self.serve_requests(&mut *stream, peer) => served,
            () = expired => return,
        };
        if let Err(error) = served {
            debug!("connection for {} closed: {error}", self.name);
            if error.is_timeout() {
                return;
            }
        }
        tokio::select! {
            _ = async { stream.shutdown().await.and(tokio::io::copy(&mut stream, &mut tokio::io::sink()).await) } => {}
            () = self.clock.wait(LINGER) => {}
        }
    }

    async fn handshake(&self, tcp: TcpStream) -> Result<(Box<dyn Stream>, Principal), String> {
        // Responses are small, and clients wait for each.
        let _ = tcp.set_nodelay(true);
        let _ = SockRef::from(&tcp).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
        let Some(tls) = &self.tls else { return Ok((Box::new(tcp), Principal::anonymous())) };
        let (stream, principal) = tokio::select! {
            opened = tls.greet(tcp) => opened.map_err(|error| error.to_string())?,
            () = self.clock.wait(self.limits.head_timeout) => return Err("timed out".to_owned()),
        };
        Ok((Box::new(stream), principal))
    }

    async fn serve_requests(&self, stream: &mut dyn Stream, peer: HttpPeer) -> hyper::Result<()> {
        let service = service_fn(|request| {
            let response = Arc::clone(&self.handler).handle(request, peer.clone());
            async { Ok::<_, Infallible>(response.await) }
        });
        let is_single_request = self.limits.single_request_timeout.is_some();
        http1::Builder::new()
            .timer(TokioTimer::new())
            .header_read_timeout(self.limits.head_timeout)
            .max_buf_size(self.limits.head_bytes_max)
            .keep_alive(!is_single_request)
            .half_close(is_single_request)
            .title_case_headers(true)
            .serve_connection(TokioIo::new(stream), service)
            .await
    }
}

#[cfg(test)]
mod tests {
    use std::net::SocketAddr;

    use klamm_types::SystemClock;
    use tokio::io::AsyncReadExt as _;

    use super::*;

    const TIMEOUT: Duration = Duration::from_millis(50);

    struct Echo;

    impl Handler for Echo {
        fn handle(
            self: Arc<Self>,
            request: Request<Incoming>,
            _: HttpPeer,
        ) -> Boxed<'static, Response<ResponseBody>> {
            Box::pin(async {
                let body =
                    BodyReader::new(4, 4, TIMEOUT).read(request.into_body(), &*SystemClock::new()).await;
                Response::new(ResponseBody::whole(format!("{body:?}")))
            })
        }
    }

    async fn start(head_timeout: Duration) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let limits = HttpLimits {
            connections_max: 1,
            head_bytes_max: 8 << 10,
            head_timeout,
            single_request_timeout: None,
        };
        let server = HttpServer {
            name: "tests",
            handler: Arc::new(Echo),
            tls: None,
            limits,
            clock: SystemClock::new(),
        };
        tokio::spawn(server.serve(listener));
        address
    }

    /// Returns what the server sends until it closes the connection.
    async fn send(address: SocketAddr, request: &str) -> String {
        let mut client = TcpStream::connect(address).await.unwrap();
        client.write_all(request.as_bytes()).await.unwrap();
        let mut response = String::new();
        // A reset ends the response as well.
        let _ = client.read_to_string(&mut response).await;
        response
    }

    #[tokio::test]
    async fn an_incomplete_head_times_out_and_frees_its_connection() {
        let address = start(TIMEOUT).await;
        for request in ["", "GET / HTT"] {
            assert_eq!(send(address, request).await, "");
        }
    }

    #[tokio::test]
    async fn a_body_is_limited_in_size_and_time() {
        let address = start(Duration::from_secs(600)).await;
        for (length, body, result) in
            [(2, "ab", "Ok(b\"ab\")"), (2, "a", "Err(TimedOut)"), (5, "abcde", "Err(TooLong)")]
        {
            let request =
                format!("POST / HTTP/1.1\r\nConnection: close\r\nContent-Length: {length}\r\n\r\n{body}");
            let response = send(address, &request).await;
            assert!(response.ends_with(result), "{response}");
        }
    }
}
