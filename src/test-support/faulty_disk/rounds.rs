//! Rounds of syncs, of which a power failure may find any subset complete.
//!
//! A round takes effect at its end. It has a crash point for each of its syncs, each with another subset, and
//! [`CrashPoint::in_every_order`] gives the rest.

use std::borrow::Cow;
use std::collections::HashMap;
use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::thread::{self, ThreadId};

use super::random::Random;
use super::tree::{NodeId, Tree};
use super::{CrashPoint, FaultyDisk, State};

/// Of a larger round, only as many subsets are tried as this many syncs have.
const EXHAUSTED_SYNCS_MAX: usize = 8;

#[derive(Default)]
pub(super) struct Rounds {
    running: HashMap<ThreadId, Vec<(NodeId, PathBuf)>>,
    /// A sync outside a round counts as one.
    ended: u64,
}

#[derive(Clone, Default)]
pub(super) struct Subset {
    round: Arc<[NodeId]>,
    /// The crash point's place in the round.
    place: usize,
    /// A bit for each sync. Those after the 64th repeat them.
    bits: u64,
}

impl Subset {
    /// The numbers below [`Subset::count`] give all subsets but the whole round, which the next crash point has.
    fn numbered(&self, number: usize, change: u64) -> Self {
        let bits = if self.round.len() <= EXHAUSTED_SYNCS_MAX || number == 0 {
            number as u64
        } else {
            Random::new(change << 16 | number as u64).below(u64::MAX)
        };
        Self { bits, ..self.clone() }
    }

    fn count(&self) -> usize {
        (1 << self.round.len().min(EXHAUSTED_SYNCS_MAX)) - 1
    }

    pub(super) fn apply_to<'a>(&self, tree: &'a Tree) -> Cow<'a, Tree> {
        let mut tree = Cow::Borrowed(tree);
        for (index, id) in self.round.iter().enumerate() {
            if self.bits >> (index % 64) & 1 == 1 {
                tree.to_mut().sync(*id);
            }
        }
        tree
    }
}

impl fmt::Display for Subset {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.round.len() {
            0 | 1 => Ok(()),
            syncs => {
                write!(f, ", after the syncs {:0syncs$b} of its round (the first is on the right)", self.bits)
            }
        }
    }
}

impl CrashPoint {
    pub fn is_within_round(&self) -> bool {
        self.completed.round.len() > 1
    }

    /// This crash point with its share of the subsets of its round. Those of a round together have every subset.
    pub fn in_every_order(&self) -> Vec<Self> {
        let Subset { round, place, .. } = &self.completed;
        if round.is_empty() {
            return vec![self.clone()];
        }
        let numbers = (*place..self.completed.count().max(round.len())).step_by(round.len());
        numbers
            .map(|number| Self { completed: self.completed.numbered(number, self.change), ..self.clone() })
            .collect()
    }
}

impl FaultyDisk {
    /// How many rounds of syncs have ended, in all threads.
    pub fn rounds(&self) -> u64 {
        self.state.lock().rounds.ended
    }
}

impl State {
    pub(super) fn begin_round(&mut self) {
        self.rounds.running.insert(thread::current().id(), Vec::new());
    }

    pub(super) fn begin_sync(&mut self, id: NodeId, path: &Path) {
        let Some(round) = self.rounds.running.get_mut(&thread::current().id()) else {
            return self.complete(&[(id, path.to_owned())]);
        };
        assert!(round.iter().all(|(other, _)| *other != id), "a round syncs {} twice", path.display());
        round.push((id, path.to_owned()));
    }

    pub(super) fn end_round(&mut self) {
        let syncs = self.rounds.running.remove(&thread::current().id()).unwrap_or_default();
        self.complete(&syncs);
    }

    fn complete(&mut self, syncs: &[(NodeId, PathBuf)]) {
        self.rounds.ended += 1;
        if let Some(crash_points) = &mut self.crash_points {
            let tree = Arc::new(self.tree.clone());
            let round: Arc<[NodeId]> = syncs.iter().map(|(id, _)| *id).collect();
            for (place, (_, path)) in syncs.iter().enumerate() {
                let change = self.changes + 1 + place as u64;
                let subset = Subset { round: Arc::clone(&round), place, bits: 0 };
                // The first one is the moment before the round.
                let number = if place == 0 { 0 } else { Random::new(change).below(subset.count() as u64) };
                let (call, completed) =
                    (format!("sync {}", path.display()), subset.numbered(number as usize, change));
                crash_points.push(CrashPoint { change, call, tree: Arc::clone(&tree), completed });
            }
        }
        self.changes += syncs.len() as u64;
        for (id, _) in syncs {
            self.tree.sync(*id);
        }
    }
}
