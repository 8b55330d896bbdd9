//! Searches the files that an erasure does not change, such as the `.kept` files of a repair.

use std::path::Path;

use anyhow::Context as _;
use klamm_record::{BatchHeader, BatchRef, Codec, DecompressionLimits, RecordRef, Scratch};
use klamm_storage::PartitionDir;
use klamm_storage::disk::Access;
use klamm_storage::kept::KEPT_SUFFIX;
use klamm_types::TopicName;

use super::node::Node;
use super::places::{name_of, number_in};

/// A mirror saves records in `FOLDER/TIME/PARTITION/SEGMENT`.
const DEPTH_MAX: usize = 3;

/// The user's side of a search.
pub trait Search {
    /// Whether the record is selected, or may be. `partition` is `None` if the file does not tell.
    fn may_select(
        &mut self,
        partition: Option<i32>,
        batch: &BatchHeader,
        record: &RecordRef<'_>,
    ) -> anyhow::Result<bool>;

    /// Whether a selected record, or a part of one, may be among bytes that are not compressed.
    fn may_be_in(&self, partition: Option<i32>, bytes: &[u8]) -> bool;
}

impl Node {
    /// False only if nothing that `search` selects of `topic` can be in the file or folder at `path`.
    pub fn may_have_match(
        &self,
        path: &Path,
        topic: &TopicName,
        search: &mut dyn Search,
    ) -> anyhow::Result<bool> {
        self.search(path, topic, search, 0).with_context(|| format!("cannot search {}", path.display()))
    }

    /// Like [`Self::may_have_match`], for the logs that this node has of another topic.
    pub fn may_have_match_in_topic(
        &self,
        topic: &TopicName,
        search: &mut dyn Search,
    ) -> anyhow::Result<bool> {
        for log in self.directories.iter().flat_map(|directory| &directory.logs) {
            if log.partition.topic == *topic && self.may_have_match(&log.path, topic, search)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn search(
        &self,
        path: &Path,
        topic: &TopicName,
        search: &mut dyn Search,
        depth: usize,
    ) -> anyhow::Result<bool> {
        let entries = match self.disk.list(path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotADirectory => {
                return self.search_file(path, topic, search);
            }
            Ok(_) if depth > DEPTH_MAX => return Ok(true),
            entries => entries?,
        };
        for entry in entries {
            let path = path.join(&entry.name);
            let may_have_records = if entry.is_dir {
                PartitionDir::parse(&path).is_none_or(|dir| dir.partition.topic == *topic)
            } else {
                entry.name.contains(".log")
            };
            if may_have_records && self.search(&path, topic, search, depth + 1)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn search_file(&self, path: &Path, topic: &TopicName, search: &mut dyn Search) -> anyhow::Result<bool> {
        let partition = path.ancestors().take(2).find_map(|path| number_in(name_of(path), topic));
        // Any other file may be an archive, whose bytes show nothing.
        let has_log_bytes = [".log", KEPT_SUFFIX].iter().any(|suffix| name_of(path).ends_with(suffix));
        let file = self.disk.open(path, Access::Read)?;
        let mut bytes = vec![0; file.len()?.try_into()?];
        file.read_at(&mut bytes, 0)?;
        let mut scratch = Scratch::new();
        let mut rest = bytes.as_slice();
        while !rest.is_empty() {
            if let Some(batch) = intact_batch(rest) {
                if has_match(&batch, partition, &mut scratch, search)? {
                    return Ok(true);
                }
                rest = &rest[batch.bytes.len()..];
                continue;
            }
            let length =
                (1..rest.len()).find(|at| intact_batch(&rest[*at..]).is_some()).unwrap_or(rest.len());
            let invalid;
            (invalid, rest) = rest.split_at(length);
            if invalid.iter().all(|byte| *byte == 0) {
                continue;
            }
            if !has_log_bytes || has_compressed_batch(invalid) || search.may_be_in(partition, invalid) {
                return Ok(true);
            }
        }
        Ok(false)
    }
}

fn intact_batch(bytes: &[u8]) -> Option<BatchRef<'_>> {
    let batch = BatchRef::first(bytes).ok()?;
    if is_plausible(&batch.header) && batch.check_crc().is_ok() { Some(batch) } else { None }
}

/// Rules out nearly all bytes that parse as a header by chance, without the cost of a checksum.
fn is_plausible(header: &BatchHeader) -> bool {
    (0..0x80).contains(&header.attributes)
        && header.base_offset.0 >= 0
        && (0..=header.last_offset_delta.saturating_add(1)).contains(&header.record_count)
}

/// Also one that is torn or corrupt.
fn has_compressed_batch(bytes: &[u8]) -> bool {
    let mut headers = (0..bytes.len()).filter_map(|at| BatchHeader::parse(&bytes[at..]).ok());
    headers.any(|header| is_plausible(&header) && header.codec() != Ok(Codec::None))
}

/// A record that cannot be read may be a match.
fn has_match(
    batch: &BatchRef<'_>,
    partition: Option<i32>,
    scratch: &mut Scratch,
    search: &mut dyn Search,
) -> anyhow::Result<bool> {
    if batch.header.is_control() {
        return Ok(false);
    }
    let Ok(mut records) = batch.records(&DecompressionLimits::default(), scratch) else { return Ok(true) };
    while let Some(record) = records.next() {
        let Ok(record) = record else { return Ok(true) };
        if search.may_select(partition, &batch.header, &record)? {
            return Ok(true);
        }
    }
    Ok(false)
}
