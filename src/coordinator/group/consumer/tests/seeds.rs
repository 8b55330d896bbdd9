//! Runs a simulation with many seeds.

use std::fmt::Debug;
use std::panic::{RefUnwindSafe, catch_unwind};

/// Runs of one `cargo test`.
const SEEDS: u64 = 60;
/// How many seeds a planted bug may take to be found.
const SEEDS_TO_FIND: u64 = 100;

pub(in crate::group) fn for_each_seed(run: impl Fn(u64) + RefUnwindSafe) {
    let number = |name| std::env::var(name).ok().and_then(|number| number.parse::<u64>().ok());
    let first = number("KLAMM_SIMULATION_FIRST").unwrap_or(0);
    for seed in first..first + number("KLAMM_SIMULATION_SEEDS").unwrap_or(SEEDS) {
        let outcome = catch_unwind(|| run(seed));
        assert!(
            outcome.is_ok(),
            "seed {seed}: KLAMM_SIMULATION_FIRST={seed} KLAMM_SIMULATION_SEEDS=1 repeats it"
        );
    }
}

/// `invariants` has parts of the assertion messages that the bug may cause. Any other panic does not count.
pub(in crate::group) fn expect_found(
    bug: impl Debug,
    invariants: &[&str],
    run: impl Fn(u64) + RefUnwindSafe,
) {
    let is_found = |seed: &u64| {
        let message = catch_unwind(|| run(*seed)).err().and_then(|panic| panic.downcast::<String>().ok());
        message.is_some_and(|message| invariants.iter().any(|invariant| message.contains(invariant)))
    };
    let found = (0..SEEDS_TO_FIND).find(is_found);
    let seed =
        found.unwrap_or_else(|| panic!("{bug:?} broke none of {invariants:?} in {SEEDS_TO_FIND} seeds"));
    println!("{bug:?} was found by seed {seed}");
}
