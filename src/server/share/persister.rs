//! The client of the share coordinators, used by partition leaders and by the group coordinator.
//!
//! The local coordinator is called directly. Calls to another broker are batched into one request per group. A request
//! is retried while its coordinator moves or loads. After COORDINATOR_NOT_AVAILABLE it is unknown whether the request
//! took effect.

use std::collections::HashMap;
use std::marker::PhantomData;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use klamm_coordinator::share::state::{
    Request, Response, Shard, State, StateApi, StateError, TopicIdPartition,
};
use klamm_coordinator::share::{Progress, ShareKey, Summary};
use klamm_metadata::Image;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::delete_share_group_state_request::DeleteShareGroupStateRequest;
use klamm_protocol::messages::initialize_share_group_state_request::InitializeShareGroupStateRequest;
use klamm_protocol::messages::read_share_group_state_request::ReadShareGroupStateRequest;
use klamm_protocol::messages::read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest;
use klamm_protocol::messages::write_share_group_state_request::WriteShareGroupStateRequest;
use klamm_types::Backoff;

use super::coordinator::ShareCoordinator;
use crate::coordinators::{Shard as _, coordinator_of};
use crate::core::Core;
use crate::inter_broker::channel::{Batched, BrokerChannels};

/// A request times out after this many times `share.coordinator.write.timeout.ms`. By default that is longer than the
/// session of an unresponsive broker.
const TIMEOUTS: u32 = 3;
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(5), max: Duration::from_millis(250) };

pub struct Persister {
    pub(super) core: Arc<Core>,
    local: Arc<ShareCoordinator>,
    /// The highest [`State::sequence`] issued or seen.
    sequence: AtomicI64,
    /// Lets only one of many concurrent requests create the topic.
    creating_topic: tokio::sync::Mutex<()>,
    initializations: Channels<InitializeShareGroupStateRequest>,
    reads: Channels<ReadShareGroupStateRequest>,
    writes: Channels<WriteShareGroupStateRequest>,
    deletions: Channels<DeleteShareGroupStateRequest>,
    summaries: Channels<ReadShareGroupStateSummaryRequest>,
}

impl Persister {
    pub fn new(local: &Arc<ShareCoordinator>) -> Arc<Self> {
        Arc::new(Self {
            core: Arc::clone(&local.core),
            local: Arc::clone(local),
            sequence: AtomicI64::default(),
            creating_topic: tokio::sync::Mutex::default(),
            initializations: Channels::default(),
            reads: Channels::default(),
            writes: Channels::default(),
            deletions: Channels::default(),
            summaries: Channels::default(),
        })
    }

    fn numbered(&self, leader_epoch: i32, progress: Progress) -> State {
        let sequence = self.sequence.fetch_add(1, Ordering::Relaxed).saturating_add(1);
        State { leader_epoch, sequence: Some(sequence), progress }
    }

    /// Reads the state as the new leader. No write that began earlier takes effect afterwards.
    ///
    /// Fails with FENCED_LEADER_EPOCH, with INVALID_REQUEST if the state is not initialized, or as [`Self::summary`]
    /// does.
    pub async fn read(&self, key: &ShareKey, leader_epoch: i32) -> Result<Progress, ErrorCode> {
        let state = self.call(&self.reads, key, self.numbered(leader_epoch, Progress::default())).await?;
        self.sequence.fetch_max(state.sequence.unwrap_or(0), Ordering::Relaxed);
        Ok(state.progress)
    }

    /// Stores changes. A leader has one write in flight per share partition, and includes a failed write's changes in
    /// the next.
    ///
    /// Fails with FENCED_STATE_EPOCH if the state must be read again, or as [`Self::read`] does.
    pub async fn write(
        &self,
        key: &ShareKey,
        leader_epoch: i32,
        progress: Progress,
    ) -> Result<(), ErrorCode> {
        self.call(&self.writes, key, self.numbered(leader_epoch, progress)).await.map(drop)
    }

    /// Resets a share partition to `start_offset`, once per state epoch.
    pub async fn initialize(
        &self,
        key: &ShareKey,
        state_epoch: i32,
        start_offset: i64,
    ) -> Result<(), ErrorCode> {
        self.call(&self.initializations, key, State::initial(state_epoch, start_offset)).await.map(drop)
    }

    pub async fn delete(&self, key: &ShareKey) -> Result<(), ErrorCode> {
        match self.call(&self.deletions, key, State::default()).await {
            // The coordinator drops the state of deleted topics on its own.
            Ok(_) | Err(ErrorCode::UnknownTopicOrPartition) => Ok(()),
            Err(code) => Err(code),
        }
    }

    /// The progress of a share partition; an uninitialized one has no start offset. Fails with
    /// UNKNOWN_TOPIC_OR_PARTITION or COORDINATOR_NOT_AVAILABLE.
    pub async fn summary(&self, key: &ShareKey) -> Result<Summary, ErrorCode> {
        Ok(self.call(&self.summaries, key, State::default()).await?.summary())
    }

    async fn call<A: StateApi>(
        &self,
        channels: &Channels<A>,
        key: &ShareKey,
        state: State,
    ) -> Result<State, ErrorCode> {
        let request = Request { operation: A::OPERATION, key: key.clone(), state };
        let pending = async {
            let mut failures = 0;
            loop {
                match self.call_once(channels, request.clone()).await {
                    Err(code) if self.is_retriable(key, code) => {
                        failures += 1;
                        self.core.clock.wait_until(self.core.clock.elapsed() + BACKOFF.after(failures)).await;
                    }
                    // The state was deleted with its topic.
                    Err(ErrorCode::InvalidRequest) if !key.is_in(&self.core.image()) => {
                        return Err(ErrorCode::UnknownTopicOrPartition);
                    }
                    outcome => return outcome,
                }
            }
        };
        let timeout = async {
            let timeout_ms = u64::try_from(Shard::commit_timeout_ms(&self.core.config())).unwrap_or(0);
            self.core
                .clock
                .wait_until(self.core.clock.elapsed() + Duration::from_millis(timeout_ms) * TIMEOUTS)
                .await;
        };
        tokio::select! {
            // An immediate response then creates no timer.
            biased;
            outcome = pending => outcome,
            () = timeout => Err(ErrorCode::CoordinatorNotAvailable),
            () = self.core.stopping() => Err(ErrorCode::CoordinatorNotAvailable),
        }
    }

    fn is_retriable(&self, key: &ShareKey, code: ErrorCode) -> bool {
        match code {
            ErrorCode::CoordinatorNotAvailable
            | ErrorCode::CoordinatorLoadInProgress
            | ErrorCode::NotCoordinator
            | ErrorCode::NetworkException => true,
            // One of the two brokers has stale metadata.
            ErrorCode::UnknownTopicOrPartition => key.is_in(&self.core.image()),
            _ => false,
        }
    }

    async fn call_once<A: StateApi>(
        &self,
        channels: &Channels<A>,
        request: Request,
    ) -> Result<State, ErrorCode> {
        let mut image = self.core.image();
        if image.topic(Shard::TOPIC).is_none() {
            let _alone = self.creating_topic.lock().await;
            Box::pin(self.local.ensure_topic()).await;
            image = self.core.image();
        }
        let id = request.key.to_string();
        let broker = coordinator_of(&image, Shard::TOPIC, &id).ok_or(ErrorCode::CoordinatorNotAvailable)?;
        if broker.id == self.core.id.0 {
            return self.local.submit_operation(&id, request).outcome().await?.map_err(StateError::code);
        }
        let mut changes = self.core.controller.changes();
        let has_moved = |image: &Arc<Image>| {
            coordinator_of(image, Shard::TOPIC, &id).is_none_or(|now| now.id != broker.id)
        };
        tokio::select! {
            biased;
            response = channels.call(&self.core, broker, StateCall(request, PhantomData)) => response?.map_err(StateError::code),
            Ok(_) = changes.wait_for(has_moved) => Err(ErrorCode::NotCoordinator),
        }
    }
}

type Channels<A> = BrokerChannels<StateCall<A>>;

struct StateCall<A>(Request, PhantomData<fn() -> A>);

impl<A: StateApi> Batched for StateCall<A> {
    type Key = TopicIdPartition;
    type Response = Response;
    type Request = A;
    const PURPOSE: &'static str = "share-persister";
    const VERSION_MIN: i16 = 0;

    fn key(&self) -> TopicIdPartition {
        (self.0.key.topic_id, self.0.key.partition)
    }

    fn group(&self) -> Option<Arc<str>> {
        Some(Arc::clone(&self.0.key.group))
    }

    fn request(items: Vec<Self>) -> A {
        let group = items.first().and_then(Self::group).unwrap_or_default();
        A::build_request(
            &group,
            items.into_iter().map(|question| (question.key(), question.0.state)).collect(),
        )
    }

    fn split(response: A::Response) -> Result<HashMap<TopicIdPartition, Response>, ErrorCode> {
        Ok(A::response_entries(&response).into_iter().collect())
    }
}
