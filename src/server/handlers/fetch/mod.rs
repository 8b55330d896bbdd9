//! Fetch (1), versions 4 to 18: whole record batches, sent from the page cache.
//!
//! A fetch waits up to `max_wait_ms` for `min_bytes`, without polling (Kafka's purgatory). The first partition with
//! records returns at least one batch, regardless of the limits. Fetch sessions follow KIP-227. The offsets of one
//! partition in a response are a consistent snapshot. A consumer gets no record at or above the high watermark, or with
//! read_committed the last stable offset. A follower reads to the log end, and its fetch offset reports its progress. A
//! consumer that sends its rack may be redirected to a closer replica (KIP-392), which serves it up to that replica's
//! high watermark. Records in the tier are sent once they are in memory; a response with other records does not wait for them.
//!
//! An incremental fetch reads only the partitions that its session has pending, and skips one that is waiting for the disk.

mod lookup;
mod response;

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use klamm_net::Reply;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::mirror::is_marked;
use klamm_protocol::{DecodeError, ErrorCode};
use klamm_replication::fetch_session::{FetchContext, FetchTerms, Reader};
use klamm_replication::{
    FetchItem, Isolation, Partition, PartitionError, ReadOutcome, ReadSpec, ReplicaFetch, Waiter,
};
use klamm_storage::Region;
use klamm_types::{Offset, duration_of_ms};

use self::lookup::{Lookup, forgotten_of, items_of};
use self::response::rejected;
use super::nearest_replica;
use crate::access::client_quotas::Charge;
use crate::broker::Broker;
use crate::request::call::Call;
use crate::request::session::Session;

/// The first version with a rack id and with fetching from followers.
const RACKS_FROM: i16 = 11;
/// A session reads all of its partitions this often, and at least ten times in `replica.lag.time.max.ms`.
const COMPLETE_PASS_INTERVAL_MS: i64 = 1_000;
/// A fetch that repeats more partitions than this does not wait.
const REPEATED_MAX: usize = 1_000;
/// The most that a consumer gets, beyond one batch, while the pool of responses is full.
const SCARCE_MEMORY_BYTES_MAX: usize = 16 << 10;
/// A longer wait ends early if other requests need its memory.
const UNINTERRUPTED_WAIT: Duration = Duration::from_secs(1);

/// Responds immediately if there is enough data, and otherwise waits for more.
pub fn handle(broker: &Arc<Broker>, _: &mut Session, mut call: Call) -> Result<Reply, DecodeError> {
    let request: FetchRequest = call.decode()?;
    let items = items_of(&request, call.version);
    let forgotten = forgotten_of(&request, call.version);
    let now_ms = broker.core.clock.now_ms();
    let context = match broker.sessions.begin(
        call.version,
        request.session_id,
        request.session_epoch,
        items,
        &forgotten,
        now_ms,
    ) {
        Ok(context) => context,
        Err(error) => return Ok(call.reply(&rejected(error))),
    };
    call.forget_frame();
    let mut fetch = Fetch::new(broker, call, &request, context);
    fetch.plan_complete_pass(broker);
    let attempt = fetch.read(broker, true);
    if fetch.is_enough(&attempt) {
        return Ok(Reply::Now(fetch.respond(broker, attempt)));
    }
    let broker = Arc::clone(broker);
    Ok(Reply::Later(Box::pin(async move {
        let attempt = fetch.wait(&broker, attempt).await;
        fetch.respond(&broker, attempt)
    })))
}

/// One request in progress.
struct Fetch {
    call: Call,
    context: FetchContext,
    lookup: Lookup,
    /// One for each item of the context.
    found: Vec<Result<Arc<Partition>, ErrorCode>>,
    /// The partitions that have been busy since the first read, and so have not learned of the follower's offset.
    unreported: Vec<Arc<Partition>>,
    isolation: Isolation,
    /// The client is `klamm backup` or `klamm mirror`.
    is_copier: bool,
    /// The follower's broker id and broker epoch.
    replica: Option<(i32, i64)>,
    /// The consumer's rack, if a preferred read replica may be chosen.
    rack: Option<String>,
    max_bytes: usize,
    /// The pool of responses was full at the last read, so a consumer gets few records, and none from the tier.
    lacks_memory: bool,
    /// The request's `max_bytes` is negative.
    is_negative: bool,
    min_bytes: usize,
    max_wait: Duration,
}

/// `None` if the partition was busy.
type Read = Result<Option<ReadOutcome>, ErrorCode>;

/// The result of reading the items once.
struct Attempt {
    reads: Vec<Read>,
    bytes: usize,
    /// There is an error, a diverging epoch or a preferred replica, so respond immediately.
    is_news: bool,
    /// Records are on their way from the tier.
    awaits_tier: bool,
}

impl Fetch {
    fn new(broker: &Arc<Broker>, mut call: Call, request: &FetchRequest, context: FetchContext) -> Self {
        let replica = match (request.replica_state.replica_id, request.replica_id) {
            (id, _) if id >= 0 => Some((id, request.replica_state.replica_epoch)),
            (_, id) if id >= 0 => Some((id, -1)),
            _ => None,
        };
        // Fetching as a follower requires CLUSTER_ACTION.
        let authorization =
            if replica.is_some() { call.authorization.as_broker() } else { Ok(call.authorization.clone()) };
        let authorization = authorization.map_err(|_| ErrorCode::TopicAuthorizationFailed);
        if replica.is_some() && authorization.is_ok() {
            // Replication has its own throttles.
            call.charge = None;
        }
        let mut lookup = Lookup::new(authorization, call.version);
        let found = lookup.find(broker, &context.items);
        let rack = nearest_replica::rack_of(&broker.core, &request.rack_id).filter(|_| replica.is_none());
        let quota_bytes = call.charge.as_ref().map_or(usize::MAX, Charge::fetch_bytes_max);
        let max_bytes = usize::try_from(request.max_bytes).unwrap_or(0);
        let max_bytes = max_bytes.min(broker.core.config().fetch_max_bytes as usize).min(quota_bytes);
        Self {
            call,
            context,
            lookup,
            found,
            unreported: Vec::new(),
            isolation: if request.isolation_level == 1 {
                Isolation::Committed
            } else {
                Isolation::Uncommitted
            },
            is_copier: is_marked(&request.unknown_tags),
            replica,
            rack,
            max_bytes,
            lacks_memory: false,
            is_negative: request.max_bytes < 0,
            min_bytes: usize::try_from(request.min_bytes).unwrap_or(0).min(max_bytes),
            max_wait: duration_of_ms(request.max_wait_ms),
        }
    }

    fn reader(&self) -> Reader {
        if self.replica.is_some() { Reader::Follower } else { Reader::Consumer }
    }

    fn plan_complete_pass(&self, broker: &Broker) {
        let core = &broker.core;
        let terms = FetchTerms {
            version: self.call.version,
            replica: self.replica,
            isolation: self.isolation,
            rack: self.rack.clone(),
            authorization: self.call.authorization.clone(),
            cluster_changes: core.partitions.cluster_changes(),
        };
        let interval_ms = COMPLETE_PASS_INTERVAL_MS.min(core.config().replication.lag_time_max_ms / 10);
        self.context.plan_complete_pass(terms, core.clock.elapsed_ms(), interval_ms);
    }

    /// Reads the items. Only the first read updates the follower's state.
    fn read(&mut self, broker: &Broker, is_first: bool) -> Attempt {
        if self.context.is_incremental() {
            self.context.refresh();
            self.found = self.lookup.find(broker, &self.context.items);
            self.context.subscribe(&self.found, self.reader());
        }
        self.lacks_memory = self.replica.is_none() && broker.pools.responses.is_full();
        if self.lacks_memory {
            broker.pools.responses.note_shortage(broker.core.clock.elapsed());
            self.max_bytes = self.max_bytes.min(SCARCE_MEMORY_BYTES_MAX);
            self.min_bytes = self.min_bytes.min(self.max_bytes);
        }
        let unreported = std::mem::take(&mut self.unreported);
        let mut attempt = Attempt {
            reads: Vec::with_capacity(self.found.len()),
            bytes: 0,
            is_news: false,
            awaits_tier: false,
        };
        for (item, found) in self.context.items.iter().zip(&self.found) {
            let read = match found {
                Ok(partition) => {
                    let count = is_first || unreported.iter().any(|it| Arc::ptr_eq(it, partition));
                    let read = self.read_one(broker, item, partition, attempt.bytes, count);
                    if count && matches!(read, Ok(None)) {
                        self.unreported.push(Arc::clone(partition));
                    }
                    read
                }
                Err(code) => Err(*code),
            };
            match &read {
                Ok(None) => {}
                Ok(Some(outcome)) => {
                    attempt.bytes += outcome.len() + outcome.left_out;
                    attempt.is_news |= outcome.diverging.is_some() || outcome.preferred_replica.is_some();
                    attempt.awaits_tier |= outcome.is_remote;
                }
                Err(_) => attempt.is_news = true,
            }
            attempt.reads.push(read);
        }
        attempt
    }

    fn read_one(
        &self,
        broker: &Broker,
        item: &FetchItem,
        partition: &Arc<Partition>,
        bytes_so_far: usize,
        count: bool,
    ) -> Read {
        let partition_max = usize::try_from(item.partition_max_bytes).unwrap_or(0);
        let spec = ReadSpec {
            from: Offset(item.fetch_offset),
            max_bytes: partition_max.min(self.max_bytes.saturating_sub(bytes_so_far)),
            at_least_one: bytes_so_far == 0,
            isolation: self.isolation,
            current_leader_epoch: item.current_leader_epoch,
            last_fetched_epoch: item.last_fetched_epoch,
            leader_only: self.call.version < RACKS_FROM,
            skips_if_busy: self.context.is_incremental()
                || (self.replica.is_some() && self.context.creates_session()),
        };
        let read = match self.replica {
            Some((replica, broker_epoch)) => {
                let fetch = ReplicaFetch {
                    replica,
                    broker_epoch,
                    fetch_offset: spec.from,
                    log_start_offset: Offset(item.log_start_offset),
                };
                read_for_replica(broker, partition, spec, &fetch, count)
            }
            None if self.is_copier => partition.read_for_copier(&spec),
            None => partition.read(&spec),
        };
        // A full response cannot omit a partition, so the follower gets an error and retries.
        if matches!(read, Err(PartitionError::Busy)) && self.context.is_incremental() {
            return Ok(None);
        }
        let mut outcome = read.map_err(|error| {
            broker.core.note_failure(partition, &error);
            error.code()
        })?;
        if outcome.is_remote && !self.lacks_memory {
            add_remote_records(broker, partition, &spec, &mut outcome)?;
        }
        if !outcome.is_empty() && (self.is_negative || item.partition_max_bytes < 0) {
            // As in Kafka. A negative limit would otherwise silently return one batch at a time.
            return Err(ErrorCode::UnknownServerError);
        }
        if let Some(rack) = &self.rack {
            outcome.preferred_replica = nearest_replica::choose(&broker.core, partition, spec.from, rack);
            if outcome.preferred_replica.is_some() {
                outcome.region = None;
                outcome.left_out = 0;
            }
        }
        Ok(Some(outcome))
    }

    fn is_enough(&self, attempt: &Attempt) -> bool {
        let awaits_tier = attempt.awaits_tier && attempt.bytes == 0;
        attempt.is_news
            || (!awaits_tier && (attempt.bytes >= self.min_bytes || self.max_wait.is_zero()))
            || (!self.context.is_incremental() && (self.context.items.is_empty() || self.is_inflated()))
    }

    /// Whether it names many partitions more than once. It would hold memory in proportion for as long as it waits.
    fn is_inflated(&self) -> bool {
        let distinct = || self.found.iter().flatten().map(Arc::as_ptr).collect::<HashSet<_>>().len();
        self.found.len() > REPEATED_MAX && self.found.len() - distinct() > REPEATED_MAX
    }

    /// Waits for more data than `attempt` has found, the timeout, or shutdown.
    async fn wait(&mut self, broker: &Arc<Broker>, mut attempt: Attempt) -> Attempt {
        let tier_wait =
            duration_of_ms(if attempt.awaits_tier { broker.core.config().tier.fetch_wait_ms } else { 0 });
        let mut deadline = broker.core.clock.wait(self.max_wait.max(tier_wait));
        let mut stopping = std::pin::pin!(broker.core.stopping());
        let may_be_interrupted = self.replica.is_none() && self.max_wait > UNINTERRUPTED_WAIT;
        let mut interrupted = std::pin::pin!(memory_is_needed(broker));
        loop {
            let bytes = attempt.bytes;
            self.context.drop_unchanged(&attempt.outcomes());
            let missing = self.min_bytes.saturating_sub(bytes).max(1);
            let waiter = Waiter::new(i64::try_from(missing).unwrap_or(i64::MAX));
            if self.register(&waiter) {
                attempt = self.read(broker, false);
                if self.is_enough(&attempt) {
                    return attempt;
                }
                if attempt.bytes != bytes {
                    // Data arrived before the waiter was registered, so it would wait for too much.
                    continue;
                }
            }
            drop(attempt);
            let is_over = tokio::select! {
                biased;
                () = &mut deadline => true,
                () = waiter => false,
                () = &mut interrupted, if may_be_interrupted => true,
                () = &mut stopping => true,
            };
            attempt = self.read(broker, false);
            if is_over || self.is_enough(&attempt) {
                return attempt;
            }
        }
    }

    /// Returns whether a partition may have changed since it was read.
    fn register(&self, waiter: &Waiter) -> bool {
        if self.context.is_incremental() {
            return self.context.wait_for_bytes(waiter);
        }
        for partition in self.found.iter().flatten() {
            match self.reader() {
                Reader::Follower => partition.wait_for_append(waiter),
                Reader::Consumer => partition.wait_for_bytes(waiter),
            }
        }
        true
    }
}

/// Resolves once other requests wait for memory, but not before [`UNINTERRUPTED_WAIT`].
async fn memory_is_needed(broker: &Broker) {
    loop {
        broker.core.clock.wait(UNINTERRUPTED_WAIT).await;
        if broker.pools.has_waiting_requests() {
            return;
        }
    }
}

/// Leaves `outcome` remote if its records are not in memory yet.
fn add_remote_records(
    broker: &Broker,
    partition: &Arc<Partition>,
    spec: &ReadSpec,
    outcome: &mut ReadOutcome,
) -> Result<(), ErrorCode> {
    let limits = (spec.max_bytes, spec.at_least_one);
    let Some(records) = broker.core.remote.read(partition, spec.isolation, spec.from, limits) else {
        return Ok(());
    };
    let records = records.map_err(|error| error.code)?;
    outcome.is_remote = false;
    outcome.region = Some(Region::Bytes(records.bytes)).filter(|region| !region.is_empty());
    if let Some(aborted) = &mut outcome.aborted {
        aborted.extend(records.aborted.iter().map(|it| (it.producer_id, it.first_offset)));
    }
    Ok(())
}

/// Reads for a follower. A throttled follower gets nothing while the quota is exceeded.
fn read_for_replica(
    broker: &Broker,
    partition: &Arc<Partition>,
    mut spec: ReadSpec,
    fetch: &ReplicaFetch,
    count: bool,
) -> Result<ReadOutcome, PartitionError> {
    let is_throttled =
        partition.config().leader_throttled.contains(partition.id().partition, broker.core.id.0)
            && !partition.is_in_sync(fetch.replica);
    let now_ms = broker.core.clock.elapsed_ms();
    if is_throttled
        && broker.leader_throttle.is_exceeded(now_ms, broker.core.config().replication.leader_throttled_rate)
    {
        spec.max_bytes = 0;
        spec.at_least_one = false;
    }
    let (outcome, proposes) = partition.read_for_replica(&spec, fetch, count)?;
    if is_throttled {
        broker.leader_throttle.record(now_ms, outcome.len());
    }
    if proposes {
        broker.isr.enqueue(partition);
    }
    Ok(outcome)
}
