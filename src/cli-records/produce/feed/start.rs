//! What has to be known of an input before its first record: its compression, its encoding, and the types of a table.

use std::time::Duration;

use anyhow::{Context as _, bail};
use indicatif::ProgressBar;
use klamm_cli_base::format::input::Splitter;
use klamm_cli_base::output::Severity;
use klamm_cli_base::text_file::UTF8_MARK;

use super::{Feed, Input, WRITER_EXIT_MS};
use crate::write::decompress::{IfCompressed, reject_nested};
use crate::write::encoding::{
    HEAD_BYTES, examine_lines, has_utf16_mark, indented_json, may_become_mark, may_become_tar, reject_tar,
    reject_utf16,
};
use crate::write::parser::{Parser, Survey, Syntax, is_array};
use crate::write::session::Session;
use crate::write::signatures::Compressed;
use crate::write::source::{Source, Wake};

/// The types of a table in a pipe are chosen by so much of it, or by what arrives in this time.
const GATHERED_BYTES: usize = 1 << 20;
const GATHER_TIME: Duration = Duration::from_secs(1);

impl Feed<'_> {
    /// Waits only for the bytes that tell whether a stream is compressed, so that a short line of text is not held back.
    pub(super) fn decompress_stream(&mut self, input: &mut Input<'_>) -> anyhow::Result<()> {
        while let (head, false) = input.source.bytes()
            && Compressed::may_follow(head)
        {
            self.wait_for_input(input)?;
            if self.is_over(&input.source) {
                return Ok(());
            }
            self.fill(&mut input.source)?;
        }
        input.source.decompress(ProgressBar::hidden()).with_context(|| input.source.name.clone())
    }

    /// Reads as much of a table as its types depend on. It stops at the first problem, which the pass that sends it reports.
    pub(super) fn survey(&self, mut source: Source) -> Option<Survey> {
        if self.if_compressed == IfCompressed::Decompress {
            source.decompress(ProgressBar::hidden()).ok()?;
        }
        let mut parser = Parser::new(self.syntax, None, false);
        let mut survey = Survey::default();
        source.fill(0).ok()?;
        source.follow_mark().ok()?;
        loop {
            let (bytes, is_last) = source.bytes();
            let length = parser.survey(bytes, is_last, &mut survey)?;
            source.consume(length);
            if is_last
                || survey.is_complete
                || self.sender.is_over()
                || !source.fill(self.sender.input_bytes_max()).unwrap_or(false)
            {
                return Some(survey);
            }
        }
    }

    /// Fills the buffer from a pipe for a moment, so that more than its first write chooses the types.
    pub(super) fn gather(&mut self, source: &mut Source) -> anyhow::Result<()> {
        let Session { clock, waker, .. } = self.session;
        let mut end = (!source.bytes().0.is_empty()).then(|| clock.elapsed() + GATHER_TIME);
        while !source.bytes().1 && source.bytes().0.len() < GATHERED_BYTES && !self.sender.is_over() {
            let left = end.map(|end: Duration| end.saturating_sub(clock.elapsed()));
            match source.wait(waker, left)? {
                _ if left == Some(Duration::ZERO) => break,
                Wake::Input if !self.fill(source)? => break,
                Wake::Input if source.cut_line_bytes.is_some() => break,
                Wake::Input => drop(end.get_or_insert(clock.elapsed() + GATHER_TIME)),
                Wake::Waker | Wake::Nothing => {}
            }
        }
        Ok(())
    }

    /// Examines the first bytes of an input. Returns false if more are needed.
    pub(super) fn examine_start(
        &mut self,
        Input { source, is_array: array, .. }: &mut Input<'_>,
    ) -> anyhow::Result<bool> {
        let Syntax { splitter, structure, .. } = self.syntax;
        let (bytes, is_last) = source.bytes();
        if splitter.terminator().is_some()
            && let Some(format) = Compressed::of(bytes)
        {
            if source.is_decompressed() {
                // Between other delimiters, the first record may be compressed by itself.
                if splitter.reads_text() {
                    reject_nested(&source.name, bytes)?;
                }
            } else if self.if_compressed != IfCompressed::Keep {
                self.misread(source, &format.split_error(&source.name, source.path()))?;
            }
            return Ok(true);
        }
        if !splitter.skips_bom() {
            return Ok(true);
        }
        if !is_last && may_become_mark(bytes) {
            return Ok(false);
        }
        if self.syntax.expects_plain_lines {
            if !is_last && structure.is_none() && may_become_tar(bytes) {
                return Ok(false);
            }
            reject_tar(&source.name, bytes, source.path(), source.compression)?;
        }
        if structure.is_some() && has_utf16_mark(bytes) {
            return source.follow_mark().map(|()| true).with_context(|| source.name.clone());
        }
        if splitter.reads_text() {
            let head = &bytes[..bytes.len().min(HEAD_BYTES)];
            reject_utf16(&source.name, head)?;
            let takes_lines = matches!(splitter, Splitter::Delimited(_))
                && matches!(self.syntax.terminator(), Some(b"\n" | b"\r\n"))
                && !self.options.fields.keeps_lines();
            if takes_lines && let Some(why) = indented_json(&source.name, head) {
                self.misread(source, &why)?;
            } else {
                *array = structure.is_none() && is_array(head);
            }
            match examine_lines(&source.name, head, self.syntax) {
                Some((Severity::Failure, why)) => self.misread(source, &why)?,
                Some((severity, advice)) => self.sender.report_content(severity, &advice),
                None => {}
            }
        }
        if bytes.starts_with(UTF8_MARK) {
            source.consume(UTF8_MARK.len());
        }
        Ok(true)
    }

    /// Refuses an input that is not what its flags say. That of a running program is sent anyway, because it exists nowhere else.
    fn misread(&mut self, source: &Source, why: &str) -> anyhow::Result<()> {
        let is_stream = source.is_pipe || source.is_terminal;
        if !is_stream || source.bytes().1 || source.closes_within(WRITER_EXIT_MS) {
            bail!("{why}; nothing of it was sent");
        }
        self.sender
            .report_content(Severity::Failure, &format!("{why}; it is sent anyway, since it has not ended"));
        Ok(())
    }
}
