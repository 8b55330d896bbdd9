//! The partitions of one fetch session, and which of them a fetch must read.
//!
//! A partition is pending from the time that a request names it or it changes, until a read finds nothing for the client. A
//! periodic complete pass makes all of them pending, which keeps an idle follower in the ISR.

use std::collections::HashMap;
use std::sync::{Arc, Weak};

use klamm_metadata::Authorization;
use klamm_protocol::ErrorCode;
use klamm_types::Order as _;

use super::{FIRST_EPOCH, FetchItem, Outcome, Reader, TopicKey, next_epoch};
use crate::partition::{Isolation, Partition};
use crate::waiters::{Changes, Subscription};

/// What can change the outcome of an idle partition without changing the partition.
#[derive(Debug, Clone, PartialEq)]
pub struct FetchTerms {
    pub version: i16,
    /// The follower's broker id and broker epoch.
    pub replica: Option<(i32, i64)>,
    pub isolation: Isolation,
    /// The consumer's rack, if a preferred read replica may be chosen.
    pub rack: Option<String>,
    pub authorization: Authorization,
    /// See [`crate::Partitions::cluster_changes`].
    pub cluster_changes: u64,
}

#[derive(Debug, Default)]
pub(super) struct Session {
    pub(super) epoch: i32,
    pub(super) uses_topic_ids: bool,
    pub(super) changes: Arc<Changes>,
    slots: Vec<Cached>,
    index: HashMap<(TopicKey, i32), usize>,
    /// Slots. During a fetch, there is one for each of its items, in the same order.
    pending: Vec<usize>,
    next_order: u64,
    /// The terms and the time of the last complete pass.
    complete_pass: Option<(FetchTerms, i64)>,
}

#[derive(Debug)]
struct Cached {
    item: FetchItem,
    /// The order of service. A partition that returned records moves to the end, for fairness.
    order: u64,
    /// The last value sent to the client; -1 forces it to be sent again.
    high_watermark: i64,
    log_start_offset: i64,
    subscribed: Option<Subscribed>,
}

#[derive(Debug)]
struct Subscribed {
    partition: Weak<Partition>,
    reader: Reader,
    _subscription: Arc<Subscription>,
}

impl Session {
    pub(super) fn new(uses_topic_ids: bool, items: Vec<FetchItem>, outcomes: &[Outcome]) -> Self {
        let mut session = Self { epoch: next_epoch(FIRST_EPOCH), uses_topic_ids, ..Self::default() };
        for (item, outcome) in items.into_iter().zip(outcomes) {
            let slot = session.put(item);
            session.slots[slot].note_sent(outcome);
        }
        session.order_pending();
        session
    }

    pub(super) fn len(&self) -> usize {
        self.slots.len()
    }

    pub(super) fn update(&mut self, items: Vec<FetchItem>, forgotten: &[(TopicKey, i32)]) {
        for item in items {
            self.put(item);
        }
        forgotten.iter().for_each(|key| self.remove(key));
    }

    /// Returns the item's slot.
    fn put(&mut self, mut item: FetchItem) -> usize {
        // The name must not keep the request frame in memory.
        item.topic.name = item.topic.name.detached();
        let slot = *self.index.entry((item.topic.clone(), item.partition)).or_insert(self.slots.len());
        if let Some(cached) = self.slots.get_mut(slot) {
            cached.item = item;
        } else {
            let order = self.take_order();
            self.slots.push(Cached {
                item,
                order,
                high_watermark: -1,
                log_start_offset: -1,
                subscribed: None,
            });
        }
        self.pending.push(slot);
        slot
    }

    /// The last partition takes the free slot, and is subscribed to again at the next read.
    fn remove(&mut self, key: &(TopicKey, i32)) {
        let Some(slot) = self.index.remove(key) else { return };
        self.slots.swap_remove(slot);
        if let Some(moved) = self.slots.get_mut(slot) {
            moved.subscribed = None;
            self.index.insert((moved.item.topic.clone(), moved.item.partition), slot);
            self.pending.push(slot);
        }
    }

    fn take_order(&mut self) -> u64 {
        self.next_order += 1;
        self.next_order
    }

    pub(super) fn plan_complete_pass(&mut self, terms: FetchTerms, now_ms: i64, interval_ms: i64) {
        if self
            .complete_pass
            .as_ref()
            .is_none_or(|(last, at_ms)| *last != terms || now_ms - at_ms >= interval_ms)
        {
            self.complete_pass = Some((terms, now_ms));
            self.pending = (0..self.slots.len()).collect();
        }
    }

    pub(super) fn pending_items(&mut self) -> Vec<FetchItem> {
        self.pending.extend(self.changes.take());
        self.order_pending();
        self.pending.iter().map(|slot| self.slots[*slot].item.clone()).collect()
    }

    fn order_pending(&mut self) {
        self.pending.retain(|slot| *slot < self.slots.len());
        self.pending.order_by_key(|slot| self.slots[*slot].order);
        self.pending.dedup();
        // A request may repeat a partition any number of times.
        self.pending.shrink_to(4 * self.slots.len());
    }

    pub(super) fn subscribe(&mut self, found: &[Result<Arc<Partition>, ErrorCode>], reader: Reader) {
        for (&slot, found) in self.pending.iter().zip(found) {
            let Ok(partition) = found else { continue };
            let subscribed = &mut self.slots[slot].subscribed;
            if subscribed
                .as_ref()
                .is_some_and(|it| it.partition.as_ptr() == Arc::as_ptr(partition) && it.reader == reader)
            {
                continue;
            }
            let subscription = Arc::new(Subscription { changes: Arc::clone(&self.changes), slot });
            partition.subscribe(&subscription, reader == Reader::Follower);
            *subscribed = Some(Subscribed {
                partition: Arc::downgrade(partition),
                reader,
                _subscription: subscription,
            });
        }
    }

    pub(super) fn drop_unchanged(&mut self, outcomes: &[Outcome]) {
        let mut outcomes = outcomes.iter();
        self.pending.retain(|slot| {
            outcomes.next().is_none_or(|outcome| outcome.is_behind || self.slots[*slot].must_send(outcome))
        });
    }

    /// Records the outcomes of a response, and returns for each whether the response must include it.
    pub(super) fn record(&mut self, outcomes: &[Outcome]) -> Vec<bool> {
        let mut included = Vec::with_capacity(outcomes.len());
        for (at, outcome) in outcomes.iter().enumerate() {
            let slot = self.pending[at];
            included.push(self.slots[slot].must_send(outcome));
            self.slots[slot].note_sent(outcome);
            if outcome.records_len > 0 {
                self.slots[slot].order = self.take_order();
            }
        }
        self.drop_unchanged(outcomes);
        included
    }
}

impl Cached {
    fn must_send(&self, outcome: &Outcome) -> bool {
        outcome.records_len > 0
            || outcome.error_code != 0
            || outcome.diverges
            || (outcome.high_watermark >= 0 && outcome.high_watermark != self.high_watermark)
            || (outcome.log_start_offset >= 0 && outcome.log_start_offset != self.log_start_offset)
    }

    fn note_sent(&mut self, outcome: &Outcome) {
        if outcome.error_code != 0 || outcome.diverges {
            self.high_watermark = -1;
        } else if outcome.high_watermark >= 0 {
            self.high_watermark = outcome.high_watermark;
        }
        if outcome.log_start_offset >= 0 {
            self.log_start_offset = outcome.log_start_offset;
        }
    }
}
