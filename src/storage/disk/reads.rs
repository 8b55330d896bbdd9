//! Reads that spare the disk: of cached bytes only, and around holes.

use std::fs;
use std::io::IoSliceMut;

use rustix::fs::{SeekFrom, seek};
use rustix::io::{Errno, ReadWriteFlags, preadv2};

/// Reads as far as the bytes are in the page cache. Returns `None` if the kernel or file system cannot tell; a plain
/// read then reports any real error.
pub(super) fn read_page_cache(file: &fs::File, buffer: &mut [u8], position: u64) -> Option<usize> {
    match preadv2(file, &mut [IoSliceMut::new(buffer)], position, ReadWriteFlags::NOWAIT) {
        Err(Errno::AGAIN) => Some(0),
        read => read.ok(),
    }
}

/// See [`super::ReadFile::skip_hole`]. It moves the file's offset, which no positional read or write uses.
pub(super) fn skip_hole(file: &fs::File, position: u64) -> u64 {
    match seek(file, SeekFrom::Data(position)) {
        Ok(data) => data.max(position),
        Err(Errno::NXIO) => u64::MAX,
        Err(_) => position,
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::FileExt as _;

    use super::*;

    #[test]
    fn no_byte_that_was_written_is_skipped() {
        let file = tempfile::tempfile().unwrap();
        file.set_len(10 << 20).unwrap();
        file.write_all_at(b"x", 5 << 20).unwrap();
        assert!((100..=5 << 20).contains(&skip_hole(&file, 100)));
        assert_eq!(skip_hole(&file, 5 << 20), 5 << 20);
    }
}
