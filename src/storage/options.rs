//! The settings of a log (Kafka's `LogConfig`), derived from its topic's configuration.

use std::path::Path;

use klamm_config::{Tiering, TopicConfig};
use klamm_types::{Assignment, random};

use crate::partition_dir::PartitionDir;
use crate::situation::{CleanupPolicy, PartitionFacts, Situation};

const RECOVERY_STEP_BYTES: u64 = 4 << 20;
const RECOVERY_STEP_MS: u64 = 1_000;
const BURST_BYTES: u64 = 1 << 30;

/// `Log::set_options` applies changes immediately, except `preallocate` and `segment_index_bytes`, which take effect
/// with the next segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LogOptions {
    /// `segment.bytes`: a segment is rolled before it would exceed this size.
    pub segment_bytes: u64,
    /// `segment.ms`: a segment is rolled when a batch is this much newer than its first batch.
    pub segment_ms: i64,
    /// `segment.jitter.ms`: the most that is randomly subtracted from `segment_ms`, per segment.
    pub segment_jitter_ms: i64,
    /// `segment.index.bytes`: the preallocated and maximum size of an active index.
    pub segment_index_bytes: u64,
    /// `index.interval.bytes`: the approximate distance between index entries.
    pub index_interval_bytes: u64,
    /// `preallocate`: new `.log` files are created with a length of `segment_bytes`.
    pub preallocate: bool,
    /// `flush.messages`: the acknowledgement waits for a flush once this many offsets are unflushed.
    pub flush_messages: i64,
    /// `flush.ms`: unflushed batches are flushed after this.
    pub flush_ms: i64,
    /// A broker flushes the log in the background after at least this many bytes, and recovery begins there.
    pub recovery_step_bytes: u64,
    /// Appends cause such a flush at most this often.
    pub recovery_step_ms: u64,
    /// In a replicated log they cause none while all bursts in the log's directory have left less than this unflushed.
    pub burst_bytes: u64,
    /// `retention.ms`; -1 keeps forever.
    pub retention_ms: i64,
    /// `retention.bytes`; -1 sets no limit.
    pub retention_bytes: i64,
    /// Whether `cleanup.policy` includes `delete`, which enables retention by time and size. Segments below the log
    /// start offset are always deleted.
    pub delete_old_segments: bool,
    /// Whether `cleanup.policy` includes `compact`. The cleaner leaves gaps between segments, which recovery otherwise
    /// treats as data loss.
    pub compact: bool,
    /// The retention of a tiered log is decided by its leader, with the tier.
    pub tiering: Tiering,
    /// What follows from it is in [`Situation`].
    pub assignment: Assignment,
    /// Whether recovery copies the bytes that it cuts into `.kept` files.
    pub saves_cut_bytes: bool,
    /// `file.delete.delay.ms`: how long files stay under their `.deleted` name.
    pub file_delete_delay_ms: i64,
    /// `producer.id.expiration.ms`: how long an idle producer's sequence is remembered.
    pub producer_id_expiration_ms: i64,
}

impl LogOptions {
    pub fn new(topic: &TopicConfig, assignment: Assignment, producer_id_expiration_ms: i64) -> Self {
        Self {
            segment_bytes: topic.segment_bytes.into(),
            segment_ms: segment_ms(topic),
            segment_jitter_ms: topic.segment_jitter_ms,
            segment_index_bytes: topic.segment_index_bytes.into(),
            index_interval_bytes: topic.index_interval_bytes.into(),
            preallocate: topic.preallocate,
            flush_messages: topic.flush_messages,
            flush_ms: topic.flush_ms,
            recovery_step_bytes: RECOVERY_STEP_BYTES,
            recovery_step_ms: RECOVERY_STEP_MS,
            burst_bytes: BURST_BYTES,
            retention_ms: topic.retention_ms.unwrap_or(-1),
            retention_bytes: topic.retention_bytes.and_then(|bytes| i64::try_from(bytes).ok()).unwrap_or(-1),
            delete_old_segments: topic.cleanup_policy.delete,
            compact: topic.cleanup_policy.compact,
            tiering: topic.tier.tiering,
            assignment,
            saves_cut_bytes: true,
            file_delete_delay_ms: topic.file_delete_delay_ms,
            producer_id_expiration_ms,
        }
    }

    /// The situation of a log with these settings, while it is in `dir`.
    pub(crate) fn situation(&self, dir: &Path) -> Situation {
        let facts = PartitionFacts {
            assignment: self.assignment,
            policy: if self.compact { CleanupPolicy::Compact } else { CleanupPolicy::Delete },
            tiering: self.tiering,
            // It may have been a follower once. But a gap that is wrongly taken for compaction could commit an aborted transaction.
            has_only_own_gaps: !self.assignment.is_replicated(),
        };
        PartitionDir::parse(dir)
            .map_or(Situation::STRAY, |dir| Situation::of(&dir.partition.topic, dir.kind, facts))
    }

    /// A random jitter for one segment, so that partitions created together do not roll together.
    pub(super) fn random_jitter_ms(&self) -> i64 {
        let most = self.segment_jitter_ms.min(self.segment_ms);
        if most <= 0 { 0 } else { (random::seed() % most.unsigned_abs()) as i64 }
    }
}

/// The active segment is never compacted, so it must roll within `max.compaction.lag.ms`.
fn segment_ms(topic: &TopicConfig) -> i64 {
    if topic.cleanup_policy.compact && topic.max_compaction_lag_ms > 0 {
        topic.segment_ms.min(topic.max_compaction_lag_ms)
    } else {
        topic.segment_ms
    }
}

impl Default for LogOptions {
    /// Kafka's defaults.
    fn default() -> Self {
        Self {
            segment_bytes: 1 << 30,
            segment_ms: 604_800_000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4_096,
            preallocate: false,
            flush_messages: i64::MAX,
            flush_ms: i64::MAX,
            recovery_step_bytes: RECOVERY_STEP_BYTES,
            recovery_step_ms: RECOVERY_STEP_MS,
            burst_bytes: BURST_BYTES,
            retention_ms: 604_800_000,
            retention_bytes: -1,
            delete_old_segments: true,
            compact: false,
            tiering: Tiering::Off,
            assignment: Assignment::Unknown,
            saves_cut_bytes: true,
            file_delete_delay_ms: 60_000,
            producer_id_expiration_ms: 86_400_000,
        }
    }
}

/// A topic's compaction settings.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct CompactionRules {
    pub min_cleanable_dirty_ratio: f64,
    pub min_compaction_lag_ms: i64,
    pub max_compaction_lag_ms: i64,
    pub delete_retention_ms: i64,
}

impl From<&TopicConfig> for CompactionRules {
    fn from(topic: &TopicConfig) -> Self {
        Self {
            min_cleanable_dirty_ratio: topic.min_cleanable_dirty_ratio,
            min_compaction_lag_ms: topic.min_compaction_lag_ms,
            max_compaction_lag_ms: topic.max_compaction_lag_ms,
            delete_retention_ms: topic.delete_retention_ms,
        }
    }
}
