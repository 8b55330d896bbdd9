//! The interactive state and its key bindings: the current page, sort orders, the filter and the selected row. The
//! selection follows its row when the order changes.

use std::collections::BTreeMap;

use super::cells::Cell;
use super::keys::Key;
use super::lists::{Kind, List, Page, Row};
use super::poller::Focus;

/// Rows moved by PageUp and PageDown.
const PAGE_ROWS: isize = 10;
/// An upper bound on the groups that fit on a screen.
const GROUPS_SHOWN: usize = 50;

#[derive(Debug)]
pub struct View {
    /// The open pages, current one last, each with its focused list if the user chose one.
    page_stack: Vec<(Page, Option<Kind>)>,
    choices: BTreeMap<Kind, Choice>,
    /// Only names that contain this are listed.
    pub filter: String,
    pub is_typing: bool,
    pub is_paused: bool,
    pub has_help: bool,
}

/// The sort order and selection of one list.
#[derive(Debug, Clone)]
struct Choice {
    column: usize,
    is_reversed: bool,
    /// The key of the selected row; `None` selects the first.
    key: Option<String>,
}

/// What the event loop must do after a key press.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    Draw,
    Quit,
    /// Ctrl-Z.
    Suspend,
}

impl Default for View {
    fn default() -> Self {
        Self {
            page_stack: vec![(Page::Overview, None)],
            choices: BTreeMap::new(),
            filter: String::new(),
            is_typing: false,
            is_paused: false,
            has_help: false,
        }
    }
}

impl View {
    pub fn page(&self) -> &Page {
        self.page_stack.last().map_or(&Page::Overview, |(page, _)| page)
    }

    /// Whether the filter line is shown.
    pub fn has_filter(&self) -> bool {
        self.is_typing || !self.filter.is_empty()
    }

    /// Filters and sorts the lists.
    pub fn arrange(&self, lists: &mut [List<'_>]) {
        let filter = self.filter.to_lowercase();
        for list in lists {
            if !filter.is_empty() && !matches!(list.kind, Kind::Brokers | Kind::Disks) {
                list.rows.retain(|row| row.cells.iter().any(|cell| has_text(cell, &filter)));
            }
            let (column, is_reversed) = self.order(list.kind);
            // The columns of the tier go with its last topic.
            let column = column.min(list.columns.len() - 1);
            // Rows arrive sorted by name, and the sort is stable.
            list.rows.sort_by(|a, b| {
                let order = a.cells[column].order(&b.cells[column]);
                if is_reversed { order.reverse() } else { order }
            });
        }
    }

    /// The sort column, and whether the order is reversed.
    pub fn order(&self, kind: Kind) -> (usize, bool) {
        self.choices.get(&kind).map_or((kind.order(), false), |choice| (choice.column, choice.is_reversed))
    }

    /// The list that receives navigation keys.
    pub fn focus(&self, lists: &[List<'_>]) -> Option<Kind> {
        let has = |kind: &Kind| lists.iter().any(|list| list.kind == *kind);
        let preferred = [Kind::Topics, Kind::Partitions, Kind::GroupPartitions].into_iter().find(has);
        self.page_stack
            .last()
            .and_then(|(_, focus)| *focus)
            .filter(has)
            .or(preferred)
            .or(lists.first().map(|list| list.kind))
    }

    /// The index of the selected row.
    pub fn chosen(&self, list: &List<'_>) -> usize {
        let key = self.choices.get(&list.kind).and_then(|choice| choice.key.as_ref());
        key.and_then(|key| list.rows.iter().position(|row| list.key(row) == *key)).unwrap_or(0)
    }

    /// What the poller should prioritize for the current screen.
    pub fn poll_focus(&self, lists: &[List<'_>]) -> Focus {
        let groups = lists.iter().filter(|list| list.kind == Kind::Groups).flat_map(|list| &list.rows);
        let name = |row: &Row<'_>| row.cells.first().map(ToString::to_string);
        let mut groups: Vec<String> = groups.take(GROUPS_SHOWN).filter_map(name).collect();
        let members_of = match self.page() {
            Page::Group(name) => Some(name.clone()),
            _ => None,
        };
        groups.extend(members_of.clone());
        Focus { groups, members_of, is_paused: self.is_paused }
    }

    /// Handles a key. `lists` are the lists on the screen.
    pub fn press(&mut self, key: Key, lists: &[List<'_>]) -> Action {
        match key {
            Key::Control('c') => return Action::Quit,
            Key::Control('z') => return Action::Suspend,
            _ if self.is_typing => self.type_in(key),
            _ if std::mem::take(&mut self.has_help) => {}
            Key::Character('q') => return Action::Quit,
            Key::Character('?' | 'h') => self.has_help = true,
            Key::Character('p' | ' ') => self.is_paused = !self.is_paused,
            Key::Character('/') => self.is_typing = true,
            Key::Character('u') => self.open(Page::UnderReplicated),
            Key::Character('s' | '>') => self.sort(lists, 1),
            Key::Character('S' | '<') => self.sort(lists, -1),
            Key::Character('r') => self.reverse_order(lists),
            Key::Down | Key::Character('j') => self.move_selection(lists, 1),
            Key::Up | Key::Character('k') => self.move_selection(lists, -1),
            Key::PageDown | Key::Control('f') => self.move_selection(lists, PAGE_ROWS),
            Key::PageUp | Key::Control('b') => self.move_selection(lists, -PAGE_ROWS),
            Key::Home | Key::Character('g') => self.move_selection(lists, isize::MIN),
            Key::End | Key::Character('G') => self.move_selection(lists, isize::MAX),
            Key::Tab => self.cycle_focus(lists, 1),
            Key::BackTab => self.cycle_focus(lists, lists.len().saturating_sub(1)),
            Key::Enter | Key::Right | Key::Character('l') => self.enter(lists),
            Key::Escape | Key::Left | Key::Backspace => self.leave(),
            _ => {}
        }
        Action::Draw
    }

    fn type_in(&mut self, key: Key) {
        match key {
            Key::Character(character) => self.filter.push(character),
            Key::Backspace if self.filter.is_empty() => self.is_typing = false,
            Key::Backspace => drop(self.filter.pop()),
            Key::Control('u') => self.filter.clear(),
            Key::Escape => {
                self.filter.clear();
                self.is_typing = false;
            }
            Key::Enter | Key::Down | Key::Up | Key::Tab => self.is_typing = false,
            _ => {}
        }
    }

    fn open(&mut self, page: Page) {
        if *self.page() != page {
            self.page_stack.push((page, None));
            // The filter has served its purpose.
            self.filter.clear();
        }
    }

    /// Clears the filter, or else goes back one page.
    fn leave(&mut self) {
        if !self.filter.is_empty() {
            self.filter.clear();
        } else if self.page_stack.len() > 1 {
            self.page_stack.pop();
        }
    }

    fn enter(&mut self, lists: &[List<'_>]) {
        let Some(list) = self.focused(lists) else { return };
        if let Some(page) = list.rows.get(self.chosen(list)).and_then(|row| row.opens.clone()) {
            self.open(page);
        }
    }

    fn focused<'l, 'a>(&self, lists: &'l [List<'a>]) -> Option<&'l List<'a>> {
        let focus = self.focus(lists)?;
        lists.iter().find(|list| list.kind == focus)
    }

    fn choice(&mut self, kind: Kind) -> &mut Choice {
        self.choices.entry(kind).or_insert_with(|| Choice::of(kind))
    }

    fn move_selection(&mut self, lists: &[List<'_>], by: isize) {
        let Some(list) = self.focused(lists) else { return };
        let to = self.chosen(list).saturating_add_signed(by).min(list.rows.len().saturating_sub(1));
        let key = list.rows.get(to).map(|row| list.key(row));
        // A selection on the first row stays at the top, whichever row moves there.
        self.choice(list.kind).key = key.filter(|_| to > 0);
    }

    /// Sorts by the next or previous column.
    fn sort(&mut self, lists: &[List<'_>], by: isize) {
        let Some(list) = self.focused(lists) else { return };
        let columns = list.columns.len() as isize;
        let choice = self.choice(list.kind);
        choice.column = (choice.column as isize + by).rem_euclid(columns) as usize;
        choice.is_reversed = false;
    }

    fn reverse_order(&mut self, lists: &[List<'_>]) {
        if let Some(list) = self.focused(lists) {
            let choice = self.choice(list.kind);
            choice.is_reversed = !choice.is_reversed;
        }
    }

    fn cycle_focus(&mut self, lists: &[List<'_>], by: usize) {
        let focus = self.focus(lists);
        let at = lists.iter().position(|list| Some(list.kind) == focus);
        if let (Some(at), Some((_, focus))) = (at, self.page_stack.last_mut()) {
            *focus = lists.get((at + by) % lists.len()).map(|list| list.kind);
        }
    }
}

impl Choice {
    fn of(kind: Kind) -> Self {
        Self { column: kind.order(), is_reversed: false, key: None }
    }
}

fn has_text(cell: &Cell<'_>, part: &str) -> bool {
    matches!(cell, Cell::Text(text) if text.to_lowercase().contains(part))
}
