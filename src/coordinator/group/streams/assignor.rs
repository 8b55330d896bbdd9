//! The sticky assignor. Up to an even share for each member, an active task goes to its previous owner, then to a
//! member that has its state; the rest goes to the process with the fewest tasks for its number of members. Standbys
//! are placed in the same way, but never on a process that has the task already.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, HashMap};

use super::member::Member;
use super::tasks::{Role, Task, Tasks};

/// A task to assign.
pub(super) struct TaskSpec {
    pub(super) task: Task,
    /// Its subtopology has a changelog.
    pub(super) is_stateful: bool,
}

/// The target of each member, in their order. `tasks` is sorted.
pub(super) fn assign(members: &[&Member], tasks: &[TaskSpec], standbys: usize) -> Vec<Tasks> {
    let mut placement = Placement::new(members, tasks);
    let standbys = standbys.min(placement.processes.len().saturating_sub(1));
    // Keeping tasks partition by partition leaves a member a part of every subtopology.
    let mut by_partition: Vec<usize> = (0..tasks.len()).collect();
    by_partition.sort_by_key(|task| tasks[*task].task.1);

    placement.share_out(tasks.len());
    let mut rest = by_partition.clone();
    rest.retain(|task| !placement.on_previous_owner(*task, Role::Active));
    rest.retain(|task| !placement.on_member_with_state(*task, Role::Active));
    placement.on_least_loaded(rest, Role::Active);

    let stateful = by_partition.into_iter().rev().filter(|task| tasks[*task].is_stateful);
    let mut rest: Vec<usize> = stateful.flat_map(|task| std::iter::repeat_n(task, standbys)).collect();
    placement.share_out(tasks.len() + rest.len());
    rest.retain(|task| {
        !placement.on_previous_owner(*task, Role::Standby)
            && !placement.on_member_with_state(*task, Role::Standby)
    });
    placement.on_least_loaded(rest, Role::Standby);
    placement.targets
}

/// Members, processes and tasks are known by their index.
struct Placement<'a> {
    tasks: &'a [TaskSpec],
    history: Vec<History>,
    /// The processes that each task is placed on.
    placed_on: Vec<Vec<usize>>,
    process_of: Vec<usize>,
    task_counts: Vec<usize>,
    processes: Vec<Process>,
    by_load: BTreeSet<(Load, usize)>,
    /// Each member may have `share` tasks, and `extras` members may still get one more.
    share: usize,
    extras: usize,
    targets: Vec<Tasks>,
}

/// Who has held a task.
#[derive(Default, Clone)]
struct History {
    owner: Option<usize>,
    /// The members with a copy of its state: whether each is a standby, and the offset that it has reported.
    copies: BTreeMap<usize, (bool, i64)>,
}

#[derive(Default)]
struct Process {
    task_count: usize,
    /// Pairs of task count and member.
    members: BTreeSet<(usize, usize)>,
}

/// Tasks per member as a fixed-point number, then the task count of the least loaded member.
type Load = (u64, usize);

impl Process {
    fn load(&self) -> Load {
        let per_member = ((self.task_count as u64) << 32) / self.members.len().max(1) as u64;
        (per_member, self.members.first().map_or(0, |(count, _)| *count))
    }
}

impl<'a> Placement<'a> {
    fn new(members: &[&Member], tasks: &'a [TaskSpec]) -> Self {
        let mut history = vec![History::default(); tasks.len()];
        let index_of = |task: &Task| tasks.binary_search_by(|spec| spec.task.cmp(task)).ok();
        let mut processes = Vec::<Process>::new();
        let mut process_of = Vec::new();
        let mut process_ids = HashMap::new();
        for (at, member) in members.iter().enumerate() {
            let process = *process_ids.entry(&member.metadata.process_id).or_insert(processes.len());
            processes.resize_with(process_ids.len(), Process::default);
            processes[process].members.insert((0, at));
            process_of.push(process);
            for (task, offset) in &member.reported.offsets {
                if let Some(task) = index_of(task) {
                    history[task].copies.insert(at, (false, *offset));
                }
            }
            for (role, task, _) in member.progress.assigned.iter() {
                match (index_of(task), role) {
                    (Some(task), Role::Active) => history[task].owner = Some(at),
                    (Some(task), _) => history[task].copies.entry(at).or_default().0 = true,
                    (None, _) => {}
                }
            }
        }
        Self {
            tasks,
            history,
            placed_on: vec![Vec::new(); tasks.len()],
            process_of,
            task_counts: vec![0; members.len()],
            by_load: processes.iter().map(Process::load).zip(0..).collect(),
            processes,
            share: 0,
            extras: 0,
            targets: vec![Tasks::default(); members.len()],
        }
    }

    /// Sets the even share for this many tasks, including those that are placed.
    fn share_out(&mut self, total: usize) {
        let members = self.task_counts.len().max(1);
        self.share = total / members;
        let above = self.task_counts.iter().filter(|count| **count > self.share).count();
        self.extras = (total % members).saturating_sub(above);
    }

    fn can_take(&self, member: usize, task: usize) -> bool {
        self.task_counts[member] < self.share + self.extras.min(1)
            && !self.placed_on[task].contains(&self.process_of[member])
    }

    fn on_previous_owner(&mut self, task: usize, role: Role) -> bool {
        let owner = self.history[task].owner.filter(|member| self.can_take(*member, task));
        owner.inspect(|member| self.place(task, role, *member)).is_some()
    }

    fn on_member_with_state(&mut self, task: usize, role: Role) -> bool {
        let copies = self.history[task].copies.iter().filter(|(member, _)| self.can_take(**member, task));
        let best = copies.min_by_key(|(member, (is_standby, offset))| {
            (
                !is_standby,
                Reverse(*offset),
                self.processes[self.process_of[**member]].load(),
                self.task_counts[**member],
            )
        });
        best.map(|(member, _)| *member).inspect(|member| self.place(task, role, *member)).is_some()
    }

    /// Goes subtopology by subtopology, which spreads each over the processes.
    fn on_least_loaded(&mut self, mut tasks: Vec<usize>, role: Role) {
        tasks.sort_unstable();
        for task in tasks {
            let process = self.by_load.iter().find(|(_, process)| !self.placed_on[task].contains(process));
            if let Some(&(_, member)) =
                process.and_then(|(_, process)| self.processes[*process].members.first())
            {
                self.place(task, role, member);
            }
        }
    }

    fn place(&mut self, task: usize, role: Role, member: usize) {
        let at = self.process_of[member];
        let count = self.task_counts[member];
        let process = &mut self.processes[at];
        self.by_load.remove(&(process.load(), at));
        process.members.remove(&(count, member));
        process.members.insert((count + 1, member));
        process.task_count += 1;
        self.by_load.insert((process.load(), at));
        self.task_counts[member] += 1;
        if count == self.share {
            self.extras = self.extras.saturating_sub(1);
        }
        self.placed_on[task].push(at);
        self.targets[member].insert(role, &self.tasks[task].task, 0);
    }
}
