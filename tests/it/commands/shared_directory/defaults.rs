//! No record is deleted by a rule that nobody chose: the topic defaults of `serve` and of commands, and old imports.

use klamm_config::TOPIC_DEFAULTS_FILE;

use super::*;
use crate::support::older_cluster::make_older;
use crate::support::{eventually_blocking, klamm, run};

/// Makes `serve` apply retention all the time.
const OFTEN: &str = "--set log.retention.check.interval.ms=10 --set log.initial.task.delay.ms=0";

/// Serves the directory until retention has been applied to all of it, and returns the log.
fn serve_a_round(dir: &Dir, flags: &str) -> String {
    let mut server = dir.serve(format!("{OFTEN} {flags}").trim_end());
    dir.output_of(
        "topics create clock --if-not-exists --config retention.ms=1 --config cleanup.policy=delete",
        "",
    );
    // The second deletion belongs to a round that began after the first had ended.
    for _ in 0..2 {
        dir.output_of("produce clock --timestamp -1h", "tick\n");
        eventually_blocking("retention has run", || dir.run("consume clock -e", "").out.is_empty());
    }
    server.stop_with(Signal::SIGTERM).err
}

/// A directory that an earlier release has served with these flags.
fn served_by_older(flags: &str) -> Dir {
    let dir = Dir::new();
    serve_a_round(&dir, flags);
    make_older(&dir.path);
    dir
}

/// The flag for a file that sets no retention.
fn with_file(dir: &Dir) -> String {
    let file = dir.above.path().join("server.properties");
    fs::write(&file, format!("log.dirs={}\n", dir.path.display())).unwrap();
    format!("--config {}", file.display())
}

/// Runs a command that writes, and returns its messages.
fn write_elsewhere(dir: &Dir) -> String {
    let output = dir.run("produce other -k key", "x\n");
    output.succeeded();
    output.err
}

fn retention_of(dir: &Dir, topic: &str) -> String {
    let described = dir.output_of(&format!("configs get topic:{topic} retention.ms"), "");
    described.lines().last().unwrap().split_whitespace().nth(1).unwrap().to_owned()
}

/// The topic `state` with one key in each of the records of several segments.
fn write_versions(dir: &Dir, flags: &str) {
    dir.output_of(
        &format!("topics create state --config cleanup.policy=compact --config segment.ms=1{flags}"),
        "",
    );
    for hours in [4, 3, 2] {
        dir.output_of(&format!("produce state -k key --timestamp -{hours}h"), "value\n");
    }
}

fn versions(dir: &Dir) -> usize {
    dir.output_of("consume state -e", "").lines().count()
}

#[test]
fn serve_applies_no_builtin_retention_where_commands_began_until_one_is_set() {
    let dir = Dir::new();
    dir.output_of("produce old --timestamp -20d", "kept\n");
    make_older(&dir.path);
    assert_eq!(retention_of(&dir, "old"), "-1");
    for flags in ["", "--set log.retention.hours=720", &with_file(&dir), ""] {
        serve_a_round(&dir, flags);
        assert_eq!(dir.output_of("consume old -e", ""), "kept\n", "{flags}");
    }
    serve_a_round(&dir, "--set log.retention.hours=168");
    assert_eq!(dir.output_of("consume old -e", ""), "");
}

#[test]
fn only_serve_with_a_file_applies_the_builtin_retention_of_an_older_directory() {
    let dir = served_by_older("");
    serve_a_round(&dir, &with_file(&dir));
    let import = dir.run("produce old --timestamp -20d", "old\n");
    assert!(import.err.contains("older than the retention of topic old (7d)"), "{import:?}");
    write_elsewhere(&dir);
    assert_eq!(dir.output_of("consume old -e", ""), "old\n");
    assert_eq!(retention_of(&dir, "old"), "604800000");
    serve_a_round(&dir, "");
    assert_eq!(dir.output_of("consume old -e", ""), "old\n");
    serve_a_round(&dir, &with_file(&dir));
    assert_eq!(dir.output_of("consume old -e", ""), "");
}

#[test]
fn a_pipe_refuses_to_begin_again_where_the_last_serve_has_let_offsets_expire() {
    let dir = served_by_older("");
    serve_a_round(&dir, &with_file(&dir));
    dir.output_of("produce in", "1\n");
    let pipe = || run(klamm().args("pipe in out -g g -e -d".split(' ')).arg(&dir.path).args(["--", "cat"]));
    pipe().succeeded();
    dir.output_of("groups delete g --execute", "");
    assert!(pipe().failed(1).contains("groups reset"));
}

#[test]
fn a_longer_retention_stays_until_another_is_set() {
    let dir = served_by_older("--set log.retention.hours=8760 --set offsets.retention.minutes=99999");
    dir.output_of("produce old --timestamp -20d", "kept\n");
    for flags in ["", &with_file(&dir)] {
        let log = serve_a_round(&dir, flags);
        assert_eq!(log.matches("That setting still applies").count(), 2, "{log}");
        assert_eq!(dir.output_of("consume old -e", ""), "kept\n");
    }
    serve_a_round(&dir, "--set log.retention.ms=1000");
    assert_eq!(dir.output_of("consume old -e", ""), "");
}

#[test]
fn compaction_stays_in_place_of_deletion_until_another_policy_is_set() {
    for retention in ["", "--set log.retention.hours=1", "--set log.retention.ms=-1"] {
        let dir = Dir::new();
        serve_a_round(&dir, &format!("--set log.cleanup.policy=compact {retention}"));
        dir.output_of("topics create own --config retention.ms=1d", "");
        let left = || ["old", "own"].map(|topic| dir.output_of(&format!("consume {topic} -e"), ""));
        for topic in ["old", "own"] {
            dir.output_of(&format!("produce {topic} -k key --timestamp -20d"), "kept\n");
        }
        for flags in [retention, "--set log.retention.hours=2"] {
            let log = serve_a_round(&dir, flags);
            assert!(log.contains("log.cleanup.policy=compact, which this start does not set. That"), "{log}");
            assert_eq!(left(), ["kept\n", "kept\n"]);
        }
        serve_a_round(&dir, "--set log.cleanup.policy=delete --set log.retention.hours=168");
        assert_eq!(left(), ["", ""]);
    }
}

#[test]
fn a_compaction_lag_stays_until_another_is_set() {
    let dir = Dir::new();
    serve_a_round(&dir, "--set log.cleaner.min.compaction.lag.ms=86400000");
    write_versions(&dir, " --config min.cleanable.dirty.ratio=0");
    serve_a_round(&dir, "");
    assert_eq!((write_elsewhere(&dir).as_str(), versions(&dir)), ("", 3));
}

#[test]
fn a_directory_of_commands_is_served_without_a_warning() {
    let dir = Dir::new();
    dir.output_of("produce t", "a\n");
    let log = serve_a_round(&dir, "");
    assert!(!log.contains("WARN"), "{log}");
}

#[test]
fn extending_one_retention_leaves_time_to_extend_another() {
    let dir = Dir::new();
    for topic in ["first", "second", "expiring"] {
        dir.output_of(&format!("topics create {topic} --config retention.ms=7d"), "");
    }
    let line = |topic| format!("{{\"topic\":\"{topic}\",\"value\":\"old\",\"timestamp\":1000}}\n");
    dir.output_of("produce --json", &["first", "second", "expiring"].map(line).concat());

    dir.output_of("configs set topic:first retention.ms=-1", "");
    dir.output_of("configs set topic:second retention.ms=-1", "");
    write_elsewhere(&dir);
    let left = ["first", "second", "expiring"].map(|topic| dir.output_of(&format!("consume {topic} -e"), ""));
    assert_eq!(left, ["old\n", "old\n", ""]);
}

#[test]
fn commands_apply_the_retention_of_the_last_serve() {
    let dir = Dir::new();
    serve_a_round(&dir, "--set log.retention.minutes=60");
    dir.output_of("produce aging --timestamp -2h", "old\n");
    assert_eq!(retention_of(&dir, "aging"), "3600000");
    write_elsewhere(&dir);
    assert_eq!(dir.output_of("consume aging -e", ""), "");
    let log = serve_a_round(&dir, "");
    assert!(log.contains("last served with log.retention.minutes=60"), "{log}");
    dir.output_of("produce aging --timestamp -2h", "old\n");
    write_elsewhere(&dir);
    assert_eq!(dir.output_of("consume aging -e", ""), "old\n");
}

#[test]
fn commands_keep_what_the_defaults_of_serve_keep_also_in_a_copy() {
    let original = Dir::new();
    let dir = Dir::new();
    let flags = "--set log.cleanup.policy=compact --set log.cleaner.min.compaction.lag.ms=86400000";
    let mut server = original.serve(flags);
    original.output_of("topics create aged --config retention.ms=1d", "");
    original.output_of("produce aged -k key --timestamp -3d", "kept\n");
    write_versions(&original, "");
    server.stop_with(Signal::SIGTERM);
    assert!(Command::new("cp").arg("-a").arg(&original.path).arg(&dir.path).status().unwrap().success());
    assert_eq!(write_elsewhere(&dir), "");
    assert_eq!((dir.output_of("consume aged -e", "").as_str(), versions(&dir)), ("kept\n", 3));
    assert!(dir.output_of("configs get topic:aged cleanup.policy", "").contains("compact"));
    assert!(!dir.output_of("verify", "").contains(TOPIC_DEFAULTS_FILE));
}

#[test]
fn commands_do_nothing_that_depends_on_unknown_defaults() {
    let losses: [fn(&Path); 2] =
        [|file| fs::remove_file(file).unwrap(), |file| fs::write(file, "log.").unwrap()];
    for lose in losses {
        let dir = Dir::new();
        let mut server = dir.serve("--set log.cleaner.enable=false --set log.initial.task.delay.ms=3600000");
        dir.output_of("topics create aged --config retention.ms=1d", "");
        dir.output_of("produce aged --timestamp -3d", "kept\n");
        write_versions(&dir, " --config min.cleanable.dirty.ratio=0");
        server.stop_with(Signal::SIGTERM);
        lose(&dir.path.join(TOPIC_DEFAULTS_FILE));
        let warning = write_elsewhere(&dir);
        assert!(warning.contains("no retention or compaction to aged and 1 other topic"), "{warning}");
        assert_eq!((dir.output_of("consume aged -e", "").as_str(), versions(&dir)), ("kept\n", 3));
        dir.output_of("configs set --execute broker log.cleanup.policy=delete", "");
        dir.output_of("configs set --execute topic:state min.compaction.lag.ms=0 delete.retention.ms=1d", "");
        assert_eq!(write_elsewhere(&dir), "");
        assert_eq!((dir.output_of("consume aged -e", "").as_str(), versions(&dir)), ("", 2));
    }
}

#[test]
fn an_import_older_than_the_retention_is_kept_until_the_remedy() {
    let imports = [
        ("--timestamp-field .ts", "{\"ts\":1000000000}\n{\"ts\":1000000001}\n"),
        ("--timestamp -8d", "1\n2\n"),
        (
            "--json --transactional-id import",
            "{\"value\":\"1\",\"timestamp\":5}\n{\"value\":\"2\",\"timestamp\":6}\n",
        ),
    ];
    for (flags, input) in imports {
        for is_shared in [false, true] {
            let dir = Dir::new();
            dir.output_of("topics create old --config retention.ms=7d", "");
            let _holder = is_shared.then(|| dir.writer("produce other"));
            let import = dir.run(&format!("produce old {flags}"), input).err;
            assert!(import.starts_with("warning: stdin:1: ") && import.lines().count() == 1, "{import}");
            let remedy = import.split('\'').nth(1).unwrap().strip_prefix("klamm ").unwrap();
            dir.output_of(remedy, "");
            assert_eq!(dir.output_of("consume old -e", "").lines().count(), 2, "{flags}");
        }
    }
}

#[test]
fn an_import_does_not_keep_earlier_segments() {
    let dir = Dir::new();
    dir.output_of("topics create old --config retention.ms=1d --config segment.ms=1", "");
    dir.output_of("produce old --timestamp -9d", "first\n");
    dir.output_of("produce old --timestamp -8d", "second\n");
    assert_eq!(dir.output_of("consume old -e", ""), "second\n");
}

#[test]
fn an_import_into_a_cluster_warns_only_if_retention_would_delete_it() {
    let dir = Dir::new();
    let server = dir.start("serve --listen 127.0.0.1:0");
    let address = server.line().trim_end().rsplit('=').next().unwrap().to_owned();
    for (topic, config, warns) in [
        ("short", "retention.ms=1d", true),
        ("long", "retention.ms=30d", false),
        ("compacted", "cleanup.policy=compact", false),
        ("stamped", "message.timestamp.type=LogAppendTime", false),
    ] {
        dir.output_of(&format!("topics create {topic} --config {config}"), "");
        let import = dir.run(&format!("produce {topic} -k key --timestamp -20d -b {address}"), "old\n").err;
        let remedy = format!("'klamm configs set topic:{topic} retention.ms=-1 -b {address}'");
        assert_eq!(import.contains(&remedy), warns, "{topic}: {import}");
    }
}

#[test]
fn defaults_from_before_a_run_of_kafka_are_not_applied() {
    let earlier = Dir::new();
    let dir = Dir::new();
    earlier.serve("--set log.retention.ms=1").stop_with(Signal::SIGTERM);
    let of_kafka = Path::new(env!("CARGO_MANIFEST_DIR")).join("testdata/kafka/clean");
    assert!(Command::new("cp").arg("-r").arg(of_kafka).arg(&dir.path).status().unwrap().success());
    fs::copy(earlier.path.join(TOPIC_DEFAULTS_FILE), dir.path.join(TOPIC_DEFAULTS_FILE)).unwrap();
    let records = dir.output_of("consume trimmed -e", "");
    assert_ne!(retention_of(&dir, "trimmed"), "1");
    // The second command finds a registration of klamm.
    for _ in 0..2 {
        write_elsewhere(&dir);
    }
    assert!(!records.is_empty() && dir.output_of("consume trimmed -e", "") == records);
}

#[test]
fn commands_do_not_apply_the_defaults_of_a_start_that_lacked_its_settings() {
    let dir = Dir::new();
    let mut server =
        dir.serve("--set log.cleanup.policy=compact,delete --set log.initial.task.delay.ms=3600000");
    dir.output_of("topics create state --config retention.ms=1d", "");
    dir.output_of("produce state -k key --timestamp -3d", "kept\n");
    server.stop_with(Signal::SIGTERM);
    dir.serve("--set log.initial.task.delay.ms=3600000").stop_with(Signal::SIGTERM);
    assert!(write_elsewhere(&dir).contains("commands apply no retention or compaction to state"));
    assert_eq!(versions(&dir), 1);
}

#[test]
fn a_start_warns_of_each_retention_that_falls_whichever_key_sets_it() {
    let dir = Dir::new();
    let starts = [
        ("hours=168 ms=-1", None),
        ("hours=168", Some("log.retention.ms=-1, but this start has log.retention.hours=168")),
        ("minutes=10080", None),
        ("minutes=60", Some("log.retention.minutes=10080, but this start has log.retention.minutes=60")),
        ("hours=2 bytes=9", Some("log.retention.bytes=-1, but this start has log.retention.bytes=9")),
    ];
    for (settings, warning) in starts {
        let flags: String = settings.split(' ').map(|it| format!("--set log.retention.{it} ")).collect();
        let log = dir.serve(&flags).stop_with(Signal::SIGTERM).err;
        assert_eq!(log.matches("was last ").count(), usize::from(warning.is_some()), "{log}");
        assert!(log.contains(warning.unwrap_or_default()), "{log}");
    }
}
