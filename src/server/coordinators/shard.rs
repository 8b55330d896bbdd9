//! What the runtime asks of a kind of coordinator. Deciding is `coordinator`'s; here it gets its time, its settings and
//! its log.

use std::sync::Arc;

use bytes::Bytes;
use klamm_config::BrokerConfig;
use klamm_coordinator::{Client, LogError, Now, Token, TopicChanges};
use klamm_metadata::Image;
use klamm_protocol::messages::create_topics_request::CreatableTopic;
use klamm_types::{LeaderEpoch, Offset};

use super::Slot;

/// One partition of a coordinator's topic, as a pure state machine: steps in, batches for its log and answers out.
pub trait Shard: Default + Send + Sized + 'static {
    /// The topic whose partitions are its logs.
    const TOPIC: &'static str;
    /// What it coordinates, as the log calls it.
    const WHAT: &'static str;
    /// What its clients go by.
    type Named;
    /// What clients ask.
    type Request: Send;
    /// What they are told.
    type Answer: Send + 'static;
    /// What it is told besides requests, time and the cluster's changes.
    type News: Send;
    /// What others are to be told once the records of a step are committed.
    type Errand: Send + 'static;
    /// The other parts of the broker that its steps and side effects use.
    type Services: Send + Sync + 'static;

    /// The topic to create. `replicas` is the replication factor to use if none is configured.
    fn topic(config: &BrokerConfig, replicas: i16) -> CreatableTopic;

    /// Makes the whole batches in `bytes` that stand at `from` or behind it hold. Returns the offset behind the last.
    fn replay(&mut self, bytes: &Bytes, from: Offset) -> Result<Offset, LogError>;

    /// Takes one step.
    fn step(
        &mut self,
        around: &Around<'_>,
        services: &Self::Services,
        step: Step<'_, Self>,
    ) -> Result<Effects<Self>, LogError>;

    /// When [`Step::Tick`] is due.
    fn next_deadline_ms(&self) -> Option<i64>;

    /// How many groups, or whatever it coordinates, it knows.
    fn count(&self) -> usize;

    /// How often [`Step::Expire`] is taken.
    fn expiry_interval_ms(config: &BrokerConfig) -> i64;

    /// How long an answer waits for its records to be committed.
    fn commit_timeout_ms(config: &BrokerConfig) -> i64;

    /// Runs errands; what comes of them is told to `slot`.
    fn run(slot: &Arc<Slot<Self>>, errands: Vec<Self::Errand>);
}

/// What a step may look at.
pub struct Around<'a> {
    /// Time.
    pub now: Now,
    /// What the cluster has agreed on.
    pub image: &'a Arc<Image>,
    /// The broker's configuration.
    pub config: &'a BrokerConfig,
    /// The largest batch that the log takes.
    pub record_bytes_max: usize,
    /// Where the step's first record will stand.
    pub log_end: Offset,
    /// The epoch in which this broker leads the partition.
    pub epoch: LeaderEpoch,
}

/// A step of a shard.
pub enum Step<'a, S: Shard> {
    /// Its log has been replayed.
    Loaded,
    Handle(Asked<S::Request>),
    /// Its deadline has come.
    Tick,
    /// What has not been used for long may go.
    Expire,
    /// Topics have changed.
    Follow(&'a TopicChanges),
    /// Something else has happened.
    Hear(S::News),
}

/// A request with what belongs to it.
pub struct Asked<R> {
    /// What its answer will be called by.
    pub token: Token,
    /// Who asks.
    pub client: Client,
    /// The version of the API.
    pub version: i16,
    /// What is asked.
    pub request: R,
}

/// What comes out of a step.
pub struct Effects<S: Shard> {
    /// For the log, in order.
    pub batches: Vec<Bytes>,
    /// May be given once the batches are committed.
    pub answers: Vec<(Token, S::Answer)>,
    /// May be run once the batches are committed.
    pub errands: Vec<S::Errand>,
}
