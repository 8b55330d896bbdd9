//! The properties that say where OAUTHBEARER gets its tokens: a file, a token endpoint, or a command.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;

use klamm_config::{TlsSettings, TrustStore};
use klamm_net::http::Url;
use klamm_net::outgoing::{Login, TokenEndpoint, TokenOrigin, TokenSource};
use klamm_net::tls::TlsClient;
use klamm_security::Secret;
use klamm_security::jaas::Entry;
use klamm_types::Collect as _;

use super::properties::Property::{self, Sets};
use super::properties::boolean;

const URL: &str = "sasl.oauthbearer.token.endpoint.url";
const COMMAND: &str = "sasl.oauthbearer.token.command";
const CLIENT_ID: &str = "sasl.oauthbearer.client.credentials.client.id";
const CLIENT_SECRET: &str = "sasl.oauthbearer.client.credentials.client.secret";
const SCOPE: &str = "sasl.oauthbearer.scope";
const CA_FILE: &str = "https.ca.location";
const CA_TEXT: &str = "https.ca.pem";

#[derive(Debug, Clone, Default)]
pub(super) struct BearerOptions {
    /// By the names of the constants above.
    texts: BTreeMap<&'static str, Secret>,
    encodes_credentials: bool,
}

macro_rules! text {
    ($name:expr) => {
        Sets(|config, value| {
            config.login.bearer.set($name, value);
            Ok(())
        })
    };
}

/// See [`super::properties`].
pub(super) const BEARER_PROPERTIES: &[(&[&str], Property)] = &[
    (&[URL], Sets(|c, v| Address::parse(v).map(|_| c.login.bearer.set(URL, v)))),
    (&[COMMAND], text!(COMMAND)),
    (&[CLIENT_ID, "sasl.oauthbearer.client.id"], text!(CLIENT_ID)),
    (&[CLIENT_SECRET, "sasl.oauthbearer.client.secret"], text!(CLIENT_SECRET)),
    (&[SCOPE], text!(SCOPE)),
    (&[CA_FILE], text!(CA_FILE)),
    (&[CA_TEXT], text!(CA_TEXT)),
    (
        &["sasl.oauthbearer.header.urlencode"],
        Sets(|c, v| boolean(v).map(|encodes| c.login.bearer.encodes_credentials = encodes)),
    ),
    // The other properties decide it.
    (&["sasl.oauthbearer.method"], Sets(|_, _| Ok(()))),
    (&["sasl.oauthbearer.grant.type"], Sets(|_, v| grant(v))),
];

fn grant(name: &str) -> Result<(), String> {
    let why =
        || format!("klamm supports only client_credentials; {COMMAND} can get a token in any other way");
    name.eq_ignore_ascii_case("client_credentials").then_some(()).ok_or_else(why)
}

enum Address {
    File(PathBuf),
    Http(Url),
}

impl Address {
    fn parse(url: &str) -> Result<Self, String> {
        match url.strip_prefix("file://").or_else(|| url.strip_prefix("file:")) {
            Some(path) if path.starts_with('/') => Ok(Self::File(path.into())),
            _ => url
                .parse()
                .map(Self::Http)
                .map_err(|why| format!("{why}; expected https://HOST/PATH or file:///PATH")),
        }
    }
}

impl BearerOptions {
    /// An empty value means unset.
    fn set(&mut self, name: &'static str, value: &str) {
        if value.is_empty() {
            self.texts.remove(name);
        } else {
            self.texts.insert(name, Secret::new(value));
        }
    }

    pub(super) fn is_set(&self) -> bool {
        self.texts.contains_key(URL) || self.texts.contains_key(COMMAND)
    }

    /// A property, or else an option of the JAAS line, by Kafka's or Strimzi's name.
    fn text<'a>(&'a self, name: &str, line: Option<&'a Entry>) -> Option<&'a str> {
        let options: &[&str] = match name {
            URL => &["oauth.token.endpoint.uri"],
            CLIENT_ID => &["clientId", "oauth.client.id"],
            CLIENT_SECRET => &["clientSecret", "oauth.client.secret"],
            SCOPE => &["scope", "oauth.scope"],
            _ => &[],
        };
        let of_line = || options.iter().find_map(|option| line?.option(option));
        self.texts.get(name).or_else(of_line).map(|value| value.reveal().trim())
    }

    /// A warning if the client's secret would cross the network in clear text.
    pub(super) fn exposure(&self, line: Option<&Entry>) -> Option<String> {
        let url: Url = self.text(URL, line).filter(|_| !self.texts.contains_key(COMMAND))?.parse().ok()?;
        (!url.is_safe()).then(|| {
            format!("the client secret is sent to {} without encryption; use https", url.without_query())
        })
    }

    /// `None` if nothing says where tokens come from. `of_brokers` is trusted for the endpoint too, besides the system's
    /// authorities, unless the endpoint has a truststore of its own.
    pub(super) fn login(
        &self,
        line: Option<&Entry>,
        extensions: &[(String, String)],
        of_brokers: Option<TrustStore>,
    ) -> Result<Option<Login>, String> {
        let of_line = line.into_iter().flat_map(|line| line.prefixed("extension_"));
        let extensions = of_line.chain(extensions.iter().cloned()).collect_map();
        let extensions = extensions.into_iter().collect();
        let origin = match (self.texts.get(COMMAND), self.text(URL, line).map(Address::parse).transpose()?) {
            (Some(command), _) => TokenOrigin::Command(command.clone()),
            (None, None) => return Ok(None),
            (None, Some(Address::File(path))) => TokenOrigin::File(path),
            (None, Some(Address::Http(url))) => TokenOrigin::Endpoint(self.endpoint(url, line, of_brokers)?),
        };
        Ok(Some(Login::Token(TokenSource::new(origin, extensions))))
    }

    fn endpoint(
        &self,
        url: Url,
        line: Option<&Entry>,
        of_brokers: Option<TrustStore>,
    ) -> Result<TokenEndpoint, String> {
        let required =
            |name: &str| self.text(name, line).ok_or_else(|| format!("{name} is missing: {URL} needs it"));
        Ok(TokenEndpoint {
            client_id: required(CLIENT_ID)?.to_owned(),
            client_secret: Secret::new(required(CLIENT_SECRET)?),
            scope: self.text(SCOPE, line).filter(|scope| !scope.is_empty()).map(str::to_owned),
            audience: line.and_then(|line| line.option("oauth.audience")).map(|it| it.reveal().to_owned()),
            encodes_credentials: self.encodes_credentials,
            tls: if url.has_tls { self.tls(line, of_brokers)? } else { Vec::new() },
            url,
        })
    }

    fn tls(
        &self,
        line: Option<&Entry>,
        of_brokers: Option<TrustStore>,
    ) -> Result<Vec<Arc<TlsClient>>, String> {
        let value = |key: &str| {
            let own = match key {
                "ssl.truststore.location" => self.text(CA_FILE, None).filter(|path| *path != "probe"),
                "ssl.truststore.certificates" => self.text(CA_TEXT, None),
                _ => None,
            };
            let of_line =
                || line?.option(key).or_else(|| line?.option(&format!("oauth.{key}"))).map(Secret::reveal);
            own.or_else(of_line).map(str::to_owned)
        };
        let own = TlsSettings::read(value).map_err(|wrong| format!("{}: {}", wrong.key, wrong.why))?;
        let client = |settings: &TlsSettings| {
            let client = TlsClient::new(settings, &|path| std::fs::read(path));
            client.map(Arc::new).map_err(|error| format!("TLS for the token endpoint: {error}"))
        };
        let Some(store) = of_brokers.filter(|_| own.trust_store.is_none()) else {
            return Ok(vec![client(&own)?]);
        };
        let shared = client(&TlsSettings { trust_store: Some(store), ..own.clone() })?;
        // The system may have no authorities.
        Ok(std::iter::once(shared).chain(client(&own).ok()).collect())
    }
}
