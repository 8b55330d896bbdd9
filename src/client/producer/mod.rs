//! Records to topics: appended without waiting, batched by partition, delivered in order and once, and each
//! reported.
//!
//! [`Producer`] is the caller's side: it is owned by one thread, never blocks and takes no lock a record.
//! Batches go to the sender's task; what became of them comes back as [`Delivery`]s. Backpressure is the
//! caller's to ask for: [`Producer::has_room`], [`Producer::room`]. There is no timer on this side either:
//! whoever appends knows when its input pauses, and says so with [`Producer::send_open`].

mod budget;
mod delivery;
mod error_codes;
mod pool;
mod queue;
mod sender;
#[cfg(test)]
mod tests;
mod transactions;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use budget::Budget;
pub use delivery::{Delivered, Delivery, DeliveryCause, DeliveryError, Tags};
use klamm_record::{BATCH_HEADER_SIZE, BatchBuilder, HeaderRef};
use klamm_types::{random, task};
use pool::Pool;
use queue::{Batch, Content, Rules};
use sender::{Event, FlushResult, Sender};
use thiserror::Error;
use tokio::sync::{mpsc, oneshot, watch};
pub use transactions::TransactionError;
use transactions::Transactions;

use crate::cluster::Cluster;
use crate::config::{Acks, ConfigError, ProducerOptions};
use crate::error::ClientError;
use crate::metadata::TopicMetadata;
use crate::partitioner::PartitionChooser;

/// A producer. Dropping it forgets what was not flushed.
pub struct Producer {
    cluster: Cluster,
    options: ProducerOptions,
    rules: Rules,
    pool: Pool,
    budget: Arc<Budget>,
    events: mpsc::UnboundedSender<Event>,
    topics: Vec<Topic>,
    by_name: HashMap<String, TopicHandle>,
    queues: usize,
    /// Bytes in batches that are still being filled.
    open_bytes: usize,
    /// Records handed over so far: ids of batches.
    records: u64,
    /// The largest batch of one record that is sent.
    record_bytes_max: usize,
    transactions: Option<Transactions>,
}

/// A topic that was opened.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TopicHandle(usize);

struct Topic {
    metadata: Arc<TopicMetadata>,
    /// What the sender has heard since: partitions may have been added.
    newest: watch::Receiver<Arc<TopicMetadata>>,
    /// The queue of each partition.
    queues: Vec<usize>,
    chooser: PartitionChooser,
    open: Vec<Option<OpenBatch>>,
}

struct OpenBatch {
    builder: Box<BatchBuilder>,
    tags: Tags,
    created_at: Duration,
}

/// A record to be appended; its headers come apart.
#[derive(Debug, Clone, Copy, Default)]
pub struct NewRecord<'a> {
    /// Where it must go; `None` lets the partitioner choose.
    pub partition: Option<i32>,
    /// Milliseconds since the epoch.
    pub timestamp_ms: i64,
    pub key: Option<&'a [u8]>,
    pub value: Option<&'a [u8]>,
}

/// Why a record was not taken. Nothing of it is kept.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum AppendError {
    /// Larger than any request may be.
    #[error("the record is too large: {size} bytes, and the limit is {max} (max.request.size)")]
    TooLarge {
        /// What it would take.
        size: usize,
        /// What is allowed.
        max: usize,
    },
    /// The topic has fewer partitions.
    #[error("topic {topic} has no partition {partition}: it has {count}")]
    NoSuchPartition {
        topic: String,
        /// The partition asked for.
        partition: i32,
        /// How many there are.
        count: usize,
    },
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
            // Without sequences a batch could overtake one that is sent again.
            window: if is_repeating && !options.is_idempotent() { 1 } else { options.in_flight_max },
            retries: options.retries,
            backoff: cluster.options().backoff,
            compression: options.compression()?,
        };
        let (pool, budget) = (Pool::default(), Arc::new(Budget::new(options.buffer_bytes)));
        let shared = (pool.clone(), Arc::clone(&budget));
        let sender = Sender::new(
            cluster.clone(),
            options.clone(),
            rules.clone(),
            shared,
            deliveries,
            events.downgrade(),
        );
        task::spawn(sender.run(heard));
        let producer = Self {
            transactions: Transactions::new(&cluster, &options),
            record_bytes_max: options.request_bytes_max,
            cluster,
            options,
            rules,
            pool,
            budget,
            events,
            topics: Vec::new(),
            by_name: HashMap::new(),
            queues: 0,
            open_bytes: 0,
            records: 0,
        };
        Ok((producer, delivered))
    }

    /// From now on a full disk is not waited out, and the first [fatal](DeliveryError::is_fatal) error ends every batch that
    /// waits or is appended later, as [`DeliveryCause::Halted`].
    pub fn halt_on_fatal_error(&mut self) {
        self.send_event(Event::HaltOnFatalError);
    }

    /// From now on `report` is told why records wait for a partition without a leader, once for each such wait.
    pub fn report_waits(&mut self, report: fn(&ClientError)) {
        self.send_event(Event::ReportWaits(report));
    }

    /// From now on a record above `max.request.size` is sent in a request of its own, for the broker to judge.
    pub fn send_any_size(&mut self) {
        self.record_bytes_max = i32::MAX as usize;
    }

    /// A topic that was opened before.
    #[must_use]
    pub fn opened(&self, name: &str) -> Option<TopicHandle> {
        self.by_name.get(name).copied()
    }

    /// Makes a topic ready to be appended to; it is created where it is missing and may be.
    pub async fn open_topic(&mut self, name: &str) -> Result<TopicHandle, ClientError> {
        if let Some(handle) = self.opened(name) {
            return Ok(handle);
        }
        let metadata = self.cluster.topic(name, self.options.create_topics).await?;
        let handle = TopicHandle(self.topics.len());
        let (tell, newest) = watch::channel(Arc::clone(&metadata));
        let count = metadata.partitions.len();
        self.topics.push(Topic {
            metadata: Arc::clone(&metadata),
            newest,
            queues: (self.queues..).take(count).collect(),
            chooser: PartitionChooser::new(self.options.partitioner, random::seed()),
            open: metadata.partitions.iter().map(|_| None).collect(),
        });
        self.by_name.insert(name.to_owned(), handle);
        self.queues += count;
        self.send_event(Event::Opened { topic: metadata, newest: tell });
        Ok(handle)
    }

    /// Takes up what the sender has heard of a topic, partitions that were added among it.
    fn catch_up(&mut self, handle: TopicHandle) {
        let topic = &mut self.topics[handle.0];
        if !topic.newest.has_changed().unwrap_or(false) {
            return;
        }
        let metadata = Arc::clone(&topic.newest.borrow_and_update());
        topic.metadata = Arc::clone(&metadata);
        let count = metadata.partitions.len();
        // Of a topic that was made anew with fewer, the others fail when they are sent.
        if count <= topic.queues.len() {
            return;
        }
        let more = count - topic.queues.len();
        topic.queues.extend((self.queues..).take(more));
        topic.open.resize_with(count, || None);
        self.queues += more;
        self.send_event(Event::PartitionsAdded { topic: handle.0, metadata });
    }

    /// How many partitions an opened topic has.
    #[must_use]
    pub fn partition_count(&self, topic: TopicHandle) -> usize {
        self.topics[topic.0].open.len()
    }

    /// The most replicas that a partition of an opened topic has.
    #[must_use]
    pub fn replication_factor(&self, topic: TopicHandle) -> usize {
        let partitions = &self.topics[topic.0].metadata.partitions;
        partitions.iter().map(|partition| partition.replicas.len()).max().unwrap_or(0)
    }

    /// Appends a record to the batch of its partition. `tag` comes back in the [`Delivery`].
    ///
    /// # Errors
    /// [`AppendError`]; the record is then not taken, and nothing else is harmed.
    pub fn append(
        &mut self,
        topic: TopicHandle,
        record: NewRecord<'_>,
        headers: &[HeaderRef<'_>],
        tag: u64,
    ) -> Result<(), AppendError> {
        let size = BatchBuilder::record_size_max(record.key, record.value)
            + headers.iter().map(header_size).sum::<usize>();
        let max = self.record_bytes_max;
        if size + BATCH_HEADER_SIZE > max {
            return Err(AppendError::TooLarge { size: size + BATCH_HEADER_SIZE, max });
        }
        let known = self.topics[topic.0].queues.len();
        if record.partition.is_some_and(|partition| usize::try_from(partition).is_ok_and(|at| at >= known)) {
            self.catch_up(topic);
        }
        let mut partition = self.topics[topic.0].choose(&record)?;
        if self.is_full(topic, partition, size) {
            self.seal(topic, partition);
            self.catch_up(topic);
            if record.partition.is_none() && self.topics[topic.0].chooser.is_sticky(record.key) {
                // The record goes to the next partition, whose batch keyed records may have filled.
                self.topics[topic.0].batch_is_full();
                partition = self.topics[topic.0].choose(&record)?;
                if self.is_full(topic, partition, size) {
                    self.seal(topic, partition);
                }
            }
        }
        let open = &mut self.topics[topic.0].open[partition];
        let open = open.get_or_insert_with(|| OpenBatch {
            builder: self.pool.builder(self.rules.compression),
            tags: Tags::default(),
            created_at: self.cluster.clock().elapsed(),
        });
        let before = open.builder.size_estimate();
        open.builder.append(record.timestamp_ms, record.key, record.value, headers.iter().copied());
        open.tags.push(tag);
        self.open_bytes += open.builder.size_estimate() - before;
        Ok(())
    }

    /// Hands over every batch that was begun: the input pauses.
    pub fn send_open(&mut self) {
        self.send_begun_before(Duration::MAX);
    }

    /// Hands over the batches that have been open for `linger.ms`: to be called now and then while the input
    /// does not pause.
    pub fn send_lingering(&mut self) {
        let now = self.cluster.clock().elapsed();
        self.send_begun_before(now.saturating_sub(self.options.linger));
    }

    /// Whether `buffer.memory` leaves room. Where it does not, [`Producer::room`] waits for it.
    #[must_use]
    pub fn has_room(&self) -> bool {
        self.budget.has_room(self.open_bytes)
    }

    /// Hands over what was begun, and waits until deliveries have made room.
    pub async fn room(&mut self) {
        if !self.has_room() {
            self.send_open();
            self.budget.room().await;
        }
    }

    /// Hands over what was begun, and waits until everything has come to its end.
    pub async fn flush(&mut self) {
        self.send_open();
        self.flushed().await;
    }

    /// Waits until nothing is on its way.
    async fn flushed(&mut self) -> FlushResult {
        let (done, is_done) = oneshot::channel();
        self.send_event(Event::Flush(done));
        is_done.await.unwrap_or_default()
    }

    fn is_full(&self, topic: TopicHandle, partition: usize, size: usize) -> bool {
        let Some(open) = &self.topics[topic.0].open[partition] else { return false };
        let size_max = self.options.batch_bytes.min(self.options.request_bytes_max);
        open.builder.size_estimate() + size > size_max
            || open.builder.record_count() as usize >= self.options.batch_records_max
    }

    fn send_begun_before(&mut self, time: Duration) {
        for topic in 0..self.topics.len() {
            for partition in 0..self.topics[topic].open.len() {
                let open = &self.topics[topic].open[partition];
                if open.as_ref().is_some_and(|open| open.created_at <= time) {
                    self.seal(TopicHandle(topic), partition);
                    self.catch_up(TopicHandle(topic));
                    self.topics[topic].batch_is_full();
                }
            }
        }
    }

    /// Hands a batch to the sender.
    fn seal(&mut self, topic: TopicHandle, partition: usize) {
        let topic = &mut self.topics[topic.0];
        let Some(open) = topic.open[partition].take() else { return };
        let queue = topic.queues[partition];
        let weight = open.builder.size_estimate();
        let records = open.builder.record_count();
        let id = self.records;
        self.records += records as u64;
        self.open_bytes = self.open_bytes.saturating_sub(weight);
        self.budget.take(weight);
        let batch = Batch {
            id,
            content: Content::Records(open.builder),
            tags: open.tags,
            records,
            weight,
            created_at: open.created_at,
            sequence: None,
            attempts: 0,
            maybe_written: false,
            is_split_from_uncertain: false,
            disconnects: 0,
            last_failure: None,
        };
        self.send_event(Event::Sealed { queue, batch });
    }

    /// The sender ends after its producer, never before.
    fn send_event(&self, event: Event) {
        let _ = self.events.send(event);
    }
}

/// A header is written like a record's key and value: two lengths of at least one byte, and the bytes.
fn header_size(header: &HeaderRef<'_>) -> usize {
    let size = BatchBuilder::record_size_max;
    size(Some(header.key), header.value) - size(None, None) + 2
}

impl Topic {
    /// The place of the record's partition.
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
                Ok(self.chooser.partition(record.key, count, |place| {
                    partitions.get(place).is_some_and(|partition| partition.leader.is_some())
                }))
            }
        }
    }

    fn batch_is_full(&mut self) {
        let partitions = &self.metadata.partitions;
        self.chooser.batch_is_full(self.open.len(), |place| {
            partitions.get(place).is_some_and(|partition| partition.leader.is_some())
        });
    }
}
