//! Answers the copier's reads from a partition's files, as a broker would answer its fetches.
//!
//! A proven loss is read as deleted offsets, for which the backup records a gap. A corrupt batch stops its partition, so that a
//! run after the repair continues there. One that the next start will cut is such a loss, or the end of the log.

use anyhow::bail;
use bytes::Bytes;
use klamm_copier::directory_source::GAP_MAX;
use klamm_copier::{Bounds, Cursor, EpochEnd, PartitionError, Read};
use klamm_log_reader::{LogCursor, LogReader};
use klamm_record::BatchHeader;
use klamm_storage::outcomes::InterruptedTransaction;
use klamm_storage::{Damage, DamageKind, StorageError};
use klamm_types::{Offset, TopicPartition};

use crate::findings::{Finding, Severity, in_one_line};
use crate::reader::{AbsenceReason, Directory};

pub(super) struct SourceLog {
    /// It shows the current files.
    pub(super) reader: LogReader,
    /// The log as it was opened, which may be a look.
    pub(super) opened: LogReader,
    /// They include the offsets of `lost_ends`.
    pub(super) bounds: Bounds,
    /// Where the files ended at the last look, with a torn batch and without a lost end.
    file_end: Offset,
    lost_ends: Vec<Damage>,
    pub(super) cursor: Option<LogCursor>,
    /// Read at the first loss.
    interrupted: Option<Vec<InterruptedTransaction>>,
}

/// An error passes if a writer has just deleted or moved the partition, or if it is the tier's.
pub(super) fn classified(
    directory: &Directory,
    partition: &TopicPartition,
    error: &anyhow::Error,
) -> PartitionError {
    let may_pass = match error.downcast_ref() {
        Some(StorageError::Io { source, .. }) => {
            source.kind() == std::io::ErrorKind::NotFound
                || directory.image().is_some_and(|it| it.is_tiered(partition.topic.as_str()))
        }
        _ => !directory.has_partition_dir(partition),
    };
    if may_pass {
        PartitionError::Transient(in_one_line(error))
    } else if crate::contents::is_damage(error) {
        PartitionError::Damaged(in_one_line(error))
    } else {
        PartitionError::Permanent(in_one_line(error))
    }
}

impl SourceLog {
    /// `None` if the partition has no folder yet.
    pub(super) fn open(
        directory: &Directory,
        partition: &TopicPartition,
        reader: anyhow::Result<Option<LogReader>>,
    ) -> Result<Option<Self>, PartitionError> {
        let log = reader
            .and_then(|reader| reader.map(|it| Self::with_reader(directory, partition, it)).transpose())
            .map_err(|error| classified(directory, partition, &error))?;
        let is_new = || {
            directory.intact_image().is_some()
                && directory.absence_reason(partition) == AbsenceReason::NotCreated
        };
        if log.is_none() && !is_new() {
            return Err(PartitionError::Permanent(directory.absence(partition).to_string()));
        }
        Ok(log)
    }

    fn with_reader(
        directory: &Directory,
        partition: &TopicPartition,
        reader: LogReader,
    ) -> anyhow::Result<Self> {
        if let (Some(_), Ok(Some(id))) = (directory.intact_image(), reader.topic_id()) {
            directory.check_topic_id(partition, id)?;
        }
        // Nothing shows which offsets such a folder has lost, so they cannot become a gap.
        if !reader.has_segments()?
            && directory.reader_of(partition).lacks_checkpoints()
            && let Some(damage) = reader.damage_at_end()?
        {
            anyhow::bail!("{damage}");
        }
        let file_end = directory.end_offset(partition, &reader)?;
        let offsets = directory.copied_offsets(partition, &reader)?;
        let remote = reader.remote_offsets()?;
        let mut bounds = Bounds {
            start: if remote.is_empty() { offsets.start.0 } else { remote.start.0 },
            end: offsets.end.0,
        };
        // The other replicas still have the end of this one.
        let at_end = reader.damage_at_end()?.filter(|_| !directory.ends_at_high_watermark(partition));
        let mut lost_ends = Vec::from_iter(reader.damage_at_start()?.into_iter().chain(at_end));
        lost_ends.retain(|it| it.kind == DamageKind::Missing && !it.offsets.is_empty());
        for Damage { offsets, .. } in &lost_ends {
            bounds = Bounds { start: bounds.start.min(offsets.start.0), end: bounds.end.max(offsets.end.0) };
        }
        Ok(Self {
            reader: reader.current(),
            opened: reader,
            bounds,
            file_end,
            lost_ends,
            cursor: None,
            interrupted: None,
        })
    }

    pub(super) fn read(
        &mut self,
        directory: &Directory,
        cursor: &Cursor,
        bytes_max: usize,
    ) -> anyhow::Result<Read> {
        let partition = &cursor.partition;
        let copied_end = cursor.copied.map_or(cursor.offset, |copied| copied.end.max(cursor.offset));
        if copied_end >= self.bounds.end && cursor.until.is_none() {
            let end = directory.current_end_offset(partition, &self.reader)?;
            if std::mem::replace(&mut self.file_end, end) != end {
                self.bounds.end = end.0;
            }
        }
        if copied_end > self.bounds.end && directory.ends_at_high_watermark(partition) {
            // What a broker has given to an earlier run is committed, whatever the checkpoint says.
            self.bounds.end = self.reader.log_end_offset()?.0.min(copied_end);
            if self.bounds.end < copied_end {
                bail!(
                    "this replica ends at offset {}, and is behind the copy: back up another node, or use -b",
                    self.bounds.end
                );
            }
        }
        if let Some(shared) = self.divergence(cursor, copied_end) {
            return Ok(Read::Diverged(shared));
        }
        if cursor.offset < self.bounds.start {
            return Ok(Read::Deleted { next: self.bounds.start });
        }
        if bytes_max == 0 || cursor.offset >= self.bounds.end {
            return Ok(Read::Batches { bytes: Bytes::new(), bounds: self.bounds });
        }
        match self.lost_ends.iter().find(|it| it.offsets.contains(&Offset(cursor.offset))).cloned() {
            Some(lost) => self.skip(directory, lost, copied_end),
            None => self.read_batches(directory, cursor, bytes_max, copied_end),
        }
    }

    /// The last epoch that the log may share with the copy, if it ends before the copy does.
    fn divergence(&self, cursor: &Cursor, copied_end: i64) -> Option<EpochEnd> {
        if cursor.is_continued && copied_end <= self.bounds.end {
            return None;
        }
        let copied = cursor.copied.filter(|copied| copied.epoch >= 0);
        let epochs = copied.and_then(|_| self.reader.leader_epochs().ok()).unwrap_or_default();
        let shared = epochs.partition_point(|(epoch, _)| copied.is_some_and(|it| epoch.0 <= it.epoch));
        let next_epoch = epochs
            .get(shared)
            .map(|(_, start)| start.0)
            .filter(|start| copied.is_some_and(|it| *start < it.end));
        let end = next_epoch.or(Some(self.bounds.end).filter(|end| *end < copied_end))?;
        Some(EpochEnd { epoch: epochs[..shared].last().map_or(-1, |(epoch, _)| epoch.0), end })
    }

    fn read_batches(
        &mut self,
        directory: &Directory,
        at: &Cursor,
        bytes_max: usize,
        copied_end: i64,
    ) -> anyhow::Result<Read> {
        let (offset, bounds) = (Offset(at.offset), self.bounds);
        let kept = self.cursor.take().filter(|cursor| cursor.next_offset() == offset);
        let mut cursor = kept.unwrap_or_else(|| self.opened.cursor(offset).checking_segments());
        let bytes = loop {
            match cursor.read(bytes_max, Offset(bounds.end)) {
                Err(StorageError::Damaged(it))
                    if it.kind == DamageKind::Possible && !self.may_hide_marker(&it)? =>
                {
                    directory.report(Finding::of(&it));
                }
                Err(StorageError::Damaged(damage)) => return self.skip(directory, *damage, copied_end),
                read => break read?,
            }
        };
        // A cursor passes over what retention has deleted meanwhile, and what is in a tier that cannot be read.
        if bytes.as_deref().is_none_or(|it| BatchHeader::parse(it).is_ok_and(|it| it.base_offset > offset)) {
            let start = self.reader.log_start_offset()?;
            if offset < start {
                if let Some(finding) =
                    directory.unreachable(&self.reader.remote_offsets()?).filter(|_| copied_end < start.0)
                {
                    bail!("{finding}");
                }
                return Ok(Read::Deleted { next: start.0 });
            }
        }
        let Some(bytes) = bytes else {
            let lost = self.lost_ends.iter().map(|it| it.offsets.start).find(|start| *start > offset);
            let next = lost.map_or(bounds.end, |start| start.0);
            if self.reader.log_end_offset()?.0 < next {
                bail!("the log was truncated below offset {next} during the copy; run the backup again");
            }
            return Ok(Read::Hole { next, bounds });
        };
        self.cursor = Some(cursor).filter(|cursor| cursor.next_offset().0 < bounds.end);
        Ok(Read::Batches { bytes, bounds })
    }

    /// Continues after `damage` if it is a proven loss, or if the copy has those records already.
    fn skip(&mut self, directory: &Directory, damage: Damage, copied_end: i64) -> anyhow::Result<Read> {
        let next = damage.offsets.end.0;
        if next > copied_end || damage.offsets.is_empty() {
            let length = damage.offsets.end - damage.offsets.start;
            if matches!(damage.kind, DamageKind::Corrupt | DamageKind::Truncated)
                || !(1..=GAP_MAX).contains(&length)
            {
                return Err(StorageError::from(damage).into());
            }
            if self.may_hide_marker(&damage)? {
                bail!("a transaction's marker may be lost, so the backup stops here: {damage}");
            }
        }
        let mut finding = Finding::of(&damage);
        finding.severity = Severity::Warning;
        directory.report(finding);
        Ok(Read::Deleted { next })
    }

    /// Whether a transaction is open at `damage`. In the copy, its producer's next marker would decide it.
    fn may_hide_marker(&mut self, Damage { offsets: lost, .. }: &Damage) -> Result<bool, StorageError> {
        if lost.is_empty() {
            return Ok(false);
        }
        if self.interrupted.is_none() {
            self.interrupted = Some(self.reader.transaction_outcomes()?.interrupted().to_vec());
        }
        Ok(self.interrupted.iter().flatten().any(|it| it.is_open_at(lost)))
    }
}
