//! The pools of memory that connections share. The clock moves only where a test moves it.

use std::time::Duration;

use klamm_net::Limits;
use klamm_net::memory::PoolUsage;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::task::JoinHandle;

use super::{Fixture, LARGE_RESPONSE_BYTES, fixture, framed, is_closed, read_frame};
use crate::support::eventually;

impl Fixture {
    fn pool(&self, name: &str) -> PoolUsage {
        self.pools.usage().into_iter().find(|pool| pool.name == name).unwrap()
    }

    async fn has_waiters(&self, name: &str, count: usize) {
        eventually("requests wait", async || self.pool(name).waiters == count).await;
    }

    /// Sends a request on a new connection, and returns the size of its response.
    fn call(&self, letter: u8, size: usize) -> JoinHandle<usize> {
        let mut stream = self.connect();
        tokio::spawn(async move {
            stream.write_all(&framed(&vec![letter; size])).await.unwrap();
            read_frame(&mut stream).await.len()
        })
    }

    async fn send(&self, bytes: &[u8]) -> UnixStream {
        let mut stream = self.connect();
        stream.write_all(bytes).await.unwrap();
        settle().await;
        stream
    }

    async fn pass_seconds(&self, seconds: u64) {
        for _ in 0..seconds {
            settle().await;
            self.clock.advance(Duration::from_secs(1));
        }
        settle().await;
    }
}

/// The runtime has one thread, and polls its sockets between two yields.
async fn settle() {
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
}

#[tokio::test]
async fn brokers_and_heartbeats_pass_the_producers_that_wait_for_them() {
    let fixture = fixture(Limits::default());
    let mut producers = Vec::from_iter((0..4).map(|_| fixture.call(b'p', 400_000)));
    fixture.has_waiters("large_requests", 2).await;
    assert_eq!(fixture.call(b'x', 60_000).await.unwrap(), 60_000);
    producers.extend((0..40).map(|_| fixture.call(b'p', 60_000)));
    fixture.has_waiters("small_requests", 6).await;
    assert_eq!(
        (fixture.pool("large_requests").used, fixture.pool("small_requests").used),
        (800_000, 34 * 60_000)
    );
    assert_eq!(fixture.call(b'h', 60_000).await.unwrap(), 60_000);
    assert_eq!(fixture.call(b'x', 1_000).await.unwrap(), 1_000);
    for size in [60_000, 400_000].into_iter().cycle() {
        assert_eq!(fixture.call(b'b', size).await.unwrap(), size);
        if producers.iter().all(JoinHandle::is_finished) {
            break;
        }
    }
    for producer in producers {
        assert_eq!(producer.await.unwrap(), 8);
    }
    assert!(fixture.pools.usage().iter().all(|pool| (pool.used, pool.closed) == (0, 0)));
}

#[tokio::test]
async fn a_waiting_connection_gets_its_earlier_response_and_has_no_deadline() {
    let fixture = fixture(Limits::default());
    let (mut reader, mut writer) = fixture.connect().into_split();
    tokio::spawn(async move {
        writer.write_all(&b"ps".map(|letter| framed(&vec![letter; 700_000])).concat()).await.unwrap();
    });
    fixture.has_waiters("large_requests", 1).await;
    let first_request = fixture.call(b'x', 700_000);
    fixture.has_waiters("large_requests", 2).await;
    fixture.pass_seconds(100).await;
    fixture.call(b'b', 8).await.unwrap();
    assert_eq!(reader.read_i32().await.unwrap(), 8);
    assert_eq!(first_request.await.unwrap(), 700_000);
}

#[tokio::test]
async fn a_frozen_sender_is_closed_only_while_another_waits() {
    let fixture = fixture(Limits::default());
    let mut frozen = fixture.send(&framed(&vec![b'x'; 700_000])[..600_000]).await;
    fixture.pass_seconds(10).await;
    assert_eq!(fixture.pool("large_requests").used, 700_000);
    let other = fixture.call(b'x', 700_000);
    fixture.has_waiters("large_requests", 1).await;
    fixture.pass_seconds(1).await;
    assert_eq!(fixture.pool("large_requests").closed, 1);
    assert!(is_closed(&mut frozen).await);
    assert_eq!(other.await.unwrap(), 700_000);
}

#[tokio::test]
async fn a_slow_sender_is_not_stuck() {
    let fixture = fixture(Limits::default());
    let request = framed(&vec![b'x'; 700_000]);
    let (first, rest) = request.split_at(690_000);
    let mut slow = fixture.send(first).await;
    let other = fixture.call(b'x', 700_000);
    fixture.has_waiters("large_requests", 1).await;
    for piece in rest.chunks(500) {
        fixture.pass_seconds(1).await;
        slow.write_all(piece).await.unwrap();
    }
    assert_eq!((read_frame(&mut slow).await.len(), other.await.unwrap()), (700_000, 700_000));
}

#[tokio::test]
async fn a_request_beyond_the_pool_passes_beside_it_if_the_node_has_room() {
    let fixture = fixture(Limits::default());
    let _holder = fixture.send(&framed(&vec![b'p'; 700_000])).await;
    assert_eq!(fixture.call(b'x', 5 << 20).await.unwrap(), 5 << 20);
    fixture.pools.set_state_bytes(12 << 20);
    let mut refused = fixture.send(&framed(&vec![b'x'; 5 << 20])[..1_000]).await;
    assert!(is_closed(&mut refused).await);
    assert_eq!(fixture.pool("oversized_requests").closed, 1);
}

#[tokio::test]
async fn a_decoded_request_is_charged_until_its_response_is_ready() {
    let fixture = fixture(Limits::default());
    let mut waiting = fixture.send(&framed(&[b'w'; 10_000])).await;
    assert_eq!(fixture.pool("other_requests").used, 80_000);
    fixture.echo.notice.notify_one();
    read_frame(&mut waiting).await;
    assert_eq!(fixture.pool("other_requests").used, 0);
}

#[tokio::test]
async fn a_small_batch_passes_the_requests_that_wait() {
    let fixture = fixture(Limits::default());
    let _consumers = Vec::from_iter((0..40).map(|_| fixture.call(b'w', 10_000)));
    eventually("the pool is full", async || fixture.pool("other_requests").waiters > 0).await;
    assert_eq!(fixture.call(b'x', 4_000).await.unwrap(), 4_000);
}

#[tokio::test]
async fn unread_responses_delay_only_large_ones_and_then_give_way() {
    let fixture = fixture(Limits::default());
    let request = framed(b"metadata");
    let _unread = fixture.send(&request).await;
    let mut slow = fixture.send(&request).await;
    let mut postponed = fixture.send(&[request, framed(b"the next")].concat()).await;
    fixture.has_waiters("responses", 1).await;
    assert_eq!(fixture.call(b'x', 700_000).await.unwrap(), 700_000);
    for _ in 0..7 {
        slow.read_exact(&mut [0; 20_000]).await.unwrap();
        fixture.pass_seconds(1).await;
    }
    assert_eq!(fixture.pool("responses").closed, 1);
    assert_eq!(read_frame(&mut postponed).await.len(), LARGE_RESPONSE_BYTES);
    assert_eq!(read_frame(&mut postponed).await, b"the next");
    slow.read_exact(&mut vec![0; LARGE_RESPONSE_BYTES - 140_000]).await.unwrap();
}

#[tokio::test]
async fn a_crowd_whose_responses_lack_room_lets_a_producer_go_first() {
    let fixture = fixture(Limits::default());
    let request = framed(b"metadata");
    let _unread = [fixture.send(&request).await, fixture.send(&request).await, fixture.send(&request).await];
    fixture.has_waiters("responses", 1).await;
    let mut crowd = [(); 20].map(|()| fixture.connect());
    let mut producer = fixture.send(&[]).await;
    for stream in &mut crowd {
        stream.write_all(&request).await.unwrap();
    }
    producer.write_all(&framed(b"a record")).await.unwrap();
    read_frame(&mut producer).await;
    let served_before = fixture.echo.seen.lock().iter().position(|frame| frame == "a record").unwrap();
    assert!(served_before < 10, "{served_before}");
    fixture.has_waiters("responses", 21).await;
}

#[tokio::test]
async fn responses_that_cannot_be_postponed_end_at_twice_the_pool() {
    let fixture = fixture(Limits::default());
    let mut unread = Vec::new();
    for _ in 0..8 {
        unread.push(fixture.send(&framed(b"fetch---")).await);
    }
    let pool = fixture.pool("responses");
    assert_eq!((pool.used / LARGE_RESPONSE_BYTES, pool.closed), (5, 3));
}
