//! Histories of a cluster with a tier that grows, loses disks and objects, and is recovered as the manual says. A record may
//! go only by a rule that the user chose, or with the last file or object that had it.

mod remains;
mod state;
mod steps;
mod world;

pub use steps::Plan;

use super::{Failure, binary, variant};
use steps::Step;

/// With klamm 0.2.0, each of these histories finds another way to lose or hide records.
pub const SAMPLE_SEEDS: [u64; 6] = [13, 14, 173, 194, 2007, 3040];

/// What is still suspended or removed at the end comes back, so that the records behind it are checked too.
const LAST_STEPS: [Step; 2] = [Step::Resume, Step::PutBack];

pub(super) fn run(steps: &[Step], _: Option<&str>) -> Option<Failure> {
    let mut world = world::World::new(&binary());
    let mut all = steps.iter().chain(&LAST_STEPS).enumerate();
    let (index, step, violation) =
        all.find_map(|(index, step)| Some((index, step, world.step(step).err()?)))?;
    let title = format!("after {}: {}", variant(step), violation.summary());
    let violation = world.with_logs(violation);
    Some(Failure { violation, script: world.shell.script(), steps_run: steps.len().min(index + 1), title })
}
