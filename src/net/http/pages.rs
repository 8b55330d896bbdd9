//! Read-only pages for monitoring: metrics, health and readiness. Only GET and HEAD are served, one request per connection.

use std::sync::Arc;
use std::time::Duration;

use hyper::body::Incoming;
use hyper::header::{ALLOW, CONTENT_TYPE, HeaderValue};
use hyper::{Method, Request, Response, StatusCode};
use klamm_types::{Boxed, Clock};
use tokio::net::TcpListener;

use super::server::{Handler, HttpLimits, HttpPeer, HttpServer, ResponseBody};

const LIMITS: HttpLimits = HttpLimits {
    connections_max: 64,
    head_bytes_max: 16 << 10,
    head_timeout: Duration::from_secs(10),
    // Ten seconds each to read the request, render the page and send it.
    single_request_timeout: Some(Duration::from_secs(30)),
};
const RENDER_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page<Text = String> {
    pub status: u16,
    pub content_type: &'static str,
    pub text: Text,
}

impl Page {
    /// A page with one line of plain text.
    pub fn line(status: u16, text: impl std::fmt::Display) -> Self {
        Self { status, content_type: "text/plain; charset=utf-8", text: format!("{text}\n") }
    }
}

impl From<Page> for Page<ResponseBody> {
    fn from(Page { status, content_type, text }: Page) -> Self {
        Self { status, content_type, text: ResponseBody::whole(text) }
    }
}

pub trait Pages: Send + Sync + 'static {
    /// A [`Page`], unless some are written in pieces.
    type Page: Into<Page<ResponseBody>>;

    /// The page at `path`, which has no query; `None` becomes a 404.
    fn page(&self, path: &str) -> impl Future<Output = Option<Self::Page>> + Send;
}

/// Never resolves. Dropping the future closes all connections.
pub async fn serve(listener: TcpListener, pages: Arc<impl Pages>, clock: Arc<dyn Clock>) {
    let handler = Arc::new(PageHandler { pages, clock: Arc::clone(&clock) });
    HttpServer { name: "metrics", handler, tls: None, limits: LIMITS, clock }.serve(listener).await;
}

struct PageHandler<P> {
    pages: Arc<P>,
    clock: Arc<dyn Clock>,
}

impl<P: Pages> Handler for PageHandler<P> {
    fn handle(
        self: Arc<Self>,
        request: Request<Incoming>,
        _: HttpPeer,
    ) -> Boxed<'static, Response<ResponseBody>> {
        Box::pin(async move {
            if ![Method::GET, Method::HEAD].contains(request.method()) {
                let mut response = response_with(Page::line(405, "Method Not Allowed"));
                response.headers_mut().insert(ALLOW, HeaderValue::from_static("GET, HEAD"));
                return response;
            }
            let path = request.uri().path();
            tokio::select! {
                page = self.pages.page(path) => match page {
                    Some(page) => response_with(page),
                    None => response_with(Page::line(404, format!("there is no page {path}"))),
                },
                () = self.clock.wait(RENDER_TIMEOUT) => response_with(Page::line(503, "the page takes too long")),
            }
        })
    }
}

fn response_with(page: impl Into<Page<ResponseBody>>) -> Response<ResponseBody> {
    let page = page.into();
    let mut response = Response::new(page.text);
    *response.status_mut() = StatusCode::from_u16(page.status).unwrap_or(StatusCode::SERVICE_UNAVAILABLE);
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(page.content_type));
    response
}

#[cfg(test)]
mod tests {
    use klamm_types::SystemClock;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpStream;

    use super::*;

    struct OnePage;

    impl Pages for OnePage {
        type Page = Page;

        async fn page(&self, path: &str) -> Option<Page> {
            (path == "/a").then(|| Page::line(200, "all is well"))
        }
    }

    /// Sends `request` in pieces of `piece` bytes and returns the response.
    async fn send(request: &[u8], piece: usize) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let serving = tokio::spawn(serve(listener, Arc::new(OnePage), SystemClock::new()));
        let mut client = TcpStream::connect(address).await.unwrap();
        client.set_nodelay(true).unwrap();
        for piece in request.chunks(piece) {
            // The server may close early.
            if client.write_all(piece).await.is_err() {
                break;
            }
        }
        let _ = client.shutdown().await;
        let mut response = Vec::new();
        client.read_to_end(&mut response).await.unwrap();
        serving.abort();
        String::from_utf8(response).unwrap()
    }

    #[tokio::test]
    async fn get_returns_a_page_and_head_its_headers() {
        for piece in [1, 1_000] {
            let got = send(b"GET /a?x=1 HTTP/1.1\r\nHost: h\r\n\r\n", piece).await;
            assert!(
                got.starts_with("HTTP/1.1 200 OK\r\n") && got.ends_with("\r\n\r\nall is well\n"),
                "{got}"
            );
        }
        let head = send(b"HEAD /a HTTP/1.1\r\n\r\n", 1_000).await;
        assert!(head.contains("Content-Length: 12\r\n") && head.ends_with("\r\n\r\n"), "{head}");
    }

    #[tokio::test]
    async fn other_requests_are_rejected() {
        let long = format!("GET /a HTTP/1.1\r\nX: {}\r\n\r\n", "x".repeat(LIMITS.head_bytes_max * 2));
        let many = format!("GET /a HTTP/1.1\r\n{}\r\n", "X: y\r\n".repeat(101));
        let post = format!("POST /a HTTP/1.1\r\nContent-Length: 9999\r\n\r\n{}", "x".repeat(9999));
        for (request, status) in [
            ("GET /b HTTP/1.1\r\n\r\n", "404"),
            (post.as_str(), "405"),
            (long.as_str(), "431"),
            (many.as_str(), "431"),
            ("\x16\x03\x01\x02\x00\x01", "400"),
            ("\0\0\0\x1a\0\x12\0\x03", "400"),
        ] {
            let got = send(request.as_bytes(), 100_000).await;
            assert!(got.starts_with(&format!("HTTP/1.1 {status} ")), "{status}: {got}");
        }
        assert_eq!(send(b"GET /a HTT", 100).await, "", "half a request");
    }
}
