//! What the shutdown of a broker and that of a controller-only node have in common.

use std::time::Duration;

use klamm_server::Stopped;
use klamm_storage::LogDirectories;
use klamm_storage::last_command::{LastCommand, files_checksum};
use tracing::{info, warn};

use crate::error::StopError;

/// How long a shutdown waits for clients to receive their outstanding responses.
pub(crate) const DRAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// Writes the checkpoints and `.kafka_cleanshutdown`, as the last step of a shutdown.
pub(crate) fn mark_clean(
    directories: &LogDirectories,
    Stopped { points, last_command }: Stopped,
    broker_epoch: i64,
) -> Result<(), StopError> {
    let all = directories.all().len() + directories.failed().len();
    let last_command = last_command.map(|it| completed(it, directories, broker_epoch));
    let clean = directories.finish_clean(&points, broker_epoch, last_command.as_ref());
    if clean < all {
        warn!("{} of {all} log directories are not marked clean", all - clean);
        return Err(StopError::Unclean { unclean: all - clean, all });
    }
    info!("stopped; every log directory is clean");
    Ok(())
}

/// Adds what is final only once the controller has closed its log. A command has one directory.
fn completed(last: LastCommand, directories: &LogDirectories, broker_epoch: i64) -> LastCommand {
    let directory = directories.all().first().filter(|_| last.idle_until_ms > 0);
    match directory.and_then(|it| files_checksum(&*it.context().disk, it.path()).ok()) {
        Some(files_checksum) => LastCommand { broker_epoch, files_checksum, ..last },
        None => LastCommand { broker_epoch, idle_until_ms: 0, ..last },
    }
}
