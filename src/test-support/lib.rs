//! Test doubles that several crates share. Only tests and fuzz targets depend on this crate.

pub mod faulty_disk;
#[allow(clippy::unwrap_used, clippy::panic, reason = "a failure here is a failed test")]
pub mod mock_broker;
#[allow(clippy::panic, clippy::print_stderr, reason = "it reports for a test")]
pub mod simulation;
