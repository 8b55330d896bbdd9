//! The commands' interface to the embedded broker of `-d DIR`.
//!
//! The binary installs the function that starts it, so the command crates do not depend on the broker and compile in
//! parallel with it.

use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use anyhow::Context as _;
use klamm_client::Bootstrap;
use klamm_types::{Boxed, Clock};

use crate::exit;

/// Starts the broker of a directory, or connects to the process that already runs it.
pub type Start = fn(StartOptions) -> Boxed<'static, anyhow::Result<Embedded>>;

/// Takes whether the command was rejected.
pub type Stop = Box<dyn FnOnce(bool) -> Boxed<'static, anyhow::Result<()>> + Send>;

static START: OnceLock<Start> = OnceLock::new();

/// Only the first call has an effect.
pub fn install(start: Start) {
    START.get_or_init(|| start);
}

/// Why a log directory cannot be used for the time being.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Unavailable(pub String);

/// What a command does with a log directory. In a [preview](crate::preview), none of them writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Purpose {
    /// It may run for long, so retention and compaction follow their schedule.
    Writing,
    /// It makes one change. Retention and compaction wait until that has been accepted.
    Changing,
    /// It starts no retention and no compaction.
    Reading,
}

pub struct StartOptions {
    pub dir: PathBuf,
    pub purpose: Purpose,
    /// How long to wait for a response from the process that holds the directory lock.
    pub timeout: Duration,
    /// Whether a command that has reached its broker once keeps waiting after `timeout`.
    pub keeps_waiting: fn() -> bool,
    /// Whether the broker must run in this process and listen on a TCP port too.
    pub listen: bool,
}

/// The broker of a log directory, in this process or in another. Dropping it also shuts down cleanly.
pub struct Embedded {
    pub bootstrap: Bootstrap,
    /// For the timeouts of its clients. It stands still while this process or the lock holder is suspended.
    pub clock: Arc<dyn Clock>,
    /// The TCP address, if [`StartOptions::listen`] was set.
    pub address: Option<String>,
    pub stop: Stop,
}

impl Embedded {
    /// Formats the directory if it is new.
    pub async fn start(
        dir: &Path,
        purpose: Purpose,
        timeout: Duration,
        is_timeout_given: bool,
    ) -> anyhow::Result<Self> {
        let keeps_waiting: fn() -> bool = if is_timeout_given { || false } else { || !exit::is_signalled() };
        Self::with(StartOptions { dir: dir.to_owned(), purpose, timeout, keeps_waiting, listen: false }).await
    }

    /// Starts the broker in this process on a free port, and returns its address.
    pub async fn listening(dir: &Path, timeout: Duration) -> anyhow::Result<(Self, String)> {
        let options = StartOptions {
            dir: dir.to_owned(),
            purpose: Purpose::Writing,
            timeout,
            keeps_waiting: || false,
            listen: true,
        };
        let mut embedded = Self::with(options).await?;
        let address = embedded.address.take().context("the broker has no TCP listener")?;
        Ok((embedded, address))
    }

    async fn with(options: StartOptions) -> anyhow::Result<Self> {
        START.get().context("this program has no embedded broker")?(options).await
    }

    /// Everything that was acknowledged is on disk when this returns.
    pub async fn stop(self) -> anyhow::Result<()> {
        self.stop_after(false).await
    }

    /// Like [`Self::stop`]. A command that `is_rejected` and has stored no records applies no retention and no expiry.
    pub async fn stop_after(self, is_rejected: bool) -> anyhow::Result<()> {
        (self.stop)(is_rejected).await
    }
}
