//! The complete rows in a buffer that may end in the middle of one.

use std::io::{self, Chain, Read};
use std::ops::Range;

use csv::{ByteRecord, Reader, ReaderBuilder};

const BUFFER_BYTES: usize = 64 << 10;

/// Fails instead of ending, because at the end the parser would take an unfinished row for a whole one.
struct Unfinished;

impl Read for Unfinished {
    fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
        Err(io::ErrorKind::WouldBlock.into())
    }
}

type Input<'a> = Chain<Chain<&'a [u8], &'static [u8]>, Unfinished>;

pub(super) struct Rows<'a> {
    bytes: &'a [u8],
    is_last: bool,
    reader: Reader<Input<'a>>,
    row: ByteRecord,
    end: usize,
}

impl<'a> Rows<'a> {
    pub(super) fn new(bytes: &'a [u8], is_last: bool, separator: u8, is_unquoted: bool) -> Self {
        let last_line_end: &[u8] = if is_last { b"\n" } else { b"" };
        let reader = ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .delimiter(separator)
            .quoting(!is_unquoted)
            .buffer_capacity(BUFFER_BYTES)
            .from_reader(bytes.chain(last_line_end).chain(Unfinished));
        Self { bytes, is_last, reader, row: ByteRecord::new(), end: 0 }
    }

    /// The next row that is not an empty line, and its place with its line ending.
    pub(super) fn next(&mut self) -> Option<(&ByteRecord, Range<usize>)> {
        self.reader.read_byte_record(&mut self.row).ok().filter(|has_row| *has_row)?;
        let blank = self.bytes[self.end..].iter().take_while(|byte| matches!(byte, b'\n' | b'\r')).count();
        let start = self.end + blank;
        let end = usize::try_from(self.reader.position().byte()).ok()?.min(self.bytes.len());
        self.end = match &self.bytes[end.saturating_sub(1)..] {
            [b'\r', b'\n', ..] => end + 1,
            // The line ending may have a second half.
            [b'\r'] if !self.is_last => return None,
            _ => end,
        };
        Some((&self.row, start..self.end))
    }
}

/// The number of line endings, which are lone carriage returns if there is no other.
pub(super) fn line_count(bytes: &[u8]) -> u64 {
    if bytes.is_empty() {
        return 0;
    }
    match memchr::memchr_iter(b'\n', bytes).count() {
        0 => memchr::memchr_iter(b'\r', bytes).count() as u64,
        count => count as u64,
    }
}

/// Whether text follows the closing quote of a cell in `row`. The parser joins them, but mostly a quote is missing, and the
/// cell has swallowed other rows.
pub(super) fn has_stray_quote(row: &[u8], separator: u8) -> bool {
    let mut is_quoted = false;
    let mut quotes = memchr::memchr_iter(b'"', row);
    while let Some(at) = quotes.next() {
        let rest = &row[at + 1..];
        if !is_quoted {
            is_quoted = at == 0 || row[at - 1] == separator;
        } else if rest.starts_with(b"\"") {
            quotes.next();
        } else {
            let next = rest.iter().find(|byte| **byte == separator || !byte.is_ascii_whitespace());
            if next.is_some_and(|byte| *byte != separator) {
                return true;
            }
            is_quoted = false;
        }
    }
    false
}
