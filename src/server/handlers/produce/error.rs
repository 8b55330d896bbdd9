//! Why the batch for one partition was not appended.

use klamm_metadata::authorization::AuthorizationError;
use klamm_protocol::{ApiError, ErrorCode};
use klamm_record::{RecordError, ValidationError};
use klamm_replication::PartitionError;

use crate::core::validation::code_of;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ProduceError {
    pub error: ApiError,
    /// The records that caused it.
    pub record_errors: Vec<RecordError>,
}

impl ProduceError {
    pub(super) fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        ApiError::new(code, message).into()
    }
}

impl From<ApiError> for ProduceError {
    fn from(error: ApiError) -> Self {
        Self { error, record_errors: Vec::new() }
    }
}

impl From<ErrorCode> for ProduceError {
    fn from(code: ErrorCode) -> Self {
        ApiError::from(code).into()
    }
}

impl From<AuthorizationError> for ProduceError {
    fn from(error: AuthorizationError) -> Self {
        ApiError::from(error).into()
    }
}

impl From<PartitionError> for ProduceError {
    fn from(error: PartitionError) -> Self {
        ApiError::from(error).into()
    }
}

impl From<ValidationError> for ProduceError {
    fn from(error: ValidationError) -> Self {
        Self { error: ApiError::new(code_of(&error), error.message), record_errors: error.record_errors }
    }
}
