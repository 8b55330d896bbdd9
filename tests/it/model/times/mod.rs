//! Histories of a log whose records are not in order of time. After each step, every query by time has the same answer with the
//! time range indexes and without them, and that answer is what a filter finds in the whole topic.
//!
//! The steps truncate, compact, erase and restore the log, and damage its time range indexes. If `KLAMM_MODEL_EARLIER` names the
//! binary of an earlier release, that takes turns too.

mod steps;
mod world;

pub use steps::Plan;

use super::{Failure, binary, variant};

pub(super) fn run(steps: &[steps::Step], _: Option<&str>) -> Option<Failure> {
    let mut world = world::World::new(&binary());
    let (index, violation) =
        steps.iter().enumerate().find_map(|(index, step)| Some((index, world.step(step).err()?)))?;
    let title = format!("after {}: {}", variant(&steps[index].action), violation.summary());
    Some(Failure { violation, script: world.shell.script(), steps_run: index + 1, title })
}
