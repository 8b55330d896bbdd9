//! What version 0.2.0 wrote: shipped files, a cursor, a tier, and backups in a bucket.

use std::fs;
use std::path::Path;

use tempfile::TempDir;

use super::{KEEP_EVERYTHING, lines, read, released};
use crate::support::bucket::Bucket;
use crate::support::{CommandOutput, Server, eventually_blocking, klamm, run, run_with_input};

fn requests(numbers: impl Iterator<Item = i64>) -> String {
    numbers.map(|number| format!("GET /{number}\n")).collect()
}

fn readings(numbers: impl Iterator<Item = i64>) -> String {
    numbers.map(|number| format!("reading {number:060}\n")).collect()
}

#[test]
fn the_shipper_the_cursor_and_the_group_of_the_fourth_release_continue() {
    let root = released("fac74d01.tar.zst", &["buckets"]);
    let base = fs::canonicalize(root.path()).unwrap().join("buckets");
    let (dir, log, cursor) = (base.join("shell"), base.join("logs/web.log"), base.join("web.cursor"));
    let write = |arguments: &[&str], input: &str| {
        run_with_input(klamm().args(arguments).arg("-d").arg(&dir), input).succeeded()
    };
    assert_eq!(read(&dir, &["consume", "web", "-e"]), requests(1..=400));
    assert_eq!(read(&dir, &["get", "shops", "008"]), "{\"id\":\"008\",\"town\":\"Graz\",\"price\":3}\n");
    assert_eq!(read(&dir, &["count", "shops"]), "3\n");
    // The positions belong to a host and a path.
    let positions = read(&dir, &["consume", "_klamm_positions", "-e", "-f", "%k\\t%s\\n"]);
    let (before, _) = positions.split_once("/logs/web.log").unwrap();
    let (_, earlier_base) = before.rsplit_once('"').unwrap();
    let host = nix::unistd::gethostname().unwrap().into_string().unwrap();
    let positions =
        positions.replace(earlier_base, base.to_str().unwrap()).replace("\"sample\"", &format!("{host:?}"));
    write(&["produce", "_klamm_positions", "-K", "\t"], &positions);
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

/// The release's bucket and its node.
struct Site {
    bucket: Bucket,
    root: TempDir,
}

impl Site {
    fn unpack() -> Self {
        let site = Self { bucket: Bucket::start(), root: released("fac74d01.tar.zst", &["buckets"]) };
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
fn the_bucket_of_the_fourth_release_is_read_and_restored_as_it_is() {
    let site = Site::unpack();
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
fn the_tier_and_the_backups_of_the_fourth_release_continue() {
    let site = Site::unpack();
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
