//! What commands do differently for a log directory in a bucket.

use std::path::Path;
use std::time::Duration;

use klamm_bucket::{BucketError, Patience, Traffic, is_bucket};
use serde::Serialize;

use crate::exit::Exit;
use crate::output::{Output, warn_directly};

/// How long a request is repeated without `--timeout`.
pub const PATIENCE: Duration = Duration::from_secs(30);

/// Only the first call has an effect.
pub fn set_patience(limit: Duration) {
    klamm_bucket::set_patience(Patience { limit, warn: warn_directly });
}

/// For commands that write.
pub fn require_local(dir: &Path) -> anyhow::Result<()> {
    anyhow::ensure!(!is_bucket(dir), BucketError::ReadOnly(dir.display().to_string()));
    Ok(())
}

/// Reports the first error that reading a bucket has met, whatever the reader made of it, and returns its exit code.
pub fn report_failure(output: &mut Output) -> Option<Exit> {
    let (dir, error) = klamm_bucket::failure()?;
    let cause = error.to_string();
    if !output.last_error().contains(&cause) {
        let has_place = error.is_damage() || matches!(error, BucketError::ReadOnly(_));
        output.error(if has_place { cause } else { format!("{}: {cause}", dir.display()) });
    }
    Some(if error.is_damage() { Exit::Damage } else { Exit::Failed })
}

/// A report, with the field `bucket` if one has been used.
#[derive(Serialize)]
pub struct WithTraffic<'r, R> {
    #[serde(flatten)]
    report: &'r R,
    #[serde(skip_serializing_if = "Option::is_none")]
    bucket: Option<Traffic>,
}

impl<'r, R> WithTraffic<'r, R> {
    pub fn of(report: &'r R) -> Self {
        Self { report, bucket: klamm_bucket::traffic() }
    }
}
