//! An HTTP client that keeps its connections, for many requests to a few hosts. It uses the proxies of `https_proxy`,
//! `http_proxy` and `no_proxy`, and follows no redirects.

use std::collections::HashMap;
use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{HOST, HeaderValue, PROXY_AUTHORIZATION, USER_AGENT};
use hyper::{Request, Response, Uri};
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use klamm_types::Clock;
use parking_lot::Mutex;
use socket2::SockRef;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::client::{HttpError, read_body};
use super::proxies::{self, Proxies};
use super::server::Stream;
use super::url::{authority, has_tls, host, port};
use crate::tls::TlsClient;

/// S3 closes a connection after 20 idle seconds.
const IDLE_MAX: Duration = Duration::from_secs(15);
const BODY_BYTES_MAX: usize = 1 << 30;
/// On a slow link, emptying a larger send buffer would look like a stall.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

/// Called for each connection with TLS, so that a process without any reads no certificates.
pub type TlsSource = Box<dyn Fn() -> io::Result<Arc<TlsClient>> + Send + Sync>;

pub struct HttpPool {
    tls: TlsSource,
    proxies: Proxies,
    /// By scheme and authority, each with the time of its last use.
    idle: Mutex<HashMap<String, Vec<(Connection, Duration)>>>,
    clock: Arc<dyn Clock>,
}

struct Connection {
    sender: SendRequest<Full<Bytes>>,
    has_moved: Arc<AtomicBool>,
}

impl HttpPool {
    pub fn new(tls: TlsSource, clock: Arc<dyn Clock>) -> Self {
        Self { tls, proxies: Proxies::of_process(), idle: Mutex::default(), clock }
    }

    /// Sends a request with an absolute URI, and returns the response, whatever its status. Fails if no byte moves for
    /// `stall`. A request that `is_direct` uses no proxy.
    pub async fn send(
        &self,
        mut request: Request<Full<Bytes>>,
        is_direct: bool,
        stall: Duration,
    ) -> Result<Response<Bytes>, HttpError> {
        let uri = request.uri().clone();
        let proxy = self.proxies.for_uri(&uri).filter(|_| !is_direct);
        prepare(&mut request, proxy.as_ref().filter(|_| !has_tls(&uri)))?;
        let origin = format!("{}://{}", uri.scheme_str().unwrap_or_default(), authority(&uri));
        let mut connection = match self.take(&origin) {
            Some(connection) => connection,
            None => tokio::select! {
                connection = self.connect(&uri, proxy.as_ref()) => connection?,
                () = self.clock.wait(stall) => return Err(HttpError::TimedOut(stall)),
            },
        };
        let has_moved = Arc::clone(&connection.has_moved);
        let exchange = async {
            connection.sender.ready().await?;
            let (head, body) = connection.sender.send_request(request).await?.into_parts();
            let body = read_body(&head.headers, body, BODY_BYTES_MAX).await?;
            Ok::<_, HttpError>(Response::from_parts(head, Bytes::from(body)))
        };
        let response = tokio::select! {
            response = exchange => response?,
            () = self.stalled(&has_moved, stall) => return Err(HttpError::TimedOut(stall)),
        };
        self.idle.lock().entry(origin).or_default().push((connection, self.clock.elapsed()));
        Ok(response)
    }

    fn take(&self, origin: &str) -> Option<Connection> {
        let now = self.clock.elapsed();
        let mut idle = self.idle.lock();
        let kept = idle.get_mut(origin)?;
        kept.retain(|(connection, since)| {
            !connection.sender.is_closed() && now.saturating_sub(*since) < IDLE_MAX
        });
        kept.pop().map(|(connection, _)| connection)
    }

    async fn stalled(&self, has_moved: &AtomicBool, stall: Duration) {
        const LOOKS: u32 = 10;
        let mut quiet = 0;
        while quiet < LOOKS {
            self.clock.wait(stall / LOOKS).await;
            quiet = if has_moved.swap(false, Ordering::Relaxed) { 0 } else { quiet + 1 };
        }
    }

    async fn connect(&self, uri: &Uri, proxy: Option<&Intercept>) -> Result<Connection, HttpError> {
        let tcp = match proxy {
            Some(proxy) => proxies::connect(proxy, uri).await?,
            None => TcpStream::connect((host(uri), port(uri))).await?,
        };
        tcp.set_nodelay(true)?;
        // A kernel without this option only hides more of the progress.
        let _ = SockRef::from(&tcp).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
        let stream: Box<dyn Stream> =
            if has_tls(uri) { Box::new((self.tls)()?.connect(host(uri), tcp).await?) } else { Box::new(tcp) };
        let has_moved = Arc::default();
        let stream = Watched { stream, has_moved: Arc::clone(&has_moved) };
        // Otherwise hyper copies each body into a buffer, which an idle connection keeps.
        let (sender, connection) = http1::Builder::new().writev(true).handshake(TokioIo::new(stream)).await?;
        // Its errors reach the request too.
        tokio::spawn(connection);
        Ok(Connection { sender, has_moved })
    }
}

/// Only a proxy that forwards the request gets the whole URI.
fn prepare(request: &mut Request<Full<Bytes>>, proxy: Option<&Intercept>) -> Result<(), hyper::http::Error> {
    let host = HeaderValue::from_str(authority(request.uri()))?;
    request.headers_mut().entry(HOST).or_insert(host);
    request.headers_mut().insert(USER_AGENT, HeaderValue::from_static("klamm"));
    match proxy {
        Some(proxy) => {
            request.headers_mut().extend(proxy.basic_auth().map(|it| (PROXY_AUTHORIZATION, it.clone())));
        }
        None => {
            let query = request.uri().query().map(|it| format!("?{it}")).unwrap_or_default();
            *request.uri_mut() = format!("{}{query}", request.uri().path()).parse()?;
        }
    }
    Ok(())
}

/// Notes that bytes move, so that a slow transfer can be told from one that has stopped.
struct Watched {
    stream: Box<dyn Stream>,
    has_moved: Arc<AtomicBool>,
}

impl Watched {
    fn note<T>(&self, poll: Poll<T>) -> Poll<T> {
        self.has_moved.fetch_or(poll.is_ready(), Ordering::Relaxed);
        poll
    }
}

impl AsyncRead for Watched {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let poll = Pin::new(&mut self.stream).poll_read(context, buffer);
        self.note(poll)
    }
}

impl AsyncWrite for Watched {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write(context, bytes);
        self.note(poll)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        pieces: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let poll = Pin::new(&mut self.stream).poll_write_vectored(context, pieces);
        self.note(poll)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
