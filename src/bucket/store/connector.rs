//! Carries the requests of `object_store`, counts them, and keeps them from instance metadata addresses.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use http_body_util::{BodyExt as _, Full};
use hyper::Request;
use klamm_config::TlsSettings;
use klamm_net::http::{self, HttpPool};
use klamm_net::tls::{ConnectError, TlsClient};
use klamm_types::Clock;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use serde::Serialize;

use super::status;
use crate::address::Address;
use crate::error::BucketError;

/// A request fails if no byte moves for this long.
const STALL: Duration = Duration::from_secs(15);

static REQUESTS: AtomicU64 = AtomicU64::new(0);
static BYTES_RECEIVED: AtomicU64 = AtomicU64::new(0);
static BYTES_SENT: AtomicU64 = AtomicU64::new(0);

/// The requests of this process, with those that were repeated, and the sizes of their bodies.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
pub struct Traffic {
    pub requests: u64,
    pub bytes_received: u64,
    pub bytes_sent: u64,
}

/// `None` if no bucket has been used.
pub fn traffic() -> Option<Traffic> {
    let [requests, bytes_received, bytes_sent] =
        [&REQUESTS, &BYTES_RECEIVED, &BYTES_SENT].map(|count| count.load(Ordering::Relaxed));
    (requests > 0).then_some(Traffic { requests, bytes_received, bytes_sent })
}

#[derive(Clone)]
pub(super) struct Connector(Arc<Shared>);

struct Shared {
    pool: HttpPool,
    address: Address,
    may_ask_instance: bool,
    has_responded: AtomicBool,
    is_in_outage: AtomicBool,
    clock: Arc<dyn Clock>,
}

impl fmt::Debug for Connector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Connector({})", self.0.address)
    }
}

impl Connector {
    /// Without a file of `authorities`, it trusts those of the system.
    pub(super) fn new(
        address: &Address,
        authorities: Option<String>,
        may_ask_instance: bool,
        clock: &Arc<dyn Clock>,
    ) -> Self {
        let client = OnceLock::new();
        let tls = move || {
            let client = client.get_or_init(|| tls_client(authorities.as_deref())).clone();
            client.map_err(|why| io::Error::new(io::ErrorKind::InvalidData, why))
        };
        Self(Arc::new(Shared {
            pool: HttpPool::new(Box::new(tls), Arc::clone(clock)),
            address: address.clone(),
            may_ask_instance,
            has_responded: AtomicBool::new(false),
            is_in_outage: AtomicBool::new(false),
            clock: Arc::clone(clock),
        }))
    }

    pub(super) fn has_responded(&self) -> bool {
        self.0.has_responded.load(Ordering::Relaxed)
    }

    /// True once, until a request succeeds.
    pub(super) fn begins_outage(&self) -> bool {
        !self.0.is_in_outage.swap(true, Ordering::Relaxed)
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, BucketError> {
        let Shared { pool, address, clock, .. } = &*self.0;
        let (head, body) = request.into_parts();
        let host = head.uri.host().unwrap_or_default();
        let is_instance = is_instance_metadata(host);
        if is_instance && !self.0.may_ask_instance {
            return Err(BucketError::Invalid(format!(
                "{host} is an instance metadata address; KLAMM_INSTANCE_ROLE=true allows asking it"
            )));
        }
        let server = head.uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        let body = body.collect().await.map_err(|error| BucketError::Invalid(error.to_string()))?.to_bytes();
        REQUESTS.fetch_add(1, Ordering::Relaxed);
        BYTES_SENT.fetch_add(body.len() as u64, Ordering::Relaxed);
        let method = head.method.clone();
        let stall = STALL.min(super::patience().limit).max(Duration::from_secs(1));
        let response = pool.send(Request::from_parts(head, Full::new(body)), is_instance, stall).await;
        let response = response.map_err(|error| failure(&server, &error))?;
        self.0.has_responded.store(true, Ordering::Relaxed);
        BYTES_RECEIVED.fetch_add(response.body().len() as u64, Ordering::Relaxed);
        status::check(address, &server, &method, &response, clock.now_ms())?;
        self.0.is_in_outage.store(false, Ordering::Relaxed);
        Ok(response.map(Into::into))
    }
}

fn tls_client(authorities: Option<&str>) -> Result<Arc<TlsClient>, String> {
    let setting = |name: &str| authorities.filter(|_| name == "ssl.truststore.location").map(str::to_owned);
    let settings = TlsSettings::read(setting).map_err(|wrong| wrong.why)?;
    TlsClient::new(&settings, &|path| std::fs::read(path)).map(Arc::new).map_err(|error| error.to_string())
}

fn failure(server: &str, error: &http::HttpError) -> BucketError {
    match error {
        http::HttpError::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
            let handshake = error.get_ref().and_then(|inner| inner.downcast_ref());
            let why = handshake.map_or_else(|| error.to_string(), ConnectError::cause);
            BucketError::Rejected(format!(
                "{server}: {why}; check the endpoint, and the authorities in AWS_CA_BUNDLE or SSL_CERT_FILE"
            ))
        }
        error => BucketError::Unavailable(format!("cannot reach {server}: {error}")),
    }
}

/// Where the clouds give a machine the credentials of its role.
fn is_instance_metadata(host: &str) -> bool {
    match host.trim_matches(['[', ']']).parse().map(|address: IpAddr| address.to_canonical()) {
        Ok(IpAddr::V4(address)) => address.is_link_local(),
        Ok(IpAddr::V6(address)) => matches!(address.segments(), [0xfd00, 0xec2, ..] | [0xfd20, 0xce, ..]),
        Err(_) => ["metadata", "metadata.google.internal"].contains(&host.trim_end_matches('.')),
    }
}

#[async_trait]
impl HttpService for Connector {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        // `object_store` repeats no request after this kind of error.
        self.send(request).await.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))
    }
}

impl HttpConnector for Connector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(self.clone()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_metadata_addresses_of_all_clouds_are_recognized() {
        for host in ["169.254.169.254", "169.254.170.2", "[fd00:ec2::254]", "metadata.google.internal"] {
            assert!(is_instance_metadata(host), "{host}");
        }
        for host in ["127.0.0.1", "[::1]", "metadata.example.com"] {
            assert!(!is_instance_metadata(host), "{host}");
        }
    }
}
