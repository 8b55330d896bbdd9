//! Deterministic simulations, with planted bugs that their checks must detect. `klamm_test_support::simulation` runs them.
//!
//! Of groups, only classic and share groups are here. The unit tests of `coordinator` simulate consumer and streams groups.

mod cluster;
mod groups;
pub mod history;
mod quorum;
mod replication;
mod share_groups;
mod transactions;
