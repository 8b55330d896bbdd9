//! Error responses, and the mapping of error codes for older request versions.

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use klamm_protocol::messages::describe_transactions_response::TransactionState;
use klamm_protocol::messages::end_txn_response::EndTxnResponse;
use klamm_protocol::messages::init_producer_id_response::InitProducerIdResponse;
use klamm_protocol::messages::list_transactions_response::ListTransactionsResponse;

use super::add_partitions::result_of;
use super::api::{Request, Response};

/// The first request versions that support PRODUCER_FENCED.
const INIT_FENCED_ERROR_FROM: i16 = 4;
const FENCED_ERROR_FROM: i16 = 2;

impl Request {
    pub fn error_response(&self, version: i16, code: ErrorCode) -> Response {
        let known = |since: i16| match code {
            ErrorCode::ProducerFenced if version < since => ErrorCode::InvalidProducerEpoch,
            code => code,
        };
        match self {
            Self::InitProducerId(_) => Response::InitProducerId(InitProducerIdResponse {
                error_code: known(INIT_FENCED_ERROR_FROM).code(),
                producer_id: -1,
                producer_epoch: -1,
                ..InitProducerIdResponse::default()
            }),
            Self::AddPartitions { transaction, .. } => {
                let code = known(FENCED_ERROR_FROM);
                Response::AddPartitions(result_of(transaction, |_, _| code))
            }
            Self::AddOffsets { .. } => Response::AddOffsets(AddOffsetsToTxnResponse {
                error_code: known(FENCED_ERROR_FROM).code(),
                ..AddOffsetsToTxnResponse::default()
            }),
            Self::EndTxn(_) => Response::EndTxn(EndTxnResponse {
                error_code: known(FENCED_ERROR_FROM).code(),
                producer_id: -1,
                producer_epoch: -1,
                ..EndTxnResponse::default()
            }),
            Self::DescribeTransactions(ids) => {
                let rejected = ids.iter().map(|id| TransactionState {
                    error_code: code.code(),
                    transactional_id: id.clone(),
                    ..TransactionState::default()
                });
                Response::DescribeTransactions(rejected.collect())
            }
            Self::ListTransactions(_) => Response::ListTransactions(ListTransactionsResponse {
                error_code: code.code(),
                ..ListTransactionsResponse::default()
            }),
        }
    }
}
