//! Holders that exit, are killed, blocked or suspended, and `serve` beside commands.

use std::collections::BTreeSet;

use klamm_storage::{Disk as _, RealDisk};
use nix::fcntl::{FcntlArg, fcntl};
use nix::libc;

use super::*;
use crate::support::ports::free_port;
use crate::support::run;

#[test]
fn twenty_writers_at_once_all_arrive_in_a_new_directory() {
    let dir = Dir::new();
    std::thread::scope(|scope| {
        for number in 0..20 {
            let dir = &dir;
            scope.spawn(move || {
                let output = dir.run("produce t --timeout 60s", &lines([number]));
                assert_eq!(output.code, Some(0), "{}", output.err);
                // On a busy machine, a writer can wait long enough to say so.
                let is_notice =
                    |line: &str| line.contains("waiting for") || line.contains("continuing after");
                assert!(output.err.lines().all(is_notice), "{}", output.err);
            });
        }
    });
    let mut read: Vec<usize> =
        dir.output_of("consume t -e", "").lines().map(|line| line.parse().unwrap()).collect();
    read.sort_unstable();
    assert_eq!(read, Vec::from_iter(0..20));
    assert!(dir.path.join(".kafka_cleanshutdown").exists() && !dir.path.join(".klamm.sock").exists());
}

#[test]
fn short_commands_work_beside_a_long_one() {
    let dir = Dir::new();
    let mut long = dir.writer("produce log");
    dir.output_of("topics create other -p 2", "");
    dir.output_of("configs set --execute topic:other retention.ms=86400000", "");
    dir.output_of("produce other -p 1 --transactional-id import", "a\nb\n");
    assert_eq!(dir.output_of("consume other -g cron -e", ""), "a\nb\n");
    assert_eq!(dir.output_of("consume other -g cron -e", ""), "");
    dir.output_of("topics delete other --execute", "");
    assert_eq!(dir.holder(), Some(long.pid()));
    send(&mut long, "second");
    long.finish().succeeded();
    assert_eq!(dir.output_of("consume log -e", ""), "first\nsecond\n");
}

#[test]
fn a_command_goes_on_when_the_holder_exits_or_is_killed() {
    for is_killed in [false, true] {
        let dir = Dir::new();
        let mut holder = dir.writer("produce a");
        let mut other = dir.writer("produce b");
        if is_killed {
            holder.stop_with(Signal::SIGKILL);
        } else {
            holder.finish().succeeded();
        }
        send(&mut other, "second");
        assert_eq!(dir.holder(), Some(other.pid()));
        other.finish().succeeded();
        assert_eq!(
            dir.output_of("consume a -e", "") + &dir.output_of("consume b -e", ""),
            "first\nfirst\nsecond\n"
        );
    }
}

#[test]
fn what_a_killed_holder_acknowledged_is_synced_before_its_writer_exits() {
    let dir = Dir::new();
    let mut holder = dir.writer("produce a");
    let mut other = dir.writer("produce b");
    holder.stop_with(Signal::SIGKILL);
    other.finish().succeeded();
    let synced = fs::read_to_string(dir.path.join("recovery-point-offset-checkpoint")).unwrap();
    assert!(synced.contains("b 0 1\n") && dir.path.join(".kafka_cleanshutdown").exists(), "{synced}");
}

#[test]
fn serve_takes_the_directory_over_with_its_own_configuration_and_gives_it_back() {
    let dir = Dir::new();
    let mut writer = dir.writer("produce a");
    let mut server = dir.serve("--set num.partitions=3");
    assert_eq!(dir.holder(), Some(server.pid()));
    send(&mut writer, "second");
    dir.output_of("produce made -p 2", "x\n");
    let message = dir.run("serve --listen 127.0.0.1:0", "").failed(1);
    assert!(message.contains(&format!("in use by another broker (pid {})", server.pid())), "{message}");
    server.stop_with(Signal::SIGTERM).succeeded();
    send(&mut writer, "third");
    writer.finish().succeeded();
    assert_eq!(dir.output_of("consume a -e", ""), "first\nsecond\nthird\n");
}

#[test]
fn a_holder_that_is_blocked_on_its_stdout_keeps_serving() {
    let dir = Dir::new();
    dir.output_of("produce much", &lines(0..100_000));
    let blocked = dir.start("consume much -g slow");
    assert_eq!((blocked.line().as_str(), dir.holder()), ("0", Some(blocked.pid())));
    dir.output_of("produce other", "x\n");
    drop(dir.serve(""));
    assert_eq!(dir.output_of("consume other -e", ""), "x\n");
}

#[test]
fn a_suspended_holder_is_named_by_new_and_by_running_commands() {
    let dir = Dir::new();
    let mut holder = dir.writer("produce a");
    let mut running = dir.writer("produce b --timeout 2s");
    holder.suspend(Signal::SIGSTOP);
    running.write("unanswered\n");
    let new = ["produce c --timeout 300ms", "serve --listen 127.0.0.1:0 --timeout 300ms"]
        .map(|line| dir.run(line, "x\n"));
    for message in new.iter().chain([&running.finish()]).map(|output| output.failed(1)) {
        assert!(
            message.contains(&format!("(pid {})", holder.pid())) && message.contains("suspended"),
            "{message}"
        );
        assert!(!message.contains("-b "), "{message}");
    }
    holder.signal(Signal::SIGCONT);
    send(&mut holder, "second");
    holder.finish().succeeded();
}

#[test]
fn a_holder_without_a_socket_is_named_by_its_pid() {
    let dir = Dir::new();
    dir.output_of("produce a", "x\n");
    let _held = RealDisk::new().lock(&dir.path.join(".lock")).unwrap();
    let message = dir.run("produce a --timeout 300ms", "y\n").failed(1);
    assert!(
        message.contains(&format!("(pid {})", std::process::id()))
            && message.contains("has not responded")
            && !message.contains("-b "),
        "{message}"
    );
}

#[test]
fn a_directory_that_is_locked_as_kafka_does_it_names_the_brokers_address() {
    let dir = Dir::new();
    let port = free_port();
    let mut server = dir.start(&format!("serve --listen 127.0.0.1:{port}"));
    server.line();
    server.stop_with(Signal::SIGTERM).succeeded();
    let file = fs::OpenOptions::new().write(true).open(dir.path.join(".lock")).unwrap();
    let whole = libc::flock { l_type: libc::F_WRLCK as i16, l_whence: 0, l_start: 0, l_len: 0, l_pid: 0 };
    fcntl(&file, FcntlArg::F_SETLK(&whole)).unwrap();
    let message = dir.run("produce a --timeout 1h", "y\n").failed(1);
    assert!(message.contains(&format!("(pid {}): use -b 127.0.0.1:{port}", std::process::id())), "{message}");
}

#[test]
fn a_running_node_of_a_cluster_names_its_address() {
    let dirs = [Dir::new(), Dir::new()];
    let ports = [free_port(), free_port()];
    let quorum = format!("1@127.0.0.1:{},2@127.0.0.1:{}", free_port(), free_port());
    let start = |n: usize| {
        dirs[n].start(&format!("serve --node {} --listen 127.0.0.1:{} --quorum {quorum}", n + 1, ports[n]))
    };
    let nodes = [start(0), start(1)];
    assert!(nodes.iter().all(|node| node.line().starts_with("ready ")));
    let message = dirs[1].run("topics create t --timeout 1h", "").failed(1);
    assert!(message.contains(&format!("use -b 127.0.0.1:{}", ports[1])), "{message}");
}

#[test]
fn long_paths_and_copies_of_a_directory_in_use_work() {
    let dir = Dir::named(&"long/".repeat(60));
    let mut holder = dir.writer("produce a");
    dir.output_of("produce a", "second\n");
    for copying in ["cp -a \"$0\" \"$1\"", "mkdir \"$1\" && tar -C \"$0\" -cf - . | tar -C \"$1\" -xf -"] {
        let copy = Dir::new();
        run(Command::new("sh").args(["-c", copying]).args([&dir.path, &copy.path])).succeeded();
        copy.output_of("produce a", "copy\n");
        assert_eq!(copy.output_of("consume a -e", ""), "first\nsecond\ncopy\n");
    }
    let linked = Dir::new();
    run(Command::new("cp").arg("-al").args([&dir.path, &linked.path])).succeeded();
    assert!(linked.run("produce a", "linked\n").failed(1).contains("serves another directory"));
    holder.finish().succeeded();
    assert_eq!(dir.output_of("consume a -e", ""), "first\nsecond\n");
}

#[test]
fn every_command_that_lists_a_directory_takes_one() {
    fn leaves(command: &clap::Command, line: &str, found: &mut Vec<(String, bool)>) {
        if let Some(dir) = command.get_arguments().find(|arg| arg.get_id() == "dir") {
            found.push((line.trim().to_owned(), !dir.is_hide_set()));
        }
        command
            .get_subcommands()
            .for_each(|below| leaves(below, &format!("{line} {}", below.get_name()), found));
    }
    let dir = Dir::new();
    let mut found = Vec::new();
    dir.output_of("produce a", "x\n");
    leaves(&klamm_cli::command(), "", &mut found);
    // These run until they are stopped.
    found.retain(|(line, _)| !line.starts_with("bench") && line != "registry");
    let is_rejected = |line: &str| dir.run(line, "").err.contains("requires a running broker");
    let rejected: BTreeSet<_> = found.iter().filter(|(line, _)| is_rejected(line)).collect();
    assert!(rejected.len() > 5 && rejected.iter().all(|(_, is_listed)| !is_listed), "{rejected:?}");
}

#[test]
fn a_lock_file_that_is_removed_makes_no_second_holder() {
    let dir = Dir::new();
    let mut holder = dir.writer("produce a");
    fs::remove_file(dir.path.join(".lock")).unwrap();
    dir.output_of("produce a", "second\n");
    send(&mut holder, "third");
    drop(dir.serve(""));
    holder.finish().succeeded();
    assert_eq!(dir.output_of("consume a -e", ""), "first\nsecond\nthird\n");
}
