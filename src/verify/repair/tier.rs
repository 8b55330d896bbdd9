//! Takes the leader epochs and the producer state that a tiered log has lost from its tier.

use klamm_log_reader::LogReader;
use klamm_storage::checkpoint::{LEADER_EPOCH_FILE, render_epochs};
use klamm_storage::disk::{Disk, replace_file};
use klamm_storage::log_files::{Suffix, file_name};
use klamm_storage::{StorageError, producer_snapshot};

use crate::outcome::LogOutcome;

/// Recovery rebuilds the leader epochs and the producer state from the local segments. Only the tier knows what came before.
pub(super) fn restore_state(disk: &dyn Disk, log: &LogOutcome, tier: &LogReader) -> Result<(), StorageError> {
    let base = log.first_base.unwrap_or(log.start);
    let write_if_missing = |name: &str, bytes: Vec<u8>| {
        let path = log.dir.join(name);
        let write = || match disk.stat(&path)? {
            Some(stat) if stat.len > 0 => Ok(()),
            _ => replace_file(disk, &path, &bytes),
        };
        write().map_err(StorageError::io("write", &path))
    };
    let mut epochs = tier.leader_epochs()?;
    epochs.retain(|(_, start)| *start < base);
    write_if_missing(LEADER_EPOCH_FILE, render_epochs(epochs.into_iter()))?;
    match tier.newest_snapshot(base)? {
        (offset, entries) if offset == base && !entries.is_empty() => write_if_missing(
            &file_name(base, Suffix::Snapshot),
            producer_snapshot::render(entries.into_iter()),
        ),
        _ => Ok(()),
    }
}
