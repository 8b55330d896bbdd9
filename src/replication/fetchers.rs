//! Manages a broker's replica fetchers (Kafka's `ReplicaFetcherManager`): each followed partition belongs to one of its
//! leader's `num.replica.fetchers`. A fetcher pauses for its syncs, so partitions that need none have as many of their own.

use std::collections::HashMap;
use std::sync::Arc;

use klamm_types::{BrokerId, task};
use parking_lot::Mutex;
use tokio::task::JoinHandle;

use super::fetcher::{Command, DiskThreads, FetcherContext, Inbox, ReplicaFetcher};
use super::follower_session::{Key, key_of};
use super::partition::Partition;
use super::throttle::Throttle;

pub struct Fetchers {
    context: Arc<dyn FetcherContext>,
    throttle: Arc<Throttle>,
    disk_threads: DiskThreads,
    inner: Mutex<Inner>,
}

#[derive(Default)]
struct Inner {
    workers: HashMap<(i32, usize), Worker>,
    assigned: HashMap<Key, ((i32, usize), Arc<Partition>)>,
    /// `num.replica.fetchers`, as of the last assignment.
    fetchers: usize,
}

struct Worker {
    inbox: Arc<Inbox>,
    task: JoinHandle<()>,
    partitions: usize,
}

impl Fetchers {
    pub fn new(context: Arc<dyn FetcherContext>) -> Self {
        let throttle = Arc::new(Throttle::new(context.config().quota_windows.replication));
        Self { context, throttle, disk_threads: DiskThreads::new(), inner: Mutex::default() }
    }

    /// Starts, stops or moves the fetching of partitions whose role has changed, and of all if
    /// `num.replica.fetchers` has. Requires a tokio runtime.
    pub fn follow(&self, changed: &[Arc<Partition>]) {
        let fetchers = self.context.config().replication.fetchers;
        let mut inner = self.inner.lock();
        let mut moved = Vec::new();
        if std::mem::replace(&mut inner.fetchers, fetchers) != fetchers {
            moved.extend(inner.assigned.values().map(|(_, partition)| Arc::clone(partition)));
        }
        for partition in moved.iter().chain(changed) {
            let key = key_of(partition);
            let following = partition.following().filter(|following| following.leader != BrokerId::NONE);
            inner.end(&key);
            if let Some(following) = following {
                let first = if partition.config().flush_messages > 1 { fetchers } else { 0 };
                let slot = (following.leader.0, first + key.slot(fetchers));
                inner.begin(slot, key, partition, self);
            }
        }
        inner.remove_idle_fetchers();
    }

    /// Stops all fetchers.
    pub async fn close(&self) {
        let workers = std::mem::take(&mut self.inner.lock().workers);
        for worker in workers.into_values() {
            worker.task.abort();
            // The cancellation error is expected.
            let _ = worker.task.await;
        }
        self.disk_threads.close().await;
    }
}

impl Inner {
    fn begin(&mut self, slot: (i32, usize), key: Key, partition: &Arc<Partition>, fetchers: &Fetchers) {
        let worker = self.workers.entry(slot).or_insert_with(|| {
            let inbox = Arc::new(Inbox::default());
            let context = Arc::clone(&fetchers.context);
            let throttle = Arc::clone(&fetchers.throttle);
            let fetcher = ReplicaFetcher::new(
                BrokerId(slot.0),
                context,
                throttle,
                Arc::clone(&inbox),
                fetchers.disk_threads.clone(),
            );
            Worker { inbox, task: task::spawn(fetcher.run()), partitions: 0 }
        });
        worker.partitions += 1;
        worker.inbox.put(Command::Begin(Arc::clone(partition)));
        self.assigned.insert(key, (slot, Arc::clone(partition)));
    }

    fn end(&mut self, key: &Key) {
        let Some((slot, _)) = self.assigned.remove(key) else { return };
        if let Some(worker) = self.workers.get_mut(&slot) {
            worker.partitions -= 1;
            worker.inbox.put(Command::End(*key));
        }
    }

    fn remove_idle_fetchers(&mut self) {
        self.workers.retain(|_, worker| {
            if worker.partitions == 0 {
                worker.task.abort();
            }
            worker.partitions > 0
        });
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};
    use std::time::Duration;

    use klamm_config::{BrokerConfig, Layers, TopicConfig};
    use klamm_metadata::PartitionRegistration;
    use klamm_net::outgoing::Address;
    use klamm_protocol::messages::fetch_request::FetchRequest;
    use klamm_protocol::messages::fetch_response::{
        EpochEndOffset, FetchResponse, FetchableTopicResponse, PartitionData,
    };
    use klamm_protocol::messages::list_offsets_request::ListOffsetsRequest;
    use klamm_protocol::messages::list_offsets_response::{
        ListOffsetsPartitionResponse, ListOffsetsResponse, ListOffsetsTopicResponse,
    };
    use klamm_protocol::{ApiKey, ErrorCode, Records};
    use klamm_record::{BatchBuilder, Compression};
    use klamm_storage::{Log, LogDirContext, LogOptions, RealDisk};
    use klamm_test_support::mock_broker::{MockRequest, MockResponse, listen};
    use klamm_types::{Clock, Offset, SystemClock, TopicPartition, Uuid};

    use super::*;
    use crate::PartitionError;
    use crate::partition::context::ReplicaContext;
    use crate::{Acks, Isolation, ReadSpec, ReplicaFetch};

    const EARLIEST: i64 = -2;
    const TOPIC: Uuid = Uuid([5; 16]);

    fn replica(node: i32, dir: &Path) -> Arc<Partition> {
        let id = TopicPartition::from_dir_name("t-0").unwrap();
        let home = LogDirContext::new(RealDisk::new());
        let dir = dir.join(node.to_string());
        std::fs::create_dir(&dir).unwrap();
        let log = Log::create(&home, &dir.join("t-0"), id.clone(), None, LogOptions::default(), 0);
        let around = Arc::new(ReplicaContext::new(BrokerId(node), SystemClock::new()));
        Partition::new(id, TOPIC, around, Arc::new(TopicConfig::default()), log.unwrap())
    }

    fn registration(leader: i32, leader_epoch: i32) -> PartitionRegistration {
        let replicas = vec![1, 2];
        let isr = vec![1, 2];
        PartitionRegistration { replicas, isr, leader, leader_epoch, ..PartitionRegistration::default() }
    }

    fn append(partition: &Partition, values: &[&str]) {
        for value in values {
            let mut builder = BatchBuilder::new(Compression::NONE);
            builder.append(0, None, Some(value.as_bytes()), []);
            partition.append(&builder.build().unwrap(), Acks::Leader, -1, 0).unwrap();
        }
    }

    /// Responds as a leader, without sessions and without waiting.
    fn lead(partition: &Partition, mut requested: MockRequest) -> MockResponse {
        match requested.key() {
            ApiKey::ApiVersions => requested.respond_api_versions(),
            ApiKey::Fetch => {
                let request: FetchRequest = requested.read();
                let outcomes = request.topics.iter().flat_map(|topic| &topic.partitions).map(|expected| {
                    let spec = ReadSpec {
                        from: Offset(expected.fetch_offset),
                        max_bytes: 1 << 20,
                        at_least_one: true,
                        isolation: Isolation::Uncommitted,
                        current_leader_epoch: expected.current_leader_epoch,
                        last_fetched_epoch: expected.last_fetched_epoch,
                        leader_only: true,
                        skips_if_busy: false,
                    };
                    let fetch = ReplicaFetch {
                        replica: request.replica_state.replica_id,
                        broker_epoch: request.replica_state.replica_epoch,
                        fetch_offset: spec.from,
                        log_start_offset: Offset(expected.log_start_offset),
                    };
                    data_of(partition.read_for_replica(&spec, &fetch, true).map(|(outcome, _)| outcome))
                });
                let topic = FetchableTopicResponse {
                    topic_id: TOPIC,
                    partitions: outcomes.collect(),
                    ..FetchableTopicResponse::default()
                };
                requested.respond(&FetchResponse { responses: vec![topic], ..FetchResponse::default() })
            }
            _ => {
                let request: ListOffsetsRequest = requested.read();
                let timestamp = request.topics[0].partitions[0].timestamp;
                let offset = partition.with_log_unchecked(|log| match timestamp {
                    EARLIEST => log.log_start_offset(),
                    _ => log.log_end_offset(),
                });
                let response = ListOffsetsPartitionResponse {
                    offset: offset.0,
                    ..ListOffsetsPartitionResponse::default()
                };
                let topic = ListOffsetsTopicResponse {
                    partitions: vec![response],
                    ..ListOffsetsTopicResponse::default()
                };
                requested
                    .respond(&ListOffsetsResponse { topics: vec![topic], ..ListOffsetsResponse::default() })
            }
        }
    }

    fn data_of(read: Result<crate::ReadOutcome, PartitionError>) -> PartitionData {
        let Ok(read) = read else {
            return PartitionData {
                error_code: ErrorCode::OffsetOutOfRange.code(),
                ..PartitionData::default()
            };
        };
        let mut data = PartitionData {
            high_watermark: read.high_watermark.0,
            log_start_offset: read.log_start_offset.0,
            records: Some(Records::Inline(read.region.map(|it| it.read().unwrap()).unwrap_or_default())),
            ..PartitionData::default()
        };
        if let Some((epoch, end_offset)) = read.diverging {
            data.diverging_epoch =
                EpochEndOffset { epoch: epoch.0, end_offset: end_offset.0, ..EpochEndOffset::default() };
        }
        data
    }

    /// Node 2, whose leader is at `socket`.
    struct Node2 {
        socket: PathBuf,
        config: Arc<BrokerConfig>,
        clock: Arc<dyn Clock>,
    }

    impl FetcherContext for Node2 {
        fn restart_from_tier(&self, _: &Partition, _: klamm_types::LeaderEpoch, _: Offset) {}

        fn address(&self, _: BrokerId) -> Option<Address> {
            Some(Address::Unix(self.socket.clone()))
        }

        fn config(&self) -> Arc<BrokerConfig> {
            Arc::clone(&self.config)
        }

        fn identity(&self) -> (BrokerId, i64) {
            (BrokerId(2), 7)
        }

        fn clock(&self) -> &Arc<dyn Clock> {
            &self.clock
        }

        fn is_in_sync(&self, _: &Partition) -> bool {
            true
        }

        fn directory_of(&self, _: &Partition) -> Option<Arc<klamm_storage::LogDirectory>> {
            None
        }

        fn note_failure(&self, _: &Partition, _: &PartitionError) {}

        fn store_log_starts(&self) {}
    }

    async fn until(partition: &Partition, is_so: impl Fn(&mut Log) -> bool) {
        let clock = SystemClock::new();
        while !partition.with_log_unchecked(&is_so) {
            assert!(clock.elapsed() < Duration::from_secs(60), "it does not come");
            clock.wait(Duration::from_millis(1)).await;
        }
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_follower_replicates_its_leader_over_the_wire() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("leader");
        let leader = replica(1, dir.path());
        let follower = replica(2, dir.path());
        // The records that the follower wrote as leader diverge from the new leader's.
        follower.become_leader_or_follower(&registration(2, 1));
        append(&follower, &["mine", "mine as well"]);
        leader.become_leader_or_follower(&registration(1, 2));
        append(&leader, &["one", "two", "three"]);
        listen(&socket, {
            let leader = Arc::clone(&leader);
            move |request| lead(&leader, request)
        });
        let flags = vec![("replica.fetch.backoff.ms".to_owned(), "1".to_owned())];
        let layers = Layers { flags, dirs: vec![dir.path().to_owned()], ..Layers::default() };
        let (config, _) = BrokerConfig::load(layers).unwrap();
        let fetchers =
            Fetchers::new(Arc::new(Node2 { socket, config: Arc::new(config), clock: SystemClock::new() }));
        follower.become_leader_or_follower(&registration(1, 2));
        fetchers.follow(&[Arc::clone(&follower)]);
        until(&leader, |log| log.high_watermark() == Offset(3)).await;
        until(&follower, |log| log.high_watermark() == Offset(3)).await;
        // The leader's log start offset advances, and the follower's follows it.
        append(&leader, &["four"]);
        until(&leader, |log| log.high_watermark() == Offset(4)).await;
        leader.delete_records_before(Some(Offset(3))).unwrap();
        until(&follower, |log| log.log_start_offset() == Offset(3)).await;
        let bytes = |partition: &Partition| {
            partition.with_log_unchecked(|log| {
                let read = log.read(Offset(3), log.log_end_offset(), 1 << 20, true).unwrap();
                read.region.read().unwrap()
            })
        };
        assert_eq!(bytes(&leader), bytes(&follower));
        // It is no longer a follower, so nothing is fetched.
        follower.become_leader_or_follower(&registration(2, 3));
        fetchers.follow(&[Arc::clone(&follower)]);
        assert!(fetchers.inner.lock().workers.is_empty());
        fetchers.close().await;
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn a_follower_below_the_leaders_log_start_offset_restarts_there() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("leader");
        let leader = replica(1, dir.path());
        let follower = replica(2, dir.path());
        let alone = PartitionRegistration { replicas: vec![1], isr: vec![1], ..registration(1, 1) };
        leader.become_leader_or_follower(&alone);
        append(&leader, &["one", "two", "three"]);
        leader.delete_records_before(Some(Offset(2))).unwrap();
        leader.become_leader_or_follower(&registration(1, 2));
        listen(&socket, {
            let leader = Arc::clone(&leader);
            move |request| lead(&leader, request)
        });
        let layers = Layers { dirs: vec![dir.path().to_owned()], ..Layers::default() };
        let (config, _) = BrokerConfig::load(layers).unwrap();
        let fetchers =
            Fetchers::new(Arc::new(Node2 { socket, config: Arc::new(config), clock: SystemClock::new() }));
        follower.become_leader_or_follower(&registration(1, 2));
        fetchers.follow(&[Arc::clone(&follower)]);
        until(&follower, |log| log.log_start_offset() == Offset(2) && log.log_end_offset() == Offset(3))
            .await;
        fetchers.close().await;
    }
    #[tokio::test(flavor = "multi_thread")]
    async fn a_leader_change_cancels_the_fetch_in_flight() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("leader");
        let leader = replica(1, dir.path());
        let follower = replica(2, dir.path());
        let (sender, mut arrived) = tokio::sync::mpsc::unbounded_channel();
        listen(&socket, {
            let leader = Arc::clone(&leader);
            move |request| match request.key() {
                ApiKey::Fetch if request.connection == 0 => {
                    sender.send(()).unwrap();
                    MockResponse::Nothing
                }
                _ => lead(&leader, request),
            }
        });
        // Longer than the test waits.
        let flags = vec![("replica.socket.timeout.ms".to_owned(), "600000".to_owned())];
        let layers = Layers { flags, dirs: vec![dir.path().to_owned()], ..Layers::default() };
        let (config, _) = BrokerConfig::load(layers).unwrap();
        let fetchers =
            Fetchers::new(Arc::new(Node2 { socket, config: Arc::new(config), clock: SystemClock::new() }));
        leader.become_leader_or_follower(&registration(1, 2));
        follower.become_leader_or_follower(&registration(1, 2));
        fetchers.follow(&[Arc::clone(&follower)]);
        arrived.recv().await.unwrap();
        leader.become_leader_or_follower(&registration(1, 3));
        follower.become_leader_or_follower(&registration(1, 3));
        append(&leader, &["one"]);
        fetchers.follow(&[Arc::clone(&follower)]);
        until(&follower, |log| log.log_end_offset() == Offset(1)).await;
        fetchers.close().await;
    }
}
