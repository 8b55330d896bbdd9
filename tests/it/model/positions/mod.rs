//! Histories in which one shipper, cursor, pipe, worker and following reader outlive added partitions, erasures, restores of all
//! kinds, served backups, forced promotions and returns to an older directory. Each line is in the topic once, and each reader gets
//! every record or says why not.
//!
//! Some runs of the shipper only drop lines. No copy is made while it runs.

mod steps;
mod world;

pub use steps::Plan;

use super::{Failure, binary, variant};

pub(super) fn run(steps: &[steps::Step], _: Option<&str>) -> Option<Failure> {
    let mut world = world::World::new(&binary());
    let last = [steps::Step::Ship { rotates: false }, steps::Step::Read, steps::Step::Process];
    let mut all = steps.iter().chain(&last).enumerate();
    let (index, step, violation) =
        all.find_map(|(index, step)| Some((index, step, world.step(step).err()?)))?;
    let title = format!("after {}: {}", variant(step), violation.summary());
    Some(Failure { violation, script: world.shell.script(), steps_run: steps.len().min(index + 1), title })
}
