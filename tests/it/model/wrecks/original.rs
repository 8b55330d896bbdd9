//! The intact directories that wrecks are made of: `earlier`, the [`MOMENTS`] of its next run, and `clean`. A cluster leaves
//! `clean1` to `clean3`.
//!
//! Each record has a value of its own, and no batch is compressed. A value begins with `keep-` if the record must stay, and with
//! `aborted-` if no reader may see it.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use regex::bytes::Regex;

use super::super::check::Violation;
use super::super::segments::segments;
use super::super::shell::Shell;
use super::plan::Setting;
use super::replica;
use crate::support::bucket::Bucket;

pub const TOPICS: [&str; 4] = ["orders", "paid", "state", "trimmed"];
pub const PARTITIONS: [&str; 5] = ["orders-0", "orders-1", "paid-0", "state-0", "trimmed-0"];
/// With an open transaction; with all records; and after a trim, a compaction and the tier have removed some from the disk.
pub const MOMENTS: [&str; 3] = ["busy", "whole", "killed"];

/// Batches that are ten days apart get segments of their own.
const FUNCTIONS: &str = r#"send() { seq -f "$2" 60 | klamm produce $1 -X batch.size=400 --timestamp -$3d $at; }
round() {
  send "orders -p 0" keep-a$1-%g. $1 && send "orders -p 1" keep-b$1-%g. $1 && send trimmed $2-t$1-%g. $1 &&
  send "paid --transactional-id x" keep-p$1-%g. $1 &&
  printf 'k:old\nk%s:keep-s%s.\n' $1 $1 | klamm produce state -K : -X batch.size=1 --timestamp -$1d $at
}
snapshot() { kill -STOP $broker; until cp -a d $1; do rm -r $1; done; kill -CONT $broker; }
abort() {
  ! { echo '{"value":"aborted-'$1'."}'; await $$ "grep -qs aborted-$1 d*/paid-0/*.log"; $2; echo malformed; } |
    klamm produce paid --json --transactional-id x $at
}"#;
pub const FLAGS: &str = "--set offsets.topic.num.partitions=1 --set transaction.state.log.num.partitions=1 \
    --set group.initial.rebalance.delay.ms=0 --set log.cleaner.backoff.ms=20 --set log.retention.ms=-1 \
    --set log.retention.check.interval.ms=50 --set log.initial.task.delay.ms=0 --set log.index.size.max.bytes=1024";
const TIER_FLAGS: &str = "--tier s3://b/tier --set remote.log.manager.task.interval.ms=50";

pub struct Original {
    pub records: Records,
    bucket: Bucket,
    objects: BTreeMap<String, Vec<u8>>,
}

pub type Records = BTreeSet<Record>;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Record {
    pub partition: String,
    pub offset: i64,
    value: String,
    batch: Vec<u8>,
}

impl Record {
    /// The format of [`Self::line`], for `klamm consume`.
    pub const FORMAT: &str = r"-f '%t-%p %o %s\n'";

    pub fn line(&self) -> String {
        format!("{} {} {}", self.partition, self.offset, self.value)
    }
}

impl Original {
    pub fn write(shell: &mut Shell, setting: Setting) -> Result<Self, Violation> {
        let bucket = Bucket::start();
        let variables = bucket.variables().map(|(name, value)| format!("{name}={value}"));
        shell.must(&format!("export {} # the test's own store", variables.join(" ")))?;
        shell.must(FUNCTIONS)?;
        match setting {
            Setting::Cluster => replica::write_cluster(shell)?,
            Setting::Standalone | Setting::Tiered => write_node(shell, setting == Setting::Tiered)?,
        }
        let records: Records =
            PARTITIONS.iter().flat_map(|it| records_in(&shell.path("whole"), it)).collect();
        assert_eq!(records.len(), 3 * 4 * 60 + 60 + 4);
        let objects = bucket.store.lock().objects.clone();
        Ok(Self { records, bucket, objects })
    }

    /// Undoes what the last wreck has done to the bucket.
    pub fn reset_bucket(&self) {
        self.bucket.take_requests();
        self.bucket.store.lock().objects.clone_from(&self.objects);
    }

    /// The records whose batches are still in a segment of their partition in `dir`, byte for byte.
    pub fn intact_in(&self, dir: &Path) -> Records {
        let mut intact = Records::new();
        for partition in PARTITIONS {
            let mut files = contents(&dir.join(partition));
            files.retain(|path, _| path.to_string_lossy().trim_end_matches(".swap").ends_with(".log"));
            intact.extend(self.among(files.values()).into_iter().filter(|it| it.partition == partition));
        }
        intact
    }

    pub fn in_bucket(&self, prefix: &str) -> Records {
        let store = self.bucket.store.lock();
        self.among(store.objects.iter().filter(|(key, _)| key.starts_with(prefix)).map(|(_, body)| body))
    }

    /// The records whose batches are in any of these files.
    pub fn among<'a>(&self, files: impl Iterator<Item = &'a Vec<u8>>) -> Records {
        let mut sought: BTreeSet<&[u8]> = self.records.iter().map(|it| &it.batch[..]).collect();
        for file in files {
            // A batch has its magic byte at this position.
            for start in (0..file.len().saturating_sub(16)).filter(|start| file[start + 16] == 2) {
                let rest = &file[start..];
                if let Some(&batch) = sought.range::<&[u8], _>(..=rest).next_back()
                    && rest.starts_with(batch)
                {
                    sought.remove(batch);
                }
            }
        }
        self.records.iter().filter(|it| !sought.contains(&it.batch[..])).cloned().collect()
    }
}

fn write_node(shell: &mut Shell, is_tiered: bool) -> Result<(), Violation> {
    let start = |shell: &mut Shell| {
        // With syncs, timing would decide whether the killed broker leaves a journal.
        let flags = format!("--no-sync {FLAGS} {}", if is_tiered { TIER_FLAGS } else { "" });
        shell.start_broker("broker", "d", &flags)?;
        shell.must(r#"at="-b $broker_address""#)
    };
    start(shell)?;
    shell.must(
        "klamm topics create orders -p 2 $at && klamm topics create state \
         --config cleanup.policy=compact --config min.cleanable.dirty.ratio=1 $at && echo deleted | klamm produce gone $at"
    )?;
    shell.must("round 60 old && abort 1 && round 50 old && klamm consume orders -g g -e $at > /dev/null")?;
    shell.must("kill $broker && wait $broker && cp -a d earlier")?;
    start(shell)?;
    shell.must("round 40 old && abort 2 'snapshot busy' && round 1 keep && snapshot whole")?;
    shell.must("klamm topics delete gone --execute $at && klamm offsets trim trimmed:0=180 --execute $at")?;
    shell.must("klamm configs set topic:state min.cleanable.dirty.ratio=0 $at")?;
    shell.must(
        "await $broker 'grep -qs state d/cleaner-offset-checkpoint && [ ! -e d/trimmed-0/*120.log ]'",
    )?;
    if is_tiered {
        // The first segment is then only in the tier, the last only on the disk, and two are in both.
        shell.must("klamm configs set topic:orders remote.storage.enable=true local.retention.ms=55d $at")?;
        shell.must(
            "await $broker '! ls d/orders-?/*000.log && klamm count orders -d s3://b/tier | grep -x 360'",
        )?;
    }
    shell.must("kill -9 $broker; wait $broker; cp -a d killed")?;
    start(shell)?;
    shell.must("kill $broker && wait $broker && mv d clean")?;
    Ok(())
}

/// In order; none if `dir` is no directory.
pub fn names_in(dir: &Path) -> Vec<String> {
    let entries = dir.read_dir().into_iter().flatten();
    let mut names = Vec::from_iter(entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()));
    names.sort();
    names
}

/// Of all files below `dir`.
pub fn contents(dir: &Path) -> BTreeMap<PathBuf, Vec<u8>> {
    let mut all = BTreeMap::new();
    for path in names_in(dir).iter().map(|name| dir.join(name)) {
        all.extend(contents(&path));
        all.extend(fs::read(&path).ok().map(|bytes| (path, bytes)));
    }
    all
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
