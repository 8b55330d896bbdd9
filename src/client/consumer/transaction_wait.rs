//! Decides when a reader that follows a partition reports an open transaction. Short waits for one are normal.

const PATIENCE_MS: i64 = 30_000;

#[derive(Debug, Clone, Copy, Default)]
pub struct TransactionWait {
    offset: Option<i64>,
    since_ms: i64,
    is_reported: bool,
}

impl TransactionWait {
    /// Notes that a transaction holds the reader at `offset`. Returns true once for each offset: after a long wait, or as
    /// soon as waiting `is_futile`.
    pub fn is_due(&mut self, offset: i64, now_ms: i64, is_futile: impl FnOnce() -> bool) -> bool {
        if self.offset != Some(offset) {
            *self = Self { offset: Some(offset), since_ms: now_ms, is_reported: false };
        }
        let is_due = !self.is_reported && (now_ms - self.since_ms >= PATIENCE_MS || is_futile());
        self.is_reported |= is_due;
        is_due
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_long_wait_is_reported_once() {
        let mut wait = TransactionWait::default();
        let steps = [(5, 1_000), (5, 30_999), (5, 31_000), (5, 90_000), (9, 91_000), (9, 121_000)];
        let due = steps.map(|(offset, now_ms)| wait.is_due(offset, now_ms, || false));
        assert_eq!(due, [false, false, true, false, false, true]);
        assert!(wait.is_due(12, 121_000, || true));
    }
}
