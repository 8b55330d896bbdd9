//! The producer ids of this broker, which the controller hands out in blocks.

use std::ops::Range;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use klamm_storage::Log;
use klamm_types::ProducerId;
use parking_lot::Mutex;

use crate::core::Core;

/// Producer ids that the controller has given to this broker and no producer has yet.
#[derive(Debug, Default)]
pub struct ProducerIds {
    block: Mutex<Range<i64>>,
    /// One block is asked for at a time.
    refill: tokio::sync::Mutex<()>,
}

impl ProducerIds {
    /// The next id, if one is left.
    pub fn next(&self) -> Option<ProducerId> {
        self.block.lock().next().map(ProducerId)
    }

    /// Whether an id is left.
    pub fn is_empty(&self) -> bool {
        self.block.lock().is_empty()
    }

    /// The next id, of a new block if need be.
    pub async fn next_or_refill(&self, core: &Core) -> Result<ProducerId, ErrorCode> {
        loop {
            if let Some(id) = self.next() {
                return Ok(id);
            }
            self.refill(core).await?;
        }
    }

    /// Gets a new block where no id is left.
    pub async fn refill(&self, core: &Core) -> Result<(), ErrorCode> {
        let _refilling = self.refill.lock().await;
        while self.is_empty() {
            let request = AllocateProducerIdsRequest {
                broker_id: core.id.0,
                broker_epoch: core.controller.broker_epoch(),
                ..AllocateProducerIdsRequest::default()
            };
            let block = core.controller.allocate_producer_ids(request).await;
            match ErrorCode::from_wire(block.error_code) {
                ErrorCode::None => {}
                // Whoever asked may ask again: the controller changes, or this broker registers anew.
                ErrorCode::NotController | ErrorCode::StaleBrokerEpoch => {
                    return Err(ErrorCode::CoordinatorLoadInProgress);
                }
                code => return Err(code),
            }
            let first = block.producer_id_start;
            let block = first..first.saturating_add(i64::from(block.producer_id_len).max(1));
            *self.block.lock() = if core.controller.is_member() { block } else { unused_part(core, block) };
        }
        Ok(())
    }
}

/// The end of the block that no producer in a log has an id of. A lone node whose metadata log has lost its end gives
/// blocks out again, and the batches of a new producer with an old id would be dropped as duplicates.
fn unused_part(core: &Core, block: Range<i64>) -> Range<i64> {
    let last_used = |log: &Log| {
        log.active_producers().map(|producer| producer.producer_id.0).filter(|id| block.contains(id)).max()
    };
    let last = core.partitions.all().iter().filter_map(|partition| partition.look(last_used)).max();
    last.map_or(block.start, |id| id + 1)..block.end
}
