//! Complete record batches in memory, borrowed or owned, and an iterator over them.

use bytes::Bytes;

use super::compression::{DecompressionLimits, Scratch};
use super::control::{ControlKey, ControlType};
use super::error::BatchError;
use super::header::{BATCH_HEADER_SIZE, BatchHeader, CRC_FROM};
use super::reader::{OwnedRecords, RecordReader};

/// One whole batch, borrowed. `bytes` holds exactly [`BatchHeader::size`] bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchRef<'a> {
    pub header: BatchHeader,
    pub bytes: &'a [u8],
}

impl<'a> BatchRef<'a> {
    /// Parses the batch at the start of `bytes`, and ignores what follows. Fails with `Truncated` if the batch is
    /// incomplete.
    #[inline]
    pub fn first(bytes: &'a [u8]) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(bytes)?;
        match bytes.get(..header.size()) {
            Some(bytes) => Ok(Self { header, bytes }),
            None => Err(BatchError::Truncated { needed: header.size(), available: bytes.len() }),
        }
    }

    pub fn computed_crc(&self) -> u32 {
        crate::crc32c(&self.bytes[CRC_FROM..])
    }

    pub fn check_crc(&self) -> Result<(), BatchError> {
        let computed = self.computed_crc();
        if computed == self.header.crc {
            Ok(())
        } else {
            Err(BatchError::CrcMismatch { stored: self.header.crc, computed })
        }
    }

    /// The records, compressed or not.
    pub fn payload(&self) -> &'a [u8] {
        &self.bytes[BATCH_HEADER_SIZE..]
    }

    /// Reads the records, borrowed from the batch or, if it is compressed, from a window in `scratch`. Does not check
    /// the CRC.
    pub fn records<'s>(
        &self,
        limits: &DecompressionLimits,
        scratch: &'s mut Scratch,
    ) -> Result<RecordReader<'s>, BatchError>
    where
        'a: 's,
    {
        RecordReader::new(&self.header, self.payload(), limits, scratch)
    }

    /// A marker is always the only record of its batch.
    pub fn is_abort_marker(&self) -> bool {
        let mut scratch = Scratch::new();
        let records = self.records(&DecompressionLimits::default(), &mut scratch).ok();
        let Some(mut records) = records.filter(|_| self.header.is_control()) else { return false };
        let key = records.next().and_then(Result::ok).and_then(|record| ControlKey::parse(record.key?));
        key.is_some_and(|key| key.kind == ControlType::Abort)
    }
}

/// A complete batch that shares ownership of its bytes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Batch {
    pub header: BatchHeader,
    pub bytes: Bytes,
}

impl Batch {
    /// Parses the batch at the start of `bytes`, without copying.
    pub fn first(bytes: &Bytes) -> Result<Self, BatchError> {
        let BatchRef { header, bytes: exact } = BatchRef::first(bytes)?;
        Ok(Self { header, bytes: bytes.slice(..exact.len()) })
    }

    pub fn as_ref(&self) -> BatchRef<'_> {
        BatchRef { header: self.header, bytes: &self.bytes }
    }

    /// Reads the records as owned values. They share the batch's bytes or, if it is compressed, one decompressed
    /// buffer.
    pub fn records(&self, limits: &DecompressionLimits) -> Result<OwnedRecords, BatchError> {
        OwnedRecords::new(&self.header, &self.bytes.slice(BATCH_HEADER_SIZE..), limits)
    }
}

/// Iterates over consecutive batches, and stops at the first error. A partial batch at the end is `Truncated`, which is
/// normal in a fetch response and should be ignored there.
pub fn batches(bytes: &[u8]) -> Batches<'_> {
    Batches { rest: bytes, failed: false }
}

/// Iterator of [`batches`].
#[derive(Debug, Clone)]
pub struct Batches<'a> {
    rest: &'a [u8],
    failed: bool,
}

impl<'a> Batches<'a> {
    /// The unread bytes. After the iteration ends, these follow the last complete batch.
    pub fn rest(&self) -> &'a [u8] {
        self.rest
    }
}

impl<'a> Iterator for Batches<'a> {
    type Item = Result<BatchRef<'a>, BatchError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.rest.is_empty() || self.failed {
            return None;
        }
        let first = BatchRef::first(self.rest);
        match &first {
            Ok(batch) => self.rest = &self.rest[batch.bytes.len()..],
            Err(_) => self.failed = true,
        }
        Some(first)
    }
}
