//! On a full disk, `produce` ends when it can wait no longer, and says how far it got, unless another replica takes over.
//! `model::programs` has the disk that gets space again.

use std::collections::BTreeSet;
use std::io::Write as _;
use std::ops::RangeInclusive;
use std::process::Command;
use std::sync::Arc;

use klamm_storage::Disk;
use klamm_storage::disk::DiskSpace;
use klamm_test_support::faulty_disk::FaultyDisk;

use crate::support::in_process::TestBroker;
use crate::support::nodes::Nodes;
use crate::support::{Process, eventually_blocking, klamm, run};

fn keyed_lines(numbers: RangeInclusive<u64>) -> Vec<u8> {
    numbers.flat_map(|number| format!("{number}:{:100}\n", "").into_bytes()).collect()
}

/// Produces until the disk is full; returns what was said, and the numbers of the lines that are in the topic.
async fn fill(partitions: i32, limit: Option<&'static str>) -> (String, BTreeSet<u64>) {
    // 64 MiB of a large disk are kept for the node's own files.
    let space = |free_bytes: u64| DiskSpace { total_bytes: 1 << 40, usable_bytes: (64 << 20) + free_bytes };
    let disk = FaultyDisk::new();
    disk.set_space(space(600_000));
    let wrapped = Arc::clone(&disk);
    let broker = TestBroker::on(1, &[], move |_| Arc::<FaultyDisk>::clone(&wrapped) as Arc<dyn Disk>).await;
    broker.connect().create_topic("t", partitions, &[]).await;
    let address = broker.node().ready().listeners[0].to_string();
    let commands = tokio::task::spawn_blocking(move || {
        let mut command = klamm();
        command
            .args(["produce", "t", "-K", ":", "--report", "-X", "batch.size=20000", "-b", &address])
            .args(limit);
        let mut producer = Process::with_input(&mut command, str::from_utf8(&keyed_lines(1..=100)).unwrap());
        producer.lines(100);
        disk.set_space(space(0));
        // The command may end before it has read everything. With a limit, the input stays open.
        producer.write(str::from_utf8(&keyed_lines(101..=5_000)).unwrap());
        let ended = if limit.is_some() { producer.wait() } else { producer.finish() };
        let reported = 100 + ended.out.lines().count();
        let keys = run(klamm().args(["consume", "t", "-e", "-f", "%k\\n", "-b", &address])).succeeded();
        assert_eq!(keys.lines().count(), reported);
        (ended.failed(1), keys.lines().map(|key| key.parse().unwrap()).collect())
    });
    commands.await.unwrap()
}

#[tokio::test]
async fn the_one_error_names_the_line_up_to_which_nothing_is_missing() {
    for (partitions, limit) in [(1, None), (5, Some("--timeout=3s")), (1, Some("-Xdelivery.timeout.ms=3000"))]
    {
        let (message, written) = fill(partitions, limit).await;
        let complete = (1..=5_000).take_while(|number| written.contains(number)).count();
        assert!(message.contains("the disk is full") && message.matches("error").count() == 1, "{message}");
        assert!(message.contains("'klamm configs set broker log.retention.ms=7d --execute -b "), "{message}");
        assert!(
            message.contains(&format!("written up to line {complete} of stdin\n")),
            "{complete}: {message}"
        );
        if written.len() > complete {
            assert!(message.contains(&format!("stdin:{}", written.last().unwrap())), "{message}");
        } else {
            assert_eq!(
                message.lines().filter(|line| !line.contains("waiting for space")).count(),
                1,
                "{message}"
            );
        }
    }
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_write_that_fails_on_the_leader_is_repeated_on_the_next_one() {
    let nodes = Nodes::start();
    nodes.output_of(&["topics", "create", "t", "--replica-assignment", "1:2:3"], "");
    nodes.all_in_sync("t", 3).await;
    // The second record is so much younger than the first that it begins a segment.
    std::os::unix::fs::symlink("/dev/full", nodes.dir(0).join("t-0/00000000000000000001.log")).unwrap();
    nodes.output_of(&["produce", "t", "--timestamp-field", ".ts"], "{\"ts\":1}\n");
    nodes.output_of(&["produce", "t"], "next\n");
    assert!(nodes.log(0).contains("No space left"), "{}", nodes.log(0));
    assert_eq!(nodes.output_of(&["consume", "t", "-e"], ""), "{\"ts\":1}\nnext\n");
}

#[test]
fn wait_outlasts_a_lack_of_inodes_and_ends_cleanly_without_any() {
    let home = tempfile::tempdir().unwrap();
    let on_small_disk = |script: &str| {
        let mut command = Command::new("unshare");
        let script = format!("mount -t tmpfs -o size=32m,nr_inodes=300 disk $1; cd $1; {script}");
        command.args(["-rm", "bash", "-ec", &script]).arg(klamm().get_program()).arg(home.path());
        command
    };
    if !on_small_disk("").output().is_ok_and(|it| it.status.success()) {
        let test = std::thread::current();
        let notice = format!("SKIPPED  {}: 'unshare -rm' cannot mount a disk\n", test.name().unwrap());
        return std::io::stderr().write_all(notice.as_bytes()).unwrap();
    }
    let script = "exec $0 produce t --wait --report --timestamp-field . -d d";
    let mut producer = Process::with_input(&mut on_small_disk(script), "1600000000\n");
    let filler = format!("/proc/{}/cwd/filler", producer.pid());
    let fill = || {
        std::fs::create_dir(&filler).unwrap();
        assert!((0..300).any(|number| std::fs::write(format!("{filler}/{number}"), "").is_err()));
    };
    producer.line();
    fill();
    // Each of these times begins a segment. The first may still be written with the reserve.
    let mut seconds: usize = 1_600_000_000;
    eventually_blocking("the wait", || {
        seconds += 700_000;
        assert!(producer.write(&format!("{}\n", seconds.min(1_605_000_000))), "{}", producer.log());
        producer.log().contains("waiting for space")
    });
    std::fs::remove_dir_all(&filler).unwrap();
    producer.lines((seconds - 1_600_000_000) / 700_000);
    fill();
    producer.finish().succeeded();
}
