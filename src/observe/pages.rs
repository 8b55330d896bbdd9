//! Pages over HTTP/1.1 for those who watch a program: metrics, health, readiness.
//!
//! GET and HEAD alone, one request a connection. What strangers can cost is bounded: a head of [`HEAD_BYTES_MAX`],
//! [`CONNECTIONS_MAX`] connections, and [`PATIENCE`] to ask and to take the answer. Who comes when all places are taken
//! waits to be accepted.

use std::future::Future;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_types::Clock;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;

const CONNECTIONS_MAX: usize = 64;
const HEAD_BYTES_MAX: usize = 16 << 10;
const FIELDS_MAX: usize = 100;
const PATIENCE: Duration = Duration::from_secs(10);
/// How long nothing is accepted when the process has no file descriptor left.
const NO_DESCRIPTORS_WAIT: Duration = Duration::from_millis(200);
/// What is read of a body that nobody asked for, so that its sender still gets the answer.
const BODY_BYTES_MAX: usize = 64 << 10;

/// The type of a page for people.
pub const PLAIN_TEXT: &str = "text/plain; charset=utf-8";

/// What is known at an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// Its status: 200, or 503 where the answer is no.
    pub status: u16,
    /// Its media type.
    pub content_type: &'static str,
    pub text: String,
}

impl Page {
    /// A page with one line.
    #[must_use]
    pub fn line(status: u16, text: impl std::fmt::Display) -> Self {
        Self { status, content_type: PLAIN_TEXT, text: format!("{text}\n") }
    }
}

/// Whoever has pages.
pub trait Pages: Send + Sync + 'static {
    /// The page at `path`, which has no query; `None` where there is none.
    fn page(&self, path: &str) -> impl Future<Output = Option<Page>> + Send;
}

/// Serves `pages` for as long as it is polled; its connections end with it.
pub async fn serve(listener: TcpListener, pages: Arc<impl Pages>, clock: Arc<dyn Clock>) {
    let mut connections = JoinSet::new();
    loop {
        while connections.try_join_next().is_some() {}
        if connections.len() >= CONNECTIONS_MAX {
            connections.join_next().await;
            continue;
        }
        match listener.accept().await {
            Ok((stream, _)) => {
                let (pages, clock) = (Arc::clone(&pages), Arc::clone(&clock));
                connections.spawn(async move {
                    if let Err(error) = converse(stream, &*pages, &*clock).await {
                        tracing::debug!("a request for a page has failed: {error}");
                    }
                });
            }
            Err(error) => {
                tracing::warn!("cannot accept a connection for metrics: {error}");
                clock.wait(NO_DESCRIPTORS_WAIT).await;
            }
        }
    }
}

/// What a client wants.
#[derive(Debug, PartialEq, Eq)]
pub enum Asked {
    Page {
        path: String,
        /// Without HEAD.
        wants_text: bool,
    },
    /// Something that is not to be had, with this status.
    Refused(u16),
}

async fn converse(mut stream: TcpStream, pages: &impl Pages, clock: &dyn Clock) -> io::Result<()> {
    let asked = in_time(clock, read(&mut stream)).await?;
    let (page, wants_text) = match asked {
        Asked::Page { path, wants_text } => {
            let found = tokio::select! {
                found = pages.page(&path) => found,
                () = clock.wait(PATIENCE) => Some(Page::line(503, "the page takes too long")),
            };
            (found.unwrap_or_else(|| Page::line(404, format_args!("there is no page {path}"))), wants_text)
        }
        Asked::Refused(status) => (Page::line(status, reason(status)), true),
    };
    in_time(clock, async {
        stream.write_all(head(&page).as_bytes()).await?;
        if wants_text {
            stream.write_all(page.text.as_bytes()).await?;
        }
        stream.shutdown().await?;
        // A connection that is closed with bytes unread is reset, and the answer may be lost with it.
        let mut rest = Vec::new();
        (&mut stream).take(BODY_BYTES_MAX as u64).read_to_end(&mut rest).await.map(drop)
    })
    .await
}

async fn in_time<T>(clock: &dyn Clock, work: impl Future<Output = io::Result<T>>) -> io::Result<T> {
    tokio::select! {
        done = work => done,
        () = clock.wait(PATIENCE) => Err(io::ErrorKind::TimedOut.into()),
    }
}

async fn read(stream: &mut TcpStream) -> io::Result<Asked> {
    let mut request = Vec::new();
    loop {
        if stream.read_buf(&mut request).await? == 0 {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        if let Some(asked) = parse(&request) {
            return Ok(asked);
        }
        if request.len() > HEAD_BYTES_MAX {
            return Ok(Asked::Refused(431));
        }
    }
}

/// What a request asks for; `None` while the head is not complete.
#[must_use]
pub fn parse(request: &[u8]) -> Option<Asked> {
    let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
    let mut head = httparse::Request::new(&mut fields);
    match head.parse(request) {
        Ok(httparse::Status::Partial) => return None,
        Ok(httparse::Status::Complete(length)) if length <= HEAD_BYTES_MAX => {}
        Ok(httparse::Status::Complete(_)) | Err(httparse::Error::TooManyHeaders) => {
            return Some(Asked::Refused(431));
        }
        Err(_) => return Some(Asked::Refused(400)),
    }
    let target = head.path.unwrap_or_default();
    let path = target.split(['?', '#']).next().unwrap_or_default().to_owned();
    Some(match head.method {
        Some("GET") => Asked::Page { path, wants_text: true },
        Some("HEAD") => Asked::Page { path, wants_text: false },
        _ => Asked::Refused(405),
    })
}

fn head(page: &Page) -> String {
    let Page { status, content_type, text } = page;
    let allow = if *status == 405 { "Allow: GET, HEAD\r\n" } else { "" };
    format!(
        "HTTP/1.1 {status} {}\r\nContent-Type: {content_type}\r\nContent-Length: {}\r\n{allow}Connection: close\r\n\r\n",
        reason(*status),
        text.len()
    )
}

fn reason(status: u16) -> &'static str {
    match status {
        200 => "OK",
        400 => "Bad Request",
        404 => "Not Found",
        405 => "Method Not Allowed",
        431 => "Request Header Fields Too Large",
        _ => "Service Unavailable",
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::SystemClock;

    use super::*;

    struct Book;

    impl Pages for Book {
        async fn page(&self, path: &str) -> Option<Page> {
            (path == "/a").then(|| Page::line(200, "all is well"))
        }
    }

    /// What comes back for a request that arrives in pieces of so many bytes.
    async fn answer(request: &[u8], piece: usize) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = tokio::spawn(serve(listener, Arc::new(Book), SystemClock::new()));
        let mut client = TcpStream::connect(address).await.unwrap();
        client.set_nodelay(true).unwrap();
        for piece in request.chunks(piece) {
            // The server may have heard enough.
            if client.write_all(piece).await.is_err() {
                break;
            }
        }
        let _ = client.shutdown().await;
        let mut answer = Vec::new();
        client.read_to_end(&mut answer).await.unwrap();
        serving.abort();
        String::from_utf8(answer).unwrap()
    }

    #[tokio::test]
    async fn a_page_is_had_by_get_and_its_head_by_head() {
        for piece in [1, 1_000] {
            let got = answer(b"GET /a?x=1 HTTP/1.1\r\nHost: h\r\n\r\n", piece).await;
            assert!(
                got.starts_with("HTTP/1.1 200 OK\r\n") && got.ends_with("\r\n\r\nall is well\n"),
                "{got}"
            );
        }
        let head = answer(b"HEAD /a HTTP/1.1\r\n\r\n", 1_000).await;
        assert!(head.contains("Content-Length: 12\r\n") && head.ends_with("\r\n\r\n"), "{head}");
    }

    #[tokio::test]
    async fn what_is_no_request_for_a_page_is_refused() {
        let long = format!("GET /a HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(HEAD_BYTES_MAX));
        let many = format!("GET /a HTTP/1.1\r\n{}\r\n", "X: y\r\n".repeat(FIELDS_MAX + 1));
        let post = format!("POST /a HTTP/1.1\r\nContent-Length: 9999\r\n\r\n{}", "x".repeat(9999));
        for (request, status) in [
            ("GET /b HTTP/1.1\r\n\r\n", "404"),
            (post.as_str(), "405"),
            (long.as_str(), "431"),
            (many.as_str(), "431"),
            ("\x16\x03\x01\x02\x00\x01", "400"),
            ("\0\0\0\x1a\0\x12\0\x03", "400"),
        ] {
            let got = answer(request.as_bytes(), 100_000).await;
            assert!(got.starts_with(&format!("HTTP/1.1 {status} ")), "{status}: {got}");
        }
        assert_eq!(answer(b"GET /a HTT", 100).await, "", "half a request");
    }
}
