//! Compares all copies of one partition, from the first offset that all have up to the high watermark, holding no more of
//! each than one answer.

use std::sync::Arc;
use std::time::Duration;

use indicatif::ProgressBar;
use klamm_client::{ClientError, Cluster, in_batches};
use klamm_protocol::ErrorCode;
use klamm_record::{Batch, BatchError};
use klamm_types::{BrokerId, Clock};

use crate::verify::replicas::batches::Batches;
use crate::verify::replicas::read::{Checked, Finding, Kind, Read};
use crate::verify::replicas::records::Records;
use crate::verify::replicas::source::{self, FetchResult, PartitionRef};

/// What is asked for at a time; more where a batch alone is larger.
const FETCH_BYTES: i32 = 1 << 20;
/// A batch larger than this is not believed.
const FETCH_BYTES_MAX: i32 = 128 << 20;
/// Between two looks at a copy that does not show yet what others have.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Before copies that differ are read a second time: a replica may just have been cutting its log.
const RECHECK_DELAY: Duration = Duration::from_secs(1);
/// How long a copy that is in sync may take to show what is committed, and one that is not.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(10);
const OUT_OF_SYNC_TIMEOUT: Duration = Duration::from_secs(1);
/// So many findings of a partition are kept.
const FINDINGS_MAX: usize = 20;
/// So often the end is moved on while keys are looked for that were written again since.
const EXTENSIONS_MAX: u32 = 3;

/// What there is to compare.
#[derive(Debug, Clone)]
pub(super) struct Task {
    pub(super) partition_ref: PartitionRef,
    /// By broker: where the copy begins, and whether it is in sync.
    pub(super) copies: Vec<(BrokerId, i64, bool)>,
    /// The high watermark when we began; unknown where nobody leads.
    pub(super) end: Option<i64>,
    pub(super) is_compacted: bool,
}

/// What came of it.
#[derive(Debug, Default)]
pub(super) struct Compared {
    pub(super) from: i64,
    pub(super) to: i64,
    /// How many copies were compared to the end.
    pub(super) copies: usize,
    /// Batches of one copy, and their bytes.
    pub(super) batches: u64,
    pub(super) bytes: u64,
    pub(super) findings: Vec<Finding>,
    /// Findings that are not kept.
    pub(super) hidden: u64,
    /// Copies that could not be compared, or not to the end, and why.
    pub(super) not_compared: Vec<(i32, String)>,
    /// Records that could not be judged.
    pub(super) unjudged: u64,
}

/// A copy on its way.
struct Replica {
    broker: BrokerId,
    position: i64,
    bytes_max: i32,
    is_in_sync: bool,
    high_watermark: i64,
    /// Since when it shows nothing new although there is more.
    still_since: Option<Duration>,
    /// The last look, at the end of what it shows, brought nothing.
    was_empty: bool,
}

enum Comparison {
    Batches(Batches),
    Records(Box<Records>),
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
        let replica = |&(broker, _, is_in_sync): &(BrokerId, i64, bool)| Replica {
            broker,
            position: from,
            bytes_max: FETCH_BYTES,
            is_in_sync,
            high_watermark: -1,
            still_since: None,
            was_empty: false,
        };
        let comparison = if task.is_compacted {
            Comparison::Records(Box::default())
        } else {
            Comparison::Batches(Batches::default())
        };
        Self {
            clock: Arc::clone(&cluster.options().clock),
            cluster,
            copies: task.copies.iter().map(replica).collect(),
            reads: task.copies.iter().map(|(broker, ..)| Read::new(broker.0)).collect(),
            partition_ref: task.partition_ref,
            comparison,
            end: task.end.unwrap_or(i64::MAX),
            is_led: task.end.is_some(),
            has_rechecked: false,
            extensions: 0,
            compared: Compared { from, ..Compared::default() },
            bar,
            drawn: from,
        }
    }

    /// Compares until every copy is read or given up.
    pub(super) async fn run(mut self) -> Compared {
        loop {
            self.read_on().await;
            let mut found = Vec::new();
            self.compare(&mut found);
            let is_done =
                self.reads.iter().all(|read| read.is_lost || read.is_at_end && read.batches.is_empty());
            if is_done && found.is_empty() && self.extends_end() {
                continue;
            }
            if is_done {
                self.finish(&mut found);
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

    /// Reads on in every copy of which nothing is left to compare.
    async fn read_on(&mut self) {
        let mut asked = tokio::task::JoinSet::new();
        for (index, replica) in self.copies.iter().enumerate() {
            let read = &self.reads[index];
            if read.is_lost || read.is_at_end || !read.batches.is_empty() {
                continue;
            }
            let (cluster, partition_ref, broker) =
                (self.cluster.clone(), self.partition_ref.clone(), replica.broker);
            let (position, bytes_max) = (replica.position, replica.bytes_max);
            if position >= self.end {
                self.reads[index].is_at_end = true;
                continue;
            }
            asked.spawn(async move {
                (index, position, source::fetch(&cluster, broker, &partition_ref, position, bytes_max).await)
            });
        }
        let mut stands_still = !asked.is_empty();
        while let Some(answered) = asked.join_next().await {
            let Ok((index, asked_at, answer)) = answered else { continue };
            // Another copy may have lost its first offsets meanwhile: then this one is asked again.
            if self.copies[index].position == asked_at {
                self.take(index, answer).await;
            }
            let read = &self.reads[index];
            stands_still &= asked_at == self.copies[index].position && !read.is_lost && !read.is_at_end;
        }
        if stands_still {
            self.clock.wait(POLL_INTERVAL).await;
        }
    }

    async fn take(&mut self, index: usize, answer: Result<FetchResult, ClientError>) {
        match answer {
            Ok(FetchResult::Bytes(bytes, high_watermark)) => {
                let before = std::mem::replace(&mut self.copies[index].high_watermark, high_watermark);
                if !self.is_led && before < 0 {
                    // As far as everybody knows it is committed.
                    self.end = self.end.min(high_watermark);
                }
                if !bytes.is_empty() {
                    self.take_batches(index, &bytes);
                } else if self.has_nothing_more(index) {
                    self.end_or_begin_later(index).await;
                }
            }
            Ok(FetchResult::OutOfRange) => self.find_start(index).await,
            Ok(FetchResult::Nothing) => {}
            Err(error) if error.code() == Some(ErrorCode::CorruptMessage) => {
                self.break_off(index, "the broker reports it as corrupt".to_owned());
            }
            Err(error) => self.lose(index, error.to_string()),
        }
    }

    fn take_batches(&mut self, index: usize, bytes: &bytes::Bytes) {
        let (replica, read) = (&mut self.copies[index], &mut self.reads[index]);
        (replica.still_since, replica.was_empty) = (None, false);
        let mut rest = match in_batches(bytes) {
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
                // What is sound comes first; the next answer begins with the damage.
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
        // A batch that lies before what was asked for, and nothing else: it would come again for ever.
        if read.batches.is_empty() && replica.position < self.end && rest.is_empty() {
            self.break_off(index, "the batch at this position ends before it".to_owned());
        }
    }

    /// The copy shows nothing at its position; whether it says so twice although it shows the end.
    fn has_nothing_more(&mut self, index: usize) -> bool {
        let now = self.clock.elapsed();
        let replica = &mut self.copies[index];
        if replica.high_watermark >= self.end {
            return std::mem::replace(&mut replica.was_empty, true);
        }
        let since = *replica.still_since.get_or_insert(now);
        let timeout = if replica.is_in_sync { CATCH_UP_TIMEOUT } else { OUT_OF_SYNC_TIMEOUT };
        if now.saturating_sub(since) >= timeout {
            let (at, end) = (replica.position, self.end);
            let sync = if replica.is_in_sync { "" } else { ", is not in sync" };
            self.lose(index, format!("it is behind{sync}: it was compared up to offset {at} of {end}"));
        }
        false
    }

    /// Nothing stands between here and the end: compaction took it, or it is missing. Or the broker has since left it to
    /// remote storage, and its copy begins behind it.
    async fn end_or_begin_later(&mut self, index: usize) {
        match self.start_of(index).await {
            Ok(start) if start > self.copies[index].position => self.begin_at(start),
            Ok(_) => self.reads[index].is_at_end = true,
            Err(why) => self.lose(index, why),
        }
    }

    /// The offset that was asked for is not in the copy: retention took it meanwhile, or the copy does not reach there.
    async fn find_start(&mut self, index: usize) {
        match self.start_of(index).await {
            Ok(start) if start > self.copies[index].position => self.begin_at(start),
            Ok(_) => drop(self.has_nothing_more(index)),
            Err(why) => self.lose(index, why),
        }
    }

    async fn start_of(&self, index: usize) -> Result<i64, String> {
        let asked = [self.partition_ref.partition.clone()];
        let starts = source::starts(&self.cluster, self.copies[index].broker, &asked).await;
        let start = starts.map_err(|error| error.to_string())?.into_values().next();
        let start = start.unwrap_or(Err(ErrorCode::UnknownServerError));
        start.map_err(|code| format!("{} ({})", code.message(), code.name()))
    }

    /// Nothing below `start` is compared any more.
    fn begin_at(&mut self, start: i64) {
        for (replica, read) in self.copies.iter_mut().zip(&mut self.reads) {
            replica.position = replica.position.max(start);
            read.batches.retain(|batch| batch.next() > start);
        }
    }

    /// The copy cannot be read from its position on, and that is damage.
    fn break_off(&mut self, index: usize, why: String) {
        let (offset, broker) = (self.copies[index].position, self.copies[index].broker.0);
        self.reads[index].is_lost = true;
        self.compared.not_compared.push((broker, format!("it cannot be read from offset {offset} on")));
        let what = "no batch can be read from here on".to_owned();
        let (last_offset, held) = (offset, vec![(vec![broker], why)]);
        self.keep(vec![Finding { kind: Kind::Damage, offset, last_offset, what, held }]);
    }

    fn lose(&mut self, index: usize, why: String) {
        self.reads[index].is_lost = true;
        self.compared.not_compared.push((self.copies[index].broker.0, why));
    }

    fn compare(&mut self, found: &mut Vec<Finding>) {
        match &mut self.comparison {
            Comparison::Batches(batches) => batches.compare(&mut self.reads, found),
            Comparison::Records(records) => records.compare(&mut self.reads, found),
        }
    }

    fn finish(&mut self, found: &mut Vec<Finding>) {
        match &mut self.comparison {
            Comparison::Batches(batches) => batches.finish(&self.reads, found),
            Comparison::Records(records) => records.finish(found),
        }
    }

    /// A key whose last record a copy lacks may have been written again since we began.
    fn extends_end(&mut self) -> bool {
        let Comparison::Records(records) = &self.comparison else { return false };
        let known = self.copies.iter().zip(&self.reads).filter(|(_, read)| !read.is_lost);
        let Some(now) = known.map(|(replica, _)| replica.high_watermark).max() else { return false };
        if !records.has_pending() || self.extensions >= EXTENSIONS_MAX || now <= self.end {
            return false;
        }
        self.extensions += 1;
        self.end = now;
        for read in self.reads.iter_mut() {
            read.is_at_end = false;
        }
        true
    }

    /// Reads once more from `offset` on before it is believed that copies differ there.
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
            (read.is_at_end, replica.was_empty, replica.still_since) = (false, false, None);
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
        let (batches, bytes) = match &self.comparison {
            Comparison::Batches(batches) => batches.same,
            Comparison::Records(records) => {
                self.compared.unjudged = records.untracked;
                records.same
            }
        };
        (self.compared.batches, self.compared.bytes) = (batches, bytes);
        self.compared
    }
}
