//! The open transaction of `produce`: how it begins and ends, and when it is due to be committed.

use std::str::FromStr;
use std::time::Duration;

use anyhow::anyhow;
use klamm_cli_base::args::UNRESPONSIVE_TIMEOUT_MIN;
use klamm_cli_base::durations::parse_duration;
use klamm_client::{Bootstrap, Producer, TransactionError};
use klamm_protocol::ErrorCode;
use klamm_types::{print_duration, suggest};

use crate::write::error::SendError;
use crate::write::interrupt::CommittingSignals;
use crate::write::session::{REPORT_AFTER, Session};

/// How long to wait for an abort after a fatal error, which probably affects the coordinator too.
const ABORT_TIMEOUT: Duration = Duration::from_secs(1);

const COORDINATOR: &str = "the transaction coordinator";

const RENEWAL_CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// The value of `--commit-every`: `1000` records, or `10s`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum CommitInterval {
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

#[derive(Debug, Clone)]
pub(crate) struct TransactionOptions {
    pub(crate) id: String,
    pub(crate) every: Option<CommitInterval>,
    /// `transaction.timeout.ms`.
    pub(crate) timeout: Duration,
    /// `delivery.timeout.ms`.
    pub(crate) delivery_timeout: Duration,
    /// `--timeout`, if given. It limits the wait for the first transaction.
    pub(crate) begin_timeout: Option<Duration>,
    /// Whether the input can be read again from the last commit. A failed transaction is then repeated, and a bad record
    /// is skipped, because it would fail the next attempt too.
    pub(crate) is_repeatable: bool,
}

impl TransactionOptions {
    pub(crate) fn committing_signals(&self) -> CommittingSignals {
        match self.every {
            _ if self.is_repeatable => CommittingSignals::All,
            Some(_) => CommittingSignals::Termination,
            None => CommittingSignals::None,
        }
    }
}

pub(super) struct Transaction<'a> {
    session: &'a Session<'a>,
    options: &'a TransactionOptions,
    is_open: bool,
    is_due: bool,
    is_hurried: bool,
    has_committed: bool,
    /// When its first record was appended, or a shipper has dropped its first line.
    since: Option<Duration>,
    records: u64,
    pub(super) waits_for_space: bool,
    /// Whether its commit has got no response.
    pub(super) is_in_doubt: bool,
}

impl<'a> Transaction<'a> {
    pub(super) fn new(session: &'a Session<'a>, options: &'a TransactionOptions) -> Self {
        Self {
            session,
            options,
            is_open: false,
            is_due: false,
            is_hurried: false,
            has_committed: false,
            since: None,
            records: 0,
            waits_for_space: false,
            is_in_doubt: false,
        }
    }

    pub(super) fn is_repeatable(&self) -> bool {
        self.options.is_repeatable
    }

    /// Whether it was begun and not committed.
    pub(super) fn is_open(&self) -> bool {
        self.is_open
    }

    /// Whether it is to be committed before another record is appended.
    pub(super) fn is_due(&self) -> bool {
        self.is_due
    }

    pub(super) fn begin(&mut self, producer: &mut Producer) -> Result<(), SendError> {
        self.renew_if_idle(producer)?;
        let Session { runtime, cluster, clock, interrupt, .. } = self.session;
        let is_directory = matches!(cluster.bootstrap(), Bootstrap::Dial(_));
        let limit = self.options.begin_timeout.filter(|_| !is_directory && !self.has_committed);
        let timeout = limit.unwrap_or_default().max(UNRESPONSIVE_TIMEOUT_MIN);
        let begun = runtime.block_on(async {
            tokio::select! {
                biased;
                begun = self.session.reporting(COORDINATOR, producer.begin()) => Ok(begun),
                why = self.session.full_directory() => Err(SendError::Permanent(why.into())),
                () = interrupt.reached(1), if !self.has_committed && !self.is_repeatable() => Err(SendError::Interrupted),
                () = interrupt.ended(), if self.is_repeatable() => Err(SendError::Interrupted),
                () = clock.wait(timeout), if limit.is_some() => Err(SendError::Permanent(anyhow!(
                    "the transaction coordinator has not begun a transaction within {} (--timeout); check \
                     the cluster with {}",
                    print_duration(timeout),
                    suggest!("check")
                ))),
            }
        })?;
        begun.map_err(|error| self.explain(error))?;
        self.is_open = true;
        Ok(())
    }

    /// Renews the transactional id before the first record after a pause. Like that record, it waits for an unavailable
    /// broker until the delivery timeout.
    #[inline]
    pub(super) fn renew_if_idle(&mut self, producer: &mut Producer) -> Result<(), SendError> {
        let Session { runtime, clock, interrupt, .. } = self.session;
        if self.since.is_some() || !producer.needs_renewal() || interrupt.stops_reading() {
            return Ok(());
        }
        self.wait_for_space();
        // Nothing has been read for this transaction, and a shipper's lines stay in their files.
        let stopped = async {
            clock.wait(REPORT_AFTER).await;
            interrupt.ended().await;
        };
        let renewed = runtime.block_on(async {
            tokio::select! {
                renewed = self.session.reporting(COORDINATOR, producer.begin()) => Ok(renewed),
                () = interrupt.reached(1), if !self.is_repeatable() => Ok(Ok(())),
                () = stopped, if self.is_repeatable() => Err(SendError::Interrupted),
            }
        })?;
        renewed.map_err(|error| self.explain(error))
    }

    /// In a log directory, a request to the coordinator fails at once on a full disk.
    fn wait_for_space(&self) {
        let interrupt = &self.session.interrupt;
        let Some(why) = self.waits_for_space.then(|| self.session.lack_of_space()).flatten() else { return };
        interrupt.set_blocked(true);
        self.session
            .wait_for_space(&why.to_string(), Some(self.options.delivery_timeout), || interrupt.is_set());
        interrupt.set_blocked(false);
    }

    /// The number of records until it is due.
    pub(super) fn room(&self) -> u64 {
        match self.options.every {
            Some(CommitInterval::Records(count)) => count.saturating_sub(self.records),
            _ => u64::MAX,
        }
    }

    pub(super) fn add(&mut self, records: u64) {
        self.since.get_or_insert_with(|| self.session.clock.elapsed());
        self.records += records;
        self.is_due |= self.room() == 0;
    }

    pub(super) fn has_records(&self) -> bool {
        self.records > 0
    }

    /// Lets one without records wait for the next line, as if it had just begun.
    pub(super) fn postpone(&mut self) {
        self.since = None;
        self.is_due = false;
    }

    /// Makes the records so far due at the next check of the time.
    pub(super) fn commit_soon(&mut self) {
        self.is_hurried = self.has_records() && self.options.every.is_some();
    }

    /// The time until it must be ended.
    pub(super) fn due_in(&self) -> Option<Duration> {
        let timeout = match self.options.every {
            _ if self.is_hurried => Duration::ZERO,
            None => self.options.timeout,
            // If the input stalls, commit an incomplete part before the coordinator aborts it.
            Some(CommitInterval::Records(_)) => self.options.timeout / 2,
            Some(CommitInterval::Time(time)) => time.min(self.options.timeout / 2),
        };
        Some((self.since? + timeout).saturating_sub(self.session.clock.elapsed()))
    }

    /// Makes it due once its time has passed. Without `--commit-every`, that is an error.
    pub(super) fn check_time(&mut self) -> Result<(), SendError> {
        if self.due_in() == Some(Duration::ZERO) {
            self.options.every.ok_or_else(|| timed_out(self.options.timeout))?;
            self.is_due = true;
        }
        Ok(())
    }

    pub(super) fn commit(&mut self, producer: &mut Producer) -> Result<(), SendError> {
        self.wait_for_space();
        let committed = self.session.runtime.block_on(self.session.reporting(COORDINATOR, producer.commit()));
        self.is_in_doubt = matches!(committed, Err(TransactionError::Unknown(_)));
        committed.map_err(|error| self.explain(error))?;
        *self = Self {
            has_committed: true,
            waits_for_space: self.waits_for_space,
            ..Self::new(self.session, self.options)
        };
        Ok(())
    }

    /// Returns a remark unless it has certainly ended. After a fatal error (`has_halted`), it does not wait long.
    pub(super) fn abort(&self, producer: &mut Producer, has_halted: bool) -> Option<String> {
        let Session { runtime, clock, interrupt, .. } = self.session;
        let is_certain = runtime.block_on(async {
            tokio::select! {
                // If this producer was fenced, the transaction has already been aborted.
                aborted = producer.abort() => matches!(aborted, Ok(()) | Err(TransactionError::Fenced { .. })),
                () = interrupt.reached(2) => false,
                () = clock.wait(ABORT_TIMEOUT), if has_halted => false,
            }
        });
        // An open transaction blocks `read_committed` consumers.
        (!is_certain).then(|| {
            format!(
                "; the abort was not confirmed, so the transaction may stay open until it times out after {}",
                print_duration(self.options.timeout)
            )
        })
    }

    /// Forgets an aborted transaction. The next one fences whoever has the id.
    pub(super) fn reset(&mut self, producer: &mut Producer) {
        *self = Self::new(self.session, self.options);
        producer.take_over();
    }

    pub(super) fn exceeded_timeout(&self) -> Option<Duration> {
        let age = self.session.clock.elapsed().saturating_sub(self.since?);
        Some(self.options.timeout).filter(|timeout| age >= *timeout && !self.is_in_doubt)
    }

    fn explain(&self, error: TransactionError) -> SendError {
        let cluster = &self.session.cluster;
        match error {
            TransactionError::Fenced { .. } if self.exceeded_timeout().is_some() && !self.is_repeatable() => {
                timed_out(self.options.timeout)
            }
            TransactionError::Rejected(error)
                if error.code() == Some(ErrorCode::TransactionalIdAuthorizationFailed) =>
            {
                let resource = format!("transactional-id:{}", self.options.id);
                SendError::of_request(error, cluster.options(), "write", &resource)
            }
            error => SendError::Transaction(error),
        }
    }
}

impl super::Sender<'_> {
    /// When to call [`Self::renew_while_idle`], which goes by the wall clock.
    pub(crate) fn renewal_check_in(&self) -> Option<Duration> {
        let is_empty = self.transaction.as_ref().is_some_and(|it| it.is_open && it.since.is_none());
        is_empty.then_some(RENEWAL_CHECK_INTERVAL)
    }

    pub(crate) fn renew_while_idle(&mut self) {
        if self.renewal_check_in().is_some() {
            self.session.runtime.block_on(self.producer.renew_while_idle());
        }
    }
}

fn timed_out(timeout: Duration) -> SendError {
    SendError::Permanent(anyhow!(
        "the transaction timed out after {} (transaction.timeout.ms) before the input ended: use '--commit-every N' \
         to commit it in parts",
        print_duration(timeout)
    ))
}
