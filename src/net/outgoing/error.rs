//! Errors of an outgoing connection.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use klamm_protocol::{ApiKey, DecodeError, EncodeError, ErrorCode};
use klamm_types::print_duration;
use thiserror::Error;

/// Why a call over one connection failed. Cheap to clone: one broken connection fails every call on it.
#[derive(Debug, Clone, Error)]
pub enum ConnectionError {
    #[error("cannot connect to {peer}: {source}")]
    Connect { peer: Arc<str>, source: Arc<io::Error> },
    /// TLS or the security protocol does not match.
    #[error("cannot connect to {peer}: {why}")]
    Security {
        peer: Arc<str>,
        why: Arc<str>,
        /// Whether a stale name or a restart fails like this too, with the right settings.
        may_pass: bool,
    },
    #[error(
        "{peer} leads to {found}, not to node {expected}; check the name's address, and what the node advertises"
    )]
    WrongNode { peer: Arc<str>, expected: i32, found: Arc<str> },
    /// A log directory cannot be used, or the process that holds it does not respond. Also a request that a preview must not send.
    #[error("{why}")]
    Directory { why: Arc<str> },
    #[error("the connection to {peer} broke: {why}")]
    Disconnected { peer: Arc<str>, why: Arc<str> },
    #[error("{peer} did not respond to {} within {} (timed out)", .api.name(), print_duration(*.after))]
    TimedOut { peer: Arc<str>, api: ApiKey, after: Duration },
    /// The response size is negative or exceeds the limit.
    #[error("{peer} {}", explain_size(*.size, *.max))]
    FrameSize { peer: Arc<str>, size: i32, max: usize },
    #[error("{peer} sent a malformed {} response (version {version}): {source}", .api.name())]
    Decode { peer: Arc<str>, api: ApiKey, version: i16, source: DecodeError },
    /// A response does not belong to the oldest in-flight request.
    #[error("{peer} responded with correlation id {got}, expected {expected}")]
    OutOfOrder { peer: Arc<str>, got: i32, expected: i32 },
    /// The request has a field that the negotiated version lacks.
    #[error("{} cannot be sent in version {version}: {source}", .api.name())]
    Encode { api: ApiKey, version: i16, source: EncodeError },
    /// The broker supports no version of the API that klamm supports.
    #[error("{peer} supports no version of {} that klamm supports (it {theirs}; klamm {ours}); this may need a newer broker", .api.name())]
    UnsupportedVersion { peer: Arc<str>, api: ApiKey, theirs: String, ours: String },
    /// SASL authentication failed, of either side.
    #[error("authentication failed at {peer} {by}: {why}")]
    Login {
        peer: Arc<str>,
        /// The user and the mechanism.
        by: Arc<str>,
        why: Arc<str>,
    },
    /// The broker refuses a login for a reason that passes.
    #[error("{peer} refuses the login {by} for now: {why}")]
    LoginPostponed { peer: Arc<str>, by: Arc<str>, why: Arc<str> },
    /// The broker returned an error code while the connection was being set up, or one that makes it useless.
    #[error("{peer}: {} ({})", .code.message(), .code.name())]
    Rejected { peer: Arc<str>, code: ErrorCode },
}

/// A peer with another protocol has sent the start of its own message in place of a size.
fn explain_size(size: i32, max: usize) -> String {
    match &size.to_be_bytes() {
        b"HTTP" | b"<!DO" | b"<htm" => {
            "answers as an HTTP server, not as a Kafka broker; check the port".to_owned()
        }
        _ => format!("announced a response of {size} bytes; receive.message.max.bytes allows {max}"),
    }
}

impl ConnectionError {
    /// Whether the same call may succeed later on a new connection.
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Connect { .. }
            | Self::Disconnected { .. }
            | Self::TimedOut { .. }
            | Self::LoginPostponed { .. }
            | Self::WrongNode { .. } => true,
            // A node that is starting, a proxy that wants a new connection, or an unexpected failure in a handshake.
            Self::Rejected {
                code:
                    ErrorCode::BrokerNotAvailable | ErrorCode::RebootstrapRequired | ErrorCode::UnknownServerError,
                ..
            } => true,
            Self::Rejected { code, .. } => code.is_retriable(),
            _ => false,
        }
    }

    /// Whether the broker certainly has not processed the request.
    pub fn is_before_sending(&self) -> bool {
        matches!(
            self,
            Self::Connect { .. }
                | Self::Security { .. }
                | Self::WrongNode { .. }
                | Self::Directory { .. }
                | Self::Encode { .. }
                | Self::UnsupportedVersion { .. }
                | Self::Rejected { .. }
                | Self::Login { .. }
                | Self::LoginPostponed { .. }
        )
    }

    pub fn code(&self) -> Option<ErrorCode> {
        match self {
            Self::Rejected { code, .. } => Some(*code),
            _ => None,
        }
    }
}
