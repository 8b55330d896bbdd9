//! Tests consumer groups through the shard: step by step, and in a simulation with client-like members.

mod classic;
pub(in crate::group) mod consumers;
mod conversions;
pub(in crate::group) mod fixture;
pub(in crate::group) mod planted_bugs;
mod protocol;
mod simulation;
