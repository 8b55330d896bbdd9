//! The runner of all simulations: it chooses their seeds, counts what has taken effect, and says how to repeat a failure.
//!
//! | Variable | Meaning |
//! |---|---|
//! | `SEED` | The seeds count up from a million times this |
//! | `KLAMM_SEEDS` | The number of seeds of each test |
//! | `KLAMM_SEED` | Only this seed |
//! | `KLAMM_STEPS` | The events of one seed, for the cluster, the quorum, replicas and transactions |
//! | `KLAMM_TRACE` | The steps that a failure prints (60) |
//!
//! Each kind of fault is counted where it takes effect: a cut link when it drops a message, an election when it changes a leader. If
//! a kind is missing, the run continues with up to 500 fixed seeds, and fails if those lack it too. Simulations also run with planted
//! bugs, and must report the invariant that each bug violates; a panic does not count. That search ignores `SEED`, so neither check
//! fails by chance.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Debug;
use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use parking_lot::Mutex;

/// Keeps the runs of neighboring values of `SEED` apart.
const SEEDS_PER_RUN: u64 = 1_000_000;
/// A run whose tally falls short goes on with these. They are the same in every run, so that none fails by chance.
const RESERVE_SEEDS: Range<u64> = 0..500;
const FAILURES_MAX: usize = 10;
const TRACE_LINES: u64 = 60;

type Tally = BTreeMap<&'static str, u64>;

thread_local! {
    /// Of the seeds that this thread runs.
    static TALLY: RefCell<Tally> = RefCell::default();
    /// Set while a failed seed is repeated.
    static TRACE: RefCell<Option<Vec<String>>> = RefCell::default();
}

/// Counts a fault where it takes effect, or an outcome that a run must reach.
pub fn count(kind: &'static str) {
    TALLY.with_borrow_mut(|tally| *tally.entry(kind).or_default() += 1);
}

pub fn count_if(kind: &'static str, has_happened: bool) {
    if has_happened {
        count(kind);
    }
}

/// Notes a step. A failure shows the last ones.
pub fn trace(line: impl FnOnce() -> String) {
    TRACE.with_borrow_mut(|trace| {
        if let Some(lines) = trace {
            lines.push(line());
        }
    });
}

/// The number of events in one seed.
pub fn steps(default: u64) -> u64 {
    variable("KLAMM_STEPS").unwrap_or(default)
}

fn variable(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name}={text} is not a number")))
}

/// How many seeds a simulation runs, and what they must [`count`].
#[must_use]
#[derive(Default)]
pub struct Simulation {
    seeds: u64,
    required: Vec<&'static str>,
    frequent: Vec<&'static str>,
    limited: Vec<(&'static str, u64)>,
}

impl Simulation {
    pub fn with_seeds(sample: u64, whole: u64) -> Self {
        let seeds = if std::env::var_os("KLAMM_WHOLE").is_some() { whole } else { sample };
        Self { seeds, ..Self::default() }
    }

    /// Each kind must happen in some seed.
    pub fn requiring(mut self, kinds: &[&'static str]) -> Self {
        self.required.extend(kinds);
        self
    }

    /// Each kind must happen at least once per seed, on average.
    pub fn requiring_often(mut self, kinds: &[&'static str]) -> Self {
        self.frequent.extend(kinds);
        self
    }

    /// An excuse may be used at most so often per 100 seeds.
    pub fn limiting(mut self, kind: &'static str, percent: u64) -> Self {
        self.limited.push((kind, percent));
        self
    }

    /// Runs the seeds on all cores. A seed fails by a panic.
    pub fn run(self, run: impl Fn(u64) + Sync) {
        if let Some(seed) = variable("KLAMM_SEED") {
            let mut tally = Tally::new();
            run_seeds(seed..=seed, &run, &mut tally);
            return eprintln!("seed {seed}: {tally:?}");
        }
        let first = variable("SEED").unwrap_or(0) % (u64::MAX / SEEDS_PER_RUN / 2) * SEEDS_PER_RUN;
        self.run_range(first..first + variable("KLAMM_SEEDS").unwrap_or(self.seeds), &run);
    }

    fn run_range(&self, seeds: Range<u64>, run: &(dyn Fn(u64) + Sync)) {
        let mut tally = Tally::new();
        run_seeds(seeds.clone(), run, &mut tally);
        let mut total = seeds.end - seeds.start;
        let mut reserve = RESERVE_SEEDS.filter(|seed| !seeds.contains(seed));
        while let Some(shortfall) = self.shortfall(&tally, total) {
            let Some(seed) = reserve.next() else { panic!("{shortfall} in {total} seeds: {tally:?}") };
            run_seeds(seed..=seed, run, &mut tally);
            total += 1;
        }
        eprintln!("{total} seeds from {} on: {tally:?}", seeds.start);
    }

    fn shortfall(&self, tally: &Tally, seeds: u64) -> Option<String> {
        let times = |kind: &str| tally.get(kind).copied().unwrap_or(0);
        if let Some(kind) = self.required.iter().find(|kind| times(kind) == 0) {
            return Some(format!("there were no {kind}"));
        }
        if let Some(kind) = self.frequent.iter().find(|kind| times(kind) < seeds) {
            return Some(format!("there were too few {kind}"));
        }
        let (kind, _) = self.limited.iter().find(|(kind, percent)| times(kind) * 100 > seeds * percent)?;
        Some(format!("there were too many {kind}"))
    }
}

fn run_seeds(seeds: impl Iterator<Item = u64> + Send, run: &(dyn Fn(u64) + Sync), tally: &mut Tally) {
    let seeds = Mutex::new(seeds);
    let tally = Mutex::new(tally);
    let failures = Mutex::new(BTreeMap::new());
    let work = || {
        while failures.lock().len() < FAILURES_MAX {
            let Some(seed) = seeds.lock().next() else { break };
            if let Some(message) = failure_of(|| run(seed)) {
                // A long run may be stopped before its report.
                eprintln!("seed {seed} has failed");
                failures.lock().insert(seed, message);
            }
        }
        for (kind, times) in TALLY.take() {
            *tally.lock().entry(kind).or_default() += times;
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..std::thread::available_parallelism().map_or(1, usize::from) {
            scope.spawn(work);
        }
    });
    let failures = failures.into_inner();
    let Some(first) = failures.keys().next() else { return };
    print_trace(*first, run);
    let reports: Vec<String> = failures.iter().map(|(seed, why)| format!("seed {seed}: {why}")).collect();
    panic!("to repeat the first failure: {}\n{}", repeating_command(*first), reports.join("\n"));
}

fn print_trace(seed: u64, run: &dyn Fn(u64)) {
    TRACE.set(Some(Vec::new()));
    let failure = failure_of(|| run(seed));
    let lines = TRACE.take().unwrap_or_default();
    if failure.is_none() {
        return eprintln!("seed {seed} passes when it is repeated, so the simulation is not deterministic");
    }
    let shown = variable("KLAMM_TRACE").unwrap_or(TRACE_LINES) as usize;
    for line in lines.iter().skip(lines.len().saturating_sub(shown)) {
        eprintln!("{line}");
    }
}

fn repeating_command(seed: u64) -> String {
    let steps = variable("KLAMM_STEPS").map(|steps| format!(" KLAMM_STEPS={steps}")).unwrap_or_default();
    let target = match std::env::var("CARGO_PKG_NAME") {
        Ok(package) if package != "klamm" => format!("--lib -p klamm -p {package}"),
        _ => "--test it".to_owned(),
    };
    // The test harness names each thread after its test.
    let thread = std::thread::current();
    format!("KLAMM_SEED={seed}{steps} cargo test {target} -- --exact {}", thread.name().unwrap_or_default())
}

/// The message with which `run` panics.
fn failure_of(run: impl FnOnce()) -> Option<String> {
    Some(match catch_unwind(AssertUnwindSafe(run)).err()?.downcast::<String>() {
        Ok(message) => *message,
        Err(panic) => panic.downcast_ref::<&str>().copied().unwrap_or_default().to_owned(),
    })
}

/// Runs up to `seeds` seeds with a planted bug, until one fails a check whose message contains one of `invariants`. Any other
/// failure does not count: a bug that only crashes the simulator proves nothing about its checks.
///
/// The seeds do not depend on `SEED`, so that the search cannot fail by chance.
pub fn assert_detected(bug: impl Debug, invariants: &[&str], seeds: u64, run: impl Fn(u64)) {
    let mut others = BTreeSet::new();
    for seed in 0..seeds {
        let Some(message) = failure_of(|| run(seed)) else { continue };
        if invariants.iter().any(|invariant| message.contains(invariant)) {
            return eprintln!("{bug:?} was detected by seed {seed}: {message}");
        }
        if others.len() < FAILURES_MAX {
            others.insert(message);
        }
    }
    panic!("{bug:?} did not violate {invariants:?} in {seeds} seeds; other failures: {others:#?}");
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_crash_of_the_simulator_does_not_count_as_a_detected_bug() {
        let crashes = |seed| assert!(seed != 1, "index out of bounds");
        let message = failure_of(|| assert_detected("bug", &["is lost"], 3, crashes)).unwrap();
        assert!(message.contains("did not violate") && message.contains("index out of bounds"), "{message}");
        assert_detected("bug", &["is lost"], 3, |seed| assert!(seed != 2, "offset 7 is lost"));
    }

    #[test]
    fn a_failure_names_its_command() {
        let run = |seed| assert!(seed != 7, "offset 3 is lost");
        let message = failure_of(|| Simulation::default().run_range(5..9, &run)).unwrap();
        for part in ["KLAMM_SEED=7 ", "--exact simulation::tests::a_failure_names_its_command", "3 is lost"] {
            assert!(message.contains(part), "{message}");
        }
    }

    #[test]
    fn a_tally_fails_only_if_the_reserve_seeds_fall_short_too() {
        let run = |seed| {
            count_if("kills", seed == 3);
            count("excuses");
        };
        let failure = |simulation: Simulation| failure_of(|| simulation.run_range(1_000..1_002, &run));
        let any = Simulation::default;
        assert_eq!(failure(any().requiring(&["kills"])), None);
        assert!(failure(any().requiring(&["pauses"])).unwrap().contains("no pauses"));
        assert!(failure(any().requiring_often(&["kills"])).unwrap().contains("too few kills"));
        assert!(failure(any().limiting("excuses", 50)).unwrap().contains("too many excuses"));
    }
}
