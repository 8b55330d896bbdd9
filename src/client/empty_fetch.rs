//! Decides whether a reader may pass offsets for which a broker sends no records.
//!
//! Compaction leaves such gaps at the end of a log. But a broker may also send nothing, with no error and the true high watermark,
//! whenever it has no records at hand (KIP-1018). So an empty response proves nothing.
//!
//! | The offsets | Are passed |
//! |---|---|
//! | A klamm broker says that it has no batch there | At once |
//! | Are in remote storage | Never; the read fails at the timeout |
//! | Are in a compacted topic | After three empty responses in a row |
//! | Are in a topic that has no cleanup policy of its own, and so was never compacted | Never; the read fails at the timeout |
//! | Are in another topic or in the shippers' positions, or the settings may not be read | At the timeout, with a warning |

use std::ops::Range;
use std::time::Duration;

use klamm_config::{CLEANUP_POLICY, ConfigSource};
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{TopicPartition, print_duration};

use crate::admin::ConfigResource;
use crate::cluster::Cluster;
use crate::error::{ClientError, optional};
use crate::options::waits::REPORT_FAILURES_AFTER;

/// The broker is asked about the offsets after each so many responses.
const EMPTY_FETCHES_MIN: u32 = 3;

/// The empty responses in a row at one offset.
#[derive(Debug, Clone, Default)]
pub struct EmptyFetches {
    /// Those that were missing from the first response. Later ones may have been written since.
    offsets: Range<i64>,
    count: u32,
    since: Duration,
    is_reported: bool,
}

impl EmptyFetches {
    fn add(&mut self, offsets: Range<i64>, now: Duration) {
        if !self.are_at(offsets.start) {
            *self = Self { offsets, count: 0, since: now, is_reported: false };
        }
        self.count = self.count.saturating_add(1);
    }

    /// True once, when they have lasted long enough to tell the user.
    fn is_report_due(&mut self, now: Duration) -> bool {
        now >= self.since + REPORT_FAILURES_AFTER && !std::mem::replace(&mut self.is_reported, true)
    }

    pub fn are_at(&self, offset: i64) -> bool {
        self.count > 0 && self.offsets.start == offset
    }

    /// Whether a quick answer is no longer to be expected, so that the next fetch should let the broker wait.
    pub fn are_lasting_at(&self, offset: i64) -> bool {
        self.are_at(offset) && self.count >= EMPTY_FETCHES_MIN
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EmptyFetch {
    /// The reader continues at this offset.
    Gap(i64),
    /// The reader fetches again.
    Inconclusive,
    /// The same, because the broker is waiting for its remote storage.
    Remote,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Compaction {
    Now,
    Never,
    Unknown,
}

impl Cluster {
    /// Judges a response that had room for a batch of `offsets`, which are visible, and has none. With `is_gap`, the broker has
    /// [said why](klamm_protocol::gap). Fails with [`ClientError::Undelivered`] at the timeout.
    pub async fn judge_empty_fetch(
        &self,
        earlier: &mut EmptyFetches,
        partition: &TopicPartition,
        offsets: Range<i64>,
        is_gap: bool,
    ) -> Result<EmptyFetch, ClientError> {
        if is_gap {
            return Ok(EmptyFetch::Gap(offsets.end));
        }
        let options = self.options();
        let now = self.clock().elapsed();
        earlier.add(offsets, now);
        if !earlier.count.is_multiple_of(EMPTY_FETCHES_MIN) {
            return Ok(EmptyFetch::Inconclusive);
        }
        let Range { start, end } = earlier.offsets;
        let is_remote = self.is_remote(partition, start).await?;
        let compaction = if is_remote { Compaction::Never } else { self.compaction_of(partition).await? };
        if compaction == Compaction::Now {
            return Ok(EmptyFetch::Gap(end));
        }
        let after = now.saturating_sub(earlier.since);
        let timeout = if is_remote { options.api_timeout } else { options.read_timeout() };
        if after < timeout {
            if earlier.is_report_due(now) {
                self.report_undelivered(partition, start);
            }
            // A broker that answers at once is not asked without a pause.
            self.pause(1).await;
            return Ok(if is_remote { EmptyFetch::Remote } else { EmptyFetch::Inconclusive });
        }
        if compaction == Compaction::Never {
            let partition = partition.to_string();
            return Err(ClientError::Undelivered { partition, offset: start, after, is_remote });
        }
        (options.report_omission)(&format!(
            "{partition}: skipping offsets {start} to {}, because the broker has sent no records for them within {}. If the \
             topic was never compacted, they may be missing from the result",
            end - 1,
            print_duration(after)
        ));
        Ok(EmptyFetch::Gap(end))
    }

    /// For a reader without an end, which passes no offsets. Reports responses that stay empty, unless compaction explains them.
    pub(crate) async fn watch_empty_fetch(
        &self,
        earlier: &mut EmptyFetches,
        partition: &TopicPartition,
        offsets: Range<i64>,
    ) {
        let now = self.clock().elapsed();
        earlier.add(offsets, now);
        if earlier.is_report_due(now) && !matches!(self.compaction_of(partition).await, Ok(Compaction::Now)) {
            self.report_undelivered(partition, earlier.offsets.start);
        }
    }

    /// For a log that has had `offsets`, and is now shorter. True at the timeout, because a new leader's high watermark may lag.
    pub(crate) fn is_end_lost(
        &self,
        earlier: &mut EmptyFetches,
        partition: &TopicPartition,
        offsets: Range<i64>,
    ) -> bool {
        let now = self.clock().elapsed();
        earlier.add(offsets, now);
        if earlier.is_report_due(now) {
            self.report_undelivered(partition, earlier.offsets.start);
        }
        now.saturating_sub(earlier.since) >= self.options().read_timeout()
    }

    fn report_undelivered(&self, partition: &TopicPartition, offset: i64) {
        self.options().report_wait(format_args!(
            "{partition}: the broker does not deliver the records at offset {offset}; retrying"
        ));
    }

    async fn compaction_of(&self, partition: &TopicPartition) -> Result<Compaction, ClientError> {
        // A shipper that missed its last position would send lines again.
        if partition.topic.as_str() == POSITIONS_TOPIC {
            return Ok(Compaction::Unknown);
        }
        let resource = ConfigResource::topic(partition.topic.as_str()).only(&[CLEANUP_POLICY]);
        let Some(settings) = optional(self.configs_of(None, resource).await)? else {
            return Ok(Compaction::Unknown);
        };
        let has_own_policy =
            settings.values_from(ConfigSource::DynamicTopicConfig).any(|(key, _)| key == CLEANUP_POLICY);
        Ok(match settings.cleanup_policy() {
            Some(policy) if policy.compact => Compaction::Now,
            Some(_) if !has_own_policy => Compaction::Never,
            _ => Compaction::Unknown,
        })
    }
}
