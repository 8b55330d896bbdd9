//! DescribeTransactions and ListTransactions.

use std::collections::BTreeSet;

use klamm_protocol::messages::describe_transactions_response::{TopicData, TransactionState};
use klamm_protocol::messages::list_transactions_request::ListTransactionsRequest;
use klamm_protocol::messages::list_transactions_response::{
    ListTransactionsResponse, TransactionState as ListedTransaction,
};
use klamm_protocol::{ErrorCode, Str};
use regex::{Regex, RegexBuilder};

use super::state::{State, Step};
use super::transaction::Status;

/// The size limit of a compiled pattern.
const PATTERN_SIZE_MAX: usize = 1 << 20;
/// Valid state names in Kafka that klamm never exposes.
const TRANSIENT_STATES: [&str; 2] = ["Dead", "PrepareEpochFence"];

impl State {
    pub(super) fn describe(&self, id: &Str) -> TransactionState {
        let rejected = |code: ErrorCode| TransactionState {
            error_code: code.code(),
            transactional_id: id.clone(),
            ..TransactionState::default()
        };
        if id.is_empty() {
            return rejected(ErrorCode::InvalidRequest);
        }
        let Some(transaction) = self.transactions.get(id) else {
            return rejected(ErrorCode::TransactionalIdNotFound);
        };
        let mut topics: Vec<TopicData> = Vec::new();
        for (topic, partition) in &transaction.partitions {
            match topics.last_mut() {
                Some(last) if last.topic == *topic => last.partitions.push(*partition),
                _ => topics.push(TopicData {
                    topic: topic.clone(),
                    partitions: vec![*partition],
                    ..TopicData::default()
                }),
            }
        }
        TransactionState {
            error_code: 0,
            transactional_id: id.clone(),
            transaction_state: Str::from_static(transaction.status.name()),
            transaction_timeout_ms: transaction.timeout_ms,
            transaction_start_time_ms: transaction.start_ms,
            producer_id: transaction.producer_id,
            producer_epoch: transaction.producer_epoch,
            topics,
            ..TransactionState::default()
        }
    }

    pub(super) fn list(
        &self,
        step: &Step<'_>,
        request: &ListTransactionsRequest,
    ) -> Result<ListTransactionsResponse, ErrorCode> {
        let pattern = match &request.transactional_id_pattern {
            Some(pattern) if !pattern.is_empty() => Some(compile(pattern)?),
            _ => None,
        };
        let status_of = |name: &Str| Status::ALL.into_iter().find(|status| status.name() == name.as_str());
        let states: BTreeSet<Status> = request.state_filters.iter().filter_map(status_of).collect();
        let is_unknown =
            |name: &&Str| status_of(name).is_none() && !TRANSIENT_STATES.contains(&name.as_str());
        let now_ms = step.now_ms();
        let chosen = self.transactions.iter().filter(|(id, transaction)| {
            let producers = &request.producer_id_filters;
            let age_ms = now_ms.saturating_sub(transaction.start_ms);
            (producers.is_empty() || producers.contains(&transaction.producer_id))
                && (request.state_filters.is_empty() || states.contains(&transaction.status))
                && (request.duration_filter < 0 || age_ms > request.duration_filter)
                && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
        });
        let listed = chosen.map(|(id, transaction)| ListedTransaction {
            transactional_id: id.clone(),
            producer_id: transaction.producer_id,
            transaction_state: Str::from_static(transaction.status.name()),
            ..ListedTransaction::default()
        });
        Ok(ListTransactionsResponse {
            unknown_state_filters: request.state_filters.iter().filter(is_unknown).cloned().collect(),
            transaction_states: listed.collect(),
            ..ListTransactionsResponse::default()
        })
    }
}

/// Compiles a pattern that matches whole ids.
fn compile(pattern: &str) -> Result<Regex, ErrorCode> {
    let whole = format!(r"\A(?:{pattern})\z");
    let built = RegexBuilder::new(&whole).size_limit(PATTERN_SIZE_MAX).build();
    built.map_err(|_| ErrorCode::InvalidRegularExpression)
}
