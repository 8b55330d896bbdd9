//! A separate `metadata.log.dir` holds metadata alone. Partitions that are in it move out, and none loses a record.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_protocol::messages::describe_log_dirs_request::DescribeLogDirsRequest;
use klamm_storage::disk::{Access, DirectoryEntry, DiskLock, DiskSpace, DiskStats, FileStat, LockError};
use klamm_storage::{AppendOrigin, Disk, DiskFile, Log, LogDirectories, LogOptions};
use klamm_test_support::faulty_disk::{FaultyDisk, Survival};
use klamm_types::{LeaderEpoch, Offset, TopicPartition, Uuid, random};

use super::{Disks, METADATA, connect, write};
use crate::support::in_process::batch;

/// Both partitions of `t` have a record; the one in `m` is returned. From now on `m` is for metadata.
async fn with_misplaced_partition() -> (Disks, String) {
    let mut disks = Disks::filled(&["m", "a"]).await;
    disks.metadata = Some("m");
    let directory = disks.names("m", "t-").remove(0);
    (disks, directory)
}

#[tokio::test]
async fn no_partition_is_placed_with_the_metadata_and_the_directory_is_not_described() {
    let disks = Disks { metadata: Some("m"), ..Disks::new() };
    let node = disks.start(&["a", "b"]).await.unwrap();
    let mut client = connect(&node);
    client.create_topic("t", 6, &[]).await;
    let described = client.call_latest(&DescribeLogDirsRequest { topics: None, ..Default::default() }).await;
    let described: Vec<&str> = described.results.iter().map(|result| &*result.log_dir).collect();
    assert_eq!(described, [disks.shown("a"), disks.shown("b")]);
    node.shutdown().await.unwrap();
    assert_eq!(
        disks.names("m", ""),
        [".lock", "__cluster_metadata-0", "meta.properties", "topic-defaults.properties"]
    );
    assert_eq!((disks.names("a", "t-").len(), disks.names("b", "t-").len()), (3, 3));
}

#[tokio::test]
async fn a_partition_that_lies_with_the_metadata_moves_to_a_log_directory() {
    let (disks, _) = with_misplaced_partition().await;
    for _ in 0..2 {
        assert_eq!(disks.records(&["a"], 2).await, [["0"], ["1"]]);
        assert_eq!(
            disks.names("m", ""),
            [".lock", "__cluster_metadata-0", "meta.properties", "topic-defaults.properties"]
        );
    }
}

#[tokio::test]
async fn a_second_log_that_is_empty_gives_way_to_the_one_with_the_records() {
    let (disks, directory) = with_misplaced_partition().await;
    std::fs::create_dir(disks.path("a").join(&directory)).unwrap();
    std::fs::write(disks.path("a").join(&directory).join("00000000000000000000.log"), "").unwrap();
    assert_eq!(disks.records(&["a"], 2).await, [["0"], ["1"]]);
    assert!(!disks.path("m").join(directory).exists());
}

#[tokio::test]
async fn of_two_logs_with_different_records_none_is_deleted() {
    let (disks, directory) = with_misplaced_partition().await;
    let partition: i32 = directory[2..].parse().unwrap();
    // Apache Kafka does not see the first log, and writes to a new one.
    disks.rename(&format!("m/{directory}"), "unseen");
    disks.remove("m/recovery-point-offset-checkpoint");
    disks.remove("m/replication-offset-checkpoint");
    let node = disks.start(&["a"]).await.unwrap();
    write(&mut connect(&node), partition, "second").await;
    node.shutdown().await.unwrap();
    disks.copy("unseen", &format!("m/{directory}"));
    for _ in 0..2 {
        assert_eq!(disks.records(&["a"], 2).await[partition as usize], ["second"]);
    }
    let aside = disks.names("m", "t-").remove(0);
    let segment =
        |directory: &str| std::fs::read(disks.path(directory).join("00000000000000000000.log")).unwrap();
    assert!(aside.ends_with("-stray") && segment(&format!("m/{aside}")) == segment("unseen"), "{aside}");
}

/// A disk on which each directory is a file system of its own.
#[derive(Debug)]
struct Mounts(Arc<FaultyDisk>);

impl Disk for Mounts {
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        let is_same = from.components().nth(1) == to.components().nth(1);
        if is_same { self.0.rename(from, to) } else { Err(io::ErrorKind::CrossesDevices.into()) }
    }
    fn open(&self, path: &Path, access: Access) -> io::Result<Arc<dyn DiskFile>> {
        self.0.open(path, access)
    }
    fn list(&self, directory: &Path) -> io::Result<Vec<DirectoryEntry>> {
        self.0.list(directory)
    }
    fn stat(&self, path: &Path) -> io::Result<Option<FileStat>> {
        self.0.stat(path)
    }
    fn create_dir(&self, path: &Path) -> io::Result<()> {
        self.0.create_dir(path)
    }
    fn remove_file(&self, path: &Path) -> io::Result<()> {
        self.0.remove_file(path)
    }
    fn remove_dir(&self, path: &Path) -> io::Result<()> {
        self.0.remove_dir(path)
    }
    fn sync_dir(&self, directory: &Path) -> io::Result<()> {
        self.0.sync_dir(directory)
    }
    fn lock(&self, path: &Path) -> Result<Box<dyn DiskLock>, LockError> {
        self.0.lock(path)
    }
    fn space(&self, directory: &Path) -> io::Result<DiskSpace> {
        self.0.space(directory)
    }
    fn stats(&self) -> &DiskStats {
        self.0.stats()
    }
}

fn claimed(disk: &Arc<FaultyDisk>, has_mounts: bool) -> LogDirectories {
    let disk: Arc<dyn Disk> = if has_mounts { Arc::new(Mounts(Arc::clone(disk))) } else { disk.clone() };
    let directories = LogDirectories::open(&disk, &["/m", "/a"].map(PathBuf::from)).unwrap();
    directories.claim("cluster", 1, random::id).unwrap();
    directories
}

/// The one log that a start finds, with `/m` reserved for metadata.
fn moved_log(disk: &Arc<FaultyDisk>, has_mounts: bool) -> Log {
    let mut directories = claimed(disk, has_mounts);
    directories.reserve_for_metadata(Path::new("/m"));
    let mut planned = directories.plan_assigned(0, |_| (None, None), &mut random::id).unwrap();
    assert_eq!(planned.len(), 1);
    planned.remove(0).open(LogOptions::default(), 0).unwrap().0
}

#[test]
fn a_power_cut_at_any_call_of_a_move_keeps_the_records_and_the_log_start() {
    move_through_power_cuts(true);
    move_through_power_cuts(false);
}

fn move_through_power_cuts(has_mounts: bool) {
    let disk = FaultyDisk::new();
    let directories = claimed(&disk, has_mounts);
    let partition = TopicPartition::from_dir_name("t-0").unwrap();
    let options = LogOptions::default();
    let mut log = directories.all()[0].create_log(partition, Some(Uuid([7; 16])), options, 0).unwrap();
    for value in [b"a", b"b", b"c"] {
        log.append_as_leader(&batch([&value[..]]), LeaderEpoch(0), AppendOrigin::Client, 0).unwrap();
    }
    log.advance_high_watermark(Offset(3));
    log.delete_records_before(Offset(1)).unwrap();
    log.close_clean().unwrap();
    directories.finish_clean(&[log.checkpoint()], 1, None);
    drop((log, directories));
    disk.record();
    moved_log(&disk, has_mounts);
    let left = disk.restart(Survival::Nothing);
    assert!(left.files("/m/t-0".as_ref()).is_empty() && !left.files("/a/t-0".as_ref()).is_empty());
    for moment in disk.crash_points() {
        let seeded = (0..2).map(Survival::Seeded);
        for survival in [Survival::Nothing, Survival::Everything, Survival::Names, Survival::LastEntry]
            .into_iter()
            .chain(seeded)
        {
            let log = moved_log(&moment.restart(survival), has_mounts);
            let found = (log.dir(), log.log_start_offset(), log.log_end_offset());
            assert_eq!(found, (Path::new("/a/t-0"), Offset(1), Offset(3)), "{moment:?}, {survival:?}");
        }
    }
}

#[tokio::test]
async fn the_setting_holds_beside_directories_that_are_given_by_flags() {
    let disks = Disks::new();
    disks.log_of_start(&["-d", "a", "--set", "metadata.log.dir=m"]);
    assert!(disks.path("m").join(METADATA).is_dir() && !disks.path("a").join(METADATA).exists());

    let disks = Disks::filled(&["a", "b"]).await;
    let log = disks.log_of_start(&["-d", "b", "-d", "a", "--set", "metadata.log.dir=./a"]);
    assert!(!log.contains("ignored"), "{log}");
    assert_eq!(disks.records(&["a", "b"], 2).await, [["0"], ["1"]]);
}

#[tokio::test]
async fn a_metadata_log_in_the_first_directory_of_the_flags_refuses_another_place() {
    let disks = Disks::filled(&["a"]).await;
    let line = ["serve", "--listen", "127.0.0.1:0", "-d", "a", "--set", "metadata.log.dir=m"];
    let message = crate::support::run(crate::support::klamm().current_dir(&disks.root).args(line)).failed(1);
    assert!(message.contains("the metadata log is in a, not in m") && !disks.path("m").exists(), "{message}");
    assert_eq!(disks.records(&["a"], 1).await, [["0"]]);
}
