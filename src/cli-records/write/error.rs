//! Why records can no longer be sent, and whether a transaction is worth repeating after that.

use std::io;

use anyhow::anyhow;
use klamm_cli_base::denial::explain;
use klamm_cli_base::exit::Exit;
use klamm_client::denial::is_denial;
use klamm_client::{ClientError, ClientOptions, DeliveryCause, DeliveryError, TransactionError};
use klamm_protocol::ErrorCode;

#[derive(Debug)]
pub(crate) enum SendError {
    Interrupted,
    /// The broker has rejected a batch, which has been reported.
    Rejected,
    /// The transaction must not be committed, for this passing reason.
    Spoiled(String),
    Transaction(TransactionError),
    Client(ClientError),
    Stdout(io::Error),
    /// Another attempt would fail in the same way.
    Permanent(anyhow::Error),
}

impl SendError {
    /// Names the permission if that is what is missing.
    pub(crate) fn of_request(
        error: ClientError,
        client: &ClientOptions,
        right: &str,
        resource: &str,
    ) -> Self {
        if is_denial(error.code()) {
            Self::Permanent(explain(error, client, right, resource))
        } else {
            Self::Client(error)
        }
    }

    /// Whether another attempt may succeed. An unavailable cluster counts only for a caller that `waits`.
    pub(crate) fn may_pass(&self, waits: bool) -> bool {
        let is_outage = |error: &ClientError| waits && error.is_transient();
        match self {
            Self::Spoiled(_) => true,
            Self::Transaction(failure) => match failure {
                TransactionError::Fenced { .. } | TransactionError::Unknown(_) => true,
                TransactionError::NotWritten(error) => is_transient(error),
                TransactionError::Rejected(error) => {
                    !failure.is_final() && (is_outage(error) || error.code().is_some())
                }
                TransactionError::Rebalanced { .. } => false,
            },
            Self::Client(error) => is_outage(error),
            Self::Interrupted | Self::Rejected | Self::Stdout(_) | Self::Permanent(_) => false,
        }
    }
}

/// Whether a record's transaction can succeed if it is repeated.
pub(crate) fn is_transient(error: &DeliveryError) -> bool {
    let is_of_transaction = |code| {
        use ErrorCode::*;
        matches!(
            code,
            ProducerFenced
                | InvalidProducerEpoch
                | InvalidTxnState
                | TransactionAbortable
                | InvalidProducerIdMapping
                | OutOfOrderSequenceNumber
                | UnknownProducerId
        )
    };
    match &error.cause {
        DeliveryCause::TimedOut { .. } | DeliveryCause::TransactionAborted | DeliveryCause::Overtaken => true,
        DeliveryCause::Client(error)
            if error.is_transient() && error.code() != Some(ErrorCode::UnknownTopicOrPartition) =>
        {
            true
        }
        _ => !error.is_fatal() && error.code().is_some_and(is_of_transaction),
    }
}

impl From<ClientError> for SendError {
    fn from(error: ClientError) -> Self {
        Self::Client(error)
    }
}

impl From<io::Error> for SendError {
    fn from(error: io::Error) -> Self {
        Self::Stdout(error)
    }
}

/// For what the other commands share, which keeps a client's error as its cause.
impl From<anyhow::Error> for SendError {
    fn from(error: anyhow::Error) -> Self {
        error.downcast().map_or_else(Self::Permanent, Self::Client)
    }
}

impl From<SendError> for anyhow::Error {
    fn from(error: SendError) -> Self {
        match error {
            SendError::Interrupted => Exit::Interrupted.into(),
            SendError::Rejected => Exit::Failed.into(),
            SendError::Spoiled(why) => anyhow!(why),
            SendError::Transaction(error) => error.into(),
            SendError::Client(error) => error.into(),
            SendError::Stdout(error) => error.into(),
            SendError::Permanent(error) => error,
        }
    }
}
