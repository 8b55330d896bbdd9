//! Histories of a node on one or two disks with a fixed size, a quota or few inodes. Whatever klamm copies, rewrites or creates
//! there, the node runs on, nothing acknowledged is lost, and a topic can be deleted.
//!
//! The histories have plain and compacted topics, moves, erasures, repairs, backups and kills. A long run fails if one kind of work
//! never succeeded, or was never refused.
//!
//! The disks are tmpfs mounts. One may have few inodes, which another program takes, or act as a quota: a preloaded library then
//! hides its limits from `statvfs`. The faulty disk of the storage tests has such a quota too, which can also refuse at the sync.

mod steps;
mod world;

use std::collections::BTreeMap;
use std::sync::Mutex;

pub use steps::Plan;
use steps::{Limit, Step, Topic};
use world::{Effect, World};

use super::{Failure, binary, variant};

/// What has taken effect in all histories of this process.
static EFFECTS: Mutex<BTreeMap<Effect, usize>> = Mutex::new(BTreeMap::new());

pub(super) fn run(steps: &[Step], _: Option<&str>) -> Option<Failure> {
    run_in(&mut World::new(&binary())?, steps)
}

fn run_in(world: &mut World, steps: &[Step]) -> Option<Failure> {
    let ending = Topic::ALL.map(Step::Delete);
    let mut all =
        steps.iter().chain(&ending).chain([&Step::DeleteAddedTopics, &Step::Stop("TERM")]).enumerate();
    let failed = all.find_map(|(index, step)| Some((index, step, world.step(step).err()?)));
    for effect in &world.effects {
        *EFFECTS.lock().unwrap().entry(*effect).or_default() += 1;
    }
    let (index, step, violation) = failed?;
    let title = format!("after {}: {}", variant(step), violation.summary());
    Some(Failure { violation, script: world.shell.script(), steps_run: steps.len().min(index + 1), title })
}

/// Prints in how many histories each effect was seen. Returns those that never were.
pub(super) fn absent_effects() -> Vec<Effect> {
    let effects = EFFECTS.lock().unwrap();
    eprintln!("these took effect: {effects:?}");
    Effect::ALL.into_iter().filter(|effect| !effects.contains_key(effect)).collect()
}

fn assert_passes_with(steps: &[Step], effects: &[Effect]) {
    let Some(mut world) = World::new(&binary()) else { return };
    if let Some(failure) = run_in(&mut world, steps) {
        panic!("{}\n{}{}", failure.title, failure.script, failure.violation.details);
    }
    assert!(effects.iter().all(|effect| world.effects.contains(effect)), "{:?}", world.effects);
}

#[test]
fn rewrites_that_do_not_fit_give_up_and_name_the_space() {
    let topic = Topic::ManyKeys;
    let steps = [
        Step::Mount { mib: 8, second_mib: None, segment_mib: 4, limit: Limit::Size },
        Step::Produce { topic, mib: 5 },
        Step::Erase(topic),
        Step::Repair { topic, has_copy: true },
        Step::Repair { topic, has_copy: false },
    ];
    assert_passes_with(&steps, &[Effect::CompactionWaits, Effect::EraseRefused, Effect::RepairRefused]);
}

#[test]
fn compaction_frees_a_full_disk() {
    let steps = [
        Step::Mount { mib: 10, second_mib: None, segment_mib: 8, limit: Limit::Size },
        Step::Produce { topic: Topic::FewKeys, mib: 10 },
        Step::Produce { topic: Topic::Plain, mib: 1 },
    ];
    assert_passes_with(&steps, &[Effect::RecordsRejected, Effect::Compacted]);
}

#[test]
fn a_log_whose_first_batches_are_compacted_away_moves_without_a_loss() {
    let steps = [
        Step::Mount { mib: 16, second_mib: Some(16), segment_mib: 1, limit: Limit::Size },
        Step::Produce { topic: Topic::FewKeys, mib: 3 },
        Step::AwaitCompaction,
        Step::Move(Topic::FewKeys),
    ];
    assert_passes_with(&steps, &[Effect::Compacted, Effect::Moved]);
}

#[test]
fn a_move_that_does_not_fit_is_canceled() {
    let steps = [
        Step::Mount { mib: 16, second_mib: Some(6), segment_mib: 4, limit: Limit::Size },
        Step::Produce { topic: Topic::Plain, mib: 6 },
        Step::Move(Topic::Plain),
    ];
    assert_passes_with(&steps, &[Effect::MoveCanceled]);
}

#[test]
fn rewrites_that_a_quota_refuses_give_up_and_name_the_space() {
    let topic = Topic::ManyKeys;
    let steps = [
        Step::Mount { mib: 6, second_mib: None, segment_mib: 4, limit: Limit::Quota },
        Step::Produce { topic, mib: 5 },
        Step::Erase(topic),
        Step::Repair { topic, has_copy: false },
    ];
    assert_passes_with(&steps, &[Effect::CompactionWaits, Effect::EraseRefused, Effect::RepairRefused]);
}

#[test]
fn a_move_that_a_quota_refuses_is_canceled() {
    let steps = [
        Step::Mount { mib: 16, second_mib: Some(2), segment_mib: 1, limit: Limit::Quota },
        Step::Produce { topic: Topic::Plain, mib: 5 },
        Step::Move(Topic::Plain),
    ];
    assert_passes_with(&steps, &[Effect::MoveCanceled]);
}

#[test]
fn a_move_to_a_disk_without_inodes_names_them() {
    let steps = [
        Step::Mount { mib: 8, second_mib: Some(8), segment_mib: 4, limit: Limit::SizeAndInodes },
        Step::Serve,
        Step::Produce { topic: Topic::Plain, mib: 1 },
        Step::Move(Topic::Plain),
        Step::TakeInodes,
        Step::Move(Topic::Plain),
    ];
    assert_passes_with(&steps, &[Effect::MoveCanceled]);
}

#[test]
fn a_new_log_without_inodes_is_no_loss_and_lets_topics_be_deleted() {
    for limit in [Limit::SizeAndInodes, Limit::QuotaAndInodes] {
        let steps = [
            Step::Mount { mib: 8, second_mib: None, segment_mib: 4, limit },
            Step::Produce { topic: Topic::Plain, mib: 1 },
            Step::TakeInodes,
            Step::AddTopic { partitions: 1 },
            Step::Verify,
        ];
        assert_passes_with(&steps, &[Effect::LogWaits]);
    }
}

#[test]
fn a_broker_creates_the_log_when_inodes_return() {
    let steps = [
        Step::Mount { mib: 8, second_mib: None, segment_mib: 4, limit: Limit::SizeAndInodes },
        Step::Serve,
        Step::Produce { topic: Topic::Plain, mib: 1 },
        Step::TakeInodes,
        Step::AddTopic { partitions: 8 },
        Step::FreeInodes,
        Step::WriteAddedTopics,
    ];
    assert_passes_with(&steps, &[Effect::LogWaits]);
}
