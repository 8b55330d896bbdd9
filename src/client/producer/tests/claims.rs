//! What a producer reports against a broker that restarts, forgets producers, changes its size limit and shares its partition.
//!
//! Such a broker can store a record twice or out of order, whatever the producer does. So these tests check the reports: each must
//! be true, and must name every such record.

use std::collections::BTreeSet;

use klamm_test_support::simulation::{Simulation, count};

use super::*;

/// The tag of another producer's records.
const FOREIGN: u64 = u64::MAX;
const LIMIT_LOW: usize = 500;
const LIMIT_HIGH: usize = 8_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fault {
    DropsRequest,
    /// This response and those of the other batches in flight.
    DropsResponses,
    LacksReplicas,
    LosesLeadershipAfterAppend,
    FailsBeforeAppend,
    FailsAfterAppend,
    LoadsSnapshot,
    ForgetsProducer,
    /// As Kafka 2.4 does once the producer's records are deleted.
    DeniesProducer,
    AppendsForeignRecord,
    ChangesLimit,
    LosesLastBatch,
}

impl Fault {
    fn name(self) -> &'static str {
        match self {
            Self::DropsRequest => "dropped request",
            Self::DropsResponses => "dropped responses",
            Self::LacksReplicas => "too few replicas",
            Self::LosesLeadershipAfterAppend => "new leader after the append",
            Self::FailsBeforeAppend => "unknown error before the append",
            Self::FailsAfterAppend => "unknown error after the append",
            Self::LoadsSnapshot => "loaded snapshot",
            Self::ForgetsProducer => "forgotten producer",
            Self::DeniesProducer => "unknown producer ID",
            Self::AppendsForeignRecord => "record of another producer",
            Self::ChangesLimit => "changed size limit",
            Self::LosesLastBatch => "lost batch",
        }
    }
}

const TRANSIENT: [Fault; 8] = [
    Fault::DropsRequest,
    Fault::DropsResponses,
    Fault::LacksReplicas,
    Fault::LosesLeadershipAfterAppend,
    Fault::FailsBeforeAppend,
    Fault::FailsAfterAppend,
    Fault::LoadsSnapshot,
    Fault::AppendsForeignRecord,
];

type Schedule = Box<dyn FnMut(u64) -> Vec<Fault> + Send>;

struct Broker {
    model: Arc<Mutex<Model>>,
    /// The faults for a batch, by its first tag.
    schedule: Schedule,
    log: Log,
    limit: usize,
    /// The tags that a power failure has taken.
    lost: BTreeSet<u64>,
    history: Vec<String>,
}

impl Broker {
    fn respond(&mut self, mut request: MockRequest) -> MockResponse {
        if request.key() != ApiKey::Produce {
            return self.model.lock().respond(request);
        }
        let produce: ProduceRequest = request.read();
        let Some(Records::Inline(bytes)) = &produce.topic_data[0].partition_data[0].records else {
            panic!("no records")
        };
        let tag = tags_of(bytes)[0];
        let faults = (self.schedule)(tag);
        faults.iter().for_each(|&fault| self.change_state(fault));
        let outcome = self.append(bytes, &faults);
        let header = BatchRef::first(bytes).unwrap().header;
        let (id, sequence) = (header.producer_id, header.base_sequence);
        self.history.push(format!("{:?} as {id}/{sequence}: {faults:?} {outcome:?}", tags_of(bytes)));
        let Some((code, base_offset)) = outcome else { return MockResponse::Close };
        if faults.contains(&Fault::DropsResponses) {
            count(Fault::DropsResponses.name());
            return MockResponse::CloseWhenIdle;
        }
        let partition =
            PartitionProduceResponse { error_code: code.code(), base_offset, ..Default::default() };
        let topic = TopicProduceResponse {
            topic_id: TOPIC_ID,
            partition_responses: vec![partition],
            ..Default::default()
        };
        request.respond(&ProduceResponse { responses: vec![topic], ..Default::default() })
    }

    fn change_state(&mut self, fault: Fault) {
        let is_known = !self.log.producers.is_empty();
        match fault {
            Fault::LoadsSnapshot if is_known => self.log.load_snapshot(),
            Fault::ForgetsProducer if is_known => self.log.producers.clear(),
            Fault::AppendsForeignRecord => self.log.tags.push(FOREIGN),
            Fault::ChangesLimit => self.limit = LIMIT_LOW + LIMIT_HIGH - self.limit,
            Fault::LosesLastBatch => {
                let known = self.log.producers.values_mut().next().unwrap();
                let (_, _, offset) = known.pop_back().unwrap();
                self.lost.extend(self.log.tags.drain(offset as usize..));
            }
            _ => return,
        }
        count(fault.name());
    }

    /// `None` if the request is dropped.
    fn append(&mut self, bytes: &[u8], faults: &[Fault]) -> Option<(ErrorCode, i64)> {
        let strikes = |fault: Fault| {
            if faults.contains(&fault) {
                count(fault.name());
            }
            faults.contains(&fault)
        };
        if strikes(Fault::DropsRequest) {
            return None;
        }
        if strikes(Fault::LacksReplicas) {
            return Some((ErrorCode::NotEnoughReplicas, -1));
        }
        if strikes(Fault::DeniesProducer) {
            return Some((ErrorCode::UnknownProducerId, -1));
        }
        if strikes(Fault::FailsBeforeAppend) {
            return Some((ErrorCode::UnknownServerError, -1));
        }
        if bytes.len() > self.limit {
            return Some((ErrorCode::MessageTooLarge, -1));
        }
        Some(match self.log.append(bytes) {
            (ErrorCode::None, _) if strikes(Fault::FailsAfterAppend) => (ErrorCode::UnknownServerError, -1),
            (ErrorCode::None, _) if strikes(Fault::LosesLeadershipAfterAppend) => {
                (ErrorCode::NotLeaderOrFollower, -1)
            }
            outcome => outcome,
        })
    }
}

struct Input {
    /// The size of each record's value.
    sizes: Vec<usize>,
    batch_bytes: usize,
    /// A broker may forget a producer of old timestamps at any time.
    is_old: bool,
}

impl Input {
    fn lines(sizes: &[usize]) -> Self {
        Self { sizes: sizes.to_vec(), batch_bytes: 1, is_old: true }
    }
}

struct Run {
    broker: Arc<Mutex<Broker>>,
    reported: Reported,
    /// The tags that the producer has called possible duplicates.
    doubtful: BTreeSet<u64>,
}

async fn run(input: &Input, schedule: Schedule) -> Run {
    let broker = Arc::new(Mutex::new(Broker {
        model: Model::new(1, 0, 1),
        schedule,
        log: Log::default(),
        limit: LIMIT_HIGH,
        lost: BTreeSet::new(),
        history: Vec::new(),
    }));
    let served = Arc::clone(&broker);
    let bootstrap = Fake::bootstrap(move |request| served.lock().respond(request));
    let backoff = Backoff { first: Duration::ZERO, max: Duration::ZERO };
    let cluster = Cluster::connect(bootstrap, ClientOptions { backoff, ..Default::default() }).await.unwrap();
    let timestamp_ms = if input.is_old { 1_000 } else { cluster.clock().now_ms() };
    let options = ProducerOptions { batch_bytes: Some(input.batch_bytes), ..Default::default() };
    let (mut producer, deliveries) = Producer::start(cluster, options).unwrap();
    producer.handle_invalid_records(InvalidRecords { skips_too_large: true, ..Default::default() });
    let mut notices = producer.notices();
    let topic = producer.open_topic("t").await.unwrap();
    for (tag, size) in (0_u64..).zip(&input.sizes) {
        let value = tag.to_le_bytes().repeat(size / 8);
        let record = NewRecord { partition: Some(0), timestamp_ms, key: None, value: Some(&value) };
        producer.append(topic, record, &[], tag).unwrap();
    }
    producer.flush().await;
    drop(producer);
    let reported = reports(deliveries).await;
    let mut doubtful = BTreeSet::new();
    while let Ok(notice) = notices.try_recv() {
        if let ProducerNotice::MaybeDuplicated { tags, .. } = notice {
            doubtful.extend(tags.iter());
        }
    }
    Run { broker, reported, doubtful }
}

impl Run {
    fn check(&self, input: &Input) {
        let broker = self.broker.lock();
        let log = &broker.log.tags;
        let about = || format!("log {log:?}\n{}", broker.history.join("\n"));
        assert_eq!(self.reported.len(), input.sizes.len(), "{}", about());
        let mut last_place = None;
        for (tag, (_, end)) in &self.reported {
            let places: Vec<usize> = (0..log.len()).filter(|&place| log[place] == *tag).collect();
            match end {
                Ok(_) if broker.lost.contains(tag) => {}
                Ok(offset) => {
                    assert!(!places.is_empty(), "{tag} is acknowledged and missing; {}", about());
                    let is_there = offset.is_none_or(|offset| places.contains(&(offset as usize)));
                    assert!(is_there, "{tag} is not at {offset:?}; {}", about());
                    assert!(
                        places.len() == 1 || self.doubtful.contains(tag),
                        "{tag} is doubled; {}",
                        about()
                    );
                    let place = places.iter().copied().find(|&place| Some(place) > last_place);
                    assert!(place.is_some(), "{tag} is out of order; {}", about());
                    last_place = place;
                }
                Err(DeliveryError { cause: DeliveryCause::Reordered { offset }, .. }) => {
                    let is_there = places.iter().any(|&place| place >= *offset as usize);
                    assert!(is_there, "{tag} is not in the batch at {offset}; {}", about());
                }
                Err(error) if error.maybe_written => {}
                Err(error) => assert!(places.is_empty(), "{tag} is stored despite '{error}'; {}", about()),
            }
        }
    }

    fn failed(&self) -> Vec<u64> {
        self.reported.iter().filter(|(_, (_, end))| end.is_err()).map(|(tag, _)| *tag).collect()
    }

    fn log(&self) -> Vec<u64> {
        self.broker.lock().log.tags.clone()
    }
}

/// Each entry strikes once, at the first attempt of its tag after the entry before it.
fn script(steps: &[(u64, &[Fault])]) -> Schedule {
    let mut steps: VecDeque<(u64, Vec<Fault>)> = steps.iter().map(|(tag, it)| (*tag, it.to_vec())).collect();
    Box::new(move |tag| {
        let is_due = steps.front().is_some_and(|(due, _)| *due == tag);
        if is_due { steps.pop_front().unwrap().1 } else { Vec::new() }
    })
}

/// Runs 40 records for each seed, and requires each of `faults` to take effect.
fn check_random_schedules(faults: &[Fault], is_old: bool) {
    let names: Vec<&str> = faults.iter().map(|fault| fault.name()).collect();
    Simulation::with_seeds(30, 1_000).requiring(&names).run(|seed| {
        let mut dice = Dice::new(seed);
        let mut size = || [8, 8, 8, 8, 200, 200, 1_000, 16_000][dice.roll(8) as usize];
        let sizes = (0..40).map(|_| size()).collect();
        let input = Input { sizes, batch_bytes: [1, 600][seed as usize % 2], is_old };
        let odds = 8 + seed % 30;
        let kinds = faults.to_vec();
        let schedule = move |_| kinds.iter().copied().filter(|_| dice.roll(odds) == 0).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let run = runtime.block_on(run(&input, Box::new(schedule)));
        run.check(&input);
        if faults == TRANSIENT {
            let own: Vec<u64> = run.log().into_iter().filter(|&tag| tag != FOREIGN).collect();
            assert!(own.is_sorted_by(|a, b| a < b), "{own:?}");
        }
    });
}

#[test]
fn a_broker_that_remembers_the_producer_stores_nothing_twice_or_out_of_order() {
    check_random_schedules(&TRANSIENT, false);
}

#[test]
fn reports_are_true_if_the_broker_forgets_the_producer() {
    check_random_schedules(
        &[&TRANSIENT[..], &[Fault::ForgetsProducer, Fault::DeniesProducer]].concat(),
        true,
    );
}

#[test]
fn reports_are_true_if_the_size_limit_changes() {
    check_random_schedules(&[&TRANSIENT[..], &[Fault::ChangesLimit]].concat(), false);
}

#[tokio::test]
async fn an_acknowledgement_of_a_broker_that_has_forgotten_the_producer_confirms_nothing() {
    let input = Input::lines(&[8; 6]);
    let schedule = script(&[
        (2, &[Fault::LosesLastBatch, Fault::DropsResponses]),
        (2, &[]),
        (3, &[Fault::ForgetsProducer, Fault::AppendsForeignRecord, Fault::AppendsForeignRecord]),
    ]);
    let run = run(&input, schedule).await;
    run.check(&input);
    assert_eq!((run.log(), run.failed()), (vec![0, FOREIGN, FOREIGN, 3, 4, 5], vec![2]));
}

#[tokio::test]
async fn the_sequence_number_of_a_batch_that_may_be_stored_is_not_reused() {
    let input = Input::lines(&[8; 2]);
    let run = run(&input, script(&[(0, &[Fault::FailsAfterAppend])])).await;
    run.check(&input);
    assert_eq!((run.log(), run.failed()), (vec![0, 1], vec![0]));
}

#[tokio::test]
async fn a_batch_that_a_later_one_has_overtaken_is_reported() {
    let input = Input::lines(&[8; 3]);
    let schedule = script(&[(1, &[Fault::ForgetsProducer, Fault::LacksReplicas])]);
    let run = run(&input, schedule).await;
    run.check(&input);
    assert_eq!(run.failed(), [1]);
}

#[tokio::test]
async fn lost_responses_near_an_oversized_record_cost_no_other_record() {
    for first_silent in 1..6 {
        let input = Input { is_old: false, ..Input::lines(&[8, 8, 16_000, 8, 16_000, 8, 8]) };
        let run = run(&input, script(&[(first_silent, &[Fault::DropsResponses])])).await;
        run.check(&input);
        assert_eq!((run.log(), run.failed()), (vec![0, 1, 3, 5, 6], vec![2, 4]), "{first_silent}");
    }
}
