//! All command output: data goes to stdout through one buffer, messages go to stderr, and colors and progress bars
//! appear only on terminals. If the reader closes stdout, the command exits quietly ([`StdoutClosed`]).
//!
//! Lines, tables and messages are made [`printable`], and JSON escapes the same characters. Only raw bytes written
//! through [`io::Write`] (records) are passed through unchanged.

use std::fmt;
use std::fs::File;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::ops::Range;
use std::os::fd::AsFd;
use std::os::unix::fs::FileTypeExt as _;
use std::sync::LazyLock;

use anstyle::{AnsiColor, Style};
use indicatif::{MultiProgress, ProgressBar, ProgressDrawTarget, ProgressStyle};
use klamm_observe::{acts, printable};
use rustix::event::{PollFd, PollFlags, Timespec};
use serde::Serialize;
use tokio::sync::watch;

use crate::exit::StdoutClosed;

const BUFFER_BYTES: usize = 64 << 10;
const NO_WAIT: Timespec = Timespec { tv_sec: 0, tv_nsec: 0 };

/// Set by a dedicated thread, which is started on first use.
static STDOUT_IS_CLOSED: LazyLock<watch::Receiver<bool>> = LazyLock::new(|| {
    let (sender, is_closed) = watch::channel(false);
    // If the thread cannot be started, the next write detects the closed pipe.
    let _ = std::thread::Builder::new().name("stdout".to_owned()).spawn(move || {
        sender.send_replace(is_unread(io::stdout(), None));
    });
    is_closed
});

enum Sink {
    /// A duplicate of the descriptor, because `std::io::stdout` scans every write for a newline.
    Stdout(BufWriter<File>),
    /// Stdout was closed at startup (`>&-`), so writing is an error.
    Missing,
    /// Discards data and messages.
    Discard,
    Memory(Vec<u8>),
}

/// Stdout and stderr. Data is written through [`io::Write`], [`Output::line`], [`Output::json`] or [`Output::table`];
/// messages through [`Output::info`], [`Output::warn`] or [`Output::error`].
pub struct Output {
    sink: Sink,
    is_terminal: bool,
    is_pipe: bool,
    /// Some shells, and Node.js, connect processes with a socket instead of a pipe.
    is_socket: bool,
    /// Data bytes written so far, including buffered ones.
    accepted_bytes: u64,
}

/// How much of stdout its reader has consumed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ReaderProgress {
    /// Bytes read so far. If stdout is not a pipe, this is all bytes written.
    pub taken_bytes: u64,
    /// Whether the reader has closed its end.
    pub is_gone: bool,
}

impl Output {
    pub fn new() -> Self {
        let stdout = io::stdout();
        let is_terminal = stdout.is_terminal();
        let sink = match stdout.as_fd().try_clone_to_owned() {
            Ok(descriptor) => Sink::Stdout(BufWriter::with_capacity(BUFFER_BYTES, File::from(descriptor))),
            Err(_) => Sink::Missing,
        };
        let kind = match &sink {
            Sink::Stdout(stdout) => stdout.get_ref().metadata().ok().map(|metadata| metadata.file_type()),
            _ => None,
        };
        let (is_pipe, is_socket) = kind.map_or((false, false), |kind| (kind.is_fifo(), kind.is_socket()));
        Self { sink, is_terminal, is_pipe, is_socket, accepted_bytes: 0 }
    }

    pub fn discard() -> Self {
        Self { sink: Sink::Discard, is_terminal: false, is_pipe: false, is_socket: false, accepted_bytes: 0 }
    }

    /// Data bytes written so far. They reach stdout with [`Output::flush_all`].
    pub fn accepted_bytes(&self) -> u64 {
        self.accepted_bytes
    }

    /// The reader of a pipe may exit without consuming what it contains.
    pub fn is_pipe(&self) -> bool {
        self.is_pipe
    }

    pub fn reader(&self) -> ReaderProgress {
        let all = ReaderProgress { taken_bytes: self.accepted_bytes, is_gone: false };
        let Sink::Stdout(stdout) = &self.sink else { return all };
        if !self.is_pipe {
            return ReaderProgress {
                is_gone: self.is_socket && is_unread(stdout.get_ref(), Some(&NO_WAIT)),
                ..all
            };
        }
        // Check this first: once the reader is gone, the unread count is final.
        let is_gone = is_unread(stdout.get_ref(), Some(&NO_WAIT));
        let unread = rustix::io::ioctl_fionread(stdout.get_ref()).unwrap_or(0);
        let unwritten = stdout.buffer().len() as u64;
        ReaderProgress { taken_bytes: self.accepted_bytes.saturating_sub(unread + unwritten), is_gone }
    }

    /// Resolves when the reader closes the pipe or socket. Commands that wait for data select on this too; otherwise
    /// they would notice only at their next write.
    pub fn closed(&self) -> impl Future<Output = StdoutClosed> + use<> {
        let watched = (self.is_pipe || self.is_socket).then(|| STDOUT_IS_CLOSED.clone());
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

    pub fn line(&mut self, line: impl fmt::Display) -> io::Result<()> {
        writeln!(self, "{}", printable(&line.to_string()))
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
        let screen = match &self.sink {
            Sink::Stdout(stdout) => screen_columns(stdout.get_ref()),
            _ => None,
        };
        if table.rows.is_empty() { Ok(()) } else { self.write_all(table.render(screen).as_bytes()) }
    }

    /// Call before waiting, and whenever the reader must be up to date.
    pub fn flush_all(&mut self) -> io::Result<()> {
        self.flush()
    }

    /// Prints an informational message on stderr.
    pub fn info(&mut self, message: impl fmt::Display) {
        self.emit("", Style::new(), &printable(&message.to_string()));
    }

    pub fn warn(&mut self, message: impl fmt::Display) {
        self.emit("warning: ", WARNING, &printable(&message.to_string()));
    }

    /// The caller is responsible for the exit code.
    pub fn error(&mut self, message: impl fmt::Display) {
        self.emit("error: ", AnsiColor::Red.on_default().bold(), &printable(&message.to_string()));
    }

    /// A progress bar of `total` steps on stderr; hidden if stderr is not a terminal.
    pub fn progress(&self, total: u64, what: &str) -> ProgressBar {
        let bar = ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::stderr_with_hz(10));
        let template = "{msg} {wide_bar} {pos}/{len} {eta}";
        bar.with_style(
            ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar()),
        )
        .with_message(printable(what).into_owned())
    }

    /// Like [`Output::progress`], counting bytes.
    pub fn progress_bytes(&self, total: u64, what: &str) -> ProgressBar {
        let bar = ProgressBar::with_draw_target(Some(total), ProgressDrawTarget::stderr_with_hz(10));
        let template = "{msg} {wide_bar} {bytes}/{total_bytes} {bytes_per_sec} {eta}";
        bar.with_style(
            ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar()),
        )
        .with_message(printable(what).into_owned())
    }

    /// A stack of progress bars on stderr; hidden if stderr is not a terminal.
    pub fn progress_lines(&self) -> MultiProgress {
        MultiProgress::with_draw_target(ProgressDrawTarget::stderr_with_hz(10))
    }

    /// A bar for [`Output::progress_lines`], which draws it.
    pub fn bar_of(template: &str, what: &str) -> ProgressBar {
        let style = ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar());
        ProgressBar::hidden().with_style(style).with_message(printable(what).into_owned())
    }

    /// Prints an informational table on stderr.
    pub fn info_table(&mut self, table: &Table) {
        if !table.rows.is_empty() {
            self.emit("", Style::new(), table.render(screen_columns(io::stderr())).trim_end());
        }
    }

    /// Flushes the data first, so that both streams appear in order on a shared terminal.
    fn emit(&mut self, prefix: &str, style: Style, message: &str) {
        let _ = self.flush();
        if matches!(self.sink, Sink::Discard) {
            return;
        }
        write_message(prefix, style, message);
    }

    /// Collects data in memory.
    pub fn in_memory() -> Self {
        Self {
            sink: Sink::Memory(Vec::new()),
            is_terminal: false,
            is_pipe: false,
            is_socket: false,
            accepted_bytes: 0,
        }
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

const WARNING: Style = AnsiColor::Yellow.on_default().bold();

/// Like [`Output::warn`], for tasks that run while the [`Output`] is borrowed elsewhere.
pub fn warn_directly(message: impl fmt::Display) {
    write_message("warning: ", WARNING, &printable(&message.to_string()));
}

fn write_message(prefix: &str, style: Style, message: &str) {
    // anstream strips the style if stderr is not a terminal or NO_COLOR is set. A write error is ignored, because there
    // is nowhere to report it.
    let _ = writeln!(anstream::stderr(), "{style}{prefix}{style:#}{message}");
}

impl Default for Output {
    fn default() -> Self {
        Self::new()
    }
}

impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let accepted = match &mut self.sink {
            Sink::Stdout(stdout) => stdout.write(bytes).map_err(StdoutClosed::mark),
            Sink::Missing => Err(io::Error::other("standard output is closed")),
            Sink::Discard => Ok(bytes.len()),
            Sink::Memory(memory) => memory.write(bytes),
        }?;
        self.accepted_bytes += accepted as u64;
        Ok(accepted)
    }

    fn flush(&mut self) -> io::Result<()> {
        match &mut self.sink {
            Sink::Stdout(stdout) => stdout.flush().map_err(StdoutClosed::mark),
            Sink::Missing | Sink::Discard => Ok(()),
            Sink::Memory(_) => Ok(()),
        }
    }
}

/// Whether the other end of a pipe or socket is closed, or will be within `timeout`.
fn is_unread(stream: impl AsFd, timeout: Option<&Timespec>) -> bool {
    let mut watched = [PollFd::new(&stream, PollFlags::empty())];
    rustix::io::retry_on_intr(|| rustix::event::poll(&mut watched, timeout)).is_ok()
        && watched[0].revents().intersects(PollFlags::ERR | PollFlags::HUP)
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

/// Spaces between columns.
const GAP: usize = 2;

/// A human-readable table, padded with spaces and without borders, so that `grep` and `awk` work on it. A row is one
/// line; on a narrow terminal it wraps between columns. Programs should use `--json`.
#[derive(Debug)]
pub struct Table {
    headings: Vec<String>,
    rows: Vec<Vec<String>>,
}

impl Table {
    /// A heading that begins with `>` marks a right-aligned column.
    pub fn new<'a>(headings: impl IntoIterator<Item = &'a str>) -> Self {
        Self { headings: headings.into_iter().map(str::to_owned).collect(), rows: Vec::new() }
    }

    /// Adds a row; an empty cell prints as `-`.
    pub fn row<T: fmt::Display>(&mut self, cells: impl IntoIterator<Item = T>) {
        let cells = cells.into_iter().map(|cell| {
            let text = cell.to_string();
            if text.is_empty() { "-".to_owned() } else { printable(&text).into_owned() }
        });
        self.rows.push(cells.collect());
    }

    fn render(&self, screen: Option<usize>) -> String {
        let mut text = String::new();
        let parts: Vec<Vec<String>> =
            self.parts(screen).into_iter().map(|columns| self.columns(columns).lines().collect()).collect();
        for line in 0..=self.rows.len() {
            for (index, part) in parts.iter().enumerate() {
                let indent = if index > 0 { GAP } else { 0 };
                let cells = part.get(line).map_or("", |cells| cells.trim_end());
                text.extend(std::iter::repeat_n(' ', indent).chain(cells.chars()).chain(['\n']));
            }
        }
        text
    }

    /// The columns on each line of a wrapped row.
    fn parts(&self, screen: Option<usize>) -> Vec<Range<usize>> {
        let all = 0..self.headings.len();
        let Some(screen) = screen else { return vec![all] };
        let mut parts = Vec::new();
        let mut from = 0;
        let mut used = 0;
        for (column, width) in self.columns(all.clone()).column_max_content_widths().into_iter().enumerate() {
            let width = usize::from(width);
            if column > from && used + width > screen {
                parts.push(from..column);
                from = column;
                used = GAP;
            }
            used += width + GAP;
        }
        parts.push(from..all.end);
        parts
    }

    fn columns(&self, columns: Range<usize>) -> comfy_table::Table {
        let mut table = comfy_table::Table::new();
        table.load_style(comfy_table::presets::NOTHING);
        table.force_no_tty();
        table.set_content_arrangement(comfy_table::ContentArrangement::Disabled);
        let headings = &self.headings[columns.clone()];
        table.set_header(headings.iter().map(|heading| heading.trim_start_matches('>')));
        for cells in &self.rows {
            table.add_row(cells.iter().skip(columns.start).take(columns.len()));
        }
        for (index, heading) in headings.iter().enumerate() {
            if let Some(column) = table.column_mut(index) {
                column.set_padding((0, GAP as u16));
                if heading.starts_with('>') {
                    column.set_cell_alignment(comfy_table::CellAlignment::Right);
                }
            }
        }
        table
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
    fn a_row_that_is_wider_than_the_terminal_is_broken_between_columns() {
        let mut table = Table::new(["GROUP", "TOPIC", ">PARTITION", ">LAG", "MEMBER"]);
        table.row(["billing", "orders", "0", "12", "consumer-1"]);
        table.row(["billing", "orders", "11", "", "consumer-2"]);
        let folded = "GROUP    TOPIC   PARTITION\n  LAG  MEMBER\n\
                      billing  orders          0\n   12  consumer-1\n\
                      billing  orders         11\n    -  consumer-2\n";
        assert_eq!(table.render(Some(26)), folded);
        assert_eq!(table.render(Some(43)), table.render(None));
        // A single column stays whole however narrow it is.
        assert_eq!(table.render(Some(1)).lines().count(), 15);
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
