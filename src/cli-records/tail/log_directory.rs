//! Waits for a writer to create the log directory that `tail` is to follow.

use std::path::Path;
use std::time::Duration;

use klamm_cli_base::buckets::reject_misspelled;
use klamm_cli_base::exit::{Exit, block_on};
use klamm_cli_base::output::Output;
use klamm_directory::paths::split;
use klamm_directory::require_log_directory;
use klamm_storage::checkpoint::is_entry_of_empty_directory;
use klamm_types::{Clock as _, SystemClock};

const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Whether `dir` is missing or empty, so that a writer can still make it a log directory.
pub(super) fn is_unformatted(dir: &Path) -> bool {
    if klamm_bucket::is_bucket(dir) || reject_misspelled(dir).is_err() || split(dir).len() > 1 {
        return false;
    }
    match dir.read_dir() {
        Ok(entries) => entries.flatten().all(|entry| {
            let name = entry.file_name();
            name.as_encoded_bytes().starts_with(b".")
                || name.to_str().is_some_and(is_entry_of_empty_directory)
        }),
        Err(error) => error.kind() == std::io::ErrorKind::NotFound,
    }
}

/// Waits until `dir` is a log directory. Returns the exit code if the command ends first.
pub(super) fn wait_for(
    dir: &Path,
    idle: Option<Duration>,
    output: &mut Output,
) -> anyhow::Result<Option<Exit>> {
    output.warn(format_args!("{} is not a log directory yet; waiting for it", dir.display()));
    let clock = SystemClock::new();
    let mut exists = false;
    let deadline = idle.map_or(Duration::MAX, |idle| clock.elapsed().saturating_add(idle));
    let exit = block_on(0, async {
        while !exists && clock.elapsed() < deadline {
            tokio::select! {
                () = clock.wait(POLL_INTERVAL) => exists = require_log_directory(dir).is_ok(),
                _ = output.closed() => break,
            }
        }
        Ok(Exit::Done)
    })?;
    Ok((!exists).then_some(exit))
}
