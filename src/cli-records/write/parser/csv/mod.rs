//! `--csv`: sends each row as a JSON object whose fields the header names.

mod cells;
mod first_row;
mod header;
mod rows;
mod sample;
mod types;

use std::borrow::Cow;

use cells::Column;
use header::Search;
use klamm_cli_base::format::InputRecord;
use klamm_cli_base::output::cut;
use klamm_cli_base::schemas::Encoder;
use rows::{Rows, line_count};
use serde::{Deserialize, Serialize};
pub(crate) use types::Types;
use types::{ColumnType, Doubt, Evidence};

use super::{Place, Receiver, Taken};
use crate::write::error::SendError;

/// So many columns of an input get a warning that they have both numbers and text.
const MIXED_COLUMNS_MAX: usize = 10;
/// How much of a cell a message quotes.
const QUOTED_COLUMNS_MAX: usize = 40;

#[derive(Debug, Clone, Default)]
pub(crate) struct CsvOptions {
    /// `None` finds it in each input.
    pub(crate) separator: Option<u8>,
    pub(crate) has_decimal_commas: bool,
    /// Whether a quote is a character like any other.
    pub(crate) is_unquoted: bool,
    pub(crate) skipped_lines: usize,
    /// With these, an input has no header.
    pub(crate) names: Option<Vec<String>>,
    pub(crate) types: Types,
    /// Whether no message may quote a cell. That includes the header, which is data in a table that has none.
    pub(crate) is_confidential: bool,
}

impl CsvOptions {
    /// What a message shows of `cell`.
    fn excerpt(&self, cell: &str) -> String {
        if self.is_confidential { "…".to_owned() } else { cut(cell, QUOTED_COLUMNS_MAX) }
    }

    /// A name that a flag has can be shown.
    fn conceals_name(&self, name: &str) -> bool {
        self.is_confidential
            && self.names.is_none()
            && self.types.named.iter().all(|(named, _)| named != name)
    }
}

/// What the start of an input says about its rows. A shipper stores it with its position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Layout {
    separator: u8,
    /// Whether a space follows each separator.
    is_spaced: bool,
    names: Vec<String>,
    #[serde(default)]
    types: Vec<ColumnType>,
}

impl Layout {
    pub(crate) fn shares_name_with(&self, other: &Self) -> bool {
        self.names.iter().any(|name| other.names.contains(name))
    }
}

/// How the rows of one input become objects.
#[derive(Clone)]
struct Table<'a> {
    options: &'a CsvOptions,
    layout: Layout,
    columns: Vec<Column>,
    watches: Watches,
}

/// What is still to be pointed out in an input.
#[derive(Clone, Default, PartialEq)]
struct Watches {
    decimal_commas: bool,
    quotes: bool,
    mixed_columns: usize,
}

#[derive(Clone)]
pub(super) struct CsvParser<'a> {
    options: &'a CsvOptions,
    schema: Option<&'a Encoder>,
    is_lenient: bool,
    /// `None` before the header.
    table: Option<Table<'a>>,
    survey: Survey,
}

/// What an earlier pass over the input has found in each column. Without one, the rows at hand choose the types.
#[derive(Clone, Default)]
pub(crate) struct Survey {
    columns: Option<Vec<Evidence>>,
    /// Whether later rows need not be read: no type depends on all cells, and each column without a type has shown a cell.
    pub(crate) is_complete: bool,
}

impl<'a> CsvParser<'a> {
    pub(super) fn new(options: &'a CsvOptions, schema: Option<&'a Encoder>, is_lenient: bool) -> Self {
        Self { options, schema, is_lenient, table: None, survey: Survey::default() }
    }

    pub(super) fn layout(&self) -> Option<&Layout> {
        self.table.as_ref().map(|table| &table.layout)
    }

    /// Whether rows are read in the same way wherever a block ends.
    pub(super) fn is_divisible(&self) -> bool {
        self.table.as_ref().is_some_and(|table| self.survey.columns.is_some() || !table.lacks_types())
    }

    /// Whether both would make the same of any row.
    pub(super) fn has_state_of(&self, other: &Self) -> bool {
        let (Some(own), Some(other)) = (&self.table, &other.table) else { return false };
        own.layout == other.layout && own.columns == other.columns && own.watches == other.watches
    }

    pub(super) fn set_layout(&mut self, layout: Layout) {
        let separator = self.options.separator.unwrap_or(layout.separator);
        let mut table = self.table_of(Layout { separator, ..layout });
        table.watches.decimal_commas = false;
        self.table = Some(table);
    }

    pub(super) fn find_layout(&mut self, head: &[u8]) -> Result<(), String> {
        if let Some(header) = header::find(head, true, self.options, Search::Continued)? {
            self.set_layout(header.layout);
        }
        Ok(())
    }

    fn table_of(&self, mut layout: Layout) -> Table<'a> {
        let options = self.options;
        layout.types.resize(layout.names.len(), ColumnType::default());
        let mut columns = Vec::new();
        for (name, kind) in layout.names.iter().zip(&mut layout.types) {
            let wanted = options.types.of(name);
            *kind = kind.with(wanted);
            let mut column =
                Column::new(name, wanted, self.schema.and_then(|schema| schema.field_types(name)));
            if column.types.is_none() && options.conceals_name(name) {
                column.conceal_name(columns.len() + 1);
            }
            columns.push(column);
        }
        let decimal_commas = layout.separator != b',' && !options.has_decimal_commas;
        let watches =
            Watches { decimal_commas, quotes: !options.is_unquoted, mixed_columns: MIXED_COLUMNS_MAX };
        Table { options, layout, columns, watches }
    }

    /// Returns the header, unless more input is needed.
    fn read_header(&mut self, bytes: &[u8], is_last: bool) -> Result<Option<header::Header>, String> {
        let search = if self.is_lenient { Search::Lenient } else { Search::Strict };
        let Some(header) = header::find(bytes, is_last, self.options, search)? else { return Ok(None) };
        let names = &header.layout.names;
        let unknown =
            self.options.types.named.iter().find(|(name, _)| !names.is_empty() && !names.contains(name));
        if let Some((name, _)) = unknown {
            let problem = if self.options.is_confidential {
                "its header does not have it".to_owned()
            } else {
                format!("its columns are {}", names.join(", "))
            };
            return Err(format!("'--types' names the column {name:?}, but {problem}"));
        }
        self.table = Some(self.table_of(header.layout.clone()));
        Ok(Some(header))
    }

    /// Adds every complete row of `bytes` to `survey`, and returns their length. `None` if the header is refused.
    pub(super) fn survey(&mut self, bytes: &[u8], is_last: bool, survey: &mut Survey) -> Option<usize> {
        let header = if self.table.is_none() { self.read_header(bytes, is_last).ok()? } else { None };
        let start = header.map_or(0, |header| header.length);
        let Some(table) = &self.table else { return Some(0) };
        let evidence = survey.columns.get_or_insert_default();
        let length = table.examine(&bytes[start..], is_last, evidence);
        survey.is_complete = !table.layout.types.contains(&ColumnType::Auto)
            && table.unseen_columns().all(|index| !evidence[index].is_empty());
        Some(start + length)
    }

    pub(super) fn set_survey(&mut self, survey: Survey) {
        self.survey = survey;
    }

    /// Passes on every complete row of `bytes`.
    pub(super) fn take(
        &mut self,
        bytes: &[u8],
        is_last: bool,
        receiver: &mut dyn Receiver,
    ) -> Result<Taken, SendError> {
        let mut start = 0;
        if self.table.is_none() {
            let header = match self.read_header(bytes, is_last) {
                Ok(Some(header)) => header,
                Ok(None) => return Ok(Taken::of(0)),
                Err(why) => return Ok(Taken::until(0, Place::Input, why)),
            };
            start = header.length;
            header.warnings.iter().for_each(|warning| receiver.warn(Place::Input, warning));
            receiver.skip(line_count(&bytes[..start]));
            receiver.header(&bytes[..start])?;
        }
        let Some(table) = &mut self.table else { return Ok(Taken::of(start)) };
        let rows = &bytes[start..];
        if table.lacks_types() {
            let mut sample = Vec::new();
            if self.survey.columns.is_none() {
                table.examine(rows, is_last, &mut sample);
            }
            table.choose_types(self.survey.columns.as_ref().unwrap_or(&sample), receiver);
        }
        let taken = take_rows(table, rows, is_last, receiver)?;
        Ok(Taken { length: start + taken.length, ..taken })
    }
}

impl Table<'_> {
    fn rows<'b>(&self, bytes: &'b [u8], is_last: bool) -> Rows<'b> {
        Rows::new(bytes, is_last, self.layout.separator, self.options.is_unquoted)
    }

    fn unspaced<'b>(&self, cell: &'b str) -> &'b str {
        if self.layout.is_spaced { cell.strip_prefix(' ').unwrap_or(cell) } else { cell }
    }

    /// The indexes of the columns that neither a flag nor a schema gives a type, and that have had only empty cells.
    fn unseen_columns(&self) -> impl Iterator<Item = usize> {
        (0..self.columns.len()).filter(|&index| {
            let column = &self.columns[index];
            self.layout.types[index] == ColumnType::Any && column.types.is_none() && !column.has_text
        })
    }

    fn lacks_types(&self) -> bool {
        self.layout.types.contains(&ColumnType::Auto) || self.unseen_columns().next().is_some()
    }

    /// Adds the cells of the columns that have no type yet. Returns the length of the complete rows.
    fn examine(&self, bytes: &[u8], is_last: bool, evidence: &mut Vec<Evidence>) -> usize {
        evidence.resize(self.columns.len(), Evidence::default());
        let mut rows = self.rows(bytes, is_last);
        let mut length = 0;
        let unseen = Vec::from_iter(self.unseen_columns());
        while let Some((row, place)) = rows.next() {
            length = place.end;
            if !cells::has_width(row, self.columns.len())
                || cells::has_names(self, row)
                || cells::begins_file(row)
            {
                continue;
            }
            for ((cell, evidence), kind) in row.iter().zip(&mut *evidence).zip(&self.layout.types) {
                if *kind == ColumnType::Auto {
                    evidence.add(&String::from_utf8_lossy(cell));
                }
            }
            for &index in &unseen {
                if !evidence[index].has_text {
                    let cell = String::from_utf8_lossy(&row[index]);
                    evidence[index].add_untyped(self.unspaced(&cell), self.options.has_decimal_commas);
                }
            }
        }
        length
    }

    fn choose_types(&mut self, evidence: &[Evidence], receiver: &mut dyn Receiver) {
        for (column, evidence) in self.columns.iter_mut().zip(evidence) {
            column.has_text |= evidence.has_text;
        }
        let columns = self.layout.types.iter_mut().zip(&self.columns).zip(evidence);
        for ((kind, column), evidence) in columns.filter(|((kind, _), _)| **kind == ColumnType::Auto) {
            let doubt;
            (*kind, doubt) = evidence.choose(column.wanted, self.options.has_decimal_commas);
            let Column { title, name_in_flag, .. } = column;
            let warning = match doubt {
                None => continue,
                Some(Doubt::DecimalMark) => cells::mark_warning(column),
                Some(Doubt::Word(cell)) => format!(
                    "column {title} is sent as text because of the cell {:?}; with '--types auto,{name_in_flag}=number', \
                     N/A and its like are null, and a row with other text is left out",
                    self.options.excerpt(cell)
                ),
            };
            receiver.warn(Place::Input, &warning);
        }
    }
}

fn take_rows(
    table: &mut Table<'_>,
    bytes: &[u8],
    is_last: bool,
    receiver: &mut dyn Receiver,
) -> Result<Taken, SendError> {
    let mut rows = table.rows(bytes, is_last);
    let mut value = Vec::new();
    let mut warnings = Vec::new();
    let mut taken = 0;
    while let Some((row, place)) = rows.next() {
        let text = &bytes[place.clone()];
        if !receiver.admit(text.len())? {
            return Ok(Taken::of(taken));
        }
        // A row has the number of its first line.
        receiver.skip(line_count(&bytes[taken..place.start]));
        value.clear();
        let has_data = !cells::is_empty(row, text) && !cells::repeats_header(table, row);
        match has_data.then(|| cells::write_object(table, row, text, &mut value, &mut warnings)) {
            None => receiver.skip(1),
            Some(Ok(())) => {
                warnings.drain(..).for_each(|warning| receiver.warn(Place::NextLine, &warning));
                let mut record = InputRecord { value: Some(Cow::Borrowed(&value)), ..Default::default() };
                receiver.record(&mut record, text)?;
            }
            Some(Err(why)) => receiver.reject(why, false),
        }
        receiver.skip(line_count(text).saturating_sub(1));
        taken = place.end;
    }
    let blank = bytes[taken..].iter().take_while(|byte| matches!(byte, b'\n' | b'\r')).count();
    receiver.skip(line_count(&bytes[taken..taken + blank]));
    taken += blank;
    if is_last && taken < bytes.len() {
        let why = "a quote is never closed, so this row and the rest were not sent; '--no-quotes' reads quotes as text";
        return Ok(Taken::until(taken, Place::NextLine, why));
    }
    Ok(Taken::of(taken))
}
