//! Loads the state of transactions and producers from a log directory, as a broker does at startup.

use std::collections::BTreeMap;

use anyhow::Context as _;
use bytes::Bytes;
use klamm_client::up_convert;
use klamm_coordinator::transactions::{Transaction, TransactionRecord};
use klamm_record::{BatchRef, DecompressionLimits, EndMarker, NO_SEQUENCE, Scratch, batches};
use klamm_storage::producer_snapshot::SnapshotEntry;
use klamm_types::{Collect as _, Offset, ProducerId, TRANSACTION_STATE_TOPIC, TopicPartition};

use crate::findings::Finding;
use crate::reader::Directory;

const READ_BYTES: usize = 1 << 20;

/// The content of `__transaction_state`.
#[derive(Debug)]
pub struct StoredTransactions {
    pub by_id: BTreeMap<String, Transaction>,
    /// False if some of its partitions are in other log directories.
    pub is_complete: bool,
}

impl StoredTransactions {
    pub fn read(directory: &Directory) -> anyhow::Result<Self> {
        let here = directory.coordinator_partitions(TRANSACTION_STATE_TOPIC)?;
        let is_complete =
            directory.partitions_of(TRANSACTION_STATE_TOPIC).is_none_or(|all| all.len() == here.len());
        let mut stored = Self { by_id: BTreeMap::new(), is_complete };
        for partition in &here {
            let read = for_each_batch(directory, partition, Offset::ZERO, |batch| stored.apply(batch));
            read.with_context(|| partition.to_string())?;
        }
        Ok(stored)
    }

    fn apply(&mut self, batch: &BatchRef<'_>) -> anyhow::Result<()> {
        let mut scratch = Scratch::new();
        let mut records = batch.records(&DecompressionLimits::default(), &mut scratch)?;
        while let Some(record) = records.next().filter(|_| !batch.header.is_control()) {
            let record = record?;
            let key = record.key.map(Bytes::copy_from_slice);
            let value = record.value.map(Bytes::copy_from_slice);
            let decoded = TransactionRecord::decode(key.as_ref(), value.as_ref())?;
            let TransactionRecord::Transaction { transactional_id, transaction, .. } = decoded else {
                continue;
            };
            match transaction {
                Some(transaction) => self.by_id.insert(transactional_id.to_string(), transaction),
                None => self.by_id.remove(transactional_id.as_str()),
            };
        }
        Ok(())
    }
}

/// The producers of a partition, from its newest producer snapshot and the batches after it.
pub fn producers(directory: &Directory, partition: &TopicPartition) -> anyhow::Result<Vec<SnapshotEntry>> {
    let Some(log) = directory.log(partition)? else {
        directory.report(directory.absence(partition));
        return Ok(Vec::new());
    };
    let (from, entries) = log.newest_snapshot(directory.end_offset(partition, &log)?)?;
    let mut producers = entries.into_iter().map(|entry| (entry.producer_id, entry)).collect_map();
    for_each_batch(directory, partition, from, |batch| update(&mut producers, batch))?;
    Ok(producers.into_values().collect())
}

fn update(producers: &mut BTreeMap<ProducerId, SnapshotEntry>, batch: &BatchRef<'_>) -> anyhow::Result<()> {
    let header = &batch.header;
    if !header.has_producer() {
        return Ok(());
    }
    let entry = producers.entry(header.producer_id).or_insert(SnapshotEntry {
        producer_id: header.producer_id,
        epoch: header.producer_epoch,
        last_sequence: NO_SEQUENCE,
        last_offset: Offset::UNKNOWN,
        offset_delta: 0,
        timestamp_ms: header.max_timestamp_ms,
        coordinator_epoch: -1,
        transaction_first_offset: None,
    });
    if entry.epoch != header.producer_epoch {
        entry.epoch = header.producer_epoch;
        entry.last_sequence = NO_SEQUENCE;
    }
    entry.timestamp_ms = header.max_timestamp_ms;
    if header.is_control() {
        let mut scratch = Scratch::new();
        let mut records = batch.records(&DecompressionLimits::default(), &mut scratch)?;
        let marker = records.next().transpose()?.and_then(|record| EndMarker::parse(record.value?));
        entry.coordinator_epoch = marker.map_or(entry.coordinator_epoch, |marker| marker.coordinator_epoch);
        entry.transaction_first_offset = None;
        return Ok(());
    }
    entry.last_sequence = header.last_sequence();
    entry.last_offset = header.last_offset();
    entry.offset_delta = header.last_offset_delta;
    if header.is_transactional() {
        entry.transaction_first_offset.get_or_insert(header.base_offset);
    }
    Ok(())
}

/// Passes the intact batches from `from` on to `take`, and reports the damage between them.
fn for_each_batch(
    directory: &Directory,
    partition: &TopicPartition,
    from: Offset,
    mut take: impl FnMut(&BatchRef<'_>) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let Some(log) = directory.log(partition)? else { return Ok(()) };
    let end = directory.end_offset(partition, &log)?;
    let mut cursor = log.cursor(from.max(log.log_start_offset()?));
    while let Some(bytes) =
        cursor.read_intact(READ_BYTES, end, |damage| directory.report(Finding::of(&damage)))?
    {
        for batch in batches(&up_convert(&bytes)?) {
            let batch = batch?;
            take(&batch).with_context(|| format!("offset {}", batch.header.base_offset))?;
        }
    }
    Ok(())
}
