//! What the tests of several areas share: running commands and brokers, and waiting.
//!
//! | To | Use |
//! |---|---|
//! | Run a command | `run(klamm().args(…))` or `run_with_input`, then `.succeeded()`, `.json()` or `.failed(CODE)` |
//! | Run it in the background | `Process`, which is killed when dropped, and prints its stderr if the test fails |
//! | Run `klamm serve` | `Server`, a `Process` with an address; `Nodes` for a cluster |
//! | Send raw requests | `TestBroker` and `Client` in `in_process` |
//! | Hold disk operations of a leader or a follower | `GatedPair` |
//! | Use an object store | `Bucket`, which also refuses requests, cuts responses, applies writes late and keeps earlier versions |
//! | Wait for a condition | `eventually` or `eventually_blocking`, which pause between attempts and fail after two minutes |
//!
//! Each klamm command that a message suggests is parsed, and an invalid one fails the test that saw it.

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
