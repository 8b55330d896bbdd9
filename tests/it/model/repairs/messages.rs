//! A rescue says little, and what it says leads on.

use super::super::binary;
use super::super::shell::Shell;
use super::super::user::User;
use super::cases::{REPAIR, with_backup};

#[test]
fn a_restore_into_the_damaged_original_names_the_repair() {
    let mut user = with_backup();
    user.run(r"echo new | klamm produce t -d d; sed -i 's/20\.2/20.X/' d/t-0/*2.log", 0);
    for flags in ["", "--produce"] {
        let words = ["the topic that the backup was made of", REPAIR, "'--as'"];
        user.hears(&format!("klamm restore safe -d d {flags}"), 1, &words);
    }
    user.run(REPAIR, 0);
    let said = user.run(REPAIR, 0).stderr;
    assert!(said.contains("d has lost nothing") && !said.contains("restore"), "{said}");
}

#[test]
fn each_kind_of_routine_note_takes_one_line_except_in_json() {
    let mut user = User::after("true");
    user.serve();
    user.run("klamm topics create t -p 3 $at", 0);
    user.run("for p in 0 1 2; do echo x | klamm produce t -p $p $at; done; kill -9 $broker; wait", 0);
    user.sees("klamm verify d > said; grep -c ^note said; grep -c 'more of this kind' said", "1 1");
    user.sees("klamm verify d --json | grep -c 't-.*not truncated'", "6");
    user.run("touch d/t-{0,1}/a.kept; klamm verify --repair d > said", 0);
    user.run("touch d/t-{0,1}/00000000000000000099.timerange; klamm verify --repair d >> said", 0);
    user.sees("for words in 'recovered up to' 'time range index' 'no longer need'; do grep -c \"$words\" said; done", "1 1 2");
}

#[test]
fn a_deleted_segment_file_is_one_finding() {
    let mut user = with_backup();
    for base in [0, 2, 4] {
        let found =
            user.run(&format!("rm -rf w; cp -a d w; rm w/t-0/*0{base}.log; klamm verify w"), 3).stdout;
        let findings = Vec::from_iter(found.lines().filter(|line| line.contains(": ")));
        let offsets = format!("offsets {base} to {}", base + 1);
        assert!(matches!(findings[..], [only] if only.contains(&offsets)), "{found}");
    }
}

#[test]
fn verify_says_what_to_name_in_place_of_a_missing_path_or_side() {
    let mut user = with_backup();
    user.hears("klamm verify gone --repair --from safe", 1, &["'klamm restore safe -d gone --execute'"]);
    user.hears("klamm verify d/u-0 --repair --from safe", 1, &["name its log directory"]);
    user.hears("klamm verify d --against safe", 2, &["'-d d'"]);
    user.run("KLAMM_DIR=d klamm verify --against safe", 0);
}

#[test]
fn verify_knows_the_files_that_secure_a_node() {
    let mut user = User::after("true");
    let flags = "--tls --user anna --user ben";
    user.0.start_broker("broker", "d", flags).unwrap_or_else(|it| panic!("{}", it.details));
    user.run("kill $broker && wait $broker && ls d/{authority.pem,cluster.secret,client-ben.properties}", 0);
    user.sees("touch d/mine.pem; klamm verify d | grep -o '^note: [^:]*'", "note: d/mine.pem");
}

#[test]
fn an_unknown_key_is_matched_with_the_middle_of_one_of_klamms_own() {
    User::after("true").hears("klamm serve -d d --set memory.limit=1", 2, &["klamm.memory.limit.bytes"]);
}

#[test]
fn a_repair_on_a_full_disk_is_to_be_repeated_before_a_start() {
    let test = std::thread::current();
    let Some(shell) = Shell::with_small_disk(&binary(), test.name().unwrap()) else { return };
    let mut user = User(shell);
    user.run("seq 9000 | klamm produce t -d disk/d && klamm backup safe -d disk/d && rm disk/d/t-0/*.log", 0);
    let repair = "klamm verify --repair disk/d --from safe";
    let said = user.run(&format!("cat /dev/zero > disk/filler; {repair}"), 1).stderr;
    assert!(said.contains("repeat the repair before the node starts") && !said.contains("restart"), "{said}");
    user.sees(&format!("rm disk/filler; {repair} > /dev/null && klamm count t -d disk/d"), "9000");
}
