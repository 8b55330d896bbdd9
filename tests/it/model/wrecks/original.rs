//! The intact directories that wrecks are made of: `earlier`, and its later states `killed` and `clean`.
//!
//! Each record has a value of its own, and no batch is compressed. A value begins with `keep-` if the record must stay, and with
//! `aborted-` if no reader may see it.

use std::fs;
use std::path::Path;

use regex::bytes::Regex;

use super::super::check::Violation;
use super::super::segments::segments;
use super::super::shell::Shell;

pub const TOPICS: [&str; 4] = ["orders", "paid", "state", "trimmed"];
pub const PARTITIONS: [&str; 5] = ["orders-0", "orders-1", "paid-0", "state-0", "trimmed-0"];

/// Batches that are ten days apart get segments of their own.
const FUNCTIONS: &str = r#"send() { seq -f "$2" 60 | klamm produce $1 -X batch.size=400 --timestamp -$3d $at; }
round() {
  send "orders -p 0" keep-a$1-%g. $1 && send "orders -p 1" keep-b$1-%g. $1 && send trimmed $2-t$1-%g. $1 &&
  send "paid --transactional-id x" keep-p$1-%g. $1 &&
  printf 'k:old\nk%s:keep-s%s.\n' $1 $1 | klamm produce state -K : -X batch.size=1 --timestamp -$1d $at
}
abort() {
  ! { echo '{"value":"aborted-'$1'."}'; await $$ "grep -qs aborted-$1 d/paid-0/*.log"; echo malformed; } |
    klamm produce paid --json --transactional-id x $at
}"#;
const FLAGS: &str = "--set offsets.topic.num.partitions=1 --set transaction.state.log.num.partitions=1 \
    --set group.initial.rebalance.delay.ms=0 --set log.cleaner.backoff.ms=20 --set log.retention.ms=-1 \
    --set log.retention.check.interval.ms=50 --set log.initial.task.delay.ms=0 --set log.index.size.max.bytes=1024";

pub struct Original {
    pub records: Vec<Record>,
}

#[derive(Clone)]
pub struct Record {
    pub partition: String,
    pub offset: i64,
    pub value: String,
    batch: Vec<u8>,
}

impl Original {
    pub fn write(shell: &mut Shell) -> Result<Self, Violation> {
        let start = |shell: &mut Shell| {
            shell.start_broker("broker", "d", FLAGS)?;
            shell.must(r#"at="-b $broker_address""#)
        };
        shell.must(FUNCTIONS)?;
        start(shell)?;
        shell.must("klamm topics create orders -p 2 $at && klamm topics create state --config cleanup.policy=compact \
                    --config min.cleanable.dirty.ratio=1 $at && echo deleted | klamm produce gone $at")?;
        shell.must(
            "round 60 old && abort 1 && round 50 old && klamm consume orders -g g -e $at > /dev/null",
        )?;
        shell.must("kill $broker && wait $broker && cp -a d earlier")?;
        start(shell)?;
        shell.must("round 40 old && abort 2 && round 30 keep && klamm topics delete gone --execute $at")?;
        shell.must("klamm offsets trim trimmed:0=180 --execute $at && klamm configs set topic:state min.cleanable.dirty.ratio=0 $at")?;
        shell.must(
            "await $broker 'grep -qs state d/cleaner-offset-checkpoint && [ ! -e d/trimmed-0/*120.log ]'",
        )?;
        shell.must("kill -9 $broker; wait $broker; cp -a d killed")?;
        start(shell)?;
        shell.must("kill $broker && wait $broker && mv d clean")?;
        let records: Vec<Record> =
            PARTITIONS.iter().flat_map(|it| records_in(&shell.path("clean"), it)).collect();
        assert_eq!(records.len(), 3 * 4 * 60 + 60 + 4);
        Ok(Self { records })
    }

    /// The records whose batches are still in a segment of their partition in `dir`, byte for byte.
    pub fn intact_in(&self, dir: &Path) -> Vec<Record> {
        let mut intact = Vec::new();
        for partition in PARTITIONS {
            let folder = dir.join(partition);
            let files: Vec<_> = segments(&folder)
                .iter()
                .flat_map(|it| fs::read(folder.join(format!("{}.log", it.stem))))
                .collect();
            let own: Vec<_> = self.records.iter().filter(|it| it.partition == partition).cloned().collect();
            for batch in own.chunk_by(|one, other| one.batch == other.batch) {
                let bytes = &batch[0].batch;
                if files.iter().any(|file| file.windows(bytes.len()).any(|it| it == bytes)) {
                    intact.extend_from_slice(batch);
                }
            }
        }
        intact
    }
}

/// The records to keep in an intact partition. A batch has only such records, or none.
pub fn records_in(dir: &Path, partition: &str) -> Vec<Record> {
    let value = Regex::new(r"keep-[-a-z0-9]+\.").unwrap();
    let folder = dir.join(partition);
    let mut records = Vec::new();
    for segment in segments(&folder) {
        let file = fs::read(folder.join(format!("{}.log", segment.stem))).unwrap();
        for batch in segment.batches {
            let bytes = &file[batch.bytes];
            records.extend(batch.offsets.zip(value.find_iter(bytes)).map(|(offset, found)| Record {
                partition: partition.to_owned(),
                offset,
                value: String::from_utf8_lossy(found.as_bytes()).into_owned(),
                batch: bytes.to_vec(),
            }));
        }
    }
    records
}
