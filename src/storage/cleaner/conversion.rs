//! Converts messages of formats 0 and 1 for the cleaner, which writes only format 2, as Kafka 4 does. The old formats
//! have no place for a tombstone's delete horizon.

use klamm_record::{BatchError, BatchRef, LegacyMessage, Scratch};
use klamm_types::Offset;

use crate::scan::ScannedBatch;

#[derive(Debug, Default)]
pub(crate) struct Conversion {
    scratch: Scratch,
    converted: Vec<u8>,
}

impl Conversion {
    /// The batch in `bytes`, converted with its codec if it is an old message. A follower that began inside a
    /// compressed message has its deleted part too, which must not end up below `segment_base`.
    pub(crate) fn batch<'a>(
        &'a mut self,
        segment_base: Offset,
        scanned: &ScannedBatch,
        bytes: &'a [u8],
    ) -> Result<BatchRef<'a>, BatchError> {
        if let Some(header) = scanned.header {
            return Ok(BatchRef { header, bytes });
        }
        let message = LegacyMessage::first(bytes)?;
        self.converted.clear();
        message.convert(segment_base, message.codec()?, &mut self.scratch, &mut self.converted)?;
        BatchRef::first(&self.converted)
    }
}
