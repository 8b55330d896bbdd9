//! `--csv`: a header row, and one row for each record whose value is a JSON object.

use std::borrow::Cow;
use std::collections::HashMap;
use std::io;
use std::sync::Arc;

use klamm_json::scan;
use klamm_query::{DEPTH_MAX, Input, LineFormat, Misorder, Printed, Query, QueryError};
use parking_lot::Mutex;

use super::CONTEXT_MARGIN;
use super::rows::{Cell, Rows, TableStyle};
use super::spool::Spool;
use super::words::field_expression;
use crate::changes::Changes;
use crate::exit::usage;
use crate::format::output::FormatError;
use crate::output::{Output, error_directly};
use crate::schemas::{Queries, Side};

/// Values that are nested more deeply are rare, and scanning them would take much of the stack.
const CELL_DEPTH_MAX: usize = DEPTH_MAX / 10;
/// Further fields without a column are not named.
const NAMED_FIELDS_MAX: usize = 20;
/// Later records add columns up to the width of a spreadsheet.
const COLUMNS_MAX: usize = 16_384;
/// Rows that have waited are passed on in pieces of this size.
const CHUNK_BYTES: usize = 128 << 10;

/// The name and the JSON text of each field of a value.
type Fields<'v> = [(Cow<'v, str>, &'v str)];

#[derive(Clone)]
pub struct CsvTable {
    rows: Rows,
    /// What precedes the next row.
    pub(super) margin: &'static str,
    /// The rows that wait for the fields of later records, with the columns that were known by then; `None` if the columns are
    /// final. Aligned rows wait as JSON. Only the original adds any, so a copy's rows must be given to [`Self::keep`].
    waiting: Option<Arc<Mutex<Spool>>>,
    pub(super) changes: Changes,
    lines: Option<LineFormat>,
    columns: Vec<Column>,
    /// The index of the column of each field.
    by_name: HashMap<Vec<u8>, usize>,
    /// Whether the user has chosen the columns. Otherwise they are the fields of the records that have waited, or of the
    /// first one.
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
    pub fn new(columns: Option<&str>, lines: Option<&LineFormat>, style: TableStyle) -> anyhow::Result<Self> {
        let mut table = Self {
            rows: Rows::new(style),
            margin: "",
            waiting: None,
            changes: Changes::default(),
            lines: lines.cloned(),
            columns: Vec::new(),
            by_name: HashMap::new(),
            is_chosen: columns.is_some(),
            has_header: false,
            has_rows: false,
            left_out: Vec::new(),
            reported: 0,
        };
        let Some(columns) = columns else { return Ok(table) };
        let names = Some(crate::csv::list(columns))
            .filter(|names| !names.is_empty() && !names.iter().any(String::is_empty));
        for name in &names.ok_or_else(|| usage("'--columns' has an empty name: write them as in id,name"))? {
            let (expression, title) = match name.strip_prefix(['.', '$']) {
                Some(title) => (Some(name.clone()), title),
                None if name.contains('.') => (field_expression(name), name.as_str()),
                None => (None, name.as_str()),
            };
            let query =
                expression.map(|text| Query::compile_for(&text, lines)?.checked_as_condition()).transpose();
            let query = query.map_err(|why| usage(format!("'--columns': {name}: {why}")))?;
            let name = title;
            if table.columns.iter().any(|column| column.name == name) {
                return Err(usage(format!("'--columns' has two columns with the name {name}")));
            }
            table.add_column(name, query);
        }
        Ok(table)
    }

    fn add_column(&mut self, name: &str, query: Option<Query>) {
        if query.is_none() {
            self.by_name.insert(name.into(), self.columns.len());
        }
        self.columns.push(Column { name: name.to_owned(), was_found: false, query });
    }

    pub(super) fn add_queries(&self, queries: &mut Queries) {
        let of_fields = self.columns.iter().filter(|column| column.query.is_none() && self.lines.is_none());
        if !self.is_chosen || !self.by_name.is_empty() {
            queries.add_table(of_fields.map(|column| column.name.as_str()));
        }
        for query in self.columns.iter().filter_map(|column| column.query.as_ref()) {
            queries.add_output(query, Side::Value);
        }
    }

    pub(super) fn is_aligned(&self) -> bool {
        self.rows.is_aligned()
    }

    /// Lets rows wait for [`Self::release`], so that later records can add and widen columns.
    pub(super) fn hold(&mut self) {
        self.rows.hold();
        if !self.is_chosen && !self.has_header {
            self.waiting.get_or_insert_default();
        }
    }

    /// Passes the rows that have waited to `print`, which empties its argument. Later ones do not wait.
    pub(super) fn release(
        &mut self,
        mut print: impl FnMut(&mut Vec<u8>) -> io::Result<()>,
    ) -> io::Result<()> {
        let mut out = Vec::new();
        let waiting = self.waiting.take_if(|_| self.changes.admit());
        match waiting.map(|waiting| std::mem::take(&mut *waiting.lock())) {
            Some(_) if self.has_rows && self.columns.is_empty() => {
                error_directly("the values have no fields to name the columns");
            }
            Some(waiting) => waiting.drain(|columns, margin, text| {
                self.write_waiting(columns, margin, text, &mut out)?;
                if out.len() >= CHUNK_BYTES { print(&mut out) } else { Ok(()) }
            })?,
            None => {}
        }
        self.rows.release(&mut out);
        print(&mut out)
    }

    fn write_waiting(
        &mut self,
        columns: usize,
        margin: &str,
        text: &[u8],
        out: &mut Vec<u8>,
    ) -> io::Result<()> {
        if self.is_aligned() {
            let cells = self.cells_of_fields(&fields_of(text).map_err(io::Error::other)?);
            self.write_row(margin, &cells, out);
        } else {
            self.write_header(margin, out);
            out.extend_from_slice(margin.as_bytes());
            // A row without cells looks like one with an empty cell.
            self.rows.write_widened(text, self.columns.len().saturating_sub(columns.max(1)), out);
        }
        Ok(())
    }

    /// Lets `text` wait if the columns are not final, and returns whether it does.
    pub(super) fn keep(&self, text: &[u8]) -> io::Result<bool> {
        let Some(waiting) = &self.waiting else { return Ok(false) };
        waiting.lock().push(self.columns.len(), self.margin, text).map(|()| true)
    }

    /// Appends the record's row, after the header if it is the first, unless it has to wait. A tombstone has no row, unless every
    /// column is an expression. On an error, appends nothing.
    pub(super) fn write(
        &mut self,
        input: &Input<'_>,
        out: &mut Vec<u8>,
    ) -> Result<Option<Misorder>, FormatError> {
        let mut of_line = Vec::new();
        let mut json: &[u8] = b"{}";
        if !self.is_chosen || !self.by_name.is_empty() {
            let Some(value) = input.value else { return Ok(None) };
            json = match self.lines.as_ref().or(input.origin.lines) {
                None => input.with_numbers.unwrap_or(value),
                Some(format) if format.write_json(value, input.timestamp_ms.into(), None, &mut of_line) => {
                    &of_line
                }
                Some(_) => return Err(QueryError::Misfit.into()),
            };
        }
        let fields = fields_of(json)?;
        if self.waiting.is_some() || self.columns.is_empty() {
            self.add_columns(&fields);
        }
        if self.waiting.is_some() {
            return self.write_for_later(json, &fields, out).map(|()| None).map_err(|error| {
                FormatError::Encoding(format!(
                    "cannot keep the rows in {} until all columns are known: {error}; set TMPDIR, or give '--columns'",
                    std::env::temp_dir().display()
                ))
            });
        }
        if self.columns.is_empty() {
            return Err(FormatError::Record("its value has no fields to name the columns".to_owned()));
        }
        let mut cells = self.cells_of_fields(&fields);
        let misorder = self.evaluate(input, &mut cells)?;
        self.write_row(self.margin, &cells, out);
        Ok(misorder)
    }

    /// Only a copy leaves the row in `out`.
    fn write_for_later(&mut self, json: &[u8], fields: &Fields<'_>, out: &mut Vec<u8>) -> io::Result<()> {
        self.changes.raise(&mut self.has_rows);
        if self.is_aligned() {
            return self.keep(json).map(drop);
        }
        let start = out.len();
        let cells = self.cells_of_fields(fields);
        self.rows.write_csv(&cells, out);
        if self.changes.is_of_copy() {
            return Ok(());
        }
        let kept = self.keep(&out[start..]);
        out.truncate(start);
        kept.map(drop)
    }

    fn add_columns(&mut self, fields: &Fields<'_>) {
        let columns_max = if self.columns.is_empty() { usize::MAX } else { COLUMNS_MAX };
        for (index, (name, _)) in fields.iter().enumerate() {
            let is_in_order = self.columns.get(index).is_some_and(|it| it.name == *name);
            if !is_in_order
                && self.columns.len() < columns_max
                && !self.by_name.contains_key(name.as_bytes())
                && self.changes.admit()
            {
                self.add_column(name, None);
            }
        }
    }

    fn write_row(&mut self, margin: &str, cells: &[Cell<'_>], out: &mut Vec<u8>) {
        self.write_header(margin, out);
        self.changes.raise(&mut self.has_rows);
        self.rows.write(margin, cells, out);
    }

    fn cells_of_fields<'v>(&mut self, fields: &Fields<'v>) -> Vec<Cell<'v>> {
        let mut cells = vec![Cell::Empty; self.columns.len()];
        for (index, (name, json)) in fields.iter().enumerate() {
            let is_in_order =
                self.columns.get(index).is_some_and(|it| it.name == *name && it.query.is_none());
            match if is_in_order { Some(&index) } else { self.by_name.get(name.as_bytes()) } {
                Some(&column) => {
                    self.changes.raise(&mut self.columns[column].was_found);
                    cells[column] = cell_of_json(json);
                }
                None if self.is_chosen || self.left_out.len() > NAMED_FIELDS_MAX => {}
                None if self.left_out.iter().any(|known| known == name) => {}
                None if self.changes.admit() => self.left_out.push(name.to_string()),
                None => {}
            }
        }
        cells
    }

    /// Fills the cells of the columns that are expressions.
    fn evaluate(
        &mut self,
        input: &Input<'_>,
        cells: &mut [Cell<'_>],
    ) -> Result<Option<Misorder>, FormatError> {
        let mut misorder = None;
        for (column, place) in self.columns.iter_mut().zip(cells) {
            let Some(query) = &column.query else { continue };
            let mut count = 0;
            let evaluated = query.each(input, |result| {
                count += 1;
                if !matches!(result, Printed::Json(b"null")) {
                    self.changes.raise(&mut column.was_found);
                }
                let text = String::from_utf8_lossy(result.bytes()).into_owned().into();
                *place = match result {
                    Printed::Json(b"null") => Cell::Empty,
                    Printed::Json([b'-' | b'0'..=b'9', ..]) => Cell::Number(text),
                    _ => Cell::Text(text),
                };
            })?;
            let failed = |why: &str| FormatError::Record(format!("the column {}: {why}", column.name));
            misorder = misorder.or(evaluated.map_err(|why| failed(&why))?);
            if count > 1 {
                return Err(failed("it has several results"));
            }
        }
        Ok(misorder)
    }

    /// Appends the header of a table without rows, if the columns are known.
    pub(super) fn finish(&mut self, out: &mut Vec<u8>) {
        self.write_header("", out);
        self.rows.release(out);
    }

    /// `margin` is that of the first row.
    fn write_header(&mut self, margin: &str, out: &mut Vec<u8>) {
        if self.columns.is_empty() || !self.changes.raise(&mut self.has_header) {
            return;
        }
        let headings: Vec<_> =
            self.columns.iter().map(|column| Cell::Heading(column.name.as_str().into())).collect();
        self.rows.write(if margin.is_empty() { "" } else { CONTEXT_MARGIN }, &headings, out);
    }

    /// Reports the fields without a column that have appeared since the last call.
    pub(super) fn report_left_out(&mut self, output: &mut Output) {
        let new = &self.left_out[std::mem::replace(&mut self.reported, self.left_out.len())..];
        if !new.is_empty() {
            let more = if self.left_out.len() > NAMED_FIELDS_MAX { " and perhaps more" } else { "" };
            output.error(format_args!(
                "fields without a column are left out: {}{more}; earlier records have named the columns, and \
                 '--columns' chooses others",
                new.join(", ")
            ));
        }
    }

    pub(super) fn report_unused_columns(&self, output: &mut Output) {
        if !self.is_chosen || !self.has_rows {
            return;
        }
        for Column { name, query, .. } in self.columns.iter().filter(|it| !it.was_found) {
            if query.is_some() {
                output.warn(format_args!("'--columns': {name} is null for every record"));
            } else {
                output.warn(format_args!("'--columns': no record has a field {name}"));
            }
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
    let why = "its value is not a JSON object; '--parse json' skips such lines, '--parse' also reads lines of text, and \
               --columns '$key,$offset' or --jq can print other records";
    scanned.map(|()| fields).ok_or_else(|| FormatError::Record(why.to_owned()))
}

/// The text of a valid JSON string, given what is between its quotes.
fn unquoted(content: &str) -> Cow<'_, str> {
    if !content.contains('\\') {
        return content.into();
    }
    let text = scan::unescape_lossy(format!("\"{content}\"").as_bytes()).unwrap_or_default();
    String::from_utf8(text).unwrap_or_default().into()
}

fn cell_of_json(json: &str) -> Cell<'_> {
    match json.as_bytes() {
        b"null" => Cell::Empty,
        [b'"', ..] => Cell::Text(unquoted(&json[1..json.len() - 1])),
        [b'-' | b'0'..=b'9', ..] => Cell::Number(json.into()),
        _ => Cell::Text(json.into()),
    }
}
