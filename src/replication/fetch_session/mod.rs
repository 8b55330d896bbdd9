//! The broker's cache of incremental fetch sessions (KIP-227). A session stores the partitions that a client fetches,
//! so that requests and responses contain only what has changed.
//!
//! A client identifies its session by id and epoch. The epoch increases by one with each fetch, and any other epoch is
//! rejected. The cache has `max.incremental.fetch.session.cache.slots` slots, and a limit on the memory of consumers'
//! sessions. A session ends after [`EVICTION_MS`] without a fetch. In a full cache, a new one evicts those of lower priority. Followers
//! have priority over consumers, and large sessions over small ones; a larger session of the same kind cannot evict a
//! recent one. A client that gets no session fetches without one.

mod session;

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;

use klamm_protocol::{ErrorCode, Str};
use klamm_types::Uuid;
use parking_lot::Mutex;

pub use self::session::FetchTerms;
use self::session::Session;
use crate::partition::Partition;
use crate::waiters::Waiter;

/// A session that was idle this long is dropped, and a larger session may evict one that is this old.
pub const EVICTION_MS: i64 = 120_000;
/// A session is not kept if its unknown and unauthorized partitions take more memory than this. Anyone can name those.
const UNKNOWN_BYTES_MAX: usize = 64 << 10;
/// The approximate memory of a partition in a session, without its topic name.
const PARTITION_BYTES: usize = 256;
/// The same with its name, its subscription and its part of a waiting fetch.
const SUBSCRIBED_PARTITION_BYTES: usize = 512;
const NO_SESSION: i32 = 0;
const FIRST_EPOCH: i32 = 0;
const FINAL_EPOCH: i32 = -1;
/// From this version on, requests identify topics by id.
const TOPIC_IDS_FROM: i16 = 13;

/// How a fetch identifies a topic: by id from version 13 on, by name before.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TopicKey {
    /// Empty if the id is used.
    pub name: Str,
    /// Zero if the name is used.
    pub id: Uuid,
}

/// The latest fetch parameters of one partition.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FetchItem {
    pub topic: TopicKey,
    pub partition: i32,
    /// The leader epoch that the client knows, or -1.
    pub current_leader_epoch: i32,
    pub fetch_offset: i64,
    /// The epoch of the client's last record, or -1.
    pub last_fetched_epoch: i32,
    /// A follower's log start offset, or -1.
    pub log_start_offset: i64,
    pub partition_max_bytes: i32,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Reader {
    Consumer,
    Follower,
}

/// The kind of client and the number of partitions. The lowest is evicted first.
type Priority = (Reader, usize);

/// The part of a partition's response that decides whether an incremental response includes it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Outcome {
    pub error_code: i16,
    /// -1 if unknown.
    pub high_watermark: i64,
    /// -1 if unknown.
    pub log_start_offset: i64,
    pub records_len: usize,
    /// The response has a diverging epoch or a preferred read replica.
    pub diverges: bool,
    /// The next fetch must read the partition, even if it does not change until then.
    pub is_behind: bool,
}

#[derive(Debug)]
pub struct SessionCache {
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    slots: usize,
    /// The partitions of all sessions of consumers.
    consumer_partitions: usize,
    consumer_partitions_max: usize,
    sessions: HashMap<i32, Entry>,
    by_use: BTreeSet<(i64, i32)>,
    by_priority: BTreeSet<(Priority, i32)>,
    random: fastrand::Rng,
}

#[derive(Debug)]
struct Entry {
    session: Arc<Mutex<Session>>,
    priority: Priority,
    created_ms: i64,
    used_ms: i64,
}

/// One fetch and its session.
#[derive(Debug)]
pub struct FetchContext {
    /// The partitions to read, in order. Those of an incremental fetch are set by [`FetchContext::refresh`].
    pub items: Vec<FetchItem>,
    kind: Kind,
}

#[derive(Debug)]
enum Kind {
    /// A full response, without a session.
    Sessionless,
    /// A full response that creates a session.
    Full { uses_topic_ids: bool },
    /// A response with only the changed partitions.
    Incremental { id: i32, session: Arc<Mutex<Session>>, epoch: i32 },
}

impl FetchContext {
    pub fn is_incremental(&self) -> bool {
        matches!(self.kind, Kind::Incremental { .. })
    }

    pub fn creates_session(&self) -> bool {
        matches!(self.kind, Kind::Full { .. })
    }

    /// `None` unless this is the latest fetch of a session.
    fn with_session<T>(&self, action: impl FnOnce(&mut Session) -> T) -> Option<T> {
        let Kind::Incremental { session, epoch, .. } = &self.kind else { return None };
        let mut session = session.lock();
        (session.epoch == *epoch).then(|| action(&mut session))
    }

    /// Has an incremental fetch read all partitions, if the last one that did had other `terms` or was `interval_ms` ago.
    pub fn plan_complete_pass(&self, terms: FetchTerms, now_ms: i64, interval_ms: i64) {
        self.with_session(|session| session.plan_complete_pass(terms, now_ms, interval_ms));
    }

    /// Sets the items of an incremental fetch to the partitions that may have something for the client.
    pub fn refresh(&mut self) {
        if self.is_incremental() {
            self.items = self.with_session(Session::pending_items).unwrap_or_default();
        }
    }

    /// Subscribes to the partition of each item. This precedes the read, so that no later change is missed.
    pub fn subscribe(&self, found: &[Result<Arc<Partition>, ErrorCode>], reader: Reader) {
        self.with_session(|session| session.subscribe(found, reader));
    }

    /// Before a wait: the items with nothing for the client are not read again until they change.
    pub fn drop_unchanged(&self, outcomes: &[Outcome]) {
        self.with_session(|session| session.drop_unchanged(outcomes));
    }

    /// Registers `waiter` with all partitions of an incremental fetch. Returns whether one has changed since the last refresh.
    pub fn wait_for_bytes(&self, waiter: &Waiter) -> bool {
        self.with_session(|session| session.changes.wait_for_bytes(waiter)).unwrap_or(false)
    }
}

impl SessionCache {
    /// `seed` makes session ids hard to guess.
    pub fn new(slots: usize, consumer_bytes_max: usize, seed: u64) -> Self {
        let inner = Inner {
            slots,
            consumer_partitions: 0,
            consumer_partitions_max: consumer_bytes_max / SUBSCRIBED_PARTITION_BYTES,
            sessions: HashMap::new(),
            by_use: BTreeSet::new(),
            by_priority: BTreeSet::new(),
            random: fastrand::Rng::with_seed(seed),
        };
        Self { inner: Mutex::new(inner) }
    }

    pub fn len(&self) -> usize {
        self.inner.lock().sessions.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn drop_idle(&self, now_ms: i64) {
        self.inner.lock().drop_idle(now_ms);
    }

    /// Applies a fetch request to its session.
    ///
    /// # Errors
    /// The top-level error code: an unknown session, a wrong epoch, or topic names and ids mixed.
    pub fn begin(
        &self,
        version: i16,
        session_id: i32,
        epoch: i32,
        items: Vec<FetchItem>,
        forgotten: &[(TopicKey, i32)],
        now_ms: i64,
    ) -> Result<FetchContext, ErrorCode> {
        let uses_topic_ids = version >= TOPIC_IDS_FROM;
        if epoch == FIRST_EPOCH || epoch == FINAL_EPOCH {
            if session_id != NO_SESSION {
                self.inner.lock().remove(session_id);
            }
            let kind = if epoch == FINAL_EPOCH { Kind::Sessionless } else { Kind::Full { uses_topic_ids } };
            return Ok(FetchContext { items, kind });
        }
        let session = self.inner.lock().touch(session_id, now_ms).ok_or(ErrorCode::FetchSessionIdNotFound)?;
        let mut locked = session.lock();
        if locked.epoch != epoch {
            return Err(ErrorCode::InvalidFetchSessionEpoch);
        }
        if locked.uses_topic_ids != uses_topic_ids {
            return Err(ErrorCode::FetchSessionTopicIdError);
        }
        // From here on, an earlier fetch that still runs leaves the session alone.
        locked.epoch = next_epoch(epoch);
        let size_before = locked.len();
        locked.update(items, forgotten);
        let size = locked.len();
        if size == 0 {
            drop(locked);
            self.inner.lock().remove(session_id);
            return Ok(FetchContext { items: Vec::new(), kind: Kind::Sessionless });
        }
        let epoch = locked.epoch;
        drop(locked);
        if size != size_before {
            self.inner.lock().resize(session_id, size);
        }
        Ok(FetchContext { items: Vec::new(), kind: Kind::Incremental { id: session_id, session, epoch } })
    }

    /// Completes a fetch, given one outcome per item. Returns the session id for the response, and which items the
    /// response must include.
    ///
    /// # Errors
    /// [`ErrorCode::InvalidFetchSessionEpoch`] if another fetch used the session in the meantime.
    pub fn finish(
        &self,
        context: FetchContext,
        outcomes: &[Outcome],
        reader: Reader,
        now_ms: i64,
    ) -> Result<(i32, Vec<bool>), ErrorCode> {
        assert!(context.items.len() == outcomes.len(), "one outcome for each item");
        let all = vec![true; outcomes.len()];
        let is_too_large = unknown_bytes(&context.items, outcomes) > UNKNOWN_BYTES_MAX;
        match context.kind {
            Kind::Sessionless => Ok((NO_SESSION, all)),
            Kind::Full { .. } if is_too_large => Ok((NO_SESSION, all)),
            Kind::Full { uses_topic_ids } => {
                let session = Session::new(uses_topic_ids, context.items, outcomes);
                Ok((self.inner.lock().insert(session, reader, now_ms), all))
            }
            Kind::Incremental { id, session, epoch } => {
                if is_too_large {
                    // The client learns of it with its next fetch, as of any eviction.
                    self.inner.lock().remove(id);
                }
                let mut session = session.lock();
                if session.epoch != epoch {
                    return Err(ErrorCode::InvalidFetchSessionEpoch);
                }
                Ok((id, session.record(outcomes)))
            }
        }
    }
}

impl Inner {
    fn touch(&mut self, id: i32, now_ms: i64) -> Option<Arc<Mutex<Session>>> {
        let entry = self.sessions.get_mut(&id)?;
        self.by_use.remove(&(entry.used_ms, id));
        entry.used_ms = now_ms;
        self.by_use.insert((now_ms, id));
        Some(Arc::clone(&entry.session))
    }

    fn remove(&mut self, id: i32) {
        if let Some(entry) = self.sessions.remove(&id) {
            self.by_use.remove(&(entry.used_ms, id));
            self.by_priority.remove(&(entry.priority, id));
            self.consumer_partitions -= consumer_partitions(entry.priority);
        }
    }

    fn drop_idle(&mut self, now_ms: i64) {
        while let Some(&(used_ms, oldest)) = self.by_use.first()
            && now_ms - used_ms > EVICTION_MS
        {
            self.remove(oldest);
        }
    }

    /// Removes a session that outgrows the cache. Its client learns of that with its next fetch.
    fn resize(&mut self, id: i32, partitions: usize) {
        let Some(entry) = self.sessions.get_mut(&id) else { return };
        self.by_priority.remove(&(entry.priority, id));
        self.consumer_partitions -= consumer_partitions(entry.priority);
        entry.priority.1 = partitions;
        self.by_priority.insert((entry.priority, id));
        self.consumer_partitions += consumer_partitions(entry.priority);
        if self.consumer_partitions > self.consumer_partitions_max {
            self.remove(id);
        }
    }

    /// Returns whether a session of this priority fits. Only then are others evicted for it.
    fn make_room(&mut self, priority: Priority, now_ms: i64) -> bool {
        self.drop_idle(now_ms);
        let mut partitions = self.consumer_partitions + consumer_partitions(priority);
        let mut evicted = Vec::new();
        let mut candidates = self.evictable(priority, now_ms);
        while self.sessions.len() - evicted.len() >= self.slots || partitions > self.consumer_partitions_max {
            let Some((other, id)) = candidates.next() else { return false };
            partitions -= consumer_partitions(other);
            evicted.push(id);
        }
        drop(candidates);
        evicted.into_iter().for_each(|id| self.remove(id));
        true
    }

    /// Returns the new session's id, or [`NO_SESSION`] if the cache is full.
    fn insert(&mut self, session: Session, reader: Reader, now_ms: i64) -> i32 {
        let priority = (reader, session.len());
        if !self.make_room(priority, now_ms) {
            return NO_SESSION;
        }
        self.consumer_partitions += consumer_partitions(priority);
        let id = self.unused_id();
        let session = Arc::new(Mutex::new(session));
        self.sessions.insert(id, Entry { session, priority, created_ms: now_ms, used_ms: now_ms });
        self.by_use.insert((now_ms, id));
        self.by_priority.insert((priority, id));
        id
    }

    /// The sessions that a new one of this priority may evict, the lowest first.
    fn evictable(&self, priority: Priority, now_ms: i64) -> impl Iterator<Item = (Priority, i32)> {
        let lesser = self.by_priority.iter().copied().take_while(move |(other, _)| *other < priority);
        lesser.filter(move |((reader, _), id)| {
            let created_ms = self.sessions.get(id).map_or(now_ms, |entry| entry.created_ms);
            *reader < priority.0 || now_ms - created_ms > EVICTION_MS
        })
    }

    fn unused_id(&mut self) -> i32 {
        loop {
            let id = self.random.i32(NO_SESSION + 1..);
            if !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }
}

/// Followers' sessions do not count, because the number of replicas bounds them.
fn consumer_partitions((reader, partitions): Priority) -> usize {
    if reader == Reader::Consumer { partitions } else { 0 }
}

fn unknown_bytes(items: &[FetchItem], outcomes: &[Outcome]) -> usize {
    let codes =
        [ErrorCode::UnknownTopicOrPartition, ErrorCode::UnknownTopicId, ErrorCode::TopicAuthorizationFailed]
            .map(ErrorCode::code);
    let unknown = items.iter().zip(outcomes).filter(|(_, outcome)| codes.contains(&outcome.error_code));
    unknown.map(|(item, _)| PARTITION_BYTES + item.topic.name.len()).sum()
}

fn next_epoch(epoch: i32) -> i32 {
    if epoch == i32::MAX { 1 } else { epoch + 1 }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn item(topic: &'static str, partition: i32, fetch_offset: i64) -> FetchItem {
        FetchItem {
            topic: TopicKey { name: Str::from(topic), id: Uuid::ZERO },
            partition,
            current_leader_epoch: -1,
            fetch_offset,
            last_fetched_epoch: -1,
            log_start_offset: -1,
            partition_max_bytes: 1 << 20,
        }
    }

    fn outcome(high_watermark: i64, records_len: usize) -> Outcome {
        Outcome {
            error_code: 0,
            high_watermark,
            log_start_offset: 0,
            records_len,
            diverges: false,
            is_behind: true,
        }
    }

    fn begin(
        cache: &SessionCache,
        ids: (i32, i32),
        items: Vec<FetchItem>,
    ) -> Result<FetchContext, ErrorCode> {
        let mut context = cache.begin(12, ids.0, ids.1, items, &[], 0)?;
        context.refresh();
        Ok(context)
    }

    /// A session over a-0 and b-0, after a full response.
    fn opened(cache: &SessionCache) -> i32 {
        let context = begin(cache, (0, 0), vec![item("a", 0, 0), item("b", 0, 0)]).unwrap();
        let (id, changed) =
            cache.finish(context, &[outcome(5, 0), outcome(5, 0)], Reader::Consumer, 0).unwrap();
        assert!(id > 0);
        assert_eq!(changed, [true, true], "a full fetch is answered in full");
        id
    }

    #[test]
    fn an_incremental_response_has_only_changed_partitions() {
        let cache = SessionCache::new(10, usize::MAX, 1);
        let id = opened(&cache);
        let context = begin(&cache, (id, 1), vec![]).unwrap();
        assert_eq!(context.items.len(), 2, "what was named before need not be named again");
        let (_, changed) =
            cache.finish(context, &[outcome(5, 0), outcome(6, 100)], Reader::Consumer, 0).unwrap();
        assert_eq!(changed, [false, true]);

        let context = begin(&cache, (id, 2), vec![item("a", 0, 7)]).unwrap();
        assert_eq!(context.items[0], item("a", 0, 7), "who got records goes to the end");
        let error = Outcome { error_code: 3, ..outcome(-1, 0) };
        assert_eq!(
            cache.finish(context, &[error, outcome(6, 0)], Reader::Consumer, 0).unwrap().1,
            [true, false]
        );
        let context = begin(&cache, (id, 3), vec![]).unwrap();
        let changed = cache.finish(context, &[outcome(5, 0), outcome(6, 0)], Reader::Consumer, 0).unwrap().1;
        assert_eq!(changed, [true, false], "after an error everything is news");
    }

    #[test]
    fn an_idle_partition_is_read_only_if_it_is_named_or_in_a_complete_pass() {
        let cache = SessionCache::new(10, usize::MAX, 1);
        let id = opened(&cache);
        let mut epoch = 0;
        let mut read = |items, cluster_changes, now_ms| {
            epoch += 1;
            let mut context = begin(&cache, (id, epoch), items).unwrap();
            let terms = FetchTerms {
                version: 12,
                replica: None,
                isolation: crate::Isolation::Committed,
                rack: None,
                authorization: Default::default(),
                cluster_changes,
            };
            context.plan_complete_pass(terms, now_ms, 100);
            context.refresh();
            let idle = vec![Outcome { is_behind: false, ..outcome(5, 0) }; context.items.len()];
            cache.finish(context, &idle, Reader::Consumer, 0).unwrap().1.len()
        };
        assert_eq!([read(vec![], 0, 0), read(vec![], 0, 1), read(vec![item("b", 0, 5)], 0, 2)], [2, 0, 1]);
        assert_eq!([read(vec![], 1, 3), read(vec![], 1, 102), read(vec![], 1, 103)], [2, 0, 2]);
    }

    #[test]
    fn a_session_checks_its_epoch_and_its_use_of_topic_ids() {
        let cache = SessionCache::new(10, usize::MAX, 1);
        let id = opened(&cache);
        let rejected = |result: Result<FetchContext, ErrorCode>| result.unwrap_err();
        assert_eq!(rejected(begin(&cache, (id, 2), vec![])), ErrorCode::InvalidFetchSessionEpoch);
        assert_eq!(rejected(begin(&cache, (id ^ 1, 1), vec![])), ErrorCode::FetchSessionIdNotFound);
        let with_ids = cache.begin(13, id, 1, vec![], &[], 0);
        assert_eq!(rejected(with_ids), ErrorCode::FetchSessionTopicIdError);
        let first = begin(&cache, (id, 1), vec![]).unwrap();
        let second = begin(&cache, (id, 2), vec![]).unwrap();
        let outcomes = [outcome(5, 0), outcome(5, 0)];
        assert_eq!(
            cache.finish(first, &outcomes, Reader::Consumer, 0).unwrap_err(),
            ErrorCode::InvalidFetchSessionEpoch
        );
        assert!(cache.finish(second, &outcomes, Reader::Consumer, 0).is_ok());
    }

    #[test]
    fn a_session_ends_when_it_is_closed_or_empty() {
        let cache = SessionCache::new(10, usize::MAX, 1);
        let id = opened(&cache);
        assert!(begin(&cache, (id, FINAL_EPOCH), vec![]).unwrap().items.is_empty());
        assert!(cache.is_empty());
        let id = opened(&cache);
        let forgotten: Vec<_> = ["a", "b"].map(|t| (item(t, 0, 0).topic, 0)).into();
        let context = cache.begin(12, id, 1, vec![], &forgotten, 0).unwrap();
        assert_eq!(cache.finish(context, &[], Reader::Consumer, 0).unwrap(), (0, vec![]));
        assert!(cache.is_empty());
    }

    #[test]
    fn a_full_cache_evicts_only_idle_sessions() {
        let cache = SessionCache::new(1, usize::MAX, 1);
        let id = opened(&cache);
        let open_at = |now_ms| {
            let context = cache.begin(12, 0, 0, vec![item("c", 0, 0)], &[], now_ms).unwrap();
            cache.finish(context, &[outcome(0, 0)], Reader::Consumer, now_ms).unwrap().0
        };
        assert_eq!(open_at(EVICTION_MS), 0, "the client goes on without a session");
        assert!(open_at(EVICTION_MS + 1) > 0);
        assert_eq!(begin(&cache, (id, 1), vec![]).unwrap_err(), ErrorCode::FetchSessionIdNotFound);
    }

    #[test]
    fn a_full_cache_prefers_followers_and_large_sessions() {
        let cache = SessionCache::new(2, usize::MAX, 1);
        let open = |reader, partitions, now_ms| {
            let items = (0..partitions).map(|partition| item("t", partition, 0)).collect::<Vec<_>>();
            let outcomes = vec![outcome(0, 0); items.len()];
            let context = cache.begin(12, 0, 0, items, &[], now_ms).unwrap();
            cache.finish(context, &outcomes, reader, now_ms).unwrap().0
        };
        // Whether the session exists. The check itself counts as a use.
        let has = |id, now_ms| cache.inner.lock().touch(id, now_ms).is_some();
        let small = open(Reader::Consumer, 1, 0);
        let large = open(Reader::Consumer, 3, 0);
        assert_eq!(open(Reader::Consumer, 9, 1), NO_SESSION, "the others are young");
        let follower = open(Reader::Follower, 1, 1);
        assert!(
            follower != NO_SESSION && !has(small, 1),
            "a follower takes the smallest consumer's place at once"
        );

        let later = EVICTION_MS + 1;
        assert!(has(large, later) && has(follower, later));
        assert_eq!(open(Reader::Consumer, 3, later), NO_SESSION, "no larger than the one that is there");
        let larger = open(Reader::Consumer, 4, later);
        assert!(larger != NO_SESSION && !has(large, later) && has(follower, later));
        // A session's priority follows its current size.
        begin(&cache, (larger, 1), (4..8).map(|partition| item("t", partition, 0)).collect()).unwrap();
        assert_eq!(cache.inner.lock().sessions[&larger].priority, (Reader::Consumer, 8));
    }

    #[test]
    fn epochs_wrap_past_the_reserved_ones() {
        assert_eq!(next_epoch(i32::MAX), 1);
        assert_eq!(next_epoch(0), 1);
    }

    #[test]
    fn a_fetch_fails_if_the_next_one_has_emptied_its_session() {
        let cache = SessionCache::new(10, usize::MAX, 1);
        let id = opened(&cache);
        let running = begin(&cache, (id, 1), vec![]).unwrap();
        let all = ["a", "b"].map(|name| (item(name, 0, 0).topic, 0));
        cache.begin(12, id, 2, Vec::new(), &all, 0).unwrap();
        let finished = cache.finish(running, &[outcome(5, 0); 2], Reader::Consumer, 0);
        assert_eq!(finished, Err(ErrorCode::InvalidFetchSessionEpoch));
    }

    #[test]
    fn the_memory_of_consumers_sessions_is_limited_and_idle_ones_free_it() {
        let cache = SessionCache::new(10, 3 * SUBSCRIBED_PARTITION_BYTES, 1);
        let open = |reader| {
            let context = begin(&cache, (0, 0), vec![item("a", 0, 0), item("b", 0, 0)]).unwrap();
            cache.finish(context, &[outcome(5, 0); 2], reader, 0).unwrap().0
        };
        let id = opened(&cache);
        assert_eq!(open(Reader::Consumer), NO_SESSION);
        assert_ne!(open(Reader::Follower), NO_SESSION);
        begin(&cache, (id, 1), vec![item("c", 0, 0), item("d", 0, 0)]).unwrap();
        assert_eq!(begin(&cache, (id, 2), vec![]).unwrap_err(), ErrorCode::FetchSessionIdNotFound);
        opened(&cache);
        cache.drop_idle(EVICTION_MS);
        assert_eq!(cache.len(), 2);
        cache.drop_idle(EVICTION_MS + 1);
        assert_eq!((cache.len(), { cache.inner.lock().consumer_partitions }), (0, 0));
    }
}
