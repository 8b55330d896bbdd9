//! The limit of open files, of this process and of the programs that it starts.

use std::process::Command;
use std::sync::OnceLock;

use klamm_types::DescriptorBudget;
use nix::sys::resource::{Resource, getrlimit, setrlimit};

/// The soft and hard limits of open files that the process started with, if it has raised the soft one.
static ORIGINAL_FILES_LIMITS: OnceLock<(u64, u64)> = OnceLock::new();

/// Raises the soft limit of open files to the hard limit. It is usually 1,024, and an active partition needs three.
pub fn raise_open_files_limit() {
    if let Ok((soft, hard)) = getrlimit(Resource::RLIMIT_NOFILE)
        && soft < hard
        && setrlimit(Resource::RLIMIT_NOFILE, hard, hard).is_ok()
    {
        ORIGINAL_FILES_LIMITS.get_or_init(|| (soft, hard));
    }
}

/// Gives a program the limit of open files that this process started with. One that uses `select` relies on it.
pub fn restore_open_files_limit(command: &mut Command) {
    if let Some(&(soft, hard)) = ORIGINAL_FILES_LIMITS.get() {
        super::set_files_limits_of(command, soft, hard);
    }
}

/// The budget of the limit of open files that is in effect.
pub fn descriptor_budget() -> DescriptorBudget {
    DescriptorBudget::of(getrlimit(Resource::RLIMIT_NOFILE).map_or(u64::MAX, |(soft, _)| soft))
}

/// How many logs one pool of threads may sync at once, up to `wanted`. Each has several files open meanwhile.
pub fn concurrent_syncs_max(wanted: usize) -> usize {
    (descriptor_budget().limit / 128).max(4).min(wanted)
}
