//! Finds the first data record at or after a time.
//!
//! ListOffsets also answers with transaction markers, which have the time of their commit. After old records were written
//! in transactions, the first marker is therefore the answer for every later time, and the log has to be read from there.

use std::collections::BTreeMap;
use std::ops::{ControlFlow, RangeInclusive};

use klamm_record::{BatchError, batches};
use klamm_types::{TopicPartition, Uuid};
use thiserror::Error;

use crate::admin::{FoundOffset, LATEST, Offsets};
use crate::{
    Assignment, Cluster, Consumer, ConsumerEvent, ConsumerOptions, Fetched, IsolationLevel, OffsetReset,
    ReadState,
};

/// A broker returns at least one whole batch, and a larger limit would only add others.
const FIRST_BATCH_BYTES: i32 = 64 << 10;

/// The broker's answer stands, because the log could not be read. It is never too high.
#[derive(Debug, Error)]
#[error("{partition}: older records may follow the offset that was found for this time, because it {} a transaction \
     marker, and the log cannot be read: {why}", if *is_marker { "is" } else { "may be" })]
pub struct UncheckedOffset {
    pub partition: TopicPartition,
    pub is_marker: bool,
    why: String,
}

impl Cluster {
    /// Like [`Cluster::offsets_at`], but a lookup by time goes on after a transaction marker.
    pub async fn records_at(
        &self,
        partitions: &[TopicPartition],
        timestamp: i64,
        isolation: IsolationLevel,
    ) -> (Offsets, Vec<UncheckedOffset>) {
        let mut found = self.offsets_at(partitions, timestamp, isolation).await;
        let mut unchecked = Vec::new();
        let starts =
            found.iter().filter_map(|(partition, it)| Some((partition.clone(), it.as_ref().ok()?.offset?.0)));
        let starts = BTreeMap::from_iter(starts.filter(|_| timestamp >= 0));
        for (partition, answer) in self.are_markers(&starts).await {
            let record = match &answer {
                Ok(false) => continue,
                Ok(true) => {
                    self.first_record_in(&partition, starts[&partition], timestamp..=i64::MAX, isolation)
                        .await
                }
                Err(why) => Err(why.clone()),
            };
            match record {
                Ok(record) => drop(found.insert(partition, Ok(record))),
                Err(why) => unchecked.push(UncheckedOffset { partition, is_marker: answer.is_ok(), why }),
            }
        }
        (found, unchecked)
    }

    async fn are_markers(
        &self,
        offsets: &BTreeMap<TopicPartition, i64>,
    ) -> BTreeMap<TopicPartition, Result<bool, String>> {
        let mut answers = BTreeMap::new();
        if offsets.is_empty() {
            return answers;
        }
        let assignments =
            offsets.iter().map(|(partition, offset)| assignment(partition, *offset, offset + 1));
        let options = ConsumerOptions { partition_bytes_max: FIRST_BATCH_BYTES, ..options() };
        let mut consumer = Consumer::start(self, &options, assignments.collect());
        while answers.len() < offsets.len()
            && let Some(event) = consumer.next().await
        {
            let answer = match data_of(event) {
                Ok(None) => None,
                Ok(Some(fetched)) => {
                    let mut headers = batches(&fetched.batches).map_while(Result::ok).map(|it| it.header);
                    let is_marker = headers
                        .find(|it| it.next_offset().0 > fetched.from)
                        .is_some_and(|it| it.is_control());
                    fetched.topic_partition().ok().map(|partition| (partition, Ok(is_marker)))
                }
                Err((partition, why)) => Some((partition, Err(why))),
            };
            answers.extend(answer);
        }
        answers
    }

    /// Reads the log from `start` up to the first data record with a timestamp in `times_ms`.
    pub async fn first_record_in(
        &self,
        partition: &TopicPartition,
        start: i64,
        times_ms: RangeInclusive<i64>,
        isolation: IsolationLevel,
    ) -> Result<FoundOffset, String> {
        let end = self.offsets_at(std::slice::from_ref(partition), LATEST, isolation).await.remove(partition);
        let end = end.transpose().map_err(|error| error.to_string())?.and_then(|it| it.offset);
        let end = end.ok_or("its end is unknown")?;
        let mut consumer = Consumer::start(self, &options(), vec![assignment(partition, start, end.0)]);
        let mut reading = ReadState::default();
        while let Some(event) = consumer.next().await {
            if matches!(event, ConsumerEvent::Ended(_)) {
                return Ok(FoundOffset { offset: None, timestamp_ms: None, leader_epoch: None });
            }
            if let Some(fetched) = data_of(event).map_err(|(_, why)| why)?
                && let Some(found) =
                    first_in(&fetched, &times_ms, &mut reading).map_err(|(_, it)| it.to_string())?
            {
                return Ok(found);
            }
        }
        Err("the consumer has stopped".to_owned())
    }
}

fn options() -> ConsumerOptions {
    ConsumerOptions {
        isolation: IsolationLevel::ReadUncommitted,
        offset_reset: OffsetReset::None,
        retries_forever: false,
        ..ConsumerOptions::default()
    }
}

fn assignment(partition: &TopicPartition, start: i64, end: i64) -> Assignment {
    Assignment {
        partition: partition.clone(),
        topic_id: Uuid::ZERO,
        start,
        start_epoch: None,
        end: Some(end),
    }
}

/// Fails for any event after which a record may have been missed.
fn data_of(event: ConsumerEvent) -> Result<Option<Fetched>, (TopicPartition, String)> {
    match event {
        ConsumerEvent::Data(fetched) => Ok(Some(fetched)),
        ConsumerEvent::Ended(_) | ConsumerEvent::Blocked(..) | ConsumerEvent::Warning(..) => Ok(None),
        ConsumerEvent::Failed(partition, error) => Err((partition, error.to_string())),
        ConsumerEvent::Delayed(partition, error) => Err((partition, error.to_string())),
        ConsumerEvent::Damage(partition, loss) | ConsumerEvent::Failure(partition, loss) => {
            Err((partition, loss.message))
        }
        ConsumerEvent::PositionReset { partition, .. } | ConsumerEvent::TopicRecreated { partition, .. } => {
            Err((partition, "it has changed meanwhile".to_owned()))
        }
    }
}

fn first_in(
    fetched: &Fetched,
    times_ms: &RangeInclusive<i64>,
    reading: &mut ReadState,
) -> Result<Option<FoundOffset>, (i64, BatchError)> {
    let mut found = None;
    let mut headers = batches(&fetched.batches).map_while(Result::ok).map(|it| it.header);
    if headers.any(|it| !it.is_control() && it.max_timestamp_ms >= *times_ms.start()) {
        let _ = fetched.read(reading, |batch, record| {
            if !times_ms.contains(&record.timestamp_ms) {
                return Ok::<_, (i64, BatchError)>(ControlFlow::Continue(()));
            }
            found = Some(FoundOffset {
                offset: Some(record.offset),
                timestamp_ms: Some(record.timestamp_ms),
                leader_epoch: Some(batch.leader_epoch).filter(|epoch| epoch.0 >= 0),
            });
            Ok(ControlFlow::Break(()))
        })?;
    }
    Ok(found)
}
