//! The schemas topic as a log. One task reads it and updates the state; a writer waits until its records have been read.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{
    AppendError, Cluster, ConsumerEvent, Delivery, DeliveryCause, NewRecord, Producer, ProducerOptions,
    ReadState, TopicHandle,
};
use klamm_config::SCHEMA_RECORD_BYTES_MAX;
use klamm_protocol::ErrorCode;
use klamm_schemas::registry::{Key, Record, State};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::{Mutex, mpsc, watch};

use crate::supervised::Parent;
use crate::supervised::protocol::Call;
use crate::{RegistryError, TopicReader, WriteFailure, deep_stacks, topic};

/// Shorter than a group session, so that the next leader finds everything that this one has written.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(7);

/// How long a decision may delay an update of the state.
const SHORT_DECISION: Duration = Duration::from_millis(20);

pub(super) struct Log {
    cluster: Cluster,
    topic: String,
    state: Arc<RwLock<Arc<State>>>,
    /// Held by each decision for up to [`SHORT_DECISION`]. An update waits for it, which is cheaper than copying the state.
    short_decisions: Arc<tokio::sync::RwLock<()>>,
    /// The offset after the last applied record, or why reading has failed.
    position: watch::Receiver<Result<i64, String>>,
    writer: Mutex<Writer>,
    parent: Option<Arc<Parent>>,
}

struct Writer {
    producer: Producer,
    deliveries: mpsc::UnboundedReceiver<Delivery>,
    topic: TopicHandle,
    written: u64,
}

impl Log {
    /// Also returns the task that reads the topic.
    pub(super) async fn open(
        cluster: &Cluster,
        topic: &str,
        parent: Option<Arc<Parent>>,
    ) -> Result<(Self, impl Future<Output = ()> + Send + 'static + use<>), RegistryError> {
        let unreadable = |why: String| RegistryError::Unreadable { topic: topic.to_owned(), why };
        let options = ProducerOptions {
            create_topics: false,
            request_bytes_max: SCHEMA_RECORD_BYTES_MAX,
            delivery_timeout: DELIVERY_TIMEOUT,
            ..ProducerOptions::default()
        };
        let started = Producer::start(cluster.clone(), options);
        let (mut producer, deliveries) = started.map_err(|error| unreadable(error.to_string()))?;
        let handle = producer.open_topic(topic).await?;
        let state = Arc::<RwLock<Arc<State>>>::default();
        let (position_sender, position) = watch::channel(Ok(0));
        let consumer = TopicReader::start(cluster, topic)?;
        let short_decisions = Arc::default();
        let reading = read(consumer, Arc::clone(&state), Arc::clone(&short_decisions), position_sender);
        let writer = Writer { producer, deliveries, topic: handle, written: 0 };
        let log = Self {
            cluster: cluster.clone(),
            topic: topic.to_owned(),
            state,
            short_decisions,
            position,
            writer: Mutex::new(writer),
            parent,
        };
        Ok((log, reading))
    }

    /// The current state. Updates wait for the guard, so it must be held only briefly.
    pub(super) fn state(&self) -> RwLockReadGuard<'_, Arc<State>> {
        self.state.read()
    }

    /// Runs `work` on a snapshot of the state, on a thread with a deep stack.
    pub(super) async fn examine<T: Send + 'static>(
        &self,
        work: impl FnOnce(&State) -> T + Send + 'static,
    ) -> std::io::Result<T> {
        let guard = self.short_decisions.read().await;
        let state = Arc::clone(&self.state());
        let mut done = std::pin::pin!(deep_stacks::run(move || work(&state)));
        tokio::select! {
            biased;
            done = &mut done => return done,
            () = self.cluster.clock().wait(SHORT_DECISION) => drop(guard),
        }
        done.await
    }

    /// How far the topic has been read.
    pub(super) fn position(&self) -> Option<i64> {
        self.position.borrow().as_ref().ok().copied()
    }

    pub(super) fn topic(&self) -> &str {
        &self.topic
    }

    /// Waits until the topic has been read to its current end.
    pub(super) async fn catch_up(&self) -> Result<(), RegistryError> {
        self.write(&[Record { key: Key::Noop, value: None }]).await
    }

    /// After the leader has made a change, lets a supervising broker accept records with the new schema immediately.
    pub(super) async fn catch_up_for_parent(&self) {
        if self.parent.is_some()
            && let Err(error) = self.catch_up().await
        {
            tracing::debug!("cannot catch up with the schema registry leader: {error}");
        }
    }

    /// Appends records, and waits until this process and a supervising broker have read them.
    pub(super) async fn write(&self, records: &[Record]) -> Result<(), RegistryError> {
        let end = self.append(records).await?;
        self.wait_until_all_have_read(end).await
    }

    /// Like [`Self::catch_up`] for a topic that takes no writes.
    pub(super) async fn read_to_end(&self) -> Result<(), RegistryError> {
        let partition = topic::partition(&self.topic)?;
        let found = self.cluster.bounds_of(&[partition]).await.into_values().next().transpose()?;
        let end = found.filter(|(start, end)| start.offset < end.offset).and_then(|(_, end)| end.offset);
        self.wait_until_all_have_read(end.unwrap_or_default().0).await
    }

    async fn wait_until_all_have_read(&self, end: i64) -> Result<(), RegistryError> {
        self.wait_until_read(end).await?;
        let Some(parent) = &self.parent else { return Ok(()) };
        Ok(parent.call(&Call::AwaitOffset(end)).await?)
    }

    async fn wait_until_read(&self, end: i64) -> Result<(), RegistryError> {
        let mut position = self.position.clone();
        let reached =
            position.wait_for(|position| position.as_ref().map_or(true, |position| *position >= end)).await;
        let why = match reached.as_deref() {
            Ok(Ok(_)) => return Ok(()),
            Ok(Err(why)) => why.clone(),
            Err(_) => "the registry stops".to_owned(),
        };
        Err(RegistryError::Unreadable { topic: self.topic.clone(), why })
    }

    /// Returns the offset after the last of `records`.
    async fn append(&self, records: &[Record]) -> Result<i64, RegistryError> {
        let unwritable =
            |failure, why: String| RegistryError::Unwritable { topic: self.topic.clone(), failure, why };
        let mut writer = self.writer.lock().await;
        let Writer { producer, deliveries, topic, written } = &mut *writer;
        let timestamp_ms = producer.generate_time();
        let first = *written;
        for record in records {
            let key = record.key.bytes();
            let value = record.value.as_ref().map(ToString::to_string);
            let value = value.as_ref().map(String::as_bytes);
            let new = NewRecord { partition: Some(0), timestamp_ms, key: Some(&key), value };
            let appended = producer.append(*topic, new, &[], *written);
            appended.map_err(|error| match &error {
                AppendError::TooLarge { .. } => unwritable(WriteFailure::TooLarge, error.to_string()),
                AppendError::NoSuchPartition { .. } => unwritable(WriteFailure::Other, error.to_string()),
            })?;
            *written += 1;
        }
        producer.send_open();
        let mut left = records.len();
        let mut end = 0;
        while left > 0 {
            let Some(delivery) = deliveries.recv().await else {
                return Err(unwritable(WriteFailure::Other, "the registry stops".to_owned()));
            };
            let own = delivery.tags.iter().filter(|tag| *tag >= first).count();
            if own == 0 {
                // Left over from a request whose client disconnected.
                continue;
            }
            let delivered = delivery.outcome.map_err(|error| {
                let failure = match &error.cause {
                    DeliveryCause::TimedOut { .. } => WriteFailure::TimedOut,
                    _ if error.code() == Some(ErrorCode::MessageTooLarge) => WriteFailure::TooLarge,
                    _ if error.code() == Some(ErrorCode::PolicyViolation) => WriteFailure::ReadOnly,
                    _ => WriteFailure::Other,
                };
                unwritable(failure, error.to_string())
            })?;
            left = left.saturating_sub(own);
            let next_offset =
                delivered.base_offset.unwrap_or(0) + i64::try_from(delivery.tags.len()).unwrap_or(0);
            end = end.max(next_offset);
        }
        Ok(end)
    }
}

async fn read(
    mut consumer: TopicReader,
    state: Arc<RwLock<Arc<State>>>,
    short_decisions: Arc<tokio::sync::RwLock<()>>,
    position_sender: watch::Sender<Result<i64, String>>,
) {
    let mut reading = ReadState::default();
    while let Some(pulled) = consumer.next().await {
        match pulled {
            ConsumerEvent::Data(fetched) => {
                let _exclusive = short_decisions.write().await;
                let mut changed = state.write();
                // Copies the state only if a long decision still uses it.
                let changing = Arc::make_mut(&mut changed);
                let outcome = fetched.read(&mut reading, |_, record| {
                    changing.apply(record.key.unwrap_or_default(), record.value, record.timestamp_ms);
                    Ok::<_, (i64, _)>(ControlFlow::Continue(()))
                });
                drop(changed);
                if let Err((offset, error)) = outcome {
                    tracing::error!("cannot read the schemas topic at offset {offset}: {error}");
                }
                drop(position_sender.send_replace(Ok(fetched.next_position().0)));
            }
            ConsumerEvent::TopicRecreated { .. } => {
                tracing::warn!("the schemas topic was recreated or truncated, and is read again");
                *state.write() = Arc::default();
                drop(position_sender.send_replace(Ok(0)));
            }
            ConsumerEvent::Delayed(_, error) => {
                tracing::warn!("cannot read the schemas topic, retrying: {error}");
            }
            ConsumerEvent::Failed(_, error) => {
                tracing::error!("cannot read the schemas topic: {error}");
                drop(position_sender.send_replace(Err(error.to_string())));
                return;
            }
            _ => {}
        }
    }
}
