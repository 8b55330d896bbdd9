//! The quorum's state for DescribeQuorum.

use klamm_types::Offset;

use super::super::quorum::{Quorum, QuorumLog, RoleName};
use super::super::thread::QuorumDescription;
use super::log::ReplicaLog;

pub(super) fn describe(quorum: &Quorum<ReplicaLog>, now_ms: i64) -> QuorumDescription {
    let voters = quorum.membership().voters();
    let (of_voters, of_observers) =
        quorum.replicas(now_ms).into_iter().partition(|replica| voters.contains(&replica.key));
    QuorumDescription {
        leads: quorum.role() == RoleName::Leader,
        leader_id: quorum.leader_id(),
        epoch: quorum.epoch().0,
        role: Some(quorum.role()),
        voted_for: quorum.voted_for(),
        end_offset: quorum.log().end_offset(),
        high_watermark: quorum.high_watermark().unwrap_or(Offset::UNKNOWN),
        voters: of_voters,
        observers: of_observers,
        nodes: voters.iter().filter(|voter| !voter.endpoints.is_empty()).cloned().collect(),
    }
}
