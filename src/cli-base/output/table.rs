//! Tables for people, and how they are made to fit a terminal.

use std::collections::BTreeMap;
use std::fmt;

use klamm_observe::printable;
use klamm_types::Collect as _;

use super::wrap::{packed, wrapped};
use super::{columns_of, cut};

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
    /// The headings of the columns that stay, even if they are the same in all rows.
    pinned: &'static [&'static str],
    has_whole_names: bool,
    /// Lines that stand above the row with this index.
    titles: BTreeMap<usize, String>,
}

impl Table {
    /// A heading that begins with `>` marks a right-aligned column.
    pub fn new<'a>(headings: impl IntoIterator<Item = &'a str>) -> Self {
        Self {
            headings: headings.into_iter().map(str::to_owned).collect(),
            rows: Vec::new(),
            expendable: &[],
            pinned: &[],
            has_whole_names: false,
            titles: BTreeMap::new(),
        }
    }

    /// Lets a terminal that is too narrow leave out the columns with these headings, in this order.
    #[must_use]
    pub fn with_expendable(self, expendable: &'static [&'static str]) -> Self {
        Self { expendable, ..self }
    }

    /// Keeps the columns with these headings in the table on any terminal.
    #[must_use]
    pub fn with_pinned(self, pinned: &'static [&'static str]) -> Self {
        Self { pinned, ..self }
    }

    /// Never cuts the first column, whose names the user needs for the next command.
    #[must_use]
    pub fn with_whole_names(self) -> Self {
        Self { has_whole_names: true, ..self }
    }

    /// Adds a line above the next row, outside of the columns.
    pub fn title(&mut self, title: impl fmt::Display) {
        self.titles.entry(self.rows.len()).or_default().extend([&*printable(&title.to_string()), "\n"]);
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
    /// rows above it, then loses the expendable ones, and then has its longest text cut. Names that must not be cut, or
    /// would look alike, stand above their rows instead. If that is not enough, each cell gets its heading beside it.
    pub(super) fn render(&self, screen: Option<usize>) -> String {
        let Some(screen) = screen.filter(|screen| self.width() > *screen) else { return self.aligned() };
        let mut table = self.clone();
        let notes = table.remove_constant(screen) + &table.remove_expendable(screen);
        let keeps_names = |cut: &Self| !table.has_whole_names && cut.name_count() == table.name_count();
        let fitted = table.clone().cut(screen).filter(keeps_names);
        let fitted = fitted.or_else(|| table.clone().with_long_names_above(screen).cut(screen));
        notes + &fitted.map_or_else(|| table.labelled(screen), |fitted| fitted.aligned())
    }

    /// Returns the lines that replace the columns.
    fn remove_constant(&mut self, screen: usize) -> String {
        let headings = self.headings.clone();
        let mut common = BTreeMap::new();
        while self.width() > screen
            && let Some(column) =
                self.find_constant(|cell| cell == "-").or_else(|| self.find_constant(|_| true))
        {
            let (heading, cells) = self.remove(column);
            if let Some(cell) = cells.first().filter(|cell| *cell != "-") {
                common.insert(headings.iter().position(|it| *it == heading), format!("{heading}: {cell}"));
            }
        }
        if common.is_empty() {
            String::new()
        } else {
            packed(&Vec::from_iter(common.into_values()), screen) + "\n"
        }
    }

    /// Returns the line that names the columns.
    fn remove_expendable(&mut self, screen: usize) -> String {
        // A name that can stand above its row is no reason to lose a column.
        let name_width = self.widths().first().copied().filter(|_| self.has_whole_names);
        let room = screen + name_width.unwrap_or(0).saturating_sub(CUT_COLUMNS_MIN);
        let mut left_out = Vec::new();
        for heading in self.expendable {
            let column = self.headings.iter().position(|it| it.trim_start_matches('>') == *heading);
            if let Some(column) = column.filter(|_| self.width() > room) {
                self.remove(column);
                left_out.push(*heading);
            }
        }
        if left_out.is_empty() {
            return String::new();
        }
        wrapped(&format!("{}: in a wider terminal, a pipe or --json", left_out.join(", ")), screen) + "\n"
    }

    fn remove(&mut self, column: usize) -> (String, Vec<String>) {
        self.has_whole_names &= column > 0;
        (self.headings.remove(column), self.rows.iter_mut().map(|row| row.remove(column)).collect())
    }

    /// The number of different cells in the first column.
    fn name_count(&self) -> usize {
        self.rows.iter().map(|row| row.first()).collect_set().len()
    }

    /// Gives a line of its own to each cell of the first column for which the other columns leave no room.
    fn with_long_names_above(mut self, screen: usize) -> Self {
        let Some(heading) = self.headings.first().filter(|heading| !heading.starts_with('>')) else {
            return self;
        };
        let room = (screen + self.widths()[0]).saturating_sub(self.width()).max(heading.len());
        let mut previous = String::new();
        for (index, row) in self.rows.iter_mut().enumerate() {
            let name = row
                .first_mut()
                .filter(|name| columns_of(name) > room)
                .map(std::mem::take)
                .unwrap_or_default();
            if !name.is_empty() && (name != previous || self.titles.contains_key(&index)) {
                self.titles.entry(index).or_default().extend([name.as_str(), "\n"]);
            }
            previous = name;
        }
        self
    }

    /// The widest column of text that has the same cell in all rows, if `accepts` that. An empty one may be of numbers.
    fn find_constant(&self, accepts: impl Fn(&str) -> bool) -> Option<usize> {
        let first = self.rows.first().filter(|_| self.headings.len() > 2)?;
        let widths = self.widths();
        let is_constant = |column: &usize| {
            let Some(cell) = first.get(*column) else { return false };
            (cell == "-" || !self.headings[*column].starts_with('>'))
                && !self.pinned.contains(&self.headings[*column].trim_start_matches('>'))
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
        self.columns().column_max_content_widths().into_iter().map(usize::from).collect()
    }

    pub(super) fn width(&self) -> usize {
        self.widths().iter().map(|width| width + GAP).sum::<usize>().saturating_sub(GAP)
    }

    fn aligned(&self) -> String {
        let mut text = String::new();
        // The first line has the headings, so a line's number is the index of the next row.
        for (next_row, line) in self.columns().lines().enumerate() {
            text.extend([line.trim_end(), "\n", self.titles_above(next_row)]);
        }
        text
    }

    /// A paragraph for each row.
    fn labelled(&self, screen: usize) -> String {
        let mut text = String::new();
        for (index, row) in self.rows.iter().enumerate() {
            let cells = self.headings.iter().zip(row);
            let cells = cells.map(|(heading, cell)| format!("{}: {cell}", heading.trim_start_matches('>')));
            text.extend([self.titles_above(index), packed(&Vec::from_iter(cells), screen).as_str(), "\n"]);
        }
        text
    }

    fn titles_above(&self, row: usize) -> &str {
        self.titles.get(&row).map_or("", String::as_str)
    }

    fn columns(&self) -> comfy_table::Table {
        let mut table = comfy_table::Table::new();
        table.load_style(comfy_table::presets::NOTHING);
        table.force_no_tty();
        table.set_content_arrangement(comfy_table::ContentArrangement::Disabled);
        let headings = &self.headings;
        table.set_header(headings.iter().map(|heading| heading.trim_start_matches('>')));
        for cells in &self.rows {
            table.add_row(cells.iter().take(headings.len()));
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
        assert_eq!(lines(31)[1..3], ["PARTITION: 0  LAG: 12", "  MEMBER: consumer-1-5f0c2a7e9b"]);
        // A single column stays whole however narrow it is.
        assert_eq!(lines(1).len(), 7);
        let narrow = table.clone().with_expendable(&["MEMBER"]).render(Some(33));
        assert!(narrow.ends_with(
            "MEMBER: in a wider terminal, a\n  pipe or --json\nPARTITION  LAG\n        0   12\n       11    -\n"
        ));
    }

    #[test]
    fn names_that_would_be_cut_alike_stand_above_their_rows() {
        let mut table = Table::new(["TOPIC", ">LAG"]);
        for name in ["com.example.eu.settlements", "com.example.us.settlements", "words"] {
            table.row([name, "7"]);
        }
        assert_eq!(
            table.render(Some(26)),
            "TOPIC  LAG\ncom.example.eu.settlements\n         7\ncom.example.us.settlements\n         7\nwords    7\n"
        );
    }
}
