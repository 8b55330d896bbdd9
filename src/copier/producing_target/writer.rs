//! Produces the committed records of one partition, one batch at a time.
//!
//! A record's sequence number follows from the offset at which it belongs. The broker therefore takes a batch only at its
//! place, whether it comes from this process or from one that was killed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use bytes::Bytes;
use klamm_client::admin::{ConfigResource, EARLIEST, LATEST};
use klamm_client::{Bootstrap, ClientError, Cluster, IsolationLevel, ProducedBatch};
use klamm_protocol::ErrorCode;
use klamm_record::{BatchBuilder, Compression, Header, Record};
use klamm_types::{Offset, TopicPartition};

use super::comparison::compare;
use super::resume_group::{Entry, Producer, ResumeGroup};
use super::{MAX_MESSAGE_BYTES, Meter};
use crate::CopyError;
use crate::cluster_target::settings;
use crate::directory_source::{CommittedRecords, StoredLog, Totals};

/// How often a partition may turn out to end elsewhere than expected.
const RESTARTS_MAX: u32 = 20;
/// The most that the lengths of one header take.
const HEADER_OVERHEAD_MAX: usize = 10;

pub(super) struct Writer {
    pub(super) cluster: Cluster,
    pub(super) partition: TopicPartition,
    pub(super) log: StoredLog,
    /// The offsets of groups, to be translated.
    pub(super) requested: BTreeSet<Offset>,
    pub(super) resume_group: ResumeGroup,
    pub(super) entry: Entry,
    /// The target's end offset.
    pub(super) end: i64,
    /// Uncompressed. A larger record has a batch of its own.
    pub(super) batch_bytes_max: usize,
    pub(super) meter: Arc<Meter>,
}

struct Built {
    bytes: Bytes,
    offsets: std::ops::Range<i64>,
    uncompressed_bytes: usize,
}

enum Sent {
    Written,
    /// The log does not end where the batch belongs, as when a request of a killed run has arrived.
    Misplaced,
    /// Kafka before 2.5 accepts a producer that it has forgotten only at sequence number 0.
    ProducerUnknown,
}

impl Writer {
    pub(super) async fn run(mut self) -> Result<Totals, CopyError> {
        for restarts in 1..=RESTARTS_MAX {
            let sent = match self.write_rest().await? {
                Ok(totals) => return Ok(totals),
                Err(sent) => sent,
            };
            self.cluster.clock().wait(self.cluster.options().backoff.after(restarts)).await;
            let offsets = self.offset_at(EARLIEST).await?..self.offset_at(LATEST).await?;
            let contents =
                compare(&self.cluster, &self.partition, offsets, &self.log, Some(&self.entry)).await?;
            if let Some(offset) = contents.other_at {
                return Err(CopyError::OtherProducer { offset });
            }
            self.end = contents.end;
            if matches!(sent, Sent::ProducerUnknown) {
                self.entry.producer = Producer::new(&self.cluster).await?;
                self.entry.sequence_base = self.end;
                self.resume_group
                    .write(&BTreeMap::from([(self.partition.partition, self.entry.clone())]))
                    .await?;
            }
        }
        Err(CopyError::SequenceRejected { offset: self.end })
    }

    /// Builds each batch while the previous one is on its way.
    async fn write_rest(&self) -> Result<Result<Totals, Sent>, CopyError> {
        let mut records = CommittedRecords::new(&self.log, self.requested.clone());
        let mut built: Option<Built> = None;
        loop {
            let entry = self.entry.clone();
            let end = self.end;
            let bytes_max = self.batch_bytes_max;
            let building = tokio::task::spawn_blocking(move || {
                let skipped = records.skip_to(end - entry.base).map_err(CopyError::from);
                (skipped.and_then(|()| build(&mut records, &entry, bytes_max)), records)
            });
            if let Some(batch) = built {
                self.meter.admit(batch.bytes.len()).await;
                match self.send(&batch).await? {
                    Sent::Written => {
                        self.meter.count_written(batch.offsets.end - batch.offsets.start, batch.bytes.len());
                    }
                    other => return Ok(Err(other)),
                }
            }
            let next;
            (next, records) = building.await?;
            self.meter.count_read(records.take_read_bytes());
            built = next?;
            if built.is_none() {
                return Ok(Ok(records.totals()));
            }
        }
    }

    async fn send(&self, batch: &Built) -> Result<Sent, CopyError> {
        let options = self.cluster.options();
        let mut retry = self.cluster.retry();
        let mut is_retry = false;
        loop {
            let error = match self.attempt(batch, is_retry).await {
                Ok(Some(result)) => return check_offset(batch, result).map(|()| Sent::Written),
                Ok(None) => return Ok(Sent::Written),
                Err(error) => error,
            };
            match error.code() {
                Some(ErrorCode::OutOfOrderSequenceNumber | ErrorCode::DuplicateSequenceNumber) => {
                    return Ok(Sent::Misplaced);
                }
                Some(ErrorCode::UnknownProducerId) => return Ok(Sent::ProducerUnknown),
                // A directory has no other replica that could take over.
                _ if error.is_disk_full() && matches!(self.cluster.bootstrap(), Bootstrap::Dial(_)) => {
                    return Err(error.into());
                }
                Some(ErrorCode::MessageTooLarge) if !retry.time_left().is_zero() => {
                    self.make_room(batch).await?;
                }
                _ if retry.allows(&error) => {}
                _ => {
                    return Err(CopyError::explaining(
                        error,
                        options,
                        "write",
                        &format!("topic:{}", self.partition.topic),
                    ));
                }
            }
            self.cluster.forget_topic(self.partition.topic.as_str());
            is_retry = true;
            retry.pause(&error).await;
        }
    }

    /// `None` if an earlier attempt has written the batch. The broker cannot be relied on to notice that: it forgets a
    /// producer by the timestamps of its records, which are old.
    async fn attempt(&self, batch: &Built, is_retry: bool) -> Result<Option<ProducedBatch>, ClientError> {
        if is_retry && self.offset_at(LATEST).await? == batch.offsets.end {
            return Ok(None);
        }
        let produced = self.cluster.once().produce_batch(&self.partition, batch.bytes.clone()).await;
        produced.map(Some).map_err(|error| error.about(format_args!("offset {}", batch.offsets.start)))
    }

    async fn offset_at(&self, timestamp: i64) -> Result<i64, ClientError> {
        let found = self
            .cluster
            .offsets_at(std::slice::from_ref(&self.partition), timestamp, IsolationLevel::ReadUncommitted)
            .await;
        let found = found.into_values().next().transpose()?;
        Ok(found.and_then(|found| found.offset).unwrap_or_default().0)
    }

    /// Raises the topic's limit until the restore ends. The broker may compress the batch less than it is.
    async fn make_room(&self, batch: &Built) -> Result<(), CopyError> {
        let resource = &ConfigResource::topic(self.partition.topic.as_str());
        let needed = i64::try_from(batch.uncompressed_bytes + batch.uncompressed_bytes / 4)?;
        if settings::describe(&self.cluster, resource).await?.number(MAX_MESSAGE_BYTES) < Some(needed) {
            let changes = BTreeMap::from([(MAX_MESSAGE_BYTES.to_owned(), Some(needed.to_string()))]);
            settings::alter(&self.cluster, resource, changes.iter())
                .await
                .map_err(|source| CopyError::RecordTooLarge { needed, source })?;
        }
        Ok(())
    }
}

fn check_offset(batch: &Built, result: ProducedBatch) -> Result<(), CopyError> {
    let offset = batch.offsets.start;
    if result.base_offset != offset {
        return Err(CopyError::OtherProducer { offset });
    }
    if result.has_log_append_time {
        return Err(CopyError::TimestampsReplaced { offset });
    }
    Ok(())
}

/// The next records, in the codec that the first of them had.
fn build(
    records: &mut CommittedRecords,
    entry: &Entry,
    bytes_max: usize,
) -> Result<Option<Built>, CopyError> {
    if records.peek()?.is_none() {
        return Ok(None);
    }
    let first = entry.base + records.count();
    let mut builder = BatchBuilder::new(Compression::new(records.codec())).by(entry.producer_at(first));
    while let Some(record) = records.peek()? {
        if !builder.is_empty() && builder.size_estimate() + size_max(record) > bytes_max {
            break;
        }
        let headers = record.headers.iter().map(Header::as_ref);
        builder.append(record.timestamp_ms, record.key.as_deref(), record.value.as_deref(), headers);
        records.advance();
    }
    let offsets = first..entry.base + records.count();
    let uncompressed_bytes = builder.size_estimate();
    Ok(Some(Built { bytes: builder.build_with(Vec::new())?.into(), offsets, uncompressed_bytes }))
}

fn size_max(record: &Record) -> usize {
    let header = |it: &Header| HEADER_OVERHEAD_MAX + it.key.len() + it.value.as_ref().map_or(0, Bytes::len);
    BatchBuilder::record_size_max(record.key.as_deref(), record.value.as_deref())
        + record.headers.iter().map(header).sum::<usize>()
}
