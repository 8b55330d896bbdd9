//! Directories of Kafka 0.10 to 3.9 give the answers that their own brokers gave. `testdata/older-kafkas/README.md` says
//! what they hold.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;
use tempfile::TempDir;

use crate::storage::adoption::{copy_directory, state_of};
use crate::support::ports::free_port;
use crate::support::suggestions::suggested;
use crate::support::{CommandOutput, KLAMM, Server, klamm, run, run_with_input, time_zone};

const RELEASES: [&str; 5] = ["0.10", "1.1", "2.8", "3.5", "3.9"];
const IN_ZOOKEEPER_MODE: [&str; 4] = ["0.10", "1.1", "2.8", "3.5"];
/// Prints a record as `answers.tsv` has it.
const FORMAT: &str = r"-f %N{NULL}%t\t%p\t%o\t%T\t%k\t%s\n";
const OFFSET: usize = 2;
const TIME: usize = 3;
const KEY: usize = 4;
const VALUE: usize = 5;
/// Between two records of a compressed batch.
const INSIDE_BATCH_MS: i64 = 1_700_000_017_500;

/// The fields of a line. Those of an answer begin with its topic and partition.
type Row = Vec<String>;

fn rows_of(text: &str) -> Vec<Row> {
    text.lines().map(|line| line.split('\t').map(str::to_owned).collect()).collect()
}

/// Keeps the order within each partition.
fn by_partition(mut rows: Vec<Row>) -> Vec<Row> {
    rows.sort_by(|left, right| left[..2].cmp(&right[..2]));
    rows
}

fn number(field: &str) -> i64 {
    field.parse().unwrap()
}

/// A copy of one release's folder, in which commands run.
struct Fixture {
    root: TempDir,
    /// The broker's `log.dirs`.
    dirs: &'static str,
    answers: Vec<Row>,
}

impl Fixture {
    fn of(release: &str) -> Self {
        let root = tempfile::Builder::new().prefix(&format!("kafka-{release}-")).tempdir().unwrap();
        let original = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/older-kafkas").join(release);
        copy_directory(&original, root.path());
        let answers = rows_of(&fs::read_to_string(original.join("answers.tsv")).unwrap());
        Self { root, dirs: if release == "2.8" { "broker,second-disk" } else { "broker" }, answers }
    }

    fn path(&self) -> &Path {
        self.root.path()
    }

    fn command(&self, line: &str) -> Command {
        let mut command = klamm();
        command.current_dir(self.path()).args(line.split_whitespace());
        command
    }

    fn run(&self, line: &str) -> CommandOutput {
        run(&mut self.command(line))
    }

    /// Names the release in a failure.
    fn label(&self, line: &str) -> String {
        format!("in {}: {line}", self.path().display())
    }

    #[track_caller]
    fn output(&self, line: &str) -> String {
        let output = self.run(line);
        assert_eq!(output.code, Some(0), "{}: {output:?}", self.label(line));
        output.out
    }

    #[track_caller]
    fn records(&self, line: &str) -> Vec<Row> {
        by_partition(rows_of(&self.output(&format!("{line} {FORMAT}"))))
    }

    fn topics(&self) -> BTreeSet<&str> {
        self.answers.iter().map(|row| row[1].as_str()).collect()
    }

    fn topic_arguments(&self) -> String {
        Vec::from_iter(self.topics()).join(" ")
    }

    /// The answers of one kind that `keep` accepts, without their kind.
    fn expected(&self, kind: &str, keep: impl Fn(&[String]) -> bool) -> Vec<Row> {
        let rows = self.answers.iter().filter(|row| row[0] == kind && keep(&row[1..]));
        let rows: Vec<Row> = rows.map(|row| row[1..].to_vec()).collect();
        assert!(!rows.is_empty(), "{}", self.label(kind));
        rows
    }

    fn meta_properties(&self, dirs: &str) -> Vec<String> {
        let read = |dir: &str| fs::read_to_string(self.path().join(dir).join("meta.properties")).unwrap();
        dirs.split(',').map(read).collect()
    }

    #[track_caller]
    fn assert_records(&self, line: &str, expected: &[Row]) {
        assert_eq!(self.records(line), expected, "{}", self.label(line));
    }

    /// Compares these fields of the command's JSON objects, in any order.
    #[track_caller]
    fn assert_fields(&self, line: &str, fields: &[&str], mut expected: Vec<Row>) {
        let text = |value: &Value| match value {
            Value::Null => "NULL".to_owned(),
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        let output = self.output(&format!("{line} --json"));
        let objects = output.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let mut found: Vec<Row> =
            objects.map(|object| fields.iter().map(|field| text(&object[*field])).collect()).collect();
        found.sort();
        expected.sort();
        assert_eq!(found, expected, "{}", self.label(line));
    }

    /// Compares the topics, records, offsets and commits of `source`, which is `-d …` or `-b …`.
    fn assert_contents(&self, source: &str) {
        let topics = self.topic_arguments();
        let names = self.topics().into_iter().map(|topic| vec![topic.to_owned()]).collect();
        self.assert_fields(&format!("topics list {source}"), &["topic"], names);
        for (kind, flag) in [("read_committed", ""), ("read_uncommitted", "--uncommitted")] {
            self.assert_records(
                &format!("consume {topics} -e {flag} {source}"),
                &self.expected(kind, |_| true),
            );
        }
        for at in ["earliest", "latest"] {
            let line = format!("offsets get {topics} --at {at} {source}");
            self.assert_fields(&line, &["topic", "partition", "offset"], self.expected(at, |_| true));
        }
        let commits = self.expected("commit", |_| true);
        let groups: BTreeSet<Row> = commits.iter().map(|row| vec![row[2].clone()]).collect();
        self.assert_fields(&format!("groups list {source}"), &["group"], Vec::from_iter(groups));
        self.assert_fields(
            &format!("groups lag {source}"),
            &["topic", "partition", "group", "current"],
            commits,
        );
    }
}

/// Calls `check` with a copy of each release and its `-d`, and asserts that no file has changed.
fn without_changes(releases: &[&str], check: impl Fn(&Fixture, &str)) {
    for release in releases {
        let fixture = Fixture::of(release);
        let state = || Vec::from_iter(fixture.dirs.split(',').map(|dir| state_of(&fixture.path().join(dir))));
        let before = state();
        check(&fixture, &format!("-d {}", fixture.dirs));
        assert!(state() == before, "the directory of {release} has changed");
    }
}

#[test]
fn topics_records_offsets_and_groups_are_those_that_kafka_served() {
    without_changes(&RELEASES, Fixture::assert_contents);
}

#[test]
fn tail_count_and_get_find_the_records_that_kafka_served() {
    without_changes(&RELEASES, |fixture, source| {
        for topic in fixture.topics() {
            let records = fixture.expected("read_committed", |row| row[0] == topic && row[1] == "0");
            fixture
                .assert_records(&format!("tail {topic}:0 -e -n 5 {source}"), &records[records.len() - 5..]);
        }
        for (flag, since_ms) in
            [(String::new(), i64::MIN), (format!("--since {INSIDE_BATCH_MS}"), INSIDE_BATCH_MS)]
        {
            let records = fixture.expected("read_committed", |row| number(&row[TIME]) >= since_ms);
            let line = format!("count {} {flag} {source}", fixture.topic_arguments());
            assert_eq!(fixture.output(&line), format!("{}\n", records.len()), "{}", fixture.label(&line));
        }
        let of_key = fixture.expected("read_committed", |row| row[0] == "events" && row[KEY] == "k1-0");
        fixture.assert_records(&format!("get events k1-0 -A {source}"), &of_key[of_key.len() - 1..]);
        let compacted = fixture.expected("read_committed", |row| row[0] == "compacted");
        let newest: BTreeMap<String, Row> =
            compacted.into_iter().map(|row| (row[KEY].clone(), row)).collect();
        let table: BTreeSet<Row> = newest.into_values().filter(|row| row[VALUE] != "NULL").collect();
        let line = format!("get compacted --table {source}");
        assert_eq!(BTreeSet::from_iter(fixture.records(&line)), table, "{}", fixture.label(&line));
    });
}

#[test]
fn a_time_finds_its_record_inside_a_compressed_batch() {
    without_changes(&RELEASES, |fixture, source| {
        let records = fixture.expected("read_uncommitted", |_| true);
        let mut expected = fixture.expected("time", |_| true);
        // Kafka stops at a marker, or in a segment before the log start. klamm goes on to the next record.
        for row in expected.iter_mut().filter(|row| row[0] == "transactions" || row[0] == "trimmed") {
            let next = records.iter().find(|it| it[..2] == row[..2] && number(&it[TIME]) >= number(&row[2]));
            row[3] = next.map_or("NULL", |it| it[OFFSET].as_str()).to_owned();
        }
        let times: BTreeSet<String> = expected.iter().map(|row| format!("--at {} ", row[2])).collect();
        let line = format!("offsets get {} {} {source}", fixture.topic_arguments(), String::from_iter(times));
        fixture.assert_fields(&line, &["topic", "partition", "at", "offset"], expected);
    });
}

#[test]
fn dump_segment_prints_the_records_and_finds_no_damage_in_any_file() {
    without_changes(&RELEASES, |fixture, source| {
        fixture.output(&format!("dump-segment --print-data-log {}", fixture.dirs.replace(',', " ")));
        let line = format!("dump-segment {} {source}", fixture.topic_arguments());
        let mut dumped = fixture.records(&line);
        // The files still have the records before the log start.
        for start in fixture.expected("earliest", |_| true) {
            dumped.retain(|row| row[..2] != start[..2] || number(&row[OFFSET]) >= number(&start[OFFSET]));
        }
        assert_eq!(dumped, fixture.expected("read_committed", |_| true), "{}", fixture.label(&line));
    });
}

#[test]
fn verify_finds_no_damage() {
    without_changes(&RELEASES, |fixture, source| {
        fixture.output(&format!("verify {source}"));
    });
    Fixture::of("3.9").output("verify -d controller");
}

#[test]
fn checkpoints_with_the_line_ends_of_windows_are_no_damage() {
    for release in RELEASES {
        let fixture = Fixture::of(release);
        for path in state_of(fixture.path()).into_keys() {
            if path.to_str().unwrap().ends_with("-checkpoint") {
                fs::write(&path, fs::read_to_string(&path).unwrap().replace('\n', "\r\n")).unwrap();
            }
        }
        fixture.output(&format!("verify -d {}", fixture.dirs));
        let line = format!("consume {} -e -d {}", fixture.topic_arguments(), fixture.dirs);
        fixture.assert_records(&line, &fixture.expected("read_committed", |_| true));
    }
}

#[test]
fn serve_and_writing_commands_refuse_zookeeper_mode_and_name_restore() {
    without_changes(&IN_ZOOKEEPER_MODE, |fixture, source| {
        let mut server =
            Server::launch(&mut fixture.command(&format!("serve --listen 127.0.0.1:0 {source}")));
        assert!(!server.becomes_ready(), "{}", fixture.label("serve"));
        let mut outputs = vec![("serve", server.wait())];
        for line in [
            "produce events answers.tsv",
            "topics create new",
            "topics delete events --execute",
            "configs set topic:events max.message.bytes=2000000",
            "groups reset readers events --to earliest --execute",
        ] {
            outputs.push((line, fixture.run(&format!("{line} {source}"))));
        }
        for (line, output) in outputs {
            let is_refused = output.code == Some(1) && output.err.contains("klamm restore");
            assert!(is_refused, "{}: {output:?}", fixture.label(line));
        }
    });
}

#[test]
fn a_repair_leaves_meta_properties_as_they_are() {
    for release in RELEASES {
        let fixture = Fixture::of(release);
        let before = fixture.meta_properties(fixture.dirs);
        let mut files = state_of(fixture.path()).into_keys();
        let index = files.find(|path| path.ends_with("events-0/00000000000000000000.index")).unwrap();
        fs::write(index, "no index").unwrap();
        let verify = format!("verify -d {}", fixture.dirs);
        fixture.run(&verify).failed(3);
        fixture.output(&format!("{verify} --repair"));
        fixture.output(&verify);
        assert_eq!(fixture.meta_properties(fixture.dirs), before, "{release}");
    }
}

#[test]
fn restore_keeps_records_offsets_and_groups_and_says_what_stays_in_zookeeper() {
    for release in ["2.8", "3.5", "3.9"] {
        without_changes(&[release], |fixture, _| {
            let output = fixture.run(&format!("restore {} -d new --execute", fixture.dirs));
            output.succeeded();
            assert_eq!(output.err.contains("ZooKeeper"), IN_ZOOKEEPER_MODE.contains(&release), "{output:?}");
            fixture.assert_contents("-d new");
            fixture.output("verify -d new");
        });
    }
}

#[test]
fn restore_takes_the_newer_topics_and_their_groups_from_an_upgraded_broker() {
    let mut fixture = Fixture::of("1.1");
    let output = fixture.run("restore broker --exclude upgraded -d new --execute");
    assert!(output.code == Some(0) && output.err.contains("ZooKeeper"), "{output:?}");
    fixture.answers.retain(|row| row[1] != "upgraded");
    fixture.assert_contents("-d new");
}

/// Runs the suggested command that produces records, and returns the directory that it writes to.
fn follow_advice(fixture: &Fixture, message: &str) -> String {
    let line = suggested(message).into_iter().find(|line| line.contains("produce"));
    let line = line.unwrap_or_else(|| panic!("no command copies the records: {message}"));
    let script = format!("set -o pipefail; klamm() {{ \"$0\" \"$@\"; }}; {line}");
    let mut shell = Command::new("bash");
    shell.env_clear().envs(time_zone()).current_dir(fixture.path());
    run_with_input(shell.args(["--norc", "-c", script.as_str(), KLAMM]), "").succeeded();
    let words = shlex::split(line).unwrap();
    let target = words[words.iter().rposition(|word| word == "-d").unwrap() + 1].clone();
    assert!(!Path::new(&target).ends_with("broker"), "{line}");
    target
}

#[test]
fn backup_and_restore_name_a_command_that_copies_old_messages_with_new_offsets() {
    let contents = |rows: &[Row]| {
        let mut contents: Vec<Row> = rows.iter().map(|row| row[TIME..].to_vec()).collect();
        contents.sort();
        contents
    };
    for (release, topic) in
        [("0.10", "events"), ("0.10", "compacted"), ("0.10", "timeless"), ("1.1", "upgraded")]
    {
        for line in
            [format!("restore broker {topic} -d new --execute"), format!("backup safe {topic} -d broker")]
        {
            without_changes(&[release], |fixture, _| {
                let target = follow_advice(fixture, &fixture.run(&line).failed(1));
                let copied = fixture.records(&format!("consume {topic} -e -d {target}"));
                let expected = fixture.expected("read_committed", |row| row[0] == topic);
                assert_eq!(contents(&copied), contents(&expected), "{}", fixture.label(&line));
            });
        }
    }
}

#[test]
fn a_migrated_controller_and_broker_are_served_without_rewriting_meta_properties() {
    let fixture = Fixture::of("3.9");
    let before = fixture.meta_properties("broker,controller");
    assert!(before[0].contains("version=0"), "{before:?}");
    let voter = format!("127.0.0.1:{}", free_port());
    let serve = |role: &str, id: i32, listener: &str| {
        Server::of(&mut fixture.command(&format!(
            "serve -d {role} --set process.roles={role} --set node.id={id} --set listeners={listener} \
             --set controller.quorum.voters=3000@{voter} --set controller.listener.names=CONTROLLER"
        )))
    };
    let controller = serve("controller", 3000, &format!("CONTROLLER://{voter}"));
    let broker = serve("broker", 1, &format!("PLAINTEXT://127.0.0.1:{}", free_port()));
    let source = format!("-b {}", broker.address());
    fixture.assert_contents(&source);
    run_with_input(&mut fixture.command(&format!("produce later {source}")), "by klamm\n").succeeded();
    broker.stop();
    controller.stop();
    assert_eq!(fixture.output("consume later -e -o 12 -d broker"), "by klamm\n");
    assert_eq!(fixture.meta_properties("broker,controller"), before);
}
