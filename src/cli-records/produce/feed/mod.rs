//! The loop that sends standard input or files once. One thread reads, parses and appends records, and handles delivery
//! reports, idle input and signals between blocks.

mod first_time;
mod skipping;
mod start;

use std::collections::VecDeque;
use std::io;
use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use indicatif::ProgressBar;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::format::input::RECORD_IDLE;
use klamm_cli_base::output::Severity;
use klamm_types::{ByteSize, plural};

use self::first_time::Lookahead;
use super::inputs::CheckedInput;
use crate::write::decompress::IfCompressed;
use crate::write::line_time::{Moment, Waited};
use crate::write::parser::{Parser, Place, Receiver as _, Syntax};
use crate::write::sender::{SendOptions, Sender};
use crate::write::session::Session;
use crate::write::source::{Source, Wake};

/// How long `--json` waits for its first line before creating the topic anyway, for consumers that start early.
const FIRST_LINE_TIMEOUT: Duration = Duration::from_secs(2);

/// A program that has written its last line needs a moment to exit.
const WRITER_EXIT_MS: u16 = 500;

/// A program that writes this much after a signal is not shutting down.
const DRAINED_BYTES_MAX: u64 = 64 << 20;

pub(super) struct Feed<'a> {
    session: &'a Session<'a>,
    syntax: &'a Syntax,
    options: &'a SendOptions,
    sender: Sender<'a>,
    if_compressed: IfCompressed,
    /// Those after the one that is being read, and whether they have been searched for a time.
    later_inputs: VecDeque<CheckedInput>,
    has_searched_later_inputs: bool,
    /// How much has been read since a signal.
    drained_bytes: u64,
}

/// The input that is being read.
struct Input<'a> {
    source: Source,
    parser: Parser<'a>,
    /// Whether it begins like a JSON array, although it is read as lines.
    is_array: bool,
    /// `None` once the search for its first dated line is over.
    lookahead: Option<Lookahead>,
    /// Whether the buffer begins within a record that is not sent.
    is_skipping: bool,
}

impl<'a> Feed<'a> {
    pub(super) fn new(
        session: &'a Session<'a>,
        syntax: &'a Syntax,
        options: &'a SendOptions,
        sender: Sender<'a>,
        if_compressed: IfCompressed,
    ) -> Self {
        Self {
            session,
            syntax,
            options,
            sender,
            if_compressed,
            later_inputs: VecDeque::new(),
            has_searched_later_inputs: false,
            drained_bytes: 0,
        }
    }

    /// Sends everything and waits until it is acknowledged.
    pub(super) fn run(mut self, inputs: Vec<CheckedInput>) -> anyhow::Result<Exit> {
        let is_transactional = self.options.transaction.is_some();
        let mut outcome = self.send_all(inputs);
        self.session.interrupt.set_drains(false);
        self.sender.set_stream(None);
        if is_transactional {
            outcome = outcome.and_then(|()| self.commit());
            self.sender.give_up();
        }
        // Records read before an error are still sent.
        let flushed = self.sender.flush();
        self.sender.print_summary();
        let interrupt = &self.session.interrupt;
        // An aborted transaction has its own report.
        if interrupt.ends_input() && !self.sender.is_open() {
            self.sender.report_interrupt();
        }
        outcome?;
        flushed?;
        // A signal that arrived after the last commit has no effect.
        let is_committed = is_transactional && !self.sender.is_open();
        if interrupt.is_set() && !is_committed {
            return Ok(Exit::Interrupted);
        }
        Ok(Exit::failed_if(self.sender.has_errors()))
    }

    fn send_all(&mut self, inputs: Vec<CheckedInput>) -> anyhow::Result<()> {
        self.later_inputs = inputs.into();
        let mut is_first = true;
        while let Some(input) = self.later_inputs.pop_front() {
            let source = input.open()?;
            self.session.interrupt.set_drains(source.is_pipe);
            if !is_first && self.is_over(&source) {
                break;
            }
            self.announce_terminal(&source);
            self.sender.set_stream(source.stream().with_context(|| source.name.clone())?);
            if is_first {
                is_first = false;
                self.begin(&source)?;
            }
            let name = source.name.clone();
            let sent = self.send_source(source);
            if sent.is_err() && !self.later_inputs.is_empty() && !self.sender.is_over() {
                let later = plural(self.later_inputs.len() as u64, "later file");
                self.sender.output().error(format_args!("stopping at {name}, without reading {later}"));
            }
            sent?;
        }
        if !self.sender.has_failures() && !self.session.interrupt.is_set() {
            self.sender.open_topic()?;
        }
        Ok(())
    }

    fn begin(&mut self, first: &Source) -> anyhow::Result<()> {
        // With `--json`, create the topic only once a valid record arrives, so that invalid input creates nothing.
        if !self.options.is_json
            || first.wait(&self.session.waker, Some(FIRST_LINE_TIMEOUT))? == Wake::Nothing
        {
            self.sender.open_topic()?;
        }
        Ok(self.sender.begin()?)
    }

    /// Whether `source` is read on after a signal.
    fn drains(&self, source: &Source) -> bool {
        source.is_pipe && !self.options.drain.time.is_zero() && !self.sender.cannot_send()
    }

    /// Whether to stop reading. What a closed pipe still holds needs no wait, so it is read even after the drain.
    fn is_over(&self, source: &Source) -> bool {
        self.sender.is_over() && !(self.drains(source) && source.is_closed())
    }

    /// Fails if stdout was closed, unless the end of `source` is known, so that it can be finished.
    fn check_reader(&mut self, source: &Source) -> anyhow::Result<()> {
        if !self.sender.has_lost_reader() {
            return Ok(());
        }
        ensure!(
            source.bytes().1 || self.sender.cannot_send() || source.closes_within(WRITER_EXIT_MS),
            "{}: standard output was closed, so what follows in the input is not sent",
            self.sender.name(Place::AfterLastRecord)
        );
        self.sender.set_endless(false);
        Ok(())
    }

    /// Says what a signal has cost of a pipe.
    fn report_rest(&mut self, source: &Source) {
        let (rest, has_ended) = source.bytes();
        let place = self.sender.name(Place::AfterLastRecord);
        let (severity, what) = if has_ended {
            let (bytes, unit) = (plural(rest.len() as u64, "byte"), self.options.unit);
            let what = format!(
                "an unfinished {unit} of {bytes} is not sent, since the signal may have cut it short"
            );
            (Severity::Failure, what)
        } else if self.drained_bytes >= DRAINED_BYTES_MAX {
            let limit = ByteSize(DRAINED_BYTES_MAX);
            (
                Severity::Failure,
                format!("the rest is not read, because '--drain' takes at most {limit} after a signal"),
            )
        } else {
            let what = "the input has not ended, and what follows is not read; '--drain DURATION' sets how long it is read \
                        after a signal";
            // The signal has asked for an end, and the program may have nothing more to write.
            (Severity::Warning, what.to_owned())
        };
        self.sender.output().report(severity, format_args!("{place}: {what}"));
    }

    fn announce_terminal(&mut self, source: &Source) {
        if source.is_terminal {
            let each = if self.syntax.terminator() == Some(b"\n") { ", one record per line" } else { "" };
            self.sender
                .output()
                .info(format_args!("waiting for input from the terminal{each}; Ctrl-D ends it"));
        }
    }

    fn send_source(&mut self, mut source: Source) -> anyhow::Result<()> {
        self.sender.set_endless(source.size.is_none());
        let bar = source.size.map(|size| self.sender.output().progress_bytes(size, &source.name));
        let bar = bar.unwrap_or_else(ProgressBar::hidden);
        let chooses_types = self.syntax.csv().is_some_and(|csv| csv.types.depend_on_cells());
        let has_own_types = self.syntax.csv().is_some() && self.options.encoders.value.is_none();
        let survey = has_own_types.then(|| self.survey(source.reopen()?)).flatten();
        let size = source.size;
        let decompresses = self.if_compressed == IfCompressed::Decompress && !source.is_terminal;
        if decompresses && size.is_some() {
            source.decompress(bar.clone()).with_context(|| source.name.clone())?;
        }
        self.sender.begin_input(&source.name, 0, source.size.is_none());
        self.sender.set_file_name(&source.name);
        self.sender.separate_file(size.unwrap_or(0));
        // The decompression counts the bytes of the file itself.
        let counted = if source.is_decompressed() { None } else { Some(&bar) };
        let mut parser = Parser::new(self.syntax, self.options.encoders.value.as_ref(), false);
        parser.set_ahead(self.sender.ahead());
        let lookahead = Some(Lookahead::default());
        let mut input = Input { source, parser, is_array: false, lookahead, is_skipping: false };
        if decompresses && size.is_none() {
            self.decompress_stream(&mut input)?;
        }
        match survey {
            Some(survey) => input.parser.set_survey(survey),
            None if chooses_types => self.gather(&mut input.source)?,
            None => {}
        }
        let rejected = self.sender.rejected();
        let outcome = self.send_input(&mut input, counted);
        if outcome.is_ok() && input.source.is_exhausted() {
            input.parser.finish(&mut self.sender);
        }
        if outcome.is_ok()
            && !input.source.is_exhausted()
            && self.drains(&input.source)
            && self.session.interrupt.ends_input()
        {
            self.report_rest(&input.source);
        }
        if input.is_array
            && self.sender.rejected() > rejected
            && (self.options.is_json || self.syntax.needs_json)
        {
            let name = &input.source.name;
            self.sender
                .output()
                .error(format_args!("{name} looks like one JSON array; '--json-array' sends its elements"));
        }
        bar.finish_and_clear();
        outcome
    }

    fn send_input(&mut self, input: &mut Input<'_>, bar: Option<&ProgressBar>) -> anyhow::Result<()> {
        let mut is_begun = false;
        let mut searched = 0;
        // What has been read to recognize the input, which may be just its end.
        let mut has_unread = !matches!(input.source.bytes(), ([], false));
        while has_unread || !input.source.is_exhausted() {
            let is_gathered = std::mem::take(&mut has_unread);
            if !is_gathered {
                self.wait_for_input(input)?;
                if self.is_over(&input.source) {
                    break;
                }
            }
            if !is_gathered && !self.fill(&mut input.source)? {
                self.too_long(input)?;
                searched = 0;
                // The data after the skipped record may already be in the buffer.
                if input.source.is_exhausted() {
                    break;
                }
            }
            is_begun = is_begun || self.examine_start(input)?;
            let looked_ahead = if is_begun { self.find_first_time(input) } else { Ok(()) };
            if input.source.cut_line_bytes.is_some() {
                if !self.skip_cut_lines(input)? {
                    break;
                }
                searched = 0;
            }
            let is_cut_short = self.is_cut_short(&input.source);
            if is_begun && input.source.may_have_record(searched, self.syntax.terminator()) {
                let (bytes, is_last) = input.source.bytes();
                let length = bytes.len();
                let taken = self.take(input, length, is_last && !is_cut_short)?;
                bar.inspect(|bar| bar.inc(taken as u64));
            }
            // The lines before damage are sent first.
            looked_ahead.with_context(|| self.sender.name(Place::AfterLastRecord))?;
            if is_cut_short {
                break;
            }
            searched = input.source.bytes().0.len();
            self.sender.keep_up()?;
            if input.source.is_pipe {
                // It may never pause.
                self.sender.output().flush_all()?;
            }
            self.commit_if_due()?;
        }
        if input.source.size.is_none() { self.end_joined_record(input) } else { Ok(()) }
    }

    /// Sends the complete records in the first `length` bytes of the buffer, and returns how many bytes those were.
    fn take(&mut self, input: &mut Input<'_>, length: usize, is_last: bool) -> anyhow::Result<usize> {
        self.sender.note_time();
        if !self.options.fields.is_empty() {
            self.sender.set_file_time(input.source.modified_ms());
        }
        let mut rest = length;
        loop {
            let taken = input.parser.take(&input.source.bytes().0[..rest], is_last, &mut self.sender)?;
            input.source.consume(taken.length);
            rest -= taken.length;
            if let Some((place, why)) = taken.malformed {
                bail!("{}: {why}", self.sender.name(place));
            }
            let was_paused = self.sender.is_due() || self.sender.has_lost_reader();
            self.commit_if_due()?;
            self.check_reader(&input.source)?;
            if !was_paused || rest == 0 || self.sender.is_stopped() {
                return Ok(length - rest);
            }
        }
    }

    /// With `--record-start`, sends the complete lines in the buffer without waiting for the next record.
    fn end_joined_record(&mut self, input: &mut Input<'_>) -> anyhow::Result<()> {
        if !input.is_skipping
            && let Some(length) = self.syntax.joined_lines(input.source.bytes().0)
        {
            self.take(input, length, true)?;
        }
        Ok(())
    }

    fn commit_if_due(&mut self) -> anyhow::Result<()> {
        if self.sender.is_due() {
            self.commit()?;
            if !self.sender.is_open() {
                self.sender.begin()?;
            }
        }
        Ok(())
    }

    /// Leaves the transaction open after a failure or a signal, which can abort it until EndTxn is sent.
    fn commit(&mut self) -> anyhow::Result<()> {
        self.session.interrupt.set_blocked(true);
        let flushed = self.sender.flush();
        self.session.interrupt.set_blocked(false);
        flushed?;
        if !self.session.interrupt.is_set() && !self.sender.has_failures() {
            self.sender.commit()?;
        }
        Ok(())
    }

    /// Whether the input has ended after a signal. Ctrl-C also kills the writer of a pipe, so its last record may be
    /// incomplete, and its end is no reason to commit.
    fn is_cut_short(&self, source: &Source) -> bool {
        let (_, has_ended) = source.bytes();
        if has_ended {
            self.session.runtime.block_on(self.session.interrupt.catch_up());
        }
        has_ended && self.session.interrupt.ends_input()
    }

    /// [`Source::fill`]. Its error says how far the input was read.
    fn fill(&mut self, source: &mut Source) -> anyhow::Result<bool> {
        self.read(source).with_context(|| self.sender.name(Place::AfterLastRecord))
    }

    /// [`Source::fill`], counted against the limit of a drain.
    fn read(&mut self, source: &mut Source) -> io::Result<bool> {
        let before = source.bytes().0.len();
        let has_room = source.fill(self.sender.input_bytes_max());
        if self.session.interrupt.ends_input() {
            self.session.interrupt.note_input();
            self.drained_bytes += source.bytes().0.len().saturating_sub(before) as u64;
            if self.drained_bytes >= DRAINED_BYTES_MAX {
                self.session.interrupt.end_drain();
            }
        }
        has_room
    }

    /// Returns when the input is readable or the run is over. Meanwhile it sends the batches that become due.
    fn wait_for_input(&mut self, input: &mut Input<'_>) -> anyhow::Result<()> {
        let Session { clock, waker, .. } = self.session;
        if input.source.is_ready() {
            return Ok(());
        }
        self.sender.report_deliveries()?;
        self.sender.output().flush_all()?;
        let mut idle_at = self.syntax.splitter.joins_lines().then(|| clock.elapsed() + RECORD_IDLE);
        // A record of several lines that is ended meanwhile has arrived before this wait.
        let mut waited = Waited::default();
        while !self.sender.is_over() {
            self.check_reader(&input.source)?;
            if input.source.is_live() {
                self.sender.note_idle(input.source.is_terminal);
            }
            let idle_in = idle_at.map(|at| at.saturating_sub(clock.elapsed()));
            let next_timeout = [
                self.sender.linger_left(),
                self.sender.due_in(),
                self.sender.report_in(),
                self.sender.renewal_check_in(),
                idle_in,
            ]
            .into_iter()
            .flatten()
            .min();
            let began = Moment::now(&**clock);
            let wake = input.source.wait(waker, next_timeout)?;
            waited += Moment::now(&**clock).since(began);
            match wake {
                Wake::Input => break,
                Wake::Waker => {
                    self.sender.report_deliveries()?;
                    self.sender.output().flush_all()?;
                }
                Wake::Nothing => {
                    if idle_at.take_if(|at| *at <= clock.elapsed()).is_some() {
                        self.end_joined_record(input)?;
                    }
                    self.sender.keep_up()?;
                    self.commit_if_due()?;
                    self.sender.renew_while_idle();
                    self.sender.report_deliveries()?;
                    self.sender.output().flush_all()?;
                }
            }
        }
        if input.source.is_live() {
            self.sender.line_time().waited += waited;
        }
        Ok(())
    }
}
