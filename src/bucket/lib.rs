//! Log directories in S3, Google Cloud Storage and Azure Blob Storage.
//!
//! ```text
//! directory: files, as a Disk --> cache: blocks of objects --> store: requests, with retries
//! ```
//! A [`BucketDirectory`] has the files that a manifest names, or else the objects below its prefix. A backup changes them
//! locally, and publishes all changes at once by replacing the manifest. Readers open a [`Location`].
//!
//! A [`Tier`] has the older segments of a cluster's tiered topics, with a manifest for each partition. Commands
//! read it through a [`TierView`].

mod address;
mod cache;
mod directory;
mod error;
mod failures;
mod manifest;
mod prefix;
mod reading;
mod store;
mod tier;
mod tier_view;

pub use address::is_bucket;
pub use directory::BucketDirectory;
pub use error::{BucketError, Part};
pub use failures::{Failure, FailureListener};
pub use manifest::{BACKUP_FOLDER, MANIFEST_KEY};
pub use reading::{Location, ReadDisk, absolute};
pub use store::{OBJECT_BYTES, PATIENCE, Patience, Traffic, set_patience, traffic};
pub use tier::{
    Claimant, Mismatch, Owner, PartitionKey, PartitionWriter, RemoteLog, RemoteSegment, ReplicaLog,
    SegmentUpload, TIER_FOLDER, Tier, TierManifest, TieredTopic, Unwanted,
};
pub use tier_view::{TierFolder, TierTopic, TierView};
