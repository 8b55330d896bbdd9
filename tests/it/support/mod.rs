//! What the tests of several areas share: running commands and brokers, and waiting.

mod process;
mod server;
mod wait;

pub use process::{
    KLAMM, NO_CLIENT_TIMEOUTS, Process, Said, klamm, raw_output, run, run_with_input, send_signal,
};
pub use server::Serving;
pub use wait::{Deadline, PATIENCE, eventually, eventually_blocking};
