//! Which of a partition's elections may have lost committed records, as far as this node has replayed them.

use klamm_types::LeaderEpoch;

/// The least safe of some elections.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ElectionSafety {
    /// Each leader took over from another, as a member of its ISR.
    Clean,
    Unknown,
    Unclean,
}

/// It is in no record, so nodes that have loaded different snapshots know different parts of it. Comparisons of registrations
/// therefore ignore it.
#[derive(Clone, Copy, Eq, Debug, Default)]
pub struct ElectionHistory {
    /// The epoch of the last unclean election that is known, or 0.
    unclean_epoch: i32,
    /// The elections up to this epoch may have been unclean.
    unknown_to_epoch: i32,
}

impl PartialEq for ElectionHistory {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl ElectionHistory {
    pub(crate) fn note(&mut self, epoch: i32, safety: ElectionSafety) {
        match safety {
            ElectionSafety::Clean => {}
            ElectionSafety::Unknown => self.unknown_to_epoch = epoch,
            ElectionSafety::Unclean => self.unclean_epoch = epoch,
        }
    }

    /// Judges the elections that have followed the leader of `epoch`.
    pub fn since(&self, epoch: LeaderEpoch) -> ElectionSafety {
        // Old message formats have no epoch.
        let epoch = epoch.0.max(0);
        if epoch < self.unclean_epoch {
            ElectionSafety::Unclean
        } else if epoch < self.unknown_to_epoch {
            ElectionSafety::Unknown
        } else {
            ElectionSafety::Clean
        }
    }
}

#[cfg(test)]
mod tests {
    use klamm_protocol::messages::partition_change_record::PartitionChangeRecord;
    use klamm_protocol::messages::partition_record::PartitionRecord;

    use super::ElectionSafety::{Clean, Unclean, Unknown};
    use super::*;
    use crate::PartitionRegistration;

    #[test]
    fn only_replayed_elections_that_follow_a_leader_are_known_to_be_clean() {
        let snapshot = PartitionRecord { leader: 1, leader_epoch: 1, ..PartitionRecord::default() };
        let mut partition = PartitionRegistration::from_record(&snapshot);
        let mut elect = |leader, leader_recovery_state| {
            partition.change(&PartitionChangeRecord {
                leader,
                leader_recovery_state,
                ..PartitionChangeRecord::default()
            });
            [0, 1, 3].map(|epoch| partition.elections.since(LeaderEpoch(epoch)))
        };
        assert_eq!(elect(2, -1), [Unknown, Clean, Clean]);
        assert_eq!(elect(3, 1), [Unclean, Unclean, Clean]);
        assert_eq!(elect(-1, 0), [Unclean, Unclean, Clean]);
        assert_eq!(elect(3, -1), [Unclean, Unclean, Unknown]);
    }
}
