//! A controller without a log: each decision is applied to the image immediately, and the image's invariants are then
//! checked.

mod acls;
mod broker_lifecycle;
mod client_quotas;
mod cordons;
mod default_replicas;
mod features;
mod large_topics;
mod mutation_quotas;
mod partitions;
mod placement;
mod random;
mod reassignment;
mod stored_settings;
mod tokens;
mod unclean_recovery;

use std::sync::Arc;

use klamm_config::{BrokerConfig, Layers};
use klamm_metadata::{Authorization, Image, MetadataRecord, Origin, PartitionRegistration};
use klamm_protocol::messages::alter_partition_request::{
    AlterPartitionRequest, BrokerState, PartitionData, TopicData,
};
use klamm_protocol::messages::alter_partition_response::AlterPartitionResponse;
use klamm_protocol::messages::broker_heartbeat_request::BrokerHeartbeatRequest;
use klamm_protocol::messages::broker_heartbeat_response::BrokerHeartbeatResponse;
use klamm_protocol::messages::broker_registration_request::{BrokerRegistrationRequest, Feature, Listener};
use klamm_protocol::messages::broker_registration_response::BrokerRegistrationResponse;
use klamm_protocol::messages::config_record::ConfigRecord;
use klamm_protocol::messages::create_topics_request::{
    CreatableReplicaAssignment, CreatableTopic, CreatableTopicConfig, CreateTopicsRequest,
};
use klamm_protocol::messages::feature_level_record::FeatureLevelRecord;
use klamm_protocol::{ErrorCode, Request};
use klamm_security::Principal;
use klamm_types::{LeaderEpoch, Offset, Uuid};

use super::brokers::{FEATURES, NodeIdentity, register_broker as broker_record};
use super::decision::{Context, Decision, DecisionResponse, QuorumFeatures, RequiredAcl, on_behalf_of};
use super::envelope::Client;
use super::heartbeats::{connection_lost, heartbeat, tick};
use super::mutations::MutationQuotas;
use super::registrations::register_broker;
use super::sessions::BrokerSessions;
use super::topics::create;

const CLUSTER_ID: &str = "the-cluster";
const SESSION_MS: i64 = 9_000;

/// The cluster as its active controller sees it.
struct Cluster {
    image: Image,
    sessions: BrokerSessions,
    config: Arc<BrokerConfig>,
    elapsed_ms: i64,
    next_id: u64,
    next_start: usize,
    /// The number of the last incarnation.
    incarnations: u8,
    /// The caller's permissions.
    authorization: Authorization,
    mutations: MutationQuotas,
    quorum: QuorumFeatures,
    /// Whether the next brokers register as this klamm, and not as Apache Kafka.
    runs_klamm: bool,
}

impl Cluster {
    /// All features of Kafka 4.4, and no broker.
    fn new() -> Self {
        Self::at_level(33, true)
    }

    fn at_level(level: i16, is_elr_enabled: bool) -> Self {
        let (config, _) = BrokerConfig::load(Layers { node: Some(100), ..Layers::default() }).unwrap();
        let mut cluster = Self {
            image: Image::default(),
            sessions: BrokerSessions::new(&Image::default(), SESSION_MS, None, 0),
            config: Arc::new(config),
            elapsed_ms: 0,
            next_id: 0,
            next_start: 0,
            incarnations: 0,
            authorization: Authorization::ALL,
            mutations: MutationQuotas::default(),
            quorum: QuorumFeatures { voters: vec![100], kraft_version: 1, unready_voter: None },
            runs_klamm: false,
        };
        let finalised = FEATURES.iter().filter(|(name, ..)| is_elr_enabled || !name.starts_with("eligible"));
        let records = finalised.map(|&(name, .., default)| {
            let feature_level = if name == "metadata.version" { level } else { default };
            FeatureLevelRecord { name: name.into(), feature_level, ..Default::default() }.into()
        });
        cluster.write(records.collect());
        cluster
    }

    /// Brokers 1 to `brokers`, registered and serving.
    fn with_brokers(brokers: i32) -> Self {
        let mut cluster = Self::new();
        (1..=brokers).for_each(|broker| cluster.start(broker));
        cluster
    }

    fn write(&mut self, records: Vec<MetadataRecord>) {
        let before = self.image.clone();
        let mut builder = self.image.builder();
        let end = before.end_offset() + records.len() as i64;
        for record in records {
            builder.apply(record).unwrap();
        }
        self.image = builder.finish(end, LeaderEpoch(1));
        check_image(&self.image);
        check_growth(&before, &self.image);
    }

    /// Runs a handler and applies its records.
    fn decide<A>(&mut self, decide: impl FnOnce(&mut Context<'_>) -> Decision<A>) -> A {
        let mut builder = self.image.builder();
        let next_id = &mut self.next_id;
        let mut generate_id = || {
            *next_id += 1;
            Uuid(u128::from(*next_id + (1 << 40)).to_be_bytes())
        };
        let mut context = Context {
            builder: &mut builder,
            config: &self.config,
            static_config: &self.config,
            node_id: 100,
            generate_id: &mut generate_id,
            next_start: &mut self.next_start,
            sessions: &mut self.sessions,
            elapsed_ms: self.elapsed_ms,
            next_offset: self.image.end_offset().0,
            cluster_id: CLUSTER_ID,
            authorization: self.authorization.clone(),
            client: None,
            is_direct: false,
            is_trial: false,
            mutations: &mut self.mutations,
            quorum: &mut self.quorum,
            throttle_time_ms: 0,
        };
        let Decision { records, response } = decide(&mut context);
        let decided = builder.finish(self.image.end_offset() + records.len() as i64, LeaderEpoch(1));
        self.write(records);
        assert_eq!(self.image, decided, "what is decided on is what the records say");
        response
    }

    /// Runs a handler as `user`, with this request version.
    fn decide_as<R: Request<Response: DecisionResponse> + 'static>(
        &mut self,
        user: &str,
        version: i16,
        decide: fn(&mut Context<'_>, &R) -> Decision<R::Response>,
        request: &R,
    ) -> R::Response {
        let origin =
            Origin { principal: Arc::new(Principal::user(user)), host: Origin::LOCALHOST, api: R::KEY };
        let client = Client { origin, client_id: "app".into(), version };
        let decide = on_behalf_of(Some(Arc::new(client)), RequiredAcl::PerResource, decide);
        self.decide(|context| decide(context, request))
    }

    fn epoch_of(&self, broker: i32) -> i64 {
        self.image.broker(broker).map_or(-1, |broker| broker.epoch)
    }

    fn registration(&mut self, broker: i32, previous_broker_epoch: i64) -> BrokerRegistrationRequest {
        self.incarnations += 1;
        let mut request = registration(broker, self.incarnations, previous_broker_epoch);
        if self.runs_klamm {
            let (name, _, max_supported_version) = klamm_metadata::KLAMM_FEATURE;
            request.features.push(Feature { name: name.into(), max_supported_version, ..Default::default() });
        }
        request
    }

    fn register(&mut self, request: &BrokerRegistrationRequest) -> BrokerRegistrationResponse {
        self.decide(|context| register_broker(context, request))
    }

    /// Registers a new incarnation after a clean shutdown, and unfences it.
    fn start(&mut self, broker: i32) {
        let request = self.registration(broker, self.epoch_of(broker));
        self.start_with(&request);
    }

    /// The same after a crash.
    fn start_uncleanly(&mut self, broker: i32) {
        let request = self.registration(broker, -1);
        self.start_with(&request);
    }

    fn start_with(&mut self, request: &BrokerRegistrationRequest) {
        let response = self.register(request);
        assert_eq!(ErrorCode::from_wire(response.error_code), ErrorCode::None);
        let beat = self.beat(request.broker_id);
        assert!(!beat.is_fenced && beat.is_caught_up);
    }

    /// A heartbeat without flags.
    fn beat(&mut self, broker: i32) -> BrokerHeartbeatResponse {
        self.beat_with(&BrokerHeartbeatRequest {
            broker_id: broker,
            broker_epoch: self.epoch_of(broker),
            current_metadata_offset: self.image.end_offset().0 - 1,
            ..Default::default()
        })
    }

    fn beat_with(&mut self, request: &BrokerHeartbeatRequest) -> BrokerHeartbeatResponse {
        self.decide(|context| heartbeat(context, request))
    }

    /// A heartbeat with `want_shut_down`.
    fn request_shutdown(&mut self, broker: i32) -> BrokerHeartbeatResponse {
        self.beat_with(&BrokerHeartbeatRequest {
            broker_id: broker,
            broker_epoch: self.epoch_of(broker),
            current_metadata_offset: self.image.end_offset().0 - 1,
            want_shut_down: true,
            ..Default::default()
        })
    }

    /// The process is gone and its connection was reset.
    fn kill(&mut self, broker: i32) {
        self.decide(|context| connection_lost(context, broker));
    }

    /// Advances the time and runs the timers.
    fn pass(&mut self, ms: i64) {
        self.elapsed_ms += ms;
        self.decide(|context| Decision { records: tick(context), response: () });
    }

    /// A topic whose partitions have these replicas.
    fn create(&mut self, name: &str, replicas: &[&[i32]], settings: &[(&str, &str)]) {
        let assignment = |(partition_index, broker_ids): (i32, &&[i32])| CreatableReplicaAssignment {
            partition_index,
            broker_ids: broker_ids.to_vec(),
            ..Default::default()
        };
        let config = |(name, value): &(&str, &str)| CreatableTopicConfig {
            name: (*name).into(),
            value: Some((*value).into()),
            ..Default::default()
        };
        let topic = CreatableTopic {
            name: name.into(),
            num_partitions: -1,
            replication_factor: -1,
            assignments: (0..).zip(replicas).map(assignment).collect(),
            configs: settings.iter().map(config).collect(),
            ..Default::default()
        };
        let request = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
        let response = self.decide(|context| create(context, &request));
        assert_eq!(response.topics[0].error_code, 0, "{:?}", response.topics[0].error_message);
    }

    fn partition(&self, topic: &str, partition: i32) -> &PartitionRegistration {
        self.image.partition(topic, partition).unwrap()
    }

    /// The leader, ISR and ELR of partition 0.
    fn leader_isr_elr(&self, topic: &str) -> (i32, Vec<i32>, Vec<i32>) {
        let partition = self.partition(topic, 0);
        (partition.leader, partition.isr.clone(), partition.eligible_leader_replicas.clone())
    }

    /// The leader's AlterPartition request for this ISR, with the current epochs.
    fn isr_request(&self, topic: &str, isr: &[i32]) -> AlterPartitionRequest {
        let partition = self.partition(topic, 0);
        let state = |broker: &i32| BrokerState {
            broker_id: *broker,
            broker_epoch: self.epoch_of(*broker),
            ..Default::default()
        };
        let requested = PartitionData {
            partition_index: 0,
            leader_epoch: partition.leader_epoch,
            new_isr_with_epochs: isr.iter().map(state).collect(),
            partition_epoch: partition.partition_epoch,
            ..Default::default()
        };
        let topic_id = self.image.topic(topic).unwrap().id;
        AlterPartitionRequest {
            broker_id: partition.leader,
            broker_epoch: self.epoch_of(partition.leader),
            topics: vec![TopicData { topic_id, partitions: vec![requested], ..Default::default() }],
            ..Default::default()
        }
    }

    fn alter(&mut self, request: &AlterPartitionRequest) -> AlterPartitionResponse {
        self.decide(|context| super::alter_partition::alter_partition(context, request))
    }

    /// Changes the ISR and returns the partition's error code.
    fn set_isr(&mut self, topic: &str, isr: &[i32]) -> ErrorCode {
        let request = self.isr_request(topic, isr);
        partition_code(&self.alter(&request))
    }

    fn set_cluster_setting(&mut self, name: &str, value: &str) {
        let record = ConfigRecord {
            resource_type: 4,
            name: name.into(),
            value: Some(value.into()),
            ..Default::default()
        };
        self.write(vec![record.into()]);
        let settings = self.image.configs(&klamm_metadata::ConfigResource::cluster_default());
        self.config = Arc::new(self.config.with_dynamic(&settings, &Default::default()));
    }
}

fn partition_code(response: &AlterPartitionResponse) -> ErrorCode {
    assert_eq!(response.error_code, 0);
    ErrorCode::from_wire(response.topics[0].partitions[0].error_code)
}

fn directory_of(broker: i32) -> Uuid {
    Uuid([u8::try_from(broker).unwrap() + 0x20; 16])
}

/// The registration of incarnation number `life`.
fn registration(broker_id: i32, life: u8, previous_broker_epoch: i64) -> BrokerRegistrationRequest {
    let feature = |&(name, min, max, _): &(&'static str, i16, i16, i16)| Feature {
        name: name.into(),
        min_supported_version: min,
        max_supported_version: max,
        ..Default::default()
    };
    BrokerRegistrationRequest {
        broker_id,
        cluster_id: CLUSTER_ID.into(),
        incarnation_id: Uuid([life; 16]),
        listeners: vec![Listener {
            name: "PLAINTEXT".into(),
            host: "localhost".into(),
            port: 9092,
            ..Default::default()
        }],
        features: FEATURES.iter().map(feature).collect(),
        rack: None,
        log_dirs: vec![directory_of(broker_id)],
        previous_broker_epoch,
        ..Default::default()
    }
}

/// The invariants of every image.
fn check_image(image: &Image) {
    for topic in image.topics().iter() {
        for (index, partition) in &topic.partitions {
            check_partition(image, partition).unwrap_or_else(|why| {
                let brokers = image.brokers().values();
                let leader_isr_elr: Vec<_> =
                    brokers.map(|it| (it.id, it.fenced, it.in_controlled_shutdown, &it.log_dirs)).collect();
                panic!("{}-{index}: {why}\n{partition:?}\n{leader_isr_elr:?}", topic.name)
            });
        }
    }
}

fn check_partition(image: &Image, partition: &PartitionRegistration) -> Result<(), &'static str> {
    let PartitionRegistration { replicas, isr, eligible_leader_replicas: eligible, leader, .. } = partition;
    let tracks = super::partition_change::is_elr_enabled(image);
    let is_set = |ids: &[i32]| (0..ids.len()).all(|at| !ids[..at].contains(&ids[at]));
    let rules = [
        (is_set(replicas) && is_set(isr) && is_set(eligible), "a replica stands twice"),
        (!replicas.is_empty(), "nobody holds it"),
        (isr.iter().all(|id| replicas.contains(id)), "who is in sync holds no replica"),
        (eligible.iter().all(|id| replicas.contains(id)), "who is eligible holds no replica"),
        (eligible.iter().all(|id| !isr.contains(id)), "somebody is in sync and eligible"),
        (tracks || eligible.is_empty(), "somebody is eligible though nobody keeps track"),
        (tracks || !isr.is_empty(), "nobody is in sync, and nobody keeps track of who was"),
        (*leader == -1 || isr.contains(leader), "the leader is not in sync"),
        (*leader == -1 || image.broker(*leader).is_some_and(|it| !it.fenced), "the leader is fenced"),
        (
            partition.last_known_elr.iter().all(|id| replicas.contains(id) && !isr.contains(id)),
            "the last known ELR is outdated",
        ),
        (!tracks || *leader != -1 || isr.is_empty(), "somebody in sync does not lead"),
        (
            partition
                .adding_replicas
                .iter()
                .chain(&partition.removing_replicas)
                .all(|it| replicas.contains(it)),
            "who comes or goes is no replica",
        ),
        (tracks_only_active(image, partition, tracks), "a broker that is fenced is in sync"),
        (!is_move_overdue(partition), "a move goes on although its targets are in sync"),
    ];
    rules.iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, why)| Err(*why))
}

fn is_move_overdue(partition: &PartitionRegistration) -> bool {
    let mut targets = partition.replicas.iter().filter(|id| !partition.removing_replicas.contains(id));
    super::reassignments::is_moving(partition) && targets.all(|id| partition.isr.contains(id))
}

/// Without ELR, the last replica stays in the ISR even if its broker is fenced.
fn tracks_only_active(image: &Image, partition: &PartitionRegistration, tracks: bool) -> bool {
    let is_up = |id: &i32| image.broker(*id).is_some_and(|broker| !broker.fenced);
    partition.isr.iter().all(is_up) || (!tracks && partition.isr.len() == 1 && partition.leader == -1)
}

/// Epochs never decrease, and every partition change bumps the partition epoch.
fn check_growth(before: &Image, after: &Image) {
    for topic in after.topics().iter() {
        let Some(earlier) = before.topic_by_id(topic.id) else { continue };
        for (index, now) in &topic.partitions {
            let Some(then) = earlier.partitions.get(index) else { continue };
            assert!(now.leader_epoch >= then.leader_epoch && now.partition_epoch >= then.partition_epoch);
            assert!(now.partition_epoch > then.partition_epoch || now == then, "{then:?} {now:?}");
            assert!(now.leader == then.leader || now.leader_epoch > then.leader_epoch, "{then:?} {now:?}");
        }
    }
    for (id, broker) in after.brokers() {
        assert!(before.broker(*id).is_none_or(|earlier| broker.epoch >= earlier.epoch));
    }
}

#[test]
fn a_registration_request_and_a_standalone_node_write_the_same_record() {
    let mut cluster = Cluster::new();
    cluster.write(Vec::new());
    let end = cluster.image.end_offset();
    assert!(end > Offset(0));
    let request = registration(1, 1, -1);
    cluster.register(&request);
    let identity = NodeIdentity {
        node_id: 1,
        configured: Vec::new(),
        promises: cluster.image.promises(),
        incarnation_id: Uuid([1; 16]),
        endpoints: vec![klamm_metadata::BrokerEndpoint {
            name: "PLAINTEXT".to_owned(),
            host: "localhost".to_owned(),
            port: 9092,
            security_protocol: 0,
        }],
        controller_endpoint: klamm_metadata::BrokerEndpoint {
            name: "CONTROLLER".to_owned(),
            host: "localhost".to_owned(),
            port: 9093,
            security_protocol: 0,
        },
        clean_broker_epoch: None,
        rack: None,
        log_dirs: vec![directory_of(1)],
    };
    let mut other = Cluster::new();
    other.write(vec![broker_record(&identity, end.0)]);
    let (mut ours, theirs) =
        (cluster.image.broker(1).unwrap().as_ref().clone(), other.image.broker(1).unwrap().as_ref().clone());
    // Only the standalone node registers kraft.version here.
    ours.features.extend(theirs.features.iter().map(|(name, range)| (name.clone(), *range)));
    assert_eq!(ours, theirs);
}
