//! The share coordinator over a socket, as other brokers ask it.

use klamm_coordinator::share::DeliveryState::{self, Acknowledged, Archived, Available};
use klamm_coordinator::share::state::{State, StateApi, TopicIdPartition};
use klamm_coordinator::share::{DelayMark, Progress, StateBatch};
use klamm_protocol::ErrorCode;
use klamm_protocol::messages::delete_share_group_state_request::DeleteShareGroupStateRequest as Delete;
use klamm_protocol::messages::delete_topics_request::DeleteTopicsRequest;
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::initialize_share_group_state_request::InitializeShareGroupStateRequest as Initialize;
use klamm_protocol::messages::list_offsets_request::{
    ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic,
};
use klamm_protocol::messages::metadata_request::MetadataRequest;
use klamm_protocol::messages::read_share_group_state_request::ReadShareGroupStateRequest as Read;
use klamm_protocol::messages::read_share_group_state_summary_request::ReadShareGroupStateSummaryRequest as Summarize;
use klamm_protocol::messages::write_share_group_state_request::WriteShareGroupStateRequest as Write;
use tokio::net::UnixStream;

use crate::cluster::kafka_metadata::remove_guards;
use crate::storage::adoption::{LOG, copy_of, start};
use crate::support::in_process::{Client, TestBroker};
use crate::support::random::Random;
use crate::support::{eventually, klamm};

const GROUP: &str = "share-group";
const STATE_EPOCH: i32 = 5;
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

async fn call<A: StateApi>(
    client: &mut Client,
    share_partition: TopicIdPartition,
    state: State,
) -> Result<State, ErrorCode> {
    let request = A::build_request(GROUP, vec![(share_partition, state)]);
    eventually("the share coordinator is loaded", async || {
        let result = A::response_entries(&client.call_latest(&request).await).remove(0).1;
        Some(result.map_err(|rejection| rejection.code()))
            .filter(|result| !matches!(result, Err(ErrorCode::CoordinatorLoadInProgress)))
    })
    .await
}

/// A broker with one share coordinator and a topic of two partitions, the first of them initialized.
struct Scene {
    broker: TestBroker,
    client: Client,
    share_partition: TopicIdPartition,
}

impl Scene {
    async fn with(settings: &[(&str, &str)]) -> Self {
        let usual = [
            ("share.coordinator.state.topic.num.partitions", "1"),
            ("share.coordinator.snapshot.update.records.per.snapshot", "7"),
        ];
        let broker = TestBroker::with(1, &[&usual, settings].concat()).await;
        let mut client = broker.connect();
        let topic_id = client.create_topic("t", 2, &[]).await;
        let coordinator_keys = vec![format!("a:b:{topic_id}:0").into()];
        let find = FindCoordinatorRequest { key_type: 2, coordinator_keys, ..Default::default() };
        assert_eq!(client.call(6, &find).await.coordinators[0].error_code, 0);
        let mut scene = Self { broker, client, share_partition: (topic_id, 0) };
        scene.call::<Initialize>(State::initial(STATE_EPOCH, 0)).await.unwrap();
        scene
    }

    async fn call<A: StateApi>(&mut self, state: State) -> Result<State, ErrorCode> {
        call::<A>(&mut self.client, self.share_partition, state).await
    }

    async fn read(&mut self) -> Progress {
        self.call::<Read>(State::default()).await.unwrap().progress
    }

    async fn restart(&mut self) {
        self.broker.restart().await;
        self.client = self.broker.connect();
    }

    /// Of the coordinator's log.
    async fn offset(&mut self, timestamp: i64) -> i64 {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics =
            vec![ListOffsetsTopic { name: "__share_group_state".into(), partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        self.client.call_latest(&request).await.topics[0].partitions[0].offset
    }

    async fn until_the_log_has(&mut self, records: i64) {
        eventually("the log is pruned", async || {
            self.offset(EARLIEST).await + records == self.offset(LATEST).await
        })
        .await;
    }
}

fn batch(first: i64, last: i64, state: DeliveryState, delivery_count: i16) -> StateBatch {
    StateBatch { first, last, state, delivery_count }
}

fn written(start_offset: i64, batches: &[StateBatch]) -> State {
    let mut state = State::initial(STATE_EPOCH, start_offset);
    state.progress.batches = batches.to_vec();
    state
}

#[tokio::test]
async fn each_offset_keeps_the_most_that_was_written_of_it_in_the_fewest_batches() {
    let mut scene = Scene::with(&[]).await;
    let mut random = Random::new();
    let mut model = [None; 700];
    let mut start = 0;
    for round in 0..300 {
        let start_offset = 2 * round + random.below(8) as i64;
        let batches = [(); 2].map(|()| {
            let first = 2 * round + random.below(50) as i64;
            let state = [Available, Available, Acknowledged, Archived][random.below(4)];
            batch(first, first + random.below(6) as i64, state, random.below(3) as i16)
        });
        scene.call::<Write>(written(start_offset, &batches)).await.unwrap();
        start = start_offset.max(start);
        for it in batches {
            for known in &mut model[it.first as usize..=it.last as usize] {
                *known = Some((it.state.is_finished(), it.delivery_count, it.state)).max(*known);
            }
        }
        if round % 100 == 50 {
            scene.restart().await;
        }
        let mut expected = Vec::new();
        let mut next = start;
        for alike in model[start as usize..].chunk_by(PartialEq::eq) {
            expected.extend(
                alike[0].map(|(_, count, state)| batch(next, next + alike.len() as i64 - 1, state, count)),
            );
            next += alike.len() as i64;
        }
        assert_eq!(scene.read().await, written(start, &expected).progress);
    }
}

#[tokio::test]
async fn earlier_leaders_and_other_state_epochs_are_fenced_also_after_a_restart() {
    let mut scene = Scene::with(&[]).await;
    let by = |leader_epoch| State { leader_epoch, ..written(4, &[]) };
    scene.call::<Read>(by(3)).await.unwrap();
    scene.restart().await;
    assert_eq!(scene.call::<Write>(by(2)).await, Err(ErrorCode::FencedLeaderEpoch));
    assert_eq!(scene.call::<Read>(by(2)).await, Err(ErrorCode::FencedLeaderEpoch));
    scene.call::<Write>(by(3)).await.unwrap();
    assert_eq!(
        scene.call::<Initialize>(State::initial(STATE_EPOCH - 1, 0)).await,
        Err(ErrorCode::FencedStateEpoch)
    );
    scene.call::<Initialize>(State::initial(STATE_EPOCH + 1, 1)).await.unwrap();
    assert_eq!(scene.call::<Write>(by(3)).await, Err(ErrorCode::FencedStateEpoch));
    assert_eq!(scene.call::<Read>(by(3)).await.unwrap().progress.start_offset, 1);
    scene.call::<Delete>(State::default()).await.unwrap();
    scene.restart().await;
    assert_eq!(scene.call::<Write>(by(3)).await, Err(ErrorCode::InvalidRequest));
    assert_eq!(scene.call::<Summarize>(State::default()).await, Ok(State::default()));
}

#[tokio::test]
async fn an_initialization_that_arrives_twice_takes_no_progress_back() {
    let mut scene = Scene::with(&[]).await;
    scene.call::<Write>(written(9, &[])).await.unwrap();
    for _ in 0..2 {
        scene.call::<Initialize>(State::initial(STATE_EPOCH, 0)).await.unwrap();
        assert_eq!(scene.read().await.start_offset, 9);
        scene.restart().await;
    }
}

#[tokio::test]
async fn under_a_delay_mark_finished_records_are_forgotten_and_a_late_write_does_not_bring_them_back() {
    let mut scene = Scene::with(&[]).await;
    let marked = |sequence, batches: &[StateBatch]| {
        let delay =
            Some(DelayMark { first_waiting: 1, scanned_to: 10, released_ms: sequence, released_offset: 4 });
        let progress = Progress { delay, complete_count: 8, ..written(0, batches).progress };
        State { leader_epoch: 0, sequence: Some(sequence), progress }
    };
    scene.call::<Read>(marked(1, &[])).await.unwrap();
    let early = marked(2, &[batch(4, 6, Available, 1)]);
    scene.call::<Write>(early.clone()).await.unwrap();
    scene.call::<Write>(marked(3, &[batch(5, 12, Acknowledged, 2)])).await.unwrap();
    for _ in 0..2 {
        assert_eq!(scene.call::<Write>(early.clone()).await, Err(ErrorCode::FencedStateEpoch));
        let left = [batch(4, 4, Available, 1), batch(10, 12, Acknowledged, 2)];
        assert_eq!(scene.call::<Read>(marked(1, &[])).await, Ok(marked(3, &left)));
        scene.restart().await;
    }
    scene.call::<Write>(State { sequence: Some(4), ..written(13, &[]) }).await.unwrap();
    assert_eq!(scene.read().await, written(13, &[]).progress);
}

#[tokio::test]
async fn what_is_no_state_is_rejected_and_costs_the_coordinator_nothing() {
    let mut scene = Scene::with(&[]).await;
    for (first, last) in [(3, 2), (i64::MIN, 0), (0, i64::MAX)] {
        let state = written(0, &[batch(first, last, Archived, 1)]);
        assert_eq!(scene.call::<Write>(state).await, Err(ErrorCode::InvalidRequest));
    }
    let many: Vec<_> = (0..60_000).map(|at| batch(2 * at, 2 * at, Archived, 1)).collect();
    assert_eq!(scene.call::<Write>(written(0, &many)).await, Err(ErrorCode::MessageTooLarge));
    assert_eq!(scene.call::<Initialize>(State::initial(-1, 0)).await, Err(ErrorCode::InvalidRequest));
    assert_eq!(scene.offset(LATEST).await, 1);
    // Together they are more than a snapshot can have.
    for some in many.chunks(8_000) {
        scene.call::<Write>(written(0, some)).await.unwrap();
    }
    assert!(scene.read().await.batches == many);
    scene.share_partition.1 = 2;
    assert_eq!(scene.call::<Initialize>(State::default()).await, Err(ErrorCode::UnknownTopicOrPartition));
}

#[tokio::test]
async fn only_version_1_has_the_count_of_finished_records() {
    let mut scene = Scene::with(&[]).await;
    for (start, (write, summarize, count)) in (1..).zip([(0, 1, -1), (1, 0, -1), (1, 1, 6)]) {
        let mut state = written(start, &[]);
        state.progress.complete_count = 6;
        let requested = vec![(scene.share_partition, state)];
        scene.client.call(write, &Write::build_request(GROUP, requested.clone())).await;
        let response = scene.client.call(summarize, &Summarize::build_request(GROUP, requested)).await;
        let summary = &response.results[0].partitions[0];
        assert_eq!((summary.start_offset, summary.delivery_complete_count), (start, count));
    }
}

#[tokio::test]
async fn the_log_is_pruned_to_one_snapshot_each_and_to_nothing_once_the_topic_is_deleted() {
    let mut scene = Scene::with(&[
        ("share.coordinator.cold.partition.snapshot.interval.ms", "10"),
        ("share.coordinator.state.topic.prune.interval.ms", "10"),
    ])
    .await;
    let cold = (scene.share_partition.0, 1);
    call::<Initialize>(&mut scene.client, cold, State::initial(1, 77)).await.unwrap();
    let at = |start| written(start, &[batch(40, 41, Available, 2)]);
    for start in 1..=20 {
        scene.call::<Write>(at(start)).await.unwrap();
    }
    scene.until_the_log_has(2).await;
    scene.broker.stop().await;
    let verified = klamm().arg("verify").arg(scene.broker.dir()).output().unwrap();
    assert!(verified.status.success(), "{verified:?}");
    scene.broker.restart_stopped().await;
    scene.client = scene.broker.connect();
    assert_eq!(scene.read().await, at(20).progress);
    assert_eq!(call::<Read>(&mut scene.client, cold, State::default()).await, Ok(State::initial(1, 77)));
    let delete =
        DeleteTopicsRequest { topic_names: vec!["t".into()], timeout_ms: 10_000, ..Default::default() };
    assert_eq!(scene.client.call(5, &delete).await.responses[0].error_code, 0);
    scene.until_the_log_has(0).await;
}

#[tokio::test]
async fn states_that_kafka_wrote_are_read_and_go_on() {
    for name in ["clean", "release-4.4"] {
        let copy = copy_of(name);
        remove_guards(&copy.path().join(LOG));
        let node = start(&[copy.path()]).await.unwrap();
        let (ours, theirs) = UnixStream::pair().unwrap();
        node.attach(theirs);
        let mut client = Client::over(ours);
        let topics = client.call_latest(&MetadataRequest { topics: None, ..Default::default() }).await.topics;
        let share_partition =
            (topics.iter().find(|topic| topic.name.as_deref() == Some("shared")).unwrap().topic_id, 0);
        let mut state = call::<Read>(&mut client, share_partition, State::default()).await.unwrap();
        assert_eq!(
            state.progress.batches[..2],
            [batch(0, 1, Acknowledged, 1), batch(2, 2, Archived, 1)],
            "{name}"
        );
        state.progress.start_offset = 9;
        state.progress.delay =
            Some(DelayMark { first_waiting: 9, scanned_to: 9, released_ms: 0, released_offset: 0 });
        call::<Write>(&mut client, share_partition, state).await.unwrap();
        node.shutdown().await.unwrap();
        // Kafka's segment may be old enough to have been rolled.
        let files = std::fs::read_dir(copy.path().join("__share_group_state-0"))
            .unwrap()
            .map(|file| file.unwrap().path());
        let segment = files.filter(|path| path.extension().is_some_and(|it| it == "log")).max().unwrap();
        let dumped =
            klamm().args(["dump-segment", "--share-group-state-decoder"]).arg(segment).output().unwrap();
        let update = r#""startOffset":9,"stateBatches":[{"firstOffset":9,"lastOffset":9,"deliveryState":2,"#;
        assert!(String::from_utf8_lossy(&dumped.stdout).contains(update), "{dumped:?}");
    }
}
