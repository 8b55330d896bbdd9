//! Log directories in S3, Google Cloud Storage and Azure Blob Storage.
//!
//! ```text
//! directory: files, as a Disk --> cache: blocks of objects --> store: requests, with retries
//! ```
//! A [`BucketDirectory`] has the files that a manifest names, or else the objects below its prefix. A backup changes them
//! locally, and publishes all changes at once by replacing the manifest. Readers use [`ReadDisk`].
//!
//! A [`Tier`] has the older segments of a cluster's tiered topics, with a manifest for each partition. A directory shows it to readers.

mod address;
mod cache;
mod directory;
mod error;
mod manifest;
mod reading;
mod store;
mod tier;

pub use address::is_bucket;
pub use directory::BucketDirectory;
pub use error::BucketError;
pub use manifest::MANIFEST_KEY;
pub use reading::{
    ReadDisk, absolute, canonicalize, exists, failure, is_dir, open_for_writing, refresh, skip_damage,
    tier_in,
};
pub use store::{OBJECT_BYTES, PATIENCE, Patience, Traffic, set_patience, traffic};
pub use tier::{
    Claimant, Mismatch, PartitionKey, PartitionWriter, RemoteLog, RemoteSegment, ReplicaLog, SegmentUpload,
    TIER_FOLDER, Tier, TierManifest, TieredTopic, Unwanted,
};
