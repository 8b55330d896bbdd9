//! What becomes of the files.

use std::fs;
use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::Path;

use super::{Home, SECRET};
use crate::storage::adoption::copy_directory;
use crate::support::stored::files_in;
use crate::support::{Server, run};

const UNIQUE: &str = "0123456789abcdef0123456789abcdef";

fn segment(base: i64) -> String {
    format!("d/t-0/{base:020}.log")
}

/// Segments at 0, 2, 4 and 6. Each has a secret and a word, both with keys.
fn four_segments() -> Home {
    let home = Home::new();
    home.out("topics create t --config internal.segment.bytes=150");
    for word in ["a", "b", "c", "d"] {
        home.produce("t -K :", &format!("k:{SECRET} k:{word}"));
    }
    home
}

fn kafkas(name: &str) -> Home {
    let home = Home::new();
    copy_directory(&Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/kafka").join(name), &home.path("d"));
    home
}

#[test]
fn no_file_has_the_records_in_any_codec() {
    let home = Home::new();
    for codec in ["none", "gzip", "snappy", "lz4", "zstd"] {
        home.produce(&format!("t -z {codec} -H origin=x"), &format!("{SECRET} {codec} {SECRET}"));
        home.produce(&format!("t -z {codec}"), SECRET);
    }
    let others = home.out(&format!("consume t -e --json --grep !{SECRET}"));
    assert_eq!(home.files_with_secret("d"), [segment(0)]);
    home.erase(&format!("t --grep {SECRET}"));
    assert_eq!(home.files_with_secret("d"), [""; 0]);
    assert_eq!(home.out("consume t -e --json"), others);
    home.produce("t", "next");
    assert_eq!(home.records("t -o 18"), "20=next");
    assert_eq!(home.run("dump-segment d/t-0/00000000000000000000.timeindex").failed(0), "");
}

#[test]
fn only_the_segments_concerned_are_rewritten_and_keep_their_owner_and_mode() {
    let home = four_segments();
    let inodes = || [0, 2, 4, 6].map(|base| fs::metadata(home.path(&segment(base))).unwrap().ino());
    let before = inodes();
    let files = ["log", "index", "timeindex"].map(|suffix| home.path(&segment(4)).with_extension(suffix));
    for (file, mode) in files.iter().zip([0o600, 0o640, 0o664]) {
        fs::set_permissions(file, fs::Permissions::from_mode(mode)).unwrap();
        // Only root may do that.
        let _ = std::os::unix::fs::chown(file, Some(1234), Some(5678));
    }
    let permissions =
        || files.each_ref().map(|file| fs::metadata(file).map(|it| (it.mode(), it.uid(), it.gid())).unwrap());
    let original = permissions();
    home.erase("t --grep ^c$");
    assert_eq!(permissions(), original);
    assert_eq!(Vec::from_iter((0..4).filter(|at| inodes()[*at] != before[*at])), [2]);
}

#[test]
fn an_erasure_excuses_no_missing_segment() {
    for is_clean in [true, false] {
        let home = four_segments();
        home.erase(&format!("t --grep {SECRET}"));
        for suffix in ["log", "index", "timeindex"] {
            fs::remove_file(home.path(&segment(2)).with_extension(suffix)).unwrap();
        }
        if !is_clean {
            fs::remove_file(home.path("d/.kafka_cleanshutdown")).unwrap();
        }
        copy_directory(&home.path("d/t-0"), &home.path("copy/t-0"));
        for line in ["verify d", "verify copy", "consume t -e", "consume t -e -d copy"] {
            let output = home.run(line);
            assert!(
                output.code == Some(3) && (output.out + &output.err).contains("missing"),
                "{line}, {is_clean}"
            );
        }
    }
}

#[test]
fn deleted_files_are_cleared_and_other_places_are_listed() {
    let home = four_segments();
    let listed = [
        format!("d/t-0.{UNIQUE}-stray"),
        "d/t-0.bak".to_owned(),
        "d/klamm-cut".to_owned(),
        format!("{}.0.kept", segment(0)),
        format!("{}.old", segment(0)),
    ];
    for dir in &listed[..3] {
        copy_directory(&home.path("d/t-0"), &home.path(dir));
    }
    for suffix in [".0.kept", ".old"] {
        fs::copy(home.path(&segment(0)), home.path(&(segment(0) + suffix))).unwrap();
    }
    home.produce("dlq.t", &format!("x{SECRET}"));
    home.out("configs set group:g errors.deadletterqueue.topic.name=dlq.t");
    // A command that writes would remove these.
    copy_directory(&home.path("d/t-0"), &home.path(&format!("d/t-0.{UNIQUE}-delete")));
    for suffix in [".deleted", ".cleaned", ".tmp"] {
        fs::copy(home.path(&segment(0)), home.path(&(segment(0) + suffix))).unwrap();
    }

    let messages = home.run(&format!("erase t --grep {SECRET} --execute")).failed(1);
    assert!(listed.iter().map(String::as_str).chain(["dlq.t"]).all(|it| messages.contains(it)), "{messages}");
    let left = home.files_with_secret("d");
    let is_listed =
        |file: &String| listed.iter().any(|it| file.starts_with(it)) || file.starts_with("d/dlq.t-");
    assert!(left.iter().all(is_listed), "{left:?}");
    assert!(!home.run("erase t --grep absent").err.contains("dlq.t"));
    assert_eq!(home.records("t"), "1=a 3=b 5=c 7=d");
}

#[test]
fn a_dead_letter_fails_the_erasure_of_its_jobs_offset() {
    let home = Home::new();
    home.produce("t", &format!("a {SECRET} b"));
    home.produce("other", "c");
    for topic in ["t", "other"] {
        // Exit code 2 rejects a job.
        let program = format!("if grep -q -e {SECRET} -e c; then exit 2; fi");
        run(home.command(&format!("work {topic} -g {topic} -e -- sh -c")).arg(program)).failed(1);
    }
    for selection in ["--record 0@0,2", "-o 0:1", "-o 2"] {
        let output = home.run(&format!("erase t {selection}"));
        assert!(output.code == Some(0) && !output.err.contains("dlq."), "{selection}: {output:?}");
    }
    for selection in ["-o 1:2", "--record 0@1 --execute"] {
        let message = home.run(&format!("erase t {selection}")).failed(1);
        assert!(message.contains("dlq.t:") && !message.contains("dlq.other"), "{selection}: {message}");
    }
    home.erase(&format!("dlq.t --grep {SECRET}"));
    home.erase("t --record 0@1");
    assert_eq!(home.files_with_secret("d"), [""; 0]);
}

#[test]
fn a_kept_file_fails_the_erasure_only_if_it_may_have_a_match() {
    let home = Home::new();
    home.produce("t", "a");
    for (topic, value) in [("secret", SECRET), ("harmless", "b")] {
        home.produce(topic, value);
        home.produce(&format!("{topic}-zstd -z zstd"), &[value; 99].join(" "));
    }
    let whole = |topic: &str| fs::read(home.path(&format!("d/{topic}-0/00000000000000000000.log"))).unwrap();
    let torn = |topic: &str| whole(topic).split_last().unwrap().1.to_vec();
    for (number, (bytes, code)) in [
        (whole("harmless"), 0),
        (whole("harmless-zstd"), 0),
        ([torn("harmless"), vec![0; 99], whole("harmless")].concat(), 0),
        (whole("secret"), 1),
        (torn("secret"), 1),
        ([b"junk".to_vec(), whole("secret-zstd")].concat(), 1),
        ([b"junk".to_vec(), torn("secret-zstd")].concat(), 1),
    ]
    .into_iter()
    .enumerate()
    {
        fs::write(home.path(&(segment(0) + ".0.kept")), bytes).unwrap();
        for flag in ["--values", "--execute"] {
            let output = home.run(&format!("erase t --grep ^hunter2 {flag}"));
            assert_eq!(
                (output.code, output.err.contains(".kept")),
                (Some(code), code == 1),
                "{number}: {output:?}"
            );
        }
    }
}

#[test]
fn damage_and_an_interrupted_compaction_stop_it_before_any_change() {
    let home = four_segments();
    let path = home.path(&segment(4));
    let mut bytes = fs::read(&path).unwrap();
    *bytes.last_mut().unwrap() ^= 1;
    fs::write(&path, bytes).unwrap();
    let before = files_in(&home.path("d/t-0"));
    let line = format!("erase t --grep {SECRET} --execute");
    assert!(home.run(&line).failed(3).contains("verify --repair"));
    assert_eq!(files_in(&home.path("d/t-0")), before);

    home.out("verify --repair d");
    fs::copy(home.path(&segment(0)), home.path(&(segment(0) + ".swap"))).unwrap();
    assert!(home.run(&line).failed(1).contains("compaction was interrupted"));
    home.produce("t", "e");
    assert!(home.run(&line).failed(1).contains(".kept"));
    assert_eq!(home.files_with_secret("d"), [segment(4) + ".0.kept"]);
}

#[test]
fn a_node_with_two_disks_needs_both_and_an_unfinished_move_brings_nothing_back() {
    let home = Home::new();
    let server = Server::of(&mut home.command("serve -d d -d e --listen 127.0.0.1:0"));
    server.run(&["topics", "create", "t", "-p", "2"]).succeeded();
    for partition in 0..2 {
        home.produce(&format!("t -p {partition} -b {}", server.address()), &format!("a {SECRET}"));
    }
    server.stop();
    let moving = ["t-0", "t-1"].into_iter().find(|name| home.path("d").join(name).exists()).unwrap();
    copy_directory(&home.path("d").join(moving), &home.path(&format!("e/{moving}.{UNIQUE}-future")));
    for dir in ["d", "e"] {
        assert!(home.run(&format!("erase t --grep {SECRET} -d {dir} --execute")).failed(1).contains("each"));
    }
    assert!(
        home.run(&format!("erase {} --grep x", moving.replace('-', ":"))).failed(1).contains("1 other disk")
    );
    home.erase(&format!("t --grep {SECRET} -d e -d d"));
    assert_eq!(home.files_with_secret(""), [""; 0]);
}

/// Erases every third record of partition 0, and checks the others.
fn erase_some(home: &Home, topic: &str) {
    let read = || home.run(&format!("consume {topic}:0 -e --json")).json();
    let mut expected = read();
    let offsets = Vec::from_iter(expected.iter().step_by(3).map(|record| record["offset"].to_string()));
    expected.retain(|record| !offsets.contains(&record["offset"].to_string()));
    home.erase(&format!("{topic} --record 0@{}", offsets.join(",")));
    assert!(!expected.is_empty() && read() == expected, "{topic}");
}

#[test]
fn kafkas_own_logs_keep_their_other_records() {
    let home = kafkas("clean");
    for topic in
        ["append-time", "binary", "codec-snappy", "codec-lz4", "idempotent", "segments", "transactions"]
    {
        erase_some(&home, topic);
    }
    home.erase("compacted --grep 1");
}

#[test]
fn messages_of_old_formats_are_erased() {
    for magic in [0, 1] {
        let home = Home::new();
        home.out("topics create t");
        let old = kafkas(&format!("old-magic/magic-{magic}-0"));
        fs::copy(old.path(&segment(0).replace("t-0/", "")), home.path(&segment(0))).unwrap();
        fs::remove_file(home.path("d/.kafka_cleanshutdown")).unwrap();
        home.produce("t", "new");
        erase_some(&home, "t");
    }
}

#[test]
fn replicated_and_tiered_topics_and_those_of_other_nodes_are_refused() {
    for (name, line, words) in [
        ("cluster-node", "replicated", "replicas"),
        ("cluster-node", "elsewhere", "is on broker"),
        ("tiered", "tiered", "is tiered"),
    ] {
        let errors = kafkas(name).run(&format!("erase {line} -o 0 --execute")).failed(1);
        assert!(errors.contains(words), "{errors}");
    }
}
