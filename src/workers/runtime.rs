//! The runtime of a serving node, and its watchdog.
//!
//! The worker that gets an event from `epoll` also runs its task, and no sleeping worker takes over `epoll` (tokio issue 4730).
//! One blocked worker would therefore stop all sockets. While the workers use the disk, the watchdog wakes another one if
//! one of them stays busy for a tick. Any sooner, and each packet of a busy connection would wake the worker in `epoll` for nothing.

use std::cell::{Cell, OnceCell};
use std::io;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak, mpsc};
use std::task::Waker;
use std::thread::{self, Thread};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::runtime::{Builder, Handle, Runtime};

use crate::stalls;

/// The workers beyond one for each processor.
const SPARE_WORKERS: usize = 2;
/// Each connection that waits for a stalled disk has a thread. At this limit, no worker can be handed over.
const THREADS_MAX: usize = 16 << 10;
/// A shorter wait may only mean that a thread has lost its processor, and a handover would then add to the load.
pub(crate) const HANDOVER_WAIT: Duration = Duration::from_millis(10);
/// After so many handovers, a worker waits until their threads have begun to run.
const UNCONFIRMED_HANDOVERS_MAX: usize = 8;
/// The pause in which the threads of earlier handovers get the processor.
const CROWDED_PAUSE: Duration = Duration::from_millis(1);
/// Limits the wait for those threads, because a process at its limit of threads starts none.
const THREAD_START_WAIT: Duration = Duration::from_millis(100);
pub(crate) const TICK: Duration = Duration::from_millis(5);
/// The watchdog sleeps after so many ticks without a disk operation. With one, it could miss an operation that is beginning.
const IDLE_TICKS_MAX: usize = 2;

thread_local! {
    static THREAD: OnceCell<RuntimeThread> = const { OnceCell::new() };
}

/// A thread of a serving runtime. It may change between being a worker and running blocking tasks.
pub(crate) struct RuntimeThread {
    pub(crate) watchdog: Arc<Watchdog>,
    /// It has woken up as a worker, and has not handed that over since.
    pub(crate) has_unparked: Cell<bool>,
    pub(crate) is_in_turn: Cell<bool>,
    pub(crate) deferred: Arc<DeferredWakers>,
}

/// Returns `None` on any thread but those of a serving runtime.
pub(crate) fn with_thread<T>(action: impl FnOnce(&RuntimeThread) -> T) -> Option<T> {
    THREAD.with(|thread| thread.get().map(action))
}

pub(crate) fn is_worker() -> bool {
    with_thread(|thread| thread.has_unparked.get() || thread.is_in_turn.get()).unwrap_or(false)
}

#[derive(Default)]
pub(crate) struct DeferredWakers(Mutex<Vec<Waker>>);

impl DeferredWakers {
    pub(crate) fn push(&self, waker: Waker) {
        self.0.lock().push(waker);
    }

    pub(crate) fn wake(&self) {
        let wakers = std::mem::take(&mut *self.0.lock());
        wakers.into_iter().for_each(Waker::wake);
    }
}

#[derive(Default)]
pub(crate) struct Watchdog {
    workers: usize,
    /// All workers but one have stayed in disk operations for [`HANDOVER_WAIT`].
    is_stalled: AtomicBool,
    /// The disk operations in progress that have begun on workers.
    operations: AtomicUsize,
    unconfirmed_handovers: AtomicUsize,
    /// `turns` at the last confirmation.
    confirmed_turns: AtomicUsize,
    /// The `operations` whose worker was handed over.
    handed_over: AtomicUsize,
    pub(crate) turns: AtomicUsize,
    ticks_left: AtomicUsize,
    deferred: Mutex<Vec<Weak<DeferredWakers>>>,
    thread: OnceLock<Thread>,
}

impl Watchdog {
    /// Returns `false` if the operation would take the last worker, which must then be handed over.
    pub(crate) fn begin_operation(&self) -> bool {
        self.operations.fetch_add(1, Ordering::SeqCst);
        if self.ticks_left.swap(IDLE_TICKS_MAX, Ordering::SeqCst) == 0
            && let Some(thread) = self.thread.get()
        {
            thread.unpark();
        }
        let mut waited = Duration::ZERO;
        while self.blocked_workers() >= self.workers {
            if waited >= HANDOVER_WAIT || self.is_stalled() {
                self.is_stalled.store(true, Ordering::Relaxed);
                self.handed_over.fetch_add(1, Ordering::SeqCst);
                return false;
            }
            thread::park_timeout(HANDOVER_WAIT / 10);
            waited += HANDOVER_WAIT / 10;
        }
        if self.operations.load(Ordering::SeqCst) < self.workers {
            self.is_stalled.store(false, Ordering::Relaxed);
        }
        true
    }

    /// A thread that was handed over does not count. It may only be waiting for a processor, and would then cause the next handover.
    fn blocked_workers(&self) -> usize {
        self.operations.load(Ordering::SeqCst).saturating_sub(self.handed_over.load(Ordering::SeqCst))
    }

    /// Waits before a handover while earlier ones have not begun to run. Each asks for a thread even if its work ends first, so a
    /// process that lacks processor time would start thousands. Beside a stalled disk, the threads run at once.
    pub(crate) fn pace_handover(&self) {
        if self.unconfirmed_handovers.fetch_add(1, Ordering::Relaxed) < UNCONFIRMED_HANDOVERS_MAX {
            return;
        }
        // Blocking tasks begin in order, and this one ends the wait by dropping the sender.
        let (sender, begun) = mpsc::channel::<()>();
        tokio::task::spawn_blocking(move || drop(sender));
        let _ = begun.recv_timeout(THREAD_START_WAIT);
        let turns = self.turns.load(Ordering::Relaxed);
        let turns_before = self.confirmed_turns.swap(turns, Ordering::Relaxed);
        if turns > turns_before.max(4 * self.workers) {
            thread::park_timeout(CROWDED_PAUSE);
        }
        self.unconfirmed_handovers.store(0, Ordering::Relaxed);
    }

    pub(crate) fn is_stalled(&self) -> bool {
        self.is_stalled.load(Ordering::Relaxed)
    }

    pub(crate) fn end_operation(&self, was_handed_over: bool) {
        if was_handed_over {
            self.handed_over.fetch_sub(1, Ordering::SeqCst);
        }
        self.operations.fetch_sub(1, Ordering::SeqCst);
    }

    fn add_thread(self: &Arc<Self>) -> RuntimeThread {
        let deferred = Arc::default();
        let mut all = self.deferred.lock();
        all.retain(|other| other.strong_count() > 0);
        all.push(Arc::downgrade(&deferred));
        RuntimeThread {
            watchdog: Arc::clone(self),
            has_unparked: Cell::new(false),
            is_in_turn: Cell::new(false),
            deferred,
        }
    }

    fn run(&self, runtime: &Handle) {
        loop {
            while self.ticks_left.load(Ordering::SeqCst) == 0 {
                thread::park();
            }
            let before = park_counts(runtime);
            thread::park_timeout(TICK);
            self.deferred.lock().iter().filter_map(Weak::upgrade).for_each(|wakers| wakers.wake());
            if before
                .iter()
                .zip(park_counts(runtime))
                .any(|(before, now)| *before == now && now.is_multiple_of(2))
            {
                runtime.spawn(async {});
            } else if self.operations.load(Ordering::SeqCst) == 0 {
                self.ticks_left.fetch_sub(1, Ordering::SeqCst);
            }
        }
    }
}

/// How often each worker has parked or woken up. The count of a busy one is even.
fn park_counts(runtime: &Handle) -> Vec<u64> {
    let metrics = runtime.metrics();
    (0..metrics.num_workers()).map(|worker| metrics.worker_park_unpark_count(worker)).collect()
}

/// Also makes the process report disk stalls. The watchdog lasts as long as the process.
pub fn serving_runtime(processors: usize, threads_max: usize) -> io::Result<Runtime> {
    stalls::enable()?;
    let watchdog = Arc::new(Watchdog { workers: processors + SPARE_WORKERS, ..Watchdog::default() });
    let shared = Arc::clone(&watchdog);
    let runtime = Builder::new_multi_thread()
        .worker_threads(watchdog.workers)
        .max_blocking_threads(threads_max.min(THREADS_MAX))
        .thread_name("serve")
        .on_thread_start(move || THREAD.with(|thread| drop(thread.set(shared.add_thread()))))
        .on_thread_unpark(|| {
            with_thread(|thread| thread.has_unparked.set(true));
        })
        .enable_all()
        .build()?;
    let shared = Arc::clone(&watchdog);
    let handle = runtime.handle().clone();
    let started = thread::Builder::new().name("watchdog".to_owned()).spawn(move || shared.run(&handle))?;
    watchdog.thread.get_or_init(|| started.thread().clone());
    Ok(runtime)
}
