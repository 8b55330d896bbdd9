//! When batches are sealed, by a clock that only the test moves.

use klamm_types::ManualClock;

use super::*;
use crate::config::BATCH_BYTES;

const MS: Duration = Duration::from_millis(1);

struct Run {
    clock: Arc<ManualClock>,
    producer: Producer,
    topic: TopicHandle,
    deliveries: mpsc::UnboundedReceiver<Delivery>,
}

impl Run {
    async fn start(model: &Arc<Mutex<Model>>, options: ProducerOptions) -> Self {
        model.lock().largest_batch = usize::MAX;
        let clock = ManualClock::new(1_000);
        let client = ClientOptions { clock: Arc::clone(&clock) as _, ..ClientOptions::default() };
        let (mut producer, deliveries) = Producer::start(connect_with(model, client).await, options).unwrap();
        let topic = producer.open_topic("t").await.unwrap();
        Self { clock, producer, topic, deliveries }
    }

    async fn of_two_partitions(options: ProducerOptions) -> Self {
        Self::start(&Model::new(1, 0, 2), options).await
    }

    fn append(&mut self, partition: i32) {
        let value = Some(&[0; 100][..]);
        let record = NewRecord { partition: Some(partition), timestamp_ms: 1_000, key: None, value };
        self.producer.append(self.topic, record, &[], 0).unwrap();
    }

    /// The milliseconds until the batch of `partition` is sealed, if `step` precedes each of them.
    fn ms_until_sealed(&mut self, partition: usize, step: impl Fn(&mut Self)) -> u32 {
        for ms in 1..10_000 {
            step(self);
            self.clock.advance(MS);
            self.producer.send_lingering();
            if self.producer.topics[0].open[partition].is_none() {
                return ms;
            }
        }
        panic!("the batch stays open");
    }
}

#[tokio::test]
async fn a_line_after_which_the_input_pauses_leaves_after_5_ms() {
    let mut run = Run::of_two_partitions(ProducerOptions::default()).await;
    run.append(0);
    run.producer.set_input(InputState::Awaited);
    assert_eq!(run.producer.linger_left(), Some(5 * MS));
    assert_eq!(run.ms_until_sealed(0, |_| {}), 5);
}

#[tokio::test]
async fn the_pauses_of_a_trickle_add_up() {
    let mut run = Run::of_two_partitions(ProducerOptions::default()).await;
    let trickle = |run: &mut Run| {
        run.producer.set_input(InputState::Ready);
        run.append(0);
        run.producer.set_input(InputState::Awaited);
    };
    assert_eq!([run.ms_until_sealed(0, trickle), run.ms_until_sealed(0, trickle)], [5, 5]);
}

#[tokio::test]
async fn while_input_is_ready_a_rare_key_waits_100_ms_and_a_growing_batch_a_second() {
    let mut run = Run::of_two_partitions(ProducerOptions::default()).await;
    run.append(1);
    assert_eq!(run.ms_until_sealed(1, |run| run.append(0)), 100);
    assert_eq!(run.ms_until_sealed(0, |run| run.append(0)), 900);
}

#[tokio::test]
async fn a_given_linger_holds_whether_or_not_input_is_ready() {
    for (ms, state) in [(5, InputState::Ready), (2_000, InputState::Ready), (300, InputState::Awaited)] {
        let mut run =
            Run::of_two_partitions(ProducerOptions { linger: Some(ms * MS), ..Default::default() }).await;
        run.producer.set_input(state);
        assert_eq!(run.ms_until_sealed(0, |run| run.append(0)), ms);
    }
}

#[tokio::test]
async fn batches_stay_large_when_many_partitions_fill_the_buffer() {
    const BUFFER_BYTES: usize = 64 << 10;
    for partitions in [4, 24, 100] {
        let options = ProducerOptions { buffer_bytes: BUFFER_BYTES, ..Default::default() };
        let mut run = Run::start(&Model::new(1, 0, partitions as _), options).await;
        for number in 0..6_000 {
            run.append(number % partitions);
            run.producer.wait_for_capacity().await;
        }
        run.producer.flush().await;
        let (mut batches, mut bytes) = (0, 0);
        while let Ok(delivery) = run.deliveries.try_recv() {
            assert!(delivery.outcome.is_ok());
            batches += 1;
            bytes += delivery.batch.len();
        }
        // Sealing all of them at once gives less than an equal share.
        assert!(bytes / batches > BUFFER_BYTES / partitions as usize, "{partitions}: {bytes} in {batches}");
    }
}

#[tokio::test]
async fn a_batch_that_waits_for_capacity_in_an_outage_times_out_no_later_for_that() {
    let timeout = 20_000 * MS;
    let model = Model::new(1, 0, 2);
    let options = ProducerOptions { buffer_bytes: 1_000, delivery_timeout: timeout, ..Default::default() };
    let mut run = Run::start(&model, options).await;
    // The sender does not run until the end, so nothing is sent.
    run.append(1);
    while run.producer.has_capacity() {
        run.append(0);
    }
    // The wait seals the larger batch at once, and the other one after a second.
    for step in [1_000 * MS, Duration::ZERO] {
        tokio::select! {
            biased;
            () = run.producer.wait_for_capacity() => panic!("nothing was acknowledged"),
            () = std::future::ready(()) => run.clock.advance(step),
        }
    }
    assert_eq!(run.producer.linger_left(), None);
    run.clock.advance(timeout + 5 * MS - 1_000 * MS);
    for _ in 0..2 {
        let error = run.deliveries.recv().await.unwrap().outcome.unwrap_err();
        assert!(matches!(error.cause, DeliveryCause::TimedOut { after, .. } if after >= timeout), "{error}");
    }
}

#[tokio::test]
async fn bulk_input_fills_requests_unless_that_could_be_too_large() {
    let value = vec![0; 50_000];
    let cases = [
        (ProducerOptions::default(), usize::MAX, 19),
        (ProducerOptions::default(), 300_000, 5),
        (ProducerOptions { acks: Acks::None, ..Default::default() }, usize::MAX, 5),
        (ProducerOptions { batch_bytes: Some(BATCH_BYTES), ..Default::default() }, usize::MAX, 5),
    ];
    for (options, topic_limit, expected) in cases {
        let model = Model::new(1, 0, 1);
        let mut run = Run::start(&model, options).await;
        model.lock().largest_batch = topic_limit;
        let mut open_max = 0;
        for count in [110, 20] {
            open_max = 0;
            for _ in 0..count {
                let record = NewRecord { timestamp_ms: 1_000, value: Some(&value), ..Default::default() };
                run.producer.append(run.topic, record, &[], 0).unwrap();
                open_max = open_max.max(run.producer.open_bytes / value.len());
            }
            run.producer.flush().await;
        }
        assert_eq!(open_max, expected, "{topic_limit}");
        while let Ok(delivery) = run.deliveries.try_recv() {
            assert!(delivery.outcome.is_ok(), "{:?}", delivery.outcome);
        }
    }
}
