//! Tables for people, and how they are made to fit a terminal.

use std::fmt;
use std::ops::Range;

use klamm_observe::printable;

use super::cut;

/// Spaces between columns.
const GAP: usize = 2;
/// Text is cut to no fewer columns.
const CUT_COLUMNS_MIN: usize = 16;

/// A human-readable table, padded with spaces and without borders, so that `grep` and `awk` work on it. A row is one
/// line. Programs should use `--json`.
#[derive(Debug, Clone)]
pub struct Table {
    headings: Vec<String>,
    rows: Vec<Vec<String>>,
    /// The headings of the columns that a narrow terminal does without, the least useful first.
    expendable: &'static [&'static str],
}

impl Table {
    /// A heading that begins with `>` marks a right-aligned column.
    pub fn new<'a>(headings: impl IntoIterator<Item = &'a str>) -> Self {
        Self {
            headings: headings.into_iter().map(str::to_owned).collect(),
            rows: Vec::new(),
            expendable: &[],
        }
    }

    /// Lets a terminal that is too narrow leave out the columns with these headings, in this order.
    #[must_use]
    pub fn with_expendable(self, expendable: &'static [&'static str]) -> Self {
        Self { expendable, ..self }
    }

    /// Adds a row; an empty cell prints as `-`.
    pub fn row<T: fmt::Display>(&mut self, cells: impl IntoIterator<Item = T>) {
        let cells = cells.into_iter().map(|cell| {
            let text = cell.to_string();
            if text.is_empty() { "-".to_owned() } else { printable(&text).into_owned() }
        });
        self.rows.push(cells.collect());
    }

    pub(super) fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// On a `screen` that is too narrow, a table loses its empty columns, then has the columns that are the same in all
    /// rows above it, then loses the expendable ones, and then has its longest text cut. If that is not enough, its rows
    /// are folded instead of cut.
    pub(super) fn render(&self, screen: Option<usize>) -> String {
        let Some(screen) = screen.filter(|screen| self.width() > *screen) else { return self.folded(None) };
        let mut table = self.clone();
        let mut common = Vec::new();
        while table.width() > screen
            && let Some(column) =
                table.find_constant(|cell| cell == "-").or_else(|| table.find_constant(|_| true))
        {
            let (heading, cells) = table.remove(column);
            common
                .extend(cells.first().filter(|cell| *cell != "-").map(|cell| format!("{heading}: {cell}\n")));
        }
        let mut left_out = Vec::new();
        for heading in self.expendable {
            let column =
                table.headings.iter().position(|it| it == heading).filter(|_| table.width() > screen);
            left_out.extend(column.map(|column| table.remove(column).0));
        }
        if !left_out.is_empty() {
            common.push(format!("{}: in a wider terminal, a pipe or --json\n", left_out.join(", ")));
        }
        common.concat() + &table.clone().cut(screen).unwrap_or(table).folded(Some(screen))
    }

    fn remove(&mut self, column: usize) -> (String, Vec<String>) {
        (self.headings.remove(column), self.rows.iter_mut().map(|row| row.remove(column)).collect())
    }

    /// The widest column of text that has the same cell in all rows, if `accepts` that. An empty one may be of numbers.
    fn find_constant(&self, accepts: impl Fn(&str) -> bool) -> Option<usize> {
        let first = self.rows.first().filter(|_| self.headings.len() > 2)?;
        let widths = self.widths();
        let is_constant = |column: &usize| {
            let Some(cell) = first.get(*column) else { return false };
            (cell == "-" || !self.headings[*column].starts_with('>'))
                && accepts(cell)
                && self.rows.iter().all(|row| row.get(*column) == Some(cell))
        };
        (0..self.headings.len()).filter(is_constant).max_by_key(|column| widths[*column])
    }

    /// `None` if cutting text cannot make it fit.
    fn cut(mut self, screen: usize) -> Option<Self> {
        let mut widths = self.widths();
        for _ in screen..self.width() {
            let of_text =
                widths.iter_mut().zip(&self.headings).filter(|(_, heading)| !heading.starts_with('>'));
            let cuttable = of_text.filter(|(width, heading)| **width > CUT_COLUMNS_MIN.max(heading.len()));
            *cuttable.map(|(width, _)| width).max()? -= 1;
        }
        for (cell, width) in self.rows.iter_mut().flat_map(|row| row.iter_mut().zip(&widths)) {
            *cell = cut(cell, *width);
        }
        Some(self)
    }

    fn widths(&self) -> Vec<usize> {
        self.columns(0..self.headings.len())
            .column_max_content_widths()
            .into_iter()
            .map(usize::from)
            .collect()
    }

    fn width(&self) -> usize {
        self.widths().iter().map(|width| width + GAP).sum::<usize>().saturating_sub(GAP)
    }

    fn folded(&self, screen: Option<usize>) -> String {
        let mut text = String::new();
        let parts: Vec<Vec<String>> =
            self.parts(screen).into_iter().map(|columns| self.columns(columns).lines().collect()).collect();
        for line in 0..=self.rows.len() {
            for (index, part) in parts.iter().enumerate() {
                let indent = if index > 0 { GAP } else { 0 };
                let cells = part.get(line).map_or("", |cells| cells.trim_end());
                text.extend(std::iter::repeat_n(' ', indent).chain(cells.chars()).chain(['\n']));
            }
        }
        text
    }

    /// The columns on each line of a wrapped row.
    fn parts(&self, screen: Option<usize>) -> Vec<Range<usize>> {
        let all = 0..self.headings.len();
        let Some(screen) = screen else { return vec![all] };
        let mut parts = Vec::new();
        let mut from = 0;
        let mut used = 0;
        for (column, width) in self.widths().into_iter().enumerate() {
            if column > from && used + width > screen {
                parts.push(from..column);
                from = column;
                used = GAP;
            }
            used += width + GAP;
        }
        parts.push(from..all.end);
        parts
    }

    fn columns(&self, columns: Range<usize>) -> comfy_table::Table {
        let mut table = comfy_table::Table::new();
        table.load_style(comfy_table::presets::NOTHING);
        table.force_no_tty();
        table.set_content_arrangement(comfy_table::ContentArrangement::Disabled);
        let headings = &self.headings[columns.clone()];
        table.set_header(headings.iter().map(|heading| heading.trim_start_matches('>')));
        for cells in &self.rows {
            table.add_row(cells.iter().skip(columns.start).take(columns.len()));
        }
        for (index, heading) in headings.iter().enumerate() {
            if let Some(column) = table.column_mut(index) {
                column.set_padding((0, GAP as u16));
                if heading.starts_with('>') {
                    column.set_cell_alignment(comfy_table::CellAlignment::Right);
                }
            }
        }
        table
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_table_that_is_too_wide_gives_up_the_least_useful_part_first() {
        let mut table = Table::new(["GROUP", ">PARTITION", ">LAG", "HOST", "MEMBER"]);
        table.row(["billing", "0", "12", "", "consumer-1-5f0c2a7e9b"]);
        table.row(["billing", "11", "", "", "consumer-2-03d9e1c7aa"]);
        let lines = |screen| table.render(Some(screen)).lines().map(str::to_owned).collect::<Vec<_>>();
        assert_eq!(table.render(Some(52)), table.render(None));
        assert_eq!(lines(51)[0], "GROUP    PARTITION  LAG  MEMBER");
        assert_eq!(lines(45)[..2], ["GROUP: billing", "PARTITION  LAG  MEMBER"]);
        assert_eq!(lines(33)[2], "        0   12  consumer…0c2a7e9b");
        assert_eq!(lines(26)[3..5], ["        0   12", "  consumer-1-5f0c2a7e9b"]);
        // A single column stays whole however narrow it is.
        assert_eq!(lines(1).len(), 10);
        let narrow = table.clone().with_expendable(&["MEMBER"]).render(Some(33));
        assert!(narrow.ends_with(
            "MEMBER: in a wider terminal, a pipe or --json\nPARTITION  LAG\n        0   12\n       11    -\n"
        ));
    }
}
