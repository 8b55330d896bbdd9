//! An only replica has lost its folder, or its disk.

use super::super::user::{ONE_PARTITION_EACH, User};
use super::cases::{ALL, READ, REPAIR, with_backup};

#[test]
fn a_lost_folder_is_repaired_in_place_and_a_copy_can_fill_it_later() {
    let mut user = with_backup();
    user.run("klamm topics create empty -d d; rm -r d/t-0 d/empty-0", 0);
    for (line, code) in [("klamm verify d", 3), ("echo x | klamm produce t -d d", 1)] {
        let said = user.run(line, code).stderr;
        assert!(said.contains("Without a copy, 'klamm verify --repair d'"), "{said}");
        assert!(!said.contains("klamm restore") && !said.contains("checkpoint"), "{said}");
    }
    user.hears(
        "klamm verify --repair d",
        0,
        &["given up records in d/t-0. 'klamm verify --repair d --from COPY'"],
    );
    user.sees(&format!(r"echo new | klamm produce t -d d && {READ} -f '%o\n'"), "6");
    user.hears(REPAIR, 0, &["Records that were trimmed"]);
    user.sees(READ, &format!("{ALL} new"));
}

#[test]
fn a_lost_folder_whose_records_were_all_trimmed_keeps_its_offsets() {
    let mut user = User::after("seq 6 | klamm produce t -d d; klamm offsets trim t:0=6 --execute -d d");
    user.run(
        r"printf '0\n1\nt 0 6\n' > d/log-start-offset-checkpoint; rm -r d/t-0; klamm verify --repair d",
        0,
    );
    user.sees(&format!(r"echo new | klamm produce t -d d && {READ} -f '%o\n'"), "6");
}

#[test]
fn a_backup_gives_groups_their_offsets_back_by_the_commands_that_the_repair_names() {
    let mut user = with_backup();
    user.run("klamm groups reset g t --to 4 --execute -d d && klamm backup safe -d d", 0);
    let export = "klamm groups export --all -d safe";
    let reset = "klamm groups reset GROUP --from-file FILE --execute -d d";
    user.hears(&format!("rm -r d/__consumer_offsets-*; {REPAIR}"), 3, &[export, reset]);
    user.run(&format!("{export} > FILE && {}", reset.replace("GROUP", "g")), 0);
    user.sees("klamm consume t -g g -e -d d", "0.1 0.2");
}

/// Each of `a` and `z` has one partition of `t`, with two records, of which `safe` has the first. `t-0` is in `a`.
fn with_two_disks() -> User {
    let mut user = User::after("true");
    let flags = format!("-d z --topic t:2 {ONE_PARTITION_EACH}");
    user.0.start_broker("broker", "a", &flags).unwrap_or_else(|it| panic!("{}", it.details));
    user.run(
        "write() { for p in 0 1; do echo $1$p | klamm produce t -p $p -b $broker_address; done; }; \
         write old && klamm backup safe -b $broker_address && write new && kill $broker && wait $broker",
        0,
    );
    user.run("test -e a/t-0 && test -e z/t-1", 0);
    user
}

#[test]
fn the_advice_for_several_disks_creates_no_folder_that_may_be_on_another_and_rescues_a_lost_one() {
    let mut user = with_two_disks();
    user.hears("mv a/t-0 z; klamm verify --repair a", 3, &["name all log directories"]);
    user.run("test ! -e a/t-0 && mv z/t-0 a && mkdir empty", 0);

    let said = user.run("klamm verify a empty", 1).stderr;
    assert!(said.contains("--partial") && !said.contains("before both"), "{said}");
    user.run("klamm restore a -d new --execute --partial", 3);
    user.run("klamm verify --repair new --from safe", 0);
    user.sees("klamm consume t -e -d new | sort", "new0 old0 old1");

    // Without the metadata log, nothing shows that the topic had a further partition.
    user.run("rm -r a/__cluster_metadata-0; klamm restore a -d bare --execute --partial", 0);
    let (repair, alter) =
        ("klamm verify --repair bare --from safe", "klamm topics alter t -p 2 --execute -d bare");
    user.hears(repair, 0, &[alter]);
    user.sees(
        &format!("({alter} && {repair}) > /dev/null && klamm consume t -e -d bare | sort"),
        "new0 old0 old1",
    );
}

#[test]
fn a_partial_restore_leaves_the_offsets_of_a_lost_folder_for_a_backup_to_fill() {
    let mut user = with_backup();
    user.run("mv d wreck; rm -r wreck/t-0", 0);
    user.hears("klamm restore wreck -d d --execute --partial", 3, &["t-0: offsets 0 to 5 are lost"]);
    user.run(&format!("echo new | klamm produce t -d d && {REPAIR}"), 0);
    user.sees(READ, &format!("{ALL} new"));
}
