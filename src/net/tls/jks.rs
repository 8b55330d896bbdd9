//! Java's own keystore formats, JKS and JCEKS. Numbers are big-endian.
//!
//! ```text
//! file         magic:u32 version:u32 count:u32 entry… checksum:20
//! entry        1:u32 alias date:u64 length:u32 EncryptedPrivateKeyInfo count:u32 certificate…
//!              2:u32 alias date:u64 certificate
//!              3:u32 alias date:u64 a serialized Java object (JCEKS only)
//! certificate  type (from version 2) length:u32 DER
//! alias, type  length:u16 text
//! ```

use sha1::{Digest as _, Sha1};

const MAGICS: [&[u8]; 2] = [b"\xfe\xed\xfe\xed", b"\xce\xce\xce\xce"];
/// The checksum is SHA-1 of the password, this text and the rest of the file.
const CHECKSUM_SALT: &[u8] = b"Mighty Aphrodite";
const CHECKSUM_BYTES: usize = 20;

pub(super) struct Entry<'a> {
    pub alias: &'a [u8],
    /// `None` for a trusted certificate.
    pub encrypted_key: Option<&'a [u8]>,
    /// Leaf first.
    pub certificates: Vec<&'a [u8]>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum JksError {
    Damaged,
    Checksum,
    SecretKey,
}

pub(super) fn is_keystore(bytes: &[u8]) -> bool {
    MAGICS.iter().any(|magic| bytes.starts_with(magic))
}

/// A password as Java hashes it.
pub(super) fn utf16(password: &str) -> Vec<u8> {
    password.encode_utf16().flat_map(u16::to_be_bytes).collect()
}

/// As in Java, the checksum is verified only if there is a password.
pub(super) fn read<'a>(bytes: &'a [u8], password: Option<&str>) -> Result<Vec<Entry<'a>>, JksError> {
    let mut reader = Reader { rest: bytes, has_types: false };
    reader.take(4)?;
    reader.has_types = match reader.number(4)? {
        1 => false,
        2 => true,
        _ => return Err(JksError::Damaged),
    };
    let entries = (0..reader.number(4)?).map(|_| reader.entry()).collect::<Result<_, _>>()?;
    let covered = &bytes[..bytes.len() - reader.rest.len()];
    let checksum = reader.take(CHECKSUM_BYTES)?;
    let expected = |password| Sha1::digest([&utf16(password), CHECKSUM_SALT, covered].concat());
    if password.is_some_and(|password| expected(password)[..] != *checksum) {
        return Err(JksError::Checksum);
    }
    Ok(entries)
}

struct Reader<'a> {
    rest: &'a [u8],
    has_types: bool,
}

impl<'a> Reader<'a> {
    fn take(&mut self, length: usize) -> Result<&'a [u8], JksError> {
        self.rest.split_off(..length).ok_or(JksError::Damaged)
    }

    fn number(&mut self, width: usize) -> Result<usize, JksError> {
        Ok(self.take(width)?.iter().fold(0, |number, byte| number << 8 | usize::from(*byte)))
    }

    /// Bytes that follow their length.
    fn sized(&mut self, width: usize) -> Result<&'a [u8], JksError> {
        let length = self.number(width)?;
        self.take(length)
    }

    fn certificate(&mut self) -> Result<&'a [u8], JksError> {
        if self.has_types {
            self.sized(2)?;
        }
        self.sized(4)
    }

    fn entry(&mut self) -> Result<Entry<'a>, JksError> {
        let kind = self.number(4)?;
        let alias = self.sized(2)?;
        let _date = self.take(8)?;
        let (encrypted_key, count) = match kind {
            1 => (Some(self.sized(4)?), self.number(4)?),
            2 => (None, 1),
            3 => return Err(JksError::SecretKey),
            _ => return Err(JksError::Damaged),
        };
        let certificates = (0..count).map(|_| self.certificate()).collect::<Result<_, _>>()?;
        Ok(Entry { alias, encrypted_key, certificates })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const KEYSTORE: &[u8] = include_bytes!("../../../testdata/tls/keytool.jks");

    #[test]
    fn every_truncated_or_altered_keystore_is_rejected() {
        assert_eq!(read(KEYSTORE, Some("sesame")).unwrap().len(), 1);
        for at in 0..KEYSTORE.len() {
            assert_eq!(read(&KEYSTORE[..at], None).err(), Some(JksError::Damaged), "cut at {at}");
            let mut altered = KEYSTORE.to_vec();
            altered[at] ^= 0xff;
            assert!(read(&altered, Some("sesame")).is_err(), "altered at {at}");
        }
    }
}
