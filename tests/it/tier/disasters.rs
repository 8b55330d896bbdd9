//! Clusters that have lost their disks, or are copies of another one.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;

use super::retention::NO_DELAY;
use super::{Scene, TIERED, User, cluster, lines, manifest_of, serve};
use crate::support::bucket::{Bucket, Fault};
use crate::support::{eventually_blocking, run};

impl Scene {
    fn copy_directory(&self) -> PathBuf {
        let copy = self.home.path().join("copy");
        run(Command::new("cp").arg("-a").arg(self.dir()).arg(&copy)).succeeded();
        copy
    }

    /// The broker runs again afterwards.
    fn copy_while_stopped(&mut self) -> PathBuf {
        self.server.stop_with(Signal::SIGTERM).succeeded();
        let copy = self.copy_directory();
        self.start();
        copy
    }

    fn start_from(&mut self, copy: &Path) {
        self.server.stop_with(Signal::SIGTERM).succeeded();
        fs::remove_dir_all(self.dir()).unwrap();
        fs::rename(copy, self.dir()).unwrap();
        self.start();
    }

    fn fill(&self, topic: &str, numbers: std::ops::Range<u32>) {
        self.user().produce(topic, numbers.clone());
        eventually_blocking("they are uploaded", || {
            manifest_of(&self.bucket, &format!("{topic}-0")).is_some_and(|it| it["end_offset"] == numbers.end)
        });
    }
}

/// Deletes a new topic, and waits until a sweep has removed it. This also lets the metadata log grow.
fn await_sweep(user: &User<'_>) {
    for _ in 0..5 {
        user.run(&format!("topics create swept {TIERED}")).succeeded();
        eventually_blocking("it has a folder", || manifest_of(user.bucket, "swept-0").is_some());
        user.run("topics delete swept --execute").succeeded();
        eventually_blocking("it is swept", || manifest_of(user.bucket, "swept-0").is_none());
    }
}

fn objects_of(bucket: &Bucket, partition: &str) -> Vec<String> {
    bucket.keys().into_iter().filter(|key| key.starts_with(&format!("p/tiered/{partition}."))).collect()
}

#[test]
fn an_empty_cluster_with_the_old_id_leaves_the_tier_alone() {
    let mut scene = Scene::filled(&format!("{NO_DELAY} --cluster-id MkU3OEVBNTcwNTJENDM2Qg"));
    scene.server.stop_with(Signal::SIGKILL);
    let objects = scene.bucket.store.lock().objects.clone();
    fs::remove_dir_all(scene.dir()).unwrap();
    scene.start();
    scene.server.wait_for_log("it is the tier of an earlier cluster: it has t-0");
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    scene.server.wait_for_log("tiering has stopped");
    scene.run("topics delete t --execute").succeeded();
    scene.run("restore s3://b/p --execute").succeeded();
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..200));
    assert_eq!(scene.bucket.store.lock().objects, objects);
}

#[test]
fn a_prefix_with_the_backup_of_another_cluster_gets_no_tier() {
    let scene = Scene::with("");
    scene.run("topics create t").succeeded();
    scene.run("backup s3://b/night").succeeded();
    let other = serve(&scene.bucket, &scene.home.path().join("other"), "--tier s3://b/night");
    other.wait_for_log("it has a backup of cluster");
    assert!(!scene.bucket.keys().iter().any(|key| key.starts_with("night/tiered/")));
}

#[test]
fn a_start_from_an_older_copy_keeps_and_reports_the_topics_that_were_tiered_later() {
    let mut scene = Scene::with(NO_DELAY);
    scene.run("topics create plain").succeeded();
    let copy = scene.copy_while_stopped();
    scene.run(&format!("topics create later {TIERED}")).succeeded();
    scene.run(&format!("configs set topic:plain {}", TIERED.replace("--config", ""))).succeeded();
    scene.fill("later", 0..50);
    scene.fill("plain", 0..50);
    scene.start_from(&copy);
    let warning = scene.server.wait_for_log("does not account for");
    assert!(warning.contains("later-0.") && warning.contains("plain-0."), "{warning}");
    await_sweep(&scene.user());
    for topic in ["later", "plain"] {
        assert_eq!(scene.offline(&format!("consume {topic} -e -d s3://b/p")).succeeded(), lines(0..50));
    }
    for place in ["DIR", "s3://b/p"] {
        let verified = scene.offline(&format!("verify {place}")).succeeded();
        assert!(verified.contains("tiered/later-0.") && verified.contains("tiered/plain-0."), "{verified}");
    }
    let listed = scene.offline("tier list s3://b/p --json").json();
    assert!(listed.len() == 2 && listed.iter().all(|it| it["state"] == "unknown" && it["end_offset"] == 50));
    let delete = format!("tier delete s3://b/p {}", listed[0]["folder"].as_str().unwrap());
    assert!(scene.offline("tier delete s3://b/p later --execute").failed(1).contains("has no folder later"));
    scene.offline(&delete).succeeded();
    assert!(manifest_of(&scene.bucket, "later-0").is_some());
    scene.offline(&format!("{delete} --execute")).succeeded();
    assert!(
        objects_of(&scene.bucket, "later-0").is_empty() && !objects_of(&scene.bucket, "plain-0").is_empty()
    );
}

#[test]
fn a_start_from_an_older_copy_uploads_again_once_the_tier_is_unlocked() {
    let mut scene = Scene::filled("");
    let copy = scene.copy_while_stopped();
    // The leader epoch rises too.
    scene.restart(Signal::SIGKILL);
    eventually_blocking("it is claimed", || manifest_of(&scene.bucket, "t-0").unwrap()["leader_epoch"] != 0);
    scene.start_from(&copy);
    scene.server.wait_for_log("klamm tier unlock");
    scene.offline("tier unlock s3://b/p --execute").succeeded();
    scene.fill("t", 200..220);
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(0..220));
}

#[test]
fn an_older_copy_with_an_empty_log_serves_the_tier_before_it_is_unlocked() {
    let mut scene = Scene::with("");
    scene.run(&format!("topics create t {TIERED}")).succeeded();
    let copy = scene.copy_while_stopped();
    scene.fill("t", 0..50);
    scene.start_from(&copy);
    scene.server.wait_for_log("klamm tier unlock");
    scene.user().produce("t", 50..60);
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..60));
}

#[test]
fn an_earlier_end_of_tiering_does_not_delete_what_was_tiered_after_it() {
    let mut scene = Scene::filled("");
    scene
        .run("configs set --execute topic:t remote.storage.enable=false remote.log.delete.on.disable=true")
        .succeeded();
    // The same process goes on, so the copy knows it.
    scene.server.suspend(Signal::SIGSTOP);
    let copy = scene.copy_directory();
    scene.server.signal(Signal::SIGCONT);
    scene.run("configs set topic:t remote.storage.enable=true").succeeded();
    scene.fill("t", 200..250);
    scene.flags += &format!(" {NO_DELAY}");
    scene.start_from(&copy);
    await_sweep(&scene.user());
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(200..250));
}

#[test]
fn a_topic_that_a_command_has_deleted_leaves_the_tier_at_the_next_start() {
    let mut scene = Scene::filled(NO_DELAY);
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    scene.offline("topics delete t --execute -d DIR").succeeded();
    scene.start();
    eventually_blocking("its objects are deleted", || objects_of(&scene.bucket, "t-0").is_empty());
}

#[test]
fn a_clone_neither_trims_nor_deletes_the_topic_of_its_original() {
    let mut scene = Scene::filled(NO_DELAY);
    let copy = scene.copy_while_stopped();
    let claimed = manifest_of(&scene.bucket, "t-0").unwrap()["writer"].clone();
    scene.restart(Signal::SIGTERM);
    eventually_blocking("it is claimed", || manifest_of(&scene.bucket, "t-0").unwrap()["writer"] != claimed);
    let objects = objects_of(&scene.bucket, "t-0");
    let clone = serve(&scene.bucket, &copy, &scene.flags);
    let user = User { bucket: &scene.bucket, bootstrap: clone.address().to_owned() };
    clone.wait_for_log("this cluster is a clone");
    user.run("offsets trim t:0=150 --execute").succeeded();
    user.run("topics delete t --execute").succeeded();
    clone.wait_for_log("does not account for");
    await_sweep(&user);
    assert_eq!(objects_of(&scene.bucket, "t-0"), objects);
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(0..200));
    scene.fill("t", 200..220);
}

#[test]
fn the_original_clears_the_mark_of_a_clone_that_was_copied_while_it_ran() {
    let scene = Scene::filled(NO_DELAY);
    scene.server.suspend(Signal::SIGSTOP);
    let copy = scene.copy_directory();
    scene.server.signal(Signal::SIGCONT);
    run(&mut scene.bucket.command(&format!("topics delete t --execute -d {}", copy.display()))).succeeded();
    let _clone = serve(&scene.bucket, &copy, "--tier s3://b/p");
    scene.server.wait_for_log("a copy of this cluster has marked the partition as deleted");
    assert_eq!(scene.offline("consume t -e -d s3://b/p").succeeded(), lines(0..200));
}

#[test]
fn a_partition_that_has_lost_all_its_disks_continues_from_the_tier() {
    let bucket = Bucket::start();
    let mut nodes = cluster::start(&bucket);
    let user = cluster::user(&bucket, &nodes);
    user.run(&format!("topics create t --replica-assignment 4:5 {TIERED}")).succeeded();
    user.produce("t", 0..200);
    user.await_all_remote();
    for index in [3, 4] {
        nodes.kill(index);
        fs::remove_dir_all(nodes.dir(index)).unwrap();
    }
    eventually_blocking("it has no leader", || {
        user.run("topics describe t --json").out.contains("\"leader\":null")
    });
    [3, 4].into_iter().for_each(|index| nodes.start_one(index));
    assert!(nodes.log(3).contains("klamm cluster elect-leaders --unclean"), "{}", nodes.log(3));
    user.run("cluster elect-leaders t --unclean --execute").succeeded();
    user.produce("t", 200..220);
    assert_eq!(user.run("consume t -e").succeeded(), lines(0..220));
    eventually_blocking("both are in sync", || user.partition("t")["isr"].as_array().unwrap().len() == 2);
    user.await_all_remote();
}

#[test]
fn a_log_that_was_created_again_on_a_single_node_continues_from_the_tier() {
    let mut scene = Scene::filled("");
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    fs::remove_dir_all(scene.dir().join("t-0")).unwrap();
    // As the broker advises.
    for name in ["recovery-point", "replication", "log-start"] {
        drop(fs::remove_file(scene.dir().join(format!("{name}-offset-checkpoint"))));
    }
    scene.start();
    scene.server.wait_for_log("the log continues after its records in the tier");
    scene.fill("t", 200..220);
    assert_eq!(scene.run("consume t -e").succeeded(), lines(0..220));
}

#[test]
fn the_age_of_the_oldest_record_that_the_tier_lacks_is_shown() {
    let scene = Scene::with("");
    scene.run("topics create t --config remote.storage.enable=true").succeeded();
    let lag_ms = || scene.user().partition("t")["tier"]["upload_lag_ms"].as_i64().unwrap();
    assert_eq!(lag_ms(), 0);
    scene.user().produce("t --timestamp -2d", 0..10);
    scene.user().produce("t", 10..20);
    assert_eq!(lag_ms() / 86_400_000, 2);
    let described = scene.run("topics describe t");
    assert!(described.err.contains("oldest record that is not in the tier is 2d"), "{described:?}");
    scene.run("configs set topic:t segment.ms=1").succeeded();
    eventually_blocking("all are uploaded", || lag_ms() == 0);
}

#[test]
fn a_directory_with_a_damaged_metadata_log_is_restored_with_its_tier() {
    let mut scene = Scene::filled("");
    scene.run("configs set topic:t local.retention.ms=-2").succeeded();
    scene.user().produce("t", 200..210);
    scene.server.stop_with(Signal::SIGTERM).succeeded();
    let segment = scene.dir().join("__cluster_metadata-0/00000000000000000000.log");
    let intact = fs::read(&segment).unwrap();
    let position = intact.windows(21).position(|it| it == b"remote.storage.enable").unwrap();
    let mut changed = intact.clone();
    changed[position] ^= 1;
    for (name, bytes) in [("emptied", &[][..]), ("cut", &intact[..position]), ("changed", &changed)] {
        fs::write(&segment, bytes).unwrap();
        scene.offline(&format!("restore DIR -d DIR-{name} --execute --partial")).succeeded();
        assert_eq!(
            scene.offline(&format!("consume t -e -d DIR-{name}")).succeeded(),
            lines(0..210),
            "{name}"
        );
    }

    scene.bucket.fail(|_| Some(Fault::Status(403, "AccessDenied")));
    for (name, bytes) in [("damaged", &changed), ("intact", &intact)] {
        fs::write(&segment, bytes).unwrap();
        for (flag, code) in [("", 1), (" --partial", 3)] {
            let said = scene.offline(&format!("restore DIR -d DIR-{name} --execute{flag}")).failed(code);
            assert!(
                said.contains("offsets 0 to 199 are only in the tier") && said.contains("AccessDenied"),
                "{said}"
            );
        }
    }

    scene.bucket.recover();
    fs::remove_dir_all(scene.dir().join("t-0")).unwrap();
    let said = scene.offline("restore DIR -d DIR-lost --execute --partial").err;
    let suggested = said.split('\'').find(|part| part.starts_with("klamm restore ")).unwrap();
    scene.offline(&suggested["klamm ".len()..]).succeeded();
    assert!(scene.offline("consume t-tier -e -d DIR-lost").succeeded().starts_with(&lines(0..200)));
}
