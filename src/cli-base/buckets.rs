//! What commands do differently for a log directory in a bucket.

use std::path::Path;
use std::time::Duration;

pub use klamm_bucket::PATIENCE;
use klamm_bucket::{BucketError, Patience, Traffic};
use klamm_directory::BucketFailure;
use klamm_directory::paths::shown;
pub use klamm_directory::paths::{UNFINISHED_RESTORE, reject_download, reject_misspelled, require_local};
use serde::Serialize;

use crate::exit::{Exit, is_signalled};
use crate::output::{Output, warn_directly};

/// How much longer a reader waits for a request after a signal. A backup has a run to complete.
pub const READER_GRACE: Duration = Duration::from_secs(1);

/// Only the first call has an effect.
pub fn set_patience(limit: Option<Duration>, after_signal: Duration) {
    klamm_bucket::set_patience(Patience { limit, warn: warn_directly, is_signalled, after_signal });
}

/// Checks the address of a tier and the settings of its store, without a request.
pub fn check_tier(url: &str) -> anyhow::Result<()> {
    let url = Path::new(url);
    klamm_bucket::Tier::open(url, None)
        .map(drop)
        .map_err(|error| anyhow::anyhow!("the tier {}: {error}", shown(url)))
}

/// The exit code for what has failed in a bucket, whatever the reader made of it. The error is printed unless the command has
/// printed its own.
pub fn report_failure(output: &mut Output) -> Option<Exit> {
    let BucketFailure { error, message } = output.findings().bucket_failure()?;
    if let Some(message) = message
        && !output.has_printed_error()
    {
        output.error(message);
    }
    Some(match error {
        BucketError::Damaged { .. } => Exit::Damage,
        BucketError::Interrupted => Exit::Interrupted,
        _ => Exit::Failed,
    })
}

/// Whether `error` is one of this machine, such as a full disk, which no bucket has caused.
pub fn is_local(error: &anyhow::Error) -> bool {
    error.chain().filter_map(|it| it.downcast_ref::<std::io::Error>()).any(|it| it.raw_os_error().is_some())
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
