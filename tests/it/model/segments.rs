//! Just enough of Kafka's segment format to aim damage, and to see that a marker has been written.

use std::fs;
use std::ops::Range;
use std::path::Path;

const HEADER_SIZE: usize = 61;
const TRANSACTIONAL: i64 = 0x10;
const CONTROL: i64 = 0x20;

pub struct Segment {
    /// The file's name without `.log`.
    pub stem: String,
    pub batches: Vec<Batch>,
}

pub struct Batch {
    pub bytes: Range<usize>,
    pub offsets: Range<i64>,
    pub producer_id: i64,
    pub is_transactional: bool,
    pub is_marker: bool,
}

impl Segment {
    pub fn offsets(&self) -> Range<i64> {
        let base = self.stem.parse().unwrap();
        base..self.batches.last().map_or(base, |batch| batch.offsets.end)
    }
}

/// The segments of a partition directory, in order.
pub fn segments(partition: &Path) -> Vec<Segment> {
    let names = fs::read_dir(partition).into_iter().flatten().flatten().map(|entry| entry.file_name());
    let mut stems: Vec<String> =
        names.filter_map(|name| Some(name.to_str()?.strip_suffix(".log")?.to_owned())).collect();
    stems.sort();
    let read = |stem: String| {
        let bytes = fs::read(partition.join(format!("{stem}.log"))).unwrap_or_default();
        Segment { stem, batches: batches(&bytes) }
    };
    stems.into_iter().map(read).collect()
}

/// Stops at the first bytes that cannot be a batch.
fn batches(file: &[u8]) -> Vec<Batch> {
    let mut batches = Vec::new();
    let mut start = 0;
    while let Some(header) = file.get(start..start + HEADER_SIZE) {
        let field =
            |bytes: Range<usize>| header[bytes].iter().fold(0, |number, byte| number << 8 | i64::from(*byte));
        let end = start + 12 + field(8..12) as usize;
        if end < start + HEADER_SIZE || end > file.len() {
            break;
        }
        batches.push(Batch {
            bytes: start..end,
            offsets: field(0..8)..field(0..8).saturating_add(field(23..27) + 1),
            producer_id: field(43..51),
            is_transactional: field(21..23) & TRANSACTIONAL != 0,
            is_marker: field(21..23) & CONTROL != 0,
        });
        start = end;
    }
    batches
}

/// Whether the transactional batch with this offset is in the log, and no marker of its producer follows it.
pub fn lacks_marker(segments: &[Segment], offset: i64) -> bool {
    let mut batches = segments.iter().flat_map(|segment| &segment.batches);
    let Some(batch) = batches.find(|batch| batch.is_transactional && batch.offsets.contains(&offset)) else {
        return false;
    };
    !batches.any(|later| later.is_marker && later.producer_id == batch.producer_id)
}
