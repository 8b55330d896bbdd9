//! Transactions as the runtime has them coordinated, in `__transaction_state`.

use std::sync::Arc;

use bytes::Bytes;
use klamm_config::BrokerConfig;
use klamm_coordinator::LogError;
use klamm_coordinator::transactions::{
    self, Answer, Marked, Marker, Request, Surroundings, batches_of, replay,
};
use klamm_metadata::rights::named;
use klamm_protocol::ErrorCode;
use klamm_types::{Offset, task};

use super::shard::{Around, Asked, Effects, Shard, Step};
use super::{Coordinators, Slot};
use crate::node::Node;

/// The coordinators of transactions.
pub type Transactions = Coordinators<transactions::Shard>;

/// What follows a decision on a transaction.
pub enum Errand {
    /// The partitions of a transaction are told how it ended.
    Mark(Marker),
    /// Producer ids are running out.
    DrawProducerIds,
}

impl Shard for transactions::Shard {
    const TOPIC: &'static str = "__transaction_state";
    const WHAT: &'static str = "transactions";
    type Named = named::TransactionalId;
    type Request = Request;
    type Answer = Answer;
    type News = Vec<Marked>;
    type Errand = Errand;

    fn all(node: &Node) -> &Arc<Transactions> {
        &node.transactions
    }

    fn replay(&mut self, bytes: &Bytes, from: Offset) -> Result<Offset, LogError> {
        replay(self, bytes, from)
    }

    fn step(&mut self, around: &Around<'_>, step: Step<'_, Self>) -> Result<Effects<Self>, LogError> {
        let mut producer_ids = || around.node.producer_ids.next();
        let surroundings = Surroundings {
            now: around.now,
            image: around.image,
            settings: &around.config.transactions,
            coordinator_epoch: around.epoch.0,
            producer_ids: &mut producer_ids,
        };
        let effects = match step {
            Step::Loaded => self.loaded(surroundings),
            Step::Handle(Asked { token, client, version, request }) => {
                self.handle(surroundings, transactions::Asked { token, client, version, request })
            }
            Step::Tick => self.tick(surroundings).unwrap_or_default(),
            Step::Expire => self.expire(surroundings),
            Step::Follow(changes) => self.follow(surroundings, changes),
            Step::Hear(marked) => self.marked(surroundings, &marked),
        };
        let batches = batches_of(&effects.records, around.now.wall_ms, around.record_bytes_max)?;
        // Whoever came while there was no producer id comes again, and finds some.
        let refused = effects.again.iter().map(|asked| {
            (asked.token, asked.request.refuse(asked.version, ErrorCode::CoordinatorLoadInProgress))
        });
        let answers = effects.answers.into_iter().chain(refused).collect();
        let draws = effects.needs_producer_ids.then_some(Errand::DrawProducerIds);
        let errands = effects.markers.into_iter().map(Errand::Mark).chain(draws).collect();
        Ok(Effects { batches, answers, errands })
    }

    fn next_deadline_ms(&self) -> Option<i64> {
        self.next_deadline_ms()
    }

    fn count(&self) -> usize {
        self.transaction_count()
    }

    fn expiry_interval_ms(config: &BrokerConfig) -> i64 {
        config.transactions.id_expiration_interval_ms
    }

    fn commit_timeout_ms(config: &BrokerConfig) -> i64 {
        config.request_timeout_ms
    }

    fn run(node: &Arc<Node>, slot: &Arc<Slot<Self>>, errands: Vec<Errand>) {
        let mut markers = Vec::new();
        for errand in errands {
            match errand {
                Errand::Mark(marker) => markers.push(marker),
                Errand::DrawProducerIds => {
                    let node = Arc::clone(node);
                    // Where there are none to be had, the next one who needs one asks again.
                    task::spawn(async move {
                        let _ = node.producer_ids.refill(&node).await;
                    });
                }
            }
        }
        if !markers.is_empty() {
            node.markers.send(node, slot, markers);
        }
    }
}
