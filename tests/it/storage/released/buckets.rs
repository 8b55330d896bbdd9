//! What versions 0.2.0 and 0.3.0 wrote: shipped files, cursors, erased records, a tier, and backups in a bucket.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use super::{KEEP_EVERYTHING, lines, move_positions, read, released};
use crate::support::bucket::Bucket;
use crate::support::{CommandOutput, Server, eventually_blocking, klamm, run, run_with_input};

const ARCHIVES: [&str; 2] = ["fac74d01.tar.zst", "c0744123.tar.zst"];

fn requests(numbers: impl Iterator<Item = i64>) -> String {
    numbers.map(|number| format!("GET /{number}\n")).collect()
}

fn readings(numbers: impl Iterator<Item = i64>) -> String {
    numbers.map(|number| format!("reading {number:060}\n")).collect()
}

#[test]
fn the_shippers_cursors_and_groups_of_earlier_releases_continue() {
    ARCHIVES.into_iter().for_each(continue_positions);
}

fn continue_positions(archive: &str) {
    let root = released(archive, &["buckets"]);
    let base = fs::canonicalize(root.path()).unwrap().join("buckets");
    let (dir, log, cursor) = (base.join("shell"), base.join("logs/web.log"), base.join("web.cursor"));
    let write = |arguments: &[&str], input: &str| {
        run_with_input(klamm().args(arguments).arg("-d").arg(&dir), input).succeeded()
    };
    assert_eq!(read(&dir, &["consume", "web", "-e"]), requests(1..=400));
    assert_eq!(read(&dir, &["get", "shops", "008"]), "{\"id\":\"008\",\"town\":\"Graz\",\"price\":3}\n");
    assert_eq!(read(&dir, &["count", "shops"]), "3\n");
    move_positions(&dir, &base);
    fs::write(&log, requests(1..=410)).unwrap();
    write(&["produce", "web", "--resume", log.to_str().unwrap()], "");
    assert_eq!(read(&dir, &["consume", "web", "-e"]), requests(1..=410));
    assert_eq!(
        write(&["consume", "web", "-e", "--cursor", cursor.to_str().unwrap()], ""),
        requests(391..=410)
    );
    assert_eq!(write(&["consume", "web", "-e", "-g", "readers"], ""), requests(101..=410));
    run(klamm().arg("verify").arg(&dir)).succeeded();
}

#[test]
fn the_erased_topic_the_named_shippers_and_the_backup_of_the_fifth_release_continue() {
    let root = released("c0744123.tar.zst", &["shell"]);
    let base = fs::canonicalize(root.path()).unwrap().join("shell");
    let output = |line: &str| run(klamm().args(line.split(' ')).current_dir(&base)).succeeded();
    let offsets: Vec<i64> = (0..61).filter(|offset| ![6, 26, 46].contains(offset)).collect();
    for (flags, read) in [("", 0), (" -g readers", 25), (" --cursor notes.cursor", 40)] {
        assert_eq!(
            output(&format!(r"consume notes -e -f %o\n -d data{flags}")),
            lines(offsets.iter().copied().filter(|offset| *offset >= read)),
            "{flags}"
        );
    }
    move_positions(&base.join("data"), &base);
    for (topic, file, flags, count) in [
        ("web", "logs/access.log", "--parse combined --timestamp-field .time", "201\n"),
        ("sales", "logs/sales.csv", "--csv --types auto", "4\n"),
    ] {
        let text = fs::read_to_string(base.join(file)).unwrap();
        fs::write(base.join(file), format!("{text}{}\n", text.lines().last().unwrap())).unwrap();
        output(&format!("produce {topic} --resume {file} --shipper front {flags} -d data"));
        assert_eq!(output(&format!("count {topic} -d data")), count);
    }
    let source =
        Server::at(&base.join("data"), &[&["--listen", "127.0.0.1:0"][..], &KEEP_EVERYTHING].concat());
    output(&format!("backup copy -b {}", source.address()));
    source.stop();
    assert_eq!([output("count web -d copy"), output("count notes -d copy")], ["201\n", "61\n"]);
    output("verify data");
    output("verify copy");
}

/// The release's bucket and its node.
struct Site {
    bucket: Bucket,
    root: TempDir,
}

impl Site {
    fn unpack(archive: &str) -> Self {
        let site = Self { bucket: Bucket::start(), root: released(archive, &["buckets"]) };
        let objects = site.root.path().join("buckets/objects");
        site.upload(&objects, &objects);
        site
    }

    fn upload(&self, root: &Path, dir: &Path) {
        for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
            if path.is_dir() {
                self.upload(root, &path);
            } else {
                let key = path.strip_prefix(root).unwrap().to_str().unwrap().to_owned();
                self.bucket.store.lock().objects.insert(key, fs::read(path).unwrap());
            }
        }
    }

    /// `ROOT` stands for the unpacked directory.
    fn command(&self, line: &str) -> std::process::Command {
        self.bucket.command(&line.replace("ROOT", self.root.path().join("buckets").to_str().unwrap()))
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(&mut self.command(line))
    }

    fn serve(&self, flags: &str) -> Server {
        let settings = "--listen 127.0.0.1:0 --set group.initial.rebalance.delay.ms=0";
        Server::of(self.command(&format!("serve {flags} {settings}")).args(KEEP_EVERYTHING))
    }

    /// `place` is `-b` or `-d` with its value.
    #[track_caller]
    fn assert_has(&self, place: &str, meters: i64, ledger: i64) {
        assert!(
            self.run(&format!("consume meters -e {place}")).succeeded() == readings(1..=meters),
            "{place}"
        );
        assert_eq!(self.run(&format!("consume ledger -e {place}")).succeeded(), lines(1..=ledger), "{place}");
        assert_eq!(
            self.run(&format!("groups lag billing --json {place}")).json()[0]["current"],
            20,
            "{place}"
        );
    }
}

#[test]
fn the_buckets_of_earlier_releases_are_read_and_restored_as_they_are() {
    ARCHIVES.into_iter().for_each(read_and_restore);
}

fn read_and_restore(archive: &str) {
    let site = Site::unpack(archive);
    for place in ["ROOT/node", "s3://logs/prod", "s3://logs/night"] {
        site.assert_has(&format!("-d {place}"), 70_000, 50);
        site.run(&format!("verify {place}")).succeeded();
    }
    for prefix in ["prod", "night"] {
        let target = site.serve(&format!("-d ROOT/{prefix}"));
        site.run(&format!("restore s3://logs/{prefix} --execute -b {}", target.address())).succeeded();
        site.assert_has(&format!("-b {}", target.address()), 70_000, 50);
    }
}

#[test]
fn the_tiers_and_backups_of_earlier_releases_continue() {
    ARCHIVES.into_iter().for_each(continue_uploads);
}

fn continue_uploads(archive: &str) {
    let site = Site::unpack(archive);
    let node = site.serve("-d ROOT/node --tier s3://logs/prod --set remote.log.manager.task.interval.ms=100");
    let broker = format!("-b {}", node.address());
    site.assert_has(&broker, 70_000, 50);
    let produce = |topic: &str, input| {
        run_with_input(&mut site.command(&format!("produce {topic} {broker}")), input).succeeded()
    };
    produce("meters", readings(70_001..=90_000));
    produce("ledger", lines(51..=51));
    eventually_blocking("it goes on uploading", || {
        let count = site.run("count meters -d s3://logs/prod/tiered");
        count.out.trim().parse().is_ok_and(|count: u32| count > 70_000)
    });
    for prefix in ["prod", "night"] {
        site.run(&format!("backup s3://logs/{prefix} {broker}")).succeeded();
        site.run(&format!("verify s3://logs/{prefix}")).succeeded();
        let target = site.serve(&format!("-d ROOT/{prefix}"));
        site.run(&format!("restore s3://logs/{prefix} --execute -b {}", target.address())).succeeded();
        site.assert_has(&format!("-b {}", target.address()), 90_000, 51);
    }
    assert!(!node.log().contains("ERROR"), "{}", node.log());
}
