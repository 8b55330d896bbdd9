//! Leader election. Registry processes join one group, and the group leader assigns the role of registry leader, which alone
//! writes. The protocol is that of Confluent's registry, so both can be members of the same group.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_client::{ClientError, Cluster, Coordinator, Url};
use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use klamm_protocol::messages::join_group_response::{JoinGroupResponse, JoinGroupResponseMember};
use klamm_protocol::messages::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use klamm_protocol::messages::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use klamm_protocol::{ErrorCode, Str};
use klamm_types::Order as _;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::supervised::Parent;
use crate::supervised::protocol::Call;

const PROTOCOL_TYPE: &str = "sr";
const PROTOCOL: &str = "v0";
const SESSION_MS: i32 = 10_000;
const SESSION: Duration = Duration::from_secs(10);
/// The leader stops writing this long before its session can expire.
const LEASE_MARGIN: Duration = Duration::from_secs(2);
const HEARTBEAT: Duration = Duration::from_secs(3);
/// How long a request waits for an election before it is rejected.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(10);

/// How other registries reach this process.
#[derive(Debug, Clone)]
pub(super) struct Identity {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) scheme: &'static str,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Leader {
    /// No leader yet, or an election is in progress.
    Unknown,
    /// This process, with the number of times it has been elected.
    Own(u64),
    Other(Url),
}

pub(super) struct Election {
    identity: Identity,
    leader: watch::Sender<Leader>,
    /// No other process can have been elected before this time.
    lease_expiry: watch::Sender<Duration>,
    /// The coordinator, group and member id, for LeaveGroup.
    member: Mutex<Option<(Coordinator, Str, Str)>>,
    parent: Option<Arc<Parent>>,
}

impl Identity {
    fn json(&self, is_leader: bool) -> Value {
        let Self { host, port, scheme } = self;
        json!({ "version": 1, "host": host, "port": port, "master_eligibility": true, "scheme": scheme, "leader": is_leader })
    }
}

fn url(identity: &Value) -> Option<Url> {
    let host = identity.get("host")?.as_str()?;
    let port = identity.get("port")?.as_u64()?;
    let scheme = identity.get("scheme").and_then(Value::as_str).unwrap_or("http");
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    format!("{scheme}://{host}:{port}").parse().ok()
}

impl Election {
    pub(super) fn new(identity: Identity, parent: Option<Arc<Parent>>) -> Self {
        let leader = watch::Sender::new(Leader::Unknown);
        let lease_expiry = watch::Sender::new(Duration::ZERO);
        Self { identity, leader, lease_expiry, member: Mutex::default(), parent }
    }

    /// Whether this process may still write: after a pause longer than its session, it may not know yet that another
    /// process has been elected.
    pub(super) fn has_lease(&self, cluster: &Cluster) -> bool {
        cluster.clock().elapsed() < *self.lease_expiry.borrow()
    }

    /// Extends the lease from the time at which a successful request to the coordinator was sent.
    fn renew_lease(&self, sent: Duration) {
        self.lease_expiry.send_replace(sent + SESSION.saturating_sub(LEASE_MARGIN));
    }

    /// Waits for an election in progress; `Unknown` if it does not end in time.
    pub(super) async fn leader(&self, cluster: &Cluster) -> Leader {
        let mut leader = self.leader.subscribe();
        let mut lease_expiry = self.lease_expiry.subscribe();
        let found = async {
            loop {
                let found = leader.wait_for(|leader| *leader != Leader::Unknown).await;
                let found = found.map_or(Leader::Unknown, |found| found.clone());
                if !matches!(found, Leader::Own(_)) || self.has_lease(cluster) {
                    return found;
                }
                // The lease has expired. The coordinator's next response renews it or starts an election.
                tokio::select! {
                    _ = leader.changed() => {}
                    _ = lease_expiry.changed() => {}
                }
            }
        };
        tokio::select! {
            found = found => found,
            () = cluster.clock().wait(ELECTION_TIMEOUT) => Leader::Unknown,
        }
    }

    /// Takes part in elections until it is dropped. `member` is the id to join with, or empty.
    pub(super) async fn run(self: Arc<Self>, cluster: Cluster, group: String, mut member: Str) {
        let coordinator = Coordinator::of_group(&cluster, &group);
        let mut term = 0;
        let mut failures = 0;
        loop {
            match self.run_generation(&cluster, &coordinator, &group, &mut member, &mut term).await {
                Ok(()) => failures = 0,
                Err(error) => {
                    failures += 1;
                    tracing::warn!("schema registry leader election failed: {error}");
                    cluster.clock().wait(cluster.options().backoff.after(failures)).await;
                }
            }
            self.leader.send_replace(Leader::Unknown);
        }
    }

    /// Joins one generation of the group, and sends heartbeats until it ends.
    async fn run_generation(
        &self,
        cluster: &Cluster,
        coordinator: &Coordinator,
        group: &str,
        member: &mut Str,
        term: &mut u64,
    ) -> Result<(), ClientError> {
        let Some(joined) = self.join(coordinator, group, member, *term).await? else { return Ok(()) };
        *self.member.lock() = Some((coordinator.clone(), group.into(), joined.member_id.clone()));
        let generation = joined.generation_id;
        let assignments = if joined.leader == joined.member_id { elect(&joined.members) } else { Vec::new() };
        let sync = SyncGroupRequest {
            group_id: group.into(),
            generation_id: generation,
            member_id: joined.member_id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.into()),
            protocol_name: Some(PROTOCOL.into()),
            assignments,
            ..Default::default()
        };
        let sent = cluster.clock().elapsed();
        let synced = coordinator.call(|_| sync.clone(), i16::MAX, |response| response.error_code).await?;
        if synced.error_code != 0 {
            return Ok(());
        }
        let assignment: Value = serde_json::from_slice(&synced.assignment).unwrap_or_default();
        let leader = match assignment.get("master").and_then(Value::as_str) {
            Some(master) if master == &*joined.member_id => {
                self.renew_lease(sent);
                *term += 1;
                Leader::Own(*term)
            }
            Some(_) => assignment.get("master_identity").and_then(url).map_or(Leader::Unknown, Leader::Other),
            None => Leader::Unknown,
        };
        tracing::info!(
            "the schema registry leader is {}",
            match &leader {
                Leader::Own(_) => "this process".to_owned(),
                Leader::Other(url) => url.to_string(),
                Leader::Unknown => "unknown".to_owned(),
            }
        );
        self.leader.send_replace(leader);
        let heartbeat = HeartbeatRequest {
            group_id: group.into(),
            generation_id: generation,
            member_id: joined.member_id,
            ..Default::default()
        };
        loop {
            cluster.clock().wait(HEARTBEAT).await;
            let sent = cluster.clock().elapsed();
            let response =
                coordinator.call(|_| heartbeat.clone(), i16::MAX, |response| response.error_code).await?;
            match ErrorCode::from_wire(response.error_code) {
                ErrorCode::None => self.renew_lease(sent),
                ErrorCode::UnknownMemberId => {
                    *member = Str::empty();
                    return Ok(());
                }
                _ => return Ok(()),
            }
        }
    }

    async fn join(
        &self,
        coordinator: &Coordinator,
        group: &str,
        member: &mut Str,
        term: u64,
    ) -> Result<Option<JoinGroupResponse>, ClientError> {
        let metadata = Bytes::from(self.identity.json(term > 0).to_string());
        let protocol = JoinGroupRequestProtocol { name: PROTOCOL.into(), metadata, ..Default::default() };
        // The first response may only assign a member id.
        for _ in 0..2 {
            let request = JoinGroupRequest {
                group_id: group.into(),
                session_timeout_ms: SESSION_MS,
                rebalance_timeout_ms: SESSION_MS,
                member_id: member.clone(),
                protocol_type: PROTOCOL_TYPE.into(),
                protocols: vec![protocol.clone()],
                ..Default::default()
            };
            let response =
                coordinator.call(|_| request.clone(), i16::MAX, |response| response.error_code).await?;
            match ErrorCode::from_wire(response.error_code) {
                ErrorCode::None => {
                    *member = response.member_id.clone();
                    return Ok(Some(response));
                }
                ErrorCode::MemberIdRequired => {
                    *member = response.member_id;
                    if let Some(parent) = &self.parent {
                        // If this is lost, the next child merely waits for this session to expire.
                        let _ = parent.call::<()>(&Call::MemberId(member.to_string())).await;
                    }
                }
                ErrorCode::UnknownMemberId => *member = Str::empty(),
                code => {
                    let about = format!("group {group}");
                    return Err(klamm_client::BrokerError { code, about, message: None }.into());
                }
            }
        }
        Ok(None)
    }

    /// Lets the other members elect a leader immediately.
    pub(super) async fn leave(&self) {
        let Some((coordinator, group, member_id)) = self.member.lock().take() else { return };
        let request = |version: i16| {
            let members = vec![MemberIdentity { member_id: member_id.clone(), ..Default::default() }];
            let group_id = group.clone();
            // Version 3 replaced the member id by a list.
            if version < 3 {
                LeaveGroupRequest { group_id, member_id: member_id.clone(), ..Default::default() }
            } else {
                LeaveGroupRequest { group_id, members, ..Default::default() }
            }
        };
        if let Err(error) = coordinator.call(request, i16::MAX, |response| response.error_code).await {
            tracing::debug!("cannot leave the group of registries: {error}");
        }
    }
}

/// The group leader's assignment. A member that has been the registry leader is preferred.
fn elect(members: &[JoinGroupResponseMember]) -> Vec<SyncGroupRequestAssignment> {
    let identity = |member: &JoinGroupResponseMember| {
        serde_json::from_slice::<Value>(&member.metadata).unwrap_or_default()
    };
    let mut eligible: Vec<_> = members.iter().map(|member| (member, identity(member))).collect();
    eligible.retain(|(_, identity)| identity.get("master_eligibility") != Some(&Value::Bool(false)));
    eligible.order_by(|(one, _), (other, _)| one.member_id.cmp(&other.member_id));
    let was_leader = |(_, identity): &&(_, Value)| identity.get("leader") == Some(&Value::Bool(true));
    let chosen = eligible.iter().find(was_leader).or(eligible.first());
    let assignment = match chosen {
        Some((member, identity)) => {
            json!({ "version": 1, "error": 0, "master": &*member.member_id, "master_identity": identity })
        }
        None => json!({ "version": 1, "error": 0 }),
    };
    let assignment = Bytes::from(assignment.to_string());
    let to = |member: &JoinGroupResponseMember| SyncGroupRequestAssignment {
        member_id: member.member_id.clone(),
        assignment: assignment.clone(),
        ..Default::default()
    };
    members.iter().map(to).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn member(id: &str, identity: &Value) -> JoinGroupResponseMember {
        let metadata = Bytes::from(identity.to_string());
        JoinGroupResponseMember { member_id: id.into(), metadata, ..Default::default() }
    }

    #[test]
    fn the_leader_stays_and_an_ineligible_member_is_never_elected() {
        let of = |port: u16, leader: bool| Identity { host: "h".into(), port, scheme: "http" }.json(leader);
        let mut reader = of(1, true);
        reader["master_eligibility"] = json!(false);
        let chosen = |members: &[JoinGroupResponseMember]| {
            let shares = elect(members);
            assert_eq!(shares.len(), members.len());
            let assignment: Value = serde_json::from_slice(&shares[0].assignment).unwrap();
            url(&assignment["master_identity"]).map(|url| url.to_string())
        };
        let first = member("a", &of(2, false));
        let second = member("b", &of(3, true));
        let reader = member("0", &reader);
        assert_eq!(chosen(&[first.clone(), second, reader.clone()]).unwrap(), "http://h:3/");
        assert_eq!(chosen(&[reader.clone(), first]).unwrap(), "http://h:2/");
        assert_eq!(chosen(&[reader]), None);
    }
}
