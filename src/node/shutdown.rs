//! What the shutdown of a broker and that of a controller-only node have in common.

use std::time::Duration;

use klamm_server::Stopped;
use klamm_storage::LogDirectories;
use klamm_storage::last_command::LastCommand;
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
    // The epoch is final only once the controller has closed its log.
    let last_command = last_command.map(|it| LastCommand { broker_epoch, ..it });
    let clean = directories.finish_clean(&points, broker_epoch, last_command.as_ref());
    if clean < all {
        warn!("{} of {all} log directories are not marked clean", all - clean);
        return Err(StopError::Unclean { unclean: all - clean, all });
    }
    info!("stopped; every log directory is clean");
    Ok(())
}
