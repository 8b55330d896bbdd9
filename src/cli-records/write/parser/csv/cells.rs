//! Turns the cells of a row into JSON, by the types of a schema or of their columns, or else by their text.

use std::borrow::Cow;

use csv::ByteRecord;
use klamm_cli_base::csv::unescaped;
use klamm_cli_base::schemas::FieldTypes;
use klamm_cli_base::text_file::{NOT_UTF8, UTF8_MARK};
use klamm_json::{scan, write_string};
use klamm_types::plural;

use super::Table;
use super::rows::{has_stray_quote, line_count};
use super::types::{self, ColumnType, Evidence, Wanted};

const NESTED_DEPTH_MAX: usize = 200;
/// The last day of the year 9999, in days since 1970.
const DAYS_MAX: f64 = 2_932_896.0;

#[derive(Clone, PartialEq)]
pub(super) struct Column {
    name: String,
    /// What follows "column" in a message.
    pub(super) title: String,
    /// What stands for it in a suggested flag.
    pub(super) name_in_flag: String,
    /// `"NAME":`
    label: Vec<u8>,
    pub(super) wanted: Option<Wanted>,
    /// Those of the schema.
    pub(super) types: Option<FieldTypes>,
    /// Whether a look at later rows has found text in it.
    pub(super) has_text: bool,
    /// Whether a cell that does not fit its type has been pointed out.
    has_warned: bool,
}

impl Column {
    pub(super) fn new(name: &str, wanted: Option<Wanted>, types: Option<FieldTypes>) -> Self {
        let mut label = Vec::new();
        write_string(name, &mut label);
        label.push(b':');
        let [name, title, name_in_flag] = [name; 3].map(str::to_owned);
        Self { name, title, name_in_flag, label, wanted, types, has_text: false, has_warned: false }
    }

    /// Makes messages call it by its `number`.
    pub(super) fn conceal_name(&mut self, number: usize) {
        self.title = number.to_string();
        "NAME".clone_into(&mut self.name_in_flag);
    }
}

/// Empty cells at the end do not count.
pub(super) fn has_width(row: &ByteRecord, width: usize) -> bool {
    row.len() >= width && row.iter().skip(width).all(|cell| cell.trim_ascii().is_empty())
}

/// Whether the row has the header's names, as where several files are joined.
pub(super) fn has_names(table: &Table<'_>, row: &ByteRecord) -> bool {
    fn name(cell: &[u8]) -> &[u8] {
        match cell.strip_prefix(UTF8_MARK) {
            // After the mark, the parser has taken the quotes for text.
            Some([b'"', name @ .., b'"'] | name) => name,
            None => cell.trim_ascii(),
        }
    }
    row.iter().zip(&table.columns).all(|(cell, column)| name(cell) == column.name.as_bytes())
        && has_width(row, table.columns.len())
}

/// Whether the row is certainly the header again. A single cell may have its column's name by chance.
pub(super) fn repeats_header(table: &Table<'_>, row: &ByteRecord) -> bool {
    has_names(table, row) && (table.columns.len() > 1 || begins_file(row))
}

pub(super) fn begins_file(row: &ByteRecord) -> bool {
    row.as_slice().starts_with(UTF8_MARK)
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
    if begins_file(row) {
        let why = "another file begins with this row, and its rows are read with the columns of the first; name several files \
                   instead of joining them";
        return Err(why.to_owned());
    }
    check_row(table, row, text, warnings)?;
    let not_utf8 = || format!("the row {NOT_UTF8}");
    let all = str::from_utf8(row.as_slice()).map_err(|_| not_utf8())?;
    let width = table.columns.len();
    if width == 1 && has_names(table, row) {
        let remedy = match table.options.names {
            Some(_) => "with '--names', a header needs '--skip-lines 1'",
            None => "name several files instead of joining them",
        };
        warnings.push(format!("the row may repeat the header, and is sent as a record; {remedy}"));
    }
    out.push(b'{');
    for index in 0..width {
        let cell = table.unspaced(row.range(index).and_then(|range| all.get(range)).ok_or_else(not_utf8)?);
        let column = &table.columns[index];
        out.extend_from_slice(&column.label);
        match (column.types, table.layout.types[index]) {
            (Some(types), _) => {
                write_field(cell, types, table.options.has_decimal_commas, out).map_err(|why| {
                    format!("{:?} in column {} {why}", table.options.excerpt(cell), column.title)
                })?;
            }
            (
                None,
                ColumnType::Any | ColumnType::AnyNumbers | ColumnType::AnyTexts | ColumnType::AnyMixed,
            ) => {
                write_untyped(table, index, cell, out, warnings);
            }
            (None, _) => write_of_column(table, index, cell, out, warnings)?,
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
    let (column, kind) = (&table.columns[index], &mut table.layout.types[index]);
    let number = types::plain_number(cell, table.options.has_decimal_commas);
    match &number {
        Some(number) => out.extend_from_slice(number.as_bytes()),
        None if cell.trim().is_empty() => {
            let has_text = column.has_text || matches!(kind, ColumnType::AnyTexts | ColumnType::AnyMixed);
            return if has_text { write_string(cell, out) } else { out.extend_from_slice(b"null") };
        }
        None => write_string(unescaped(cell), out),
    }
    let is_text = number.is_none();
    let has_comma =
        || cell.contains(',') && (types::with_point(cell).is_some() || types::number(cell, true).is_some());
    if is_text && table.watches.decimal_commas && has_comma() {
        table.watches.decimal_commas = false;
        let flag = if cell.contains('.') { "--types auto" } else { "--decimal-comma" };
        let cell = table.options.excerpt(cell);
        warnings.push(format!("{cell} is sent as text; '{flag}' reads such cells as numbers"));
    }
    match (*kind, is_text) {
        (ColumnType::Any, true) => *kind = ColumnType::AnyTexts,
        (ColumnType::Any, false) => *kind = ColumnType::AnyNumbers,
        (ColumnType::AnyNumbers, true) | (ColumnType::AnyTexts, false) => {
            *kind = ColumnType::AnyMixed;
            if let Some(left) = table.watches.mixed_columns.checked_sub(1) {
                table.watches.mixed_columns = left;
                warnings.push(mixed_warning(&column.title, &table.options.excerpt(cell)));
            }
        }
        _ => {}
    }
}

#[cold]
fn mixed_warning(column: &str, cell: &str) -> String {
    format!(
        "column {column} has both numbers and text (here {cell}), and comparisons take any text for greater than a number; \
         '--types auto' gives each column one type"
    )
}

pub(super) fn mark_warning(Column { title, name_in_flag: name, wanted, .. }: &Column) -> String {
    let how = if *wanted == Some(Wanted::Number) {
        "is read with decimal points; '--decimal-comma' reads it with decimal commas".to_owned()
    } else {
        format!(
            "is sent as text; '--types auto,{name}=number' reads it with decimal points, and '--decimal-comma' with \
             decimal commas"
        )
    };
    format!("in column {title}, a mark may separate thousands or a fraction, so it {how}")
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
    let (title, name, trimmed) = (&column.title, &column.name_in_flag, cell.trim());
    let mut warning = None;
    let json: Option<Cow<'_, str>> = match *kind {
        ColumnType::Text => {
            write_string(unescaped(cell), out);
            return Ok(());
        }
        _ if trimmed.is_empty() => Some("null".into()),
        _ if is_given && types::is_missing(trimmed) => {
            warning = Some(format!("{} in column {title} is sent as null", table.options.excerpt(trimmed)));
            Some("null".into())
        }
        ColumnType::Boolean => types::boolean(trimmed).map(Cow::from),
        _ if types::is_integer(trimmed) => Some(trimmed.into()),
        _ => {
            let is_ambiguous = settle_mark(kind, trimmed, table.options.has_decimal_commas);
            warning = is_ambiguous.then(|| mark_warning(column));
            let has_comma = *kind == ColumnType::NumberWithComma;
            if is_given {
                grouped_number(trimmed, has_comma)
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
        let why = format!("{:?} in column {title} is not {expected}", table.options.excerpt(cell));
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

/// Converts a cell to one of the `types` of its field. One that has none of them is written as a string, which the schema then
/// rejects by name. The error is for a cell that the schema would misread.
fn write_field(
    cell: &str,
    types: FieldTypes,
    has_decimal_commas: bool,
    out: &mut Vec<u8>,
) -> Result<(), &'static str> {
    let number = match (types.string, has_decimal_commas) {
        _ if !types.number => None,
        (true, true) => types::number(cell, true).map(Cow::from),
        (true, false) => types::plain_number(cell, false),
        (false, true) => grouped_number(cell, true).map(Cow::from),
        (false, false) => types::plain_number(cell, false).or_else(|| any_number(cell).map(Cow::from)),
    };
    let is_beyond_dates = |days: &str| types.days && days.parse::<f64>().is_ok_and(|days| days > DAYS_MAX);
    // A schema reads a number in a string with a decimal point.
    let has_point = || cell.contains('.') && unescaped(cell.trim()).parse::<f64>().is_ok();
    match number {
        Some(number) if !is_beyond_dates(&number) => out.extend_from_slice(number.as_bytes()),
        Some(_) if !types.string => {
            return Err("would be a number of days beyond the year 9999; write a date as 2026-03-04");
        }
        None if has_decimal_commas && types.number && !types.string && has_point() => {
            return Err("is not a number with a decimal comma, where a point only separates thousands");
        }
        _ => write_other(cell, types, out),
    }
    Ok(())
}

/// For a cell that is no number.
fn write_other(cell: &str, types: FieldTypes, out: &mut Vec<u8>) {
    let is_nested = || cell.starts_with(['[', '{']) && scan::is_portable(cell.as_bytes(), NESTED_DEPTH_MAX);
    if types.null && cell.is_empty() {
        out.extend_from_slice(b"null");
    } else if types.boolean
        && let Some(truth) = types::boolean(cell)
    {
        out.extend_from_slice(truth.as_bytes());
    } else if types.nested && is_nested() {
        out.extend_from_slice(cell.as_bytes());
    } else {
        write_string(unescaped(cell), out);
    }
}

/// Like [`any_number`], with either decimal mark, and with marks between the thousands.
fn grouped_number(cell: &str, has_comma: bool) -> Option<String> {
    any_number(&types::ungrouped(&unescaped(cell.trim()).replace(' ', "'"), has_comma)?)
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

    fn json(cell: &str, types: FieldTypes, has_decimal_commas: bool) -> Option<String> {
        let mut out = Vec::new();
        write_field(cell, types, has_decimal_commas, &mut out).ok()?;
        String::from_utf8(out).ok()
    }

    #[test]
    fn a_cell_is_a_number_only_if_that_keeps_its_text() {
        for number in ["0", "-7", "12.50", "1.5e-7", "2E+3", "999999999999999"] {
            assert_eq!(types::plain_number(number, false).as_deref(), Some(number));
        }
        for text in [
            "007",
            "+1",
            "-0",
            "1.",
            ".5",
            "12E3",
            "1 ",
            "4111111111111111",
            "true",
            "null",
            "",
            "NaN",
            "'-7",
        ] {
            assert_eq!(types::plain_number(text, false), None, "{text:?}");
        }
    }

    #[test]
    fn beside_decimal_commas_no_point_reaches_a_numeric_field() {
        let number = FieldTypes { number: true, ..FieldTypes::default() };
        for (cell, expected) in
            [("1.200", "1200"), ("12,50", "12.50"), ("'-1 234,5", "-1234.5"), (",5", "0.5")]
        {
            assert_eq!(json(cell, number, true).as_deref(), Some(expected), "{cell}");
        }
        for cell in ["1.5", "1.20", "0.125", ".5", "1.", "+1.5e3", "1234.567", "'-1.5"] {
            assert_eq!(json(cell, number, true), None, "{cell}");
        }
        let text = FieldTypes { string: true, ..FieldTypes::default() };
        assert_eq!(json("1.200", text, true).as_deref(), Some("\"1.200\""));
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
            assert_eq!(json(cell, types, false).unwrap(), expected, "{cell:?}");
        }
    }
}
