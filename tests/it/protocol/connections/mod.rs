//! A connection as its peer sees it: order, limits, and what happens to bytes that are no request.

mod memory;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_config::{ListenAddress, MemoryLimit, MemorySource};
use klamm_net::listener::{Listener, SocketServer};
use klamm_net::memory::{Pools, RequestKind};
use klamm_net::quotas::{ConnectionLimits, ConnectionQuotas};
use klamm_net::socket::Socket;
use klamm_net::{Limits, Peer, Piece, Reply, RequestOutcome, Service};
use klamm_security::quotas::AddressRates;
use klamm_types::{Clock, ManualClock};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UnixStream};
use tokio::sync::Notify;

use crate::support::eventually;

/// Answers each frame with itself. A frame that begins with `w` waits for a notice first, `c` closes, `s`
/// is silent, `h` holds the client back for [`PAUSE`], and `l` takes a millisecond. `p` keeps its bytes until a `b`, which
/// comes from a broker, and `h` is a heartbeat too. `m` and `f` get [`LARGE_RESPONSE_BYTES`], and only `m` can be repeated.
struct Echo {
    seen: Mutex<Vec<Bytes>>,
    notice: Arc<Notify>,
    clock: Arc<ManualClock>,
}

/// Longer than half a frame may take.
const PAUSE: Duration = Duration::from_secs(200);

const LARGE_RESPONSE_BYTES: usize = 900_000;

impl Echo {
    fn new() -> Arc<Self> {
        Arc::new(Self {
            seen: Mutex::new(Vec::new()),
            notice: Arc::new(Notify::new()),
            clock: ManualClock::new(0),
        })
    }
}

fn framed(payload: &[u8]) -> Vec<u8> {
    let mut bytes = i32::try_from(payload.len()).unwrap().to_be_bytes().to_vec();
    bytes.extend_from_slice(payload);
    bytes
}

impl Service for Echo {
    type Session = ();

    fn open(&self, _: &Peer) {}

    fn kind(&self, (): &(), head: &[u8]) -> RequestKind {
        match head[0] {
            b'b' => RequestKind::Broker,
            b'h' => RequestKind::Heartbeat,
            b'm' => RequestKind::Repeatable,
            b'w' => RequestKind::Other,
            _ => RequestKind::Records,
        }
    }

    fn call(self: &Arc<Self>, (): &mut (), frame: Bytes) -> Reply {
        self.seen.lock().push(Bytes::copy_from_slice(&frame));
        let response = RequestOutcome::Send(vec![Piece::Bytes(framed(&frame).into())]);
        match frame[0] {
            b'w' => {
                let notice = Arc::clone(&self.notice);
                Reply::Later(Box::pin(async move {
                    notice.notified().await;
                    response
                }))
            }
            b'p' => {
                let notice = Arc::clone(&self.notice);
                Reply::Later(Box::pin(async move {
                    notice.notified().await;
                    RequestOutcome::Send(vec![Piece::Bytes(framed(&frame[..8]).into())])
                }))
            }
            b'b' => {
                self.notice.notify_waiters();
                Reply::Now(response)
            }
            b'm' | b'f' => Reply::Now(RequestOutcome::Send(vec![Piece::Bytes(
                framed(&vec![0; LARGE_RESPONSE_BYTES]).into(),
            )])),
            b'c' => Reply::Now(RequestOutcome::Close { reason: "asked to".to_owned() }),
            b's' => Reply::Now(RequestOutcome::Silence),
            b'h' => {
                let pieces = vec![Piece::Bytes(framed(&frame).into())];
                Reply::Now(RequestOutcome::Hold { pieces, pause: PAUSE })
            }
            b'l' => {
                self.clock.advance(Duration::from_millis(1));
                Reply::Now(response)
            }
            _ => Reply::Now(response),
        }
    }
}

struct Fixture {
    gate: SocketServer<Echo>,
    echo: Arc<Echo>,
    clock: Arc<ManualClock>,
    pools: Arc<Pools>,
}

fn fixture(limits: Limits) -> Fixture {
    let echo = Echo::new();
    let clock = Arc::clone(&echo.clock);
    // Its other pools have 2 MiB each.
    let pools = Pools::new(MemoryLimit::new(32 << 20, MemorySource::Setting), 1 << 20);
    let clock_handle: Arc<dyn Clock> = Arc::<ManualClock>::clone(&clock);
    let one_each = ConnectionLimits { per_ip_max: 1, ..ConnectionLimits::none() };
    let quotas = ConnectionQuotas::new(Arc::clone(&clock_handle), one_each, AddressRates::default());
    let gate = SocketServer::new(Arc::clone(&echo), limits, quotas, Arc::clone(&pools), clock_handle);
    Fixture { gate, echo, clock, pools }
}

impl Fixture {
    fn connect(&self) -> UnixStream {
        let (ours, theirs) = UnixStream::pair().unwrap();
        let peer = Peer::new("TEST".into(), "test".into(), None);
        self.gate.attach(Socket::Unix(ours), peer);
        theirs
    }

    /// Moves time until the broker has closed `stream`.
    async fn closed_after(&self, stream: &mut UnixStream) -> Duration {
        let start = self.clock.elapsed();
        let mut byte = [0];
        loop {
            for _ in 0..20 {
                tokio::task::yield_now().await;
            }
            match stream.try_read(&mut byte) {
                Ok(0) => return self.clock.elapsed() - start,
                Ok(_) => panic!("an answer to half a frame"),
                Err(_) => self.clock.advance(Duration::from_secs(1)),
            }
            assert!(self.clock.elapsed() < Duration::from_secs(5_000));
        }
    }
}

async fn read_frame(stream: &mut UnixStream) -> Vec<u8> {
    let size = stream.read_i32().await.unwrap();
    let mut payload = vec![0; usize::try_from(size).unwrap()];
    stream.read_exact(&mut payload).await.unwrap();
    payload
}

async fn is_closed(stream: &mut UnixStream) -> bool {
    let mut rest = Vec::new();
    stream.read_to_end(&mut rest).await.is_err() || rest.is_empty()
}

#[tokio::test]
async fn responses_leave_in_order_while_later_requests_are_served() {
    let fixture = fixture(Limits::default());
    let mut stream = fixture.connect();
    let payloads = [&b"wait-one"[..], b"now-two!", b"silent--", b"wait-thr", b"now-four"];
    for payload in payloads {
        stream.write_all(&framed(payload)).await.unwrap();
    }
    eventually("all requests have arrived", async || fixture.echo.seen.lock().len() >= payloads.len()).await;
    assert!(stream.try_read(&mut [0]).is_err(), "nothing overtakes the answer that waits");
    fixture.echo.notice.notify_one();
    assert_eq!(read_frame(&mut stream).await, b"wait-one");
    assert_eq!(read_frame(&mut stream).await, b"now-two!");
    fixture.echo.notice.notify_one();
    assert_eq!(read_frame(&mut stream).await, b"wait-thr");
    assert_eq!(read_frame(&mut stream).await, b"now-four");
}

#[tokio::test]
async fn a_throttled_client_gets_its_response_at_once_and_then_waits() {
    let fixture = fixture(Limits::default());
    let mut stream = fixture.connect();
    let mut wire = framed(b"hold----");
    wire.extend(framed(b"next----"));
    // Half a frame that nobody reads is no slow one.
    wire.extend(&framed(b"last----")[..6]);
    stream.write_all(&wire).await.unwrap();
    assert_eq!(read_frame(&mut stream).await, b"hold----");
    for _ in 0..2 {
        fixture.clock.advance(PAUSE / 2 - Duration::from_millis(1));
        for _ in 0..100 {
            tokio::task::yield_now().await;
        }
        assert_eq!(fixture.echo.seen.lock().len(), 1);
    }
    fixture.clock.advance(Duration::from_millis(2));
    assert_eq!(read_frame(&mut stream).await, b"next----");
    stream.write_all(&framed(b"last----")[6..]).await.unwrap();
    assert_eq!(read_frame(&mut stream).await, b"last----");
}

#[tokio::test]
async fn no_more_requests_are_read_than_may_be_in_flight() {
    let fixture = fixture(Limits { in_flight_max: 3, ..Limits::default() });
    let mut stream = fixture.connect();
    let wire: Vec<u8> = (0..10).flat_map(|_| framed(b"wait----")).collect();
    stream.write_all(&wire).await.unwrap();
    eventually("three requests have arrived", async || fixture.echo.seen.lock().len() >= 3).await;
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(fixture.echo.seen.lock().len(), 3);
    for _ in 0..10 {
        fixture.echo.notice.notify_one();
        assert_eq!(read_frame(&mut stream).await, b"wait----");
    }
}

#[tokio::test]
async fn records_that_only_wait_have_a_limit_of_their_own() {
    let fixture = fixture(Limits { in_flight_max: 3, delayed_records_max: 200, ..Limits::default() });
    let mut stream = fixture.connect();
    let request = |number: usize| format!("p{number:07}").into_bytes();
    stream.write_all(&Vec::from_iter((0..300).flat_map(|number| framed(&request(number))))).await.unwrap();
    eventually("200 requests have arrived", async || fixture.echo.seen.lock().len() >= 200).await;
    for _ in 0..100 {
        tokio::task::yield_now().await;
    }
    assert_eq!(fixture.echo.seen.lock().len(), 200);
    for number in 0..300 {
        fixture.echo.notice.notify_one();
        assert_eq!(read_frame(&mut stream).await, request(number));
    }
}

#[tokio::test]
async fn large_frames_share_their_pool_and_all_get_through() {
    let fixture = fixture(Limits::default());
    let payload = vec![b'x'; 700_000];
    let clients = (0..6).map(|_| {
        let mut stream = fixture.connect();
        let payload = payload.clone();
        tokio::spawn(async move {
            for _ in 0..3 {
                let wire = framed(&payload);
                let (mut reader, mut writer) = stream.split();
                let (sent, received) = tokio::join!(writer.write_all(&wire), async {
                    let size = reader.read_i32().await.unwrap();
                    let mut back = vec![0; usize::try_from(size).unwrap()];
                    reader.read_exact(&mut back).await.unwrap();
                    back
                });
                sent.unwrap();
                assert!(received == payload);
            }
        })
    });
    for client in clients.collect::<Vec<_>>() {
        client.await.unwrap();
    }
    eventually("the pools are empty", async || fixture.pools.usage().iter().all(|pool| pool.used == 0)).await;
}

#[tokio::test]
async fn bytes_that_are_no_frame_close_that_connection_alone() {
    let fixture = fixture(Limits::default());
    let mut bystander = fixture.connect();
    let tls_hello = [0x16, 0x03, 0x01, 0x02, 0x00, 0x01];
    for bad in [&tls_hello[..], &[0; 4], &[0xff; 4], &[0x7f, 0xff, 0xff, 0xff], b"GET / HTTP/1.1\r\n"] {
        let mut stream = fixture.connect();
        stream.write_all(bad).await.unwrap();
        assert!(is_closed(&mut stream).await, "{bad:?}");
    }
    let mut half = fixture.connect();
    half.write_all(&framed(b"whole---")[..7]).await.unwrap();
    half.shutdown().await.unwrap();
    assert!(is_closed(&mut half).await);
    let mut rejected = fixture.connect();
    rejected.write_all(&framed(b"close---")).await.unwrap();
    assert!(is_closed(&mut rejected).await);

    bystander.write_all(&framed(b"unharmed")).await.unwrap();
    assert_eq!(read_frame(&mut bystander).await, b"unharmed");
}

#[tokio::test]
async fn half_a_frame_is_closed_in_time_however_slowly_it_grows() {
    for rest_seconds in [0, 200] {
        let fixture = fixture(Limits::default());
        let mut slow = fixture.connect();
        slow.write_all(&framed(b"first---")).await.unwrap();
        read_frame(&mut slow).await;
        for _ in 0..rest_seconds {
            fixture.clock.advance(Duration::from_secs(1));
            tokio::task::yield_now().await;
        }
        slow.write_all(&100_i32.to_be_bytes()).await.unwrap();
        let half = fixture.closed_after(&mut slow).await;
        assert!(half >= Duration::from_secs(30) && half <= Duration::from_secs(62), "{half:?}");
    }
}

#[tokio::test]
async fn a_connection_without_a_request_is_closed_after_30_seconds() {
    let fixture = fixture(Limits::default());
    let mut silent = fixture.connect();
    assert_eq!(fixture.closed_after(&mut silent).await, Duration::from_secs(30));
}

#[tokio::test]
async fn an_idle_connection_is_closed_after_connections_max_idle() {
    let fixture = fixture(Limits::default());
    let mut idle = fixture.connect();
    idle.write_all(&framed(b"first---")).await.unwrap();
    read_frame(&mut idle).await;
    let quiet = fixture.closed_after(&mut idle).await;
    assert!(quiet >= Duration::from_secs(600) && quiet <= Duration::from_secs(632), "{quiet:?}");
}

#[tokio::test]
async fn an_address_beyond_its_quota_is_closed_at_once() {
    let fixture = fixture(Limits::default());
    let listener = Listener::bind("TEST", &ListenAddress::parse("127.0.0.1:0").unwrap(), 50).unwrap();
    let address = listener.address().to_string();
    fixture.gate.open(listener);
    let mut first = TcpStream::connect(&address).await.unwrap();
    first.write_all(&framed(b"accepted")).await.unwrap();
    assert_eq!(first.read_i32().await.unwrap(), 8);
    let mut second = TcpStream::connect(&address).await.unwrap();
    assert!(!matches!(second.read(&mut [0]).await, Ok(1..)));
    drop(first);
    // The place is free when the broker has seen the end of the first connection.
    eventually("a connection is accepted again", async || {
        let mut third = TcpStream::connect(&address).await.unwrap();
        let _ = third.write_all(&framed(b"accepted")).await;
        third.read_i32().await.is_ok()
    })
    .await;
}

#[tokio::test]
async fn a_stop_responds_to_what_was_read_and_ends_every_connection() {
    let fixture = fixture(Limits::default());
    let path = tempfile::tempdir().unwrap().keep().join("socket");
    let listener = Listener::bind("TEST", &ListenAddress::Unix(path.clone()), 50).unwrap();
    fixture.gate.open(listener);
    let mut stream = UnixStream::connect(&path).await.unwrap();
    stream.write_all(&framed(b"wait----")).await.unwrap();
    eventually("the request has arrived", async || !fixture.echo.seen.lock().is_empty()).await;
    let closing = tokio::spawn(fixture.gate.close(Duration::from_secs(10)));
    tokio::task::yield_now().await;
    fixture.echo.notice.notify_one();
    assert_eq!(read_frame(&mut stream).await, b"wait----");
    closing.await.unwrap();
    assert!(!path.exists(), "the socket file goes with its listener");
}

#[tokio::test]
async fn short_responses_that_nobody_reads_hold_requests_back_and_none_is_lost() {
    const REQUESTS: usize = 400_000;
    let fixture = fixture(Limits { response_bytes_max: usize::MAX, ..Limits::default() });
    let (mut reading, mut writing) = fixture.connect().into_split();
    let requests = framed(b"a short one").repeat(REQUESTS);
    let mut responses = vec![0; requests.len()];
    let read_late = async {
        // The broker shares this thread: it has stopped when many turns bring nothing.
        let mut served = None;
        while served != Some(fixture.echo.seen.lock().len()) {
            served = Some(fixture.echo.seen.lock().len());
            for _ in 0..200 {
                tokio::task::yield_now().await;
            }
        }
        assert!(served.is_some_and(|served| (1..REQUESTS).contains(&served)), "{served:?}");
        reading.read_exact(&mut responses).await
    };
    tokio::try_join!(writing.write_all(&requests), read_late).unwrap();
    assert!(responses == requests);
}

#[tokio::test]
async fn connections_with_long_requests_take_turns() {
    let fixture = fixture(Limits::default());
    let mut streams = [fixture.connect(), fixture.connect()];
    for (stream, request) in streams.iter_mut().zip([b"long one", b"long two"]) {
        stream.write_all(&framed(request).repeat(50)).await.unwrap();
    }
    eventually("all are served", async || fixture.echo.seen.lock().len() == 100).await;
    let seen = fixture.echo.seen.lock();
    assert!(seen.chunk_by(|one, next| one == next).all(|turn| turn.len() < 10), "{seen:?}");
}
