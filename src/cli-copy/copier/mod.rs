//! Copies logs from a [`Source`] to a [`Target`], batch for batch and with their offsets.
//!
//! A round reads a [`Description`] of the source, prepares the target for it, copies up to its end offsets and commits a
//! [`Checkpoint`]. The copier keeps no state of its own: it continues at the target's [`Position`], after checking that
//! the source has the same last batch.

mod description;
mod fault;
mod options;
mod report;
mod selection;
mod source;
mod target;
mod text;

pub use description::{
    Acl, Bounds, Description, Group, GroupKind, GroupOffset, Omission, OmissionKind, Quota, Topic,
};
pub use fault::Fault;
pub use options::{CopyArgs, Options};
pub use report::{Gap, PartitionReport, Report};
pub use selection::{SCHEMAS_TOPIC, Selection};
pub use source::{Cursor, EpochEnd, Read, ReadLimits, Source};
pub use target::{Checkpoint, Cut, CutCause, LastBatch, Position, Prepared, Run, Target};
