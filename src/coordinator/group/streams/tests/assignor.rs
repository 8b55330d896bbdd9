//! The sticky assignor's balance and stickiness.

use klamm_test_support::simulation::Simulation;

use crate::group::consumer::tests::consumers::Random;
use crate::group::streams::assignor::{TaskSpec, assign};
use crate::group::streams::member::Member;
use crate::group::streams::tasks::{Role, Tasks};

fn member(process: usize) -> Member {
    let mut member = Member::default();
    member.metadata.process_id = process.to_string().into();
    member
}

fn stateful(count: usize) -> Vec<TaskSpec> {
    (0..).take(count).map(|partition| TaskSpec { task: ("0".into(), partition), is_stateful: true }).collect()
}

/// Gives each member its target.
fn rebalance(members: &mut [Member], tasks: &[TaskSpec], standbys: usize) -> Vec<Tasks> {
    let targets = assign(&members.iter().collect::<Vec<_>>(), tasks, standbys);
    members.iter_mut().zip(&targets).for_each(|(member, target)| member.progress.assigned = target.clone());
    targets
}

fn active(tasks: &Tasks) -> Vec<i32> {
    tasks.iter().filter(|(role, ..)| *role == Role::Active).map(|(_, task, _)| task.1).collect()
}

#[test]
fn a_new_process_takes_an_even_share_and_nothing_else_moves() {
    Simulation::with_seeds(60, 1_000).run(|seed| {
        let mut random = Random::new(seed);
        let tasks = stateful(1 + random.below(40));
        let standbys = random.below(3);
        let mut members = vec![member(0)];
        let mut before = rebalance(&mut members, &tasks, standbys);
        for process in 1..8 {
            members.push(member(process));
            let after = rebalance(&mut members, &tasks, standbys);
            let even = tasks.len() / members.len()..=tasks.len().div_ceil(members.len());
            assert!(after.iter().all(|target| even.contains(&active(target).len())), "{after:?}");
            for (before, after) in before.iter().zip(&after) {
                assert!(
                    active(after).iter().all(|task| active(before).contains(task)),
                    "{before:?} {after:?}"
                );
            }
            let placed: usize = after.iter().map(|target| target.iter().count()).sum();
            assert_eq!(placed, tasks.len() * (1 + standbys.min(process)));
            before = after;
        }
    });
}

#[test]
fn a_standby_takes_over_before_a_member_with_offsets_and_that_before_the_others() {
    let tasks = stateful(1);
    let mut members = [0, 1, 2, 3].map(member);
    let task = &tasks[0].task;
    members[1].reported.offsets.insert(task.clone(), 5);
    members[2].reported.offsets.insert(task.clone(), 9);
    let owner = |members: &[Member]| {
        rebalance(&mut members.to_vec(), &tasks, 0).iter().position(|target| !target.is_empty())
    };
    assert_eq!(owner(&members), Some(2));
    members[3].progress.assigned.insert(Role::Standby, task, 0);
    assert_eq!(owner(&members), Some(3));
}

#[test]
fn a_process_gets_tasks_by_its_number_of_threads() {
    let targets = rebalance(&mut [0, 0, 0, 1].map(member), &stateful(8), 0);
    assert_eq!(targets.iter().map(|target| active(target).len()).collect::<Vec<_>>(), [2; 4]);
}
