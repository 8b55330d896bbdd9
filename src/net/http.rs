//! One question and its answer over HTTP/1.1, with or without TLS: to identity providers and registries of schemas. Redirects are
//! not followed, so that nobody but who is configured decides whom this machine asks.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;

use klamm_types::{Clock, print_duration};
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::tls::TlsClient;

/// The most header fields that an answer may have.
const FIELDS_MAX: usize = 100;
/// How long everything may take.
const PATIENCE: Duration = Duration::from_secs(10);

/// `http://HOST[:PORT][/PATH]`, or the same with `https`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Url {
    pub has_tls: bool,
    /// An IPv6 address without brackets.
    host: String,
    port: u16,
    /// With the query.
    path: String,
}

/// What is asked at an address.
#[derive(Debug, Clone, Copy)]
pub struct Question<'a> {
    pub method: &'a str,
    /// Behind the path of the address, coded, with the query; it begins with a `/` unless it is empty.
    pub path: &'a str,
    /// Fields of the head besides those that every question has.
    pub fields: &'a [(&'a str, &'a str)],
    pub body: &'a [u8],
}

/// What comes back, whatever its status says.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Answered {
    pub status: u16,
    /// Where a redirect leads.
    pub location: String,
    pub body: Vec<u8>,
}

/// Why there is no document.
#[derive(Debug, Error)]
pub enum HttpError {
    #[error(transparent)]
    Io(#[from] io::Error),
    #[error("the server does not speak HTTP")]
    NoHttp,
    #[error("the server answers {0}")]
    Status(u16),
    #[error("the server answers {status} and sends to {location:?}, which klamm does not follow")]
    Redirect { status: u16, location: String },
    #[error("the answer is longer than {0} bytes")]
    TooLong(usize),
    #[error("the answer ends too early")]
    Short,
    #[error("the server does not answer within {}", print_duration(PATIENCE))]
    Silent,
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let (scheme, rest) = text.split_once("://").ok_or("it does not begin with http:// or https://")?;
        let has_tls = match scheme.to_ascii_lowercase().as_str() {
            "http" => false,
            "https" => true,
            _ => return Err("it does not begin with http:// or https://"),
        };
        if !text.chars().all(|c| c.is_ascii_graphic()) {
            return Err("it has characters that an address cannot have");
        }
        let rest = rest.split('#').next().unwrap_or_default();
        let (place, path) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        if place.contains('@') {
            return Err("a name and password in it would have no effect");
        }
        let is_port = |port: &str| port.is_empty() || port.bytes().all(|byte| byte.is_ascii_digit());
        let (host, port) = match place.rsplit_once(':') {
            Some((host, port)) if is_port(port) && !host.is_empty() => (host, port),
            _ => (place, ""),
        };
        let port = match (port, has_tls) {
            ("", false) => 80,
            ("", true) => 443,
            (port, _) => port.parse().map_err(|_| "its port is not a number up to 65535")?,
        };
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        if host.is_empty() || host.contains(['[', ']']) {
            return Err("it names no host");
        }
        let path = if path.starts_with('/') { path.to_owned() } else { format!("/{path}") };
        Ok(Self { has_tls, host: host.to_owned(), port, path })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.has_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.place(), self.path)
    }
}

impl Url {
    /// Whether nobody on the way can put another document in its place.
    #[must_use]
    pub fn is_safe(&self) -> bool {
        let is_local = |address: IpAddr| address.is_loopback();
        self.has_tls || self.host.eq_ignore_ascii_case("localhost") || self.host.parse().is_ok_and(is_local)
    }

    /// Host and port, as the request names them.
    fn place(&self) -> String {
        let host = if self.host.contains(':') { format!("[{}]", self.host) } else { self.host.clone() };
        match (self.port, self.has_tls) {
            (80, false) | (443, true) => host,
            (port, _) => format!("{host}:{port}"),
        }
    }

    /// Fetches the document, of at most `bytes_max`; `tls` is for `https`.
    ///
    /// # Errors
    /// [`HttpError`]: nobody answers in time, or with something else than the document.
    pub async fn get(
        &self,
        tls: Option<&Arc<TlsClient>>,
        bytes_max: usize,
        clock: &dyn Clock,
    ) -> Result<Vec<u8>, HttpError> {
        let fields = [("Accept", "application/json")];
        let question = Question { method: "GET", path: "", fields: &fields, body: b"" };
        match self.ask(&question, tls, bytes_max, clock).await? {
            Answered { status: 200, body, .. } => Ok(body),
            Answered { status: status @ 300..=399, location, .. } => {
                Err(HttpError::Redirect { status, location })
            }
            Answered { status, .. } => Err(HttpError::Status(status)),
        }
    }

    /// Asks something, and takes any answer of at most `bytes_max`; `tls` is for `https`.
    ///
    /// # Errors
    /// [`HttpError`]: nobody answers in time, or not by HTTP.
    pub async fn ask(
        &self,
        question: &Question<'_>,
        tls: Option<&Arc<TlsClient>>,
        bytes_max: usize,
        clock: &dyn Clock,
    ) -> Result<Answered, HttpError> {
        let answered = async {
            let tcp = TcpStream::connect((self.host.as_str(), self.port)).await?;
            match tls {
                Some(tls) => self.converse(question, tls.connect(&self.host, tcp).await?, bytes_max).await,
                None => self.converse(question, tcp, bytes_max).await,
            }
        };
        tokio::select! {
            answered = answered => answered,
            () = clock.wait(PATIENCE) => Err(HttpError::Silent),
        }
    }

    async fn converse(
        &self,
        question: &Question<'_>,
        mut stream: impl AsyncRead + AsyncWrite + Unpin,
        bytes_max: usize,
    ) -> Result<Answered, HttpError> {
        let Question { method, path, fields, body } = question;
        let place = self.place();
        let whole = if path.is_empty() {
            self.path.clone()
        } else {
            self.path.trim_end_matches('/').to_owned() + path
        };
        let mut request = format!(
            "{method} {whole} HTTP/1.1\r\nHost: {place}\r\nUser-Agent: klamm\r\nConnection: close\r\n"
        );
        for (name, value) in *fields {
            request += &format!("{name}: {value}\r\n");
        }
        if !body.is_empty() {
            request += &format!("Content-Length: {}\r\n", body.len());
        }
        request += "\r\n";
        stream.write_all(&[request.as_bytes(), body].concat()).await?;
        stream.flush().await?;
        let mut answer = Vec::new();
        loop {
            if let Some(whole) = answered(&answer, false, bytes_max)? {
                return Ok(whole);
            }
            if answer.len() > bytes_max {
                return Err(HttpError::TooLong(bytes_max));
            }
            let is_over = match stream.read_buf(&mut answer).await {
                Ok(count) => count == 0,
                // Some servers go without a word of TLS.
                Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => true,
                Err(error) => return Err(error.into()),
            };
            if is_over {
                return answered(&answer, true, bytes_max)?.ok_or(HttpError::Short);
            }
        }
    }
}

/// What an answer brings, as soon as all of it is there. Without a length it goes as far as the connection.
///
/// # Errors
/// The bytes are no answer of HTTP, or announce more than `bytes_max`.
pub fn answered(answer: &[u8], is_over: bool, bytes_max: usize) -> Result<Option<Answered>, HttpError> {
    let mut fields = [httparse::EMPTY_HEADER; FIELDS_MAX];
    let mut head = httparse::Response::new(&mut fields);
    let body = match head.parse(answer).map_err(|_| HttpError::NoHttp)? {
        httparse::Status::Complete(length) => &answer[length..],
        httparse::Status::Partial => return Ok(None),
    };
    let field = |name: &str| {
        let found = head.headers.iter().find(|field| field.name.eq_ignore_ascii_case(name))?;
        std::str::from_utf8(found.value).ok().map(str::trim)
    };
    let status = head.code.unwrap_or_default();
    let location = field("location").unwrap_or_default().to_owned();
    let is_chunked =
        field("transfer-encoding").is_some_and(|encoding| encoding.eq_ignore_ascii_case("chunked"));
    let body = match field("content-length") {
        _ if status == 204 || status == 304 => Some(Vec::new()),
        _ if is_chunked => joined(body, bytes_max)?,
        None => (is_over || (300..400).contains(&status)).then(|| body.to_vec()),
        Some(length) => match length.parse::<usize>() {
            Ok(length) if length > bytes_max => return Err(HttpError::TooLong(bytes_max)),
            Ok(length) => body.get(..length).map(<[u8]>::to_vec),
            Err(_) => return Err(HttpError::NoHttp),
        },
    };
    Ok(body.map(|body| Answered { status, location, body }))
}

/// The chunks of a body in one piece; `None` while some are missing. Nothing is copied before that.
fn joined(mut body: &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>, HttpError> {
    let mut chunks = Vec::new();
    loop {
        let (start, size) = match httparse::parse_chunk_size(body).map_err(|_| HttpError::NoHttp)? {
            httparse::Status::Complete((start, size)) => (start, usize::try_from(size).unwrap_or(usize::MAX)),
            httparse::Status::Partial => return Ok(None),
        };
        if size == 0 {
            return Ok(Some(chunks.concat()));
        }
        if size > bytes_max {
            return Err(HttpError::TooLong(bytes_max));
        }
        // Each chunk ends its line.
        let (Some(chunk), Some(rest)) = (body.get(start..start + size), body.get(start + size + 2..)) else {
            return Ok(None);
        };
        chunks.push(chunk);
        body = rest;
    }
}

#[cfg(test)]
mod tests {
    use klamm_types::SystemClock;
    use tokio::net::TcpListener;

    use super::*;

    #[test]
    fn addresses_are_read_and_printed() {
        for (text, place, path) in [
            ("http://id", "id", "/"),
            ("HTTPS://id.example.org:443/keys?x=1#top", "id.example.org", "/keys?x=1"),
            ("https://[::1]:8443/a/b", "[::1]:8443", "/a/b"),
            ("http://[::1]", "[::1]", "/"),
            ("http://id:8080?x", "id:8080", "/?x"),
        ] {
            let url: Url = text.parse().unwrap();
            assert_eq!((url.place().as_str(), url.path.as_str()), (place, path), "{text}");
            assert_eq!(url.to_string().parse(), Ok(url), "{text}");
        }
        for bad in [
            "id:80",
            "ftp://id/",
            "http://",
            "http:///x",
            "http://a:b@id/",
            "http://id:99999/",
            "http://i d/",
            "http://x/\r\n",
        ] {
            assert!(bad.parse::<Url>().is_err(), "{bad:?}");
        }
    }

    /// What comes of an answer that arrives in pieces of so many bytes.
    const BYTES_MAX: usize = 1 << 20;

    async fn answered(answer: &str, piece: usize) -> Result<String, String> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url: Url = format!("http://{}/keys", listener.local_addr().unwrap()).parse().unwrap();
        let answer = answer.replace('\n', "\r\n").into_bytes();
        let server = tokio::spawn(async move {
            let (mut stream, _) = listener.accept().await.unwrap();
            let mut asked = Vec::new();
            while !asked.ends_with(b"\r\n\r\n") {
                asked.push(stream.read_u8().await.unwrap());
            }
            assert!(asked.starts_with(b"GET /keys HTTP/1.1\r\nHost: 127.0.0.1:"), "{asked:?}");
            for piece in answer.chunks(piece) {
                // The client may have heard enough.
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
    async fn a_document_is_whole_however_it_is_sent() {
        for answer in [
            "HTTP/1.1 200 OK\ncontent-length: 5\n\nhello and more",
            "HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\n2\nhe\n3;x=y\nllo\n0\n\n",
            "HTTP/1.0 200 OK\n\nhello",
        ] {
            for piece in [1, 7, 1_000] {
                assert_eq!(answered(answer, piece).await.unwrap(), "hello", "{answer}");
            }
        }
    }

    #[tokio::test]
    async fn what_is_no_document_is_said() {
        let long = format!("HTTP/1.1 200 OK\n\n{}", "x".repeat(BYTES_MAX * 2));
        for (answer, word) in [
            ("HTTP/1.1 404 Not Found\n\n", "answers 404"),
            ("HTTP/1.1 302 Found\nLocation: http://elsewhere/\n\n", "http://elsewhere/"),
            ("SSH-2.0-x\n", "does not speak HTTP"),
            ("HTTP/1.1 200 OK\ncontent-length: 50\n\nhello", "too early"),
            ("HTTP/1.1 200 OK\ncontent-length: 5000000000\n\n", "longer"),
            ("HTTP/1.1 200 OK\nTransfer-Encoding: chunked\n\nffffffffffffffff\n", "longer"),
            (long.as_str(), "longer"),
            ("", "too early"),
        ] {
            let said = answered(answer, 100_000).await.unwrap_err();
            assert!(said.contains(word), "{word}: {said}");
        }
    }
}
