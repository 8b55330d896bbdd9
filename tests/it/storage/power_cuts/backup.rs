//! Power cuts at every call of a backup's runs: what is left can be served, and the next run gives the same backup as a
//! run that was not cut.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use klamm_config::{BrokerConfig, Layers};
use klamm_copier::directory_target::{DirectoryTarget, Settings};
use klamm_copier::{
    Bounds, Checkpoint, Cut, CutCause, Description, Gap, Group, GroupKind, GroupOffset, LastBatch,
    PartitionReport, Report, Run, Target as _, Topic,
};
use klamm_log_reader::backup::Backup;
use klamm_log_reader::{DirectoryReader, Situation};
use klamm_node::{NodeOptions, RunningNode};
use klamm_protocol::messages::find_coordinator_request::FindCoordinatorRequest;
use klamm_protocol::messages::init_producer_id_request::InitProducerIdRequest;
use klamm_record::{BatchBuilder, BatchHeader, Compression, ProducerState, batches};
use klamm_storage::Disk as _;
use klamm_storage::backup::Marker;
use klamm_test_support::faulty_disk::{Failure, FaultyDisk, Survival};
use klamm_types::shipping::POSITIONS_TOPIC;
use klamm_types::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, TopicName, TopicPartition, Uuid};
use tokio::runtime::Runtime;

use super::broker::connect;
use super::{Count, cuts, seeds};
use crate::support::power_failures;

const DIR: &str = "/backups/kafka";
/// Beyond the margin that a new backup starts with.
const HIGH_PRODUCER: i64 = 7_000_000_000;
const HIGH_EPOCH: i32 = 5_000;

/// A topic of one partition at the source.
#[derive(Clone)]
struct Given {
    id: u8,
    start: i64,
    batches: Vec<Bytes>,
}

#[derive(Clone)]
struct Source {
    time_ms: i64,
    topics: BTreeMap<&'static str, Given>,
    committed: Vec<(&'static str, i64)>,
    keep: Option<Duration>,
}

/// Two records.
fn batch(offset: i64, epoch: i32, producer: i64, is_transactional: bool) -> Bytes {
    let id = ProducerId(producer);
    let base_sequence = i32::try_from(offset).unwrap();
    let state = ProducerState { id, epoch: ProducerEpoch(0), base_sequence, is_transactional };
    let mut builder = BatchBuilder::new(Compression::NONE).at(Offset(offset), LeaderEpoch(epoch)).by(state);
    for number in 0..2 {
        builder.append(
            1_000,
            Some(br#"{"topic":"x"}"#),
            Some(format!("{offset}.{number} {:50}", epoch).as_bytes()),
            [],
        );
    }
    builder.build().unwrap()
}

fn given(id: u8, start: i64, offsets: &[i64], epoch: i32) -> Given {
    Given { id, start, batches: offsets.iter().map(|offset| batch(*offset, epoch, 3, false)).collect() }
}

/// The source at each run. It compacts, trims, overtakes the backup, recreates a topic, loses records and deletes a topic.
fn history() -> Vec<Source> {
    let mut first = Source {
        time_ms: 10_000,
        topics: BTreeMap::from([
            (POSITIONS_TOPIC, given(6, 0, &[0, 2, 4], 2)),
            ("again", given(1, 0, &[0, 2], 0)),
            ("compacted", given(2, 0, &[4, 10, 20], 0)),
            ("cut", given(3, 0, &[0, 2, 4, 6, 8], 0)),
            ("trimmed", given(4, 5, &[4, 6], 0)),
        ]),
        committed: vec![("again", 4), ("cut", 10)],
        keep: None,
    };
    first.topics.get_mut("compacted").unwrap().batches.push(batch(22, HIGH_EPOCH, HIGH_PRODUCER, true));
    let mut second =
        Source { time_ms: 20_000, committed: vec![("cut", 4), ("trimmed", 30)], ..first.clone() };
    second.topics.insert("again", given(5, 0, &[0], 0));
    second.topics.insert("trimmed", given(4, 30, &[30, 32], 1));
    let cut = &mut second.topics.get_mut("cut").unwrap().batches;
    cut.truncate(1);
    cut.extend([batch(2, 1, 4, false), batch(4, 1, 4, false)]);
    let mut third = Source { time_ms: 30_000, keep: Some(Duration::from_secs(5)), ..second.clone() };
    third.topics.remove("again");
    vec![first, second, third]
}

fn header(batch: &Bytes) -> BatchHeader {
    BatchHeader::parse(batch).unwrap()
}

fn partition(topic: &str) -> TopicPartition {
    TopicPartition::new(TopicName::new(topic).unwrap(), 0)
}

impl Given {
    fn end(&self) -> i64 {
        header(self.batches.last().unwrap()).next_offset().0
    }
}

impl Source {
    fn description(&self) -> Description {
        let topics = self.topics.iter().map(|(name, given)| Topic {
            name: partition(name).topic,
            id: Some(Uuid([given.id; 16])),
            replication_factor: 3,
            partitions: vec![Some(Bounds { start: given.start, end: given.end() })],
            leader_epochs: vec![0],
            settings: Some(BTreeMap::from([match *name {
                POSITIONS_TOPIC => ("cleanup.policy".to_owned(), "compact".to_owned()),
                _ => ("retention.ms".to_owned(), "1".to_owned()),
            }])),
            inherited_settings: BTreeMap::new(),
            mirrored_ends: BTreeMap::new(),
        });
        let offsets = self.committed.iter().map(|&(topic, offset)| GroupOffset {
            is_mirrored: false,
            topic: partition(topic).topic,
            partition: 0,
            offset,
            leader_epoch: Some(0),
            metadata: String::new(),
        });
        let group = |name: &str, kind| Group {
            name: name.to_owned(),
            kind,
            offsets: offsets.clone().collect(),
            settings: BTreeMap::new(),
        };
        Description {
            cluster_id: Some("source".to_owned()),
            time_ms: self.time_ms,
            topics: topics.collect(),
            groups: vec![group("billing", GroupKind::Consumer), group("workers", GroupKind::Share)],
            ..Description::default()
        }
    }

    /// One run, with the calls that the copier makes. Returns the gaps that it reports.
    async fn back_up(&self, disk: &Arc<FaultyDisk>) -> anyhow::Result<Vec<Gap>> {
        let settings = Settings {
            keep: self.keep,
            segment_bytes: 500,
            coordinator_partitions: 1,
            ..Settings::default()
        };
        let mut target =
            DirectoryTarget::new(Arc::<FaultyDisk>::clone(disk), Path::new(DIR), settings, drop)?;
        let description = self.description();
        let mut report = Report { complete: true, ..Report::default() };
        target.prepare(&description).await?;
        for (name, given) in &self.topics {
            report.gaps.extend(copy(&mut target, partition(name), given).await?);
            report.partitions.push(PartitionReport {
                is_damaged: false,
                topic: partition(name).topic,
                partition: 0,
                end_offset: Some(given.end()),
                source_end_offset: Some(given.end()),
                complete: true,
                records: 0,
                bytes: 0,
                lag: None,
                lag_ms: None,
                error: None,
            });
        }
        let mut gaps = report.gaps.clone();
        target.commit(&Checkpoint { description, report, is_last: true }).await?;
        gaps.extend(target.close()?);
        Ok(gaps)
    }
}

async fn copy(
    target: &mut DirectoryTarget,
    partition: TopicPartition,
    given: &Given,
) -> anyhow::Result<Vec<Gap>> {
    let requested = [partition.clone()];
    let mut position = target.positions(&requested).await?.remove(0)?;
    let is_given = |last: LastBatch| {
        given.batches.iter().any(|batch| LastBatch::from(&header(batch)).has_position_of(&last))
    };
    if position.last.is_some_and(|last| last.next_offset > given.start && !is_given(last)) {
        let offset = header(&given.batches[0]).next_offset().0;
        target
            .cut(&Cut { partition: partition.clone(), offset, leader_epoch: None, cause: CutCause::Diverged })
            .await?;
        position = target.positions(&requested).await?.remove(0)?;
    }
    let mut from = position.end;
    let mut gaps = Vec::new();
    for batch in given.batches.iter().filter(|batch| header(batch).base_offset.0 >= position.end) {
        let base = header(batch).base_offset.0;
        let next = header(batch).next_offset().0;
        let has_gap = position.complete_at_ms.is_some() && from < given.start.min(base);
        let gap =
            has_gap.then(|| Gap { topic: partition.topic.clone(), partition: 0, from, to: given.start });
        gaps.extend(gap.clone());
        let batches = batch.clone();
        let source_start = given.start;
        let run = Run {
            purged: None,
            partition: partition.clone(),
            from,
            batches,
            next,
            leader_epoch: None,
            source_start,
            gap,
        };
        target.write(&[run]).await?.remove(0)?;
        from = next;
    }
    Ok(gaps)
}

/// The batches with records, by topic. Fails if a reader finds damage.
fn records(disk: &Arc<FaultyDisk>) -> anyhow::Result<BTreeMap<String, Vec<BatchHeader>>> {
    let reader = DirectoryReader::open(Arc::<FaultyDisk>::clone(disk), Path::new(DIR))?;
    let mut all = BTreeMap::new();
    for directory in
        reader.dirs()?.iter().filter(|directory| !directory.partition.topic.as_str().starts_with("__"))
    {
        let Some(log) = reader.log(&directory.partition, Situation::UNKNOWN)? else { continue };
        let mut cursor = log.cursor(log.log_start_offset()?);
        let mut headers = Vec::new();
        while let Some(bytes) = cursor.read(1 << 20, Offset(i64::MAX))? {
            headers
                .extend(batches(&bytes).map(|batch| batch.unwrap().header).filter(|it| it.record_count > 0));
        }
        all.insert(directory.partition.topic.to_string(), headers);
    }
    Ok(all)
}

/// The records, and what the last list says about groups, ends and gaps.
fn contents(disk: &Arc<FaultyDisk>) -> anyhow::Result<String> {
    let run = Backup::open(Arc::<FaultyDisk>::clone(disk), Path::new(DIR))?.unwrap().last_run()?.unwrap();
    let ends: Vec<_> = run.offsets.iter().map(|(name, all)| (name, all[0].end)).collect();
    let gaps: Vec<_> = run.catalog.topics.values().flat_map(|topic| &topic.gaps).collect();
    Ok(format!("{:?}\n{:?}\n{ends:?}\n{gaps:?}", records(disk)?, run.groups))
}

/// `promised` are the batches that an earlier run has synced and that this one does not delete.
async fn check_served(disk: &Arc<FaultyDisk>, promised: &[BatchHeader]) -> anyhow::Result<()> {
    let layers =
        Layers { dirs: vec![DIR.into()], listen: vec!["127.0.0.1:0".to_owned()], ..Layers::default() };
    let options = NodeOptions::new(BrokerConfig::load(layers)?.0);
    let broker =
        RunningNode::start(NodeOptions { disk: Arc::<FaultyDisk>::clone(disk), listens: false, ..options })
            .await?;
    let request = InitProducerIdRequest { transactional_id: None, ..InitProducerIdRequest::default() };
    let producer_id = connect(&broker).call(4, &request).await.producer_id;
    broker.shutdown().await?;
    let found: Vec<BatchHeader> = records(disk)?.into_values().flatten().collect();
    anyhow::ensure!(promised.iter().all(|header| found.contains(header)), "synced batches are missing");
    anyhow::ensure!(
        found.iter().all(|it| it.producer_id.0 < producer_id),
        "producer ID {producer_id} is in use"
    );
    let of_transaction: Vec<_> = found.iter().filter(|it| it.is_transactional()).collect();
    let is_aborted = matches!(of_transaction[..], [_, marker] if marker.is_control() && marker.leader_epoch.0 > HIGH_EPOCH);
    anyhow::ensure!(of_transaction.is_empty() || is_aborted, "the transaction is left as {of_transaction:?}");
    Ok(())
}

async fn check_resumed(disk: &Arc<FaultyDisk>, source: &Source, expected: &str) -> anyhow::Result<()> {
    source.back_up(disk).await?;
    let found = contents(&disk.restart(Survival::Nothing))?;
    anyhow::ensure!(found == expected, "the next run leaves\n{found}\ninstead of\n{expected}");
    Ok(())
}

#[test]
fn a_backup_can_be_served_and_continued_after_a_power_cut_at_every_call() {
    let runtime = Runtime::new().unwrap();
    let mut count = Count::default();
    let seeds = seeds(0);
    let mut disk = FaultyDisk::new();
    let mut before = Vec::new();
    for (number, source) in history().iter().enumerate() {
        disk.record();
        let gaps = runtime.block_on(source.back_up(&disk)).unwrap();
        assert_eq!(gaps.len(), usize::from(number == 1), "{gaps:?}");
        let moments = disk.crash_points();
        disk = disk.restart(Survival::Nothing);
        let expected = contents(&disk).unwrap();
        let after: Vec<BatchHeader> = records(&disk).unwrap().into_values().flatten().collect();
        assert!(number == 2 || before.iter().all(|header| after.contains(header)), "only --keep deletes");
        before.retain(|header| after.contains(header));
        count.workloads += 1;
        // A sample has every 13th, and those between the syncs of a rename across directories.
        let is_tried = |at: usize, moment| {
            seeds > 0 || at.is_multiple_of(13) || format!("{moment:?}").ends_with("__cluster_metadata-0")
        };
        for (_, moment) in moments.iter().enumerate().filter(|(at, moment)| is_tried(*at, *moment)) {
            count.moments += 1;
            for (moment, survival) in cuts(moment, seeds) {
                count.restarts += 1;
                let served = runtime.block_on(check_served(&moment.restart(survival), &before));
                let resumed = runtime.block_on(check_resumed(&moment.restart(survival), source, &expected));
                let broken = [served, resumed].into_iter().filter_map(Result::err);
                count
                    .broken
                    .extend(broken.map(|error| format!("run {number}, {moment:?}, {survival:?}: {error:#}")));
            }
        }
        before = after;
    }
    assert_eq!(
        Vec::from_iter(records(&disk).unwrap().into_keys()),
        [POSITIONS_TOPIC, "again", "compacted", "cut", "trimmed"]
    );
    assert_eq!(records(&disk).unwrap()[POSITIONS_TOPIC].len(), 1);
    count.broken.truncate(12);
    count.finish("backups");
}

#[test]
fn a_run_is_listed_only_when_its_logs_are_durable_and_a_cut_first_saves_its_records() {
    let runtime = Runtime::new().unwrap();
    let logs = |disk: &FaultyDisk| power_failures::contents(disk, DIR, ".log");
    let number_of_run = |disk: &Arc<FaultyDisk>| {
        let backup = Backup::open(disk.clone(), Path::new(DIR)).unwrap();
        backup.and_then(|backup| backup.last_run().unwrap()).map(|run| run.number)
    };
    let source = |time_ms, cut: Given, committed| Source {
        time_ms,
        topics: BTreeMap::from([("cut", cut)]),
        committed: vec![("cut", committed)],
        keep: None,
    };
    let first = given(1, 0, &[0, 2], 0);
    let diverged = Given { batches: vec![first.batches[0].clone(), batch(2, 1, 4, false)], ..first.clone() };
    let mut longer = diverged.clone();
    longer.batches.push(batch(4, 1, 4, false));
    let disk = FaultyDisk::new();
    runtime.block_on(source(10_000, first.clone(), 2).back_up(&disk)).unwrap();
    // The first changes the group, and the second only the records.
    for source in [source(20_000, diverged, 4), source(30_000, longer, 4)] {
        disk.record();
        runtime.block_on(source.back_up(&disk)).unwrap();
        let (finished, number) = (logs(&disk), number_of_run(&disk));
        for moment in disk.crash_points().iter().filter(|moment| moment.call.starts_with("sync")) {
            let left = moment.restart(Survival::Nothing);
            let found = logs(&left);
            assert!(found.values().any(|bytes| bytes.ends_with(&first.batches[1])), "{moment:?}");
            assert!(number_of_run(&left) < number || found == finished, "{moment:?}");
        }
    }
}

#[test]
fn a_backup_on_which_a_command_has_run_is_unopened_again_only_without_its_traces() {
    let (runtime, disk) = (Runtime::new().unwrap(), FaultyDisk::new());
    let source = Source {
        topics: BTreeMap::from([("t", given(1, 0, &[0], 0))]),
        committed: Vec::new(),
        ..history().remove(0)
    };
    runtime.block_on(source.back_up(&disk)).unwrap();
    let folders =
        |disk: &FaultyDisk| disk.list(Path::new(DIR)).unwrap().iter().filter(|it| it.is_dir).count();
    let metadata = |disk: &FaultyDisk| disk.files(&Path::new(DIR).join("__cluster_metadata-0"));
    let before = folders(&disk);
    runtime.block_on(async {
        let config = BrokerConfig::load(Layers { dirs: vec![DIR.into()], ..Layers::default() }).unwrap().0;
        let options =
            NodeOptions { disk: disk.clone(), listens: false, ..NodeOptions::new(config.for_command()) };
        let broker = RunningNode::start(options).await.unwrap();
        // This creates the coordinator's topic.
        let request = FindCoordinatorRequest { key: "x".into(), key_type: 1, ..Default::default() };
        connect(&broker).call(3, &request).await;
        broker.shutdown().await.unwrap();
    });
    assert!(folders(&disk) > before);
    let back_up = || drop(runtime.block_on(source.back_up(&disk)).unwrap());
    power_failures::after_each_rename(&disk, back_up, |left, when| {
        let is_unopened = Marker::is_unopened_in(&**left, Path::new(DIR));
        let has_log = metadata(left).iter().any(|path| path.extension().is_some_and(|it| it == "log"));
        assert!(!is_unopened || (folders(left) == before && !has_log), "{when}");
    });
}

#[test]
fn daily_runs_leave_few_segments_of_group_offsets() {
    let runtime = Runtime::new().unwrap();
    let disk = FaultyDisk::new();
    for day in 1..=6 {
        let source = Source {
            time_ms: day * 86_400_000,
            topics: BTreeMap::from([("t", given(1, 0, &[0, 2, 4], 0))]),
            committed: vec![("t", day)],
            keep: Some(Duration::from_secs(86_400)),
        };
        runtime.block_on(source.back_up(&disk)).unwrap();
    }
    let reader = DirectoryReader::open(disk, Path::new(DIR)).unwrap();
    let log = reader.log(&partition("__consumer_offsets"), Situation::BACKUP).unwrap().unwrap();
    assert!(log.segments().unwrap().len() <= 3);
}

#[test]
fn a_backup_that_meets_a_full_disk_fails_and_can_be_continued() {
    let runtime = Runtime::new().unwrap();
    let history = history();
    let start = FaultyDisk::new();
    runtime.block_on(history[0].back_up(&start)).unwrap();
    let whole = start.restart(Survival::Everything);
    runtime.block_on(history[1].back_up(&whole)).unwrap();
    let calls = whole.calls();
    let expected = contents(&whole).unwrap();
    for call in (1..calls).step_by(if seeds(0) == 0 { 23 } else { 1 }) {
        let disk = start.restart(Survival::Everything);
        disk.fail_call(call, Failure::ENOSPC);
        let has_failed = runtime.block_on(history[1].back_up(&disk)).is_err();
        let failed_call = disk.failed_call();
        let disk = disk.restart(Survival::Nothing);
        if has_failed {
            let resumed = runtime.block_on(check_resumed(&disk, &history[1], &expected));
            resumed.unwrap_or_else(|error| panic!("{failed_call:?}: {error:#}"));
        } else {
            assert_eq!(contents(&disk).unwrap(), expected, "{failed_call:?}");
        }
    }
}
