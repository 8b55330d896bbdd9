//! Passes open batches to the sender: those that are full or due, and the largest ones when the buffer is full.

use std::cmp::Reverse;
use std::time::Duration;

use klamm_record::{BATCH_HEADER_SIZE, Codec};
use klamm_types::Order as _;

use super::linger::{Age, InputState, Linger};
use super::queue::{Batch, Content};
use super::sender::Event;
use super::{OpenBatch, Producer, TopicHandle};
use crate::config::{BATCH_BYTES, COMBINED_BYTES};

/// After so much, an input counts as bulk.
const BULK_BYTES: u64 = 4 << 20;

impl Producer {
    /// Input counts as ready until this says otherwise.
    pub fn set_input(&mut self, state: InputState) {
        self.linger.set_input(state, self.cluster.clock().elapsed());
    }

    /// Sends all open batches.
    pub fn send_open(&mut self) {
        self.send_due(|_, _, now| now);
    }

    /// Sends the batches that have waited for `linger.ms` and the send interval.
    pub fn send_lingering(&mut self) {
        self.send_due(Linger::due_at);
    }

    /// The time until [`Self::send_lingering`] has a batch to send.
    pub fn linger_left(&self) -> Option<Duration> {
        let now = self.cluster.clock().elapsed();
        let due_at = self.open_batches().map(|(.., open)| self.linger.due_at(&open.age, now)).min()?;
        Some(due_at.saturating_sub(now))
    }

    /// Waits for capacity. If `buffer.memory` is exhausted, it sends only as many open batches as keep the brokers busy.
    pub async fn wait_for_capacity(&mut self) {
        while !self.budget.has_capacity(self.open_bytes) {
            self.send_largest();
            let due_at = self.send_due(|linger, age, _| linger.due_without_capacity_at(age));
            tokio::select! {
                biased;
                () = self.budget.changed() => {}
                () = self.cluster.clock().wait_until(due_at.unwrap_or_default()), if due_at.is_some() => {}
            }
        }
        self.events.wait_for_capacity().await;
    }

    /// Whether the partition's batch has no room for a record of `size` bytes.
    #[inline]
    pub(super) fn is_full(&self, topic: TopicHandle, partition: usize, size: usize) -> bool {
        let Some(open) = &self.topics[topic.0].open[partition] else { return false };
        let request_bytes = self.options.combined_bytes_max();
        if open.builder.record_count() as usize >= self.options.batch_records_max {
            return true;
        }
        if open.builder.size_estimate() + size
            <= self.options.batch_bytes.unwrap_or(BATCH_BYTES).min(request_bytes)
        {
            return false;
        }
        !self.fills_requests()
            || self.open_bytes + size + BATCH_HEADER_SIZE > request_bytes.min(COMBINED_BYTES)
    }

    /// Whether batches grow beyond their default size until, together, they fill a request. A request has only one batch for each
    /// partition, so bulk input for few partitions would otherwise take four times as many.
    fn fills_requests(&self) -> bool {
        self.options.batch_bytes.is_none()
            && self.sealed_bytes >= BULK_BYTES
            // A reader would have to decompress more for one record.
            && self.options.codec == Codec::None
            // Only then is a batch that exceeds the topic's limit sure to be split, and sent again in order.
            && self.options.is_idempotent()
            && !self.budget.has_been_too_large()
    }

    fn open_batches(&self) -> impl Iterator<Item = (TopicHandle, usize, &OpenBatch)> {
        self.topics.iter().enumerate().flat_map(|(index, topic)| {
            let partitions = topic.open.iter().enumerate();
            partitions
                .filter_map(move |(partition, open)| Some((TopicHandle(index), partition, open.as_ref()?)))
        })
    }

    /// Once half of what is to be under way has been acknowledged, replaces that by the largest open batches.
    fn send_largest(&mut self) {
        let wanted = self.budget.wanted_under_way();
        if self.budget.used() > wanted / 2 {
            return;
        }
        let sizes = self
            .open_batches()
            .map(|(topic, partition, open)| (open.builder.size_estimate(), topic, partition));
        let mut sizes = Vec::from_iter(sizes);
        sizes.order_by_key(|(size, ..)| Reverse(*size));
        let mut under_way = self.budget.used();
        for (size, topic, partition) in sizes {
            self.send_unfilled(topic, partition);
            under_way += size;
            if under_way >= wanted {
                break;
            }
        }
    }

    /// `due_at` gets the current time. Returns when the next of the other batches is due.
    fn send_due(&mut self, due_at: fn(&Linger, &Age, Duration) -> Duration) -> Option<Duration> {
        let now = self.cluster.clock().elapsed();
        let mut next = None;
        for topic in 0..self.topics.len() {
            for partition in 0..self.topics[topic].open.len() {
                let Some(open) = &mut self.topics[topic].open[partition] else { continue };
                open.age.note_records(open.builder.record_count(), now);
                let at = due_at(&self.linger, &open.age, now);
                if at <= now {
                    self.send_unfilled(TopicHandle(topic), partition);
                } else if next.is_none_or(|next| at < next) {
                    next = Some(at);
                }
            }
        }
        next
    }

    fn send_unfilled(&mut self, topic: TopicHandle, partition: usize) {
        let now = Some(self.cluster.clock().elapsed());
        self.topics[topic.0].sent_at[partition] = now;
        self.topics[topic.0].any_sent_at = now;
        self.seal(topic, partition);
        self.catch_up(topic);
        self.topics[topic.0].batch_is_full();
    }

    /// Closes a batch and passes it to the sender.
    pub(super) fn seal(&mut self, topic: TopicHandle, partition: usize) {
        let topic = &mut self.topics[topic.0];
        let Some(open) = topic.open[partition].take() else { return };
        let queue = topic.queues[partition];
        let weight = open.builder.size_estimate();
        let records = open.builder.record_count();
        let id = self.records;
        self.records += records as u64;
        self.open_bytes = self.open_bytes.saturating_sub(weight);
        self.sealed_bytes += weight as u64;
        self.budget.take(weight);
        let now = self.cluster.clock().elapsed();
        let batch = Batch {
            id,
            content: Content::Records(open.builder),
            tags: open.tags,
            records,
            weight,
            created_at: now,
            held: self.linger.held(&open.age, now),
            sequence: None,
            attempts: 0,
            maybe_written: false,
            renumbered: None,
            other_offsets: 0,
            disconnects: 0,
            last_failure: None,
            rejected_ms: None,
            generated_ms: open.generated_ms,
        };
        self.send_event(Event::Sealed { queue, batch });
    }
}
