//! How a process divides its limit of open files between connections and storage.
//!
//! The kernel gives each new file or socket the lowest free number. A connection whose number is too high is refused, so
//! the highest numbers stay free for storage, however many listeners there are.
//!
//! ```text
//! 0                                     3/4          13/16           limit
//! | clients, other nodes and storage    | no clients | only storage  |
//! ```

/// With a high limit, the ranges at the top stop growing.
const SIXTEENTH_MAX: usize = 512;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DescriptorBudget {
    /// The soft `RLIMIT_NOFILE`.
    pub limit: usize,
}

impl DescriptorBudget {
    pub fn of(limit: u64) -> Self {
        Self { limit: usize::try_from(limit).unwrap_or(usize::MAX) }
    }

    /// Whether a client's connection may not have this descriptor.
    pub fn is_reserved(self, descriptor: i32) -> bool {
        descriptor.unsigned_abs() as usize >= self.limit - 4 * self.sixteenth()
    }

    /// Whether no accepted connection may have this descriptor.
    pub fn is_for_storage(self, descriptor: i32) -> bool {
        descriptor.unsigned_abs() as usize >= self.limit - 3 * self.sixteenth()
    }

    /// How many files storage keeps open between their uses.
    pub fn kept_files_max(self) -> usize {
        self.limit / 2
    }

    /// How many of the kept files may have reserved descriptors. The other reserved ones are for files that are in use.
    pub fn kept_reserved_max(self) -> usize {
        self.sixteenth().div_ceil(2)
    }

    fn sixteenth(self) -> usize {
        (self.limit / 16).min(SIXTEENTH_MAX)
    }
}
