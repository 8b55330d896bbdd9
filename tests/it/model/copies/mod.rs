//! Histories of a cluster that is backed up and mirrored. Each restore, served backup and promoted mirror is compared with what
//! the source had when it was copied.

mod state;
mod steps;
mod world;

pub use state::{Record, Source};
pub use steps::{Plan, Topic};
pub use world::{LINES, TABLE_SETTINGS, lines_of};

use super::{Failure, binary, variant};

pub(super) fn run(steps: &[steps::Step], _: Option<&str>) -> Option<Failure> {
    let mut world = world::World::new(&binary());
    let (index, violation) =
        steps.iter().enumerate().find_map(|(index, step)| Some((index, world.step(step).err()?)))?;
    let title = format!("after {}: {}", variant(&steps[index]), violation.summary());
    Some(Failure { violation, script: world.shell.script(), steps_run: index + 1, title })
}
