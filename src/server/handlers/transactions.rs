//! The APIs of the transaction coordinator: InitProducerId (22), AddPartitionsToTxn (24), AddOffsetsToTxn (25), EndTxn
//! (26), DescribeTransactions (65), ListTransactions (66). [`crate::transactions`] describes how a transaction is
//! committed.

use std::collections::BTreeSet;
use std::sync::Arc;

use klamm_coordinator::transactions::{Request, Response, join_results, reject_partitions, split_request};
use klamm_net::Reply;
use klamm_protocol::messages::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use klamm_protocol::messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use klamm_protocol::messages::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTransaction,
};
use klamm_protocol::messages::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use klamm_protocol::messages::describe_transactions_request::DescribeTransactionsRequest;
use klamm_protocol::messages::describe_transactions_response::{
    DescribeTransactionsResponse, TransactionState,
};
use klamm_protocol::messages::end_txn_request::EndTxnRequest;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;
use klamm_protocol::messages::list_transactions_response::ListTransactionsResponse;
use klamm_protocol::{DecodeError, ErrorCode, Message, Str};
use klamm_security::authorization::{Operation, ResourceType};
use klamm_types::Order as _;

use crate::broker::Broker;
use crate::coordinators::{Outcome, PendingOutcome, partition_of};
use crate::groups::OFFSETS_TOPIC;
use crate::handlers::coordinated::{client_of, reply_with, reply_with_all};
use crate::request::call::Call;

/// The first AddPartitionsToTxn version that brokers send instead of clients.
const BROKERS_FROM: i16 = 4;

/// InitProducerId, versions 0 to 5, with or without a transactional id.
pub fn init_producer_id(broker: &Arc<Broker>, call: Call) -> Result<Reply, DecodeError> {
    let request: InitProducerIdRequest = call.decode()?;
    let Some(id) = request.transactional_id.clone() else {
        // WRITE on any topic also permits idempotent writes.
        let may_write = call.authorization.allows_any_topic(Operation::Write);
        let allowed = if may_write { Ok(()) } else { call.authorization.cluster(Operation::IdempotentWrite) };
        return Ok(super::producers::init(&broker.transactions, call, &request, allowed));
    };
    Ok(with_producer_ids(broker, call, id, Request::InitProducerId(request), |outcome| match outcome {
        Response::InitProducerId(response) => Some(response),
        _ => None,
    }))
}

/// EndTxn, versions 0 to 5: commits or aborts a transaction. From version 5 on, the response has the epoch for the next
/// one.
pub fn end_txn(broker: &Arc<Broker>, call: Call) -> Result<Reply, DecodeError> {
    let request: EndTxnRequest = call.decode()?;
    let id = request.transactional_id.clone();
    Ok(with_producer_ids(broker, call, id, Request::EndTxn(request), |outcome| match outcome {
        Response::EndTxn(response) => Some(response),
        _ => None,
    }))
}

/// AddOffsetsToTxn, versions 0 to 4: adds the group's partition of `__consumer_offsets` to the transaction.
pub fn add_offsets_to_txn(broker: &Arc<Broker>, call: Call) -> Result<Reply, DecodeError> {
    let request: AddOffsetsToTxnRequest = call.decode()?;
    let authorization = &call.authorization;
    let id = &request.transactional_id;
    let allowed = authorization.transactional_id(Operation::Write, id);
    if let Err(denied) = allowed.and_then(|_| authorization.group(Operation::Read, &request.group_id)) {
        let error_code = ErrorCode::from(denied).code();
        return Ok(call.reply(&AddOffsetsToTxnResponse { error_code, ..AddOffsetsToTxnResponse::default() }));
    }
    let submit = |broker: &Arc<Broker>, call: Call| {
        let partition =
            partition_of(&broker.core.image(), OFFSETS_TOPIC, &request.group_id).unwrap_or_default();
        let id = request.transactional_id.clone();
        submit_one(broker, call, &id, Request::AddOffsets { request, partition }, |outcome| match outcome {
            Response::AddOffsets(response) => Some(response),
            _ => None,
        })
    };
    if broker.core.image().topic(OFFSETS_TOPIC).is_some() {
        return Ok(submit(broker, call));
    }
    let broker = Arc::clone(broker);
    Ok(later(async move {
        broker.groups.ensure_topic().await;
        submit(&broker, call)
    }))
}

/// AddPartitionsToTxn, versions 0 to 5. From version 4 on, brokers send it for several transactions at once.
pub fn add_partitions_to_txn(broker: &Arc<Broker>, call: Call) -> Result<Reply, DecodeError> {
    let request: AddPartitionsToTxnRequest = call.decode()?;
    let client = client_of(&call);
    let version = call.version;
    let authorization = match version {
        BROKERS_FROM.. => call.authorization.as_broker(),
        _ => Ok(call.authorization.clone()),
    };
    let authorization = match authorization {
        Ok(authorization) => authorization,
        Err(denied) => {
            let error_code = ErrorCode::from(denied).code();
            return Ok(call.reply(&AddPartitionsToTxnResponse { error_code, ..Default::default() }));
        }
    };
    let submit = |transaction: AddPartitionsToTxnTransaction| {
        let id = transaction.transactional_id.clone();
        let allowed = authorization.transactional_id(Operation::Write, &id);
        let names = transaction.topics.iter().map(|topic| &topic.name);
        let denied =
            names.filter(|name| allowed.is_ok() && authorization.topic(Operation::Write, name).is_err());
        let unauthorized: Vec<Str> = denied.map(Str::detached).collect();
        // As in Kafka, also a broker that is not the coordinator reports these.
        let rejection = reject_partitions(&broker.core.image(), &transaction, &unauthorized);
        let request = Request::AddPartitions { transaction, unauthorized };
        let pending = match rejection.filter(|_| allowed.is_ok()) {
            Some(rejection) => PendingOutcome::Now(Ok(Response::AddPartitions(rejection))),
            None => broker.transactions.submit(allowed, client.clone(), version, request.clone()),
        };
        (request, pending)
    };
    let submitted = split_request(request, version).into_iter().map(submit).collect();
    Ok(reply_with_all(call, submitted, move |outcomes: Vec<(Request, Outcome<Response>)>| {
        let results = outcomes.into_iter().filter_map(|(request, outcome)| {
            match outcome.unwrap_or_else(|code| request.error_response(version, code)) {
                Response::AddPartitions(result) => Some(result),
                _ => None,
            }
        });
        join_results(results.collect(), version)
    }))
}

/// DescribeTransactions, version 0.
pub fn describe_transactions(broker: &Arc<Broker>, call: Call) -> Result<Reply, DecodeError> {
    let request: DescribeTransactionsRequest = call.decode()?;
    let client = client_of(&call);
    let version = call.version;
    let ids: BTreeSet<Str> = request.transactional_ids.iter().map(Str::detached).collect();
    let authorization = call.authorization.clone();
    let submit = |id: Str| {
        let request = Request::DescribeTransactions(vec![id.clone()]);
        let allowed = authorization.transactional_id(Operation::Describe, &id);
        let pending = broker.transactions.submit(allowed, client.clone(), version, request.clone());
        (request, pending)
    };
    let submitted = ids.into_iter().map(submit).collect();
    Ok(reply_with_all(call, submitted, move |outcomes: Vec<(Request, Outcome<Response>)>| {
        let states = outcomes.into_iter().flat_map(|(request, outcome)| {
            match outcome.unwrap_or_else(|code| request.error_response(version, code)) {
                Response::DescribeTransactions(states) => states,
                _ => Vec::new(),
            }
        });
        let mut transaction_states: Vec<TransactionState> = states.collect();
        for state in &mut transaction_states {
            state.topics.retain(|topic| {
                authorization.allows(Operation::Describe, (ResourceType::Topic, &topic.topic))
            });
        }
        DescribeTransactionsResponse { transaction_states, ..DescribeTransactionsResponse::default() }
    }))
}

/// ListTransactions, versions 0 to 2, over all shards on this broker.
pub fn list_transactions(broker: &Arc<Broker>, call: Call) -> Result<Reply, DecodeError> {
    let request: ListTransactionsRequest = call.decode()?;
    let submitted =
        broker.transactions.submit_to_all(call.version, || Request::ListTransactions(request.clone()));
    let submitted = submitted.into_iter().map(|pending| ((), pending)).collect();
    let authorization = call.authorization.clone();
    Ok(reply_with_all(call, submitted, move |outcomes: Vec<((), Outcome<Response>)>| {
        let mut all = ListTransactionsResponse::default();
        for (_, outcome) in outcomes {
            match outcome {
                Ok(Response::ListTransactions(listed)) => {
                    all.error_code = if all.error_code == 0 { listed.error_code } else { all.error_code };
                    all.unknown_state_filters = listed.unknown_state_filters;
                    all.transaction_states.extend(listed.transaction_states);
                }
                // The shard has moved to another broker, which lists its transactions.
                Err(ErrorCode::NotCoordinator) | Ok(_) => {}
                Err(code) => all.error_code = code.code(),
            }
        }
        if all.error_code != 0 {
            all.transaction_states.clear();
        }
        all.transaction_states.retain(|state| {
            authorization
                .allows(Operation::Describe, (ResourceType::TransactionalId, &state.transactional_id))
        });
        all.transaction_states.order_by(|one, other| one.transactional_id.cmp(&other.transactional_id));
        all
    }))
}

/// Makes sure that a producer id is available first: the coordinator may need one, and cannot wait under its lock.
fn with_producer_ids<M: Message + Default + Send + 'static>(
    broker: &Arc<Broker>,
    call: Call,
    id: Str,
    request: Request,
    pick: fn(Response) -> Option<M>,
) -> Reply {
    if !broker.transactions.services.producer_ids.is_empty(&broker.core.image()) {
        return submit_one(broker, call, &id, request, pick);
    }
    let broker = Arc::clone(broker);
    later(async move {
        // If this fails, the coordinator returns an error only if it needs an id.
        let _ = broker.transactions.services.producer_ids.refill(&broker.core).await;
        submit_one(&broker, call, &id, request, pick)
    })
}

fn submit_one<M: Message + Default + Send + 'static>(
    broker: &Arc<Broker>,
    call: Call,
    id: &str,
    request: Request,
    pick: fn(Response) -> Option<M>,
) -> Reply {
    let version = call.version;
    let allowed = call.authorization.transactional_id(Operation::Write, id);
    let pending: PendingOutcome<Response> =
        broker.transactions.submit(allowed, client_of(&call), version, request.clone());
    reply_with(call, pending, move |outcome| {
        let response = outcome.unwrap_or_else(|code| request.error_response(version, code));
        pick(response).unwrap_or_default()
    })
}

/// Flattens a future reply.
fn later(reply: impl Future<Output = Reply> + Send + 'static) -> Reply {
    Reply::Later(Box::pin(async move {
        match reply.await {
            Reply::Now(response) => response,
            Reply::Later(response) => response.await,
        }
    }))
}
