//! The tasks that read ahead of the target, one for each of the source's routes, with bounded memory and a throttle.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use klamm_types::{Clock, TopicPartition};
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc};
use tokio::task::JoinSet;

use super::reading::{Reading, Step};
use super::{Cursor, PartitionError, Read, ReadLimits, Source};
use crate::throttle::Throttle;

/// The reads of one route that may be in flight, queued or being written.
const READS_PER_ROUTE: usize = 3;
/// The memory for the reads of all routes, and the limits for one read.
const READ_AHEAD_BYTES: usize = 24 << 20;
const READ_BYTES_MIN: usize = 16 << 10;
const READ_BYTES_MAX: usize = 3 << 20;
const WAIT: Duration = Duration::from_millis(500);
/// The pause after a read that brought little. Every read names all its partitions, so a trickle of records would
/// otherwise keep both sides busy.
const LINGER: Duration = Duration::from_millis(20);
/// A longer time between two reads may be enough to delete a topic and fill it again.
const UNWATCHED_MAX: Duration = Duration::from_secs(2);
/// A copy that does not follow reads this much of a partition before the others get their turn, so that files and buckets are
/// read and written in order.
const TURN_BYTES: usize = 32 << 20;
/// A partition fails after this many consecutive reads in which no partition got more than a part of a batch.
const PARTIAL_READS_MAX: u32 = 8;

/// A partition is read while its ticket exists. Steps that are queued when it is dropped are ignored.
pub(super) type Ticket = Arc<()>;

pub(super) struct Update {
    pub(super) partition: TopicPartition,
    pub(super) step: Step,
    ticket: Weak<()>,
}

impl Update {
    pub(super) fn is_current(&self) -> bool {
        self.ticket.strong_count() > 0
    }
}

/// The updates of one read, at most one for each partition. Dropping it allows another read.
pub(super) struct Delivery {
    pub(super) updates: Vec<Update>,
    _room: OwnedSemaphorePermit,
}

struct Assigned {
    reading: Reading,
    ticket: Weak<()>,
    partial_reads: u32,
    turn_bytes: usize,
}

struct Shared {
    source: Arc<dyn Source>,
    clock: Arc<dyn Clock>,
    deliveries: mpsc::UnboundedSender<Delivery>,
    routes: AtomicUsize,
    throttle: Throttle,
}

/// Dropping it stops the tasks.
pub(super) struct Fetchers {
    shared: Arc<Shared>,
    inboxes: BTreeMap<i32, mpsc::UnboundedSender<Vec<Assigned>>>,
    tasks: JoinSet<()>,
    unsent: BTreeMap<i32, Vec<Assigned>>,
}

impl Fetchers {
    pub(super) fn new(
        source: Arc<dyn Source>,
        clock: Arc<dyn Clock>,
        bytes_per_second: Option<u64>,
    ) -> (Self, mpsc::UnboundedReceiver<Delivery>) {
        let (deliveries, receiver) = mpsc::unbounded_channel();
        let routes = AtomicUsize::new(0);
        let throttle = Throttle::new(bytes_per_second);
        let shared = Arc::new(Shared { source, clock, deliveries, routes, throttle });
        (Self { shared, inboxes: BTreeMap::new(), tasks: JoinSet::new(), unsent: BTreeMap::new() }, receiver)
    }

    /// The partition is read from the next [`Self::start`] on.
    pub(super) fn assign(&mut self, reading: Reading) -> Ticket {
        let ticket = Ticket::default();
        let route = self.shared.source.route(reading.partition());
        let assigned = Assigned { reading, ticket: Arc::downgrade(&ticket), partial_reads: 0, turn_bytes: 0 };
        self.unsent.entry(route).or_default().push(assigned);
        ticket
    }

    pub(super) fn start(&mut self) {
        for (route, assigned) in std::mem::take(&mut self.unsent) {
            let inbox = self.inboxes.entry(route).or_insert_with(|| {
                let (inbox, receiver) = mpsc::unbounded_channel();
                self.shared.routes.fetch_add(1, Ordering::Relaxed);
                self.tasks.spawn(fetch(Arc::clone(&self.shared), route, receiver));
                inbox
            });
            // The task ends only with `self`.
            let _ = inbox.send(assigned);
        }
    }
}

impl Shared {
    fn read_bytes_max(&self) -> usize {
        let share = READ_AHEAD_BYTES / READS_PER_ROUTE / self.routes.load(Ordering::Relaxed).max(1);
        let throttled = self.throttle.step_bytes_max().and_then(|bytes| usize::try_from(bytes).ok());
        share.min(throttled.unwrap_or(usize::MAX)).clamp(READ_BYTES_MIN, READ_BYTES_MAX)
    }
}

async fn fetch(shared: Arc<Shared>, route: i32, mut inbox: mpsc::UnboundedReceiver<Vec<Assigned>>) {
    let room = Arc::new(Semaphore::new(READS_PER_ROUTE));
    let mut all = Vec::<Assigned>::new();
    let mut responded_at = shared.clock.elapsed();
    let mut was_empty = false;
    while let Ok(permit) = Arc::clone(&room).acquire_owned().await {
        while let Ok(more) = inbox.try_recv() {
            all.extend(more);
        }
        all.retain(|one| one.ticket.strong_count() > 0);
        if all.is_empty() {
            let Some(more) = inbox.recv().await else { return };
            all = more;
            responded_at = shared.clock.elapsed();
        }
        let read_at = shared.clock.elapsed();
        if read_at.saturating_sub(responded_at) > UNWATCHED_MAX {
            all.iter_mut().for_each(|one| one.reading.distrust_without_id());
        }
        let cursors: Vec<Cursor> = all.iter().map(|one| one.reading.cursor()).collect();
        let is_following = cursors.iter().any(|cursor| cursor.until.is_none());
        let waits = (is_following || was_empty) && cursors.iter().all(|cursor| cursor.is_continued);
        let limits = ReadLimits {
            bytes_max: shared.read_bytes_max(),
            wait: if waits { WAIT } else { Duration::ZERO },
        };
        let reads = shared.source.read(route, &cursors, limits).await;
        responded_at = shared.clock.elapsed();
        let read_bytes: usize = reads.iter().map(length).sum();
        let updates = take(&mut all, reads, shared.clock.now_ms());
        shared.throttle.admit(&*shared.clock, updates.iter().map(run_length).sum(), read_at).await;
        if !updates.is_empty() && shared.deliveries.send(Delivery { updates, _room: permit }).is_err() {
            return;
        }
        was_empty = read_bytes == 0;
        if waits && read_bytes < READ_BYTES_MIN {
            shared.clock.wait_until(read_at + LINGER).await;
        }
    }
}

fn length(read: &Result<Read, PartitionError>) -> usize {
    if let Ok(Read::Batches { bytes, .. }) = read { bytes.len() } else { 0 }
}

fn run_length(update: &Update) -> usize {
    let Step::Progress(progress) = &update.step else { return 0 };
    progress.run.as_ref().map_or(0, |run| run.batches.len())
}

/// Removes the partitions that are finished or have failed, and moves those that have had their turn to the end, so that
/// none starves.
fn take(all: &mut Vec<Assigned>, reads: Vec<Result<Read, PartitionError>>, now_ms: i64) -> Vec<Update> {
    let has_batch = |read: &Result<Read, PartitionError>| matches!(read, Ok(Read::Batches { bytes, .. }) if klamm_record::BatchRef::first(bytes).is_ok());
    let has_any_batch = reads.iter().any(has_batch);
    let mut updates = Vec::new();
    let mut served = Vec::new();
    for (mut one, read) in std::mem::take(all).into_iter().zip(reads) {
        one.turn_bytes += length(&read);
        let is_following = one.reading.cursor().until.is_none();
        let is_served = has_batch(&read) && (is_following || one.turn_bytes >= TURN_BYTES);
        one.partial_reads = if length(&read) > 0 && !has_any_batch { one.partial_reads + 1 } else { 0 };
        let step = match read {
            Ok(_) if one.partial_reads >= PARTIAL_READS_MAX => {
                Some(Step::Failed(PartitionError::Damaged(format!(
                    "the source's batch at offset {} is incomplete; check the source's log directory with 'klamm verify DIR'",
                    one.reading.cursor().offset
                ))))
            }
            Ok(read) => one.reading.take(read, now_ms),
            Err(error) => Some(Step::Failed(error)),
        };
        let continues = matches!(step, None | Some(Step::Progress(_))) && !one.reading.is_finished();
        let update =
            |step| Update { partition: one.reading.partition().clone(), step, ticket: one.ticket.clone() };
        updates.extend(step.map(update));
        match (continues, is_served) {
            (true, true) => served.push(Assigned { turn_bytes: 0, ..one }),
            (true, false) => all.push(one),
            (false, _) => {}
        }
    }
    all.append(&mut served);
    updates
}
