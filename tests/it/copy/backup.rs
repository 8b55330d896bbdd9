//! `klamm backup` as a process against a running broker, and the commands that read and serve its directory.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use nix::sys::signal::Signal;
use serde_json::Value;
use tempfile::TempDir;

use crate::support::{CommandOutput, Process, Server, klamm, run, run_with_input};

const EVERYTHING: &str = "%p %o %T %k %s\n";

struct Scene {
    source: Server,
    backup: TempDir,
}

fn words(line: &str) -> Vec<&str> {
    line.split(' ').collect()
}

fn produce(broker: &Server, line: &str, numbers: std::ops::Range<u32>) {
    let lines: String = numbers.map(|number| format!("{}:{number}\n", number % 3)).collect();
    run_with_input(klamm().args(["produce", "-K", ":", "-b", broker.address()]).args(words(line)), &lines)
        .succeeded();
}

fn on(dir: &Path, line: &str) -> CommandOutput {
    run(klamm().args(words(line)).arg("-d").arg(dir))
}

fn sorted(output: &CommandOutput) -> Vec<String> {
    let mut lines: Vec<String> = output.succeeded().lines().map(str::to_owned).collect();
    lines.sort();
    lines
}

fn files(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in fs::read_dir(dir).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            all.extend(files(&path));
        } else {
            all.insert(path.clone(), fs::read(&path).unwrap());
        }
    }
    all
}

fn copy_of(dir: &Path) -> TempDir {
    let copy = tempfile::tempdir().unwrap();
    run(Command::new("cp").arg("-a").arg(dir.join(".")).arg(copy.path())).succeeded();
    copy
}

impl Scene {
    /// The source has 20 records in topic `t`, of which group `g` has read 5.
    fn new(arguments: &str) -> Self {
        let arguments = format!("--set group.initial.rebalance.delay.ms=0 --topic t:2 {arguments}");
        let source = Server::start(&words(arguments.trim_end()));
        produce(&source, "t", 0..20);
        source.run(&words("consume t -g g -c 5")).succeeded();
        Self { source, backup: tempfile::tempdir().unwrap() }
    }

    fn dir(&self) -> &Path {
        self.backup.path()
    }

    fn command(&self, flags: &[&str]) -> Command {
        let mut command = klamm();
        command.args(["backup", "-b", self.source.address()]).arg(self.dir()).args(flags);
        command
    }

    fn back_up(&self, flags: &[&str]) -> CommandOutput {
        run(&mut self.command(flags))
    }

    fn copy(&self) -> TempDir {
        copy_of(self.dir())
    }

    fn saved(&self, topic: &str) -> Vec<String> {
        sorted(&run(klamm().args(["consume", topic, "-e", "-f", EVERYTHING, "-d"]).arg(self.dir())))
    }

    fn given(&self, topic: &str) -> Vec<String> {
        sorted(&self.source.run(&["consume", topic, "-e", "-f", EVERYTHING]))
    }

    #[track_caller]
    fn assert_sound(&self) {
        let output = run(klamm().arg("verify").arg(self.dir()));
        assert!(output.code == Some(0) && !output.out.contains("note:"), "{output:?}");
    }
}

#[test]
fn commands_read_a_backup_as_they_read_its_source_and_leave_it_unchanged() {
    let scene = Scene::new("--topic _schemas:1,cleanup.policy=compact --topic other:1");
    scene.source.run(&words("configs set topic:t retention.ms=1234567")).succeeded();
    scene.source.run(&words("quotas set user:bert consumer_byte_rate=1000")).succeeded();
    scene.back_up(&["t"]).succeeded();
    let before = files(scene.dir());
    assert_eq!(scene.saved("t"), scene.given("t"));
    for line in ["groups export g", "offsets get t", "configs get topic:t retention.ms", "quotas list"] {
        assert_eq!(on(scene.dir(), line).succeeded(), scene.source.run(&words(line)).succeeded(), "{line}");
    }
    let topics = on(scene.dir(), "topics list").succeeded();
    assert!(topics.contains("_schemas") && !topics.contains("other"), "{topics}");
    let id = |output: CommandOutput| output.json()[0]["id"].as_str().unwrap().to_owned();
    let describe = "topics describe t --json";
    assert_eq!(id(on(scene.dir(), describe)), id(scene.source.run(&words(describe))));
    for line in [
        "groups list",
        "acls list",
        "users list",
        "groups lag g",
        "get t 0",
        "groups reset g t --to earliest",
    ] {
        on(scene.dir(), line);
        assert!(files(scene.dir()) == before, "{line} has changed the backup");
    }
    scene.assert_sound();
    produce(&scene.source, "t", 20..25);
    assert_eq!(scene.back_up(&["t", "--json"]).json()[0]["records"], 5);
    assert_eq!(scene.saved("t"), scene.given("t"));
}

#[test]
fn a_served_copy_has_the_groups_and_loses_no_record_of_a_new_producer() {
    let scene = Scene::new("");
    scene.back_up(&[]).succeeded();
    let served = Server::on(scene.copy(), &words("--set group.initial.rebalance.delay.ms=0"));
    // The same sequence numbers as the source's first producer, which had the first ID.
    produce(&served, "t", 0..20);
    assert_eq!(sorted(&served.run(&words("consume t -e"))).len(), 40);
    assert_eq!(sorted(&served.run(&words("consume t -g g -e"))).len(), 35);
    run(klamm().arg("verify").arg(served.dir())).succeeded();
}

#[test]
fn a_backup_continues_only_in_its_own_untouched_directory() {
    let scene = Scene::new("");
    let other = Server::start(&[]);
    let into = |broker: &Server, dir: &Path| run(klamm().args(["backup", "-b", broker.address()]).arg(dir));
    assert!(into(&scene.source, other.dir()).failed(1).contains("is not a backup"));
    scene.back_up(&[]).succeeded();
    let before = files(scene.dir());
    assert!(into(&other, scene.dir()).failed(1).contains("is a backup of cluster"));
    assert!(files(scene.dir()) == before);
    let written = scene.copy();
    run_with_input(klamm().args(["produce", "t", "-d"]).arg(written.path()), "one more\n").succeeded();
    assert!(into(&scene.source, written.path()).failed(1).contains("has been written to since"));
    let damaged = scene.copy();
    fs::remove_dir_all(damaged.path().join("t-0")).unwrap();
    fs::remove_dir_all(damaged.path().join("t-1")).unwrap();
    assert!(into(&scene.source, damaged.path()).failed(1).contains("is missing"));
}

#[test]
fn what_the_source_deletes_is_kept_and_a_gap_is_reported() {
    let scene = Scene::new("--topic trimmed:1 --topic gone:1");
    for topic in ["trimmed", "gone"] {
        produce(&scene.source, topic, 0..4);
    }
    scene.back_up(&[]).succeeded();
    let [old, gone] = ["t", "gone"].map(|topic| scene.given(topic));
    produce(&scene.source, "trimmed", 4..7);
    produce(&scene.source, "trimmed", 7..9);
    for line in
        ["offsets trim trimmed:0=7 --execute", "topics delete t gone --execute", "topics create t -p 1"]
    {
        scene.source.run(&words(line)).succeeded();
    }
    produce(&scene.source, "t", 100..103);
    let message = scene.back_up(&[]).failed(3);
    assert!(message.contains("offsets 4 to 6") && message.contains("kept as old.1.t"), "{message}");
    assert_eq!(
        [scene.saved("old.1.t"), scene.saved("gone"), scene.saved("t")],
        [old, gone, scene.given("t")]
    );
    let trimmed = on(scene.dir(), "consume trimmed -e");
    assert_eq!((trimmed.code, trimmed.out.as_str()), (Some(3), "0\n1\n2\n3\n7\n8\n"));
    assert!(
        !on(scene.dir(), "groups list").succeeded().contains("classic"),
        "the offsets were those of the old topic"
    );
    scene.assert_sound();
    scene.back_up(&["--keep", "1ms"]).succeeded();
    assert_eq!(on(scene.dir(), "consume trimmed -e -o 7").succeeded(), "7\n8\n");
    let topics = on(scene.dir(), "topics list").succeeded();
    assert!(!topics.contains("old.1.t") && !topics.contains("gone"), "{topics}");
    assert_eq!(scene.saved("t"), scene.given("t"));
    scene.assert_sound();
}

#[test]
fn a_partition_whose_source_lost_records_stops_until_it_is_truncated() {
    let mut scene = Scene::new("--topic u:1");
    produce(&scene.source, "u", 0..3);
    let lagging_replica = copy_of(scene.source.dir());
    produce(&scene.source, "u", 3..6);
    scene.source.run(&words("consume u -g reader -e")).succeeded();
    scene.back_up(&[]).succeeded();
    let before = scene.saved("u");
    let segment = scene.dir().join("u-0/00000000000000000000.log");
    let link = lagging_replica.path().join("link");
    let bytes = fs::read(&segment).unwrap();
    fs::hard_link(&segment, &link).unwrap();
    scene.source = Server::on(lagging_replica, &[]);
    produce(&scene.source, "u", 10..15);
    let message = scene.back_up(&[]).failed(1);
    assert!(message.contains("offsets 3 to 5") && message.contains("--cut"), "{message}");
    assert_eq!(scene.saved("u"), before);
    scene.back_up(&["--cut"]).succeeded();
    assert_eq!([scene.saved("u"), scene.saved("old.1.u")], [scene.given("u"), before[3..].to_vec()]);
    assert_eq!(fs::read(&link).unwrap(), bytes);
    assert_eq!(on(scene.copy().path(), "consume u -g reader -e").succeeded(), "10\n11\n12\n13\n14\n");
    scene.assert_sound();
}

#[test]
fn a_time_before_a_truncation_restores_the_records_and_the_groups_of_that_time() {
    let mut scene = Scene::new("--topic u:1");
    produce(&scene.source, "u", 0..3);
    let lagging_replica = copy_of(scene.source.dir());
    produce(&scene.source, "u", 3..6);
    scene.source.run(&words("consume u -g reader -c 5")).succeeded();
    scene.back_up(&[]).succeeded();
    let before = scene.saved("u");
    let until = crate::support::in_process::now_ms().to_string();
    scene.source = Server::on(lagging_replica, &[]);
    produce(&scene.source, "u", 10..15);
    scene.back_up(&["--cut"]).succeeded();
    let target = Server::start(&words("--set group.initial.rebalance.delay.ms=0"));
    let output = target.run(&["restore", scene.dir().to_str().unwrap(), "u", "--until", &until, "--execute"]);
    assert!(output.code == Some(0) && output.err.contains("are those of old.1.u"), "{output:?}");
    assert_eq!(sorted(&target.run(&["consume", "u", "-e", "-f", EVERYTHING])), before);
    assert_eq!(target.run(&words("consume u -g reader -e")).succeeded(), "5\n");
}

#[test]
fn keep_needs_a_unit_and_spares_a_topic_that_may_no_longer_be_described() {
    let authorizer = "--set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let scene = Scene::new(&format!("{authorizer} --set allow.everyone.if.no.acl.found=true"));
    assert!(scene.back_up(&["--keep", "90"]).failed(2).contains("needs a unit"));
    assert!(scene.back_up(&["x*"]).failed(1).contains("no topic of the source matches"));
    scene.back_up(&[]).succeeded();
    scene.source.run(&words("acls deny ANONYMOUS all topic:t")).succeeded();
    for _ in 0..2 {
        assert!(scene.back_up(&["--keep", "1ms"]).failed(1).contains("'describe' on topic:t"));
    }
    scene.back_up(&words("--keep 1ms --exclude t")).succeeded();
    assert_eq!(scene.saved("t").len(), 20);
}

#[test]
fn a_command_that_changes_nothing_leaves_a_backup_continuable() {
    let scene = Scene::new("");
    scene.back_up(&[]).succeeded();
    let into = |dir: &Path| scene.source.run(&["backup", dir.to_str().unwrap()]);
    for line in ["topics create u", "offsets trim t:0=1 --execute", "groups reset g t --to latest --execute"]
    {
        let copy = scene.copy();
        on(copy.path(), line).succeeded();
        assert!(into(copy.path()).failed(1).contains("has been written to since"), "{line}");
    }
    let served = Server::on(scene.copy(), &[]);
    assert!(into(copy_of(served.dir()).path()).failed(1).contains("has been written to since"));

    for line in ["consume typo -g g -e", "topics delete typo --execute", "configs set topic:t retention.ms=x"]
    {
        on(scene.dir(), line).failed(1);
    }
    produce(&scene.source, "t", 20..25);
    scene.back_up(&[]).succeeded();
    assert_eq!(scene.saved("t"), scene.given("t"));
    scene.assert_sound();
    assert_eq!(sorted(&on(scene.dir(), "consume t -g g -e")).len(), 20);
}

#[test]
fn a_coordinator_topic_that_a_failed_command_has_added_is_removed() {
    let source = Server::start(&[]);
    let backup = tempfile::tempdir().unwrap();
    produce(&source, "t", 0..3);
    let back_up = || source.run(&["backup", backup.path().to_str().unwrap()]).succeeded();
    back_up();
    on(backup.path(), "groups delete typo --execute");
    on(backup.path(), "consume typo -g g -e").failed(1);
    back_up();
    assert!(!backup.path().join("__consumer_offsets-0").exists());
    run(klamm().arg("verify").arg(backup.path())).succeeded();

    on(backup.path(), "consume t -g g -e").succeeded();
    let refused = source.run(&["backup", backup.path().to_str().unwrap()]);
    assert!(refused.failed(1).contains("has been written to since"), "its commits stay");
}

#[test]
fn keep_spares_the_topics_of_a_cluster_that_has_started_again_empty() {
    let backup = tempfile::tempdir().unwrap();
    let serve = || Server::start(&words("--cluster-id 5L6g3nShT-eMCtK--X86sw"));
    let back_up = |source: &Server| source.run(&["backup", backup.path().to_str().unwrap(), "--keep", "1ms"]);
    let lost = serve();
    produce(&lost, "t", 0..3);
    produce(&lost, "u", 0..2);
    back_up(&lost).succeeded();
    let empty = serve();
    back_up(&empty).succeeded();
    produce(&empty, "t", 10..11);
    back_up(&empty).succeeded();
    assert!(back_up(&empty).err.contains("'--keep' does not remove topic u"));
    assert_eq!(on(backup.path(), "count old.1.t u").succeeded(), "5\n");
}

#[test]
fn records_that_a_repair_has_dropped_are_reported_and_copied_again() {
    let scene = Scene::new("--topic u:1");
    for first in [0, 2, 4, 6] {
        produce(&scene.source, "u", first..first + 2);
    }
    scene.back_up(&["u"]).succeeded();
    let segment = Path::new("u-0/00000000000000000000.log");
    let whole = fs::read(scene.dir().join(segment)).unwrap();
    let half = whole.len() / 2;
    let mut flipped = whole.clone();
    flipped[half + 66] ^= 1;
    let copies = [scene.copy(), scene.copy(), scene.copy()];
    // The last copy loses the same records twice.
    for (number, damaged) in [(0, &whole[..half]), (1, &whole[..half + 9]), (2, &flipped), (2, &flipped)] {
        let copy = &copies[number];
        let dir = copy.path().to_str().unwrap();
        fs::write(copy.path().join(segment), damaged).unwrap();
        run(klamm().args(["verify", "--repair", dir])).succeeded();
        let invoke = |line: &str| scene.source.run(&words(&line.replace("DIR", dir)));
        assert!(invoke("restore DIR u --as v").failed(1).contains("offsets 4 to"));
        invoke("restore DIR u --as v --partial").failed(3);
        assert!(invoke("backup DIR u").failed(1).contains("'--cut'"));
        invoke("backup DIR u --cut").succeeded();
        invoke("backup DIR u").succeeded();
        invoke("restore DIR u --as v").succeeded();
        assert!(invoke("restore DIR u --as v --until -1h").failed(0).contains("old.1.u has records"));
        assert!(invoke("restore DIR u --as v --run 1").failed(1).contains("offsets 4 to"));
        assert_eq!(on(copy.path(), "consume u -e").succeeded(), invoke("consume u -e").succeeded());
    }
}

#[test]
fn records_that_were_lost_together_with_the_empty_batch_of_a_gap_are_reported() {
    let scene = Scene::new("--topic u:1");
    let segment = scene.dir().join("u-0/00000000000000000000.log");
    produce(&scene.source, "u", 0..2);
    scene.back_up(&["u"]).succeeded();
    let gap_at = fs::read(&segment).unwrap().len();
    for first in [2, 4, 6] {
        produce(&scene.source, "u", first..first + 2);
    }
    scene.source.run(&words("offsets trim u:0=4 --execute")).succeeded();
    scene.back_up(&["u"]).failed(3);
    let mut bytes = fs::read(&segment).unwrap();
    bytes[gap_at..gap_at + 100].fill(0);
    fs::write(&segment, bytes).unwrap();
    run(klamm().args(["verify", "--repair"]).arg(scene.dir())).succeeded();
    assert!(scene.back_up(&["u"]).failed(1).contains("offsets 4 to 5"));
    scene.back_up(&["u", "--cut"]).failed(3);
    let read = on(scene.dir(), "consume u -e");
    assert_eq!((read.code, read.out.as_str()), (Some(3), "0\n1\n4\n5\n6\n7\n"));
}

#[test]
fn records_that_the_source_has_lost_in_a_repair_are_no_loss_of_the_backup() {
    let mut scene = Scene::new("--topic u:1");
    for first in [0, 2, 4] {
        produce(&scene.source, "u", first..first + 2);
    }
    let damage_and_repair = |dir: &Path, at: fn(usize) -> usize| {
        let segment = dir.join("u-0/00000000000000000000.log");
        let mut bytes = fs::read(&segment).unwrap();
        let at = at(bytes.len());
        bytes[at] ^= 1;
        fs::write(&segment, bytes).unwrap();
        run(klamm().args(["verify", "--repair"]).arg(dir)).succeeded();
    };
    scene.back_up(&["u"]).succeeded();
    let repaired = scene.copy();
    damage_and_repair(repaired.path(), |size| size / 3 + 66);
    scene.source = Server::on(repaired, &[]);
    scene.backup = tempfile::tempdir().unwrap();
    scene.back_up(&["u"]).succeeded();
    // The `.kept` file of this repair makes the next runs read the segment.
    damage_and_repair(scene.dir(), |_| 66);
    scene.back_up(&["u", "--cut"]).succeeded();
    scene.back_up(&["u"]).succeeded();
    assert_eq!(scene.saved("u"), scene.given("u"));
}

#[test]
fn a_share_group_continues_on_a_copy() {
    let scene = Scene::new("--topic jobs:1");
    produce(&scene.source, "jobs", 0..4);
    let work = |broker: &Server| {
        run(klamm().args(["work", "-b", broker.address()]).args(words("jobs -g workers -e -- cat")))
    };
    assert_eq!(work(&scene.source).succeeded(), "0\n1\n2\n3\n");
    produce(&scene.source, "jobs", 4..7);
    scene.back_up(&[]).succeeded();
    assert_eq!(
        on(scene.dir(), "groups export workers").succeeded(),
        scene.source.run(&words("groups export workers")).succeeded()
    );
    assert_eq!(work(&Server::on(scene.copy(), &[])).succeeded(), "4\n5\n6\n");
}

#[test]
fn nothing_expires_in_a_backup_until_it_is_released() {
    let scene = Scene::new("--topic old:1 --topic keyed:1,cleanup.policy=compact,segment.ms=1");
    produce(&scene.source, "old", 0..9);
    produce(&scene.source, "keyed", 0..9);
    scene.back_up(&[]).succeeded();
    let copy = scene.copy();
    let count = || {
        ["consume old -e", "consume keyed -e"].map(|line| on(copy.path(), line).succeeded().lines().count())
    };
    // Each command that writes ends with retention and compaction.
    run_with_input(klamm().args(words("produce keyed -K : -d")).arg(copy.path()), "in:a new segment\n")
        .succeeded();
    on(copy.path(), "configs set --execute topic:old retention.ms=1").succeeded();
    on(copy.path(), "topics create one").succeeded();
    assert_eq!(count(), [9, 10]);
    run(klamm().args(["backup", "--release"]).arg(copy.path())).succeeded();
    on(copy.path(), "topics create two").succeeded();
    assert_eq!(count(), [0, 4]);
}

#[test]
fn copied_acls_are_enforced_once_a_served_backup_has_users_or_an_authorizer() {
    let authorizer = "--set authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer";
    let scene = Scene::new(&format!("{authorizer} --set super.users=User:ANONYMOUS"));
    scene.source.run(&words("acls allow bert consume topic:t group:g")).succeeded();
    scene.back_up(&[]).succeeded();
    assert_eq!(sorted(&Server::on(scene.copy(), &[]).run(&words("consume t -e"))).len(), 20);
    Server::on(scene.copy(), &words(authorizer)).run(&words("consume t -e")).failed(1);
    assert_eq!(sorted(&on(scene.copy().path(), "acls list")), sorted(&scene.source.run(&words("acls list"))));
}

#[test]
fn a_backup_that_follows_excludes_a_second_one_and_resumes_after_a_kill() {
    let scene = Scene::new("");
    for (signal, topic) in [(Signal::SIGKILL, "first"), (Signal::SIGTERM, "second")] {
        let mut command = scene.command(&words("--follow --interval 20ms --json"));
        let mut backup = Process::start(&mut command);
        let mut rounds = std::iter::from_fn(|| backup.try_line());
        rounds.next().unwrap();
        assert!(scene.back_up(&[]).failed(1).contains("in use"));
        produce(&scene.source, topic, 0..7);
        let has_topic = |line: &String| {
            let round: Value = serde_json::from_str(line).unwrap();
            round["partitions"]
                .as_array()
                .unwrap()
                .iter()
                .any(|it| it["topic"] == topic && it["end_offset"] == 7)
        };
        rounds.find(has_topic).unwrap();
        assert_eq!(scene.saved(topic), scene.given(topic));
        rounds.nth(15).unwrap();
        assert_eq!(backup.stop_with(signal).code == Some(0), signal == Signal::SIGTERM);
    }
    let lists = files(scene.dir()).into_keys().filter(|path| path.to_string_lossy().contains("backup-run-"));
    assert!((10..=11).contains(&lists.count()));
    scene.assert_sound();
}

#[test]
fn a_release_renews_the_offsets_of_groups() {
    let scene = Scene::new("");
    scene.back_up(&[]).succeeded();
    let commits = |dir: &Path| on(dir, "count __consumer_offsets").succeeded();
    let served = Server::on(scene.copy(), &[]);
    // The backup found the offsets in 1970.
    let (list, bytes) = files(scene.dir())
        .into_iter()
        .find(|(path, _)| path.to_string_lossy().contains("backup-run-"))
        .unwrap();
    let mut last_run: Value = serde_json::from_slice(&bytes).unwrap();
    for offset in last_run["groups"]["g"]["offsets"].as_array_mut().unwrap() {
        offset["found_ms"] = 1.into();
    }
    fs::write(list, last_run.to_string()).unwrap();
    for dir in [scene.dir(), served.dir()] {
        assert_eq!(commits(dir), "2\n");
        run(klamm().args(["backup", "--release"]).arg(dir)).succeeded();
        assert_eq!(commits(dir), "4\n");
    }
    let expiring = Server::at(
        scene.dir(),
        &words(
            "--listen 127.0.0.1:0 --set offsets.retention.minutes=120 --set offsets.retention.check.interval.ms=1",
        ),
    );
    assert_eq!(
        sorted(&expiring.run(&words("groups export g"))),
        sorted(&served.run(&words("groups export g")))
    );
}
