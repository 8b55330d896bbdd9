//! A command under the limits that `ulimit` sets.

use std::process::Command;

use crate::support::{klamm, preload, run};

/// Refuses all threads after the first `THREADS`.
const FEW_THREADS: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <stdlib.h>
int pthread_create(void *a, void *b, void *c, void *d) {
    static int count;
    if (__sync_fetch_and_add(&count, 1) >= atoi(getenv("THREADS"))) return EAGAIN;
    return ((int (*)(void *, void *, void *, void *))dlsym(RTLD_NEXT, "pthread_create"))(a, b, c, d);
}"#;

#[test]
fn segments_roll_below_the_limit_of_a_files_size() {
    let home = tempfile::tempdir().unwrap();
    let script = r#"ulimit -f 2048; printf '%01000d\n' {1..5000} | "$0" produce t -d d && "$0" count t -d d"#;
    let done =
        run(Command::new("bash").args(["-c", script]).arg(klamm().get_program()).current_dir(home.path()));
    assert_eq!((done.out.trim(), done.err.as_str()), ("5000", ""));
}

#[test]
fn a_command_without_enough_threads_names_the_limit_and_does_not_panic() {
    let home = tempfile::tempdir().unwrap();
    let library = preload::library(home.path(), FEW_THREADS);
    let has_enough = |threads: &u32| {
        let mut command = klamm();
        command
            .args(["topics", "create", "t", "--partitions", "8", "-d", &format!("d{threads}")])
            .current_dir(home.path());
        let done = run(command.env("LD_PRELOAD", &library).env("THREADS", threads.to_string()));
        assert!(!done.err.contains("panicked"), "{threads}: {}", done.err);
        if done.err.contains("ulimit -u") {
            return false;
        }
        done.succeeded();
        true
    };
    assert!((0..40).find(has_enough).is_some_and(|threads| threads > 0));
}
