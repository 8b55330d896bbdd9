//! Deterministic simulations, with planted bugs that their checks must detect.

mod cluster;
mod groups;
pub mod history;
mod planted_bugs;
mod quorum;
mod replication;
mod share_groups;
mod transactions;
