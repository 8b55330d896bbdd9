//! Finds the separator and the header in the first rows of a file, as spreadsheets save it.

use std::collections::BTreeSet;

use klamm_cli_base::csv::{SEPARATORS, named_separator, unescaped};

use super::rows::{Rows, line_count};
use super::{Layout, NOT_UTF8};

/// The number of rows that are examined.
const SAMPLE_ROWS: usize = 40;
const TITLE_ROWS_MAX: usize = 10;

#[derive(Debug)]
pub(super) struct Header {
    pub(super) layout: Layout,
    /// The number of bytes up to the first row after it.
    pub(super) length: usize,
    pub(super) warnings: Vec<String>,
}

/// A row that is not empty.
struct Row {
    cells: Vec<String>,
    follows_gap: bool,
    end: usize,
}

/// The first rows as one separator splits them.
struct Sample {
    separator: u8,
    rows: Vec<Row>,
    /// Whether a header only has to fit most rows.
    is_tolerant: bool,
}

/// `None` if more input is needed. An input without any row has a header without names. If the search `is_lenient`, bad rows
/// do not disturb it.
pub(super) fn find(
    bytes: &[u8],
    is_last: bool,
    given: Option<u8>,
    is_lenient: bool,
) -> Result<Option<Header>, String> {
    if !is_lenient {
        check_encoding(bytes)?;
    }
    let first_line = bytes.split_inclusive(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
    let named = named_separator(String::from_utf8_lossy(first_line).trim_end_matches(['\n', '\r']));
    let start = if named.is_some() { first_line.len() } else { 0 };
    let separators = match given.or(named.map(|named| named as u8)) {
        Some(only) => vec![only],
        None => SEPARATORS.map(|separator| separator as u8).to_vec(),
    };
    let sample = |separator: &u8| Sample::of(&bytes[start..], is_last, *separator);
    let mut samples: Vec<Sample> = separators.iter().map(sample).collect();
    if !is_last && samples.iter().any(Sample::is_too_short) {
        return Ok(None);
    }
    let is_table = |(sample, index): (&Sample, usize)| sample.header().is_some() && sample.is_regular(index);
    if is_lenient && !choose(&samples).is_ok_and(is_table) {
        samples.iter_mut().for_each(|sample| sample.is_tolerant = true);
    }
    let (sample, index) = choose(&samples)?;
    let Some(row) = sample.rows.get(index) else {
        let is_empty = bytes[start..].iter().all(|byte| byte.is_ascii_whitespace() || b",;".contains(byte));
        let names = is_empty.then(Vec::new).ok_or("a quote in the header is never closed")?;
        let layout = Layout { separator: b',', names, is_spaced: false };
        return Ok(Some(Header { layout, length: bytes.len(), warnings: vec![] }));
    };
    let length = start + row.end;
    check_encoding(&bytes[..length])?;
    let line = line_count(bytes[..length].trim_ascii_end()) + 1;
    let names = names_of(row).map_err(|why| {
        format!(
            "the header in line {line} {why}; if that line is a title, remove it with 'tail -n +{}'",
            line + 1
        )
    })?;
    let is_spaced = names.len() > 1 && row.cells[1..names.len()].iter().all(|cell| cell.starts_with(' '));
    let mut warnings = warnings(&names, line, index > 0);
    warnings.extend(sample.may_be_title(index).then(|| {
        format!(
            "line {line} is taken as the header, although the next row looks like one; if it is a title, remove it \
             with 'tail -n +{}'",
            line + 1
        )
    }));
    Ok(Some(Header { layout: Layout { separator: sample.separator, is_spaced, names }, length, warnings }))
}

fn check_encoding(bytes: &[u8]) -> Result<(), String> {
    match str::from_utf8(bytes) {
        Err(error) if error.error_len().is_some() => {
            Err(format!("line {} {NOT_UTF8}", line_count(&bytes[..error.valid_up_to()]) + 1))
        }
        _ => Ok(()),
    }
}

/// The sample with the right separator, and the index of its header.
fn choose(samples: &[Sample]) -> Result<(&Sample, usize), String> {
    let mut tables: Vec<(&Sample, usize)> =
        samples.iter().filter_map(|sample| Some((sample, sample.header()?))).collect();
    if tables.iter().any(|(sample, index)| sample.is_regular(*index)) {
        tables.retain(|(sample, index)| sample.is_regular(*index));
    }
    let shown = |sample: &Sample| sample.separator.escape_ascii().to_string();
    if let [(first, _), (second, _), ..] = tables[..] {
        return Err(format!(
            "both '{}' and '{}' may separate its columns; choose one with '--separator'",
            shown(first),
            shown(second)
        ));
    }
    let splits_most = |sample: &&Sample| {
        sample.rows.iter().filter(|row| row.cells.len() > 1).count() * 2 >= sample.rows.len().max(2)
    };
    match (tables.first(), samples[1..].iter().find(splits_most)) {
        (Some(table), _) => Ok(*table),
        (None, Some(sample)) => Err(format!(
            "its first row has one column, and others have '{}'; remove a title above the header, or give \
             '--separator ,' if there is only one column",
            shown(sample)
        )),
        (None, None) => Ok((&samples[0], 0)),
    }
}

impl Row {
    fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.trim().is_empty()).count()
    }

    fn has_only_names(&self) -> bool {
        self.cells.iter().all(|cell| !cell.starts_with(' ') && cell.parse::<f64>().is_err())
    }

    /// The number of cells without empty ones at the end.
    fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
    }
}

impl Sample {
    fn of(bytes: &[u8], is_last: bool, separator: u8) -> Self {
        let mut sample = Self { separator, rows: Vec::new(), is_tolerant: false };
        let mut rows = Rows::new(bytes, is_last, separator);
        while let Some((row, place)) = rows.next().filter(|_| sample.rows.len() < SAMPLE_ROWS) {
            let cells = row.iter().map(|cell| String::from_utf8_lossy(cell).into_owned()).collect();
            let follows_gap = sample.rows.last().is_some_and(|before| before.end < place.start);
            let row = Row { cells, follows_gap, end: place.end };
            if row.filled() > 0 {
                sample.rows.push(row);
            }
        }
        sample
    }

    /// Whether the last row so far may be the header, which only the next one can confirm.
    fn is_too_short(&self) -> bool {
        match &self.rows[..] {
            [] | [_] => true,
            [before @ .., last] => {
                last.has_only_names() && before.iter().all(|row| row.filled() < last.filled())
            }
        }
    }

    /// The index of a header that has several columns.
    fn header(&self) -> Option<usize> {
        let is_after_title = |index: &usize| {
            let row = &self.rows[*index];
            let is_title =
                |title: &Row| title.filled() == 1 || (row.follows_gap && title.filled() < row.filled());
            row.filled() > 1
                && self.rows[..*index].iter().all(is_title)
                && row.has_only_names()
                && *index + 1 < self.rows.len()
                && self.is_regular(*index)
        };
        let first = self.rows.first()?;
        let is_first = first.width() > 1 && self.is_regular(0) && names_of(first).is_ok();
        let later = (1..self.rows.len().min(TITLE_ROWS_MAX + 1)).find(is_after_title).filter(|_| !is_first);
        later.or((first.cells.len() > 1).then_some(0))
    }

    /// Whether the row after a header has only text, and either an empty line is between them or numbers follow below it.
    fn may_be_title(&self, header: usize) -> bool {
        let [next, rest @ ..] = &self.rows[header + 1..] else { return false };
        let is_number = |cell: &String| cell.trim().parse::<f64>().is_ok();
        let has_numbers = |column: usize| rest.iter().all(|row| row.cells.get(column).is_some_and(is_number));
        let is_text = |cell: &String| cell.trim_start().starts_with(char::is_alphabetic) && !is_number(cell);
        let is_set_apart = next.follows_gap && rest.iter().all(|row| !row.follows_gap);
        !rest.is_empty()
            && next.cells.iter().all(is_text)
            && (is_set_apart || (0..next.cells.len()).any(has_numbers))
    }

    /// Whether the rows after a header fit it.
    fn is_regular(&self, header: usize) -> bool {
        let width = self.rows[header].width();
        let rows = &self.rows[header + 1..];
        let unfit = rows.iter().filter(|row| !(row.width()..=row.cells.len()).contains(&width)).count();
        unfit == 0 || (self.is_tolerant && unfit * 2 <= rows.len())
    }
}

/// Only the first column may lack a name, as the index of pandas and R does.
fn names_of(row: &Row) -> Result<Vec<String>, String> {
    let names: Vec<String> =
        row.cells[..row.width()].iter().map(|cell| unescaped(cell.trim()).to_owned()).collect();
    let mut seen = BTreeSet::new();
    for (index, name) in names.iter().enumerate() {
        if name.is_empty() && index > 0 {
            return Err(format!("has no name for column {}", index + 1));
        }
        if !seen.insert(name) {
            return Err(format!("has the name {name:?} twice"));
        }
    }
    Ok(names)
}

fn warnings(names: &[String], line: u64, has_title: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    if has_title {
        warnings.push(format!("the header is in line {line}; the title above it is not sent"));
    }
    let is_number = |name: &&String| name.starts_with(char::is_numeric) && name.parse::<f64>().is_ok();
    if let Some(number) = names.iter().find(is_number) {
        warnings.push(format!(
            "line {line} is taken as the header and not sent, although {number} looks like data"
        ));
    }
    if let [only] = names
        && only.contains([',', ';', '\t', '|'])
    {
        warnings.push(format!("there is only one column, {only:?}; '--separator' chooses another separator"));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(text: &str) -> Result<(char, String), String> {
        let layout = find(text.as_bytes(), true, None, false)?.unwrap().layout;
        Ok((layout.separator.into(), layout.names.join("|")))
    }

    #[test]
    fn the_separator_and_the_header_are_found() {
        for (text, separator, names) in [
            ("a,b\n1,2", ',', "a|b"),
            ("a;b, in EUR;c\n1;2;3\n", ';', "a|b, in EUR|c"),
            ("\r\n\"a\"\t\"b\"\t\t\r\n1,5\t2\t\t\r\n", '\t', "a|b"),
            ("sep=|\na|b\n", '|', "a|b"),
            ("Sales;;\n;;\na;b;c\n1;2;3\n", ';', "a|b|c"),
            ("Sales, March\n\na,b,c\n1,2,3\n", ',', "a|b|c"),
            ("Sales, March\na;b;c\n1;2;3\n", ';', "a|b|c"),
            ("name\nSmith, John\nDoe, Jane\n", ',', "name"),
            (",a\n0,x\n", ',', "|a"),
            ("\n\n", ',', ""),
        ] {
            assert_eq!(header(text), Ok((separator, names.to_owned())), "{text:?}");
        }
    }

    #[test]
    fn a_bad_row_does_not_mislead_a_lenient_search() {
        for text in [&b"Sales\na,b\n1,2\n3,4,5\n6,7\n"[..], b"a,b\ncaf\xe9,2\n", b"a,b\n1,2,3\n4,5\n"] {
            assert_eq!(find(text, false, None, true).unwrap().unwrap().layout.names, ["a", "b"], "{text:?}");
        }
    }

    #[test]
    fn a_header_that_may_be_a_title_is_pointed_out() {
        let warns =
            |text: &str| !find(text.as_bytes(), true, None, false).unwrap().unwrap().warnings.is_empty();
        assert!(
            [",Sales\nid,name\n1,Anna\n", "Report\n\nname\nAnna\n", "Account:;DE12\nDay;Sum\nMon;5\n"]
                .map(warns)
                == [true; 3]
        );
        assert!(["a,b\nx,y\nz,w\n", "a,b\nx,1\nz,2\n", "a\n\nx\n\ny\n"].map(warns) == [false; 3]);
    }

    #[test]
    fn what_is_ambiguous_is_refused_with_its_cause() {
        for (text, cause) in [
            ("a,b;c\n1,2;3\n", "--separator"),
            ("a,b,a\n1,2,3\n", "twice"),
            ("a,,c\n1,2,3\n", "column 2"),
            ("Sales\n2025;2026\n1;2\n", "title"),
            ("\"a,b\n1,2\n", "never closed"),
        ] {
            assert!(header(text).is_err_and(|why| why.contains(cause)), "{text:?}: {:?}", header(text));
        }
    }
}
