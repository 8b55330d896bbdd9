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
mod fault;
mod fetcher;
mod options;
mod partitions;
mod progress;
mod reading;
mod report;
mod selection;
mod signals;
mod source;
mod target;

pub use description::{
    Acl, Bounds, Description, Group, GroupKind, GroupOffset, Omission, OmissionKind, Quota, Topic,
};
pub use engine::copy;
pub use fault::Fault;
pub use options::{CopyArgs, Options};
pub use report::{Gap, PartitionReport, Report, lag_text};
pub use selection::{SCHEMAS_TOPIC, Selection, parse_pattern};
pub use signals::block_on;
pub use source::{Cursor, EpochEnd, Read, ReadLimits, Source};
pub use target::{Checkpoint, Cut, CutCause, LastBatch, Position, Prepared, Run, Target};
