//! The commands that copy logs with their offsets: `backup`, `restore` and `mirror`.

pub mod cluster_source;
pub mod copier;
