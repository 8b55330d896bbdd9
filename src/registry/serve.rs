//! The API over HTTP/1.1: connections, bodies, and where a request goes.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full, LengthLimitError, Limited};
use hyper::body::Incoming;
use hyper::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE, HeaderValue, WWW_AUTHENTICATE};
use hyper::server::conn::http1;
use hyper::service::service_fn;
use hyper::{Request as HttpRequest, Response, StatusCode};
use hyper_util::rt::{TokioIo, TokioTimer};
use klamm_client::{Cluster, Question, Url};
use klamm_net::tls::TlsServer;
use klamm_schemas::registry::{Decision, Method, Refusal, Request};
use serde_json::{Value, json};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Mutex, Semaphore};
use tokio::task::JoinSet;

use super::log::Log;
use super::office::{Holder, Office};
use super::users::{Stranger, Users};
use super::{Obstacle, RegistryError};

/// The largest body that is read: far above any schema that fits a record.
const BODY_BYTES_MAX: usize = 16 << 20;
/// No record of the topic has more; white space that is left out does not count against a schema.
const SCHEMA_BYTES_MAX: usize = 4 << 20;
const CONNECTIONS_MAX: usize = 4_000;
/// How long a client may take for the head of a request.
const HEAD_PATIENCE: Duration = Duration::from_secs(60);
/// How long nothing is accepted when the process has no file descriptor left.
const NO_DESCRIPTORS_WAIT: Duration = Duration::from_millis(200);
const MEDIA_TYPE: &str = "application/vnd.schemaregistry.v1+json";
/// Says that a request comes from another registry, which takes this one for the writer.
const FORWARDED: &str = "x-forward";

/// Everything that an answer may need.
pub(super) struct Service {
    pub(super) log: Log,
    pub(super) office: Arc<Office>,
    pub(super) users: Option<Users>,
    pub(super) tls: Option<Arc<TlsServer>>,
    pub(super) cluster: Cluster,
    /// One request writes at a time; with the term in which the log was last read to its end.
    pub(super) turn: Mutex<Option<u64>>,
}

/// A connection with TLS or without: one copy of hyper's code serves both.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> Stream for S {}

/// A request, with its body read.
struct Asked {
    method: Method,
    path: String,
    query: String,
    body: Bytes,
    authorization: Option<String>,
    is_forwarded: bool,
}

impl Asked {
    fn request(&self) -> Request<'_> {
        Request { method: self.method, path: &self.path, query: &self.query, body: &self.body }
    }
}

/// What a change came to before its turn. It holds while the log is at the same position.
struct Early {
    position: Option<i64>,
    outcome: Result<Decision, Refusal>,
}

/// What goes back.
type Answer = Result<Value, Refusal>;

impl Service {
    /// Serves whoever comes.
    pub(super) async fn accept(self: Arc<Self>, listener: TcpListener) {
        let places = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let mut connections = JoinSet::new();
        loop {
            while connections.try_join_next().is_some() {}
            let Ok(place) = Arc::clone(&places).acquire_owned().await else { return };
            match listener.accept().await {
                Ok((stream, _)) => {
                    let service = Arc::clone(&self);
                    connections.spawn(async move {
                        service.connection(stream).await;
                        drop(place);
                    });
                }
                Err(error) => {
                    tracing::warn!("cannot accept a connection for schemas: {error}");
                    self.cluster.clock().wait(NO_DESCRIPTORS_WAIT).await;
                }
            }
        }
    }

    async fn connection(self: Arc<Self>, stream: TcpStream) {
        // Answers are small, and clients wait for each.
        let _ = stream.set_nodelay(true);
        match self.tls.clone() {
            None => self.converse(Box::new(stream)).await,
            Some(tls) => match tls.greet(stream).await {
                Ok((stream, _)) => self.converse(Box::new(stream)).await,
                Err(error) => tracing::debug!("a connection for schemas has failed: {error}"),
            },
        }
    }

    async fn converse(self: Arc<Self>, stream: Box<dyn Stream>) {
        let serve = service_fn(|request| {
            let service = Arc::clone(&self);
            async move { Ok::<_, Infallible>(service.respond(request).await) }
        });
        let mut builder = http1::Builder::new();
        builder.timer(TokioTimer::new()).header_read_timeout(HEAD_PATIENCE);
        if let Err(error) = builder.serve_connection(TokioIo::new(stream), serve).await {
            tracing::debug!("a connection for schemas has ended: {error}");
        }
    }

    async fn respond(self: Arc<Self>, request: HttpRequest<Incoming>) -> Response<Full<Bytes>> {
        let is_head = request.method() == hyper::Method::HEAD;
        let is_apicurios = request.uri().path().contains("/apis/registry/");
        let answer = match read(request).await {
            Ok(asked) => self.answer(asked).await,
            Err(refusal) => Err(refusal),
        };
        let (status, body) = match answer {
            // The text of a schema comes as it is.
            Ok(Value::String(text)) => (200, text),
            Ok(Value::Null) => (204, String::new()),
            Ok(value) => (200, value.to_string()),
            Err(refusal) if is_apicurios => (refusal.status(), refusal.problem().to_string()),
            Err(refusal) => (refusal.status(), refusal.body().to_string()),
        };
        let body = if is_head { Bytes::new() } else { Bytes::from(body) };
        let mut response = Response::new(Full::new(body));
        *response.status_mut() = StatusCode::from_u16(status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        let media_type = if is_apicurios { "application/json" } else { MEDIA_TYPE };
        response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        if status == 401 {
            response
                .headers_mut()
                .insert(WWW_AUTHENTICATE, HeaderValue::from_static("Basic realm=\"schemas\""));
        }
        response
    }

    async fn answer(self: Arc<Self>, asked: Asked) -> Answer {
        let is_writing = asked.request().is_writing();
        self.check_rights(&asked, is_writing).await?;
        match asked.path.trim_end_matches('/') {
            "/v1/metadata/id" => {
                let cluster = self.cluster.latest().cluster_id.clone();
                let scope = json!({ "kafka-cluster": cluster, "schema-registry-cluster": super::GROUP });
                return Ok(json!({ "scope": { "path": [], "clusters": scope }, "id": "" }));
            }
            "/v1/metadata/version" => {
                return Ok(json!({ "version": env!("CARGO_PKG_VERSION"), "commitId": "klamm" }));
            }
            _ => {}
        }
        let asked = Arc::new(asked);
        if !is_writing {
            return Ok(self.decide(&asked).await?.answer);
        }
        // What is there already needs nobody who writes.
        let position = self.log.position();
        let early = match self.decide(&asked).await {
            Ok(decision) if decision.records.is_empty() => return Ok(decision.answer),
            outcome => Early { position, outcome },
        };
        match self.office.holder(&self.cluster).await {
            Holder::Own(term) => self.change(&asked, term, early).await,
            Holder::Other(_) if asked.is_forwarded => {
                Err(Refusal::new(50003, "This registry does not write; its election has just changed"))
            }
            Holder::Other(url) => self.forward(&url, &asked).await,
            Holder::Unknown => Err(Refusal::new(50004, "Leader not known.")),
        }
    }

    /// Reads and compares schemas, which may take long, where nobody else waits for it.
    async fn decide(self: &Arc<Self>, asked: &Arc<Asked>) -> Result<Decision, Refusal> {
        if !asked.request().is_parsing() {
            return self.log.state().answer(&asked.request());
        }
        if asked.body.len() > SCHEMA_BYTES_MAX {
            return Err(Refusal::new(42209, format!("The schema is too large: {} bytes", asked.body.len())));
        }
        let asked = Arc::clone(asked);
        let decided = self.log.examine(move |state| state.answer(&asked.request())).await;
        decided
            .unwrap_or_else(|error| Err(Refusal::new(500, format!("The request cannot be decided: {error}"))))
    }

    async fn change(self: &Arc<Self>, asked: &Arc<Asked>, term: u64, early: Early) -> Answer {
        let mut turn = self.turn.lock().await;
        let failed = |error: RegistryError| match &error {
            RegistryError::Unwritable { obstacle: Obstacle::TooLarge, why, .. } => {
                Refusal::new(42209, format!("The schema is too large: {why}"))
            }
            RegistryError::Unwritable { obstacle: Obstacle::Late, why, .. } => {
                Refusal::new(50002, format!("Register operation timed out: {why}"))
            }
            _ => Refusal::new(50001, format!("Error in the backend data store: {error}")),
        };
        if *turn != Some(term) {
            // Whoever wrote before may have left something that has not been read yet.
            self.log.catch_up().await.map_err(failed)?;
            *turn = Some(term);
        }
        let decision =
            if self.log.position() == early.position { early.outcome } else { self.decide(asked).await }?;
        if !decision.records.is_empty() {
            if !self.office.is_held(&self.cluster) {
                return Err(Refusal::new(50004, "Leader not known."));
            }
            // Where the write fails or its client hangs up, the records may arrive all the same: the next request must read them
            // before it gives out an id.
            *turn = None;
            self.log.write(&decision.records).await.map_err(failed)?;
            *turn = Some(term);
        }
        Ok(decision.answer)
    }

    async fn check_rights(&self, asked: &Asked, is_writing: bool) -> Result<(), Refusal> {
        let Some(users) = &self.users else { return Ok(()) };
        match users.rights(asked.authorization.as_deref()).await {
            Ok(rights) if if is_writing { rights.write } else { rights.read } => Ok(()),
            Ok(_) => {
                let (right, topic) = (if is_writing { "write to" } else { "read" }, &users.topic);
                Err(Refusal::new(40301, format!("The user may not {right} topic {topic}")))
            }
            Err(Stranger::Unknown) => Err(Refusal::new(401, "A name and password of the cluster are needed")),
            Err(Stranger::Unasked(error)) => {
                Err(Refusal::new(50001, format!("The login cannot be checked: {error}")))
            }
        }
    }

    /// Hands a request to the process that writes.
    async fn forward(&self, url: &Url, asked: &Asked) -> Answer {
        let target = if asked.query.is_empty() {
            asked.path.clone()
        } else {
            format!("{}?{}", asked.path, asked.query)
        };
        let mut fields = vec![("Content-Type", MEDIA_TYPE), ("X-Forward", "true")];
        if let Some(authorization) = &asked.authorization {
            fields.push(("Authorization", authorization));
        }
        let question =
            Question { method: asked.method.name(), path: &target, fields: &fields, body: &asked.body };
        let options = self.cluster.options();
        let tls = options.tls.as_ref().filter(|_| url.has_tls);
        let answered = url.ask(&question, tls, BODY_BYTES_MAX, &*options.clock).await;
        let answered = answered.map_err(|error| {
            Refusal::new(50003, format!("Error while forwarding the request to the leader {url}: {error}"))
        })?;
        let body: Value = serde_json::from_slice(&answered.body).unwrap_or(Value::Null);
        if answered.status < 300 {
            return Ok(body);
        }
        let code = body.get("error_code").and_then(Value::as_u64).and_then(|code| u32::try_from(code).ok());
        let message = body.get("message").and_then(Value::as_str).unwrap_or_default();
        Err(Refusal::new(code.unwrap_or(u32::from(answered.status)), message))
    }
}

async fn read(request: HttpRequest<Incoming>) -> Result<Asked, Refusal> {
    let (head, body) = request.into_parts();
    let name = if head.method == hyper::Method::HEAD { "GET" } else { head.method.as_str() };
    let method = Method::of_name(name).ok_or_else(|| Refusal::new(405, "HTTP 405 Method Not Allowed"))?;
    let accepted = head.headers.get(ACCEPT).and_then(|accept| accept.to_str().ok()).unwrap_or("*/*");
    if !["json", "*/*", "application/*", "text/plain"].iter().any(|known| accepted.contains(known)) {
        return Err(Refusal::new(406, "HTTP 406 Not Acceptable"));
    }
    let body = Limited::new(body, BODY_BYTES_MAX).collect().await.map_err(|error| {
        if error.is::<LengthLimitError>() {
            Refusal::new(413, format!("The body is longer than {BODY_BYTES_MAX} bytes"))
        } else {
            Refusal::new(400, format!("The body does not arrive: {error}"))
        }
    })?;
    let authorization = head.headers.get(AUTHORIZATION).and_then(|it| it.to_str().ok()).map(str::to_owned);
    Ok(Asked {
        method,
        path: head.uri.path().to_owned(),
        query: head.uri.query().unwrap_or_default().to_owned(),
        body: body.to_bytes(),
        authorization,
        is_forwarded: head.headers.contains_key(FORWARDED),
    })
}
