//! What other threads have found out about the records that a sink is about to read: to keep the last ones, or to print their
//! context.

use std::iter::Peekable;

pub(super) struct Verdicts {
    /// The offset of each record that could be tested, in order, and whether it is selected. It waits for the threads.
    by_offset: Peekable<Box<dyn Iterator<Item = (i64, bool)>>>,
    /// That of the sink for which they hold.
    version: u64,
}

impl Verdicts {
    pub(super) fn new(by_offset: Box<dyn Iterator<Item = (i64, bool)>>, version: u64) -> Self {
        Self { by_offset: by_offset.peekable(), version }
    }

    /// Whether the record at `offset` is selected, unless the sink, which has `version` by now, must test it. Offsets must ascend.
    #[inline]
    pub(super) fn take(&mut self, offset: i64, version: u64) -> Option<bool> {
        if self.version != version {
            return None;
        }
        while self.by_offset.next_if(|(next, _)| *next < offset).is_some() {}
        self.by_offset.next_if(|(next, _)| *next == offset).map(|(_, is_selected)| is_selected)
    }
}
