//! The roles of a quorum node with their timers, and its in-flight requests.
//!
//! ```text
//!   Unattached ──timeout──▶ Prospective ──majority would vote──▶ Candidate ──majority votes──▶ Leader
//!       ▲  ▲                 │      ▲ └─timeout──▶ Follower        │  │                          │
//!       │  └──no leader──────┘      └───────lost, timeout──────────┘  │                       resigns
//!       └──a higher epoch, from every role──────────────────────────┘                           │
//!   Follower ◀──hears of a leader, from every role              Resigned ◀──────────────────────┘
//! ```

use std::collections::{BTreeMap, BTreeSet};

use klamm_types::{Offset, Order as _};

use super::message::{Fetch, SnapshotId};
use super::voters::{Endpoint, ReplicaKey, Voter, VoterSet};

#[derive(Debug)]
pub(super) enum Role {
    /// No leader is known.
    Unattached {
        /// When it starts a pre-vote.
        election_deadline_ms: i64,
    },
    /// Running a pre-vote.
    Prospective {
        votes: Votes,
        /// When the pre-vote times out.
        election_deadline_ms: i64,
        /// The lost leader, which it follows again if the pre-vote fails.
        lost: Option<Endpoint>,
    },
    Candidate {
        votes: Votes,
        /// When the election times out.
        election_deadline_ms: i64,
        /// After a lost election: when to try again.
        backoff_until_ms: Option<i64>,
    },
    Follower(FollowerState),
    Leader(Box<LeaderState>),
    /// The former leader of this epoch.
    Resigned {
        /// When it moves to the next epoch.
        election_deadline_ms: i64,
        /// The preferred successors.
        preferred: Vec<ReplicaKey>,
        /// The voters that have not acknowledged EndQuorumEpoch.
        unacknowledged: BTreeSet<i32>,
    },
}

/// See [`Role::Follower`].
#[derive(Debug)]
pub(super) struct FollowerState {
    pub leader_id: i32,
    pub endpoint: Endpoint,
    /// The leader is considered lost if it has not responded by then.
    pub fetch_deadline_ms: i64,
    /// The leader has responded in this epoch.
    pub has_fetched: bool,
    /// The snapshot being fetched, and the next byte position.
    pub download: Option<(SnapshotId, u64)>,
    /// When the next UpdateRaftVoter or AddRaftVoter may be sent.
    pub update_due_ms: i64,
    /// The leader has taken note of this static voter, or is too old to.
    pub has_updated_leader: bool,
}

/// The results of one round of voting.
#[derive(Debug, Default)]
pub(super) struct Votes {
    pub granted: BTreeSet<i32>,
    pub rejected: BTreeSet<i32>,
}

impl Votes {
    /// A ballot with the candidate's own vote.
    pub(super) fn of(id: i32) -> Self {
        Self { granted: BTreeSet::from([id]), rejected: BTreeSet::new() }
    }

    pub(super) fn record(&mut self, id: i32, granted: bool) {
        if granted {
            self.granted.insert(id);
            self.rejected.remove(&id);
        } else if !self.granted.contains(&id) {
            self.rejected.insert(id);
        }
    }

    pub(super) fn is_open(&self, id: i32) -> bool {
        !self.granted.contains(&id) && !self.rejected.contains(&id)
    }
}

/// Seeded, so that simulations are reproducible.
#[derive(Debug, Clone)]
pub(super) struct SeededRandom(pub(super) fastrand::Rng);

impl SeededRandom {
    /// A number in `0..bound`, or 0 if that range is empty.
    pub(super) fn below(&mut self, bound: i64) -> i64 {
        self.0.i64(0..bound.max(1))
    }
}

/// In-flight requests and retry backoffs. At most one request per node is in flight.
#[derive(Debug, Default)]
pub(super) struct Calls {
    next: u64,
    open: BTreeMap<i32, OpenCall>,
    backoff_until_ms: BTreeMap<i32, i64>,
}

#[derive(Debug)]
pub(super) struct OpenCall {
    pub call: u64,
    pub deadline_ms: i64,
    pub request: super::message::Request,
    /// Whether its deadline has been moved.
    pub is_slow: bool,
}

impl Calls {
    /// Whether a request may be sent to `target` now.
    pub(super) fn is_ready(&self, target: i32, now_ms: i64) -> bool {
        !self.open.contains_key(&target)
            && self.backoff_until_ms.get(&target).is_none_or(|until_ms| *until_ms <= now_ms)
    }

    /// Whether a request to `target` is in flight.
    pub(super) fn is_open(&self, target: i32) -> bool {
        self.open.contains_key(&target)
    }

    /// Registers a request and returns its id.
    pub(super) fn begin(&mut self, target: i32, request: super::message::Request, deadline_ms: i64) -> u64 {
        self.next += 1;
        self.backoff_until_ms.remove(&target);
        self.open.insert(target, OpenCall { call: self.next, deadline_ms, request, is_slow: false });
        self.next
    }

    /// Removes and returns the request with this id, if it is still in flight.
    pub(super) fn end(&mut self, call: u64) -> Option<(i32, OpenCall)> {
        let target = self.open.iter().find(|(_, open)| open.call == call).map(|(target, _)| *target)?;
        self.open.remove(&target).map(|open| (target, open))
    }

    /// Moves the deadline of a request that is in flight to `target`, and returns whether there is one with this id.
    pub(super) fn prolong(&mut self, target: i32, call: u64, deadline_ms: i64) -> bool {
        let Some(open) = self.open.get_mut(&target).filter(|open| open.call == call) else { return false };
        open.deadline_ms = deadline_ms;
        open.is_slow = true;
        true
    }

    /// Drops the requests that have timed out.
    pub(super) fn expire(&mut self, now_ms: i64, backoff_ms: i64) {
        let overdue: Vec<i32> = self
            .open
            .iter()
            .filter(|(_, open)| open.deadline_ms <= now_ms)
            .map(|(target, _)| *target)
            .collect();
        for target in overdue {
            self.open.remove(&target);
            self.back_off(target, now_ms + backoff_ms);
        }
    }

    pub(super) fn back_off(&mut self, target: i32, until_ms: i64) {
        self.backoff_until_ms.insert(target, until_ms);
    }

    /// Drops all state on a role change, so that late responses are ignored.
    pub(super) fn forget(&mut self) {
        self.open.clear();
        self.backoff_until_ms.clear();
    }

    /// The next request timeout or end of a backoff.
    pub(super) fn deadline_ms(&self, now_ms: i64) -> Option<i64> {
        let backoffs = self.backoff_until_ms.values().copied().filter(|until_ms| *until_ms > now_ms);
        self.open.values().map(|open| open.deadline_ms).chain(backoffs).min()
    }
}

/// The largest offset that a majority of `offsets` has reached.
pub(super) fn agreed(mut offsets: Vec<Offset>, majority: usize) -> Option<Offset> {
    offsets.sort_unstable_by(|left, right| right.cmp(left));
    offsets.get(majority.checked_sub(1)?).copied()
}

/// The change of the voter set that is in progress.
#[derive(Debug)]
pub(super) struct Change {
    /// The waiting request; `None` if the response was already sent.
    pub(super) token: Option<u64>,
    pub(super) kind: Kind,
    pub(super) stage: Stage,
    pub(super) deadline_ms: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Change,
    Update,
}

#[derive(Debug)]
pub(super) enum Stage {
    /// Waiting for the new voter's ApiVersions response.
    CheckingVersions { voter: Voter, ack_when_committed: bool },
    /// Waiting for the high watermark to reach `end_offset`.
    Committing { end_offset: Offset },
}

impl Change {
    pub(super) fn deadline_ms(&self) -> i64 {
        self.deadline_ms
    }
}

/// The leader's view of one replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ReplicaProgress {
    pub key: ReplicaKey,
    /// The log end offset that it last reported.
    pub offset: Offset,
    pub last_fetch_ms: i64,
    /// When it last reached the leader's log end offset.
    pub last_caught_up_ms: i64,
}

/// The leader's state for one epoch.
#[derive(Debug)]
pub(super) struct LeaderState {
    /// The offset of the epoch's first record.
    pub epoch_start: Offset,
    pub began_ms: i64,
    pub replicas: BTreeMap<ReplicaKey, ReplicaProgress>,
    /// When each voter was last sent BeginQuorumEpoch.
    pub notified_ms: BTreeMap<i32, i64>,
    /// A majority must fetch before this time.
    pub quorum_deadline_ms: i64,
    pub heard: BTreeSet<i32>,
    pub delayed: Vec<DelayedFetch>,
    pub change: Option<Change>,
    /// The static voters as they have described themselves in this epoch.
    pub described: BTreeMap<i32, Voter>,
    /// When the next BeginQuorumEpoch is due.
    pub notify_due_ms: i64,
}

/// A fetch that waits for new records or a new high watermark.
#[derive(Debug)]
pub(super) struct DelayedFetch {
    pub token: u64,
    pub fetch: Fetch,
    pub deadline_ms: i64,
}

impl LeaderState {
    pub(super) fn deadline_ms(&self, now_ms: i64) -> i64 {
        let delayed = self.delayed.iter().map(|delayed| delayed.deadline_ms);
        let change = self.change.as_ref().map(Change::deadline_ms);
        let due = delayed.chain(change).min().unwrap_or(i64::MAX);
        due.min(self.quorum_deadline_ms).min(self.notify_due_ms.max(now_ms + 1))
    }

    /// The progress that a voter reported most recently.
    pub(super) fn progress(&self, voter: &ReplicaKey) -> Option<&ReplicaProgress> {
        let known = self.replicas.values().filter(|progress| voter.matches(&progress.key));
        known.max_by_key(|progress| progress.last_fetch_ms)
    }

    /// The other voters, by descending log end offset.
    pub(super) fn voters_by_progress(&self, voters: &VoterSet, local: &ReplicaKey) -> Vec<ReplicaKey> {
        let mut keys: Vec<ReplicaKey> =
            voters.iter().map(|voter| voter.key).filter(|key| key.id != local.id).collect();
        let offset =
            |key: &ReplicaKey| self.progress(key).map_or(Offset::UNKNOWN, |progress| progress.offset);
        keys.order_by_key(|key| std::cmp::Reverse(offset(key)));
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_majority_has_the_middle_offset() {
        assert_eq!(agreed(vec![Offset(5), Offset(9), Offset(7)], 2), Some(Offset(7)));
        assert_eq!(agreed(vec![Offset(5), Offset(9), Offset(7), Offset(1)], 3), Some(Offset(5)));
        assert_eq!(agreed(vec![], 1), None);
    }

    #[test]
    fn a_granted_vote_is_not_revoked() {
        let mut votes = Votes::of(1);
        votes.record(2, false);
        votes.record(2, true);
        votes.record(2, false);
        assert!(votes.granted.contains(&2) && votes.rejected.is_empty());
    }

    #[test]
    fn one_request_to_a_node_at_a_time() {
        let mut calls = Calls::default();
        let call = calls.begin(2, super::super::message::Request::ApiVersions, 100);
        assert!(!calls.is_ready(2, 0) && calls.is_ready(3, 0));
        calls.expire(100, 20);
        assert!(calls.end(call).is_none() && !calls.is_ready(2, 110) && calls.is_ready(2, 120));
    }
}
