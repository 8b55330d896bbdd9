//! Saves the batches that are about to be cut from a mirror, as a log directory that `klamm consume -d` reads.

use std::io::{self, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::{Context as _, bail};
use klamm_client::{
    Assignment, Cluster, Consumer, ConsumerEvent, ConsumerOptions, IsolationLevel, OffsetReset,
};
use klamm_record::batches;
use klamm_storage::disk::{Access, Disk, DiskFile, RealDisk, create_dir_durably};
use klamm_types::TopicPartition;

const SEGMENT_BYTES_MAX: u64 = 1 << 30;

/// Each run of the mirror saves into its own directory below this one, named after the time.
pub(super) struct SaveDirectory {
    disk: Arc<RealDisk>,
    parent: PathBuf,
    name: String,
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

    /// Writes and syncs the batches of `assignment`. Returns the log directory, or `None` if there are no batches.
    pub(super) async fn save(
        &self,
        cluster: &Cluster,
        assignment: Assignment,
    ) -> anyhow::Result<Option<PathBuf>> {
        let directory = self.unused_for(&assignment.partition)?;
        let folder = directory.join(assignment.partition.to_string());
        let options = ConsumerOptions {
            isolation: IsolationLevel::ReadUncommitted,
            offset_reset: OffsetReset::Earliest,
            ..ConsumerOptions::default()
        };
        let (mut consumer, mut segment) = (Consumer::start(cluster, &options, vec![assignment]), None);
        let written =
            |outcome: io::Result<()>| outcome.with_context(|| format!("cannot write {}", folder.display()));
        while let Some(event) = consumer.next().await {
            match event {
                ConsumerEvent::Data(fetched) => {
                    written(self.append(&folder, &mut segment, &fetched.batches))?;
                }
                ConsumerEvent::Failed(_, error) => bail!("cannot read the target: {error}"),
                _ => {}
            }
        }
        let Some(last) = segment else { return Ok(None) };
        written(last.file.sync().and_then(|()| self.disk.sync_dir(&folder)))?;
        Ok(Some(directory))
    }

    /// A partition that is cut again gets another directory, because its offsets may repeat.
    fn unused_for(&self, partition: &TopicPartition) -> anyhow::Result<PathBuf> {
        let (mut directory, mut number) = (self.parent.join(&self.name), 1);
        let exists = |path: PathBuf| {
            self.disk.stat(&path).with_context(|| format!("cannot access {}", path.display()))
        };
        while exists(directory.join(partition.to_string()))?.is_some() {
            number += 1;
            directory = self.parent.join(format!("{}.{number}", self.name));
        }
        Ok(directory)
    }

    fn append(&self, folder: &Path, open: &mut Option<Segment>, bytes: &[u8]) -> io::Result<()> {
        for batch in batches(bytes).map_while(Result::ok) {
            // An index entry has 31 bits for the offset and for the position.
            let is_full = |segment: &mut Segment| {
                segment.bytes >= SEGMENT_BYTES_MAX
                    || batch.header.last_offset().0 - segment.base_offset > i64::from(i32::MAX)
            };
            if let Some(full) = open.take_if(is_full) {
                full.file.sync()?;
            }
            let segment = match open {
                Some(segment) => segment,
                None => {
                    create_dir_durably(self.disk.as_ref(), folder)?;
                    let base_offset = batch.header.base_offset.0;
                    let file =
                        self.disk.open(&folder.join(format!("{base_offset:020}.log")), Access::Create)?;
                    open.insert(Segment { file, base_offset, bytes: 0 })
                }
            };
            segment.file.write_at(&mut [IoSlice::new(batch.bytes)], segment.bytes)?;
            segment.bytes += batch.bytes.len() as u64;
        }
        Ok(())
    }
}
