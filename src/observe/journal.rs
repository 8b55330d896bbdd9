//! The priority of a line on stderr, for systemd's journal (sd-daemon(3)).

use std::fs::File;
use std::os::fd::AsFd as _;
use std::os::unix::fs::MetadataExt as _;
use std::sync::LazyLock;

pub use tracing::Level;

/// The device and inode of the journal's stream. A process inherits it even if its stderr goes elsewhere.
pub const STREAM_VARIABLE: &str = "JOURNAL_STREAM";

static IS_STDERR: LazyLock<bool> = LazyLock::new(|| {
    let Ok(journal) = std::env::var(STREAM_VARIABLE) else { return false };
    let stderr = std::io::stderr().as_fd().try_clone_to_owned().and_then(|fd| File::from(fd).metadata());
    stderr.is_ok_and(|stderr| journal == format!("{}:{}", stderr.dev(), stderr.ino()))
});

/// What a line of this level begins with; nothing unless stderr is the journal.
pub fn priority(level: Level) -> &'static str {
    if !*IS_STDERR {
        return "";
    }
    match level {
        Level::ERROR => "<3>",
        Level::WARN => "<4>",
        // These keep the unit's `SyslogLevel`.
        Level::INFO => "",
        _ => "<7>",
    }
}
