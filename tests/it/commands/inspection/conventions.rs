//! Rules that hold in several commands: the exit code for damage, `KLAMM_DIR`, and a command without its `list`.

use std::fs;

use super::{WorkingDir, segment};
use crate::support::{CommandOutput, Server, run, run_with_input};

fn klamm(cwd: &WorkingDir, line: &str) -> CommandOutput {
    cwd.klamm(&Vec::from_iter(line.split(' ')))
}

/// The directory `d`, with three batches in the topic `w`.
fn filled() -> WorkingDir {
    let cwd = WorkingDir::new();
    for word in ["one", "two", "six"] {
        run_with_input(&mut cwd.command(&["produce", "w", "-d", "d"]), word).succeeded();
    }
    cwd
}

#[test]
fn a_corrupt_batch_gives_3_and_with_another_failure_1() {
    let cwd = filled();
    let mut log = fs::read(cwd.path(&segment("d/w-0", 0))).unwrap();
    log[138] = b'X';
    cwd.save(&segment("d/w-0", 0), log);
    for line in
        ["verify -d d w", "dump-segment -d d w", "dump-segment --summary -d d w", "backup safe -d d w"]
    {
        klamm(&cwd, line).failed(3);
        klamm(&cwd, &format!("{line} gone")).failed(1);
    }
    let source = Server::of(&mut cwd.command(&["serve", "-d", "d", "--listen", "127.0.0.1:0"]));
    let target = Server::start(&[]);
    let (source, target) = (source.address(), target.address());
    for line in [
        format!("backup served -b {source}"),
        format!("mirror run --once --from {source} -b {target}"),
        format!("mirror promote --execute --from {source} -b {target}"),
    ] {
        assert!(klamm(&cwd, &line).failed(3).contains("w-0"), "{line}");
    }
    assert_eq!(klamm(&cwd, &format!("mirror status --json -b {target}")).json()[0]["state"], "mirror");
}

#[test]
fn a_journal_of_junk_is_damage_and_is_reported_once() {
    let cwd = filled();
    let journal = "d/klamm-0.journal";
    cwd.save(journal, [0; 100]);
    cwd.klamm(&["dump-segment", journal]).succeeded();
    for length in [100, 10_000] {
        cwd.save(journal, vec![b'j'; length]);
        cwd.klamm(&["dump-segment", journal]).failed(3);
    }
    for path in ["d", "d/w-0"] {
        let verified = cwd.klamm(&["verify", path]);
        verified.failed(3);
        assert_eq!((verified.out + &verified.err).matches("of the journal are damaged").count(), 1, "{path}");
    }
}

#[test]
fn the_variable_names_the_directory_of_transactions() {
    let cwd = filled();
    run_with_input(&mut cwd.command(&["produce", "w", "--transactional-id", "x", "-d", "d"]), "ten")
        .succeeded();
    for line in ["transactions list --json", "transactions producers w --json"] {
        let listed = run(cwd.command(&Vec::from_iter(line.split(' '))).env("KLAMM_DIR", "d")).succeeded();
        assert_eq!(listed, klamm(&cwd, &format!("{line} -d d")).succeeded());
        assert!(!listed.is_empty(), "{line}");
    }
}

#[test]
fn a_command_without_a_subcommand_lists() {
    let cwd = filled();
    klamm(&cwd, "groups reset g w --to earliest --execute -d d").succeeded();
    for noun in ["topics", "groups", "transactions", "users", "quotas"] {
        let listed = klamm(&cwd, &format!("{noun} list -d d --json")).succeeded();
        for line in
            [format!("{noun} -d d --json"), format!("{noun} --json -d d"), format!("-d d {noun} --json")]
        {
            assert_eq!(klamm(&cwd, &line).succeeded(), listed, "{line}");
        }
    }
    assert_eq!(run(cwd.command(&["topics"]).env("KLAMM_DIR", "d")).succeeded(), "w\n");
    assert_eq!(klamm(&cwd, "topics w* -d d").succeeded(), "w\n");
    assert!(klamm(&cwd, "topics -h").succeeded().contains("Commands:"));
    assert!(klamm(&cwd, "topics -d d --timeout soon").failed(2).contains("soon"));
    for line in ["topics lsit -d d", "topics -d d delte w", "topics --create -d d"] {
        klamm(&cwd, line).failed(2);
    }
}
