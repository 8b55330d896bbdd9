//! The schemas as their topic has them. One task reads the topic and brings the state up to date; whoever writes waits until
//! what was written has been read.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{
    AppendError, Assignment, Cluster, Consumer, ConsumerOptions, Delivery, DeliveryCause, IsolationLevel,
    NewRecord, Producer, ProducerOptions, Pulled, Reading, TopicHandle,
};
use klamm_protocol::ErrorCode;
use klamm_schemas::registry::{Key, Record, State};
use klamm_types::{TopicName, TopicPartition, Uuid};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::{Mutex, mpsc, watch};

use super::{Obstacle, RegistryError, deep_stacks};

/// Shorter than a session: whoever writes next finds what the one before has written.
const WRITTEN_WITHIN: Duration = Duration::from_secs(7);

/// How long a decision may hold up a change.
const GLANCE: Duration = Duration::from_millis(20);

/// What the topic has said so far.
pub(super) struct Log {
    cluster: Cluster,
    topic: String,
    state: Arc<RwLock<Arc<State>>>,
    /// Shared by decisions in their first moments: a change waits for those, which costs less than a copy of the state.
    glances: Arc<tokio::sync::RwLock<()>>,
    /// The offset behind the last record that the state has, or why no more comes.
    position: watch::Receiver<Result<i64, String>>,
    writer: Mutex<Writer>,
}

struct Writer {
    producer: Producer,
    deliveries: mpsc::UnboundedReceiver<Delivery>,
    topic: TopicHandle,
    written: u64,
}

impl Log {
    /// Opens the topic; the task that comes with it reads it.
    pub(super) async fn open(
        cluster: &Cluster,
        topic: &str,
    ) -> Result<(Self, impl Future<Output = ()> + Send + 'static + use<>), RegistryError> {
        let unreadable = |why: String| RegistryError::Unreadable { topic: topic.to_owned(), why };
        let name = TopicName::new(topic).map_err(|error| unreadable(error.to_string()))?;
        let options = ProducerOptions {
            create_topics: false,
            delivery_timeout: WRITTEN_WITHIN,
            ..ProducerOptions::default()
        };
        let started = Producer::start(cluster.clone(), options);
        let (mut producer, deliveries) = started.map_err(|error| unreadable(error.to_string()))?;
        let handle = producer.open_topic(topic).await?;
        let state = Arc::<RwLock<Arc<State>>>::default();
        let (tell, position) = watch::channel(Ok(0));
        let assignment = Assignment {
            partition: TopicPartition { topic: name, partition: 0 },
            topic_id: Uuid::ZERO,
            start: 0,
            start_epoch: None,
            end: None,
        };
        let options = ConsumerOptions {
            isolation: IsolationLevel::ReadUncommitted,
            is_patient: true,
            ..ConsumerOptions::default()
        };
        let consumer = Consumer::start(cluster, &options, vec![assignment]);
        let glances = Arc::default();
        let reading = read(consumer, Arc::clone(&state), Arc::clone(&glances), tell);
        let writer = Writer { producer, deliveries, topic: handle, written: 0 };
        let log = Self {
            cluster: cluster.clone(),
            topic: topic.to_owned(),
            state,
            glances,
            position,
            writer: Mutex::new(writer),
        };
        Ok((log, reading))
    }

    /// What is known by now, for an answer that takes no time.
    pub(super) fn state(&self) -> RwLockReadGuard<'_, Arc<State>> {
        self.state.read()
    }

    /// Has `work` look at what is known by now. Where it compares schemas for long, it holds nobody up.
    pub(super) async fn examine<T: Send + 'static>(
        &self,
        work: impl FnOnce(&State) -> T + Send + 'static,
    ) -> std::io::Result<T> {
        let glance = self.glances.read().await;
        let state = Arc::clone(&self.state());
        let mut done = std::pin::pin!(deep_stacks::run(move || work(&state)));
        tokio::select! {
            biased;
            done = &mut done => return done,
            () = self.cluster.clock().wait(GLANCE) => drop(glance),
        }
        done.await
    }

    /// How far the topic has been read.
    pub(super) fn position(&self) -> Option<i64> {
        self.position.borrow().as_ref().ok().copied()
    }

    /// The state, for somebody who looks again and again.
    pub(super) fn shared(&self) -> Arc<RwLock<Arc<State>>> {
        Arc::clone(&self.state)
    }

    /// Waits until everything that is in the topic by now has been read.
    pub(super) async fn catch_up(&self) -> Result<(), RegistryError> {
        self.write(&[Record { key: Key::Noop, value: None }]).await
    }

    /// Appends records, and waits until they have been read.
    pub(super) async fn write(&self, records: &[Record]) -> Result<(), RegistryError> {
        let end = self.append(records).await?;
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

    /// The offset behind the last of `records`.
    async fn append(&self, records: &[Record]) -> Result<i64, RegistryError> {
        let unwritable =
            |obstacle, why: String| RegistryError::Unwritable { topic: self.topic.clone(), obstacle, why };
        let mut writer = self.writer.lock().await;
        let Writer { producer, deliveries, topic, written } = &mut *writer;
        let timestamp_ms = self.cluster.clock().now_ms();
        let first = *written;
        for record in records {
            let (key, value) = (record.key.bytes(), record.value.as_ref().map(ToString::to_string));
            let value = value.as_ref().map(String::as_bytes);
            let new = NewRecord { partition: Some(0), timestamp_ms, key: Some(&key), value };
            let appended = producer.append(*topic, new, &[], *written);
            appended.map_err(|error| match &error {
                AppendError::TooLarge { .. } => unwritable(Obstacle::TooLarge, error.to_string()),
                AppendError::NoSuchPartition { .. } => unwritable(Obstacle::Other, error.to_string()),
            })?;
            *written += 1;
        }
        producer.send_open();
        let (mut left, mut end) = (records.len(), 0);
        while left > 0 {
            let Some(delivery) = deliveries.recv().await else {
                return Err(unwritable(Obstacle::Other, "the registry stops".to_owned()));
            };
            let own = delivery.tags.iter().filter(|tag| *tag >= first).count();
            if own == 0 {
                // Of a request whose client has gone.
                continue;
            }
            let delivered = delivery.outcome.map_err(|error| {
                let obstacle = match &error.cause {
                    DeliveryCause::GaveUp { .. } => Obstacle::Late,
                    _ if error.code() == Some(ErrorCode::MessageTooLarge) => Obstacle::TooLarge,
                    _ => Obstacle::Other,
                };
                unwritable(obstacle, error.to_string())
            })?;
            left = left.saturating_sub(own);
            let behind = delivered.base_offset.unwrap_or(0) + i64::try_from(delivery.tags.len()).unwrap_or(0);
            end = end.max(behind);
        }
        Ok(end)
    }
}

/// Brings the state up to date for as long as it runs.
async fn read(
    mut consumer: Consumer,
    state: Arc<RwLock<Arc<State>>>,
    glances: Arc<tokio::sync::RwLock<()>>,
    tell: watch::Sender<Result<i64, String>>,
) {
    let mut reading = Reading::default();
    while let Some(pulled) = consumer.next().await {
        match pulled {
            Pulled::Data(fetched) => {
                let _alone = glances.write().await;
                let mut changed = state.write();
                // Copied only where a long decision looks at it at this moment.
                let changing = Arc::make_mut(&mut changed);
                let outcome = fetched.read(&mut reading, |_, record| {
                    changing.apply(record.key.unwrap_or_default(), record.value);
                    Ok::<_, (i64, _)>(ControlFlow::Continue(()))
                });
                drop(changed);
                if let Err((offset, error)) = outcome {
                    tracing::error!("the schemas at offset {offset} cannot be read: {error}");
                }
                drop(tell.send_replace(Ok(fetched.next_position().0)));
            }
            Pulled::MadeAgain { .. } => {
                tracing::warn!("the topic with the schemas was deleted and made again");
                *state.write() = Arc::default();
                drop(tell.send_replace(Ok(0)));
            }
            Pulled::Delayed(_, error) => tracing::warn!("the schemas cannot be read for now: {error}"),
            Pulled::Failed(_, error) => {
                tracing::error!("the schemas cannot be read on: {error}");
                drop(tell.send_replace(Err(error.to_string())));
                return;
            }
            _ => {}
        }
    }
}
