//! The commands that inspect and repair log files: `dump-segment` and `verify`.

pub mod dump_segment;
pub mod verify;
