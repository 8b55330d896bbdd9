//! Damages a directory as disks and people do, and then runs the commands that klamm's messages suggest. No reader changes the
//! wreck. Within three steps, a directory verifies and takes writes, and has every intact committed record at its offset, unless
//! klamm has named that offset.

mod cases;
mod harms;
mod original;
mod rescue;

use std::collections::BTreeMap;
use std::time::{Duration, Instant, SystemTime};

use harms::Wreck;
use original::Original;

use super::shell::Shell;
use super::{LONG_RUN_MINUTES, binary, variable};
use crate::support::random::{Random, sampled};

/// The wrecks of the seeds below this are known to pass.
const SAMPLE_SEEDS: usize = 60;

/// It continues after a failure, because one fault would hide all others.
fn run_wrecks(wrecks: impl Iterator<Item = Wreck>) {
    let mut shell = Shell::start(&binary());
    let original =
        Original::write(&mut shell).unwrap_or_else(|it| panic!("{}{}", shell.script(), it.details));
    let (setup, length) = (shell.script(), shell.script_length());
    let mut failed = BTreeMap::<String, Vec<u64>>::new();
    let mut count = 0;
    for wreck in wrecks {
        count += 1;
        shell.truncate_script(length);
        let Err(violation) =
            wreck.cause(&mut shell).and_then(|()| rescue::run(&mut shell, &original, &wreck))
        else {
            continue;
        };
        let script = shell.script();
        let details: String = violation.details.lines().map(|line| format!("# {line}\n")).collect();
        eprintln!("FAILED with KLAMM_SEED={} KLAMM_MODEL_CASES=1, {}", wreck.seed, violation.summary());
        eprintln!("{}{details}", &script[setup.len()..]);
        failed.entry(violation.summary()).or_default().push(wreck.seed);
    }
    eprintln!("{count} wrecks");
    assert!(failed.is_empty(), "the faults and their seeds: {failed:?}\nEach script begins with:\n{setup}");
}

#[test]
fn the_advice_leads_out_of_a_sample_of_wrecks() {
    let seeds = (0..SAMPLE_SEEDS as u64).cycle().skip(Random::new().below(SAMPLE_SEEDS));
    run_wrecks(Wreck::reported().into_iter().chain(seeds.take(sampled(2, SAMPLE_SEEDS)).map(Wreck::of_seed)));
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn the_advice_leads_out_of_wrecks_in_a_long_run() {
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    let end = Instant::now()
        + Duration::from_secs(variable("KLAMM_MODEL_MINUTES").unwrap_or(LONG_RUN_MINUTES) * 60);
    let seeds = (variable("KLAMM_SEED").unwrap_or_else(now)..)
        .take(variable("KLAMM_MODEL_CASES").unwrap_or(u64::MAX) as usize);
    run_wrecks(seeds.take_while(|_| Instant::now() < end).map(Wreck::of_seed));
}
