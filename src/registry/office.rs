//! Who writes. The processes of a registry are members of one group; its first member shares out the one thing there is to share:
//! the office of the writer. They speak as Confluent's registries do, and can be in a group with them.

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
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::watch;

const PROTOCOL_TYPE: &str = "sr";
const PROTOCOL: &str = "v0";
const SESSION_MS: i32 = 10_000;
const SESSION: Duration = Duration::from_secs(10);
/// So long before its session may be over a process does not write any more.
const MARGIN: Duration = Duration::from_secs(2);
const HEARTBEAT: Duration = Duration::from_secs(3);
/// How long somebody waits for an election before a request is refused.
pub(super) const ELECTION: Duration = Duration::from_secs(10);

/// How others reach a process.
#[derive(Debug, Clone)]
pub(super) struct Identity {
    pub(super) host: String,
    pub(super) port: u16,
    pub(super) scheme: &'static str,
}

/// Who writes, as far as this process knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Holder {
    /// Nobody yet, or an election goes on.
    Unknown,
    /// This process, in its so many-th term.
    Own(u64),
    Other(Url),
}

/// The office of the writer.
pub(super) struct Office {
    identity: Identity,
    holder: watch::Sender<Holder>,
    /// Until when nobody else can have been elected, by the cluster's clock.
    held_until: watch::Sender<Duration>,
    /// The membership, for the goodbye.
    member: Mutex<Option<(Coordinator, Str, Str)>>,
}

impl Identity {
    fn json(&self, is_leader: bool) -> Value {
        let Self { host, port, scheme } = self;
        json!({ "version": 1, "host": host, "port": port, "master_eligibility": true, "scheme": scheme, "leader": is_leader })
    }
}

/// The address that an identity names.
fn url(identity: &Value) -> Option<Url> {
    let (host, port) = (identity.get("host")?.as_str()?, identity.get("port")?.as_u64()?);
    let scheme = identity.get("scheme").and_then(Value::as_str).unwrap_or("http");
    let host = if host.contains(':') { format!("[{host}]") } else { host.to_owned() };
    format!("{scheme}://{host}:{port}").parse().ok()
}

impl Office {
    pub(super) fn new(identity: Identity) -> Self {
        let (holder, held_until) = (watch::Sender::new(Holder::Unknown), watch::Sender::new(Duration::ZERO));
        Self { identity, holder, held_until, member: Mutex::default() }
    }

    /// Whether this process may still write: one that was stopped for longer than its session may not know yet that another
    /// one has been elected.
    pub(super) fn is_held(&self, cluster: &Cluster) -> bool {
        cluster.clock().elapsed() < *self.held_until.borrow()
    }

    /// Counts a question that the coordinator has answered, and when it was asked.
    fn hold_from(&self, asked: Duration) {
        self.held_until.send_replace(asked + SESSION.saturating_sub(MARGIN));
    }

    /// Who writes now; `Unknown` where an election has not ended in time.
    pub(super) async fn holder(&self, cluster: &Cluster) -> Holder {
        let (mut holder, mut held_until) = (self.holder.subscribe(), self.held_until.subscribe());
        let found = async {
            loop {
                let found = holder.wait_for(|holder| *holder != Holder::Unknown).await;
                let found = found.map_or(Holder::Unknown, |found| found.clone());
                if !matches!(found, Holder::Own(_)) || self.is_held(cluster) {
                    return found;
                }
                // The next answer of the coordinator says who it is.
                tokio::select! {
                    _ = holder.changed() => {}
                    _ = held_until.changed() => {}
                }
            }
        };
        tokio::select! {
            found = found => found,
            () = cluster.clock().wait(ELECTION) => Holder::Unknown,
        }
    }

    /// Takes part in elections for as long as it runs.
    pub(super) async fn run(self: Arc<Self>, cluster: Cluster, group: String) {
        let coordinator = Coordinator::of_group(&cluster, &group);
        let (mut member, mut term, mut failures) = (Str::empty(), 0, 0);
        loop {
            match self.take_part(&cluster, &coordinator, &group, &mut member, &mut term).await {
                Ok(()) => failures = 0,
                Err(error) => {
                    failures += 1;
                    tracing::warn!("the election of who writes schemas has failed: {error}");
                    cluster.clock().wait(cluster.options().backoff.after(failures)).await;
                }
            }
            self.holder.send_replace(Holder::Unknown);
        }
    }

    /// One election, and what follows until the next one.
    async fn take_part(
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
        let asked = cluster.clock().elapsed();
        let synced = coordinator.ask(|_| sync.clone(), i16::MAX, |answer| answer.error_code).await?;
        if synced.error_code != 0 {
            return Ok(());
        }
        let assignment: Value = serde_json::from_slice(&synced.assignment).unwrap_or_default();
        let holder = match assignment.get("master").and_then(Value::as_str) {
            Some(master) if master == &*joined.member_id => {
                self.hold_from(asked);
                *term += 1;
                Holder::Own(*term)
            }
            Some(_) => assignment.get("master_identity").and_then(url).map_or(Holder::Unknown, Holder::Other),
            None => Holder::Unknown,
        };
        tracing::info!(
            "schemas are written by {}",
            match &holder {
                Holder::Own(_) => "this process".to_owned(),
                Holder::Other(url) => url.to_string(),
                Holder::Unknown => "nobody".to_owned(),
            }
        );
        self.holder.send_replace(holder);
        let heartbeat = HeartbeatRequest {
            group_id: group.into(),
            generation_id: generation,
            member_id: joined.member_id,
            ..Default::default()
        };
        loop {
            cluster.clock().wait(HEARTBEAT).await;
            let asked = cluster.clock().elapsed();
            let answer = coordinator.ask(|_| heartbeat.clone(), i16::MAX, |answer| answer.error_code).await?;
            match ErrorCode::from_wire(answer.error_code) {
                ErrorCode::None => self.hold_from(asked),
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
        // The first answer may only say who we are.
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
            let answer = coordinator.ask(|_| request.clone(), i16::MAX, |answer| answer.error_code).await?;
            match ErrorCode::from_wire(answer.error_code) {
                ErrorCode::None => {
                    *member = answer.member_id.clone();
                    return Ok(Some(answer));
                }
                ErrorCode::MemberIdRequired => *member = answer.member_id,
                ErrorCode::UnknownMemberId => *member = Str::empty(),
                code => {
                    let about = format!("group {group}");
                    return Err(klamm_client::BrokerError { code, about, message: None }.into());
                }
            }
        }
        Ok(None)
    }

    /// Lets the others elect somebody at once.
    pub(super) async fn leave(&self) {
        let Some((coordinator, group, member_id)) = self.member.lock().take() else { return };
        let request = |version: i16| {
            let members = vec![MemberIdentity { member_id: member_id.clone(), ..Default::default() }];
            let group_id = group.clone();
            // From version 3 on several may go at once.
            if version < 3 {
                LeaveGroupRequest { group_id, member_id: member_id.clone(), ..Default::default() }
            } else {
                LeaveGroupRequest { group_id, members, ..Default::default() }
            }
        };
        if let Err(error) = coordinator.ask(request, i16::MAX, |answer| answer.error_code).await {
            tracing::debug!("cannot leave the group of registries: {error}");
        }
    }
}

/// What the first member tells the others: who writes. One who does goes on.
fn elect(members: &[JoinGroupResponseMember]) -> Vec<SyncGroupRequestAssignment> {
    let identity = |member: &JoinGroupResponseMember| {
        serde_json::from_slice::<Value>(&member.metadata).unwrap_or_default()
    };
    let mut eligible: Vec<_> = members.iter().map(|member| (member, identity(member))).collect();
    eligible.retain(|(_, identity)| identity.get("master_eligibility") != Some(&Value::Bool(false)));
    eligible.sort_by(|(one, _), (other, _)| one.member_id.cmp(&other.member_id));
    let is_in_office = |(_, identity): &&(_, Value)| identity.get("leader") == Some(&Value::Bool(true));
    let chosen = eligible.iter().find(is_in_office).or(eligible.first());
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
    fn the_writer_stays_and_who_may_not_write_is_never_chosen() {
        let of = |port: u16, leader: bool| Identity { host: "h".into(), port, scheme: "http" }.json(leader);
        let mut reader = of(1, true);
        reader["master_eligibility"] = json!(false);
        let chosen = |members: &[JoinGroupResponseMember]| {
            let shares = elect(members);
            assert_eq!(shares.len(), members.len());
            let assignment: Value = serde_json::from_slice(&shares[0].assignment).unwrap();
            url(&assignment["master_identity"]).map(|url| url.to_string())
        };
        let (first, second, reader) =
            (member("a", &of(2, false)), member("b", &of(3, true)), member("0", &reader));
        assert_eq!(chosen(&[first.clone(), second, reader.clone()]).unwrap(), "http://h:3/");
        assert_eq!(chosen(&[reader.clone(), first]).unwrap(), "http://h:2/");
        assert_eq!(chosen(&[reader]), None);
    }
}
