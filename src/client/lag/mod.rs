//! How far readers are behind: in offsets, and in time.
//!
//! A reader is as late as the oldest record is old that it has still to read. Records alone count: not the markers of
//! transactions, and nothing that a transaction took back. Those of an open transaction do count, though who reads
//! committed records waits for its end.
//!
//! No broker says how old a record is, so that the batches behind the positions are fetched. A leader gets one request
//! for all its partitions, with few bytes for each. It sends no batch that is larger than that, but for the first of an
//! answer: those partitions are asked for again, one a request, and the requests wait for no answers.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_net::outgoing::{Connection, Pending};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use klamm_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use klamm_record::{BatchError, batches};
use klamm_types::{BrokerId, TopicPartition, duration_of_ms};
use tokio::task::JoinSet;

use crate::cluster::{Cluster, Lane};
use crate::consumer::{Fetched, in_batches, is_remote};
use crate::error::{BrokerError, ClientError};

/// The last version that names topics by their names.
const NAMES_UP_TO: i16 = 12;
/// So much is asked for of each partition at first, and at most, where much was passed over.
const BYTES_MIN: i32 = 4 << 10;
const BYTES_MAX: i32 = 1 << 20;
/// An answer has no more than this, but for its first batch.
const RESPONSE_BYTES_MAX: i32 = 16 << 20;
/// So many partitions are in one request, and so many requests wait for their answers.
const PARTITIONS_MAX: usize = 1_000;
const REQUESTS_MAX: usize = 16;
/// Who has passed over so many answers has found no record, and who has met so many failures will not.
const RESPONSES_MAX: u32 = 64;
const FAILURES_MAX: u32 = 4;
/// How long a leader may look for records that it has elsewhere.
const REMOTE_WAIT_MS: i32 = 500;

/// Where a reader is in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    pub partition: TopicPartition,
    /// The next offset to read, as it was committed; who has committed nothing begins with the log.
    pub committed: Option<i64>,
    /// The log's first offset.
    pub start: i64,
    /// The log's end: its high watermark.
    pub end: i64,
}

/// What a reader has still to read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unread {
    Nothing,
    /// Records; the first one has this timestamp.
    Since(i64),
    /// Nobody knows, for this reason.
    Unknown(String),
}

impl Position {
    /// The first offset that is still to be read. What is gone below the log's start is not.
    #[must_use]
    pub fn offset(&self) -> i64 {
        self.committed.unwrap_or(self.start).max(self.start)
    }

    /// How many offsets are still to be read. Beyond the log's end nobody knows: the reader begins again where its
    /// `auto.offset.reset` says.
    #[must_use]
    pub fn lag(&self) -> Option<i64> {
        (self.offset() <= self.end.max(self.start)).then(|| (self.end - self.offset()).max(0))
    }

    /// What is unread, where the offsets alone say it.
    #[must_use]
    pub fn unread(&self) -> Option<Unread> {
        match self.lag() {
            None => Some(Unread::Unknown("the log ends before the committed offset".to_owned())),
            Some(0) => Some(Unread::Nothing),
            Some(_) => None,
        }
    }
}

impl Unread {
    /// Records of which the first one has this timestamp, if it has one.
    #[must_use]
    pub fn since(written_ms: i64) -> Self {
        match written_ms {
            0.. => Self::Since(written_ms),
            _ => Self::Unknown("the first unread record has no timestamp".to_owned()),
        }
    }

    /// How long the reader has let the first of these records wait.
    pub fn age(&self, now_ms: i64) -> Result<Duration, &str> {
        match self {
            Self::Nothing => Ok(Duration::ZERO),
            // A producer's clock may be ahead of ours.
            Self::Since(written_ms) => Ok(duration_of_ms(now_ms.saturating_sub(*written_ms))),
            Self::Unknown(why) => Err(why),
        }
    }
}

impl Cluster {
    /// What a reader at each of these positions has still to read, in their order. Positions that several readers share
    /// are looked up once.
    pub async fn unread(&self, positions: &[Position]) -> Vec<Unread> {
        let mut ends: BTreeMap<PartitionOffset, i64> = BTreeMap::new();
        for position in positions.iter().filter(|position| position.unread().is_none()) {
            let end = ends.entry((position.partition.clone(), position.offset())).or_default();
            *end = position.end.max(*end);
        }
        let found = self.find_first_records(ends).await;
        let unread = positions.iter().map(|position| {
            let origin = (position.partition.clone(), position.offset());
            // Every search ends with a finding.
            position.unread().or_else(|| found.get(&origin).cloned()).unwrap_or(Unread::Nothing)
        });
        unread.collect()
    }

    /// Looks for the first record at or behind each place, before its end.
    async fn find_first_records(
        &self,
        ends: BTreeMap<PartitionOffset, i64>,
    ) -> BTreeMap<PartitionOffset, Unread> {
        let mut searches: Vec<Search> =
            ends.into_iter().map(|(origin, end)| Search::new(origin, end)).collect();
        let mut found = BTreeMap::new();
        while !searches.is_empty() {
            let mut failures = 0;
            for (search, next) in self.query_leaders(std::mem::take(&mut searches)).await {
                match next {
                    Next::Found(unread) => drop(found.insert(search.origin, unread)),
                    Next::Continue | Next::Empty => searches.push(search),
                    Next::Retry => {
                        self.forget_topic(search.origin.0.topic.as_str());
                        failures = failures.max(search.failures);
                        searches.push(search);
                    }
                }
            }
            if failures > 0 {
                self.pause(failures).await;
            }
        }
        found
    }

    /// One step of each search, all leaders at the same time.
    async fn query_leaders(&self, searches: Vec<Search>) -> Vec<(Search, Next)> {
        let (mut by_leader, mut outcomes) = (BTreeMap::<BrokerId, Vec<Search>>::new(), Vec::new());
        for search in searches {
            match self.leader_now(&search.origin.0).await {
                Ok((leader, _)) => by_leader.entry(leader).or_default().push(search),
                Err(error) => outcomes.push(search.failed(&error)),
            }
        }
        let mut running = JoinSet::new();
        for (leader, searches) in by_leader {
            running.spawn(query_leader(self.clone(), leader, searches));
        }
        outcomes.extend(running.join_all().await.into_iter().flatten());
        outcomes
    }
}

/// A partition, and an offset in it.
type PartitionOffset = (TopicPartition, i64);

/// A search for the first record behind a place.
#[derive(Debug, Clone)]
struct Search {
    origin: PartitionOffset,
    /// All before it has been passed over.
    offset: i64,
    end: i64,
    /// Whether what open transactions wrote is looked at: nothing else is left.
    is_uncommitted: bool,
    /// Whether it gets a request of its own, which is answered with a batch of any size.
    is_alone: bool,
    /// Whether the records may be in remote storage, which takes its time.
    is_remote: bool,
    bytes_max: i32,
    responses: u32,
    failures: u32,
}

/// What an answer means for a search.
enum Next {
    Found(Unread),
    Continue,
    /// Nothing came, though the search was alone in its request.
    Empty,
    /// The leader was another one, or did not answer.
    Retry,
}

/// Asks one leader, with as many requests as it takes.
async fn query_leader(cluster: Cluster, leader: BrokerId, searches: Vec<Search>) -> Vec<(Search, Next)> {
    let connection = match cluster.connection(leader, Lane::Requests).await {
        Ok(connection) => connection,
        Err(error) => return searches.into_iter().map(|search| search.failed(&error)).collect(),
    };
    let (mut requests, mut outcomes) = (in_requests(searches), Vec::new());
    while !requests.is_empty() {
        let now = requests.split_off(requests.len().saturating_sub(REQUESTS_MAX));
        let timeout = cluster.options().request_timeout;
        let started: Vec<_> = now.iter().map(|searches| start(&connection, searches, timeout)).collect();
        for (searches, started) in now.into_iter().zip(started) {
            match await_fetch(started).await {
                Ok(response) => {
                    for search in searches {
                        outcomes.push(search.read(&cluster, &response).await);
                    }
                }
                Err(error) => outcomes.extend(searches.into_iter().map(|search| search.failed(&error))),
            }
        }
    }
    outcomes
}

/// Shares searches out to requests: a request has a partition once, and what needs a request of its own has it.
fn in_requests(searches: Vec<Search>) -> Vec<Vec<Search>> {
    let mut requests = Vec::new();
    // The nth search of each partition is in the nth round, and one request has one isolation level.
    let mut counts: BTreeMap<(bool, TopicPartition), usize> = BTreeMap::new();
    let mut rounds: BTreeMap<(bool, usize), Vec<Search>> = BTreeMap::new();
    for search in searches {
        if search.is_alone {
            requests.push(vec![search]);
            continue;
        }
        let count = counts.entry((search.is_uncommitted, search.origin.0.clone())).or_default();
        *count += 1;
        let request = rounds.entry((search.is_uncommitted, *count)).or_default();
        if request.len() == PARTITIONS_MAX {
            requests.push(std::mem::take(request));
        }
        request.push(search);
    }
    requests.extend(rounds.into_values());
    requests
}

fn start(
    connection: &Connection,
    searches: &[Search],
    timeout: Duration,
) -> Result<Pending<FetchRequest>, ClientError> {
    let version = connection.version_of::<FetchRequest>(NAMES_UP_TO)?;
    let mut topics: BTreeMap<&str, Vec<FetchPartition>> = BTreeMap::new();
    for search in searches {
        let (partition, _) = &search.origin;
        topics.entry(partition.topic.as_str()).or_default().push(FetchPartition {
            partition: partition.partition,
            fetch_offset: search.offset,
            partition_max_bytes: search.bytes_max,
            ..Default::default()
        });
    }
    let topics = topics.into_iter().map(|(topic, partitions)| FetchTopic {
        topic: topic.into(),
        partitions,
        ..Default::default()
    });
    let request = FetchRequest {
        max_wait_ms: if searches.iter().any(|search| search.is_remote) { REMOTE_WAIT_MS } else { 0 },
        min_bytes: 1,
        max_bytes: RESPONSE_BYTES_MAX,
        isolation_level: i8::from(!searches.iter().any(|search| search.is_uncommitted)),
        topics: topics.collect(),
        ..Default::default()
    };
    Ok(connection.start(&request, version, timeout)?)
}

async fn await_fetch(
    started: Result<Pending<FetchRequest>, ClientError>,
) -> Result<FetchResponse, ClientError> {
    let response = started?.answer().await?;
    BrokerError::check(response.error_code, || "fetch".to_owned(), None)?;
    Ok(response)
}

impl Search {
    fn new(origin: PartitionOffset, end: i64) -> Self {
        Self {
            offset: origin.1,
            origin,
            end,
            is_uncommitted: false,
            is_alone: false,
            is_remote: false,
            bytes_max: BYTES_MIN,
            responses: 0,
            failures: 0,
        }
    }

    fn failed(mut self, error: &ClientError) -> (Self, Next) {
        self.failures += 1;
        // Where no broker answers at all, it was tried for long enough.
        let is_transient = error.is_retriable() && !matches!(error, ClientError::NoBroker { .. });
        let next = match is_transient && self.failures < FAILURES_MAX {
            true => Next::Retry,
            false => Next::Found(Unread::Unknown(error.to_string())),
        };
        (self, next)
    }

    /// Looks for itself in an answer.
    async fn read(mut self, cluster: &Cluster, response: &FetchResponse) -> (Self, Next) {
        let (partition, _) = &self.origin;
        let mut of_topic =
            response.responses.iter().filter(|topic| *topic.topic == *partition.topic.as_str());
        let answer = of_topic.find_map(|topic| {
            topic.partitions.iter().find(|answer| answer.partition_index == partition.partition)
        });
        let code = answer.map_or(ErrorCode::UnknownServerError.code(), |answer| answer.error_code);
        if let Err(error) = BrokerError::check(code, || partition.to_string(), None) {
            return self.failed(&error.into());
        }
        self.responses += 1;
        let next = match answer {
            Some(answer) if self.responses <= RESPONSES_MAX => self.scan(answer),
            _ => {
                let why = format!("no record was found up to offset {}", self.offset);
                return (self, Next::Found(Unread::Unknown(why)));
            }
        };
        match next {
            Ok(Next::Empty) => self.classify_empty(cluster).await,
            Ok(next) => (self, next),
            Err(error) => {
                let why = format!("offset {}: {error}", self.offset);
                (self, Next::Found(Unread::Unknown(why)))
            }
        }
    }

    fn scan(&mut self, answer: &PartitionData) -> Result<Next, BatchError> {
        let stable = match answer.last_stable_offset {
            _ if self.is_uncommitted => answer.high_watermark,
            // Without transactions there is none in old logs.
            -1 => answer.high_watermark,
            stable => stable,
        };
        if self.offset >= self.end {
            return Ok(Next::Found(Unread::Nothing));
        }
        if self.offset >= stable {
            self.is_uncommitted = true;
            // A new leader shows less than is committed, for a moment.
            let is_all = self.offset >= answer.high_watermark;
            let why = || format!("the leader shows no more than {} offsets", answer.high_watermark);
            return Ok(if is_all { Next::Found(Unread::Unknown(why())) } else { Next::Continue });
        }
        let came = answer.records.as_ref().and_then(|records| records.inline()).cloned().unwrap_or_default();
        let bytes = match in_batches(&came) {
            Err(BatchError::Truncated { .. }) => Default::default(),
            bytes => bytes?,
        };
        let mut whole = 0;
        for batch in batches(&bytes) {
            match batch.and_then(|batch| batch.check_crc().map(|()| batch.bytes.len())) {
                Ok(size) => whole += size,
                Err(BatchError::Truncated { .. }) => break,
                Err(_) if whole > 0 => break,
                Err(error) => return Err(error),
            }
        }
        if whole == 0 {
            let was_alone = std::mem::replace(&mut self.is_alone, true);
            if was_alone {
                self.bytes_max = self.bytes_max.saturating_mul(4);
            }
            return Ok(if was_alone && came.is_empty() { Next::Empty } else { Next::Continue });
        }
        self.first_record(answer, bytes.slice(..whole))
    }

    /// The first record of whole batches; where there is none, the search goes on behind them.
    fn first_record(&mut self, answer: &PartitionData, whole: bytes::Bytes) -> Result<Next, BatchError> {
        let aborted = answer.aborted_transactions.iter().flatten();
        let mut aborted: Vec<(i64, i64)> = aborted.map(|one| (one.producer_id, one.first_offset)).collect();
        aborted.sort_unstable_by_key(|&(_, first_offset)| first_offset);
        let (partition, _) = &self.origin;
        let fetched = Fetched {
            topic: partition.topic.as_str().into(),
            partition: partition.partition,
            from: self.offset,
            end: self.end,
            batches: whole,
            log_start: answer.log_start_offset,
            last_stable: answer.last_stable_offset,
            high_watermark: answer.high_watermark,
            aborted,
        };
        Ok(match fetched.first_timestamp().map_err(|(_, error)| error)? {
            Some(written_ms) => Next::Found(Unread::since(written_ms)),
            None => {
                self.offset = fetched.next_position().0;
                (self.is_alone, self.bytes_max) = (false, self.bytes_max.saturating_mul(4).min(BYTES_MAX));
                if self.offset >= self.end { Next::Found(Unread::Nothing) } else { Next::Continue }
            }
        })
    }

    /// Of the offsets that are left nothing came: compaction has removed them all, or they are in remote storage.
    async fn classify_empty(mut self, cluster: &Cluster) -> (Self, Next) {
        if self.is_remote {
            let why = "the leader does not deliver what it has in remote storage".to_owned();
            return (self, Next::Found(Unread::Unknown(why)));
        }
        match is_remote(cluster, &self.origin.0, self.offset).await {
            Ok(true) => {
                self.is_remote = true;
                (self, Next::Continue)
            }
            Ok(false) => (self, Next::Found(Unread::Nothing)),
            Err(error) => self.failed(&error),
        }
    }
}

#[cfg(test)]
mod tests;
