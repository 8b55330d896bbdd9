//! Compares all replicas of one partition from their first common offset to the high watermark, buffering at most one
//! response for each.

use std::sync::Arc;
use std::time::Duration;

use indicatif::ProgressBar;
use klamm_client::fetch::RawBatches;
use klamm_client::{ClientError, Cluster, EmptyFetch, EmptyFetches, up_convert};
use klamm_protocol::ErrorCode;
use klamm_record::{Batch, BatchError};
use klamm_types::{BrokerId, Clock};

use crate::verify::comparison::Comparison;
use crate::verify::comparison::PartitionRef;
use crate::verify::comparison::read::{Checked, Finding, Kind, Read};

/// The initial fetch size, raised if a single batch is larger.
const FETCH_BYTES: i32 = 1 << 20;
/// A batch that claims to be larger than this is considered corrupt.
const FETCH_BYTES_MAX: i32 = 128 << 20;
/// How long a failed fetch is retried, before the other replicas are compared without this one.
const RETRY_TIMEOUT: Duration = Duration::from_secs(6);
/// The interval between fetches from a replica that is lagging.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// The delay before rereading replicas that differ, since one may have been truncating its log.
const RECHECK_DELAY: Duration = Duration::from_secs(1);
/// How long an in-sync replica, and an out-of-sync one, may take to reach the high watermark.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const OUT_OF_SYNC_TIMEOUT: Duration = Duration::from_secs(1);
/// The maximum number of findings kept for a partition.
const FINDINGS_MAX: usize = 20;
/// How many times the end offset is extended to look for newer records of pending keys.
const EXTENSIONS_MAX: u32 = 3;

/// A partition to compare.
#[derive(Debug, Clone)]
pub(super) struct Task {
    pub(super) partition_ref: PartitionRef,
    /// Each replica's broker, local start offset, and whether it is in the ISR.
    pub(super) copies: Vec<(BrokerId, i64, bool)>,
    /// The initial high watermark; `None` if the partition has no leader.
    pub(super) end: Option<i64>,
    pub(super) is_compacted: bool,
}

/// The result for one partition.
#[derive(Debug, Default)]
pub(super) struct Compared {
    /// The lowest start offset of any replica.
    pub(super) lowest_start: i64,
    pub(super) from: i64,
    pub(super) to: i64,
    /// The number of replicas that were compared to the end.
    pub(super) copies: usize,
    /// The number and total size of one replica's batches.
    pub(super) batches: u64,
    pub(super) bytes: u64,
    pub(super) findings: Vec<Finding>,
    /// The number of findings dropped because of the limit.
    pub(super) hidden: u64,
    /// The replicas that could not be compared completely, with the reason.
    pub(super) not_compared: Vec<(i32, String)>,
    /// The number of records that could not be checked.
    pub(super) unjudged: u64,
}

/// The fetch state of one replica.
struct Replica {
    broker: BrokerId,
    position: i64,
    bytes_max: i32,
    is_in_sync: bool,
    high_watermark: i64,
    /// Since when the replica has made no progress while below the end offset.
    still_since: Option<Duration>,
    /// Those since the replica's high watermark has reached the end offset.
    empty_fetches: EmptyFetches,
}

pub(super) struct Partition {
    cluster: Cluster,
    clock: Arc<dyn Clock>,
    partition_ref: PartitionRef,
    copies: Vec<Replica>,
    reads: Vec<Read>,
    comparison: Comparison,
    end: i64,
    is_led: bool,
    has_rechecked: bool,
    extensions: u32,
    compared: Compared,
    bar: ProgressBar,
    drawn: i64,
}

impl Partition {
    pub(super) fn new(cluster: Cluster, task: Task, bar: ProgressBar) -> Self {
        let from = task.copies.iter().map(|replica| replica.1).max().unwrap_or(0);
        let lowest_start = task.copies.iter().map(|replica| replica.1).min().unwrap_or(0);
        let replica = |&(broker, _, is_in_sync): &(BrokerId, i64, bool)| Replica {
            broker,
            position: from,
            bytes_max: FETCH_BYTES,
            is_in_sync,
            high_watermark: -1,
            still_since: None,
            empty_fetches: EmptyFetches::default(),
        };
        Self {
            clock: Arc::clone(&cluster.options().clock),
            cluster,
            copies: task.copies.iter().map(replica).collect(),
            reads: task.copies.iter().map(|(broker, ..)| Read::new(broker.0)).collect(),
            partition_ref: task.partition_ref,
            comparison: Comparison::new(task.is_compacted),
            end: task.end.unwrap_or(i64::MAX),
            is_led: task.end.is_some(),
            has_rechecked: false,
            extensions: 0,
            compared: Compared { lowest_start, from, ..Compared::default() },
            bar,
            drawn: from,
        }
    }

    /// Compares until every replica has been read or has failed.
    pub(super) async fn run(mut self) -> Compared {
        loop {
            self.read_on().await;
            let mut found = Vec::new();
            self.comparison.compare(&mut self.reads, &mut found);
            let is_done =
                self.reads.iter().all(|read| read.is_lost || read.is_at_end && read.batches.is_empty());
            if is_done && found.is_empty() && self.extends_end() {
                continue;
            }
            if is_done {
                self.comparison.finish(&self.reads, &mut found);
            }
            if let Some(first) = found.first()
                && self.rechecks(first.offset).await
            {
                continue;
            }
            self.keep(found);
            self.draw();
            if is_done {
                return self.conclude();
            }
        }
    }

    /// Fetches from every replica that has no buffered batches.
    async fn read_on(&mut self) {
        let mut running = tokio::task::JoinSet::new();
        for (index, replica) in self.copies.iter().enumerate() {
            let read = &self.reads[index];
            if read.is_lost || read.is_at_end || !read.batches.is_empty() {
                continue;
            }
            let cluster = self.cluster.clone();
            let partition_ref = self.partition_ref.clone();
            let broker = replica.broker;
            let position = replica.position;
            let bytes_max = replica.bytes_max;
            if position >= self.end {
                self.reads[index].is_at_end = true;
                continue;
            }
            running.spawn(async move {
                let at = partition_ref.at(position, bytes_max);
                let fetch = |cluster: Cluster| async move { cluster.fetch_partition(broker, at).await };
                (index, position, cluster.retrying_for(RETRY_TIMEOUT).retrying(fetch).await)
            });
        }
        let mut stands_still = !running.is_empty();
        while let Some(joined) = running.join_next().await {
            let Ok((index, position, response)) = joined else { continue };
            // The position moves if another replica's log start advanced meanwhile; then this response is stale.
            if self.copies[index].position == position {
                self.take(index, response).await;
            }
            let read = &self.reads[index];
            stands_still &= position == self.copies[index].position && !read.is_lost && !read.is_at_end;
        }
        if stands_still {
            self.clock.wait(POLL_INTERVAL).await;
        }
    }

    async fn take(&mut self, index: usize, response: Result<Option<RawBatches>, ClientError>) {
        match response {
            Ok(Some(RawBatches { bytes, high_watermark, is_gap, .. })) => {
                let before = std::mem::replace(&mut self.copies[index].high_watermark, high_watermark);
                if !self.is_led && before < 0 {
                    // Without a leader, compare up to the lowest high watermark.
                    self.end = self.end.min(high_watermark);
                }
                if !bytes.is_empty() {
                    self.take_batches(index, &bytes);
                } else if high_watermark >= self.end {
                    self.end_or_begin_later(index, is_gap).await;
                } else {
                    self.wait_for_replica(index);
                }
            }
            Ok(None) => {}
            Err(error) if error.code() == Some(ErrorCode::OffsetOutOfRange) => self.find_start(index).await,
            Err(error) if error.code() == Some(ErrorCode::CorruptMessage) => {
                self.break_off(index, "the broker reports it as corrupt".to_owned());
            }
            Err(error) => self.lose(index, error.to_string()),
        }
    }

    fn take_batches(&mut self, index: usize, bytes: &bytes::Bytes) {
        let replica = &mut self.copies[index];
        let read = &mut self.reads[index];
        replica.still_since = None;
        let mut rest = match up_convert(bytes) {
            Ok(bytes) => bytes,
            Err(BatchError::Truncated { .. }) if replica.bytes_max < FETCH_BYTES_MAX => {
                replica.bytes_max = replica.bytes_max.saturating_mul(4).min(FETCH_BYTES_MAX);
                return;
            }
            Err(error) => return self.break_off(index, error.to_string()),
        };
        while !rest.is_empty() && replica.position < self.end {
            let batch = match Batch::first(&rest) {
                Ok(batch) => batch,
                Err(BatchError::Truncated { .. }) if !read.batches.is_empty() => break,
                Err(BatchError::Truncated { .. }) if replica.bytes_max < FETCH_BYTES_MAX => {
                    replica.bytes_max = replica.bytes_max.saturating_mul(4).min(FETCH_BYTES_MAX);
                    break;
                }
                // Compare the valid batches first; the next response starts at the corruption.
                Err(_) if !read.batches.is_empty() => break,
                Err(error) => return self.break_off(index, error.to_string()),
            };
            rest = rest.slice(batch.bytes.len()..);
            let checked = Checked::new(batch);
            if checked.next() > replica.position && checked.base() < self.end {
                replica.position = checked.next();
                read.batches.push_back(checked);
            } else if checked.base() >= self.end {
                replica.position = self.end;
            }
        }
        // The response had only batches before the position, and every retry would return the same.
        if read.batches.is_empty() && replica.position < self.end && rest.is_empty() {
            self.break_off(index, "the batch at this position ends before it".to_owned());
        }
    }

    /// Gives up a replica that stays below the end offset.
    fn wait_for_replica(&mut self, index: usize) {
        let now = self.clock.elapsed();
        let replica = &mut self.copies[index];
        let since = *replica.still_since.get_or_insert(now);
        let timeout = if replica.is_in_sync { CATCH_UP_TIMEOUT } else { OUT_OF_SYNC_TIMEOUT };
        if now.saturating_sub(since) >= timeout {
            let at = replica.position;
            let end = self.end;
            let sync = if replica.is_in_sync { "" } else { ", is not in sync" };
            self.lose(index, format!("it is behind{sync}: it was compared up to offset {at} of {end}"));
        }
    }

    /// The replica has sent nothing between its position and the end. The records may have been compacted away or lost, or have
    /// moved to remote storage so that the local log starts later.
    async fn end_or_begin_later(&mut self, index: usize, is_gap: bool) {
        match self.start_of(index).await {
            Ok(start) if start > self.copies[index].position => return self.begin_at(start),
            Ok(_) => {}
            Err(why) => return self.lose(index, why),
        }
        let Replica { empty_fetches, position, .. } = &mut self.copies[index];
        if *position >= self.end {
            self.reads[index].is_at_end = true;
            return;
        }
        let partition = &self.partition_ref.partition;
        match self.cluster.judge_empty_fetch(empty_fetches, partition, *position..self.end, is_gap).await {
            Ok(judged) => self.reads[index].is_at_end = matches!(judged, EmptyFetch::Gap(_)),
            Err(error) => self.lose(index, error.to_string()),
        }
    }

    /// Handles OFFSET_OUT_OF_RANGE: retention deleted the offset meanwhile, or the replica has not reached it.
    async fn find_start(&mut self, index: usize) {
        match self.start_of(index).await {
            Ok(start) if start > self.copies[index].position => self.begin_at(start),
            Ok(_) => self.wait_for_replica(index),
            Err(why) => self.lose(index, why),
        }
    }

    async fn start_of(&self, index: usize) -> Result<i64, String> {
        let partitions = std::slice::from_ref(&self.partition_ref.partition);
        let starts = self.cluster.local_start_offsets(self.copies[index].broker, partitions).await;
        let start = starts.map_err(|error| error.to_string())?.into_values().next();
        let start = start.unwrap_or(Err(ErrorCode::UnknownServerError));
        start.map_err(|code| format!("{} ({})", code.message(), code.name()))
    }

    /// Skips all offsets below `start`.
    fn begin_at(&mut self, start: i64) {
        for (replica, read) in self.copies.iter_mut().zip(&mut self.reads) {
            replica.position = replica.position.max(start);
            read.batches.retain(|batch| batch.next() > start);
        }
    }

    /// Reports damage that makes a replica unreadable from its position on.
    fn break_off(&mut self, index: usize, why: String) {
        let offset = self.copies[index].position;
        let broker = self.copies[index].broker.0;
        self.reads[index].is_lost = true;
        self.compared.not_compared.push((broker, format!("it cannot be read from offset {offset} on")));
        let what = "no batch can be read from here on".to_owned();
        let last_offset = offset;
        let held = vec![(vec![broker], why)];
        self.keep(vec![Finding { kind: Kind::Damage, offset, last_offset, what, held }]);
    }

    fn lose(&mut self, index: usize, why: String) {
        self.reads[index].is_lost = true;
        self.compared.not_compared.push((self.copies[index].broker.0, why));
    }

    /// Extends the end offset if a replica lacks the last record of a key, which may have been overwritten since the
    /// start.
    fn extends_end(&mut self) -> bool {
        let known = self.copies.iter().zip(&self.reads).filter(|(_, read)| !read.is_lost);
        let Some(now) = known.map(|(replica, _)| replica.high_watermark).max() else { return false };
        if !self.comparison.has_pending() || self.extensions >= EXTENSIONS_MAX || now <= self.end {
            return false;
        }
        self.extensions += 1;
        self.end = now;
        for read in self.reads.iter_mut() {
            read.is_at_end = false;
        }
        true
    }

    /// Rereads once from `offset` before reporting a difference there.
    async fn rechecks(&mut self, offset: i64) -> bool {
        if self.has_rechecked || matches!(self.comparison, Comparison::Records(_)) {
            return false;
        }
        self.has_rechecked = true;
        self.clock.wait(RECHECK_DELAY).await;
        let Comparison::Batches(batches) = &mut self.comparison else { return false };
        batches.begin_again();
        for (replica, read) in self.copies.iter_mut().zip(&mut self.reads) {
            replica.position = offset;
            read.is_at_end = false;
            replica.empty_fetches = EmptyFetches::default();
            replica.still_since = None;
            read.batches.clear();
        }
        true
    }

    fn keep(&mut self, found: Vec<Finding>) {
        for finding in found {
            if self.compared.findings.len() < FINDINGS_MAX {
                self.compared.findings.push(finding);
            } else {
                self.compared.hidden += 1;
            }
        }
    }

    fn draw(&mut self) {
        let position = self.copies.iter().map(|replica| replica.position).min().unwrap_or(0);
        let moved = u64::try_from(position.saturating_sub(self.drawn)).unwrap_or(0);
        self.drawn = self.drawn.max(position);
        self.bar.inc(moved);
    }

    fn conclude(mut self) -> Compared {
        self.compared.to = if self.end == i64::MAX { self.compared.from } else { self.end };
        self.compared.copies = self.reads.iter().filter(|read| !read.is_lost).count();
        (self.compared.batches, self.compared.bytes) = self.comparison.compared();
        self.compared.unjudged = self.comparison.untracked();
        self.compared
    }
}
