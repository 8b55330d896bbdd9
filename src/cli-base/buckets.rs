//! What commands do differently for a log directory in a bucket.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

pub use klamm_bucket::PATIENCE;
use klamm_bucket::{BucketError, Failure, Location, Patience, ReadDisk, Traffic};
use klamm_directory::paths::shown;
pub use klamm_directory::paths::{UNFINISHED_RESTORE, reject_download, reject_misspelled, require_local};
use klamm_directory::{Finding, Severity};
use parking_lot::Mutex;
use serde::Serialize;

use crate::exit::{Exit, is_signalled};
use crate::findings::findings;
use crate::output::{Output, warn_directly};

/// How much longer a reader waits for a request after a signal. A backup has a run to complete.
pub const READER_GRACE: Duration = Duration::from_secs(1);

/// The exit code of the first failure in a bucket, and its message unless that has been printed.
static CAUSE: Mutex<Option<(Exit, Option<String>)>> = Mutex::new(None);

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

/// Opens those of `paths` that are in buckets.
pub fn open<'p>(paths: impl IntoIterator<Item = &'p Path>) -> Arc<ReadDisk> {
    ReadDisk::open(paths, on_failure)
}

pub fn locate(path: &Path) -> Location {
    open([path]).at(path)
}

/// Damage that a salvage skips is printed at once. Any other error goes to the reader, and decides the exit code.
pub fn on_failure(Failure { path, error, is_skipped }: Failure<'_>) {
    let has_place = error.is_damage() || matches!(error, BucketError::ReadOnly(_));
    let text = if has_place { error.to_string() } else { format!("{}: {error}", shown(path)) };
    let exit = match error {
        BucketError::Damaged { .. } => Exit::Damage,
        BucketError::Interrupted => Exit::Interrupted,
        _ => Exit::Failed,
    };
    if is_skipped {
        findings().add(Finding::new(Severity::Damage, text.clone()));
    }
    let mut cause = CAUSE.lock();
    // A salvage continues after damage, so a later failure counts for more.
    if cause.as_ref().is_none_or(|(first, _)| *first == Exit::Damage && exit != Exit::Damage) {
        *cause = Some((exit, Some(text).filter(|_| !is_skipped)));
    }
}

/// The exit code for what has failed in a bucket, whatever the reader made of it. The error is printed unless the command has
/// printed its own.
pub fn report_failure(output: &mut Output) -> Option<Exit> {
    let (exit, text) = CAUSE.lock().clone()?;
    if let Some(text) = text.filter(|_| !output.has_printed_error()) {
        output.error(text);
    }
    Some(exit)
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
