//! Cells of CSV files, as all commands write them.
//!
//! Text that a spreadsheet would run as a formula is prefixed with an apostrophe and always quoted.
//!
//! ```text
//! billing      billing            =1+1     "'=1+1"
//! billing,eu   "billing,eu"       '=1+1    "''=1+1"
//! say "hi"     "say ""hi"""       'tis     'tis
//! ```

use std::borrow::Cow;

use klamm_observe::acts;

use crate::format::terminal::is_printable_ascii;

/// Characters that start a spreadsheet formula.
const FORMULA_STARTS: [char; 6] = ['=', '+', '-', '@', '\t', '\r'];
/// The standard separator, and those that spreadsheets use.
pub const SEPARATORS: [char; 3] = [',', ';', '\t'];

/// Parses a spreadsheet's `sep=;` line.
pub fn named_separator(line: &str) -> Option<char> {
    let line = line.trim_matches('"');
    let (key, value) = line.split_once('=')?;
    let mut characters = value.chars();
    // Saving such a file again pads the line with empty cells.
    let separator = characters.next().filter(|&first| characters.all(|other| other == first))?;
    (key.eq_ignore_ascii_case("sep") && separator.is_ascii() && separator != '"').then_some(separator)
}

/// The value of `--separator`.
pub fn parse_separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"\\t" | b"tab" => Ok(b'\t'),
        [byte] if !matches!(byte, b'"' | b'\n' | b'\r') => Ok(*byte),
        _ => Err("expected one character, such as ';' or '\\t'"),
    }
}

/// The items of a flag that takes one row of CSV, such as `id,"name, full"`.
pub fn list(text: &str) -> Vec<String> {
    let mut reader = csv::ReaderBuilder::new();
    let mut reader = reader.has_headers(false).trim(csv::Trim::All).from_reader(text.as_bytes());
    reader.records().flatten().next().iter().flatten().map(str::to_owned).collect()
}

/// Removes the apostrophe that escapes a formula.
#[inline]
pub fn unescaped(text: &str) -> &str {
    text.strip_prefix('\'').filter(|rest| needs_apostrophe(rest)).unwrap_or(text)
}

/// Text that already looks escaped is escaped again, so that unescaping is unambiguous.
fn needs_apostrophe(text: &str) -> bool {
    text.trim_start_matches(['\'', ' ']).starts_with(FORMULA_STARTS)
}

/// The cell for a text.
pub fn cell(text: &str) -> Cow<'_, str> {
    cell_between(text, ',')
}

/// Like [`cell`], for another separator.
pub fn cell_between(text: &str, separator: char) -> Cow<'_, str> {
    let apostrophe = if needs_apostrophe(text) { "'" } else { "" };
    let needs_quotes = !apostrophe.is_empty()
        || text.contains([separator, '"'])
        || (!is_printable_ascii(text.as_bytes()) && text.contains(acts))
        // Readers trim whitespace, drop a byte-order mark, and treat a brace as the start of JSON.
        || text.trim() != text
        || text.starts_with(['\u{feff}', '{'])
        // If a reader takes another separator, a new cell starts after it.
        || text.split([',', ';']).skip(1).any(needs_apostrophe);
    if needs_quotes { format!("\"{apostrophe}{}\"", text.replace('"', "\"\"")).into() } else { text.into() }
}
