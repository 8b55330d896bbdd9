//! Commands under a low limit of open files.

use std::net::TcpStream;
use std::path::Path;
use std::process::Command;

use crate::support::{KLAMM, Process, Server, eventually_blocking, klamm, run};

/// Runs `script` in `dir` after `ulimit LIMIT`, with the binary as `$0`.
fn limited(dir: &Path, limit: &str, script: &str) -> Command {
    let mut bash = Command::new("bash");
    bash.args(["-ec", &format!("ulimit {limit}; {script}"), KLAMM]).current_dir(dir);
    bash
}

#[test]
fn there_can_be_more_inputs_and_partitions_than_open_files() {
    for limit in ["-Sn 256", "-n 256"] {
        let dir = tempfile::tempdir().unwrap();
        let output = |script| run(&mut limited(dir.path(), limit, script)).succeeded();
        output("for n in {1..300}; do echo $n:v > $n.log; done; $0 topics create t -p 300 -d d");
        output("$0 produce t *.log -K : --partitioner round-robin -d d");
        output("$0 produce t --resume '*.log' -K : --partitioner round-robin -d d");
        for reader in [
            "$0 count t -d d",
            "$0 consume t -e -d d | wc -l",
            "$0 tail t -e -n 1000 -d d | wc -l",
            "$0 consume t -e -g g -d d | wc -l",
        ] {
            assert_eq!(output(reader), "600\n", "{limit}: {reader}");
        }
        output("$0 get t --table -d d; $0 verify d");
    }
}

#[test]
fn a_log_with_more_segments_than_open_files_is_compacted() {
    let dir = tempfile::tempdir().unwrap();
    let output = |limit, script| run(&mut limited(dir.path(), limit, script)).succeeded();
    output("-Sn 256", "$0 topics create t --config segment.ms=1 -d d");
    output(
        "-Sn 256",
        "seq 1700000001 1700000300 | $0 produce t -k k --timestamp-field . -X batch.num.messages=1 -d d",
    );
    output("-n 256", "$0 configs set --execute topic:t cleanup.policy=compact max.compaction.lag.ms=1 -d d");
    eventually_blocking("the log is compacted", || {
        output("-n 256", "echo last | $0 produce t -k k -d d; $0 consume t -e -d d").lines().count() < 300
    });
}

#[test]
fn a_program_gets_the_original_limit() {
    let dir = tempfile::tempdir().unwrap();
    let script = "echo | $0 produce t -d d; $0 pipe t limits -e -g g -d d -- bash -c 'ulimit -Sn'; $0 consume limits -e -d d";
    assert_eq!(run(&mut limited(dir.path(), "-Sn 300", script)).succeeded(), "300\n");
}

#[test]
fn connections_are_refused_before_storage_lacks_descriptors() {
    let dir = tempfile::tempdir().unwrap();
    let serve = "exec $0 serve -d d --listen 127.0.0.1:0 --set num.partitions=100 --set socket.listen.backlog.size=300";
    let broker = Server::of(&mut limited(dir.path(), "-n 256", serve));
    let produce = ["produce", "t", "--report", "--partitioner", "round-robin", "-b", broker.address()];
    let mut producer = Process::with_input(klamm().args(produce), "first\n");
    producer.line();
    let idle: Vec<TcpStream> = (0..256).map(|_| TcpStream::connect(broker.address()).unwrap()).collect();
    broker.wait_for_log("near its limit of 256 open files");
    producer.write(&"line\n".repeat(100));
    producer.finish().succeeded();
    drop(idle);
    eventually_blocking("a new connection", || broker.run(&["count", "t"]).out == "101\n");
    broker.stop();
}
