//! One record of a fetch, with what a format can print of its batch and its log.

use klamm_cli_base::format::{LogOffsets, RecordView};
use klamm_cli_base::schemas::Decoded;
use klamm_client::Fetched;
use klamm_record::{BatchHeader, RecordRef};

#[derive(Clone, Copy)]
pub(crate) struct FetchedRecord<'a> {
    pub(crate) fetched: &'a Fetched,
    pub(crate) batch: &'a BatchHeader,
    pub(crate) record: &'a RecordRef<'a>,
}

impl<'a> FetchedRecord<'a> {
    /// The offset after the record, and the leader epoch of its batch.
    #[inline]
    pub(crate) fn next_position(self) -> (i64, i32) {
        (self.record.offset.0 + 1, self.batch.leader_epoch.0)
    }

    /// The record with the parts of `decoded` in place of its own.
    #[inline]
    pub(crate) fn view(self, decoded: &'a Decoded) -> RecordView<'a> {
        let Fetched { topic, partition, log_start, last_stable, high_watermark, .. } = self.fetched;
        RecordView {
            is_decoded: (decoded.key.is_some(), decoded.value.is_some()),
            schema_ids: decoded.schema_ids,
            log: LogOffsets {
                log_start: *log_start,
                last_stable: *last_stable,
                high_watermark: *high_watermark,
            },
            ..RecordView::new(topic, *partition, self.batch, &decoded.over(self.record))
        }
    }
}
