//! Every write to stdout and stderr: it waits while the stream is full, and erases the progress bars first.

use std::io::{self, Write};
use std::os::fd::AsFd;

use parking_lot::Mutex;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::{Errno, retry_on_intr};

const ERASE_ROW: &[u8] = b"\r\x1b[2K";
const ERASE_ROW_ABOVE: &[u8] = b"\x1b[A\x1b[2K";

/// Held during a write, so that the lines of two threads do not mix.
static SCREEN: Mutex<Screen> = Mutex::new(Screen { bar_rows: 0, is_within_line: false });

struct Screen {
    /// The cursor is in the last of them.
    bar_rows: usize,
    /// Whether the last text had no line break at its end, so that a bar would destroy it.
    is_within_line: bool,
}

impl Screen {
    fn erase_bars(&mut self, mut terminal: impl Write) {
        for row in 0..std::mem::take(&mut self.bar_rows) {
            let _ = terminal.write_all(if row == 0 { ERASE_ROW } else { ERASE_ROW_ABOVE });
        }
    }
}

/// Writes as to a blocking descriptor, without a buffer. Node.js makes a pipe non-blocking for all processes that share it, and
/// relies on that, so the flag must stay.
pub struct Blocking<F>(pub F);

impl<F: AsFd> Write for Blocking<F> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match rustix::io::write(&self.0, bytes) {
                Err(Errno::AGAIN) => {}
                written => return Ok(written?),
            }
            // A reader that leaves ends the wait too, and the next write reports it.
            retry_on_intr(|| poll(&mut [PollFd::new(&self.0, PollFlags::OUT)], None))?;
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Writes to a stream that shares its screen with the progress bars.
pub fn write_over_bars(stream: impl AsFd, text: &[u8]) -> io::Result<()> {
    let Some(last) = text.last() else { return Ok(()) };
    let mut screen = SCREEN.lock();
    screen.erase_bars(Blocking(io::stderr()));
    screen.is_within_line = *last != b'\n';
    Blocking(stream).write_all(text)
}

/// A failure is ignored, because there is nowhere to report it.
pub fn write_stderr(text: impl AsRef<[u8]>) {
    let _ = write_over_bars(io::stderr(), text.as_ref());
}

/// Like [`write_stderr`], for a process that is out of memory. It does not allocate or wait for a lock.
pub fn write_stderr_without_memory(text: &str) {
    let mut screen = SCREEN.try_lock();
    if let Some(screen) = &mut screen {
        screen.erase_bars(Blocking(io::stderr()));
    }
    let _ = Blocking(io::stderr()).write_all(text.as_bytes());
}

/// Replaces the progress bars on stderr. Each row must fit the terminal's width.
pub fn draw_bars(rows: &[String]) {
    let mut screen = SCREEN.lock();
    if screen.is_within_line {
        return;
    }
    // In one write, so that the bars do not flicker.
    let mut update = Vec::new();
    screen.erase_bars(&mut update);
    update.extend_from_slice(rows.join("\r\n").as_bytes());
    screen.bar_rows = rows.len();
    let _ = Blocking(io::stderr()).write_all(&update);
}

/// Gives up the bars without erasing them, because the cursor is now in another program's text.
pub fn forget_bars() {
    SCREEN.lock().bar_rows = 0;
}
