//! Lets other threads decode and format records ahead, although a few records change how later ones are treated.
//!
//! Those threads work with copies of the decoder and the renderer. A copy never changes, prints no message and sends no request:
//! a record that needs any of that fails, and is left to the original. The original counts its changes, so what a copy has made
//! is valid as long as that count stays the same.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// Clones share their count.
#[derive(Debug, Clone, Default)]
pub(crate) struct Changes {
    count: Arc<AtomicU64>,
    is_of_copy: bool,
}

impl Changes {
    pub(crate) fn of_copy() -> Self {
        Self { is_of_copy: true, ..Self::default() }
    }

    pub(crate) fn is_of_copy(&self) -> bool {
        self.is_of_copy
    }

    #[inline]
    pub(crate) fn count(&self) -> u64 {
        self.count.load(Ordering::Relaxed)
    }

    /// Must precede each change, message and request. Returns false in a copy, which has to leave it out.
    #[cold]
    #[must_use]
    pub(crate) fn admit(&self) -> bool {
        self.count.fetch_add(1, Ordering::Relaxed);
        !self.is_of_copy
    }

    /// Sets `flag`, and returns whether that is new and [admitted](Self::admit).
    #[inline]
    pub(crate) fn raise(&self, flag: &mut bool) -> bool {
        if *flag || !self.admit() {
            return false;
        }
        *flag = true;
        true
    }

    /// Whether anything was not admitted since the last call.
    #[inline]
    pub(crate) fn take_refusal(&self) -> bool {
        self.is_of_copy && self.count() > 0 && self.count.swap(0, Ordering::Relaxed) > 0
    }
}
