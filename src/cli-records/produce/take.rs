//! Splits a buffer of input into records, and appends them.

use std::io::Write as _;

use klamm_cli_base::format::InputRecord;
use klamm_cli_base::format::input::{Splitter, Take};
use klamm_cli_base::format::terminal::escape_text;

use super::feed::{Run, Structure};

impl Run<'_> {
    /// Appends every complete record in `bytes`, and returns the number of bytes consumed. `is_last` means that no more
    /// input follows.
    pub(super) fn take_all(&mut self, bytes: &[u8], is_last: bool) -> anyhow::Result<usize> {
        self.now_ms = self.clock.now_ms();
        match self.feed.structure {
            Some(Structure::Csv(options)) => self.take_rows(options, bytes, is_last),
            Some(Structure::JsonArray) => self.take_elements(bytes, is_last),
            None => self.take_split(bytes, is_last),
        }
    }

    fn take_split(&mut self, bytes: &[u8], is_last: bool) -> anyhow::Result<usize> {
        let counts_returns = self.feed.splitter.reads_lines() && !self.is_no_lines;
        let mut at = 0;
        // With `-D ''` an empty file is a record with an empty value.
        let whole_is_empty =
            is_last && bytes.is_empty() && matches!(self.feed.splitter, Splitter::Whole { .. });
        let plain = self.feed.plain_splitter();
        let skips_blank_lines = self.feed.splitter.reads_text() && self.feed.reads_json_values();
        while (at < bytes.len() || whole_is_empty) && !self.stops_taking() {
            if let Some(delimited) = plain {
                at += self.take_plain(delimited, &bytes[at..], counts_returns)?;
                if at == bytes.len() || self.stops_taking() {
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
                    if !self.wait_for_turn(taken)? {
                        break;
                    }
                    self.reject_blank_lines();
                    self.tag += 1;
                    if counts_returns && record.value.as_deref().is_some_and(|value| value.ends_with(b"\r")) {
                        self.returns += 1;
                    }
                    self.take_record(&mut record, &rest[..taken])?;
                    self.tag += self.feed.splitter.further_lines(&rest[..taken]);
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
                        self.input_name
                    );
                    at += taken;
                }
            }
        }
        Ok(at)
    }

    /// Whether to leave the rest of the buffer unsent. What has left a pipe cannot be read again, so a signal does not
    /// stop it, unless it would exceed `--rate`.
    fn stops_taking(&self) -> bool {
        self.open.is_due
            || if self.is_pipe && self.pace.is_none() { self.cannot_send() } else { self.is_over() }
    }

    /// Waits until a record of `input_bytes` may be sent. Returns false if it is to be left unsent.
    #[inline]
    pub(super) fn wait_for_turn(&mut self, input_bytes: usize) -> anyhow::Result<bool> {
        if self.stops_taking() {
            return Ok(false);
        }
        self.keep_pace(input_bytes)?;
        self.renew_if_idle()?;
        Ok(!self.stops_taking())
    }

    /// Sends the record that has the current tag. `text` is what `--tee` prints of it.
    #[inline]
    pub(super) fn take_record(&mut self, record: &mut InputRecord<'_>, text: &[u8]) -> anyhow::Result<()> {
        self.send(record)?;
        if self.feed.is_tee && self.output.is_terminal() && !self.feed.is_raw {
            self.output.write_all(&escape_text(text))?;
        } else if self.feed.is_tee {
            self.output.write_all(text)?;
        }
        Ok(())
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
}
