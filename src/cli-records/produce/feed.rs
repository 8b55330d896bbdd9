//! The loop that sends standard input or files once. One thread reads, parses and appends records, and handles delivery
//! reports, idle input and signals between blocks.

use std::time::Duration;

use anyhow::{Context as _, bail, ensure};
use indicatif::ProgressBar;
use klamm_cli_base::exit::Exit;
use klamm_cli_base::format::input::{RECORD_IDLE, Resume, Splitter};
use klamm_cli_base::text_file::{ByteOrderMark, Utf16Decoder};
use klamm_types::{ByteSize, plural};

use super::encoding::{HEAD_BYTES, not_lines, reject_utf16};
use super::inputs::CheckedInput;
use super::line_time::{Moment, Waited};
use super::parser::{Parser, Place, Receiver as _, Survey, Syntax, is_array};
use super::sender::{INPUT_BYTES_MAX, SendOptions, Sender};
use super::session::Session;
use super::signatures::Compressed;
use super::source::{Source, Wake};

/// How long `--json` waits for its first line before creating the topic anyway, for consumers that start early.
const FIRST_LINE_TIMEOUT: Duration = Duration::from_secs(2);

/// The types of a table in a pipe are chosen by so much of it, or by what arrives in this time.
const GATHERED_BYTES: usize = 1 << 20;
const GATHER_TIME: Duration = Duration::from_secs(1);

/// A program that writes this much after a signal is not shutting down.
const DRAINED_BYTES_MAX: u64 = 64 << 20;

pub(super) struct Feed<'a> {
    session: &'a Session<'a>,
    syntax: &'a Syntax,
    options: &'a SendOptions,
    sender: Sender<'a>,
    decompresses: bool,
    /// How much has been read since a signal.
    drained_bytes: u64,
}

/// The input that is being read.
struct Input<'a> {
    source: Source,
    parser: Parser<'a>,
    /// Whether it begins like a JSON array, although it is read as lines.
    is_array: bool,
}

impl<'a> Feed<'a> {
    pub(super) fn new(
        session: &'a Session<'a>,
        syntax: &'a Syntax,
        options: &'a SendOptions,
        sender: Sender<'a>,
        decompresses: bool,
    ) -> Self {
        Self { session, syntax, options, sender, decompresses, drained_bytes: 0 }
    }

    /// Sends everything and waits until it is acknowledged.
    pub(super) fn run(mut self, inputs: Vec<CheckedInput>) -> anyhow::Result<Exit> {
        let is_transactional = self.options.transaction.is_some();
        let mut outcome = self.send_all(inputs);
        self.session.interrupt.set_drains(false);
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
        Ok(Exit::failed_if(self.sender.has_failures()))
    }

    fn send_all(&mut self, inputs: Vec<CheckedInput>) -> anyhow::Result<()> {
        for (index, input) in inputs.into_iter().enumerate() {
            let source = input.open()?;
            self.session.interrupt.set_drains(source.is_pipe);
            if index > 0 && self.is_over(&source) {
                break;
            }
            self.announce_terminal(&source);
            if index == 0 {
                self.begin(&source)?;
            }
            self.send_source(source)?;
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
        source.is_pipe && !self.options.drain.is_zero() && !self.sender.cannot_send()
    }

    /// Whether to stop reading. What a closed pipe still holds needs no wait, so it is read even after the drain.
    fn is_over(&self, source: &Source) -> bool {
        self.sender.is_over() && !(self.drains(source) && source.is_closed())
    }

    /// Fails if stdout was closed, unless the end of `source` is known, so that it can be finished.
    fn check_reader(&mut self, source: &Source) -> anyhow::Result<()> {
        // A program that has written its last line needs a moment to exit.
        const WRITER_EXIT_MS: u16 = 500;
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
        let warning = if has_ended {
            let (bytes, unit) = (plural(rest.len() as u64, "byte"), self.options.unit);
            format!(
                "{place}: an unfinished {unit} of {bytes} is not sent, since the signal may have cut it short"
            )
        } else if self.drained_bytes >= DRAINED_BYTES_MAX {
            let limit = ByteSize(DRAINED_BYTES_MAX);
            format!("{place}: the rest is not read, because '--drain' takes at most {limit} after a signal")
        } else {
            format!(
                "{place}: the input has not ended, and what follows is not read; '--drain DURATION' sets how long it is \
         read after a signal"
            )
        };
        self.sender.output().warn(warning);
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
        let survey = chooses_types.then(|| self.survey(source.reopen()?)).flatten();
        if self.decompresses {
            source.decompress(bar.clone())?;
        }
        self.sender.begin_input(&source.name, 0, source.size.is_none());
        self.sender.set_file_name(&source.name);
        self.sender.separate_file(source.size.unwrap_or(0));
        self.sender.set_input_open(source.is_pipe || source.is_terminal);
        // The decompression counts the bytes of the file itself.
        let counted = Some(&bar).filter(|_| !source.is_decompressed);
        let mut parser = Parser::new(self.syntax, self.options.encoders.value.as_ref(), false);
        match survey {
            Some(survey) => parser.set_survey(survey),
            None if chooses_types => self.gather(&mut source)?,
            None => {}
        }
        let mut input = Input { source, parser, is_array: false };
        let rejected = self.sender.rejected();
        let outcome = self.send_input(&mut input, counted);
        self.sender.set_input_open(false);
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

    /// Reads a whole table for its types. It stops at the first problem, which the pass that sends it reports.
    fn survey(&self, mut source: Source) -> Option<Survey> {
        if self.decompresses {
            source.decompress(ProgressBar::hidden()).ok()?;
        }
        let mut parser = Parser::new(self.syntax, None, false);
        let mut survey = Survey::default();
        source.fill(0).ok()?;
        if let Some(mark) = ByteOrderMark::of(source.bytes().0) {
            source.consume(mark.bytes().len());
            Utf16Decoder::new(mark).map_or(Ok(()), |decoder| source.decode(decoder)).ok()?;
        }
        loop {
            let (bytes, is_last) = source.bytes();
            let length = parser.survey(bytes, is_last, &mut survey)?;
            source.consume(length);
            if is_last
                || self.sender.is_over()
                || !source.fill(self.sender.input_bytes_max()).unwrap_or(false)
            {
                return Some(survey);
            }
        }
    }

    /// Fills the buffer from a pipe for a moment, so that more than its first write chooses the types.
    fn gather(&mut self, source: &mut Source) -> anyhow::Result<()> {
        let Session { clock, waker, .. } = self.session;
        let mut end = None;
        while !source.bytes().1 && source.bytes().0.len() < GATHERED_BYTES && !self.sender.is_over() {
            let left = end.map(|end: Duration| end.saturating_sub(clock.elapsed()));
            match source.wait(waker, left)? {
                _ if left == Some(Duration::ZERO) => break,
                Wake::Input if !self.fill(source)? => break,
                Wake::Input => drop(end.get_or_insert(clock.elapsed() + GATHER_TIME)),
                Wake::Waker | Wake::Nothing => {}
            }
        }
        Ok(())
    }

    fn send_input(&mut self, input: &mut Input<'_>, bar: Option<&ProgressBar>) -> anyhow::Result<()> {
        let mut is_begun = false;
        let mut searched = 0;
        let mut has_unread = !input.source.bytes().0.is_empty();
        while !input.source.is_exhausted() {
            let is_gathered = std::mem::take(&mut has_unread);
            if !is_gathered {
                self.wait_for_input(input)?;
            }
            if self.is_over(&input.source) {
                break;
            }
            if !is_gathered && !self.fill(&mut input.source)? {
                self.too_long(input)?;
                searched = 0;
                // The data after the skipped record may already be in the buffer.
                if input.source.is_exhausted() {
                    break;
                }
            }
            let is_cut_short = self.is_cut_short(&input.source);
            is_begun = is_begun || self.examine_start(input)?;
            if is_begun && input.source.may_have_record(searched, self.syntax.terminator()) {
                let (bytes, is_last) = input.source.bytes();
                let length = bytes.len();
                let taken = self.take(input, length, is_last && !is_cut_short)?;
                bar.inspect(|bar| bar.inc(taken as u64));
            }
            if is_cut_short {
                break;
            }
            searched = input.source.bytes().0.len();
            self.sender.keep_up()?;
            self.commit_if_due()?;
        }
        if input.source.size.is_none() { self.end_joined_record(input) } else { Ok(()) }
    }

    /// Sends the complete records in the first `length` bytes of the buffer, and returns how many bytes those were.
    fn take(&mut self, input: &mut Input<'_>, length: usize, is_last: bool) -> anyhow::Result<usize> {
        self.sender.note_time();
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
        let (bytes, _) = input.source.bytes();
        let ending = self.syntax.terminator().filter(|_| self.syntax.splitter.joins_lines());
        if let Some(length) =
            ending.and_then(|ending| Some(memchr::memmem::rfind(bytes, ending)? + ending.len()))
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
        let before = source.bytes().0.len();
        let has_room = source.fill(self.sender.input_bytes_max());
        if self.session.interrupt.ends_input() {
            self.drained_bytes += source.bytes().0.len().saturating_sub(before) as u64;
            if self.drained_bytes >= DRAINED_BYTES_MAX {
                self.session.interrupt.end_drain();
            }
        }
        has_room.with_context(|| self.sender.name(Place::AfterLastRecord))
    }

    /// Examines the first bytes of an input. Returns false if more are needed.
    fn examine_start(
        &mut self,
        Input { source, is_array: array, .. }: &mut Input<'_>,
    ) -> anyhow::Result<bool> {
        let Syntax { splitter, structure, .. } = self.syntax;
        let (bytes, is_last) = source.bytes();
        if let Some(format) = Compressed::of(bytes).filter(|_| splitter.terminator().is_some()) {
            let Compressed { name, command } = format;
            ensure!(
                structure.is_none(),
                "{} is compressed with {name}; use '--decompress' or '{command}', and save a workbook as CSV",
                source.name
            );
            self.sender.warn_of_content(format.warning(&source.name, source.is_decompressed));
            return Ok(true);
        }
        if !splitter.skips_bom() {
            return Ok(true);
        }
        if !is_last && ByteOrderMark::may_follow(bytes) {
            return Ok(false);
        }
        let mark = ByteOrderMark::of(bytes);
        if let Some((mark, decoder)) = mark.zip(mark.and_then(Utf16Decoder::new))
            && structure.is_some()
        {
            source.consume(mark.bytes().len());
            return source.decode(decoder).map(|()| true).with_context(|| source.name.clone());
        }
        if splitter.reads_text() {
            let head = &bytes[..bytes.len().min(HEAD_BYTES)];
            reject_utf16(&source.name, head)?;
            *array = structure.is_none() && is_array(head);
            if let Some(warning) = not_lines(&source.name, head, self.syntax.terminator()) {
                self.sender.warn_of_content(warning);
            }
        }
        if mark == Some(ByteOrderMark::Utf8) {
            source.consume(ByteOrderMark::Utf8.bytes().len());
        }
        Ok(true)
    }

    /// Returns when the input is readable or the run is over. Meanwhile it sends the batches that become due.
    fn wait_for_input(&mut self, input: &mut Input<'_>) -> anyhow::Result<()> {
        let Session { clock, waker, .. } = self.session;
        match input.source.wait(waker, Some(Duration::ZERO))? {
            Wake::Input => return Ok(()),
            Wake::Waker | Wake::Nothing => self.sender.report_deliveries()?,
        }
        self.sender.output().flush_all()?;
        let mut idle_at = self.syntax.splitter.joins_lines().then(|| clock.elapsed() + RECORD_IDLE);
        // A record of several lines that is ended meanwhile has arrived before this wait.
        let mut waited = Waited::default();
        while !self.sender.is_over() {
            self.check_reader(&input.source)?;
            self.sender.note_idle(input.source.is_terminal);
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
        // A file keeps the reader waiting only for its decompression.
        if input.source.is_pipe || !input.source.is_decompressed {
            self.sender.line_time().waited += waited;
        }
        Ok(())
    }

    /// Handles a full buffer without a complete record: raises the limit if the topic allows it, or else skips the
    /// record.
    fn too_long(&mut self, input: &mut Input<'_>) -> anyhow::Result<()> {
        let topic = self.options.topic.clone().or_else(|| topic_at_front(input.source.bytes().0));
        if topic.as_deref().is_some_and(|topic| self.sender.raise_limit(topic)) {
            return Ok(());
        }
        let (length, is_whole) = self.skip_record(input)?;
        self.sender.reject_oversize(length, is_whole, topic.as_deref());
        ensure!(
            is_whole || self.sender.is_over(),
            "{}: cannot find the start of the next record; the rest was not sent",
            input.source.name
        );
        Ok(())
    }

    /// Consumes the first record. Returns its length and whether its end was found.
    fn skip_record(&mut self, input: &mut Input<'_>) -> anyhow::Result<(usize, bool)> {
        let is_whole_input = matches!(self.syntax.splitter, Splitter::Whole { .. });
        if is_whole_input && let Some(size) = input.source.size {
            input.source.abandon();
            return Ok((usize::try_from(size).unwrap_or(usize::MAX), true));
        }
        let mut length = 0_usize;
        loop {
            let (bytes, is_last) = input.source.bytes();
            let (count, is_end) = match input.parser.resume(bytes) {
                Some(Resume::At(at)) => (at, true),
                Some(Resume::Later(count)) if !is_last => (count, false),
                Some(Resume::Later(_)) => (bytes.len(), true),
                None if is_whole_input && length < INPUT_BYTES_MAX => (bytes.len(), is_last),
                None => return Ok((length.saturating_add(bytes.len()), false)),
            };
            length = length.saturating_add(count);
            input.source.consume(count);
            if is_end {
                if is_whole_input {
                    input.source.abandon();
                }
                return Ok((length, true));
            }
            self.wait_for_input(input)?;
            if self.sender.is_over() {
                return Ok((length, false));
            }
            self.fill(&mut input.source)?;
        }
    }
}

/// Extracts the topic from the start of a JSON line printed by `consume --json` or `kcat -J`.
fn topic_at_front(line: &[u8]) -> Option<String> {
    let rest = line.strip_prefix(b"{\"topic\":")?.trim_ascii_start().strip_prefix(b"\"")?;
    let length = rest.iter().take(256).position(|&byte| byte == b'"')?;
    String::from_utf8(rest[..length].to_vec()).ok()
}
