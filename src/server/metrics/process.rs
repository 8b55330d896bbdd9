//! Process metrics from the operating system. Values that a system does not provide are omitted.

use std::fs;
use std::time::Duration;

use klamm_observe::procfs::number;
use nix::sys::resource::{Resource, UsageWho, getrlimit, getrusage};
use nix::sys::time::TimeValLike as _;

#[derive(Debug, Default)]
pub struct Process {
    pub open_files: Option<usize>,
    pub open_files_max: Option<u64>,
    pub resident_bytes: Option<u64>,
    pub processor_time: Option<Duration>,
    /// Disk I/O of the whole process.
    pub disk_read_bytes: Option<u64>,
    pub disk_written_bytes: Option<u64>,
}

impl Process {
    pub fn now() -> Self {
        let status = read("/proc/self/status");
        let io = read("/proc/self/io");
        let usage = getrusage(UsageWho::RUSAGE_SELF).ok();
        let micros =
            usage.map(|usage| usage.user_time().num_microseconds() + usage.system_time().num_microseconds());
        Self {
            // One of them is the directory being listed.
            open_files: fs::read_dir("/proc/self/fd").ok().map(|files| files.count().saturating_sub(1)),
            open_files_max: getrlimit(Resource::RLIMIT_NOFILE).ok().map(|(limit, _)| limit),
            resident_bytes: number(&status, "VmRSS:").map(|kib| kib << 10),
            processor_time: micros.map(|micros| Duration::from_micros(micros.unsigned_abs())),
            disk_read_bytes: number(&io, "read_bytes:"),
            disk_written_bytes: number(&io, "write_bytes:"),
        }
    }
}

fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}
