//! Bounds on work whose amount the size of the input does not bound: types mention each other, so that a few bytes can stand for
//! very much.

/// What may still be spent, in any unit.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Budget {
    limit: usize,
    spent: usize,
}

/// What one value of a decoded record takes in memory, without its name.
pub(crate) const VALUE_BYTES: usize = 64;
/// Any record may decode to so much, and each of its bytes to so much more.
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

    /// What is said of a record that has used up [`Self::of_record`].
    pub(crate) fn record_refusal() -> String {
        format!(
            "the record decodes to more than the limit of {} MiB and {DECODED_BYTES_PER_BYTE} times its size",
            DECODED_BYTES_MIN >> 20
        )
    }

    /// False from the moment that the limit is passed.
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
