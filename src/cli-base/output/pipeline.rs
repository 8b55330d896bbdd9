//! Follows stdout through the programs of a pipeline, to learn whether its data may appear on the terminal.
//!
//! `| gzip > file` leaves the terminal to a progress bar. `| grep` does not, and klamm cannot erase the bar before grep prints.

use std::fs;
use std::os::unix::fs::FileTypeExt as _;
use std::path::Path;

/// These print nothing before their input ends.
const PRINT_AT_END: [&str; 7] = ["wc", "sort", "tac", "cksum", "md5sum", "sha1sum", "sha256sum"];
/// Named pipes can form a circle.
const PROGRAMS_MAX: usize = 8;

/// Whether another program may print while it reads stdout. In doubt, it may.
pub(super) fn may_print() -> bool {
    may_print_after(Path::new("/proc/self"), PROGRAMS_MAX).unwrap_or(true)
}

/// `process` is a directory of /proc. `None` if its output cannot be followed.
fn may_print_after(process: &Path, programs_left: usize) -> Option<bool> {
    let stdout = process.join("fd/1");
    let kind = fs::metadata(&stdout).ok()?.file_type();
    if !kind.is_fifo() && !kind.is_socket() {
        return Some(false);
    }
    let pipe = fs::read_link(stdout).ok()?;
    let mut has_reader = false;
    for reader in fs::read_dir("/proc").ok()?.flatten().map(|entry| entry.path()) {
        if !fs::read_link(reader.join("fd/0")).is_ok_and(|stdin| stdin == pipe) {
            continue;
        }
        has_reader = true;
        if prints_at_end(&reader)? {
            continue;
        }
        if writes_to_terminal(&reader)? || may_print_after(&reader, programs_left.checked_sub(1)?)? {
            return Some(true);
        }
    }
    has_reader.then_some(false)
}

fn prints_at_end(process: &Path) -> Option<bool> {
    Some(match fs::read_to_string(process.join("comm")).ok()?.trim_end() {
        // `tail -n +2` prints at once.
        "tail" => !fs::read(process.join("cmdline")).ok()?.contains(&b'+'),
        name => PRINT_AT_END.contains(&name),
    })
}

fn writes_to_terminal(process: &Path) -> Option<bool> {
    let stdout = process.join("fd/1");
    let is_device = fs::metadata(&stdout).ok()?.file_type().is_char_device();
    Some(is_device && fs::read_link(stdout).ok()? != Path::new("/dev/null"))
}
