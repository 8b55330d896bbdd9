//! A segment's part in a [`RecoverySnapshot`]: the lengths of its files, and its indexes up to those lengths.

use super::Segment;
use crate::disk::{Access, Rewriter};
use crate::error::StorageError;
use crate::log_files::{LogLocation, Suffix};
use crate::offset_index::{self, OffsetIndex};
use crate::recovery_snapshot::{Lengths, RecoverySnapshot};
use crate::time_index::{self, TimeIndex};
use crate::transaction_index;

impl Segment {
    /// Writes the buffered index entries.
    pub(crate) fn write_out(&mut self, location: &LogLocation) -> Result<Lengths, StorageError> {
        let lengths = Lengths {
            log: self.size,
            offset_index: u64::from(self.offset_index(location)?.file.entries())
                * offset_index::ENTRY_SIZE as u64,
            time_index: u64::from(self.time_index(location)?.file.entries()) * time_index::ENTRY_SIZE as u64,
            transaction_index: (self.transactions(location)?.entries().len() * transaction_index::ENTRY_SIZE)
                as u64,
        };
        if let (Some(offsets), Some(times)) = (self.offset_index.get_mut(), self.time_index.get_mut()) {
            let written = offsets.file.write_out().and_then(|()| times.file.write_out());
            written.map_err(StorageError::io("write index in", &location.dir))?;
        }
        Ok(lengths)
    }

    /// The indexes without the entries after `snapshot`, which the files have confirmed.
    pub(super) fn indexes_at(
        &self,
        location: &LogLocation,
        snapshot: &RecoverySnapshot,
    ) -> Result<(OffsetIndex, TimeIndex), StorageError> {
        let cut = |suffix, len| {
            let path = location.file(self.base, suffix);
            let file = location.disk.open(&path, Access::Create).map_err(StorageError::io("open", &path))?;
            let kept =
                file.set_len(len).and_then(|()| Rewriter::on(&*location.disk).write_start(&*file, len));
            kept.map_err(StorageError::io("write", &path))?;
            Ok::<_, StorageError>(file)
        };
        let offsets = OffsetIndex::whole(self.base, cut(Suffix::OffsetIndex, snapshot.lengths.offset_index)?);
        let times = TimeIndex::whole(self.base, cut(Suffix::TimeIndex, snapshot.lengths.time_index)?);
        let failed = || StorageError::io("read index in", &location.dir);
        Ok((offsets.map_err(failed())?, times.map_err(failed())?))
    }
}
