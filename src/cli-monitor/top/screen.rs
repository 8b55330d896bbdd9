//! Owns the terminal: enters raw mode, draws, and restores it however the program exits.

use std::fs::File;
use std::io::{self, IsTerminal as _, Write as _};
use std::{fmt, panic, thread};

use crossterm::cursor::{Hide, MoveTo, Show};
use crossterm::style::{Attribute, Color, Print, SetAttribute, SetForegroundColor};
use crossterm::terminal::{
    self, BeginSynchronizedUpdate, Clear, ClearType, EndSynchronizedUpdate, EnterAlternateScreen,
    LeaveAlternateScreen,
};
use crossterm::{Command as _, execute, queue};
use klamm_cli_base::exit::{Exit, Signals};
use klamm_observe::streams::Blocking;
use nix::sys::signal::{Signal as Number, killpg};
use nix::unistd::{getpgrp, getsid};
use ratatui_core::buffer::{Buffer, Cell};
use ratatui_core::layout::Rect;
use ratatui_core::style::{Modifier, Style};
use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc;

use super::draw::{ALERT, draw, is_large};
use super::keys::{self, Key};
use super::lists::List;
use super::model::Model;
use super::poller::Poller;
use super::view::{Action, View};

/// Runs the interactive display until the user quits.
pub async fn show(poller: &Poller) -> anyhow::Result<Exit> {
    let mut signals = Signals::all()?;
    let mut resized = listen(Number::SIGWINCH)?;
    let mut stopped = listen(Number::SIGTSTP)?;
    let mut continued = listen(Number::SIGCONT)?;
    let mut rounds = poller.rounds();
    let mut typed = read_keys()?;
    let mut screen = Screen::take()?;
    let mut view = View::default();
    loop {
        screen.show(poller, &view)?;
        let action = tokio::select! {
            exit = signals.next() => return Ok(exit),
            keys = typed.recv() => match keys {
                Some(keys) => press(poller, &mut view, &keys, &screen),
                // The terminal is gone.
                None => return Ok(Exit::Done),
            },
            _ = rounds.changed() => Action::Draw,
            _ = resized.recv() => Action::Draw,
            _ = stopped.recv() => Action::Suspend,
            // The process was stopped by SIGSTOP, and other programs may have used the terminal since.
            _ = continued.recv() => {
                screen.enter()?;
                Action::Draw
            }
        };
        match action {
            Action::Draw => {}
            Action::Quit => return Ok(Exit::Done),
            Action::Suspend => screen.suspend(&mut continued).await?,
        }
    }
}

fn listen(number: Number) -> io::Result<Signal> {
    signal(SignalKind::from_raw(number as i32))
}

/// Reads keys on a dedicated thread. If stdin is not a terminal, they come from the controlling terminal.
fn read_keys() -> io::Result<mpsc::UnboundedReceiver<Vec<Key>>> {
    let mut terminal: Box<dyn io::Read + Send> =
        if io::stdin().is_terminal() { Box::new(io::stdin()) } else { Box::new(File::open("/dev/tty")?) };
    let (sender, receiver) = mpsc::unbounded_channel();
    thread::spawn(move || {
        let mut bytes = [0; 256];
        loop {
            match terminal.read(&mut bytes) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(count) if count > 0 && sender.send(keys::read(&bytes[..count])).is_ok() => {}
                _ => return,
            }
        }
    });
    Ok(receiver)
}

/// Applies keys in order, each to the screen that the previous ones produced.
fn press(poller: &Poller, view: &mut View, keys: &[Key], screen: &Screen) -> Action {
    let model = poller.model().lock();
    for &key in keys {
        let action = view.press(key, &arranged(&model, view, screen.shown.area));
        if action != Action::Draw {
            return action;
        }
    }
    Action::Draw
}

/// The current page's lists, filtered and sorted.
fn arranged<'a>(model: &'a Model, view: &View, screen: Rect) -> Vec<List<'a>> {
    let mut lists = model.lists(view.page(), is_large(screen));
    view.arrange(&mut lists);
    lists
}

/// Restores the terminal when dropped, and before a panic message is printed.
struct Screen {
    shown: Buffer,
}

impl Screen {
    fn take() -> io::Result<Self> {
        let previous_hook = panic::take_hook();
        panic::set_hook(Box::new(move |panic| {
            leave();
            previous_hook(panic);
        }));
        let mut screen = Self { shown: Buffer::default() };
        screen.enter()?;
        Ok(screen)
    }

    /// Sets up the terminal and forces a full redraw.
    fn enter(&mut self) -> io::Result<()> {
        terminal::enable_raw_mode()?;
        self.shown = Buffer::default();
        execute!(Blocking(io::stdout()), EnterAlternateScreen, Hide)
    }

    fn show(&mut self, poller: &Poller, view: &View) -> anyhow::Result<()> {
        let (width, height) = terminal::size()?;
        let mut buffer = Buffer::empty(Rect::new(0, 0, width, height));
        {
            let model = poller.model().lock();
            let lists = arranged(&model, view, buffer.area);
            poller.set_focus(view.poll_focus(&lists));
            draw(&model, view, &lists, &mut buffer);
        }
        let changes = changes(&self.shown, &buffer)?;
        if !changes.is_empty() {
            let mut stdout = io::BufWriter::new(Blocking(io::stdout()));
            queue!(stdout, BeginSynchronizedUpdate, Print(changes), EndSynchronizedUpdate)?;
            stdout.flush()?;
        }
        self.shown = buffer;
        Ok(())
    }

    /// Suspends the process until SIGCONT. Does nothing if there is no job control shell to resume it.
    async fn suspend(&mut self, continued: &mut Signal) -> io::Result<()> {
        if getsid(None).is_ok_and(|session| session == getpgrp()) {
            return Ok(());
        }
        leave();
        killpg(getpgrp(), Number::SIGSTOP)?;
        continued.recv().await;
        self.enter()
    }
}

impl Drop for Screen {
    fn drop(&mut self) {
        leave();
    }
}

/// Restores the terminal. Errors are ignored, because it may be gone.
fn leave() {
    let _ = execute!(Blocking(io::stdout()), Show, LeaveAlternateScreen);
    let _ = terminal::disable_raw_mode();
}

/// The escape sequences that update the screen from `before` to `now`.
fn changes(before: &Buffer, now: &Buffer) -> Result<String, fmt::Error> {
    let mut out = String::new();
    let blank = Buffer::empty(now.area);
    let before = if before.area == now.area {
        before
    } else {
        Clear(ClearType::All).write_ansi(&mut out)?;
        &blank
    };
    let mut style = Cell::EMPTY.style();
    let mut next = None;
    for (x, y, cell) in before.diff(now) {
        if next != Some((x, y)) {
            MoveTo(x, y).write_ansi(&mut out)?;
        }
        if cell.style() != style {
            style = cell.style();
            write_style(style, &mut out)?;
        }
        out.push_str(cell.symbol());
        next = Some((x + 1, y));
    }
    if style != Cell::EMPTY.style() {
        SetAttribute(Attribute::Reset).write_ansi(&mut out)?;
    }
    Ok(out)
}

/// The only color used is red, for problems.
fn write_style(style: Style, out: &mut String) -> fmt::Result {
    let attributes = [
        (Modifier::BOLD, Attribute::Bold),
        (Modifier::DIM, Attribute::Dim),
        (Modifier::UNDERLINED, Attribute::Underlined),
        (Modifier::REVERSED, Attribute::Reverse),
    ];
    SetAttribute(Attribute::Reset).write_ansi(out)?;
    for (_, attribute) in attributes.into_iter().filter(|(modifier, _)| style.has_modifier(*modifier)) {
        SetAttribute(attribute).write_ansi(out)?;
    }
    // This writes nothing if NO_COLOR is set.
    if style.fg == ALERT.fg { SetForegroundColor(Color::DarkRed).write_ansi(out) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_changed_cells_are_sent() {
        let mut before = Buffer::empty(Rect::new(0, 0, 6, 3));
        before.set_string(0, 0, "same", Style::new());
        let mut now = before.clone();
        now.set_string(0, 1, "new", Style::new().add_modifier(Modifier::BOLD));
        now.set_string(0, 2, "\u{6f22}!", Style::new());
        let sent = changes(&before, &now).unwrap();
        assert_eq!(sent, "\x1b[2;1H\x1b[0m\x1b[1mnew\x1b[3;1H\x1b[0m\u{6f22}\x1b[3;3H!");
        assert_eq!(changes(&now, &now).unwrap(), "");
        assert!(changes(&Buffer::default(), &now).unwrap().starts_with("\x1b[2J"));
    }
}
