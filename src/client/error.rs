//! The client's error types.

use std::fmt;
use std::time::Duration;

use klamm_net::outgoing::ConnectionError;
use klamm_protocol::ErrorCode;
use klamm_protocol::phrases::{DISK_FULL, TOO_FEW_INODES};
use klamm_types::{BrokerId, TopicPartition, print_duration, suggest};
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
    /// A bootstrap address answers, but no advertised one ever has, and [`crate::ClientOptions::reach_limit`] has passed. A
    /// warning has named the remedy.
    #[error("no advertised address has answered ({why}, timed out after {})", print_duration(*.after))]
    Unreachable { why: String, after: Duration },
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
    /// UNKNOWN_SERVER_ERROR for a read. Brokers also give it when they are overloaded, and Kafka's consumer asks again.
    #[error("{about}: the broker has failed to read the log, and has logged why (UNKNOWN_SERVER_ERROR)")]
    ReadFailed { about: String },
    /// The broker has the records, but sends empty responses.
    #[error("{partition}: the broker did not deliver the records at offset {offset} within {}", print_duration(*.after))]
    Undelivered { partition: String, offset: i64, after: Duration, is_remote: bool },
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
        write!(f, "{} ({})", words.unwrap_or(self.code.message()), self.code.name())?;
        match (self.code, words) {
            (ErrorCode::KafkaStorageError, Some(words)) if words.contains(DISK_FULL) => {
                f.write_str(&retention_advice_after(words))
            }
            // JoinGroup and OffsetCommit have no message that could tell the two causes apart.
            (ErrorCode::CoordinatorLoadInProgress, None) if self.about.starts_with("group ") => write!(
                f,
                "; if that lasts, its log may say that it has no memory for new groups: then delete unused ones with {}, \
                 set offsets.retention.minutes, or raise klamm.memory.limit.bytes",
                suggest!("groups delete GROUP --execute")
            ),
            _ => Ok(()),
        }
    }
}

/// The end of a message about a full disk. A broker cannot name the command, because it does not know the client's flags.
pub fn retention_advice() -> String {
    format!(
        "{} deletes the records that are older than seven days",
        suggest!("configs set broker log.retention.ms=7d --execute")
    )
}

/// What to append to the message `why` of a full disk. A retention frees next to no inodes.
pub fn retention_advice_after(why: &str) -> String {
    if why.contains(TOO_FEW_INODES) { String::new() } else { format!("; {}", retention_advice()) }
}

impl BrokerError {
    /// `Ok` for code 0, otherwise the error.
    pub fn check(code: i16, about: impl FnOnce() -> String, message: Option<&str>) -> Result<(), Self> {
        match ErrorCode::from_wire(code) {
            ErrorCode::None => Ok(()),
            code => Err(Self { code, about: about(), message: message.map(str::to_owned) }),
        }
    }
}

/// `None` if the client lacks the permission for a request, or the broker the feature. For what a command can do without.
pub fn optional<T>(result: Result<T, ClientError>) -> Result<Option<T>, ClientError> {
    match result {
        Err(error) if error.is_refusal() => Ok(None),
        result => result.map(Some),
    }
}

impl ClientError {
    /// The error of a partition in a response to Fetch, ListOffsets or OffsetForLeaderEpoch, which has no message.
    pub fn of_read(code: ErrorCode, about: String) -> Self {
        let message = match code {
            ErrorCode::UnknownServerError => return Self::ReadFailed { about },
            ErrorCode::KafkaStorageError => Some(
                "the broker cannot read the records from its disk or its tier, and has logged why".to_owned(),
            ),
            _ => None,
        };
        BrokerError { code, about, message }.into()
    }

    /// For a request to the broker that has a role, such as a leader: one that has left the cluster will be replaced.
    pub fn of_role(self) -> Self {
        match self {
            Self::NoSuchBroker(broker) => {
                Self::of_read(ErrorCode::NotLeaderOrFollower, format!("broker {broker}"))
            }
            error => error,
        }
    }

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
            Self::ReadFailed { about } if *about == partition.to_string() => self.to_string(),
            Self::Offline { .. } | Self::Undelivered { .. } => self.to_string(),
            error => format!("{partition}: {error}"),
        }
    }

    /// Whether a retry may succeed.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::NoBroker { .. } | Self::ReadFailed { .. } => true,
            Self::Undelivered { is_remote, .. } => *is_remote,
            Self::Connection(error) => error.is_retriable(),
            Self::Broker(error) => error.code.is_retriable(),
            Self::Offline { is_permanent, .. } => !is_permanent,
            Self::NoSuchBroker(_) | Self::Unreachable { .. } => false,
        }
    }

    /// Whether it may pass, as after a restart. Unlike [`Self::is_retriable`], this includes a broker that the metadata
    /// does not list: it may return, or be replaced as leader.
    pub fn is_transient(&self) -> bool {
        self.is_retriable() || matches!(self, Self::NoSuchBroker(_))
    }

    /// Whether no request to this cluster can succeed, as after an authentication failure.
    pub fn is_fatal(&self) -> bool {
        match self {
            Self::Connection(error) => !error.is_retriable(),
            Self::Unreachable { .. } => true,
            _ => false,
        }
    }

    /// Whether the broker lacks the API, or a field of the request.
    pub fn is_too_old(&self) -> bool {
        self.is_unsupported() || matches!(self, Self::Connection(ConnectionError::Encode { .. }))
    }

    /// Whether the broker lacks the API.
    pub fn is_unsupported(&self) -> bool {
        matches!(self, Self::Connection(ConnectionError::UnsupportedVersion { .. }))
    }

    /// Whether the cluster never serves the request for this client: it denies it, or lacks the API, its version or its feature.
    pub fn is_refusal(&self) -> bool {
        self.is_too_old()
            || is_denial(self.code())
            || matches!(
                self.code(),
                Some(
                    ErrorCode::ClusterAuthorizationFailed
                        | ErrorCode::UnsupportedVersion
                        | ErrorCode::InvalidRequest
                        | ErrorCode::PolicyViolation
                        | ErrorCode::SecurityDisabled
                )
            )
    }

    /// Whether the broker has certainly not processed the request.
    pub(crate) fn is_before_sending(&self) -> bool {
        match self {
            Self::NoBroker { .. }
            | Self::Unreachable { .. }
            | Self::NoSuchBroker(_)
            | Self::Offline { .. } => true,
            Self::Connection(error) => error.is_before_sending(),
            Self::Broker(_) | Self::ReadFailed { .. } | Self::Undelivered { .. } => false,
        }
    }

    /// The Kafka error code, if there is one.
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Broker(error) => Some(error.code),
            Self::Connection(error) => error.code(),
            Self::Offline { .. } => Some(ErrorCode::LeaderNotAvailable),
            Self::ReadFailed { .. } => Some(ErrorCode::UnknownServerError),
            _ => None,
        }
    }
}

/// Whether `code` is an authorization failure on a topic, a group or a transactional id.
pub fn is_denial(code: Option<ErrorCode>) -> bool {
    use ErrorCode::{GroupAuthorizationFailed, TopicAuthorizationFailed, TransactionalIdAuthorizationFailed};
    matches!(
        code,
        Some(TopicAuthorizationFailed | GroupAuthorizationFailed | TransactionalIdAuthorizationFailed)
    )
}
