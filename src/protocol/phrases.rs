//! The parts of brokers' error messages that clients recognize, because no error code tells as much.
//!
//! They are part of the protocol, because released clients look for them. The text around them may change.
//! `tests/it/protocol/phrases.rs` checks that brokers still send them.

/// With POLICY_VIOLATION: the topic takes records once its restore, or its promotion, has finished.
pub const BEING_RESTORED: &str = "is being restored";
pub const BEING_PROMOTED: &str = "is being promoted";

/// With KAFKA_STORAGE_ERROR: the broker has written nothing of the batch.
pub const DISK_FULL: &str = "disk is full";
/// With [`DISK_FULL`]: deleting records would not help.
pub const TOO_FEW_INODES: &str = "too few free inodes";

/// The reasons for an invalid record, from klamm and from Apache Kafka. A single word could be a topic's name in another message.
pub const MISSING_KEY: [&str; 2] =
    ["cannot accept a record without a key", "cannot accept message without key"];
pub const TIMESTAMP_OUT_OF_RANGE: [&str; 2] =
    [" is out of range: it may be at most ", " is out of range. The timestamp should be within "];

/// Which limit a timestamp exceeds. Only klamm says that.
pub const TIMESTAMP_TOO_LATE: &str = "(message.timestamp.after.max.ms)";
pub const TIMESTAMP_TOO_EARLY: &str = "(message.timestamp.before.max.ms)";

/// With GROUP_ID_NOT_FOUND: a group of another type has the ID.
pub const OTHER_GROUP_TYPE: [&str; 2] = ["is not a", "of another kind"];

pub fn has_any(message: &str, phrases: &[&str]) -> bool {
    phrases.iter().any(|phrase| message.contains(phrase))
}
