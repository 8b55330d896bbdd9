//! Reads a file in steps, for a socket to which the kernel cannot send it.

use std::cell::RefCell;
use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;

/// How much of a file is read at a time.
pub(crate) const STEP_BYTES: usize = 64 << 10;

thread_local! {
    /// Holds file data between reading and writing it, within one call.
    static PAGE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

/// Passes up to `len` bytes from `position` to `write`. They are empty at the end of the file.
pub(crate) fn copy_step<T>(
    file: &File,
    position: u64,
    len: usize,
    write: impl FnOnce(&[u8]) -> T,
) -> io::Result<T> {
    PAGE.with_borrow_mut(|page| {
        page.resize(STEP_BYTES, 0);
        let read = file.read_at(&mut page[..len.min(STEP_BYTES)], position)?;
        Ok(write(&page[..read]))
    })
}
