//! The limit of a file's size (`ulimit -f`).

use std::sync::LazyLock;

use nix::sys::resource::{Resource, getrlimit};
use nix::sys::signal::Signal;

use super::{SignalAction, set_signal_action};

/// No file may get longer, not even a sparse one. Segments, indexes and the journal stay below it.
pub fn file_bytes_max() -> u64 {
    static LIMIT: LazyLock<u64> =
        LazyLock::new(|| getrlimit(Resource::RLIMIT_FSIZE).map_or(u64::MAX, |(soft, _)| soft));
    *LIMIT
}

/// Makes a write beyond the limit fail with EFBIG. It would end the process with SIGXFSZ.
pub fn survive_file_size_limit() {
    // Only an invalid signal makes this fail.
    let _ = set_signal_action(Signal::SIGXFSZ, SignalAction::Discard);
}
