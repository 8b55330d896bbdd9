//! Partitions with real logs that lead and follow each other: what a fetch hands over, without a network.

use std::sync::Arc;

use bytes::Bytes;
use klamm_config::{MinInSync, TopicConfig};
use klamm_metadata::PartitionRegistration;
use klamm_record::{BatchBuilder, Compression, ProducerState};
use klamm_replication::{
    Accepted, Acks, CommittedIsr, FetchPosition, FetchedData, FollowerAppend, Isolation, IsrProposal,
    Partition, PartitionError, ReadOutcome, ReadSpec, ReplicaContext, ReplicaFetch, Writer,
};
use klamm_storage::cleaner::{Cleaning, CleaningLimits, CompactionRules, Progress};
use klamm_storage::{
    AppendError, EpochEnd, Log, LogDirContext, LogOptions, RealDisk, VerificationGuard, VerificationRequest,
};
use klamm_types::{
    BrokerId, LeaderEpoch, ManualClock, Offset, ProducerEpoch, ProducerId, TopicPartition, Uuid,
};

const NOW_MS: i64 = 1_800_000_000_000;

/// One broker's replica.
struct Replica {
    node: i32,
    partition: Arc<Partition>,
    surroundings: Arc<ReplicaContext>,
    dir: tempfile::TempDir,
}

fn registration(leader: i32, leader_epoch: i32, isr: &[i32]) -> PartitionRegistration {
    PartitionRegistration {
        replicas: vec![1, 2],
        isr: isr.to_vec(),
        leader,
        leader_epoch,
        partition_epoch: leader_epoch,
        ..PartitionRegistration::default()
    }
}

fn batch(values: &[&str]) -> Bytes {
    let mut builder = BatchBuilder::new(Compression::NONE);
    for value in values {
        builder.append(NOW_MS, None, Some(value.as_bytes()), []);
    }
    builder.build().unwrap()
}

impl Replica {
    fn new(node: i32) -> Self {
        Self::with(node, LogOptions::default())
    }

    fn with(node: i32, options: LogOptions) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let id = TopicPartition::from_dir_name("t-0").unwrap();
        let home = LogDirContext::new(RealDisk::new());
        let path = dir.path().join("t-0");
        let log = Log::create(&home, &path, id.clone(), None, options, NOW_MS).unwrap();
        let surroundings = Arc::new(ReplicaContext::new(BrokerId(node), ManualClock::new(NOW_MS)));
        let config =
            Arc::new(TopicConfig { min_insync_replicas: MinInSync::Fixed(2), ..TopicConfig::default() });
        let partition = Partition::new(id, Uuid([1; 16]), Arc::clone(&surroundings), config, log);
        Self { node, partition, surroundings, dir }
    }

    fn append(&self, values: &[&str]) -> Result<Accepted, PartitionError> {
        self.partition.append(&batch(values), Acks::All, -1, NOW_MS)
    }

    fn position(&self) -> FetchPosition {
        self.partition.position().unwrap()
    }

    /// Asks `leader` once; what it answered.
    fn fetch_from(&self, leader: &Replica) -> Result<ReadOutcome, PartitionError> {
        let at = self.position();
        let spec = ReadSpec {
            from: at.fetch_offset,
            max_bytes: 1 << 20,
            at_least_one: true,
            isolation: Isolation::Uncommitted,
            current_leader_epoch: at.leader_epoch.0,
            last_fetched_epoch: at.last_fetched_epoch.0,
            leader_only: true,
            skips_if_busy: false,
        };
        let fetch = ReplicaFetch {
            replica: self.node,
            broker_epoch: -1,
            fetch_offset: at.fetch_offset,
            log_start_offset: at.log_start_offset,
        };
        leader.partition.read_for_replica(&spec, &fetch, true).map(|(outcome, _)| outcome)
    }

    /// One round of fetching: asks, and stores or cuts as the response says.
    fn fetch(&self, leader: &Replica) {
        let position = self.position();
        let outcome = self.fetch_from(leader).unwrap();
        let bytes = bytes_of(&outcome);
        let sent = sent(&bytes, &outcome);
        let diverging = outcome.diverging.map(|(epoch, end_offset)| EpochEnd { epoch, end_offset });
        if let Some(leaders) = diverging.or_else(|| self.partition.hidden_divergence(&position, &sent)) {
            self.partition.truncate_diverging(&position, leaders, NOW_MS).unwrap();
            return;
        }
        self.partition.append_fetched(&position, &sent, NOW_MS).unwrap();
    }

    fn end(&self) -> i64 {
        self.partition.with_log_unchecked(|log| log.log_end_offset().0)
    }

    fn high_watermark(&self) -> i64 {
        self.partition.with_log_unchecked(|log| log.high_watermark().0)
    }

    fn bytes(&self) -> Bytes {
        self.partition.with_log_unchecked(|log| {
            let read = log.read(log.log_start_offset(), log.log_end_offset(), 1 << 20, true).unwrap();
            read.region.read().unwrap()
        })
    }

    fn read_as_consumer(&self, leader_only: bool) -> Result<usize, PartitionError> {
        self.read(leader_only).map(|outcome| outcome.len())
    }

    fn read(&self, leader_only: bool) -> Result<ReadOutcome, PartitionError> {
        let spec = ReadSpec {
            from: Offset(0),
            max_bytes: 1 << 20,
            at_least_one: true,
            isolation: Isolation::Uncommitted,
            current_leader_epoch: -1,
            last_fetched_epoch: -1,
            leader_only,
            skips_if_busy: false,
        };
        self.partition.read(&spec)
    }
}

fn bytes_of(outcome: &ReadOutcome) -> Bytes {
    outcome.region.as_ref().map_or_else(Bytes::new, |region| region.read().unwrap())
}

fn sent<'a>(bytes: &'a [u8], outcome: &ReadOutcome) -> FetchedData<'a> {
    FetchedData { bytes, high_watermark: outcome.high_watermark, log_start_offset: outcome.log_start_offset }
}

fn pair() -> (Replica, Replica) {
    let one = Replica::new(1);
    let two = Replica::new(2);
    for replica in [&one, &two] {
        assert!(replica.partition.become_leader_or_follower(&registration(1, 1, &[1, 2])));
    }
    (one, two)
}

#[test]
fn with_acks_all_a_record_counts_when_the_followers_next_fetch_confirms_it() {
    let (leader, follower) = pair();
    let accepted = leader.append(&["a", "b"]).unwrap();
    let is_committed = || leader.partition.is_durable(&accepted.durability).unwrap();
    assert!(accepted.durability.must_commit && !is_committed());
    assert_eq!(leader.read_as_consumer(true).unwrap(), 0, "nobody sees what is on one replica");
    follower.fetch(&leader);
    assert!(!is_committed());
    follower.fetch(&leader);
    assert!(is_committed());
    assert_eq!((leader.high_watermark(), follower.end(), follower.high_watermark()), (2, 2, 2));
    assert_eq!(leader.bytes(), follower.bytes());
}

#[test]
fn a_follower_serves_consumers_below_its_own_high_watermark_and_no_old_ones() {
    let (leader, follower) = pair();
    leader.append(&["a"]).unwrap();
    follower.fetch(&leader);
    assert_eq!(follower.read_as_consumer(false).unwrap(), 0);
    follower.fetch(&leader);
    assert!(follower.read_as_consumer(false).unwrap() > 0);
    assert!(matches!(follower.read_as_consumer(true), Err(PartitionError::NotLeader)));
    assert!(matches!(follower.append(&["x"]), Err(PartitionError::NotLeader)));
}

#[test]
fn kafka_7104_the_offsets_of_a_response_are_of_one_moment() {
    let (leader, follower) = pair();
    for value in 0..10 {
        leader.append(&[&value.to_string()]).unwrap();
    }
    follower.fetch(&leader);
    follower.fetch(&leader);
    let outcome = leader.read(true).unwrap();
    leader.partition.delete_records_before(Some(Offset(8))).unwrap();
    leader.append(&["later"]).unwrap();
    follower.fetch(&leader);
    follower.fetch(&leader);
    assert_eq!((leader.high_watermark(), leader.end()), (11, 11));
    assert_eq!(
        (outcome.log_start_offset, outcome.high_watermark, outcome.last_stable_offset),
        (Offset(0), Offset(10), Offset(10))
    );
}

#[test]
fn too_few_in_sync_take_nothing_and_acknowledge_nothing() {
    let (leader, follower) = pair();
    leader.append(&["a"]).unwrap();
    follower.fetch(&leader);
    follower.fetch(&leader);
    assert!(leader.partition.check_in_sync().is_ok());
    let mut alone = registration(1, 1, &[1]);
    alone.partition_epoch = 2;
    assert!(!leader.partition.become_leader_or_follower(&alone));
    assert!(matches!(leader.append(&["b"]), Err(PartitionError::NotEnoughReplicas { in_sync: 1, min: 2 })));
    assert!(matches!(leader.partition.check_in_sync(), Err(PartitionError::NotEnoughReplicasAfterAppend)));
    assert!(leader.partition.append(&batch(&["c"]), Acks::Leader, -1, NOW_MS).is_ok());
    assert_eq!(leader.high_watermark(), 1, "what one replica has is not committed");
}

fn append_idempotent(replica: &Replica, id: i64, base_sequence: i32) -> Result<Accepted, PartitionError> {
    let producer =
        ProducerState { id: ProducerId(id), epoch: ProducerEpoch(0), base_sequence, is_transactional: false };
    let mut builder = BatchBuilder::new(Compression::NONE).by(producer);
    builder.append(NOW_MS, None, Some(b"a"), []);
    replica.partition.append(&builder.build().unwrap(), Acks::All, -1, NOW_MS)
}

#[test]
fn kafka_14359_an_election_between_a_producers_first_two_batches_keeps_their_order() {
    let (_leader, follower) = pair();
    assert!(matches!(append_idempotent(&follower, 7, 0), Err(PartitionError::NotLeader)));
    follower.partition.become_leader_or_follower(&registration(2, 2, &[1, 2]));
    assert!(matches!(
        append_idempotent(&follower, 7, 1),
        Err(PartitionError::Append(AppendError::OutOfOrderSequence { .. }))
    ));
    assert_eq!(
        [0, 1].map(|sequence| append_idempotent(&follower, 7, sequence).unwrap().base_offset.0),
        [0, 1]
    );
}

#[test]
fn only_a_leader_refuses_producers_for_lack_of_memory_and_only_new_ones() {
    let (leader, follower) = pair();
    leader.surroundings.state_limits().set_producers_max(1);
    follower.surroundings.state_limits().set_producers_max(0);
    append_idempotent(&leader, 7, 0).unwrap();
    assert!(matches!(append_idempotent(&leader, 8, 0), Err(PartitionError::TooManyProducers)));
    append_idempotent(&leader, 7, 1).unwrap();
    leader.append(&["without a producer ID"]).unwrap();
    leader.surroundings.state_limits().set_producers_max(2);
    assert!(append_idempotent(&leader, 8, 1).is_err(), "the refused batch comes first");
    append_idempotent(&leader, 8, 0).unwrap();
    follower.fetch(&leader);
    assert_eq!(follower.end(), 4);
}

#[test]
fn an_isr_change_counts_once_whether_the_response_or_the_image_comes_first() {
    let (leader, _follower) = pair();
    let counted = || {
        let changes = leader.surroundings.isr_changes();
        (changes.shrinks(), changes.expansions())
    };
    let epoch = LeaderEpoch(1);
    let hears_answer = |partition_epoch: i32, isr: &[i32]| {
        let proposal =
            IsrProposal { leader_epoch: epoch, partition_epoch: partition_epoch - 1, isr: Vec::new() };
        let granted = CommittedIsr { leader_epoch: epoch, partition_epoch, isr: isr.to_vec() };
        leader.partition.handle_alter_partition_result(&proposal, Ok(granted));
    };
    let sees_image = |partition_epoch: i32, isr: &[i32]| {
        leader
            .partition
            .become_leader_or_follower(&PartitionRegistration { partition_epoch, ..registration(1, 1, isr) });
    };
    sees_image(2, &[1]);
    hears_answer(2, &[1]);
    assert_eq!(counted(), (1, 0));
    hears_answer(3, &[1, 2]);
    sees_image(3, &[1, 2]);
    assert_eq!(counted(), (1, 1));
}

#[test]
fn kip_320_a_request_with_another_leader_epoch_is_rejected() {
    let (leader, follower) = pair();
    leader.partition.become_leader_or_follower(&registration(1, 3, &[1, 2]));
    assert!(matches!(follower.fetch_from(&leader), Err(PartitionError::FencedLeaderEpoch { .. })));
    follower.partition.become_leader_or_follower(&registration(1, 4, &[1, 2]));
    assert!(matches!(follower.fetch_from(&leader), Err(PartitionError::UnknownLeaderEpoch { .. })));
    assert!(
        !leader.partition.become_leader_or_follower(&registration(2, 2, &[1, 2])),
        "an older registration changes nothing"
    );
    assert!(leader.partition.is_leader());
}

#[test]
fn kafka_6361_logs_that_went_apart_come_together_byte_for_byte() {
    let (one, two) = pair();
    one.append(&["both"]).unwrap();
    two.fetch(&one);
    // The first leads on alone, and the second takes over without its records; then the same the other way round.
    one.append(&["one, lost"]).unwrap();
    one.append(&["one, lost as well"]).unwrap();
    two.partition.become_leader_or_follower(&registration(2, 2, &[2]));
    two.partition.append(&batch(&["two"]), Acks::Leader, -1, NOW_MS).unwrap();
    one.partition.become_leader_or_follower(&registration(1, 3, &[1]));
    one.partition.append(&batch(&["one again"]), Acks::Leader, -1, NOW_MS).unwrap();
    two.partition.become_leader_or_follower(&registration(2, 4, &[2]));
    two.partition.append(&batch(&["two again"]), Acks::Leader, -1, NOW_MS).unwrap();
    one.partition.become_leader_or_follower(&registration(2, 4, &[2]));
    for _ in 0..8 {
        one.fetch(&two);
    }
    assert_eq!(one.bytes(), two.bytes());
    assert_eq!(one.end(), 3);
    let epochs = |replica: &Replica| replica.partition.with_log_unchecked(|log| log.leader_epochs().clone());
    assert_eq!(epochs(&one), epochs(&two));
}

impl Replica {
    /// Each letter is the key of a batch.
    fn put(&self, keys: &str, value: &str) {
        for key in keys.bytes() {
            let mut builder = BatchBuilder::new(Compression::NONE);
            builder.append(NOW_MS, Some(&[key]), Some(value.as_bytes()), []);
            self.partition.append(&builder.build().unwrap(), Acks::Leader, -1, NOW_MS).unwrap();
        }
    }

    fn compact(&self, start: Offset) {
        self.partition.with_log_exclusive(|log| {
            log.roll(NOW_MS).unwrap();
            log.advance_high_watermark(log.log_end_offset());
            let rules = CompactionRules::from(&TopicConfig::default());
            let begun = Cleaning::begin(log, &rules, &CleaningLimits::default(), [1; 16], NOW_MS);
            let mut round = begun.unwrap().unwrap();
            while round.work().unwrap() != Progress::NeedsLog || round.work_locked(log).unwrap().is_none() {}
            log.delete_records_before(start).unwrap();
        });
    }
}

#[test]
fn an_uncommitted_record_is_removed_by_a_leader_that_has_fetched_its_offset_compacted() {
    // The second epoch starts at 1. A log that starts at 2 has no batch before 5.
    for start in [Offset(0), Offset(2)] {
        let options = LogOptions { compact: true, ..LogOptions::default() };
        let [one, two, three] = [1, 2, 3].map(|node| Replica::with(node, options));
        let elect = |leader, epoch, replicas: [&Replica; 2]| {
            let registration =
                PartitionRegistration { replicas: vec![1, 2, 3], ..registration(leader, epoch, &[1, 2, 3]) };
            for replica in replicas {
                replica.partition.become_leader_or_follower(&registration);
            }
        };
        elect(1, 1, [&one, &two]);
        one.put("a", "committed");
        two.fetch(&one);
        one.put("aaa", "ghost");
        elect(2, 2, [&two, &three]);
        two.put("bbbbb", "later");
        two.compact(start);
        three.partition.with_log_exclusive(|log| log.truncate_fully_and_start_at(start, NOW_MS).unwrap());
        three.fetch(&two);
        elect(3, 3, [&three, &one]);
        (0..3).for_each(|_| one.fetch(&three));
        assert_eq!(one.end(), 6);
        let kept = one.partition.with_log_unchecked(|log| log.read(start, Offset(6), 1 << 20, true).unwrap());
        assert!(!String::from_utf8_lossy(&kept.region.read().unwrap()).contains("ghost"), "from {start} on");
    }
}

#[test]
fn kafka_18723_corrupt_bytes_are_rejected_and_never_stored() {
    let (leader, follower) = pair();
    leader.append(&["whole"]).unwrap();
    leader.append(&["to be damaged"]).unwrap();
    let position = follower.position();
    let outcome = follower.fetch_from(&leader).unwrap();
    let mut bytes = bytes_of(&outcome).to_vec();
    let last = bytes.len() - 1;
    bytes[last] ^= 1;
    let rejected = follower.partition.append_fetched(&position, &sent(&bytes, &outcome), NOW_MS);
    assert!(matches!(rejected, Err(PartitionError::Append(_))), "{rejected:?}");
    assert!(follower.end() <= 1);
    while follower.end() < 2 {
        follower.fetch(&leader);
    }
    assert_eq!(leader.bytes(), follower.bytes());
    // What is of a younger epoch than the leader's is not this leader's.
    leader.partition.become_leader_or_follower(&registration(1, 2, &[1, 2]));
    leader.append(&["younger"]).unwrap();
    let position = follower.position();
    let younger = leader.bytes().slice(follower.bytes().len()..);
    let outcome = ReadOutcome { high_watermark: Offset(2), ..outcome };
    let taken = follower.partition.append_fetched(&position, &sent(&younger, &outcome), NOW_MS).unwrap();
    assert_eq!((taken, follower.end()), (FollowerAppend::Done { bytes: 0, must_flush: false }, 2));
}

/// What lies before the CRC and the format's version is no part of what it covers.
#[test]
fn bit_flips_and_truncation_in_the_leaders_files_never_spread() {
    const COVERED_FROM: usize = 16;
    for seed in 0..100 {
        let mut random = crate::support::random::Random::from_seed(seed);
        let (leader, follower) = pair();
        for value in ["a", "b", "c"] {
            leader.append(&[value]).unwrap();
        }
        let whole = leader.bytes();
        let mut damaged = whole.to_vec();
        let size = whole.len() / 3;
        if random.one_in(4) {
            damaged.truncate(random.below(whole.len()));
        } else {
            let at = random.below(3) * size + COVERED_FROM + random.below(size - COVERED_FROM);
            damaged[at] ^= 1 << random.below(8);
        }
        std::fs::write(leader.dir.path().join("t-0/00000000000000000000.log"), damaged).unwrap();
        for _ in 0..4 {
            let position = follower.position();
            let Ok(outcome) = follower.fetch_from(&leader) else { break };
            let Some(Ok(bytes)) = outcome.region.as_ref().map(|region| region.read()) else { break };
            let _ = follower.partition.append_fetched(&position, &sent(&bytes, &outcome), NOW_MS);
        }
        assert!(follower.end() < 3 && whole.starts_with(&follower.bytes()), "seed {seed}");
    }
}

#[test]
fn a_response_of_an_earlier_leader_does_nothing() {
    let (leader, follower) = pair();
    leader.append(&["a"]).unwrap();
    let position = follower.position();
    let outcome = follower.fetch_from(&leader).unwrap();
    follower.partition.become_leader_or_follower(&registration(1, 2, &[1, 2]));
    let taken = follower.partition.append_fetched(&position, &sent(&bytes_of(&outcome), &outcome), NOW_MS);
    assert_eq!((taken.unwrap(), follower.end()), (FollowerAppend::Ignored, 0));
    let nothing = EpochEnd { epoch: LeaderEpoch(0), end_offset: Offset(0) };
    assert_eq!(follower.partition.truncate_diverging(&position, nothing, NOW_MS).unwrap(), None);
}

#[test]
fn a_new_follower_begins_in_the_middle_of_a_batch_where_the_leaders_log_starts_there() {
    let (leader, follower) = pair();
    leader.append(&["a", "b", "c"]).unwrap();
    follower.fetch(&leader);
    follower.fetch(&leader);
    assert_eq!(leader.partition.delete_records_before(Some(Offset(2))).unwrap(), Offset(2));
    assert_eq!(leader.partition.low_watermark().unwrap(), Some(Offset(2)), "nobody is known to be alive");
    let fresh = Replica::new(2);
    fresh.partition.become_leader_or_follower(&registration(1, 1, &[1, 2]));
    assert!(fresh.fetch_from(&leader).is_err(), "it has nothing that the leader still has");
    let position = fresh.position();
    let offsets = klamm_replication::LogOffsets {
        start: Offset(2),
        end: Offset(3),
        held: Offset(3),
        high_watermark: Offset(3),
    };
    fresh.partition.resume_within(&position, &offsets, NOW_MS).unwrap();
    fresh.fetch(&leader);
    fresh.fetch(&leader);
    assert_eq!(fresh.bytes(), leader.bytes());
    let start = fresh.partition.with_log_unchecked(|log| log.log_start_offset());
    assert_eq!((start, fresh.end(), fresh.high_watermark()), (Offset(2), 3, 3));
}

const PRODUCER: ProducerId = ProducerId(7);

fn transactional(epoch: i16, base_sequence: i32) -> Bytes {
    let producer =
        ProducerState { id: PRODUCER, epoch: ProducerEpoch(epoch), base_sequence, is_transactional: true };
    let mut builder = BatchBuilder::new(Compression::NONE).by(producer);
    builder.append(NOW_MS, None, Some(b"value"), []);
    builder.build().unwrap()
}

impl Replica {
    fn begin(&self, epoch: i16) -> Result<Option<VerificationGuard>, PartitionError> {
        let opening = VerificationRequest {
            producer_id: PRODUCER,
            epoch: ProducerEpoch(epoch),
            sequence: 0,
            bumps_epoch: true,
        };
        self.partition.begin_verification(&opening, NOW_MS)
    }

    fn append_by(&self, writer: Writer, batch: &Bytes) -> Result<Accepted, PartitionError> {
        self.partition.append_by(writer, batch, Acks::All, -1, NOW_MS)
    }

    /// With an epoch for each transaction: the marker has the next one.
    fn end_transaction(&self, epoch: i16) {
        let marker = BatchBuilder::end_marker(PRODUCER, ProducerEpoch(epoch), NOW_MS, false, 0).unwrap();
        self.append_by(Writer::Marker { transaction_version: 2 }, &marker).unwrap();
    }

    fn last_stable(&self) -> i64 {
        self.partition.with_log_unchecked(|log| log.last_stable_offset().0)
    }
}

#[test]
fn an_open_transaction_goes_on_with_the_next_leader() {
    let (one, two) = pair();
    let guard = one.begin(0).unwrap();
    one.append_by(Writer::Transaction(guard), &transactional(0, 0)).unwrap();
    assert!(matches!(two.begin(0), Err(PartitionError::NotLeader)));
    two.fetch(&one);
    two.fetch(&one);
    assert_eq!((two.high_watermark(), two.last_stable()), (1, 0));
    for replica in [&one, &two] {
        replica.partition.become_leader_or_follower(&registration(2, 2, &[1, 2]));
    }
    assert_eq!(two.begin(0).unwrap(), None, "it has records here");
    two.append_by(Writer::Transaction(None), &transactional(0, 1)).unwrap();
    two.end_transaction(1);
    for _ in 0..2 {
        one.fetch(&two);
    }
    assert_eq!((one.last_stable(), two.last_stable()), (3, 3), "followers take the marker by the old rule");
    let late = two.append_by(Writer::Transaction(None), &transactional(1, 0));
    assert!(matches!(late, Err(PartitionError::Append(AppendError::Unverified { .. }))));
}

#[test]
fn a_truncated_marker_leaves_its_transaction_open() {
    let (one, two) = pair();
    let guard = one.begin(0).unwrap();
    one.append_by(Writer::Transaction(guard), &transactional(0, 0)).unwrap();
    two.fetch(&one);
    two.fetch(&one);
    one.end_transaction(1);
    for replica in [&one, &two] {
        replica.partition.become_leader_or_follower(&registration(2, 2, &[1, 2]));
    }
    two.append(&["in the place of the marker"]).unwrap();
    for _ in 0..4 {
        one.fetch(&two);
    }
    assert_eq!((one.end(), one.high_watermark(), one.last_stable()), (2, 2, 0));
    assert_eq!(one.bytes(), two.bytes());
    two.end_transaction(1);
    for _ in 0..2 {
        one.fetch(&two);
    }
    assert_eq!((one.last_stable(), two.last_stable()), (3, 3));
}

#[test]
fn a_guard_from_an_earlier_office_is_void_where_another_leader_ended_the_transaction() {
    let (one, two) = pair();
    let guard = one.begin(0).unwrap();
    for replica in [&one, &two] {
        replica.partition.become_leader_or_follower(&registration(2, 2, &[1, 2]));
    }
    two.end_transaction(1);
    for _ in 0..2 {
        one.fetch(&two);
    }
    for replica in [&one, &two] {
        replica.partition.become_leader_or_follower(&registration(1, 3, &[1, 2]));
    }
    let late = one.append_by(Writer::Transaction(guard), &transactional(0, 0));
    assert!(matches!(late, Err(PartitionError::Append(AppendError::InvalidProducerEpoch { .. }))));
    let late = one.append_by(Writer::Transaction(guard), &transactional(1, 0));
    assert!(matches!(late, Err(PartitionError::Append(AppendError::Unverified { .. }))));
}
