//! Damages a directory as disks and people do, and then runs the commands that klamm's messages suggest. A record that is intact in
//! any copy the user has is never lost through something that klamm does or advises; `rule` has the details.
//!
//! A node is damaged in up to four ways. Within three steps, a directory must verify and take writes; an abort that klamm refuses is
//! no step. Failures are not shrunk.
//!
//! | A seed chooses | From |
//! |---|---|
//! | The node | Standalone or tiered, and stopped or killed; or one of three nodes of a stopped cluster |
//! | Harms | Changed bytes, zeroed pages, cut and missing files, older folders, segments that were copied in, a lost marker, a kill during the cleaner's swap, a copy of a running node, and one that was updated without deleting |
//! | Up to two copies | A backup in a directory or a bucket, the node's files at one moment or while it ran, and other replicas. A local copy of a standalone node may be corrupt too. |
//!
//! Besides that rule:
//!
//! - No reader changes the wreck. No copy, tier or target of a restore loses a record.
//! - A record may stay in a copy for a reason, as when a new record has its offset. That needs a message with the offset, except for
//!   a lost end above both checkpoints after a kill, and for a foreign segment that recovery has indexed, that hides a tiered one, or
//!   that makes the repair refuse a copy.
//! - Half of the users with a backup repair from it unasked after a kill, and must then get a lost end back too.
//! - No aborted record is read, and no trimmed one returns without a warning.
//! - After a replica has rejoined, all three have every record.
//!
//! A run counts the harms that changed a file, the copies from which a record returned, and the replicas that rejoined. If one kind is
//! missing when its time is up, a long run goes on with wrecks that can have it, and fails if those do not either. It demands nothing
//! if `KLAMM_MODEL_CASES` or `KLAMM_MODEL_WITH` limits it. Swaps and live copies are assembled from
//! snapshots of a real node. `tests/it/storage/compaction/readers.rs` covers a rename between any two calls of a reader.

mod advice;
mod cases;
mod copies;
mod harms;
mod original;
mod plan;
mod replica;
mod rescue;
mod rule;
mod tally;

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use original::Original;
use plan::{Setting, Wreck};
use tally::Tally;

use super::shell::Shell;
use super::{LONG_RUN_MINUTES, binary, variable};
use crate::support::random::{Random, is_whole};

/// The wrecks of the seeds below this are known to pass.
const SAMPLE_SEEDS: usize = 60;
/// Some effects need one wreck in thirty, so a slow machine misses one by chance.
const FURTHER_WRECKS_MAX: usize = 40;

/// It continues after a failure, because one fault would hide all others.
fn run_wrecks(mut next: impl FnMut(&Tally) -> Option<Wreck>) -> Tally {
    let mut originals = BTreeMap::new();
    let mut failed = BTreeMap::<String, Vec<String>>::new();
    let mut tally = Tally::default();
    while let Some(wreck) = next(&tally) {
        let (shell, original) = originals.entry(wreck.setting).or_insert_with(|| set_up(wreck.setting));
        let length = shell.script_length();
        tally.wrecks += 1;
        let outcome = match wreck.setting {
            Setting::Cluster => replica::run(shell, original, &wreck, &mut tally),
            Setting::Standalone | Setting::Tiered => rescue::run(shell, original, &wreck, &mut tally),
        };
        let Err(violation) = outcome else {
            shell.truncate_script(length);
            continue;
        };
        let details: String = violation.details.lines().map(|line| format!("# {line}\n")).collect();
        eprintln!(
            "FAILED with {}, {}\n{}# {wreck:?}\n{details}",
            wreck.name,
            violation.summary(),
            shell.script()
        );
        failed.entry(violation.summary()).or_default().push(wreck.name);
        // Its shell may still run a command or a node.
        originals.remove(&wreck.setting);
    }
    eprintln!("{tally}");
    assert!(failed.is_empty(), "the faults and their seeds: {failed:#?}");
    tally
}

fn set_up(setting: Setting) -> (Shell, Original) {
    let mut shell = Shell::start(&binary());
    let original =
        Original::write(&mut shell, setting).unwrap_or_else(|it| panic!("{}{}", shell.script(), it.details));
    (shell, original)
}

#[test]
fn the_advice_leads_out_of_a_sample_of_wrecks() {
    let mut reported = Wreck::reported();
    let mut seeded = Vec::from_iter((0..SAMPLE_SEEDS as u64).map(Wreck::of_seed));
    if !is_whole() {
        let mut random = Random::new();
        // Each setting needs its own original.
        let setting = seeded[random.below(seeded.len())].setting;
        for wrecks in [&mut reported, &mut seeded] {
            wrecks.retain(|wreck| wreck.setting == setting);
            wrecks.sort_by_cached_key(|_| random.next());
            wrecks.truncate(if setting == Setting::Cluster { 1 } else { 2 });
        }
    }
    let mut wrecks = reported.into_iter().chain(seeded);
    run_wrecks(|_| wrecks.next());
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn the_advice_leads_out_of_wrecks_in_a_long_run() {
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    let end = Instant::now()
        + Duration::from_secs(variable("KLAMM_MODEL_MINUTES").unwrap_or(LONG_RUN_MINUTES) * 60);
    let cases = variable("KLAMM_MODEL_CASES");
    let with = std::env::var("KLAMM_MODEL_WITH").unwrap_or_default();
    let seeds = variable("KLAMM_SEED").unwrap_or_else(now)..;
    let is_chosen = |wreck: &Wreck| with.split(',').all(|word| format!("{wreck:?}").contains(word));
    let mut wrecks =
        seeds.map(Wreck::of_seed).take_while(|_| with.is_empty() || Instant::now() < end).filter(is_chosen);
    let needs_all_effects = cases.is_none() && with.is_empty();
    let mut further = 0..FURTHER_WRECKS_MAX;
    let tally = run_wrecks(|tally| {
        if Instant::now() < end && cases.is_none_or(|cases| (tally.wrecks as u64) < cases) {
            return wrecks.next();
        }
        let absent = tally.absent();
        if !needs_all_effects || absent.is_empty() || further.next().is_none() {
            return None;
        }
        wrecks.find(|wreck| absent.iter().any(|effect| effect.may_occur_in(wreck)))
    });
    if needs_all_effects {
        assert_eq!(tally.absent(), [], "these never took effect");
    }
}
