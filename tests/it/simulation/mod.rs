//! Deterministic simulations, with planted bugs that their checks must detect. `klamm_test_support::simulation` runs them.

mod cluster;
mod groups;
pub mod history;
mod quorum;
mod replication;
mod share_groups;
mod transactions;
