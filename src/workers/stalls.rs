//! Logs and counts the disk operations of a serving node that take over a second, also while they last.
//!
//! Each thread notes its operation in a slot of its own, because a thread that hangs can report nothing.

use std::fmt;
use std::io;
use std::os::fd::RawFd;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};
use std::thread;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

const STALL: Duration = Duration::from_secs(1);
/// An operation in progress is logged after this long, and then whenever its time has grown by this factor.
const FIRST_REPORT: Duration = Duration::from_secs(2);
const REPORT_FACTOR: u32 = 4;

/// A command reports none: its last sync may have gigabytes to write.
static IS_ENABLED: AtomicBool = AtomicBool::new(false);
/// The stalls that have ended. Locked before a slot.
static ENDED: Mutex<Stalls> =
    Mutex::new(Stalls { count: 0, time: Duration::ZERO, longest_ongoing: Duration::ZERO });
static SLOTS: Mutex<Vec<Weak<Mutex<Slot>>>> = Mutex::new(Vec::new());

thread_local! {
    static SLOT: Arc<Mutex<Slot>> = {
        let slot = Arc::default();
        SLOTS.lock().push(Arc::downgrade(&slot));
        slot
    };
}

#[derive(Debug, Clone, Copy)]
pub struct Stalls {
    pub count: u64,
    pub time: Duration,
    /// Zero if none is in progress.
    pub longest_ongoing: Duration,
}

/// What a disk operation works on.
#[derive(Debug, Clone, Copy)]
pub enum Operand<'a> {
    Path(&'a Path),
    /// Its path is looked up only for a message.
    Descriptor(RawFd),
}

impl fmt::Display for Operand<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Path(path) => path.display().fmt(f),
            Self::Descriptor(descriptor) => match std::fs::read_link(format!("/proc/self/fd/{descriptor}")) {
                Ok(path) => path.display().fmt(f),
                Err(_) => f.write_str("a segment"),
            },
        }
    }
}

/// A thread's operation. The path's buffer is reused.
#[derive(Debug, Clone, Default)]
struct Slot {
    began: Option<Instant>,
    name: &'static str,
    path: PathBuf,
    descriptor: Option<RawFd>,
    report_after: Duration,
}

impl Slot {
    fn stalled_for(&self) -> Option<Duration> {
        self.began.map(|began| began.elapsed()).filter(|time| *time > STALL)
    }
}

impl fmt::Display for Slot {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.descriptor.map_or(Operand::Path(&self.path), Operand::Descriptor))
    }
}

fn slots() -> Vec<Arc<Mutex<Slot>>> {
    let mut all = SLOTS.lock();
    all.retain(|slot| slot.strong_count() > 0);
    all.iter().filter_map(Weak::upgrade).collect()
}

/// The stalls since the process started, including those in progress.
pub fn stalls() -> Stalls {
    let ended = ENDED.lock();
    let mut stalls = *ended;
    for time in slots().iter().filter_map(|slot| slot.lock().stalled_for()) {
        stalls.count += 1;
        stalls.time += time;
        stalls.longest_ongoing = stalls.longest_ongoing.max(time);
    }
    stalls
}

/// The thread that this starts lasts as long as the process.
pub(crate) fn enable() -> io::Result<()> {
    if IS_ENABLED.swap(true, Ordering::Relaxed) {
        return Ok(());
    }
    let watch = || {
        loop {
            thread::park_timeout(STALL);
            slots().iter().for_each(|slot| report_if_due(slot));
        }
    };
    thread::Builder::new().name("stalls".to_owned()).spawn(watch).map(drop)
}

fn report_if_due(slot: &Mutex<Slot>) {
    let mut slot = slot.lock();
    let Some(time) = slot.stalled_for().filter(|time| *time >= slot.report_after) else { return };
    slot.report_after = time * REPORT_FACTOR;
    let operation = slot.clone();
    // The log may be on the same disk.
    drop(slot);
    tracing::warn!("the disk has stalled: {operation} has not finished after {:.0} s", time.as_secs_f64());
}

/// Notes an operation of this thread until it is dropped.
pub(crate) struct Timer;

impl Timer {
    pub(crate) fn start(name: &'static str, file: Operand<'_>) -> Option<Self> {
        if !IS_ENABLED.load(Ordering::Relaxed) {
            return None;
        }
        let begin = |slot: &Arc<Mutex<Slot>>| {
            let mut slot = slot.lock();
            slot.began = Some(Instant::now());
            slot.name = name;
            slot.report_after = FIRST_REPORT;
            slot.descriptor = None;
            match file {
                Operand::Path(path) => path.clone_into(&mut slot.path),
                Operand::Descriptor(descriptor) => slot.descriptor = Some(descriptor),
            }
            Self
        };
        SLOT.try_with(begin).ok()
    }
}

impl Drop for Timer {
    fn drop(&mut self) {
        // This fails only while the thread is ending.
        let _ = SLOT.try_with(|slot| end(slot));
    }
}

fn end(slot: &Mutex<Slot>) {
    let mut own = slot.lock();
    if own.stalled_for().is_none() {
        own.began = None;
        return;
    }
    drop(own);
    let mut ended = ENDED.lock();
    let operation = std::mem::take(&mut *slot.lock());
    let time = operation.stalled_for().unwrap_or_default();
    ended.count += 1;
    ended.time += time;
    drop(ended);
    tracing::warn!("the disk has stalled: {operation} took {:.1} s", time.as_secs_f64());
}
