//! Sends the rest of one file, and commits it with its position.

use anyhow::bail;
use klamm_cli_base::format::input::{RECORD_IDLE, Resume};
use klamm_cli_base::text_file::ByteOrderMark;
use klamm_client::TransactionError;
use klamm_types::plural;

use super::content::{Changed, Content, Found, Undecodable};
use super::position::{Fingerprint, Position};
use super::{Setback, Shipper};
use crate::produce::encoding::reject_utf16;
use crate::produce::feed::Structure;

/// A compressed file that has changed more recently may still be being written.
const COMPRESSING_MS: i64 = 5_000;

/// A file that is being sent.
pub(super) struct Sending<'f> {
    pub(super) file: &'f Found,
    pub(super) position: &'f mut Position,
    /// Whether nothing will be added to it, so that its last line needs no line ending.
    pub(super) is_finished: bool,
}

impl Shipper<'_, '_> {
    /// Sends the file from its position to its end. Returns early, with `Some` content to go on with, when the
    /// transaction is due.
    pub(super) fn send(
        &mut self,
        sending: &mut Sending<'_>,
        open: Option<Content>,
    ) -> anyhow::Result<Option<Content>> {
        let opened = open.map_or_else(|| self.open(sending), Ok);
        let sent = opened.and_then(|mut content| {
            let start = sending.position.sent_bytes;
            let is_due = self.send_content(sending, &mut content);
            self.run.blank_lines = None;
            // A power failure must not take lines from the file that the topic keeps: they would look like a truncation.
            // A file system that cannot sync has nothing to lose.
            if sending.position.sent_bytes > start {
                let _ = content.file.sync_data();
            }
            Ok(is_due?.then_some(content))
        });
        match sent.map_err(anyhow::Error::downcast::<Undecodable>) {
            Ok(content) => Ok(content),
            Err(Ok(error)) if sending.file.stamp.idle_ms(self.run.clock.now_ms()) < COMPRESSING_MS => {
                bail!("{}: {error}; it may still be being compressed", sending.file.path.display())
            }
            Err(Ok(error)) => {
                let Position { sent_lines, sent_bytes, .. } = *sending.position;
                let path = sending.file.path.display();
                self.report_loss(format_args!("{path}: {error}; it is sent only up to line {sent_lines}"));
                *sending.position =
                    Position { is_read: true, known_bytes: sent_bytes, ..sending.position.clone() };
                Ok(None)
            }
            Err(Err(error)) => Err(error),
        }
    }

    fn open(&mut self, Sending { file, position, .. }: &Sending<'_>) -> anyhow::Result<Content> {
        let content = file.open(position.sent_bytes)?;
        anyhow::ensure!(
            position.follows(&content.tail) && position.fingerprint.has_head(file.head()?),
            Changed
        );
        self.run.begin_named(&content.source.name);
        if self.run.feed.splitter.reads_text() {
            reject_utf16(&content.source.name, file.head()?)?;
        }
        if let Some(Structure::Csv(options)) = self.run.feed.structure.filter(|_| position.sent_bytes > 0) {
            let mut start = file.open(0)?;
            while start.fill(0)? && !start.source.bytes().1 {}
            let bytes = start.source.bytes().0;
            let bytes = bytes.strip_prefix(ByteOrderMark::Utf8.bytes()).unwrap_or(bytes);
            self.run.take_header(options, whole_lines(bytes), true, true)?;
        }
        Ok(content)
    }

    /// Returns true if it has stopped because the transaction is due.
    fn send_content(&mut self, sending: &mut Sending<'_>, content: &mut Content) -> anyhow::Result<bool> {
        let head = sending.file.head()?;
        self.run.reporter.inputs.resume(self.run.tag, &content.source.name, sending.position.sent_lines);
        loop {
            let has_room = content.source.bytes().1 || content.fill(self.run.limit.input_bytes())?;
            content.check_unchanged(head)?;
            let (bytes, is_at_end) = content.source.bytes();
            let length = content.tail.end + bytes.len() as u64;
            // Of a file that keeps growing, the rest is left to the next look.
            let is_ahead =
                !content.source.is_decompressed && length > sending.position.known_bytes && has_room;
            let taken = self.take(sending, content)?;
            if taken == 0 && !has_room && !self.run.open.is_due && !self.run.is_over() {
                let Some(lines) = self.skip_record(sending, content)? else { return Ok(false) };
                sending.position.sent_lines += lines;
            } else {
                sending.position.sent_lines += line_count(&content.source.bytes().0[..taken]);
                content.consume(taken);
            }
            let position = &mut *sending.position;
            position.sent_bytes = content.tail.end;
            position.known_bytes = position.known_bytes.max(length);
            position.fingerprint = Fingerprint::of(head, &content.tail.window);
            self.run.report_deliveries().map_err(|error| error.context(Setback::Stop))?;
            self.run.producer.send_lingering();
            self.run.end_if_due()?;
            if self.run.is_over() || self.run.open.is_due {
                return Ok(!self.run.is_over());
            }
            if is_at_end {
                self.conclude(sending, length);
            }
            if is_at_end || (is_ahead && taken > 0) {
                return Ok(false);
            }
        }
    }

    /// Appends the complete records in the buffer, and returns their length.
    fn take(&mut self, sending: &Sending<'_>, content: &Content) -> anyhow::Result<usize> {
        let (all, is_at_end) = content.source.bytes();
        let mut bytes = all;
        if self.run.feed.splitter.reads_text() && content.tail.window.iter().all(|byte| *byte == 0) {
            // A program that does not append leaves a hole when its file is truncated.
            bytes = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
            bytes = bytes.strip_prefix(ByteOrderMark::Utf8.bytes()).unwrap_or(bytes);
        }
        let skipped = all.len() - bytes.len();
        let is_finished = sending.is_finished || content.source.is_decompressed;
        let is_idle = sending.file.stamp.idle_ms(self.run.clock.now_ms()) >= RECORD_IDLE.as_millis() as i64
            && content.tail.end + all.len() as u64 == sending.file.stamp.size;
        let sent = self.run.sent;
        let taken = if is_at_end && !is_finished && is_idle && self.run.feed.splitter.joins_lines() {
            self.run.take_all(whole_lines(bytes), true)
        } else {
            self.run.take_all(bytes, is_at_end && is_finished)
        };
        match taken {
            // The position would not cover the records before the error.
            Err(error) if self.run.sent > sent || error.is::<TransactionError>() => {
                Err(error.context(Setback::Stop))
            }
            taken => Ok(skipped + taken?),
        }
    }

    /// Skips a record that is too large for the buffer. Returns its number of lines, or `None` if it has no end yet.
    fn skip_record(&mut self, sending: &Sending<'_>, content: &mut Content) -> anyhow::Result<Option<u64>> {
        let start = content.tail.end;
        let mut lines = 0;
        loop {
            let (bytes, is_at_end) = content.source.bytes();
            let resume = self.run.feed.splitter.resume(bytes).filter(|_| self.run.feed.structure.is_none());
            let (count, is_whole) = match resume {
                None => bail!("{}: a record is too large, and the next cannot be found", content.source.name),
                Some(Resume::At(count)) => (count, true),
                Some(Resume::Later(count)) if !is_at_end => (count, false),
                Some(Resume::Later(_)) if sending.is_finished || content.source.is_decompressed => {
                    (bytes.len(), true)
                }
                Some(Resume::Later(_)) => return Ok(None),
            };
            lines += line_count(&bytes[..count]);
            content.consume(count);
            if is_whole {
                self.run.reject_too_large(usize::try_from(content.tail.end - start)?, true, None);
                self.run.tag += lines.saturating_sub(1);
                return Ok(Some(lines));
            }
            content.fill(self.run.limit.input_bytes())?;
        }
    }

    /// Notes that the content has been read to its end, at `length`.
    fn conclude(&mut self, Sending { file, position, .. }: &mut Sending<'_>, length: u64) {
        // The current file can be shorter because it has just been truncated, which the next look explains.
        if length < position.known_bytes && file.is_rotated {
            self.report_loss(format_args!(
                "{}: {} after line {} cannot be found any more, and were not sent",
                file.path.display(),
                plural(position.known_bytes - length, "byte"),
                position.sent_lines
            ));
            position.known_bytes = length;
        }
        position.is_read = true;
    }
}

fn line_count(bytes: &[u8]) -> u64 {
    memchr::memchr_iter(b'\n', bytes).count() as u64
}

fn whole_lines(bytes: &[u8]) -> &[u8] {
    &bytes[..memchr::memrchr(b'\n', bytes).map_or(0, |last| last + 1)]
}
