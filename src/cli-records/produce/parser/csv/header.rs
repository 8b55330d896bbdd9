//! Finds the separator and the header in the first rows of a file, as spreadsheets save it.

use std::collections::BTreeSet;

use klamm_cli_base::csv::{SEPARATORS, named_separator, unescaped};
use klamm_types::plural;

use super::rows::{Rows, line_count};
use super::{CsvOptions, Layout, NOT_UTF8};

/// The number of rows that are examined.
const SAMPLE_ROWS: usize = 40;
/// So many are searched for a table below a first row of one column.
const SEARCHED_ROWS: usize = 1_000;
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Search {
    Strict,
    /// Bad rows do not disturb it.
    Lenient,
    /// Also lenient, in rows that have been sent already.
    Continued,
}

/// `None` if more input is needed. An input without any row has a header without names.
pub(super) fn find(
    bytes: &[u8],
    is_last: bool,
    options: &CsvOptions,
    search: Search,
) -> Result<Option<Header>, String> {
    let mut start = lines_of(bytes).take(options.skipped_lines).map(<[u8]>::len).sum();
    if options.skipped_lines > 0 && start == bytes.len() {
        return after_skipping_all(bytes, is_last, options.skipped_lines);
    }
    if search == Search::Strict {
        check_encoding(bytes, start)?;
    }
    let first_line = lines_of(&bytes[start..]).next().unwrap_or_default();
    let named = named_separator(String::from_utf8_lossy(first_line).trim_end_matches(['\n', '\r']));
    start += if named.is_some() { first_line.len() } else { 0 };
    let separators = match options.separator.or(named.map(|named| named as u8)) {
        Some(only) => vec![only],
        None => SEPARATORS.map(|separator| separator as u8).to_vec(),
    };
    let samples_from = |start: usize| -> Vec<Sample> {
        separators
            .iter()
            .map(|separator| Sample::of(bytes, start, is_last, *separator, options, SAMPLE_ROWS))
            .collect()
    };
    let mut samples = samples_from(start);
    if let Some(names) = &options.names {
        return Ok((is_last || !samples[0].rows.is_empty()).then(|| without_header(&samples, names, start)));
    }
    let comments: Vec<&[u8]> = lines_of(&bytes[start..]).take_while(|line| line.starts_with(b"#")).collect();
    let is_table = |(sample, index): (&Sample, usize)| sample.header().is_some() && sample.is_regular(index);
    // One such line may be the header.
    let mut has_comments = search != Search::Continued
        && (comments.len() > 1 || (comments.len() == 1 && !choose(&samples).is_ok_and(is_table)));
    if has_comments {
        let below = samples_from(start + comments.iter().map(|line| line.len()).sum::<usize>());
        if !is_last && below.iter().any(Sample::is_too_short) {
            return Ok(None);
        }
        has_comments =
            choose(&below).is_ok_and(|found| is_table(found) && found.0.rows[found.1].has_only_names());
        samples = if has_comments { below } else { samples };
    }
    if !is_last && samples.iter().any(Sample::is_too_short) {
        return Ok(None);
    }
    if search != Search::Strict && !choose(&samples).is_ok_and(is_table) {
        samples.iter_mut().for_each(|sample| sample.is_tolerant = true);
    }
    let (sample, index) = choose(&samples)?;
    if sample.header().is_none() && search != Search::Continued {
        check_single_column(bytes, &samples)?;
        if search == Search::Strict {
            check_single_column(
                bytes,
                &[Sample::of(bytes, start, is_last, sample.separator, options, SEARCHED_ROWS)],
            )?;
        }
    }
    if index >= sample.rows.len() {
        let is_empty = bytes[start..].iter().all(|byte| byte.is_ascii_whitespace() || b",;".contains(byte));
        return is_empty
            .then(|| Some(empty(bytes)))
            .ok_or_else(|| "a quote in the header is never closed".to_owned());
    }
    header_at(bytes, start, sample, index, has_comments).map(Some)
}

fn after_skipping_all(bytes: &[u8], is_last: bool, skipped_lines: usize) -> Result<Option<Header>, String> {
    if is_last && (1..skipped_lines).contains(&lines_of(bytes).count()) {
        return Err(format!("it has fewer than the {} of '--skip-lines'", plural(skipped_lines, "line")));
    }
    Ok(is_last.then(|| empty(bytes)))
}

/// Each with its line ending, which is a lone carriage return if there is no other.
fn lines_of(bytes: &[u8]) -> impl Iterator<Item = &[u8]> {
    let ending = if memchr::memchr(b'\n', bytes).is_some() { b'\n' } else { b'\r' };
    bytes.split_inclusive(move |byte| *byte == ending)
}

/// The number of the line in which `row` ends.
fn line_of(bytes: &[u8], row: &Row) -> u64 {
    line_count(bytes[..row.end].trim_ascii_end()) + 1
}

fn empty(bytes: &[u8]) -> Header {
    let layout = Layout { separator: b',', names: Vec::new(), is_spaced: false, types: Vec::new() };
    Header { layout, length: bytes.len(), warnings: Vec::new() }
}

/// The separator is the one that gives most rows a cell for each name.
fn without_header(samples: &[Sample], names: &[String], length: usize) -> Header {
    let fitting = |sample: &&Sample| sample.rows.iter().filter(|row| row.fits(names.len())).count();
    let separator = samples.iter().rev().max_by_key(fitting).map_or(b',', |sample| sample.separator);
    let layout = Layout { separator, is_spaced: false, names: names.to_vec(), types: Vec::new() };
    Header { layout, length, warnings: Vec::new() }
}

fn header_at(
    bytes: &[u8],
    start: usize,
    sample: &Sample,
    index: usize,
    has_comments: bool,
) -> Result<Header, String> {
    let row = &sample.rows[index];
    check_encoding(&bytes[..row.end], start)?;
    let line = line_of(bytes, row);
    let names = names_of(row).map_err(|why| {
        format!(
            "the header in line {line} {why}; '--skip-lines {line} --names {}' gives the columns other names; if that \
             line is a title, '--skip-lines {line}' alone leaves it out",
            suggested_names(row)
        )
    })?;
    let is_spaced = names.len() > 1 && row.cells[1..names.len()].iter().all(|cell| cell.starts_with(' '));
    let mut warnings = warnings(&names, line, index > 0 || has_comments);
    warnings.extend(sample.may_be_title(index).then(|| {
        format!(
            "line {line} is taken as the header, although the next row looks like one; if it is a title, \
             '--skip-lines {line}' leaves it out"
        )
    }));
    let layout = Layout { separator: sample.separator, is_spaced, names, types: Vec::new() };
    Ok(Header { layout, length: row.end, warnings })
}

/// Fails if the first row has one column only because it is a title.
fn check_single_column(bytes: &[u8], samples: &[Sample]) -> Result<(), String> {
    for sample in samples {
        let split: Vec<&Row> = sample.rows.iter().filter(|row| row.cells.len() > 1).collect();
        let is_table = |rows: &[Row]| {
            rows.iter().all(|row| row.cells.len() > 1 && row.cells.len() == rows[0].cells.len())
        };
        // The first separator is the one that would be used, and such rows would be refused.
        let is_used = sample.separator == samples[0].separator;
        let splits_most = split.len() * 2 >= sample.rows.len().max(2);
        if splits_most || (is_used && sample.rows.windows(3).any(is_table)) {
            let width = split[split.len() / 2].cells.len();
            let header = split.iter().find(|row| row.cells.len() == width).unwrap_or(&split[0]);
            let other = if sample.separator == b',' { "tab" } else { "," };
            return Err(format!(
                "its first row has one column, and others have '{}'; '--skip-lines {}' leaves out a title above the \
                 header, or give '--separator {other}' if there is only one column",
                sample.separator.escape_ascii(),
                line_of(bytes, header) - 1
            ));
        }
    }
    Ok(())
}

/// What precedes `start` is not read.
fn check_encoding(bytes: &[u8], start: usize) -> Result<(), String> {
    match str::from_utf8(&bytes[start..]) {
        Err(error) if error.error_len().is_some() => {
            Err(format!("line {} {NOT_UTF8}", line_count(&bytes[..start + error.valid_up_to()]) + 1))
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
    Ok(tables.first().copied().unwrap_or((&samples[0], 0)))
}

impl Row {
    fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.trim().is_empty()).count()
    }

    fn has_only_names(&self) -> bool {
        self.cells.iter().all(|cell| !cell.starts_with(' ') && cell.parse::<f64>().is_err())
    }

    fn fits(&self, width: usize) -> bool {
        (self.width()..=self.cells.len()).contains(&width)
    }

    /// The number of cells without empty ones at the end.
    fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
    }
}

impl Sample {
    fn of(
        bytes: &[u8],
        start: usize,
        is_last: bool,
        separator: u8,
        options: &CsvOptions,
        rows_max: usize,
    ) -> Self {
        let mut sample = Self { separator, rows: Vec::new(), is_tolerant: false };
        let mut rows = Rows::new(&bytes[start..], is_last, separator, options.is_unquoted);
        while let Some((row, place)) = rows.next().filter(|_| sample.rows.len() < rows_max) {
            let cells = row.iter().map(|cell| String::from_utf8_lossy(cell).into_owned()).collect();
            let follows_gap = sample.rows.last().is_some_and(|before| before.end < start + place.start);
            let row = Row { cells, follows_gap, end: start + place.end };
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
        let unfit = rows.iter().filter(|row| !row.fits(width)).count();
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

/// An argument of `--names` that differs from the header as little as it can.
fn suggested_names(row: &Row) -> String {
    const NAMED_MAX: usize = 30;
    let mut names = Vec::<String>::new();
    for (number, cell) in (1..).zip(&row.cells[..row.width().min(NAMED_MAX)]) {
        let name = cell.trim().replace([',', '"', '\''], "");
        names.push(match name.as_str() {
            "" => format!("column{number}"),
            _ if names.contains(&name) => format!("{name}_{number}"),
            _ => name,
        });
    }
    let list = names.join(",") + if row.width() > NAMED_MAX { ",…" } else { "" };
    if list.chars().all(|it| it.is_alphanumeric() || "_,.-…".contains(it)) {
        list
    } else {
        format!("\"{list}\"")
    }
}

fn warnings(names: &[String], line: u64, has_title: bool) -> Vec<String> {
    let mut warnings = Vec::new();
    if has_title {
        warnings.push(format!("the header is in line {line}; the title above it is not sent"));
    }
    let is_number = |name: &&String| name.starts_with(char::is_numeric) && name.parse::<f64>().is_ok();
    if let Some(number) = names.iter().find(is_number) {
        warnings.push(format!(
            "line {line} is taken as the header and not sent, although {number} looks like data; '--names a,b' reads a \
             table that has no header"
        ));
    }
    if let [only] = names
        && let Some(other) = only.chars().find(|character| ",;\t|".contains(*character))
    {
        let other = other.escape_default();
        warnings.push(format!("there is only one column, {only:?}; --separator '{other}' splits it"));
    }
    warnings
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header(text: &str) -> Result<(char, String), String> {
        let layout = find(text.as_bytes(), true, &CsvOptions::default(), Search::Strict)?.unwrap().layout;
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
            ("name\nSmith, John\nAnn\nBo\n", ',', "name"),
            ("# by a, b\n# on c, d\nid,name\n1,x\n", ',', "id|name"),
            ("#id,name\n1,x\n2,y\n", ',', "#id|name"),
            (",a\n0,x\n", ',', "|a"),
            ("\n\n", ',', ""),
        ] {
            assert_eq!(header(text), Ok((separator, names.to_owned())), "{text:?}");
        }
    }

    #[test]
    fn a_bad_row_does_not_mislead_a_lenient_search() {
        for text in [&b"Sales\na,b\n1,2\n3,4,5\n6,7\n"[..], b"a,b\ncaf\xe9,2\n", b"a,b\n1,2,3\n4,5\n"] {
            assert_eq!(
                find(text, false, &CsvOptions::default(), Search::Lenient).unwrap().unwrap().layout.names,
                ["a", "b"],
                "{text:?}"
            );
        }
    }

    #[test]
    fn a_header_that_may_be_a_title_is_pointed_out() {
        let warns = |text: &str| {
            !find(text.as_bytes(), true, &CsvOptions::default(), Search::Strict)
                .unwrap()
                .unwrap()
                .warnings
                .is_empty()
        };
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
            ("a,b,a\n1,2,3\n", "twice; '--skip-lines 1 --names a,b,a_3'"),
            ("Sales\nfor May\nid,name\n1,Ann\n2,Bo\nTotal: 2 rows\n", "'--skip-lines 2'"),
            ("a,,c\n1,2,3\n", "column 2"),
            ("Sales\n2025;2026\n1;2\n", "title"),
            ("\"a,b\n1,2\n", "never closed"),
        ] {
            assert!(header(text).is_err_and(|why| why.contains(cause)), "{text:?}: {:?}", header(text));
        }
    }
}
