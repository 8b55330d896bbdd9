//! A share group consumer (KIP-932): acquires records, renews their locks, and sends acknowledgements to their leaders.
//!
//! Every delivery counts toward a record's limit, so nothing is prefetched: the caller says how many records it can
//! take. Each leader has one share session with one request in flight (`sessions`). When a session ends, its locks are
//! released and the records are redelivered; those that this member has already finished are only acknowledged again.
//! Unavailable brokers are retried indefinitely.

mod acquired;
mod exchange;
mod locks;
mod member;
mod sessions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

pub use acquired::Acquired;
use acquired::Each;
use exchange::{CLOSE, Exchange, OPEN, Response};
use klamm_protocol::ErrorCode;
use klamm_record::BatchError;
use klamm_types::{BrokerId, Clock, Uuid, random};
pub use locks::{AcknowledgeType, OffsetRange};
use locks::{Locks, Unconfirmed};
use member::{JOIN, LEAVE, Member};
use sessions::Session;
use tokio::task::JoinSet;

use crate::{BrokerError, ClientError, ClusterMetadata, ConsumerOptions, Group, ReadState, Topics};

/// How often deadlines are checked, and the longest time that a fetch can delay an acknowledgement.
const TICK: Duration = Duration::from_millis(100);

/// How a leader interprets the requested number of records (KIP-1206).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcquireMode {
    /// Each leader returns about that many, in whole batches.
    BatchOptimized,
    /// All leaders together return at most that many. Apache Kafka before 4.2 still returns whole batches.
    RecordLimit,
}

/// An event from a [`ShareConsumer`].
#[derive(Debug)]
pub enum ShareEvent {
    Acquired(Vec<Acquired>),
    /// A problem that the consumer recovers from.
    Warning(String),
    /// A message about accepted or rejected records whose acknowledgement the leader did not confirm.
    Unconfirmed(String),
}

/// A completed request.
enum Done {
    Heartbeat(Result<Member, ClientError>),
    Metadata(Result<Arc<ClusterMetadata>, ClientError>),
    Exchange(Exchange, Result<Response, ClientError>),
}

/// A share group member. It makes progress only while [`ShareConsumer::next`] is polled.
pub struct ShareConsumer {
    member: Member,
    options: ConsumerOptions,
    mode: AcquireMode,
    clock: Arc<dyn Clock>,
    names: BTreeMap<Uuid, Arc<str>>,
    /// See [`ShareConsumer::fetch_only`].
    only_topic: Option<Uuid>,
    has_other_topic: bool,
    sessions: BTreeMap<BrokerId, Session>,
    locks: Locks,
    unconfirmed: Unconfirmed,
    running: JoinSet<Done>,
    /// When the next request of each kind may be sent; `Duration::MAX` while one is in flight.
    heartbeat_at: Duration,
    metadata_at: Duration,
    /// Whether partition leaders must be looked up.
    is_stale: bool,
    /// Since when the member has had a stable assignment, no locked records and no errors.
    idle_since: Duration,
    /// Like `idle_since`, but ignoring the records that are already locked.
    drained_since: Duration,
    /// See [`ShareConsumer::close_uncounted`].
    leaves_uncounted: bool,
    /// Warnings reported since records last arrived, so that each is reported once.
    reported: BTreeSet<String>,
    events: VecDeque<ShareEvent>,
    reading: ReadState,
}

impl ShareConsumer {
    /// Creates a member that joins with its first heartbeat. It needs exclusive use of the cluster's fetch connections.
    pub fn new(group: &Group, topics: &[String], options: &ConsumerOptions, mode: AcquireMode) -> Self {
        let member = Member {
            group: group.clone(),
            id: random::id().to_string().into(),
            rack: (!options.rack.is_empty()).then(|| options.rack.as_str().into()),
            topics: topics.iter().map(|topic| topic.as_str().into()).collect(),
            epoch: JOIN,
            assigned: BTreeSet::new(),
            pause: Duration::ZERO,
        };
        Self {
            member,
            options: options.clone(),
            mode,
            clock: Arc::clone(group.cluster().clock()),
            names: BTreeMap::new(),
            only_topic: None,
            has_other_topic: false,
            sessions: BTreeMap::new(),
            locks: Locks::default(),
            unconfirmed: Unconfirmed::default(),
            running: JoinSet::new(),
            heartbeat_at: Duration::ZERO,
            metadata_at: Duration::ZERO,
            is_stale: false,
            idle_since: Duration::MAX,
            drained_since: Duration::MAX,
            leaves_uncounted: false,
            reported: BTreeSet::new(),
            events: VecDeque::new(),
            reading: ReadState::default(),
        }
    }

    /// Makes the member fail before it fetches from another topic. The first fetch decides where the group begins there.
    pub fn fetch_only(&mut self, topic_id: Uuid) {
        self.only_topic = Some(topic_id);
    }

    /// Fails only once, so that the caller can finish its records.
    fn check_topics(&mut self) -> Result<(), ClientError> {
        let is_other = |(id, _): &(Uuid, i32)| self.only_topic.is_some_and(|only| only != *id);
        if self.has_other_topic || !self.member.assigned.iter().any(is_other) {
            return Ok(());
        }
        self.has_other_topic = true;
        let about = format!("topic {}", self.member.topics.first().map_or("", |name| &**name));
        let message = Some(
            "it has been deleted and created again; start again to get the new topic's records".to_owned(),
        );
        Err(BrokerError { code: ErrorCode::InconsistentTopicId, about, message }.into())
    }

    /// Sends a heartbeat now. Returns the member epoch if partitions are assigned.
    pub async fn heartbeat(&mut self) -> Result<Option<i32>, ClientError> {
        let member = self.member.clone().heartbeat().await?;
        self.on_heartbeat(member);
        Ok((!self.member.assigned.is_empty()).then_some(self.member.epoch))
    }

    /// Fetches up to `requested` records and returns the next event. Cancel safe. Fails only on non-retriable errors, such
    /// as an authorization failure.
    pub async fn next(&mut self, requested: usize) -> Result<ShareEvent, ClientError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            self.check_topics()?;
            self.step(requested).await?;
        }
    }

    /// Calls `each` with every acquired record, its offset and its delivery count, and acknowledges the gaps.
    pub fn read(&mut self, acquired: &Acquired, each: Each<'_>) -> Result<(), (i64, BatchError)> {
        let mut repeated = Vec::new();
        let missing = acquired.read(&mut self.reading, &mut |batch, record, span, count| match self
            .unconfirmed
            .of(span)
        {
            Some(verdict) => repeated.push((span, verdict)),
            None => each(batch, record, span, count),
        })?;
        for (span, verdict) in missing.into_iter().chain(repeated) {
            self.locks.decide(span, verdict);
        }
        Ok(())
    }

    /// Queues an acknowledgement for the next request to the leader.
    pub fn acknowledge(&mut self, span: OffsetRange, verdict: AcknowledgeType) {
        if !self.locks.decide(span, verdict) {
            self.report_failed_acknowledgement(span, verdict, "the share session with its leader has ended");
        }
    }

    /// How long the member has had no records, although its leaders have responded.
    pub fn idle_for(&self) -> Duration {
        self.clock.elapsed().saturating_sub(self.idle_since).min(self.drained_for())
    }

    /// How long all leaders have returned empty fetches, regardless of the records that are already locked.
    pub fn drained_for(&self) -> Duration {
        let leading = self.sessions.values().filter(|session| !session.led.is_empty());
        leading.map(|session| session.fetched_at.saturating_sub(self.drained_since)).min().unwrap_or_default()
    }

    /// Whether the member fetches from this partition.
    pub fn is_assigned(&self, topic: &str, partition: i32) -> bool {
        self.names
            .iter()
            .any(|(id, name)| **name == *topic && self.member.assigned.contains(&(*id, partition)))
    }

    /// Sends pending acknowledgements, releases all other records, and leaves the group. Returns the remaining
    /// [`ShareEvent::Unconfirmed`] messages.
    pub async fn close(mut self) -> Vec<String> {
        self.leave().await;
        self.remaining_errors()
    }

    /// Like [`ShareConsumer::close`], but the deliveries of unacknowledged records are not counted. The flag says
    /// whether all leaders confirmed that; Apache Kafka counts the delivery, and archives a record that was on its last
    /// one.
    pub async fn close_uncounted(mut self) -> (Vec<String>, bool) {
        self.leaves_uncounted = true;
        let is_confirmed = self.leave().await;
        (self.remaining_errors(), is_confirmed)
    }

    /// Returns true if every session was closed without counting deliveries.
    async fn leave(&mut self) -> bool {
        let cluster = self.member.group.cluster().clone();
        let deadline = self.clock.elapsed() + cluster.options().request_timeout;
        let mut failure = None;
        loop {
            if !self.leaves_uncounted {
                self.locks.release_rest();
            }
            let is_in_flight = self.sessions.values().any(|session| session.requested.is_some());
            if !(is_in_flight || self.locks.has_verdicts()) || self.clock.elapsed() >= deadline {
                break;
            }
            if let Err(error) = self.step(0).await {
                failure = Some(error);
                break;
            }
        }
        self.running.shutdown().await;
        let mut counting = 0;
        for (leader, session) in std::mem::take(&mut self.sessions) {
            self.lose_locks(leader, None);
            if session.epoch != OPEN {
                self.start(leader, CLOSE, Vec::new(), None);
                counting += 1;
            }
        }
        if let Some(error) = failure
            && self.events.iter().any(|event| matches!(event, ShareEvent::Unconfirmed(_)))
        {
            self.events.push_front(ShareEvent::Unconfirmed(error.to_string()));
        }
        self.member.epoch = LEAVE;
        self.start_heartbeat();
        let responses = async {
            while let Some(done) = self.running.join_next().await {
                let is_confirmed =
                    matches!(done, Ok(Done::Exchange(_, Ok(response))) if response.is_uncounted);
                counting -= usize::from(is_confirmed);
            }
        };
        // A broker that misses these requests times the member out instead.
        tokio::select! {
            () = responses => {}
            () = self.clock.wait(cluster.options().liveness_timeout) => {}
        }
        counting == 0
    }

    fn remaining_errors(self) -> Vec<String> {
        let unconfirmed = |event| match event {
            ShareEvent::Unconfirmed(why) => Some(why),
            _ => None,
        };
        self.events.into_iter().filter_map(unconfirmed).collect()
    }

    /// Sends the requests that are due, and handles one response if it arrives within a tick.
    async fn step(&mut self, requested: usize) -> Result<(), ClientError> {
        let now = self.clock.elapsed();
        let is_unsettled = self.is_stale || self.member.assigned.is_empty();
        if is_unsettled || !self.locks.is_empty() {
            self.idle_since = now;
        }
        if is_unsettled || requested == 0 {
            self.drained_since = now;
        }
        if now >= self.heartbeat_at {
            self.start_heartbeat();
        }
        if self.is_stale && now >= self.metadata_at {
            self.look_up_leaders();
        }
        self.send_requests(requested, now);
        let done = tokio::select! {
            biased;
            Some(Ok(done)) = self.running.join_next() => done,
            () = self.clock.wait_until(self.heartbeat_at.min(now + TICK)) => return Ok(()),
        };
        let later = self.clock.elapsed() + self.member.group.cluster().options().backoff.max;
        match done {
            Done::Heartbeat(Ok(member)) => self.on_heartbeat(member),
            Done::Heartbeat(Err(error)) => {
                self.heartbeat_at = later;
                self.tolerate(error)?;
            }
            Done::Metadata(Ok(metadata)) => self.route(&metadata),
            Done::Metadata(Err(error)) => {
                self.metadata_at = later;
                self.tolerate(error)?;
            }
            Done::Exchange(exchange, Ok(response)) => self.on_leader_response(&exchange, &response)?,
            Done::Exchange(exchange, Err(error)) => self.lose_session(exchange.leader, error)?,
        }
        Ok(())
    }

    fn start_heartbeat(&mut self) {
        self.heartbeat_at = Duration::MAX;
        // The consumer reports a failure, and sends the next heartbeat soon.
        let group = self.member.group.through(self.member.group.cluster().briefly());
        let member = Member { group, ..self.member.clone() };
        self.running.spawn(async move { Done::Heartbeat(member.heartbeat().await) });
    }

    fn on_heartbeat(&mut self, member: Member) {
        self.is_stale |= member.assigned != self.member.assigned;
        self.heartbeat_at = self.clock.elapsed() + member.pause;
        self.member = Member { group: self.member.group.clone(), ..member };
    }

    fn look_up_leaders(&mut self) {
        self.metadata_at = Duration::MAX;
        let cluster = self.member.group.cluster().once();
        let topics = self.member.topics.clone();
        self.running.spawn(async move {
            let names: Vec<&str> = topics.iter().map(|topic| &**topic).collect();
            Done::Metadata(cluster.metadata(Topics::Named { names: &names, create: false }).await)
        });
    }

    /// Adds each assigned partition to the session with its leader.
    fn route(&mut self, metadata: &ClusterMetadata) {
        self.is_stale = false;
        self.metadata_at = self.clock.elapsed() + TICK;
        self.names.extend(metadata.topics.values().map(|topic| (topic.id, topic.name.as_str().into())));
        self.sessions.values_mut().for_each(|session| session.led.clear());
        for &(id, number) in &self.member.assigned {
            if self.only_topic.is_some_and(|only| only != id) {
                continue;
            }
            let topic = metadata.topics.values().find(|topic| topic.id == id);
            match topic.and_then(|topic| topic.partition(number)?.leader) {
                Some(leader) => drop(self.sessions.entry(leader).or_default().led.insert((id, number))),
                None => self.is_stale = true,
            }
        }
    }

    /// Recovers from an error, or returns it if it is not retriable.
    fn tolerate(&mut self, error: ClientError) -> Result<(), ClientError> {
        self.is_stale = true;
        match error.code() {
            Some(code) if has_moved(code) => {}
            // Kafka classifies this as retriable, but a corrupt segment stays corrupt.
            Some(ErrorCode::CorruptMessage) => return Err(error),
            Some(ErrorCode::UnknownServerError | ErrorCode::UnknownMemberId) => self.warn(error.to_string()),
            _ if error.is_transient() => {
                self.warn(format!("{error}; retrying"));
            }
            _ => return Err(error),
        }
        Ok(())
    }

    fn warn(&mut self, warning: String) {
        if self.reported.insert(warning.clone()) {
            self.events.push_back(ShareEvent::Warning(warning));
        }
    }
}

/// Whether the error means that the broker no longer holds the partition's locks.
fn has_moved(code: ErrorCode) -> bool {
    matches!(
        code,
        ErrorCode::NotLeaderOrFollower
            | ErrorCode::FencedLeaderEpoch
            | ErrorCode::FencedStateEpoch
            | ErrorCode::UnknownTopicOrPartition
            | ErrorCode::UnknownTopicId
    )
}
