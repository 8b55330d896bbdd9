//! The client's error types.

use std::fmt;
use std::time::Duration;

use klamm_net::outgoing::ConnectionError;
use klamm_protocol::ErrorCode;
use klamm_types::{BrokerId, TopicPartition, print_duration};
use thiserror::Error;

/// Why a call to a cluster failed. Cheap to clone: one broken connection fails every call on it.
#[derive(Debug, Clone, Error)]
pub enum ClientError {
    /// No bootstrap server responded, or a broker has not for [`crate::ClientOptions::unresponsive_timeout`].
    #[error("no broker is available at {bootstrap} ({why}, timed out after {})", print_duration(*.after))]
    NoBroker {
        bootstrap: String,
        /// The error of the last attempt.
        why: String,
        after: Duration,
    },
    /// The connection could not be opened, broke, or delivered a malformed response.
    #[error(transparent)]
    Connection(#[from] ConnectionError),
    #[error("the cluster has no broker {0}")]
    NoSuchBroker(BrokerId),
    /// A partition has no leader because all its replicas are offline, at least one of them on a running broker.
    #[error(
        "{partition}: its log directory on broker {broker} is offline or missing, or its log cannot be opened; the \
        broker's log says which (LEADER_NOT_AVAILABLE)"
    )]
    Offline {
        partition: String,
        broker: BrokerId,
        /// True with `-d`, where no broker restart will bring it back.
        is_permanent: bool,
    },
    /// A response had a Kafka error code.
    #[error(transparent)]
    Broker(#[from] BrokerError),
}

/// A Kafka error code, and the resource that it applies to.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub struct BrokerError {
    pub code: ErrorCode,
    /// For example `topic orders` or `orders-3`.
    pub about: String,
    /// The error message in the response, if any.
    pub message: Option<String>,
}

impl fmt::Display for BrokerError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let words = self.message.as_deref().filter(|words| !words.is_empty());
        if words.is_none() && self.code == ErrorCode::UnknownTopicOrPartition && !self.about.is_empty() {
            return write!(f, "{} does not exist ({})", self.about, self.code.name());
        }
        if !self.about.is_empty() {
            write!(f, "{}: ", self.about)?;
        }
        write!(f, "{} ({})", words.unwrap_or(self.code.message()), self.code.name())
    }
}

impl BrokerError {
    /// The error of a partition in a Fetch or ListOffsets response, which has no message.
    pub fn of_read(code: ErrorCode, about: String) -> Self {
        let unreadable = "the broker cannot read the records from its disk or its tier, and has logged why";
        Self { code, about, message: (code == ErrorCode::KafkaStorageError).then(|| unreadable.to_owned()) }
    }

    /// `Ok` for code 0, otherwise the error.
    pub fn check(code: i16, about: impl FnOnce() -> String, message: Option<&str>) -> Result<(), Self> {
        match ErrorCode::from_wire(code) {
            ErrorCode::None => Ok(()),
            code => Err(Self { code, about: about(), message: message.map(str::to_owned) }),
        }
    }
}

impl ClientError {
    /// Names another resource in a broker's error.
    pub fn about(self, about: impl fmt::Display) -> Self {
        match self {
            Self::Broker(error) => BrokerError { about: about.to_string(), ..error }.into(),
            error => error,
        }
    }

    /// The message, with the partition named exactly once.
    pub fn naming(&self, partition: &TopicPartition) -> String {
        match self {
            Self::Broker(error) if error.about == partition.to_string() => error.to_string(),
            Self::Offline { .. } => self.to_string(),
            error => format!("{partition}: {error}"),
        }
    }

    /// Whether a retry may succeed.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::NoBroker { .. } => true,
            Self::Connection(error) => error.is_retriable(),
            Self::Broker(error) => error.code.is_retriable(),
            Self::Offline { is_permanent, .. } => !is_permanent,
            Self::NoSuchBroker(_) => false,
        }
    }

    /// Whether it may pass, as after a restart. Unlike [`Self::is_retriable`], this includes a broker that the metadata
    /// does not list: it may return, or be replaced as leader.
    pub fn is_transient(&self) -> bool {
        self.is_retriable() || matches!(self, Self::NoSuchBroker(_))
    }

    /// Whether no request to this cluster can succeed, as after an authentication failure.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Self::Connection(error) if !error.is_retriable())
    }

    /// Whether the broker is too old for the request.
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Self::Connection(ConnectionError::UnsupportedVersion { .. }))
    }

    /// Whether the broker has certainly not processed the request.
    pub(crate) fn is_before_sending(&self) -> bool {
        match self {
            Self::NoBroker { .. } | Self::NoSuchBroker(_) | Self::Offline { .. } => true,
            Self::Connection(error) => error.is_before_sending(),
            Self::Broker(_) => false,
        }
    }

    /// The Kafka error code, if there is one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Broker(error) => Some(error.code),
            Self::Connection(error) => error.code(),
            Self::Offline { .. } => Some(ErrorCode::LeaderNotAvailable),
            _ => None,
        }
    }
}
