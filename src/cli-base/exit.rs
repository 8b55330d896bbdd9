//! Exit codes, the errors that select one, and signal handling.

use std::fmt;
use std::io;
use std::pin::{Pin, pin};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};

pub use klamm_directory::in_one_line;
use thiserror::Error;
use tokio::signal::unix::{Signal, SignalKind, signal};

use crate::runtime::Runtime;

/// The exit codes. A command returns one or an error. Errors map to [`Exit::Failed`], except for [`Usage`] and
/// [`BadFile`]. Nested code may also return an `Exit` as an error, after printing its own messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Error)]
pub enum Exit {
    /// 0: success.
    Done,
    /// 1: full or partial failure, reported on stderr.
    Failed,
    /// 2: usage error, detected before anything was sent.
    Usage,
    /// 3: damage or a mismatch was found.
    Damage,
    /// 4: the checked condition is not met.
    Condition,
    /// 130: interrupted, after flushing.
    Interrupted,
}

impl Exit {
    pub fn code(self) -> u8 {
        match self {
            Self::Done => 0,
            Self::Failed => 1,
            Self::Usage => 2,
            Self::Damage => 3,
            Self::Condition => 4,
            Self::Interrupted => 130,
        }
    }

    pub fn failed_if(any: bool) -> Self {
        if any { Self::Failed } else { Self::Done }
    }
}

/// Whether a command has failed, wholly or in part.
pub fn has_failed(outcome: &anyhow::Result<Exit>) -> bool {
    !matches!(outcome, Ok(Exit::Done | Exit::Interrupted))
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> Self {
        exit.code().into()
    }
}

impl fmt::Display for Exit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "exit {}", self.code())
    }
}

/// A usage error: exit 2, printed in clap's style with the usage line. The message names the flag and the remedy.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct Usage(pub String);

pub fn usage(message: impl Into<String>) -> anyhow::Error {
    Usage(message.into()).into()
}

/// Invalid file content: exit 2 as for [`Usage`], but without the usage line.
#[derive(Debug, Error)]
#[error("{0}")]
pub struct BadFile(pub String);

/// The message names the file, the location in it and the remedy.
pub fn bad_file(message: impl Into<String>) -> anyhow::Error {
    BadFile(message.into()).into()
}

/// Ends the printing under [`crate::output::WhenClosed::Stop`]. Unless the command calls [`Self::ignore`], it is a failure like
/// any other, so that no unfinished work exits with 0.
#[derive(Debug, Error)]
#[error("standard output was closed by its reader")]
pub struct StdoutClosed;

impl StdoutClosed {
    /// Takes printing that a closed stdout has ended for done, so that the command goes on to its verdict.
    pub fn ignore(printed: Result<(), impl Into<anyhow::Error>>) -> anyhow::Result<()> {
        match printed.map_err(Into::into) {
            Err(error) if Self::is_in(&error) => Ok(()),
            printed => printed,
        }
    }

    fn is_in(error: &anyhow::Error) -> bool {
        error.chain().any(|cause| {
            cause.is::<Self>()
                || cause
                    .downcast_ref::<io::Error>()
                    .and_then(io::Error::get_ref)
                    .is_some_and(|inner| inner.is::<Self>())
        })
    }
}

/// Runs `work` on a new runtime. On SIGINT the future is dropped and the result is [`Exit::Interrupted`]; the binary
/// still flushes stdout.
///
/// `threads` is the number of worker threads; 0 runs everything on the calling thread.
pub fn block_on(threads: usize, work: impl Future<Output = anyhow::Result<Exit>>) -> anyhow::Result<Exit> {
    run(threads, pin!(work))
}

/// Not generic, so that it is compiled once for all commands.
fn run(threads: usize, work: Pin<&mut dyn Future<Output = anyhow::Result<Exit>>>) -> anyhow::Result<Exit> {
    let runtime = Runtime::new(threads)?;
    runtime.block_on(async {
        tokio::select! {
            outcome = work => outcome,
            signal = interrupted() => signal.map(|()| Exit::Interrupted),
        }
    })
}

/// Resolves at the next SIGINT, for commands that shut down gracefully (drain, flush, commit) instead of being dropped.
pub async fn interrupted() -> anyhow::Result<()> {
    handle(SignalKind::interrupt())?.recv().await;
    Ok(())
}

static IS_SIGNALLED: LazyLock<Arc<AtomicBool>> = LazyLock::new(Arc::default);

/// Whether a termination signal has been received, even if the command no longer waits for one. The handler
/// itself sets it, so it is true before [`Signals::next`] resolves.
pub fn is_signalled() -> bool {
    IS_SIGNALLED.load(Ordering::Relaxed)
}

fn handle(kind: SignalKind) -> io::Result<Signal> {
    let signal = signal(kind)?;
    signal_hook::flag::register(kind.as_raw_value(), Arc::clone(&IS_SIGNALLED))?;
    Ok(signal)
}

/// Handlers for the termination signals. Once installed, these signals no longer kill the process.
#[derive(Debug)]
pub struct Signals {
    interrupt: Signal,
    terminate: Option<Signal>,
    hangup: Option<Signal>,
    /// Whether there is a controlling terminal, so that SIGHUP can mean that it closed.
    has_terminal: bool,
}

impl Signals {
    /// Handles SIGINT, SIGTERM and SIGHUP. A process started by `nohup` keeps ignoring SIGHUP.
    pub fn all() -> io::Result<Self> {
        let hangup = if ignores_hangup() { None } else { Some(handle(SignalKind::hangup())?) };
        let has_terminal = std::fs::File::open("/dev/tty").is_ok();
        Ok(Self {
            terminate: Some(handle(SignalKind::terminate())?),
            hangup,
            has_terminal,
            ..Self::interrupts()?
        })
    }

    /// Handles only SIGINT.
    pub fn interrupts() -> io::Result<Self> {
        Ok(Self {
            interrupt: handle(SignalKind::interrupt())?,
            terminate: None,
            hangup: None,
            has_terminal: false,
        })
    }

    /// The next signal, for a service. `None` is a SIGHUP without a controlling terminal.
    pub async fn next_of_service(&mut self) -> Option<Exit> {
        tokio::select! {
            _ = self.interrupt.recv() => Some(Exit::Interrupted),
            () = received(&mut self.terminate) => Some(Exit::Done),
            () = received(&mut self.hangup) => self.has_terminal.then_some(Exit::Done),
        }
    }

    /// The exit code for the next signal.
    pub async fn next(&mut self) -> Exit {
        tokio::select! {
            _ = self.interrupt.recv() => Exit::Interrupted,
            () = received(&mut self.terminate) => Exit::Done,
            () = received(&mut self.hangup) => Exit::Done,
        }
    }
}

async fn received(signal: &mut Option<Signal>) {
    match signal {
        Some(signal) => drop(signal.recv().await),
        None => std::future::pending().await,
    }
}

/// Whether SIGHUP was ignored at startup. If that cannot be determined, the disposition is left unchanged.
fn ignores_hangup() -> bool {
    let status = std::fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let ignored = ignored.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok());
    ignored.is_none_or(|mask| mask & 1 != 0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_broken_pipe_of_stdout_is_quiet() {
        let of_socket = anyhow::Error::from(io::Error::from(io::ErrorKind::BrokenPipe));
        assert!(!StdoutClosed::is_in(&of_socket));
        let of_stdout = anyhow::Error::from(io::Error::other(StdoutClosed));
        assert!(StdoutClosed::is_in(&of_stdout.context("printing")));
    }
}
