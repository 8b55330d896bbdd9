//! `--record-start`: records of several lines, such as a message with its stack trace.

use std::time::Duration;

use regex::bytes::Regex;

use super::{Delimited, Resume, Take, take_part};

/// Only the next record shows where one ends. Without a next one, it ends when its input has been idle for this long.
pub const RECORD_IDLE: Duration = Duration::from_secs(5);

#[derive(Debug)]
pub struct Joined {
    pub lines: Delimited,
    /// Matches the first line of each record.
    pub start: Regex,
}

impl Joined {
    /// The position of the line ending before the second record, or else that of the last line ending.
    fn find_end(&self, bytes: &[u8], is_last: bool) -> Result<usize, Option<usize>> {
        let ending = self.lines.delimiter.needle().len();
        let mut end = self.lines.find(bytes).ok_or(None)?;
        loop {
            let rest = &bytes[end + ending..];
            let length = self.lines.find(rest);
            let line = length.map(|length| &rest[..length]).or(is_last.then_some(rest));
            if line.is_some_and(|line| self.start.is_match(line)) {
                return Ok(end);
            }
            end += ending + length.ok_or(Some(end))?;
        }
    }

    /// `None` if the input of a record begins with a matching line. Otherwise, how many of its lines are neither blank nor
    /// indented, as most of a stack trace is.
    pub fn unmatched_lines(&self, mut input: &[u8]) -> Option<usize> {
        if self.start.is_match(&input[..self.lines.find(input).unwrap_or(input.len())]) {
            return None;
        }
        let mut count = 0;
        while let [first, ..] = input {
            count += usize::from(!first.is_ascii_whitespace());
            let next = self.lines.find(input).map(|end| end + self.lines.delimiter.needle().len());
            input = &input[next.unwrap_or(input.len())..];
        }
        Some(count)
    }

    pub fn matches_any_line(&self, mut input: &[u8]) -> bool {
        while let Some(end) = self.lines.find(input) {
            if self.start.is_match(&input[..end]) {
                return true;
            }
            input = &input[end + self.lines.delimiter.needle().len()..];
        }
        !input.is_empty() && self.start.is_match(input)
    }

    pub(super) fn take<'a>(&self, bytes: &'a [u8], is_last: bool) -> Take<'a> {
        let ending = self.lines.delimiter.needle();
        let (part, taken) = match self.find_end(bytes, is_last) {
            Ok(end) => (&bytes[..end], end + ending.len()),
            Err(_) if is_last => (bytes.strip_suffix(ending).unwrap_or(bytes), bytes.len()),
            Err(_) => return Take::Incomplete,
        };
        let key_delimiter = self.lines.key_delimiter.as_ref().map(|finder| finder.needle());
        take_part(part, taken, key_delimiter, self.lines.empty_is_null)
    }

    pub(super) fn resume(&self, bytes: &[u8]) -> Resume {
        let ending = self.lines.delimiter.needle().len();
        match self.find_end(bytes, false) {
            Ok(end) => Resume::At(end + ending),
            // That line ending stays, so that the line after it is tested.
            Err(Some(last @ 1..)) => Resume::Later(last),
            Err(_) => Resume::Later(bytes.len().saturating_sub(ending)),
        }
    }
}
