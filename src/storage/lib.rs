//! Partition logs on disk, in Kafka's file formats.
//!
//! [`LogDirectories`] finds and locks the log directories. [`Log`] is one partition: segments, indexes, producer state
//! and leader epochs. The crate is synchronous, and has no threads, clock or log lock of its own. All system calls go
//! through [`disk`], which tests replace with a fault-injecting disk.
//!
//! Guarantees: an appended batch survives a killed process, and a batch below [`Log::durable_offset`] survives a power
//! failure. A read never returns a partially written batch. After a failed write, the log directory accepts nothing
//! more. Recovery repairs the effects of a crash automatically; other damage is logged, and the intact batches that
//! recovery cuts from a partition are saved in `.kept` files.

pub mod advice;
pub mod backup;
mod bursts;
pub mod checkpoint;
pub mod cleaner;
mod copy_file;
mod copy_space;
mod damage;
mod deletions;
mod directories;
mod directory;
pub mod disk;
pub mod erasure;
mod error;
pub mod fillers;
pub mod gaps;
mod guard;
mod index_builder;
mod index_file;
pub mod journal;
pub mod kept;
pub mod last_command;
mod leader_epochs;
pub mod listing;
mod log;
pub mod log_end;
pub mod log_files;
mod mirror_checkpoint;
mod offset_checkpoints;
mod offset_index;
mod options;
pub mod outcomes;
mod partition_dir;
pub mod producer_snapshot;
mod producer_state;
mod recovery;
mod recovery_snapshot;
pub mod rescue;
mod reserved_space;
pub mod scan;
mod segment;
mod situation;
pub mod source;
pub mod tier_file;
mod time_index;
pub mod time_ranges;
pub mod transaction_index;
mod unfinished_round;
mod verifications;

pub use copy_file::CopyFile;
pub use copy_space::{Demand, NoSpace, Reserve};
pub use damage::{Damage, DamageKind, describe_offsets};
pub use deletions::DeletionQueue;
pub use directories::LogDirectories;
pub use directory::{DeferredLog, DirectoryError, Headroom, HeadroomFor, LogDirectory, PlannedLog};
pub use disk::{Disk, DiskFile, FileKind, RealDisk, Region};
pub use error::{AppendError, DirectoryOffline, ReadError, StorageError, disk_full_hint};
pub use guard::{DirectoryHealth, GuardedDisk, is_refusal};
pub use index_builder::IndexBuilder;
pub use klamm_config::Tiering;
pub use leader_epochs::{EpochEnd, LeaderEpochs, epoch_at, epochs_to_append};
pub use log::{
    Appended, CopyChunk, Deleted, Dirtiness, FlushKind, FlushTicket, JournalTicket, Log, LogDirContext,
    ReadSlice, ReadStart, RecordsTicket, dir_name_for_delete, dir_name_for_future, dir_name_for_stray,
};
pub use log::{CopyMode, PROMOTION_EPOCH_STEP, RemotePart, StableSegment};
pub use mirror_checkpoint::{MIRROR_FILE, MirrorCheckpoint};
pub use offset_checkpoints::{Checkpoint, LogCheckpoint, OffsetCheckpoints};
pub use options::LogOptions;
pub use partition_dir::{DIR_NAME_MAX, DirKind, PartitionDir};
pub use producer_state::{ActiveProducer, AppendOrigin};
pub use recovery::{OpenHints, Recovered, RecoveryPreview, preview_recovery};
pub use segment::{ColdSearch, ColdSeek, TimestampOffset, newest_before, record_in};
pub use situation::{CleanupPolicy, PartitionFacts, Situation};
pub use time_index::TimeEntry;
pub use transaction_index::AbortedTransaction;
pub use verifications::{VerificationGuard, VerificationRequest};
