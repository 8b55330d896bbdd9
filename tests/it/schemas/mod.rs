//! Schemas, the values that have one, and the registry.

mod directories;
mod files;
mod formats;
mod limits;
mod numbers;
mod prefixes;
mod protobuf;
mod queries;
pub mod supervised_registry;
mod threads;
mod unasked;
mod values;
