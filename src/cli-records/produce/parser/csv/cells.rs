//! Turns the cells of a row into JSON, by the types of a schema or of their columns, or else by their text.

use std::borrow::Cow;

use csv::ByteRecord;
use klamm_cli_base::csv::unescaped;
use klamm_cli_base::output::cut;
use klamm_cli_base::schemas::FieldTypes;
use klamm_json::{is_plain_number, scan, write_string};
use klamm_types::plural;

use super::rows::{has_stray_quote, line_count};
use super::types::{self, ColumnType, Evidence, Wanted};
use super::{NOT_UTF8, Table};

/// How much of a cell a message quotes.
pub(super) const QUOTED_COLUMNS_MAX: usize = 40;
const NESTED_DEPTH_MAX: usize = 200;

pub(super) struct Column {
    pub(super) name: String,
    /// `"NAME":`
    label: Vec<u8>,
    pub(super) wanted: Option<Wanted>,
    /// Those of the schema.
    types: Option<FieldTypes>,
    /// Whether a cell that does not fit its type has been pointed out.
    has_warned: bool,
}

impl Column {
    pub(super) fn new(name: &str, wanted: Option<Wanted>, types: Option<FieldTypes>) -> Self {
        let mut label = Vec::new();
        write_string(name, &mut label);
        label.push(b':');
        Self { name: name.to_owned(), label, wanted, types, has_warned: false }
    }
}

/// Empty cells at the end do not count.
pub(super) fn has_width(row: &ByteRecord, width: usize) -> bool {
    row.len() >= width && row.iter().skip(width).all(|cell| cell.trim_ascii().is_empty())
}

/// A byte-order mark in the middle of the input begins another file.
pub(super) fn is_header(table: &Table<'_>, row: &ByteRecord) -> bool {
    row.as_slice().starts_with("\u{feff}".as_bytes())
        || row.iter().eq(table.columns.iter().map(|it| it.name.as_bytes()))
}

/// Fails if the row that is written as `text` does not have the table's form.
fn check_row(
    table: &mut Table<'_>,
    row: &ByteRecord,
    text: &[u8],
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    let (separator, width) = (table.layout.separator, table.columns.len());
    let has_quotes = !table.options.is_unquoted && memchr::memchr(b'"', text).is_some();
    let lines = || text.trim_ascii_end().split(|byte| *byte == b'\n');
    if has_quotes && has_stray_quote(text, separator) {
        return Err(format!(
            "text follows a closing quote in this row of {}; a quote is missing, or one inside a cell is not doubled; \
             '--no-quotes' reads quotes as text",
            plural(line_count(text.trim_ascii_end()) + 1, "line")
        ));
    }
    let has_late_quote = has_quotes && row.iter().any(|cell| cell.starts_with(b" \""));
    if !has_width(row, width) {
        let hint = match row.len() > width {
            true if has_late_quote => "; a quote after a space is text, so remove the space".to_owned(),
            true => format!("; a cell that contains '{}' needs quotes", separator.escape_ascii()),
            false => String::new(),
        };
        return Err(format!("the row has {}, and the header {width}{hint}", plural(row.len(), "cell")));
    }
    let is_row = |line: &[u8]| memchr::memchr_iter(separator, line).count() + 1 == width;
    if table.watches.quotes && has_quotes && width > 1 && lines().nth(1).is_some() && lines().all(is_row) {
        table.watches.quotes = false;
        warnings.push(format!(
            "a quoted cell joins {} that each look like a row into one record; '--no-quotes' reads quotes as text",
            plural(lines().count(), "line")
        ));
    } else if table.watches.quotes && has_late_quote && table.layout.is_spaced {
        table.watches.quotes = false;
        warnings.push("a quote after a space is text, and is sent with its cell".to_owned());
    }
    Ok(())
}

/// Appends the object of the row that is written as `text`, or returns why the row is no record.
pub(super) fn write_object(
    table: &mut Table<'_>,
    row: &ByteRecord,
    text: &[u8],
    out: &mut Vec<u8>,
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    check_row(table, row, text, warnings)?;
    let not_utf8 = || format!("the row {NOT_UTF8}");
    let all = str::from_utf8(row.as_slice()).map_err(|_| not_utf8())?;
    let is_header = is_header(table, row);
    if is_header {
        let remedy = match table.options.names {
            Some(_) => "with '--names', a header needs '--skip-lines 1'",
            None => "name several files instead of joining them",
        };
        warnings.push(format!("the row repeats the header, and is sent as a record; {remedy}"));
    }
    let width = table.columns.len();
    out.push(b'{');
    for index in 0..width {
        let cell = row.range(index).and_then(|range| all.get(range)).ok_or_else(not_utf8)?;
        let cell = if table.layout.is_spaced { cell.strip_prefix(' ').unwrap_or(cell) } else { cell };
        out.extend_from_slice(&table.columns[index].label);
        match table.layout.types[index] {
            _ if is_header => write_cell(cell, cell, table.columns[index].types, out),
            ColumnType::Any | ColumnType::AnyNumbers | ColumnType::AnyTexts | ColumnType::AnyMixed => {
                write_untyped(table, index, cell, out, warnings);
            }
            _ => write_of_column(table, index, cell, out, warnings)?,
        }
        out.push(if index + 1 < width { b',' } else { b'}' });
    }
    Ok(())
}

/// For a column that `--types` says nothing of.
#[inline]
fn write_untyped(
    table: &mut Table<'_>,
    index: usize,
    cell: &str,
    out: &mut Vec<u8>,
    warnings: &mut Vec<String>,
) {
    let (column, start) = (&table.columns[index], out.len());
    let has_decimal_commas = table.options.has_decimal_commas;
    match has_decimal_commas.then(|| with_point(cell)).flatten() {
        Some(number) => write_cell(&number, cell, column.types, out),
        // Beside decimal commas, a point separates thousands.
        None if has_decimal_commas && cell.contains('.') => write_cell("", cell, column.types, out),
        None => write_cell(cell, cell, column.types, out),
    }
    let is_text = out[start] == b'"';
    let has_comma =
        || cell.contains(',') && (with_point(cell).is_some() || types::number(cell, true).is_some());
    if is_text && table.watches.decimal_commas && has_comma() {
        table.watches.decimal_commas = false;
        let flag = if cell.contains('.') { "--types auto" } else { "--decimal-comma" };
        warnings.push(format!("{cell} is sent as text; '{flag}' reads such cells as numbers"));
    }
    let kind = &mut table.layout.types[index];
    match (*kind, is_text) {
        _ if column.types.is_some() => {}
        (ColumnType::Any, true) => *kind = ColumnType::AnyTexts,
        (ColumnType::Any, false) => *kind = ColumnType::AnyNumbers,
        (ColumnType::AnyNumbers, true) | (ColumnType::AnyTexts, false) => {
            *kind = ColumnType::AnyMixed;
            if let Some(left) = table.watches.mixed_columns.checked_sub(1) {
                table.watches.mixed_columns = left;
                warnings.push(mixed_warning(&column.name, cell));
            }
        }
        _ => {}
    }
}

#[cold]
fn mixed_warning(column: &str, cell: &str) -> String {
    let example = if cell.is_empty() {
        "an empty cell, which is text".to_owned()
    } else {
        cut(cell, QUOTED_COLUMNS_MAX)
    };
    format!(
        "column {column} has both numbers and text (here {example}), and comparisons take any text for greater than a \
         number; '--types auto' gives each column one type"
    )
}

pub(super) fn mark_warning(Column { name, wanted, .. }: &Column) -> String {
    let how = if *wanted == Some(Wanted::Number) {
        "is read with decimal points; '--decimal-comma' reads it with decimal commas".to_owned()
    } else {
        format!(
            "is sent as text; '--types auto,{name}=number' reads it with decimal points, and '--decimal-comma' with \
             decimal commas"
        )
    };
    format!("in column {name}, a mark may separate thousands or a fraction, so it {how}")
}

/// A cell that does not have a type which was given is an error. One that does not have a chosen type is text.
fn write_of_column(
    table: &mut Table<'_>,
    index: usize,
    cell: &str,
    out: &mut Vec<u8>,
    warnings: &mut Vec<String>,
) -> Result<(), String> {
    let (column, kind) = (&mut table.columns[index], &mut table.layout.types[index]);
    let is_given = matches!(column.wanted, Some(Wanted::Number | Wanted::Boolean));
    let (name, trimmed) = (&column.name, cell.trim());
    let mut warning = None;
    let json: Option<Cow<'_, str>> = match *kind {
        ColumnType::Text => {
            write_string(unescaped(cell), out);
            return Ok(());
        }
        _ if trimmed.is_empty() => Some("null".into()),
        _ if is_given && types::is_missing(trimmed) => {
            warning = Some(format!("{trimmed} in column {name} is sent as null"));
            Some("null".into())
        }
        ColumnType::Boolean => types::boolean(trimmed).map(Cow::from),
        _ if types::is_integer(trimmed) => Some(trimmed.into()),
        _ => {
            let is_ambiguous = settle_mark(kind, trimmed, table.options.has_decimal_commas);
            warning = is_ambiguous.then(|| mark_warning(column));
            let has_comma = *kind == ColumnType::NumberWithComma;
            let in_any_spelling =
                || any_number(&types::ungrouped(&unescaped(trimmed).replace(' ', "'"), has_comma)?);
            if is_given {
                in_any_spelling()
            } else {
                types::number(trimmed, has_comma).filter(|_| !is_ambiguous)
            }
            .map(Cow::from)
        }
    };
    if let Some(json) = json {
        out.extend_from_slice(json.as_bytes());
    } else {
        let expected = if *kind == ColumnType::Boolean { "true or false" } else { "a number" };
        let why = format!("{:?} in column {name} is not {expected}", cut(cell, QUOTED_COLUMNS_MAX));
        if is_given {
            return Err(format!("{why}; '--types {name}=text' takes any cell"));
        }
        let remedy = format!("'--types auto,{name}=text' sends all so");
        warning.get_or_insert(format!("{why} like the earlier cells, and is sent as text; {remedy}"));
        write_string(unescaped(cell), out);
    }
    warnings.extend(warning.filter(|_| !std::mem::replace(&mut column.has_warned, true)));
    Ok(())
}

/// Lets `cell` show the decimal mark of a column that has had only integers. Returns whether it is a number either way.
fn settle_mark(kind: &mut ColumnType, cell: &str, has_decimal_commas: bool) -> bool {
    if *kind != ColumnType::Integer {
        return false;
    }
    let mut evidence = Evidence::default();
    evidence.add(cell);
    let (shown, doubt) = evidence.choose(Some(Wanted::Number), has_decimal_commas);
    if doubt.is_none() {
        *kind = shown;
    }
    doubt.is_some()
}

/// Whether a row that is written as `text` has no data. Spaces in quotes are data, and so is a lone `""`.
pub(super) fn is_empty(row: &ByteRecord, text: &[u8]) -> bool {
    let cells = row.as_slice();
    cells.trim_ascii().is_empty() && (!text.contains(&b'"') || (cells.is_empty() && row.len() > 1))
}

/// `2.5` for `2,5`.
fn with_point(cell: &str) -> Option<String> {
    let (whole, fraction) = cell.split_once(',')?;
    let is_digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    (is_digits(whole.strip_prefix('-').unwrap_or(whole)) && is_digits(fraction))
        .then(|| format!("{whole}.{fraction}"))
}

/// `number` is the text to try as a number.
#[inline]
fn write_cell(number: &str, cell: &str, types: Option<FieldTypes>, out: &mut Vec<u8>) {
    match types {
        None if is_plain_number(number.as_bytes()) => out.extend_from_slice(number.as_bytes()),
        None => write_string(unescaped(cell), out),
        Some(types) => write_typed(number, cell, types, out),
    }
}

/// A cell that has none of the types is written as a string, which the schema then rejects by name.
fn write_typed(number: &str, cell: &str, types: FieldTypes, out: &mut Vec<u8>) {
    let truth = types::boolean(cell);
    let is_nested = || cell.starts_with(['[', '{']) && scan::is_portable(cell.as_bytes(), NESTED_DEPTH_MAX);
    if types.null && cell.is_empty() {
        out.extend_from_slice(b"null");
    } else if types.number && is_plain_number(number.as_bytes()) {
        out.extend_from_slice(number.as_bytes());
    } else if let Some(truth) = truth.filter(|_| types.boolean) {
        out.extend_from_slice(truth.as_bytes());
    } else if types.nested && is_nested() {
        out.extend_from_slice(cell.as_bytes());
    } else if let Some(number) = (types.number && !types.string).then(|| any_number(number)).flatten() {
        out.extend_from_slice(number.as_bytes());
    } else {
        write_string(unescaped(cell), out);
    }
}

fn is_json_number(text: &str) -> bool {
    scan::number(text.as_bytes()).is_ok_and(<[u8]>::is_empty)
}

/// The JSON for a number in any spelling, such as `007`, `+5` or `.5`.
fn any_number(text: &str) -> Option<String> {
    let text = unescaped(text.trim());
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    unsigned.trim_start_matches('.').chars().next().filter(char::is_ascii_digit)?;
    let significant = unsigned.trim_start_matches('0');
    let zero = if significant.starts_with(|first: char| first.is_ascii_digit()) { "" } else { "0" };
    let number = format!("{}{zero}{significant}", if text.starts_with('-') { "-" } else { "" });
    is_json_number(&number).then_some(number)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn json(cell: &str, types: Option<FieldTypes>) -> String {
        let mut out = Vec::new();
        write_cell(cell, cell, types, &mut out);
        String::from_utf8(out).unwrap()
    }

    #[test]
    fn a_cell_is_a_number_only_if_that_keeps_its_text() {
        for number in ["0", "-7", "12.50", "1.5e-7", "2E+3", "999999999999999"] {
            assert_eq!(json(number, None), number);
        }
        for text in
            ["007", "+1", "-0", "1.", ".5", "12E3", "1 ", "4111111111111111", "true", "null", "", "NaN"]
        {
            assert_eq!(json(text, None), format!("{text:?}"));
        }
        assert_eq!(json("'-7", None), "\"-7\"");
    }

    #[test]
    fn a_schema_decides_the_type() {
        let none = FieldTypes::default();
        for (cell, types, expected) in [
            ("12", FieldTypes { string: true, ..none }, "\"12\""),
            ("", FieldTypes { string: true, ..none }, "\"\""),
            ("", FieldTypes { number: true, null: true, ..none }, "null"),
            ("-007.50", FieldTypes { number: true, ..none }, "-7.50"),
            ("4111111111111111", FieldTypes { number: true, ..none }, "4111111111111111"),
            ("007", FieldTypes { number: true, string: true, ..none }, "\"007\""),
            ("TRUE", FieldTypes { boolean: true, ..none }, "true"),
            ("[1]", FieldTypes { nested: true, ..none }, "[1]"),
        ] {
            assert_eq!(json(cell, Some(types)), expected, "{cell:?}");
        }
    }
}
