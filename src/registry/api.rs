//! The HTTP API: each request is authenticated, read, decided, and written to the log or forwarded to the leader.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use hyper::body::Incoming;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::{Response, StatusCode};
use klamm_client::Cluster;
use klamm_config::SCHEMA_RECORD_BYTES_MAX;
use klamm_net::http::server::{
    BodyError, BodyReader, Handler, HttpLimits, HttpPeer, HttpServer, ResponseBody,
};
use klamm_net::http::{HttpRequest, Url};
use klamm_net::tls::{TlsClient, TlsServer};
use klamm_schemas::registry::{ApiError, Decision, Method, Request};
use klamm_types::{Boxed, suggest};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio::sync::Mutex;

use super::auth::{CachingAuthenticator, Credentials};
use super::election::{Election, Leader};
use super::log::Log;
use super::{RegistryError, WriteFailure};

/// Far above any schema that fits into a record.
const BODY_BYTES_MAX: usize = 16 << 20;
const SCHEMA_BYTES_MAX: usize = 4 << 20;
/// All bodies of the process share one memory budget.
static BODIES: std::sync::LazyLock<BodyReader> =
    std::sync::LazyLock::new(|| BodyReader::new(BODY_BYTES_MAX, 64 << 20, Duration::from_secs(60)));
const LIMITS: HttpLimits = HttpLimits {
    connections_max: 4_000,
    // Room for the largest bearer token.
    head_bytes_max: 72 << 10,
    head_timeout: Duration::from_secs(60),
    single_request_timeout: None,
};
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Marks a request from another registry that takes this one for the leader.
const FORWARDED: &str = "x-forward";

pub(super) struct Api {
    pub(super) log: Log,
    pub(super) election: Arc<Election>,
    pub(super) authenticator: Option<CachingAuthenticator>,
    pub(super) forwarding_tls: Option<Arc<TlsClient>>,
    pub(super) cluster: Cluster,
    /// Serializes changes. Holds the term in which the log was last read to its end.
    pub(super) write_lock: Mutex<Option<u64>>,
}

struct ApiRequest {
    method: Method,
    path: String,
    query: String,
    body: Bytes,
    authorization: Option<String>,
    is_forwarded: bool,
}

impl ApiRequest {
    fn request(&self) -> Request<'_> {
        Request { method: self.method, path: &self.path, query: &self.query, body: &self.body }
    }
}

/// A decision taken before the write lock. It is valid while the log is at the same position.
struct Tentative {
    position: Option<i64>,
    outcome: Result<Decision, ApiError>,
}

type ApiResult = Result<Value, ApiError>;

impl Handler for Api {
    fn handle(
        self: Arc<Self>,
        request: hyper::Request<Incoming>,
        peer: HttpPeer,
    ) -> Boxed<'static, Response<ResponseBody>> {
        Box::pin(self.respond(request, peer))
    }
}

impl Api {
    pub(super) async fn serve(self, listener: TcpListener, tls: Option<Arc<TlsServer>>) {
        let clock = Arc::clone(self.cluster.clock());
        HttpServer { name: "the schema registry", handler: Arc::new(self), tls, limits: LIMITS, clock }
            .serve(listener)
            .await;
    }

    async fn respond(
        self: Arc<Self>,
        request: hyper::Request<Incoming>,
        peer: HttpPeer,
    ) -> Response<ResponseBody> {
        let is_apicurio = request.uri().path().contains("/apis/registry/");
        let result = match self.receive(request, &peer).await {
            Ok(incoming) => self.dispatch(incoming).await,
            Err(rejection) => Err(rejection),
        };
        let (status, body) = match result {
            // The text of a schema is sent unquoted.
            Ok(Value::String(text)) => (200, text),
            Ok(Value::Null) => (204, String::new()),
            Ok(value) => (200, value.to_string()),
            Err(rejection) if is_apicurio => (rejection.status(), rejection.problem().to_string()),
            Err(rejection) => (rejection.status(), rejection.body().to_string()),
        };
        let mut response = Response::new(ResponseBody::whole(body));
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let media_type = if is_apicurio { "application/json" } else { MEDIA_TYPE };
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        if status == 401 {
            response
                .headers_mut()
                .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"schemas\""));
        }
        response
    }

    async fn dispatch(self: Arc<Self>, incoming: ApiRequest) -> ApiResult {
        let is_writing = incoming.request().is_writing();
        match incoming.path.trim_end_matches('/') {
            "/v1/metadata/id" => {
                let cluster = self.cluster.latest().cluster_id.clone();
                let scope = json!({ "kafka-cluster": cluster, "schema-registry-cluster": super::GROUP });
                return Ok(json!({ "scope": { "path": [], "clusters": scope }, "id": "" }));
            }
            "/v1/metadata/deployment" => return Ok(json!({ "attributes": [] })),
            "/v1/metadata/version" => {
                return Ok(json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "klamm" }));
            }
            _ => {}
        }
        let incoming = Arc::new(incoming);
        if !is_writing {
            return Ok(self.decide(&incoming).await?.response);
        }
        // A request that changes nothing needs no leader.
        let position = self.log.position();
        let tentative = match self.decide(&incoming).await {
            Ok(decision) if decision.records.is_empty() => return Ok(decision.response),
            outcome => Tentative { position, outcome },
        };
        match self.election.leader(&self.cluster).await {
            Leader::Own(term) => self.change(&incoming, term, tentative).await,
            Leader::Other(_) if incoming.is_forwarded => {
                Err(ApiError::new(50003, "This registry does not write; its election has just changed"))
            }
            Leader::Other(url) => self.forward(&url, &incoming).await,
            Leader::Unknown => Err(ApiError::new(50004, "Leader not known.")),
        }
    }

    /// Parsing and comparing schemas can take long, so it runs outside the runtime's threads.
    async fn decide(self: &Arc<Self>, incoming: &Arc<ApiRequest>) -> Result<Decision, ApiError> {
        if !incoming.request().is_parsing() {
            return self.log.state().decide(&incoming.request());
        }
        if incoming.body.len() > SCHEMA_BYTES_MAX {
            let size = incoming.body.len();
            let why = format!(
                "The schema is too large: {size} bytes, and the limit is {} MiB",
                SCHEMA_BYTES_MAX >> 20
            );
            return Err(ApiError::new(42209, why));
        }
        let incoming = Arc::clone(incoming);
        let decided = self.log.examine(move |state| state.decide(&incoming.request())).await;
        decided.unwrap_or_else(|error| {
            // Only the schema can make a decision fail, so a client should not retry.
            tracing::error!("cannot process a schema: {error}");
            Err(ApiError::new(42201, format!("The schema cannot be processed: {error}")))
        })
    }

    async fn change(
        self: &Arc<Self>,
        incoming: &Arc<ApiRequest>,
        term: u64,
        tentative: Tentative,
    ) -> ApiResult {
        let mut read_in_term = self.write_lock.lock().await;
        let failed = |error: RegistryError| match &error {
            RegistryError::Unwritable { failure: WriteFailure::TooLarge, why, topic } => {
                let remedy = suggest!(
                    "configs set topic:{} max.message.bytes={} -b HOST:PORT",
                    topic,
                    SCHEMA_RECORD_BYTES_MAX
                );
                ApiError::new(
                    42209,
                    format!("The schema is too large: {why}. The topic takes the most after {remedy}"),
                )
            }
            RegistryError::Unwritable { failure: WriteFailure::TimedOut, why, .. } => {
                ApiError::new(50002, format!("Register operation timed out: {why}"))
            }
            RegistryError::Unwritable { failure: WriteFailure::ReadOnly, why, .. } => {
                ApiError::new(42205, format!("The registry is read-only: {why}"))
            }
            _ => ApiError::new(50001, format!("Error in the backend data store: {error}")),
        };
        if *read_in_term != Some(term) {
            // The previous leader may have written records that have not been read yet.
            self.log.catch_up().await.map_err(failed)?;
            *read_in_term = Some(term);
        }
        let decision = if self.log.position() == tentative.position {
            tentative.outcome
        } else {
            self.decide(incoming).await
        }?;
        if !decision.records.is_empty() {
            if !self.election.has_lease(&self.cluster) {
                return Err(ApiError::new(50004, "Leader not known."));
            }
            // If the write fails or the client disconnects, the records may still arrive. The next request must read them
            // before it assigns an id.
            *read_in_term = None;
            self.log.write(&decision.records).await.map_err(failed)?;
            *read_in_term = Some(term);
        }
        for warning in decision.warnings() {
            tracing::warn!("{} {}: {warning}", incoming.method.name(), incoming.path);
        }
        Ok(decision.response)
    }

    async fn authorize(&self, incoming: &ApiRequest, peer: &HttpPeer) -> Result<(), ApiError> {
        let Some(authenticator) = &self.authenticator else { return Ok(()) };
        let is_writing = incoming.request().is_writing();
        match authenticator.check(&Credentials::new(incoming.authorization.as_deref(), peer)).await {
            Ok(Some(allowed)) if if is_writing { allowed.write } else { allowed.read } => Ok(()),
            Ok(Some(_)) => {
                let operation = if is_writing { "write to" } else { "read" };
                let topic = self.log.topic();
                Err(ApiError::new(40301, format!("The user may not {operation} topic {topic}")))
            }
            Ok(None) => Err(ApiError::new(
                401,
                "Authentication required: send the name and password of a user of the cluster",
            )),
            Err(error) => Err(ApiError::new(50001, format!("The login cannot be checked: {error}"))),
        }
    }

    /// Reads the body only after the client is authorized, so that others cannot make the registry buffer anything.
    async fn receive(
        &self,
        request: hyper::Request<Incoming>,
        peer: &HttpPeer,
    ) -> Result<ApiRequest, ApiError> {
        let (head, body) = request.into_parts();
        let name = if head.method == hyper::Method::HEAD { "GET" } else { head.method.as_str() };
        let method = Method::of_name(name).ok_or_else(ApiError::wrong_method)?;
        let accepted = head.headers.get(ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or("*/*");
        if !["json", "*/*", "application/*", "text/plain"].iter().any(|known| accepted.contains(known)) {
            return Err(ApiError::new(406, "HTTP 406 Not Acceptable"));
        }
        let mut incoming = ApiRequest {
            method,
            path: head.uri.path().to_owned(),
            query: head.uri.query().unwrap_or_default().to_owned(),
            body: Bytes::new(),
            authorization: head.headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok()).map(str::to_owned),
            is_forwarded: head.headers.contains_key(FORWARDED),
        };
        self.authorize(&incoming, peer).await?;
        let body = BODIES.read(body, &**self.cluster.clock()).await;
        incoming.body = body.map_err(|error| match error {
            BodyError::TooLong => {
                ApiError::new(413, format!("The body is longer than {BODY_BYTES_MAX} bytes"))
            }
            BodyError::TimedOut => ApiError::new(408, "HTTP 408 Request Timeout"),
            BodyError::Broken(error) => ApiError::new(400, format!("The body does not arrive: {error}")),
        })?;
        Ok(incoming)
    }

    async fn forward(&self, url: &Url, incoming: &ApiRequest) -> ApiResult {
        let target = if incoming.query.is_empty() {
            incoming.path.clone()
        } else {
            format!("{}?{}", incoming.path, incoming.query)
        };
        let mut fields = vec![("Content-Type", MEDIA_TYPE), ("X-Forward", "true")];
        if let Some(authorization) = &incoming.authorization {
            fields.push(("Authorization", authorization));
        }
        let request = HttpRequest {
            method: incoming.method.name(),
            path: &target,
            fields: &fields,
            body: &incoming.body,
        };
        let tls = self.forwarding_tls.as_ref();
        let url = self.cluster.options().connect_to.apply(url.clone());
        let response = url.send(&request, tls, BODY_BYTES_MAX, &**self.cluster.clock()).await;
        let response = response.map_err(|error| {
            let leader = url.describe();
            ApiError::new(
                50003,
                format!("Error while forwarding the request to the leader {leader}: {error}"),
            )
        })?;
        let body: Value = serde_json::from_slice(&response.body).unwrap_or(Value::Null);
        if response.status < 300 {
            self.log.catch_up_for_parent().await;
            return Ok(body);
        }
        let code = body.get("error_code").and_then(Value::as_u64).and_then(|code| u32::try_from(code).ok());
        let message = body.get("message").and_then(Value::as_str).unwrap_or_default();
        Err(ApiError::new(code.unwrap_or(u32::from(response.status)), message))
    }
}
