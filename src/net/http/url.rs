//! The URLs that the HTTP client accepts.

use std::fmt;
use std::net::IpAddr;
use std::str::FromStr;

use hyper::Uri;

/// `http://HOST[:PORT][/PATH]`, or the same with `https`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Url {
    pub has_tls: bool,
    /// An IPv6 address has no brackets here.
    pub(crate) host: String,
    pub(crate) port: u16,
    /// Includes the query.
    pub(super) path: String,
    /// The host and port to which [`Self::send`] connects in place of its own. TLS and `Host` keep the URL's name.
    pub(crate) reachable: Option<(String, u16)>,
    /// Whether `https` goes through `https_proxy`, if that reaches the host. A proxy never sees the request.
    pub(crate) uses_proxy: bool,
}

impl FromStr for Url {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let has_tls = match text.split_once("://").map(|(scheme, _)| scheme.to_ascii_lowercase()).as_deref() {
            Some("http") => false,
            Some("https") => true,
            _ => return Err("it does not begin with http:// or https://"),
        };
        if !text.chars().all(|c| c.is_ascii_graphic()) {
            return Err("it contains characters that are not allowed in a URL");
        }
        let uri: Uri = text.parse().map_err(|_| "its host or path is malformed")?;
        let authority = uri.authority().ok_or("it names no host")?;
        if authority.as_str().contains('@') {
            return Err("a user name and password in the URL are not supported");
        }
        let port = match (authority.as_str().strip_prefix(authority.host()), has_tls) {
            (Some("" | ":"), false) => 80,
            (Some("" | ":"), true) => 443,
            _ => authority.port_u16().ok_or("its port is not a number up to 65535")?,
        };
        let host = authority.host();
        let ipv6 = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
        let host = ipv6.filter(|host| host.contains(':')).unwrap_or(host);
        if host.is_empty() || host.contains(['[', ']']) {
            return Err("it names no host");
        }
        let path =
            uri.query().map_or_else(|| uri.path().to_owned(), |query| format!("{}?{query}", uri.path()));
        Ok(Self { has_tls, host: host.to_owned(), port, path, reachable: None, uses_proxy: false })
    }
}

impl fmt::Display for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.has_tls { "https" } else { "http" };
        write!(f, "{scheme}://{}{}", self.authority(), self.path)
    }
}

impl Url {
    /// The URL for messages, with the address that stands for its host.
    pub fn describe(&self) -> String {
        match &self.reachable {
            Some((host, port)) => format!("{self} (through {}:{port})", bracketed(host)),
            None => self.to_string(),
        }
    }

    /// Whether the response is safe from tampering on the network: the URL uses TLS or loopback.
    pub fn is_safe(&self) -> bool {
        let is_local = |address: IpAddr| address.is_loopback();
        self.has_tls || self.host.eq_ignore_ascii_case("localhost") || self.host.parse().is_ok_and(is_local)
    }

    /// For messages, because a query may hold a secret.
    pub fn without_query(&self) -> Self {
        Self { path: self.path.split('?').next().unwrap_or_default().to_owned(), ..self.clone() }
    }

    /// The value of the `Host` header.
    pub(super) fn authority(&self) -> String {
        let host = bracketed(&self.host);
        match (self.port, self.has_tls) {
            (80, false) | (443, true) => host,
            (port, _) => format!("{host}:{port}"),
        }
    }
}

fn bracketed(host: &str) -> String {
    if host.contains(':') { format!("[{host}]") } else { host.to_owned() }
}

pub(super) fn has_tls(uri: &Uri) -> bool {
    uri.scheme_str() == Some("https")
}

pub(super) fn authority(uri: &Uri) -> &str {
    let authority = uri.authority().map_or("", |authority| authority.as_str());
    authority.rsplit('@').next().unwrap_or_default()
}

pub(super) fn host(uri: &Uri) -> &str {
    uri.host().unwrap_or_default().trim_matches(['[', ']'])
}

pub(super) fn port(uri: &Uri) -> u16 {
    uri.port_u16().unwrap_or(if has_tls(uri) { 443 } else { 80 })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn urls_are_parsed_and_printed() {
        for (text, authority, path) in [
            ("http://id", "id", "/"),
            ("HTTPS://id.example.org:443/keys?x=1#top", "id.example.org", "/keys?x=1"),
            ("https://[::1]:8443/a/b", "[::1]:8443", "/a/b"),
            ("http://[::1]", "[::1]", "/"),
            ("http://id:8080?x", "id:8080", "/?x"),
        ] {
            let url: Url = text.parse().unwrap();
            assert_eq!((url.authority().as_str(), url.path.as_str()), (authority, path), "{text}");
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
}
