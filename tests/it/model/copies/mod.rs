//! Histories of a cluster that is backed up and mirrored. Each restore of both kinds, served backup, promotion and fail-back is
//! compared with what the source had when it was copied: records, last values of keys, the group's position, and settings.
//!
//! Source and targets get different defaults. Between two runs, the source may end transactions, compact, trim and delete its group,
//! and a record may be erased there or in the backup.
//!
//! Other histories back up into a bucket whose store fails at random. They cut a run off after any write, displace a following
//! backup, collect garbage and merge objects. In some of them, the source has a tier: it is killed, loses its store, turns tiering
//! off and on, deletes another topic, and is rebuilt from the tier. The readers must then agree through the broker, its directory
//! and the bucket.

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
