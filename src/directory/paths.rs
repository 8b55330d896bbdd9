//! Rejects paths that would be taken for a local log directory by mistake.

use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail, ensure};
use klamm_bucket::{BucketError, MANIFEST_KEY, is_bucket};
use klamm_log_reader::is_log_directory;
use klamm_storage::RealDisk;
use klamm_storage::checkpoint::META_PROPERTIES_FILE;
use klamm_storage::disk::OpenDirectory;
use klamm_storage::rescue::SEPARATOR;
use klamm_types::{suggest, without_login};

/// An empty directory among the files of `klamm restore -d`, until all are synced. Apache Kafka does not start beside it.
pub const UNFINISHED_RESTORE: &str = "unfinished-restore";

/// The log directories that `path` names: itself, or several of one node, separated by commas as in `log.dirs`.
pub fn split(path: &Path) -> Vec<PathBuf> {
    let Some(text) =
        path.to_str().filter(|text| text.contains(SEPARATOR) && !is_bucket(path) && !path.exists())
    else {
        return vec![path.to_owned()];
    };
    let parts: Vec<PathBuf> =
        text.split(SEPARATOR).filter(|part| !part.is_empty()).map(PathBuf::from).collect();
    let is_list = parts.len() > 1
        && parts.iter().any(|part| is_log_directory(&*RealDisk::new(), part).unwrap_or(false));
    if is_list { parts } else { vec![path.to_owned()] }
}

/// Opens the local directories from which a command copies records into another. While they are open, root follows a user's
/// links in them only with that user's permissions. A missing one is left for its reader to report.
pub fn keep_source(path: &Path) -> anyhow::Result<Vec<Arc<OpenDirectory>>> {
    let mut kept = Vec::new();
    for dir in split(path).iter().filter(|dir| !is_bucket(dir)) {
        match OpenDirectory::keep(dir) {
            Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            opened => kept.push(opened.with_context(|| dir.display().to_string())?),
        }
    }
    Ok(kept)
}

/// For commands that write.
pub fn require_local(dir: &Path) -> anyhow::Result<()> {
    ensure!(!is_bucket(dir), BucketError::ReadOnly(shown(dir)));
    reject_misspelled(dir)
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
            "the restore into {shown} has not finished: run {} again",
            suggest!("restore BUCKET -d {} --execute", shown)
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
pub fn shown(dir: &Path) -> String {
    without_login(&dir.to_string_lossy())
}
