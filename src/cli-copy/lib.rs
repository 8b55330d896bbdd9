//! The commands that copy logs with their offsets: `backup`, `restore` and `mirror`; and `tier`.

pub mod backup;
mod copying;
pub mod mirror;
pub mod restore;
pub mod tier;
