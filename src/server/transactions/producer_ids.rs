//! This broker's producer ids, which the controller allocates in blocks (AllocateProducerIds).

use std::ops::Range;
use std::sync::OnceLock;

use klamm_metadata::Image;
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use klamm_storage::Log;
use klamm_types::ProducerId;
use parking_lot::{Mutex, MutexGuard};

use crate::core::Core;

/// The unassigned ids of the current block.
#[derive(Debug, Default)]
pub struct ProducerIds {
    block: Mutex<Range<i64>>,
    first: OnceLock<i64>,
    /// Allows one allocation at a time.
    refill: tokio::sync::Mutex<()>,
}

impl ProducerIds {
    /// Continues with what an earlier process of this standalone broker has left of its block.
    pub fn continue_with(&self, block: Range<i64>, core: &Core) {
        if block.end == core.image().next_producer_id() {
            *self.block.lock() = unused_part(core, block);
        }
    }

    /// What is left of the block. Without one, it is empty and lies where the next block begins.
    pub fn unassigned(&self, core: &Core) -> Range<i64> {
        let next = core.image().next_producer_id();
        let block = self.block.lock().clone();
        if block.is_empty() { next..next } else { block }
    }

    pub fn next(&self, image: &Image) -> Option<ProducerId> {
        let mut block = self.usable(image);
        let id = block.next()?;
        self.first.get_or_init(|| id);
        Some(ProducerId(id))
    }

    /// The ids from the first to the last that this process has assigned.
    pub fn assigned(&self) -> Range<i64> {
        self.first.get().map_or(0..0, |first| *first..self.block.lock().start)
    }

    pub fn is_empty(&self, image: &Image) -> bool {
        self.usable(image).is_empty()
    }

    /// Drops a block from before a promotion: the promoted topic may have batches with its ids.
    fn usable(&self, image: &Image) -> MutexGuard<'_, Range<i64>> {
        let mut block = self.block.lock();
        block.start = block.start.max(image.producer_id_floor());
        block
    }

    /// The next id, allocating a new block if necessary.
    pub async fn next_or_refill(&self, core: &Core) -> Result<ProducerId, ErrorCode> {
        loop {
            if let Some(id) = self.next(&core.image()) {
                return Ok(id);
            }
            self.refill(core).await?;
        }
    }

    /// Allocates a new block if the current one is exhausted.
    pub async fn refill(&self, core: &Core) -> Result<(), ErrorCode> {
        let _refilling = self.refill.lock().await;
        while self.is_empty(&core.image()) {
            let request = AllocateProducerIdsRequest {
                broker_id: core.id.0,
                broker_epoch: core.controller.broker_epoch(),
                ..AllocateProducerIdsRequest::default()
            };
            let block = core.controller.allocate_producer_ids(request).await;
            match ErrorCode::from_wire(block.error_code) {
                ErrorCode::None => {}
                // Retriable: the controller is changing, or this broker is registering again.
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

/// The part of `block` above every producer id in the local logs. A standalone node whose metadata log has lost its
/// tail allocates blocks again, and a new producer with an old id would have its batches dropped as duplicates.
fn unused_part(core: &Core, block: Range<i64>) -> Range<i64> {
    core.partitions.open_where(|_, log| log.producer_id.is_some_and(|id| id < block.end));
    let last_used = |log: &Log| {
        log.active_producers().map(|producer| producer.producer_id.0).filter(|id| block.contains(id)).max()
    };
    let last = core.partitions.all().iter().filter_map(|partition| partition.peek_log(last_used)).max();
    last.map_or(block.start, |id| id + 1)..block.end
}
