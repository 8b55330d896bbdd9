//! The commands that copy logs with their offsets: `backup`, `restore` and `mirror`.

pub mod backup;
mod backup_source;
pub mod cluster_source;
pub mod cluster_target;
pub mod copier;
mod copying;
mod directory_source;
pub mod directory_target;
mod losses;
pub mod mirror;
mod mirror_target;
mod producing_target;
pub mod restore;
mod throttle;
