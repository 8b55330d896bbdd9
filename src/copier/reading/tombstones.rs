//! Decides whether a hole in the source's log may have held tombstones or markers that the copy has missed.
//!
//! The source keeps those for `delete.retention.ms` after it has removed the records that they apply to.

/// A first pass that is faster gets no warning, however short `delete.retention.ms` is.
const SLOW_PASS_MS: i64 = 10_000;

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct TombstoneWatch {
    /// The topic's `delete.retention.ms`; `None` if the source removes no tombstones.
    pub(crate) retention_ms: Option<i64>,
    /// When the copy was last complete, or began.
    pub(crate) complete_ms: i64,
    /// The latest timestamp that was copied. The further records were appended after it.
    pub(crate) appended_ms: i64,
    /// The source's end in the first read of an empty copy, and `i64::MAX` until then. Most holes below it are older than
    /// the copy.
    pub(crate) first_pass_end: i64,
    /// See [`crate::Topic::mirrored_ends`].
    pub(crate) mirrored_end: i64,
}

impl TombstoneWatch {
    pub(crate) fn note_source_end(&mut self, end: i64) {
        self.first_pass_end = self.first_pass_end.min(end);
    }

    pub(crate) fn note_timestamp(&mut self, timestamp_ms: i64, now_ms: i64) {
        // A timestamp in the future does not tell when its batch was appended.
        if timestamp_ms <= now_ms {
            self.appended_ms = self.appended_ms.max(timestamp_ms);
        }
    }

    /// Whether the copy comes too late for a hole that ends before offset `end`.
    pub(super) fn may_have_missed(&self, end: i64, now_ms: i64) -> bool {
        // A source that is a mirror may have been behind its own source when the copy was complete.
        let since_ms =
            if end <= self.mirrored_end { self.appended_ms } else { self.appended_ms.max(self.complete_ms) };
        end > self.first_pass_end && self.retention_ms.is_some_and(|ms| now_ms.saturating_sub(since_ms) > ms)
    }

    /// Whether a hole of the first pass may be newer than the copy. A second pass would take as long.
    pub(super) fn is_slow_pass(&self, end: i64, now_ms: i64) -> bool {
        let elapsed_ms = now_ms.saturating_sub(self.complete_ms);
        end <= self.first_pass_end && self.retention_ms.is_some_and(|ms| elapsed_ms > ms.max(SLOW_PASS_MS))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const WATCH: TombstoneWatch = TombstoneWatch {
        retention_ms: Some(100),
        complete_ms: 1_000,
        appended_ms: 0,
        first_pass_end: 10,
        mirrored_end: 0,
    };

    #[test]
    fn a_first_pass_answers_for_the_holes_among_the_records_that_came_during_it() {
        assert!(!WATCH.may_have_missed(11, 1_100));
        assert!(WATCH.may_have_missed(11, 1_101));
        assert!(!WATCH.may_have_missed(10, 99_000));
        assert!(WATCH.is_slow_pass(10, 99_000) && !WATCH.is_slow_pass(10, 2_000));
    }

    #[test]
    fn having_caught_up_with_a_mirror_proves_nothing() {
        let mut watch = TombstoneWatch { mirrored_end: 20, ..WATCH };
        assert!(watch.may_have_missed(20, 1_000) && !watch.may_have_missed(21, 1_000));
        watch.note_timestamp(5_000, 1_000);
        assert!(watch.may_have_missed(20, 1_000));
        watch.note_timestamp(900, 1_000);
        assert!(!watch.may_have_missed(20, 1_000));
    }
}
