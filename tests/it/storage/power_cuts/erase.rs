//! An erasure that loses its power or its disk at any call leaves a valid log with every other record, and the same erasure
//! then finishes the work.

use std::path::Path;
use std::sync::Arc;

use klamm_directory::erase::{LogErasure, Reason, Selector};
use klamm_log_reader::LogReader;
use klamm_record::{BatchBuilder, BatchHeader, Codec, Compression, RecordRef};
use klamm_storage::disk::{Access, read_small, replace_file};
use klamm_storage::{AppendOrigin, Disk, Log, LogDirContext, LogOptions, OpenHints, Recovered};
use klamm_test_support::faulty_disk::{Failure, FaultyDisk, Survival};
use klamm_types::{LeaderEpoch, Offset, TopicPartition};

use super::{Count, cuts, seeds};
use crate::support::stored::{has_text, values_in};

const DIR: &str = "/data/t-0";
const SECRET: &str = "secret-secret-secret";
const BATCHES: i64 = 12;
/// The first record is trimmed.
const START: Offset = Offset(1);
const END: Offset = Offset(2 * BATCHES);

/// The offsets that are selected, each with an earlier one of its key.
const SELECTED: [(i64, i64); 3] = [(9, 2), (16, 3), (23, 22)];

fn is_erased(offset: i64) -> bool {
    offset < START.0 || SELECTED.iter().any(|(selected, earlier)| [*selected, *earlier].contains(&offset))
}

/// Large enough for index entries.
fn value_at(offset: i64) -> String {
    let word = match offset {
        _ if SELECTED.iter().any(|(selected, _)| *selected == offset) => format!("selected {SECRET}"),
        _ if is_erased(offset) => SECRET.to_owned(),
        _ => "kept".to_owned(),
    };
    format!("{word} {offset:2200}")
}

fn options() -> LogOptions {
    LogOptions { segment_bytes: 16_000, ..LogOptions::default() }
}

fn partition() -> TopicPartition {
    TopicPartition::from_dir_name("t-0").unwrap()
}

fn written() -> Arc<FaultyDisk> {
    let disk = FaultyDisk::new();
    let context = LogDirContext::new(disk.clone());
    let mut log = Log::create(&context, Path::new(DIR), partition(), None, options(), 0).unwrap();
    for number in 0..BATCHES {
        let mut builder =
            BatchBuilder::new(Compression::new(if number % 4 == 0 { Codec::Zstd } else { Codec::None }));
        for offset in [2 * number, 2 * number + 1] {
            let key = SELECTED.iter().find(|(selected, _)| *selected == offset).map_or(offset, |it| it.1);
            builder.append(1_000 + offset, Some(&key.to_be_bytes()), Some(value_at(offset).as_bytes()), []);
        }
        log.append_as_leader(&builder.build().unwrap(), LeaderEpoch(0), AppendOrigin::Client, 0).unwrap();
    }
    log.close_clean().unwrap();
    replace_file(&*disk, &Path::new(DIR).join(format!("{:020}.log.deleted", 0)), SECRET.as_bytes()).unwrap();
    ["/data", "/"].into_iter().for_each(|dir| disk.sync_dir(Path::new(dir)).unwrap());
    disk
}

struct ByValue;

impl Selector for ByValue {
    fn is_selected(&mut self, _: &BatchHeader, record: &RecordRef<'_>) -> anyhow::Result<Option<bool>> {
        Ok(record.value.map(|value| value.starts_with(b"selected")))
    }

    fn list(&mut self, _: Reason, _: &BatchHeader, record: &RecordRef<'_>) -> anyhow::Result<()> {
        assert!(is_erased(record.offset.0));
        Ok(())
    }
}

fn erase(disk: &Arc<FaultyDisk>) -> anyhow::Result<()> {
    let log = LogReader::in_dir(disk.clone(), Path::new(DIR)).starting_at(START);
    let mut erasure = LogErasure::new(disk.clone(), log, Vec::new(), true)?;
    erasure.plan(&mut ByValue)?;
    erasure.execute(&mut ByValue)
}

/// The files that readers use, without the empty ones.
fn files(disk: &FaultyDisk) -> Vec<(String, Vec<u8>)> {
    let read =
        |path: std::path::PathBuf| (path.display().to_string(), read_small(disk, &path).unwrap().unwrap());
    let mut files = Vec::from_iter(disk.files(Path::new(DIR)).into_iter().map(read));
    files.retain(|(name, bytes)| !bytes.is_empty() && (!name.ends_with(".tmp") || has_text(bytes, SECRET)));
    files.sort();
    files
}

/// A broker takes the log for clean, and finds every other record through the indexes.
fn check_served(disk: &Arc<FaultyDisk>) -> Result<(), String> {
    let disk = disk.restart(Survival::Everything);
    for (name, index) in files(&disk).iter().filter(|(name, _)| name.ends_with(".index")) {
        let log = disk.open(&Path::new(name).with_extension("log"), Access::Read).unwrap();
        for entry in index.chunks(8) {
            let mut header = [0; 61];
            log.read_at(&mut header, u32::from_be_bytes(entry[4..].try_into().unwrap()).into()).unwrap();
            BatchHeader::parse(&header).map_err(|error| format!("{name} leads to no batch: {error}"))?;
        }
    }
    let hints =
        OpenHints { clean: true, recovery_point: END, log_start_offset: Some(START), ..OpenHints::default() };
    let (log, recovered) =
        Log::open(&LogDirContext::new(disk), Path::new(DIR), partition(), options(), hints, 0).unwrap();
    let is_served = |offset: &i64| {
        let read = log.read(Offset(*offset), END, 1, true).unwrap().region.read().unwrap();
        let by_time = log.offset_for_timestamp(1_000 + offset).unwrap().map(|found| found.offset.0);
        values_in(&read).contains(&value_at(*offset).into_bytes()) && by_time == Some(*offset)
    };
    match (0..END.0).filter(|offset| !is_erased(*offset)).find(|offset| !is_served(offset)) {
        None if recovered == Recovered::default() && log.log_end_offset() == END => Ok(()),
        lost => Err(format!("offset {lost:?} is lost, or the log needs a recovery: {recovered:?}")),
    }
}

/// Checks what an interruption has left, and that another run durably leaves the `expected` files.
fn check_and_finish(disk: &Arc<FaultyDisk>, expected: &[(String, Vec<u8>)]) -> Result<(), String> {
    check_served(disk)?;
    erase(disk).map_err(|error| format!("the second run fails: {error:#}"))?;
    let is_finished = files(&disk.restart(Survival::Nothing)) == expected;
    is_finished.then_some(()).ok_or_else(|| "the second run leaves other files".to_owned())
}

#[test]
fn an_erasure_survives_a_power_cut_and_a_failure_at_every_call() {
    let disk = written();
    let calls = disk.calls();
    disk.record();
    erase(&disk).unwrap();
    let calls = disk.calls() - calls;
    let expected = files(&disk.restart(Survival::Nothing));
    assert!(expected.iter().all(|(_, bytes)| !has_text(bytes, SECRET)));
    assert!(expected.iter().filter(|(name, _)| name.ends_with(".index")).count() > 1);

    let mut count = Count { workloads: 1, ..Count::default() };
    for moment in disk.crash_points() {
        count.moments += 1;
        for (moment, survival) in cuts(&moment, seeds(1)) {
            count.restarts += 1;
            let checked = check_and_finish(&moment.restart(survival), &expected);
            count.broken.extend(checked.err().map(|why| format!("{moment:?}, {survival:?}: {why}")));
        }
    }
    // As after a kill, the page cache has what was not synced.
    for call in 1..=calls {
        let disk = written();
        disk.fail_call(call, Failure::ENOSPC);
        if erase(&disk).is_err() {
            let checked = check_and_finish(&disk, &expected);
            count.broken.extend(checked.err().map(|why| format!("{:?}: {why}", disk.failed_call())));
        }
    }
    count.finish("erasures");
}
