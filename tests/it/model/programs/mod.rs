//! Histories of a running program that writes each line both to a file and into `klamm produce`. The topic equals the file, or
//! klamm has reported the missing lines while it ran.
//!
//! The program also logs while it shuts down. The steps are bursts, pauses, stack traces, wrong clocks, signals to the process group
//! or to klamm alone, a full disk, a broker that is away, and another writer that holds the directory and exits.
//!
//! The disk is a small tmpfs. Where `unshare -rm` cannot mount one, `.ci/run` reports that step as skipped.

mod lines;
mod steps;
mod world;

pub use steps::Plan;

use super::{Failure, binary, variant};

pub(super) fn run(steps: &[steps::Step], _: Option<&str>) -> Option<Failure> {
    let mut world = world::World::new(&binary());
    let mut all = steps.iter().chain([&steps::Step::Exit]).enumerate();
    let (index, step, violation) =
        all.find_map(|(index, step)| Some((index, step, world.step(step).err()?)))?;
    let title = format!("after {}: {}", variant(step), violation.summary());
    Some(Failure { violation, script: world.shell.script(), steps_run: steps.len().min(index + 1), title })
}
