//! How far a log had come at its last stop. Recovery, the readers, `verify` and the repair all ask here. Where it ends is decided by
//! recovery itself, which the others [preview](crate::preview_recovery).
//!
//! | Recovery cuts the log | Readers and `verify` | The next start |
//! |---|---|---|
//! | Below the offset that it had reached | Report a loss | Warns, and continues at that offset |
//! | At or above it | End the log there too, with a warning | Continues at the cut |

use std::path::Path;
use std::sync::Arc;

use klamm_types::Offset;

use crate::checkpoint::{HIGH_WATERMARK_FILE, PARTITION_METADATA_FILE};
use crate::disk::{Disk, read_small};
use crate::gaps::State;
use crate::log_files::LogLocation;
use crate::mirror_checkpoint::{MIRROR_FILE, MirrorCheckpoint};
use crate::options::LogOptions;
use crate::partition_dir::{DirKind, PartitionDir};
use crate::recovery_snapshot::StoredSnapshot;
use crate::situation::Situation;

/// What a log directory has recorded of one log.
#[derive(Debug, Clone, Copy)]
pub struct Checkpointed {
    pub directory: State,
    pub recovery_point: Option<Offset>,
    pub high_watermark: Option<Offset>,
}

impl Checkpointed {
    /// The offset that the log in `dir` is known to have reached. If it ends earlier, it has lost records.
    pub fn reached_offset(self, situation: Situation, disk: &Arc<dyn Disk>, dir: &Path) -> Offset {
        if self.directory == State::Clean {
            // The shutdown has flushed everything, so a high watermark that disagrees is what is wrong.
            return self.recovery_point.or(self.high_watermark).unwrap_or_default();
        }
        let synced = self.recovery_point.unwrap_or_default();
        // A replica or a mirror fetches the rest again. An operator removes the checkpoints to accept the log as it is.
        let has_entry = self.recovery_point.or(self.high_watermark).is_some();
        if !situation.is_only_replica() || !has_entry || is_mirror(&**disk, dir) {
            return synced;
        }
        // The checkpoints of a running broker may be newer than the segments that were listed.
        if self.directory == State::Running {
            return synced;
        }
        let location = LogLocation::new(Arc::clone(disk), dir, &LogOptions::default());
        let flushed = StoredSnapshot::read(&location).map(|stored| stored.snapshot().next_offset);
        let committed =
            self.high_watermark.filter(|mark| *mark > synced && !may_be_of_deleted_topic(&**disk, dir));
        synced.max(flushed.max(committed).unwrap_or_default())
    }
}

/// The metadata shows a promotion before the log has applied it.
fn is_mirror(disk: &dyn Disk, dir: &Path) -> bool {
    let Ok(Some(bytes)) = read_small(disk, &dir.join(MIRROR_FILE)) else { return false };
    let checkpoint = str::from_utf8(&bytes).ok().and_then(MirrorCheckpoint::parse);
    checkpoint.is_none_or(|it| it.promotion_epoch == MirrorCheckpoint::NONE.promotion_epoch)
}

/// Apache Kafka leaves a deleted topic's high watermark in the file for some seconds, even if the topic is created again.
fn may_be_of_deleted_topic(disk: &dyn Disk, dir: &Path) -> bool {
    let (Some(directory), Some(own)) = (dir.parent(), PartitionDir::parse(dir)) else { return false };
    let modified_ms = |path: &Path| disk.stat(path).ok().flatten().map(|stat| stat.modified_ms);
    if modified_ms(&directory.join(HIGH_WATERMARK_FILE)) > modified_ms(&dir.join(PARTITION_METADATA_FILE)) {
        return false;
    }
    let entries = disk.list(directory).unwrap_or_default();
    let mut others = entries.iter().filter_map(|entry| PartitionDir::parse(Path::new(&entry.name)));
    others.any(|other| other.kind == DirKind::Deleted && other.partition == own.partition)
}
