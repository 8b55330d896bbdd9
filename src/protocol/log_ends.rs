//! What is known of a replica whose partition has no leader, as `messages/log_ends.txt` carries it.

use std::fmt;

/// The table of these messages, which Kafka does not have.
pub const FAMILY: &str = "log_ends";

/// The end of a log. The order of the fields is their precedence in an election.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct LogEnd {
    /// The leader epoch of the last batch; -1 without a batch.
    pub epoch: i32,
    pub offset: i64,
    /// False if the log is known to have lost a segment.
    pub is_whole: bool,
}

/// A broker reports one of the first three states. With the others, the controller says why it has no report.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ReplicaLog {
    Online(LogEnd),
    /// The broker runs without the replica's directory.
    Replaced,
    /// The log may have records, but cannot be read.
    Failed,
    /// The broker has a session, but is still fenced.
    Starting,
    /// The broker is unfenced, and its report has not arrived.
    Unanswered,
    /// The broker runs Apache Kafka.
    Unsupported,
    Down,
}

impl ReplicaLog {
    pub fn from_wire(state: i8, end: LogEnd) -> Self {
        match state {
            0 => Self::Online(end),
            1 => Self::Replaced,
            2 => Self::Failed,
            3 => Self::Starting,
            5 => Self::Unsupported,
            6 => Self::Down,
            _ => Self::Unanswered,
        }
    }

    pub fn to_wire(self) -> (i8, LogEnd) {
        let state = match self {
            Self::Online(end) => return (0, end),
            Self::Replaced => 1,
            Self::Failed => 2,
            Self::Starting => 3,
            Self::Unanswered => 4,
            Self::Unsupported => 5,
            Self::Down => 6,
        };
        (state, LogEnd { epoch: -1, offset: -1, is_whole: false })
    }

    pub fn end(self) -> Option<LogEnd> {
        match self {
            Self::Online(end) => Some(end),
            _ => None,
        }
    }

    /// The state in JSON output.
    pub fn name(self) -> &'static str {
        match self {
            Self::Online(_) => "online",
            Self::Replaced => "replaced",
            Self::Failed => "failed",
            Self::Starting => "starting",
            Self::Unanswered => "unanswered",
            Self::Unsupported => "unsupported",
            Self::Down => "down",
        }
    }
}

/// Completes a sentence that begins with "broker 1".
impl fmt::Display for ReplicaLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Online(end) => end.fmt(f),
            Self::Replaced => f.write_str("runs without the disk that had its replica"),
            Self::Failed => f.write_str("cannot read its replica"),
            Self::Starting => f.write_str("is not ready yet"),
            Self::Unanswered => f.write_str("has not answered"),
            Self::Unsupported => f.write_str("runs a program that does not report its log's end"),
            Self::Down => f.write_str("is down"),
        }
    }
}

impl fmt::Display for LogEnd {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "ends at offset {}", self.offset)?;
        if self.epoch >= 0 {
            write!(f, " in leader epoch {}", self.epoch)?;
        }
        if !self.is_whole {
            f.write_str(" and has lost a segment")?;
        }
        Ok(())
    }
}
