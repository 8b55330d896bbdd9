//! Divides the screen between header, lists and footer. On small screens the header, gaps and footer shrink first.

use ratatui_core::layout::Rect;

use super::lists::{Kind, List};

/// Decoration is dropped until each list can show this many rows.
const ROWS_ENOUGH: usize = 3;

/// The lines that do not belong to a list.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Frame {
    /// Title and status lines.
    pub head: u16,
    /// Blank lines below the header and between lists.
    gap: u16,
    /// The key help or the filter input.
    pub foot: u16,
}

impl Frame {
    const WHOLE: Self = Self { head: 2, gap: 1, foot: 1 };

    /// The largest frame that leaves enough rows for the lists in `columns`. The footer `must_stay` while a filter is
    /// shown.
    pub fn around(columns: &[&[List<'_>]], height: u16, must_stay: bool) -> Self {
        let smaller = [Self { gap: 0, ..Self::WHOLE }, Self { gap: 0, foot: 0, ..Self::WHOLE }];
        let smallest = Self { head: 1, gap: 0, foot: 0 };
        let has_enough = |frame: &Self, most: usize| {
            columns.iter().all(|lists| {
                let needed: usize = lists.iter().map(|list| list.rows.len().clamp(1, most)).sum();
                frame.rows(lists.len(), frame.body(height)) >= needed
            })
        };
        let frame = [Self::WHOLE].into_iter().chain(smaller).find(|frame| has_enough(frame, ROWS_ENOUGH));
        let frame = frame.or_else(|| smaller.into_iter().next_back().filter(|frame| has_enough(frame, 1)));
        let frame = frame.unwrap_or(smallest);
        Self { foot: if must_stay && height > 1 { 1 } else { frame.foot }, ..frame }
    }

    /// The first line below the header.
    pub fn top(&self) -> u16 {
        self.head + self.gap
    }

    /// The number of lines available for lists.
    pub fn body(&self, height: u16) -> u16 {
        height.saturating_sub(self.top() + self.foot)
    }

    /// The data rows that fit in `height` lines, given the headings and gaps of `lists` stacked lists.
    fn rows(&self, lists: usize, height: u16) -> usize {
        let taken = lists + usize::from(self.gap) * lists.saturating_sub(1);
        usize::from(height).saturating_sub(taken)
    }

    /// Stacks lists vertically. If not all fit, shows only the one in `focus`, or else the first.
    pub fn place<'l, 'a>(
        &self,
        lists: &'l [List<'a>],
        focus: Option<Kind>,
        area: Rect,
    ) -> Vec<(&'l List<'a>, Rect)> {
        let mut lists: Vec<&List<'_>> = lists.iter().collect();
        if self.rows(lists.len(), area.height) < lists.len() {
            let at = lists.iter().position(|list| Some(list.kind) == focus).unwrap_or(0);
            lists = lists.into_iter().skip(at).take(1).collect();
        }
        let needed: Vec<usize> = lists.iter().map(|list| list.rows.len().max(1)).collect();
        let rows = allocate_rows(&needed, self.rows(lists.len(), area.height));
        let mut y = area.y;
        let list_area = |(list, rows): (&'l List<'a>, usize)| {
            let list_area = Rect { y, height: rows as u16 + 1, ..area };
            y = list_area.bottom() + self.gap;
            (list, list_area)
        };
        lists
            .into_iter()
            .zip(rows)
            .map(list_area)
            .filter(|(_, list_area)| list_area.bottom() <= area.bottom())
            .collect()
    }
}

/// Max-min fair allocation of `room` rows.
fn allocate_rows(needed: &[usize], room: usize) -> Vec<usize> {
    let mut given = vec![0; needed.len()];
    for _ in 0..room {
        let neediest = (0..needed.len()).filter(|&at| given[at] < needed[at]).min_by_key(|&at| given[at]);
        match neediest {
            Some(at) => given[at] += 1,
            None => break,
        }
    }
    given
}
