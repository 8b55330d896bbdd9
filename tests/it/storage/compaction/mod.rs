//! Log compaction against a plain map: random workloads, crashes at every call of the swap, and a real broker.

mod broker;
mod crash;
mod damaged_rounds;
mod edges;
mod epochs;
mod holes;
mod old_formats;
mod quotas;
mod readers;
mod workload;
mod world;
