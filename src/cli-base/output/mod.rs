//! All command output: data goes to stdout through one buffer, messages go to stderr, and colors and progress bars
//! appear only on terminals. [`WhenClosed`] says what happens if the reader closes stdout.
//!
//! Lines, tables and messages are made [`printable`], and JSON escapes the same characters. Only raw bytes written
//! through [`io::Write`] (records) are passed through unchanged.
//!
//! A message is one of two kinds. [`Output::warn`] gives advice about a result that is right and whole. [`Output::error`] and
//! [`Output::damage`] say that it is not, and set the exit code of the process.

mod bars;
mod delivery;
mod pipeline;
mod stdout;
mod table;
mod wrap;

use std::fmt;
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::os::fd::AsFd;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use anstream::{AutoStream, ColorChoice};
use anstyle::{AnsiColor, Style};
pub use bars::{pause_bars, progress_bar, reading_spinner, shows_progress};
use clap::error::ErrorKind;
pub use delivery::{Destination, Undelivered};
use delivery::{Kind, closing_events};
use indicatif::{MultiProgress, ProgressBar};
use klamm_directory::Findings;
pub use klamm_directory::Severity;
use klamm_observe::journal::{self, Level};
use klamm_observe::{acts, printable, streams};
use klamm_types::{Clock, SystemClock};
use nix::fcntl::{FcntlArg, fcntl};
use parking_lot::Mutex;
use serde::Serialize;
use stdout::{Patience, Stdout};
pub use table::Table;
use tokio::sync::watch;
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

use crate::exit::{Exit, StdoutClosed, is_signalled};

const BUFFER_BYTES: usize = 64 << 10;

/// The most severe error that any thread has printed.
static WORST_ERROR: Mutex<Option<Severity>> = Mutex::new(None);

/// Set by a dedicated thread, which is started on first use.
static STDOUT_IS_CLOSED: LazyLock<watch::Receiver<bool>> = LazyLock::new(|| {
    let (sender, is_closed) = watch::channel(false);
    // If the thread cannot be started, the next write detects the closed pipe.
    let _ = std::thread::Builder::new().name("stdout".to_owned()).spawn(move || {
        sender.send_replace(!closing_events(io::stdout(), None).is_empty());
    });
    is_closed
});

enum Sink {
    Stdout(BufWriter<Stdout>),
    /// Stdout was closed at startup (`>&-`), so writing is an error.
    Missing,
    /// Discards data and messages.
    Discard,
    Memory(Vec<u8>),
}

/// What a write does once the reader has closed stdout, as `head` does.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WhenClosed {
    /// The data is discarded, so the command finishes and keeps its exit code. Every command begins with this.
    Continue,
    /// It fails with [`StdoutClosed`]. This is for work that only prints, and may take long.
    Stop,
    /// It fails with a message that ends with this text, which says what is left undone. This is for other work that has no end.
    Fail(&'static str),
}

/// Stdout and stderr. Data is written through [`io::Write`], [`Output::line`], [`Output::json`] or [`Output::table`];
/// messages through [`Output::info`], [`Output::warn`], [`Output::error`] or [`Output::damage`].
pub struct Output {
    sink: Sink,
    is_terminal: bool,
    /// Data bytes written so far, including buffered ones.
    accepted_bytes: u64,
    delivered_bytes: u64,
    is_closed: bool,
    when_closed: WhenClosed,
    is_optional_after_signal: bool,
    findings: Findings,
}

impl Output {
    pub fn new() -> Self {
        let stdout = io::stdout();
        let is_terminal = stdout.is_terminal();
        let Ok(file) = stdout.as_fd().try_clone_to_owned().map(File::from) else {
            return Self { is_terminal, ..Self::to(Sink::Missing) };
        };
        let stdout = Stdout::new(Destination::new(file), is_terminal);
        Self { is_terminal, ..Self::to(Sink::Stdout(BufWriter::with_capacity(BUFFER_BYTES, stdout))) }
    }

    pub fn discard() -> Self {
        Self { findings: Findings::ignored(), ..Self::to(Sink::Discard) }
    }

    fn to(sink: Sink) -> Self {
        Self {
            sink,
            is_terminal: false,
            accepted_bytes: 0,
            delivered_bytes: 0,
            is_closed: false,
            when_closed: WhenClosed::Continue,
            is_optional_after_signal: false,
            findings: Findings::new(|finding| report_directly(finding.severity, finding)),
        }
    }

    /// What the command's readers have found in log directories. Each finding goes to stderr at once, from any thread.
    pub fn findings(&self) -> &Findings {
        &self.findings
    }

    /// Data bytes written so far. They reach stdout with [`Output::flush_all`].
    pub fn accepted_bytes(&self) -> u64 {
        self.accepted_bytes
    }

    /// The bytes that [`Output::deliver`] has found delivered. A position may be stored only for those.
    pub fn delivered_bytes(&self) -> u64 {
        self.delivered_bytes
    }

    /// Flushes the data, syncs a file, and counts what is delivered. That count also holds after a failure.
    pub fn deliver(&mut self) -> io::Result<()> {
        let flushed = self.flush();
        let Sink::Stdout(stdout) = &self.sink else {
            self.delivered_bytes = self.accepted_bytes;
            return flushed;
        };
        let Stdout { destination, written_bytes, .. } = stdout.get_ref();
        // The write that has failed has taken the socket's only sign of unread data.
        let is_unknown = self.is_closed && destination.kind == Kind::Socket;
        if self.delivered_bytes < *written_bytes && !is_unknown {
            let delivered = written_bytes.saturating_sub(destination.deliver()?);
            self.delivered_bytes = self.delivered_bytes.max(delivered);
        }
        flushed
    }

    /// After [`Output::deliver`], resolves when there is no more to wait for: all is delivered, the reader is gone, or a signal has
    /// ended the wait.
    pub async fn await_delivery(&self, clock: &dyn Clock) -> io::Result<()> {
        if let Some(destination) = self.destination()
            && self.delivered_bytes < self.accepted_bytes
            && !self.is_closed
        {
            destination.await_delivery(clock).await?;
        }
        Ok(())
    }

    /// Lets a signal end a write to a full pipe. It is for commands that print again what was not delivered.
    pub fn stop_waiting_at_signal(&mut self) {
        if let Sink::Stdout(stdout) = &mut self.sink
            && stdout.get_ref().destination.has_reader()
        {
            stdout.get_mut().patience = Patience::UntilSignal;
        }
    }

    pub fn destination(&self) -> Option<&Destination> {
        let Sink::Stdout(stdout) = &self.sink else { return None };
        Some(&stdout.get_ref().destination)
    }

    pub fn is_pipe(&self) -> bool {
        self.destination().is_some_and(|destination| destination.kind == Kind::Pipe)
    }

    /// Lets a pipe take a write of `bytes` at once, so that its two ends wait for each other less often.
    pub fn grow_pipe(&self, bytes: i32) {
        if let Sink::Stdout(stdout) = &self.sink
            && fcntl(stdout.get_ref(), FcntlArg::F_GETPIPE_SZ).is_ok_and(|size| size < bytes)
        {
            // The user's pipes may have all the memory that they are allowed.
            let _ = fcntl(stdout.get_ref(), FcntlArg::F_SETPIPE_SZ(bytes));
        }
    }

    /// Whether the reader has closed its end, also if no write has found that yet.
    pub fn is_reader_gone(&self) -> bool {
        self.destination().is_some_and(Destination::is_reader_gone)
    }

    pub fn when_closed(&mut self, rule: WhenClosed) {
        self.when_closed = rule;
    }

    /// Whether a write has found that the reader has closed stdout.
    pub fn is_closed(&self) -> bool {
        self.is_closed
    }

    /// Resolves when the reader closes the pipe or socket. Commands that wait for data select on this too; otherwise
    /// they would notice only at their next write.
    pub fn closed(&self) -> impl Future<Output = StdoutClosed> + use<> {
        let watched =
            self.destination().is_some_and(Destination::has_reader).then(|| STDOUT_IS_CLOSED.clone());
        async move {
            if let Some(mut watched) = watched
                && watched.wait_for(|is_closed| *is_closed).await.is_ok()
            {
                return StdoutClosed;
            }
            std::future::pending().await
        }
    }

    /// On a terminal, live output should be flushed line by line.
    pub fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// The terminal's width; `None` if stdout is not a terminal.
    pub fn screen_columns(&self) -> Option<usize> {
        let Sink::Stdout(stdout) = &self.sink else { return None };
        screen_columns(stdout.get_ref())
    }

    /// The terminal's width, or the usual one if that is unknown.
    pub fn line_columns(&self) -> usize {
        self.screen_columns().unwrap_or(80)
    }

    pub fn line(&mut self, line: impl fmt::Display) -> io::Result<()> {
        writeln!(self, "{}", printable(&line.to_string()))
    }

    /// Like [`Output::line`], but a terminal gets it wrapped like a message.
    pub fn sentence(&mut self, sentence: impl fmt::Display) -> io::Result<()> {
        match self.screen_columns() {
            Some(screen) => writeln!(self, "{}", wrap::wrapped(&printable(&sentence.to_string()), screen)),
            None => self.line(sentence),
        }
    }

    /// Writes a text of several lines. Only a terminal gets its control characters escaped, so that a file is exact.
    pub fn lines(&mut self, text: &str) -> io::Result<()> {
        if self.is_terminal {
            text.lines().try_for_each(|line| self.line(line))
        } else {
            writeln!(self, "{text}")
        }
    }

    /// Writes one JSON object on one line.
    pub fn json(&mut self, value: &impl Serialize) -> io::Result<()> {
        let mut json = serde_json::Serializer::with_formatter(&mut *self, PrintableJson);
        value.serialize(&mut json).map_err(io::Error::from)?;
        self.write_all(b"\n")
    }

    /// Writes nothing if the table has no rows.
    pub fn table(&mut self, table: &Table) -> io::Result<()> {
        let screen = self.screen_columns();
        if table.is_empty() { Ok(()) } else { self.write_all(table.render(screen).as_bytes()) }
    }

    /// Whether [`Output::table`] would write the table as it is.
    pub fn fits(&self, table: &Table) -> bool {
        self.screen_columns().is_none_or(|screen| table.width() <= screen)
    }

    /// Call before waiting, and whenever the reader must be up to date.
    pub fn flush_all(&mut self) -> io::Result<()> {
        self.flush()
    }

    /// Ignores the errors of stdout once a signal has arrived, which may have ended its reader, so that the command can finish
    /// its work.
    pub fn ignore_errors_after_signal(&mut self) {
        self.is_optional_after_signal = true;
    }

    /// Prints an informational message on stderr.
    pub fn info(&mut self, message: impl fmt::Display) {
        self.emit(Label::NONE, &printable(&message.to_string()));
    }

    /// Gives advice. The result is still right and whole.
    pub fn warn(&mut self, message: impl fmt::Display) {
        self.report(Severity::Warning, message);
    }

    /// Says that something failed, or was left out, changed or misread. The command may go on, and exits with 1.
    pub fn error(&mut self, message: impl fmt::Display) {
        self.report(Severity::Failure, message);
    }

    /// Says that records are damaged or lost. The command may go on, and exits with 3 unless something else fails too.
    pub fn damage(&mut self, message: impl fmt::Display) {
        self.report(Severity::Damage, message);
    }

    /// Prints a message, and raises the exit code to that of its severity.
    pub fn report(&mut self, severity: Severity, message: impl fmt::Display) {
        let _ = self.flush();
        if !matches!(self.sink, Sink::Discard) {
            report_directly(severity, message);
        }
    }

    pub fn has_printed_error(&self) -> bool {
        WORST_ERROR.lock().is_some()
    }

    /// The exit code of a command that has returned `exit`, after the errors that it has printed.
    pub fn verdict(&self, exit: Exit) -> Exit {
        let printed = *WORST_ERROR.lock();
        match (exit, printed.max(self.findings.worst())) {
            (Exit::Done | Exit::Damage, Some(Severity::Failure)) => Exit::Failed,
            (Exit::Done, Some(Severity::Damage)) => Exit::Damage,
            _ => exit,
        }
    }

    /// A progress bar of `total` steps on stderr. It appears after a second, and only on a terminal.
    pub fn progress(&self, total: u64, what: &str) -> ProgressBar {
        progress_bar("{msg} {wide_bar} {pos}/{len} {eta}", what, total)
    }

    /// Like [`Output::progress`], counting bytes.
    pub fn progress_bytes(&self, total: u64, what: &str) -> ProgressBar {
        progress_bar("{msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}", what, total)
    }

    /// A stack of progress bars on stderr; hidden if stderr is not a terminal.
    pub fn progress_lines(&self) -> MultiProgress {
        MultiProgress::with_draw_target(bars::target(bars::Kind::Bar))
    }

    /// A bar for [`Output::progress_lines`], which draws it.
    pub fn bar_of(template: &str, what: &str) -> ProgressBar {
        ProgressBar::hidden().with_style(bars::style(template)).with_message(printable(what).into_owned())
    }

    /// Prints an informational table on stderr.
    pub fn info_table(&mut self, table: &Table) {
        if !table.is_empty() {
            self.emit(Label::NONE, table.render(screen_columns(io::stderr())).trim_end());
        }
    }

    /// Flushes the data first, so that both streams appear in order on a shared terminal.
    fn emit(&mut self, label: Label, message: &str) {
        let _ = self.flush();
        if matches!(self.sink, Sink::Discard) {
            return;
        }
        write_message(label, message);
    }

    /// Returns `Ok` if the command continues without the data that stdout has refused.
    fn handle_write_error(&mut self, error: io::Error) -> io::Result<()> {
        if self.is_optional_after_signal && is_signalled() {
            return Ok(());
        }
        // A socket whose reader has left data unread is reset.
        if !matches!(error.kind(), io::ErrorKind::BrokenPipe | io::ErrorKind::ConnectionReset) {
            return Err(error);
        }
        self.is_closed = true;
        self.apply_when_closed()
    }

    fn apply_when_closed(&self) -> io::Result<()> {
        match self.when_closed {
            WhenClosed::Continue => Ok(()),
            WhenClosed::Stop => Err(io::Error::other(StdoutClosed)),
            WhenClosed::Fail(undone) => {
                Err(io::Error::other(format!("standard output was closed; {undone}")))
            }
        }
    }

    /// Collects data in memory.
    pub fn in_memory() -> Self {
        Self::to(Sink::Memory(Vec::new()))
    }

    /// The data that [`Output::in_memory`] has collected.
    pub fn bytes(&self) -> &[u8] {
        match &self.sink {
            Sink::Memory(bytes) => bytes,
            _ => &[],
        }
    }

    pub fn text(&self) -> &str {
        std::str::from_utf8(self.bytes()).unwrap_or("(not UTF-8)")
    }
}

/// What a message begins with.
#[derive(Clone, Copy)]
struct Label {
    prefix: &'static str,
    style: Style,
    level: Level,
}

impl Label {
    const NONE: Self = Self { prefix: "", style: Style::new(), level: Level::INFO };
    const NOTE: Self = Self { prefix: "note: ", style: Style::new().bold(), level: Level::INFO };
    const WARNING: Self =
        Self { prefix: "warning: ", style: AnsiColor::Yellow.on_default().bold(), level: Level::WARN };
    const ERROR: Self =
        Self { prefix: "error: ", style: AnsiColor::Red.on_default().bold(), level: Level::ERROR };
}

/// Like [`Output::warn`], for tasks that run while the [`Output`] is borrowed elsewhere.
pub fn warn_directly(message: impl fmt::Display) {
    report_directly(Severity::Warning, message);
}

/// Like [`Output::error`], for code that has no [`Output`].
pub fn error_directly(message: impl fmt::Display) {
    report_directly(Severity::Failure, message);
}

/// Like [`Output::report`], for code that has no [`Output`].
pub fn report_directly(severity: Severity, message: impl fmt::Display) {
    let message = message.to_string();
    if severity == Severity::Warning {
        return write_message(Label::WARNING, &printable(&message));
    }
    write_message(Label::ERROR, &printable(&message));
    let mut worst = WORST_ERROR.lock();
    *worst = worst.max(Some(severity));
}

/// Like [`Output::info`], for code that has no [`Output`].
pub fn note_directly(message: impl fmt::Display) {
    write_message(Label::NOTE, &printable(&message.to_string()));
}

/// The time for a [`klamm_types::MessageLimit`], in code that has no clock.
pub fn message_time() -> Duration {
    static CLOCK: LazyLock<Arc<SystemClock>> = LazyLock::new(SystemClock::new);
    CLOCK.elapsed()
}

/// Whether a person reads the messages, so that a [`hint`] is worth finding.
pub fn takes_hints() -> bool {
    io::stderr().is_terminal()
}

/// A note that would be noise in a script.
pub fn hint(message: impl fmt::Display) {
    if takes_hints() {
        note_directly(message);
    }
}

/// The width of a text on a terminal.
pub fn columns_of(text: &str) -> usize {
    text.width()
}

/// The printable form of `text`, with `…` in place of what exceeds `columns`. That is its middle, because names often differ
/// only at one end.
pub fn cut(text: &str, columns: usize) -> String {
    let text = printable(text);
    if text.width() <= columns {
        return text.into_owned();
    }
    let fits = |mut left: usize| {
        move |character: &char| {
            left.checked_sub(character.width().unwrap_or(0)).map(|rest| left = rest).is_some()
        }
    };
    let end: Vec<char> = text.chars().rev().take_while(fits(columns.saturating_sub(1) / 2)).collect();
    text.chars().take_while(fits(columns / 2)).chain(['…']).chain(end.into_iter().rev()).collect()
}

fn write_message(Label { prefix, style, level }: Label, message: &str) {
    // Tables, lists and lines that are a command have a layout of their own.
    let is_laid_out = || {
        message.starts_with(' ') || message.contains('\n') || message.split(' ').any(|word| word == "klamm")
    };
    let mut text = format!("{style}{prefix}{style:#}{message}");
    if let Some(screen) = screen_columns(io::stderr()).filter(|_| !prefix.is_empty() || !is_laid_out()) {
        text = wrap::wrapped(&text, screen);
    }
    write_styled(level, &(text + "\n"));
}

fn write_styled(level: Level, text: &str) {
    let text = with_colors(text, AutoStream::choice(&io::stderr()));
    streams::write_stderr(format!("{}{text}", journal::priority(level)));
}

/// Strips the styles for a stream that takes none: one that is not a terminal, or any under `NO_COLOR`.
fn with_colors(text: &str, choice: ColorChoice) -> String {
    if choice == ColorChoice::Never {
        anstream::adapter::strip_str(text).to_string()
    } else {
        text.to_owned()
    }
}

/// Prints clap's error or help. A terminal gets an error wrapped like other messages.
pub fn print_usage(error: &clap::Error) -> io::Result<()> {
    let mut text = error.render().ansi().to_string();
    if !error.use_stderr() {
        let mut output = Output::new();
        output.write_all(with_colors(&text, AutoStream::choice(&io::stdout())).as_bytes())?;
        return output.flush();
    }
    if error.kind() != ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand
        && let Some(screen) = screen_columns(io::stderr())
    {
        text = text.lines().map(|line| wrap::wrapped(line, screen) + "\n").collect();
    }
    write_styled(Level::ERROR, &text);
    Ok(())
}

impl Default for Output {
    fn default() -> Self {
        Self::new()
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let accepted = match &mut self.sink {
            Sink::Stdout(_) if self.is_closed => return self.apply_when_closed().map(|()| bytes.len()),
            Sink::Stdout(stdout) => match stdout.write(bytes) {
                Err(error) => return self.handle_write_error(error).map(|()| bytes.len()),
                written => written,
            },
            Sink::Missing => Err(io::Error::other("standard output is closed")),
            Sink::Discard => Ok(bytes.len()),
            Sink::Memory(memory) => memory.write(bytes),
        }?;
        self.accepted_bytes += accepted as u64;
        Ok(accepted)
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.sink {
            Sink::Stdout(_) if self.is_closed => self.apply_when_closed(),
            Sink::Stdout(stdout) => stdout.flush().or_else(|error| self.handle_write_error(error)),
            Sink::Missing | Sink::Discard => Ok(()),
            Sink::Memory(_) => Ok(()),
        }
    }
}

/// The terminal's width; `None` if `stream` is not a terminal.
fn screen_columns(stream: impl AsFd) -> Option<usize> {
    let size = rustix::termios::tcgetwinsize(stream).ok()?;
    Some(usize::from(size.ws_col)).filter(|&columns| columns > 0)
}

/// Compact JSON that escapes every character that could control a terminal. JSON itself requires this only below
/// U+0020.
struct PrintableJson;

impl serde_json::ser::Formatter for PrintableJson {
    fn write_string_fragment<W: ?Sized + Write>(&mut self, writer: &mut W, fragment: &str) -> io::Result<()> {
        let mut rest = fragment;
        while let Some(at) = rest.find(acts) {
            writer.write_all(&rest.as_bytes()[..at])?;
            let mut after = rest[at..].chars();
            if let Some(character) = after.next() {
                write!(writer, "\\u{:04x}", u32::from(character))?;
            }
            rest = after.as_str();
        }
        writer.write_all(rest.as_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tables_are_plain_columns() {
        let mut output = Output::in_memory();
        let mut table = Table::new(["TOPIC", ">PARTITIONS", "NOTE"]);
        table.row(["orders", "6", ""]);
        table.row(["a", "12", "x"]);
        output.table(&table).unwrap();
        assert_eq!(output.text(), "TOPIC   PARTITIONS  NOTE\norders           6  -\na               12  x\n");
    }

    #[test]
    fn control_characters_are_escaped_and_json_keeps_its_value() {
        let chosen = "a\x1b[2J\nb\u{9b}1m\u{202e}c\u{7f}";
        let shown = "a\\u{1b}[2J\\nb\\u{9b}1m\\u{202e}c\\u{7f}";
        let mut output = Output::in_memory();
        let mut table = Table::new(["MEMBER"]);
        table.row([chosen]);
        output.table(&table).unwrap();
        output.line(chosen).unwrap();
        assert_eq!(output.text(), format!("MEMBER\n{shown}\n{shown}\n"));
        let mut output = Output::in_memory();
        output.json(&chosen).unwrap();
        assert!(!output.text().trim_end().contains(acts), "{:?}", output.text());
        assert_eq!(serde_json::from_str::<String>(output.text()).unwrap(), chosen);
    }

    #[test]
    fn json_is_one_object_a_line() {
        let mut output = Output::in_memory();
        output.json(&serde_json::json!({"topic": "a\nb"})).unwrap();
        assert_eq!(output.text(), "{\"topic\":\"a\\nb\"}\n");
    }
}
