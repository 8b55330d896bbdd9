//! The nodes of the cluster that run another program than klamm.

use super::Controller;
use super::quorum::Membership;

impl Controller {
    /// The ids of the quorum's voters, as far as this node knows them.
    pub fn voter_ids(&self) -> Vec<i32> {
        self.shared.voter_ids.lock().clone()
    }

    /// The brokers and voters that are not known to run klamm. A standalone node has none.
    pub fn nodes_of_other_programs(&self) -> Vec<i32> {
        let mut nodes = self.image().nodes_of_other_programs(&self.voter_ids());
        // This node's own registration may be on its way.
        nodes.retain(|&id| id != self.node_id);
        nodes
    }
}

impl Membership {
    pub(super) fn voter_ids(&self) -> Vec<i32> {
        self.voters().iter().map(|voter| voter.key.id).collect()
    }
}
