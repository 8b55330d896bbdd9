//! A member of a share group (KIP-932): it acquires records, keeps them locked, and tells their leaders its verdicts.
//!
//! Every delivery counts against a record's limit, so that nothing is fetched ahead: the caller says how many records it
//! has room for. Each leader has one session, with one request at a time (`sessions`). A session that ends takes its
//! locks along, and their records are delivered again. Brokers that are away are waited for without end.

mod acquired;
mod exchange;
mod locks;
mod member;
mod offsets;
mod sessions;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use tokio::task::JoinSet;

use crate::protocol::ErrorCode;
use crate::record::BatchError;
use crate::types::{BrokerId, Clock, Uuid, random};
use crate::{ClientError, ClusterMetadata, ConsumerOptions, Group, Reading, Topics};

pub use acquired::Acquired;
pub use locks::{Acknowledge, Span};
pub use offsets::{ShareOffset, ShareOffsets};

use acquired::Each;
use exchange::{Answer, CLOSE, Exchange, OPEN};
use locks::Locks;
use member::{JOIN, LEAVE, Member};
use sessions::Session;

/// The consumer looks at its deadlines so often, and no fetch holds an acknowledgement up for longer.
const TICK: Duration = Duration::from_millis(100);

/// How a leader takes the number of records that are wanted (KIP-1206).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum AcquireMode {
    /// Each leader gives about so many, in whole batches.
    BatchOptimized,
    /// All leaders together give no more. Apache Kafka before 4.2 gives whole batches all the same.
    RecordLimit,
}

/// What a [`ShareConsumer`] has to tell.
#[derive(Debug)]
pub enum ShareEvent {
    Acquired(Vec<Acquired>),
    /// Something that the consumer gets over, in words.
    Trouble(String),
    /// Records were accepted or rejected, but their leader has not confirmed it: which, and why.
    Unconfirmed(String),
}

/// A request that has come to its end.
enum Done {
    Heartbeat(Result<Member, ClientError>),
    Metadata(Result<Arc<ClusterMetadata>, ClientError>),
    Exchange(Exchange, Result<Answer, ClientError>),
}

/// One member. It works only while [`ShareConsumer::next`] is polled.
pub struct ShareConsumer {
    member: Member,
    options: ConsumerOptions,
    mode: AcquireMode,
    clock: Arc<dyn Clock>,
    names: BTreeMap<Uuid, Arc<str>>,
    sessions: BTreeMap<BrokerId, Session>,
    locks: Locks,
    running: JoinSet<Done>,
    /// When the next request of its kind may leave; `Duration::MAX` while one is under way.
    heartbeat_at: Duration,
    metadata_at: Duration,
    /// Leaders are to be looked up.
    is_stale: bool,
    /// Since when the member has had the same partitions, no record and no trouble.
    idle_since: Duration,
    /// The troubles since records came last: each is told once.
    told: BTreeSet<String>,
    events: VecDeque<ShareEvent>,
    reading: Reading,
}

impl ShareConsumer {
    /// A member that joins with its first heartbeat. It needs the cluster's connections for fetches to itself.
    #[must_use]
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
            sessions: BTreeMap::new(),
            locks: Locks::default(),
            running: JoinSet::new(),
            heartbeat_at: Duration::ZERO,
            metadata_at: Duration::ZERO,
            is_stale: false,
            idle_since: Duration::MAX,
            told: BTreeSet::new(),
            events: VecDeque::new(),
            reading: Reading::default(),
        }
    }

    /// Sends a heartbeat now; returns the member's epoch, if it has partitions.
    ///
    /// # Errors
    /// Where the coordinator refuses, or does not answer.
    pub async fn heartbeat(&mut self) -> Result<Option<i32>, ClientError> {
        let member = self.member.clone().beat().await?;
        self.hear_coordinator(member);
        Ok((!self.member.assigned.is_empty()).then_some(self.member.epoch))
    }

    /// Works until there is something to tell, and fetches up to `wanted` records. Safe to cancel.
    ///
    /// # Errors
    /// What no waiting mends, such as a missing right.
    pub async fn next(&mut self, wanted: usize) -> Result<ShareEvent, ClientError> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            self.step(wanted).await?;
        }
    }

    /// Lends each locked record to `each`, with its span and its delivery count, and acknowledges the gaps between them.
    ///
    /// # Errors
    /// The batch that cannot be read, with the offset it begins at.
    pub fn read(&mut self, acquired: &Acquired, each: Each<'_>) -> Result<(), (i64, BatchError)> {
        for (span, verdict) in acquired.read(&mut self.reading, each)? {
            self.locks.decide(span, verdict);
        }
        Ok(())
    }

    /// Notes a verdict, which the next request to the leader carries.
    pub fn acknowledge(&mut self, span: Span, verdict: Acknowledge) {
        if !self.locks.decide(span, verdict) {
            self.say_in_vain((span, verdict), "the session with its leader has ended");
        }
    }

    /// For how long the leaders have had nothing for this member.
    #[must_use]
    pub fn idle_for(&self) -> Duration {
        self.clock.elapsed().saturating_sub(self.idle_since)
    }

    /// Whether the member fetches from this partition.
    #[must_use]
    pub fn is_assigned(&self, topic: &str, partition: i32) -> bool {
        self.names
            .iter()
            .any(|(id, name)| **name == *topic && self.member.assigned.contains(&(*id, partition)))
    }

    /// Delivers the verdicts, releases all other records, and leaves the group. Returns what is left to tell of
    /// [`ShareEvent::Unconfirmed`].
    pub async fn close(mut self) -> Vec<String> {
        let cluster = self.member.group.cluster().clone();
        let deadline = self.clock.elapsed() + cluster.options().request_timeout;
        while !self.locks.is_empty() || self.sessions.values().any(|session| session.asked.is_some()) {
            self.locks.release_rest();
            if self.clock.elapsed() >= deadline || self.step(0).await.is_err() {
                break;
            }
        }
        self.running.shutdown().await;
        for (leader, session) in std::mem::take(&mut self.sessions) {
            self.lose_locks(leader);
            if session.epoch != OPEN {
                self.start(leader, CLOSE, Vec::new(), None);
            }
        }
        self.member.epoch = LEAVE;
        self.start_heartbeat();
        // Whoever does not hear the farewell finds out by a timeout.
        tokio::select! {
            () = async { while self.running.join_next().await.is_some() {} } => {}
            () = self.clock.wait(cluster.options().patience) => {}
        }
        let unconfirmed = |event| match event {
            ShareEvent::Unconfirmed(why) => Some(why),
            _ => None,
        };
        self.events.into_iter().filter_map(unconfirmed).collect()
    }

    /// Sends what is due, and takes one answer if one comes soon.
    async fn step(&mut self, wanted: usize) -> Result<(), ClientError> {
        let now = self.clock.elapsed();
        if self.is_stale || self.member.assigned.is_empty() || !self.locks.is_empty() {
            self.idle_since = now;
        }
        if now >= self.heartbeat_at {
            self.start_heartbeat();
        }
        if self.is_stale && now >= self.metadata_at {
            self.look_up_leaders();
        }
        self.ask_leaders(wanted, now);
        let done = tokio::select! {
            biased;
            Some(Ok(done)) = self.running.join_next() => done,
            () = self.clock.wait_until(self.heartbeat_at.min(now + TICK)) => return Ok(()),
        };
        let later = self.clock.elapsed() + self.member.group.cluster().options().backoff.max;
        match done {
            Done::Heartbeat(Ok(member)) => self.hear_coordinator(member),
            Done::Heartbeat(Err(error)) => {
                self.heartbeat_at = later;
                self.bear(error)?;
            }
            Done::Metadata(Ok(metadata)) => self.route(&metadata),
            Done::Metadata(Err(error)) => {
                self.metadata_at = later;
                self.bear(error)?;
            }
            Done::Exchange(exchange, Ok(answer)) => self.hear_leader(&exchange, &answer)?,
            Done::Exchange(exchange, Err(error)) => self.lose_session(exchange.leader, error)?,
        }
        Ok(())
    }

    fn start_heartbeat(&mut self) {
        self.heartbeat_at = Duration::MAX;
        let member = self.member.clone();
        self.running.spawn(async move { Done::Heartbeat(member.beat().await) });
    }

    fn hear_coordinator(&mut self, member: Member) {
        self.is_stale |= member.assigned != self.member.assigned;
        self.heartbeat_at = self.clock.elapsed() + member.pause;
        self.member = member;
    }

    fn look_up_leaders(&mut self) {
        self.metadata_at = Duration::MAX;
        let (cluster, topics) = (self.member.group.cluster().clone(), self.member.topics.clone());
        self.running.spawn(async move {
            let names: Vec<&str> = topics.iter().map(|topic| &**topic).collect();
            Done::Metadata(cluster.metadata(Topics::Named { names: &names, create: false }).await)
        });
    }

    /// Gives each assigned partition to the session with its leader.
    fn route(&mut self, metadata: &ClusterMetadata) {
        (self.is_stale, self.metadata_at) = (false, self.clock.elapsed() + TICK);
        self.names.extend(metadata.topics.values().map(|topic| (topic.id, topic.name.as_str().into())));
        self.sessions.values_mut().for_each(|session| session.led.clear());
        for &(id, number) in &self.member.assigned {
            let topic = metadata.topics.values().find(|topic| topic.id == id);
            match topic.and_then(|topic| topic.partition(number)?.leader) {
                Some(leader) => drop(self.sessions.entry(leader).or_default().led.insert((id, number))),
                None => self.is_stale = true,
            }
        }
    }

    /// Gets over an error, unless it is final.
    fn bear(&mut self, error: ClientError) -> Result<(), ClientError> {
        self.is_stale = true;
        match error.code() {
            Some(code) if has_moved(code) => {}
            Some(ErrorCode::UnknownServerError | ErrorCode::UnknownMemberId) => self.tell(error.to_string()),
            _ if error.is_retriable() || matches!(error, ClientError::NoSuchBroker(_)) => {
                self.tell(format!("{error}; trying again"));
            }
            _ => return Err(error),
        }
        Ok(())
    }

    fn tell(&mut self, trouble: String) {
        if self.told.insert(trouble.clone()) {
            self.events.push_back(ShareEvent::Trouble(trouble));
        }
    }
}

/// Whether a partition's locks are gone from the broker that answers so.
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
