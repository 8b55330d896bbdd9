//! Finds the separator and the header in the first rows of a file, as spreadsheets save it.

use klamm_cli_base::csv::{SEPARATORS, named_separator};
use klamm_cli_base::text_file::NOT_UTF8;
use klamm_types::plural;

use super::first_row::{self, Verdict};
use super::rows::line_count;
use super::sample::{Row, Sample, TITLE_ROWS_MAX, names_of};
use super::{CsvOptions, Layout};

/// The number of rows that are examined.
const SAMPLE_ROWS: usize = 40;
/// So many are searched for a table below a first row of one column.
const SEARCHED_ROWS: usize = 1_000;

#[derive(Debug)]
pub(super) struct Header {
    pub(super) layout: Layout,
    /// The number of bytes up to the first row after it.
    pub(super) length: usize,
    pub(super) warnings: Vec<String>,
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
        None => possible_separators(&bytes[start..], options.has_decimal_commas),
    };
    let samples_from = |start: usize| -> Vec<Sample> {
        separators
            .iter()
            .map(|separator| Sample::of(bytes, start, is_last, *separator, options, SAMPLE_ROWS))
            .collect()
    };
    let mut samples = samples_from(start);
    if let Some(names) = &options.names {
        return (is_last || !samples[0].rows.is_empty())
            .then(|| without_header(&samples, names, start))
            .transpose();
    }
    let mut has_comments = false;
    if let Some(comments) = Comments::of(&bytes[start..], &samples).filter(|_| search != Search::Continued) {
        let below = samples_from(start + comments.length);
        if !is_last
            && below.iter().any(Sample::is_too_short)
            && (comments.are_prose || search == Search::Strict)
        {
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
    }
    if search == Search::Strict {
        let longer = sample
            .header()
            .is_none()
            .then(|| Sample::of(bytes, start, is_last, sample.separator, options, SEARCHED_ROWS));
        check_title(bytes, longer.as_ref().unwrap_or(sample), index)?;
    }
    if index >= sample.rows.len() {
        return without_rows(bytes, start).map(Some);
    }
    let doubt = if search == Search::Continued { None } else { check_names(bytes, sample, index, options)? };
    let mut header = header_at(bytes, start, sample, index, has_comments, options)?;
    header.warnings.extend(doubt);
    Ok(Some(header))
}

/// The header of an input in which no row ends after `start`.
fn without_rows(bytes: &[u8], start: usize) -> Result<Header, String> {
    if bytes[start..].iter().all(|byte| byte.is_ascii_whitespace() || b",;".contains(byte)) {
        return Ok(empty(bytes));
    }
    Err("a quote in the header is never closed".to_owned())
}

/// Fails if the row at `index` is evidently data, or has another separator. Returns a warning if it may be data.
fn check_names(
    bytes: &[u8],
    sample: &Sample,
    index: usize,
    options: &CsvOptions,
) -> Result<Option<String>, String> {
    let (row, below) = (&sample.rows[index], &sample.rows[index + 1..]);
    let line = line_of(bytes, row);
    let bars = |row: &Row| row.cells.iter().map(|cell| cell.matches('|').count()).sum::<usize>();
    let has_bars = bars(row) > 0 && !below.is_empty() && below.iter().all(|other| bars(other) == bars(row));
    if has_bars && row.width() == 1 && options.separator.is_none() {
        return Err(
            "each row has one cell with '|'; \"--separator '|'\" splits them, and '--separator ,' does not"
                .to_owned(),
        );
    }
    let remedy = "'--names a,b' reads a table that has no header";
    match first_row::judge(row, below) {
        Verdict::Header => Ok(None),
        Verdict::Doubtful(cell) => Ok(Some(format!(
            "line {line} is taken as the header, although {} looks like data; {remedy}",
            options.excerpt(cell)
        ))),
        Verdict::Data(cell) => Err(format!(
            "line {line} is no header, since {} looks like data, so no row was sent; {remedy}; if it is one, give \
             '--skip-lines {line} --names {}'",
            options.excerpt(cell),
            suggested_names(row, options)
        )),
    }
}

/// The first lines, which begin with `#`.
struct Comments {
    length: usize,
    are_prose: bool,
}

impl Comments {
    /// `None` also if they are more likely a header and rows, as `samples` have them.
    fn of(bytes: &[u8], samples: &[Sample]) -> Option<Self> {
        let lines: Vec<&[u8]> = lines_of(bytes).take_while(|line| line.starts_with(b"#")).collect();
        let are_prose =
            lines.len() > 1 && lines.iter().all(|line| line.get(1).is_none_or(u8::is_ascii_whitespace));
        let length = lines.iter().map(|line| line.len()).sum();
        (length > 0 && (are_prose || !choose(samples).is_ok_and(is_table)))
            .then_some(Self { length, are_prose })
    }
}

fn is_table((sample, header): (&Sample, usize)) -> bool {
    sample.header().is_some() && sample.is_regular(header)
}

fn possible_separators(bytes: &[u8], has_decimal_commas: bool) -> Vec<u8> {
    let has_semicolons = || lines_of(bytes).take(SAMPLE_ROWS).all(|line| line.contains(&b';'));
    if has_decimal_commas && has_semicolons() {
        vec![b';']
    } else {
        SEPARATORS.map(|separator| separator as u8).to_vec()
    }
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
fn without_header(samples: &[Sample], names: &[String], length: usize) -> Result<Header, String> {
    let fitting = |sample: &Sample| sample.rows.iter().filter(|row| row.fits(names.len())).count();
    let most = samples.iter().map(fitting).max().unwrap_or(0);
    let best: Vec<&Sample> = samples.iter().filter(|sample| fitting(sample) == most).collect();
    if let ([first, second, ..], true) = (&best[..], most > 0 && names.len() > 1) {
        return Err(both_separate(first, second));
    }
    let separator = best.first().map_or(b',', |sample| sample.separator);
    let layout = Layout { separator, is_spaced: false, names: names.to_vec(), types: Vec::new() };
    Ok(Header { layout, length, warnings: Vec::new() })
}

fn both_separate(first: &Sample, second: &Sample) -> String {
    let [first, second] = [first, second].map(|sample| sample.separator.escape_ascii());
    format!("both '{first}' and '{second}' may separate its columns; choose one with '--separator'")
}

fn header_at(
    bytes: &[u8],
    start: usize,
    sample: &Sample,
    index: usize,
    has_comments: bool,
    options: &CsvOptions,
) -> Result<Header, String> {
    let row = &sample.rows[index];
    check_encoding(&bytes[..row.end], start)?;
    let line = line_of(bytes, row);
    let names = names_of(row).map_err(|column| {
        let why = match row.cells[column].trim() {
            "" => format!("has no name for column {}", column + 1),
            _ if options.is_confidential => format!("repeats a name in column {}", column + 1),
            name => format!("has the name {name:?} twice"),
        };
        format!(
            "the header in line {line} {why}; '--skip-lines {line} --names {}' gives the columns other names; if that \
             line is a title, '--skip-lines {line}' alone leaves it out; if it is data, '--names' alone sends it",
            suggested_names(row, options)
        )
    })?;
    let is_spaced = names.len() > 1 && row.cells[1..names.len()].iter().all(|cell| cell.starts_with(' '));
    let mut warnings = warnings(&names, line, index > 0 || has_comments, options);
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
        if split.len() * 2 >= sample.rows.len().max(2) {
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

/// Fails if a wider table begins below the row that would be the `header`. Its rows would be refused, and the others sent.
fn check_title(bytes: &[u8], sample: &Sample, header: usize) -> Result<(), String> {
    let Some(width) = sample.rows.get(header).map(Row::width) else { return Ok(()) };
    let begins_table = |index: &usize| {
        let (row, below) = (&sample.rows[*index], &sample.rows[*index + 1..]);
        let fitting = |width: usize| below.iter().filter(|row| row.fits(width)).count();
        row.width() > width
            && row.has_only_names()
            && below.first().is_some_and(|next| next.fits(row.width()))
            && fitting(row.width()) >= fitting(width)
    };
    let end = if width > 1 { sample.rows.len().min(TITLE_ROWS_MAX + 1) } else { sample.rows.len() };
    let Some(index) = (header + 1..end).find(begins_table) else { return Ok(()) };
    let line = line_of(bytes, &sample.rows[index]);
    Err(format!(
        "a wider table begins in line {line}; '--skip-lines {}' leaves out the title above it, and a cell that contains \
         '{}' needs quotes",
        line - 1,
        sample.separator.escape_ascii()
    ))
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
    // Nothing speaks for a title if the first row is a header.
    if tables
        .iter()
        .any(|(sample, index)| *index == 0 && sample.is_regular(0) && sample.rows[0].has_only_names())
    {
        tables.retain(|(_, index)| *index == 0);
    }
    if let [(first, _), (second, _), ..] = tables[..] {
        return Err(both_separate(first, second));
    }
    Ok(tables.first().copied().unwrap_or((&samples[0], 0)))
}

/// An argument of `--names` that differs from the header as little as it can.
fn suggested_names(row: &Row, options: &CsvOptions) -> String {
    const NAMED_MAX: usize = 30;
    if options.is_confidential {
        return "a,b".to_owned();
    }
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

fn warnings(names: &[String], line: u64, has_title: bool, options: &CsvOptions) -> Vec<String> {
    let mut warnings = Vec::new();
    if has_title {
        warnings.push(format!("the header is in line {line}; the title above it is not sent"));
    }
    if let [only] = names
        && let Some(other) = only.chars().find(|character| ",;\t|".contains(*character))
    {
        let (only, other) = (options.excerpt(only), other.escape_default());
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
            ("id;sum;n\n1;5,00;a\n2;7,50;b\n", ';', "id|sum|n"),
            ("#,name\n#1,Ann\n#2,Bo\nx,y\n", ',', "#|name"),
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
    fn rows_that_look_like_comments_keep_no_shipper_waiting() {
        for text in ["#,name\n#1,Ann\n#2,Bo\n", "#tag\n#a\n#b\n"] {
            assert!(
                find(text.as_bytes(), false, &CsvOptions::default(), Search::Lenient).unwrap().is_some(),
                "{text}"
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
            ("Sales\nNorth\nid,name,sum\n1,Ann,5\nTotal: 1 row\n", "'--skip-lines 2'"),
            ("Sales, Q1\nid,name,sum\n1,Ann,5\nTotal, 1 row\n", "'--skip-lines 1'"),
            ("a,,c\n1,2,3\n", "column 2"),
            ("Sales\n2025;2026\n1;2\n", "title"),
            ("\"a,b\n1,2\n", "never closed"),
        ] {
            assert!(header(text).is_err_and(|why| why.contains(cause)), "{text:?}: {:?}", header(text));
        }
    }
}
