//! Generated histories of what users do, run with the real binary on real directories. After each step, every reader is
//! compared with a model, by the rule in `check`. While no process writes, all readers of the files must also show the same records.
//! `docs/internals/testing.md` has the commands.
//!
//! | | |
//! |---|---|
//! | Steps | `produce` (plain, keyed, compressed, old timestamps, transactions, CSV, JSON arrays), also left running, signalled or suspended; shipping rotated files, also killed; `transactions terminate`; groups and cursors; filling the metadata log; creating, altering, trimming and deleting topics; `erase`; `serve` with varied settings and short periods; a power failure under a busy broker; damage to segments and indexes; putting files back; `verify --repair`; moving and copying the directory |
//! | Readers | `consume` (plain, with `--skip-damaged`, by path, with `-g`, with `-b`, with a pattern and `--cursor`, with `--csv`, with `--jq`), `tail`, `count`, `get` (also `--table`), `dump-segment -f`, `verify` (in a whole run also `--against --records`), `topics list` (also `-l`) |
//!
//! Readers that write, or need a broker, use a copy of an idle directory. The test causes no damage that the files cannot show: a
//! gap in a compacted log, or a loss beyond the last clean shutdown, which looks like a torn write.
//!
//! The model accepts three things that the rule would not:
//!
//! - A torn last batch is reported only by the writer that removes it.
//! - A gap that is read with `-b` is reported only in the broker's log.
//! - `dump-segment` prints trimmed records that are still in a file.
//!
//! Each history has its own seed. A failure prints that seed and a bash script, which `proptest-state-machine` has shrunk. The run
//! then continues, and shrinks only the first failure of each kind.
//!
//! | Variable | Meaning |
//! |---|---|
//! | `KLAMM` | The binary, also in a printed script. Default: the one that cargo built. |
//! | `KLAMM_SEED` | The seed of the first history; the others count up from it |
//! | `KLAMM_MODEL_CASES`, `KLAMM_MODEL_MINUTES` | The number of histories; the duration of the long run (10) |
//! | `KLAMM_MODEL_STEPS` | Only these kinds of step, from `KINDS` in `steps`, as in `create,transaction,damage,repair`. A seed then gives another history. |
//! | `KLAMM_MODEL_WITH` | Skips the seeds whose histories lack steps that begin so, in this order, as in `Backup,Trim,Tier(Frees`. For wrecks, words of the plan that a failure prints, as in `Tiered,LiveCopy`. |
//! | `KLAMM_MODEL_READERS` | Only `consume` and these readers, named as in a failure and separated by commas |
//! | `KLAMM_MODEL_SOURCE`, `KLAMM_MODEL_KCAT` | For copies: the address of a running source, and a kcat that reads in place of `klamm consume` |
//! | `KLAMM_MODEL_SHRINK_SECONDS` | The limit for shrinking one failure (180) |
//!
//! To add a command that changes a directory, add a variant to `Step` and a row to `KINDS`. In `world`, run its shell line and tell
//! the model what it changed; `World::write` does both. A step that does not apply must do nothing, so that shrinking can remove any
//! other. To add a reader that prints a whole topic, add a row to `WHOLE_TOPIC` in `readers`. Another reader calls `Reading::check`
//! with the records that it selects.

mod check;
mod closed_logs;
mod copies;
mod damage;
mod disasters;
mod erasing;
mod imports;
mod log_ends;
mod log_files;
mod overtaking;
mod positions;
mod power;
mod programs;
mod readers;
mod repairs;
mod segments;
mod shell;
mod shippers;
mod small_disks;
mod state;
mod steps;
mod times;
mod user;
mod world;
mod wrecks;
mod writers;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant, SystemTime};

use proptest::strategy::{Strategy, ValueTree};
use proptest::test_runner::{Config, RngSeed, TestRunner};
use proptest_state_machine::ReferenceStateMachine;

use check::Violation;
use state::Settings;
use steps::{Plan, Route, Step};
use world::World;

use crate::support::random::{Random, sampled};

const STEPS: RangeInclusive<usize> = 8..=20;
const SAMPLE_SEEDS: [u64; 4] = [1, 2, 3, 4];
const LONG_RUN_MINUTES: u64 = 10;
const SHRINKING_SECONDS: u64 = 180;

struct Failure {
    violation: Violation,
    script: String,
    steps_run: usize,
    /// Failures with the same title count as one.
    title: String,
}

/// The first state, the steps, and how many of them were run.
type History<P> = (
    <P as ReferenceStateMachine>::State,
    Vec<<P as ReferenceStateMachine>::Transition>,
    Option<Arc<AtomicUsize>>,
);

/// Runs a history, with only these readers.
type Run<P> = fn(&[<P as ReferenceStateMachine>::Transition], Option<&str>) -> Option<Failure>;

fn variable(name: &str) -> Option<u64> {
    Some(std::env::var(name).ok()?.parse().unwrap_or_else(|_| panic!("{name} is not a number")))
}

fn binary() -> PathBuf {
    let path = std::env::var("KLAMM").ok().or(option_env!("CARGO_BIN_EXE_klamm").map(str::to_owned));
    Path::new(&path.expect("KLAMM names the binary")).canonicalize().expect("the binary exists")
}

/// The name of an enum's variant.
fn variant(value: &impl Debug) -> String {
    format!("{value:?}").chars().take_while(char::is_ascii_alphabetic).collect()
}

fn run(steps: &[Step], readers: Option<&str>) -> Option<Failure> {
    let mut world = World::new(&binary(), readers);
    let (index, violation) =
        steps.iter().enumerate().find_map(|(index, step)| Some((index, world.step(step).err()?)))?;
    let harm = world.saved.last().map_or(String::new(), |saved| format!(" with {}", variant(&saved.harm)));
    let served = if world.model.is_served { " while served" } else { "" };
    let title = format!("after {}{harm}{served}: {}", variant(&steps[index]), violation.summary());
    Some(Failure { violation, script: world.shell.script(), steps_run: index + 1, title })
}

fn history<P: ReferenceStateMachine + 'static>(seed: u64) -> impl ValueTree<Value = History<P>> {
    let mut runner = TestRunner::new(Config { rng_seed: RngSeed::Fixed(seed), ..Config::default() });
    P::sequential_strategy(STEPS).new_tree(&mut runner).unwrap()
}

/// Whether the history has the steps that `KLAMM_MODEL_WITH` names, in that order.
fn is_wanted<P: ReferenceStateMachine + 'static>(seed: u64) -> bool {
    let Ok(wanted) = std::env::var("KLAMM_MODEL_WITH") else { return true };
    let mut steps = history::<P>(seed).current().1.into_iter();
    wanted.split(',').all(|start| steps.any(|step| format!("{step:?}").starts_with(start)))
}

/// Runs the history of a seed. A failure is shrunk, unless one with its title is among those `known`.
fn run_case<P: ReferenceStateMachine + 'static>(
    run: Run<P>,
    seed: u64,
    known: &BTreeMap<String, Vec<u64>>,
) -> Option<Failure> {
    let mut tree = history::<P>(seed);
    let (_, steps, seen) = tree.current();
    let mut failure = run(&steps, std::env::var("KLAMM_MODEL_READERS").ok().as_deref())?;
    if known.contains_key(&failure.title) {
        return Some(failure);
    }
    // The library first drops the steps that were not reached.
    seen.unwrap().store(failure.steps_run, Ordering::SeqCst);
    let seconds = variable("KLAMM_MODEL_SHRINK_SECONDS").unwrap_or(SHRINKING_SECONDS);
    let deadline = Instant::now() + Duration::from_secs(seconds);
    let mut has_candidate = tree.simplify();
    while has_candidate && Instant::now() < deadline {
        let readers = Some(failure.violation.reader.unwrap_or_default());
        has_candidate = match run(&tree.current().1, readers).filter(|smaller| smaller.title == failure.title)
        {
            Some(smaller) => {
                failure = smaller;
                tree.simplify()
            }
            None => tree.complicate() || tree.simplify(),
        };
    }
    Some(failure)
}

/// Runs the histories of these seeds. It continues after a failure, because one fault would hide all others.
fn run_cases<P: ReferenceStateMachine + 'static>(
    run: Run<P>,
    seeds: impl Iterator<Item = u64>,
    duration: Duration,
) {
    let started = Instant::now();
    let mut failed = BTreeMap::<String, Vec<u64>>::new();

    for seed in seeds.take_while(|_| started.elapsed() < duration).filter(|seed| is_wanted::<P>(*seed)) {
        eprintln!("KLAMM_SEED={seed}");
        let Some(Failure { violation, script, title, .. }) = run_case::<P>(run, seed, &failed) else {
            eprintln!("seed {seed} passed; {} s so far", started.elapsed().as_secs());
            continue;
        };
        eprintln!("FAILED with KLAMM_SEED={seed} KLAMM_MODEL_CASES=1, {title}");
        let seeds = failed.entry(title).or_default();
        if seeds.is_empty() {
            let details: String = violation.details.lines().map(|line| format!("# {line}\n")).collect();
            eprintln!("{script}{details}");
        }
        seeds.push(seed);
    }

    assert!(failed.is_empty(), "the faults and their seeds: {failed:?}");
}

/// Runs `count` of these seeds, whose histories are known to pass, or all of them with `KLAMM_WHOLE`.
fn run_sample<P: ReferenceStateMachine + 'static>(run: Run<P>, seeds: &[u64], count: usize) {
    let (first_seed, cases) = (variable("KLAMM_SEED"), variable("KLAMM_MODEL_CASES"));
    if first_seed.or(cases).is_some() {
        let seeds =
            (first_seed.unwrap_or(seeds[0])..).take(cases.map_or(seeds.len(), |cases| cases as usize));
        return run_cases::<P>(run, seeds, Duration::MAX);
    }
    let chosen = seeds.iter().copied().cycle().skip(Random::new().below(seeds.len()));
    run_cases::<P>(run, chosen.take(sampled(count, seeds.len())), Duration::MAX);
}

fn run_long<P: ReferenceStateMachine + 'static>(run: Run<P>) {
    let now = || SystemTime::UNIX_EPOCH.elapsed().unwrap().as_millis() as u64;
    let minutes = variable("KLAMM_MODEL_MINUTES").unwrap_or(LONG_RUN_MINUTES);
    let cases = variable("KLAMM_MODEL_CASES").unwrap_or(u64::MAX);
    let seeds = (variable("KLAMM_SEED").unwrap_or_else(now)..).take(cases as usize);
    run_cases::<P>(run, seeds, Duration::from_secs(minutes * 60));
}

#[test]
fn no_record_is_lost_or_hidden_in_a_sample_of_histories() {
    run_sample::<Plan>(run, &SAMPLE_SEEDS, 1);
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn no_record_is_lost_or_hidden_in_a_long_run() {
    run_long::<Plan>(run);
}

#[test]
fn model_and_broker_agree_on_a_cleanup_policy_that_a_restart_omits() {
    let serve = |settings| Step::Serve { settings, has_file: false, syncs: true };
    let steps = [
        serve(Settings::from([("cleanup.policy", "compact")])),
        Step::StopServing { signal: "TERM" },
        serve(Settings::new()),
        Step::CreateTopic { topic: "a", partitions: 1, settings: Settings::new(), route: Route::Broker },
        // The broker would refuse this, so the model must skip it.
        Step::Trim { topic: "a", partition: 0, record: None, route: Route::Broker },
    ];
    assert_eq!(run(&steps, Some("")).map(|failure| failure.title), None);
}

#[test]
fn copies_have_what_the_source_had_in_a_sample_of_histories() {
    run_sample::<copies::Plan<false>>(copies::run, &SAMPLE_SEEDS, 4);
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn copies_have_what_the_source_had_in_a_long_run() {
    run_long::<copies::Plan<false>>(copies::run);
}

#[test]
fn copies_in_a_bucket_have_what_the_source_had_in_a_sample_of_histories() {
    run_sample::<copies::Plan<true>>(copies::run, &SAMPLE_SEEDS, 2);
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn copies_in_a_bucket_have_what_the_source_had_in_a_long_run() {
    run_long::<copies::Plan<true>>(copies::run);
}

#[test]
fn disasters_cost_only_what_they_destroy_in_a_sample_of_histories() {
    run_sample::<disasters::Plan>(disasters::run, &disasters::SAMPLE_SEEDS, 2);
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn disasters_cost_only_what_they_destroy_in_a_long_run() {
    run_long::<disasters::Plan>(disasters::run);
}

#[test]
fn each_line_of_a_log_file_arrives_once_in_a_sample_of_histories() {
    run_sample::<log_files::Plan>(log_files::run, &Vec::from_iter(1..=60), 6);
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn each_line_of_a_log_file_arrives_once_in_a_long_run() {
    run_long::<log_files::Plan>(log_files::run);
}

#[test]
fn positions_survive_restores_and_failovers_in_a_sample_of_histories() {
    run_sample::<positions::Plan>(positions::run, &Vec::from_iter(1..=8), 1);
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn positions_survive_restores_and_failovers_in_a_long_run() {
    run_long::<positions::Plan>(positions::run);
}

#[test]
fn pipes_keep_what_a_file_keeps_in_a_sample_of_histories() {
    run_sample::<programs::Plan>(programs::run, &Vec::from_iter(1..=20), 3);
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn pipes_keep_what_a_file_keeps_in_a_long_run() {
    run_long::<programs::Plan>(programs::run);
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn small_disks_end_no_node_in_a_long_run() {
    run_long::<small_disks::Plan>(small_disks::run);
    let absent = small_disks::absent_effects();
    assert!(absent.is_empty() || variable("KLAMM_MODEL_CASES").is_some(), "never took effect: {absent:?}");
}

#[test]
fn times_are_found_with_and_without_indexes_in_a_sample_of_histories() {
    run_sample::<times::Plan>(times::run, &Vec::from_iter(1..=12), 1);
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn times_are_found_with_and_without_indexes_in_a_long_run() {
    run_long::<times::Plan>(times::run);
}

#[test]
fn imports_have_every_line_at_its_time_in_a_sample_of_histories() {
    run_sample::<imports::Plan>(imports::run, &Vec::from_iter(1..=20), 1);
}

#[test]
#[ignore = "runs for KLAMM_MODEL_MINUTES, by default ten minutes"]
fn imports_have_every_line_at_its_time_in_a_long_run() {
    run_long::<imports::Plan>(imports::run);
}
