//! Why one partition or topic cannot be copied. The others continue.

use klamm_client::ClientError;
use thiserror::Error;

/// The text gives the cause and the remedy. The copier adds the partition's name.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum PartitionError {
    /// The copier pauses, asks the target for its position and continues there.
    #[error("{0}")]
    Transient(String),
    /// The partition stops.
    #[error("{0}")]
    Permanent(String),
}

impl PartitionError {
    /// Whether the error of a whole call is caused by a transient error or a retriable [`ClientError`].
    #[must_use]
    pub fn is_transient(error: &anyhow::Error) -> bool {
        error.chain().any(|cause| {
            matches!(cause.downcast_ref(), Some(Self::Transient(_)))
                || cause.downcast_ref().is_some_and(is_retriable)
        })
    }
}

/// A broker that has left the cluster is replaced as leader soon.
fn is_retriable(error: &ClientError) -> bool {
    error.is_retriable() || matches!(error, ClientError::NoSuchBroker(_))
}

impl From<ClientError> for PartitionError {
    fn from(error: ClientError) -> Self {
        if is_retriable(&error) {
            Self::Transient(error.to_string())
        } else {
            Self::Permanent(error.to_string())
        }
    }
}
