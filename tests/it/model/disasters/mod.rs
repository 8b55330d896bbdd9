//! Histories of a cluster with a tier that grows, loses disks and objects, and is recovered as the manual says. A record may
//! go only by a rule that the user chose, or with the last file or object that had it.
//!
//! The cluster has one or three nodes, one topic that may be tiered, and one that is compacted. Each topic has one partition.
//!
//! | | Steps |
//! |---|---|
//! | Use | Producing, also with old timestamps and in transactions; compacting, trimming and deleting; tiering, pausing and turning it off; a backup into the tier's prefix or a directory; a mirror |
//! | Nodes | Growing to three; moving leaders; suspending a node; restarting it without a checkpoint file; losing one disk or all, and starting the same command lines; starting from an older copy |
//! | The store | Removing an object; putting an earlier manifest back; refusing uploads; undoing each of these |
//! | Recovery | A new cluster from the prefix, a backup, a served backup or a mirror; restoring a deleted topic; an unclean election; `verify --repair`; fetching a partition again; moving the tier; `tier unlock` and `tier delete` |
//! | Advice to delete | A topic that has lost its disks, does not fit its tier, or is in a restore's way; records that the tier lacks; a metadata folder without its vote; `.kept` files |
//!
//! Each record has a value of its own, and no batch is compressed. The model thus finds in the bytes of files and objects what a
//! fault has left. After each step:
//!
//! - The cluster serves what it has acknowledged or was restored with. While its tier is damaged or belongs to another history, a
//!   read may fail, but may not skip records.
//! - What a manifest has once named stays in its prefix until the user gives it up. `consume -d` prints it, or warns, and another
//!   command of the manual prints it. A backup that exits with 0 has left no record out.
//! - Every other record that the faults have left is printed by some command. Behind a removed or older manifest, it need only
//!   remain until that is put back, which each history does at its end.
//! - `verify` fails if the other objects or the local log show that something is missing, and passes if nothing is.
//! - Tiering goes on unless it has a reason to stop. Failed uploads neither pile up nor stop deletions.
//!
//! The store has one fault at a time. No history lasts long enough for committed offsets to expire. In a printed script, what
//! happens to the store is a comment.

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
