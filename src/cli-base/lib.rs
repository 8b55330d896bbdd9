//! Code shared by the commands: connection arguments, output, exit codes, record formats, and reading a cluster or a
//! log directory.

pub mod args;
pub mod buckets;
mod client_settings;
pub mod configs;
pub mod csv;
pub mod denial;
pub mod directory;
pub mod embedded;
pub mod exit;
pub mod format;
pub mod groups;
pub mod internal_topics;
pub mod java_options;
pub mod lag_limit;
pub mod listen;
pub mod named_clusters;
pub mod output;
pub mod partitions;
pub mod programs;
pub mod providers;
pub mod render;
pub mod runtime;
pub mod schemas;
pub mod suggestions;
mod target_flag;
pub mod text_file;
pub mod times;
pub mod topic_defaults;
pub mod topics;
pub mod transactions;
