//! Runs the steps of a history of disasters. In the shell, `serve N` starts node N, and `$at` names the nodes that respond.

mod checks;
mod nodes;
mod procedures;
mod records;
mod store;

use std::path::Path;
use std::time::Instant;

use serde_json::Value;

use super::remains::{Events, Objects, events_on_disk};
use super::state::{Cluster, Model};
use super::steps::{Object, Origin, Step};
use crate::model::check::Violation;
use crate::model::shell::{Output, Shell};
use crate::model::world::TIMEOUT;
use crate::support::bucket::Bucket;
use crate::support::ports::free_port;
use crate::support::{PATIENCE, eventually_blocking};

/// For a cluster that may have no way to the records.
const SHORT_TIMEOUT: &str = "--timeout 3s";

type Checked = Result<(), Violation>;

pub struct World {
    // First, so that the nodes are killed before the store goes.
    pub shell: Shell,
    bucket: Bucket,
    model: Model,
    /// For clients and for controllers, by node.
    ports: [[u16; 2]; 3],
    deletes_soon: bool,
    /// The node that does not respond.
    suspended: Option<usize>,
    /// The key of the object that was removed or has gone back, and what it had.
    harmed: Option<(String, Vec<u8>)>,
    refused: Option<Object>,
    /// The cluster when it was copied to `saved`, `backup` and `standby`. No check counts on these copies.
    saved: Option<Cluster>,
    backup: Option<Cluster>,
    standby: Option<Cluster>,
    /// What a procedure had the user print to a file.
    printed: Events,
    next_value: usize,
}

impl World {
    pub fn new(binary: &Path) -> Self {
        Self {
            shell: Shell::start(binary),
            bucket: Bucket::with_versions(),
            model: Model::default(),
            ports: std::array::from_fn(|_| [free_port(), free_port()]),
            deletes_soon: true,
            suspended: None,
            harmed: None,
            refused: None,
            saved: None,
            backup: None,
            standby: None,
            printed: Events::new(),
            next_value: 0,
        }
    }

    pub fn step(&mut self, step: &Step) -> Checked {
        if self.model.prefixes.is_empty() {
            match *step {
                Step::Begin { origin, deletes_soon } => self.begin(origin, deletes_soon)?,
                _ => self.begin(Origin::default(), true)?,
            }
        }
        self.shell.note(&format!("# {step:?}"));
        let length = self.shell.script_length();
        if needs_all_nodes(step) {
            self.resume()?;
        }
        self.apply(step)?;
        if self.shell.script_length() == length {
            self.shell.truncate_script(length - 1);
            return Ok(());
        }
        self.settle()?;
        self.check()
    }

    fn apply(&mut self, step: &Step) -> Checked {
        match *step {
            Step::Begin { .. } => Ok(()),
            Step::Produce { topic, key, is_old, commits, times } => {
                (0..times).try_for_each(|_| self.produce(topic, key, is_old, commits))
            }
            Step::DeleteKey { key } => self.delete_key(key),
            Step::Compact => self.compact(),
            Step::Trim => self.trim(),
            Step::DeleteTopic => self.delete_topic(),
            Step::Tier(tiering) => self.tier(tiering),
            Step::TurnOff => self.turn_off(),
            Step::Backup => self.back_up_into_prefix(),
            Step::Copy { mirrors } => self.copy(mirrors),
            Step::Grow => self.grow(),
            Step::MoveLeaders { node } => self.move_leaders(node),
            Step::Suspend { node, aborts } => self.suspend(node, aborts),
            Step::Resume => self.resume(),
            Step::Restart { node, is_killed, loses } => self.restart(node, is_killed, loses),
            Step::LoseDisk { node, others } => self.lose_disk(node, others),
            Step::LoseVote { node } => self.lose_vote(node),
            Step::LoseAllDisks => self.lose_all_disks(),
            Step::SaveDirectories => self.save_directories(),
            Step::StartFromCopy => self.start_from_copy(),
            Step::Remove { object, choice } => {
                self.remove(object, choice);
                Ok(())
            }
            Step::GoBack { choice } => {
                self.go_back(choice);
                Ok(())
            }
            Step::FailUploads(object) => self.fail_uploads(object),
            Step::PutBack => {
                self.put_back();
                Ok(())
            }
            Step::Recover { way, is_planned, has_three_nodes, tiers } => {
                self.recover(way, is_planned, if has_three_nodes { 3 } else { 1 }, tiers)
            }
            Step::Release => self.release(),
            Step::Undelete { tiers } => self.undelete(tiers),
            Step::RestoreInPlace { moves } => self.restore_in_place(moves),
            Step::Rewrite => self.rewrite(),
            Step::Repair { node } => self.repair(node),
            Step::MoveTier => self.move_tier(),
            Step::Unlock => self.unlock(),
            Step::DeleteFolders => self.delete_folders(),
        }
    }

    /// Adds the warnings and errors that the nodes have logged last.
    pub fn with_logs(&self, violation: Violation) -> Violation {
        (1..=3).fold(violation, |violation, node| {
            let log = self.shell.read(&format!("node{node}.log"));
            let notable = log.lines().rev().filter(|line| !line.contains("INFO")).take(3);
            violation
                .with(&notable.fold(String::new(), |later, line| format!("node {node}: {line}\n{later}")))
        })
    }

    /// Runs a command on the cluster, which has to succeed.
    fn klamm(&mut self, line: &str) -> Result<Output, Violation> {
        self.shell.must(&format!("klamm {line} $at {TIMEOUT}"))
    }

    /// Runs a command that reads the cluster's records, and may fail.
    fn attempt(&mut self, line: &str) -> Result<Output, Violation> {
        let timeout = if self.is_impaired() { SHORT_TIMEOUT } else { TIMEOUT };
        self.shell.run(&format!("klamm {line} $at {timeout}"))
    }

    /// Whether the cluster's tiering may stop, and its remote records may be out of its reach.
    fn is_impaired(&self) -> bool {
        self.model.cluster.is_astray || self.harmed.as_ref().is_some_and(|(key, _)| key.contains("/tiered/"))
    }

    fn objects(&self) -> Objects {
        Objects::of(&self.bucket)
    }

    /// How the keys of the topic's objects in the tier begin.
    fn folder(&self) -> String {
        self.model.prefix().key(&self.model.folder())
    }

    fn has_backup(&self) -> bool {
        self.objects().keys(&self.model.prefix().key("copied/")).next().is_some()
    }

    fn events_on(&self, node: usize) -> Events {
        events_on_disk(&self.shell.path(&format!("node{node}/events-0")))
    }

    /// The topic of the events as `topics describe` prints it; null if that fails.
    fn describe(&mut self) -> Result<Value, Violation> {
        let output = self.shell.query(&format!("klamm topics describe events --json $at {TIMEOUT}"))?;
        Ok(serde_json::from_str(&output.stdout).unwrap_or_default())
    }

    /// Waits for a condition. If it never holds, that is a violation of this kind.
    fn until(
        &mut self,
        kind: &'static str,
        mut holds: impl FnMut(&mut Self) -> Result<bool, Violation>,
    ) -> Checked {
        let started = Instant::now();
        eventually_blocking(kind, || match holds(self) {
            Ok(false) if started.elapsed() < PATIENCE / 2 => None,
            Ok(false) => Some(Err(violation(kind, &self.shell.read("stdout")))),
            result => Some(result.map(drop)),
        })
    }
}

fn violation(kind: &'static str, details: &str) -> Violation {
    Violation { kind, reader: None, details: String::new() }.with(details)
}

fn needs_all_nodes(step: &Step) -> bool {
    use Step::{Backup, Begin, Compact, DeleteKey, FailUploads, Produce, PutBack, Tier, Trim};
    !matches!(
        step,
        Begin { .. }
            | Produce { .. }
            | DeleteKey { .. }
            | Compact
            | Trim
            | Tier(_)
            | Backup
            | FailUploads(_)
            | PutBack
    )
}
