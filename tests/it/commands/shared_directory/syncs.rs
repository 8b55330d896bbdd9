//! A running command syncs before it reports a record, and otherwise soon.

use super::*;
use crate::support::preload;

/// Prints a line after each sync of a segment of topic `t`.
const PRINTED_SYNC: &str = r#"
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>
int fdatasync(int fd) {
    char link[64], path[4096] = {0};
    snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    int result = syscall(SYS_fdatasync, fd);
    if (readlink(link, path, sizeof path - 1) > 0 && strstr(path, "/t-0/") && strstr(path, ".log")) {
        if (write(1, "synced\n", 7) < 0) return -1;
    }
    return result;
}
"#;

fn printing_syncs(dir: &Dir, line: &str) -> Process {
    Process::start(dir.command(line).env("LD_PRELOAD", preload::library(dir.above.path(), PRINTED_SYNC)))
}

#[test]
fn a_record_is_synced_once_before_it_is_reported() {
    let dir = Dir::new();
    let mut writer = printing_syncs(&dir, "produce t --report");
    for _ in 0..3 {
        writer.write("line\n");
        let lines = writer.lines(2);
        assert!(lines[0] == "synced" && lines[1] != "synced", "{lines:?}");
    }
}

#[test]
fn a_pipe_that_stays_open_is_synced() {
    let dir = Dir::new();
    let mut writer = printing_syncs(&dir, "produce t");
    for _ in 0..2 {
        writer.write("line\n");
        assert_eq!(writer.line(), "synced");
    }
}
