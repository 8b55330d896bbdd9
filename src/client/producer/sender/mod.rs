//! The sender task: one event loop that owns all queues and sends batches to their leaders.
//!
//! Slow operations (connecting, metadata, awaiting a response) run in their own tasks and finish with an event. The
//! loop itself never waits, so requests are sent in the order in which it decides on them.

mod deleted;
mod forgetting;
mod halt;
mod invalid;
mod leaderless;
mod outage;
mod producer_id;
mod request_limit;
mod responses;
mod routes;
mod throttle;
pub(super) mod transaction;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

pub use forgetting::producer_expiration;
use forgetting::{Acknowledged, Expiration};
use halt::Halt;
use klamm_net::outgoing::{Connection, Pending, Written};
use klamm_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use klamm_protocol::messages::produce_response::ProduceResponse;
use klamm_protocol::{ErrorCode, Records};
use klamm_types::{BrokerId, Uuid, duration_of_ms, task};
use leaderless::Leaderless;
use outage::Outage;
pub use outage::WaitPolicy;
pub use producer_id::init_producer_id;
use request_limit::RequestLimit;
use throttle::{ResumesAt, Throttling, resumed};
use tokio::sync::{mpsc, oneshot, watch};
pub(super) use transaction::FlushResult;
use transaction::{PartitionAdder, Transaction};

use super::budget::Budget;
use super::delivery::{Delivery, DeliveryCause, ProducerNotice};
use super::error_codes::Outcome;
use super::pool::Pool;
use super::queue::{Batch, ProducerIdAndEpoch, Queue, Rules};
use super::revision::InvalidRecords;
use crate::cluster::{Channel, Cluster};
use crate::config::{Acks, ProducerOptions};
use crate::error::ClientError;
use crate::metadata::TopicMetadata;

/// The first Produce version that identifies topics by id only.
const TOPIC_IDS_FROM: i16 = 13;
/// The first Produce version with which the leader adds partitions to the transaction.
const ADDS_PARTITIONS_FROM: i16 = 12;

pub(super) enum Event {
    /// A topic was opened; its partitions take the next queue indexes. Metadata updates are published to `newest`.
    Opened {
        topic: Arc<TopicMetadata>,
        newest: watch::Sender<Arc<TopicMetadata>>,
    },
    /// A topic has new partitions, which take the next queue indexes.
    PartitionsAdded {
        topic: usize,
        metadata: Arc<TopicMetadata>,
    },
    Sealed {
        queue: usize,
        batch: Batch,
    },
    /// A transaction begins. No batch is queued or in flight.
    Begin {
        identity: ProducerIdAndEpoch,
        adder: Option<PartitionAdder>,
    },
    /// The result of AddPartitionsToTxn for these queues.
    Added {
        queues: Vec<usize>,
        outcome: Result<(), ClientError>,
    },
    /// The caller is aborting the transaction.
    AbortTransaction,
    /// Reply once no batch is queued or in flight.
    Flush(oneshot::Sender<FlushResult>),
    Response {
        broker: BrokerId,
        sent: Vec<(usize, u64)>,
        response: Result<ProduceResponse, ClientError>,
    },
    Connected {
        broker: BrokerId,
        connection: Result<Connection, ClientError>,
    },
    Refreshed {
        topic: usize,
        metadata: Result<Arc<TopicMetadata>, ClientError>,
    },
    ProducerIdReceived(Result<ProducerIdAndEpoch, ClientError>),
    LimitReceived {
        broker: BrokerId,
        limit: RequestLimit,
    },
    ExpirationReceived {
        broker: BrokerId,
        expiration: Duration,
    },
    HaltOnFatalError,
    RecreateTopics(fn(&str)),
    SendNotices(mpsc::UnboundedSender<ProducerNotice>),
    SetWaitPolicy(WaitPolicy),
    ExpectPermission,
    GiveUp,
    HandleInvalidRecords(InvalidRecords),
    ReportThrottling(fn(BrokerId)),
}

pub(super) struct Sender {
    cluster: Cluster,
    options: ProducerOptions,
    rules: Rules,
    pool: Pool,
    budget: Arc<Budget>,
    deliveries: mpsc::UnboundedSender<Delivery>,
    /// Weak, so that the loop ends when the producer is dropped.
    events: mpsc::WeakUnboundedSender<Event>,
    topics: Vec<Topic>,
    routes: Vec<Route>,
    /// Queues that are not empty.
    active: BTreeSet<usize>,
    brokers: HashMap<BrokerId, BrokerState>,
    identity: ProducerIdState,
    /// Set once a transactional producer has begun its first transaction.
    transaction: Option<Transaction>,
    halt: Halt,
    notices: Option<mpsc::UnboundedSender<ProducerNotice>>,
    outage: Outage,
    invalid_records: InvalidRecords,
    /// Set if deleted topics are created again.
    report_recreated: Option<fn(&str)>,
    throttling: Throttling,
    flushes: Vec<oneshot::Sender<FlushResult>>,
    /// When the queues were last checked. Anything due before then needs no timer.
    checked_at: Duration,
}

struct Topic {
    name: Arc<str>,
    id: Uuid,
    /// The queue of each partition.
    queues: Vec<usize>,
    /// Publishes metadata updates to the producer.
    newest: watch::Sender<Arc<TopicMetadata>>,
    /// Since when the cluster says that the topic does not exist.
    missing_since: Option<Duration>,
    /// It is not the topic that was opened, and may have fewer partitions.
    is_recreated: bool,
    is_refreshing: bool,
    failures: u32,
    /// The earliest time of the next metadata refresh.
    refresh_at: Duration,
    /// The latest time of the next refresh, which detects added partitions even if nothing fails.
    stale_at: Duration,
}

/// A partition's queue and its leader.
struct Route {
    topic: usize,
    partition: i32,
    leader: Option<BrokerId>,
    /// Set while records wait and the metadata names no leader.
    leaderless: Option<Leaderless>,
    /// The broker's message, while it rejects the first batch for lack of space.
    disk_full: Option<String>,
    /// When the queue last got a batch while it was empty, or had one acknowledged.
    progress_at: Duration,
    /// The offset after the acknowledged records.
    next_offset_min: i64,
    /// How many offsets below that no acknowledgement accounts for. They have other producers' records, or first copies.
    other_offsets: i64,
    acknowledged: Option<Acknowledged>,
    queue: Queue,
}

#[derive(Default)]
struct BrokerState {
    connection: Option<Connection>,
    is_connecting: bool,
    limit: RequestLimit,
    expiration: Expiration,
    in_flight: usize,
    /// Set when the latest pending response has been forwarded. Each response waits for the previous one, so that a
    /// partition's batches are reported in order.
    newest: Option<ResumesAt>,
    throttled_until: Duration,
}

enum ProducerIdState {
    /// No request is in flight; the next may be sent at `request_at`.
    Idle {
        request_at: Duration,
        failures: u32,
    },
    Requested {
        failures: u32,
    },
}

impl Sender {
    pub(super) fn new(
        cluster: Cluster,
        options: ProducerOptions,
        rules: Rules,
        pool: Pool,
        budget: Arc<Budget>,
        deliveries: mpsc::UnboundedSender<Delivery>,
        events: mpsc::WeakUnboundedSender<Event>,
    ) -> Self {
        Self {
            cluster,
            options,
            rules,
            pool,
            budget,
            deliveries,
            events,
            topics: Vec::new(),
            routes: Vec::new(),
            active: BTreeSet::new(),
            brokers: HashMap::new(),
            identity: ProducerIdState::Idle { request_at: Duration::ZERO, failures: 0 },
            transaction: None,
            halt: Halt::Never,
            notices: None,
            outage: Outage::default(),
            invalid_records: InvalidRecords::default(),
            report_recreated: None,
            throttling: Throttling::default(),
            flushes: Vec::new(),
            checked_at: Duration::ZERO,
        }
    }

    /// Runs until the producer is dropped and no response is pending.
    pub(super) async fn run(mut self, mut events: mpsc::UnboundedReceiver<Event>) {
        let clock = Arc::clone(self.cluster.clock());
        loop {
            let wake_at = self.wake_at();
            let event = tokio::select! {
                biased;
                event = events.recv() => match event {
                    Some(event) => Some(event),
                    None => return,
                },
                () = clock.wait_until(wake_at.unwrap_or(Duration::MAX)), if wake_at.is_some() => None,
            };
            if let Some(event) = event {
                self.handle_event(event);
                while self.halt != Halt::GivenUp
                    && let Ok(event) = events.try_recv()
                {
                    self.handle_event(event);
                }
            }
            if self.halt == Halt::GivenUp {
                return;
            }
            self.report_wait();
            self.expire();
            self.refresh_stale();
            self.send_ready();
            self.complete_flushes();
        }
    }

    fn now(&self) -> Duration {
        self.cluster.clock().elapsed()
    }

    fn handle_event(&mut self, event: Event) {
        match event {
            Event::Opened { topic, newest } => self.open(&topic, newest),
            Event::PartitionsAdded { topic, metadata } => self.grow(topic, &metadata),
            Event::Sealed { queue, batch } => {
                let throttled_until = self.throttled_until(queue);
                self.routes[queue].queue.restart_timeout(throttled_until);
                self.routes[queue].queue.push(batch);
                if self.active.insert(queue) {
                    self.routes[queue].progress_at = self.now();
                }
            }
            Event::Begin { identity, adder } => self.begin(identity, adder),
            Event::Added { queues, outcome } => self.added(queues, outcome),
            Event::AbortTransaction => self.abandon(),
            Event::Flush(done) => {
                self.flushes.retain(|earlier| !earlier.is_closed());
                self.flushes.push(done);
            }
            Event::Response { broker, sent, response } => self.on_response(broker, &sent, response),
            Event::Connected { broker, connection } => self.connected(broker, connection),
            Event::Refreshed { topic, metadata } => self.refreshed(topic, metadata),
            Event::ProducerIdReceived(identity) => self.on_producer_id(identity),
            Event::LimitReceived { broker, limit } => self.brokers.entry(broker).or_default().limit = limit,
            Event::ExpirationReceived { broker, expiration } => {
                self.brokers.entry(broker).or_default().expiration = Expiration::Known(expiration);
            }
            Event::HaltOnFatalError => self.halt = Halt::OnFatalError,
            Event::RecreateTopics(report) => self.report_recreated = Some(report),
            Event::SendNotices(notices) => self.notices = Some(notices),
            Event::SetWaitPolicy(policy) => self.set_wait_policy(policy),
            Event::ExpectPermission => self.outage.expects_permission = true,
            Event::GiveUp => self.give_up(),
            Event::HandleInvalidRecords(policy) => self.invalid_records = policy,
            Event::ReportThrottling(report) => self.throttling.report = Some(report),
        }
    }

    /// Runs `work` in its own task and sends its result to the loop.
    fn spawn_task(&self, work: impl Future<Output = Event> + Send + 'static) {
        // After the producer is dropped, no new work is started.
        if let Some(events) = self.events.upgrade() {
            task::spawn(async move {
                let _ = events.send(work.await);
            });
        }
    }

    fn open(&mut self, metadata: &TopicMetadata, newest: watch::Sender<Arc<TopicMetadata>>) {
        let topic = self.topics.len();
        self.topics.push(Topic {
            name: metadata.name.as_str().into(),
            id: metadata.id,
            queues: Vec::new(),
            newest,
            missing_since: None,
            is_recreated: false,
            is_refreshing: false,
            failures: 0,
            refresh_at: Duration::ZERO,
            stale_at: self.now() + self.cluster.options().metadata_age_max,
        });
        self.grow(topic, metadata);
    }

    /// Adds queues for new partitions. The producer assigns the same indexes.
    fn grow(&mut self, topic: usize, metadata: &TopicMetadata) {
        let queues = &mut self.topics[topic].queues;
        for partition in metadata.partitions.iter().skip(queues.len()) {
            queues.push(self.routes.len());
            self.routes.push(Route {
                topic,
                partition: partition.partition,
                leader: partition.leader,
                leaderless: None,
                disk_full: None,
                progress_at: Duration::ZERO,
                next_offset_min: 0,
                other_offsets: 0,
                acknowledged: None,
                queue: Queue::new(),
            });
        }
    }

    fn send_ready(&mut self) {
        let now = self.now();
        self.checked_at = now;
        if self.has_halted() || self.has_transaction_failed() {
            return;
        }
        if self.active.iter().any(|&queue| self.routes[queue].queue.needs_producer_id(&self.rules)) {
            self.request_producer_id(now);
        }
        let mut by_leader: BTreeMap<BrokerId, Vec<usize>> = BTreeMap::new();
        let mut unknown = Vec::new();
        let active: Vec<usize> = self.active.iter().copied().collect();
        for queue in active {
            let route = &self.routes[queue];
            match route.leader {
                _ if route.queue.send_at(&self.rules).is_none_or(|at| at > now) => {}
                _ if !self.may_write(queue) => unknown.push(queue),
                Some(leader) => by_leader.entry(leader).or_default().push(queue),
                None => self.refresh(route.topic, now),
            }
        }
        self.add_partitions(unknown);
        for (leader, queues) in by_leader {
            self.send_to(leader, queues, now);
        }
    }

    /// Sends requests to one broker until its in-flight limit is reached or no batch is ready.
    fn send_to(&mut self, broker: BrokerId, mut queues: Vec<usize>, now: Duration) {
        let broker_state = self.brokers.entry(broker).or_default();
        if broker_state.limit == RequestLimit::Requesting || broker_state.throttled_until > now {
            return;
        }
        let is_usable = |it: &Connection| it.broken().is_none() && !self.cluster.is_stale(it);
        let Some(connection) = broker_state.connection.clone().filter(is_usable) else {
            // The next connection may reach a different process with different settings.
            broker_state.connection = None;
            broker_state.limit = RequestLimit::NotRequested;
            broker_state.expiration = Expiration::NotRequested;
            if !std::mem::replace(&mut broker_state.is_connecting, true) {
                let cluster = self.cluster.clone();
                self.spawn_task(async move {
                    let connection = cluster.connection(broker, Channel::Produce).await;
                    Event::Connected { broker, connection }
                });
            }
            return;
        };
        let limit = broker_state.limit;
        queues.retain(|&queue| !self.awaits_expiration(queue, broker));
        while !queues.is_empty()
            && self.brokers.get(&broker).is_some_and(|l| l.in_flight < self.options.in_flight_max)
            && !self.requests_limit(broker, &connection, &queues)
        {
            let sent = self.take_batches(&mut queues, limit);
            if !sent.is_empty() {
                self.send_request(broker, &connection, sent);
            }
            queues.retain(|&queue| self.routes[queue].queue.send_at(&self.rules).is_some_and(|at| at <= now));
        }
    }

    /// Takes one batch from each queue, as many as fit in a request.
    fn take_batches(&mut self, queues: &mut [usize], limit: RequestLimit) -> Vec<(usize, u64, bytes::Bytes)> {
        let mut taken = Vec::new();
        let mut size = 0;
        // Rotate for fairness.
        queues.rotate_left(usize::from(queues.len() > 1));
        for &queue in queues.iter() {
            let weight = self.routes[queue].queue.next_weight();
            let disconnects = self.routes[queue].queue.next_disconnects();
            let room = limit.room_beside(taken.len(), disconnects, &self.options);
            if !taken.is_empty() && size + weight > room {
                break;
            }
            let route = &mut self.routes[queue];
            match route.queue.send_next(&self.rules, &self.pool, route.other_offsets) {
                Ok((id, bytes)) => match limit.rejection(bytes.len(), disconnects) {
                    Some(cause) => self.finish_attempt(queue, id, Outcome::TooLarge, Err(cause)),
                    None => {
                        size += bytes.len();
                        taken.push((queue, id, bytes));
                    }
                },
                Err(failed) => {
                    let (batch, error) = *failed;
                    let rejected = DeliveryCause::Rejected {
                        code: ErrorCode::CorruptMessage,
                        message: Some(error.to_string()),
                        records: Vec::new(),
                    };
                    self.report_delivery(queue, batch, Err(rejected));
                }
            }
        }
        taken
    }

    fn send_request(
        &mut self,
        broker: BrokerId,
        connection: &Connection,
        batches: Vec<(usize, u64, bytes::Bytes)>,
    ) {
        let sent: Vec<(usize, u64)> = batches.iter().map(|&(queue, id, _)| (queue, id)).collect();
        let request = self.request(batches);
        let has_ids = request.topic_data.iter().all(|topic| !topic.topic_id.is_zero());
        let at_most = if self.adds_partitions() {
            ADDS_PARTITIONS_FROM - 1
        } else if has_ids {
            i16::MAX
        } else {
            TOPIC_IDS_FROM - 1
        };
        self.has_written();
        let started = connection.version_of::<ProduceRequest>(at_most).and_then(|version| {
            let timeout = self.cluster.options().request_timeout;
            match self.options.acks {
                Acks::None => connection.start_without_response(&request, version).map(Started::NoResponse),
                _ => connection.start(&request, version, timeout).map(Started::Response),
            }
        });
        let broker_state = self.brokers.entry(broker).or_default();
        broker_state.in_flight += 1;
        let waiting = match started {
            Ok(waiting) => waiting,
            Err(error) => return self.on_response(broker, &sent, Err(error.into())),
        };
        let (resumes_at, handled) = watch::channel(None);
        let before = broker_state.newest.replace(handled);
        let Some(events) = self.events.upgrade() else { return };
        let cluster = self.cluster.clone();
        let connection = connection.clone();
        task::spawn(async move {
            let response = match waiting {
                Started::Response(pending) => {
                    let start = before.clone().map(|before| resumed(before, Arc::clone(cluster.clock())));
                    cluster.await_response(broker, &connection, pending.response_timed_from(start)).await
                }
                Started::NoResponse(written) => written.done().await.map(|()| ProduceResponse::default()),
            };
            let throttle_time =
                duration_of_ms(response.as_ref().map_or(0, |response| response.throttle_time_ms));
            let mut resumes = Some(cluster.clock().elapsed() + throttle_time);
            if let Some(mut before) = before {
                resumes = resumes.max(before.wait_for(Option::is_some).await.ok().and_then(|at| *at));
            }
            let _ =
                events.send(Event::Response { broker, sent, response: response.map_err(ClientError::from) });
            resumes_at.send_replace(resumes);
        });
    }

    fn request(&self, batches: Vec<(usize, u64, bytes::Bytes)>) -> ProduceRequest {
        let mut by_topic: BTreeMap<usize, Vec<PartitionProduceData>> = BTreeMap::new();
        for (queue, _, bytes) in batches {
            let route = &self.routes[queue];
            by_topic.entry(route.topic).or_default().push(PartitionProduceData {
                index: route.partition,
                records: Some(Records::Inline(bytes)),
                ..Default::default()
            });
        }
        let topic_data = by_topic.into_iter().map(|(topic, partition_data)| TopicProduceData {
            name: (&*self.topics[topic].name).into(),
            topic_id: self.topics[topic].id,
            partition_data,
            ..Default::default()
        });
        ProduceRequest {
            transactional_id: self.options.transactional_id.as_deref().map(Into::into),
            acks: match self.options.acks {
                Acks::None => 0,
                Acks::Leader => 1,
                Acks::All => -1,
            },
            timeout_ms: i32::try_from(self.cluster.options().request_timeout.as_millis()).unwrap_or(i32::MAX),
            topic_data: topic_data.collect(),
            unknown_tags: if self.options.awaits_sync {
                klamm_protocol::synced::tags()
            } else {
                Default::default()
            },
        }
    }

    /// The next timer deadline.
    fn wake_at(&self) -> Option<Duration> {
        let now = self.checked_at;
        let mut wakes: Vec<Duration> = Vec::from_iter(self.next_wait_report().map(|(at, _)| at));
        for &queue in &self.active {
            let route = &self.routes[queue];
            wakes.extend(self.delivery_timeout().and_then(|timeout| route.queue.expires_at(timeout)));
            let send_at = route.queue.send_at(&self.rules).map(|at| at.max(self.throttled_until(queue)));
            match route.leader {
                // A batch that is already due is waiting for a response or a connection, which are events.
                Some(_) => wakes.extend(send_at.filter(|&at| at > now)),
                None if self.topics[route.topic].is_refreshing => {}
                None => wakes.extend(send_at.map(|at| at.max(self.topics[route.topic].refresh_at))),
            }
            if let (true, ProducerIdState::Idle { request_at, .. }) =
                (route.queue.needs_producer_id(&self.rules), &self.identity)
            {
                wakes.push(*request_at);
            }
        }
        let idle = self.topics.iter().filter(|topic| !topic.is_refreshing);
        wakes.extend(idle.map(|topic| topic.stale_at.max(topic.refresh_at)));
        wakes.into_iter().min()
    }
}

enum Started {
    Response(Pending<ProduceRequest>),
    NoResponse(Written),
}
