//! Decides when progress bars are on the screen.
//!
//! indicatif lays them out, and [`streams`] draws them and erases them before any other text. A command therefore needs no code
//! to keep its bars and its messages apart.

use std::io::{self, IsTerminal as _};
use std::sync::LazyLock;
use std::time::Duration;

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle, TermLike};
use klamm_net::credential_program;
use klamm_observe::{printable, streams};
use nix::unistd::{getpgrp, tcgetpgrp};
use parking_lot::Mutex;
use rustix::termios::{LocalModes, tcgetattr, tcgetwinsize};
use unicode_width::UnicodeWidthChar as _;

use super::{message_time, pipeline, screen_columns};

/// Bars appear this long after the first of them was created, and after the last data on the terminal.
const DELAY: Duration = Duration::from_secs(1);
const DRAWS_PER_SECOND: u8 = 10;
const TICK: Duration = Duration::from_millis(100);
/// Room for the echo of Ctrl-C, which would otherwise move the cursor out of the bar's row.
const MARGIN_COLUMNS: usize = "^C".len();

static STATE: Mutex<State> = Mutex::new(State { hidden_until: None, has_piped_data: false, bars: 0 });
static PIPELINE_MAY_PRINT: LazyLock<bool> = LazyLock::new(pipeline::may_print);

struct State {
    hidden_until: Option<Duration>,
    has_piped_data: bool,
    /// The number of canvases of [`Kind::Bar`].
    bars: usize,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Bar,
    /// It is shown only while there is no bar.
    Spinner,
}

/// Whether stderr is a terminal that can erase a bar.
pub fn shows_progress() -> bool {
    io::stderr().is_terminal() && std::env::var_os("TERM").is_some_and(|name| name != "dumb")
}

/// A bar with a template of indicatif. It is erased when dropped.
pub fn progress_bar(template: &str, what: &str, total: u64) -> ProgressBar {
    ticking(Kind::Bar, template, what, total)
}

/// Shows, until it is dropped, that a read of unknown length goes on.
pub fn reading_spinner() -> ProgressBar {
    ticking(Kind::Spinner, "{msg} {spinner} {elapsed}", "reading", 0)
}

/// Erases the bars, and keeps them away for a moment.
pub fn pause_bars() {
    let mut state = STATE.lock();
    state.hidden_until = Some(message_time() + DELAY);
    streams::draw_bars(&[]);
}

/// Call before the first write to a stdout that is a pipe or a socket.
pub(super) fn note_piped_data() {
    if shows_progress() {
        let mut state = STATE.lock();
        state.has_piped_data = true;
        streams::draw_bars(&[]);
    }
}

fn ticking(kind: Kind, template: &str, what: &str, total: u64) -> ProgressBar {
    let bar = ProgressBar::with_draw_target(Some(total), target(kind))
        .with_style(style(template))
        .with_message(printable(what).into_owned());
    // Work that stalls needs its bar most.
    if !bar.is_hidden() {
        bar.enable_steady_tick(TICK);
    }
    bar
}

pub(super) fn style(template: &str) -> ProgressStyle {
    ProgressStyle::with_template(template).unwrap_or_else(|_| ProgressStyle::default_bar())
}

pub(super) fn target(kind: Kind) -> ProgressDrawTarget {
    if !shows_progress() {
        return ProgressDrawTarget::hidden();
    }
    let mut state = STATE.lock();
    state.hidden_until.get_or_insert_with(|| message_time() + DELAY);
    state.bars += usize::from(kind == Kind::Bar);
    ProgressDrawTarget::term_like_with_hz(Box::new(Canvas { kind, text: Mutex::default() }), DRAWS_PER_SECOND)
}

/// Whether another program uses the terminal: the shell, a prompt for a password, or a reader of stdout.
fn is_terminal_taken(has_piped_data: bool) -> bool {
    let is_in_background = tcgetpgrp(io::stderr()).is_ok_and(|foreground| foreground != getpgrp());
    if is_in_background || credential_program::is_running() {
        return true;
    }
    let Ok(modes) = tcgetattr(io::stderr()).map(|settings| settings.local_modes) else { return true };
    let reads_lines = modes.contains(LocalModes::ICANON);
    if reads_lines && !modes.contains(LocalModes::ECHO) {
        return true;
    }
    // A pager reads single keys, and takes the screen before it has any data.
    (has_piped_data || !reads_lines) && *PIPELINE_MAY_PRINT
}

/// Collects the text of one drawing. The movements that would erase the previous one are ignored, since it may be gone.
#[derive(Debug)]
struct Canvas {
    kind: Kind,
    text: Mutex<String>,
}

impl TermLike for Canvas {
    fn width(&self) -> u16 {
        let columns = screen_columns(io::stderr()).unwrap_or(80).saturating_sub(MARGIN_COLUMNS);
        columns.max(1).try_into().unwrap_or(u16::MAX)
    }

    fn height(&self) -> u16 {
        tcgetwinsize(io::stderr()).ok().map(|size| size.ws_row).filter(|rows| *rows > 0).unwrap_or(24)
    }

    fn write_str(&self, text: &str) -> io::Result<()> {
        self.text.lock().push_str(text);
        Ok(())
    }

    fn write_line(&self, line: &str) -> io::Result<()> {
        self.write_str(&format!("{line}\n"))
    }

    fn flush(&self) -> io::Result<()> {
        let text = std::mem::take(&mut *self.text.lock());
        let state = STATE.lock();
        let is_early = state.hidden_until.is_some_and(|until| message_time() < until);
        if is_early || (self.kind == Kind::Spinner && state.bars > 0) {
            return Ok(());
        }
        if is_terminal_taken(state.has_piped_data) {
            streams::forget_bars();
        } else {
            streams::draw_bars(&rows_of(&text, self.width().into()));
        }
        Ok(())
    }

    fn clear_line(&self) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_up(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_down(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_left(&self, _: usize) -> io::Result<()> {
        Ok(())
    }

    fn move_cursor_right(&self, _: usize) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Canvas {
    fn drop(&mut self) {
        // An empty drawing erases the last one.
        let _ = self.flush();
        STATE.lock().bars -= usize::from(self.kind == Kind::Bar);
    }
}

/// Wraps `text` as a terminal would. indicatif ends a row by filling it with spaces.
fn rows_of(text: &str, columns: usize) -> Vec<String> {
    let mut rows = Vec::new();
    for line in text.lines() {
        let mut start = 0;
        let mut used = 0;
        for (at, character) in line.char_indices() {
            let width = character.width().unwrap_or(0);
            if used + width > columns {
                rows.push(line[start..at].trim_end().to_owned());
                (start, used) = (at, 0);
            }
            used += width;
        }
        rows.push(line[start..].trim_end().to_owned());
    }
    rows
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_row_is_wider_than_the_terminal() {
        assert_eq!(rows_of("ab  cde漢  ", 4), ["ab", "cde", "漢"]);
        assert!(rows_of("", 4).is_empty());
    }
}
