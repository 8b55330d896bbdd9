//! The broker's internal producer, for the audit log and dead letters. It writes to user topics with acks=all.

use std::collections::HashMap;

use bytes::Bytes;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use klamm_protocol::messages::produce_response::ProduceResponse;
use klamm_protocol::{ApiError, ErrorCode, Records, Str};
use klamm_record::{Rewrite, Scratch, rewrite, validate};
use klamm_replication::Acks;
use klamm_types::{Uuid, duration_of_ms};

use crate::core::Core;
use crate::core::acknowledgement::until_safe;
use crate::core::validation::code_of;
use crate::inter_broker::channel::{Batched, BrokerChannels};

#[derive(Default)]
pub struct InternalProducer {
    others: BrokerChannels<Batch>,
}

impl InternalProducer {
    /// Writes a batch to a partition, locally or through its leader.
    pub async fn write(&self, core: &Core, topic: &str, index: i32, records: Bytes) -> Result<(), ErrorCode> {
        let image = core.image();
        let found = image.topic(topic).ok_or(ErrorCode::UnknownTopicOrPartition)?;
        let leader = found.partitions.get(&index).ok_or(ErrorCode::UnknownTopicOrPartition)?.leader;
        if leader == core.id.0 {
            return write_here(core, topic, index, records).await.map_err(|failure| failure.code);
        }
        let broker = image.broker(leader).ok_or(ErrorCode::LeaderNotAvailable)?;
        let batch = Batch { topic: topic.into(), topic_id: found.id, index, records };
        let code = self.others.call(core, broker, batch).await?;
        if code == ErrorCode::None { Ok(()) } else { Err(code) }
    }
}

async fn write_here(core: &Core, topic: &str, index: i32, mut records: Bytes) -> Result<(), ApiError> {
    let partition = core.partition_as_broker(topic, index)?;
    // Validate the batch as a remote leader would.
    let rules = partition.validation_rules(core.clock.now_ms());
    let invalid = |error| code_of(&error);
    let walked = validate(&records, &rules, &mut Scratch::default()).map_err(invalid)?;
    if !matches!(walked.rewrite, Rewrite::None) {
        records = rewrite(&records, &walked, &rules, &mut Scratch::default()).map_err(invalid)?.into();
    }
    let accepted = partition.append(&records, Acks::All, -1, rules.now_ms).map_err(|error| {
        core.note_failure(&partition, &error);
        error.code()
    })?;
    let deadline = core.clock.elapsed() + duration_of_ms(core.config().request_timeout_ms);
    until_safe(core, &partition, &accepted.durability, deadline).await
}

/// Creates a topic with these settings and the broker's defaults. An existing topic is not an error.
pub async fn ensure_topic(core: &Core, topic: &str, settings: &[(&str, &str)]) -> Result<(), ErrorCode> {
    let topic = core.new_topic(topic, settings);
    let request = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    let response = core.controller.create_topics(request).await;
    let codes = response.topics.iter().map(|topic| ErrorCode::from_wire(topic.error_code));
    match codes.into_iter().find(|code| !matches!(code, ErrorCode::None | ErrorCode::TopicAlreadyExists)) {
        Some(code) => Err(code),
        None => {
            core.metadata_applied().await;
            Ok(())
        }
    }
}

struct Batch {
    topic: Str,
    topic_id: Uuid,
    index: i32,
    records: Bytes,
}

impl Batched for Batch {
    type Key = ();
    type Response = ErrorCode;
    type Request = ProduceRequest;
    const PURPOSE: &'static str = "producer";
    const VERSION_MIN: i16 = 3;

    /// One batch per request.
    fn key(&self) {}

    fn request(batches: Vec<Self>) -> ProduceRequest {
        let topic_data = batches.into_iter().map(|batch| TopicProduceData {
            name: batch.topic,
            topic_id: batch.topic_id,
            partition_data: vec![PartitionProduceData {
                index: batch.index,
                records: Some(Records::Inline(batch.records)),
                ..PartitionProduceData::default()
            }],
            ..TopicProduceData::default()
        });
        ProduceRequest {
            acks: -1,
            timeout_ms: 30_000,
            topic_data: topic_data.collect(),
            ..ProduceRequest::default()
        }
    }

    fn split(response: ProduceResponse) -> Result<HashMap<(), ErrorCode>, ErrorCode> {
        let partitions = response.responses.into_iter().flat_map(|topic| topic.partition_responses);
        Ok(partitions.map(|partition| ((), ErrorCode::from_wire(partition.error_code))).collect())
    }
}
