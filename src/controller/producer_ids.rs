//! AllocateProducerIds: hands out producer ids in blocks that are never reused.

use klamm_metadata::MetadataRecord;
use klamm_protocol::messages::allocate_producer_ids_request::AllocateProducerIdsRequest;
use klamm_protocol::messages::allocate_producer_ids_response::AllocateProducerIdsResponse;
use klamm_protocol::messages::producer_ids_record::ProducerIdsRecord;
use klamm_protocol::{ApiError, ErrorCode};

use super::brokers::check_epoch;
use super::decision::{Context, Decision, DecisionResponse as _, decision_response};

pub(super) const BLOCK_SIZE: i32 = 1_000;

pub(super) fn allocate(
    context: &mut Context<'_>,
    request: &AllocateProducerIdsRequest,
) -> Decision<AllocateProducerIdsResponse> {
    let mut response = AllocateProducerIdsResponse::default();
    let records = match next_block(context, request) {
        Ok((first, record)) => {
            response.producer_id_start = first;
            response.producer_id_len = BLOCK_SIZE;
            vec![record]
        }
        Err(rejection) => {
            response.reject(&rejection);
            Vec::new()
        }
    };
    Decision { records, response }
}

fn next_block(
    context: &mut Context<'_>,
    request: &AllocateProducerIdsRequest,
) -> Result<(i64, MetadataRecord), ApiError> {
    check_epoch(context, request.broker_id, request.broker_epoch)?;
    let first = context.image().next_producer_id();
    let next_producer_id = first
        .checked_add(i64::from(BLOCK_SIZE))
        .ok_or_else(|| ApiError::new(ErrorCode::UnknownServerError, "The producer id space is exhausted."))?;
    let record = MetadataRecord::from(ProducerIdsRecord {
        broker_id: request.broker_id,
        broker_epoch: request.broker_epoch,
        next_producer_id,
        ..ProducerIdsRecord::default()
    });
    context.apply(std::slice::from_ref(&record))?;
    Ok((first, record))
}

decision_response!(AllocateProducerIdsResponse, code);
