//! What must hold when everything has come to rest.
//!
//! A program's committed position says which of its copies are there: each of them once, in order, in every partition that
//! it belongs in, and no other. So nothing committed is lost, nothing aborted is read, nothing is there twice, and no
//! transaction is there in part. What the processes have seen meanwhile is judged by `history`.

use klamm_test_support::simulation::count;
use klamm_types::Offset;

use super::client::{Phase, belongs};
use super::coordinators::{coordinator_of, name_of};
use super::world::{DATA, DATA_PARTITIONS, PROGRAMS, World};
use crate::simulation::history::{Interleaving, Op, anomalies, interleavings};

impl World {
    /// Nobody works, every transaction is over, and nothing holds readers back.
    pub fn is_at_rest(&self) -> bool {
        self.now > self.calm_since + 4_000
            && self.processes.iter().all(|process| matches!(process.phase, Phase::Done | Phase::Dead))
            && self.partitions.iter().all(|at| at.log.last_stable_offset() == at.log.log_end_offset())
            && (0..PROGRAMS).all(|program| {
                let shard = &self.transactions[coordinator_of(program)].shard;
                let known = shard.transaction(&name_of(program));
                known.is_some_and(|known| known.partitions.is_empty())
            })
    }

    /// Who is not at rest.
    pub fn summary(&self) -> String {
        let open: Vec<String> = self
            .partitions
            .iter()
            .filter(|at| at.log.last_stable_offset() != at.log.log_end_offset())
            .map(|at| {
                let stable = at.log.last_stable_offset();
                let end = at.log.log_end_offset();
                format!("{} is stable up to {stable} of {end}", at.name)
            })
            .collect();
        let busy: Vec<String> = (0..PROGRAMS)
            .map(|program| {
                let known =
                    self.transactions[coordinator_of(program)].shard.transaction(&name_of(program)).cloned();
                format!("{known:?}")
            })
            .collect();
        let phases: Vec<Phase> = self.processes.iter().map(|process| process.phase).collect();
        format!("{open:?} {busy:?} {phases:?}")
    }

    pub fn judge(&mut self) {
        self.judge_copies();
        self.judge_history();
    }

    /// Reads everything once more, and looks for what Jepsen looks for.
    fn judge_history(&mut self) {
        let mut history = std::mem::take(&mut self.history);
        for partition in 0..DATA_PARTITIONS {
            let seen = self.partitions[partition as usize].committed(Offset(0));
            let records = seen.iter().map(|seen| (seen.offset, seen.copy.id)).collect();
            history.push(Op::Poll { process: u32::MAX, partition, records });
        }
        let found = anomalies(&history);
        if !found.is_empty() {
            self.broken(&format!("{} anomalies: {:?}", found.len(), &found[..found.len().min(10)]));
        }
        for interleaving in interleavings(&history) {
            match interleaving {
                Interleaving::IntSendSkip(..) => count("send skips"),
                Interleaving::WriteCycle(_) => count("write cycles"),
            }
        }
    }

    fn judge_copies(&self) {
        for program in 0..PROGRAMS {
            let name = name_of(program);
            let committed = self.groups[coordinator_of(program)].shard.committed(&name, DATA, 0);
            let position = committed.map_or(0, |committed| committed.offset);
            if position < self.acknowledged[program] {
                let reported = self.acknowledged[program];
                self.broken(&format!(
                    "{name} was told that {reported} are committed; the group has {position}"
                ));
            }
            for partition in 0..DATA_PARTITIONS {
                let seen = self.partitions[partition as usize].committed(Offset(0));
                let own = seen.iter().filter(|seen| seen.key == name.as_bytes());
                let seen: Vec<i64> = own.map(|seen| seen.copy.number).collect();
                let expected: Vec<i64> =
                    (0..position).filter(|value| belongs(program, *value, partition)).collect();
                if seen != expected {
                    let at =
                        seen.iter().zip(&expected).take_while(|(seen, expected)| seen == expected).count();
                    let seen = &seen[at.saturating_sub(2)..];
                    let expected = &expected[at.saturating_sub(2)..];
                    self.broken(&format!(
                        "{name} has committed {position}; from place {at} of partition {partition} on there are \
                         {seen:?}, and {expected:?} should be"
                    ));
                }
            }
        }
    }
}
