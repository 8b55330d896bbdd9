//! The descriptor of stdout, below its buffer. Progress bars give way to the data that passes here.

use std::fs::File;
use std::io::{self, Write};
use std::os::fd::{AsFd, BorrowedFd};

use klamm_observe::streams::{self, Blocking};
use thiserror::Error;

use super::bars;

pub(super) struct Stdout {
    /// A duplicate of the descriptor.
    pub(super) file: File,
    pub(super) is_terminal: bool,
    /// Whether it is a pipe or a socket that has had no data yet.
    pub(super) is_unused_pipe: bool,
}

#[derive(Debug, Error)]
#[error("cannot write to standard output: {0}")]
struct WriteFailed(#[source] io::Error);

impl Write for Stdout {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_unused_pipe {
            self.is_unused_pipe = false;
            bars::note_piped_data();
        }
        let written = if self.is_terminal && bars::shows_progress() {
            bars::pause_bars();
            streams::write_over_bars(&self.file, bytes).map(|()| bytes.len())
        } else {
            Blocking(&self.file).write(bytes)
        };
        written.map_err(|error| io::Error::new(error.kind(), WriteFailed(error)))
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsFd for Stdout {
    fn as_fd(&self) -> BorrowedFd<'_> {
        self.file.as_fd()
    }
}
