//! Holds log lines back while it is unknown whether they are true.

use std::io::{self, Write};

use parking_lot::Mutex;

use crate::streams::write_stderr;

static HELD: Mutex<Option<Vec<u8>>> = Mutex::new(None);

/// Collects the log lines of the whole process. Dropping it discards them.
pub struct HeldLines(());

impl HeldLines {
    pub fn begin() -> Self {
        *HELD.lock() = Some(Vec::new());
        Self(())
    }

    pub fn print(self) {
        let lines = HELD.lock().take().unwrap_or_default();
        write_stderr(lines);
    }
}

impl Drop for HeldLines {
    fn drop(&mut self) {
        *HELD.lock() = None;
    }
}

/// Stderr, unless lines are held.
pub(crate) struct LogWriter;

impl Write for LogWriter {
    fn write(&mut self, line: &[u8]) -> io::Result<usize> {
        if let Some(held) = &mut *HELD.lock() {
            return held.write(line);
        }
        write_stderr(line);
        Ok(line.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
