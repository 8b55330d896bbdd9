//! Lets a process give up writing. Every change that this crate makes to a file or a directory is checked here.

use std::io;
use std::sync::atomic::{AtomicBool, Ordering};

static ARE_WRITES_FORBIDDEN: AtomicBool = AtomicBool::new(false);

/// From now on, this process can neither create, change, remove nor lock a file. This cannot be undone.
pub fn forbid_writes() {
    ARE_WRITES_FORBIDDEN.store(true, Ordering::Relaxed);
}

pub fn are_writes_forbidden() -> bool {
    ARE_WRITES_FORBIDDEN.load(Ordering::Relaxed)
}

pub(super) fn check_write() -> io::Result<()> {
    if are_writes_forbidden() {
        return Err(io::Error::other("a preview cannot write; this is a bug in klamm"));
    }
    Ok(())
}
