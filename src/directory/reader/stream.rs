//! Makes a segment that arrives through a pipe readable like a file.

use std::fs::{File, OpenOptions};
use std::io::{self, IsTerminal as _, Read};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::sync::Arc;

use klamm_log_reader::inspect::first_intact;
use klamm_storage::disk::{Access, Disk, ReadFile};
use klamm_types::random;

/// A pipe without a batch in this many bytes is rejected, since it may never end.
const PIPE_PROBE_BYTES: u64 = 128 << 20;

/// Reads the pipe at `path`, or standard input for `-`, to its end.
pub fn copy_of_stream(disk: &dyn Disk, path: &Path) -> io::Result<Arc<dyn ReadFile>> {
    if path.as_os_str() != "-" {
        return spool(disk, &mut File::open(path)?);
    }
    if io::stdin().is_terminal() {
        return Err(io::Error::other("it is a terminal: pipe a segment into it, or name a file"));
    }
    spool(disk, &mut io::stdin().lock())
}

/// Copies a pipe to an unlinked temporary file, because handling damage and transactions reads a log more than once.
fn spool(disk: &dyn Disk, stream: &mut dyn Read) -> io::Result<Arc<dyn ReadFile>> {
    let temp_dir = std::env::temp_dir();
    let in_dir = |error: io::Error| {
        io::Error::other(format!("cannot copy the input to {} (TMPDIR): {error}", temp_dir.display()))
    };
    let path = temp_dir.join(format!("klamm-{}", random::id()));
    let mut copy = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path).map_err(in_dir)?;
    let file = disk.open(&path, Access::Read);
    std::fs::remove_file(&path).map_err(in_dir)?;
    let file = file.map_err(in_dir)?;
    let probed = io::copy(&mut stream.take(PIPE_PROBE_BYTES), &mut copy).map_err(in_dir)?;
    if probed == PIPE_PROBE_BYTES {
        if first_intact(&*file, u64::MAX)?.is_none() {
            return Err(io::Error::other(format!("its first {probed} bytes contain no record batch")));
        }
        io::copy(stream, &mut copy).map_err(in_dir)?;
    }
    Ok(file)
}
