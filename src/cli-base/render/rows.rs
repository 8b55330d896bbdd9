//! Writes the rows of a table: as CSV, or in aligned columns.

use std::borrow::Cow;

use klamm_observe::printable;

use crate::csv::cell_between;
use crate::output::columns_of;

/// An empty line would be no row.
const EMPTY_ROW: &[u8] = b"\"\"\n";
/// After so many rows, the widths are taken as known.
const HELD_ROWS_MAX: usize = 10_000;
/// A longer cell does not widen its column.
const COLUMN_WIDTH_MAX: usize = 200;

#[derive(Debug, Clone, Copy)]
pub struct TableStyle {
    pub separator: char,
    pub has_decimal_commas: bool,
    pub has_byte_order_mark: bool,
    pub is_aligned: bool,
}

#[derive(Clone, Default)]
pub(super) enum Cell<'a> {
    #[default]
    Empty,
    Text(Cow<'a, str>),
    Heading(Cow<'a, str>),
    Number(Cow<'a, str>),
}

#[derive(Clone)]
pub(super) struct Rows {
    style: TableStyle,
    /// For each aligned column: its width so far, and whether it has had a number.
    columns: Vec<(usize, bool)>,
    /// The aligned rows that wait for the widths of later ones; `None` if rows are written at once.
    held: Option<Vec<(String, Vec<String>)>>,
}

impl Rows {
    pub(super) fn new(style: TableStyle) -> Self {
        Self { style, columns: Vec::new(), held: None }
    }

    pub(super) fn is_aligned(&self) -> bool {
        self.style.is_aligned
    }

    /// Lets aligned rows wait for [`Self::release`].
    pub(super) fn hold(&mut self) {
        self.held = self.style.is_aligned.then(Vec::new);
    }

    /// Writes the rows that have waited. Later ones do not wait.
    pub(super) fn release(&mut self, out: &mut Vec<u8>) {
        for (margin, row) in self.held.take().into_iter().flatten() {
            self.write_aligned(&margin, &row, out);
        }
    }

    pub(super) fn write(&mut self, margin: &str, cells: &[Cell<'_>], out: &mut Vec<u8>) {
        if std::mem::take(&mut self.style.has_byte_order_mark) {
            out.extend_from_slice("\u{feff}".as_bytes());
        }
        if self.style.is_aligned {
            return self.align(margin, cells, out);
        }
        out.extend_from_slice(margin.as_bytes());
        self.write_csv(cells, out);
    }

    pub(super) fn write_csv(&self, cells: &[Cell<'_>], out: &mut Vec<u8>) {
        let start = out.len();
        for (index, cell) in cells.iter().enumerate() {
            out.extend((index > 0).then_some(self.style.separator as u8));
            out.extend_from_slice(self.csv_cell(cell).as_bytes());
        }
        out.extend_from_slice(if out.len() == start { EMPTY_ROW } else { b"\n" });
    }

    /// Appends `rows` of [`Self::write_csv`], each with `added` more cells, which are empty.
    pub(super) fn write_widened(&self, rows: &[u8], added: usize, out: &mut Vec<u8>) {
        if added == 0 {
            return out.extend_from_slice(rows);
        }
        let mut is_quoted = false;
        let mut start = 0;
        for at in memchr::memchr2_iter(b'"', b'\n', rows) {
            if rows[at] == b'"' {
                is_quoted = !is_quoted;
            } else if !is_quoted {
                if rows[start..=at] != *EMPTY_ROW {
                    out.extend_from_slice(&rows[start..at]);
                }
                out.resize(out.len() + added, self.style.separator as u8);
                out.push(b'\n');
                start = at + 1;
            }
        }
    }

    fn number<'c>(&self, number: &'c str) -> Cow<'c, str> {
        if self.style.has_decimal_commas { number.replace('.', ",").into() } else { number.into() }
    }

    fn csv_cell<'c>(&self, cell: &'c Cell<'_>) -> Cow<'c, str> {
        let separator = self.style.separator;
        match cell {
            Cell::Empty => "".into(),
            Cell::Heading(name) if name.is_empty() => "\"\"".into(),
            Cell::Number(number) => match self.number(number) {
                number if number.contains(separator) => format!("\"{number}\"").into(),
                number => number,
            },
            Cell::Text(text) | Cell::Heading(text) => match cell_between(text, separator) {
                // A reader that guesses the separator could take an unquoted `;` for it.
                Cow::Borrowed(plain) if plain.contains(';') => format!("\"{plain}\"").into(),
                cell => cell,
            },
        }
    }

    fn align(&mut self, margin: &str, cells: &[Cell<'_>], out: &mut Vec<u8>) {
        self.columns.resize(cells.len(), (0, false));
        let text = |cell: &Cell<'_>| match cell {
            Cell::Empty => String::new(),
            Cell::Number(number) => self.number(number).into_owned(),
            Cell::Text(text) | Cell::Heading(text) => printable(text).into_owned(),
        };
        let row: Vec<String> = cells.iter().map(text).collect();
        for (((width, has_number), text), cell) in self.columns.iter_mut().zip(&row).zip(cells) {
            *width = columns_of(text).min(COLUMN_WIDTH_MAX).max(*width);
            *has_number |= matches!(cell, Cell::Number(_));
        }
        let Some(held) = &mut self.held else { return self.write_aligned(margin, &row, out) };
        held.push((margin.to_owned(), row));
        if held.len() > HELD_ROWS_MAX {
            self.release(out);
        }
    }

    fn write_aligned(&self, margin: &str, row: &[String], out: &mut Vec<u8>) {
        let mut line = margin.to_owned();
        for (text, (width, has_number)) in row.iter().zip(&self.columns) {
            let padding = " ".repeat(width.saturating_sub(columns_of(text)));
            line.extend(if *has_number { [&padding, text, "  "] } else { [text, &*padding, "  "] });
        }
        out.extend_from_slice(line.trim_end_matches(' ').as_bytes());
        out.push(b'\n');
    }
}
