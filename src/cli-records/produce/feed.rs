//! The input loop of `produce`. One thread reads, parses and appends records, and handles delivery reports, idle input
//! and signals between blocks.

use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use indicatif::ProgressBar;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::format::input::{RECORD_IDLE, Splitter};
use klamm_cli_base::output::{Output, warn_directly};
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::Encoder;
use klamm_cli_base::text_file::{ByteOrderMark, Utf16Decoder};
use klamm_client::{Cluster, Delivery, Producer, ProducerOptions, TopicHandle};
use klamm_types::Clock;
use klamm_types::shipping::POSITIONS_TOPIC;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::csv::{CsvOptions, Table};
use super::decompress::check_format;
use super::encoding::{HEAD_BYTES, not_text, reject_utf16, returns_only};
use super::fields::Fields;
use super::interrupt::Interrupt;
use super::json_array::{Expected, is_array};
use super::oversize::SizeLimit;
use super::rate::{Pace, Rate};
use super::record::Fixed;
use super::report::Reporter;
use super::ship::{Outcome, Shipping, is_transient};
use super::signatures::Compressed;
use super::source::{Source, Wake};
use super::transaction::{TransactionOptions, TransactionState};
use super::waker::Waker;
use crate::audit_tally::Tally;
use crate::retention::Retentions;

/// How long `--json` waits for its first line before creating the topic anyway, for consumers that start early.
const FIRST_LINE_TIMEOUT: Duration = Duration::from_secs(2);

/// Input whose records depend on what precedes them, so that no [`Splitter`] can parse it.
#[derive(Debug, Clone, Copy)]
pub(super) enum Structure {
    Csv(CsvOptions),
    JsonArray,
}

/// The inputs and options of one `produce` command.
pub(super) struct Feed {
    pub(super) splitter: Splitter,
    /// With one, `splitter` is that of lines, and only tells that the input is text.
    pub(super) structure: Option<Structure>,
    pub(super) files: Vec<PathBuf>,
    /// `--resume` or `--follow`.
    pub(super) shipping: Option<Shipping>,
    pub(super) has_commit_interval: bool,
    /// The topic of all records; `None` uses each record's own.
    pub(super) topic: Option<String>,
    pub(super) fixed: Fixed,
    pub(super) fields: Fields,
    pub(super) rate: Option<Rate>,
    pub(super) decompresses: bool,
    pub(super) is_report: bool,
    pub(super) is_json: bool,
    pub(super) is_tee: bool,
    pub(super) is_raw: bool,
    /// The `-b` or `-d` flag, repeated in the commands that messages suggest.
    pub(super) target: String,
    pub(super) count_max: u64,
    /// `None` without `--transactional-id`.
    pub(super) commits: Option<TransactionOptions>,
    /// The schema serializers for keys and for values.
    pub(super) encoders: (Option<Encoder>, Option<Encoder>),
}

/// The state of a running [`Feed`].
pub(super) struct Run<'a> {
    pub(super) feed: &'a Feed,
    pub(super) runtime: &'a Runtime,
    pub(super) clock: Arc<dyn Clock>,
    pub(super) linger: Duration,
    pub(super) pace: Option<Pace>,
    pub(super) limit: SizeLimit,
    pub(super) cluster: Cluster,
    pub(super) transactional_id: Option<String>,
    pub(super) producer: Producer,
    deliveries: std::sync::mpsc::Receiver<Delivery>,
    pub(super) waker: Arc<Waker>,
    pub(super) reporter: Reporter,
    pub(super) interrupt: Arc<Interrupt>,
    pub(super) output: &'a mut Output,
    /// The topic of all records, once it is open.
    pub(super) topic: Option<TopicHandle>,
    /// The number of records, blank lines and errors so far. It tags each record with its position in the input.
    pub(super) tag: u64,
    pub(super) sent: u64,
    pub(super) not_sent: u64,
    /// The number of records that end in `\r`.
    pub(super) returns: u64,
    /// Whether the current input has been reported as not being lines of text.
    pub(super) is_no_lines: bool,
    /// The name of the current input, and whether what has been read from it cannot be read again.
    pub(super) input_name: String,
    pub(super) is_pipe: bool,
    /// Whether the current input begins like a JSON array, although it is read as lines.
    is_array: bool,
    /// The state of the current input, with `--csv` and with `--json-array`.
    pub(super) table: Option<Table>,
    pub(super) expected: Expected,
    /// Why a shipper has to repeat its transaction, and whether that would be in vain.
    pub(super) setback: Option<String>,
    pub(super) has_rejected_batch: bool,
    pub(super) has_warned_of_seconds: bool,
    pub(super) retentions: Retentions,
    /// The tags and the error of deferred blank lines without a key. They are errors only if a non-blank line follows.
    pub(super) blank_lines: Option<(Range<u64>, String)>,
    pub(super) now_ms: i64,
    pub(super) open: TransactionState,
}

impl Feed {
    /// Sends everything and waits until it is acknowledged.
    pub(super) fn run(
        &self,
        runtime: &Runtime,
        cluster: Cluster,
        options: ProducerOptions,
        tally: Option<Arc<Mutex<Tally>>>,
        output: &mut Output,
    ) -> anyhow::Result<Exit> {
        let _inside = runtime.enter();
        // Detect missing files before creating a topic. Opening a named pipe waits, so signals must still end the process.
        let sources = self.sources()?;
        let clock = Arc::clone(&cluster.options().clock);
        let limit = SizeLimit::new(self, &options);
        let (mut producer, delivered) = Producer::start(cluster.clone(), options.clone())?;
        self.configure(&mut producer, &limit);
        let waker = Arc::new(Waker::new()?);
        let (forward, deliveries) = std::sync::mpsc::channel();
        runtime.spawn(forward_deliveries(delivered, forward, Arc::clone(&waker)));
        let mut run = Run {
            feed: self,
            runtime,
            interrupt: Interrupt::listen(runtime, &waker, &clock, self.commits)?,
            clock,
            linger: options.linger,
            pace: self.rate.map(Pace::new),
            limit,
            transactional_id: options.transactional_id,
            producer,
            deliveries,
            reporter: Reporter::new(self, cluster.options().clone(), tally),
            cluster,
            waker,
            output,
            topic: None,
            tag: 0,
            sent: 0,
            not_sent: 0,
            returns: 0,
            is_no_lines: false,
            input_name: String::new(),
            is_pipe: false,
            is_array: false,
            table: None,
            expected: Expected::default(),
            setback: None,
            has_rejected_batch: false,
            has_warned_of_seconds: false,
            retentions: Retentions::default(),
            blank_lines: None,
            now_ms: 0,
            open: TransactionState::default(),
        };
        run.send_all(sources)
    }

    fn sources(&self) -> anyhow::Result<Vec<Source>> {
        match &self.files[..] {
            _ if self.shipping.is_some() => Ok(Vec::new()),
            [] => Ok(vec![Source::open("-".as_ref())?]),
            files => files.iter().map(|path| Source::open(path)).collect(),
        }
    }

    fn configure(&self, producer: &mut Producer, limit: &SizeLimit) {
        producer.halt_on_fatal_error();
        producer.report_waits(|why| warn_directly(format_args!("{why}; waiting for a leader")));
        producer.report_throttling(|broker| {
            warn_directly(format_args!(
                "broker {broker} is throttling this client because of a quota; sending more slowly"
            ));
        });
        // A new topic would lack the transaction's earlier records, and would deliver delayed ones immediately.
        if self.commits.is_none() && self.fixed.due.is_none() {
            producer.recreate_topics(|topic| {
                warn_directly(format_args!(
                    "topic {topic} was deleted with its records and settings; writing to a new topic of that name"
                ));
            });
        }
        if limit.follows_topic {
            producer.send_any_size();
        }
    }

    /// Whether keys or values must be JSON, so that a blank line cannot be a record.
    pub(super) fn reads_json_values(&self) -> bool {
        !self.fields.is_empty() || self.encoders.0.is_some() || self.encoders.1.is_some()
    }
}

/// Forwards delivery reports to the input thread, which may be blocked in `poll`.
async fn forward_deliveries(
    mut delivered: mpsc::UnboundedReceiver<Delivery>,
    deliveries: std::sync::mpsc::Sender<Delivery>,
    waker: Arc<Waker>,
) {
    while let Some(delivery) = delivered.recv().await {
        if deliveries.send(delivery).is_err() {
            return;
        }
        waker.wake();
    }
}

impl Run<'_> {
    fn send_all(&mut self, sources: Vec<Source>) -> anyhow::Result<Exit> {
        if let Some(shipping) = &self.feed.shipping {
            let outcome = self.ship(shipping);
            self.warn_of_carriage_returns();
            self.reporter.conclude(self.output);
            self.advise_on_size();
            return outcome.map(|outcome| self.exit_of_shipping(shipping, &outcome));
        }
        let outcome = self.all_inputs(sources);
        let outcome = self.conclude(outcome);
        self.finish(outcome)
    }

    /// A follower runs until it is stopped, so for it SIGTERM is the normal end.
    fn exit_of_shipping(&self, shipping: &Shipping, outcome: &Outcome) -> Exit {
        if self.interrupt.ends_input() && !(shipping.follows && self.interrupt.is_termination()) {
            Exit::Interrupted
        } else if outcome.has_lost_lines {
            Exit::Damage
        } else {
            Exit::failed_if(outcome.has_failed || self.reporter.failed > 0)
        }
    }

    /// Waits for the acknowledgements and prints the summary.
    fn finish(&mut self, outcome: anyhow::Result<()>) -> anyhow::Result<Exit> {
        // Records read before an error are still sent.
        let flushed = self.flush();
        self.warn_of_carriage_returns();
        self.reporter.conclude(self.output);
        self.advise_on_size();
        // An aborted transaction has its own report.
        if self.interrupt.ends_input() && !self.open.is_open() {
            self.reporter.report_interrupt(self.unacknowledged(), self.output);
        }
        outcome?;
        flushed?;
        // A signal that arrived after the last commit has no effect.
        let is_committed = self.feed.commits.is_some() && !self.open.is_open();
        Ok(match (self.interrupt.is_set() && !is_committed, self.reporter.failed > 0) {
            (true, _) => Exit::Interrupted,
            (false, failed) => Exit::failed_if(failed),
        })
    }

    fn all_inputs(&mut self, sources: Vec<Source>) -> anyhow::Result<()> {
        // Detect unreadable files before creating a topic or sending anything.
        sources.iter().try_for_each(|source| self.check_head(source))?;
        self.announce_terminal(&sources[0]);
        // With `--json`, create the topic only once a valid record arrives, so that invalid input creates nothing.
        if !self.feed.is_json || sources[0].wait(&self.waker, Some(FIRST_LINE_TIMEOUT))? == Wake::Nothing {
            self.open_named_topic()?;
        }
        self.begin()?;
        for (index, mut source) in sources.into_iter().enumerate() {
            if self.is_over() {
                break;
            }
            if index > 0 {
                self.announce_terminal(&source);
            }
            self.reporter.inputs.begin(self.tag, &source.name);
            self.begin_named(&source.name);
            let bar = source.size.map(|size| self.output.progress_bytes(size, &source.name));
            if self.feed.decompresses {
                source.decompress(bar.clone().unwrap_or_else(ProgressBar::hidden))?;
            }
            // The decompression counts the bytes of the file itself.
            let counted = bar.as_ref().filter(|_| !source.is_decompressed);
            self.is_pipe = source.size.is_none();
            let failed = self.not_sent;
            let outcome = self.input(&mut source, counted);
            if self.is_array && self.not_sent > failed && (self.feed.is_json || self.feed.reads_json_values())
            {
                let name = &source.name;
                self.output.error(format_args!(
                    "{name} looks like one JSON array; '--json-array' sends its elements"
                ));
            }
            self.blank_lines = None;
            if let Some(bar) = bar {
                bar.finish_and_clear();
            }
            outcome?;
        }
        if self.reporter.failed == 0 && !self.interrupt.is_set() {
            self.open_named_topic()?;
        }
        Ok(())
    }

    fn check_head(&self, source: &Source) -> anyhow::Result<()> {
        let head = source.peek()?;
        if self.feed.decompresses {
            check_format(&head).with_context(|| source.name.clone())?;
        }
        let is_decoded = self.feed.structure.is_some() && ByteOrderMark::of(&head).is_some();
        if self.feed.splitter.reads_text() && !is_decoded {
            reject_utf16(&source.name, &head)
        } else {
            Ok(())
        }
    }

    /// Forgets the state of the previous input.
    pub(super) fn begin_named(&mut self, name: &str) {
        name.clone_into(&mut self.input_name);
        self.is_array = false;
        self.table = None;
        self.expected = Expected::default();
    }

    fn announce_terminal(&mut self, source: &Source) {
        if source.is_terminal {
            let each = if self.feed.splitter.terminator() == Some(b"\n") && self.feed.structure.is_none() {
                ", one record per line"
            } else {
                ""
            };
            self.output.info(format_args!("waiting for input from the terminal{each}; Ctrl-D ends it"));
        }
    }

    /// Whether to stop reading.
    pub(super) fn is_over(&self) -> bool {
        self.interrupt.ends_input() || self.cannot_send()
    }

    pub(super) fn cannot_send(&self) -> bool {
        // A shipper cannot send a bad line later either, so it goes on.
        let has_failed = match self.feed.shipping {
            Some(_) => self.has_rejected_batch || self.setback.is_some(),
            None => self.reporter.failed > 0,
        };
        let is_aborting = self.feed.commits.is_some() && (has_failed || self.interrupt.is_set());
        self.sent >= self.feed.count_max || is_aborting || self.reporter.has_halted()
    }

    /// Sends one input.
    fn input(&mut self, source: &mut Source, bar: Option<&ProgressBar>) -> anyhow::Result<()> {
        let mut is_begun = false;
        let mut searched = 0;
        while !source.is_exhausted() {
            self.wait_for_input(source)?;
            if self.is_over() {
                break;
            }
            if !self.fill(source)? {
                self.too_long(source)?;
                searched = 0;
                // The data after the skipped record may already be in the buffer.
                if source.is_exhausted() {
                    break;
                }
            }
            if self.is_cut_short(source) {
                break;
            }
            is_begun = is_begun || self.begin_input(source)?;
            let terminator = self.feed.splitter.terminator().filter(|_| self.feed.structure.is_none());
            if is_begun && source.may_have_record(searched, terminator) {
                let (bytes, is_last) = source.bytes();
                let taken = self.take_all(bytes, is_last)?;
                source.consume(taken);
                if let Some(bar) = bar {
                    bar.inc(taken as u64);
                }
            }
            searched = source.bytes().0.len();
            self.report_deliveries()?;
            self.producer.send_lingering();
            self.end_if_due()?;
        }
        if self.is_pipe { self.end_joined_record(source) } else { Ok(()) }
    }

    /// With `--record-start`, sends the complete lines in the buffer without waiting for the next record.
    fn end_joined_record(&mut self, source: &mut Source) -> anyhow::Result<()> {
        let (bytes, _) = source.bytes();
        let ending = self.feed.splitter.terminator().filter(|_| self.feed.splitter.joins_lines());
        if let Some(length) =
            ending.and_then(|ending| Some(memchr::memmem::rfind(bytes, ending)? + ending.len()))
        {
            let taken = self.take_all(&bytes[..length], true)?;
            source.consume(taken);
        }
        Ok(())
    }

    /// Whether the input has ended after a signal. Ctrl-C also kills the writer of a pipe, so its last record may be
    /// incomplete, and its end is no reason to commit.
    fn is_cut_short(&self, source: &Source) -> bool {
        let (_, has_ended) = source.bytes();
        if has_ended {
            self.runtime.block_on(self.interrupt.catch_up());
        }
        has_ended && self.interrupt.ends_input()
    }

    /// [`Source::fill`]. Its error says how far the input was read.
    pub(super) fn fill(&self, source: &mut Source) -> anyhow::Result<bool> {
        source.fill(self.limit.input_bytes()).with_context(|| self.reporter.position(&source.name, self.tag))
    }

    /// Examines the first bytes of an input. Returns false if more are needed.
    fn begin_input(&mut self, source: &mut Source) -> anyhow::Result<bool> {
        let (bytes, is_last) = source.bytes();
        self.is_no_lines = false;
        if let Some(format) = Compressed::of(bytes).filter(|_| self.feed.splitter.terminator().is_some()) {
            let Compressed { name, command } = format;
            anyhow::ensure!(
                self.feed.structure.is_none(),
                "{} is compressed with {name}; use '--decompress' or '{command}', and save a workbook as CSV",
                source.name
            );
            self.is_no_lines = true;
            self.output.warn(format.warning(&source.name, source.is_decompressed));
            return Ok(true);
        }
        if !self.feed.splitter.skips_bom() {
            return Ok(true);
        }
        if !is_last && ByteOrderMark::may_follow(bytes) {
            return Ok(false);
        }
        let mark = ByteOrderMark::of(bytes);
        if let Some((mark, decoder)) = mark.zip(mark.and_then(Utf16Decoder::new))
            && self.feed.structure.is_some()
        {
            source.consume(mark.bytes().len());
            return source.decode(decoder).map(|()| true).with_context(|| source.name.clone());
        }
        if self.feed.splitter.reads_text() {
            let head = &bytes[..bytes.len().min(HEAD_BYTES)];
            reject_utf16(&source.name, head)?;
            self.is_array = self.feed.structure.is_none() && is_array(head);
            let ends_in_newline = self.feed.structure.is_none()
                && self.feed.splitter.terminator().is_some_and(|end| end.ends_with(b"\n"));
            let warning = not_text(&source.name, head)
                .or_else(|| returns_only(&source.name, head).filter(|_| ends_in_newline));
            self.is_no_lines = warning.is_some();
            if let Some(warning) = warning {
                self.output.warn(warning);
            }
        }
        if mark == Some(ByteOrderMark::Utf8) {
            source.consume(ByteOrderMark::Utf8.bytes().len());
        }
        Ok(true)
    }

    /// Windows line endings are sent unchanged; warn in case that is unintended.
    fn warn_of_carriage_returns(&mut self) {
        if self.returns > 0 {
            self.output.warn(format_args!(
                "{} of {} records end in \\r (Windows line endings); use {} to strip it",
                self.returns,
                self.sent,
                if matches!(self.feed.splitter, Splitter::Format(_)) {
                    "'\\r\\n' in -f"
                } else {
                    "-D '\\r\\n'"
                }
            ));
        }
    }

    /// Reports the current record as not sent.
    pub(super) fn reject(&mut self, why: &str) {
        self.not_sent += 1;
        self.reporter.not_sent(self.tag, why, self.output);
    }

    /// Returns when the input is readable or the run is over. Open batches are sent once the input has been idle for
    /// `linger.ms`, or immediately if it is a terminal.
    pub(super) fn wait_for_input(&mut self, source: &mut Source) -> anyhow::Result<()> {
        match source.wait(&self.waker, Some(Duration::ZERO))? {
            Wake::Input => return Ok(()),
            Wake::Waker | Wake::Nothing => self.report_deliveries()?,
        }
        self.output.flush_all()?;
        let mut timeout = Some(if source.is_terminal { Duration::ZERO } else { self.linger });
        let mut idle_at = self.feed.splitter.joins_lines().then(|| self.clock.elapsed() + RECORD_IDLE);
        while !self.is_over() {
            let idle_in = idle_at.map(|at| at.saturating_sub(self.clock.elapsed()));
            let next_timeout = [timeout, self.due_in(), idle_in].into_iter().flatten().min();
            match source.wait(&self.waker, next_timeout)? {
                Wake::Input => return Ok(()),
                Wake::Waker => {
                    self.report_deliveries()?;
                    self.output.flush_all()?;
                }
                Wake::Nothing => {
                    if idle_at.take_if(|at| *at <= self.clock.elapsed()).is_some() {
                        self.end_joined_record(source)?;
                    }
                    self.producer.send_open();
                    self.end_if_due()?;
                    timeout = None;
                }
            }
        }
        Ok(())
    }

    pub(super) fn wait_for_capacity(&mut self) -> anyhow::Result<()> {
        self.runtime.block_on(async {
            tokio::select! {
                () = self.producer.wait_for_capacity() => {}
                () = self.interrupt.reached(1) => {}
            }
        });
        self.report_deliveries()
    }

    pub(super) fn report_deliveries(&mut self) -> anyhow::Result<()> {
        while let Ok(delivery) = self.deliveries.try_recv() {
            self.report_delivery(&delivery)?;
        }
        Ok(())
    }

    fn report_delivery(&mut self, delivery: &Delivery) -> std::io::Result<()> {
        if self.feed.shipping.is_some() {
            match &delivery.outcome {
                // The commit fails if a position does.
                _ if *delivery.topic == *POSITIONS_TOPIC => return Ok(()),
                Err(error) if is_transient(error) => {
                    self.setback.get_or_insert_with(|| error.to_string());
                    self.reporter.delivered += delivery.tags.len() as u64;
                    return Ok(());
                }
                Err(_) => self.has_rejected_batch = true,
                Ok(_) => {}
            }
        }
        self.reporter.delivery(delivery, self.clock.now_ms(), self.output)
    }

    /// The number of records that have yet to be reported as delivered or failed.
    fn unacknowledged(&self) -> u64 {
        (self.sent + self.not_sent).saturating_sub(self.reporter.delivered + self.reporter.failed)
    }

    /// Waits for all acknowledgements. A second signal ends the wait; in a transaction, which can be aborted, the first
    /// does.
    pub(super) fn flush(&mut self) -> anyhow::Result<()> {
        let is_transaction = self.feed.commits.is_some();
        let is_abandoned = self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.producer.flush() => false,
                () = self.interrupt.reached(1), if is_transaction => true,
                () = self.interrupt.repeated(&*self.clock, self.output), if !is_transaction => true,
            }
        });
        // After a flush, every delivery report has been sent, but some may still be in the forwarding task.
        while !is_abandoned && self.unacknowledged() > 0 {
            match self.deliveries.recv() {
                Ok(delivery) => self.report_delivery(&delivery)?,
                Err(_) => break,
            }
        }
        self.report_deliveries()?;
        self.output.flush_all()?;
        Ok(())
    }
}
