//! Single requests to a [`Url`], each on a connection of its own.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::Full;
use hyper::Request;
use hyper::header::{CONNECTION, HOST, LOCATION};
use klamm_types::Clock;
use tokio::net::TcpStream;

use super::Url;
use super::connection::{Connection, HttpError, prepare};
use super::proxies::{self, Proxies};
use crate::tls::TlsClient;

/// Covers everything from connecting to the end of the response.
const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, Clone, Copy)]
pub struct HttpRequest<'a> {
    pub method: &'a str,
    /// Appended to the URL's path. Percent-encoded, with the query; empty or beginning with `/`.
    pub path: &'a str,
    /// Headers besides `Host`, `User-Agent`, `Connection` and `Content-Length`.
    pub fields: &'a [(&'a str, &'a str)],
    pub body: &'a [u8],
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HttpResponse {
    pub status: u16,
    /// The target of a redirect.
    pub location: String,
    pub body: Vec<u8>,
}

impl Url {
    /// Fetches a JSON document of at most `bytes_max`. Any status but 200 is an error.
    pub async fn get(
        &self,
        tls: Option<&Arc<TlsClient>>,
        bytes_max: usize,
        clock: &dyn Clock,
    ) -> Result<Vec<u8>, HttpError> {
        let request =
            HttpRequest { method: "GET", path: "", fields: &[("Accept", "application/json")], body: b"" };
        match self.send(&request, tls, bytes_max, clock).await? {
            HttpResponse { status: 200, body, .. } => Ok(body),
            HttpResponse { status: status @ 300..=399, location, .. } => {
                Err(HttpError::Redirect { status, location })
            }
            HttpResponse { status, .. } => Err(HttpError::Status(status)),
        }
    }

    /// Sends a request and returns the response, whatever its status. `tls` is used for `https` only.
    pub async fn send(
        &self,
        request: &HttpRequest<'_>,
        tls: Option<&Arc<TlsClient>>,
        bytes_max: usize,
        clock: &dyn Clock,
    ) -> Result<HttpResponse, HttpError> {
        let request = self.build(request)?;
        let tls = self.has_tls.then(|| tls.ok_or(HttpError::TlsNotConfigured)).transpose()?;
        let exchange = async {
            let mut connection = Connection::over(self.connect().await?, &self.host, tls).await?;
            connection.exchange(request, bytes_max).await
        };
        let (head, body) = tokio::select! {
            response = exchange => response?.into_parts(),
            () = clock.wait(TIMEOUT) => return Err(HttpError::TimedOut(TIMEOUT)),
        };
        let location = head.headers.get(LOCATION).and_then(|value| value.to_str().ok()).unwrap_or_default();
        Ok(HttpResponse { status: head.status.as_u16(), location: location.to_owned(), body })
    }

    async fn connect(&self) -> io::Result<TcpStream> {
        let direct = TcpStream::connect(match &self.reachable {
            Some((host, port)) => (host.as_str(), *port),
            None => (self.host.as_str(), self.port),
        });
        if self.uses_proxy
            && self.has_tls
            && let Ok(uri) = self.to_string().parse()
            && let Some(proxy) = Proxies::of_process().for_uri(&uri)
        {
            return match proxies::connect(&proxy, &uri).await {
                Ok(tunnel) => Ok(tunnel),
                Err(error) => direct.await.or(Err(error)),
            };
        }
        direct.await
    }

    fn build(&self, request: &HttpRequest<'_>) -> Result<Request<Full<Bytes>>, HttpError> {
        let uri = match request.path {
            "" => self.to_string(),
            path => self.to_string().trim_end_matches('/').to_owned() + path,
        };
        let mut builder = Request::builder().method(request.method).uri(uri);
        builder = builder.header(HOST, self.authority()).header(CONNECTION, "close");
        for (name, value) in request.fields {
            builder = builder.header(*name, *value);
        }
        let mut request = builder.body(Full::new(Bytes::copy_from_slice(request.body)))?;
        prepare(&mut request, None)?;
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::SystemClock;
    use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
    use tokio::net::TcpListener;

    use super::*;

    const BYTES_MAX: usize = 1 << 20;

    /// Fetches from a server that writes `response` in pieces of `piece` bytes.
    async fn fetch(response: &str, piece: usize) -> Result<String, String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url: Url = format!("http://{}/keys", listener.local_addr().unwrap()).parse().unwrap();
        let response = response.replace('\n', "\r\n").into_bytes();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut request = Vec::new();
            while !request.ends_with(b"\r\n\r\n") {
                request.push(stream.read_u8().await.unwrap());
            }
            assert!(request.starts_with(b"GET /keys HTTP/1.1\r\nHost: 127.0.0.1:"), "{request:?}");
            for piece in response.chunks(piece) {
                // The client may close early.
                if stream.write_all(piece).await.is_err() {
                    break;
                }
            }
        });
        let got = url.get(None, BYTES_MAX, &*SystemClock::new()).await;
        server.await.unwrap();
        got.map(|document| String::from_utf8(document).unwrap()).map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn a_body_is_read_in_every_framing() {
        for response in [
            "HTTP/1.1 200 OK\ncontent-length: 5\n\nhello and more",
            "HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n2\nhe\n3;x=y\nllo\n0\n\n",
            "HTTP/1.0 200 OK\n\nhello",
        ] {
            for piece in [1, 7, 1_000] {
                assert_eq!(fetch(response, piece).await.unwrap(), "hello", "{response}");
            }
        }
    }

    #[tokio::test]
    async fn bad_responses_are_reported() {
        let filler = "x".repeat(BYTES_MAX * 2);
        let long = format!("HTTP/1.1 200 OK\n\n{filler}");
        let long_chunk = format!("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\nffffffff\n{filler}");
        for (response, word) in [
            ("HTTP/1.1 404 Not Found\n\n", "status 404"),
            ("HTTP/1.1 302 Found\nLocation: http://elsewhere/\n\n", "http://elsewhere/"),
            ("SSH-2.0-x\n", "does not speak HTTP"),
            ("HTTP/1.1 200 OK\ncontent-length: 50\n\nhello", "too early"),
            ("HTTP/1.1 200 OK\ncontent-length: 5000000000\n\n", "longer"),
            (long_chunk.as_str(), "longer"),
            (long.as_str(), "longer"),
            ("", "too early"),
        ] {
            let error = fetch(response, 100_000).await.unwrap_err();
            assert!(error.contains(word), "{word}: {error}");
        }
    }
}
