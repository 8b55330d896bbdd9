//! The state of a tiered partition, which its leader adds to DescribeLogDirs in tagged fields that other clients skip.
//!
//! ```text
//! 32000: | remote bytes i64 | upload lag bytes i64 | error, UTF-8, to the end |
//! 32001: | upload lag ms i64 |
//! ```

use crate::UnknownTags;

/// The table of what klamm stores about a tier, which Kafka does not have.
pub const FAMILY: &str = "tier";
/// Far above Kafka's own tags, which count from 0.
const TAG: u32 = 32_000;
const LAG_TAG: u32 = 32_001;

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TierStatus {
    /// `None` until the leader has read the manifest.
    pub remote_bytes: Option<i64>,
    /// The size of the sealed segments that the tier lacks.
    pub upload_lag_bytes: i64,
    /// The age of the oldest record that the tier lacks, or 0 if it lacks none. `None` if the log cannot be read.
    pub upload_lag_ms: Option<i64>,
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
        if let Some(lag_ms) = self.upload_lag_ms {
            tags.push(LAG_TAG, lag_ms.to_be_bytes().to_vec().into());
        }
        tags
    }

    pub fn read(tags: &UnknownTags) -> Option<Self> {
        let field = |wanted| tags.iter().find(|(tag, _)| *tag == wanted).map(|(_, bytes)| bytes);
        let (remote_bytes, rest) = field(TAG)?.split_first_chunk()?;
        let (upload_lag_bytes, error) = rest.split_first_chunk()?;
        Some(Self {
            remote_bytes: Some(i64::from_be_bytes(*remote_bytes)).filter(|bytes| *bytes >= 0),
            upload_lag_bytes: i64::from_be_bytes(*upload_lag_bytes),
            upload_lag_ms: field(LAG_TAG).and_then(|bytes| Some(i64::from_be_bytes(*bytes.first_chunk()?))),
            error: (!error.is_empty()).then(|| String::from_utf8_lossy(error).into_owned()),
        })
    }
}
