//! The transaction coordinator's [`Shard`]: one partition of `__transaction_state`.

use std::sync::Arc;

use bytes::Bytes;
use klamm_config::BrokerConfig;
use klamm_coordinator::LogError;
use klamm_coordinator::transactions::{
    self, Marker, MarkerResponse, Request, Response, Status, StepContext, TransactionRecord, batches_of,
    replay,
};
use klamm_metadata::authorization::named;
use klamm_protocol::ErrorCode;
use klamm_types::{Offset, TRANSACTION_STATE_TOPIC, task};

use super::marker_sender::MarkerSender;
use super::producer_ids::ProducerIds;
use crate::coordinators::{Coordinators, Effects, Shard, ShardContext, ShardRequest, Slot, Step};
use crate::groups::GroupCoordinator;

/// The memory of an ID in a hash table that has just grown.
const TRANSACTIONAL_ID_BYTES: usize = 450;

pub type TransactionCoordinator = Coordinators<transactions::Shard>;

/// What the transaction coordinator needs besides its log.
pub struct TransactionServices {
    pub producer_ids: ProducerIds,
    pub(super) markers: MarkerSender,
}

impl TransactionServices {
    /// Markers for `__consumer_offsets` are written through `groups`.
    pub fn new(groups: Arc<GroupCoordinator>) -> Arc<Self> {
        Arc::new(Self { producer_ids: ProducerIds::default(), markers: MarkerSender::new(groups) })
    }
}

/// A side effect of the transaction coordinator.
pub enum SideEffect {
    /// Write the commit or abort marker to the transaction's partitions.
    Mark(Marker),
    /// Producer ids are running out.
    AllocateProducerIds,
}

impl Shard for transactions::Shard {
    const TOPIC: &'static str = TRANSACTION_STATE_TOPIC;
    const WHAT: &'static str = "transactions";
    type Named = named::TransactionalId;
    type Request = Request;
    type Response = Response;
    type Event = Vec<MarkerResponse>;
    type SideEffect = SideEffect;
    type Services = TransactionServices;

    fn replay(&mut self, bytes: &Bytes, from: Offset) -> Result<Offset, LogError> {
        replay(self, bytes, from)
    }

    fn step(
        &mut self,
        around: &ShardContext<'_>,
        services: &TransactionServices,
        step: Step<'_, Self>,
    ) -> Result<Effects<Self>, LogError> {
        let mut producer_ids = || services.producer_ids.next(around.image);
        let surroundings = StepContext {
            now: around.now,
            image: around.image,
            settings: &around.config.transactions,
            coordinator_epoch: around.epoch.0,
            producer_ids: &mut producer_ids,
        };
        let effects = match step {
            Step::Loaded => self.loaded(surroundings),
            Step::Handle(ShardRequest { token, client, version, request }) => {
                self.handle(surroundings, transactions::ClientRequest { token, client, version, request })
            }
            Step::Tick => self.tick(surroundings).unwrap_or_default(),
            Step::Expire => self.expire(surroundings),
            Step::Follow(changes) => self.on_topic_changes(surroundings, changes),
            Step::Hear(marked) => self.on_marker_responses(surroundings, &marked),
        };
        let batches = batches_of(&effects.records, around.now.wall_ms, around.record_bytes_max)?;
        // Requests that found no producer id get a retriable error; ids will have been allocated by the retry.
        let rejected = effects.deferred.iter().map(|requested| {
            (
                requested.token,
                requested.request.error_response(requested.version, ErrorCode::CoordinatorLoadInProgress),
            )
        });
        let responses = effects.responses.into_iter().chain(rejected).collect();
        let draws = effects.needs_producer_ids.then_some(SideEffect::AllocateProducerIds);
        let side_effects = effects.markers.into_iter().map(SideEffect::Mark).chain(draws).collect();
        let must_flush = effects.records.iter().any(|record| must_flush(record, around.config));
        Ok(Effects { batches, must_flush, responses, side_effects })
    }

    fn next_deadline_ms(&self) -> Option<i64> {
        self.next_deadline_ms()
    }

    fn count(&self) -> usize {
        self.transaction_count()
    }

    fn memory_bytes(&self) -> usize {
        self.transaction_count() * TRANSACTIONAL_ID_BYTES
    }

    fn would_add(&self, request: &Request) -> bool {
        let Request::InitProducerId(request) = request else { return false };
        request.transactional_id.as_ref().is_some_and(|id| self.transaction(id).is_none())
    }

    fn expiry_interval_ms(config: &BrokerConfig) -> i64 {
        config.transactions.id_expiration_interval_ms
    }

    fn commit_timeout_ms(config: &BrokerConfig) -> i64 {
        config.request_timeout_ms
    }

    fn run(slot: &Arc<Slot<Self>>, side_effects: Vec<SideEffect>) {
        let mut markers = Vec::new();
        for side_effect in side_effects {
            match side_effect {
                SideEffect::Mark(marker) => markers.push(marker),
                SideEffect::AllocateProducerIds => {
                    let slot = Arc::clone(slot);
                    // After a failure, the next request that needs an id tries again.
                    task::spawn(async move {
                        let _ = slot.services.producer_ids.refill(&slot.core).await;
                    });
                }
            }
        }
        if !markers.is_empty() {
            slot.services.markers.send(slot, markers);
        }
    }
}

/// The completion of a transaction can wait for the sync that begins the next one, which precedes that one's records. If a power
/// failure takes it, the markers are only written again.
fn must_flush(record: &TransactionRecord, config: &BrokerConfig) -> bool {
    let TransactionRecord::Transaction { transactional_id, transaction, .. } = record else { return false };
    let status = transaction.as_ref().map(|transaction| transaction.status);
    let is_completion = matches!(status, Some(Status::CompleteCommit | Status::CompleteAbort));
    !is_completion && super::is_synced(transactional_id, config)
}
