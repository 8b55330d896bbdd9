//! How the quorum is, for those who ask (DescribeQuorum).

use klamm_types::Offset;

use super::super::quorum::{Quorum, QuorumLog, ReplicaProgress, RoleName, Voter};
use super::log::ReplicaLog;

/// What a node knows of its quorum.
#[derive(Clone, Debug, Default)]
pub struct QuorumDescription {
    /// Whether it leads: only then the progress of the others is known.
    pub leads: bool,
    /// Who leads, as far as it knows.
    pub leader_id: Option<i32>,
    pub epoch: i32,
    /// What the node is.
    pub role: Option<RoleName>,
    /// Whom it has voted for in this epoch.
    pub voted_for: Option<i32>,
    /// The end of its log.
    pub end_offset: Offset,
    /// What a majority has.
    pub high_watermark: Offset,
    pub voters: Vec<ReplicaProgress>,
    pub observers: Vec<ReplicaProgress>,
    /// Where the voters listen.
    pub nodes: Vec<Voter>,
}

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
