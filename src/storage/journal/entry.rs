//! The entries of a journal file. All integers are big-endian.
//!
//! ```text
//! entry:     salt u64 | crc u32 | size u32 | commit start u32 | commit end u32 | kind u8 | body
//! Start:     version u8
//! Continues: end of the previous file u32
//! Batches:   segment | topic id | position u64 | first offset i64 | end offset i64 | preceding | bytes
//! Void:      segment
//! segment:   base offset i64 | partition i32 | length u8 | topic
//! preceding: base offset i64 | size u32 | crc u32
//! ```
//! The CRC-32C covers the other fields. A commit is what one write has added. It begins at a block, and zeros fill its last one.
//! The salt is random, so neither a record nor an entry from before the file was reused can pass for an entry.

use std::ops::Range;
use std::path::{Path, PathBuf};

use bytes::{Buf as _, BufMut as _};
use klamm_record::BatchHeader;
use klamm_types::{Offset, TopicName, TopicPartition, Uuid};

use crate::log_files::{Suffix, file_name};

pub(super) const BLOCK_BYTES: u64 = 4_096;
pub(super) const VERSION: u8 = 0;
pub(super) const SALT_BYTES: usize = 8;
pub(super) const HEADER_BYTES: usize = 25;
/// The most that an entry needs beside its batches.
pub(super) const OVERHEAD_BYTES_MAX: u64 = 512;
const CRC_FROM: usize = 12;

const START: u8 = 0;
const CONTINUES: u8 = 1;
const BATCHES: u8 = 2;
const VOID: u8 = 3;

/// A segment in a partition's current folder.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct SegmentName {
    pub partition: TopicPartition,
    pub base: Offset,
}

impl SegmentName {
    pub fn path_in(&self, directory: &Path) -> PathBuf {
        directory.join(self.partition.to_string()).join(file_name(self.base, Suffix::Log))
    }

    fn put(&self, out: &mut Vec<u8>) {
        let topic = self.partition.topic.as_str();
        out.put_i64(self.base.0);
        out.put_i32(self.partition.partition);
        out.put_u8(topic.len() as u8);
        out.put_slice(topic.as_bytes());
    }

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        let base = Offset(bytes.try_get_i64().ok()?);
        let partition = bytes.try_get_i32().ok()?;
        let length = usize::from(bytes.try_get_u8().ok()?);
        let topic = TopicName::new(str::from_utf8(bytes.split_off(..length)?).ok()?).ok()?;
        Some(Self { partition: TopicPartition::new(topic, partition), base })
    }
}

/// What identifies a batch in its segment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BatchId {
    pub base_offset: Offset,
    pub size: u32,
    pub crc: u32,
}

impl BatchId {
    pub(crate) fn of(header: &BatchHeader) -> Self {
        Self { base_offset: header.base_offset, size: header.size() as u32, crc: header.crc }
    }
}

/// Where batches belong in their segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Placement {
    pub topic_id: Uuid,
    pub position: u64,
    /// From the end of the preceding batch.
    pub offsets: Range<Offset>,
    pub preceding: BatchId,
}

impl Placement {
    fn put(&self, out: &mut Vec<u8>) {
        out.put_slice(&self.topic_id.0);
        out.put_u64(self.position);
        out.put_i64(self.offsets.start.0);
        out.put_i64(self.offsets.end.0);
        out.put_i64(self.preceding.base_offset.0);
        out.put_u32(self.preceding.size);
        out.put_u32(self.preceding.crc);
    }

    fn take(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self {
            topic_id: Uuid(bytes.try_get_u128().ok()?.to_be_bytes()),
            position: bytes.try_get_u64().ok()?,
            offsets: Offset(bytes.try_get_i64().ok()?)..Offset(bytes.try_get_i64().ok()?),
            preceding: BatchId {
                base_offset: Offset(bytes.try_get_i64().ok()?),
                size: bytes.try_get_u32().ok()?,
                crc: bytes.try_get_u32().ok()?,
            },
        })
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Entry<'a> {
    /// Alone in a file's first block, which is synced before any other is written.
    Start { version: u8 },
    /// The file follows the one whose salt is less by one.
    Continues { previous_end: u32 },
    /// Whole batches that were appended to a segment.
    Batches { segment: SegmentName, placement: Placement, bytes: &'a [u8] },
    /// The earlier entries of this segment no longer count.
    Void { segment: SegmentName },
}

impl<'a> Entry<'a> {
    /// Appends the entry, for [`seal`] to complete.
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        let start = out.len();
        out.put_bytes(0, HEADER_BYTES - 1);
        match self {
            Self::Start { version } => out.put_slice(&[START, *version]),
            Self::Continues { previous_end } => {
                out.put_u8(CONTINUES);
                out.put_u32(*previous_end);
            }
            Self::Batches { segment, placement, bytes } => {
                out.put_u8(BATCHES);
                segment.put(out);
                placement.put(out);
                out.put_slice(bytes);
            }
            Self::Void { segment } => {
                out.put_u8(VOID);
                segment.put(out);
            }
        }
        let size = (out.len() - start) as u32;
        (&mut out[start + CRC_FROM..]).put_u32(size);
    }

    /// Also returns the range of its commit in the file. `None` unless `bytes` are one intact entry.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<(Self, Range<u64>)> {
        let mut rest = bytes;
        let salt = rest.try_get_u64().ok()?;
        if rest.try_get_u32().ok()? != crc_of(salt, rest) {
            return None;
        }
        let _size = rest.try_get_u32().ok()?;
        let commit = u64::from(rest.try_get_u32().ok()?)..u64::from(rest.try_get_u32().ok()?);
        let entry = match rest.try_get_u8().ok()? {
            START => Self::Start { version: rest.try_get_u8().ok()? },
            CONTINUES => Self::Continues { previous_end: rest.try_get_u32().ok()? },
            BATCHES => Self::Batches {
                segment: SegmentName::take(&mut rest)?,
                placement: Placement::take(&mut rest)?,
                bytes: rest,
            },
            VOID => Self::Void { segment: SegmentName::take(&mut rest)? },
            _ => return None,
        };
        Some((entry, commit))
    }
}

fn crc_of(salt: u64, rest: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&salt.to_be_bytes()), rest)
}

/// The salt and the size that a header claims.
pub(super) fn claimed(mut header: &[u8]) -> Option<(u64, usize)> {
    let salt = header.try_get_u64().ok()?;
    let _crc = header.try_get_u32().ok()?;
    Some((salt, header.try_get_u32().ok()? as usize))
}

/// Makes `entries` the commit at `position` of a file.
pub(super) fn seal(entries: &mut Vec<u8>, salt: u64, position: u64) {
    let end = position + entries.len() as u64;
    let mut rest = &mut entries[..];
    while let Some((_, size)) = claimed(rest) {
        let (entry, later) = rest.split_at_mut(size);
        let mut commit = &mut entry[CRC_FROM + size_of::<u32>()..];
        commit.put_u32(position as u32);
        commit.put_u32(end as u32);
        let crc = crc_of(salt, &entry[CRC_FROM..]);
        let mut head = entry;
        head.put_u64(salt);
        head.put_u32(crc);
        rest = later;
    }
    entries.resize(entries.len().next_multiple_of(BLOCK_BYTES as usize), 0);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_entry_is_read_back_and_no_changed_one() {
        let topic = TopicName::new(&"t".repeat(249)).unwrap();
        let segment = SegmentName { partition: TopicPartition::new(topic, 7), base: Offset(3) };
        let preceding = BatchId { base_offset: Offset(4), size: 70, crc: 9 };
        let placement =
            Placement { topic_id: Uuid([1; 16]), position: 140, offsets: Offset(5)..Offset(8), preceding };
        for entry in [
            Entry::Start { version: VERSION },
            Entry::Continues { previous_end: 8_192 },
            Entry::Batches { segment: segment.clone(), placement, bytes: b"batches" },
            Entry::Void { segment },
        ] {
            let mut bytes = Vec::new();
            entry.put(&mut bytes);
            let size = bytes.len();
            assert!(size as u64 <= OVERHEAD_BYTES_MAX);
            seal(&mut bytes, 77, 4_096);
            assert_eq!((bytes.len(), claimed(&bytes)), (4_096, Some((77, size))));
            assert_eq!(Entry::parse(&bytes[..size]), Some((entry, 4_096..4_096 + size as u64)));
            for at in 0..size {
                let mut changed = bytes[..size].to_vec();
                changed[at] ^= 1;
                assert_eq!(Entry::parse(&changed), None, "{at}");
            }
        }
    }
}
