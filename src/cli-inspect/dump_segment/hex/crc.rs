//! Locates a single wrong byte from a CRC-32C mismatch.
//!
//! A CRC is linear: the stored value XOR the computed one is the CRC of the error alone. Running the register backward
//! one byte at a time, it fits in eight bits exactly where an error of one byte entered it.

/// Castagnoli's polynomial, with the bits reversed.
const POLYNOMIAL: u32 = 0x82f6_3b78;

/// The index of the only byte among `length` whose change explains `difference`, and the bits to flip in it. Other damage
/// has such an explanation by chance, with a probability of `length` in 2^24.
pub(super) fn wrong_byte(difference: u32, length: usize) -> Option<(usize, u8)> {
    let mut register = difference;
    let mut candidates = (0..length).rev().filter_map(|index| {
        for _ in 0..8 {
            register = if register >> 31 == 1 { (register ^ POLYNOMIAL) << 1 | 1 } else { register << 1 };
        }
        Some((index, u8::try_from(register).ok()?))
    });
    candidates.next().filter(|_| candidates.next().is_none())
}

#[cfg(test)]
mod tests {
    use klamm_record::crc32c;

    use super::*;

    #[test]
    fn every_wrong_byte_is_located_and_two_are_not() {
        let sound: Vec<u8> = (0..200).collect();
        for index in 0..sound.len() {
            let mut bytes = sound.clone();
            let bits = (index * 37 % 255 + 1) as u8;
            bytes[index] ^= bits;
            assert_eq!(wrong_byte(crc32c(&sound) ^ crc32c(&bytes), bytes.len()), Some((index, bits)));
            bytes[(index + 50) % sound.len()] ^= 1;
            assert_eq!(wrong_byte(crc32c(&sound) ^ crc32c(&bytes), bytes.len()), None);
        }
    }
}
