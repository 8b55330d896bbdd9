//! Sends the records that a parser finds: numbers them, appends them to the producer, reports their outcomes, and keeps the
//! transaction.
//!
//! The loop that feeds a [`Sender`] commits whenever [`Sender::is_due`], so that it knows what each commit covers.

mod appending;
mod delay;
mod dropped;
mod extent;
mod fields;
mod filter;
mod filtering;
mod input_names;
mod lines;
mod linger;
mod options;
mod oversize;
mod rate;
mod record;
mod report;
mod rules;
mod sifting;
pub(crate) mod time_search;
mod topics;
mod transaction;
mod waiting;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

pub(crate) use delay::Due;
pub(crate) use fields::{FieldError, FieldFlags, Fields};
pub(crate) use filter::{Block, Fate, LineFilter, Remarks, Results, Rewriting};
use filtering::Filtering;
use klamm_cli_base::exit::is_signalled;
use klamm_cli_base::format::InputRecord;
use klamm_cli_base::format::input::Delimited;
use klamm_cli_base::output::{Output, Severity, warn_directly};
use klamm_client::{
    Bootstrap, Delivery, DeliveryCause, InputState, InvalidRecords, Mark, NewRecord, Producer,
    ProducerOptions, TopicHandle,
};
use klamm_record::BatchHeader;
use klamm_types::Collect as _;
pub(crate) use lines::Lines;
pub(crate) use linger::Linger;
pub(crate) use options::SendOptions;
pub(crate) use oversize::{INPUT_BYTES_MAX, SizeLimit};
use parking_lot::Mutex;
use rate::Pace;
pub(crate) use rate::Rate;
pub(crate) use record::{Encoders, Fixed};
use report::Reporter;
use rules::KnownRules;
pub(crate) use rules::TopicRules;
pub(crate) use sifting::PlainLines;
use time_search::TimeSearch;
pub(crate) use topics::check_partition;
use transaction::Transaction;
pub(crate) use transaction::{CommitInterval, TransactionOptions};
use waiting::{Event, Waiting};

use super::error::{SendError, is_transient};
use super::line_time::LineTime;
use super::parser::{Ahead, Place, Receiver};
use super::session::Session;
use super::signatures::Compressed;
use crate::audit_tally::Tally;
use crate::retention::Retentions;

/// The tag of a record that does not come from the input. Its failure fails the commit, and is not reported otherwise.
pub(crate) const UNTAGGED: u64 = 0;

pub(crate) struct Sender<'a> {
    session: &'a Session<'a>,
    options: &'a SendOptions,
    output: &'a mut Output,
    producer: Producer,
    events: std::sync::mpsc::Receiver<Event>,
    waiting: Waiting,
    reporter: Reporter,
    transaction: Option<Transaction<'a>>,
    /// Why a repeatable transaction cannot be committed.
    failure: Option<SendError>,
    /// The last acknowledged batch of each partition, in a repeatable transaction.
    last_batches: BTreeMap<i32, Delivery>,
    /// The topic of all records, once it is open.
    topic: Option<TopicHandle>,
    limit: SizeLimit,
    pace: Option<Pace>,
    /// The time at which the current block of input was read.
    now_ms: i64,
    /// Whether what has been read of the current input cannot be read again.
    is_pipe: bool,
    /// Whether the input may have no end.
    is_endless: bool,
    /// For `--file-header`.
    file_name: String,
    rules: KnownRules,
    lines: Lines,
    filtering: Filtering,
    warnings: Warnings,
}

/// What is pointed out only once.
#[derive(Default)]
struct Warnings {
    /// Whether the current input is lines of text, and how many records have ended in `\r`.
    counts_returns: bool,
    returns: u64,
    has_told_of_seconds: bool,
    retentions: Retentions,
}

impl<'a> Sender<'a> {
    pub(crate) fn start(
        session: &'a Session<'a>,
        options: &'a SendOptions,
        producer_options: ProducerOptions,
        limit: SizeLimit,
        tally: Option<Arc<Mutex<Tally>>>,
        output: &'a mut Output,
    ) -> anyhow::Result<Self> {
        let waiting = Waiting::new(&producer_options);
        let (mut producer, delivered) = Producer::start(session.cluster.clone(), producer_options)?;
        configure(&mut producer, options, limit);
        producer.set_send_interval(options.linger.interval);
        if let Some(transaction) = options.transaction.as_ref().filter(|it| it.is_repeatable)
            && matches!(session.cluster.bootstrap(), Bootstrap::Addresses(_))
        {
            // A transaction is due after half of its timeout at the latest, and must then be flushed and committed.
            producer.limit_backlog(transaction.timeout / 4);
        }
        let (forward, events) = std::sync::mpsc::channel();
        session.runtime.spawn(waiting::forward(
            delivered,
            producer.notices(),
            forward,
            Arc::clone(&session.waker),
        ));
        Ok(Self {
            session,
            options,
            output,
            producer,
            events,
            waiting,
            reporter: Reporter::new(options, session.cluster.options().clone(), tally),
            transaction: options.transaction.as_ref().map(|options| Transaction::new(session, options)),
            failure: None,
            last_batches: BTreeMap::new(),
            topic: None,
            limit,
            pace: options.rate.map(Pace::new),
            now_ms: 0,
            is_pipe: false,
            is_endless: false,
            file_name: String::new(),
            rules: KnownRules::default(),
            lines: Lines::default(),
            filtering: Filtering::default(),
            warnings: Warnings::default(),
        })
    }

    pub(crate) fn output(&mut self) -> &mut Output {
        self.output
    }

    /// Opens the topic given on the command line, if any.
    pub(crate) fn open_topic(&mut self) -> Result<Option<TopicHandle>, SendError> {
        let (None, Some(name)) = (self.topic, &self.options.topic) else { return Ok(self.topic) };
        let topic = self.open_named(name)?;
        check_partition(name, self.options.fixed.partition, self.producer.partition_count(topic))?;
        if self.options.fields.keeps_lines() {
            self.rules = KnownRules::request(self.session, name);
        }
        self.topic = Some(topic);
        Ok(self.topic)
    }

    fn open_named(&mut self, name: &str) -> Result<TopicHandle, SendError> {
        if let Some(topic) = self.producer.opened(name) {
            return Ok(topic);
        }
        let Self { session, options, producer, output, waiting, .. } = self;
        let mut open =
            async || topics::open(&session.cluster, producer, name, options.fixed.due, output).await;
        let may_wait = || waiting.is_unlimited(options);
        if options.transaction.is_some() || !may_wait() {
            return session.runtime.block_on(open());
        }
        session.runtime.block_on(topics::open_patiently(session, may_wait, open))
    }

    /// The next records are those of `name`, from after line `skipped`.
    pub(crate) fn begin_input(&mut self, name: &str, skipped: u64, is_pipe: bool) {
        self.reporter.begin_input(name, skipped);
        self.is_pipe = is_pipe;
        self.update_policy();
        self.warnings.counts_returns = self.options.strips_returns.is_some();
    }

    /// Sets the value of `--file-header` for the next records.
    pub(crate) fn set_file_name(&mut self, name: &str) {
        name.clone_into(&mut self.file_name);
    }

    /// The time for lines that have none, until one has. A shipper stores it with its position.
    pub(crate) fn line_time(&mut self) -> &mut LineTime {
        &mut self.lines.time
    }

    /// Sets the modification time of the file of the next records, unless it may be stale.
    pub(crate) fn set_file_time(&mut self, modified_ms: Option<i64>) {
        self.lines.file_modified_ms = modified_ms;
    }

    pub(crate) fn time_search(&self) -> Option<TimeSearch<'a>> {
        TimeSearch::after(self.lines.time, self.options, self.rules.latest, self.session.clock.now_ms())
    }

    /// Says why the current input does not seem to be lines of text.
    pub(crate) fn report_content(&mut self, severity: Severity, message: &str) {
        self.warnings.counts_returns = false;
        match severity {
            Severity::Warning => self.output.warn(message),
            _ => self.reporter.misread(message, self.output),
        }
    }

    /// Call it before each block of input.
    pub(crate) fn note_time(&mut self) {
        self.now_ms = self.producer.generate_time();
        self.set_input(InputState::Ready);
    }

    pub(crate) fn name(&self, place: Place) -> String {
        self.reporter.name(place)
    }

    /// The number of lines that were rejected before they were sent.
    pub(crate) fn rejected(&self) -> u64 {
        self.reporter.not_sent()
    }

    pub(crate) fn has_failures(&self) -> bool {
        self.reporter.has_failures()
    }

    /// Whether the exit code has to show that something was not sent as it was meant.
    pub(crate) fn has_errors(&self) -> bool {
        self.reporter.has_errors()
    }

    /// Whether lines have been rejected since the last commit, and none was sent.
    pub(crate) fn has_only_failures(&self) -> bool {
        self.reporter.has_only_failures()
    }

    /// Whether to stop reading.
    pub(crate) fn is_over(&self) -> bool {
        self.session.interrupt.stops_reading() || self.cannot_send()
    }

    pub(crate) fn set_endless(&mut self, is_endless: bool) {
        self.is_endless = is_endless;
    }

    /// Whether stdout was closed while an input that may have no end is read. After a signal, the drain ends that input.
    pub(crate) fn has_lost_reader(&self) -> bool {
        self.is_endless && self.output.is_closed() && !is_signalled()
    }

    pub(crate) fn cannot_send(&self) -> bool {
        self.reporter.sent() >= self.options.count_max || self.is_aborting() || self.reporter.has_halted()
    }

    fn is_aborting(&self) -> bool {
        self.transaction.as_ref().is_some_and(|transaction| {
            let has_bad_record = !transaction.is_repeatable() && self.reporter.has_failures();
            has_bad_record || self.failure.is_some() || self.session.interrupt.is_set()
        })
    }

    /// What a parser may do on other threads. With a filter, most lines may not need to be encoded.
    pub(crate) fn ahead(&self) -> Ahead<'a> {
        match &self.options.encoders.value {
            _ if self.pauses_within_blocks() => Ahead::Nothing,
            Some(encoder) if self.options.filter.is_none() => Ahead::Encode(encoder),
            _ => Ahead::Parse,
        }
    }

    /// Whether a number or a rate of records ends the work on a block. What is done ahead would be done again after each pause.
    fn pauses_within_blocks(&self) -> bool {
        let every = self.options.transaction.as_ref().and_then(|transaction| transaction.every);
        self.options.count_max < u64::MAX
            || matches!(every, Some(CommitInterval::Records(_)))
            || self.pace.is_some()
    }

    /// The maximum input size of one record.
    pub(crate) fn input_bytes_max(&self) -> usize {
        self.limit.input_bytes()
    }

    /// Returns whether `topic` allows larger records than the limit was.
    pub(crate) fn raise_limit(&mut self, topic: &str) -> bool {
        self.limit.raise(self.session, topic)
    }

    pub(crate) fn reject_unparsed(&mut self, why: &str) {
        self.reporter.reject(why, self.output);
    }

    /// Reports a record whose input has `length` bytes, or more unless that `is_whole`.
    pub(crate) fn reject_oversize(&mut self, length: usize, is_whole: bool, topic: Option<&str>) {
        self.reject_unparsed(&self.limit.error(length, is_whole));
        self.reporter.note_oversize(topic.or(self.options.topic.as_deref()).unwrap_or("TOPIC"), length);
    }

    fn report_delivery(&mut self, delivery: &Delivery) -> Result<(), SendError> {
        if delivery.tags.iter().next() == Some(UNTAGGED) {
            return Ok(());
        }
        if self.transaction.as_ref().is_some_and(Transaction::is_repeatable) {
            match &delivery.outcome {
                Err(error) if is_transient(error) || (self.options.waits && error.is_being_restored()) => {
                    self.failure.get_or_insert_with(|| SendError::Spoiled(error.to_string()));
                    self.reporter.add_repeated(delivery);
                    return Ok(());
                }
                Err(error) if matches!(error.cause, DeliveryCause::Invalid { .. }) => {}
                Err(_) => self.failure = Some(SendError::Rejected),
                Ok(_) => drop(self.last_batches.insert(delivery.partition, delivery.clone())),
            }
        }
        Ok(self.reporter.delivery(delivery, self.session.clock.now_ms(), self.output)?)
    }

    /// Prints what has gone wrong with the records.
    pub(crate) fn print_summary(&mut self) {
        if let Some(flag) = self.options.strips_returns.filter(|_| self.warnings.returns > 0) {
            self.output.warn(format_args!(
                "{} of {} records end in \\r (Windows line endings); use {flag} to strip it",
                self.warnings.returns,
                self.reporter.sent()
            ));
        }
        self.options.fields.summary(&self.lines).iter().for_each(|summary| self.output.warn(summary));
        self.report_mistakes();
        self.reporter.conclude(self.output);
        if let Some((topic, size)) = self.reporter.take_oversize() {
            let advice = self.limit.advice(self.session, &topic, size);
            advice.into_iter().for_each(|line| self.output.info(line));
        }
    }

    /// Warns once if a condition has selected nothing, and does not fit the lines.
    pub(crate) fn report_mistakes(&mut self) {
        if let Some(filter) = &self.options.filter {
            filter.report_mistakes(self.output);
        }
    }

    /// Says how much was written before a signal.
    pub(crate) fn report_interrupt(&mut self) {
        self.reporter.report_interrupt(self.output);
    }

    /// Precedes the first record, and follows each commit. Begins a transaction, if the producer is transactional.
    pub(crate) fn begin(&mut self) -> Result<(), SendError> {
        self.producer.handle_invalid_records(self.options.invalid_records);
        self.transaction.as_mut().map_or(Ok(()), |transaction| transaction.begin(&mut self.producer))
    }

    /// Whether a transaction was begun and not committed.
    pub(crate) fn is_open(&self) -> bool {
        self.transaction.as_ref().is_some_and(Transaction::is_open)
    }

    /// Whether the transaction has to be committed before more is sent.
    pub(crate) fn is_due(&self) -> bool {
        self.transaction.as_ref().is_some_and(Transaction::is_due)
    }

    /// The timeout of the open transaction, if that has passed.
    pub(crate) fn exceeded_timeout(&self) -> Option<Duration> {
        self.transaction.as_ref()?.exceeded_timeout()
    }

    pub(crate) fn due_in(&self) -> Option<Duration> {
        self.transaction.as_ref()?.due_in()
    }

    /// Waits for the records of a repeatable transaction, and returns the last that each partition has got, and their
    /// producer ID.
    pub(crate) fn prepare_commit(&mut self) -> Result<(BTreeMap<i32, Mark>, Option<i64>), SendError> {
        self.flush()?;
        self.failure.take().map_or(Ok(()), Err)?;
        if self.session.interrupt.is_set() {
            return Err(SendError::Interrupted);
        }
        let last_batches = std::mem::take(&mut self.last_batches);
        let header = last_batches.values().find_map(|last| BatchHeader::parse(&last.batch).ok());
        let marks =
            last_batches.iter().filter_map(|(partition, last)| Some((*partition, Mark::of_delivery(last)?)));
        Ok((marks.collect_map(), header.map(|header| header.producer_id.0)))
    }

    /// The producer, for [`UNTAGGED`] records in the transaction.
    pub(crate) fn producer(&mut self) -> Result<&mut Producer, SendError> {
        self.renew_if_idle()?;
        // Until the next transaction: a position must never be skipped.
        self.producer.handle_invalid_records(InvalidRecords::default());
        Ok(&mut self.producer)
    }

    /// Commits the transaction, if there is one. Its records must have been flushed.
    pub(crate) fn commit(&mut self) -> Result<(), SendError> {
        let Some(transaction) = &mut self.transaction else { return Ok(()) };
        transaction.commit(&mut self.producer)?;
        Ok(self.reporter.commit(self.output)?)
    }

    /// Begins the transaction again if the broker has rejected all of its records.
    pub(crate) fn discard_rejected(&mut self) -> Result<(), SendError> {
        let Some(transaction) = &mut self.transaction else { return Ok(()) };
        if !transaction.has_records() {
            transaction.postpone();
            return Ok(());
        }
        transaction.abort(&mut self.producer, false);
        transaction.reset(&mut self.producer);
        transaction.begin(&mut self.producer)
    }

    /// Aborts the open transaction, and says what is not committed.
    pub(crate) fn give_up(&mut self) {
        if let Some(transaction) = self.transaction.as_ref().filter(|it| it.is_open()) {
            if transaction.is_in_doubt {
                return self.reporter.report_doubt(self.output);
            }
            let remark = transaction.abort(&mut self.producer, self.reporter.has_halted());
            self.reporter.report_abort(&remark.unwrap_or_default(), self.output);
        }
    }

    /// Aborts the open transaction, so that its records can be sent again.
    pub(crate) fn roll_back(&mut self) {
        if let Some(transaction) = self.transaction.as_ref().filter(|it| it.is_open()) {
            transaction.abort(&mut self.producer, self.reporter.has_halted());
        }
        if !self.session.interrupt.is_set() {
            // The reports of its records must not count for the next one. An error of stdout shows again.
            let _ = self.flush();
        }
        self.reporter.roll_back();
        self.failure = None;
        self.last_batches.clear();
        self.transaction.iter_mut().for_each(|transaction| transaction.reset(&mut self.producer));
    }

    fn renew_if_idle(&mut self) -> Result<(), SendError> {
        self.transaction.as_mut().map_or(Ok(()), |transaction| transaction.renew_if_idle(&mut self.producer))
    }

    /// Returns when a record of `input_bytes` is due, or is to be left.
    fn keep_pace(&mut self, mut pace: Pace, input_bytes: usize) -> Result<(), SendError> {
        let clock = &self.session.clock;
        let due = pace.schedule(input_bytes, clock.elapsed());
        while let Some(left) = due.checked_sub(clock.elapsed()).filter(|_| !self.is_over()) {
            self.output.flush_all()?;
            if self.has_lost_reader() {
                return Ok(());
            }
            self.set_input(InputState::Awaited);
            self.session
                .waker
                .wait([self.due_in(), self.linger_left()].into_iter().flatten().fold(left, Duration::min))?;
            self.keep_up()?;
            self.note_time();
            // The record is left to the next transaction, and keeps its turn.
            if self.is_due() {
                return Ok(());
            }
        }
        self.pace = Some(pace);
        Ok(())
    }
}

impl Receiver for Sender<'_> {
    /// What has left a pipe cannot be read again, so a signal does not stop it, unless it would exceed `--rate`.
    fn is_stopped(&self) -> bool {
        self.is_due()
            || self.has_lost_reader()
            || if self.is_pipe && self.pace.is_none() { self.cannot_send() } else { self.is_over() }
    }

    fn admit(&mut self, input_bytes: usize) -> Result<bool, SendError> {
        if let Some(pace) = self.pace.filter(|_| !self.is_stopped()) {
            self.keep_pace(pace, input_bytes)?;
        }
        if !self.is_stopped() {
            self.renew_if_idle()?;
        }
        Ok(!self.is_stopped())
    }

    fn record(&mut self, record: &mut InputRecord<'_>, text: &[u8]) -> Result<(), SendError> {
        self.encoded_record(record, None, text)
    }

    fn encoded_record(
        &mut self,
        record: &mut InputRecord<'_>,
        encoded: Option<&[u8]>,
        text: &[u8],
    ) -> Result<(), SendError> {
        self.reporter.reject_blank_lines(self.output);
        self.reporter.found_record(self.output);
        if let Some(filter) = &self.options.filter {
            return self.filter_line(filter, record, text);
        }
        self.send(record, None, encoded)?;
        self.tee(text)
    }

    /// The fast path for records that need nothing but to be appended, in a loop that decides nothing per record. It
    /// reports no errors: it stops before any record that it cannot append.
    fn records(&mut self, delimited: &Delimited, bytes: &[u8]) -> Result<usize, SendError> {
        if let Some(filter) = &self.options.filter {
            return self.filter_lines(filter, bytes);
        }
        let topic = self.topic.filter(|_| self.options.is_plain() && !self.reporter.has_blank_lines());
        let Some((topic, ends)) = topic.and_then(|topic| Some((topic, delimited.ends(bytes)?))) else {
            return Ok(0);
        };
        self.renew_if_idle()?;
        let fixed = &self.options.fixed;
        let partition = fixed.partition;
        let timestamp_ms = fixed.timestamp_ms.unwrap_or(self.now_ms);
        let default_key = fixed.key.as_deref();
        let room = self.transaction.as_ref().map_or(u64::MAX, Transaction::room);
        let count_max = room.min(self.options.count_max - self.reporter.sent());
        let first_tag = self.reporter.tag() + 1;
        let mut at = 0;
        let mut count = 0;
        let mut returns = 0;
        for end in ends {
            if Compressed::may_begin(&bytes[at..]) {
                break;
            }
            let Some((key, value)) = delimited.split(&bytes[at..end]) else { break };
            let record = NewRecord { partition, timestamp_ms, key: key.or(default_key), value };
            if count == count_max
                || !self.producer.has_capacity()
                || self.producer.append(topic, record, &[], first_tag + count).is_err()
            {
                break;
            }
            returns += u64::from(value.and_then(<[u8]>::last) == Some(&b'\r'));
            at = end + 1;
            count += 1;
        }
        if count > 0 {
            self.warnings.returns += if self.warnings.counts_returns { returns } else { 0 };
            self.count_sent(topic, timestamp_ms, count);
        }
        Ok(at)
    }

    fn header(&mut self, text: &[u8]) -> Result<(), SendError> {
        if self.options.filter.as_ref().is_some_and(LineFilter::has_program) {
            return Ok(());
        }
        self.tee(text)
    }

    fn skip(&mut self, lines: u64) {
        self.reporter.skip(lines);
    }

    fn reject(&mut self, why: String, is_blank: bool) {
        if is_blank {
            self.reporter.add_blank_line(why);
        } else {
            self.reporter.unreadable(&why, self.output);
        }
    }

    fn reject_too_large(&mut self, input_bytes: usize) {
        self.reject_oversize(input_bytes, true, None);
    }

    fn warn(&mut self, place: Place, warning: &str) {
        self.output.warn(format_args!("{}: {warning}", self.reporter.name(place)));
    }

    fn misread(&mut self, place: Place, why: &str) {
        self.reporter.misread(&format!("{}: {why}", self.reporter.name(place)), self.output);
    }

    fn compressed_line(&mut self, place: Place, format: Compressed) {
        self.warnings.counts_returns = false;
        self.reporter.compressed_line(place, format, self.output);
    }
}

fn configure(producer: &mut Producer, options: &SendOptions, limit: SizeLimit) {
    producer.halt_on_fatal_error();
    if options.waits {
        producer.expect_permission();
    }
    producer.report_throttling(|broker| {
        warn_directly(format_args!(
            "broker {broker} is throttling this client because of a quota; sending more slowly"
        ));
    });
    // A new topic would lack the transaction's earlier records, and would deliver delayed ones immediately.
    if options.transaction.is_none() && options.fixed.due.is_none() {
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
