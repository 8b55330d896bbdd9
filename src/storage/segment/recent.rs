//! The positions of a leader's latest batches. Followers and consumers at the end of the log then need no lookup in the file.

use std::collections::VecDeque;

use klamm_types::Offset;

/// Covers the requests that several producers have in flight.
const BATCHES_MAX: usize = 32;

/// Base offsets and positions, both increasing.
#[derive(Debug, Default)]
pub(crate) struct RecentBatches(VecDeque<(Offset, u64)>);

impl RecentBatches {
    pub(crate) fn push(&mut self, base_offset: Offset, position: u64) {
        if self.0.len() == BATCHES_MAX {
            self.0.pop_front();
        }
        self.0.push_back((base_offset, position));
    }

    /// The position of the batch that starts at `offset`.
    pub(crate) fn position_of(&self, offset: Offset) -> Option<u64> {
        let &(base_offset, position) = self.0.iter().rfind(|(base_offset, _)| *base_offset <= offset)?;
        (base_offset == offset).then_some(position)
    }
}
