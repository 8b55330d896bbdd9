//! Copies of records in one buffer, which can be read in any order.

use klamm_types::Offset;

use super::reader::{Headers, RecordRef};

#[derive(Debug, Default)]
pub struct RecordList {
    /// The key, the value and the headers of each record.
    bytes: Vec<u8>,
    entries: Vec<Entry>,
}

#[derive(Debug)]
struct Entry {
    offset: Offset,
    timestamp_ms: i64,
    sequence: i32,
    start: usize,
    key_size: Option<u32>,
    value_size: Option<u32>,
    header_count: u32,
    headers_size: u32,
    body_size: u32,
}

impl RecordList {
    #[inline]
    pub fn push(&mut self, record: &RecordRef<'_>) {
        let start = self.bytes.len();
        // A record's size is an i32.
        let mut copy = |bytes: &[u8]| {
            self.bytes.extend_from_slice(bytes);
            bytes.len() as u32
        };
        self.entries.push(Entry {
            offset: record.offset,
            timestamp_ms: record.timestamp_ms,
            sequence: record.sequence,
            start,
            key_size: record.key.map(&mut copy),
            value_size: record.value.map(&mut copy),
            header_count: record.headers.count as u32,
            headers_size: if record.headers.is_empty() { 0 } else { copy(record.headers.bytes) },
            body_size: record.body_size as u32,
        });
    }

    /// Panics if there is no such record.
    #[inline]
    pub fn at(&self, index: usize) -> RecordRef<'_> {
        let entry = &self.entries[index];
        let mut rest = &self.bytes[entry.start..];
        let mut take = |size: u32| {
            let taken;
            (taken, rest) = rest.split_at(size as usize);
            taken
        };
        RecordRef {
            offset: entry.offset,
            timestamp_ms: entry.timestamp_ms,
            sequence: entry.sequence,
            key: entry.key_size.map(&mut take),
            value: entry.value_size.map(&mut take),
            headers: Headers { count: entry.header_count as usize, bytes: take(entry.headers_size) },
            body_size: entry.body_size as usize,
        }
    }

    /// The memory that the records take.
    #[inline]
    pub fn size(&self) -> usize {
        self.bytes.len() + self.entries.len() * size_of::<Entry>()
    }

    #[inline]
    pub fn truncate(&mut self, count: usize) {
        if let Some(first_removed) = self.entries.get(count) {
            self.bytes.truncate(first_removed.start);
            self.entries.truncate(count);
        }
    }
}
