//! Copies logs from a [`Source`] to a [`Target`], batch for batch and with their offsets.
//!
//! A round reads a [`Description`] of the source, prepares the target for it, copies up to its end offsets and commits a
//! [`Checkpoint`]. The copier keeps no state of its own: it continues at the target's [`Position`], after checking that
//! the source has the same last batch.
//!
//! `engine` runs the rounds and calls the target. A `fetcher` task for each of the source's brokers reads ahead of it, and
//! `reading` turns what it gets into runs.
//!
//! The crate prints nothing and handles no signals. The engine reports to an [`Observer`], and targets report [`Notice`]s.
//! [`producing_target`] is not a [`Target`]: it restores records without their offsets, and has its own loop.

pub mod backup_source;
mod batch_search;
pub mod cluster_source;
pub mod cluster_target;
mod description;
pub mod directory_source;
pub mod directory_target;
mod engine;
mod error;
mod event;
mod fetcher;
pub mod losses;
pub mod mirror_target;
mod notice;
mod options;
mod partitions;
pub mod positions;
pub mod producing_target;
mod reading;
mod report;
mod selection;
mod source;
mod target;
mod throttle;

pub use description::{
    Acl, Bounds, Description, Group, GroupKind, GroupOffset, KAFKA_DEFAULTS, MIN_INSYNC_REPLICAS, Quota,
    SkippedItem, SkippedKind, SourceLoss, Topic, Uploaded, acl_of, is_of_tier, kafka_default,
};
pub(crate) use description::{binding_of, is_portable};
pub use engine::{Stop, copy};
pub(crate) use error::Context;
pub use error::{CopyError, PartitionError, ReadError};
pub use event::{Divergence, Event, MissedTombstones, Observer, PartitionEvent, PartitionStatus, Status};
pub use notice::{
    HeldExpiry, Notice, ReopenedTransactions, absent_topic, old_format_remedy, whole_topic_hint,
};
pub use options::Options;
pub use report::{Gap, PartitionReport, Report};
pub use selection::Selection;
pub use source::{Cursor, EpochEnd, Read, ReadLimits, Source, is_repartition_topic};
pub use target::{Checkpoint, Cut, CutCause, LastBatch, Position, Prepared, Run, Target};

/// Where a mirror saves the records that it cuts, unless it is told otherwise.
pub const SAVE_TO: &str = "klamm-cut";
