//! A client's HTTP connection. It follows no redirects, so that only the configuration decides which hosts this process contacts.

use std::error::Error as _;
use std::io;
use std::iter::successors;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1::{self, SendRequest};
use hyper::header::{CONTENT_LENGTH, HOST, HeaderValue, PROXY_AUTHORIZATION, TRANSFER_ENCODING, USER_AGENT};
use hyper::{HeaderMap, Request, Response};
use hyper_util::client::proxy::matcher::Intercept;
use hyper_util::rt::TokioIo;
use klamm_types::print_duration;
use socket2::SockRef;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;

use super::server::Stream;
use super::url::authority;
use crate::tls::TlsClient;

/// How much memory a `Content-Length` may reserve before its bytes arrive.
const RESERVED_BYTES_MAX: usize = 8 << 20;
/// On a slow link, emptying a larger send buffer would look like a stall.
const UNSENT_BYTES_MAX: u32 = 128 << 10;

#[derive(Debug, Error)]
pub enum HttpError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("invalid HTTP request: {0}")]
    InvalidRequest(#[from] hyper::http::Error),
    #[error("the URL needs TLS, but TLS is not configured")]
    TlsNotConfigured,
    #[error("the server does not speak HTTP")]
    NotHttp,
    #[error("the server responded with status {0}")]
    Status(u16),
    #[error(
        "the server responded with status {status}, a redirect to {location:?}, which klamm does not follow"
    )]
    Redirect { status: u16, location: String },
    #[error("the response is longer than {0} bytes")]
    TooLong(usize),
    #[error("the response ended too early")]
    Truncated,
    #[error("the request timed out after {}", print_duration(*.0))]
    TimedOut(Duration),
}

impl From<hyper::Error> for HttpError {
    fn from(error: hyper::Error) -> Self {
        let mut causes = successors(error.source(), |&cause| cause.source());
        match causes.find_map(|cause| cause.downcast_ref::<io::Error>()) {
            Some(cause) if cause.kind() != io::ErrorKind::UnexpectedEof => {
                Self::Io(io::Error::new(cause.kind(), cause.to_string()))
            }
            _ if error.is_parse() => Self::NotHttp,
            _ => Self::Truncated,
        }
    }
}

pub(super) struct Connection {
    pub(super) sender: SendRequest<Full<Bytes>>,
    pub(super) has_moved: Arc<AtomicBool>,
}

impl Connection {
    pub(super) async fn over(
        tcp: TcpStream,
        host: &str,
        tls: Option<&Arc<TlsClient>>,
    ) -> Result<Self, HttpError> {
        tcp.set_nodelay(true)?;
        // A kernel without this option only hides more of the progress.
        let _ = SockRef::from(&tcp).set_tcp_notsent_lowat(UNSENT_BYTES_MAX);
        let stream: Box<dyn Stream> = match tls {
            Some(tls) => Box::new(tls.connect(host, tcp).await?),
            None => Box::new(tcp),
        };
        let has_moved = Arc::default();
        let stream = Watched { stream, has_moved: Arc::clone(&has_moved) };
        let mut builder = http1::Builder::new();
        // Otherwise hyper copies each body into a buffer, which an idle connection keeps.
        builder.writev(true);
        // Simple servers know only this spelling.
        builder.title_case_headers(true);
        let (sender, connection) = builder.handshake(TokioIo::new(stream)).await?;
        // Its errors reach the request too.
        tokio::spawn(connection);
        Ok(Self { sender, has_moved })
    }

    /// Returns the response to a request from [`prepare`], whatever its status.
    pub(super) async fn exchange(
        &mut self,
        request: Request<Full<Bytes>>,
        bytes_max: usize,
    ) -> Result<Response<Vec<u8>>, HttpError> {
        let (head, body) = self.sender.send_request(request).await?.into_parts();
        let body = read_body(&head.headers, body, bytes_max).await?;
        Ok(Response::from_parts(head, body))
    }
}

/// Completes a request with an absolute URI. Only a proxy that forwards the request gets the whole URI.
pub(super) fn prepare(
    request: &mut Request<Full<Bytes>>,
    proxy: Option<&Intercept>,
) -> Result<(), hyper::http::Error> {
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

async fn read_body(
    headers: &HeaderMap,
    mut incoming: Incoming,
    bytes_max: usize,
) -> Result<Vec<u8>, HttpError> {
    let announced = incoming.size_hint().lower();
    if announced > bytes_max as u64 {
        return Err(HttpError::TooLong(bytes_max));
    }
    let ends_at_close = !headers.contains_key(CONTENT_LENGTH) && !headers.contains_key(TRANSFER_ENCODING);
    let mut body = Vec::with_capacity(RESERVED_BYTES_MAX.min(announced as usize));
    while let Some(frame) = incoming.frame().await {
        let data = match frame.map_err(HttpError::from) {
            Ok(frame) => frame.into_data().unwrap_or_default(),
            // Some servers close the connection without TLS's close_notify.
            Err(HttpError::Truncated) if ends_at_close => break,
            Err(error) => return Err(error),
        };
        if body.len() + data.len() > bytes_max {
            return Err(HttpError::TooLong(bytes_max));
        }
        body.extend_from_slice(&data);
    }
    Ok(body)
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
