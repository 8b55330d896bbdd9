//! The `transaction.version` feature, and the API versions that clients use below level 2.

pub const FEATURE: &str = "transaction.version";
/// From this level, each transaction has its own epoch and brokers add partitions to it.
pub const IMPLICIT_FROM: i16 = 2;
/// The last AddPartitionsToTxn version for clients; later versions are for brokers.
pub const ADD_PARTITIONS_MAX: i16 = 3;
/// The last EndTxn version to use below [`IMPLICIT_FROM`].
pub const END_EXPLICIT_MAX: i16 = 4;
