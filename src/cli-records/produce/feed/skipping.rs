//! Reports and skips the records that cannot be read whole: those that are too large, and those that a terminal has cut.

use anyhow::ensure;
use klamm_cli_base::format::input::{Resume, Splitter, Take};

use super::{Feed, Input};
use crate::write::parser::{Receiver as _, Structure};
use crate::write::sender::INPUT_BYTES_MAX;
use crate::write::source::TERMINAL_LINE_BYTES_MAX;

#[derive(Default)]
struct Skipped {
    length: usize,
    /// With `--record-start`, the lines after its first.
    further_lines: u64,
    /// Whether its end was found.
    is_whole: bool,
}

impl Feed<'_> {
    /// Sends the records before the cut line with which the buffer ends, and skips the one that it has damaged. Returns
    /// whether more can be sent.
    pub(super) fn skip_cut_lines(&mut self, input: &mut Input<'_>) -> anyhow::Result<bool> {
        while let Some(line_bytes) = input.source.cut_line_bytes.take() {
            let goes_on = match input.source.bytes().0 {
                // It was part of a record that has been skipped.
                [] => true,
                bytes if input.parser.resume(bytes).is_some() => self.skip_cut_record(input)?,
                _ => self.skip_cut_row(input, line_bytes)?,
            };
            if !goes_on {
                input.source.abandon();
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// For input in which a delimiter shows where the next record begins.
    fn skip_cut_record(&mut self, input: &mut Input<'_>) -> anyhow::Result<bool> {
        let (bytes, _) = input.source.bytes();
        // The newline must not complete the record. With `--record-start`, it completes only the one before.
        let is_ended = bytes.ends_with(b"\n") && !self.syntax.splitter.joins_lines();
        let length = bytes.len() - usize::from(is_ended);
        self.take(input, length, false)?;
        if self.sender.is_stopped() {
            return Ok(false);
        }
        self.reject_cut("this record is not sent");
        let skipped = self.skip_record(input)?;
        self.sender.skip(skipped.further_lines);
        Ok(skipped.is_whole)
    }

    /// For other input, which can go on only if the line is a record by itself. The parser must not see it, because the
    /// cut may have taken a closing quote.
    fn skip_cut_row(&mut self, input: &mut Input<'_>, line_bytes: usize) -> anyhow::Result<bool> {
        let before = input.source.bytes().0.len().saturating_sub(line_bytes);
        // A table waits for several rows before it chooses its header.
        let ends_sample = before > 0 && input.parser.lacks_header();
        let taken = self.take(input, before, ends_sample)?;
        if self.sender.is_stopped() {
            return Ok(false);
        }
        let (line, _) = input.source.bytes();
        let length = line.len();
        let is_record = match self.syntax.structure {
            Some(Structure::JsonArray) => false,
            Some(Structure::Csv(_)) => !input.parser.lacks_header() && line.ends_with(b"\n"),
            None => matches!(self.syntax.splitter.take(line, false), Take::Record(end, _) if end == length),
        };
        if taken == before && is_record {
            self.reject_cut("this record is not sent");
            input.source.consume(length);
            return Ok(true);
        }
        self.reject_cut("nothing is sent from here to Ctrl-D");
        self.discard_rest(input).map(|()| false)
    }

    fn reject_cut(&mut self, effect: &str) {
        self.sender.reject_unparsed(&format!(
            "the terminal has cut a line at {TERMINAL_LINE_BYTES_MAX} bytes, so {effect}; use a file or a pipe for long lines"
        ));
    }

    /// Reads to the end, because the shell would otherwise run the rest of what was pasted.
    fn discard_rest(&mut self, input: &mut Input<'_>) -> anyhow::Result<()> {
        while let (bytes, false) = input.source.bytes() {
            let length = bytes.len();
            input.source.consume(length);
            self.wait_for_input(input)?;
            if self.sender.is_over() {
                break;
            }
            self.fill(&mut input.source)?;
        }
        Ok(())
    }

    /// Handles a full buffer without a complete record: raises the limit if the topic allows it, or else skips the
    /// record.
    pub(super) fn too_long(&mut self, input: &mut Input<'_>) -> anyhow::Result<()> {
        let topic = self.options.topic.clone().or_else(|| topic_at_front(input.source.bytes().0));
        if topic.as_deref().is_some_and(|topic| self.sender.raise_limit(topic)) {
            return Ok(());
        }
        let Skipped { length, further_lines, is_whole } = self.skip_record(input)?;
        self.sender.reject_oversize(length, is_whole, topic.as_deref());
        self.sender.skip(further_lines);
        ensure!(
            is_whole || self.sender.is_over(),
            "{}: cannot find the start of the next record; the rest was not sent",
            input.source.name
        );
        Ok(())
    }

    /// Consumes the first record.
    fn skip_record(&mut self, input: &mut Input<'_>) -> anyhow::Result<Skipped> {
        let is_whole_input = matches!(self.syntax.splitter, Splitter::Whole { .. });
        if is_whole_input && let Some(size) = input.source.size {
            input.source.abandon();
            let length = usize::try_from(size).unwrap_or(usize::MAX);
            return Ok(Skipped { length, further_lines: 0, is_whole: true });
        }
        let mut skipped = Skipped::default();
        input.is_skipping = true;
        loop {
            let (bytes, is_last) = input.source.bytes();
            let (count, is_end) = match input.parser.resume(bytes) {
                Some(Resume::At(at)) => (at, true),
                Some(Resume::Later(count)) if !is_last => (count, false),
                Some(Resume::Later(_)) => (bytes.len(), true),
                None if is_whole_input && skipped.length < INPUT_BYTES_MAX => (bytes.len(), is_last),
                None => return Ok(Skipped { length: skipped.length.saturating_add(bytes.len()), ..skipped }),
            };
            skipped.length = skipped.length.saturating_add(count);
            skipped.further_lines += self.syntax.splitter.further_lines(&bytes[..count]);
            input.source.consume(count);
            if is_end {
                if is_whole_input {
                    input.source.abandon();
                }
                input.is_skipping = false;
                return Ok(Skipped { is_whole: true, ..skipped });
            }
            self.wait_for_input(input)?;
            if self.sender.is_over() {
                return Ok(skipped);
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
