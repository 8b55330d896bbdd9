//! CRC-32C, the checksum of batches and of producers' snapshots.

use crc_fast::{CrcAlgorithm, Digest};

/// The CRC-32C of `bytes`.
#[must_use]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc_fast::crc32_iscsi(bytes)
}

/// The CRC-32C of bytes that had `crc`, with `bytes` behind them.
#[must_use]
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    digest.finalize() as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_agrees_with_another_library_at_every_length_and_alignment() {
        let bytes: Vec<u8> = (0..70_000_u32).map(|at| (at.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
        for length in (0..1_500).chain([4_095, 4_096, 16_385, 69_000]) {
            let bytes = &bytes[length % 67..][..length];
            let (front, back) = bytes.split_at(length / 3);
            let expected = ::crc32c::crc32c(bytes);
            assert_eq!([crc32c(bytes), crc32c_append(crc32c(front), back)], [expected; 2], "{length} bytes");
        }
    }
}
