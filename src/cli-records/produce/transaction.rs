//! `--transactional-id`: sends the whole input in one transaction or, with `--commit-every`, in several.

use std::collections::BTreeMap;
use std::str::FromStr;
use std::time::Duration;

use anyhow::anyhow;
use klamm_cli_base::args::UNRESPONSIVE_TIMEOUT_MIN;
use klamm_cli_base::denial::explain;
use klamm_cli_base::exit::Exit;
use klamm_client::admin::LogDir;
use klamm_client::{Bootstrap, Cluster, TransactionError};
use klamm_protocol::ErrorCode;
use klamm_storage::disk::DiskSpace;
use klamm_types::{parse_duration, print_duration};

use super::feed::Run;

/// How long to wait for an abort after a fatal error, which probably affects the coordinator too.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

/// How often free disk space is checked while waiting for a transaction to begin.
const DISK_CHECK_INTERVAL: Duration = Duration::from_millis(250);

/// After this long without a transaction, the coordinator may have forgotten the transactional id. Clients need not be
/// authorized to read `transactional.id.expiration.ms`, so this is below any practical value of it.
const RENEW_AFTER_MS: u64 = 1_000;

const DISK_FULL: &str =
    "the disk is full: cannot begin a transaction until space is freed; delete topics or trim records";

/// The value of `--commit-every`: `1000` records, or `10s`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum CommitInterval {
    Records(u64),
    Time(Duration),
}

impl FromStr for CommitInterval {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let every = match text.parse() {
            Ok(records) => Some(Self::Records(records)),
            Err(_) => parse_duration(text).ok().map(Self::Time),
        };
        let is_nothing =
            |every: &CommitInterval| matches!(every, Self::Records(0) | Self::Time(Duration::ZERO));
        every
            .filter(|every| !is_nothing(every))
            .ok_or_else(|| "expected a number of records or a duration, such as 1000 or 10s".to_owned())
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct TransactionOptions {
    pub(super) every: Option<CommitInterval>,
    /// `transaction.timeout.ms`.
    pub(super) timeout: Duration,
    /// `delivery.timeout.ms`.
    pub(super) delivery_timeout: Duration,
    /// `--timeout`, if given. It limits the wait for the first transaction.
    pub(super) begin_timeout: Option<Duration>,
    /// A shipper commits by itself, because it first has to write its positions.
    pub(super) ships: bool,
}

#[derive(Debug, Default)]
pub(super) struct TransactionState {
    is_open: bool,
    /// Tells a shipper to commit.
    pub(super) is_due: bool,
    /// When the first record of the current transaction was appended.
    since: Option<Duration>,
    records: u64,
    /// When the current transaction was begun, by the wall clock, which also runs while the machine is suspended.
    begun_ms: i64,
    /// The tag of the last committed record.
    committed: u64,
}

impl TransactionState {
    /// Whether a transaction was begun and not committed.
    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }
}

impl Run<'_> {
    /// Begins a transaction, if the producer is transactional.
    pub(super) fn begin(&mut self) -> anyhow::Result<()> {
        if let Some(commits) = self.feed.commits {
            let is_directory = matches!(self.cluster.bootstrap(), Bootstrap::Dial(_));
            let limit = commits.begin_timeout.filter(|_| !is_directory && self.open.committed == 0);
            let timeout = limit.unwrap_or_default().max(UNRESPONSIVE_TIMEOUT_MIN);
            let begun = self.runtime.block_on(async {
                tokio::select! {
                    biased;
                    begun = self.producer.begin() => Ok(begun),
                    () = full_disk(&self.cluster), if is_directory => Err(anyhow!(DISK_FULL)),
                    () = self.interrupt.reached(1), if self.open.committed == 0 && !commits.ships => Err(Exit::Interrupted.into()),
                    () = self.interrupt.ended(), if commits.ships => Err(Exit::Interrupted.into()),
                    () = self.clock.wait(timeout), if limit.is_some() => Err(anyhow!(
                        "the transaction coordinator has not begun a transaction within {} (--timeout); check the \
                         cluster with 'klamm check'",
                        print_duration(timeout)
                    )),
                }
            })?;
            begun.map_err(|error| self.explain(error))?;
            self.open.is_open = true;
            self.open.is_due = false;
            self.open.since = None;
            self.open.records = 0;
            self.open.begun_ms = self.clock.now_ms();
        }
        Ok(())
    }

    /// Renews the transactional id before the first record after a pause. Like that record, it waits for an unavailable
    /// broker until the delivery timeout.
    pub(super) fn renew_if_idle(&mut self) -> anyhow::Result<()> {
        let Some(commits) = self.feed.commits else { return Ok(()) };
        if self.open.since.is_some()
            || self.clock.now_ms().abs_diff(self.open.begun_ms) < RENEW_AFTER_MS
            || self.is_over()
        {
            return Ok(());
        }
        let deadline = self.clock.elapsed() + commits.delivery_timeout;
        let renew = async {
            loop {
                match self.producer.renew().await {
                    Err(TransactionError::Rejected(error))
                        if error.is_retriable() && self.clock.elapsed() < deadline =>
                    {
                        self.clock.wait(self.cluster.options().backoff.max).await;
                    }
                    renewed => return renewed,
                }
            }
        };
        let renewed = self.runtime.block_on(async {
            tokio::select! {
                renewed = renew => renewed,
                () = self.interrupt.reached(1) => Ok(()),
            }
        });
        self.open.begun_ms = self.clock.now_ms();
        renewed.map_err(|error| self.explain(error))
    }

    /// Counts records, and commits if they complete a `--commit-every` part.
    pub(super) fn add_to_transaction(&mut self, count: u64) -> anyhow::Result<()> {
        let Some(commits) = self.feed.commits else { return Ok(()) };
        self.open.since.get_or_insert_with(|| self.clock.elapsed());
        self.open.records += count;
        match commits.every {
            Some(CommitInterval::Records(count)) if self.open.records >= count => self.commit_part(),
            _ => Ok(()),
        }
    }

    /// The time until the transaction must be ended.
    pub(super) fn due_in(&self) -> Option<Duration> {
        let commits = self.feed.commits?;
        let since = self.open.since?;
        let timeout = match commits.every {
            None => commits.timeout,
            // If the input stalls, commit an incomplete part before the coordinator aborts it.
            Some(CommitInterval::Records(_)) => commits.timeout / 2,
            Some(CommitInterval::Time(time)) => time.min(commits.timeout / 2),
        };
        Some((since + timeout).saturating_sub(self.clock.elapsed()))
    }

    /// Commits a part that is due. Without `--commit-every`, fails once the transaction has timed out.
    pub(super) fn end_if_due(&mut self) -> anyhow::Result<()> {
        match self.feed.commits {
            Some(commits) if self.due_in() == Some(Duration::ZERO) => match commits.every {
                Some(_) => self.commit_part(),
                None => Err(timed_out(commits.timeout)),
            },
            _ => Ok(()),
        }
    }

    fn commit_part(&mut self) -> anyhow::Result<()> {
        if self.feed.shipping.is_some() {
            self.open.is_due = true;
            return Ok(());
        }
        self.commit()?;
        if self.open.is_open { Ok(()) } else { self.begin() }
    }

    fn commit(&mut self) -> anyhow::Result<()> {
        // A signal can still abort the transaction until EndTxn is sent.
        self.flush()?;
        if self.interrupt.is_set() || self.reporter.failed > 0 {
            return Ok(());
        }
        let committed = self.runtime.block_on(self.producer.commit());
        committed.map_err(|error| self.explain(error))?;
        self.open.is_open = false;
        self.open.committed = self.tag;
        Ok(self.reporter.release(self.output)?)
    }

    /// Commits the last transaction, or aborts it if anything failed.
    pub(super) fn conclude(&mut self, outcome: anyhow::Result<()>) -> anyhow::Result<()> {
        if self.feed.commits.is_none() {
            return outcome;
        }
        let outcome = outcome.and_then(|()| self.commit());
        if !self.open.is_open {
            return outcome;
        }
        let aborted = self.abort();
        self.report_abort(aborted);
        outcome
    }

    /// Aborts a shipper's transaction, after `committed` records. The next one fences whoever has the id.
    pub(super) fn abort_part(&mut self, committed: u64) {
        if self.open.is_open {
            self.abort();
        }
        if !self.interrupt.is_set() {
            // The reports of its records must not count for the next one. An error of stdout shows again.
            let _ = self.flush();
        }
        self.reporter.forget();
        self.reporter.delivered =
            self.reporter.delivered.saturating_sub(self.sent - committed).max(committed);
        self.sent = committed;
        self.setback = None;
        self.open = TransactionState::default();
        self.producer.take_over();
    }

    /// Returns whether the transaction has certainly ended.
    fn abort(&mut self) -> bool {
        self.reporter.forget();
        self.runtime.block_on(async {
            tokio::select! {
                // If this producer was fenced, the transaction has already been aborted.
                aborted = self.producer.abort() => matches!(aborted, Ok(()) | Err(TransactionError::Fenced { .. })),
                () = self.interrupt.reached(2) => false,
                () = self.clock.wait(ABORT_TIMEOUT), if self.reporter.has_halted() => false,
            }
        })
    }

    fn report_abort(&mut self, is_certain: bool) {
        let what = match self.open.committed {
            0 => "no records were committed".to_owned(),
            last => format!("the records after {} were not committed", self.reporter.inputs.name(last)),
        };
        // An open transaction blocks `read_committed` consumers, so warn if it may still be open.
        let rest = match (is_certain, self.feed.commits) {
            (false, Some(commits)) => {
                format!(
                    "; the abort was not confirmed, so the transaction may stay open until it times out after {}",
                    print_duration(commits.timeout)
                )
            }
            _ => String::new(),
        };
        self.output.error(format_args!("transaction aborted: {what}{rest}"));
    }

    fn explain(&self, error: TransactionError) -> anyhow::Error {
        let Some(commits) = self.feed.commits else { return error.into() };
        let age = self.open.since.map_or(Duration::ZERO, |since| self.clock.elapsed().saturating_sub(since));
        match error {
            TransactionError::Fenced { .. } if age >= commits.timeout && !commits.ships => {
                timed_out(commits.timeout)
            }
            TransactionError::Rejected(error)
                if error.code() == Some(ErrorCode::TransactionalIdAuthorizationFailed) =>
            {
                let id = self.transactional_id.as_deref().unwrap_or_default();
                explain(error, self.cluster.options(), "write", &format!("transactional-id:{id}"))
            }
            error => error.into(),
        }
    }
}

/// Resolves once the disk of the embedded broker is full. A coordinator that cannot write only returns NOT_COORDINATOR,
/// which would be retried for a minute.
async fn full_disk(cluster: &Cluster) {
    let is_full = |dir: &LogDir| match (dir.total_bytes, dir.usable_bytes) {
        (Some(total), Some(usable)) => {
            DiskSpace { total_bytes: total.unsigned_abs(), usable_bytes: usable.unsigned_abs() }.is_full()
        }
        _ => false,
    };
    loop {
        cluster.clock().wait(DISK_CHECK_INTERVAL).await;
        let Some(broker) = cluster.latest().brokers.keys().next().copied() else { continue };
        let dirs = cluster.log_dirs(broker, Some(&BTreeMap::new())).await.unwrap_or_default();
        if !dirs.is_empty() && dirs.iter().all(is_full) {
            return;
        }
    }
}

fn timed_out(timeout: Duration) -> anyhow::Error {
    anyhow!(
        "the transaction timed out after {} (transaction.timeout.ms) before the input ended: use '--commit-every N' \
         to commit it in parts",
        print_duration(timeout)
    )
}
