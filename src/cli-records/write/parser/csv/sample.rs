//! The first rows of a table as one separator splits them, and which of them may be its header.

use std::collections::BTreeSet;

use klamm_cli_base::csv::unescaped;

use super::CsvOptions;
use super::rows::Rows;

pub(super) const TITLE_ROWS_MAX: usize = 10;

/// A row that is not empty.
pub(super) struct Row {
    pub(super) cells: Vec<String>,
    follows_gap: bool,
    pub(super) end: usize,
}

/// The first rows as one separator splits them.
pub(super) struct Sample {
    pub(super) separator: u8,
    pub(super) rows: Vec<Row>,
    /// Whether a header only has to fit most rows.
    pub(super) is_tolerant: bool,
}

impl Row {
    fn filled(&self) -> usize {
        self.cells.iter().filter(|cell| !cell.trim().is_empty()).count()
    }

    pub(super) fn has_only_names(&self) -> bool {
        self.cells.iter().all(|cell| !cell.starts_with(' ') && cell.parse::<f64>().is_err())
    }

    pub(super) fn fits(&self, width: usize) -> bool {
        (self.width()..=self.cells.len()).contains(&width)
    }

    /// The number of cells without empty ones at the end.
    pub(super) fn width(&self) -> usize {
        self.cells.iter().rposition(|cell| !cell.trim().is_empty()).map_or(0, |last| last + 1)
    }
}

impl Sample {
    pub(super) fn of(
        bytes: &[u8],
        start: usize,
        is_last: bool,
        separator: u8,
        options: &CsvOptions,
        rows_max: usize,
    ) -> Self {
        let mut sample = Self { separator, rows: Vec::new(), is_tolerant: false };
        let mut rows = Rows::new(&bytes[start..], is_last, separator, options.is_unquoted);
        while let Some((row, place)) = rows.next().filter(|_| sample.rows.len() < rows_max) {
            let cells = row.iter().map(|cell| String::from_utf8_lossy(cell).into_owned()).collect();
            let follows_gap = sample.rows.last().is_some_and(|before| before.end < start + place.start);
            let row = Row { cells, follows_gap, end: start + place.end };
            if row.filled() > 0 {
                sample.rows.push(row);
            }
        }
        sample
    }

    /// Whether the last row so far may be the header, which only the next one can confirm.
    pub(super) fn is_too_short(&self) -> bool {
        match &self.rows[..] {
            [] | [_] => true,
            [before @ .., last] => {
                last.has_only_names() && before.iter().all(|row| row.filled() < last.filled())
            }
        }
    }

    /// The index of a header that has several columns.
    pub(super) fn header(&self) -> Option<usize> {
        let is_after_title = |index: &usize| {
            let row = &self.rows[*index];
            let is_title =
                |title: &Row| title.filled() == 1 || (row.follows_gap && title.filled() < row.filled());
            row.filled() > 1
                && self.rows[..*index].iter().all(is_title)
                && row.has_only_names()
                && *index + 1 < self.rows.len()
                && self.is_regular(*index)
        };
        let first = self.rows.first()?;
        let is_first = first.width() > 1 && self.is_regular(0) && names_of(first).is_ok();
        let later = (1..self.rows.len().min(TITLE_ROWS_MAX + 1)).find(is_after_title).filter(|_| !is_first);
        later.or((first.cells.len() > 1).then_some(0))
    }

    /// Whether the row after a header has only text, and either an empty line is between them or numbers follow below it.
    pub(super) fn may_be_title(&self, header: usize) -> bool {
        let [next, rest @ ..] = &self.rows[header + 1..] else { return false };
        let is_number = |cell: &String| cell.trim().parse::<f64>().is_ok();
        let has_numbers = |column: usize| rest.iter().all(|row| row.cells.get(column).is_some_and(is_number));
        let is_text = |cell: &String| cell.trim_start().starts_with(char::is_alphabetic) && !is_number(cell);
        let is_set_apart = next.follows_gap && rest.iter().all(|row| !row.follows_gap);
        !rest.is_empty()
            && next.cells.iter().all(is_text)
            && (is_set_apart || (0..next.cells.len()).any(has_numbers))
    }

    /// Whether the rows after a header fit it.
    pub(super) fn is_regular(&self, header: usize) -> bool {
        let width = self.rows[header].width();
        let rows = &self.rows[header + 1..];
        let unfit = rows.iter().filter(|row| !row.fits(width)).count();
        unfit == 0 || (self.is_tolerant && unfit * 2 <= rows.len())
    }
}

/// Only the first column may lack a name, as the index of pandas and R does. The error is the index of a column whose name is
/// missing or repeated.
pub(super) fn names_of(row: &Row) -> Result<Vec<String>, usize> {
    let names: Vec<String> =
        row.cells[..row.width()].iter().map(|cell| unescaped(cell.trim()).to_owned()).collect();
    let mut seen = BTreeSet::new();
    for (index, name) in names.iter().enumerate() {
        if (name.is_empty() && index > 0) || !seen.insert(name) {
            return Err(index);
        }
    }
    Ok(names)
}
