//! Copies logs from a [`Source`] to a [`Target`], batch for batch and with their offsets.
//!
//! A round reads a [`Description`] of the source, prepares the target for it, copies up to its end offsets and commits a
//! [`Checkpoint`]. The copier keeps no state of its own: it continues at the target's [`Position`], after checking that
//! the source has the same last batch.
//!
//! `engine` runs the rounds and calls the target. A `fetcher` task for each of the source's brokers reads ahead of it, and
//! `reading` turns what it gets into runs.

mod description;
mod engine;
mod error;
mod event;
mod fetcher;
mod notice;
mod options;
mod partitions;
mod reading;
mod report;
mod selection;
mod source;
mod target;

pub(crate) use description::binding_of;
pub use description::{
    Acl, Bounds, Description, Group, GroupKind, GroupOffset, Quota, SkippedItem, SkippedKind, Topic, acl_of,
};
pub use engine::{Stop, copy};
pub(crate) use error::{Context, is_retriable};
pub use error::{CopyError, PartitionError, ReadError};
pub use event::{Divergence, Event, MissedTombstones, Observer, PartitionEvent, PartitionStatus, Status};
pub use notice::{Notice, ReopenedTransactions};
pub use options::Options;
pub use report::{Gap, PartitionReport, Report};
pub use selection::{SCHEMAS_TOPIC, Selection};
pub use source::{Cursor, EpochEnd, Read, ReadLimits, Source};
pub use target::{Checkpoint, Cut, CutCause, LastBatch, Position, Prepared, Run, Target};
