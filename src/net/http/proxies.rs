//! The proxies of `https_proxy`, `http_proxy` and `no_proxy`.

use std::io;

use hyper::Uri;
use hyper_util::client::proxy::matcher::{Intercept, Matcher};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::url::{authority, has_tls, host, port};

const TUNNEL_HEAD_BYTES_MAX: usize = 16 << 10;

pub(super) struct Proxies {
    matcher: Matcher,
    no_proxy: String,
}

impl Proxies {
    pub(super) fn of_process() -> Self {
        let no_proxy = std::env::var("NO_PROXY").or_else(|_| std::env::var("no_proxy")).unwrap_or_default();
        Self { matcher: Matcher::from_env(), no_proxy }
    }

    pub(super) fn for_uri(&self, uri: &Uri) -> Option<Intercept> {
        self.matcher.intercept(uri).filter(|_| !is_excepted(&self.no_proxy, uri))
    }
}

/// The entries that the matcher does not understand: those with a port, and `*` for an address.
fn is_excepted(no_proxy: &str, uri: &Uri) -> bool {
    let target = format!(".{}:{}", uri.host().unwrap_or_default(), port(uri)).to_lowercase();
    no_proxy.split(',').map(str::trim).any(|entry| {
        entry == "*" || target.ends_with(&format!(".{}", entry.trim_start_matches(['*', '.']).to_lowercase()))
    })
}

/// A connection to the proxy. For `https`, it leads on to the host of `uri`.
pub(super) async fn connect(proxy: &Intercept, uri: &Uri) -> io::Result<TcpStream> {
    let name = authority(proxy.uri());
    if proxy.uri().scheme_str() != Some("http") {
        return Err(io::Error::other(format!("the proxy {name} must have an http:// address")));
    }
    let tcp = TcpStream::connect((host(proxy.uri()), port(proxy.uri()))).await;
    let mut tcp = tcp.map_err(|error| io::Error::new(error.kind(), format!("the proxy {name}: {error}")))?;
    if has_tls(uri) {
        tunnel(&mut tcp, uri, proxy).await?;
    }
    Ok(tcp)
}

/// Asks the proxy for a connection to the host of `uri`.
async fn tunnel(tcp: &mut TcpStream, uri: &Uri, proxy: &Intercept) -> io::Result<()> {
    let target = format!("{}:{}", uri.host().unwrap_or_default(), port(uri));
    let login = proxy.basic_auth().and_then(|value| value.to_str().ok());
    let login = login.map(|login| format!("Proxy-Authorization: {login}\r\n")).unwrap_or_default();
    tcp.write_all(format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n{login}\r\n").as_bytes()).await?;
    let mut head = Vec::new();
    while !head.ends_with(b"\r\n\r\n") && head.len() < TUNNEL_HEAD_BYTES_MAX {
        head.push(tcp.read_u8().await?);
    }
    let status = String::from_utf8_lossy(&head).split(' ').nth(1).and_then(|it| it.trim().parse().ok());
    match status.unwrap_or(0u16) {
        200..=299 => Ok(()),
        status => Err(io::Error::other(format!(
            "the proxy {} responded with status {status}",
            authority(proxy.uri())
        ))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_takes_a_port_and_a_star() {
        for (no_proxy, uri, expected) in [
            ("*", "http://127.0.0.1:9000/b", true),
            ("a, 127.0.0.1:9000", "http://127.0.0.1:9000/b", true),
            ("127.0.0.1:9000", "http://127.0.0.1:9001/b", false),
            (".Example.org:443", "https://s3.example.org/b", true),
            ("example.org:443", "https://other-example.org/b", false),
            ("[::1]:9000", "http://[::1]:9000/b", true),
            ("", "http://store/b", false),
        ] {
            assert_eq!(is_excepted(no_proxy, &uri.parse().unwrap()), expected, "{no_proxy} {uri}");
        }
    }
}
