//! The bytes of a sealed file in memory.

use std::fmt;
use std::ops::Range;

/// A read-only view of a file: memory-mapped by [`RealDisk`](super::RealDisk), copied by other disks.
pub enum Mapped {
    Map(memmap2::Mmap),
    Bytes(Vec<u8>),
}

impl Mapped {
    /// `None` if the bytes cannot be loaded, or if the kernel is older than 5.14. A plain read then has them, or the error.
    pub fn get(&self, range: Range<usize>) -> Option<&[u8]> {
        match self {
            Self::Map(map) => {
                // Touching a page that the disk cannot read, or that a truncation has taken, ends the process with SIGBUS.
                map.advise_range(memmap2::Advice::PopulateRead, range.start, range.len()).ok()?;
                map.get(range)
            }
            Self::Bytes(bytes) => bytes.get(range),
        }
    }
}

impl fmt::Debug for Mapped {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Mapped")
    }
}
