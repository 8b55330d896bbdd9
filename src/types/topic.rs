//! Validated topic names, and topic partitions.

use std::fmt;
use std::sync::Arc;

use thiserror::Error;

/// The groups and their committed offsets.
pub const OFFSETS_TOPIC: &str = "__consumer_offsets";
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
pub const SHARE_STATE_TOPIC: &str = "__share_group_state";
/// The KRaft metadata log. The controller opens it; it is not listed among the partitions.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
/// The log of the schema registry.
pub const SCHEMAS_TOPIC: &str = "_schemas";

/// A legal Kafka topic name: 1 to 249 characters of `[a-zA-Z0-9._-]`, not `.` and not `..`.
///
/// Cheap to clone. Safe in a directory name, because it contains no separator and no NUL.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicName(Arc<str>);

/// Why a topic name is invalid, in Kafka's categories.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum InvalidTopicName {
    #[error("the topic name is empty")]
    Empty,
    #[error("the topic name cannot be {0:?}")]
    Dots(String),
    #[error("the topic name is {0} characters long; {max} is the longest allowed", max = TopicName::LENGTH_MAX)]
    TooLong(usize),
    #[error("the topic name {0:?} is illegal: it may contain only ASCII letters, digits, '.', '_' and '-'")]
    IllegalCharacter(String),
}

impl TopicName {
    /// Kafka's limit, which leaves room for `-<partition>` in a directory name of 255 bytes.
    pub const LENGTH_MAX: usize = 249;

    /// Validates `name` by Kafka's rules.
    pub fn new(name: &str) -> Result<Self, InvalidTopicName> {
        if name.is_empty() {
            return Err(InvalidTopicName::Empty);
        }
        if name == "." || name == ".." {
            return Err(InvalidTopicName::Dots(name.to_owned()));
        }
        if !name.bytes().all(|b| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-')) {
            return Err(InvalidTopicName::IllegalCharacter(name.chars().take(Self::LENGTH_MAX).collect()));
        }
        if name.len() > Self::LENGTH_MAX {
            return Err(InvalidTopicName::TooLong(name.len()));
        }
        Ok(Self(name.into()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// `old.VERSION.TOPIC`, shortened to the length limit: the name under which a copy keeps an earlier topic of that name.
    pub fn superseded(topic: &str, version: impl fmt::Display) -> String {
        format!("old.{version}.{topic}").chars().take(Self::LENGTH_MAX).collect()
    }

    /// Whether a backup keeps an earlier `topic` under this name.
    pub fn is_superseded(&self, topic: &Self) -> bool {
        let number = self.as_str().split('.').nth(1).and_then(|number| number.parse::<u32>().ok());
        number.is_some_and(|number| self.as_str() == Self::superseded(topic.as_str(), number))
    }

    /// Whether this is one of Kafka's internal topics.
    pub fn is_internal(&self) -> bool {
        matches!(self.as_str(), OFFSETS_TOPIC | TRANSACTION_STATE_TOPIC | SHARE_STATE_TOPIC)
    }
}

impl std::borrow::Borrow<str> for TopicName {
    fn borrow(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl fmt::Debug for TopicName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(&self.0, f)
    }
}

/// Prints as `topic-partition`, like Kafka.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct TopicPartition {
    pub topic: TopicName,
    pub partition: i32,
}

impl TopicPartition {
    /// Does not validate `partition`.
    pub fn new(topic: TopicName, partition: i32) -> Self {
        Self { topic, partition }
    }

    /// Parses a directory name of the form `<topic>-<partition>`.
    pub fn from_dir_name(name: &str) -> Option<Self> {
        let (topic, digits) = name.rsplit_once('-')?;
        if digits.is_empty() || !digits.bytes().all(|b| b.is_ascii_digit()) {
            return None;
        }
        Some(Self { topic: TopicName::new(topic).ok()?, partition: digits.parse().ok()? })
    }
}

impl fmt::Display for TopicPartition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.topic, self.partition)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_superseded_topic_is_recognized_also_if_its_name_was_shortened() {
        for topic in ["logs".to_owned(), "x".repeat(TopicName::LENGTH_MAX)] {
            let kept = TopicName::new(&TopicName::superseded(&topic, 12)).unwrap();
            assert!(kept.is_superseded(&TopicName::new(&topic).unwrap()));
            assert!(!kept.is_superseded(&TopicName::new("log").unwrap()));
        }
    }

    #[test]
    fn names_follow_kafkas_rules() {
        for good in ["a", "A.b_c-9", "...", &"x".repeat(249)] {
            assert!(TopicName::new(good).is_ok(), "{good}");
        }
        for bad in ["", ".", "..", "a/b", "../etc", "a\0", "ä", "a b", &"x".repeat(250)] {
            assert!(TopicName::new(bad).is_err(), "{bad:?}");
        }
    }

    #[test]
    fn directory_names_round_trip() {
        let parsed = TopicPartition::from_dir_name("my-topic-12").unwrap();
        assert_eq!((parsed.topic.as_str(), parsed.partition), ("my-topic", 12));
        assert_eq!(parsed.to_string(), "my-topic-12");
        for bad in ["nodash", "-1", "t-", "t-x", "t-99999999999", "t-1.abc-delete"] {
            assert_eq!(TopicPartition::from_dir_name(bad), None, "{bad}");
        }
    }
}
