//! Saves the batches that are about to be cut from a mirror, as a private log directory that `klamm consume -d` reads.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use klamm_client::{
    Assignment, Cluster, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel, OffsetReset,
};
use klamm_record::{BatchHeader, BatchRef, batches};
use klamm_storage::backup::gap_batches;
use klamm_storage::disk::{
    Access, Disk, DiskFile, RealDisk, SyncSet, create_dir_durably, create_log_dir_durably, replace_file,
};
use klamm_storage::{Demand, Reserve};

use crate::{Context as _, CopyError, Group};

const SEGMENT_BYTES_MAX: u64 = 1 << 30;
const GROUPS_FILE: &str = "groups.json";

/// Each run of the mirror saves into its own directory below this one, named after the time.
pub(super) struct SaveDirectory {
    disk: Arc<RealDisk>,
    parent: PathBuf,
    name: String,
}

/// The end of one partition.
pub(super) struct Saved {
    /// The log directory.
    pub(super) directory: PathBuf,
    pub(super) has_batches: bool,
    /// By producer ID, whether its first marker is a commit.
    first_markers: BTreeMap<i64, bool>,
}

impl Saved {
    /// Whether it commits the transaction that the producer may have begun before it.
    pub(super) fn has_commit_of(&self, producer_id: i64) -> bool {
        self.first_markers.get(&producer_id) == Some(&true)
    }
}

struct Segment {
    file: Arc<dyn DiskFile>,
    base_offset: i64,
    bytes: u64,
}

impl SaveDirectory {
    pub(super) fn new(parent: PathBuf, now_ms: i64) -> Self {
        let time = jiff::Timestamp::from_millisecond(now_ms).unwrap_or_default();
        Self { disk: RealDisk::new(), parent, name: time.strftime("%Y%m%dT%H%M%SZ").to_string() }
    }

    /// Writes and syncs the batches of `assignment`.
    pub(super) async fn save(&self, cluster: &Cluster, assignment: Assignment) -> Result<Saved, CopyError> {
        let directory = self.unused_for(&assignment.partition.to_string())?;
        let mut first_markers = BTreeMap::new();
        let note = |batch: &BatchRef<'_>| {
            if batch.header.is_control() {
                first_markers.entry(batch.header.producer_id.0).or_insert(!batch.is_abort_marker());
            }
            true
        };
        let has_batches = self.write(cluster, assignment, &directory, note).await?;
        Ok(Saved { directory, has_batches, first_markers })
    }

    /// Adds the batches of transactions, given by producer ID and first offset, in front of those in `saved`.
    pub(super) async fn add_transactions(
        &self,
        cluster: &Cluster,
        assignment: Assignment,
        transactions: &BTreeMap<i64, i64>,
        saved: &Saved,
    ) -> Result<(), CopyError> {
        let is_selected = |batch: &BatchRef<'_>| {
            transactions
                .get(&batch.header.producer_id.0)
                .is_some_and(|first| batch.header.base_offset.0 >= *first)
        };
        self.write(cluster, assignment, &saved.directory, is_selected).await.map(drop)
    }

    /// Writes and syncs the offsets in the format of `klamm groups export`, and returns the file.
    pub(super) fn save_groups(&self, groups: &[Group]) -> Result<PathBuf, CopyError> {
        let mut lines = Vec::new();
        for group in groups {
            for it in &group.offsets {
                let line = serde_json::json!({
                    "group": group.name, "topic": it.topic.as_str(), "partition": it.partition, "offset": it.offset,
                    "leader_epoch": it.leader_epoch.unwrap_or(-1), "metadata": it.metadata,
                });
                lines.push(format!("{line}\n"));
            }
        }
        let directory = self.unused_for(GROUPS_FILE)?;
        let disk = self.disk.as_ref();
        let file = directory.join(GROUPS_FILE);
        create_log_dir_durably(disk, &directory)
            .and_then(|()| replace_file(disk, &file, lines.concat().as_bytes()))
            .context(|| format!("nothing is failed back: cannot write {}", file.display()))?;
        Ok(file)
    }

    /// Returns whether there was any batch. An empty one stands for each that is not selected or was compacted away,
    /// because a hole looks like damage.
    async fn write(
        &self,
        cluster: &Cluster,
        assignment: Assignment,
        directory: &Path,
        mut is_selected: impl FnMut(&BatchRef<'_>) -> bool,
    ) -> Result<bool, CopyError> {
        let partition_dir = directory.join(assignment.partition.to_string());
        let options = ConsumerOptions {
            isolation: IsolationLevel::ReadUncommitted,
            offset_reset: OffsetReset::Earliest,
            ..ConsumerOptions::default()
        };
        let mut consumer = Consumer::start(cluster, &options, vec![assignment]);
        let mut segment = None;
        let mut end = None;
        let written = |outcome: io::Result<()>| outcome.cannot("write", &partition_dir);
        while let Some(event) = consumer.next().await {
            match event {
                ConsumerEvent::Data(fetched) => {
                    for batch in batches(&fetched.batches).map_while(Result::ok) {
                        let header = &batch.header;
                        if let Some(end) =
                            end.replace(header.next_offset()).filter(|end| *end < header.base_offset)
                        {
                            let hole = gap_batches(end, header.base_offset, header.leader_epoch);
                            for filler in batches(&hole).map_while(Result::ok) {
                                written(self.append(
                                    &partition_dir,
                                    &mut segment,
                                    &filler.header,
                                    filler.bytes,
                                ))?;
                            }
                        }
                        let bytes = if is_selected(&batch) {
                            Cow::Borrowed(batch.bytes)
                        } else {
                            gap_batches(header.base_offset, header.next_offset(), header.leader_epoch).into()
                        };
                        written(self.append(&partition_dir, &mut segment, header, &bytes))?;
                    }
                }
                ConsumerEvent::Failed(_, error) => {
                    return Err(error).context(|| "cannot read the target".to_owned());
                }
                _ => {}
            }
        }
        let Some(last) = segment else { return Ok(false) };
        let mut set = SyncSet::on(self.disk.as_ref()).with_files([last.file]);
        set.add_dir(&partition_dir);
        written(set.sync())?;
        Ok(true)
    }

    /// A partition that is cut again gets another directory, because its offsets may repeat.
    fn unused_for(&self, entry: &str) -> Result<PathBuf, CopyError> {
        let mut directory = self.parent.join(&self.name);
        let mut number = 1;
        let exists = |path: PathBuf| self.disk.stat(&path).cannot("access", &path);
        while exists(directory.join(entry))?.is_some() {
            number += 1;
            directory = self.parent.join(format!("{}.{number}", self.name));
        }
        Ok(directory)
    }

    fn append(
        &self,
        partition_dir: &Path,
        open: &mut Option<Segment>,
        header: &BatchHeader,
        bytes: &[u8],
    ) -> io::Result<()> {
        // An index entry has 31 bits for the offset and for the position.
        let is_full = |segment: &mut Segment| {
            segment.bytes >= SEGMENT_BYTES_MAX
                || header.last_offset().0 - segment.base_offset > i64::from(i32::MAX)
        };
        if let Some(full) = open.take_if(is_full) {
            full.file.sync()?;
        }
        let segment = match open {
            Some(segment) => segment,
            None => {
                if let Some(log_dir) = partition_dir.parent() {
                    create_log_dir_durably(self.disk.as_ref(), log_dir)?;
                }
                create_dir_durably(self.disk.as_ref(), partition_dir)?;
                let base_offset = header.base_offset.0;
                let file =
                    self.disk.open(&partition_dir.join(format!("{base_offset:020}.log")), Access::Create)?;
                open.insert(Segment { file, base_offset, bytes: 0 })
            }
        };
        Demand::of(bytes.len() as u64, Reserve::Most).check(self.disk.as_ref(), partition_dir)?;
        segment.file.write_at(&mut [IoSlice::new(bytes)], segment.bytes)?;
        segment.bytes += bytes.len() as u64;
        Ok(())
    }
}
