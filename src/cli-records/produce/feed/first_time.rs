//! Gives the lines before an input's first dated line, such as a header, that line's time.
//!
//! Each input has its own search, because `app.log*` names the newest file first.

use std::time::Duration;

use indicatif::ProgressBar;
use klamm_cli_base::text_file::UTF8_MARK;

use super::{Feed, Input};
use crate::write::decompress::IfCompressed;
use crate::write::line_time::LineTime;
use crate::write::parser::{Parser, Receiver as _};
use crate::write::sender::time_search::{SEARCHED_BYTES_MAX, TimeSearch};
use crate::write::session::Session;
use crate::write::source::{Source, Wake};

/// How long a pipe's first lines wait for a dated one. Even `cat` needs a moment to refill a pipe.
const HOLD_TIME: Duration = Duration::from_millis(200);

#[derive(Default)]
pub(super) struct Lookahead {
    /// The undated input that was sent because nothing followed it in time.
    sent_bytes: usize,
    /// After this, only input that is already waiting is read ahead.
    holds_until: Option<Duration>,
}

impl Feed<'_> {
    /// Reads ahead into the buffer, and consumes nothing.
    pub(super) fn find_first_time(&mut self, input: &mut Input<'_>) -> anyhow::Result<()> {
        let Some(mut lookahead) = input.lookahead.take() else { return Ok(()) };
        let Some(mut search) = self.sender.time_search() else { return Ok(()) };
        search.file_modified_ms = input.source.modified_ms();
        let mut parser = input.parser.fork();
        let mut searched = 0;
        loop {
            let (bytes, is_last) = input.source.bytes();
            let taken = parser.take(&bytes[searched..], is_last, &mut search)?;
            searched += taken.length;
            // A record of several lines shows its time before it is complete.
            if let Some(length) = self.syntax.joined_lines(&bytes[searched..]) {
                parser.take(&bytes[searched..searched + length], true, &mut search)?;
            }
            let lacks_time = !search.is_stopped() && self.sender.line_time().last_ms.is_none();
            if is_last && lacks_time && !self.has_searched_later_inputs {
                self.has_searched_later_inputs = true;
                search.found = self.search_later_inputs(&mut search);
            }
            if let Some(time) = search.found {
                *self.sender.line_time() = time;
            }
            let is_at_bound = lookahead.sent_bytes + bytes.len() >= SEARCHED_BYTES_MAX;
            if search.is_stopped() || is_last || is_at_bound || taken.malformed.is_some() {
                return Ok(());
            }
            if !search.has_records || !self.read_ahead(&mut input.source, &mut lookahead)? {
                lookahead.sent_bytes += searched;
                input.lookahead = Some(lookahead);
                return Ok(());
            }
        }
    }

    /// For a first file without any time. It stops at a pipe, and at a problem, which the pass that sends the file reports.
    fn search_later_inputs(&self, search: &mut TimeSearch<'_>) -> Option<LineTime> {
        let mut searched = 0;
        for input in &self.later_inputs {
            let mut source = input.reopen()?;
            search.file_modified_ms = source.modified_ms();
            if self.if_compressed == IfCompressed::Decompress {
                source.decompress(ProgressBar::hidden()).ok()?;
            }
            while !source.bytes().1 && source.fill(SEARCHED_BYTES_MAX).unwrap_or(false) {}
            let (bytes, is_last) = source.bytes();
            let text = bytes.strip_prefix(UTF8_MARK).unwrap_or(bytes);
            Parser::new(self.syntax, None, false).take(text, is_last, search).ok()?;
            searched += bytes.len();
            if search.is_stopped() || !is_last || searched >= SEARCHED_BYTES_MAX {
                break;
            }
        }
        search.found
    }

    /// Returns false if the lines in the buffer have to be sent first.
    fn read_ahead(&mut self, source: &mut Source, lookahead: &mut Lookahead) -> anyhow::Result<bool> {
        let Session { clock, waker, .. } = self.session;
        let holds_until = *lookahead.holds_until.get_or_insert(clock.elapsed() + HOLD_TIME);
        while source.cut_line_bytes.is_none() && !self.is_over(source) {
            let left = source.is_live().then(|| holds_until.saturating_sub(clock.elapsed()));
            match source.wait(waker, left)? {
                Wake::Input => return Ok(self.read(source)?),
                _ if left == Some(Duration::ZERO) => break,
                Wake::Waker | Wake::Nothing => {}
            }
        }
        Ok(false)
    }
}
