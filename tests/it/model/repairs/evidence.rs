//! What a copy proves: how far a log had come, and which keys of a compacted one were deleted.

use super::super::user::User;
use super::cases::{ALL, READ, REPAIR};

/// `d` has lost its last four records without a sign. `whole` is a clone of it that has them.
fn with_silent_loss() -> User {
    User::after(
        "seq -f 40.%g 2 | klamm produce t --timestamp -40d -d d; cp -a d short; \
         for age in 20 0; do seq -f $age.%g 2 | klamm produce t --timestamp -${age}d -d d; done; \
         klamm backup safe -d d; mv d whole; cp -a short d",
    )
}

#[test]
fn a_backup_of_the_same_cluster_continues_a_log_that_shows_no_loss_also_after_a_restart() {
    let mut user = with_silent_loss();
    user.serve();
    user.run("kill $broker && wait $broker", 0);
    // Apache Kafka begins an epoch at each start.
    user.run(r"printf '0\n2\n0 0\n1 2\n' > d/t-0/leader-epoch-checkpoint", 0);
    user.run(REPAIR, 0);
    user.sees(&format!("echo new | klamm produce t -d d && {READ}"), &format!("{ALL} new"));
}

#[test]
fn no_other_copy_continues_a_log_that_shows_no_loss() {
    let mut user = with_silent_loss();
    user.run("cp -a safe written; echo x | klamm produce t -d written", 0);
    user.run("klamm restore safe -d moved --execute && klamm backup other -d moved", 0);
    for copy in ["whole", "written", "other", "safe/t-0"] {
        let repair = format!("klamm verify --repair d --from {copy}");
        user.hears(&repair, 0, &["also has offsets from 2 on, which are not taken"]);
        user.sees(READ, "40.1 40.2");
    }
}

#[test]
fn a_backup_does_not_continue_a_log_that_has_new_records_at_the_lost_offsets() {
    let mut user = with_silent_loss();
    user.run("seq 2 | klamm produce t -d d", 0);
    user.hears(REPAIR, 0, &["other records at the offsets from 2 on"]);
    user.sees(READ, "40.1 40.2 1 2");
}

#[test]
fn a_repair_does_not_add_what_a_restore_has_left_out_by_its_time() {
    let mut user = with_silent_loss();
    // The second is the cluster that the backup was made of.
    user.run("klamm topics delete t --execute -d d", 0);
    for dir in ["new", "d"] {
        user.run(&format!("klamm restore safe --until -30d --execute -d {dir}"), 0);
        user.run(&format!("klamm verify --repair {dir} --from safe"), 0);
        user.sees(&format!("klamm consume t -e -d {dir}"), "40.1 40.2");
    }
    user.run("cp -a new later; echo x | klamm produce t -d later; klamm backup newer -d later", 0);
    user.sees("klamm verify --repair new --from newer > /dev/null; klamm consume t -e -d new", "40.1 40.2 x");
}

#[test]
fn a_command_with_its_directories_swapped_does_not_continue_the_backup() {
    let mut user = with_silent_loss();
    user.run("klamm backup early -d d; cp -a early before", 0);
    for copy in ["whole", "safe"] {
        user.hears(&format!("klamm verify --repair early --from {copy}"), 0, &["early has lost nothing"]);
    }
    user.run("diff -r early before", 0);
}

#[test]
fn a_repair_of_a_lost_end_warns_that_shipped_lines_may_be_there_twice() {
    let mut user = User::after(
        "for age in 40 0; do echo $age | klamm produce u --timestamp -${age}d -d d; done; \
         echo a > app.log; klamm produce t app.log --resume -d d; klamm backup safe -d d",
    );
    user.run("rm d/t-0/0* d/u-0/*1.*; klamm verify --repair d", 0);
    let said = user.run(REPAIR, 0).stderr;
    let warnings = Vec::from_iter(said.lines().filter(|line| line.contains("there twice")));
    assert!(matches!(warnings[..], [only] if only.contains("d/t-0")), "{said}");
}

const COMPACTED: &str = "klamm topics create t --config cleanup.policy=compact --config segment.ms=1 --config min.cleanable.dirty.ratio=0 -d d";

#[test]
fn an_older_backup_fills_a_compacted_log_except_for_the_keys_that_it_knows_to_be_deleted() {
    let mut user = User::after(&format!(
        r"{COMPACTED} && printf 'kept:v\ngone:v\n' | klamm produce t -K: -d d && klamm backup safe -d d"
    ));
    // A backup does not compact, so it has both the value and its tombstone.
    user.run("echo gone: | klamm produce t -K: -Z -d d && klamm backup safe -d d", 0);
    user.run("for v in 1 2 3; do echo x:$v | klamm produce t -K: -d d; done; rm -r d/t-0", 0);
    user.hears(REPAIR, 3, &["deleted keys can return", "offsets 3 to 5 stay lost"]);
    user.sees(
        &format!(r"echo y:v | klamm produce t -K: -d d && {READ} -f '%o=%k\n' | grep -v 2=gone"),
        "0=kept 6=y",
    );
}
