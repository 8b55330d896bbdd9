//! Workloads whose records are acknowledged through the journal, with retired files, truncations, deletions and kills. A reader must
//! find every acknowledged batch before the recovery.

use klamm_storage::Checkpoint;
use klamm_storage::journal::Retirement;

use super::run::Run;

const NAMES: [&str; 2] = ["t-0", "u-3"];

fn round(run: &mut Run) {
    NAMES.into_iter().for_each(|name| run.append(name, 2));
    run.journal(&NAMES);
}

fn begin(run: &mut Run) {
    NAMES.into_iter().for_each(|name| run.create(name));
    round(run);
    round(run);
}

/// Through rolls, elections and transactions.
pub fn acknowledgements(run: &mut Run) {
    begin(run);
    for count in 0..5 {
        run.append_of("t-0", 3, 7, true);
        round(run);
        run.end("t-0", 7, count % 2 == 0);
        run.journal_while(&NAMES, |run| run.append("t-0", 1));
        match count {
            1 => run.elect("t-0"),
            2 => run.flush_requested(),
            3 => run.checkpoint(Checkpoint::RecoveryPoint),
            _ => {}
        }
    }
}

pub fn files(run: &mut Run) {
    begin(run);
    for retirement in [Retirement::Reuse, Retirement::Reuse, Retirement::Remove] {
        run.retire_while("t-0", retirement, round);
        round(run);
    }
    run.retire_while("t-0", Retirement::Remove, |_| ());
    round(run);
    run.stop();
}

pub fn truncations(run: &mut Run) {
    begin(run);
    round(run);
    run.truncate("t-0", run.end_of("t-0") - 2);
    round(run);
    round(run);
    run.append("t-0", 2);
    run.journal_while(&NAMES, |run| run.truncate("t-0", run.end_of("t-0") - 4));
    round(run);
    round(run);
    run.retire_while("t-0", Retirement::Remove, |run| run.truncate("u-3", 4));
    run.truncate("t-0", 0);
    round(run);
    round(run);
    run.truncate_fully("u-3", run.end_of("u-3") + 10);
    round(run);
}

pub fn deletions(run: &mut Run) {
    begin(run);
    run.delete("t-0");
    run.create("t-0");
    round(run);
    round(run);
    run.roll("u-3");
    run.delete_records("u-3", run.end_of("u-3"));
    run.retain("u-3");
    round(run);
    run.pass(2_000);
    round(run);
}

/// After a kill the segments seem to have everything.
pub fn kills(run: &mut Run) {
    begin(run);
    for _ in 0..2 {
        round(run);
        run.kill();
        run.start();
        round(run);
    }
    round(run);
}
