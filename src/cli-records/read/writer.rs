//! Writes chunks to stdout, and checks for a pause after each.

use std::io::{self, Write as _};

use klamm_cli_base::output::Output;

/// The size of a write to stdout.
const WRITE_BYTES: usize = 128 << 10;
/// The size of a write to a pipe while group events must be handled, since a write blocks until it completes. Smaller
/// writes reduce throughput.
const SLOW_WRITE_BYTES: usize = 16 << 10;

/// Called between writes; returns true if printing should pause.
pub(crate) type Pause<'a> = &'a dyn Fn() -> bool;

pub(super) struct ChunkedWriter<'a> {
    pub(super) output: &'a mut Output,
    /// A chunk is written once it has this size.
    chunk_bytes: usize,
    flushes: bool,
    pause: Option<Pause<'a>>,
    pub(super) has_paused: bool,
}

impl<'a> ChunkedWriter<'a> {
    pub(super) fn new(output: &'a mut Output, pause: Option<Pause<'a>>, is_unbuffered: bool) -> Self {
        // A write can block while there are group events to handle.
        let may_block = pause.is_some() && output.is_pipe();
        let chunk_bytes = if is_unbuffered {
            0
        } else if may_block {
            SLOW_WRITE_BYTES
        } else {
            WRITE_BYTES
        };
        Self { output, chunk_bytes, flushes: may_block || is_unbuffered, pause, has_paused: false }
    }

    #[inline]
    pub(super) fn write_if_full(&mut self, buffer: &mut Vec<u8>) -> io::Result<()> {
        if buffer.len() >= self.chunk_bytes { self.write(buffer) } else { Ok(()) }
    }

    pub(super) fn write(&mut self, buffer: &mut Vec<u8>) -> io::Result<()> {
        self.write_rest(buffer)?;
        if self.flushes {
            self.output.flush_all()?;
        }
        self.has_paused = self.pause.is_some_and(|pause| pause());
        Ok(())
    }

    /// Hands `buffer` to stdout's own buffer, which is flushed before the command waits.
    pub(super) fn write_rest(&mut self, buffer: &mut Vec<u8>) -> io::Result<()> {
        let written = self.output.write_all(buffer);
        buffer.clear();
        written
    }
}
