//! Uploads one segment. It checks every batch, and builds indexes of its own: the segment may begin inside a local one.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use klamm_config::MemoryLimit;
use klamm_storage::gaps::is_filler;
use klamm_storage::log_files::Suffix;
use klamm_storage::scan::ScannedBatch;
use klamm_storage::{AbortedTransaction, IndexBuilder};
use klamm_types::{Collect as _, Offset, random};

use super::manifest::{RemoteSegment, name_of};
use crate::error::BucketError;
use crate::manifest::{File, Files, INLINE_BYTES_MAX, Object};
use crate::store::{InFlight, Store};

const IN_FLIGHT_BYTES_MAX: usize = 24 << 20;
/// A read fetches a whole block anyway, so a denser index would only be larger.
const INDEX_INTERVAL_BYTES: u64 = 64 << 10;
const EMPTIED_RANGES_MAX: usize = 16;

pub struct SegmentUpload {
    in_flight: InFlight,
    folder: String,
    id: String,
    /// With the base offset; set by the first call of [`Self::add`].
    indexes: Option<(Offset, IndexBuilder)>,
    objects: Vec<Arc<Object>>,
    aborted: Vec<AbortedTransaction>,
    last_crc: Option<u32>,
    emptied: Vec<(i64, i64)>,
}

fn invalid(offset: Offset, why: impl std::fmt::Display) -> BucketError {
    BucketError::Rejected(format!(
        "the local batch at offset {offset} cannot be uploaded: {why}; check the log with 'klamm verify DIR'"
    ))
}

/// Beyond the limit, the last range grows, so that a manifest stays small.
fn add_range(ranges: &mut Vec<(i64, i64)>, start: i64, end: i64) {
    let is_full = ranges.len() >= EMPTIED_RANGES_MAX;
    match ranges.last_mut() {
        Some((_, last_end)) if *last_end == start || is_full => *last_end = end,
        _ => ranges.push((start, end)),
    }
}

impl SegmentUpload {
    pub(super) fn new(store: &Arc<Store>, folder: String) -> Self {
        Self {
            in_flight: InFlight::new(store, IN_FLIGHT_BYTES_MAX),
            folder,
            id: format!("{:016x}", random::seed()),
            indexes: None,
            objects: Vec::new(),
            aborted: Vec::new(),
            last_crc: None,
            emptied: Vec::new(),
        }
    }

    /// Has fewer bytes in flight on a node with little memory.
    #[must_use]
    pub fn within(mut self, memory: MemoryLimit) -> Self {
        self.in_flight.bytes_max = memory.scaled(IN_FLIGHT_BYTES_MAX);
        self
    }

    /// The segment ID in the keys of its objects.
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Uploads the whole batches in `bytes`, which were read from offset `from` on, and returns the offset after them.
    /// `aborted` has at least the transactions whose markers are among them.
    pub fn add(
        &mut self,
        from: Offset,
        bytes: &Bytes,
        aborted: &[AbortedTransaction],
    ) -> Result<Offset, BucketError> {
        let (first, _) =
            ScannedBatch::all_in(bytes).next().ok_or_else(|| invalid(from, "it is incomplete"))?;
        let first_offset = first.base_offset.min(from);
        let is_first = self.indexes.is_none();
        let (_, indexes) = self
            .indexes
            .get_or_insert_with(|| (first_offset, IndexBuilder::new(first_offset, INDEX_INTERVAL_BYTES)));
        let mut next = if is_first { first_offset } else { from };
        let mut len = 0;
        for (batch, bytes) in ScannedBatch::all_in(bytes) {
            batch.check_crc(bytes).map_err(|why| invalid(next, why))?;
            if batch.base_offset < next {
                return Err(invalid(next, format_args!("it has the offset {}", batch.base_offset)));
            }
            indexes.add(&batch).map_err(|error| invalid(next, error))?;
            self.last_crc = batch.header.map(|header| header.crc);
            next = batch.last_offset.next();
            if batch.header.is_some_and(|header| is_filler(&header)) {
                add_range(&mut self.emptied, batch.base_offset.0, next.0);
            }
            len += bytes.len();
        }
        self.aborted.extend(aborted.iter().filter(|it| (from..next).contains(&it.last_offset)));
        let object = self.put(first_offset, Suffix::Log.as_str(), bytes.slice(..len))?;
        self.objects.push(object);
        Ok(next)
    }

    fn put(&mut self, offset: Offset, extension: &str, bytes: Bytes) -> Result<Arc<Object>, BucketError> {
        let key = format!("{}/{:020}.{}{extension}", self.folder, offset.0, self.id);
        let object = Arc::new(Object::of(key.clone(), &bytes, 0));
        self.in_flight.put(key, bytes)?;
        Ok(object)
    }

    /// Waits until all objects are stored. `offsets` may have no batch; `snapshot` is the producers' at their end.
    pub fn finish(
        mut self,
        offsets: Range<Offset>,
        modified_ms: i64,
        snapshot: Option<Vec<u8>>,
    ) -> Result<RemoteSegment, BucketError> {
        let empty = || (offsets.start, IndexBuilder::new(offsets.start, INDEX_INTERVAL_BYTES));
        let (base, indexes) = self.indexes.take().unwrap_or_else(empty);
        let max_timestamp_ms = indexes.max_timestamp_ms();
        let [offset_index, time_index] = indexes.finish().map_err(|error| invalid(base, error))?;
        let aborted = Some(self.aborted.iter().flat_map(AbortedTransaction::to_bytes).collect::<Vec<u8>>());
        let others = [
            (Suffix::OffsetIndex, Some(offset_index)),
            (Suffix::TimeIndex, Some(time_index)),
            (Suffix::TransactionIndex, aborted.filter(|bytes| !bytes.is_empty())),
            (Suffix::Snapshot, snapshot),
        ];
        let log = File { modified_ms, objects: std::mem::take(&mut self.objects), ..File::default() };
        let mut files = BTreeMap::from([(Suffix::Log, log)]);
        for (suffix, bytes) in
            others.into_iter().filter_map(|(suffix, bytes)| Some((suffix, Bytes::from(bytes?))))
        {
            let file = match bytes.len() <= INLINE_BYTES_MAX {
                true => File { modified_ms, base64: bytes, objects: Vec::new() },
                false => File {
                    modified_ms,
                    objects: vec![self.put(base, suffix.as_str(), bytes)?],
                    ..File::default()
                },
            };
            files.insert(suffix, file);
        }
        let sizes =
            files.iter().map(|(suffix, file)| (suffix.as_str()[1..].to_owned(), file.len())).collect_map();
        let named: Files =
            files.into_iter().map(|(it, file)| (name_of(base.0..offsets.end.0, it), file)).collect_map();
        let list = serde_json::to_vec(&named).map_err(|error| invalid(base, error))?;
        let list = self.put(base, ".json", list.into())?;
        self.in_flight.finish()?;
        Ok(RemoteSegment {
            id: self.id,
            base_offset: base.0,
            end_offset: offsets.end.0,
            max_timestamp_ms,
            modified_ms,
            first_aborted_offset: self.aborted.iter().map(|it| it.first_offset.0).min(),
            last_crc: self.last_crc,
            emptied: self.emptied,
            sizes,
            list,
        })
    }
}
