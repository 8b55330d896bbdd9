//! The state of a tiered partition, which its leader adds to DescribeLogDirs in a tagged field that other clients skip.
//!
//! ```text
//! | remote bytes i64 | upload lag bytes i64 | error, UTF-8, to the end |
//! ```

use crate::UnknownTags;

/// The table of what klamm stores about a tier, which Kafka does not have.
pub const FAMILY: &str = "tier";
/// Far above Kafka's own tags, which count from 0.
const TAG: u32 = 32_000;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TierStatus {
    /// `None` until the leader has read the manifest.
    pub remote_bytes: Option<i64>,
    /// The size of the sealed segments that the tier lacks.
    pub upload_lag_bytes: i64,
    /// Why tiering has stopped.
    pub error: Option<String>,
}

impl TierStatus {
    pub fn to_tags(&self) -> UnknownTags {
        let numbers = [self.remote_bytes.unwrap_or(-1), self.upload_lag_bytes].map(i64::to_be_bytes);
        let mut tags = UnknownTags::default();
        tags.push(
            TAG,
            [numbers.as_flattened(), self.error.as_deref().unwrap_or_default().as_bytes()].concat().into(),
        );
        tags
    }

    pub fn read(tags: &UnknownTags) -> Option<Self> {
        let (_, bytes) = tags.iter().find(|(tag, _)| *tag == TAG)?;
        let (remote_bytes, rest) = bytes.split_first_chunk()?;
        let (upload_lag_bytes, error) = rest.split_first_chunk()?;
        Some(Self {
            remote_bytes: Some(i64::from_be_bytes(*remote_bytes)).filter(|bytes| *bytes >= 0),
            upload_lag_bytes: i64::from_be_bytes(*upload_lag_bytes),
            error: (!error.is_empty()).then(|| String::from_utf8_lossy(error).into_owned()),
        })
    }
}
