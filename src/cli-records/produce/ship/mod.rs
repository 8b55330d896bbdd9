//! `--resume` and `--follow`: sends each line of growing and rotating files exactly once.
//!
//! ```text
//! listing --> matching --> send --> one transaction: the lines, and their positions in the store
//! ```
//! Whatever goes wrong with a transaction, the shipper aborts it, loads the committed positions and goes on from there.

mod content;
mod listing;
mod matching;
mod names;
mod position;
mod round;
mod send;
mod store;

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::fmt;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, anyhow, bail};
use klamm_cli_base::exit::{Exit, StdoutClosed, in_one_line, usage};
use klamm_client::denial::is_denial;
use klamm_client::{ClientError, DeliveryCause, DeliveryError, TransactionError};
use klamm_protocol::ErrorCode;
use klamm_types::random;
use klamm_types::shipping::{POSITIONS_TOPIC, TRANSACTIONAL_ID_PREFIX};
use listing::Pattern;
use store::Store;
use twox_hash::XxHash3_64;

use super::feed::Run;
use crate::read::cursor_file::id_text;

/// A killed shipper hides the records of other writers until its transaction has timed out.
pub(super) const TRANSACTION_TIMEOUT: Duration = Duration::from_secs(10);
pub(super) const COMMIT_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// With many files, the pause is this many times as long as a look at them.
const PAUSE_PER_LOOK: u32 = 10;
/// `--resume` gives up after so many attempts, or looks, in a row that came to nothing.
const ATTEMPTS_MAX: u32 = 10;
const BACKOFF_MS: u64 = 300;

/// What the command line says about shipping.
pub(super) struct Shipping {
    patterns: Vec<Pattern>,
    topic: String,
    host: String,
    pub(super) follows: bool,
    starts_over: bool,
}

impl Shipping {
    pub(super) fn new(
        topic: Option<&str>,
        files: &[PathBuf],
        follows: bool,
        starts_over: bool,
    ) -> anyhow::Result<Self> {
        let (Some(topic), [_, ..]) = (topic, files) else {
            return Err(usage(
                "'--resume' and '--follow' need a topic and files: klamm produce TOPIC --resume FILE…",
            ));
        };
        if topic == POSITIONS_TOPIC {
            return Err(usage(format!("topic {topic} has the positions in the files: choose another")));
        }
        let patterns = files.iter().map(|path| Pattern::new(path)).collect::<anyhow::Result<_>>()?;
        let host = nix::unistd::gethostname()?.to_string_lossy().into_owned();
        Ok(Self { patterns, topic: topic.to_owned(), host, follows, starts_over })
    }

    /// The same for each run of one command line, so that a run aborts the transaction of a killed one.
    pub(super) fn transactional_id(&self) -> String {
        let patterns: BTreeSet<&str> =
            self.patterns.iter().map(|pattern| pattern.absolute.as_str()).collect();
        let hash = XxHash3_64::oneshot(Vec::from_iter(patterns).join("\0").as_bytes());
        format!("{TRANSACTIONAL_ID_PREFIX}{}-{}-{hash:016x}", self.topic, self.host)
    }
}

/// Marks an error that concerns the transaction, and not only one file.
#[derive(Debug)]
enum Setback {
    /// Another attempt may succeed.
    Retry(String),
    /// The error that this is the context of decides.
    Stop,
}

impl fmt::Display for Setback {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Self::Retry(why) = self { f.write_str(why) } else { Ok(()) }
    }
}

impl std::error::Error for Setback {}

/// What outlasts an attempt.
#[derive(Default)]
pub(super) struct Outcome {
    pub(super) has_failed: bool,
    pub(super) has_lost_lines: bool,
    /// The number of committed records.
    committed: u64,
    commits: u64,
}

/// One attempt, which begins by loading the positions.
struct Shipper<'s, 'r> {
    run: &'s mut Run<'r>,
    shipping: &'s Shipping,
    outcome: &'s mut Outcome,
    store: Store,
    topic_id: Option<String>,
    /// Open files, by inode.
    held: HashMap<u64, Arc<File>>,
    /// The last error of each family that cannot be sent.
    problems: BTreeMap<PathBuf, String>,
    look_time: Duration,
    /// The number of rejected lines at the last commit.
    rejected: u64,
}

/// Whether a record's transaction can succeed if it is repeated.
pub(super) fn is_transient(error: &DeliveryError) -> bool {
    let is_of_transaction = |code| {
        use ErrorCode::*;
        matches!(
            code,
            ProducerFenced
                | InvalidProducerEpoch
                | InvalidTxnState
                | TransactionAbortable
                | InvalidProducerIdMapping
                | OutOfOrderSequenceNumber
                | UnknownProducerId
        )
    };
    !error.is_fatal()
        && (matches!(error.cause, DeliveryCause::TimedOut { .. } | DeliveryCause::TransactionAborted)
            || error.code().is_some_and(is_of_transaction))
}

impl Run<'_> {
    pub(super) fn ship(&mut self, shipping: &Shipping) -> anyhow::Result<Outcome> {
        let mut outcome = Outcome::default();
        let mut attempts = 0;
        loop {
            let commits = outcome.commits;
            let Err(error) = self.attempt(shipping, &mut outcome) else { return Ok(outcome) };
            self.abort_part(outcome.committed);
            if error.downcast_ref::<Exit>() == Some(&Exit::Interrupted) {
                return Ok(outcome);
            }
            // That error alone would end the command quietly, with exit code 0.
            if StdoutClosed::is_in(&error) {
                bail!("standard output was closed; the next run sends the lines that were not committed");
            }
            attempts = if outcome.commits > commits { 1 } else { attempts + 1 };
            if !may_pass(&error, shipping.follows) || !(shipping.follows || attempts < ATTEMPTS_MAX) {
                return Err(error);
            }
            self.output
                .warn(format_args!("{}; continuing after the last committed line", in_one_line(&error)));
            // Two shippers of one file must not keep stopping each other.
            let pause_ms = BACKOFF_MS * u64::from(attempts.min(ATTEMPTS_MAX));
            self.pause(Duration::from_millis(pause_ms + random::seed() % (2 * pause_ms)))?;
            if self.is_over() {
                return Ok(outcome);
            }
        }
    }

    fn attempt(&mut self, shipping: &Shipping, outcome: &mut Outcome) -> anyhow::Result<()> {
        let starts_over = shipping.starts_over && outcome.commits == 0;
        let mut store = self.load_positions(shipping, starts_over)?;
        if starts_over {
            let listing = listing::list(&shipping.patterns, &store.stored.families)?;
            let paths: Vec<PathBuf> = listing.values().flat_map(|listed| listed.stored.clone()).collect();
            let inodes =
                listing.values().flat_map(|listed| &listed.files).map(|file| file.stamp.inode).collect();
            store.forget(
                &paths,
                &Vec::from_iter(shipping.patterns.iter().map(|it| it.absolute.clone())),
                &inodes,
            );
        }
        self.check_patterns(shipping, &store)?;
        self.open_named_topic()?;
        let id = self.runtime.block_on(self.cluster.topic(&shipping.topic, false))?.id;
        let mut shipper = Shipper {
            rejected: self.not_sent,
            run: self,
            shipping,
            outcome,
            store,
            topic_id: id_text(id),
            held: HashMap::new(),
            problems: BTreeMap::new(),
            look_time: Duration::ZERO,
        };
        shipper.run()
    }

    /// Aborts the transaction of an earlier run, and reads what has been committed.
    fn load_positions(&mut self, shipping: &Shipping, starts_over: bool) -> anyhow::Result<Store> {
        let id = self.transactional_id.clone().unwrap_or_default();
        let mut store = self.until_signal(Store::open(&self.cluster, &shipping.topic, &shipping.host))?;
        let is_known = self.until_signal(async {
            match self.cluster.describe_transaction(&id).await {
                Ok(described) => Ok(described.is_some()),
                // Kafka before 3.0 cannot tell, and the transaction explains a denial.
                Err(error) if error.is_unsupported() || is_denial(error.code()) => Ok(false),
                Err(error) => Err(error.into()),
            }
        })?;
        if starts_over || !is_known {
            self.until_signal(store.register(&id))?;
        }
        self.begin()?;
        self.until_signal(store.load())?;
        if !store.stored.has_shipper(&id) {
            bail!(
                "these files have been shipped to topic {} before, but their positions are gone from topic \
                 {POSITIONS_TOPIC}; nothing was sent. Restore that topic, or send the files again from their \
                 beginnings with '--start-over'",
                shipping.topic
            );
        }
        Ok(store)
    }

    /// Before its first run, an argument that names no file is probably a mistake.
    fn check_patterns(&mut self, shipping: &Shipping, store: &Store) -> anyhow::Result<()> {
        for pattern in shipping.patterns.iter().filter(|pattern| !store.stored.has_pattern(&pattern.absolute))
        {
            let text = &pattern.text;
            let is_missing = !pattern.is_glob() && !Path::new(text).exists();
            let waiting = if shipping.follows { "; waiting for it" } else { "" };
            if is_missing && !shipping.follows {
                bail!("{text}: no such file; '--follow' waits for it");
            } else if is_missing {
                self.output.warn(format_args!("{text} does not exist yet{waiting}"));
            } else if listing::list(std::slice::from_ref(pattern), &BTreeMap::new())?.is_empty() {
                self.output.warn(format_args!("no file matches {text}{waiting}"));
            }
        }
        Ok(())
    }

    fn until_signal<T>(&self, work: impl Future<Output = anyhow::Result<T>>) -> anyhow::Result<T> {
        self.runtime.block_on(async {
            tokio::select! {
                done = work => done,
                () = self.interrupt.ended() => Err(Exit::Interrupted.into()),
            }
        })
    }

    fn pause(&mut self, length: Duration) -> anyhow::Result<()> {
        self.producer.send_open();
        self.output.flush_all()?;
        let end = self.clock.elapsed() + length;
        while let Some(left) = end.checked_sub(self.clock.elapsed()).filter(|_| !self.is_over()) {
            self.waker.wait(left)?;
        }
        Ok(())
    }
}

/// Whether another attempt may succeed. Only a shipper that `follows` waits for a cluster that is unavailable.
fn may_pass(error: &anyhow::Error, follows: bool) -> bool {
    let is_outage = |error: &ClientError| follows && error.is_transient();
    match (error.downcast_ref(), error.downcast_ref(), error.downcast_ref()) {
        (Some(Setback::Retry(_)), ..) => true,
        (_, Some(TransactionError::Fenced { .. } | TransactionError::Unknown(_)), _) => true,
        (_, Some(TransactionError::NotWritten(error)), _) => is_transient(error),
        (_, Some(failure @ TransactionError::Rejected(error)), _) => {
            !failure.is_final() && (is_outage(error) || error.code().is_some())
        }
        (.., error) => error.is_some_and(is_outage),
    }
}

impl Shipper<'_, '_> {
    fn run(&mut self) -> anyhow::Result<()> {
        let mut unsettled = 0;
        loop {
            let is_settled = self.round()?;
            if self.run.is_over() || (is_settled && !self.shipping.follows) {
                return self.commit();
            }
            if !self.shipping.follows || self.may_commit_now() {
                self.commit()?;
            }
            unsettled = if is_settled { 0 } else { unsettled + 1 };
            if unsettled > ATTEMPTS_MAX && !self.shipping.follows {
                return Err(anyhow!(content::Changed).context("not all lines were sent"));
            }
            let pause = if is_settled {
                POLL_INTERVAL.max(self.look_time * PAUSE_PER_LOOK)
            } else {
                POLL_INTERVAL / 10
            };
            self.run.pause(self.run.due_in().map_or(pause, |due_in| due_in.min(pause)))?;
        }
    }

    /// A follower commits whenever it has caught up, unless `--commit-every` asks for larger transactions.
    fn may_commit_now(&self) -> bool {
        !self.run.feed.has_commit_interval || self.run.due_in().is_none_or(|due_in| due_in.is_zero())
    }

    /// Notes that the patterns have had their first run, and for which topic.
    fn note_patterns(&mut self) {
        let known = self
            .shipping
            .patterns
            .iter()
            .find_map(|it| self.store.stored.patterns.get(&it.absolute)?.as_ref());
        if known.zip(self.topic_id.as_ref()).is_some_and(|(known, found)| known != found) {
            self.run.output.warn(format_args!(
                "topic {} was recreated since the last run, and gets only new lines; '--start-over' sends all",
                self.shipping.topic
            ));
        }
        for pattern in &self.shipping.patterns {
            self.store.set_pattern(&pattern.absolute, self.topic_id.clone());
        }
    }

    /// Commits the records so far with their positions, and begins the next transaction.
    fn commit(&mut self) -> anyhow::Result<()> {
        self.try_commit()
            .map_err(|error| if error.is::<Setback>() { error } else { error.context(Setback::Stop) })
    }

    fn try_commit(&mut self) -> anyhow::Result<()> {
        let run = &mut *self.run;
        run.flush()?;
        if let Some(why) = run.setback.take().filter(|_| !run.has_rejected_batch) {
            bail!(Setback::Retry(why));
        }
        if run.has_rejected_batch || run.interrupt.is_set() {
            return Err(if run.has_rejected_batch { Exit::Failed } else { Exit::Interrupted }.into());
        }
        // If every line fails, a flag is probably wrong, and the next run should get the same lines.
        let has_only_failures = run.sent == self.outcome.committed && run.not_sent > self.rejected;
        if !self.store.has_changes() || has_only_failures {
            return Ok(());
        }
        run.renew_if_idle()?;
        if !run.runtime.block_on(self.store.write(&mut run.producer))? {
            bail!(Setback::Retry("another shipper is sending the same files".to_owned()));
        }
        run.runtime.block_on(run.producer.commit())?;
        run.reporter.release(run.output)?;
        run.reporter.inputs.clear();
        self.outcome.committed = run.sent;
        self.outcome.commits += 1;
        self.rejected = run.not_sent;
        run.begin().context("cannot begin a transaction")
    }

    fn report_loss(&mut self, message: fmt::Arguments<'_>) {
        self.outcome.has_lost_lines = true;
        self.run.output.error(message);
    }
}
