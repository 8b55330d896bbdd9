//! InitProducerId (22) without a transactional id, and DescribeProducers (61).

use std::sync::Arc;

use klamm_metadata::authorization::{AuthorizationError, AuthorizedTopic};
use klamm_net::Reply;
use klamm_protocol::messages::describe_producers_request::DescribeProducersRequest;
use klamm_protocol::messages::describe_producers_response::{
    DescribeProducersResponse, PartitionResponse, ProducerState, TopicResponse,
};
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use klamm_protocol::{DecodeError, ErrorCode};
use klamm_security::authorization::Operation;
use klamm_storage::ActiveProducer;
use klamm_types::{ProducerId, TopicName};

use crate::core::Core;
use crate::request::call::{Call, text};
use crate::transactions::TransactionCoordinator;

/// Assigns a new producer id to an idempotent producer.
pub fn init(
    coordinator: &TransactionCoordinator,
    mut call: Call,
    request: &InitProducerIdRequest,
    allowed: Result<(), AuthorizationError>,
) -> Reply {
    call.forget_frame();
    if let Err(denied) = allowed {
        return call.reply(&init_response(Err(denied.into())));
    }
    if (request.producer_id < 0) != (request.producer_epoch < 0) {
        return call.reply(&init_response(Err(ErrorCode::InvalidRequest)));
    }
    if let Some(id) = coordinator.services.producer_ids.next(&coordinator.core.image()) {
        return call.reply(&init_response(Ok(id)));
    }
    let core = Arc::clone(&coordinator.core);
    let services = Arc::clone(&coordinator.services);
    Reply::Later(Box::pin(async move {
        let id = services.producer_ids.next_or_refill(&core).await;
        call.respond(&init_response(id))
    }))
}

fn init_response(id: Result<ProducerId, ErrorCode>) -> InitProducerIdResponse {
    let mut response = InitProducerIdResponse { producer_epoch: -1, ..InitProducerIdResponse::default() };
    match id {
        Ok(id) => (response.producer_id, response.producer_epoch) = (id.0, 0),
        Err(error) => response.error_code = error.code(),
    }
    response
}

/// The active producers of each requested partition.
pub fn describe(core: &Core, call: &Call) -> Result<Reply, DecodeError> {
    let request: DescribeProducersRequest = call.decode()?;
    let topics = request.topics.iter().map(|topic| {
        let is_a_name = TopicName::new(&topic.name).map_err(|_| ErrorCode::InvalidTopicException);
        let allowed = is_a_name.and_then(|_| Ok(call.authorization.topic(Operation::Read, &topic.name)?));
        let partitions = topic.partition_indexes.iter().map(|&index| describe_one(core, allowed, index));
        TopicResponse {
            name: topic.name.clone(),
            partitions: partitions.collect(),
            ..TopicResponse::default()
        }
    });
    let topics = topics.collect();
    Ok(call.reply(&DescribeProducersResponse { topics, ..DescribeProducersResponse::default() }))
}

fn describe_one(
    core: &Core,
    topic: Result<AuthorizedTopic<'_>, ErrorCode>,
    partition_index: i32,
) -> PartitionResponse {
    let mut response = PartitionResponse { partition_index, ..PartitionResponse::default() };
    let partition = topic.and_then(|topic| core.partition(topic, partition_index));
    let producers = partition.and_then(|partition| {
        let listed = partition.with_log(-1, |log| Ok(log.active_producers().map(state_of).collect()));
        listed.map_err(|error| error.code())
    });
    match producers {
        Ok(producers) => response.active_producers = producers,
        Err(error) => {
            response.error_code = error.code();
            response.error_message = text(error.message());
        }
    }
    response
}

fn state_of(producer: ActiveProducer) -> ProducerState {
    ProducerState {
        producer_id: producer.producer_id.0,
        producer_epoch: i32::from(producer.epoch.0),
        last_sequence: producer.last_sequence,
        last_timestamp: producer.last_timestamp_ms,
        coordinator_epoch: producer.coordinator_epoch,
        current_txn_start_offset: producer.transaction_first_offset.map_or(-1, |offset| offset.0),
        ..ProducerState::default()
    }
}
