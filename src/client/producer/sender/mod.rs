//! The task that gets batches to their leaders: one loop over events, all state in one place.
//!
//! Everything slow (connecting, metadata, waiting for an answer) is a task of its own that ends in an event;
//! the loop itself only decides and queues requests, so that the order of requests is the order of decisions.

mod answers;
mod halt;
mod identity;
mod leaderless;
mod request_limit;
mod routes;
mod transaction;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;
use std::time::Duration;

use halt::Halt;
use klamm_net::outgoing::{Connection, Pending, Written};
use klamm_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use klamm_protocol::messages::produce_response::ProduceResponse;
use klamm_protocol::{ErrorCode, Records};
use klamm_types::{BrokerId, Uuid, task};
use leaderless::Leaderless;
use request_limit::{PARTITION_OVERHEAD_BYTES, RequestLimit};
use tokio::sync::{mpsc, oneshot, watch};
pub(super) use transaction::Settled;
use transaction::Transaction;

use super::budget::Budget;
use super::delivery::{Delivery, DeliveryCause};
use super::pool::Pool;
use super::queue::{Batch, Identity, Outcome, Queue, Rules};
use super::transactions::Adder;
use crate::cluster::{Cluster, Lane};
use crate::config::{Acks, ProducerOptions};
use crate::error::ClientError;
use crate::metadata::TopicMetadata;

/// The first Produce version that names topics by their ids alone.
const TOPIC_IDS_FROM: i16 = 13;
/// The first Produce version with which leaders tell the coordinator of their partitions.
const ADDS_PARTITIONS_FROM: i16 = 12;

/// What the loop hears.
pub(super) enum Event {
    /// A topic was opened: its partitions become the next queues. What is heard of it later is told to `newest`.
    Opened {
        topic: Arc<TopicMetadata>,
        newest: watch::Sender<Arc<TopicMetadata>>,
    },
    /// A topic has more partitions than before: the new ones become the next queues.
    Grown {
        topic: usize,
        metadata: Arc<TopicMetadata>,
    },
    /// A batch for a queue.
    Sealed {
        queue: usize,
        batch: Batch,
    },
    /// A transaction begins: nothing is on its way.
    Begin {
        identity: Identity,
        adder: Option<Adder>,
    },
    /// The coordinator has been told of the partitions of these queues, or not.
    Added {
        queues: Vec<usize>,
        outcome: Result<(), ClientError>,
    },
    /// The transaction is not wanted any more.
    Abandon,
    /// Answer once nothing is on its way.
    Flush(oneshot::Sender<Settled>),
    Answered {
        broker: BrokerId,
        sent: Vec<(usize, u64)>,
        answer: Result<ProduceResponse, ClientError>,
    },
    Connected {
        broker: BrokerId,
        connection: Result<Connection, ClientError>,
    },
    Refreshed {
        topic: usize,
        metadata: Result<Arc<TopicMetadata>, ClientError>,
    },
    Identified(Result<Identity, ClientError>),
    Limited {
        broker: BrokerId,
        limit: RequestLimit,
    },
    HaltOnFatalError,
    ReportWaits(fn(&ClientError)),
}

/// The loop's state.
pub(super) struct Sender {
    cluster: Cluster,
    options: ProducerOptions,
    rules: Rules,
    pool: Pool,
    budget: Arc<Budget>,
    deliveries: mpsc::UnboundedSender<Delivery>,
    /// Weak, so that the loop ends when the producer is gone.
    events: mpsc::WeakUnboundedSender<Event>,
    topics: Vec<Topic>,
    roads: Vec<Road>,
    /// Queues that are not empty.
    active: BTreeSet<usize>,
    links: HashMap<BrokerId, Link>,
    identity: IdentityState,
    /// Of a producer that has transactions, once the first has begun.
    transaction: Option<Transaction>,
    halt: Halt,
    /// Is told why records wait for a leader.
    report_wait: fn(&ClientError),
    flushes: Vec<oneshot::Sender<Settled>>,
    /// When it was last looked for what can be sent: what was due then is not due again.
    looked_at: Duration,
}

struct Topic {
    name: Arc<str>,
    id: Uuid,
    /// The queue of each partition.
    queues: Vec<usize>,
    /// Where the producer sees what is heard of the topic.
    newest: watch::Sender<Arc<TopicMetadata>>,
    is_refreshing: bool,
    failures: u32,
    /// Not before this time.
    refresh_at: Duration,
    /// By this time at the latest: partitions are added while nothing fails.
    stale_at: Duration,
}

/// One partition: its queue and where it leads.
struct Road {
    topic: usize,
    partition: i32,
    leader: Option<BrokerId>,
    /// Set while records wait and the metadata names no leader.
    leaderless: Option<Leaderless>,
    queue: Queue,
}

#[derive(Default)]
struct Link {
    connection: Option<Connection>,
    is_connecting: bool,
    limit: RequestLimit,
    in_flight: usize,
    /// Ends when the newest answer that is awaited has been heard: the next one is heard behind it, so that batches of
    /// a partition are reported in their order.
    newest: Option<oneshot::Receiver<()>>,
}

enum IdentityState {
    /// None is being asked for; not before this time.
    Idle {
        ask_at: Duration,
        failures: u32,
    },
    Asked {
        failures: u32,
    },
}

impl Sender {
    pub(super) fn new(
        cluster: Cluster,
        options: ProducerOptions,
        rules: Rules,
        (pool, budget): (Pool, Arc<Budget>),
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
            roads: Vec::new(),
            active: BTreeSet::new(),
            links: HashMap::new(),
            identity: IdentityState::Idle { ask_at: Duration::ZERO, failures: 0 },
            transaction: None,
            halt: Halt::Never,
            report_wait: |_| (),
            flushes: Vec::new(),
            looked_at: Duration::ZERO,
        }
    }

    /// Runs until the producer is gone and no answer is due.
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
                self.hear(event);
                while let Ok(event) = events.try_recv() {
                    self.hear(event);
                }
            }
            self.expire();
            self.refresh_what_is_stale();
            self.send_what_can_be_sent();
            self.answer_flushes();
        }
    }

    fn now(&self) -> Duration {
        self.cluster.clock().elapsed()
    }

    fn hear(&mut self, event: Event) {
        match event {
            Event::Opened { topic, newest } => self.open(&topic, newest),
            Event::Grown { topic, metadata } => self.grow(topic, &metadata),
            Event::Sealed { queue, batch } => {
                self.roads[queue].queue.push(batch);
                self.active.insert(queue);
            }
            Event::Begin { identity, adder } => self.begin(identity, adder),
            Event::Added { queues, outcome } => self.added(queues, outcome),
            Event::Abandon => self.abandon(),
            Event::Flush(done) => self.flushes.push(done),
            Event::Answered { broker, sent, answer } => self.answered(broker, &sent, answer),
            Event::Connected { broker, connection } => self.connected(broker, connection),
            Event::Refreshed { topic, metadata } => self.refreshed(topic, metadata),
            Event::Identified(identity) => self.identified(identity),
            Event::Limited { broker, limit } => self.links.entry(broker).or_default().limit = limit,
            Event::HaltOnFatalError => self.halt = Halt::OnFatalError,
            Event::ReportWaits(report) => self.report_wait = report,
        }
    }

    /// Runs `work` beside the loop; what it ends in is heard.
    fn beside(&self, work: impl Future<Output = Event> + Send + 'static) {
        // A producer that is gone has nothing more to be told, but for batches: they end in `run`.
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
            is_refreshing: false,
            failures: 0,
            refresh_at: Duration::ZERO,
            stale_at: self.now() + self.cluster.options().metadata_age_max,
        });
        self.grow(topic, metadata);
    }

    /// Adds the queues of partitions that are not known yet. The producer numbers them alike.
    fn grow(&mut self, topic: usize, metadata: &TopicMetadata) {
        let queues = &mut self.topics[topic].queues;
        for partition in metadata.partitions.iter().skip(queues.len()) {
            queues.push(self.roads.len());
            self.roads.push(Road {
                topic,
                partition: partition.partition,
                leader: partition.leader,
                leaderless: None,
                queue: Queue::new(),
            });
        }
    }

    // --- sending ---

    fn send_what_can_be_sent(&mut self) {
        let now = self.now();
        self.looked_at = now;
        if self.has_halted() || self.has_given_up() {
            return;
        }
        if self.active.iter().any(|&queue| self.roads[queue].queue.wants_identity(&self.rules)) {
            self.ask_for_identity(now);
        }
        let mut by_leader: BTreeMap<BrokerId, Vec<usize>> = BTreeMap::new();
        let mut unknown = Vec::new();
        let active: Vec<usize> = self.active.iter().copied().collect();
        for queue in active {
            let road = &self.roads[queue];
            match road.leader {
                _ if road.queue.send_at(&self.rules).is_none_or(|at| at > now) => {}
                _ if !self.may_write(queue) => unknown.push(queue),
                Some(leader) => by_leader.entry(leader).or_default().push(queue),
                None => self.refresh(road.topic, now),
            }
        }
        self.add_partitions(unknown);
        for (leader, queues) in by_leader {
            self.send_to(leader, queues, now);
        }
    }

    /// Fills requests to one broker until its window or the queues are exhausted.
    fn send_to(&mut self, broker: BrokerId, mut queues: Vec<usize>, now: Duration) {
        let link = self.links.entry(broker).or_default();
        if link.limit == RequestLimit::Asking {
            return;
        }
        let Some(connection) = link.connection.clone().filter(|c| c.broken().is_none()) else {
            // Another process may answer next.
            (link.connection, link.limit) = (None, RequestLimit::Unasked);
            if !std::mem::replace(&mut link.is_connecting, true) {
                let cluster = self.cluster.clone();
                self.beside(async move {
                    let connection = cluster.connection(broker, Lane::Produce).await;
                    Event::Connected { broker, connection }
                });
            }
            return;
        };
        let limit = link.limit;
        while !queues.is_empty()
            && self.links.get(&broker).is_some_and(|l| l.in_flight < self.options.in_flight_max)
            && !self.asks_for_limit(broker, &connection, &queues)
        {
            let sent = self.take_batches(&mut queues, limit);
            if !sent.is_empty() {
                self.send_request(broker, &connection, sent);
            }
            queues.retain(|&queue| self.roads[queue].queue.send_at(&self.rules).is_some_and(|at| at <= now));
        }
    }

    /// One batch of each queue, as many as fit a request.
    fn take_batches(&mut self, queues: &mut [usize], limit: RequestLimit) -> Vec<(usize, u64, bytes::Bytes)> {
        let (mut taken, mut size) = (Vec::new(), 0);
        // Who was first last time is last this time.
        queues.rotate_left(usize::from(queues.len() > 1));
        for &queue in queues.iter() {
            let weight = self.roads[queue].queue.next_weight();
            let room = limit.room().saturating_sub((taken.len() + 1) * PARTITION_OVERHEAD_BYTES);
            if !taken.is_empty() && size + weight > room.min(self.options.request_bytes_max) {
                break;
            }
            let drops = self.roads[queue].queue.next_drops();
            match self.roads[queue].queue.send_next(&self.rules, &self.pool) {
                Ok((id, bytes)) => match limit.refusal(bytes.len(), drops) {
                    Some(cause) => self.settle(queue, id, Outcome::TooLarge, Err(cause)),
                    None => {
                        size += bytes.len();
                        taken.push((queue, id, bytes));
                    }
                },
                Err(failed) => {
                    let (batch, error) = *failed;
                    let refused = DeliveryCause::Refused {
                        code: ErrorCode::CorruptMessage,
                        message: Some(error.to_string()),
                        records: Vec::new(),
                    };
                    self.over(queue, batch, Err(refused));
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
        let at_most = match has_ids {
            _ if self.adds_partitions() => ADDS_PARTITIONS_FROM - 1,
            true => i16::MAX,
            false => TOPIC_IDS_FROM - 1,
        };
        self.has_written();
        let started = connection.version_of::<ProduceRequest>(at_most).and_then(|version| {
            let timeout = self.cluster.options().request_timeout;
            match self.options.acks {
                Acks::None => connection.start_unanswered(&request, version).map(Started::Unanswered),
                _ => connection.start(&request, version, timeout).map(Started::Answered),
            }
        });
        let link = self.links.entry(broker).or_default();
        link.in_flight += 1;
        let waiting = match started {
            Ok(waiting) => waiting,
            Err(error) => return self.answered(broker, &sent, Err(error.into())),
        };
        let (is_heard, heard) = oneshot::channel::<()>();
        let before = link.newest.replace(heard);
        let Some(events) = self.events.upgrade() else { return };
        let (cluster, connection) = (self.cluster.clone(), connection.clone());
        task::spawn(async move {
            let answer = match waiting {
                Started::Answered(pending) => cluster.answer((broker, &connection), pending.answer()).await,
                Started::Unanswered(written) => written.done().await.map(|()| ProduceResponse::default()),
            };
            if let Some(before) = before {
                let _ = before.await;
            }
            let _ = events.send(Event::Answered { broker, sent, answer: answer.map_err(ClientError::from) });
            drop(is_heard);
        });
    }

    fn request(&self, batches: Vec<(usize, u64, bytes::Bytes)>) -> ProduceRequest {
        let mut by_topic: BTreeMap<usize, Vec<PartitionProduceData>> = BTreeMap::new();
        for (queue, _, bytes) in batches {
            let road = &self.roads[queue];
            by_topic.entry(road.topic).or_default().push(PartitionProduceData {
                index: road.partition,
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
            ..Default::default()
        }
    }

    // --- time ---

    fn expire(&mut self) {
        let (now, patience) = (self.now(), self.options.delivery_timeout);
        let active: Vec<usize> = self.active.iter().copied().collect();
        for queue in active {
            while let Some(batch) = self.roads[queue].queue.expire(now, patience) {
                self.over(queue, batch, Err(DeliveryCause::GaveUp { after: patience, last: None }));
            }
        }
    }

    /// When something is to be done though nothing is heard.
    fn wake_at(&self) -> Option<Duration> {
        let now = self.looked_at;
        let roads = self.active.iter().map(|&queue| &self.roads[queue]);
        let mut wakes: Vec<Duration> = Vec::new();
        for road in roads {
            wakes.extend(road.queue.expires_at(self.options.delivery_timeout));
            let send_at = road.queue.send_at(&self.rules);
            match road.leader {
                // What could be sent by now waits for an answer or a connection, which are heard.
                Some(_) => wakes.extend(send_at.filter(|&at| at > now)),
                None if self.topics[road.topic].is_refreshing => {}
                None => wakes.extend(send_at.map(|at| at.max(self.topics[road.topic].refresh_at))),
            }
            if let (true, IdentityState::Idle { ask_at, .. }) =
                (road.queue.wants_identity(&self.rules), &self.identity)
            {
                wakes.push(*ask_at);
            }
        }
        let idle = self.topics.iter().filter(|topic| !topic.is_refreshing);
        wakes.extend(idle.map(|topic| topic.stale_at.max(topic.refresh_at)));
        wakes.into_iter().min()
    }
}

enum Started {
    Answered(Pending<ProduceRequest>),
    Unanswered(Written),
}
