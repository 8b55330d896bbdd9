//! The broker's cache of incremental fetch sessions (KIP-227). A session stores the partitions that a client fetches,
//! so that requests and responses contain only what has changed.
//!
//! A client identifies its session by id and epoch. The epoch increases by one with each fetch, and any other epoch is
//! rejected. The cache has `max.incremental.fetch.session.cache.slots` slots. When it is full, a new session evicts the
//! least recently used one if that was idle for more than [`EVICTION_MS`], or else one of lower priority. Followers
//! have priority over consumers, and large sessions over small ones; a larger session of the same kind cannot evict a
//! recent one. A client that gets no session fetches without one.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use klamm_protocol::{ErrorCode, Str};
use klamm_types::Uuid;
use parking_lot::Mutex;

/// Any session may evict one that was idle this long, and a larger session may evict one that is this old.
pub const EVICTION_MS: i64 = 120_000;
/// A session is not kept if its unknown and unauthorized partitions take more memory than this. Anyone can name those.
const UNKNOWN_BYTES_MAX: usize = 64 << 10;
/// The approximate memory of a partition in a session, without its topic name.
const PARTITION_BYTES: usize = 256;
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
}

#[derive(Debug)]
pub struct SessionCache {
    slots: usize,
    inner: Mutex<Inner>,
}

#[derive(Debug)]
struct Inner {
    sessions: HashMap<i32, Entry>,
    by_use: BTreeSet<(i64, i32)>,
    by_priority: BTreeSet<(Priority, i32)>,
    random: u64,
}

#[derive(Debug)]
struct Entry {
    session: Arc<Mutex<Session>>,
    priority: Priority,
    created_ms: i64,
    used_ms: i64,
}

#[derive(Debug)]
struct Session {
    epoch: i32,
    uses_topic_ids: bool,
    /// The order of service. A partition that returned records moves to the end, for fairness.
    order: BTreeMap<u64, Cached>,
    index: HashMap<(TopicKey, i32), u64>,
    next_order: u64,
}

#[derive(Debug)]
struct Cached {
    item: FetchItem,
    /// The last value sent to the client; -1 forces it to be sent again.
    high_watermark: i64,
    log_start_offset: i64,
}

/// One fetch and its session.
#[derive(Debug)]
pub struct FetchContext {
    /// The partitions to read, in order.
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

impl SessionCache {
    /// `seed` makes session ids hard to guess.
    pub fn new(slots: usize, seed: u64) -> Self {
        let inner = Inner {
            sessions: HashMap::new(),
            by_use: BTreeSet::new(),
            by_priority: BTreeSet::new(),
            random: seed,
        };
        Self { slots, inner: Mutex::new(inner) }
    }

    pub fn len(&self) -> usize {
        self.inner.lock().sessions.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Applies a fetch request to its session, and returns the partitions to read.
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
        let changes = !(items.is_empty() && forgotten.is_empty());
        locked.update(items, forgotten);
        if locked.order.is_empty() {
            drop(locked);
            self.inner.lock().remove(session_id);
            return Ok(FetchContext { items: Vec::new(), kind: Kind::Sessionless });
        }
        locked.epoch = next_epoch(epoch);
        let items: Vec<FetchItem> = locked.order.values().map(|cached| cached.item.clone()).collect();
        let epoch = locked.epoch;
        drop(locked);
        if changes {
            self.inner.lock().resize(session_id, items.len());
        }
        Ok(FetchContext { items, kind: Kind::Incremental { id: session_id, session, epoch } })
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
            Kind::Incremental { id, .. } if is_too_large => {
                // The client learns of it with its next fetch, as of any eviction.
                self.inner.lock().remove(id);
                Ok((id, all))
            }
            Kind::Full { uses_topic_ids } => {
                let session = Session::new(uses_topic_ids, context.items, outcomes);
                Ok((self.inner.lock().insert(self.slots, session, reader, now_ms), all))
            }
            Kind::Incremental { id, session, epoch } => {
                let mut session = session.lock();
                if session.epoch != epoch {
                    return Err(ErrorCode::InvalidFetchSessionEpoch);
                }
                let items = context.items.iter().zip(outcomes);
                Ok((id, items.map(|(item, outcome)| session.record(item, outcome)).collect()))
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
        }
    }

    fn resize(&mut self, id: i32, partitions: usize) {
        if let Some(entry) = self.sessions.get_mut(&id) {
            self.by_priority.remove(&(entry.priority, id));
            entry.priority.1 = partitions;
            self.by_priority.insert((entry.priority, id));
        }
    }

    /// Returns the new session's id, or [`NO_SESSION`] if the cache is full.
    fn insert(&mut self, slots: usize, session: Session, reader: Reader, now_ms: i64) -> i32 {
        let priority = (reader, session.order.len());
        if self.sessions.len() >= slots {
            match self.evictable(priority, now_ms) {
                Some(other) => self.remove(other),
                None => return NO_SESSION,
            }
        }
        let id = self.unused_id();
        let session = Arc::new(Mutex::new(session));
        self.sessions.insert(id, Entry { session, priority, created_ms: now_ms, used_ms: now_ms });
        self.by_use.insert((now_ms, id));
        self.by_priority.insert((priority, id));
        id
    }

    /// The session that a new one of this priority may evict.
    fn evictable(&self, priority: Priority, now_ms: i64) -> Option<i32> {
        if let Some(&(used_ms, oldest)) = self.by_use.first()
            && now_ms - used_ms > EVICTION_MS
        {
            return Some(oldest);
        }
        let lesser = self.by_priority.iter().take_while(|(other, _)| *other < priority);
        let mut candidates = lesser.filter(|((reader, _), id)| {
            let created_ms = self.sessions.get(id).map_or(now_ms, |entry| entry.created_ms);
            *reader < priority.0 || now_ms - created_ms > EVICTION_MS
        });
        candidates.next().map(|(_, id)| *id)
    }

    fn unused_id(&mut self) -> i32 {
        loop {
            // SplitMix64. It only has to keep consecutive ids from colliding.
            self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
            let mixed = (self.random ^ (self.random >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
            let id = i32::try_from(mixed >> 33).unwrap_or(i32::MAX);
            if id != NO_SESSION && !self.sessions.contains_key(&id) {
                return id;
            }
        }
    }
}

impl Session {
    fn new(uses_topic_ids: bool, items: Vec<FetchItem>, outcomes: &[Outcome]) -> Self {
        let mut session = Self {
            epoch: next_epoch(FIRST_EPOCH),
            uses_topic_ids,
            order: BTreeMap::new(),
            index: HashMap::new(),
            next_order: 0,
        };
        for (item, outcome) in items.into_iter().zip(outcomes) {
            let mut cached = Cached::new(item);
            cached.maybe_update(outcome);
            session.push(cached);
        }
        session
    }

    fn update(&mut self, items: Vec<FetchItem>, forgotten: &[(TopicKey, i32)]) {
        for item in items {
            let order = self.index.get(&(item.topic.clone(), item.partition));
            match order.and_then(|order| self.order.get_mut(order)) {
                Some(cached) => cached.item = item.detached(),
                None => self.push(Cached::new(item)),
            }
        }
        for key in forgotten {
            if let Some(order) = self.index.remove(key) {
                self.order.remove(&order);
            }
        }
    }

    /// Records the outcome of `item`, and returns whether the response must include it.
    fn record(&mut self, item: &FetchItem, outcome: &Outcome) -> bool {
        let key = (item.topic.clone(), item.partition);
        let Some(&order) = self.index.get(&key) else { return true };
        let Some(cached) = self.order.get_mut(&order) else { return true };
        let changed = cached.maybe_update(outcome);
        if outcome.records_len > 0
            && let Some(cached) = self.order.remove(&order)
        {
            self.push(cached);
        }
        changed
    }

    fn push(&mut self, cached: Cached) {
        let order = self.next_order;
        self.next_order += 1;
        let key = (cached.item.topic.clone(), cached.item.partition);
        if let Some(previous) = self.index.insert(key, order) {
            self.order.remove(&previous);
        }
        self.order.insert(order, cached);
    }
}

impl FetchItem {
    /// A copy that does not keep the request frame in memory.
    fn detached(mut self) -> Self {
        self.topic.name = self.topic.name.detached();
        self
    }
}

impl Cached {
    fn new(item: FetchItem) -> Self {
        Self { item: item.detached(), high_watermark: -1, log_start_offset: -1 }
    }

    /// Stores `outcome`, and returns whether the client must be sent it.
    fn maybe_update(&mut self, outcome: &Outcome) -> bool {
        let mut has_changes = outcome.records_len > 0;
        if outcome.high_watermark >= 0 && outcome.high_watermark != self.high_watermark {
            self.high_watermark = outcome.high_watermark;
            has_changes = true;
        }
        if outcome.log_start_offset >= 0 && outcome.log_start_offset != self.log_start_offset {
            self.log_start_offset = outcome.log_start_offset;
            has_changes = true;
        }
        if outcome.error_code != 0 || outcome.diverges {
            self.high_watermark = -1;
            has_changes = true;
        }
        has_changes
    }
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
        Outcome { error_code: 0, high_watermark, log_start_offset: 0, records_len, diverges: false }
    }

    fn begin(
        cache: &SessionCache,
        ids: (i32, i32),
        items: Vec<FetchItem>,
    ) -> Result<FetchContext, ErrorCode> {
        cache.begin(12, ids.0, ids.1, items, &[], 0)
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
        let cache = SessionCache::new(10, 1);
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
    fn a_session_checks_its_epoch_and_its_use_of_topic_ids() {
        let cache = SessionCache::new(10, 1);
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
        let cache = SessionCache::new(10, 1);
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
        let cache = SessionCache::new(1, 1);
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
        let cache = SessionCache::new(2, 1);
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
}
