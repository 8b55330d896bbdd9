//! Partitions on disk, in Kafka's own formats.
//!
//! [`LogDirectories`] finds, locks and plans; [`Log`] is one partition: batches in segments, with indexes,
//! producer state and leader epochs beside them. All of it is synchronous and has no threads, no clock and no
//! lock of its own; system calls are in [`disk`] alone, behind a seam that a hostile disk can take.
//!
//! What it promises: a batch that `append` has taken survives a killed process, one below
//! [`Log::flushed_offset`] a power cut; a read never shows half of either. After a failed write nothing more is
//! taken on that directory. What a crash leaves is mended at the next open, without asking; what no crash
//! explains is logged, and costs no intact batch.

pub mod checkpoint;
pub mod cleaner;
mod damage;
mod deletions;
mod directories;
mod directory;
pub mod disk;
mod disk_stats;
mod error;
mod fillers;
mod guard;
mod index_file;
pub mod inspect;
mod kept;
mod leader_epochs;
mod log;
mod offset_checkpoints;
mod offset_index;
mod options;
pub mod place;
pub mod producer_snapshot;
mod producer_state;
pub mod reader;
mod recovery;
mod region;
mod reserved_space;
mod scan;
mod segment;
mod time_index;
pub mod transaction_index;
mod verifications;
pub mod verify;

pub use damage::{Damage, DamageKind};
pub use deletions::DeletionQueue;
pub use directories::LogDirectories;
pub use directory::{DirectoryError, LogDirectory, METADATA_TOPIC, PlannedLog};
pub use disk::{Disk, DiskFile, FileKind, RealDisk, Region};
pub use error::{AppendError, DirectoryOffline, ReadError, StorageError, room_hint};
pub use guard::{DirectoryHealth, GuardedDisk};
pub use leader_epochs::{EpochEnd, LeaderEpochs};
pub use log::{
    Appended, CopyChunk, Deleted, Dirtiness, FlushTicket, Log, LogHome, ReadSlice, ReadStart,
    folder_name_for_delete, folder_name_for_future, folder_name_for_stray,
};
pub use offset_checkpoints::{Checkpoint, LogPoint, OffsetCheckpoints};
pub use options::LogOptions;
pub use producer_state::{ActiveProducer, AppendOrigin};
pub use recovery::{OpenHints, Recovered};
pub use segment::{ColdSeek, TimestampOffset};
pub use transaction_index::AbortedTransaction;
pub use verifications::{Opening, VerificationGuard};
