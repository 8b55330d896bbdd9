//! Histories in which one shipper, cursor, pipe, worker and following reader outlive restores, failovers and returns to an
//! older copy. Each of them misses nothing, or says so.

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
