//! `--dry-run` asks every command for its preview, which changes no file. Nor do mistakes cost any records.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use super::shell::Shell;
use crate::support::random::{Random, sampled};
use crate::support::tree::{commands, flag};
use crate::support::{Process, Server, eventually_blocking, klamm};

#[test]
fn every_command_with_a_preview_takes_dry_run() {
    let mut count = 0;
    for (path, command) in commands() {
        let dry_run = flag(command, "dry-run");
        // `reassign plan` and `reassign status` are the previews of a reassignment.
        if let Some(execute) = flag(command, "execute").filter(|_| path != "reassign run") {
            assert!(command.get_arg_conflicts_with(dry_run.expect(&path)).contains(&execute), "{path}");
            count += 1;
        }
        if let Some(validate_only) = flag(command, "validate-only") {
            assert_eq!(dry_run, Some(validate_only), "{path}");
            count += 1;
        }
    }
    assert!(count >= 26, "{count}");
}

/// Makes `d`, whose records the next command that writes deletes. Both the cleaner and the retention would do that.
const OVERDUE: &str = "
    klamm topics create grouped --config retention.ms=30d --config cleanup.policy=compact,delete -d d
    seq -f %g:v 300 | klamm produce grouped -K : --timestamp -60d -X batch.size=500 -d d";

fn previews() -> impl Iterator<Item = (i32, &'static str)> {
    let lines = include_str!("previews.txt").lines().filter(|line| !line.starts_with('#'));
    lines.map(|line| (line[..1].parse().unwrap(), &line[2..]))
}

pub(super) fn real_command(preview: &str) -> String {
    match preview.strip_suffix(" --dry-run") {
        Some(line) if line.starts_with("configs ") || line.starts_with("topics alter ") => {
            format!("{line} --execute")
        }
        Some(line) => line.to_owned(),
        None => format!("{preview} --execute"),
    }
}

fn shell_with(setup: &str) -> Shell {
    let shell = Shell::new();
    shell.out("echo line > app.log; seq 3 | klamm produce other -d source");
    shell.out(setup);
    shell
}

/// With something to change for each preview, and overdue records.
fn furnished() -> Shell {
    shell_with(
        "export KLAMM_DIR=d
        klamm topics create grouped --config retention.ms=30d
        klamm topics create compacted --config cleanup.policy=compact
        klamm groups reset g grouped --to 0 --execute
        klamm acls allow anna read topic:grouped
        echo k:v | klamm produce compacted -K : --transactional-id a
        seq 300 | klamm produce grouped --timestamp -60d -X batch.size=500",
    )
}

/// Everything at and below `path`, with the time of its last change and a checksum. A file that was created and removed
/// shows in the time of its directory.
fn state(path: &Path) -> BTreeMap<PathBuf, (i64, i64, u32)> {
    let Ok(found) = path.metadata() else { return BTreeMap::new() };
    let checksum = crc32c::crc32c(&fs::read(path).unwrap_or_default());
    let entries = fs::read_dir(path).into_iter().flatten();
    let mut all: BTreeMap<_, _> = entries.flat_map(|entry| state(&entry.unwrap().path())).collect();
    all.insert(path.to_owned(), (found.ctime(), found.ctime_nsec(), checksum));
    all
}

/// Runs `line` on the directory `d`, and returns its exit code.
#[track_caller]
fn run_without_change(shell: &Shell, line: &str) -> i32 {
    let before = state(&shell.path().join("d"));
    let ended = shell.run(&format!("klamm {line} -d d"));
    assert_eq!(state(&shell.path().join("d")), before, "{line}");
    assert!(!ended.err.contains("a preview cannot"), "{line}: {ended:?}");
    ended.code.unwrap()
}

/// Runs every preview on `d`, and a sample of the real commands on copies. Returns the previews' exit codes.
fn check_previews(shell: &Shell) -> Vec<i32> {
    let mut random = Random::new();
    let mut codes = Vec::new();
    for (_, line) in previews() {
        let code = run_without_change(shell, line);
        // 3 is for damage that was read, whatever the verdict.
        if code != 3 && random.one_in(sampled(10, 1)) {
            let real = real_command(line);
            let ended = shell.run(&format!("rm -rf copy; test ! -e d || cp -a d copy; klamm {real} -d copy"));
            assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
        }
        codes.push(code);
    }
    codes
}

#[test]
fn every_preview_that_takes_a_directory_is_tried() {
    for (path, command) in commands() {
        let Some(dry_run) = flag(command, "dry-run") else { continue };
        // By these names, src/cli/previews.rs takes away the means of writing.
        assert!(["dry_run", "validate_only"].contains(&dry_run.get_id().as_str()), "{path}");
        assert!(flag(command, "execute").is_none_or(|execute| execute.get_id() == "execute"), "{path}");
        if flag(command, "dir").is_some_and(|dir| !dir.is_hide_set()) {
            let is_tried = previews().any(|(_, line)| line.starts_with(&format!("{path} ")));
            assert!(is_tried, "previews.txt lacks '{path}'");
        }
    }
}

#[test]
fn no_preview_deletes_overdue_records() {
    let shell = furnished();
    for ((expected, line), code) in previews().zip(check_previews(&shell)) {
        assert_eq!(code, expected, "{line}");
    }
    assert_eq!(shell.out("klamm topics create new -d d; klamm count grouped -d d"), "0");
}

#[test]
fn no_preview_recovers_a_killed_and_damaged_directory() {
    let shell = furnished();
    let segment = "d/grouped-0/00000000000000000000.log";
    shell.out(&format!(
        "rm d/.*cleanshutdown; printf '0\\n0\\n' > d/recovery-point-offset-checkpoint
        printf X | dd of={segment} bs=1 seek=700 conv=notrunc; printf torn >> {segment}"
    ));
    check_previews(&shell);
    let warnings = shell.run("klamm topics create new --dry-run -d d").err;
    assert!(warnings.contains("the real command would log: "), "{warnings}");
}

#[test]
fn no_preview_changes_a_directory_of_apache_kafka() {
    for name in sampled(&["release-4.4"][..], &["release-4.4", "clean", "killed", "cluster-node"]) {
        check_previews(&shell_with(&format!(
            "cp -r '{}/testdata/kafka/{name}' d",
            env!("CARGO_MANIFEST_DIR")
        )));
    }
}

#[test]
fn no_preview_creates_a_directory() {
    check_previews(&shell_with(""));
}

/// Serves `d` without periodic work.
fn serve(shell: &Shell, setting: &str) -> Server {
    let timers = [
        "log.initial.task.delay.ms",
        "replica.high.watermark.checkpoint.interval.ms",
        "log.flush.offset.checkpoint.interval.ms",
        "log.flush.start.offset.checkpoint.interval.ms",
    ];
    let mut command = klamm();
    command.current_dir(shell.path()).args(["serve", "-d", "d", "--listen", "127.0.0.1:0", "--set", setting]);
    Server::of(command.args(timers.map(|key| format!("--set={key}=3600000"))))
}

#[test]
fn previews_give_the_same_verdicts_beside_a_broker() {
    let shell = furnished();
    let _broker = serve(&shell, "log.cleaner.threads=0");
    for (expected, line) in previews() {
        assert_eq!(run_without_change(&shell, line), expected, "{line}");
    }
}

#[test]
fn a_running_broker_judges_a_preview_by_its_settings_and_creates_no_topic_for_it() {
    let shell = shell_with("klamm topics create other -d d");
    let _broker = serve(&shell, "delete.topic.enable=false");
    assert_eq!(run_without_change(&shell, "topics delete other"), 1);
    assert_eq!(run_without_change(&shell, "restore source --produce"), 0);
}

#[test]
fn a_rejected_change_applies_no_retention() {
    let shell = shell_with(OVERDUE);
    for line in [
        "configs set topic:grouped retention=-1",
        "topics create grouped",
        "restore source other --as grouped --execute",
        "produce grouped < app.log",
        "produce grouped missing.log --resume",
        "consume missing -g g -e",
    ] {
        shell.run(&format!("klamm {line} -d d")).failed(1);
        assert_eq!(shell.out("klamm count grouped -d d"), "300", "{line}");
    }
    // A program with a bad line in every run must not fill the disk.
    shell.run(r#"printf '{"value":"v"}\nbad\n' | klamm produce new --json -d d"#).failed(1);
    assert_eq!(shell.out("klamm count grouped -d d"), "0");
}

#[test]
fn a_rejected_change_asks_no_other_command_to_apply_retention() {
    let shell = shell_with(OVERDUE);
    let _holder =
        Process::with_input(klamm().current_dir(shell.path()).args(["produce", "new", "-d", "d"]), "a\n");
    eventually_blocking("the holder's topic", || shell.path().join("d/new-0").exists().then_some(()));
    shell.run("klamm configs set topic:grouped retention=-1 -d d").failed(1);
    assert_eq!(shell.out("klamm count grouped -d d"), "300");
}

#[test]
fn a_usage_error_opens_nothing_for_writing() {
    let shell = shell_with(OVERDUE);
    for line in [
        "configs set topic:grouped retention.ms=1 retention.ms=2",
        "topics create new --dry-run --execute",
        "topics create new -X request.timeout.ms=x",
        "produce grouped --wait --audit a/b",
        "produce grouped --audit counts --schema s --schemas ftp://",
        "consume grouped --audit counts -o nowhere",
        "consume '^(' -g g --audit counts",
        "bench latency grouped --end-to-end --record-size 1",
        "bench produce grouped -X request.timeout.ms=x",
    ] {
        assert_eq!(run_without_change(&shell, line), 2, "{line}");
    }
}
