//! The broker's index of subjects and schema ids, which it reads from the schemas topic itself.

use std::ops::ControlFlow;
use std::sync::Arc;
use std::time::Duration;

use klamm_client::{ConsumerEvent, ReadState};
use klamm_registry::{RegistryError, TopicReader};
use klamm_schemas::registry::SubjectIndex;
use klamm_types::SCHEMAS_TOPIC;
use parking_lot::RwLock;
use tokio::sync::{Notify, watch};
use tracing::warn;

use super::upstream::Upstream;
use crate::{NamedSchema, SchemaValidator};

const RETRY_BACKOFF: Duration = Duration::from_secs(1);

#[derive(Default)]
pub(super) struct Subjects {
    index: RwLock<SubjectIndex>,
    /// The offset after the last applied record.
    position: watch::Sender<i64>,
    /// The child creates the topic, and writes to it before it is ready.
    topic_exists: Notify,
}

impl Subjects {
    pub(super) async fn wait_until_read(&self, offset: i64) {
        self.topic_exists.notify_one();
        // The sender lives in `self`.
        let _ = self.position.subscribe().wait_for(|position| *position >= offset).await;
    }

    /// Keeps the index up to date until it is dropped.
    pub(super) async fn follow(self: Arc<Self>, upstream: Upstream) {
        self.topic_exists.notified().await;
        loop {
            if let Err(error) = self.read(&upstream).await {
                warn!("cannot read {SCHEMAS_TOPIC} for schema validation, retrying: {error}");
            }
            upstream.options.clock.wait(RETRY_BACKOFF).await;
        }
    }

    /// Reads from the beginning. Replaying the log over the index leads to the same index.
    async fn read(&self, upstream: &Upstream) -> Result<(), RegistryError> {
        let mut consumer = TopicReader::start(&upstream.connect().await?, SCHEMAS_TOPIC)?;
        let mut reading = ReadState::default();
        while let Some(pulled) = consumer.next().await {
            match pulled {
                ConsumerEvent::Data(fetched) => {
                    let applied = fetched.read(&mut reading, |_, record| {
                        self.index.write().apply(record.key.unwrap_or_default(), record.value);
                        Ok::<_, (i64, _)>(ControlFlow::Continue(()))
                    });
                    if let Err((offset, error)) = applied {
                        warn!(
                            "cannot read {SCHEMAS_TOPIC} at offset {offset} for schema validation: {error}"
                        );
                    }
                    self.position.send_replace(fetched.next_position().0);
                }
                ConsumerEvent::TopicRecreated { .. } => {
                    *self.index.write() = SubjectIndex::default();
                    self.position.send_replace(0);
                }
                ConsumerEvent::Failed(_, error) => {
                    return Err(RegistryError::Unreadable {
                        topic: SCHEMAS_TOPIC.to_owned(),
                        why: error.to_string(),
                    });
                }
                _ => {}
            }
        }
        Ok(())
    }
}

impl SchemaValidator for Subjects {
    fn objection(&self, named: &NamedSchema<'_>) -> Option<String> {
        self.index.read().violation(named.topic, named.is_key, named.bytes, named.header)
    }
}
