//! What the tests of several areas share: running commands and brokers, and waiting.

pub mod allocation;
pub mod bucket;
pub mod every_message;
pub mod frames;
pub mod gated_pair;
pub mod hostile_disk;
pub mod in_process;
pub mod nodes;
pub mod older_cluster;
pub mod ports;
pub mod power_failures;
pub mod preload;
mod process;
pub mod random;
pub mod random_message;
mod server;
pub mod stored;
pub mod suggestions;
pub mod tree;
mod wait;

pub use process::{
    CommandOutput, KLAMM, NO_CLIENT_TIMEOUTS, Process, give_children_default_signals, klamm, raw_output, run,
    run_with_input, send_signal, time_zone,
};
pub use server::Server;
pub use wait::{Deadline, PATIENCE, eventually, eventually_blocking};
