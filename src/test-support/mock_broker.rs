//! An in-process mock broker that responds to requests from a script.

use std::io;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use klamm_net::outgoing::{Dial, Dialed};
use klamm_protocol::frame::{self, RequestHeader};
use klamm_protocol::messages::api_versions_response::{ApiVersion, ApiVersionsResponse};
use klamm_protocol::messages::metadata_response::{
    MetadataResponse, MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use klamm_protocol::{ApiKey, Decoder, Message, Request};
use klamm_types::{Boxed, Clock, SystemClock, Uuid};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::{TcpListener, UnixListener, UnixStream};

/// A client on the same thread has sent what it can before a timer fires.
const IDLE: Duration = Duration::from_millis(1);

pub struct MockRequest {
    /// The index of the connection, starting at 0.
    pub connection: usize,
    pub header: RequestHeader,
    body: Decoder,
}

impl MockRequest {
    pub fn key(&self) -> ApiKey {
        ApiKey::from_key(self.header.api_key).unwrap()
    }

    pub fn read<R: Request>(&mut self) -> R {
        R::decode(&mut self.body, self.header.api_version).unwrap()
    }

    pub fn respond<M: Message>(&self, response: &M) -> MockResponse {
        let header = &self.header;
        let pieces =
            frame::encode_response(header.correlation_id, self.key(), header.api_version, response).unwrap();
        MockResponse::Bytes(frame::join(&pieces).unwrap())
    }

    /// Responds to ApiVersions like Kafka 4.3.
    pub fn respond_api_versions(&self) -> MockResponse {
        self.respond(&api_versions())
    }
}

pub fn api_versions() -> ApiVersionsResponse {
    let keys = (0..100).filter_map(ApiKey::from_key).map(|key| ApiVersion {
        api_key: key.key(),
        min_version: key.api().lowest_announced(),
        max_version: key.api().highest,
        ..Default::default()
    });
    ApiVersionsResponse { api_keys: keys.collect(), ..Default::default() }
}

/// The highest versions of Kafka 2.4, by API key.
const KAFKA_2_4: [i16; 48] = [
    8, 11, 5, 9, 4, 2, 6, 3, 8, 6, 3, 6, 4, 4, 4, 5, 3, 1, 3, 5, 4, 1, 2, 3, 1, 1, 1, 0, 2, 1, 1, 1, 2, 1, 1,
    1, 1, 1, 2, 1, 1, 1, 2, 2, 1, 0, 0, 0,
];

/// A single Kafka 2.4 broker with id 1, and topic `t` with one partition. `script` handles everything but ApiVersions
/// and Metadata.
pub fn kafka_2_4(script: impl Fn(MockRequest) -> MockResponse + Send + Sync + 'static) -> Arc<dyn Dial> {
    MockBroker::dialer(move |request| match request.key() {
        ApiKey::ApiVersions => {
            let mut versions = api_versions();
            versions.api_keys.retain_mut(|api| {
                let highest = usize::try_from(api.api_key).ok().and_then(|key| KAFKA_2_4.get(key));
                api.max_version = highest.copied().unwrap_or(-1);
                api.max_version >= api.min_version
            });
            request.respond(&versions)
        }
        ApiKey::Metadata => {
            let partition = MetadataResponsePartition { leader_id: 1, ..Default::default() };
            let topic = MetadataResponseTopic {
                name: Some("t".into()),
                partitions: vec![partition],
                ..Default::default()
            };
            let broker = MetadataResponseBroker {
                node_id: 1,
                host: "old".into(),
                port: 9092,
                rack: Some("r".into()),
                ..Default::default()
            };
            request.respond(&MetadataResponse {
                brokers: vec![broker],
                cluster_id: Some("id".into()),
                controller_id: 1,
                topics: vec![topic],
                ..Default::default()
            })
        }
        _ => script(request),
    })
}

/// Of topic `t` in [`two_brokers`].
pub const TOPIC_ID: Uuid = Uuid([7; 16]);

/// What broker 2 does after it has once agreed that broker 1 leads.
#[derive(Clone, Copy)]
pub enum SecondBroker {
    Agrees,
    /// Broker 1 never learns of it.
    TakesOver,
    Dies,
}

/// Brokers 1 and 2 in `directory`, and topic `t` with one partition. `script` gets a broker's ID, and every request but
/// ApiVersions and Metadata. Returns the socket of broker 1.
pub fn two_brokers(
    directory: &Path,
    second: SecondBroker,
    script: fn(i32, MockRequest) -> MockResponse,
) -> PathBuf {
    let socket = |node_id: i32| directory.join(node_id.to_string());
    let brokers = [1, 2].map(|node_id| MetadataResponseBroker {
        node_id,
        host: socket(node_id).to_str().unwrap().into(),
        ..Default::default()
    });
    for node_id in [1, 2] {
        let (brokers, has_agreed) = (brokers.clone(), AtomicBool::new(false));
        listen(&socket(node_id), move |request| match request.key() {
            ApiKey::ApiVersions => request.respond_api_versions(),
            ApiKey::Metadata => {
                let is_later = node_id == 2 && has_agreed.swap(true, Ordering::SeqCst);
                let (leader_id, leader_epoch) = match second {
                    SecondBroker::Dies if is_later => return MockResponse::Close,
                    SecondBroker::TakesOver if is_later => (2, 1),
                    _ => (1, 0),
                };
                let partition = MetadataResponsePartition { leader_id, leader_epoch, ..Default::default() };
                let topics = vec![MetadataResponseTopic {
                    name: Some("t".into()),
                    topic_id: TOPIC_ID,
                    partitions: vec![partition],
                    ..Default::default()
                }];
                request.respond(&MetadataResponse { brokers: brokers.to_vec(), topics, ..Default::default() })
            }
            _ => script(node_id, request),
        });
    }
    socket(1)
}

pub enum MockResponse {
    Bytes(Bytes),
    Nothing,
    Close,
    /// Handles the requests that are in flight without responding to them, and then closes.
    CloseWhenIdle,
}

type Script = dyn Fn(MockRequest) -> MockResponse + Send + Sync;

pub struct MockBroker {
    script: Arc<Script>,
    connections: AtomicUsize,
}

impl MockBroker {
    pub fn dialer(script: impl Fn(MockRequest) -> MockResponse + Send + Sync + 'static) -> Arc<dyn Dial> {
        Arc::new(Self::new(script))
    }

    pub fn new(script: impl Fn(MockRequest) -> MockResponse + Send + Sync + 'static) -> Self {
        Self { script: Arc::new(script), connections: AtomicUsize::new(0) }
    }

    pub fn connect(&self) -> io::Result<UnixStream> {
        let (ours, theirs) = UnixStream::pair()?;
        let connection = self.connections.fetch_add(1, Ordering::SeqCst);
        tokio::spawn(serve(connection, theirs, Arc::clone(&self.script)));
        Ok(ours)
    }
}

/// Serves connections on the Unix socket `path` until the runtime shuts down.
pub fn listen(path: &Path, script: impl Fn(MockRequest) -> MockResponse + Send + Sync + 'static) {
    let listener = UnixListener::bind(path).unwrap();
    let script: Arc<Script> = Arc::new(script);
    tokio::spawn(async move {
        for connection in 0.. {
            let Ok((stream, _)) = listener.accept().await else { return };
            tokio::spawn(serve(connection, stream, Arc::clone(&script)));
        }
    });
}

/// Serves connections on the returned loopback address until the runtime shuts down.
pub async fn listen_tcp(script: impl Fn(MockRequest) -> MockResponse + Send + Sync + 'static) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let script = Arc::new(script) as Arc<Script>;
    tokio::spawn(async move {
        for connection in 0.. {
            let Ok((stream, _)) = listener.accept().await else { return };
            tokio::spawn(serve(connection, stream, Arc::clone(&script)));
        }
    });
    address
}

impl Dial for MockBroker {
    fn dial(&self) -> Boxed<'_, io::Result<Dialed>> {
        Box::pin(async { Ok(self.connect()?.into()) })
    }
}

async fn serve(connection: usize, mut stream: impl AsyncRead + AsyncWrite + Unpin, script: Arc<Script>) {
    while let Ok(request) = read_request(connection, &mut stream).await {
        match script(request) {
            MockResponse::Bytes(mut bytes) => {
                if stream.write_all_buf(&mut bytes).await.is_err() {
                    return;
                }
            }
            MockResponse::Nothing => {}
            MockResponse::Close => return,
            MockResponse::CloseWhenIdle => return drain(connection, stream, &*script).await,
        }
    }
}

async fn drain(connection: usize, mut stream: impl AsyncRead + Unpin, script: &Script) {
    let clock: Arc<dyn Clock> = SystemClock::new();
    loop {
        let request = tokio::select! {
            biased;
            Ok(request) = read_request(connection, &mut stream) => request,
            () = clock.wait(IDLE) => return,
        };
        if matches!(script(request), MockResponse::Close) {
            return;
        }
    }
}

async fn read_request(connection: usize, stream: &mut (impl AsyncRead + Unpin)) -> io::Result<MockRequest> {
    let mut body = vec![0; stream.read_u32().await? as usize];
    stream.read_exact(&mut body).await?;
    let mut body = Decoder::new(body.into());
    let header = RequestHeader::decode(&mut body).unwrap();
    Ok(MockRequest { connection, header, body })
}
