//! Bounds on work that the input size does not bound: types refer to each other, so a few bytes can expand enormously.

/// A limit and its usage, in any unit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    limit: usize,
    spent: usize,
}

/// The memory that any record may decode to, and the addition per input byte.
const DECODED_BYTES_MIN: usize = 64 << 20;
const DECODED_BYTES_PER_BYTE: usize = 512;

impl Budget {
    pub(crate) fn new(limit: usize) -> Self {
        Self { limit, spent: 0 }
    }

    /// The memory that a record of `length` bytes may decode to.
    pub(crate) fn of_record(length: usize) -> Self {
        Self::new(length.saturating_mul(DECODED_BYTES_PER_BYTE).saturating_add(DECODED_BYTES_MIN))
    }

    /// The message for a record that exceeds [`Self::of_record`].
    pub(crate) fn record_limit_message() -> String {
        format!(
            "the record decodes to more than the limit of {} MiB and {DECODED_BYTES_PER_BYTE} times its size",
            DECODED_BYTES_MIN >> 20
        )
    }

    /// Returns `false` once the limit is exceeded.
    pub(crate) fn spend(&mut self, amount: usize) -> bool {
        self.spent = self.spent.saturating_add(amount);
        !self.is_exceeded()
    }

    pub(crate) fn is_exceeded(self) -> bool {
        self.spent > self.limit
    }

    pub(crate) fn raise(&mut self, amount: usize) {
        self.limit = self.limit.saturating_add(amount);
    }
}
