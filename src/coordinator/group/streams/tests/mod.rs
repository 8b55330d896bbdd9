//! Tests streams groups through the shard: step by step, and in a simulation with client-like members.

mod assignor;
mod planted_bugs;
mod protocol;
mod simulation;
mod threads;
