//! `--csv`: sends each row as a JSON object whose fields the header names.

mod cells;
mod header;
mod rows;

use std::borrow::Cow;
use std::io::Write as _;

use anyhow::{anyhow, bail};
use cells::Column;
use header::Header;
use klamm_cli_base::format::InputRecord;
use rows::{Rows, line_count};

use super::feed::Run;

const NOT_UTF8: &str =
    "is not UTF-8; if the file was saved on Windows, 'iconv -f WINDOWS-1252 -t UTF-8' converts it";

#[derive(Debug, Clone, Copy)]
pub(super) struct CsvOptions {
    /// `None` finds it in each input.
    pub(super) separator: Option<u8>,
    pub(super) has_decimal_commas: bool,
}

/// The value of `--separator`.
pub(super) fn parse_separator(text: &str) -> Result<u8, &'static str> {
    match text.as_bytes() {
        b"\\t" | b"tab" => Ok(b'\t'),
        [byte] if !matches!(byte, b'"' | b'\n' | b'\r') => Ok(*byte),
        _ => Err("expected one character, such as ';' or '\\t'"),
    }
}

/// What the header of an input says about its rows.
pub(super) struct Table {
    separator: u8,
    /// Whether a space follows each separator.
    is_spaced: bool,
    columns: Vec<Column>,
    has_decimal_commas: bool,
    /// Whether a number with a decimal comma is still to be pointed out.
    watches_commas: bool,
}

impl Run<'_> {
    /// Reads the header at the start of an input. Returns its length, or `None` if more input is needed.
    pub(super) fn take_header(
        &mut self,
        options: CsvOptions,
        bytes: &[u8],
        is_last: bool,
        is_quiet: bool,
    ) -> anyhow::Result<Option<usize>> {
        let found = header::find(bytes, is_last, options.separator);
        let found = found.map_err(|why| anyhow!("{}: {why}", self.input_name))?;
        let Some(Header { separator, names, is_spaced, length, warnings }) = found else { return Ok(None) };
        for warning in warnings.iter().filter(|_| !is_quiet) {
            self.output.warn(format_args!("{}: {warning}", self.input_name));
        }
        let types = |name: &str| self.feed.encoders.1.as_ref().and_then(|schema| schema.field_types(name));
        self.table = Some(Table {
            separator,
            is_spaced,
            columns: names.iter().map(|name| Column::new(name, types(name))).collect(),
            has_decimal_commas: options.has_decimal_commas,
            watches_commas: separator != b',' && !options.has_decimal_commas && !is_quiet,
        });
        Ok(Some(length))
    }

    /// Appends every complete row of `bytes`, and returns the number of bytes consumed.
    pub(super) fn take_rows(
        &mut self,
        options: CsvOptions,
        bytes: &[u8],
        is_last: bool,
    ) -> anyhow::Result<usize> {
        let mut start = 0;
        if self.table.is_none() {
            let Some(length) = self.take_header(options, bytes, is_last, false)? else { return Ok(0) };
            self.tag += line_count(&bytes[..length]);
            if self.feed.is_tee {
                self.output.write_all(&bytes[..length])?;
            }
            start = length;
        }
        let Some(mut table) = self.table.take() else { return Ok(start) };
        let taken = self.take_body(&mut table, &bytes[start..], is_last);
        self.table = Some(table);
        Ok(start + taken?)
    }

    fn take_body(&mut self, table: &mut Table, bytes: &[u8], is_last: bool) -> anyhow::Result<usize> {
        let mut rows = Rows::new(bytes, is_last, table.separator);
        let mut value = Vec::new();
        let mut taken = 0;
        while let Some((row, place)) = rows.next() {
            let text = &bytes[place.clone()];
            if !self.wait_for_turn(text.len())? {
                return Ok(taken);
            }
            // The tag is the number of the row's first line.
            self.tag += line_count(&bytes[taken..place.start]) + 1;
            value.clear();
            match (!cells::is_empty(row, text)).then(|| cells::write_object(table, row, text, &mut value)) {
                None => {}
                Some(Ok(warning)) => {
                    if let Some(warning) = warning {
                        self.output.warn(format_args!("{}: {warning}", self.reporter.inputs.name(self.tag)));
                    }
                    let mut record = InputRecord { value: Some(Cow::Borrowed(&value)), ..Default::default() };
                    self.take_record(&mut record, text)?;
                }
                Some(Err(why)) => self.reject(&why),
            }
            self.tag += line_count(text).saturating_sub(1);
            taken = place.end;
        }
        let rest = &bytes[taken..];
        if rest.iter().all(|byte| matches!(byte, b'\n' | b'\r')) {
            self.tag += line_count(rest);
            return Ok(bytes.len());
        }
        // The rows before it are consumed first.
        if is_last && taken == 0 {
            bail!(
                "{}: a quote is never closed, so this row and the rest were not sent",
                self.reporter.inputs.name(self.tag + 1)
            );
        }
        Ok(taken)
    }
}
