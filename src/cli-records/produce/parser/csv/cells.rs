//! Turns the cells of a row into JSON, by the types of a schema or else by their text.

use csv::ByteRecord;
use klamm_cli_base::csv::unescaped;
use klamm_cli_base::format::json::write_string;
use klamm_cli_base::schemas::FieldTypes;
use klamm_json::scan;
use klamm_types::plural;

use super::rows::{has_stray_quote, line_count};
use super::{NOT_UTF8, Table};

/// Most programs that read JSON would round a longer integer.
const INTEGER_DIGITS_MAX: usize = 15;
const NESTED_DEPTH_MAX: usize = 200;

pub(super) struct Column {
    name: String,
    /// `"NAME":`
    label: Vec<u8>,
    types: Option<FieldTypes>,
}

impl Column {
    pub(super) fn new(name: &str, types: Option<FieldTypes>) -> Self {
        let mut label = Vec::new();
        write_string(name, &mut label);
        label.push(b':');
        Self { name: name.to_owned(), label, types }
    }
}

/// Appends the object of the row that is written as `text`. Returns a warning, or why the row is no record.
pub(super) fn write_object(
    table: &mut Table,
    row: &ByteRecord,
    text: &[u8],
    out: &mut Vec<u8>,
) -> Result<Option<String>, String> {
    if has_stray_quote(text, table.layout.separator) {
        return Err(format!(
            "text follows a closing quote in this row of {}; a quote is missing, or one inside a cell is not doubled",
            plural(line_count(text.trim_ascii_end()) + 1, "line")
        ));
    }
    let not_utf8 = || format!("the row {NOT_UTF8}");
    let width = table.columns.len();
    if row.len() != width
        && (row.len() < width || row.iter().skip(width).any(|cell| !cell.trim_ascii().is_empty()))
    {
        let hint = format!("; a cell that contains '{}' needs quotes", table.layout.separator.escape_ascii());
        let hint = if row.len() > width { hint.as_str() } else { "" };
        return Err(format!("the row has {}, and the header {width}{hint}", plural(row.len(), "cell")));
    }
    let all = str::from_utf8(row.as_slice()).map_err(|_| not_utf8())?;
    // A byte-order mark in the middle of the input begins another file.
    let is_header =
        all.starts_with('\u{feff}') || row.iter().eq(table.columns.iter().map(|it| it.name.as_bytes()));
    let mut warning = is_header.then(|| {
        "the row repeats the header, and is sent as a record; name several files instead of joining them"
            .to_owned()
    });
    out.push(b'{');
    for (index, column) in table.columns.iter().enumerate() {
        let cell = row.range(index).and_then(|range| all.get(range)).ok_or_else(not_utf8)?;
        let cell = if table.layout.is_spaced { cell.strip_prefix(' ').unwrap_or(cell) } else { cell };
        out.extend_from_slice(&column.label);
        let with_point =
            (table.has_decimal_commas || table.watches_commas).then(|| with_point(cell)).flatten();
        match with_point {
            Some(number) if table.has_decimal_commas => write_cell(&number, cell, column.types, out),
            Some(_) => {
                table.watches_commas = false;
                warning =
                    Some(format!("{cell} is sent as text; '--decimal-comma' reads such cells as numbers"));
                write_cell(cell, cell, column.types, out);
            }
            // Beside decimal commas, a point separates thousands.
            None if table.has_decimal_commas && cell.contains('.') => write_cell("", cell, column.types, out),
            None => write_cell(cell, cell, column.types, out),
        }
        out.push(if index + 1 < width { b',' } else { b'}' });
    }
    Ok(warning)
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
        None if is_plain_number(number) => out.extend_from_slice(number.as_bytes()),
        None => write_string(unescaped(cell), out),
        Some(types) => write_typed(number, cell, types, out),
    }
}

/// A cell that has none of the types is written as a string, which the schema then rejects by name.
fn write_typed(number: &str, cell: &str, types: FieldTypes, out: &mut Vec<u8>) {
    let truth = ["true", "false"].into_iter().find(|truth| cell.eq_ignore_ascii_case(truth));
    let is_nested = || cell.starts_with(['[', '{']) && scan::is_valid(cell.as_bytes(), NESTED_DEPTH_MAX);
    if types.null && cell.is_empty() {
        out.extend_from_slice(b"null");
    } else if types.number && is_plain_number(number) {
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

/// Whether the text is a JSON number, and is unlikely to be an identifier such as `12E3`.
#[inline]
fn is_plain_number(text: &str) -> bool {
    if !text.starts_with(|first: char| first.is_ascii_digit() || first == '-') || !is_json_number(text) {
        return false;
    }
    let unsigned = text.strip_prefix('-').unwrap_or(text).as_bytes();
    let digits = unsigned.iter().take_while(|byte| byte.is_ascii_digit()).count();
    match &unsigned[digits..] {
        [] => digits <= INTEGER_DIGITS_MAX && text != "-0",
        [b'e' | b'E', b'0'..=b'9', ..] => false,
        _ => true,
    }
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
