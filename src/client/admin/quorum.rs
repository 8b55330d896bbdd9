//! The controller quorum: DescribeQuorum, AddRaftVoter and RemoveRaftVoter.

use std::collections::BTreeSet;
use std::time::Duration;

use klamm_protocol::ErrorCode;
use klamm_protocol::messages::add_raft_voter_request::{AddRaftVoterRequest, Listener};
use klamm_protocol::messages::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use klamm_protocol::messages::describe_quorum_response::ReplicaState;
use klamm_protocol::messages::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use klamm_protocol::messages::remove_raft_voter_request::RemoveRaftVoterRequest;
use klamm_types::{Collect as _, METADATA_TOPIC, Order as _, Uuid, print_duration, task};

use super::{TIMEOUT_MS, known};
use crate::cluster::Cluster;
use crate::error::{BrokerError, ClientError};

/// An idle voter fetches every 500 ms.
const FETCH_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// A controller listener.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VoterEndpoint {
    pub name: String,
    pub host: String,
    pub port: u16,
}

#[derive(Debug, Clone)]
pub struct QuorumMember {
    pub id: i32,
    /// `leader`, `voter` or `observer`.
    pub role: &'static str,
    pub address: Option<String>,
    pub directory: Option<Uuid>,
    pub end_offset: Option<i64>,
    pub last_fetch_ms: Option<i64>,
    pub last_caught_up_ms: Option<i64>,
}

/// The quorum as its leader reports it.
#[derive(Debug, Clone)]
pub struct Quorum {
    pub leader_epoch: i32,
    pub high_watermark: i64,
    /// The voters, then the observers.
    pub nodes: Vec<QuorumMember>,
}

impl Quorum {
    pub fn role(&self, id: i32) -> Option<&'static str> {
        self.nodes.iter().find(|node| node.id == id).map(|node| node.role)
    }

    /// The voters, including the leader.
    pub fn voters(&self) -> impl Iterator<Item = &QuorumMember> {
        self.nodes.iter().filter(|node| node.role != "observer")
    }

    /// The followers that have not fetched since `before`, or have not reached its high watermark.
    pub fn voters_idle_since(&self, before: &Self) -> BTreeSet<i32> {
        let has_fetched = |voter: &QuorumMember| {
            let earlier = before.voters().find(|earlier| earlier.id == voter.id);
            voter.last_fetch_ms.is_some() && voter.last_fetch_ms != earlier.and_then(|it| it.last_fetch_ms)
        };
        let follows =
            |voter: &QuorumMember| has_fetched(voter) && voter.end_offset >= Some(before.high_watermark);
        self.voters()
            .filter(|voter| voter.role != "leader" && !follows(voter))
            .map(|voter| voter.id)
            .collect_set()
    }

    pub fn leader(&self) -> Option<&QuorumMember> {
        self.nodes.iter().find(|node| node.role == "leader")
    }

    pub fn lag(&self, member: &QuorumMember) -> Option<i64> {
        Some((self.leader()?.end_offset? - member.end_offset?).max(0))
    }
}

impl Cluster {
    /// Retries while the quorum has no leader.
    pub async fn quorum(&self) -> Result<Quorum, ClientError> {
        self.retrying(|cluster| async move { cluster.quorum_now().await }).await
    }

    /// Fails unless a majority of the voters follows a leader now. Otherwise a broker's metadata may be of any age. Passes
    /// if the cluster has no quorum. For a user who may not describe it, any answer of the active controller counts.
    pub async fn check_quorum(&self) -> Result<(), ClientError> {
        // The wait for a broker that does not respond begins now, and so adds nothing to the wait for the quorum.
        for id in self.latest().brokers.keys().copied() {
            let cluster = self.once();
            task::spawn(async move { drop(cluster.api_versions(id).await) });
        }
        let timeout = self.options().api_timeout;
        let remaining = timeout.saturating_sub(self.take_bootstrap_time());
        let why = tokio::select! {
            outcome = self.until_majority_follows() => match outcome {
                Err(error) if error.is_transient() => error.to_string(),
                _ => return Ok(()),
            },
            () = self.clock().wait(remaining) => format!("no majority has followed a leader within {}", print_duration(timeout)),
        };
        let message = Some(format!("{why}; check that a majority of the voters is running"));
        let about = "the state of the cluster is unknown".to_owned();
        Err(BrokerError { code: ErrorCode::NotController, about, message }.into())
    }

    async fn until_majority_follows(&self) -> Result<(), ClientError> {
        let before = match self.quorum().await {
            Err(error) if error.code() == Some(ErrorCode::ClusterAuthorizationFailed) => {
                // The broker forwards this request, and it is the controller that denies it.
                let request =
                    ListPartitionReassignmentsRequest { topics: Some(Vec::new()), ..Default::default() };
                let response = self.any(&request).await?;
                return Ok(BrokerError::check(
                    response.error_code,
                    String::new,
                    response.error_message.as_deref(),
                )?);
            }
            described => described?,
        };
        let mut now = before.clone();
        while now.voters_idle_since(&before).len() * 2 >= now.voters().count().max(1) {
            self.clock().wait(FETCH_POLL_INTERVAL).await;
            now = self.quorum().await?;
        }
        Ok(())
    }

    async fn quorum_now(&self) -> Result<Quorum, ClientError> {
        let partitions = vec![PartitionData::default()];
        let topics = vec![TopicData { topic_name: METADATA_TOPIC.into(), partitions, ..Default::default() }];
        let response = self.any(&DescribeQuorumRequest { topics, ..Default::default() }).await?;
        let about = || "the quorum".to_owned();
        BrokerError::check(response.error_code, about, response.error_message.as_deref())?;
        let address_of = |id: i32| {
            let listener = response.nodes.iter().find(|node| node.node_id == id)?.listeners.first()?;
            Some(format!("{}:{}", listener.host, listener.port))
        };
        let member = |state: &ReplicaState, role| QuorumMember {
            id: state.replica_id,
            role,
            address: address_of(state.replica_id),
            directory: Some(state.replica_directory_id).filter(|id| !id.is_zero()),
            end_offset: known(state.log_end_offset),
            last_fetch_ms: known(state.last_fetch_timestamp),
            last_caught_up_ms: known(state.last_caught_up_timestamp),
        };
        let mut quorum = Quorum { leader_epoch: -1, high_watermark: -1, nodes: Vec::new() };
        for partition in response.topics.iter().flat_map(|topic| &topic.partitions) {
            BrokerError::check(partition.error_code, about, partition.error_message.as_deref())?;
            quorum.leader_epoch = partition.leader_epoch;
            quorum.high_watermark = partition.high_watermark;
            for state in &partition.current_voters {
                let role = if state.replica_id == partition.leader_id { "leader" } else { "voter" };
                quorum.nodes.push(member(state, role));
            }
            quorum.nodes.extend(partition.observers.iter().map(|state| member(state, "observer")));
        }
        quorum.nodes.order_by_key(|node| (node.role == "observer", node.id));
        Ok(quorum)
    }

    pub async fn add_voter(
        &self,
        id: i32,
        directory: Uuid,
        endpoints: &[VoterEndpoint],
    ) -> Result<(), ClientError> {
        let (cluster_id, _) = self.registered_brokers().await?;
        let listeners = endpoints.iter().map(|endpoint| Listener {
            name: endpoint.name.as_str().into(),
            host: endpoint.host.as_str().into(),
            port: endpoint.port,
            ..Default::default()
        });
        let request = AddRaftVoterRequest {
            cluster_id: Some(cluster_id.into()),
            timeout_ms: TIMEOUT_MS,
            voter_id: id,
            voter_directory_id: directory,
            listeners: listeners.collect(),
            ..Default::default()
        };
        let changed = self.change(&request).await?;
        let code = changed.code(changed.response.error_code, ErrorCode::DuplicateVoter);
        Ok(BrokerError::check(code, || format!("voter {id}"), changed.response.error_message.as_deref())?)
    }

    pub async fn remove_voter(&self, id: i32, directory: Uuid) -> Result<(), ClientError> {
        let (cluster_id, _) = self.registered_brokers().await?;
        let request = RemoveRaftVoterRequest {
            cluster_id: Some(cluster_id.into()),
            voter_id: id,
            voter_directory_id: directory,
            ..Default::default()
        };
        let changed = self.change(&request).await?;
        let code = changed.code(changed.response.error_code, ErrorCode::VoterNotFound);
        Ok(BrokerError::check(code, || format!("voter {id}"), changed.response.error_message.as_deref())?)
    }
}
