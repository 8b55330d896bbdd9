//! What the simulations share: proving that their checks detect a planted bug.

use std::collections::BTreeSet;
use std::fmt::Debug;
use std::panic::{AssertUnwindSafe, catch_unwind};

/// Runs one seed, and returns the message with which it failed.
pub fn outcome<T>(run: impl FnOnce() -> T) -> Result<T, String> {
    catch_unwind(AssertUnwindSafe(run)).map_err(|panic| match panic.downcast::<String>() {
        Ok(message) => *message,
        Err(panic) => panic.downcast_ref::<&str>().copied().unwrap_or_default().to_owned(),
    })
}

/// Runs up to `seeds` seeds with a planted bug, until one fails the check whose message contains `invariant`. Any other failure
/// does not count: a bug that only crashes the simulator proves nothing about its checks.
pub fn assert_detected<T>(bug: impl Debug, invariant: &str, seeds: u64, run: impl Fn(u64) -> T) {
    let mut others = BTreeSet::new();
    for seed in 0..seeds {
        match outcome(|| run(seed)) {
            Err(message) if message.contains(invariant) => {
                return eprintln!("{bug:?} was detected by seed {seed}: {message}");
            }
            Err(message) if others.len() < 5 => drop(others.insert(message)),
            _ => {}
        }
    }
    panic!("{bug:?} did not violate \"{invariant}\" in {seeds} seeds; other failures: {others:#?}");
}

#[test]
fn a_crash_of_the_simulator_does_not_count_as_a_detected_bug() {
    let crashes = |seed| assert!(seed != 1, "index out of bounds");
    let message = outcome(|| assert_detected("bug", "is lost", 3, crashes)).unwrap_err();
    assert!(message.contains("did not violate") && message.contains("index out of bounds"), "{message}");
    assert_detected("bug", "is lost", 3, |seed| assert!(seed != 2, "offset 7 is lost"));
}
