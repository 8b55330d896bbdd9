//! Takes what a log has lost from a copy of it: a backup, another replica, or its tier.
//!
//! 1. [`holes`] finds the offsets without an intact batch, also those that an earlier repair has given empty ones.
//! 2. [`comparison`] proves that the copy is the same log, and finds where it stops being so.
//! 3. [`selection`] decides about each batch that the copy has in a hole. [`lookahead`] tells it what later markers and
//!    tombstones mean for that batch.
//! 4. [`filling`] writes the batches into [`draft`] segments. Only this step changes files.
//!
//! What the copy lacks stays damaged, for another copy or the rest of the repair. The log must be verified again afterwards.

mod comparison;
mod draft;
mod filling;
mod holes;
mod lookahead;
mod parts;
mod selection;
mod target;

use std::fmt;
use std::ops::Range;

use klamm_log_reader::LogReader;
use klamm_storage::StorageError;
use klamm_types::{Offset, Uuid};

use self::comparison::Agreement;
use self::holes::Holes;
pub use self::target::RepairTarget;
use super::RepairAction;

/// The end of a range whose end is unknown.
const OPEN_END: Offset = Offset(i64::MAX);

/// A log that may have the lost batches.
#[derive(Debug, Clone)]
pub struct LogCopy {
    /// Names it in messages.
    pub name: String,
    pub log: LogReader,
    pub topic_id: Option<Uuid>,
    /// Set for one of several replicas, whose later batches may be uncommitted.
    pub high_watermark: Option<Offset>,
    /// Set for a backup that no broker has opened: the ID of its source's cluster.
    pub backup_of: Option<String>,
}

impl LogCopy {
    /// The offset from which it has other records than `target`, as after a recovery has cut that log.
    pub fn divergence_from(&self, target: &RepairTarget) -> Result<Option<Offset>, StorageError> {
        comparison::divergence(target, self)
    }
}

impl RepairTarget {
    /// Creates its lost folder without records. The rest of the repair then fills the offsets that the checkpoints show.
    pub fn create_folder(&self) -> Result<RepairAction, StorageError> {
        filling::create_empty_folder(self).map_err(StorageError::io("create", &self.dir))?;
        Ok(RepairAction::new(&self.dir, "the lost folder is created, without its records"))
    }
}

/// Why lost offsets are not taken from a copy.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Lack {
    Absent,
    Damaged(String),
    OtherEpoch,
    OtherBatches,
    /// The rest of the repair makes one hole of the two.
    InTwoHoles,
    Uncommitted,
    Compacted,
    MayBeDeleted,
    UnknownOutcome,
}

impl fmt::Display for Lack {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Absent => "the copy lacks them",
            Self::Damaged(why) => return write!(f, "they are damaged in the copy too ({why})"),
            Self::OtherEpoch => "this log's leader epochs contradict the copy's batches",
            Self::OtherBatches => "the copy has other batches there than this log had",
            Self::InTwoHoles => "an earlier repair's batches are damaged there; run this repair again to take them",
            Self::Uncommitted => {
                "they are beyond the copy's high watermark, and may be uncommitted; '--last-replica' takes them"
            }
            Self::Compacted => "the copy is compacted further than this log, and may lack tombstones there",
            Self::MayBeDeleted => {
                "compaction has removed later records that the copy lacks too, so deleted keys could return"
            }
            Self::UnknownOutcome => "the copy does not show how a transaction there has ended",
        })
    }
}

/// The result of taking batches from one copy.
#[derive(Debug, Default)]
pub struct Taken {
    pub done: Vec<RepairAction>,
    pub batches: u64,
    pub lacking: Vec<(Range<Offset>, Lack)>,
    /// Batches were taken that only the copy has compacted, so tombstones may be missing from them.
    pub may_lack_tombstones: bool,
    /// Batches were taken whose keys may have been deleted by tombstones that neither log has.
    pub may_have_deleted_keys: bool,
    /// Batches have replaced empty ones from offset 0 on, which may stand for a folder that was lost with its log start offset.
    pub may_be_trimmed: bool,
    /// Batches were taken where the log may once have ended.
    pub fills_former_end: bool,
}

/// A log with holes, and a copy that is proven to be the same log.
#[derive(Debug)]
pub struct MatchedCopy {
    target: RepairTarget,
    holes: Holes,
    copy: LogCopy,
    agreement: Agreement,
}

impl MatchedCopy {
    /// Reads both logs. Fails with [`StorageError::Rejected`] unless they are the same log.
    pub fn compare(target: RepairTarget, copy: LogCopy) -> Result<Self, StorageError> {
        let holes = Holes::find(&target)?;
        let agreement = comparison::compare(&target, &holes, &copy)?;
        Ok(Self { target, holes, copy, agreement })
    }

    /// For the log's own tier, whose manifest the caller has compared. That saves downloading the intact batches.
    pub fn of_tier(target: RepairTarget, log: LogReader) -> Result<Self, StorageError> {
        let holes = Holes::find(&target)?;
        let agreement = Agreement::up_to(log.log_end_offset()?);
        let copy = LogCopy {
            name: "the tier".to_owned(),
            log,
            topic_id: None,
            high_watermark: None,
            backup_of: None,
        };
        Ok(Self { target, holes, copy, agreement })
    }

    pub fn target(&self) -> &RepairTarget {
        &self.target
    }

    /// The caller holds the directory's lock. After an error or a kill, each segment is the old one or the new one.
    pub fn take(&self) -> Result<Taken, StorageError> {
        filling::fill(self)
    }
}
