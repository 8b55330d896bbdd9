//! Delays the stop that the terminal asks for, so that a process can release its locks first.

use std::fs;
use std::io::{self, PipeReader, PipeWriter, Read as _};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicI32, Ordering};

use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc::c_int;
use nix::sys::signal::{Signal, raise};
use nix::unistd::{getpgrp, tcgetpgrp, write};

use super::{SignalAction, set_signal_action};

/// Ctrl-Z, and reading or writing the terminal in the background.
const STOP_SIGNALS: [Signal; 3] = [Signal::SIGTSTP, Signal::SIGTTIN, Signal::SIGTTOU];

/// The last stop signal that no SIGCONT has followed, or 0.
static PENDING: AtomicI32 = AtomicI32::new(0);
static WAKER: OnceLock<PipeWriter> = OnceLock::new();

/// The handler of the stop signals and of SIGCONT. It must stay async-signal-safe.
pub(super) extern "C" fn note_signal(signal: c_int) {
    let errno = Errno::last_raw();
    PENDING.store(if signal == Signal::SIGCONT as c_int { 0 } else { signal }, Ordering::SeqCst);
    if let Some(waker) = WAKER.get() {
        // A full pipe wakes its reader too.
        let _ = write(waker, &[0]);
    }
    Errno::set_raw(errno);
}

/// The requests to stop this process. They have no effect until [`StopRequests::stop`].
#[derive(Debug)]
pub struct StopRequests {
    wakeups: PipeReader,
    /// Without the signals that the process was started to ignore.
    caught: Vec<Signal>,
}

impl StopRequests {
    /// Only the first call in a process succeeds.
    pub fn catch() -> io::Result<Self> {
        let (wakeups, waker) = io::pipe()?;
        fcntl(&waker, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        WAKER.set(waker).map_err(|_| io::ErrorKind::AlreadyExists)?;
        set_signal_action(Signal::SIGCONT, SignalAction::Note)?;
        let mut caught = Vec::new();
        for signal in STOP_SIGNALS {
            if set_signal_action(signal, SignalAction::Note)? == SignalAction::Ignore {
                set_signal_action(signal, SignalAction::Ignore)?;
            } else {
                caught.push(signal);
            }
        }
        Ok(Self { wakeups, caught })
    }

    /// Blocks until a stop is requested.
    pub fn wait(&mut self) -> io::Result<()> {
        while pending().is_none() {
            self.wakeups.read_exact(&mut [0])?;
        }
        Ok(())
    }

    /// Stops the process as the signal would have, unless it has been continued since. Returns when it runs again.
    pub fn stop(&self) -> io::Result<()> {
        let set_all = |action| self.caught.iter().try_for_each(|it| set_signal_action(*it, action).map(drop));
        set_all(SignalAction::Default)?;
        if let Some(signal) = pending() {
            raise(signal)?;
        }
        // An orphaned process is not stopped, and so gets no SIGCONT.
        PENDING.store(0, Ordering::SeqCst);
        set_all(SignalAction::Note)
    }
}

fn pending() -> Option<Signal> {
    let signal = Signal::try_from(PENDING.load(Ordering::SeqCst)).ok()?;
    // A read in the background repeats its signal until the stop, and the last handler may only run after `fg`.
    let is_in_foreground = || fs::File::open("/dev/tty").is_ok_and(|tty| tcgetpgrp(&tty) == Ok(getpgrp()));
    (signal == Signal::SIGTSTP || !is_in_foreground()).then_some(signal)
}
