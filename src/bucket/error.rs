//! Why a bucket cannot be read or written. No text has a URL of a request or the body of a response, where secrets may be.

use std::io;

use klamm_types::suggest;
use thiserror::Error;

#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum BucketError {
    /// An address or a setting is wrong.
    #[error("{0}")]
    Invalid(String),
    /// Another attempt may succeed.
    #[error("{0}")]
    Unavailable(String),
    #[error("{0}")]
    Rejected(String),
    #[error(
        "the object {prefix}/{key} {what}; put it back from the bucket's earlier versions, or {}",
        part.salvage()
    )]
    Damaged { prefix: String, key: String, part: Part, what: String },
    #[error("another backup has begun to write there, so this one stops; run only one for a prefix")]
    Superseded,
    #[error("interrupted while waiting for the store")]
    Interrupted,
    #[error(
        "{0} is in a bucket, which only 'klamm backup' writes to; {restore} makes a local copy",
        restore = suggest!("restore {} -d DIR --execute", .0)
    )]
    ReadOnly(String),
}

/// What an object belongs to.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Part {
    Backup,
    Tier,
}

impl Part {
    fn salvage(self) -> &'static str {
        match self {
            Self::Backup => "download the rest with 'klamm restore BUCKET -d DIR --partial'",
            Self::Tier => "read the rest with 'klamm consume TOPIC --skip-damaged -d BUCKET'",
        }
    }
}

impl BucketError {
    pub fn is_damage(&self) -> bool {
        matches!(self, Self::Damaged { .. })
    }
}

/// Never of the kind `NotFound`, which readers take for a file that the log does not have.
impl From<BucketError> for io::Error {
    fn from(error: BucketError) -> Self {
        Self::other(error)
    }
}
