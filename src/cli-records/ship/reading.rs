//! Reads the rest of one file through a parser, and moves its position.

use std::fs::File;
use std::io::ErrorKind;

use klamm_cli_base::format::input::Resume;
use klamm_cli_base::output::Severity;
use klamm_cli_base::schemas::Encoder;
use klamm_cli_base::text_file::UTF8_MARK;
use klamm_types::plural;

use super::content::{Content, FileError, Found, line_count};
use super::ending::Ending;
use super::new_files::cannot_be_compared;
use super::notice::Notice;
use super::position::{Fingerprint, Position, WINDOW_BYTES};
use crate::write::decompress::{Unsupported, reject_nested};
use crate::write::encoding::{examine_lines, reject_tar, reject_utf16};
use crate::write::error::SendError;
use crate::write::parser::{Parser, Place, Receiver, Syntax, line_end};
use crate::write::signatures::ZSTD;

/// A compressed file that has changed more recently may still be being written.
const COMPRESSING_MS: i64 = 5_000;
/// So many zeros are a hole, which a crash or a truncation has left: at the start of a line, and anywhere.
const HOLE_AT_LINE_START_BYTES: usize = 2;
const HOLE_BYTES: usize = 64;

pub(super) enum ReadError {
    File(FileError),
    Send(SendError),
}

impl From<FileError> for ReadError {
    fn from(error: FileError) -> Self {
        Self::File(error)
    }
}

impl From<SendError> for ReadError {
    fn from(error: SendError) -> Self {
        Self::Send(error)
    }
}

/// How every file is read.
#[derive(Clone, Copy)]
pub(super) struct Format<'a> {
    pub(super) syntax: &'a Syntax,
    pub(super) schema: Option<&'a Encoder>,
    pub(super) input_bytes_max: usize,
}

pub(super) struct Reading<'a> {
    file: &'a Found,
    format: Format<'a>,
    ending: Ending,
    content: Content,
    pub(super) parser: Parser<'a>,
    /// The line endings that have been passed before the first block.
    passed_lines: u64,
    /// Why the file does not seem to be lines of text.
    pub(super) content_message: Option<(Severity, String)>,
    pub(super) notices: Vec<Notice>,
}

impl<'a> Reading<'a> {
    pub(super) fn open(
        file: &'a Found,
        position: &Position,
        ending: Ending,
        format: Format<'a>,
    ) -> Result<Self, FileError> {
        let content = file.open(position.sent_bytes)?;
        if !position.follows(&content.tail) || !position.has_head(file.head()?) {
            // Damage may hide the first lines.
            file.open(WINDOW_BYTES as u64)?;
            return Err(FileError::Changed);
        }
        let name = &content.source.name;
        let mut content_message = None;
        if format.syntax.splitter.reads_text() {
            reject_nested(name, file.head()?).map_err(|error| FileError::Malformed(error.to_string()))?;
            reject_utf16(name, file.head()?).map_err(|error| FileError::Malformed(error.to_string()))?;
            if format.syntax.expects_plain_lines {
                reject_tar(name, file.head()?, Some(name), None)
                    .map_err(|error| FileError::Malformed(error.to_string()))?;
            }
            let text = without_zeros(file.head()?);
            let text = &text[..hole_in(text).unwrap_or(text.len())];
            content_message = examine_lines(name, text, format.syntax).filter(|_| position.sent_bytes == 0);
        }
        let mut parser = Parser::new(format.syntax, format.schema, true);
        parser.continue_after(position.sent_lines, [file.head()?, &content.tail.window]);
        if let Some(layout) = &position.csv {
            parser.set_layout(layout.clone());
        } else if parser.lacks_header()
            && position.sent_bytes > 0
            && content.tail.window.iter().any(|byte| *byte != 0)
        {
            // The rows that came later must not change what the header was taken to be.
            let mut start = file.open(0)?;
            while start.fill(0)? && !start.source.bytes().1 {}
            let bytes = start.source.bytes().0;
            let sent = &bytes[..bytes.len().min(usize::try_from(position.sent_bytes).unwrap_or(usize::MAX))];
            let found = parser.find_layout(whole_lines(without_mark(without_zeros(sent))));
            found.map_err(|why| FileError::Malformed(format!("{name}: {why}")))?;
        }
        let mut reading = Self {
            file,
            format,
            ending,
            content,
            parser,
            passed_lines: 0,
            content_message,
            notices: Vec::new(),
        };
        reading.continue_flushed_line(position)?;
        Ok(reading)
    }

    /// If the last line was sent without its line ending, what completes it must not pass for a line in silence.
    fn continue_flushed_line(&mut self, position: &Position) -> Result<(), FileError> {
        let ending = self.format.syntax.splitter.terminator().unwrap_or_default();
        let window = &self.content.tail.window;
        let is_whole =
            window.ends_with(ending) || matches!(without_mark(window).last(), None | Some(b'\0' | b'\n'));
        if is_whole || position.is_skipped() {
            return Ok(());
        }
        let has_return = window.ends_with(b"\r");
        if self.content.source.bytes().0.len() <= ending.len() {
            self.content.fill(0)?;
        }
        let (rest, _) = self.content.source.bytes();
        let endings = [ending, if ending == b"\n" { b"\r\n" } else { ending }];
        if let Some(ending) = endings.into_iter().find(|ending| rest.starts_with(ending)) {
            self.passed_lines = line_count(ending);
            self.content.consume(ending.len());
        } else if !rest.is_empty() && !has_return {
            self.notices.push(Notice::Failure(format!(
                "{}: line {} was sent before it was complete, and its rest is sent as another record",
                self.content.source.name,
                position.sent_lines + 1
            )));
        }
        Ok(())
    }

    /// Passes the next block to `receiver`. Returns whether more can follow.
    pub(super) fn step(
        &mut self,
        position: &mut Position,
        receiver: &mut dyn Receiver,
    ) -> Result<bool, ReadError> {
        receiver.skip(self.passed_lines);
        position.sent_lines += std::mem::take(&mut self.passed_lines);
        let head = self.file.head()?;
        let has_room = self.content.source.bytes().1 || self.content.fill(self.format.input_bytes_max)?;
        self.content.check_unchanged(head)?;
        let (bytes, is_at_end) = self.content.source.bytes();
        let length = self.content.tail.end + bytes.len() as u64;
        if self.content.truncation.is_some() && self.file.is_flushed()? && !self.ending.has_successor {
            position.is_live = true;
        }
        let (taken, malformed) = self.take(position, receiver)?;
        let lines = if taken == 0 && !has_room && !receiver.is_stopped() && malformed.is_none() {
            let Some(lines) = self.skip_record(receiver)? else {
                position.is_read = true;
                return Ok(false);
            };
            lines
        } else {
            let lines = line_count(&self.content.source.bytes().0[..taken]);
            self.content.consume(taken);
            lines
        };
        position.sent_lines += lines;
        position.waiting_since_ms.take_if(|_| position.sent_bytes < self.content.tail.end);
        position.is_appended &= position.sent_bytes == self.content.tail.end && length > position.sent_bytes;
        position.sent_bytes = self.content.tail.end;
        position.known_bytes = position.known_bytes.max(length);
        position.fingerprint = Fingerprint::of(head, &self.content.tail.window);
        if position.csv.as_ref() != self.parser.layout() {
            position.csv = self.parser.layout().cloned();
        }
        if let Some(why) = malformed {
            return Err(FileError::Malformed(format!("{}: {why}", self.content.source.name)).into());
        }
        // A hole or a bad row may have ended the block early.
        let may_go_on = taken > 0 && !self.content.source.is_exhausted();
        if !is_at_end || may_go_on || (receiver.is_stopped() && !self.content.source.is_exhausted()) {
            return Ok(true);
        }
        self.conclude(position, length)?;
        Ok(false)
    }

    /// Passes on the complete records in the buffer, up to a hole. Returns their length, and why the rest is no use.
    fn take(
        &mut self,
        position: &Position,
        receiver: &mut dyn Receiver,
    ) -> Result<(usize, Option<String>), SendError> {
        let (all, is_at_end) = self.content.source.bytes();
        let is_whole = self.content.truncation.is_none() || (position.is_live && self.ending.is_flushed);
        let mut is_last = is_at_end && is_whole && self.ending.takes_last_line();
        let mut bytes = all;
        let mut skipped = 0;
        if self.format.syntax.splitter.reads_text() {
            let window = &self.content.tail.window;
            let is_at_start = window.iter().all(|byte| *byte == 0);
            if is_at_start
                || window.ends_with(b"\0")
                || hole_in(all) == Some(0)
                || (is_at_end && all == b"\0")
            {
                bytes = without_zeros(bytes);
            }
            bytes = if is_at_start { without_mark(bytes) } else { bytes };
            skipped = all.len() - bytes.len();
            if let Some(hole) = hole_in(bytes) {
                bytes = &bytes[..hole];
                is_last = true;
            }
        }
        if is_at_end
            && !is_last
            && self.format.syntax.splitter.joins_lines()
            && self.ending.ends_joined_record()
        {
            bytes = whole_lines(bytes);
            is_last = true;
        }
        if bytes.is_empty() {
            return Ok((skipped, None));
        }
        let taken = self.parser.take(bytes, is_last, receiver)?;
        let Some((Place::NextLine, _)) = taken.malformed else {
            return Ok((skipped + taken.length, taken.malformed.map(|(_, why)| why)));
        };
        let (before, rest) = bytes.split_at(taken.length);
        receiver.skip(1);
        self.notices.push(Notice::Loss(format!(
            "{}:{}: a quote is never closed, so this row is not sent",
            self.content.source.name,
            position.sent_lines + line_count(before) + 1
        )));
        Ok((skipped + before.len() + line_end(rest).unwrap_or(rest.len()), None))
    }

    /// Skips a record that is too large for the buffer. Returns its number of lines, or `None` if it has no end yet.
    fn skip_record(&mut self, receiver: &mut dyn Receiver) -> Result<Option<u64>, FileError> {
        let content = &mut self.content;
        let start = content.tail.end;
        let buffered = content.source.bytes().0.len();
        let mut lines = 0;
        loop {
            let (bytes, is_at_end) = content.source.bytes();
            let (count, is_whole) = match self.parser.resume(bytes) {
                None => {
                    let name = &content.source.name;
                    return Err(FileError::Malformed(format!(
                        "{name}: a record is too large, and the next cannot be found"
                    )));
                }
                Some(Resume::At(count)) => (count, true),
                Some(Resume::Later(count)) if !is_at_end => (count, false),
                Some(Resume::Later(_)) if self.ending.takes_last_line() => (bytes.len(), true),
                Some(Resume::Later(_)) => return Ok(None),
            };
            lines += line_count(&bytes[..count]);
            content.consume(count);
            if is_whole {
                let length = usize::try_from(content.tail.end - start).unwrap_or(usize::MAX);
                if self.parser.layout().is_some() && length < buffered {
                    receiver.reject("a quote is never closed".to_owned(), false);
                } else {
                    receiver.reject_too_large(length);
                }
                receiver.skip(lines.saturating_sub(1));
                return Ok(Some(lines));
            }
            content.fill(self.format.input_bytes_max)?;
        }
    }

    /// Notes that the content has been read to its end, at `length`.
    fn conclude(&mut self, position: &mut Position, length: u64) -> Result<(), FileError> {
        if let Some(error) = self.content.truncation.take().filter(|_| !position.is_live) {
            let source = &self.content.source;
            // Nothing marks a flush in zstd data, but a cut rarely falls between two lines.
            let is_flushed = source.compression == Some(ZSTD) && source.is_exhausted() && length > 0;
            if !is_flushed || self.ending.has_successor {
                return Err(FileError::Undecodable(error));
            }
            position.is_live = true;
            self.notices.push(Notice::Warning(format!(
                "{}: the zstd data has no end after line {}; unless its program still has it open, later lines are lost",
                source.name, position.sent_lines
            )));
        }
        // The current file can be shorter because it has just been truncated, which the next look explains.
        if length < position.known_bytes && self.file.is_rotated {
            self.notices.push(Notice::Loss(format!(
                "{}: {} after line {} cannot be found any more, and were not sent",
                self.content.source.name,
                plural(position.known_bytes - length, "byte"),
                position.sent_lines
            )));
            position.known_bytes = length;
        }
        let (rest, _) = self.content.source.bytes();
        position.is_only_header = self.parser.lacks_header() && line_end(rest) == Some(rest.len());
        position.is_read = true;
        if position.unsent_bytes() == 0 {
            return Ok(());
        }
        position.waiting_since_ms.get_or_insert(self.file.stamp.modified_ns / 1_000_000);
        // A follower often meets a cell of several lines that is half written.
        if position.csv.is_some() && line_count(rest) > 1 && !self.ending.follows {
            self.notices.push(Notice::Warning(format!(
                "{}:{}: a quote is still open, so this row and the later ones wait; '--flush' skips the row if that \
                 lasts for a minute",
                self.content.source.name,
                position.sent_lines + 1
            )));
        }
        Ok(())
    }

    pub(super) fn file(&self) -> &File {
        &self.content.file
    }
}

/// What to say about a file that cannot be read on. If that will never change, the rest of it is given up.
pub(super) fn give_up(
    file: &Found,
    position: &mut Position,
    ending: Ending,
    error: &FileError,
) -> Option<Notice> {
    let path = file.path.display();
    let is_fresh = ending.idle_ms < COMPRESSING_MS;
    let extent = format!("it is sent only up to line {}", position.sent_lines);
    let text = match error {
        FileError::Undecodable(cause) => match Unsupported::of(cause) {
            // A follower looks again when the compression has ended, and may then know the original.
            Some(unsupported) if is_fresh && ending.follows => {
                return Some(Notice::Warning(cannot_be_compared(file, unsupported)));
            }
            Some(unsupported) => cannot_be_compared(file, unsupported),
            None if !is_fresh => format!("{path}: {error}; {extent}"),
            None if cause.kind() != ErrorKind::UnexpectedEof => {
                return Some(Notice::Failure(format!("{path}: {error}")));
            }
            None if ending.follows => return None,
            None => {
                return Some(Notice::Failure(format!("{path}: {error}; it may still be being compressed")));
            }
        },
        FileError::Malformed(text) if !ending.is_finished => return Some(Notice::Failure(text.clone())),
        FileError::Malformed(text) if position.sent_bytes == 0 => text.clone(),
        FileError::Malformed(text) => format!("{text}; {extent}"),
        FileError::Unreadable(_) | FileError::Changed => {
            return Some(Notice::Failure(format!("{path}: {error}")));
        }
    };
    position.is_read = true;
    position.known_bytes = position.sent_bytes;
    Some(Notice::Loss(text))
}

fn whole_lines(bytes: &[u8]) -> &[u8] {
    &bytes[..memchr::memrchr(b'\n', bytes).map_or(0, |last| last + 1)]
}

fn without_mark(bytes: &[u8]) -> &[u8] {
    bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes)
}

fn without_zeros(bytes: &[u8]) -> &[u8] {
    &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..]
}

/// Where the first hole begins. `bytes` begins with a line.
fn hole_in(bytes: &[u8]) -> Option<usize> {
    let mut from = 0;
    loop {
        let at = from + memchr::memchr(0, &bytes[from..])?;
        let zeros = bytes[at..].iter().take(HOLE_BYTES).take_while(|byte| **byte == 0).count();
        let is_at_line_start = at == 0 || bytes[at - 1] == b'\n';
        if zeros == HOLE_BYTES || (is_at_line_start && zeros >= HOLE_AT_LINE_START_BYTES) {
            return Some(at);
        }
        from = at + zeros;
    }
}
