//! The registry process's only way to the cluster. The gateway looks like a single broker to it: it accepts requests for the
//! schemas topic and the election group, and routes each to the partition's leader, the group's coordinator or any broker.
//! Anything else closes the connection, so the child gains nothing from the credentials of the [`Upstream`].

use std::collections::HashSet;
use std::io;

use bytes::Bytes;
use klamm_client::{Channel, ClientError, Cluster, Coordinator};
use klamm_protocol::frame::{self, RequestHeader};
use klamm_protocol::messages::api_versions_request::ApiVersionsRequest;
use klamm_protocol::messages::create_topics_request::CreateTopicsRequest;
use klamm_protocol::messages::describe_cluster_request::DescribeClusterRequest;
use klamm_protocol::messages::describe_configs_request::DescribeConfigsRequest;
use klamm_protocol::messages::fetch_request::FetchRequest;
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::heartbeat_request::HeartbeatRequest;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_protocol::messages::join_group_request::JoinGroupRequest;
use klamm_protocol::messages::leave_group_request::LeaveGroupRequest;
use klamm_protocol::messages::list_offsets_request::ListOffsetsRequest;
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::offset_for_leader_epoch_request::OffsetForLeaderEpochRequest;
use klamm_protocol::messages::produce_request::ProduceRequest;
use klamm_protocol::messages::sync_group_request::SyncGroupRequest;
use klamm_protocol::{ApiKey, Decoder, Request};
use klamm_registry::GROUP;
use klamm_types::{SCHEMAS_TOPIC, TopicName, TopicPartition, Uuid};
use parking_lot::Mutex;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::OnceCell;
use tracing::warn;

use super::upstream::Upstream;

/// Above the largest produce request of the registry.
const REQUEST_BYTES_MAX: usize = 32 << 20;
/// Kafka's codes for a topic and a broker in DescribeConfigs, and for a group in FindCoordinator.
const TOPIC_RESOURCE: i8 = 2;
const BROKER_RESOURCE: i8 = 4;
const GROUP_KEY: i8 = 0;

pub(super) struct Gateway {
    upstream: Upstream,
    connected: OnceCell<(Cluster, Coordinator)>,
    /// Every id that the schemas topic has had. A request with an old id must reach the broker, whose error tells the child
    /// that the topic was recreated.
    topic_ids: Mutex<HashSet<Uuid>>,
}

/// A request whose header has been read.
struct Incoming {
    header: RequestHeader,
    body: Decoder,
}

impl Incoming {
    /// Decodes the request, and rejects it unless `is_allowed`.
    fn admit<R: Request>(&mut self, is_allowed: impl FnOnce(&R) -> bool) -> io::Result<R> {
        let request = R::decode(&mut self.body, self.header.api_version).map_err(io::Error::other)?;
        if is_allowed(&request) { Ok(request) } else { Err(self.reject()) }
    }

    fn reject(&self) -> io::Error {
        let api = ApiKey::from_key(self.header.api_key).map_or("unknown", ApiKey::name);
        warn!(
            "rejected a request ({api}) of the schema registry: it may use only topic {SCHEMAS_TOPIC} and group {GROUP}"
        );
        io::ErrorKind::PermissionDenied.into()
    }

    fn respond<R: Request>(&self, response: Result<R::Response, ClientError>) -> io::Result<Bytes> {
        let response = response.map_err(io::Error::other)?;
        let pieces =
            frame::encode_response(self.header.correlation_id, R::KEY, self.header.api_version, &response);
        frame::join(&pieces.map_err(io::Error::other)?).ok_or_else(|| io::ErrorKind::InvalidData.into())
    }
}

impl Gateway {
    pub(super) fn new(upstream: Upstream) -> Self {
        Self { upstream, connected: OnceCell::new(), topic_ids: Mutex::default() }
    }

    /// Serves one connection, one request at a time. If a broker fails, the connection is closed and the child retries.
    pub(super) async fn serve(&self, mut stream: BufReader<UnixStream>) -> io::Result<()> {
        loop {
            let size = frame::frame_size(stream.read_i32().await?.to_be_bytes(), REQUEST_BYTES_MAX);
            let mut frame = vec![0; size.map_err(io::Error::other)?];
            stream.read_exact(&mut frame).await?;
            let mut body = Decoder::new(frame.into());
            let header = RequestHeader::decode(&mut body).map_err(io::Error::other)?;
            stream.write_all(&self.route(Incoming { header, body }).await?).await?;
        }
    }

    async fn route(&self, mut incoming: Incoming) -> io::Result<Bytes> {
        let incoming = &mut incoming;
        match ApiKey::from_key(incoming.header.api_key) {
            Some(ApiKey::ApiVersions) => self.to_any(incoming, |_: &ApiVersionsRequest| true).await,
            Some(ApiKey::Metadata) => self.metadata(incoming).await,
            Some(ApiKey::DescribeCluster) => self.to_any(incoming, |_: &DescribeClusterRequest| true).await,
            Some(ApiKey::InitProducerId) => {
                self.to_any(incoming, |request: &InitProducerIdRequest| request.transactional_id.is_none())
                    .await
            }
            Some(ApiKey::CreateTopics) => self.to_any(incoming, creates_schemas_topic).await,
            Some(ApiKey::DescribeConfigs) => self.to_any(incoming, describes_schemas_topic).await,
            Some(ApiKey::FindCoordinator) => self.to_any(incoming, finds_election_group).await,
            Some(ApiKey::Produce) => self.to_leader(incoming, |request| self.allows_produce(request)).await,
            Some(ApiKey::Fetch) => self.to_leader(incoming, |request| self.allows_fetch(request)).await,
            Some(ApiKey::ListOffsets) => self.to_leader(incoming, lists_schemas_offsets).await,
            Some(ApiKey::OffsetForLeaderEpoch) => self.to_leader(incoming, queries_schemas_epoch).await,
            Some(ApiKey::JoinGroup) => {
                self.to_coordinator::<JoinGroupRequest>(incoming, |it| &it.group_id, |it| it.error_code).await
            }
            Some(ApiKey::SyncGroup) => {
                self.to_coordinator::<SyncGroupRequest>(incoming, |it| &it.group_id, |it| it.error_code).await
            }
            Some(ApiKey::Heartbeat) => {
                self.to_coordinator::<HeartbeatRequest>(incoming, |it| &it.group_id, |it| it.error_code).await
            }
            Some(ApiKey::LeaveGroup) => {
                self.to_coordinator::<LeaveGroupRequest>(incoming, |it| &it.group_id, |it| it.error_code)
                    .await
            }
            _ => Err(incoming.reject()),
        }
    }

    fn is_schemas_topic(&self, name: &str, id: Uuid) -> bool {
        // A request has names or ids, depending on its version.
        name == SCHEMAS_TOPIC || self.topic_ids.lock().contains(&id)
    }

    fn allows_produce(&self, request: &ProduceRequest) -> bool {
        let mut topics = request.topic_data.iter();
        // Without acknowledgments there would be no response to wait for.
        request.acks != 0
            && request.transactional_id.is_none()
            && topics.all(|topic| self.is_schemas_topic(&topic.name, topic.topic_id))
    }

    fn allows_fetch(&self, request: &FetchRequest) -> bool {
        let is_consumer = request.replica_id < 0 && request.replica_state.replica_id < 0;
        is_consumer && request.topics.iter().all(|topic| self.is_schemas_topic(&topic.topic, topic.topic_id))
    }

    async fn connected(&self) -> io::Result<&(Cluster, Coordinator)> {
        let connect = || async {
            let cluster = self.upstream.connect().await.map_err(io::Error::other)?;
            let coordinator = Coordinator::of_group(&cluster, GROUP);
            Ok((cluster, coordinator))
        };
        self.connected.get_or_try_init(connect).await
    }

    async fn metadata(&self, incoming: &mut Incoming) -> io::Result<Bytes> {
        let request = incoming.admit(|request: &MetadataRequest| {
            let is_allowed = |name: Option<&str>, id| {
                name.map_or(self.is_schemas_topic("", id), |name| name == SCHEMAS_TOPIC && id == Uuid::ZERO)
            };
            request
                .topics
                .as_ref()
                .is_some_and(|all| all.iter().all(|it| is_allowed(it.name.as_deref(), it.topic_id)))
        })?;
        let (cluster, _) = self.connected().await?;
        // The child refreshes its metadata when the leader has changed. The gateway must follow.
        cluster.forget_topic(SCHEMAS_TOPIC);
        let response = send(cluster, None, &request, incoming.header.api_version).await;
        let ids = response.iter().flat_map(|response| &response.topics).map(|topic| topic.topic_id);
        self.topic_ids.lock().extend(ids.filter(|id| *id != Uuid::ZERO));
        incoming.respond::<MetadataRequest>(response)
    }

    async fn to_any<R: Request>(
        &self,
        incoming: &mut Incoming,
        is_allowed: impl FnOnce(&R) -> bool,
    ) -> io::Result<Bytes> {
        let request = incoming.admit(is_allowed)?;
        let (cluster, _) = self.connected().await?;
        let response = send(cluster, None, &request, incoming.header.api_version).await;
        incoming.respond::<R>(response)
    }

    async fn to_leader<R: Request>(
        &self,
        incoming: &mut Incoming,
        is_allowed: impl FnOnce(&R) -> bool,
    ) -> io::Result<Bytes> {
        let request = incoming.admit(is_allowed)?;
        let (cluster, _) = self.connected().await?;
        let partition =
            TopicPartition { topic: TopicName::new(SCHEMAS_TOPIC).map_err(io::Error::other)?, partition: 0 };
        // Without a leader, any broker responds with the right error code.
        let leader = cluster.leader_now(&partition).await.ok().map(|(leader, _)| leader);
        let response = send(cluster, leader, &request, incoming.header.api_version).await;
        if response.is_err() {
            cluster.forget_topic(SCHEMAS_TOPIC);
        }
        incoming.respond::<R>(response)
    }

    async fn to_coordinator<R: Request + Clone>(
        &self,
        incoming: &mut Incoming,
        group: fn(&R) -> &str,
        error_code: fn(&R::Response) -> i16,
    ) -> io::Result<Bytes> {
        let request = incoming.admit(|request| group(request) == GROUP)?;
        let (_, coordinator) = self.connected().await?;
        let response = coordinator.call(|_| request.clone(), incoming.header.api_version, error_code).await;
        incoming.respond::<R>(response)
    }
}

/// Sends to `broker`, or to any. The version stays the child's, so that the broker reads the fields that were checked.
async fn send<R: Request>(
    cluster: &Cluster,
    broker: Option<klamm_types::BrokerId>,
    request: &R,
    version: i16,
) -> Result<R::Response, ClientError> {
    let channel = match R::KEY {
        ApiKey::Fetch => Channel::Fetch,
        _ => Channel::Produce,
    };
    let connection = match broker {
        Some(broker) => cluster.connection(broker, channel).await?,
        None => cluster.any_connection().await?,
    };
    let options = cluster.options();
    // A silent broker must not block the shared connection for long; others can serve these requests.
    let is_instant = matches!(R::KEY, ApiKey::ApiVersions | ApiKey::Metadata | ApiKey::FindCoordinator);
    let timeout = if is_instant { options.liveness_timeout } else { options.request_timeout };
    Ok(connection.start(request, version, timeout)?.response().await?)
}

fn creates_schemas_topic(request: &CreateTopicsRequest) -> bool {
    request.topics.iter().all(|topic| &*topic.name == SCHEMAS_TOPIC)
}

/// A producer asks for a broker's request limit before it sends a large batch.
fn describes_schemas_topic(request: &DescribeConfigsRequest) -> bool {
    request.resources.iter().all(|resource| {
        match (resource.resource_type, resource.configuration_keys.as_deref()) {
            (TOPIC_RESOURCE, _) => &*resource.resource_name == SCHEMAS_TOPIC,
            (BROKER_RESOURCE, Some([key])) => &**key == "socket.request.max.bytes",
            _ => false,
        }
    })
}

fn finds_election_group(request: &FindCoordinatorRequest) -> bool {
    let single = if request.coordinator_keys.is_empty() { Some(&request.key) } else { None };
    request.key_type == GROUP_KEY && request.coordinator_keys.iter().chain(single).all(|key| &**key == GROUP)
}

fn lists_schemas_offsets(request: &ListOffsetsRequest) -> bool {
    request.replica_id < 0 && request.topics.iter().all(|topic| &*topic.name == SCHEMAS_TOPIC)
}

fn queries_schemas_epoch(request: &OffsetForLeaderEpochRequest) -> bool {
    request.topics.iter().all(|topic| &*topic.topic == SCHEMAS_TOPIC)
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use klamm_net::listener::Attacher;
    use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;
    use klamm_protocol::messages::fetch_request::{FetchTopic, ReplicaState};
    use klamm_protocol::messages::metadata_request::MetadataRequestTopic;
    use klamm_protocol::messages::produce_request::TopicProduceData;

    use super::*;

    /// Whether the gateway rejects the request. One that it admits fails otherwise, because no broker responds.
    async fn is_rejected<R: Request>(version: i16, request: &R) -> bool {
        let attacher: Attacher = Arc::new(|_, _| {});
        let mut upstream = Upstream::new(&attacher, None);
        upstream.options.limit(std::time::Duration::ZERO);
        let frame = frame::join(&frame::encode_request(1, None, version, request).unwrap()).unwrap();
        let mut body = Decoder::new(frame.slice(frame::SIZE_PREFIX..));
        let header = RequestHeader::decode(&mut body).unwrap();
        let error = Gateway::new(upstream).route(Incoming { header, body }).await.unwrap_err();
        error.kind() == io::ErrorKind::PermissionDenied
    }

    #[tokio::test]
    async fn only_the_schemas_topic_and_the_election_group_are_reachable() {
        for (topic, group, expected) in [(SCHEMAS_TOPIC, GROUP, false), ("orders", "billing", true)] {
            let topic_data = vec![TopicProduceData { name: topic.into(), ..Default::default() }];
            assert_eq!(
                is_rejected(12, &ProduceRequest { acks: -1, topic_data, ..Default::default() }).await,
                expected
            );
            let topics = vec![FetchTopic { topic: topic.into(), ..Default::default() }];
            assert_eq!(is_rejected(12, &FetchRequest { topics, ..Default::default() }).await, expected);
            let topics = Some(vec![MetadataRequestTopic { name: Some(topic.into()), ..Default::default() }]);
            assert_eq!(is_rejected(12, &MetadataRequest { topics, ..Default::default() }).await, expected);
            assert_eq!(
                is_rejected(4, &HeartbeatRequest { group_id: group.into(), ..Default::default() }).await,
                expected
            );
        }
        let topics = vec![FetchTopic { topic_id: Uuid([7; 16]), ..Default::default() }];
        assert!(is_rejected(15, &FetchRequest { topics, ..Default::default() }).await, "an unknown topic id");
        let replica_state = ReplicaState { replica_id: 2, ..Default::default() };
        assert!(
            is_rejected(15, &FetchRequest { replica_state, ..Default::default() }).await,
            "a follower's fetch"
        );
        assert!(is_rejected(12, &MetadataRequest { topics: None, ..Default::default() }).await, "all topics");
        assert!(is_rejected(5, &DeleteTopicsRequest::default()).await);
    }
}
