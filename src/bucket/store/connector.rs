//! Carries the requests of `object_store`, counts them, and keeps them from instance metadata addresses.

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{Request, Response};
use klamm_config::TlsSettings;
use klamm_net::http::{self, Class, HttpPool, Responder};
use klamm_net::tls::{ConnectError, TlsClient};
use klamm_types::Clock;
use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
};
use parking_lot::Mutex;
use serde::Serialize;

use super::failure::{Exchange, Failure};
use crate::address::Address;

/// A request fails if no byte moves for this long.
const STALL: Duration = Duration::from_secs(15);
pub(super) const RETRY_AFTER_MAX: Duration = Duration::from_secs(300);

/// Whether a store has accepted a request of this process.
static HAS_SUCCEEDED: AtomicBool = AtomicBool::new(false);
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

pub(super) fn has_succeeded() -> bool {
    HAS_SUCCEEDED.load(Ordering::Relaxed)
}

#[derive(Clone)]
pub(super) struct Connector(Arc<Shared>, Responder);

struct Shared {
    pool: HttpPool,
    address: Address,
    may_ask_instance: bool,
    has_responded: AtomicBool,
    is_in_outage: AtomicBool,
    /// Until when the store has asked for no more requests, and with which failure.
    pause: Mutex<Option<(Duration, Failure)>>,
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
        let shared = Shared {
            pool: HttpPool::new(Box::new(tls), Arc::clone(clock)),
            address: address.clone(),
            may_ask_instance,
            has_responded: AtomicBool::new(false),
            is_in_outage: AtomicBool::new(false),
            pause: Mutex::default(),
            clock: Arc::clone(clock),
        };
        Self(Arc::new(shared), Responder::Store)
    }

    /// The same, for the requests to a credential service.
    pub(super) fn for_credentials(&self) -> Self {
        Self(Arc::clone(&self.0), Responder::CredentialService)
    }

    pub(super) fn has_responded(&self) -> bool {
        self.0.has_responded.load(Ordering::Relaxed)
    }

    /// A store's response has been understood.
    pub(super) fn note_success(&self) {
        HAS_SUCCEEDED.store(true, Ordering::Relaxed);
        self.0.is_in_outage.store(false, Ordering::Relaxed);
    }

    /// What is left of a `Retry-After`. It holds for all requests to the store, also those of a later round.
    pub(super) fn pause(&self) -> Option<(Duration, Failure)> {
        let (until, failure) = self.0.pause.lock().clone()?;
        Some((until.checked_sub(self.0.clock.elapsed()).filter(|left| !left.is_zero())?, failure))
    }

    /// True once, until a request succeeds.
    pub(super) fn begins_outage(&self) -> bool {
        !self.0.is_in_outage.swap(true, Ordering::Relaxed)
    }

    /// The body of a successful response.
    pub(super) async fn fetch(
        &self,
        request: hyper::http::request::Builder,
        body: String,
    ) -> Result<Bytes, Failure> {
        let invalid = |error| Failure::new(Class::Permanent, format!("cannot ask for credentials: {error}"));
        Ok(self.send(request.body(body.into()).map_err(invalid)?).await?.into_body())
    }

    /// Null if the response is no JSON.
    pub(super) async fn fetch_json(
        &self,
        request: hyper::http::request::Builder,
        body: String,
    ) -> Result<serde_json::Value, Failure> {
        Ok(serde_json::from_slice(&self.fetch(request, body).await?).unwrap_or_default())
    }

    /// Passes the responses that mean something to `object_store`: success, no such object, and a condition that does not hold.
    async fn send(&self, request: Request<Bytes>) -> Result<Response<Bytes>, Failure> {
        let Shared { pool, address, clock, .. } = &*self.0;
        let (method, uri) = (request.method().clone(), request.uri());
        let host = uri.host().unwrap_or_default();
        let is_instance = is_instance_metadata(host);
        if is_instance && !self.0.may_ask_instance {
            let why =
                format!("{host} is an instance metadata address; KLAMM_INSTANCE_ROLE=true allows asking it");
            return Err(Failure::new(Class::Permanent, why));
        }
        let server = uri.port().map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        REQUESTS.fetch_add(1, Ordering::Relaxed);
        BYTES_SENT.fetch_add(request.body().len() as u64, Ordering::Relaxed);
        let stall = STALL.min(super::patience().limit.unwrap_or(STALL)).max(Duration::from_secs(1));
        let response = pool.send(request.map(Full::new), is_instance, stall).await;
        let response = response.map_err(|error| failure(&server, &error))?;
        BYTES_RECEIVED.fetch_add(response.body().len() as u64, Ordering::Relaxed);
        let exchange = Exchange { responder: self.1, server: &server, method: &method, response: &response };
        self.0.has_responded.fetch_or(exchange.is_from_service(), Ordering::Relaxed);
        match exchange.check(address, clock.now_ms()) {
            Err(failure) if matches!(failure.class, Class::Passing) => {
                let asked = exchange.retry_after(clock.now_ms()).map(|it| it.min(RETRY_AFTER_MAX));
                if let Some(time) = asked.filter(|time| self.pause().is_none_or(|(left, _)| left < *time)) {
                    *self.0.pause.lock() = Some((clock.elapsed() + time, failure.clone()));
                }
                Err(failure)
            }
            Err(failure) if !matches!(failure.class, Class::Missing | Class::Conflict) => Err(failure),
            _ => Ok(response),
        }
    }
}

fn tls_client(authorities: Option<&str>) -> Result<Arc<TlsClient>, String> {
    let setting = |name: &str| authorities.filter(|_| name == "ssl.truststore.location").map(str::to_owned);
    let settings = TlsSettings::read(setting).map_err(|wrong| wrong.why)?;
    TlsClient::new(&settings, &|path| std::fs::read(path)).map(Arc::new).map_err(|error| error.to_string())
}

fn failure(server: &str, error: &http::HttpError) -> Failure {
    match error {
        http::HttpError::Io(error) if error.kind() == io::ErrorKind::InvalidData => {
            let handshake = error.get_ref().and_then(|inner| inner.downcast_ref());
            let why = handshake.map_or_else(|| error.to_string(), ConnectError::cause);
            Failure::new(
                Class::PassingAfterSuccess,
                format!(
                    "{server}: {why}; check the endpoint, and the authorities in AWS_CA_BUNDLE or SSL_CERT_FILE"
                ),
            )
        }
        error => Failure::new(Class::Passing, format!("cannot reach {server}: {error}")),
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
        let (head, body) = request.into_parts();
        let response = self.send(Request::from_parts(head, body.collect().await?.to_bytes())).await;
        // `object_store` repeats no request after this kind of error.
        Ok(response.map_err(|error| HttpError::new(HttpErrorKind::Unknown, error))?.map(Into::into))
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
