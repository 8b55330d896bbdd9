//! `--csv`: sends each row as a JSON object whose fields the header names.

mod cells;
mod header;
mod rows;

use std::borrow::Cow;

use cells::Column;
use klamm_cli_base::format::InputRecord;
use klamm_cli_base::schemas::Encoder;
use rows::{Rows, line_count};
use serde::{Deserialize, Serialize};

use super::{Place, Receiver, Taken};
use crate::produce::error::SendError;

const NOT_UTF8: &str =
    "is not UTF-8; if the file was saved on Windows, 'iconv -f WINDOWS-1252 -t UTF-8' converts it";

#[derive(Debug, Clone, Copy)]
pub(in crate::produce) struct CsvOptions {
    /// `None` finds it in each input.
    pub(in crate::produce) separator: Option<u8>,
    pub(in crate::produce) has_decimal_commas: bool,
}

/// The value of `--separator`.
pub(in crate::produce) fn parse_separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"\\t" | b"tab" => Ok(b'\t'),
        [byte] if !matches!(byte, b'"' | b'\n' | b'\r') => Ok(*byte),
        _ => Err("expected one character, such as ';' or '\\t'"),
    }
}

/// What the header of an input says about its rows. A shipper stores it with its position.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::produce) struct Layout {
    separator: u8,
    /// Whether a space follows each separator.
    is_spaced: bool,
    names: Vec<String>,
}

/// How the rows of one input become objects.
struct Table {
    layout: Layout,
    columns: Vec<Column>,
    has_decimal_commas: bool,
    /// Whether a number with a decimal comma is still to be pointed out.
    watches_commas: bool,
}

pub(super) struct CsvParser<'a> {
    options: CsvOptions,
    schema: Option<&'a Encoder>,
    is_lenient: bool,
    /// `None` before the header.
    table: Option<Table>,
}

impl<'a> CsvParser<'a> {
    pub(super) fn new(options: CsvOptions, schema: Option<&'a Encoder>, is_lenient: bool) -> Self {
        Self { options, schema, is_lenient, table: None }
    }

    pub(super) fn layout(&self) -> Option<&Layout> {
        self.table.as_ref().map(|table| &table.layout)
    }

    pub(super) fn set_layout(&mut self, layout: Layout) {
        let separator = self.options.separator.unwrap_or(layout.separator);
        self.table = Some(Table { watches_commas: false, ..self.table_of(Layout { separator, ..layout }) });
    }

    pub(super) fn find_layout(&mut self, head: &[u8]) -> Result<(), String> {
        if let Some(header) = header::find(head, true, self.options.separator, self.is_lenient)? {
            self.set_layout(header.layout);
        }
        Ok(())
    }

    fn table_of(&self, layout: Layout) -> Table {
        let types = |name: &str| self.schema.and_then(|schema| schema.field_types(name));
        let has_decimal_commas = self.options.has_decimal_commas;
        Table {
            columns: layout.names.iter().map(|name| Column::new(name, types(name))).collect(),
            has_decimal_commas,
            watches_commas: layout.separator != b',' && !has_decimal_commas,
            layout,
        }
    }

    /// Passes on every complete row of `bytes`.
    pub(super) fn take(
        &mut self,
        bytes: &[u8],
        is_last: bool,
        receiver: &mut dyn Receiver,
    ) -> Result<Taken, SendError> {
        if let Some(table) = &mut self.table {
            return take_rows(table, bytes, is_last, receiver);
        }
        let header = match header::find(bytes, is_last, self.options.separator, self.is_lenient) {
            Ok(Some(header)) => header,
            Ok(None) => return Ok(Taken::of(0)),
            Err(why) => return Ok(Taken::until(0, Place::Input, why)),
        };
        let (text, rows) = bytes.split_at(header.length);
        header.warnings.iter().for_each(|warning| receiver.warn(Place::Input, warning));
        receiver.skip(line_count(text));
        receiver.header(text)?;
        let table = self.table_of(header.layout);
        let taken = take_rows(self.table.insert(table), rows, is_last, receiver)?;
        Ok(Taken { length: text.len() + taken.length, ..taken })
    }
}

fn take_rows(
    table: &mut Table,
    bytes: &[u8],
    is_last: bool,
    receiver: &mut dyn Receiver,
) -> Result<Taken, SendError> {
    let mut rows = Rows::new(bytes, is_last, table.layout.separator);
    let mut value = Vec::new();
    let mut taken = 0;
    while let Some((row, place)) = rows.next() {
        let text = &bytes[place.clone()];
        if !receiver.admit(text.len())? {
            return Ok(Taken::of(taken));
        }
        // A row has the number of its first line.
        receiver.skip(line_count(&bytes[taken..place.start]));
        value.clear();
        match (!cells::is_empty(row, text)).then(|| cells::write_object(table, row, text, &mut value)) {
            None => receiver.skip(1),
            Some(Ok(warning)) => {
                if let Some(warning) = warning {
                    receiver.warn(Place::NextLine, &warning);
                }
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
        let why = "a quote is never closed, so this row and the rest were not sent";
        return Ok(Taken::until(taken, Place::NextLine, why));
    }
    Ok(Taken::of(taken))
}
