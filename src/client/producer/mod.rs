//! The producer: batches records by partition, delivers them in order and without duplicates, and reports the outcome
//! of each.
//!
//! [`Producer`] is owned by one thread; appending never blocks and takes no lock per record. Batches go to the sender
//! task, and their outcomes come back as [`Delivery`]s. The caller applies backpressure with [`Producer::has_capacity`] and
//! [`Producer::wait_for_capacity`]. There is no linger timer: the caller calls [`Producer::send_lingering`] or
//! [`Producer::send_open`], and says with [`Producer::set_input`] when it has no records at hand.

mod budget;
mod compression;
mod delivery;
mod error_codes;
mod linger;
mod pool;
mod queue;
mod revision;
mod sealing;
mod sender;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use budget::Budget;
use compression::CompressionStage;
pub use delivery::{
    Delivered, Delivery, DeliveryCause, DeliveryError, DuplicateCause, ProducerNotice, Tags, WaitCause,
};
use klamm_record::{BATCH_HEADER_SIZE, BatchBuilder, HeaderRef};
use klamm_types::{BrokerId, random, task};
pub use linger::InputState;
use linger::{Age, Linger};
use pool::Pool;
use queue::Rules;
pub use revision::{InvalidRecords, InvalidTimestamp, is_about_missing_key, is_about_timestamp};
use sender::{Event, FlushResult, Sender};
pub use sender::{WaitPolicy, init_producer_id, producer_expiration};
use thiserror::Error;
use tokio::sync::{mpsc, oneshot, watch};
pub use transactions::TransactionError;
use transactions::Transactions;

use crate::cluster::Cluster;
use crate::config::{Acks, ConfigError, ProducerOptions};
use crate::error::ClientError;
use crate::metadata::TopicMetadata;
use crate::partitioner::PartitionChooser;

/// A producer. Dropping it discards records that were not flushed.
pub struct Producer {
    cluster: Cluster,
    options: ProducerOptions,
    pool: Pool,
    budget: Arc<Budget>,
    events: CompressionStage,
    topics: Vec<Topic>,
    by_name: HashMap<String, TopicHandle>,
    queues: usize,
    /// Bytes in batches that are still being filled.
    open_bytes: usize,
    /// The number of records passed to the sender, used to generate batch ids.
    records: u64,
    sealed_bytes: u64,
    /// The maximum size of a single-record batch.
    record_bytes_max: usize,
    linger: Linger,
    /// See [`Producer::set_send_interval`].
    send_interval: Duration,
    /// See [`Producer::set_generated_time`].
    generated_ms: Option<i64>,
    transactions: Option<Transactions>,
}

/// A topic that was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub struct TopicHandle(usize);

struct Topic {
    metadata: Arc<TopicMetadata>,
    /// The sender's latest metadata, which may have more partitions.
    newest: watch::Receiver<Arc<TopicMetadata>>,
    /// The queue of each partition.
    queues: Vec<usize>,
    chooser: PartitionChooser,
    open: Vec<Option<OpenBatch>>,
    /// When an unfilled batch was last sent to each partition, and to any of them.
    sent_at: Vec<Option<Duration>>,
    any_sent_at: Option<Duration>,
}

struct OpenBatch {
    builder: Box<BatchBuilder>,
    tags: Tags,
    generated_ms: Vec<i64>,
    age: Age,
}

/// A record to append. Its headers are passed separately.
#[derive(Debug, Clone, Copy, Default)]
pub struct NewRecord<'a> {
    /// `None` lets the partitioner choose.
    pub partition: Option<i32>,
    /// Milliseconds since the epoch.
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

impl NewRecord<'_> {
    /// The most bytes that it takes in a batch. Fails if a batch of only this record may exceed `max`.
    #[inline]
    pub fn size_within(&self, headers: &[HeaderRef<'_>], max: usize) -> Result<usize, AppendError> {
        let size = BatchBuilder::record_size_max(self.key, self.value)
            + headers.iter().map(header_size).sum::<usize>();
        if size + BATCH_HEADER_SIZE > max {
            return Err(AppendError::TooLarge { size: size + BATCH_HEADER_SIZE, max });
        }
        Ok(size)
    }
}

/// Why a record was not appended.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AppendError {
    #[error("the record is too large: {size} bytes, and the limit is {max} (max.request.size)")]
    TooLarge { size: usize, max: usize },
    #[error("topic {topic} has no partition {partition}: it has {count}")]
    NoSuchPartition { topic: String, partition: i32, count: usize },
}

impl Producer {
    /// Starts the sender on the current runtime. The receiver gets one [`Delivery`] for every batch.
    pub fn start(
        cluster: Cluster,
        options: ProducerOptions,
    ) -> Result<(Self, mpsc::UnboundedReceiver<Delivery>), ConfigError> {
        let (events, heard) = mpsc::unbounded_channel();
        let (deliveries, delivered) = mpsc::unbounded_channel();
        let is_repeating = options.retries > 0 && options.acks != Acks::None;
        let rules = Rules {
            is_idempotent: options.is_idempotent(),
            is_transactional: options.transactional_id.is_some(),
            // Without sequence numbers, a batch could overtake one that is being retried.
            window: if is_repeating && !options.is_idempotent() { 1 } else { options.in_flight_max },
            retries: options.retries,
            backoff: cluster.options().backoff,
            compression: options.compression()?,
        };
        let pool = Pool::default();
        let budget = Arc::new(Budget::new(options.buffer_bytes));
        let sender = Sender::new(
            // Each batch has its own deadline.
            cluster.once(),
            options.clone(),
            rules.clone(),
            pool.clone(),
            Arc::clone(&budget),
            deliveries,
            events.downgrade(),
        );
        task::spawn(sender.run(heard));
        let producer = Self {
            transactions: Transactions::new(&cluster, &options),
            record_bytes_max: options.request_bytes_max,
            linger: Linger::new(&options),
            cluster,
            options,
            events: CompressionStage::new(&rules, pool.clone(), events),
            pool,
            budget,
            topics: Vec::new(),
            by_name: HashMap::new(),
            queues: 0,
            open_bytes: 0,
            send_interval: Duration::ZERO,
            generated_ms: None,
            records: 0,
            sealed_bytes: 0,
        };
        Ok((producer, delivered))
    }

    /// Limits the retries on a full disk to the [`WaitPolicy`], and makes the first [fatal](DeliveryError::is_fatal) error fail
    /// all waiting and later batches with [`DeliveryCause::Halted`].
    pub fn halt_on_fatal_error(&mut self) {
        self.send_event(Event::HaltOnFatalError);
    }

    pub fn set_wait_policy(&mut self, policy: WaitPolicy) {
        self.send_event(Event::SetWaitPolicy(policy));
    }

    /// Lets the [`WaitPolicy`] outlast a refusal also before the broker has accepted a batch.
    pub fn expect_permission(&mut self) {
        self.send_event(Event::ExpectPermission);
    }

    /// Reports every record that has no outcome yet as timed out, without waiting for responses. Nothing is sent afterward.
    pub fn give_up(&mut self) {
        self.send_open();
        self.send_event(Event::GiveUp);
    }

    pub fn handle_invalid_records(&mut self, policy: InvalidRecords) {
        self.send_event(Event::HandleInvalidRecords(policy));
    }

    /// The notices from now on. Only the last receiver gets them.
    pub fn notices(&mut self) -> mpsc::UnboundedReceiver<ProducerNotice> {
        let (notices, received) = mpsc::unbounded_channel();
        self.send_event(Event::SendNotices(notices));
        received
    }

    /// Calls `report` once in each stretch of throttling that takes a noticeable time.
    pub fn report_throttling(&mut self, report: fn(BrokerId)) {
        self.send_event(Event::ReportThrottling(report));
    }

    /// Lets the broker auto-create a topic again that is deleted while records wait for it, if it may create topics at
    /// all. Calls `report` with the name of each topic that has been replaced, by whomever.
    pub fn recreate_topics(&mut self, report: fn(&str)) {
        self.send_event(Event::RecreateTopics(report));
    }

    /// Sends records larger than `max.request.size` in their own requests, leaving the limit to the broker.
    pub fn send_any_size(&mut self) {
        self.record_bytes_max = i32::MAX as usize;
    }

    pub fn opened(&self, name: &str) -> Option<TopicHandle> {
        self.by_name.get(name).copied()
    }

    /// Loads a topic's metadata for appending, and auto-creates the topic if that is allowed.
    pub async fn open_topic(&mut self, name: &str) -> Result<TopicHandle, ClientError> {
        if let Some(handle) = self.opened(name) {
            return Ok(handle);
        }
        // Before the topic is created.
        if self.options.transactional_id.is_some() {
            self.cluster.require_transactions().await?;
        }
        let metadata = self.cluster.topic(name, self.options.create_topics).await?;
        let handle = TopicHandle(self.topics.len());
        let (sender, newest) = watch::channel(Arc::clone(&metadata));
        let count = metadata.partitions.len();
        self.topics.push(Topic {
            metadata: Arc::clone(&metadata),
            newest,
            queues: (self.queues..).take(count).collect(),
            chooser: PartitionChooser::new(self.options.partitioner, random::seed()),
            sent_at: vec![None; count],
            any_sent_at: None,
            open: metadata.partitions.iter().map(|_| None).collect(),
        });
        self.by_name.insert(name.to_owned(), handle);
        self.queues += count;
        self.send_event(Event::Opened { topic: metadata, newest: sender });
        Ok(handle)
    }

    /// Applies the sender's latest metadata, including added partitions.
    fn catch_up(&mut self, handle: TopicHandle) {
        let topic = &mut self.topics[handle.0];
        if !topic.newest.has_changed().unwrap_or(false) {
            return;
        }
        let metadata = Arc::clone(&topic.newest.borrow_and_update());
        topic.metadata = Arc::clone(&metadata);
        let count = metadata.partitions.len();
        // If the topic was recreated with fewer partitions, batches for the others fail when sent.
        if count <= topic.queues.len() {
            return;
        }
        let more = count - topic.queues.len();
        topic.queues.extend((self.queues..).take(more));
        topic.open.resize_with(count, || None);
        topic.sent_at.resize(count, None);
        self.queues += more;
        self.send_event(Event::PartitionsAdded { topic: handle.0, metadata });
    }

    pub fn topic_name(&self, topic: TopicHandle) -> &str {
        &self.topics[topic.0].metadata.name
    }

    pub fn partition_count(&self, topic: TopicHandle) -> usize {
        self.topics[topic.0].open.len()
    }

    /// The largest replica count of the topic's partitions.
    pub fn replication_factor(&self, topic: TopicHandle) -> usize {
        let partitions = &self.topics[topic.0].metadata.partitions;
        partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0)
    }

    /// Declares that the next records with this timestamp have it from the clock. If the broker rejects it, because the clock was
    /// set or the records have waited, they get the current time.
    #[inline]
    pub fn set_generated_time(&mut self, timestamp_ms: i64) {
        self.generated_ms = Some(timestamp_ms);
    }

    /// The current time, as the [generated](Self::set_generated_time) timestamp of the next records.
    pub fn generate_time(&mut self) -> i64 {
        *self.generated_ms.insert(self.cluster.clock().now_ms())
    }

    /// Appends a record to its partition's batch. `tag` is returned in the [`Delivery`]. An error affects only this
    /// record.
    #[inline]
    pub fn append(
        &mut self,
        topic: TopicHandle,
        record: NewRecord<'_>,
        headers: &[HeaderRef<'_>],
        tag: u64,
    ) -> Result<(), AppendError> {
        let size = record.size_within(headers, self.record_bytes_max)?;
        let known = self.topics[topic.0].queues.len();
        if record.partition.is_some_and(|partition| usize::try_from(partition).is_ok_and(|at| at >= known)) {
            self.catch_up(topic);
        }
        let mut partition = self.topics[topic.0].choose(&record)?;
        if self.is_full(topic, partition, size) {
            self.seal(topic, partition);
            self.catch_up(topic);
            if record.partition.is_none() && self.topics[topic.0].chooser.is_sticky(record.key) {
                // The record moves to the next sticky partition, whose batch keyed records may have filled.
                self.topics[topic.0].batch_is_full();
                partition = self.topics[topic.0].choose(&record)?;
                if self.is_full(topic, partition, size) {
                    self.seal(topic, partition);
                }
            }
        }
        let Topic { open, sent_at, any_sent_at, chooser, .. } = &mut self.topics[topic.0];
        let open = open[partition].get_or_insert_with(|| {
            // Records without a key change their partition with each batch.
            let is_sticky = record.partition.is_none() && chooser.is_sticky(record.key);
            let sent_at = if is_sticky { *any_sent_at } else { sent_at[partition] };
            let allowed_at = sent_at.map_or(Duration::ZERO, |at| at.saturating_add(self.send_interval));
            OpenBatch {
                builder: self.pool.builder(),
                tags: Tags::default(),
                generated_ms: Vec::new(),
                age: self.linger.open(allowed_at, self.cluster.clock().elapsed()),
            }
        });
        let before = open.builder.size_estimate();
        open.builder.append(record.timestamp_ms, record.key, record.value, headers.iter().copied());
        open.tags.push(tag);
        if self.generated_ms == Some(record.timestamp_ms)
            && open.generated_ms.last() != Some(&record.timestamp_ms)
        {
            open.generated_ms.push(record.timestamp_ms);
        }
        self.open_bytes += open.builder.size_estimate() - before;
        Ok(())
    }

    /// Makes each new batch linger until this long after the partition's last unfilled one was sent.
    pub fn set_send_interval(&mut self, interval: Duration) {
        self.send_interval = interval;
    }

    /// Lowers the capacity to what the brokers acknowledge in about `time`, so that a flush takes no longer.
    pub fn limit_backlog(&self, time: Duration) {
        self.budget.limit_backlog(time);
    }

    /// Whether `buffer.memory` has capacity left, and compression keeps up.
    #[inline]
    pub fn has_capacity(&self) -> bool {
        self.budget.has_capacity(self.open_bytes) && self.events.has_capacity()
    }

    /// Sends all open batches, and waits until every batch has been reported.
    pub async fn flush(&mut self) {
        self.send_open();
        self.flushed().await;
    }

    /// Waits until nothing is queued or in flight.
    async fn flushed(&mut self) -> FlushResult {
        let (done, is_done) = oneshot::channel();
        self.send_event(Event::Flush(done));
        is_done.await.unwrap_or_default()
    }

    fn send_event(&self, event: Event) {
        self.events.submit(event);
    }
}

/// A header is encoded like a record's key and value: two lengths of at least one byte each, and the bytes.
fn header_size(header: &HeaderRef<'_>) -> usize {
    let size = BatchBuilder::record_size_max;
    size(Some(header.key), header.value) - size(None, None) + 2
}

impl Topic {
    /// The index of the record's partition.
    #[inline]
    fn choose(&mut self, record: &NewRecord<'_>) -> Result<usize, AppendError> {
        let count = self.open.len();
        match record.partition {
            Some(partition) => {
                usize::try_from(partition).ok().filter(|&partition| partition < count).ok_or_else(|| {
                    AppendError::NoSuchPartition { topic: self.metadata.name.clone(), partition, count }
                })
            }
            None => {
                let partitions = &self.metadata.partitions;
                Ok(self.chooser.partition(record.key, count, |position| {
                    partitions.get(position).is_some_and(|partition| partition.leader.is_some())
                }))
            }
        }
    }

    fn batch_is_full(&mut self) {
        let partitions = &self.metadata.partitions;
        self.chooser.batch_is_full(self.open.len(), |position| {
            partitions.get(position).is_some_and(|partition| partition.leader.is_some())
        });
    }
}
