//! Consumer groups through the shard that serves them: step by step, and by the thousand with members that do
//! what clients do.

mod classic;
mod consumers;
mod conversions;
pub(in crate::group) mod fixture;
mod planted_bugs;
mod protocol;
mod simulation;
