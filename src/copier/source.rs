//! The end that is read: a cluster or a log directory.

use std::time::Duration;

use bytes::Bytes;
use klamm_types::{Boxed, TopicName, TopicPartition, Uuid};

use super::{Bounds, CopyError, Description, PartitionError};

/// A source keeps no positions. It selects and renames topics itself: the copier and the target see only the result.
///
/// Reads run as tasks on the runtime's workers, so file I/O belongs in `spawn_blocking`.
pub trait Source: Send + Sync + 'static {
    /// Called once, or once a round when following. An error ends the copy unless [`CopyError::is_transient`].
    fn describe(&self) -> Boxed<'_, Result<Description, CopyError>>;

    /// Partitions with the same route are read in one call, and different routes at the same time. A cluster's routes
    /// are its leaders.
    fn route(&self, _partition: &TopicPartition) -> i32 {
        0
    }

    /// Whether a Kafka Streams application has deleted the records before `offset`, because it has processed them.
    fn is_purged<'a>(&'a self, _partition: &'a TopicPartition, _offset: i64) -> Boxed<'a, bool> {
        Box::pin(std::future::ready(false))
    }

    /// For each partition, where the cleaner's view of the log ends now; see [`klamm_client::overtaking`].
    fn cleanable_ends<'a>(
        &'a self,
        partitions: &'a [TopicPartition],
    ) -> Boxed<'a, Vec<Result<i64, PartitionError>>>;

    /// Returns one result for each cursor, in their order. Earlier cursors are served first; those for which
    /// [`ReadLimits::bytes_max`] leaves no room get no bytes.
    fn read<'a>(
        &'a self,
        route: i32,
        cursors: &'a [Cursor],
        limits: ReadLimits,
    ) -> Boxed<'a, Vec<Result<Read, PartitionError>>>;
}

/// Where to read one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Cursor {
    pub partition: TopicPartition,
    pub topic_id: Option<Uuid>,
    /// The first batch to return is the first that ends after this offset.
    pub offset: i64,
    /// The copier drops batches that begin at or after this offset. `None` when following.
    pub until: Option<i64>,
    /// The epoch and the end of the last copied batch, which the source's log must include.
    pub copied: Option<EpochEnd>,
    /// Whether this read continues one that succeeded.
    pub is_continued: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EpochEnd {
    pub epoch: i32,
    /// The offset after the epoch's last record.
    pub end: i64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReadLimits {
    /// For all cursors together. The first batch is returned even if it is larger.
    pub bytes_max: usize,
    /// How long to wait if no partition has anything.
    pub wait: Duration,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Read {
    /// Batches as they are stored; possibly none. The copier checks their format, order and CRCs, and ignores a partial
    /// batch at the end.
    Batches { bytes: Bytes, bounds: Bounds },
    /// There is no batch from the cursor to `next`, because compaction has removed them.
    Hole { next: i64, bounds: Bounds },
    /// The records from the cursor to `next` were deleted or lost.
    Deleted { next: i64 },
    /// The log does not include [`Cursor::copied`]. This is the last epoch that both may share, and its end in the
    /// source.
    Diverged(EpochEnd),
    /// The topic has no ID, and it is not the one that was copied.
    Recreated,
}

/// Those of Kafka Streams: for a changed key, and for the two directions of a foreign-key join.
const REPARTITION_SUFFIXES: [&str; 3] =
    ["-repartition", "-subscription-registration-topic", "-subscription-response-topic"];

/// Streams names its repartition topics after its group, and purges them up to the group's committed offsets.
pub fn is_repartition_topic(topic: &TopicName, group: &str) -> bool {
    let Some(rest) = topic.as_str().strip_prefix(group).filter(|rest| rest.starts_with('-')) else {
        return false;
    };
    // A join without a name has a number in the middle, and capitals.
    let plain = rest.to_lowercase().replace(|it: char| it.is_ascii_digit(), "").replace("--", "-");
    REPARTITION_SUFFIXES.iter().any(|suffix| plain.ends_with(suffix))
}
