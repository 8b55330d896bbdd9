//! Code shared by the commands: connection arguments, output, exit codes, record formats, and requests to a cluster.

pub mod args;
pub mod buckets;
mod changes;
mod client_settings;
pub mod configs;
pub mod csv;
pub mod denial;
pub mod directory;
pub mod durations;
pub mod embedded;
pub mod exit;
pub mod format;
mod format_properties;
pub mod groups;
pub mod internal_topics;
pub mod java_options;
pub mod lag_limit;
pub mod lines;
pub mod listen;
pub mod named_clusters;
pub mod output;
pub mod partitions;
pub mod preview;
pub mod process;
pub mod programs;
pub mod providers;
pub mod range;
pub mod render;
pub mod runtime;
pub mod schemas;
pub mod selector;
pub mod target_flags;
pub mod text_file;
pub mod times;
pub mod topics;
pub mod transactions;
pub mod zones;

/// What a build of the `dev` profile says about itself, so that nobody takes its speed for klamm's.
pub const UNOPTIMIZED: Option<&str> = if cfg!(debug_assertions) {
    Some(
        "this binary is not optimized, and many times slower; 'cargo install --locked --path .' builds the real one",
    )
} else {
    None
};
