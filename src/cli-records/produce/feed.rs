//! The input loop of `produce`. One thread reads, parses and appends records, and handles delivery reports, idle input
//! and signals between blocks.

use std::borrow::Cow;
use std::io::Write as _;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::Context as _;
use indicatif::ProgressBar;
use klamm_cli_base::exit::{Exit, Signals};
use klamm_cli_base::format::InputRecord;
use klamm_cli_base::format::input::{Splitter, Take};
use klamm_cli_base::format::seconds_warning;
use klamm_cli_base::format::terminal::escape_text;
use klamm_cli_base::output::{Output, warn_directly};
use klamm_cli_base::runtime::Runtime;
use klamm_cli_base::schemas::Encoder;
use klamm_cli_base::text_file::ByteOrderMark;
use klamm_client::{AppendError, Cluster, Delivery, NewRecord, Producer, ProducerOptions, TopicHandle};
use klamm_record::{HeaderRef, NOT_BEFORE_HEADER};
use klamm_types::Clock;
use parking_lot::Mutex;
use tokio::sync::{Notify, mpsc};

use super::delay::Due;
use super::encoding::{HEAD_BYTES, not_text, reject_utf16, returns_only};
use super::oversize::SizeLimit;
use super::report::Reporter;
use super::source::{Source, Wake};
use super::transaction::{TransactionOptions, TransactionState};
use super::waker::Waker;
use crate::audit::Tally;

/// How long `--json` waits for its first line before creating the topic anyway, for consumers that start early.
const FIRST_LINE_TIMEOUT: Duration = Duration::from_secs(2);

/// The inputs and options of one `produce` command.
pub(super) struct Feed {
    pub(super) splitter: Splitter,
    pub(super) files: Vec<PathBuf>,
    /// The topic of all records; `None` uses each record's own.
    pub(super) topic: Option<String>,
    pub(super) fixed: Fixed,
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

/// Record fields that are set on the command line.
pub(super) struct Fixed {
    pub(super) key: Option<Vec<u8>>,
    pub(super) partition: Option<i32>,
    pub(super) headers: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    pub(super) timestamp_ms: Option<i64>,
    pub(super) due: Option<Due>,
    pub(super) keeps_partition: bool,
}

/// Counts signals: the first ends the input, the second ends the wait for acknowledgements.
#[derive(Default)]
pub(super) struct Interrupt {
    count: AtomicUsize,
    /// Stop reading, but commit what has been read.
    ends_input: AtomicBool,
    notify: Notify,
}

impl Interrupt {
    /// Handles SIGINT. With transactions it also handles SIGTERM and SIGHUP, because a transaction left open would
    /// block `read_committed` consumers until it times out. With `--commit-every`, a graceful stop commits the last
    /// part.
    fn listen(runtime: &Runtime, waker: &Arc<Waker>, commits: Option<TransactionOptions>) -> Arc<Self> {
        let interrupt = Arc::<Self>::default();
        let (listening, waker) = (Arc::clone(&interrupt), Arc::clone(waker));
        runtime.spawn(async move {
            let signals = if commits.is_some() { Signals::all() } else { Signals::interrupts() };
            let Ok(mut signals) = signals else { return };
            let has_parts = commits.is_some_and(|commits| commits.every.is_some());
            loop {
                let is_graceful = signals.next().await == Exit::Done && has_parts;
                if !is_graceful || listening.ends_input.swap(true, Ordering::Relaxed) {
                    listening.count.fetch_add(1, Ordering::Relaxed);
                }
                listening.notify.notify_one();
                waker.wake();
            }
        });
        interrupt
    }

    pub(super) fn is_set(&self) -> bool {
        self.count.load(Ordering::Relaxed) > 0
    }

    /// Whether to stop reading.
    fn ends_input(&self) -> bool {
        self.is_set() || self.ends_input.load(Ordering::Relaxed)
    }

    /// Resolves once `count` signals have been received.
    pub(super) async fn reached(&self, count: usize) {
        while self.count.load(Ordering::Relaxed) < count {
            self.notify.notified().await;
        }
    }
}

/// The state of a running [`Feed`].
pub(super) struct Run<'a> {
    pub(super) feed: &'a Feed,
    pub(super) runtime: &'a Runtime,
    pub(super) clock: Arc<dyn Clock>,
    linger: Duration,
    pub(super) limit: SizeLimit,
    pub(super) cluster: Cluster,
    pub(super) transactional_id: Option<String>,
    pub(super) producer: Producer,
    deliveries: std::sync::mpsc::Receiver<Delivery>,
    waker: Arc<Waker>,
    pub(super) reporter: Reporter,
    pub(super) interrupt: Arc<Interrupt>,
    pub(super) output: &'a mut Output,
    /// The topic of all records, once it is open.
    pub(super) topic: Option<TopicHandle>,
    /// The number of records, blank lines and errors so far. It tags each record with its position in the input.
    pub(super) tag: u64,
    sent: u64,
    not_sent: u64,
    /// The number of records that end in `\r`.
    returns: u64,
    /// Whether the current input has been reported as not being lines of text.
    is_no_lines: bool,
    has_warned_of_seconds: bool,
    /// The tags and the error of deferred blank lines without a key. They are errors only if a non-blank line follows.
    blank_lines: Option<(Range<u64>, String)>,
    now_ms: i64,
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
        let clock = Arc::clone(&cluster.options().clock);
        let limit = SizeLimit::new(self, &options);
        let (mut producer, delivered) = Producer::start(cluster.clone(), options.clone())?;
        producer.halt_on_fatal_error();
        producer.report_waits(|why| warn_directly(format_args!("{why}; waiting for a leader")));
        if limit.follows_topic {
            producer.send_any_size();
        }
        let waker = Arc::new(Waker::new()?);
        let (forward, deliveries) = std::sync::mpsc::channel();
        runtime.spawn(forward_deliveries(delivered, forward, Arc::clone(&waker)));
        let mut run = Run {
            feed: self,
            runtime,
            clock,
            linger: options.linger,
            limit,
            transactional_id: options.transactional_id,
            producer,
            deliveries,
            reporter: Reporter::new(self, cluster.options().clone(), tally),
            cluster,
            interrupt: Interrupt::listen(runtime, &waker, self.commits),
            waker,
            output,
            topic: None,
            tag: 0,
            sent: 0,
            not_sent: 0,
            returns: 0,
            is_no_lines: false,
            has_warned_of_seconds: false,
            blank_lines: None,
            now_ms: 0,
            open: TransactionState::default(),
        };
        let outcome = run.all_inputs();
        let outcome = run.conclude(outcome);
        // Records read before an error are still sent.
        let flushed = run.flush();
        run.warn_of_carriage_returns();
        run.reporter.conclude(run.output);
        run.advise_on_size();
        outcome?;
        flushed?;
        // A signal that arrived after the last commit has no effect.
        let is_committed = self.commits.is_some() && !run.open.is_open();
        Ok(match (run.interrupt.is_set() && !is_committed, run.reporter.failed > 0) {
            (true, _) => Exit::Interrupted,
            (false, failed) => Exit::failed_if(failed),
        })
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

/// Serializes a key or value with its schema, if there is one.
fn encode<'a>(encoder: Option<&Encoder>, text: Option<&'a [u8]>) -> Result<Option<Cow<'a, [u8]>>, String> {
    Ok(match (encoder, text) {
        (Some(encoder), Some(text)) => Some(encoder.encode(text)?.into()),
        (_, text) => text.map(Into::into),
    })
}

impl Run<'_> {
    fn all_inputs(&mut self) -> anyhow::Result<()> {
        let stdin = [PathBuf::from("-")];
        let files = if self.feed.files.is_empty() { &stdin[..] } else { &self.feed.files };
        // Detect missing and UTF-16 files before creating a topic or sending anything.
        let sources = files.iter().map(|path| Source::open(path)).collect::<anyhow::Result<Vec<_>>>()?;
        if self.feed.splitter.reads_text() {
            sources.iter().try_for_each(|source| reject_utf16(&source.name, &source.peek()?))?;
        }
        // With `--json`, create the topic only once a valid record arrives, so that invalid input creates nothing.
        if !self.feed.is_json || sources[0].wait(&self.waker, Some(FIRST_LINE_TIMEOUT))? == Wake::Nothing {
            self.open_named_topic()?;
        }
        self.begin()?;
        for mut source in sources {
            if self.is_over() {
                break;
            }
            self.reporter.inputs.begin(self.tag, &source.name);
            let bar = source.size.map(|size| self.output.progress_bytes(size, &source.name));
            self.input(&mut source, bar.as_ref())?;
            self.blank_lines = None;
            if let Some(bar) = bar {
                bar.finish_and_clear();
            }
        }
        if self.reporter.failed == 0 && !self.interrupt.is_set() {
            self.open_named_topic()?;
        }
        Ok(())
    }

    pub(super) fn is_over(&self) -> bool {
        let has_failed = self.feed.commits.is_some() && self.reporter.failed > 0;
        self.interrupt.ends_input()
            || self.sent >= self.feed.count_max
            || has_failed
            || self.reporter.has_halted()
    }

    /// Sends one input.
    fn input(&mut self, source: &mut Source, bar: Option<&ProgressBar>) -> anyhow::Result<()> {
        let (mut is_begun, mut searched) = (false, 0);
        while !source.is_exhausted() {
            self.wait_for_input(source)?;
            if self.is_over() {
                break;
            }
            if !source.fill(self.limit.input_bytes()).with_context(|| source.name.clone())? {
                self.too_long(source)?;
                searched = 0;
                // The data after the skipped record may already be in the buffer.
                if source.is_exhausted() {
                    break;
                }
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

    /// Examines the first bytes of an input. Returns false if more are needed.
    fn begin_input(&mut self, source: &mut Source) -> anyhow::Result<bool> {
        let (bytes, is_last) = source.bytes();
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
        while (at < bytes.len() || whole_is_empty) && !self.is_over() {
            let rest = &bytes[at..];
            match self.feed.splitter.take(rest, is_last) {
                Take::Incomplete => break,
                Take::Skip(taken) => {
                    self.tag += 1;
                    at += taken;
                }
                Take::Record(taken, record) => {
                    self.reject_blank_lines();
                    self.tag += 1;
                    if counts_returns && record.value.as_deref().is_some_and(|value| value.ends_with(b"\r")) {
                        self.returns += 1;
                    }
                    self.append(&record)?;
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
        match self.output.is_terminal() && !self.feed.is_raw {
            true => self.output.write_all(&escape_text(input)),
            false => self.output.write_all(input),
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

    fn append(&mut self, record: &InputRecord<'_>) -> anyhow::Result<()> {
        let fixed = &self.feed.fixed;
        self.reporter.found_record(self.output);
        let Some(topic) = self.topic_of(record)? else { return Ok(()) };
        if let Some(timestamp) = record.timestamp_ms {
            self.warn_of_seconds(timestamp);
        }
        let (of_key, of_value) = &self.feed.encoders;
        let key = record.key.as_deref().or(fixed.key.as_deref());
        let encoded = encode(of_key.as_ref(), key).map_err(|why| format!("key: {why}"));
        let (key, value) =
            match encoded.and_then(|key| Ok((key, encode(of_value.as_ref(), record.value.as_deref())?))) {
                Ok(encoded) => encoded,
                Err(why) => {
                    self.reject(&why);
                    return Ok(());
                }
            };
        let new = NewRecord {
            partition: fixed.partition.or(record.partition.filter(|_| fixed.keeps_partition)),
            timestamp_ms: record.timestamp_ms.or(fixed.timestamp_ms).unwrap_or(self.now_ms),
            key: key.as_deref(),
            value: value.as_deref(),
        };
        let mut headers = Vec::new();
        // Most records have no headers.
        if !(record.headers.is_empty() && fixed.headers.is_empty()) {
            headers
                .extend(record.headers.iter().map(|h| HeaderRef { key: &h.key, value: h.value.as_deref() }));
            let given = fixed.headers.iter();
            headers.extend(given.map(|(key, value)| HeaderRef { key, value: value.as_deref() }));
        }
        let due = fixed.due.map(|due| due.at_ms(self.now_ms).to_string());
        if let Some(due) = &due {
            // A record that is being re-sent may already have this header.
            let key: &[u8] = NOT_BEFORE_HEADER.as_ref();
            headers.retain(|header| header.key != key);
            headers.push(HeaderRef { key, value: Some(due.as_bytes()) });
        }
        match self.producer.append(topic, new, &headers, self.tag) {
            Ok(()) => {
                self.sent += 1;
                self.add_to_transaction()?;
            }
            Err(error) => {
                if let AppendError::TooLarge { size, .. } = error {
                    let name = self.feed.topic.as_deref().or(record.topic.as_deref());
                    self.reporter.note_oversize(name.unwrap_or_default(), size);
                }
                self.reject(&error.to_string());
            }
        }
        if self.producer.has_capacity() { Ok(()) } else { self.wait_for_capacity() }
    }

    /// The record's topic; `None` if the record was rejected for lacking a usable one.
    fn topic_of(&mut self, record: &InputRecord<'_>) -> anyhow::Result<Option<TopicHandle>> {
        match (self.topic, &record.topic) {
            (Some(topic), _) => Ok(Some(topic)),
            _ if self.feed.topic.is_some() => self.open_named_topic(),
            (None, Some(name)) => self.open_record_topic(name),
            (None, None) => {
                self.reject("the record has no topic, and none was given on the command line");
                Ok(None)
            }
        }
    }

    fn warn_of_seconds(&mut self, timestamp: i64) {
        if !self.has_warned_of_seconds
            && let Some(warning) = seconds_warning(timestamp)
        {
            self.has_warned_of_seconds = true;
            self.output.warn(format_args!("{}: {warning}", self.reporter.inputs.name(self.tag)));
        }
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

    fn wait_for_capacity(&mut self) -> anyhow::Result<()> {
        self.runtime.block_on(async {
            tokio::select! {
                () = self.producer.wait_for_capacity() => {}
                () = self.interrupt.reached(1) => {}
            }
        });
        self.report_deliveries()
    }

    fn report_deliveries(&mut self) -> anyhow::Result<()> {
        while let Ok(delivery) = self.deliveries.try_recv() {
            self.reporter.delivery(&delivery, self.clock.now_ms(), self.output)?;
        }
        Ok(())
    }

    /// The number of records that must be reported as delivered or failed.
    fn accounted(&self) -> u64 {
        self.sent + self.not_sent
    }

    /// Waits for all acknowledgements. A second signal ends the wait; in a transaction, which can be aborted, the first
    /// does.
    pub(super) fn flush(&mut self) -> anyhow::Result<()> {
        let is_transaction = self.feed.commits.is_some();
        let is_abandoned = self.runtime.block_on(async {
            tokio::select! {
                biased;
                () = self.producer.flush() => false,
                () = self.interrupt.reached(if is_transaction { 1 } else { 2 }) => true,
            }
        });
        // After a flush, every delivery report has been sent, but some may still be in the forwarding task.
        while !is_abandoned && self.reporter.delivered + self.reporter.failed < self.accounted() {
            match self.deliveries.recv() {
                Ok(delivery) => self.reporter.delivery(&delivery, self.clock.now_ms(), self.output)?,
                Err(_) => break,
            }
        }
        self.report_deliveries()?;
        let unknown = self.accounted().saturating_sub(self.reporter.delivered + self.reporter.failed);
        if is_abandoned && unknown > 0 && !is_transaction {
            self.output.error(format_args!("interrupted: {unknown} records were not acknowledged"));
        }
        self.output.flush_all()?;
        Ok(())
    }
}
