//! Finds a partition's last stable offset as a broker does at startup: from the newest producer snapshot and the batch
//! headers after it.

use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, BufReader, Read as _};
use std::ops::Range;
use std::path::Path;

use klamm_client::up_convert;
use klamm_log_reader::LogReader;
use klamm_record::{BATCH_HEADER_SIZE, BatchHeader, batches};
use klamm_storage::backup::MARKER_FILE;
use klamm_storage::log_files::{Suffix, file_name, parse_file_name};
use klamm_storage::{StorageError, producer_snapshot};
use klamm_types::{Offset, ProducerId, TopicPartition};

use super::Directory;
use super::transactions::{READ_BYTES, next_marker};

const TRANSACTION_LOG: &str = "__transaction_state";

impl Directory {
    /// The first offset of the oldest transaction that is open at `end`, or else `end`.
    pub fn last_stable_offset(&self, partition: &TopicPartition, end: Offset) -> anyhow::Result<Offset> {
        let never_had_transactions = !self.is_metadata_damaged
            && self.image.as_ref().is_some_and(|image| image.topic(TRANSACTION_LOG).is_none())
            // A backup has the transactions of its source, without their coordinator.
            && !self.path().join(MARKER_FILE).exists();
        // A salvage continues after an open transaction.
        if never_had_transactions || self.salvage.is_some() {
            return Ok(end);
        }
        let Some(log) = self.log(partition)? else { return Ok(end) };
        let start = log.log_start_offset()?;
        let mut state = OpenTransactions::of_snapshot(log.dir(), start..end);
        state.advance(&log, end)?;
        let mut open: Vec<_> = state.first_offsets.into_iter().collect();
        open.sort_unstable_by_key(|(_, first)| *first);
        // The headers were read without their checksums, and a marker may be among damaged batches.
        for (producer, first) in open {
            let first = first.clamp(start.min(end), end);
            match next_marker(producer, first, &log, end) {
                Ok(None) => return Ok(first),
                Ok(Some(_)) | Err(StorageError::Damaged(_)) => {}
                Err(error) => return Err(error.into()),
            }
        }
        Ok(end)
    }
}

/// The transactions without a marker before `next`.
struct OpenTransactions {
    first_offsets: HashMap<ProducerId, Offset>,
    next: Offset,
}

impl OpenTransactions {
    /// The state in the newest readable snapshot of the log with these offsets, or else the state at its start.
    fn of_snapshot(dir: &Path, offsets: Range<Offset>) -> Self {
        let files = fs::read_dir(dir).into_iter().flatten().flatten();
        let mut snapshots: Vec<Offset> = files
            .filter_map(|file| parse_file_name(file.file_name().to_str()?))
            .filter_map(|(offset, suffix)| (suffix == Suffix::Snapshot).then_some(offset))
            .filter(|offset| (offsets.start..=offsets.end).contains(offset))
            .collect();
        snapshots.sort_unstable();
        let newest = snapshots.into_iter().rev().find_map(|next| {
            let bytes = fs::read(dir.join(file_name(next, Suffix::Snapshot))).ok()?;
            let entries = producer_snapshot::parse(&bytes).ok()?;
            let open = entries.iter().filter_map(|it| Some((it.producer_id, it.transaction_first_offset?)));
            Some(Self { first_offsets: open.collect(), next })
        });
        newest.unwrap_or_else(|| Self { first_offsets: HashMap::new(), next: offsets.start })
    }

    fn advance(&mut self, log: &LogReader, end: Offset) -> Result<(), StorageError> {
        let segments = log.segments()?;
        let first = segments.partition_point(|segment| segment.base <= self.next).saturating_sub(1);
        for segment in &segments[first..] {
            let path = log.dir().join(file_name(segment.base, Suffix::Log));
            if self.add_headers(&path, segment.bytes, end).is_err() {
                break;
            }
        }
        // A cursor reads whole batches, but copes with damage, old message formats and replaced files.
        let mut cursor = log.cursor(self.next);
        while let Some(bytes) = cursor.read_intact(READ_BYTES, end, drop)? {
            let bytes = up_convert(&bytes).unwrap_or_default();
            batches(&bytes).map_while(Result::ok).for_each(|batch| self.add(&batch.header));
        }
        Ok(())
    }

    /// Adds the batches of a segment up to `end`, without reading their records. Fails at a gap in the offsets.
    fn add_headers(&mut self, path: &Path, segment_bytes: u64, end: Offset) -> io::Result<()> {
        let mut file = BufReader::new(File::open(path)?);
        let (mut bytes, mut position) = ([0; BATCH_HEADER_SIZE], 0);
        while position < segment_bytes && self.next < end {
            file.read_exact(&mut bytes)?;
            let header = BatchHeader::parse(&bytes).map_err(io::Error::other)?;
            if header.base_offset > self.next {
                return Err(io::ErrorKind::InvalidData.into());
            }
            self.add(&header);
            position += header.size() as u64;
            file.seek_relative(header.size().saturating_sub(BATCH_HEADER_SIZE) as i64)?;
        }
        Ok(())
    }

    fn add(&mut self, header: &BatchHeader) {
        if header.next_offset() <= self.next {
            return;
        }
        self.next = header.next_offset();
        if header.is_control() {
            self.first_offsets.remove(&header.producer_id);
        } else if header.is_transactional() {
            self.first_offsets.entry(header.producer_id).or_insert(header.base_offset);
        }
    }
}
