//! The signals that end the input of `produce`, and its wait for acknowledgements.
//!
//! A signal to a pipeline also reaches the program that writes into the pipe, and that logs while it shuts down. So the first signal
//! only begins the drain: a limited time in which a pipe is still read, and its lines still wait for a broker.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use klamm_cli_base::exit::{Exit, Signals, is_signalled};
use klamm_cli_base::output::hint;
use klamm_cli_base::runtime::Runtime;
use klamm_types::{Clock, SystemClock, print_duration};
use parking_lot::Mutex;
use tokio::sync::Notify;

use super::waker::Waker;

/// How long a wait after a signal goes unexplained.
pub(crate) const SILENT_WAIT: Duration = Duration::from_secs(1);
/// `timeout`, systemd and a closing terminal each send two signals for one request to stop. A repeat within this time is ignored: of
/// SIGTERM and SIGHUP, and of SIGINT, which a person may repeat on purpose.
const SAME_TERMINATION: Duration = Duration::from_secs(1);
const SAME_INTERRUPT: Duration = Duration::from_millis(20);
/// After a signal has ended the drain, the last lines get this long to be acknowledged.
const LAST_LINES_WAIT: Duration = Duration::from_secs(1);
/// The unit in which the time of the drain is counted.
const DRAIN_STEP: Duration = Duration::from_millis(250);

/// How long the drain lasts.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Drain {
    pub(crate) time: Duration,
    /// It ends earlier if no input comes for this long. The signal may not have reached the program.
    idle: Duration,
}

impl Drain {
    /// A program may be silent for several seconds before it logs its last line.
    pub(crate) const DEFAULT: Self = Self { time: Duration::from_secs(60), idle: Duration::from_secs(15) };

    /// The user knows how long the program takes.
    pub(crate) fn given(time: Duration) -> Self {
        Self { time, idle: Duration::MAX }
    }
}

/// The signals after which what has been read is committed, and not aborted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommittingSignals {
    None,
    /// SIGTERM and SIGHUP.
    Termination,
    All,
}

/// Counts signals: the first ends the input, the second ends the wait for acknowledgements.
pub(crate) struct Interrupt {
    committing: CommittingSignals,
    count: AtomicUsize,
    /// Stop reading, but commit what has been read.
    ends_input: AtomicBool,
    /// Whether the last signal was SIGTERM or SIGHUP.
    is_termination: AtomicBool,
    /// Whether the current input is one that is drained.
    drains: AtomicBool,
    is_drain_over: AtomicBool,
    /// Whether the drain's time has passed, or a second signal has come. The drain can also end by its size.
    is_time_over: AtomicBool,
    /// Whether input has come since the last step of the drain.
    has_input: AtomicBool,
    /// For how many steps of the drain the input has waited for a transaction, if it does.
    blocked_steps: Mutex<Option<u32>>,
    notify: Notify,
    pub(crate) waker: Arc<Waker>,
}

impl Interrupt {
    /// From here on, SIGINT, SIGTERM and SIGHUP no longer end the process.
    pub(crate) fn listen(
        runtime: &Runtime,
        committing: CommittingSignals,
        drain: Drain,
    ) -> io::Result<Arc<Self>> {
        let _inside = runtime.enter();
        let signals = Signals::all()?;
        let interrupt = Arc::new(Self {
            committing,
            count: 0.into(),
            ends_input: false.into(),
            is_termination: false.into(),
            drains: false.into(),
            is_drain_over: drain.time.is_zero().into(),
            is_time_over: false.into(),
            has_input: false.into(),
            blocked_steps: Mutex::default(),
            notify: Notify::new(),
            waker: Arc::new(Waker::new()?),
        });
        runtime.spawn(Arc::clone(&interrupt).count_signals(signals, drain));
        Ok(interrupt)
    }

    async fn count_signals(self: Arc<Self>, mut signals: Signals, drain: Drain) {
        self.count(signals.next().await);
        let clock = SystemClock::new();
        let second = tokio::select! {
            second = next_request(&mut signals, &*clock) => Some(second),
            () = self.drain_time(&*clock, drain) => None,
        };
        let was_draining = self.is_draining();
        self.end_drain();
        if let Some(second) = second {
            clock.wait(if was_draining { LAST_LINES_WAIT } else { Duration::ZERO }).await;
            self.count(second);
        }
        self.is_time_over.store(true, Ordering::Relaxed);
        self.wake();
        loop {
            self.count(next_request(&mut signals, &*clock).await);
        }
    }

    async fn drain_time(&self, clock: &dyn Clock, drain: Drain) {
        clock.wait_until(drain.time.min(SILENT_WAIT)).await;
        if drain.time > SILENT_WAIT && self.is_draining() {
            let time = print_duration(drain.time);
            hint(format_args!(
                "reading until the input ends, for at most {time}; press Ctrl-C again to stop now"
            ));
        }
        let mut end = drain.time;
        let mut idle_at = drain.idle;
        while clock.elapsed() < end.min(idle_at) {
            clock.wait_until(end.min(clock.elapsed() + DRAIN_STEP)).await;
            if let Some(steps) = &mut *self.blocked_steps.lock() {
                *steps += 1;
                end = end.saturating_add(if *steps > 1 { DRAIN_STEP } else { Duration::ZERO });
                self.note_input();
            }
            if self.has_input.swap(false, Ordering::Relaxed) {
                idle_at = clock.elapsed().saturating_add(drain.idle);
            }
        }
    }

    /// Notes that the input is not idle: it has brought bytes, or these wait to be read.
    pub(crate) fn note_input(&self) {
        self.has_input.store(true, Ordering::Relaxed);
    }

    /// No input is read while a transaction begins or ends. If an outage makes that long, the time is added to the drain.
    pub(crate) fn set_blocked(&self, is_blocked: bool) {
        *self.blocked_steps.lock() = is_blocked.then_some(0);
    }

    fn count(&self, signal: Exit) {
        let is_termination = signal == Exit::Done;
        self.is_termination.store(is_termination, Ordering::Relaxed);
        let commits = self.committing == CommittingSignals::All
            || (is_termination && self.committing == CommittingSignals::Termination);
        if !commits || self.ends_input.swap(true, Ordering::Relaxed) {
            self.count.fetch_add(1, Ordering::Relaxed);
        }
        self.wake();
    }

    fn wake(&self) {
        self.notify.notify_one();
        self.waker.wake();
    }

    /// Says whether the input that is read from now on is drained after a signal.
    pub(crate) fn set_drains(&self, drains: bool) {
        self.drains.store(drains, Ordering::Relaxed);
    }

    pub(crate) fn end_drain(&self) {
        self.is_drain_over.store(true, Ordering::Relaxed);
        self.wake();
    }

    fn is_draining(&self) -> bool {
        self.drains.load(Ordering::Relaxed) && !self.is_drain_over.load(Ordering::Relaxed)
    }

    /// Whether a signal has arrived, and no drain is going on.
    pub(crate) fn stops_reading(&self) -> bool {
        self.ends_input() && !self.is_draining()
    }

    /// Whether the lines of a pipe no longer wait for the end of an outage.
    pub(crate) fn is_time_over(&self) -> bool {
        self.is_time_over.load(Ordering::Relaxed)
    }

    /// Resolves once [`Self::is_time_over`].
    pub(crate) async fn time_over(&self) {
        while !self.is_time_over() {
            self.notify.notified().await;
        }
    }

    pub(crate) fn is_repeated(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 1
    }

    pub(crate) fn is_set(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    /// Whether a signal has arrived.
    pub(crate) fn ends_input(&self) -> bool {
        self.is_set() || self.ends_input.load(Ordering::Relaxed)
    }

    pub(crate) fn is_termination(&self) -> bool {
        self.is_termination.load(Ordering::Relaxed)
    }

    /// Resolves once a signal has arrived.
    pub(crate) async fn ended(&self) {
        while !self.ends_input() {
            self.notify.notified().await;
        }
    }

    /// Resolves once a signal that has already arrived is counted.
    pub(crate) async fn catch_up(&self) {
        while is_signalled() && !self.ends_input() {
            self.notify.notified().await;
        }
    }

    /// Resolves once `count` signals have been received.
    pub(crate) async fn reached(&self, count: usize) {
        while self.count.load(Ordering::Relaxed) < count {
            self.notify.notified().await;
        }
    }

    /// Resolves at the next signal, or at the end of the drain.
    pub(crate) async fn changed(&self) {
        self.notify.notified().await;
    }
}

/// The next signal that does not belong to the first one, at which `clock` has started.
async fn next_request(signals: &mut Signals, clock: &dyn Clock) -> Exit {
    loop {
        let signal = signals.next().await;
        if clock.elapsed() >= if signal == Exit::Done { SAME_TERMINATION } else { SAME_INTERRUPT } {
            return signal;
        }
    }
}
