//! Writes the audit log to a topic, preferring a partition that this broker leads.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_record::{BatchBuilder, Compression};
use klamm_types::TopicName;

use crate::access::audit_log::{Destination, Lines};
use crate::core::Core;
use crate::inter_broker::internal_producer::{InternalProducer, ensure_topic};

/// The batch size, below any reasonable `max.message.bytes`.
const BATCH_BYTES_MAX: usize = 256 << 10;

/// How long a stopping broker waits for another broker to accept the last entries.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(1);

/// Runs until the broker stops.
pub async fn run(core: Arc<Core>, topic: TopicName, lines: Arc<Lines>) {
    let writer = TopicWriter { core: Arc::clone(&core), topic, producer: InternalProducer::default() };
    tokio::join!(lines.write_to(&writer), async {
        core.stopping().await;
        lines.end();
    });
}

struct TopicWriter {
    core: Arc<Core>,
    topic: TopicName,
    producer: InternalProducer,
}

impl fmt::Display for TopicWriter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "topic {}", self.topic)
    }
}

impl Destination for TopicWriter {
    fn bytes_max(&self) -> usize {
        BATCH_BYTES_MAX
    }

    async fn write(&self, text: Vec<u8>) -> Result<(), String> {
        let written = write(&self.core, &self.producer, &self.topic, &text).await;
        written.map_err(|code| code.message().to_owned())
    }
}

/// Writes each line as a record, all in one batch.
async fn write(
    core: &Core,
    producer: &InternalProducer,
    topic: &TopicName,
    text: &[u8],
) -> Result<(), ErrorCode> {
    let now_ms = core.clock.now_ms();
    let mut records = BatchBuilder::new(Compression::NONE);
    for line in text.split(|byte| *byte == b'\n').filter(|line| !line.is_empty()) {
        records.append(now_ms, None, Some(line), []);
    }
    let records = records.build().map_err(|_| ErrorCode::UnknownServerError)?;
    if core.image().topic(topic.as_str()).is_none() {
        ensure_topic(core, topic.as_str(), &[]).await?;
    }
    let image = core.image();
    let found = image.topic(topic.as_str()).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let led = || found.partitions.iter().filter(|(_, partition)| partition.leader >= 0);
    let own = led().find(|(_, partition)| partition.leader == core.id.0);
    let (&index, partition) = own.or_else(|| led().next()).ok_or(ErrorCode::LeaderNotAvailable)?;
    let is_here = partition.leader == core.id.0;
    let stopped = async {
        core.stopping().await;
        if is_here {
            // The batch is in the local log, and followers may still fetch it.
            return Ok(());
        }
        core.clock.wait(SHUTDOWN_TIMEOUT).await;
        Err(ErrorCode::RequestTimedOut)
    };
    tokio::select! {
        biased;
        written = producer.write(core, topic.as_str(), index, records) => written,
        stopped = stopped => stopped,
    }
}
