//! Histories of a program that writes and rotates log files, and of their shipper. Each line arrives once, or a run names its
//! file.

mod steps;
mod world;

pub use steps::Plan;

use super::{Failure, binary};

pub(super) fn run(steps: &[steps::Step], _: Option<&str>) -> Option<Failure> {
    let [steps::Step::Program(scheme, voice), rest @ ..] = steps else { return None };
    let mut world = world::World::new(&binary(), *scheme, *voice);
    let mut steps_run = 1;
    let outcome = world.start().and_then(|()| {
        rest.iter().try_for_each(|step| {
            steps_run += 1;
            world.step(step)
        })
    });
    let violation = outcome.and_then(|()| world.finish()).err()?;
    let title = format!("with {scheme:?}: {}", violation.summary());
    Some(Failure { violation, script: world.shell.script(), steps_run, title })
}
