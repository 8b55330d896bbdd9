//! Fetches the last batches of copies, which the copier compares with the source before it continues.

use std::collections::BTreeMap;

use klamm_client::{
    Assignment, Cluster, ConsumeError, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel,
};
use klamm_record::batches;
use klamm_types::{TopicName, TopicPartition};

use crate::{LastBatch, PartitionError};

/// Bounds the memory for many partitions.
const FETCH_BYTES_MAX: i32 = 4 << 20;

/// Each assignment has one offset, the last of a copy. Partitions are left out if that is not in a batch of the source.
pub async fn fetch(
    cluster: &Cluster,
    assignments: Vec<Assignment>,
) -> BTreeMap<TopicPartition, Result<LastBatch, PartitionError>> {
    let mut found = BTreeMap::new();
    if assignments.is_empty() {
        return found;
    }
    let options = ConsumerOptions {
        isolation: IsolationLevel::ReadUncommitted,
        fetch_bytes_max: FETCH_BYTES_MAX,
        ..ConsumerOptions::default()
    };
    let mut consumer = Consumer::start(cluster, &options, assignments);
    while let Some(event) = consumer.next().await {
        match event {
            ConsumerEvent::Data(fetched) => {
                let mut headers = batches(&fetched.batches).map_while(Result::ok).map(|batch| batch.header);
                let last = headers.find(|header| {
                    header.base_offset.0 < fetched.end && fetched.end <= header.next_offset().0
                });
                // An empty batch without a producer stands for offsets that the source no longer had.
                let last = last.filter(|header| header.has_or_had_records() || header.has_producer());
                if let (Some(last), Ok(topic)) = (last, TopicName::new(&fetched.topic)) {
                    found.insert(TopicPartition::new(topic, fetched.partition), Ok(LastBatch::from(&last)));
                }
            }
            ConsumerEvent::Failed(partition, ConsumeError::Client(error)) => {
                found.insert(partition, Err(error.into()));
            }
            ConsumerEvent::Failed(partition, error) => {
                found.insert(
                    partition,
                    Err(PartitionError::Permanent(format!("cannot read the target: {error}"))),
                );
            }
            _ => {}
        }
    }
    found
}
