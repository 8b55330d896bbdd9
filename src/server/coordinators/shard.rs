//! The interface between the runtime and a coordinator. `klamm_coordinator` makes the decisions; the runtime supplies
//! time, configuration and the log.

use std::sync::Arc;

use bytes::Bytes;
use klamm_config::BrokerConfig;
use klamm_coordinator::{Client, LogError, Now, Token, TopicChanges};
use klamm_metadata::Image;
use klamm_types::{LeaderEpoch, Offset};

use super::Slot;

/// One partition of a coordinator's topic, as a pure state machine: steps in, record batches and responses out.
pub trait Shard: Default + Send + Sized + 'static {
    /// The internal topic that stores its state.
    const TOPIC: &'static str;
    /// What it coordinates, for log messages.
    const WHAT: &'static str;
    /// The type of resource that requests are authorized against.
    type Named;
    type Request: Send;
    type Response: Send + 'static;
    /// The results of side effects.
    type Event: Send;
    /// Work to do once the records of a step are committed.
    type SideEffect: Send + 'static;
    /// The other parts of the broker that its steps and side effects use.
    type Services: Send + Sync + 'static;

    /// Applies the complete batches in `bytes` from offset `from` on. Returns the offset after the last one.
    fn replay(&mut self, bytes: &Bytes, from: Offset) -> Result<Offset, LogError>;

    fn step(
        &mut self,
        around: &ShardContext<'_>,
        services: &Self::Services,
        step: Step<'_, Self>,
    ) -> Result<Effects<Self>, LogError>;

    /// When [`Step::Tick`] is due.
    fn next_deadline_ms(&self) -> Option<i64>;

    /// How many groups, transactions or share partitions it holds.
    fn count(&self) -> usize;

    /// Their approximate memory.
    fn memory_bytes(&self) -> usize;

    /// Whether `request` may add one, and so is refused while the node has no memory for more.
    fn would_add(&self, request: &Self::Request) -> bool;

    /// The response that says why `request` is refused then, if its API has a message.
    fn refusal(_request: &Self::Request) -> Option<Self::Response> {
        None
    }

    /// The interval between [`Step::Expire`] steps.
    fn expiry_interval_ms(config: &BrokerConfig) -> i64;

    /// The time from loading to the first [`Step::Expire`]. A broker may never run for a whole interval.
    fn first_expiry_ms(config: &BrokerConfig) -> i64 {
        Self::expiry_interval_ms(config).min(config.log_tasks.initial_delay_ms)
    }

    /// How long a response waits for its records to be committed.
    fn commit_timeout_ms(config: &BrokerConfig) -> i64;

    /// Starts side effects. Their results are reported to `slot`.
    fn run(slot: &Arc<Slot<Self>>, side_effects: Vec<Self::SideEffect>);
}

/// The read-only inputs of a step.
pub struct ShardContext<'a> {
    pub now: Now,
    pub image: &'a Arc<Image>,
    pub config: &'a BrokerConfig,
    /// The largest batch that the log accepts.
    pub record_bytes_max: usize,
    /// The offset that the step's first record will get.
    pub log_end: Offset,
    /// The leader epoch of the partition, which is also the coordinator epoch.
    pub epoch: LeaderEpoch,
}

pub enum Step<'a, S: Shard> {
    /// Its log has been replayed.
    Loaded,
    Handle(ShardRequest<S::Request>),
    /// Its deadline has come.
    Tick,
    /// Remove state that has been unused for too long.
    Expire,
    /// Topics have changed.
    Follow(&'a TopicChanges),
    /// A side effect has produced a result.
    Hear(S::Event),
}

pub struct ShardRequest<R> {
    /// Identifies the response in [`Effects`].
    pub token: Token,
    pub client: Client,
    pub version: i16,
    pub request: R,
}

pub struct Effects<S: Shard> {
    /// To append, in order.
    pub batches: Vec<Bytes>,
    /// The batches count as committed only once they are flushed too.
    pub must_flush: bool,
    /// Sent once the batches are committed.
    pub responses: Vec<(Token, S::Response)>,
    /// Started once the batches are committed.
    pub side_effects: Vec<S::SideEffect>,
}
