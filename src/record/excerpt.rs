//! Builds a batch from selected records of a larger one, for a consumer that must not receive the others.
//!
//! An excerpt looks like the batch after compaction: it has the same offsets, producer and timestamps, and
//! byte-identical records. It is not compressed.

use std::ops::{Range, RangeInclusive};

use super::header::{BATCH_HEADER_SIZE, BatchHeader, CODEC_MASK, LOG_OVERHEAD, seal};
use super::varint::{take_varint, take_varlong};

/// The approximate distance between two indexed records.
const LANDMARK_BYTES: usize = 2048;

/// A sparse index of a batch's decompressed records: offset deltas and their positions.
#[derive(Debug)]
pub struct RecordPositions {
    marks: Vec<(i32, usize)>,
    end: usize,
}

impl RecordPositions {
    /// Returns `None` if the records are malformed.
    pub fn of(records: &[u8]) -> Option<Self> {
        let mut marks = vec![(0, 0)];
        let mut rest = records;
        while !rest.is_empty() {
            let position = records.len() - rest.len();
            let (delta, _) = take_record(&mut rest)?;
            if marks.last().is_some_and(|(_, last)| position - last >= LANDMARK_BYTES) {
                marks.push((delta, position));
            }
        }
        Some(Self { marks, end: records.len() })
    }

    /// A range of whole records that includes all with these offset deltas.
    pub fn around(&self, deltas: &RangeInclusive<i32>) -> Range<usize> {
        let behind = |requested: &i32| self.marks.partition_point(|(delta, _)| delta <= requested);
        let position = |at: usize| self.marks.get(at).map_or(self.end, |(_, position)| *position);
        position(behind(deltas.start()).saturating_sub(1))..position(behind(deltas.end()))
    }

    /// The memory used.
    pub fn size(&self) -> usize {
        self.marks.capacity() * size_of::<(i32, usize)>()
    }
}

#[derive(Debug)]
pub struct Excerpt {
    header: BatchHeader,
    bytes: Vec<u8>,
}

impl Excerpt {
    /// Starts an empty excerpt of the batch with this header.
    pub fn of(header: &BatchHeader) -> Self {
        let header = BatchHeader { attributes: header.attributes & !CODEC_MASK, record_count: 0, ..*header };
        Self { header, bytes: vec![0; BATCH_HEADER_SIZE] }
    }

    /// Adds the decompressed `records` that have these offset deltas, which must exceed all earlier ones.
    pub fn add(&mut self, mut records: &[u8], deltas: &RangeInclusive<i32>) {
        while let Some((delta, record)) = take_record(&mut records) {
            if deltas.contains(&delta) {
                self.bytes.extend_from_slice(record);
                self.header.record_count += 1;
            }
        }
    }

    pub fn build(mut self) -> Vec<u8> {
        self.header.length = i32::try_from(self.bytes.len() - LOG_OVERHEAD).unwrap_or(i32::MAX);
        self.bytes[..BATCH_HEADER_SIZE].copy_from_slice(&self.header.to_bytes());
        seal(&mut self.bytes);
        self.bytes
    }
}

/// Splits off the first record, and returns its offset delta and bytes.
fn take_record<'a>(records: &mut &'a [u8]) -> Option<(i32, &'a [u8])> {
    let all = *records;
    let length = usize::try_from(take_varint(records).ok()?).ok()?;
    let (_attributes, mut body) = records.split_off(..length)?.split_first()?;
    take_varlong(&mut body).ok()?;
    Some((take_varint(&mut body).ok()?, &all[..all.len() - records.len()]))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Batch, BatchBuilder, Compression, DecompressionLimits, Record};

    #[test]
    fn an_excerpt_has_the_chosen_records_of_a_batch_with_holes() {
        let mut builder = BatchBuilder::new(Compression::NONE);
        for delta in (0..3000).step_by(2) {
            builder.append_at(delta, delta.into(), None, Some(format!("value {delta}").as_bytes()), []);
        }
        let whole = Batch::first(&builder.build().unwrap()).unwrap();
        let records = whole.as_ref().payload();
        let landmarks = RecordPositions::of(records).unwrap();
        let mut excerpt = Excerpt::of(&whole.header);
        let chosen = [0..=0, 7..=7, 499..=900, 2998..=2998];
        chosen.iter().for_each(|deltas| excerpt.add(&records[landmarks.around(deltas)], deltas));
        assert!(landmarks.around(&(1500..=1500)).len() < 2 * LANDMARK_BYTES);

        let excerpt = Batch::first(&excerpt.build().into()).unwrap();
        excerpt.as_ref().check_crc().unwrap();
        let read = |batch: &Batch| -> Vec<Record> {
            batch.records(&DecompressionLimits::default()).unwrap().map(Result::unwrap).collect()
        };
        let mut expected = read(&whole);
        expected.retain(|record| chosen.iter().any(|deltas| deltas.contains(&(record.offset.0 as i32))));
        assert_eq!((expected.len(), read(&excerpt)), (203, expected));
    }
}
