//! What commands do differently for a log directory in a bucket.

use std::path::Path;
use std::time::Duration;

use anyhow::{bail, ensure};
pub use klamm_bucket::PATIENCE;
use klamm_bucket::{BucketError, MANIFEST_KEY, Patience, Traffic, is_bucket};
use klamm_storage::checkpoint::META_PROPERTIES_FILE;
use serde::Serialize;

use crate::exit::{Exit, is_signalled};
use crate::output::{Output, warn_directly};

/// How much longer a reader waits for a request after a signal. A backup has a run to complete.
pub const READER_GRACE: Duration = Duration::from_secs(1);

/// An empty directory among the files of `klamm restore -d`, until all are synced. Apache Kafka does not start beside it.
pub const UNFINISHED_RESTORE: &str = "unfinished-restore";

/// Only the first call has an effect.
pub fn set_patience(limit: Duration, after_signal: Duration) {
    klamm_bucket::set_patience(Patience { limit, warn: warn_directly, is_signalled, after_signal });
}

/// For commands that write.
pub fn require_local(dir: &Path) -> anyhow::Result<()> {
    ensure!(!is_bucket(dir), BucketError::ReadOnly(shown(dir)));
    reject_misspelled(dir)
}

/// Checks the address of a tier and the settings of its store, without a request.
pub fn check_tier(url: &str) -> anyhow::Result<()> {
    let url = Path::new(url);
    klamm_bucket::Tier::open(url, None)
        .map(drop)
        .map_err(|error| anyhow::anyhow!("the tier {}: {error}", shown(url)))
}

/// Fails if `dir` looks like an address, and would be a new local directory such as `./S3:`.
pub fn reject_misspelled(dir: &Path) -> anyhow::Result<()> {
    let text = dir.to_string_lossy();
    let Some((scheme, rest)) = text.trim_start().split_once(':') else { return Ok(()) };
    let is_scheme = scheme.chars().all(|it| it.is_ascii_alphanumeric());
    let is_address = is_scheme && (rest.starts_with('/') || ["s3", "gs", "az"].contains(&scheme));
    ensure!(
        !is_address || is_bucket(dir) || dir.exists(),
        "{} is no address of a bucket: write s3://BUCKET/PREFIX, gs://… or az://…, and give another store's URL in \
         AWS_ENDPOINT_URL. For a local directory of this name, begin with ./",
        shown(dir)
    );
    Ok(())
}

/// Fails if `dir` has what came from a bucket, and is no log directory yet.
pub fn reject_download(dir: &Path) -> anyhow::Result<()> {
    // It may be a partition or a segment of that directory.
    if let Some(root) = dir.ancestors().take(3).find(|root| root.join(UNFINISHED_RESTORE).is_dir()) {
        let shown = if root == Path::new("") { Path::new(".") } else { root }.display();
        bail!(
            "the restore into {shown} has not finished: run 'klamm restore BUCKET -d {shown} --execute' again"
        );
    }
    let shown = dir.display();
    ensure!(
        !dir.join(MANIFEST_KEY).is_file() || dir.join(META_PROPERTIES_FILE).exists(),
        "{shown} has the objects of a backup in a bucket, which klamm reads only from a store: upload them to one. \
         'klamm restore BUCKET -d DIR' makes a log directory"
    );
    Ok(())
}

/// Without keys, as in `s3://KEY:SECRET@BUCKET`.
fn shown(dir: &Path) -> String {
    let text = dir.display().to_string();
    let keys = text.split_once("://").and_then(|(scheme, rest)| Some((scheme, rest.rsplit_once('@')?)));
    match keys {
        Some((scheme, (keys, place))) if keys.split('/').next().is_some_and(|it| it.contains(':')) => {
            format!("{scheme}://…@{place}")
        }
        _ => text,
    }
}

/// Reports the first error that reading a bucket has met, whatever the reader made of it, and returns its exit code.
pub fn report_failure(output: &mut Output) -> Option<Exit> {
    let (dir, error) = klamm_bucket::failure()?;
    let cause = error.to_string();
    if !output.last_error().contains(&cause) {
        let has_place = error.is_damage() || matches!(error, BucketError::ReadOnly(_));
        output.error(if has_place { cause } else { format!("{}: {cause}", shown(&dir)) });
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
