//! `--csv`: a header row, and one row for each record whose value is a JSON object.

use std::borrow::Cow;
use std::collections::HashMap;

use klamm_json::scan;
use klamm_query::{DEPTH_MAX, Input, Printed, Query};

use crate::exit::usage;
use crate::format::output::FormatError;
use crate::output::Output;

/// Values that are nested more deeply are rare, and scanning them would take much of the stack.
const CELL_DEPTH_MAX: usize = DEPTH_MAX / 10;
/// Further fields without a column are not named.
const NAMED_FIELDS_MAX: usize = 20;

#[derive(Clone, Default)]
pub struct CsvTable {
    columns: Vec<Column>,
    /// The index of the column of each field.
    by_name: HashMap<Vec<u8>, usize>,
    /// Whether the user has chosen the columns. Otherwise they are the fields of the first record.
    is_chosen: bool,
    has_header: bool,
    has_rows: bool,
    /// The fields that have no column, and how many of them have been reported.
    left_out: Vec<String>,
    reported: usize,
}

#[derive(Clone)]
struct Column {
    name: String,
    /// In place of the field of that name.
    query: Option<Query>,
    was_found: bool,
}

impl CsvTable {
    /// `columns` is one CSV row of field names, and of jq expressions that begin with `.` or `$`.
    pub fn new(columns: Option<&str>) -> anyhow::Result<Self> {
        let mut table = Self { is_chosen: columns.is_some(), ..Self::default() };
        let Some(columns) = columns else { return Ok(table) };
        let mut reader = csv::ReaderBuilder::new();
        let mut reader = reader.has_headers(false).trim(csv::Trim::All).from_reader(columns.as_bytes());
        let names = reader.records().next().and_then(Result::ok);
        let names = names.filter(|names| names.iter().all(|name| !name.is_empty()));
        for name in &names.ok_or_else(|| usage("'--columns' has an empty name: write them as in id,name"))? {
            let query = name.starts_with(['.', '$']).then(|| Query::compile(name)).transpose();
            let query = query.map_err(|why| usage(format!("'--columns': {name}: {why}")))?;
            let name = if query.is_some() { &name[1..] } else { name };
            if table.columns.iter().any(|column| column.name == name) {
                return Err(usage(format!("'--columns' has two columns with the name {name}")));
            }
            table.add_column(name, query);
        }
        Ok(table)
    }

    fn add_column(&mut self, name: &str, query: Option<Query>) {
        if query.is_none() && self.by_name.insert(name.into(), self.columns.len()).is_some() {
            return;
        }
        self.columns.push(Column { name: name.to_owned(), was_found: false, query });
    }

    /// Appends the record's row, after the header if it is the first. A tombstone has no row, unless every column is an
    /// expression. On an error, appends nothing.
    pub(super) fn write(&mut self, input: &Input<'_>, out: &mut Vec<u8>) -> Result<(), FormatError> {
        let mut fields = Vec::new();
        if !self.is_chosen || !self.by_name.is_empty() {
            let Some(value) = input.value else { return Ok(()) };
            fields = fields_of(value)?;
        }
        if self.columns.is_empty() {
            if fields.is_empty() {
                return Err(FormatError::Record("its value has no fields to name the columns".to_owned()));
            }
            fields.iter().for_each(|(name, _)| self.add_column(name, None));
        }
        let cells = self.cells(&fields, input)?;
        self.write_header(out);
        self.has_rows = true;
        let start = out.len();
        out.extend_from_slice(cells.join(",").as_bytes());
        // An empty line would be no row.
        out.extend_from_slice(if out.len() == start { b"\"\"\n" } else { b"\n" });
        Ok(())
    }

    fn cells<'v>(
        &mut self,
        fields: &[(Cow<'_, str>, &'v str)],
        input: &Input<'_>,
    ) -> Result<Vec<Cow<'v, str>>, FormatError> {
        let mut cells = vec![Cow::Borrowed(""); self.columns.len()];
        for (index, (name, json)) in fields.iter().enumerate() {
            let is_in_order =
                self.columns.get(index).is_some_and(|it| it.name == *name && it.query.is_none());
            match if is_in_order { Some(&index) } else { self.by_name.get(name.as_bytes()) } {
                Some(&column) => {
                    self.columns[column].was_found = true;
                    cells[column] = cell_of_json(json);
                }
                None if self.is_chosen || self.left_out.len() > NAMED_FIELDS_MAX => {}
                None if self.left_out.iter().any(|known| known == name) => {}
                None => self.left_out.push(name.to_string()),
            }
        }
        for (column, place) in self.columns.iter_mut().zip(&mut cells) {
            let Some(query) = &column.query else { continue };
            let mut count = 0;
            let evaluated = query.each(input, |result| {
                count += 1;
                column.was_found |= !matches!(result, Printed::Json(b"null"));
                let text = String::from_utf8_lossy(result.bytes());
                let is_string = matches!(result, Printed::String(_));
                *place = if is_string { cell(&text) } else { cell_of_json(&text) }.into_owned().into();
            })?;
            let why = evaluated.err().or_else(|| (count > 1).then(|| "it has several results".to_owned()));
            if let Some(why) = why {
                return Err(FormatError::Record(format!("the column {}: {why}", column.name)));
            }
        }
        Ok(cells)
    }

    /// Appends the header, once, if the columns are known.
    pub(super) fn write_header(&mut self, out: &mut Vec<u8>) {
        if self.columns.is_empty() || std::mem::replace(&mut self.has_header, true) {
            return;
        }
        let heading = |column: &Column| match cell(&column.name) {
            Cow::Borrowed("") => "\"\"".to_owned(),
            name => name.into_owned(),
        };
        out.extend_from_slice(self.columns.iter().map(heading).collect::<Vec<_>>().join(",").as_bytes());
        out.push(b'\n');
    }

    /// Warns of the fields without a column that have appeared since the last call.
    pub(super) fn report_left_out(&mut self, output: &mut Output) {
        let new = &self.left_out[std::mem::replace(&mut self.reported, self.left_out.len())..];
        if !new.is_empty() {
            let more = if self.left_out.len() > NAMED_FIELDS_MAX { " and perhaps more" } else { "" };
            output.warn(format_args!(
                "fields without a column are left out: {}{more}; the first record has named the columns, and \
                 '--columns' chooses others",
                new.join(", ")
            ));
        }
    }

    pub(super) fn report_unused_columns(&self, output: &mut Output) {
        for Column { name, query, .. } in self.columns.iter().filter(|it| self.has_rows && !it.was_found) {
            if query.is_some() {
                output.warn(format_args!("'--columns': {name} is null for every record"));
                continue;
            }
            let hint =
                if name.contains('.') { format!("; for a nested one, write .{name}") } else { String::new() };
            output.warn(format_args!("'--columns': no record has a field {name}{hint}"));
        }
    }
}

/// The name and the JSON text of each field.
fn fields_of(value: &[u8]) -> Result<Vec<(Cow<'_, str>, &str)>, FormatError> {
    let mut fields = Vec::new();
    let text = |bytes| str::from_utf8(bytes).unwrap_or_default();
    let scanned = str::from_utf8(value).ok().and_then(|_| {
        scan::members(value, CELL_DEPTH_MAX, |key, json| fields.push((unquoted(text(key.text)), text(json))))
    });
    let why = "its value is not a JSON object; --columns '$key,$offset' or --jq can print other records";
    scanned.map(|()| fields).ok_or_else(|| FormatError::Record(why.to_owned()))
}

/// The text of a valid JSON string, given what is between its quotes.
fn unquoted(content: &str) -> Cow<'_, str> {
    if !content.contains('\\') {
        return content.into();
    }
    serde_json::from_str::<String>(&format!("\"{content}\"")).unwrap_or_default().into()
}

/// A reader that guesses the separator could take an unquoted `;` for it.
fn cell(text: &str) -> Cow<'_, str> {
    match crate::csv::cell(text) {
        Cow::Borrowed(plain) if plain.contains(';') => format!("\"{plain}\"").into(),
        cell => cell,
    }
}

fn cell_of_json(json: &str) -> Cow<'_, str> {
    match json.as_bytes() {
        b"null" => "".into(),
        [b'"', ..] => match unquoted(&json[1..json.len() - 1]) {
            Cow::Borrowed(text) => cell(text),
            Cow::Owned(text) => cell(&text).into_owned().into(),
        },
        [b'[' | b'{', ..] => cell(json),
        _ => json.into(),
    }
}
