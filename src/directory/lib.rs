//! Reads a log directory in place of a cluster: its topics, records, groups and transactions, and what a restore takes from
//! it. It is the offline twin of `klamm_client::admin`.
//!
//! Only [`erase`] writes files, and [`writing`] has the rules for writing through a broker. Nothing here prints.
//! Damage after which reading continues goes to the caller's [`Findings`].

pub mod backup_source;
pub mod contents;
mod description;
pub mod erase;
mod findings;
pub mod follow;
pub mod groups;
pub mod paths;
mod reader;
pub mod suggestions;
pub mod topic_defaults;
pub mod topics;
pub mod transactions;
pub mod writing;

pub use findings::{BucketFailure, Finding, Findings, Severity, in_one_line, time_text};
pub use reader::{
    BadPaths, CopyOptions, Directory, PartitionReader, TieredLog, TieredTopic, check_log_directory,
    copy_of_stream, first_difference, has_segments, is_log_path, read_image, reject_partition_directory,
    require_log_directory, unread,
};
