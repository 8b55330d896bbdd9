//! The format of a backup in a bucket.
//!
//! ```text
//! PREFIX/copied/
//!   manifest.json                                the only object that is ever replaced
//!   backup-catalog.7-5f0c93d1.json               a file of the log directory
//!   orders-0.c41d07aa/
//!     files.7-09b2e6f4.json                      the files of this partition
//!     00000000000000003001.7-77a1c0de.log        whole batches, from this offset on
//! ```
//! The 7 is the number of the first manifest that names an object. An object that a manifest has dropped is never named again.

use std::collections::BTreeMap;
use std::hash::{Hash, Hasher};
use std::ops::Range;
use std::sync::Arc;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use klamm_types::random;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::error::BucketError;
use crate::store::Store;

pub const BACKUP_FOLDER: &str = "copied";
pub const MANIFEST_KEY: &str = "copied/manifest.json";
/// The most that one checksum covers, and so the least that a read fetches of a large object.
pub(crate) const BLOCK_BYTES: u64 = 1 << 20;
/// A smaller file that is no segment is kept in its list.
pub(crate) const INLINE_BYTES_MAX: usize = 2 << 10;
pub(crate) const FORMAT: u64 = 1;
/// The last member of a manifest, which covers the text before it.
const CHECKSUM_MEMBER: &str = ",\"crc32c\":";

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Manifest {
    pub(crate) klamm_bucket: u64,
    /// Rises with every replacement. An ETag is a hash of the content, so equal content would let a former writer in.
    pub(crate) number: u64,
    /// Tells the manifests of two writers apart.
    pub(crate) writer: String,
    /// Its writer has not ended, or was killed and may have left objects behind.
    pub(crate) is_open: bool,
    pub(crate) garbage: Garbage,
    pub(crate) files: Files,
    pub(crate) directories: BTreeMap<String, Subdirectory>,
}

/// The objects that no manifest has named since a time.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub(crate) struct Garbage {
    pub(crate) time_ms: i64,
    /// A JSON array of their keys.
    pub(crate) list: Option<Arc<Object>>,
    /// The first and the last number of manifests that may have been published and then undone. Their objects stay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) spared: Vec<(u64, u64)>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Subdirectory {
    /// Where its new objects go. That stays when it is renamed, and differs for a topic that is created again.
    pub(crate) folder: String,
    /// Its [`Files`].
    pub(crate) list: Arc<Object>,
    /// How often records have been removed from its end. Others may then have their offsets.
    pub(crate) cuts: u64,
}

pub(crate) type Files = BTreeMap<String, File>;

/// A file has either its content here, or objects that make it up in their order.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct File {
    pub(crate) modified_ms: i64,
    #[serde(
        default,
        skip_serializing_if = "Bytes::is_empty",
        serialize_with = "encode",
        deserialize_with = "decode"
    )]
    pub(crate) base64: Bytes,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(crate) objects: Vec<Arc<Object>>,
}

impl File {
    pub(crate) fn len(&self) -> u64 {
        self.base64.len() as u64 + self.objects.iter().map(|object| object.len()).sum::<u64>()
    }
}

fn encode<S: Serializer>(bytes: &Bytes, serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&BASE64_STANDARD.encode(bytes))
}

fn decode<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Bytes, D::Error> {
    let bytes = BASE64_STANDARD.decode(String::deserialize(deserializer)?);
    bytes.map(Bytes::from).map_err(serde::de::Error::custom)
}

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Object {
    /// Below the prefix.
    pub(crate) key: String,
    /// The end and the CRC-32C of each block.
    blocks: Vec<(u64, u32)>,
    /// The time of an object that no manifest names. It has no checksums, and may be replaced.
    #[serde(skip)]
    listed_ms: Option<i64>,
}

impl Object {
    /// `last_block` is where a block of its own begins, so that a look at the end fetches little.
    pub(crate) fn of(key: String, bytes: &[u8], last_block: usize) -> Self {
        let (front, last) = bytes.split_at(last_block);
        let mut end = 0;
        let blocks =
            [front, last].into_iter().flat_map(|part| part.chunks(BLOCK_BYTES as usize)).map(|block| {
                end += block.len() as u64;
                (end, crc32c::crc32c(block))
            });
        Self { key, blocks: blocks.collect(), listed_ms: None }
    }

    pub(crate) fn listed(key: String, bytes: u64, modified_ms: i64) -> Self {
        let blocks = (1..=bytes.div_ceil(BLOCK_BYTES)).map(|count| (bytes.min(count * BLOCK_BYTES), 0));
        Self { key, blocks: blocks.collect(), listed_ms: Some(modified_ms) }
    }

    pub(crate) fn len(&self) -> u64 {
        self.blocks.last().map_or(0, |(end, _)| *end)
    }

    pub(crate) fn block_count(&self) -> usize {
        self.blocks.len()
    }

    pub(crate) fn block_at(&self, position: u64) -> usize {
        self.blocks.partition_point(|(end, _)| *end <= position)
    }

    pub(crate) fn block_range(&self, block: usize) -> Range<u64> {
        block.checked_sub(1).map_or(0, |before| self.blocks[before].0)..self.blocks[block].0
    }

    /// A segment in a plain copy may have grown since it was listed.
    pub(crate) fn may_have_len(&self, len: u64) -> bool {
        len == self.len() || (len > self.len() && self.listed_ms.is_some() && self.key.ends_with(".log"))
    }

    pub(crate) fn has_block(&self, block: usize, bytes: &[u8]) -> bool {
        self.listed_ms.is_some() || self.blocks[block].1 == crc32c::crc32c(bytes)
    }

    /// Whether this has the checksums of `bytes`.
    pub(crate) fn resembles(&self, bytes: &[u8]) -> bool {
        let is_same = |block| {
            let Range { start, end } = self.block_range(block);
            bytes.get(start as usize..end as usize).is_some_and(|bytes| self.has_block(block, bytes))
        };
        self.len() == bytes.len() as u64 && (0..self.block_count()).all(is_same)
    }
}

impl PartialEq for Object {
    fn eq(&self, other: &Self) -> bool {
        (&self.key, self.len(), self.listed_ms) == (&other.key, other.len(), other.listed_ms)
    }
}

impl Eq for Object {}

impl Hash for Object {
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.key.hash(state);
    }
}

fn nonce() -> String {
    format!("{:08x}", u32::from_be_bytes(random::bytes()))
}

pub(crate) fn new_folder(directory: &str) -> String {
    format!("{BACKUP_FOLDER}/{directory}.{}", nonce())
}

/// The offset stays before the first dot and the extension at the end, where Kafka's tools look for them.
pub(crate) fn new_key(folder: &str, name: &str, number: u64) -> String {
    let (stem, extension) = name.split_at(name.rfind('.').filter(|dot| *dot > 0).unwrap_or(name.len()));
    format!("{folder}/{stem}.{number}-{}{extension}", nonce())
}

/// The number in a key from [`new_key`].
pub(crate) fn number_in(key: &str) -> Option<u64> {
    key.rsplit('/').next()?.rsplit('.').take(2).find_map(|part| {
        let (number, nonce) = part.split_once('-')?;
        number.parse().ok().filter(|_| nonce.len() == 8 && nonce.chars().all(|it| it.is_ascii_hexdigit()))
    })
}

/// Why a manifest cannot be used.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Unusable {
    Changed,
    Newer(u64),
}

impl Unusable {
    pub(crate) fn into_error(self, store: &Store, key: &str) -> BucketError {
        match self {
            Self::Changed => store.damage(key, "has changed: it has another checksum"),
            Self::Newer(format) => {
                BucketError::Rejected(format!("{key} has format {format}; use the newer klamm that wrote it"))
            }
        }
    }
}

impl Manifest {
    pub(crate) fn render(&mut self) -> Result<Bytes, BucketError> {
        self.klamm_bucket = FORMAT;
        render_checked(self)
    }
}

/// A manifest of either kind, with its checksum.
pub(crate) fn render_checked(manifest: &impl Serialize) -> Result<Bytes, BucketError> {
    let mut text =
        serde_json::to_string(manifest).map_err(|error| BucketError::Rejected(error.to_string()))?;
    text.pop();
    let checksum = crc32c::crc32c(text.as_bytes());
    Ok(format!("{text}{CHECKSUM_MEMBER}{checksum}}}\n").into())
}

pub(crate) fn parse_checked<M: DeserializeOwned>(bytes: &[u8]) -> Result<M, Unusable> {
    #[derive(Deserialize)]
    struct Format {
        klamm_bucket: u64,
    }
    let text = str::from_utf8(bytes).map_err(|_| Unusable::Changed)?;
    let (covered, rest) = text.rsplit_once(CHECKSUM_MEMBER).ok_or(Unusable::Changed)?;
    if rest != format!("{}}}\n", crc32c::crc32c(covered.as_bytes())) {
        return Err(Unusable::Changed);
    }
    match serde_json::from_str(text).map_err(|_| Unusable::Changed)? {
        Format { klamm_bucket: FORMAT } => serde_json::from_str(text).map_err(|_| Unusable::Changed),
        Format { klamm_bucket } => Err(Unusable::Newer(klamm_bucket)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_bit_of_a_manifest_is_noticed() {
        let file = File { base64: Bytes::from_static(b"content"), ..File::default() };
        let mut manifest = Manifest { files: [("name".to_owned(), file)].into(), ..Manifest::default() };
        let bytes = manifest.render().unwrap();
        assert_eq!(parse_checked::<Manifest>(&bytes).unwrap().files, manifest.files);
        for bit in 0..bytes.len() * 8 {
            let mut changed = bytes.to_vec();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(parse_checked::<Manifest>(&changed).unwrap_err(), Unusable::Changed, "bit {bit}");
        }
    }

    #[test]
    fn a_key_has_its_number_whatever_the_name() {
        for name in [
            "00000000000000000003.log",
            ".kafka_cleanshutdown",
            "leader-epoch-checkpoint",
            "1-00000000.checkpoint",
        ] {
            assert_eq!(number_in(&new_key(&new_folder("t.5-00000000"), name, 7)), Some(7), "{name}");
        }
        assert_eq!(number_in(MANIFEST_KEY), None);
    }
}
