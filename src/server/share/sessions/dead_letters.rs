//! Dead letters (KIP-1191): for each record that a share group rejects or stops redelivering, a record with Kafka's
//! headers in the dead-letter topic.
//!
//! A dead letter is written at least once, however long its topic is unavailable or refuses it. A copy of the record that
//! the topic refuses is left out. If the topic is not a dead-letter topic, the records are archived without dead letters,
//! as in Kafka; they are then logged and counted.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering;
use std::time::Duration;

use klamm_config::{DEAD_LETTERS_ENABLE, TopicConfig};
use klamm_coordinator::share::{Cause, DeadLetters, ShareLog as _};
use klamm_metadata::ConfigResource;
use klamm_protocol::{ApiError, ErrorCode};
use klamm_record::{BATCH_HEADER_SIZE, BatchBuilder, Compression, HeaderRef, Record};
use tracing::{error, warn};

use super::SharePartitionManager;
use crate::inter_broker::internal_producer::ensure_topic;
use crate::share::slot::ShareSlot;
use crate::share::slot::reader::{Reader, ResponseSpace};

/// The backoff after a retriable error, and after one that an operator must fix.
const RETRY: Duration = Duration::from_millis(500);
const RETRY_REJECTED: Duration = Duration::from_secs(2);
/// The most bytes that a header needs besides its key and value.
const HEADER_OVERHEAD: usize = 4;

/// Writes the dead letters, and returns whether their records can be archived. Backs off before it returns `false`.
pub(super) async fn write(shares: &SharePartitionManager, slot: &ShareSlot, letters: &[DeadLetters]) -> bool {
    let settings = shares.delivery_settings(&slot.key.group);
    let group = &*slot.key.group;
    let partition = slot.partition.id();
    let topic = settings.dead_letter_topic.as_deref().unwrap_or_default();
    let write =
        async |copies| DeadLetterWriter::open(shares, slot, topic).await?.write(letters, copies).await;
    let mut written = write(settings.copies_dead_letters).await;
    if let Err(failure) = &written
        && settings.copies_dead_letters
        && matches!(
            failure.code,
            ErrorCode::MessageTooLarge | ErrorCode::RecordListTooLarge | ErrorCode::InvalidRecord
        )
    {
        let offsets = offsets(letters);
        warn!(group, %partition, offsets, topic, "the topic refuses copies, so the dead letters have only headers: {failure}");
        written = write(false).await;
    }
    let Err(failure) = written else { return true };
    let offsets = offsets(letters);
    if matches!(failure.code, ErrorCode::InvalidConfig | ErrorCode::InvalidTopicException) {
        let count = letters.iter().map(|it| it.offsets.end().abs_diff(*it.offsets.start()) + 1).sum();
        shares.dead_letters_dropped.fetch_add(count, Ordering::Relaxed);
        error!(group, %partition, offsets, topic, "cannot write dead letters: {failure}; records are archived without them");
        return true;
    }
    error!(group, %partition, offsets, topic, "cannot write dead letters: {failure}; retrying");
    shares.core.clock.wait(if failure.code.is_retriable() { RETRY } else { RETRY_REJECTED }).await;
    false
}

/// `3,7-9`
fn offsets(letters: &[DeadLetters]) -> String {
    let range = |letters: &DeadLetters| match (letters.offsets.start(), letters.offsets.end()) {
        (first, last) if first == last => first.to_string(),
        (first, last) => format!("{first}-{last}"),
    };
    letters.iter().map(range).collect::<Vec<_>>().join(",")
}

/// Batches the dead letters of one share partition.
struct DeadLetterWriter<'a> {
    shares: &'a SharePartitionManager,
    slot: &'a ShareSlot,
    topic: &'a str,
    index: i32,
    batch_bytes_max: usize,
    /// The topic is compacted, so it rejects records without a key.
    needs_keys: bool,
    batch: BatchBuilder,
}

impl<'a> DeadLetterWriter<'a> {
    async fn open(
        shares: &'a SharePartitionManager,
        slot: &'a ShareSlot,
        topic: &'a str,
    ) -> Result<Self, ApiError> {
        let config = shares.core.config();
        let reject = |why: String| Err(ApiError::new(ErrorCode::InvalidConfig, why));
        if topic.is_empty() {
            return reject("the group no longer has a dead-letter topic".to_owned());
        }
        let prefix = &config.groups.share.dead_letter_prefix;
        if topic.starts_with("__") || !topic.starts_with(prefix) {
            return reject(format!(
                "the topic name must start with {prefix:?} (errors.deadletterqueue.topic.name.prefix)"
            ));
        }
        if shares.core.image().topic(topic).is_none() {
            if !config.groups.share.creates_dead_letter_topics {
                return reject(format!(
                    "the topic does not exist; create it with {DEAD_LETTERS_ENABLE}=true"
                ));
            }
            ensure_topic(
                &shares.core,
                topic,
                &[(DEAD_LETTERS_ENABLE, "true"), ("message.timestamp.type", "CreateTime")],
            )
            .await?;
        }
        let image = shares.core.image();
        let partitions = image.topic(topic).and_then(|topic| i32::try_from(topic.partitions.len()).ok());
        let index = partitions.and_then(|count| slot.key.partition.checked_rem(count));
        let index = index.ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let settings = TopicConfig::resolve(&config, &image.configs(&ConfigResource::topic(topic)));
        if !settings.takes_dead_letters {
            return reject(format!("the topic needs {DEAD_LETTERS_ENABLE}=true"));
        }
        let batch_bytes_max = settings.max_message_bytes.min(settings.segment_bytes) as usize;
        let needs_keys = settings.cleanup_policy.compact;
        Ok(Self {
            shares,
            slot,
            topic,
            index,
            batch_bytes_max,
            needs_keys,
            batch: BatchBuilder::new(Compression::NONE),
        })
    }

    async fn write(mut self, all: &[DeadLetters], copies: bool) -> Result<(), ApiError> {
        for letters in all {
            let mut originals = BTreeMap::new();
            let mut read_to = -1;
            for offset in letters.offsets.clone() {
                if copies && offset > read_to {
                    (originals, read_to) = self.originals(offset, *letters.offsets.end())?;
                }
                self.add(letters, offset, originals.remove(&offset)).await?;
            }
        }
        self.send().await
    }

    /// The records from `first` to `last` in the next batch, and the last offset that this covers.
    fn originals(&self, first: i64, last: i64) -> Result<(BTreeMap<i64, Record>, i64), ApiError> {
        // On a new leader they become readable when the followers have fetched.
        if self.slot.with_log(|log| Ok((log.high_watermark().0..log.log_end_offset().0).contains(&first)))? {
            return Err(ErrorCode::OffsetNotAvailable.into());
        }
        let mut reader = Reader::new(self.slot, false, ResponseSpace::NONE)?;
        let mut records = BTreeMap::new();
        let Some(batch) = reader.batch(first).filter(|batch| batch.first <= last) else {
            return if reader.lacks_remote_records() {
                Err(ErrorCode::OffsetNotAvailable.into())
            } else {
                Ok((records, last))
            };
        };
        // A deleted or corrupt record gets a dead letter with headers only.
        let read = reader.read_records(batch, first.max(batch.first), last.min(batch.last), &mut |record| {
            if (first..=last).contains(&record.offset.0) {
                records.insert(record.offset.0, record.to_record());
            }
        });
        match read {
            Err(failure) if failure.code != ErrorCode::CorruptMessage => return Err(failure),
            Err(failure) => {
                warn!(partition = %self.slot.partition.id(), "dead letters have only headers: {failure}");
            }
            Ok(()) => {}
        }
        Ok((records, batch.last))
    }

    async fn add(
        &mut self,
        letters: &DeadLetters,
        offset: i64,
        original: Option<Record>,
    ) -> Result<(), ApiError> {
        let headers = headers(self.slot, letters, offset);
        let header_bytes: usize =
            headers.iter().map(|(key, value)| key.len() + value.len() + HEADER_OVERHEAD).sum();
        let size = |(key, value)| BatchBuilder::record_size_max(key, value) + header_bytes;
        let location = self.needs_keys.then(|| format!("{}@{offset}", self.slot.partition.id()));
        let location = location.as_deref().map(str::as_bytes);
        let content =
            original.as_ref().map(|record| (record.key.as_deref().or(location), record.value.as_deref()));
        let content = content.filter(|content| BATCH_HEADER_SIZE + size(*content) <= self.batch_bytes_max);
        if original.is_some() && content.is_none() {
            warn!(
                group = &*self.slot.key.group,
                partition = %self.slot.partition.id(),
                offset,
                topic = self.topic,
                "the record is too large to copy into its dead letter; raise the topic's max.message.bytes"
            );
        }
        let (key, value) = content.unwrap_or((location, None));
        if !self.batch.is_empty() && self.batch.size_estimate() + size((key, value)) > self.batch_bytes_max {
            self.send().await?;
        }
        let headers = headers
            .iter()
            .map(|(key, value)| HeaderRef { key: key.as_bytes(), value: Some(value.as_bytes()) });
        self.batch.append(self.shares.core.clock.now_ms(), key, value, headers);
        Ok(())
    }

    async fn send(&mut self) -> Result<(), ApiError> {
        let batch = self.batch.build().map_err(|_| ErrorCode::UnknownServerError)?;
        self.batch.clear();
        Ok(self.shares.producer.write(&self.shares.core, self.topic, self.index, batch).await?)
    }
}

/// Applications distinguish causes by these values, which are Kafka's.
fn headers(slot: &ShareSlot, letters: &DeadLetters, offset: i64) -> [(&'static str, String); 6] {
    let cause = match letters.cause {
        Cause::Rejected => "Offset rejected by client.",
        Cause::DeliveryLimit => "Offset delivery count exceeded the threshold.",
    };
    [
        ("__dlq.errors.topic", slot.partition.id().topic.to_string()),
        ("__dlq.errors.partition", slot.key.partition.to_string()),
        ("__dlq.errors.offset", offset.to_string()),
        ("__dlq.errors.group", slot.key.group.to_string()),
        ("__dlq.errors.delivery.count", letters.delivery_count.to_string()),
        ("__dlq.errors.message", cause.to_owned()),
    ]
}
