//! The input loop of `produce`. One thread reads, parses and appends records, and handles delivery reports, idle input
//! and signals between blocks.

use std::io::Write as _;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use anyhow::Context as _;
use indicatif::ProgressBar;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::format::input::{Splitter, Take};
use klamm_cli_base::format::terminal::escape_text;
use klamm_cli_base::output::{Output, warn_directly};
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::Encoder;
use klamm_cli_base::text_file::ByteOrderMark;
use klamm_client::{Cluster, Delivery, Producer, ProducerOptions, TopicHandle};
use klamm_types::Clock;
use parking_lot::Mutex;
use tokio::sync::mpsc;

use super::decompress::check_format;
use super::encoding::{HEAD_BYTES, not_text, reject_utf16, returns_only};
use super::fields::Fields;
use super::interrupt::Interrupt;
use super::oversize::SizeLimit;
use super::rate::{Pace, Rate};
use super::record::Fixed;
use super::report::Reporter;
use super::signatures::Compressed;
use super::source::{Source, Wake};
use super::transaction::{TransactionOptions, TransactionState};
use super::waker::Waker;
use crate::audit_tally::Tally;
use crate::retention::Retentions;

/// How long `--json` waits for its first line before creating the topic anyway, for consumers that start early.
const FIRST_LINE_TIMEOUT: Duration = Duration::from_secs(2);

/// The inputs and options of one `produce` command.
pub(super) struct Feed {
    pub(super) splitter: Splitter,
    pub(super) files: Vec<PathBuf>,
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
    not_sent: u64,
    /// The number of records that end in `\r`.
    pub(super) returns: u64,
    /// Whether the current input has been reported as not being lines of text.
    is_no_lines: bool,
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
        let stdin = [PathBuf::from("-")];
        let files = if self.files.is_empty() { &stdin[..] } else { &self.files };
        let sources = files.iter().map(|path| Source::open(path)).collect::<anyhow::Result<Vec<_>>>()?;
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
            has_warned_of_seconds: false,
            retentions: Retentions::default(),
            blank_lines: None,
            now_ms: 0,
            open: TransactionState::default(),
        };
        let outcome = run.all_inputs(sources);
        let outcome = run.conclude(outcome);
        run.finish(outcome)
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
            let bar = source.size.map(|size| self.output.progress_bytes(size, &source.name));
            if self.feed.decompresses {
                source.decompress(bar.clone().unwrap_or_else(ProgressBar::hidden))?;
            }
            // The decompression counts the bytes of the file itself.
            let counted = bar.as_ref().filter(|_| !source.is_decompressed);
            let outcome = self.input(&mut source, counted);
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
        if self.feed.splitter.reads_text() { reject_utf16(&source.name, &head) } else { Ok(()) }
    }

    fn announce_terminal(&mut self, source: &Source) {
        if source.is_terminal {
            let each =
                if self.feed.splitter.terminator() == Some(b"\n") { ", one record per line" } else { "" };
            self.output.info(format_args!("waiting for input from the terminal{each}; Ctrl-D ends it"));
        }
    }

    /// Whether to stop reading.
    pub(super) fn is_over(&self) -> bool {
        self.interrupt.ends_input() || self.cannot_send()
    }

    fn cannot_send(&self) -> bool {
        let is_aborting =
            self.feed.commits.is_some() && (self.reporter.failed > 0 || self.interrupt.is_set());
        self.sent >= self.feed.count_max || is_aborting || self.reporter.has_halted()
    }

    /// Whether to leave the rest of the buffer unsent. What has left a pipe cannot be read again, so a signal does not
    /// stop it, unless it would exceed `--rate`.
    fn stops_taking(&self, source: &Source) -> bool {
        if source.size.is_none() && self.pace.is_none() { self.cannot_send() } else { self.is_over() }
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
            if is_begun && source.may_have_record(searched, self.feed.splitter.terminator()) {
                self.now_ms = self.clock.now_ms();
                let taken = self.take_all(source)?;
                if let Some(bar) = bar {
                    bar.inc(taken as u64);
                }
            }
            searched = source.bytes().0.len();
            self.report_deliveries()?;
            self.producer.send_lingering();
            self.end_if_due()?;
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
        if self.feed.splitter.reads_text() {
            let head = &bytes[..bytes.len().min(HEAD_BYTES)];
            reject_utf16(&source.name, head)?;
            let ends_in_newline = self.feed.splitter.terminator().is_some_and(|end| end.ends_with(b"\n"));
            let warning = not_text(&source.name, head)
                .or_else(|| returns_only(&source.name, head).filter(|_| ends_in_newline));
            self.is_no_lines = warning.is_some();
            if let Some(warning) = warning {
                self.output.warn(warning);
            }
        }
        if ByteOrderMark::of(bytes) == Some(ByteOrderMark::Utf8) {
            source.consume(ByteOrderMark::Utf8.bytes().len());
        }
        Ok(true)
    }

    /// Appends every complete record in the buffer. Returns the number of bytes consumed.
    fn take_all(&mut self, source: &mut Source) -> anyhow::Result<usize> {
        let (bytes, is_last) = source.bytes();
        let counts_returns = self.feed.splitter.reads_lines() && !self.is_no_lines;
        let mut at = 0;
        let whole_is_empty = is_last && bytes.is_empty() && self.is_empty_file_a_record();
        let plain = self.feed.plain_splitter();
        let skips_blank_lines = self.feed.splitter.reads_text() && self.feed.reads_json_values();
        while (at < bytes.len() || whole_is_empty) && !self.stops_taking(source) {
            if let Some(delimited) = plain {
                at += self.take_plain(delimited, &bytes[at..], counts_returns);
                if at == bytes.len() || self.stops_taking(source) {
                    break;
                }
            }
            let rest = &bytes[at..];
            match self.feed.splitter.take(rest, is_last) {
                Take::Incomplete => break,
                Take::Skip(taken) => {
                    self.tag += 1;
                    at += taken;
                }
                Take::Record(taken, _) if skips_blank_lines && rest[..taken].trim_ascii().is_empty() => {
                    self.tag += 1;
                    at += taken;
                }
                Take::Record(taken, mut record) => {
                    self.keep_pace(taken)?;
                    self.renew_if_idle()?;
                    if self.stops_taking(source) {
                        break;
                    }
                    self.reject_blank_lines();
                    self.tag += 1;
                    if counts_returns && record.value.as_deref().is_some_and(|value| value.ends_with(b"\r")) {
                        self.returns += 1;
                    }
                    self.send(&mut record)?;
                    if self.feed.is_tee {
                        self.tee(&rest[..taken])?;
                    }
                    at += taken;
                    if whole_is_empty {
                        break;
                    }
                }
                // A format string cannot parse blank lines, but they are allowed at the end of the input.
                Take::Invalid(0, _) if self.feed.splitter.reads_text() && rest.trim_ascii().is_empty() => {
                    at += if is_last { rest.len() } else { 0 };
                    break;
                }
                Take::Invalid(taken, why) => {
                    self.no_record(&rest[..taken], why);
                    anyhow::ensure!(
                        taken > 0,
                        "{}: the input is malformed from this point; the rest was not sent",
                        source.name
                    );
                    at += taken;
                }
            }
        }
        source.consume(at);
        Ok(at)
    }

    fn tee(&mut self, input: &[u8]) -> std::io::Result<()> {
        if self.output.is_terminal() && !self.feed.is_raw {
            self.output.write_all(&escape_text(input))
        } else {
            self.output.write_all(input)
        }
    }

    /// Handles malformed input. `piece` includes its delimiter.
    fn no_record(&mut self, piece: &[u8], why: String) {
        let line = self.feed.splitter.terminator().map(|end| piece.strip_suffix(end).unwrap_or(piece));
        if !piece.is_empty() && line.is_some_and(|line| line.trim_ascii().is_empty()) {
            self.tag += 1;
            self.blank_lines.get_or_insert((self.tag..self.tag, why)).0.end += 1;
            return;
        }
        self.reject_blank_lines();
        self.tag += 1;
        self.not_sent += 1;
        self.reporter.unreadable(self.tag, &why, self.output);
    }

    /// Reports the deferred blank lines as errors, because more input followed them.
    pub(super) fn reject_blank_lines(&mut self) {
        let Some((tags, why)) = self.blank_lines.take() else { return };
        for tag in tags {
            self.not_sent += 1;
            self.reporter.not_sent(tag, &why, self.output);
        }
    }

    /// With `-D ''` an empty file is a record with an empty value.
    fn is_empty_file_a_record(&self) -> bool {
        matches!(self.feed.splitter, Splitter::Whole { .. })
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
    pub(super) fn wait_for_input(&mut self, source: &Source) -> anyhow::Result<()> {
        match source.wait(&self.waker, Some(Duration::ZERO))? {
            Wake::Input => return Ok(()),
            Wake::Waker | Wake::Nothing => self.report_deliveries()?,
        }
        self.output.flush_all()?;
        let mut timeout = Some(if source.is_terminal { Duration::ZERO } else { self.linger });
        while !self.is_over() {
            let next_timeout = [timeout, self.due_in()].into_iter().flatten().min();
            match source.wait(&self.waker, next_timeout)? {
                Wake::Input => return Ok(()),
                Wake::Waker => {
                    self.report_deliveries()?;
                    self.output.flush_all()?;
                }
                Wake::Nothing => {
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
            self.reporter.delivery(&delivery, self.clock.now_ms(), self.output)?;
        }
        Ok(())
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
                Ok(delivery) => self.reporter.delivery(&delivery, self.clock.now_ms(), self.output)?,
                Err(_) => break,
            }
        }
        self.report_deliveries()?;
        self.output.flush_all()?;
        Ok(())
    }
}
