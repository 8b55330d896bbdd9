//! The capacity of a producer whose backlog is limited by time.

use klamm_types::ManualClock;

use super::*;

const BACKLOG: Duration = Duration::from_millis(100);

/// Appends kibibytes while there is capacity, and waits for their delivery. Returns their number.
async fn fill_and_flush(producer: &mut Producer, topic: TopicHandle) -> u64 {
    let mut count = 0;
    while producer.has_capacity() {
        let record =
            NewRecord { partition: Some(0), timestamp_ms: 1_000, key: None, value: Some(&[0; 1_024]) };
        producer.append(topic, record, &[], count).unwrap();
        count += 1;
    }
    producer.flush().await;
    count
}

#[tokio::test]
async fn the_capacity_grows_with_quick_responses_and_shrinks_with_slow_ones() {
    let (model, clock, delay) =
        (Model::new(1, 0, 1), ManualClock::new(1_000), Arc::new(Mutex::new(Duration::ZERO)));
    model.lock().largest_batch = usize::MAX;
    let (broker_clock, broker_delay) = (Arc::clone(&clock), Arc::clone(&delay));
    let bootstrap = Fake::bootstrap(move |request| {
        broker_clock.advance(*broker_delay.lock());
        model.lock().respond(request)
    });
    let cluster =
        Cluster::connect(bootstrap, ClientOptions { clock, ..ClientOptions::default() }).await.unwrap();
    let options = ProducerOptions { batch_bytes: Some(64 << 10), ..Default::default() };
    let (mut producer, _deliveries) = Producer::start(cluster, options).unwrap();
    let topic = producer.open_topic("t").await.unwrap();
    producer.limit_backlog(BACKLOG);
    let first = fill_and_flush(&mut producer, topic).await;
    *delay.lock() = 3 * BACKLOG;
    let after_quick = fill_and_flush(&mut producer, topic).await;
    let after_slow = fill_and_flush(&mut producer, topic).await;
    assert!(after_slow < first && first < after_quick, "{first}, {after_quick}, {after_slow}");
}
