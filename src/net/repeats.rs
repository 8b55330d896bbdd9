//! Failed handshakes, which a misconfigured peer repeats many times a second. Each is logged once a minute with a count, which
//! is stricter than the general rate limit of the log.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, Hash, RandomState};
use std::time::Duration;

use parking_lot::Mutex;

/// How long repeats are held back.
const PAUSE: Duration = Duration::from_secs(60);
/// How many lines are remembered; beyond that, all are forgotten.
const REMEMBERED_MAX: usize = 1_000;

/// The logged lines, as hashes: their text comes from peers and may be long.
#[derive(Debug, Default)]
pub(crate) struct Repeats {
    written: Mutex<HashMap<u64, Written>>,
    hasher: RandomState,
}

#[derive(Debug)]
struct Written {
    at: Duration,
    held_back: u64,
}

impl Repeats {
    /// Whether to write `line` now: then how many repeats were held back since it was written last.
    pub(crate) fn take(&self, line: impl Hash, now: Duration) -> Option<u64> {
        let mut written = self.written.lock();
        let line = self.hasher.hash_one(line);
        if let Some(last) = written.get_mut(&line)
            && now < last.at + PAUSE
        {
            last.held_back += 1;
            return None;
        }
        if written.len() >= REMEMBERED_MAX {
            written.clear();
        }
        Some(written.insert(line, Written { at: now, held_back: 0 }).map_or(0, |last| last.held_back))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn repeats_are_counted_until_the_line_is_written_again() {
        let repeats = Repeats::default();
        let minute = PAUSE;
        assert_eq!(repeats.take("a", minute), Some(0));
        assert_eq!(repeats.take("b", minute), Some(0));
        assert_eq!(
            (repeats.take("a", minute), repeats.take("a", minute * 2 - Duration::from_millis(1))),
            (None, None)
        );
        assert_eq!((repeats.take("a", minute * 2), repeats.take("b", minute * 2)), (Some(2), Some(0)));
        assert!((0..REMEMBERED_MAX * 2).all(|line| repeats.take(line, minute).is_some()));
        assert!(repeats.written.lock().len() <= REMEMBERED_MAX);
    }
}
