//! Consumer lag, in offsets and in time.
//!
//! The time lag is the age of the oldest unread record. Transaction markers and aborted records are ignored. Records of
//! an open transaction are included, although a `read_committed` consumer waits for it to end.
//!
//! Brokers do not report the age of a record, so the batch at each position is fetched. Each leader gets one request
//! for all its partitions, with a small size limit for each. A broker returns a larger batch only if it is the first of
//! the response, so such partitions are fetched again in pipelined requests of one partition each.

use std::collections::BTreeMap;
use std::time::Duration;

use klamm_net::outgoing::{Connection, Pending};
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::fetch_response::{FetchResponse, PartitionData};
use klamm_protocol::{ErrorCode, gap};
use klamm_record::{BatchError, batches};
use klamm_types::{BrokerId, Order as _, TopicPartition, Uuid, duration_of_ms};
use tokio::task::JoinSet;

use crate::cluster::{Channel, Cluster};
use crate::config::IsolationLevel;
use crate::consumer::{Fetched, up_convert};
use crate::empty_fetch::{EmptyFetch, EmptyFetches};
use crate::error::{BrokerError, ClientError};
use crate::fetch::{self, FetchOptions, FetchPosition};

/// The initial fetch size for a partition, and its limit when skipping many batches.
const BYTES_MIN: i32 = 4 << 10;
const BYTES_MAX: i32 = 1 << 20;
/// The size limit of a response, which its first batch may exceed.
const RESPONSE_BYTES_MAX: i32 = 16 << 20;
/// The maximum number of partitions in a request, and of requests in flight.
const PARTITIONS_MAX: usize = 1_000;
const REQUESTS_MAX: usize = 16;
/// A search is abandoned after this many responses whose batches have no record.
const RESPONSES_MAX: u32 = 64;
/// How long a leader may take for records that it has not sent at once, as from remote storage.
const SLOW_WAIT: Duration = Duration::from_millis(500);

/// A consumer's position in a partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Position {
    pub partition: TopicPartition,
    /// The committed offset; `None` means the log start.
    pub committed: Option<i64>,
    /// The log start offset.
    pub start: i64,
    /// The high watermark.
    pub end: i64,
}

/// What a consumer has not read yet.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Unread {
    Nothing,
    /// The timestamp of the first unread record.
    Since(i64),
    /// The reason why it cannot be determined.
    Unknown(String),
}

impl Position {
    /// The first unread offset that still exists.
    pub fn offset(&self) -> i64 {
        self.committed.unwrap_or(self.start).max(self.start)
    }

    /// The lag in offsets. `None` if the position is beyond the end of the log, where `auto.offset.reset` decides what
    /// is read next.
    pub fn lag(&self) -> Option<i64> {
        (self.offset() <= self.end.max(self.start)).then(|| (self.end - self.offset()).max(0))
    }

    /// The result, if it follows from the offsets without a fetch.
    pub fn unread(&self) -> Option<Unread> {
        match self.lag() {
            None => Some(Unread::Unknown("the log ends before the committed offset".to_owned())),
            Some(0) => Some(Unread::Nothing),
            Some(_) => None,
        }
    }
}

impl Unread {
    /// Unread records, given the first one's timestamp, which is negative if it has none.
    pub fn since(written_ms: i64) -> Self {
        match written_ms {
            0.. => Self::Since(written_ms),
            _ => Self::Unknown("the first unread record has no timestamp".to_owned()),
        }
    }

    /// The age of the first unread record.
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
    /// Looks up the first unread record for each position, in order. Equal positions are looked up once.
    pub async fn unread(&self, positions: &[Position]) -> Vec<Unread> {
        let mut ends: BTreeMap<PartitionOffset, i64> = BTreeMap::new();
        for position in positions.iter().filter(|position| position.unread().is_none()) {
            let end = ends.entry((position.partition.clone(), position.offset())).or_default();
            *end = position.end.max(*end);
        }
        let found = self.find_first_records(ends).await;
        let unread = positions.iter().map(|position| {
            let origin = (position.partition.clone(), position.offset());
            // Every search produces a result, so the fallback is never used.
            position.unread().or_else(|| found.get(&origin).cloned()).unwrap_or(Unread::Nothing)
        });
        unread.collect()
    }

    /// Finds the first record at or after each offset, and before its end.
    async fn find_first_records(
        &self,
        ends: BTreeMap<PartitionOffset, i64>,
    ) -> BTreeMap<PartitionOffset, Unread> {
        let mut searches: Vec<Search> =
            ends.into_iter().map(|(origin, end)| Search::new(origin, end)).collect();
        let mut found = BTreeMap::new();
        let (briefly, once) = (self.briefly(), self.once());
        let mut retry = None;
        while !searches.is_empty() {
            let mut retried = None;
            for (search, next) in once.query_leaders(std::mem::take(&mut searches)).await {
                match next {
                    Next::Found(unread) => drop(found.insert(search.origin, unread)),
                    Next::Continue | Next::Empty => searches.push(search),
                    Next::Failed(error) if retry.get_or_insert_with(|| briefly.retry()).allows(&error) => {
                        self.forget_topic(search.origin.0.topic.as_str());
                        searches.push(search);
                        retried = Some(error);
                    }
                    Next::Failed(error) => {
                        found.insert(search.origin, Unread::Unknown(error.to_string()));
                    }
                }
            }
            if let Some((retry, error)) = retry.as_mut().zip(retried) {
                retry.pause(&error).await;
            }
        }
        found
    }

    /// Runs one step of each search, querying all leaders concurrently.
    async fn query_leaders(&self, searches: Vec<Search>) -> Vec<(Search, Next)> {
        let mut by_leader = BTreeMap::<BrokerId, Vec<Search>>::new();
        let mut outcomes = Vec::new();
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

type PartitionOffset = (TopicPartition, i64);

/// A search for the first record at or after `origin`.
#[derive(Debug, Clone)]
struct Search {
    origin: PartitionOffset,
    /// The next offset to fetch.
    offset: i64,
    end: i64,
    /// Whether the search has reached the last stable offset and continues with `read_uncommitted`.
    is_uncommitted: bool,
    /// Whether it needs its own request, so that a batch of any size is returned.
    is_alone: bool,
    /// Whether the records are in remote storage.
    is_remote: bool,
    empty_fetches: EmptyFetches,
    bytes_max: i32,
    responses: u32,
}

/// The outcome of one step of a search.
enum Next {
    Found(Unread),
    Continue,
    /// The response was empty even though the search had its own request.
    Empty,
    Failed(ClientError),
}

/// Runs one step of the searches at one leader.
async fn query_leader(cluster: Cluster, leader: BrokerId, searches: Vec<Search>) -> Vec<(Search, Next)> {
    let connection = match cluster.connection(leader, Channel::Requests).await {
        Ok(connection) => connection,
        Err(error) => return searches.into_iter().map(|search| search.failed(&error)).collect(),
    };
    let mut requests = in_requests(searches);
    let mut outcomes = Vec::new();
    while !requests.is_empty() {
        let now = requests.split_off(requests.len().saturating_sub(REQUESTS_MAX));
        let timeout = cluster.options().request_timeout;
        let started: Vec<_> = now.iter().map(|searches| start(&connection, searches, timeout)).collect();
        for (searches, started) in now.into_iter().zip(started) {
            match await_fetch(&cluster, &connection, started).await {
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

/// Groups searches into requests. A request can contain each partition only once.
fn in_requests(searches: Vec<Search>) -> Vec<Vec<Search>> {
    let mut requests = Vec::new();
    // The nth search of each partition goes into the nth round. A request has a single isolation level.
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

fn start<'a>(
    connection: &Connection,
    searches: &'a [Search],
    timeout: Duration,
) -> Result<Pending<FetchRequest>, ClientError> {
    let position = |search: &'a Search| {
        FetchPosition::new(&search.origin.0, Uuid::ZERO, search.offset, search.bytes_max)
    };
    let mut positions: Vec<FetchPosition<'_>> = searches.iter().map(position).collect();
    positions.order_by_key(|position| position.partition.topic.as_str());
    let is_slow = searches.iter().any(|search| search.empty_fetches.are_lasting_at(search.offset));
    let wait = if is_slow { SLOW_WAIT } else { Duration::ZERO };
    let mut options = FetchOptions::new(wait, RESPONSE_BYTES_MAX);
    if !searches.iter().any(|search| search.is_uncommitted) {
        options.isolation = IsolationLevel::ReadCommitted;
    }
    Ok(fetch::start(connection, &positions, options, timeout)?)
}

async fn await_fetch(
    cluster: &Cluster,
    connection: &Connection,
    started: Result<Pending<FetchRequest>, ClientError>,
) -> Result<FetchResponse, ClientError> {
    let response = cluster.response(connection, started?).await?;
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
            empty_fetches: EmptyFetches::default(),
            responses: 0,
        }
    }

    fn failed(self, error: &ClientError) -> (Self, Next) {
        (self, Next::Failed(error.clone()))
    }

    /// Processes this search's partition in a response.
    async fn read(mut self, cluster: &Cluster, response: &FetchResponse) -> (Self, Next) {
        let (partition, _) = &self.origin;
        let mut of_topic =
            response.responses.iter().filter(|topic| *topic.topic == *partition.topic.as_str());
        let data = of_topic.find_map(|topic| {
            topic.partitions.iter().find(|data| data.partition_index == partition.partition)
        });
        let code = data.map_or(ErrorCode::UnknownServerError, |data| ErrorCode::from_wire(data.error_code));
        let (ErrorCode::None, Some(data)) = (code, data) else {
            let error = ClientError::of_read(code, partition.to_string());
            return self.failed(&error);
        };
        if self.responses >= RESPONSES_MAX {
            let why = format!("no record was found up to offset {}", self.offset);
            return (self, Next::Found(Unread::Unknown(why)));
        }
        let next = self.scan(data);
        self.responses += u32::from(!matches!(next, Ok(Next::Empty)));
        match next {
            Ok(Next::Empty) => self.on_empty_fetch(cluster, data).await,
            Ok(next) => (self, next),
            Err(error) => {
                let why = format!("offset {}: {error}", self.offset);
                (self, Next::Found(Unread::Unknown(why)))
            }
        }
    }

    fn visible_end(&self, data: &PartitionData) -> i64 {
        match data.last_stable_offset {
            _ if self.is_uncommitted => data.high_watermark,
            // Old logs without transactions have no last stable offset.
            -1 => data.high_watermark,
            stable => stable,
        }
    }

    fn scan(&mut self, data: &PartitionData) -> Result<Next, BatchError> {
        if self.offset >= self.end {
            return Ok(Next::Found(Unread::Nothing));
        }
        if self.offset >= self.visible_end(data) {
            self.is_uncommitted = true;
            // A new leader's high watermark can briefly lag behind the committed offsets.
            let is_all = self.offset >= data.high_watermark;
            let why = || format!("the leader shows no more than {} offsets", data.high_watermark);
            return Ok(if is_all { Next::Found(Unread::Unknown(why())) } else { Next::Continue });
        }
        let came = data.records.as_ref().and_then(|records| records.inline()).cloned().unwrap_or_default();
        let bytes = match up_convert(&came) {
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
        self.first_record(data, bytes.slice(..whole))
    }

    /// Looks for a record in complete batches. If there is none, the search continues after them.
    fn first_record(&mut self, data: &PartitionData, whole: bytes::Bytes) -> Result<Next, BatchError> {
        let aborted = data.aborted_transactions.iter().flatten();
        let mut aborted: Vec<(i64, i64)> = aborted.map(|one| (one.producer_id, one.first_offset)).collect();
        aborted.order_by_key(|&(_, first_offset)| first_offset);
        let (partition, _) = &self.origin;
        let fetched = Fetched {
            topic: partition.topic.as_str().into(),
            partition: partition.partition,
            from: self.offset,
            end: self.end,
            batches: whole,
            log_start: data.log_start_offset,
            last_stable: data.last_stable_offset,
            high_watermark: data.high_watermark,
            aborted,
            follows_failure: false,
        };
        Ok(match fetched.first_timestamp().map_err(|(_, error)| error)? {
            Some(written_ms) => Next::Found(Unread::since(written_ms)),
            None => {
                self.offset = fetched.next_position().0;
                self.is_alone = false;
                self.bytes_max = self.bytes_max.saturating_mul(4).min(BYTES_MAX);
                if self.offset >= self.end { Next::Found(Unread::Nothing) } else { Next::Continue }
            }
        })
    }

    async fn on_empty_fetch(mut self, cluster: &Cluster, data: &PartitionData) -> (Self, Next) {
        // A monitor does not wait for a tier.
        if self.is_remote {
            let why = "the leader does not deliver what it has in remote storage".to_owned();
            return (self, Next::Found(Unread::Unknown(why)));
        }
        let offsets = self.offset..self.end.min(self.visible_end(data));
        let is_gap = gap::is_in(&data.unknown_tags);
        match cluster.judge_empty_fetch(&mut self.empty_fetches, &self.origin.0, offsets, is_gap).await {
            Ok(EmptyFetch::Gap(end)) if end >= self.end => return (self, Next::Found(Unread::Nothing)),
            Ok(EmptyFetch::Gap(end)) => self.offset = end,
            Ok(EmptyFetch::Inconclusive) => {}
            Ok(EmptyFetch::Remote) => self.is_remote = true,
            Err(error) => return self.failed(&error),
        }
        (self, Next::Continue)
    }
}

#[cfg(test)]
mod tests;
