//! One connection against brokers that answer from a script.

use bytes::BytesMut;
use klamm_protocol::messages::api_versions_response::ApiVersion;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::metadata_response::{MetadataResponse, MetadataResponseTopic};
use klamm_test_support::mock_broker::{self, MockRequest, MockResponse};
use klamm_types::ManualClock;
use tokio::io::AsyncWriteExt as _;

use super::*;
use crate::outgoing::ExpectedNode;
use crate::outgoing::frames::{READ_STEP_BYTES, read_frame};

/// The mock broker implements `Dial` of this crate as a dependency, which is another trait than the one under test.
struct Fake(mock_broker::MockBroker);

impl Fake {
    fn dialer(script: impl Fn(MockRequest) -> MockResponse + Send + Sync + 'static) -> Arc<dyn Dial> {
        Arc::new(Self(mock_broker::MockBroker::new(script)))
    }
}

impl Dial for Fake {
    fn dial(&self) -> Boxed<'_, io::Result<Dialed>> {
        Box::pin(async { Ok(self.0.connect()?.into()) })
    }
}

async fn connect(dial: &Arc<dyn Dial>, options: ConnectionOptions) -> Result<Connection, ConnectionError> {
    let deadline = options.clock.elapsed() + options.connect_timeout;
    Connection::connect_until(&Target::Dial(dial.as_ref()), &options, deadline).await
}

fn metadata(request: &MockRequest) -> MockResponse {
    request.respond(&MetadataResponse { controller_id: 7, ..Default::default() })
}

fn usual(request: &MockRequest) -> MockResponse {
    match request.key() {
        ApiKey::ApiVersions => request.respond_api_versions(),
        _ => metadata(request),
    }
}

fn raw(frame: &'static [u8]) -> impl Fn(MockRequest) -> MockResponse {
    move |request| match request.key() {
        ApiKey::ApiVersions => request.respond_api_versions(),
        _ => MockResponse::Bytes(Bytes::from_static(frame)),
    }
}

#[tokio::test]
async fn pipelined_requests_get_their_own_responses() {
    let connection = connect(&Fake::dialer(|a| usual(&a)), ConnectionOptions::default()).await.unwrap();
    let timeout = Duration::from_secs(10);
    let pending: Vec<_> = (0..=12)
        .map(|version| connection.start(&MetadataRequest::default(), version, timeout).unwrap())
        .collect();
    for (version, pending) in pending.into_iter().enumerate() {
        let controller = if version == 0 { -1 } else { 7 };
        assert_eq!(pending.response().await.unwrap().controller_id, controller, "{version}");
    }
}

/// Of a name's addresses the first refuses, a broker hangs behind the second, and the third is well.
#[tokio::test]
async fn the_next_address_of_a_name_is_tried_where_one_rejects_or_is_silent() {
    let nobody = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap().local_addr().unwrap();
    let silent = mock_broker::listen_tcp(|_| MockResponse::Nothing).await;
    let well = mock_broker::listen_tcp(|request| usual(&request)).await;
    let endpoints = vec![Endpoint::Tcp(nobody), Endpoint::Tcp(silent), Endpoint::Tcp(well)];
    let peer: Arc<str> = "name:9092".into();
    let options = ConnectionOptions::default();
    // A third of this each; nothing ends when it is up.
    let deadline = options.clock.elapsed() + Duration::from_millis(300);
    let is_accepted = Arc::default();
    let connect = |endpoints| Connection::connect_by_any(&peer, endpoints, &options, deadline, &is_accepted);
    let connection = connect(endpoints).await.unwrap();
    assert_eq!(connection.call(&MetadataRequest::default()).await.unwrap().controller_id, 7);
    assert!(matches!(connect(vec![Endpoint::Tcp(nobody)]).await, Err(ConnectionError::Connect { .. })));
}

#[tokio::test]
async fn an_older_broker_is_retried_in_a_version_it_knows() {
    let dial = Fake::dialer(|request| match (request.key(), request.header.api_version) {
        (ApiKey::ApiVersions, 0..=2) => request.respond_api_versions(),
        (ApiKey::ApiVersions, _) => {
            let known = ApiVersion { api_key: 18, max_version: 2, ..Default::default() };
            let response =
                ApiVersionsResponse { error_code: 35, api_keys: vec![known], ..Default::default() };
            let id = request.header.correlation_id;
            let pieces = frame::encode_response(id, ApiKey::ApiVersions, 0, &response).unwrap();
            MockResponse::Bytes(frame::join(&pieces).unwrap())
        }
        _ => metadata(&request),
    });
    let connection = connect(&dial, ConnectionOptions::default()).await.unwrap();
    assert_eq!(connection.call(&MetadataRequest::default()).await.unwrap().controller_id, 7);
}

#[tokio::test]
async fn cve_2022_34917_an_announced_size_is_rejected_or_waited_for_but_never_allocated() {
    for frame in [&b"\x7f\xff\xff\xff"[..], b"\xff\xff\xff\xff", b"\0\0\0\0", b"\0\0\0\x03abc"] {
        let connection = connect(&Fake::dialer(raw(frame)), ConnectionOptions::default()).await.unwrap();
        let error = connection.call(&MetadataRequest::default()).await.unwrap_err();
        assert!(matches!(error, ConnectionError::FrameSize { .. }), "{frame:?}: {error}");
    }
    let mut buffer = BytesMut::with_capacity(READ_STEP_BYTES);
    let (ours, mut theirs) = UnixStream::pair().unwrap();
    let (mut read, _write) = stream::split_unix(ours);
    theirs.write_all(&(200i32 << 20).to_be_bytes()).await.unwrap();
    theirs.write_all(&[0; 1000]).await.unwrap();
    drop(theirs);
    assert!(read_frame(&mut read, &mut buffer, 0, 256 << 20, &|| ()).await.is_err());
    assert!(buffer.capacity() <= 2 * READ_STEP_BYTES, "{}", buffer.capacity());
}

#[tokio::test]
async fn a_response_to_another_request_breaks_the_connection() {
    let frame = b"\0\0\0\x06\0\0\x12\x34xx";
    let connection = connect(&Fake::dialer(raw(frame)), ConnectionOptions::default()).await.unwrap();
    let error = connection.call(&MetadataRequest::default()).await.unwrap_err();
    assert!(matches!(error, ConnectionError::OutOfOrder { got: 0x1234, expected: 1, .. }), "{error}");
    assert!(connection.broken().is_some());
    assert!(connection.call(&MetadataRequest::default()).await.is_err());
}

#[tokio::test]
async fn a_malformed_response_is_named() {
    let frame = b"\0\0\0\x06\0\0\0\x01\xff\xff";
    let connection = connect(&Fake::dialer(raw(frame)), ConnectionOptions::default()).await.unwrap();
    let error = connection.call(&MetadataRequest::default()).await.unwrap_err();
    assert!(matches!(error, ConnectionError::Decode { api: ApiKey::Metadata, .. }), "{error}");
}

#[tokio::test]
async fn a_silent_broker_costs_a_timeout_and_the_connection() {
    let dial = Fake::dialer(|request| match request.key() {
        ApiKey::ApiVersions => request.respond_api_versions(),
        _ => MockResponse::Nothing,
    });
    let clock = ManualClock::new(0);
    let options = ConnectionOptions { clock: Arc::<ManualClock>::clone(&clock), ..Default::default() };
    let connection = connect(&dial, options).await.unwrap();
    let caller = connection.clone();
    let call = tokio::spawn(async move { caller.call(&MetadataRequest::default()).await });
    tokio::task::yield_now().await;
    clock.advance(Duration::from_secs(31));
    let error = call.await.unwrap().unwrap_err();
    assert!(matches!(error, ConnectionError::TimedOut { api: ApiKey::Metadata, .. }), "{error}");
    assert!(connection.broken().is_some());
}

#[tokio::test]
async fn only_lasting_role_errors_replace_a_connection_and_only_between_requests() {
    let address = mock_broker::listen_tcp(|mut request| match request.key() {
        ApiKey::Metadata if request.read::<MetadataRequest>().allow_auto_topic_creation => {
            let topic =
                MetadataResponseTopic { error_code: ErrorCode::UnknownTopicId.code(), ..Default::default() };
            request.respond(&MetadataResponse { topics: vec![topic], ..Default::default() })
        }
        _ => usual(&request),
    });
    let clock = ManualClock::new(0);
    let options =
        ConnectionOptions { clock: clock.clone(), ..Default::default() }.expecting(ExpectedNode::new("c", 1));
    let connection =
        Connection::connect(&address.await.to_string().parse().unwrap(), &options).await.unwrap();
    let request = |fails| MetadataRequest { allow_auto_topic_creation: fails, ..Default::default() };
    let election = [(0, true), (0, true), (0, true), (1, true), (60, false)];
    let wrong_node = [(0, true), (1, false), (0, true), (1, false), (0, true)];
    for (seconds, fails) in [election, election, wrong_node].concat() {
        assert!(connection.broken().is_none());
        clock.advance(Duration::from_secs(seconds));
        connection.call(&request(fails)).await.unwrap();
    }
    assert!(connection.broken().is_some());
    let pending = connection.start(&request(true), 12, Duration::MAX).unwrap();
    assert!(connection.broken().is_none());
    pending.response().await.unwrap();
    assert!(connection.broken().is_some());
}
