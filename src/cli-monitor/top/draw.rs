//! Draws the model as the view selects it. It uses only the terminal's own palette and background, and never conveys
//! information by color alone, so it is readable on light, dark and monochrome terminals.

use std::borrow::Cow;

use jiff::Timestamp;
use klamm_cli_base::zones;
use klamm_observe::printable;
use ratatui_core::buffer::Buffer;
use ratatui_core::layout::Rect;
use ratatui_core::style::{Color, Modifier, Style};
use ratatui_core::text::{Line, Span};
use ratatui_core::widgets::Widget as _;
use unicode_width::{UnicodeWidthChar as _, UnicodeWidthStr as _};

use super::cells::{Cell, bytes, rate};
use super::frame::Frame;
use super::lists::{Column, List, Page};
use super::model::{Model, Outage, Sums};
use super::view::View;

/// From this width lists are placed side by side; from this height more of them are stacked.
const WIDE: u16 = 150;
const HIGH: u16 = 45;
/// Spacing between columns, and between side-by-side lists.
const GAP: u16 = 2;
const GUTTER: u16 = 4;
/// The width of name columns. Other columns are dropped before a name gets less than the minimum.
const NAME_MIN: u16 = 12;
const NAME_MAX: u16 = 48;
const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

const PLAIN: Style = Style::new();
const STRONG: Style = PLAIN.add_modifier(Modifier::BOLD);
const QUIET: Style = PLAIN.add_modifier(Modifier::DIM);
const CURSOR: Style = PLAIN.add_modifier(Modifier::REVERSED);
/// Problems are both red and bold.
pub const ALERT: Style = STRONG.fg(Color::Red);

/// The keys shown in the footer.
const KEYS: &[(&str, &str)] = &[
    ("q", "quit"),
    ("Enter", "open"),
    ("Esc", "back"),
    ("Tab", "next list"),
    ("s", "sort"),
    ("/", "filter"),
    ("?", "help"),
];
const HELP: &[(&str, &str)] = &[
    ("↑ ↓  k j", "select a row; PageUp, PageDown, Home and End move further"),
    ("Tab", "go to the next list"),
    ("Enter  →", "open a broker, topic or group"),
    ("Esc  ←", "go back"),
    ("s  S", "sort by the next or previous column"),
    ("r", "reverse the sort order"),
    ("/", "filter by name; Esc clears the filter"),
    ("u", "list under-replicated partitions"),
    ("p  Space", "pause or resume"),
    ("Ctrl-Z", "suspend"),
    ("q  Ctrl-C", "quit"),
];

/// Whether the overview has space for its secondary lists.
pub fn is_large(screen: Rect) -> bool {
    screen.width >= WIDE || screen.height >= HIGH
}

/// `lists` must already be filtered and sorted.
pub fn draw(model: &Model, view: &View, lists: &[List<'_>], buffer: &mut Buffer) {
    let screen = buffer.area;
    let inner = Rect { x: 1, width: screen.width.saturating_sub(2), ..screen };
    if inner.is_empty() {
        return;
    }
    // The first two lists go on the left: in the overview, brokers above topics.
    let is_beside = lists.len() > 1 && screen.width >= WIDE;
    let (left, right) =
        if is_beside { lists.split_at(if lists.len() > 2 { 2 } else { 1 }) } else { (lists, &[][..]) };
    let frame = Frame::around(&[left, right], screen.height, view.has_filter());
    let line = |y| Rect { y, height: 1, ..inner };
    match &model.silence {
        Some(silence) if frame.head < 2 => draw_outage(silence, line(0), buffer),
        _ => draw_title(model, view, line(0), buffer),
    }
    if frame.head > 1 {
        draw_state(model, view, line(1), buffer);
    }
    if frame.foot > 0 {
        draw_foot(view, line(screen.height - 1), buffer);
    }
    let body = Rect { y: frame.top(), height: frame.body(screen.height), ..inner };
    if view.has_help {
        draw_help(body, buffer);
        return;
    }
    let focus = view.focus(lists);
    let column = |lists, area, buffer: &mut Buffer| {
        for (list, area) in frame.place(lists, focus, area) {
            draw_list(view, list, focus == Some(list.kind), area, buffer);
        }
    };
    if is_beside {
        let half = (body.width - GUTTER) / 2;
        column(left, Rect { width: half, ..body }, buffer);
        column(right, Rect { x: body.right() - half, width: half, ..body }, buffer);
    } else {
        column(left, body, buffer);
    }
    if model.silence.is_some() {
        // Dim the stale values.
        buffer.set_style(body, QUIET);
    }
}

/// Writes left-aligned and returns the remaining area.
fn write(buffer: &mut Buffer, area: Rect, text: &str, style: Style) -> Rect {
    let (x, _) = buffer.set_stringn(area.x, area.y, text, area.width.into(), style);
    Rect { x, width: area.right().saturating_sub(x), ..area }
}

fn write_right(buffer: &mut Buffer, area: Rect, text: &str, style: Style) {
    let width = width(text).min(area.width);
    write(buffer, Rect { x: area.right() - width, width, ..area }, text, style);
}

fn draw_title(model: &Model, view: &View, line: Rect, buffer: &mut Buffer) {
    let title = match view.page() {
        Page::Overview => model.cluster_id.as_ref().map(|id| format!("cluster {id}")).unwrap_or_default(),
        Page::Topic(name) => format!("topic {name}"),
        Page::Group(name) => format!("group {name}"),
        Page::Broker(id) => match model.brokers.get(id) {
            Some(broker) => format!("broker {id} at {}", broker.address),
            None => format!("broker {id}"),
        },
        Page::UnderReplicated => "replicas that are not in sync".to_owned(),
    };
    let is_overview = *view.page() == Page::Overview;
    let note = match model.controller.filter(|_| is_overview) {
        _ if view.is_paused => Some(("PAUSED".to_owned(), STRONG)),
        Some(controller) => Some((format!("controller {controller}"), PLAIN)),
        None => None,
    };
    let mut rest = write(buffer, line, "klamm top  ", STRONG);
    if let Some((note, style)) = note {
        // A cluster id may be truncated to make space, but a topic name may not.
        let taken = width(&note) + GAP;
        if width(&title).min(if is_overview { NAME_MIN } else { u16::MAX }) + taken <= rest.width {
            write_right(buffer, rest, &note, style);
            rest.width = rest.width.saturating_sub(taken);
        }
    }
    write(buffer, rest, &fit(&printable(&title), rest.width), if is_overview { PLAIN } else { STRONG });
}

/// The status line.
fn draw_state(model: &Model, view: &View, line: Rect, buffer: &mut Buffer) {
    if let Some(silence) = &model.silence {
        draw_outage(silence, line, buffer);
        return;
    }
    let sums = match view.page() {
        Page::Topic(name) => model.topics.get(name).map(|topic| topic.sums).unwrap_or_default(),
        Page::Broker(id) => model.brokers.get(id).map(|broker| broker.leads).unwrap_or_default(),
        _ => model.sums,
    };
    let rest = draw_sums(&sums, line, buffer);
    if *view.page() == Page::Overview {
        draw_history(model, rest, buffer);
    }
}

/// Shows when the outage began, with the date if that was not today.
fn draw_outage(silence: &Outage, line: Rect, buffer: &mut Buffer) {
    let since = Timestamp::from_millisecond(silence.since_ms).unwrap_or_default();
    let since = zones::show_recent(&since.to_zoned_datetime(zones::local().clone()), silence.until_ms, "%T");
    let message = format!("no broker has responded since {since}: {}", printable(&silence.why));
    write(buffer, line, &fit(&message, line.width), ALERT);
}

/// Each value has a fixed width, so that the line does not shift. Returns the remaining area.
fn draw_sums(sums: &Sums, line: Rect, buffer: &mut Buffer) -> Rect {
    let known = |figure: Option<f64>, print: fn(f64) -> String| figure.map_or_else(|| "-".to_owned(), print);
    let of = |count: usize| format!("{count} of {} partitions", sums.partitions);
    let (state, short, style) = match (sums.leaderless, sums.under_replicated) {
        (0, 0) => (format!("{} partitions, all in sync", sums.partitions), "in sync".to_owned(), PLAIN),
        (0, under_replicated) => (
            format!("{} not in sync", of(under_replicated)),
            format!("{under_replicated} not in sync"),
            ALERT,
        ),
        (leaderless, _) => {
            (format!("{} without a leader", of(leaderless)), format!("{leaderless} without leader"), ALERT)
        }
    };
    let records = [Span::styled(format!("{:>5}", known(sums.records, rate)), STRONG), " records/s  ".into()];
    let bytes = [Span::styled(format!("{:>7}", known(sums.bytes, bytes)), STRONG), "/s  ".into()];
    let with = |state: String, bytes: &[Span<'static>]| {
        let spans = records.iter().chain(bytes).cloned().chain([Span::styled(state, style)]);
        Line::from_iter(spans)
    };
    let all = with(state, &bytes);
    let shown = if all.width() <= line.width.into() { all } else { with(short, &[]) };
    let taken = u16::try_from(shown.width()).unwrap_or(u16::MAX).min(line.width);
    shown.render(line, buffer);
    Rect { x: line.x + taken, width: line.width - taken, ..line }
}

/// A sparkline of the record rate, newest on the right.
fn draw_history(model: &Model, line: Rect, buffer: &mut Buffer) {
    let room = usize::from(line.width.saturating_sub(GAP));
    let shown = model.history.len().min(room);
    let recent = || model.history.iter().skip(model.history.len() - shown);
    let most = recent().copied().fold(1.0, f64::max);
    let bars: String = recent().map(|rate| BARS[((rate / most * 7.0).round() as usize).min(7)]).collect();
    write_right(buffer, line, &bars, QUIET);
}

fn draw_foot(view: &View, line: Rect, buffer: &mut Buffer) {
    let shown = if view.has_filter() {
        let cursor = Span::styled(if view.is_typing { " " } else { "" }, CURSOR);
        let typed = Span::styled(format!("/{}", printable(&view.filter)), STRONG);
        Line::from(vec![typed, cursor, Span::styled("  Esc clears the filter", QUIET)])
    } else {
        let key = |(key, what)| [Span::styled(key, STRONG), Span::styled(format!(" {what}   "), QUIET)];
        Line::from_iter(KEYS.iter().copied().flat_map(key))
    };
    shown.render(line, buffer);
}

fn draw_help(area: Rect, buffer: &mut Buffer) {
    for ((keys, what), line) in HELP.iter().zip(area.rows()) {
        write(buffer, line, &format!("{keys:12}"), STRONG);
        let rest = Rect { x: line.x + 12, width: line.width.saturating_sub(12), ..line };
        write(buffer, rest, &fit(what, rest.width), PLAIN);
    }
}

fn draw_list(view: &View, list: &List<'_>, is_focused: bool, area: Rect, buffer: &mut Buffer) {
    let (sorted, is_reversed) = view.order(list.kind);
    let cells = place(list.columns, sorted, area);
    let room = usize::from(area.height - 1);
    let chosen = view.chosen(list);
    // Scroll to keep the selected row in the middle.
    let from = chosen.saturating_sub(room / 2).min(list.rows.len().saturating_sub(room));
    let heading = if is_focused { STRONG.add_modifier(Modifier::UNDERLINED) } else { STRONG };
    for &(at, cell_area) in &cells {
        let column = &list.columns[at];
        match column.width {
            Some(_) => write_right(buffer, cell_area, column.heading, heading),
            None => {
                let rest = write(buffer, cell_area, column.heading, heading);
                if at == cells[0].0 && list.rows.len() > room {
                    write(buffer, rest, &format!("  {room} of {}", list.rows.len()), QUIET);
                }
            }
        }
        if at == sorted {
            // The sort indicator goes in the gap after the column, so that headings stay aligned with their values.
            let x = if column.width.is_some() {
                cell_area.right()
            } else {
                cell_area.x + column.heading.len() as u16
            };
            let gap = Rect { x, width: 1, ..cell_area }.intersection(buffer.area);
            write(buffer, gap, if is_reversed { "▴" } else { "▾" }, PLAIN);
        }
    }
    let lines = area.rows().skip(1);
    if list.rows.is_empty() {
        for line in lines.take(1) {
            write(buffer, line, "none", QUIET);
        }
        return;
    }
    for ((index, row), line) in list.rows.iter().enumerate().skip(from).zip(lines) {
        for &(at, cell_area) in &cells {
            let cell = &row.cells[at];
            let text = cell.to_string();
            let text = printable(&text);
            let text = fit(&text, cell_area.width);
            let style = match cell {
                _ if row.is_problem || cell.is_problem() => ALERT,
                Cell::Text(_) | Cell::Id(_) => PLAIN,
                _ if is_nothing(&text) => QUIET,
                _ => PLAIN,
            };
            let cell_area = Rect { y: line.y, ..cell_area };
            if list.columns[at].width.is_some() {
                write_right(buffer, cell_area, &text, style);
            } else {
                write(buffer, cell_area, &text, style);
            }
        }
        if is_focused && index == chosen {
            buffer.set_style(line, CURSOR.remove_modifier(Modifier::DIM));
        }
    }
}

fn is_nothing(figure: &str) -> bool {
    matches!(figure, "-" | "0" | "0B" | "0s")
}

/// Lays out the columns that fit, always including the sort column.
fn place(columns: &[Column], sorted: usize, area: Rect) -> Vec<(usize, Rect)> {
    let mut shown: Vec<usize> = (0..columns.len()).collect();
    let least = |at: usize| columns[at].width.unwrap_or(NAME_MIN);
    let width = |shown: &[usize]| shown.iter().map(|&at| least(at) + GAP).sum::<u16>().saturating_sub(GAP);
    // A name and the sort column always remain; the name is truncated.
    while width(&shown) > area.width && shown.len() > 2 {
        let rank = |index: usize| (columns[shown[index]].rank, index > 0);
        let others = (0..shown.len()).filter(|&index| shown[index] != sorted);
        let Some(last) = others.max_by_key(|&index| rank(index)) else { break };
        shown.remove(last);
    }
    let names = shown.iter().filter(|&&at| columns[at].width.is_none()).count() as u16;
    let figures = width(&shown) - names * NAME_MIN;
    let name = (area.width.saturating_sub(figures)).checked_div(names).unwrap_or(0).min(NAME_MAX);
    let mut x = area.x;
    let cell_area = |at: usize| {
        let width = columns[at].width.unwrap_or(name).min(area.right().saturating_sub(x));
        let cell_area = Rect { x, y: area.y, width, height: 1 };
        x += width + GAP;
        (at, cell_area)
    };
    shown.into_iter().map(cell_area).collect()
}

/// The display width in terminal columns.
fn width(text: &str) -> u16 {
    u16::try_from(text.width()).unwrap_or(u16::MAX)
}

/// Truncates `text` to `most` columns, with an ellipsis.
pub fn fit(text: &str, most: u16) -> Cow<'_, str> {
    if width(text) <= most {
        return text.into();
    }
    let mut used = 1;
    let fits = |character: &char| {
        used += character.width().unwrap_or(0);
        used <= usize::from(most)
    };
    text.chars().take_while(fits).chain(['…']).collect()
}
