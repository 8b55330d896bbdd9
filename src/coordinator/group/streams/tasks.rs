//! Tasks, and the sets of them that members hold or are to hold.

use std::collections::BTreeMap;

use klamm_protocol::Str;

/// A subtopology id and a partition number.
pub(super) type Task = (Str, i32);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    /// Processes records.
    Active,
    /// Keeps a copy of the state.
    Standby,
    /// Catches up in order to become active. No assignor hands these out, but the protocol has them.
    Warmup,
}

/// The order of the three lists in messages and records.
const ROLES: [Role; 3] = [Role::Active, Role::Standby, Role::Warmup];

/// Tasks with their roles. A member's active tasks also have the epoch in which they were assigned; it is 0 elsewhere.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Tasks(BTreeMap<(Role, Task), i32>);

/// The tasks of one subtopology in one role.
#[derive(Debug, Default)]
pub(super) struct TaskList {
    pub(super) subtopology_id: Str,
    pub(super) partitions: Vec<i32>,
    pub(super) epochs: Vec<i32>,
}

impl Tasks {
    /// Reads the three lists of a message. `read` returns an entry's subtopology id and partitions.
    pub(super) fn from_lists<T>(lists: [&[T]; 3], read: impl Fn(&T) -> (&Str, &[i32])) -> Self {
        let mut tasks = Self::default();
        for (role, list) in ROLES.into_iter().zip(lists) {
            for (subtopology_id, partitions) in list.iter().map(&read) {
                let id = subtopology_id.detached();
                partitions.iter().for_each(|partition| tasks.insert(role, &(id.clone(), *partition), 0));
            }
        }
        tasks
    }

    /// The three lists of a message, sorted.
    pub(super) fn to_lists<T>(&self, entry: impl Fn(Role, TaskList) -> T) -> [Vec<T>; 3] {
        ROLES.map(|requested| {
            let mut lists: Vec<TaskList> = Vec::new();
            for (_, (id, partition), epoch) in self.iter().filter(|(role, ..)| *role == requested) {
                if lists.last().is_none_or(|list| list.subtopology_id != *id) {
                    lists.push(TaskList { subtopology_id: id.clone(), ..TaskList::default() });
                }
                if let Some(list) = lists.last_mut() {
                    list.partitions.push(*partition);
                    list.epochs.push(epoch);
                }
            }
            lists.into_iter().map(|list| entry(requested, list)).collect()
        })
    }

    pub(super) fn insert(&mut self, role: Role, task: &Task, epoch: i32) {
        self.0.insert((role, task.clone()), if role == Role::Active { epoch } else { 0 });
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (Role, &Task, i32)> {
        self.0.iter().map(|((role, task), epoch)| (*role, task, *epoch))
    }

    pub(super) fn epoch_of(&self, role: Role, task: &Task) -> Option<i32> {
        self.0.get(&(role, task.clone())).copied()
    }

    pub(super) fn contains(&self, role: Role, task: &Task) -> bool {
        self.epoch_of(role, task).is_some()
    }

    pub(super) fn contains_in_any_role(&self, task: &Task) -> bool {
        ROLES.into_iter().any(|role| self.contains(role, task))
    }

    /// Ignores epochs, as does [`Tasks::overlaps`].
    pub(super) fn is_subset_of(&self, other: &Self) -> bool {
        self.0.keys().all(|key| other.0.contains_key(key))
    }

    pub(super) fn overlaps(&self, other: &Self) -> bool {
        self.0.keys().any(|key| other.0.contains_key(key))
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn reset_epochs(&mut self) {
        self.0.values_mut().for_each(|epoch| *epoch = 0);
    }
}
