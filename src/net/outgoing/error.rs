//! What can go wrong on one connection out, as facts.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode};
use klamm_types::print_duration;
use thiserror::Error;

/// Why a call over one connection failed. Cheap to clone: one broken connection fails every call on it.
#[derive(Debug, Clone, Error)]
pub enum ConnectionError {
    /// A broker's address cannot be connected to.
    #[error("cannot connect to {peer}: {source}")]
    Connect { peer: Arc<str>, source: Arc<io::Error> },
    /// Both ends do not agree on who they are, or on how to speak: another attempt ends the same way.
    #[error("cannot connect to {peer}: {why}")]
    Security { peer: Arc<str>, why: Arc<str> },
    /// A log directory cannot be used, or the process that holds it does not answer.
    #[error("{why}")]
    Directory { why: Arc<str> },
    /// The broker closed the connection, or it broke.
    #[error("the connection to {peer} broke: {why}")]
    Disconnected { peer: Arc<str>, why: Arc<str> },
    /// The answer did not come in time.
    #[error("{peer} did not answer {} within {}", .api.name(), print_duration(*.after))]
    TimedOut {
        peer: Arc<str>,
        api: ApiKey,
        /// How long was waited.
        after: Duration,
    },
    /// The broker announces an answer larger than is accepted, or of a negative size.
    #[error("{peer} announced an answer of {size} bytes; receive.message.max.bytes allows {max}")]
    FrameSize {
        peer: Arc<str>,
        size: i32,
        /// The most that is accepted.
        max: usize,
    },
    /// The answer is not what Kafka's protocol says.
    #[error("{peer} sent a malformed {} response (version {version}): {source}", .api.name())]
    Decode {
        peer: Arc<str>,
        api: ApiKey,
        version: i16,
        /// Where it stops making sense.
        source: DecodeError,
    },
    /// An answer to another request than the oldest unanswered one.
    #[error("{peer} answered request {got} before request {expected}")]
    OutOfOrder {
        peer: Arc<str>,
        /// The correlation id that came.
        got: i32,
        /// The correlation id that is due.
        expected: i32,
    },
    /// The request cannot be said in the version that both sides know.
    #[error("{} cannot be sent in version {version}: {source}", .api.name())]
    Encode {
        /// What was to be asked.
        api: ApiKey,
        version: i16,
        /// Which field it lacks.
        source: EncodeError,
    },
    /// The broker does not know the API, or no version of it that we know.
    #[error("{peer} supports no version of {} that klamm supports (it {theirs}; klamm {ours})", .api.name())]
    UnsupportedVersion {
        peer: Arc<str>,
        api: ApiKey,
        /// What the broker offers, in words.
        theirs: String,
        /// What we offer, in words.
        ours: String,
    },
    /// The other end does not let us in, or is not who it has to be.
    #[error("cannot log in to {peer} {by}: {why}")]
    Login {
        peer: Arc<str>,
        /// As whom, and how.
        by: Arc<str>,
        why: Arc<str>,
    },
    /// The broker answers the first question, which versions it knows, with an error.
    #[error("{peer}: {} ({})", .code.message(), .code.name())]
    Refused { peer: Arc<str>, code: ErrorCode },
}

impl ConnectionError {
    /// Whether the same call may succeed a little later, over another connection.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connect { .. } | Self::Disconnected { .. } | Self::TimedOut { .. } => true,
            // A controller that has yet to learn its cluster id.
            Self::Refused { code: ErrorCode::BrokerNotAvailable, .. } => true,
            Self::Refused { code, .. } => code.is_retriable(),
            _ => false,
        }
    }

    /// Whether the other end certainly has not acted on the request.
    #[must_use]
    pub fn is_before_sending(&self) -> bool {
        matches!(
            self,
            Self::Connect { .. }
                | Self::Security { .. }
                | Self::Directory { .. }
                | Self::Encode { .. }
                | Self::UnsupportedVersion { .. }
                | Self::Refused { .. }
                | Self::Login { .. }
        )
    }

    /// The code, where the other end answered with one.
    #[must_use]
    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Refused { code, .. } => Some(*code),
            _ => None,
        }
    }
}
