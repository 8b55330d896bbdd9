//! The commands that copy logs with their offsets: `backup`, `restore` and `mirror`.

pub mod backup;
mod copying;
pub mod mirror;
pub mod restore;
