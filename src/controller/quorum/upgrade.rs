//! The upgrade of `kraft.version` from 0 to 1, which moves the static voters into the log (KIP-853).
//!
//! The configuration has neither a voter's directory id nor its supported versions, so each voter reports them to every
//! new leader with UpdateRaftVoter. The leader holds them in memory until the upgrade writes them.

use klamm_protocol::ErrorCode;
use klamm_record::{BatchBuilder, Compression};

use super::Quorum;
use super::leader::append_dynamic_voters;
use super::log::{LogFailure, QuorumLog};
use super::role::Role;
use super::voters::{Voter, VoterSet};

impl<L: QuorumLog> Quorum<L> {
    /// Handles UpdateRaftVoter while the voters are static.
    pub(super) fn note_static_voter(&mut self, voter: Voter) -> ErrorCode {
        let Role::Leader(leader_state) = &mut self.role else { return ErrorCode::NotLeaderOrFollower };
        if voter.key.directory_id.is_zero() || voter.endpoints.is_empty() || voter.kraft_versions.0 != 0 {
            return ErrorCode::InvalidRequest;
        }
        if self.membership.voters().get(voter.key.id).is_none() {
            return ErrorCode::VoterNotFound;
        }
        leader_state.described.insert(voter.key.id, voter);
        ErrorCode::None
    }

    /// The voters that an upgrade would store, or else the id of a voter that is not known to support it. `own`
    /// describes this node.
    pub fn upgraded_voters(&self, own: &Voter) -> Result<VoterSet, i32> {
        let described = |id: i32| match &self.role {
            _ if id == own.key.id => Some(own),
            Role::Leader(leader_state) => leader_state.described.get(&id),
            _ => None,
        };
        let supporting =
            |id: i32| described(id).filter(|voter| voter.kraft_versions.1 >= 1).cloned().ok_or(id);
        self.membership.voters().iter().map(|voter| supporting(voter.key.id)).collect()
    }

    /// Appends `kraft.version` 1 and the voters, if this node leads static voters that all support it.
    pub fn upgrade(&mut self, now_ms: i64, own: &Voter) -> Result<(), LogFailure> {
        let is_possible = matches!(self.role, Role::Leader(_)) && self.membership.kraft_version() < 1;
        let Some(voters) = self.upgraded_voters(own).ok().filter(|_| is_possible) else { return Ok(()) };
        // A standalone static voter has run without its directory id.
        self.local = own.key;
        let mut batch = BatchBuilder::new(Compression::NONE).control();
        append_dynamic_voters(&mut batch, now_ms, &voters)?;
        let bytes = batch.build().map_err(|error| LogFailure(error.to_string()))?;
        self.append_and_flush(now_ms, &bytes)
    }
}
