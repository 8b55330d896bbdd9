//! What commands that write do to a directory before they exit, alone or through another holder; and what they leave.

use super::*;
use std::any::Any;

/// The bytes of all segments of `topic`, whatever they are called by now.
fn stored_bytes(dir: &Dir, topic: &str) -> u64 {
    let is_segment = |path: &Path| {
        let below = path.strip_prefix(&dir.path).unwrap().to_str().unwrap();
        below.starts_with(&format!("{topic}-")) && below.contains(".log")
    };
    entries(&dir.path).iter().filter(|(path, _)| is_segment(path)).map(|(_, file)| file.len()).sum()
}

/// Some 600 KB of values under ten keys.
fn keyed(round: usize) -> String {
    (0..600).map(|number| format!("{}:{round:01000}\n", number % 10)).collect()
}

#[test]
fn delete_and_trim_free_the_space_before_they_exit() {
    type Hold = fn(&Dir) -> Option<Box<dyn Any>>;
    let holders: [Hold; 3] =
        [|_| None, |dir| Some(Box::new(dir.writer("produce other"))), |dir| Some(Box::new(dir.serve("")))];
    for holder in holders {
        let dir = Dir::new();
        let _holder = holder(&dir);
        dir.output_of("produce gone", &lines(0..1_000));
        dir.output_of("produce trimmed", &lines(0..1_000));
        dir.output_of("topics delete gone --execute", "");
        dir.output_of("offsets trim trimmed=end --execute", "");
        assert_eq!((stored_bytes(&dir, "gone"), stored_bytes(&dir, "trimmed")), (0, 0));
        dir.output_of("produce trimmed", "next\n");
        assert_eq!(dir.output_of("consume trimmed -e -f %o:%s", ""), "1000:next");
    }
}

#[test]
fn short_commands_apply_the_retention_and_compaction_that_topics_set() {
    let dir = Dir::new();
    dir.output_of("topics create sized --config segment.bytes=1048576 --config retention.bytes=2000000", "");
    dir.output_of("topics create newest --config segment.bytes=1048576 --config cleanup.policy=compact", "");
    for round in 0..10 {
        dir.output_of("produce sized", &keyed(round));
        dir.output_of("produce newest -K :", &keyed(round));
    }
    let sized = stored_bytes(&dir, "sized");
    let newest = stored_bytes(&dir, "newest");
    assert!((2_000_000..3_100_000).contains(&sized) && newest < 1_200_000, "{sized} and {newest} bytes");
    assert!(dir.output_of("consume newest -e -K :", "").ends_with(&keyed(9)[590 * 1_003..]));
    dir.output_of("verify", "");
}

#[test]
fn old_records_go_by_their_topics_setting_and_never_by_a_default() {
    let dir = Dir::new();
    for topic in ["kept", "aging"] {
        dir.output_of(&format!("produce {topic} --timestamp -30d"), "old\n");
    }
    dir.output_of("configs set --execute topic:aging retention.ms=86400000", "");
    assert_eq!((dir.output_of("consume kept -e", "").as_str(), stored_bytes(&dir, "aging")), ("old\n", 0));
}

#[test]
fn commands_that_read_change_no_byte() {
    let dir = Dir::new();
    let mut server = dir.serve("--topic aging,retention.ms=1");
    dir.output_of("produce aging", "old\n");
    server.stop_with(Signal::SIGKILL);
    let state = || {
        Vec::from_iter(
            entries(&dir.path)
                .into_iter()
                .map(|(path, file)| (fs::read(&path).ok(), path, file.modified().unwrap())),
        )
    };
    let before = state();
    for line in [
        "consume aging -e",
        "topics describe",
        "offsets get aging",
        "groups list",
        "log-dirs",
        "verify",
        "topics delete aging",
    ] {
        dir.output_of(line, "");
    }
    assert!(state() == before);
}

#[test]
fn retention_bytes_holds_with_segments_of_the_default_size() {
    let dir = Dir::new();
    dir.output_of("topics create sized --config retention.bytes=500000", "");
    (0..4).for_each(|round| drop(dir.output_of("produce sized", &keyed(round))));
    assert_eq!(dir.output_of("consume sized -e", ""), keyed(3));
}

#[test]
fn pipe_copies_large_records_and_warns_of_timestamps_in_seconds() {
    let dir = Dir::new();
    dir.output_of("topics create from to --config max.message.bytes=3000000", "");
    let value = "x".repeat(2_000_000);
    dir.output_of("produce from --json", &format!("{{\"value\":\"{value}\",\"timestamp\":1700000000}}\n"));
    let piped = dir.run("pipe from to -g copy --json -e -- cat", "");
    piped.succeeded();
    assert!(piped.err.contains("1700000000 looks like seconds"));
    assert!(dir.output_of("consume to -e -f %T:%s", "") == format!("1700000000:{value}"));
}

#[test]
fn the_metadata_log_of_commands_stays_short_and_takes_changes_larger_than_its_segments() {
    let dir = Dir::new();
    dir.output_of("produce t", "kept\n");
    let replicas: Vec<String> = (0..4_000).map(|partition| format!("{partition}:1")).collect();
    let setting = format!("leader.replication.throttled.replicas={}", replicas.join(","));
    for _ in 0..10 {
        for line in [&format!("topics create a b c -c {setting}"), "topics delete a b c --execute"] {
            let output = dir.run(line, "");
            assert!(output.code == Some(0) && !output.err.contains("WARN"), "{}", output.err);
            dir.output_of("verify", "");
        }
    }
    assert!(stored_bytes(&dir, "__cluster_metadata") < 500_000);
    assert_eq!(dir.output_of("consume t -e", ""), "kept\n");
}

#[test]
fn a_directory_of_commands_has_one_partition_of_each_internal_topic() {
    let dir = Dir::new();
    dir.output_of("produce t --transactional-id x", "1\n");
    assert_eq!(dir.output_of("consume t -g g -e", ""), "1\n");
    for topic in ["__consumer_offsets", "__transaction_state"] {
        let exists = |partition: u32| dir.path.join(format!("{topic}-{partition}")).exists();
        assert!(exists(0) && !exists(1), "{topic}");
    }
}
